//! etcd's versions: that of a cluster, and downgrades.

use runbook_model::host::HostName;
use runbook_model::version::Version;

use crate::membership::EtcdError;
use crate::model::Model;

/// A minor version, such as 3.6.
type Series = (u32, u32);

/// From this version on, members report the version of their data, and can convert it.
const CONVERTS_DATA: Series = (3, 6);

const INVALID_TARGET: EtcdError =
    EtcdError::Rejected("etcdserver: invalid downgrade target version");
const IN_PROGRESS: EtcdError =
    EtcdError::Rejected("etcdserver: cluster has a downgrade job in progress");
const NOT_ENABLED: EtcdError = EtcdError::Rejected("etcdserver: no inflight downgrade job");

fn series(version: &str) -> Option<Series> {
    Version::parse(version).map(Version::series)
}

impl Model {
    /// The minor versions that a cluster's members run, or ran last.
    fn member_series(&self, cluster: u64) -> Vec<Series> {
        let services = self.hosts.values().flat_map(|host| {
            let etcds = host.services.values().filter_map(|s| s.etcd.as_ref());
            etcds.filter(|etcd| {
                let data = host.data.get(&etcd.data_dir).and_then(|d| d.member.as_ref());
                data.is_some_and(|data| data.cluster_id == cluster)
            })
        });
        services.filter_map(|etcd| series(&etcd.version)).collect()
    }

    /// The target of an enabled downgrade. etcd ends it when all members run that version.
    pub(crate) fn downgrade_target(&self, cluster: u64) -> Option<Series> {
        let target = *self.downgrades.get(&cluster)?;
        let mut members = self.member_series(cluster).into_iter();
        members.any(|own| own > target).then_some(target)
    }

    /// A downgrade that has ended stays so, even if the members are upgraded again.
    pub(crate) fn end_finished_downgrades(&mut self) {
        let mut enabled = self.downgrades.clone();
        enabled.retain(|cluster, _| self.downgrade_target(*cluster).is_some());
        self.downgrades = enabled;
    }

    /// The version of a cluster, and of its members' data: that of its oldest member, unless a
    /// downgrade is enabled.
    pub(crate) fn cluster_series(&self, cluster: u64) -> Option<Series> {
        let target = self.downgrade_target(cluster);
        target.or_else(|| self.member_series(cluster).into_iter().min())
    }

    /// The version of a member's data, if it reports that.
    pub(crate) fn storage_version(&self, host: &HostName) -> Option<String> {
        let own = series(&self.running_etcd(host)?.version)?;
        let (major, minor) = self.cluster_series(self.running_member(host)?.cluster_id)?;
        (own >= CONVERTS_DATA).then(|| format!("{major}.{minor}.0"))
    }

    /// # Errors
    /// This version of etcd is too old for the cluster's data.
    pub(crate) fn check_version(&self, cluster: u64, version: &str) -> Result<(), String> {
        match (series(version), self.cluster_series(cluster)) {
            (Some(own), Some((major, minor))) if own < (major, minor) => Err(format!(
                "invalid downgrade; server version is lower than determined cluster version: {version} is lower than {major}.{minor}"
            )),
            _ => Ok(()),
        }
    }

    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub(crate) fn enable_downgrade(
        &mut self,
        through: &HostName,
        version: &str,
    ) -> Result<(), EtcdError> {
        let cluster = self.responding_voter(through)?.cluster_id;
        if self.downgrade_target(cluster).is_some() {
            return Err(IN_PROGRESS);
        }
        let (major, minor) = self.cluster_series(cluster).ok_or(EtcdError::NoAnswer)?;
        let target = series(version).filter(|target| *target == (major, minor.saturating_sub(1)));
        let target = target.filter(|_| (major, minor) >= CONVERTS_DATA);
        let target = target.ok_or(INVALID_TARGET)?;
        self.commit(through, |_| ())?;
        self.downgrades.insert(cluster, target);
        Ok(())
    }

    /// # Errors
    /// etcd refuses the call, or doesn't answer.
    pub(crate) fn cancel_downgrade(&mut self, through: &HostName) -> Result<(), EtcdError> {
        let cluster = self.responding_voter(through)?.cluster_id;
        if self.downgrade_target(cluster).is_none() {
            return Err(NOT_ENABLED);
        }
        self.commit(through, |_| ())?;
        self.downgrades.remove(&cluster);
        Ok(())
    }
}
