//! The files that `backup_kubernetes_keys` saves: etcd's CA, and the keys that the API server's flags
//! name. A node's own certificates are left out: they don't fit other nodes, and kubeadm issues them
//! again.

use std::collections::BTreeMap;

use crate::advice::command::BACKUPS;
use crate::facts::{EtcdServers, HostFacts};
use crate::host::{MemberSpec, Scheme, key_file_beside};
use crate::sight::shows_any_data;
use crate::snapshot::{ENCRYPTION_FLAG, SnapshotFacts};
use crate::view::View;

/// Among a backup's secrets, a file's name is this directory followed by its path on the host.
pub const KEYS_DIR: &str = "kubernetes";
/// Bytes that are read of a key or an encryption configuration.
pub const KEY_FILE_LIMIT: u64 = 256 << 10;
const KUBEADM_DIR: &str = "/etc/kubernetes/pki";
const GUIDE: &str = "docs/guides/new-nodes.md";

/// The API server's flags, each with the name that kubeadm gives the file.
const CA_FLAGS: [(&str, &str); 2] =
    [("client-ca-file", "ca.crt"), ("requestheader-client-ca-file", "front-proxy-ca.crt")];
const SERVICE_ACCOUNT_FLAGS: [(&str, &str); 2] =
    [("service-account-signing-key-file", "sa.key"), ("service-account-key-file", "sa.pub")];

pub const SNI_FLAG: &str = "tls-sni-cert-key";
/// The flags for other keys that all API servers share. kubeadm sets none of them by itself.
const OPTIONAL_FLAGS: [&str; 5] =
    [ENCRYPTION_FLAG, SNI_FLAG, "token-auth-file", "oidc-ca-file", "kubelet-certificate-authority"];
/// The API server uses every file of these flags, and only the last one of any other.
const REPEATED_FLAGS: [&str; 2] = ["service-account-key-file", SNI_FLAG];

/// Paths on a host, by their names among a backup's secrets.
pub type KeyFiles = BTreeMap<String, String>;

/// Where a host should have the keys. `member` is its etcd member, if it has one.
pub fn key_files(member: Option<&MemberSpec>, facts: &HostFacts) -> KeyFiles {
    let member = member.filter(|spec| spec.scheme == Scheme::Https);
    let etcd_ca = member.map(|spec| spec.pki_file("ca.crt"));
    locate(etcd_ca.as_deref(), facts.installed_api_server())
}

/// Whether these are more than etcd's CA, which a cluster without Kubernetes has as well.
pub fn has_more_than_etcd_ca(files: &KeyFiles) -> bool {
    let etcd_ca = [files.get("ca.crt"), files.get("ca.key")];
    files.values().any(|path| !etcd_ca.contains(&Some(path)))
}

impl EtcdServers {
    /// The shared keys that its flags name. The CAs' private keys aren't among them.
    pub fn named_keys(&self) -> impl Iterator<Item = &String> {
        let usual = CA_FLAGS.into_iter().chain(SERVICE_ACCOUNT_FLAGS);
        let flags = usual.map(|(flag, _)| flag).chain(OPTIONAL_FLAGS);
        let earlier = self.earlier_files.iter();
        let earlier = earlier.filter(|(flag, _)| REPEATED_FLAGS.contains(&flag.as_str()));
        flags.filter_map(|flag| self.files.get(flag)).chain(earlier.map(|(_, path)| path))
    }
}

fn locate(etcd_ca: Option<&str>, server: Option<&EtcdServers>) -> KeyFiles {
    // During an outage, the API server's manifest may have been moved away.
    let is_kubeadm = etcd_ca.is_some_and(|path| path.starts_with(KUBEADM_DIR));
    let path_of = |(flag, usual): (&str, &str)| match server {
        Some(server) => server.files.get(flag).cloned(),
        None if is_kubeadm => Some(format!("{KUBEADM_DIR}/{usual}")),
        None => None,
    };

    let mut paths: Vec<_> = SERVICE_ACCOUNT_FLAGS.into_iter().filter_map(path_of).collect();
    paths.extend(server.into_iter().flat_map(EtcdServers::named_keys).cloned());
    let cas = CA_FLAGS.into_iter().filter_map(path_of);
    for ca in cas.chain(etcd_ca.map(str::to_owned)) {
        paths.extend(key_file_beside(&ca));
        paths.push(ca);
    }
    let mut files: KeyFiles = paths
        .into_iter()
        .map(|path| (format!("{KEYS_DIR}{path}"), path))
        .filter(|(name, _)| path_on_host(name).is_some())
        .collect();

    // Under these names, a restore can issue the members' certificates from etcd's CA.
    if let Some(ca) = etcd_ca
        && let Some(key) = key_file_beside(ca)
    {
        files.insert("ca.crt".to_owned(), ca.to_owned());
        files.insert("ca.key".to_owned(), key);
    }
    files
}

/// Where a file of a backup belongs on the hosts. None if it isn't one of Kubernetes' keys.
pub fn path_on_host(name: &str) -> Option<&str> {
    let path = name.strip_prefix(KEYS_DIR)?;
    // `kubernetes/server.crt` is the certificate of a member with that name.
    path.strip_prefix('/')?.contains('/').then_some(path)
}

/// What the operator has to do with the keys, once they are in `dir` on the control node. None if no
/// name is one of Kubernetes' keys.
pub fn where_keys_belong<'a>(
    dir: &str,
    names: impl IntoIterator<Item = &'a String>,
) -> Option<String> {
    let paths = names.into_iter().filter_map(|name| path_on_host(name));
    let mut places: Vec<_> = paths.filter_map(|path| Some(path.rsplit_once('/')?.0)).collect();
    places.sort_unstable();
    places.dedup_by(|inner, outer| std::path::Path::new(inner).starts_with(outer));
    if places.is_empty() {
        return None;
    }

    let copies: Vec<_> = places.iter().map(|place| format!("{dir}{place} to {place}")).collect();
    Some(format!(
        "if a control plane node has lost Kubernetes' keys, copy {} there, and issue its other certificates again; {GUIDE} has the commands",
        copies.join(" and ")
    ))
}

/// For a restore whose hosts lack CAs that its backup has. The restore can't issue their other
/// certificates.
pub fn how_to_put_keys_back() -> String {
    format!(
        "the backup has Kubernetes' keys, so put them back before the restore: {get} writes them, and {GUIDE} has the commands for the nodes. On each node that has also lost etcd's data, first move etcd's manifest one directory up, or etcd starts empty; the restore moves it back",
        get = BACKUPS.with("get latest -o FILE")
    )
}

/// What to do if no host has etcd's data, and a backup can bring back kubeadm's nodes. Binaries or
/// `kubeadm init` would give them an etcd that Kubernetes doesn't use, or other keys.
pub fn how_to_set_up_nodes(view: &View) -> Option<String> {
    let mut sources = view.snapshots.values().filter_map(|found| found.source.as_ref());
    let has_keys = view.backups.iter().any(|backup| backup.has_node_keys)
        || sources.any(|source| source.has_node_keys);
    (has_keys && !shows_any_data(view)).then(|| {
        format!(
            "the backup has Kubernetes' keys: to set up kubeadm's nodes with them, follow {GUIDE}, which begins with {}. Don't run a whole `kubeadm init`, which starts an empty cluster",
            BACKUPS.with("get latest -o FILE")
        )
    })
}

impl SnapshotFacts {
    /// The paths on the hosts of the keys that its backup has, each with its SHA-256.
    pub fn kubernetes_keys(&self) -> impl Iterator<Item = (&str, &String)> {
        let saved = self.source.iter().filter_map(|source| source.secrets.as_ref());
        let files = saved.flatten().flat_map(|saved| &saved.files);
        files.filter_map(|(name, sha256)| Some((path_on_host(name)?, sha256)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::EtcdServersError;

    fn paths(files: &KeyFiles) -> Vec<&str> {
        files.keys().filter_map(|name| path_on_host(name)).collect()
    }

    #[test]
    fn the_flags_of_an_api_server_decide() {
        let flags = [
            ("client-ca-file", "/ssl/ca.pem"),
            ("service-account-signing-key-file", "/ssl/tokens.key"),
            (ENCRYPTION_FLAG, "/enc/keys.yaml"),
            ("tls-private-key-file", "/ssl/apiserver.key"),
        ];
        let flags = flags.map(|(flag, path)| (flag.to_owned(), path.to_owned()));
        let earlier =
            [("service-account-key-file", "/ssl/old.pub"), ("client-ca-file", "/ssl/unused.pem")];
        let server = EtcdServers {
            source: String::new(),
            endpoints: Ok(Vec::new()),
            files: flags.into(),
            overrides: Default::default(),
            earlier_files: earlier.map(|(flag, path)| (flag.to_owned(), path.to_owned())).into(),
        };
        assert_eq!(
            paths(&locate(None, Some(&server))),
            ["/enc/keys.yaml", "/ssl/ca-key.pem", "/ssl/ca.pem", "/ssl/old.pub", "/ssl/tokens.key"]
        );
    }

    #[test]
    fn without_an_api_server_only_kubeadm_has_known_places() {
        let kubeadm = locate(Some("/etc/kubernetes/pki/etcd/ca.crt"), None);
        assert_eq!(paths(&kubeadm).len(), 8);
        assert_eq!(kubeadm["ca.key"], "/etc/kubernetes/pki/etcd/ca.key");
        let advice = where_keys_belong("keys", kubeadm.keys()).unwrap();
        assert!(advice.contains("copy keys/etc/kubernetes/pki to /etc/kubernetes/pki there"));

        let other = locate(Some("/etc/etcd/ca.crt"), None);
        assert_eq!(paths(&other), ["/etc/etcd/ca.crt", "/etc/etcd/ca.key"]);
    }

    #[test]
    fn the_keys_are_found_while_the_api_servers_manifest_is_moved_away() {
        let member = MemberSpec {
            scheme: Scheme::Https,
            pki_dir: "/etc/kubernetes/pki/etcd".to_owned(),
            ..MemberSpec::default()
        };
        let facts = HostFacts {
            api_server: Some(EtcdServers {
                source: String::new(),
                endpoints: Err(EtcdServersError::Absent),
                files: BTreeMap::new(),
                overrides: Default::default(),
                earlier_files: Vec::new(),
            }),
            ..HostFacts::default()
        };
        let files = key_files(Some(&member), &facts);
        assert!(paths(&files).contains(&"/etc/kubernetes/pki/sa.key"));
    }

    #[test]
    fn a_member_may_be_named_kubernetes() {
        assert_eq!(path_on_host("kubernetes/server.crt"), None);
        assert_eq!(path_on_host("kubernetes-1/server.crt"), None);
    }
}
