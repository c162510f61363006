//! Reads the copies of a cluster's data, and gathers the evidence for comparing them: the cheap
//! kinds first.
//!
//! It starts with the last writes in each database, and then reads WAL entries. All live keys are
//! only compared for the pairs that are still `Unproven` after that.
//!
//! This takes several seconds, during which clients write, so whatever is read last looks ahead.
//! `observe_again.rs` therefore queries the members again that only seem to be behind. Read any new
//! kind of copy before `read_positions`, so that the members' positions are newer than the copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::cluster::Member;
use runbook_model::data::reading::{
    best_replica, disks_to_read, logs_to_complete, logs_to_read, revisions_to_hash, unproven_pairs,
    writes_to_find,
};
use runbook_model::data::salvage::databases_to_salvage;
use runbook_model::data::search::{
    copy_queries, directories_to_read, directories_to_verify, files_to_read, sort_found,
};
use runbook_model::data::{CopyId, CopySearch, FileContent, PathOnHost, StoredUsers, found};
use runbook_model::facts::ProbeRequest;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::leases::LeaseEvidence;
use runbook_model::old_voters::members_to_try;
use runbook_model::stored::{DiskQuery, DiskReading, Search, StoredData, StoredDatabase};
use runbook_model::view::{Needs, View};
use tokio::task::JoinSet;

use crate::evidence::try_endpoints;
use crate::observe_again::read_positions;
use crate::world::{DatabasePair, Observe, SearchPlace};

/// Asks nothing of a healthy cluster, unless there is a snapshot to compare it with.
pub(crate) async fn read_copies<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &mut View,
    needs: &Needs,
) {
    view.backups.clone_from(&needs.backups);
    let source_s = view.snapshots.values().find_map(|facts| facts.taken_s);
    let earlier: Vec<_> = view
        .backups
        .extract_if(.., |backup| backup.ends_timeline && backup.taken_s < source_s)
        .collect();
    view.backup_in_doubt = earlier.into_iter().next().filter(|backup| backup.is_in_doubt);
    for (path, _) in view.snapshots.iter().filter(|(_, facts)| needs.leases && facts.has_leases) {
        let leases = world.leases(&SearchPlace::File(path.clone())).await;
        view.leases.extend(leases.map(|found| (path.clone(), found)));
    }
    if needs.disks == DiskReading::None {
        return;
    }
    Box::pin(search_and_read_disks(world, view, needs)).await;
    read_found_files(world, view).await;
    if needs.users || view.held_copies().any(|copy| copy.database.has_users()) {
        view.replica_database = Box::pin(read_replica(&**world, view)).await;
    }

    read_files(world, view, needs).await;
    Box::pin(salvage(&**world, view)).await;
    read_directories(world, directories_to_verify(view, needs), view).await;
    Box::pin(try_other_voters(world, view)).await;

    // From here on, only the working cluster is read, and the copies that were fetched above.
    read_positions(world, view).await;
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
    read_disks(world, logs_to_read(view), view).await;
    Box::pin(compare_all_keys(&**world, view, needs)).await;
    Box::pin(complete_logs(world, view)).await;
    view.lease_evidence = Box::pin(compare_leases(&**world, view)).await.unwrap_or_default();
}

/// Whole databases take longest, so the search runs and the backups are unpacked while they travel. What
/// the search finds can only add disks to read.
async fn search_and_read_disks<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &mut View,
    needs: &Needs,
) {
    let mut whole = disks_to_read(view, needs);
    whole.retain(|(_, query)| *query == DiskQuery::Whole);
    let traveling = start_reading(world, whole.clone(), view);
    let mut unpacking = JoinSet::new();
    if needs.disks == DiskReading::All && !whole.is_empty() {
        for backup in &view.backups {
            let world = world.clone();
            let path = backup.path.clone();
            unpacking.spawn(async move { world.snapshot_data(&path).await });
        }
    }

    search_hosts(world, view, needs.copies).await;
    read_directories(world, directories_to_read(view), view).await;
    let mut others = disks_to_read(view, needs);
    others.retain(|query| !whole.contains(query));
    read_disks(world, others, view).await;
    view.stored.extend(traveling.join_all().await);
    unpacking.join_all().await;
}

/// If the older files can't be read, the member's data counts as unreadable: they may show a loss.
async fn complete_logs<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View) {
    let mut tasks = JoinSet::new();
    for id in logs_to_complete(view) {
        if let Some(SearchPlace::Disk(spec)) = SearchPlace::from_id(&id, view) {
            let world = world.clone();
            tasks.spawn(async move { (world.stored_data(&spec, DiskQuery::Log).await, id) });
        }
    }
    for (read, id) in tasks.join_all().await {
        let known = match id {
            CopyId::Disk(host) => view.stored.get_mut(&host),
            CopyId::Directory(host, path) => view.directories.get_mut(&(host, path)),
            CopyId::Cluster | CopyId::Member(_) | CopyId::File(_) => None,
        };
        match (known, read) {
            (Some(Ok(known)), Ok(read)) => known.log = read.log,
            (Some(known), Err(why)) => *known = Err(why),
            (Some(Err(_)) | None, _) => {}
        }
    }
}

/// One database at a time, which limits the memory.
async fn salvage(world: &(impl Observe + ?Sized), view: &mut View) {
    for (host, donors) in databases_to_salvage(view) {
        let salvaged = world.salvage(&view.specs[&host], &donors).await;
        if let Some(Ok(stored)) = view.stored.get_mut(&host) {
            stored.salvaged = salvaged;
        }
    }
}

async fn compare_leases(
    world: &(impl Observe + ?Sized),
    view: &View,
) -> Option<BTreeMap<String, LeaseEvidence>> {
    if view.leases.is_empty() {
        return None;
    }
    let holder = view.lease_holder()?;
    let now = world.leases(&SearchPlace::from_id(holder.id.as_ref()?, view)?).await?;
    let each = view.leases.iter().filter_map(|(path, saved)| {
        Some((
            path.clone(),
            LeaseEvidence::gather(&view.snapshot_copy(path)?, saved, &holder, &now)?,
        ))
    });
    Some(each.collect())
}

async fn compare_all_keys(world: &(impl Observe + ?Sized), view: &mut View, needs: &Needs) {
    let most_bytes = match needs.disks {
        // The run compares them, together with the disks.
        _ if !view.platform().has_own_host()
            && view.specs.keys().all(|host| view.is_read_in_run(host)) =>
        {
            0
        }
        DiskReading::All => u64::MAX,
        DiskReading::None | DiskReading::Headers | DiskReading::Quick => needs.compared_bytes,
    };
    let open = unproven_pairs(view, most_bytes).into_iter();
    let pairs = open.filter_map(|(ids, revision)| {
        let later = SearchPlace::from_id(&ids.0, view)?;
        let earlier = SearchPlace::from_id(&ids.1, view)?;
        Some((ids, DatabasePair { later, earlier, revision }))
    });
    let (ids, pairs): (Vec<_>, Vec<_>) = pairs.unzip();
    view.compared.extend(ids.into_iter().zip(world.compare_databases(&pairs).await));
}

impl SearchPlace {
    pub fn from_id(id: &CopyId, view: &View) -> Option<Self> {
        Some(match id {
            CopyId::Cluster => Self::Member(view.specs.get(best_replica(view)?)?.clone()),
            CopyId::Member(host) => Self::Member(view.specs.get(host)?.clone()),
            CopyId::Disk(host) => Self::Disk(disk_of(host, view)),
            CopyId::Directory(host, path) => Self::Disk(view.specs.get(host)?.in_directory(path)),
            CopyId::File(path) => Self::File(path.clone()),
        })
    }
}

/// The member, with the directory that has its data.
fn disk_of(host: &HostName, view: &View) -> MemberSpec {
    let mut spec = view.specs[host].clone();
    if let Some(dir) = view.stranded_dir(host) {
        dir.clone_into(&mut spec.data_dir);
    }
    spec
}

/// Only a disk shows passwords. If the file changes too fast to be read, the API gives the names.
async fn read_replica(world: &(impl Observe + ?Sized), view: &View) -> Option<StoredDatabase> {
    let spec = view.specs.get(best_replica(view)?)?;
    let stored = world.stored_data(spec, DiskQuery::DatabaseHeader).await;
    if let Some(Ok(database)) = stored.ok().and_then(|stored| stored.database) {
        return Some(database);
    }
    let auth = world.auth(spec, &Vec::new()).await.ok()?;
    Some(StoredDatabase {
        users: Some(StoredUsers::from(&auth.state)),
        ..StoredDatabase::default()
    })
}

async fn read_disks<W: Observe + ?Sized>(
    world: &Arc<W>,
    queries: Vec<(HostName, DiskQuery)>,
    view: &mut View,
) {
    let tasks = start_reading(world, queries, view);
    view.stored.extend(tasks.join_all().await);
}

fn start_reading<W: Observe + ?Sized>(
    world: &Arc<W>,
    queries: Vec<(HostName, DiskQuery)>,
    view: &View,
) -> JoinSet<(HostName, Result<StoredData, String>)> {
    let mut tasks = JoinSet::new();
    for (host, query) in queries {
        let world = world.clone();
        let spec = disk_of(&host, view);
        tasks.spawn(async move { (host, world.stored_data(&spec, query).await) });
    }
    tasks
}

async fn search_hosts<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View, extent: CopySearch) {
    let mut tasks = JoinSet::new();
    for (host, query) in copy_queries(view, extent) {
        let world = world.clone();
        tasks.spawn(async move { (world.search_copies(&host, &query).await, host) });
    }
    for (mut result, host) in tasks.join_all().await {
        if let Some(Ok(facts)) = view.hosts.get_mut(&host) {
            // What the probe has found stays, even if this search fails.
            facts.copies.found.retain(|old| result.found.iter().all(|new| new.path != old.path));
            result.found.append(&mut facts.copies.found);
            facts.copies = result;
        }
    }
    view.copy_search = extent;
    sort_found(view);
}

/// One file per host at a time: each may make it needless to fetch a large one.
async fn read_found_files<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View) {
    loop {
        let mut tasks = JoinSet::new();
        for (host, file, is_whole) in files_to_read(view) {
            let world = world.clone();
            tasks.spawn(async move {
                let content = world.found_file(&host, &file, is_whole).await;
                ((host, file.path), content)
            });
        }
        if tasks.is_empty() {
            return;
        }
        view.found_files.extend(tasks.join_all().await);
    }
}

async fn read_directories<W: Observe + ?Sized>(
    world: &Arc<W>,
    queries: Vec<(PathOnHost, DiskQuery)>,
    view: &mut View,
) {
    let mut tasks = JoinSet::new();
    for ((host, path), query) in queries {
        let world = world.clone();
        let spec = view.specs[&host].in_directory(&path);
        tasks.spawn(async move { ((host, path), world.stored_data(&spec, query).await) });
    }
    view.directories.extend(tasks.join_all().await);
}

/// A voter that the inventory lacks may be running, even if the control node can't ask it. Members
/// that have quorum must be open to their peers, so the hosts try their peer ports.
async fn try_other_voters<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View) {
    let members = members_to_try(view);
    let request = ProbeRequest {
        endpoints: members.iter().filter_map(Member::peer_endpoint).collect(),
        ..ProbeRequest::default()
    };
    if request.endpoints.is_empty() {
        return;
    }
    let hosts = view.specs.keys().filter(|host| view.facts(host).is_some());
    let requests = hosts.map(|host| (host.clone(), request.clone())).collect();
    try_endpoints(world, requests, view).await;
}

async fn read_files<W: Observe + ?Sized>(world: &Arc<W>, view: &mut View, needs: &Needs) {
    // A run that keeps a member's disk compares the backups with it, even if it is blank.
    let has_data = needs.disks_of_replicas
        || !databases_to_salvage(view).is_empty()
        || view.held_copies().chain(found::of_cluster(view)).any(|copy| !copy.is_blank());
    let others = view.backups.iter().filter(|backup| !view.snapshots.contains_key(&backup.path));
    // Nothing is compared with the only copy.
    if !has_data && others.count() + view.snapshots.len() < 2 && view.replica_database.is_none() {
        return;
    }
    for (path, _) in view.snapshots.iter().filter(|(_, facts)| facts.refused.is_empty()) {
        let database = world.snapshot_data(path).await;
        view.snapshot_data.extend(database.map(|found| (path.clone(), found)));
    }
    let may_rebuild = !view.serves_data() || !view.snapshots.is_empty();
    for backup in &mut view.backups {
        if needs.disks == DiskReading::All || may_rebuild && backup.size <= DiskReading::QUICK_BYTES
        {
            let database = world.snapshot_data(&backup.path).await;
            let size = backup.size;
            backup.database = database.map(|found| StoredDatabase { size, ..found });
        }
    }
}

fn searches(view: &mut View) -> Vec<(SearchPlace, Search)> {
    let writes = writes_to_find(view);
    let mut all: Vec<_> =
        databases(view).map(|(place, found)| (place, found.search_for(&writes))).collect();
    // The snapshot of a restore is often one of the backups.
    all.dedup();
    let revisions = revisions_to_hash(view);
    for (place, search) in &mut all {
        if let SearchPlace::Disk(spec) = place {
            let own = revisions.get(&(spec.host.clone(), spec.data_dir.clone()));
            search.hashes.extend(own.into_iter().flatten());
        }
    }
    let serving = view.cluster.serving().filter(|_| !writes.is_empty());
    for spec in serving.filter_map(|(host, _)| view.specs.get(host)) {
        let writes = writes.iter().cloned().collect();
        let hashes = Vec::new();
        all.push((SearchPlace::Member(spec.clone()), Search { writes, hashes }));
    }
    all
}

/// The sound databases that this machine has all of.
fn databases(view: &mut View) -> impl Iterator<Item = (SearchPlace, &mut StoredDatabase)> {
    let disks = view.stored.iter_mut().filter_map(|(host, stored)| {
        let place = SearchPlace::Disk(view.specs.get(host)?.clone());
        Some((place, whole_database(stored)?))
    });
    let directories = view.directories.iter_mut().filter_map(|((host, path), stored)| {
        Some((SearchPlace::Disk(view.specs.get(host)?.in_directory(path)), whole_database(stored)?))
    });
    let backups = view.backups.iter_mut().filter_map(|b| Some((&b.path, b.database.as_mut()?)));
    let files = backups.chain(&mut view.snapshot_data);
    let found = view.found_files.iter_mut().filter_map(|((host, _), content)| {
        let FileContent::Snapshot { path, database, is_whole: true } = content else {
            return None;
        };
        Some((SearchPlace::File(format!("{host}:{path}")), &mut **database))
    });
    disks
        .chain(found)
        .chain(directories)
        .chain(files.map(|(path, database)| (SearchPlace::File(path.clone()), database)))
}

fn whole_database(stored: &mut Result<StoredData, String>) -> Option<&mut StoredDatabase> {
    let stored = stored.as_mut().ok().filter(|stored| !stored.is_partial)?;
    if let Some(Ok(salvaged)) = &mut stored.salvaged {
        return Some(&mut salvaged.database);
    }
    stored.database.as_mut()?.as_mut().ok()
}
