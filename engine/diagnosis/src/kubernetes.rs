//! What keeps Kubernetes' API servers from using an etcd that is healthy.

use runbook_model::facts::ApiClient;
use runbook_model::host::MemberSpec;
use runbook_model::installation::Installer;
use runbook_model::units::day;
use runbook_model::view::View;

use crate::finding::is_plain_path;
use crate::{Cause, Finding};

const ETCD_CA: &str = "/etc/kubernetes/pki/etcd/ca.crt";
const CLIENT_CERTIFICATE: &str = "/etc/kubernetes/pki/apiserver-etcd-client.crt";

/// The control plane reads some of its files only at its start. `pkill` sees the first 15 letters of
/// a name. A restarted kubelet forgets its back-off.
pub(crate) const RESTART_CONTROL_PLANE: &str = r#"sh -c "pkill -KILL -x kube-apiserver; pkill -x kube-controller; pkill -x kube-scheduler; systemctl restart kubelet""#;

/// kubeadm keeps the API server's client certificate here, even while the API server has no manifest.
pub fn kubeadm_certificate(spec: &MemberSpec) -> Option<&'static str> {
    (spec.platform().has_own_host() && spec.pki_file("ca.crt") == ETCD_CA)
        .then_some(CLIENT_CERTIFICATE)
}

/// Whether the member's host shows that API servers use the cluster.
pub fn serves_kubernetes(spec: &MemberSpec, view: &View) -> bool {
    view.facts(&spec.host)
        .is_some_and(|facts| kubeadm_certificate(spec).is_some() || !facts.api_clients.is_empty())
}

pub fn expired_certificates(view: &View) -> Vec<Finding> {
    let expired = |spec: &MemberSpec| {
        let finding = expired_of_kubeadm(spec, view).or_else(|| expired_of_others(spec, view))?;
        Some(finding.on(&spec.host))
    };
    view.specs.values().filter_map(expired).collect()
}

fn expired_of_kubeadm(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let path = kubeadm_certificate(spec)?;
    let end = *view.facts(&spec.host)?.certificate_ends.get(path)?;
    (end <= view.now).then(|| {
        expired_on(end)
            .shown_by([path.to_owned()])
            .with_task("run `kubeadm certs renew all` on each control plane node, and restart the control plane's pods")
            // kubeadm's other certificates expire on the same day.
            .done_by(format!("kubeadm certs renew all && {RESTART_CONTROL_PLANE}"))
    })
}

fn expired_of_others(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let all = view.facts(&spec.host)?.api_clients.iter();
    let expired: Vec<_> = all.filter(|one| one.not_after <= view.now).collect();
    let first = expired.first()?;
    let tool = view.installation_on_host(&spec.host).and_then(|found| found.tool());
    let finding = if first.is_used_here {
        expired_on(first.not_after)
    } else {
        let summary = format!(
            "a client certificate for etcd expired on {}, and an API server may use it",
            day(first.not_after)
        );
        Finding::new(Cause::ApiServerCertificate, summary)
    };
    let paths: Vec<_> = expired.iter().map(|one| one.path.as_str()).collect();
    let finding = finding.shown_by([paths.join(", ")]);
    Some(match tool {
        Some(tool @ Installer::Kubespray) => match sign_again(first, spec) {
            Some(command) => finding
                .with_task(format!(
                    "sign it again with etcd's CA on each control plane node, or {}",
                    tool.renewal()
                ))
                .done_by(command),
            None if first.is_used_here => finding.with_task(tool.renewal()),
            None => finding.with_task(format!(
                "{}; if a node no longer exists, delete its certificate instead",
                tool.renewal()
            )),
        },
        Some(Installer::Kubeasz) => finding.with_task(Installer::Kubeasz.renewal()),
        Some(Installer::Kubeadm) | None => finding.with_task(
            "issue a new one from etcd's CA, and put it in that file on each API server's host",
        ),
    })
}

fn expired_on(end: i64) -> Finding {
    let summary = format!("the API server's client certificate for etcd expired on {}", day(end));
    Finding::new(Cause::ApiServerCertificate, summary)
}

/// The command that renews one of kubespray's client certificates in place, with the same key and name.
/// An API server reads the file for each new connection. None if the API server is on another host.
fn sign_again(client: &ApiClient, spec: &MemberSpec) -> Option<String> {
    let ApiClient { path, .. } = client;
    let key = format!("{}-key.pem", path.strip_suffix(".pem")?);
    let ca = spec.pki_file("ca.crt");
    let ca_key = spec.ca_key_file()?;
    // Another certificate may also be the one that the API server serves, and needs its extensions.
    let is_for_etcd = path.rsplit('/').next()?.starts_with("node-");
    let can_sign = client.has_ca_key && is_plain_path(path) && is_plain_path(&ca);
    (client.is_used_here && is_for_etcd && can_sign).then(|| {
        format!(
            "openssl x509 -x509toreq -in {path} -signkey {key} -out {path}.csr && \
             sh -c \"echo extendedKeyUsage=clientAuth | openssl x509 -req -in {path}.csr -extfile /dev/stdin \
             -CA {ca} -CAkey {ca_key} -CAcreateserial -days 365 -out {path}.new\" && \
             cp {path}.new {path} && rm {path}.csr {path}.new"
        )
    })
}
