//! The inventory of a StatefulSet's pods.

use std::fmt::Write as _;

use runbook_model::view::View;

use super::ini_text::quoted;
use crate::args::stateful_set::Pods;

/// Has none of etcd's settings: they change with the StatefulSet, and each command reads them.
pub fn inventory(pods: &Pods, view: &View, group: &str) -> String {
    let mut text = format!("[{group}]\n");
    let mut shared = pods.variables.clone();
    let first =
        view.specs.values().find(|spec| spec.client_cert.is_some()).or(view.specs.values().next());
    for spec in view.specs.values() {
        text += spec.host.as_str();
        if let (Some(cert), Some(key)) = (&spec.client_cert, &spec.client_key)
            && first.is_some_and(|first| first.client_cert != spec.client_cert)
        {
            let _ =
                write!(text, " etcd_client_cert={} etcd_client_key={}", quoted(cert), quoted(key));
        }
        text.push('\n');
    }
    if let Some(spec) = first {
        let login = [
            ("etcd_client_cert", &spec.client_cert),
            ("etcd_client_key", &spec.client_key),
            ("etcd_username", &spec.username),
            ("etcd_password_file", &spec.password_file),
        ];
        shared.extend(login.into_iter().filter_map(|(name, value)| Some((name, value.clone()?))));
        let given = ["etcd_address", "etcd_client_port", "etcd_scheme"].into_iter();
        shared.extend(
            given.filter(|name| spec.is_declared(name)).map(|name| (name, spec.found_value(name))),
        );
        shared
            .extend(spec.is_declared("pki_dir").then(|| ("pki_dir", spec.control_pki_dir.clone())));
    }
    let _ = writeln!(text, "\n[{group}:vars]");
    for (name, value) in shared {
        let _ = writeln!(text, "{name}={}", quoted(&value));
    }
    text
}
