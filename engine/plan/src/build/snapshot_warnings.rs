//! Warnings about snapshots: whose data they hold, and what they lack.

use runbook_model::agreement::Agreement;
use runbook_model::data::kept;
use runbook_model::facts::FileKind;
use runbook_model::guard::ReplacedFile;
use runbook_model::guard::{SnapshotOwner, listed_member, snapshot_owner};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::next_settings;
use runbook_model::kubernetes_keys::how_to_put_keys_back;
use runbook_model::snapshot::ENCRYPTION_FILE;
use runbook_model::view::{SnapshotFacts, View};
use runbook_snapshot::{LEASE_TTL_S, MinorVersion};

use crate::prepare::PreparedRequest;
use crate::request::Request;
use crate::verbs::other_ca_warning;
use crate::verbs::secrets::installed_config;
use crate::walk;

/// What a restore of this snapshot brings back.
pub(super) fn of_file(path: &str, view: &View) -> Vec<String> {
    let Some(found) = view.snapshots.get(path) else {
        return Vec::new();
    };
    if !found.refused.is_empty() {
        return Vec::new();
    }
    let mut out = Vec::new();
    if found.has_unusable_manifest {
        out.push(format!(
            "{path}.json isn't used: it is unreadable, of a newer runbook, or of another file; so the snapshot's age and cluster are unknown"
        ));
    }
    if let Some(cut) = &found.cut {
        out.push(format!(
            "the keys are those of revision {}; users, roles and alarms have no history, and are those of the whole snapshot",
            found.current_revision()
        ));
        if cut.added_leases > 0 {
            out.push(format!(
                "{} of the keys' leases had ended by the time of the snapshot: they get {LEASE_TTL_S} s to live",
                cut.added_leases
            ));
        }
    }
    out.extend(skipped_versions(found, view));
    if found.alarms.iter().any(|alarm| alarm.kind == "NOSPACE") {
        out.push(
            "the snapshot was taken during a NOSPACE alarm: the restore clears the alarm, but frees no space".to_owned(),
        );
    }
    if found.auth_enabled {
        out.push(
            "the snapshot has authentication on: its users, roles and root password come back with it"
                .to_owned(),
        );
    }
    if !found.has_hash {
        out.push(format!(
            "{path} has no trailing hash: it is a copied database file and may lack the last writes; SHA-256 {}",
            found.sha256
        ));
    }
    out
}

/// What a run that replaces the cluster's data couldn't learn from the store.
pub(super) fn uncompared_backups(request: &Request<'_>) -> Option<String> {
    let why = request.files.unread_store()?;
    Some(if walk::recovers_from_disk(request.checked) {
        format!(
            "the survivor wasn't compared with the latest backup, which may have later writes: {why}"
        )
    } else {
        format!("a newer backup can't be used, if there is one: {why}")
    })
}

/// etcd reads much older snapshots, but supports upgrades by one minor version only.
fn skipped_versions(found: &SnapshotFacts, view: &View) -> Option<String> {
    // A cluster calls itself 3.0 for its first seconds.
    let written = MinorVersion::parse(found.needs_version.as_ref()?).filter(|v| v.1 > 0)?;
    let hosts = view.specs.keys().filter_map(|host| view.facts(host));
    let installed = hosts.filter_map(|facts| facts.tools.iter().find(|tool| tool.name == "etcd"));
    let newest = installed.filter_map(|etcd| MinorVersion::parse(&etcd.version)).max()?;
    (newest > MinorVersion(written.0, written.1 + 1)).then(|| {
        format!("the snapshot is from etcd {written}, and the hosts have {newest}: etcd doesn't support skipping a minor version")
    })
}

/// Warnings for a run that saves or restores a snapshot.
pub(super) fn of_run(
    prepared: &PreparedRequest<'_>,
    view: &View,
    afterwards: &View,
) -> Vec<String> {
    let checked = prepared.request.checked;
    let mut out = Vec::new();
    if checked.restores_data() {
        for (path, found) in &view.snapshots {
            if found.refused.is_empty() && !kept::is_kept(&path.as_str().into(), view) {
                out.extend(source_warnings(found, view));
                out.extend(missing_keys(found));
            }
        }
        out.extend(other_ca_warning(view, afterwards));
        out.extend(view.snapshots.values().filter_map(secrets_warning));
        out.extend(other_kubernetes_keys(afterwards));
        if view.cluster.is_split() {
            out.push(format!(
                "the members belong to different clusters, and this run rebuilds them as one cluster: {}",
                view.cluster.hosts_by_cluster()
            ));
        }
    } else if walk::saved_snapshots(checked).next().is_some() {
        out.extend(unlisted_data(&prepared.members, view));
        out.extend(different_data(view));
        out.extend(v2_warning(&prepared.members, view));
    }
    out
}

/// How later backups get these keys is no help during a restore.
fn missing_keys(found: &SnapshotFacts) -> impl Iterator<Item = String> {
    found.key_coverage().gaps().into_iter().map(|mut gap| {
        "this restore can't bring that back".clone_into(&mut gap.fix);
        gap.describe("the backup")
    })
}

fn source_warnings(found: &SnapshotFacts, view: &View) -> Vec<String> {
    let mut out = match snapshot_owner(found, view) {
        SnapshotOwner::ThisCluster => Vec::new(),
        SnapshotOwner::Uncertain(why) => {
            vec![format!("the snapshot may be of another cluster: {why}")]
        }
        SnapshotOwner::OtherCluster(why) => {
            vec![format!("the snapshot is of another cluster: {why}")]
        }
    };
    if found.source.as_ref().is_some_and(|source| source.had_v2_keys) {
        out.push(
            "the cluster had keys in its v2 store when the snapshot was taken: the snapshot doesn't hold them".to_owned(),
        );
    }
    out
}

/// The API servers' files that differ from the one in the backup.
pub(super) fn other_encryption_configs(found: &SnapshotFacts, view: &View) -> Vec<ReplacedFile> {
    let other = |host: &HostName| {
        let saved = found.source.as_ref()?.secrets.as_ref()?.as_ref().ok()?;
        if installed_config(view, host)? == saved.files.get(ENCRYPTION_FILE)? {
            return None;
        }
        Some(ReplacedFile {
            host: host.clone(),
            path: view.facts(host)?.encryption_config()?.clone(),
            lost: Vec::new(),
        })
    };
    view.hosts.keys().filter_map(other).collect()
}

/// A host whose API server runs with other keys rejects the restored cluster's tokens and kubelets.
fn other_kubernetes_keys(view: &View) -> Option<String> {
    let mut saved = view.snapshots.values().flat_map(SnapshotFacts::kubernetes_keys);
    saved.find_map(|(path, sha256)| {
        let differs = |host: &&HostName| {
            let facts = view.facts(host).filter(|facts| facts.installed_api_server().is_some());
            // The encryption configuration has a warning of its own.
            let facts = facts.filter(|facts| facts.encryption_config().is_none_or(|own| own != path));
            let file = facts.and_then(|facts| facts.files.get(path));
            file.is_some_and(|file| {
                file.kind == FileKind::Absent || file.sha256.as_ref().is_some_and(|own| own != sha256)
            })
        };
        let hosts: Vec<_> = view.hosts.keys().filter(differs).cloned().collect();
        (!hosts.is_empty()).then(|| {
            format!(
                "on {}, {path} is missing or isn't the backup's, so Kubernetes may not start, or may reject its old tokens and kubelets. Unless you have replaced it on purpose: {}",
                crate::targets::join_names(&hosts),
                how_to_put_keys_back()
            )
        })
    })
}

fn secrets_warning(found: &SnapshotFacts) -> Option<String> {
    let why = found.source.as_ref()?.secrets.as_ref()?.as_ref().err()?;
    Some(format!("the backup's secrets aren't restored: {why}"))
}

fn different_data(view: &View) -> Option<String> {
    let what = match view.cluster.agreement(&[]) {
        Agreement::Same | Agreement::Unknown => return None,
        Agreement::Minority(hosts) => {
            let hosts: Vec<_> = hosts.into_iter().cloned().collect();
            let hosts = crate::targets::join_names(&hosts);
            format!("the data of {hosts} differs from the majority's")
        }
        Agreement::NoMajority => {
            "the members' data differs and no majority agrees, so the snapshot may have the wrong data".to_owned()
        }
    };
    Some(format!("{what}; {}", view.cluster.hashes_text()))
}

/// A host of the group may belong to a second cluster that doesn't answer.
fn unlisted_data(members: &[MemberSpec], view: &View) -> Option<String> {
    view.cluster.membership()?;
    let hosts = names(members, |spec| {
        let data = view.facts(&spec.host).and_then(|f| f.data_dirs.get(&spec.data_dir));
        data.is_some_and(|dir| dir.has_member) && listed_member(&spec.host, view).is_none()
    })?;
    Some(format!(
        "there is etcd data on {hosts}, but no member of this cluster: the snapshot doesn't hold that data"
    ))
}

/// Up to etcd 3.5, clients can write to a second store, which is in no snapshot.
fn v2_warning(members: &[MemberSpec], view: &View) -> Option<String> {
    let has_keys = |spec: &MemberSpec| {
        view.facts(&spec.host).is_some_and(|facts| facts.has_v2_keys == Some(true))
    };
    let found = match names(members, has_keys) {
        Some(hosts) => format!("keys were written to the v2 store on {hosts}"),
        None => format!("`enable-v2` is set on {}", names(members, |spec| serves_v2(spec, view))?),
    };
    Some(format!(
        "{found}, but no snapshot holds v2 keys: to keep them, export them through the v2 API, which needs `enable-v2`"
    ))
}

pub(super) fn serves_v2(spec: &MemberSpec, view: &View) -> bool {
    let running = view.member_process(&spec.host).map(|p| p.settings.clone());
    let next = view.facts(&spec.host).map(|facts| next_settings(facts, spec));
    // With `experimental-enable-v2v3`, the v2 API writes to the v3 store.
    running.into_iter().chain(next).any(|settings| {
        settings.is_on("enable-v2") && settings.get("experimental-enable-v2v3").is_none()
    })
}

/// The hosts of the members that match; none if no member does.
fn names(members: &[MemberSpec], matches: impl Fn(&MemberSpec) -> bool) -> Option<String> {
    let hosts = members.iter().filter(|spec| matches(spec));
    let hosts: Vec<HostName> = hosts.map(|spec| spec.host.clone()).collect();
    (!hosts.is_empty()).then(|| crate::targets::join_names(&hosts))
}
