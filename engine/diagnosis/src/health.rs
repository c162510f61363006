//! Whether clients can rely on a cluster. The exit codes of `status`, for one cluster and for a fleet,
//! and that of `repair` all follow from this.

use runbook_model::view::View;

use crate::{Cause, Finding};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    NoQuorum,
    /// Clients may read wrong data, or write to a cluster that has lost some.
    DataInDoubt,
    /// An alarm makes writes fail.
    WritesBlocked,
    /// Too few members could be checked, or they are several clusters that all work.
    Unknown,
    /// A minority of the members may still be down.
    Works,
}

impl Health {
    pub fn new(view: &View, findings: &[Finding]) -> Self {
        let has_quorum = view.has_working_quorum();
        if has_quorum == Some(false) && view.cluster.has_separate_clusters() {
            return Self::Unknown;
        }
        let causes = findings.iter().map(|found| (found.cause, found.serves(view)));
        Self::from_causes(has_quorum, causes)
    }

    /// Each cause comes with whether its member serves clients.
    fn from_causes(has_quorum: Option<bool>, causes: impl Iterator<Item = (Cause, bool)>) -> Self {
        let harms: Vec<_> = causes.filter_map(|(cause, serves)| harm(cause, serves)).collect();
        match has_quorum {
            Some(false) => Self::NoQuorum,
            _ if harms.contains(&Self::DataInDoubt) => Self::DataInDoubt,
            _ if harms.contains(&Self::WritesBlocked) => Self::WritesBlocked,
            Some(true) => Self::Works,
            None => Self::Unknown,
        }
    }
}

impl Finding {
    /// Whether clients get wrong data or can't write because of it, even if the cluster has quorum.
    pub fn harms_clients(&self, view: &View) -> bool {
        harm(self.cause, self.serves(view)).is_some()
    }

    fn serves(&self, view: &View) -> bool {
        self.host.as_ref().is_none_or(|host| view.is_led(host))
    }
}

/// What a cause means for clients, even if the cluster has quorum.
const fn harm(cause: Cause, serves: bool) -> Option<Health> {
    match cause {
        Cause::Nospace => Some(Health::WritesBlocked),
        Cause::Corrupt
        | Cause::DataDiffers
        | Cause::UniqueData
        | Cause::BehindBackup
        | Cause::UnusedCopy
        | Cause::SplitBrain => Some(Health::DataInDoubt),

        // The bad data of a member that is down reaches no client.
        Cause::DamagedLog
        | Cause::DamagedDatabase
        | Cause::OutdatedData
        | Cause::OtherCluster
        | Cause::RestoredAlone => {
            if serves {
                Some(Health::DataInDoubt)
            } else {
                None
            }
        }

        Cause::Stopped
        | Cause::Crashes
        | Cause::KubeletStopped
        | Cause::NoData
        | Cause::NotSetUp
        | Cause::NotMounted
        | Cause::WrongOwner
        | Cause::NoPermission
        | Cause::DiskFull
        | Cause::DiskFault
        | Cause::SlowDisk
        | Cause::AddressChanged
        | Cause::PortTaken
        | Cause::DataLocked
        | Cause::BadSetting
        | Cause::OldBinary
        | Cause::DangerousSetting
        | Cause::Removed
        | Cause::NotAMember
        | Cause::NotInInventory
        | Cause::ListedTwice
        | Cause::UnfinishedJoin
        | Cause::NoVote
        | Cause::WaitsForQuorum
        | Cause::NoLeader
        | Cause::CutOff
        | Cause::UnstableLeader
        | Cause::HostUnreachable
        | Cause::NoAnswer
        | Cause::ClockSkew
        | Cause::CertificateExpired
        | Cause::NearQuota
        | Cause::Locked
        | Cause::CannotServe
        | Cause::Slow
        | Cause::FewFiles
        | Cause::LowMemory
        | Cause::ManyLeases
        | Cause::Paused
        | Cause::Killed
        | Cause::Restarted
        | Cause::UnitFails
        | Cause::PodFails
        | Cause::UnfinishedRollout
        | Cause::PeerRefused
        | Cause::ManifestMoved
        | Cause::LeftDisabled
        | Cause::StartedByHand
        | Cause::DataNotPersistent
        | Cause::ClientPortClosed
        | Cause::NotRestartable
        | Cause::WrongMemberList
        | Cause::ApiServerCertificate => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quorum_is_not_enough_but_a_lost_minority_is_no_failure() {
        for (has_quorum, cause, serves, expected) in [
            (Some(true), Cause::Nospace, true, Health::WritesBlocked),
            (Some(true), Cause::NearQuota, true, Health::Works),
            (Some(true), Cause::SplitBrain, true, Health::DataInDoubt),
            (Some(true), Cause::BehindBackup, true, Health::DataInDoubt),
            (Some(true), Cause::UniqueData, false, Health::DataInDoubt),
            (Some(true), Cause::DamagedLog, true, Health::DataInDoubt),
            (Some(true), Cause::DamagedLog, false, Health::Works),
            (Some(true), Cause::HostUnreachable, false, Health::Works),
            (None, Cause::Nospace, true, Health::WritesBlocked),
            (None, Cause::NoAnswer, false, Health::Unknown),
            (Some(false), Cause::Corrupt, true, Health::NoQuorum),
        ] {
            let health = Health::from_causes(has_quorum, [(cause, serves)].into_iter());
            assert_eq!(health, expected, "{cause:?}");
        }
    }
}
