//! `serve-tls`.

use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::installation::next_settings;

use super::settings::{self, Edits};
use crate::error::PlanResult;
use crate::verbs::{VerbCall, VerbContext, Work, digest_only, refuse};

const FILES: [(&str, &str); 3] =
    [("trusted-ca-file", "ca.crt"), ("cert-file", "server.crt"), ("key-file", "server.key")];
const URL_FLAGS: [&str; 3] =
    ["listen-client-urls", "listen-client-http-urls", "advertise-client-urls"];

pub(in crate::verbs) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    let mut request = settings::needs(spec);
    request.files.extend(FILES.map(|(_, name)| digest_only(spec.pki_file(name))));
    Ok(request)
}

pub(in crate::verbs) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let next = next_settings(context.facts, spec);
    let mut edits = Edits::new();
    for flag in URL_FLAGS.into_iter().filter(|flag| next.value(flag).contains("http://")) {
        edits.push((flag.to_owned(), Some(next.value(flag).replace("http://", "https://"))));
    }
    if !next.is_on("cert-file") {
        edits.push(("client-cert-auth".to_owned(), Some("true".to_owned())));
        for (flag, path) in FILES.map(|(flag, name)| (flag, spec.pki_file(name))) {
            if context.facts.files.get(&path).is_none_or(|file| file.kind == FileKind::Absent) {
                return refuse(
                    format!("`{}` has no {path}", spec.host),
                    "write `issue-certificates` and `install-certificates` in an earlier step",
                );
            }
            edits.push((flag.to_owned(), Some(path)));
        }
    }
    let mut work = settings::apply(context, spec, edits)?;
    for name in ["etcd_scheme", "etcd_peer_scheme"] {
        if let Ok(Some(var)) = context.scope.inventory.value(&spec.host, name)
            && var.value.as_str() == Some("http")
        {
            work.notes.push(format!("afterwards, remove `{name}=http` from the inventory"));
        }
    }
    Ok(work)
}
