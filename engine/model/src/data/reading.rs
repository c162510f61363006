//! What has to be read before copies can be compared.

use std::collections::{BTreeMap, BTreeSet};

use super::compare::{hash_revision, unexplained_keys};
use super::{Comparison, CopyId, CopyState, DataCopy, PathOnHost, compare, found};
use crate::data::found_data::may_need_rebuild;
use crate::data::salvage::salvaged_copy;
use crate::data::search::bytes_worth;
use crate::host::HostName;
use crate::stored::{DiskQuery, DiskReading, Presence, Search, StoredData, StoredDatabase, Write};
use crate::view::{Needs, View};

/// The disks to read. In a healthy cluster there are none, unless the needs ask for replicas.
pub fn disks_to_read(view: &View, needs: &Needs) -> Vec<(HostName, DiskQuery)> {
    // Only a replica's last writes can show that a directory contains the cluster's data.
    let may_contain_cluster = |copy: DataCopy<'_>| {
        view.cluster.serving().all(|(_, status)| status.revision < copy.highest_revision())
    };
    let reads_all = needs.disks_of_replicas
        || found::of_cluster(view).any(may_contain_cluster)
        || view.quorum().holds() && may_need_rebuild(view);
    let query = |host: &HostName| {
        let dir = view.data_dir(host)?;
        let has_own_log = view.specs[host].wal_dir.is_some();
        let is_wanted = (dir.has_member || dir.is_unreadable || has_own_log)
            && (reads_all || !view.is_replica(host));
        // A file that is being written can't be verified.
        let is_written = view.cluster.status(host).is_some_and(|s| s.leader != 0);
        let is_whole = match needs.disks {
            DiskReading::None => return None,
            _ if view.stranded_dir(host).is_some() => return Some(DiskQuery::Header),
            DiskReading::Headers => false,
            DiskReading::Quick => match dir.database_bytes {
                Some(bytes) => bytes <= DiskReading::SMALL_DATABASE_BYTES,
                // Without a database, the whole WAL is read.
                None => dir.bytes <= DiskReading::QUICK_BYTES,
            },
            DiskReading::All => true,
        };
        is_wanted.then_some(match is_whole && !is_written {
            true => DiskQuery::Whole,
            false => DiskQuery::Header,
        })
    };
    let hosts = view.specs.keys();
    hosts.filter_map(|host| Some((host.clone(), query(host)?))).collect()
}

/// The last writes of all copies.
pub fn writes_to_find(view: &View) -> BTreeSet<Write> {
    let mut all = BTreeSet::new();
    for copy in view
        .held_copies()
        .chain(found::of_cluster(view))
        .chain(view.backup_copies())
        .chain(view.specs.keys().filter_map(|host| salvaged_copy(view, host)))
    {
        all.extend(copy.database.writes().iter().cloned());
        let has_more = !copy.pending_writes.is_empty();
        let log = copy.log.filter(|log| has_more || !log.continues(&copy.database));
        all.extend(log.into_iter().flat_map(|log| log.last_puts.values().cloned()));
    }
    let files = view.snapshot_data.values();
    all.extend(files.flat_map(StoredDatabase::writes).cloned());
    all
}

/// The revisions at which to hash the database in each data directory and found directory, to compare
/// it with the others. Last writes can't show a wrong value in an older key.
pub fn revisions_to_hash(view: &View) -> BTreeMap<PathOnHost, BTreeSet<i64>> {
    let is_verified = |stored: &Result<StoredData, String>| {
        stored.as_ref().is_ok_and(|stored| !stored.is_partial && stored.sound_database().is_some())
    };
    let members = view.stored.iter().filter(|(_, stored)| is_verified(stored));
    let members = members.filter_map(|(host, _)| {
        let place = (host.clone(), view.specs.get(host)?.data_dir.clone());
        Some((place, view.held_data(host)?))
    });
    let directories = view.directories.iter();
    let directories = directories
        .filter(|(_, stored)| is_verified(stored))
        .filter_map(|(place, _)| Some((place.clone(), view.directory_copy(&place.0, &place.1)?)));
    let copies: Vec<_> = members.chain(directories).collect();
    let each = copies.iter().map(|(place, own)| {
        let others = copies.iter().filter(|(other, _)| other != place);
        let revisions = others.filter_map(|(_, other)| hash_revision(own, other));
        (place.clone(), revisions.collect())
    });
    each.collect()
}

/// The hosts with a sound database whose hash can't be compared with this copy's.
pub(crate) fn uncompared<'v>(view: &'v View, copy: &DataCopy<'_>) -> Vec<&'v HostName> {
    let is_uncompared = |host: &&HostName| {
        let sound = view.stored_data(host).and_then(StoredData::sound_database);
        let other = sound.and(view.held_data(host));
        other.is_some_and(|other| hash_revision(copy, &other).is_none())
    };
    view.stored.keys().filter(is_uncompared).collect()
}

/// The replica that has got furthest. It stands for the cluster.
pub fn best_replica(view: &View) -> Option<&HostName> {
    let replicas = view.cluster.serving().filter(|(host, _)| view.is_replica(host));
    let best = replicas.max_by_key(|(host, status)| {
        let is_follower = status.leader != status.member_id;
        (
            !status.is_learner,
            view.facts(host).is_some(),
            view.last_position(host, status).0,
            is_follower,
        )
    });
    best.map(|(host, _)| host)
}

/// The databases to compare key by key, because nothing cheaper shows whether the first one
/// contains the second one. Each pair has the second one's last revision.
pub fn unproven_pairs(view: &View, most_bytes: u64) -> BTreeMap<(CopyId, CopyId), i64> {
    let fits = |copy: &DataCopy<'_>| most_bytes > 0 && copy.database.size <= most_bytes;
    let mut found = found::in_state(view, |state| {
        state.is_unused() || matches!(state, CopyState::ProbablyKept(_))
    });
    // A series of snapshots would make hundreds of pairs, and only its furthest one matters.
    let mut is_first_file = true;
    found.retain(|copy| copy.directory().is_some() || std::mem::take(&mut is_first_file));
    let is_worth = |pair: [&DataCopy<'_>; 2]| {
        let size = pair[0].database.size.max(pair[1].database.size);
        pair.iter().all(|copy| copy.argument().is_none() || size <= bytes_worth(view, copy))
    };
    let earlier: Vec<_> =
        view.held_copies().chain(found.clone()).chain(view.backup_copies()).filter(fits).collect();
    let members = view.specs.keys().filter_map(|host| view.usable_data(host));
    let files = view.snapshot_data.keys().filter_map(|path| view.snapshot_copy(path));
    let mut pairs = BTreeMap::new();
    for later in members.chain(found).chain(view.backup_copies()).chain(files).filter(fits) {
        for other in
            earlier.iter().filter(|other| is_unproven(&later, other) && is_worth([&later, other]))
        {
            let ids = later.id.clone().zip(other.id.clone());
            pairs.extend(ids.map(|ids| (ids, other.database.last_revision())));
        }
    }
    pairs
}

/// Which entries to read from the logs of replicas: the last writes of other members, unless the
/// replicas' keys already show them.
pub fn logs_to_read(view: &View) -> Vec<(HostName, DiskQuery)> {
    let confirmed: Vec<_> = view.held_copies().map(DataCopy::confirmed).collect();
    let query = |host: &HostName| {
        let own = view.usable_data(host)?;
        let related = confirmed.iter().filter(|other| own.is_related(other));
        let open = related.filter_map(|other| {
            let index = other.pending_writes.last()?.index;
            let put = other.log?.last_puts.get(&index);
            let found = put.and_then(|put| own.database.found.writes.get(put));
            (found != Some(&Presence::Present)).then_some(index)
        });
        let unproven = confirmed.iter().filter(|other| is_unproven(&own, other));
        let applied = unproven.filter_map(|other| other.log?.last_applied(&other.database));
        let open: BTreeSet<_> = open.chain(applied.map(|write| write.index)).collect();
        Some(DiskQuery::Entries(*open.first()?, *open.last()?))
    };
    let unread = view.specs.keys().filter(|host| !view.stored.contains_key(*host));
    let replicas = unread.filter(|host| view.is_replica(host) && view.facts(host).is_some());
    replicas.filter_map(|host| Some((host.clone(), query(host)?))).collect()
}

/// The copies whose older WAL files may show whether they have passed through another copy. For one
/// with a WAL, these files may have evidence either way. For a snapshot, they can only end a doubt.
pub fn logs_to_complete(view: &View) -> Vec<CopyId> {
    let files = view.snapshot_data.keys();
    let others: Vec<_> = view
        .held_copies()
        .chain(found::of_cluster(view))
        .chain(view.backup_copies())
        .chain(files.filter_map(|path| view.snapshot_copy(path)))
        .collect();
    let needs_older_files = |own: &DataCopy<'_>| {
        let Some((log, first)) = own.log.and_then(|log| Some((log, log.unread_from?))) else {
            return false;
        };
        let mut in_reach = others.iter().filter(|other| {
            let is_earlier = other.database.applied_index <= log.base_index;
            own.is_related(other) && is_earlier && other.index() + 1 >= first
        });
        in_reach.any(|other| {
            other.log.is_some() || is_unproven(own, other) || unexplained_keys(own, other) > 0
        })
    };
    let members = view
        .stored
        .keys()
        .filter_map(|host| Some((CopyId::Disk(host.clone()), view.usable_data(host)?)));
    let directories = view.directories.keys().filter_map(|(host, path)| {
        let id = CopyId::Directory(host.clone(), path.clone());
        Some((id, view.directory_copy(host, path)?))
    });
    let short = members.chain(directories);
    short.filter(|(_, own)| needs_older_files(own)).map(|(id, _)| id).collect()
}

fn is_unproven(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> bool {
    matches!(compare(kept, given_up), Comparison::Unproven(_))
}

impl StoredDatabase {
    /// The search for those of the writes that its own last writes and its revision don't settle.
    pub fn search_for<'w>(&self, writes: impl IntoIterator<Item = &'w Write>) -> Search {
        let is_open = |w: &&Write| w.revision <= Some(self.revision) && !self.writes().contains(w);
        Search { writes: writes.into_iter().filter(is_open).cloned().collect(), hashes: Vec::new() }
    }
}
