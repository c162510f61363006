//! What a recovery would lack if only the repository and the store were left.

use std::path::Path;

use runbook_model::backup_name::is_url;
use runbook_model::host::{Install, Scheme};
use runbook_model::key_coverage::{Gap, KeyPlaces, Omission};
use runbook_model::view::{SnapshotFacts, View};

use crate::verbs::secrets;

/// One line for each gap.
pub(crate) fn of(view: &View) -> Vec<String> {
    let Some((path, found)) = view.snapshots.iter().next() else {
        return Vec::new();
    };
    let saved = secrets::saved(found);
    let lacks = |name| saved.is_none_or(|saved| !saved.files.contains_key(name));
    let has_kubernetes_keys = found.kubernetes_keys().next().is_some();
    let ca_fix = match saved {
        None => "set `backup_recipients`, and don't turn `backup_secrets` off",
        Some(_) if has_kubernetes_keys => {
            "put ca.crt and ca.key into `pki_dir`, and don't turn `backup_secrets` off"
        }
        Some(_) => "put ca.crt and ca.key into `pki_dir` where backups are taken",
    };
    let has_node_keys = found.source.as_ref().is_some_and(|source| source.has_node_keys);
    let specs = || view.specs.values();
    let gaps = [
        (
            specs().any(|m| m.scheme == Scheme::Https) && lacks("ca.key"),
            "the CA, so all clients would need new certificates",
            ca_fix,
        ),
        (
            specs().any(|m| m.install == Install::Present) && !has_node_keys,
            "a way to install etcd",
            "set `etcd_install`, or give new hosts etcd's binaries first",
        ),
        (
            found.auth_enabled && specs().any(|m| m.scheme == Scheme::Http),
            "the password of a user with the role `root`",
            "keep a copy elsewhere",
        ),
        (
            path.contains(".age"),
            "the key that decrypts the backup",
            "keep a copy of `backup_identity` elsewhere",
        ),
        (
            !is_url(Path::new(path)),
            "the backup itself, unless its directory outlasts the control node",
            "set `backup_store` to a bucket",
        ),
    ];
    let open = gaps.into_iter().filter(|(is_open, ..)| *is_open);
    let open = open.map(|(_, what, fix)| (what.to_owned(), fix.to_owned()));
    let keys = unrecorded_gaps(found, view).map(|gap| (gap.what, gap.fix));
    keys.chain(open)
        .map(|(what, fix)| format!("a recovery from the store alone would lack {what}: {fix}"))
        .collect()
}

/// The missing keys that only the hosts show. Every restore's plan already has the others.
fn unrecorded_gaps(found: &SnapshotFacts, view: &View) -> impl Iterator<Item = Gap> {
    let mut coverage = found.key_coverage();
    let recorded = coverage.gaps();

    let hosts = || view.hosts.values().flatten();
    let places = KeyPlaces {
        in_file: !coverage.has_kms && hosts().any(|facts| facts.encryption_config().is_some()),
        in_kms: false,
    };
    coverage.add_needs(places, Omission::Unknown);
    let has_api_server = hosts().any(|facts| facts.installed_api_server().is_some());
    if has_api_server && found.kubernetes_keys().next().is_none() {
        coverage.without_kubernetes_keys.get_or_insert(Omission::Unknown);
    }
    coverage.gaps().into_iter().filter(move |gap| !recorded.contains(gap))
}
