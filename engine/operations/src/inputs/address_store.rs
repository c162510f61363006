//! The default backup store of a cluster that is given by address, as in `-i 10.0.0.1,`.
//!
//! No inventory names such a cluster, so all of them are called `etcd`. The first one to save a backup
//! gets the store of that name, and each other one gets `etcd@ADDRESS`. A cluster finds its store by the
//! hosts in the manifests, so any member's address leads to it.

use std::path::{Path, PathBuf};

use runbook_model::backup_name::is_id;
use serde::Deserialize;

/// How many of a store's newest backups are asked for their hosts.
const MANIFESTS_TO_READ: usize = 200;

#[derive(Deserialize)]
struct Manifest {
    #[serde(default)]
    hosts: Vec<String>,
}

/// The store in `root` for the cluster with this name and these addresses.
pub(super) fn choose(root: &Path, name: &str, hosts: &[String]) -> PathBuf {
    let shared = root.join(name);
    let prefix = format!("{name}@");
    let mut others = entries(root);
    others.retain(|entry| entry.starts_with(&prefix));

    // An address may have moved from one cluster to another, so its newest backup decides.
    let stores = others.iter().map(|entry| root.join(entry));
    let used = stores.chain([shared.clone()]).filter_map(|store| {
        let is_own = |manifest: &Manifest| manifest.hosts.iter().any(|host| hosts.contains(host));
        let (id, _) = manifests(&store).find(|(_, manifest)| is_own(manifest))?;
        Some((id, store))
    });
    if let Some((_, store)) = used.max() {
        return store;
    }

    // A backup that names no hosts may be this cluster's.
    let newest = manifests(&shared).next();
    let is_taken = newest.is_some_and(|(_, manifest)| !manifest.hosts.is_empty());
    match hosts.iter().min() {
        Some(address) if is_taken => root.join(prefix + &address.replace('/', "_")),
        Some(_) | None => shared,
    }
}

fn entries(dir: &Path) -> Vec<String> {
    let entries = dir.read_dir().into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().into_string().ok()).collect()
}

/// With their backups' IDs, the newest first. Listing the store reports those that can't be read.
fn manifests(store: &Path) -> impl Iterator<Item = (String, Manifest)> + use<> {
    let mut ids = entries(store);
    ids.retain(|id| is_id(id));
    ids.sort();
    let store = store.to_owned();
    let newest = ids.into_iter().rev().take(MANIFESTS_TO_READ);
    newest.filter_map(move |id| {
        let text = std::fs::read(store.join(&id).join("manifest.json")).ok()?;
        Some((id, serde_json::from_slice(&text).ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_cluster_keeps_the_store_that_has_its_backups() {
        let root = tempfile::tempdir().unwrap();
        let store_of = |hosts: &[&str]| {
            let hosts: Vec<_> = hosts.iter().map(ToString::to_string).collect();
            let store = choose(root.path(), "etcd", &hosts);
            store.file_name().unwrap().to_str().unwrap().to_owned()
        };
        let save = |store: &str, minute: u32, hosts: &[&str]| {
            let id = format!("2027-01-04T21-{minute}-11Z-r6");
            let dir = root.path().join(store).join(id);
            std::fs::create_dir_all(&dir).unwrap();
            let manifest = serde_json::json!({ "hosts": hosts }).to_string();
            std::fs::write(dir.join("manifest.json"), manifest).unwrap();
        };

        assert_eq!(store_of(&["a1"]), "etcd");
        save("etcd", 10, &["a1", "a2"]);
        assert_eq!(store_of(&["a2"]), "etcd");
        assert_eq!(store_of(&["b2", "b1"]), "etcd@b1");

        save("etcd@b1", 11, &["b1", "b2"]);
        assert_eq!(store_of(&["b2"]), "etcd@b1");
        assert_eq!(store_of(&["a1"]), "etcd");

        // The host has moved to the other cluster.
        save("etcd@b1", 12, &["b1", "a2"]);
        assert_eq!(store_of(&["a2"]), "etcd@b1");
    }
}
