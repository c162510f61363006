//! The copies that a view shows.

use std::cmp::Reverse;

use super::{CopyId, DataCopy, ReplayBase, Restore, Source};
use crate::agreement::Agreement;
use crate::cluster::MemberStatus;
use crate::data::moments::LaterReading;
use crate::data::salvage::salvaged_copy;
use crate::event::RunEnd;
use crate::facts::DataDirFacts;
use crate::host::HostName;
use crate::stored::{Presence, StoredData, StoredDatabase, StoredLog};
use crate::view::View;

impl View {
    /// Whether the only known backup is a snapshot whose path the operator gave.
    pub fn has_named_backup(&self) -> bool {
        self.backups.iter().any(|backup| backup.is_named)
    }

    /// What was read from a member's disk.
    pub fn stored_data(&self, host: &HostName) -> Option<&StoredData> {
        self.stored.get(host)?.as_ref().ok()
    }

    pub fn data_dir(&self, host: &HostName) -> Option<&DataDirFacts> {
        let path = &self.specs.get(host)?.data_dir;
        self.facts(host)?.data_dirs.get(path)
    }

    /// The mount point of a volume that should hold a member's data or log, but isn't mounted.
    pub fn missing_mount(&self, host: &HostName) -> Option<&str> {
        let dirs = self.specs.get(host)?.data_dirs();
        let found = self.facts(host)?;
        let mut dirs = dirs.iter().filter_map(|dir| found.data_dirs.get(dir));
        dirs.find_map(|dir| dir.missing_mount.as_deref())
    }

    /// The last run on a host, and where it has moved the member's data, if it stopped halfway.
    pub(crate) fn moved_by_unfinished_run(&self, host: &HostName) -> Option<(&str, &str)> {
        let last = self.facts(host)?.last_run.as_deref()?;
        let is_finished = matches!(last.end, Some(RunEnd::Done { .. } | RunEnd::RolledBack { .. }));
        let mut moved = self.data_dir(host)?.aside.iter();
        let path = moved.find(|path| !is_finished && path.contains(&last.run))?;
        Some((&last.run, path))
    }

    /// The directory that is read instead of a member's empty one: a run has moved the data there, and
    /// has left the cluster down. That data counts as given up, but no run recovers from it.
    pub fn stranded_dir(&self, host: &HostName) -> Option<&str> {
        let (_, path) = self.moved_by_unfinished_run(host)?;
        let is_left = self.facts(host)?.lock.is_none() && !self.quorum().holds();
        (is_left && !self.data_dir(host)?.has_member).then_some(path)
    }

    pub fn log_damage(&self, host: &HostName) -> Option<&str> {
        self.stored_data(host)?.log.as_ref()?.damage.as_deref()
    }

    /// Whether a member reports more confirmed entries than its own leader.
    pub fn is_ahead_of_leader(&self, status: &MemberStatus) -> bool {
        let mut all = self.cluster.serving();
        let leader = all.find(|(_, other)| other.member_id == status.leader);
        leader.is_some_and(|(_, leader)| leader.raft_index < status.raft_index)
    }

    /// Whether a member has a leader in the main cluster, and nothing shows that it has other data.
    pub fn is_in_step(&self, host: &HostName) -> bool {
        self.cluster.status(host).is_some_and(|status| {
            status.leader != 0
                && Some(status.cluster_id) == self.cluster.main_cluster_id()
                && !self.cluster.has_twin(status)
                && !self.cluster.is_in_minority(host)
                && !self.is_ahead_of_leader(status)
        })
    }

    /// Whether Raft vouches that a member has nothing that the others lack.
    pub fn is_replica(&self, host: &HostName) -> bool {
        self.is_in_step(host) && self.cluster.agreement(&[]) != Agreement::NoMajority
    }

    /// Everything that a member is known to have, even if it can't be recovered. This is what a run
    /// gives up with its data directory.
    pub fn held_data<'a>(&'a self, host: &'a HostName) -> Option<DataCopy<'a>> {
        let stored = self.stored_data(host);
        let log = stored.and_then(|stored| stored.log.as_ref());
        let on_disk = stored.and_then(|s| s.sound_database().or(s.remains.as_ref()));
        let database = match self.cluster.status(host) {
            Some(status) => self.served_database(host, status),
            None => on_disk.cloned().or(log.map(|_| StoredDatabase::blank()))?,
        };
        let mut copy = self.member_copy(host, database);
        if let Some(log) = log {
            let applied = match on_disk {
                Some(database) if has_applied_from(database, log) => database.applied_index,
                None => copy.database.applied_index,
                Some(_) => 0,
            };
            copy.log = Some(log);
            copy.pending = log.last_index.saturating_sub(copy.database.applied_index);
            copy.pending_writes = log.writes_after(applied);
        }
        Some(copy)
    }

    /// The most that can be taken from a member: through its API, from its database, by applying
    /// its log to any database that the log continues, or by salvage.
    pub fn usable_data<'a>(&'a self, host: &'a HostName) -> Option<DataCopy<'a>> {
        let stored = self.stored_data(host).filter(|_| self.stranded_dir(host).is_none());
        let log = stored.and_then(|stored| stored.log.as_ref());
        let on_disk = stored.and_then(StoredData::sound_database);
        let is_continued = log.zip(on_disk).is_some_and(|(log, own)| log.continues(own));
        if let Some(status) = self.cluster.status(host) {
            let copy = self.member_copy(host, self.served_database(host, status));
            return Some(match copy.is_working {
                true => DataCopy { log, ..copy },
                false => with_log(copy, log.filter(|_| is_continued)),
            });
        }
        let own = on_disk.map(|database| self.member_copy(host, database.clone()));
        let has_more = || !self.held_data(host).is_none_or(|held| held.pending_writes.is_empty());
        let sound = match own {
            Some(own) if is_continued => Some(with_log(own, log)),
            own => log
                .filter(|log| own.is_none() && !log.writes.is_empty() || has_more())
                .and_then(|log| self.replayed(host, log))
                .or(own),
        };
        let is_further = |salvaged: &DataCopy<'_>| {
            sound.as_ref().is_none_or(|sound| {
                sound.index() < salvaged.index()
                    || sound.highest_revision() < salvaged.database.revision
            })
        };
        salvaged_copy(self, host).filter(is_further).or(sound)
    }

    /// A member's log on top of the newest other database that it continues.
    pub(super) fn replayed<'a>(
        &'a self,
        host: &'a HostName,
        log: &'a StoredLog,
    ) -> Option<DataCopy<'a>> {
        let blank = StoredDatabase::blank();
        let of_members = self.stored.keys().filter_map(|other| {
            let stored = self.stored_data(other).filter(|stored| !stored.is_partial)?;
            let base = ReplayBase::Member { host: other.clone() };
            Some((base, stored.sound_database()?))
        });
        let backups = self.backups.iter().filter(|b| [0, log.cluster_id].contains(&b.cluster_id));
        let of_backups = backups.filter_map(|backup| {
            let path = backup.path.clone();
            Some((ReplayBase::Backup { path }, backup.database.as_ref()?))
        });
        let bases = of_members.chain(of_backups).filter(|(_, database)| !database.is_blank());
        let (base, database) = bases
            .chain([(ReplayBase::Nothing, &blank)])
            .filter(|(_, database)| log.can_replay_onto(database))
            .max_by_key(|(_, database)| database.applied_index)?;
        let copy = with_log(self.member_copy(host, database.clone()), Some(log));
        let id = match &base {
            ReplayBase::Member { host } => Some(CopyId::Disk(host.clone())),
            ReplayBase::Backup { path } => Some(CopyId::File(path.clone())),
            ReplayBase::Nothing | ReplayBase::Salvage { .. } => None,
        };
        Some(DataCopy { id, base: Some(base), ..copy })
    }

    /// A member's revision and applied index, by its last answer.
    pub(super) fn last_position(&self, host: &HostName, status: &MemberStatus) -> (i64, u64) {
        match self.later.get(host) {
            // A plan may predict a higher revision, for example after a restore.
            Some(&LaterReading::At { revision, applied_index }) if revision >= status.revision => {
                (revision, applied_index)
            }
            Some(LaterReading::At { .. } | LaterReading::Unknown) | None => {
                (status.revision, status.raft_applied_index)
            }
        }
    }

    /// What a member reports, with the writes that were read from its disk or through its API.
    fn served_database(&self, host: &HostName, status: &MemberStatus) -> StoredDatabase {
        let (revision, applied_index) = self.last_position(host, status);
        let log = self.stored_data(host).and_then(|stored| stored.log.as_ref());
        let on_disk = self.stored_data(host).and_then(|stored| {
            let database = stored.sound_database()?;
            let is_continued = log.is_some_and(|log| log.continues(database));
            // Someone may have replaced the file while the member ran.
            let is_served = (status.revision..=revision).contains(&database.revision);
            (is_continued || is_served).then_some(database)
        });
        let mut database = StoredDatabase {
            revision,
            applied_index,
            term: None,
            size: status.db_size.unsigned_abs(),
            member_ids: status.members.iter().flatten().map(|m| m.id).collect(),
            alarms: status.alarms.clone(),
            ..on_disk.cloned().unwrap_or_default()
        };

        // The writes at the end of its disk aren't its last ones if clients have written since.
        if revision > status.revision && log.is_none_or(|log| log.last_index < applied_index) {
            database.last_writes = None;
        }

        // That replica's disk was read after all others.
        if let Some(replica) = &self.replica_database
            && self.is_replica(host)
        {
            let readings = replica.users.iter().chain(&database.users);
            database.users = readings.max_by_key(|users| users.position()).cloned();
        }
        if let Some(found) = self.served.get(host) {
            for (write, presence) in &found.writes {
                let known = database.found.writes.entry(write.clone());
                known.or_insert(*presence);
            }
        }
        database
    }

    pub(super) fn member_copy<'a>(
        &'a self,
        host: &'a HostName,
        database: StoredDatabase,
    ) -> DataCopy<'a> {
        let status = self.cluster.status(host);
        let stored = self.stored_data(host);
        let log = stored.and_then(|stored| stored.log.as_ref());
        let id = match status {
            Some(_) if self.is_replica(host) => Some(CopyId::Cluster),
            Some(_) => Some(CopyId::Member(host.clone())),
            None => stored.and_then(StoredData::sound_database).map(|_| CopyId::Disk(host.clone())),
        };
        self.with_receipt(DataCopy {
            id,
            source: Source::Member(host),
            cluster_id: status.map(|s| s.cluster_id).or(log.map(|log| log.cluster_id)).unwrap_or(0),
            member_id: status.map(|s| s.member_id).or(log.map(|log| log.member_id)),
            database,
            is_serving: status.is_some(),
            is_working: status.is_some_and(|status| status.leader != 0),
            is_outdated: self.later.get(host) == Some(&LaterReading::Unknown),
            time_s: stored.and_then(|s| s.changed_s).filter(|_| status.is_none()),
            ..DataCopy::default()
        })
    }

    pub(super) fn with_receipt<'a>(&'a self, mut copy: DataCopy<'a>) -> DataCopy<'a> {
        let dirs = self.specs.keys().filter_map(|host| self.data_dir(host));
        let mut receipts = dirs.filter_map(|dir| Some((dir.origin.as_ref()?, dir.restored_s)));
        let own = receipts.find(|(r, _)| r.is_of(copy.cluster_id, copy.database.revision));
        copy.restored = own.map(|(receipt, at_s)| Restore::new(receipt, at_s, self));
        copy.compared = Some(&self.compared);
        copy
    }

    pub fn backup_copies(&self) -> impl Iterator<Item = DataCopy<'_>> {
        let copies = self.backups.iter().map(DataCopy::of_backup);
        copies.map(|copy| self.with_receipt(copy))
    }

    /// None if the file wasn't read, or is invalid.
    pub fn snapshot_copy(&self, path: &str) -> Option<DataCopy<'_>> {
        let facts = self.snapshots.get(path).filter(|f| f.refused.is_empty())?;
        let by_facts = || StoredDatabase {
            revision: facts.current_revision(),
            member_ids: facts.member_ids.clone(),
            ..StoredDatabase::default()
        };
        let id = facts.source.as_ref().map(|source| &source.cluster_id);
        Some(self.with_receipt(DataCopy {
            source: Source::Snapshot,
            id: Some(CopyId::File(path.to_owned())),
            cluster_id: id.and_then(|id| u64::from_str_radix(id, 16).ok()).unwrap_or(0),
            database: self.snapshot_data.get(path).cloned().unwrap_or_else(by_facts),
            time_s: facts.taken_s,
            ..DataCopy::default()
        }))
    }

    pub fn held_copies(&self) -> impl Iterator<Item = DataCopy<'_>> {
        self.specs.keys().filter_map(|host| self.held_data(host))
    }
}

/// The usable data of these hosts. The one that can replace the most copies comes first.
pub fn newest_data<'a>(
    view: &'a View,
    hosts: impl IntoIterator<Item = &'a HostName>,
) -> Vec<DataCopy<'a>> {
    ranked(view, hosts.into_iter().filter_map(|host| view.usable_data(host)).collect())
}

/// The same for [`View::recovery_data`].
pub fn newest_to_recover<'a>(view: &'a View, hosts: &'a [HostName]) -> Vec<DataCopy<'a>> {
    ranked(view, hosts.iter().filter_map(|host| view.recovery_data(host)).collect())
}

fn ranked<'a>(view: &View, mut ranked: Vec<DataCopy<'a>>) -> Vec<DataCopy<'a>> {
    let held: Vec<_> = view.held_copies().collect();
    ranked.sort_by_cached_key(|data| {
        let replaced = held.iter().filter(|other| data.replaces(other)).count();
        // An applied entry is confirmed, so no later term has replaced it.
        let term = data.term().or(held.iter().filter_map(DataCopy::term).max());
        let is_sound = data.host().and_then(|host| view.log_damage(host)).is_none();
        let is_own = data.base.is_none();
        let revision = data.database.revision;
        Reverse((replaced, is_own, term, data.index(), revision, data.is_serving, is_sound))
    });
    ranked
}

pub(super) fn with_log<'a>(copy: DataCopy<'a>, log: Option<&'a StoredLog>) -> DataCopy<'a> {
    let applied = copy.database.applied_index;
    DataCopy {
        log,
        pending: log.map_or(0, |log| log.last_index.saturating_sub(applied)),
        pending_writes: log.map_or(&[], |log| log.writes_after(applied)),
        ..copy
    }
}

/// Whether the database has the log's entries up to its own index. The log may end before that.
fn has_applied_from(database: &StoredDatabase, log: &StoredLog) -> bool {
    let is_missing = |put| database.found.writes.get(put) == Some(&Presence::Missing);
    match database.applied_index > log.last_index {
        true => log.is_of(database) && !log.last_puts.values().next().is_some_and(is_missing),
        false => log.continues(database),
    }
}
