//! Alarms that a starting state has, and what a CORRUPT alarm does. `maintenance` has the quota.

use runbook_model::cluster::Alarm;
use runbook_model::host::HostName;

use crate::cluster::MemberData;
use crate::maintenance::nospace_alarm;
use crate::membership::EtcdError;
use crate::model::Model;

const CORRUPT: &str = "CORRUPT";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlarmKind {
    NoSpace,
    Corrupt,
}

impl Model {
    /// Before a run: raises an alarm that names the host's member, whatever its data is like.
    pub(crate) fn raise_alarm(&mut self, host: &HostName, kind: AlarmKind) {
        let Some((cluster, id)) = self.running_member(host).map(MemberData::key) else {
            return;
        };
        match kind {
            // Nothing has happened to the cluster yet, so it has quorum.
            AlarmKind::NoSpace => drop(self.commit(host, |data| data.alarms.insert(id))),
            AlarmKind::Corrupt => drop(self.corrupt_alarms.insert((cluster, id))),
        }
    }

    /// The alarms that a member lists.
    pub(crate) fn alarms(&self, member: &MemberData) -> Vec<Alarm> {
        let corrupt = self
            .corrupt_members(member.cluster_id)
            .map(|member_id| Alarm { member_id, kind: CORRUPT.to_owned() });
        let full = member.alarms.iter().copied().map(nospace_alarm);
        full.chain(corrupt).collect()
    }

    fn corrupt_members(&self, cluster: u64) -> impl Iterator<Item = u64> {
        let own = self.corrupt_alarms.iter().filter(move |key| key.0 == cluster);
        own.map(|(_, id)| *id)
    }

    /// During a CORRUPT alarm, etcd refuses every write and every delete.
    pub(crate) fn check_not_corrupt(&self, through: &HostName) -> Result<(), EtcdError> {
        let cluster = self.responding_voter(through)?.cluster_id;
        if self.has_corrupt_alarm(cluster) {
            return Err(EtcdError::Rejected("etcdserver: corrupt cluster"));
        }
        Ok(())
    }

    pub(crate) fn has_corrupt_alarm(&self, cluster: u64) -> bool {
        self.corrupt_members(cluster).next().is_some()
    }

    /// `alarm disarm` for one alarm.
    pub(crate) fn disarm(&mut self, through: &HostName, alarm: &Alarm) -> Result<(), EtcdError> {
        if alarm.kind != CORRUPT {
            return self.disarm_nospace(through, alarm.member_id);
        }
        let cluster = self.responding_voter(through)?.cluster_id;
        self.commit(through, |_| ())?;
        self.corrupt_alarms.remove(&(cluster, alarm.member_id));
        Ok(())
    }
}
