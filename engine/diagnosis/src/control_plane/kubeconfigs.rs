//! What to do about a node whose API server is ready, but can't be used with the node's kubeconfigs.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use runbook_model::host::HostName;
use runbook_model::view::View;

use super::node::{BrokenKubeconfig, Node, Refusal};
use crate::kubernetes::RESTART_CONTROL_PLANE;
use crate::{Cause, Finding};

const DIR: &str = "/etc/kubernetes";

/// None if there is nothing to do, or nothing is known that would help.
pub(super) fn task(host: &HostName, node: &Node, view: &View) -> Option<Finding> {
    let broken = node.broken_kubeconfigs();
    let BrokenKubeconfig { endpoint, refusal, .. } = *broken.first()?;
    let finding = Finding::new(Cause::ApiServerCertificate, "its kubeconfigs don't work").on(host);
    let address = view.specs[host].address.parse::<IpAddr>().ok();

    if has_moved(node, &view.facts(host)?.addresses) {
        let command = match address {
            Some(new) if node.has_ca_key => Some(move_to(new, node, &broken)),
            Some(_) | None => None,
        };
        let task = "give the API server a certificate for the node's new address, and put that address into its manifest and the node's kubeconfigs. \
            If `controlPlaneEndpoint` has an old address, change it on the workers, and in the ConfigMaps kubeadm-config, kube-proxy and cluster-info";
        return Some(finding.with_task(task).done_by(command));
    }
    Some(match refusal {
        Refusal::Unreachable | Refusal::Certificate => {
            let port = endpoint.rsplit(':').next()?.parse().ok()?;
            let own = address.filter(|own| node.names.contains(&own.to_string()));
            let meanwhile = own.map(|own| {
                format!(
                    "; until then, run `kubectl --server https://{}`",
                    SocketAddr::new(own, port)
                )
            });
            finding.with_task(format!(
                "make {endpoint} lead to a running API server, or correct it in the kubeconfigs in {DIR}{}",
                meanwhile.unwrap_or_default()
            ))
        }
        Refusal::Unauthorized => finding
            .with_task("renew the client certificate in admin.conf")
            .done_by("kubeadm certs renew admin.conf".to_owned()),
        Refusal::Forbidden | Refusal::Slow | Refusal::Error => return None,
    })
}

/// Whether the API server's certificate has none of the host's addresses.
fn has_moved(node: &Node, addresses: &[IpAddr]) -> bool {
    let certified = node.names.iter().filter_map(|name| name.parse::<IpAddr>().ok());
    let certified: Vec<_> = certified.filter(|address| !address.is_loopback()).collect();
    !addresses.is_empty()
        && !certified.is_empty()
        && !certified.iter().any(|address| addresses.contains(address))
}

/// The certificate keeps all its names, because only it shows what kubeadm was configured with. The
/// kubeconfigs are edited, because a new kubelet.conf would end the rotation of its certificate.
fn move_to(new: IpAddr, node: &Node, broken: &[BrokenKubeconfig<'_>]) -> String {
    let mut commands = vec![
        format!("mv {DIR}/pki/apiserver.crt {DIR}/pki/apiserver.crt.old"),
        format!("mv {DIR}/pki/apiserver.key {DIR}/pki/apiserver.key.old"),
        format!(
            "kubeadm init phase certs apiserver --kubernetes-version $(kubeadm version -o short) --apiserver-advertise-address {new} --apiserver-cert-extra-sans \"{}\"",
            node.names.join(",")
        ),
    ];

    let files = broken.iter().filter_map(|one| Some((one.address()?, one.file)));
    let manifest = node.advertised.map(|old| (old, "manifests/kube-apiserver.yaml"));
    let edits: Vec<_> = files.chain(manifest).filter(|(old, _)| *old != new).collect();
    for old in edits.iter().map(|(old, _)| *old).collect::<BTreeSet<_>>() {
        let files = edits.iter().filter(|(address, _)| *address == old);
        let paths: Vec<_> = files.map(|(_, file)| format!("{DIR}/{file}")).collect();
        let pattern = old.to_string().replace('.', "[.]");
        commands.push(format!(r#"sed -i "s/\b{pattern}\b/{new}/" {}"#, paths.join(" ")));
    }
    commands.push(RESTART_CONTROL_PLANE.to_owned());
    commands.join(" && ")
}
