//! Finds client certificates on a member's host.

use serde::{Deserialize, Serialize};

use crate::Settings;

/// A certificate and its key, as paths on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CertificateFiles {
    pub cert: String,
    pub key: String,
}

/// Where a member's host may have a certificate that the member accepts from clients, the best one
/// first. Whether the files exist, and whether they are for clients, has to be checked.
///
/// kubeadm creates `healthcheck-client.crt` next to a member's `server.crt`, kubespray
/// `admin-NODE.pem` and `node-NODE.pem` next to its `member-NODE.pem`, and k3s and rke2 `client.crt` next to
/// `server-client.crt`. Other tools often use one certificate for everything.
pub fn client_certificates(settings: &Settings) -> Vec<CertificateFiles> {
    let pair = |cert, key| {
        let cert = settings.get(cert)?.to_owned();
        let key = settings.get(key)?.to_owned();
        Some(CertificateFiles { cert, key })
    };
    let server = pair("cert-file", "key-file");
    let own = server.iter().flat_map(CertificateFiles::of_clients);
    let members = [server.clone(), pair("peer-cert-file", "peer-key-file")];
    let beside = server.iter().flat_map(CertificateFiles::with_common_names);
    own.chain(members.into_iter().flatten()).chain(beside).collect()
}

impl CertificateFiles {
    /// Where other tools put client certificates, if this is a member's server certificate.
    pub fn of_clients(&self) -> Vec<Self> {
        let renamed = |(from, to): (&str, &str)| {
            let rename = |path: &str| {
                let (dir, name) = path.rsplit_once('/')?;
                Some(format!("{dir}/{to}{}", name.strip_prefix(from)?))
            };
            Some(Self { cert: rename(&self.cert)?, key: rename(&self.key)? })
        };
        let names = [
            ("server.", "healthcheck-client."),
            ("member-", "admin-"),
            ("member-", "node-"),
            ("server-client.", "client."),
        ];
        names.into_iter().filter_map(renamed).collect()
    }

    /// What guides call a client certificate in this one's directory, with the same endings.
    fn with_common_names(&self) -> Vec<Self> {
        const NAMES: [&str; 4] = ["client", "etcd-client", "etcdctl-etcd-client", "admin"];
        let endings = || {
            let (stem, ending) = self.cert.rsplit_once('.')?;
            Some((stem.rsplit_once('/')?.0, ending, self.key.strip_prefix(stem)?))
        };
        let Some((dir, ending, key_ending)) = endings() else {
            return Vec::new();
        };
        let named = |name| Self {
            cert: format!("{dir}/{name}.{ending}"),
            key: format!("{dir}/{name}{key_ending}"),
        };
        NAMES.map(named).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn knows_the_names_of_other_tools() {
        let best = |cert: &str, key: &str| {
            let flags = [format!("--cert-file={cert}"), format!("--key-file={key}")];
            let settings = Settings::from_flags(flags.iter().map(String::as_str), "");
            client_certificates(&settings).swap_remove(0)
        };
        let dir = "/etc/kubernetes/pki/etcd";
        let kubeadm = best(&format!("{dir}/server.crt"), &format!("{dir}/server.key"));
        assert_eq!(kubeadm.cert, format!("{dir}/healthcheck-client.crt"));
        assert_eq!(kubeadm.key, format!("{dir}/healthcheck-client.key"));
        let dir = "/etc/ssl/etcd/ssl";
        let kubespray = best(&format!("{dir}/member-a.pem"), &format!("{dir}/member-a-key.pem"));
        assert_eq!(kubespray.cert, format!("{dir}/admin-a.pem"));
        assert_eq!(kubespray.key, format!("{dir}/admin-a-key.pem"));
        let dir = "/var/lib/rancher/k3s/server/tls/etcd";
        let k3s = best(&format!("{dir}/server-client.crt"), &format!("{dir}/server-client.key"));
        assert_eq!(k3s.cert, format!("{dir}/client.crt"));
        assert_eq!(k3s.key, format!("{dir}/client.key"));
        assert_eq!(best("/ssl/etcd.pem", "/ssl/etcd-key.pem").cert, "/ssl/etcd.pem");
    }
}
