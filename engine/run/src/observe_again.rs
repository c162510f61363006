//! Asks members again whose first answers are older than what they are compared with. See
//! [`runbook_model::data::moments`].

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::cluster::{MemberProbe, MemberQuery, MemberStatus};
use runbook_model::data::moments::{
    LaterReading, commit_indexes, later_readings, read_too_early, seemingly_behind,
};
use runbook_model::guard::MEMBER_TIMEOUT_MS;
use runbook_model::host::HostName;
use runbook_model::skipped_writes::{Indexes, members_in_doubt};
use runbook_model::stored::DiskQuery;
use runbook_model::view::View;
use tokio::task::JoinSet;

use crate::world::Observe;

/// Together two seconds, for a busy cluster to apply what it has committed.
const APPLY_POLLS: usize = 20;
const APPLY_POLL_MS: u64 = 100;

/// Moves the members that only looked behind up to the member that has answered last. They go no
/// further, or that member would look behind instead.
pub(crate) async fn align_indexes<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View, lag: u64) {
    let behind = seemingly_behind(&view.cluster, lag);
    for (host, again) in ask_again(world, view, behind.keys()).await {
        if let Some(MemberProbe::Serving(status)) = view.cluster.members.get_mut(&host) {
            status.raft_index = again.raft_index.min(behind[&host]);
            status.raft_applied_index = again.raft_applied_index.min(behind[&host]);
        }
    }
}

/// Fills [`View::later`]. Disks and files must have been read before.
pub(crate) async fn read_positions<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View) {
    view.later.clear();
    let hosts = read_too_early(view);
    if hosts.is_empty() {
        return;
    }
    let mut answers = ask_again(world, view, &hosts).await;
    let committed = commit_indexes(&view.cluster, &answers);
    view.later = later_readings(&view.cluster, &committed, &answers);
    for _ in 0..APPLY_POLLS {
        let is_applying = |host: &HostName| view.later.get(host) == Some(&LaterReading::Unknown);
        let answering = committed.keys().filter(|host| answers.contains_key(*host));
        let applying: Vec<_> = answering.filter(|host| is_applying(host)).collect();
        if applying.is_empty() {
            return;
        }
        world.sleep(APPLY_POLL_MS).await;
        answers.retain(|host, _| !applying.contains(&host));
        answers.extend(ask_again(world, view, applying).await);
        view.later = later_readings(&view.cluster, &committed, &answers);
    }
}

/// Fills [`View::indexes`]. The leaders are asked after the disks, so a write in between can't put a
/// database ahead of them.
pub(crate) async fn read_indexes<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View) {
    let mut tasks = JoinSet::new();
    for host in members_in_doubt(view) {
        let world = world.clone();
        let spec = view.specs[host].clone();
        tasks.spawn(async move {
            let stored = world.stored_data(&spec, DiskQuery::DatabaseHeader).await;
            (spec.host, stored)
        });
    }
    let disks = tasks.join_all().await;
    if disks.is_empty() {
        return;
    }

    let answers = ask_again(world, view, view.cluster.serving().map(|(host, _)| host)).await;
    for (host, stored) in disks {
        let compared = stored.map(|stored| {
            let database = stored.sound_database()?;
            let own = answers.get(&host)?;
            let leader = answers.values().find(|other| {
                (other.cluster_id, other.member_id) == (own.cluster_id, own.leader)
                    && other.leader == other.member_id
            })?;
            // Otherwise the member has just applied a write, or this isn't the file that it serves.
            (database.revision == own.revision).then_some(Indexes {
                database: database.applied_index,
                committed: leader.raft_index,
            })
        });
        view.indexes.extend(compared.transpose().map(|indexes| (host, indexes)));
    }
}

/// The answers of the members that are still the ones in the view.
async fn ask_again<'h, W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &View,
    hosts: impl IntoIterator<Item = &'h HostName>,
) -> BTreeMap<HostName, MemberStatus> {
    let query = MemberQuery { timeout_ms: MEMBER_TIMEOUT_MS, ..MemberQuery::default() };
    let mut tasks = JoinSet::new();
    for spec in hosts.into_iter().filter_map(|host| view.specs.get(host)) {
        let world = world.clone();
        let spec = spec.clone();
        tasks.spawn(async move { (world.member(&spec, query).await, spec.host) });
    }
    let mut answers = BTreeMap::new();
    for (probe, host) in tasks.join_all().await {
        if let MemberProbe::Serving(again) = probe
            && let Some(first) = view.cluster.status(&host)
            && (again.cluster_id, again.member_id) == (first.cluster_id, first.member_id)
        {
            answers.insert(host, *again);
        }
    }
    answers
}
