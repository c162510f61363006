//! Members' data as their disks have it, damage to it, and what their logs say about that.

use runbook_model::data::KeyEvidence;
use runbook_model::facts::{EvidenceQuery, LogFacts};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::stored::{
    DiskQuery, Found, LoggedWrite, Search, StoredData, StoredDatabase, StoredLog,
};
use runbook_run::world::{DatabasePair, SearchPlace};

use crate::cluster::{LogPosition, MemberData};
use crate::maintenance::nospace_alarm;
use crate::model::{Model, ProcessRun};
use crate::store::Store;

/// A member with damaged data doesn't start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataDamage {
    Log,
    Database,
}

impl DataDamage {
    /// As etcd reports it.
    pub(crate) const fn message(self) -> &'static str {
        match self {
            Self::Log => "failed to read WAL: walpb: crc mismatch",
            Self::Database => "failed to open database",
        }
    }
}

/// A member that still appends the leader's entries to its WAL, but applies none of them.
#[derive(Clone, Debug)]
pub(crate) struct SlowDisk {
    process: ProcessRun,
    applied: LogPosition,
    store: Store,
}

impl Model {
    /// Makes a running member stop responding, until it is restarted or its disk is fast again.
    pub fn slow_down_disk(&mut self, host: &HostName) {
        if let Some((member, process)) = self.running_member(host).zip(self.process_of(host)) {
            let disk = SlowDisk {
                process,
                applied: self.log_position(member),
                store: member.store.clone(),
            };
            self.slow_disks.insert(host.clone(), disk);
        }
    }

    /// Returns whether the disk was slow.
    pub fn speed_up_disk(&mut self, host: &HostName) -> bool {
        self.slow_disks.remove(host).is_some()
    }

    pub(crate) fn slow_disk(&self, host: &HostName) -> Option<&SlowDisk> {
        let disk = self.slow_disks.get(host)?;
        (self.process_of(host) == Some(disk.process)).then_some(disk)
    }

    /// The data in a directory, whether its member runs or not.
    pub(crate) fn member_on_disk(&self, host: &HostName, dir: &str) -> Option<&MemberData> {
        self.hosts.get(host)?.data.get(dir)?.member.as_ref()
    }

    pub(crate) fn stored_data(&self, spec: &MemberSpec, query: DiskQuery) -> StoredData {
        let Some(member) = self.member_on_disk(&spec.host, &spec.data_dir) else {
            return StoredData::default();
        };
        let position = self.log_position(member);
        let damage =
            |kind: DataDamage| (member.damage == Some(kind)).then(|| kind.message().to_owned());
        let (applied, store) = match self.slow_disk(&spec.host) {
            Some(disk) => (disk.applied, &disk.store),
            None => (position, &member.store),
        };
        // The model has no entries, so the last ones stand for the writes that aren't applied.
        let unapplied = (member.store.revision - store.revision).unsigned_abs();
        let write = |index| LoggedWrite { index, term: position.term, request: index };
        let indexes = position.index - unapplied + 1..=position.index;
        let database = StoredDatabase {
            applied_index: applied.index,
            term: Some(applied.term),
            size: member.size(),
            member_ids: member.members.iter().map(|listed| listed.id).collect(),
            alarms: member.alarms.iter().copied().map(nospace_alarm).collect(),
            ..store.describe()
        };
        StoredData {
            database: Some(damage(DataDamage::Database).map_or(Ok(database), Err)),
            is_partial: query != DiskQuery::Whole,
            members: member.members.clone(),
            log: Some(StoredLog {
                cluster_id: member.cluster_id,
                base_index: applied.index,
                commit_index: position.index,
                writes: indexes.map(write).collect(),
                last_index: position.index,
                last_term: position.term,
                damage: damage(DataDamage::Log),
                ..StoredLog::default()
            }),
            ..StoredData::default()
        }
    }

    fn store_at(&self, place: &SearchPlace) -> Option<&Store> {
        Some(match place {
            SearchPlace::Member(spec) => &self.running_member(&spec.host)?.store,
            SearchPlace::Disk(spec) => &self.member_on_disk(&spec.host, &spec.data_dir)?.store,
            SearchPlace::File(path) => self.control.get(path)?.snapshot.as_ref()?,
        })
    }

    pub(crate) fn compare(&self, pair: &DatabasePair) -> Option<KeyEvidence> {
        let earlier = self.store_at(&pair.earlier)?;
        Some(self.store_at(&pair.later)?.evidence_of(earlier, pair.revision))
    }

    pub(crate) fn search(&self, place: &SearchPlace, search: &Search) -> Option<Found> {
        let store = self.store_at(place)?;
        let writes = search.writes.iter().map(|write| (write.clone(), store.presence(write)));
        Some(Found { writes: writes.collect(), ..Found::default() })
    }

    pub(crate) fn add_evidence(&self, host: &HostName, query: &EvidenceQuery, log: &mut LogFacts) {
        let member = self.member_on_disk(host, &query.data_dir);
        let damage = member.and_then(|member| member.damage);
        log.notable.extend(damage.map(|damage| format!("panic: {}", damage.message())));
        let removal = member.filter(|member| self.removed.contains(&member.key()));
        log.notable.extend(
            removal.map(|_| "the member has been permanently removed from the cluster".to_owned()),
        );
        log.tail.clone_from(&log.notable);
    }
}
