//! etcd's maintenance calls: compact, defragment, alarms.

use runbook_model::cluster::{Alarm, DEFAULT_QUOTA};
use runbook_model::host::HostName;

use crate::membership::EtcdError;
use crate::model::{LastCompaction, Model};
use crate::store::RevisionError;

pub(crate) const COMPACTED: EtcdError =
    EtcdError::Rejected("etcdserver: mvcc: required revision has been compacted");
pub(crate) const FUTURE: EtcdError =
    EtcdError::Rejected("etcdserver: mvcc: required revision is a future revision");
pub(crate) const NO_SPACE: EtcdError =
    EtcdError::Rejected("etcdserver: mvcc: database space exceeded");

/// Bytes that etcd adds to the size of a request.
const REQUEST_OVERHEAD: u64 = 256;
/// Bytes that a member defragments per millisecond.
const DEFRAG_BYTES_PER_MS: u64 = 80_000;

impl From<RevisionError> for EtcdError {
    fn from(error: RevisionError) -> Self {
        match error {
            RevisionError::Compacted => COMPACTED,
            RevisionError::Future => FUTURE,
        }
    }
}

/// The only kind of alarm that is simulated.
pub(crate) fn nospace_alarm(member_id: u64) -> Alarm {
    Alarm { member_id, kind: "NOSPACE".to_owned() }
}

impl Model {
    fn quota(&self, host: &HostName) -> u64 {
        let quota = self.running_etcd(host).map_or(0, |e| e.quota_bytes);
        if quota == 0 { DEFAULT_QUOTA } else { quota }
    }

    /// Refuses a write if the member has no space for it, and raises the NOSPACE alarm.
    pub(crate) fn check_space(
        &mut self,
        through: &HostName,
        writes: &[(&str, Option<&str>)],
    ) -> Result<(), EtcdError> {
        let data = self.responding_voter(through)?;
        // Deletes are allowed: they free space.
        let puts = writes.iter().filter_map(|(key, value)| Some(key.len() + (*value)?.len()));
        let cost: u64 = puts.map(|bytes| REQUEST_OVERHEAD + bytes as u64).sum();
        if cost == 0 {
            return Ok(());
        }
        let id = data.member_id;
        let full = data.size() + cost >= self.quota(through);
        let alarm = !data.alarms.is_empty();
        if full && !data.alarms.contains(&id) {
            self.commit(through, |data| data.alarms.insert(id))?;
        }
        if full || alarm {
            return Err(NO_SPACE);
        }
        Ok(())
    }

    /// Each member checks its own quota when it applies a write, but only raises an alarm if the
    /// cluster has none yet.
    pub(crate) fn raise_space_alarms(&mut self, cluster: u64) {
        for host in self.connected(cluster) {
            let Some(data) = self.running_member(&host) else {
                continue;
            };
            let id = data.member_id;
            let full = data.size() >= self.quota(&host);
            if full && data.alarms.is_empty() {
                // This can only fail without quorum, but then there was no write either.
                let _ = self.commit(&host, |data| data.alarms.insert(id));
            }
        }
    }

    /// `compaction`, physical.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn compact(&mut self, through: &HostName, revision: i64) -> Result<(), EtcdError> {
        self.responding_voter(through)?;
        let before = self.responding_member(through)?;
        let cluster = before.cluster_id;
        let hash = before.store.hash_up_to(revision);
        self.commit(through, |data| data.store.compact(revision))??;
        for host in self.connected(cluster) {
            if let Some(process) = self.process_of(&host) {
                let compaction = LastCompaction { process, revision, hash };
                self.compactions.insert(host, compaction);
            }
        }
        Ok(())
    }

    /// `defrag`: returns how long the member doesn't answer, in milliseconds.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn defragment(&mut self, host: &HostName) -> Result<u64, EtcdError> {
        self.responding_voter(host)?;
        let now = self.now_ms;
        let Some(member) = self.running_member_mut(host) else {
            return Err(EtcdError::ConnectionRefused);
        };
        let duration_ms = member.size() / DEFRAG_BYTES_PER_MS;
        member.db_size = 0;
        member.db_size = member.size();
        let until = now.saturating_add_unsigned(duration_ms);
        self.busy_until.insert(host.clone(), until);
        Ok(duration_ms)
    }

    /// Whether a member is being defragmented.
    pub(crate) fn is_paused(&self, host: &HostName) -> bool {
        let until = self.busy_until.get(host);
        until.is_some_and(|until| self.now_ms < *until)
    }

    /// `alarm disarm` for a member's NOSPACE alarm.
    ///
    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub fn disarm_nospace(&mut self, through: &HostName, id: u64) -> Result<(), EtcdError> {
        self.responding_voter(through)?;
        self.commit(through, |data| {
            data.alarms.remove(&id);
        })
    }
}
