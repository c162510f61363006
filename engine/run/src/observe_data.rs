//! Reads the copies of a cluster's data, and looks for the last writes of each in the others.

use std::sync::Arc;

use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::host::HostName;
use runbook_model::stored::{DiskQuery, DiskReading, Search, StoredDatabase};
use runbook_model::view::{Needs, View};
use tokio::task::JoinSet;

use crate::world::{Observe, SearchPlace};

/// Asks nothing of a healthy cluster, unless there is a snapshot to compare it with.
pub(crate) async fn read_copies<W: Observe>(world: &Arc<W>, view: &mut View, needs: &Needs) {
    view.backups.clone_from(&needs.backups);
    for (path, _) in view
        .snapshots
        .iter()
        .filter(|(_, facts)| needs.leases && facts.has_leases)
    {
        let leases = world.snapshot_leases(path).await;
        view.leases
            .extend(leases.map(|found| (path.clone(), found)));
    }
    if needs.disks == DiskReading::None {
        return;
    }
    ask_leader_again(world, view).await;
    read_disks(world, view.disks_to_read(needs), view).await;
    read_files(world, view, needs.disks).await;
    let mut tasks = JoinSet::new();
    for (place, search) in searches(view) {
        let world = world.clone();
        tasks.spawn(async move { Some((world.search(&place, search).await?, place)) });
    }
    for (found, place) in tasks.join_all().await.into_iter().flatten() {
        match place {
            SearchPlace::Member(spec) => drop(view.served.insert(spec.host, found)),
            place => {
                for (_, database) in databases(view).filter(|(own, _)| *own == place) {
                    database.found.clone_from(&found);
                }
            }
        }
    }
    read_disks(world, view.logs_to_read(), view).await;
}

/// While clients write, a follower seems ahead of a leader that has answered a moment earlier.
async fn ask_leader_again<W: Observe>(world: &Arc<W>, view: &mut View) {
    let serving = || view.cluster.serving();
    let ahead = serving().find(|(_, status)| view.is_ahead_of_leader(status));
    let leader = ahead.and_then(|(_, ahead)| serving().find(|(_, s)| s.member_id == ahead.leader));
    let Some(spec) = leader.and_then(|(host, _)| view.specs.get(host)) else {
        return;
    };
    if let MemberProbe::Serving(again) = world.member(spec, MemberQuery::default()).await
        && let Some(MemberProbe::Serving(status)) = view.cluster.members.get_mut(&spec.host)
    {
        status.raft_index = again.raft_index;
    }
}

async fn read_disks<W: Observe>(
    world: &Arc<W>,
    queries: Vec<(HostName, DiskQuery)>,
    view: &mut View,
) {
    let mut tasks = JoinSet::new();
    for (host, query) in queries {
        let (world, mut spec) = (world.clone(), view.specs[&host].clone());
        if let Some(dir) = view.stranded_dir(&host) {
            dir.clone_into(&mut spec.data_dir);
        }
        tasks.spawn(async move { (host, world.stored_data(&spec, query).await) });
    }
    view.stored.extend(tasks.join_all().await);
}

async fn read_files<W: Observe>(world: &Arc<W>, view: &mut View, reading: DiskReading) {
    let has_data = view.held_copies().any(|copy| !copy.is_blank());
    // Nothing is compared with the only copy.
    if !has_data && view.backups.len() < 2 {
        return;
    }
    for (path, _) in view
        .snapshots
        .iter()
        .filter(|(_, facts)| facts.refused.is_empty())
    {
        let database = world.snapshot_data(path).await;
        view.snapshot_data
            .extend(database.map(|found| (path.clone(), found)));
    }
    let is_down = view.may_need_rebuild();
    for backup in &mut view.backups {
        if reading == DiskReading::All || is_down && backup.size <= DiskReading::QUICK_BYTES {
            let (database, size) = (world.snapshot_data(&backup.path).await, backup.size);
            backup.database = database.map(|found| StoredDatabase { size, ..found });
        }
    }
}

fn searches(view: &mut View) -> Vec<(SearchPlace, Search)> {
    let writes = view.writes_to_find();
    let mut all: Vec<_> = databases(view)
        .map(|(place, found)| (place, found.search_for(&writes)))
        .collect();
    for (place, search) in &mut all {
        if let SearchPlace::Disk(spec) = place {
            search.hashes = view.revisions_to_hash(&spec.host);
        }
    }
    let serving = view.cluster.serving().filter(|_| !writes.is_empty());
    for spec in serving.filter_map(|(host, _)| view.specs.get(host)) {
        let (writes, hashes) = (writes.iter().cloned().collect(), Vec::new());
        all.push((SearchPlace::Member(spec.clone()), Search { writes, hashes }));
    }
    all
}

/// The sound databases that this machine has all of.
fn databases(view: &mut View) -> impl Iterator<Item = (SearchPlace, &mut StoredDatabase)> {
    let disks = view.stored.iter_mut().filter_map(|(host, stored)| {
        let stored = stored.as_mut().ok().filter(|stored| !stored.is_partial)?;
        let place = SearchPlace::Disk(view.specs.get(host)?.clone());
        Some((place, stored.database.as_mut()?.as_mut().ok()?))
    });
    let backups = view
        .backups
        .iter_mut()
        .filter_map(|b| Some((&b.path, b.database.as_mut()?)));
    let files = backups.chain(&mut view.snapshot_data);
    disks.chain(files.map(|(path, database)| (SearchPlace::File(path.clone()), database)))
}
