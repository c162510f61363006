//! Whose data a snapshot holds.
//!
//! No single fact tells. A restore changes the cluster id, and two clusters with the same addresses
//! and token share one. Machines get reinstalled, and inventories moved. So a snapshot counts as
//! another cluster's only if its inventory or its name differs, and the machines or the cluster id do, too.
//!
//! | the backup's inventory | the backup's machines | result |
//! |---|---|---|
//! | the same | one of the current machines | The restore runs. |
//! | the same | other machines, or the hosts before a reinstall | The restore warns. It is refused if the cluster's name differs. |
//! | another | one of the current machines | The restore runs if the cluster ID matches. It is refused if the cluster runs with another ID and was never restored. Otherwise, it warns. |
//! | another | other machines | The restore is refused. |
//! | not recorded | not recorded | The restore warns, unless the cluster ID matches. |
//!
//! A file without a manifest needs a member's ID or peer URL in common, unless the hosts have no data.

use super::Verdict;
use super::check::{holds, unknown, violated_help};
use super::membership::several_clusters;
use crate::advice::command::BACKUPS;
use crate::facts::DataDirOrigin;
use crate::host::MemberSpec;
use crate::sight::{Sight, has_data};
use crate::snapshot::{REPLAY_PEER_URL, SnapshotFacts, SnapshotSource, machine_fingerprint};
use crate::view::View;

/// Whether a snapshot is of the observed cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SnapshotOwner {
    /// It is, or there is nothing to compare.
    ThisCluster,
    /// The evidence allows both: what differs.
    Uncertain(String),
    /// What shows that it isn't.
    OtherCluster(String),
}

/// Compares where a snapshot was taken with the observed cluster.
pub fn snapshot_owner(found: &SnapshotFacts, view: &View) -> SnapshotOwner {
    let receipts = view.restore_receipts();
    if receipts.iter().any(|r| r.snapshot_sha256 == found.sha256) {
        return SnapshotOwner::ThisCluster;
    }
    match &found.source {
        Some(source) => compare_source(source, &receipts, view),
        None => compare_members(found, view),
    }
}

fn compare_source(
    source: &SnapshotSource,
    receipts: &[&DataDirOrigin],
    view: &View,
) -> SnapshotOwner {
    let running = view.cluster.serving().map(|(_, s)| format!("{:x}", s.cluster_id));
    let restored = receipts.iter().map(|receipt| receipt.cluster_id.clone());
    let ids: Vec<_> = running.chain(restored).collect();
    let same_id = (!ids.is_empty()).then(|| ids.contains(&source.cluster_id));
    let same_machines = shares_machine(source, view);

    // One inventory can have several clusters, and only their names tell them apart.
    let mut specs = view.specs.values();
    let has_other_name = !source.cluster.is_empty() && specs.all(|s| s.cluster != source.cluster);

    let mut differences = Vec::new();
    if has_other_name {
        differences.push(format!("under the name `{}`", source.cluster));
    }
    let other_inventory = source.inventory.as_ref().filter(|_| !source.is_this_inventory);
    differences.extend(other_inventory.map(|name| format!("with the inventory `{name}`")));
    if same_machines == Some(false) {
        differences.push("on other machines or data directories".to_owned());
    }
    if let (Some(false), Some(id)) = (same_id, ids.first()) {
        differences.push(format!("of cluster {}, not {id}", source.cluster_id));
    }
    let why = match differences.is_empty() {
        true => format!(
            "it was taken of cluster {}, and no member responds to compare that id",
            source.cluster_id
        ),
        false => format!("it was taken {}", differences.join(", ")),
    };
    // Clones of a machine look like the machine itself, but their cluster has another id.
    let is_new_cluster = same_id == Some(false) && receipts.is_empty();
    match (source.is_this_inventory, same_machines, same_id) {
        (_, Some(true) | None, Some(true)) | (true, Some(true) | None, _) => {
            SnapshotOwner::ThisCluster
        }
        (false, Some(false), _) => SnapshotOwner::OtherCluster(why),
        (_, Some(false), _) if has_other_name => SnapshotOwner::OtherCluster(why),
        _ if other_inventory.is_some() && is_new_cluster => SnapshotOwner::OtherCluster(why),
        _ => SnapshotOwner::Uncertain(why),
    }
}

/// None if the manifest names no machine, or no host answers.
fn shares_machine(source: &SnapshotSource, view: &View) -> Option<bool> {
    let own = view.machines();
    (!own.is_empty() && !source.machines.is_empty())
        .then(|| own.iter().any(|machine| source.machines.contains(machine)))
}

/// A file without a manifest has no cluster id, but it lists its members. A restore gives them new IDs,
/// and a move new URLs, so either is enough. Their names prove nothing.
fn compare_members(found: &SnapshotFacts, view: &View) -> SnapshotOwner {
    let listed = view.member_list().unwrap_or_default();
    let has_id = listed.iter().any(|member| found.member_ids.contains(&member.id));
    let is_blank = listed.is_empty() && view.specs.keys().all(|h| has_data(view, h) == Sight::No);
    if has_id || is_blank || found.member_ids.is_empty() {
        return SnapshotOwner::ThisCluster;
    }

    let mut own: Vec<_> = view.specs.values().flat_map(MemberSpec::peer_urls).collect();
    own.extend(listed.iter().flat_map(|member| member.peer_urls.iter().cloned()));
    // A replay replaces the members, so its result says nothing about them.
    let theirs = found.members.iter().flat_map(|member| &member.peer_urls);
    let theirs: Vec<_> = theirs.filter(|url| *url != REPLAY_PEER_URL).collect();
    match theirs.first() {
        Some(url) if !theirs.iter().any(|url| own.contains(url)) => {
            SnapshotOwner::OtherCluster(format!(
                "its members, such as the one at {}, have neither the ID nor the peer URL of a member here",
                url.escape_debug()
            ))
        }
        _ if listed.is_empty() => SnapshotOwner::ThisCluster,
        _ => SnapshotOwner::Uncertain(
            "none of its members has the id of a current member".to_owned(),
        ),
    }
}

pub(super) fn owned(path: &str, view: &View) -> Verdict {
    let Some(found) = view.snapshots.get(path) else {
        return unknown(format!("`{path}` was not read"));
    };
    match snapshot_owner(found, view) {
        SnapshotOwner::OtherCluster(why) if found.source.is_none() => violated_help(
            format!("`{path}` is a snapshot of another cluster: {why}"),
            "check that this is the file and the inventory that you mean",
        ),
        SnapshotOwner::OtherCluster(why) => violated_help(
            format!("`{path}` is a backup of another cluster: {why}"),
            format!(
                "give each cluster its own `backup_store` in its inventory; to restore another backup from {BACKUPS}, add `-e snapshot=NAME`"
            ),
        ),
        _ => holds("nothing shows that it is of another cluster"),
    }
}

/// A snapshot of one member holds the data of one cluster only.
pub(super) fn one_cluster(view: &View) -> Verdict {
    several_clusters(view).unwrap_or_else(|| holds("all members that respond are of one cluster"))
}

impl View {
    /// The [`machine_fingerprint`] of each member whose host has answered.
    pub fn machines(&self) -> Vec<String> {
        let specs = self.specs.values();
        specs.filter_map(|spec| Some(machine_fingerprint(self.facts(&spec.host)?, spec))).collect()
    }

    /// The receipts of the restore that created the cluster; empty if no run restored it. A receipt
    /// stays when its data is lost, so it doesn't count if the members have another cluster id now.
    pub fn restore_receipts(&self) -> Vec<&DataDirOrigin> {
        let running = self.cluster.serving();
        let running: Vec<_> = running.map(|(_, s)| format!("{:x}", s.cluster_id)).collect();
        let receipts = self.specs.values().filter_map(|spec| {
            let dir = self.facts(&spec.host)?.data_dirs.get(&spec.data_dir)?;
            dir.origin.as_ref()
        });
        receipts
            .filter(|receipt| running.is_empty() || running.contains(&receipt.cluster_id))
            .collect()
    }
}
