//! The part of the diagnosis that explains why a run is still waiting for its members.

use std::collections::BTreeSet;

use runbook_model::host::HostName;
use runbook_model::view::View;

use crate::{Cause, Finding, diagnose, member};

/// The findings about the `awaited` members that a person can fix while the run waits.
pub fn obstacles(view: &View, awaited: &BTreeSet<HostName>) -> Vec<Finding> {
    let mut all = diagnose(view);
    all.retain(|found| {
        let is_awaited = found.host.as_ref().is_none_or(|host| awaited.contains(host));
        is_awaited && is_obstacle(found.cause) && !found.is_caused_by_run
    });
    for spec in awaited.iter().filter_map(|host| view.specs.get(host)) {
        let is_own = |found: &Finding| found.host.as_ref() == Some(&spec.host);
        let has = |cause| all.iter().any(|found| is_own(found) && found.cause == cause);
        if has(Cause::KubeletStopped) {
            // Nothing has tried to start the member, so its logs are about an earlier start.
            all.retain(|found| !is_own(found) || found.cause == Cause::KubeletStopped);
        } else if let Some(found) = member::failed_start(spec, view)
            && is_obstacle(found.cause)
            && !has(found.cause)
        {
            all.push(found);
        }
    }
    all
}

/// False for the states that a run causes itself, or is about to repair.
const fn is_obstacle(cause: Cause) -> bool {
    match cause {
        Cause::Crashes
        | Cause::KubeletStopped
        | Cause::NotMounted
        | Cause::WrongOwner
        | Cause::NoPermission
        | Cause::DiskFull
        | Cause::DiskFault
        | Cause::SlowDisk
        | Cause::PortTaken
        | Cause::DataLocked
        | Cause::BadSetting
        | Cause::OldBinary
        | Cause::CutOff
        | Cause::HostUnreachable
        | Cause::ClockSkew
        | Cause::CertificateExpired
        | Cause::FewFiles
        | Cause::LowMemory
        | Cause::Paused
        | Cause::Killed
        | Cause::UnitFails
        | Cause::PodFails
        | Cause::UnfinishedRollout
        | Cause::PeerRefused => true,
        Cause::Stopped
        | Cause::DamagedLog
        | Cause::DamagedDatabase
        | Cause::OutdatedData
        | Cause::NoData
        | Cause::NotSetUp
        | Cause::UniqueData
        | Cause::AddressChanged
        | Cause::DangerousSetting
        | Cause::Removed
        | Cause::NotAMember
        | Cause::NotInInventory
        | Cause::ListedTwice
        | Cause::UnfinishedJoin
        | Cause::NoVote
        | Cause::OtherCluster
        | Cause::RestoredAlone
        | Cause::WaitsForQuorum
        | Cause::NoLeader
        | Cause::UnstableLeader
        | Cause::NoAnswer
        | Cause::DataDiffers
        | Cause::Corrupt
        | Cause::Nospace
        | Cause::NearQuota
        | Cause::BehindBackup
        | Cause::Locked
        | Cause::CannotServe
        | Cause::Slow
        | Cause::ManyLeases
        | Cause::Restarted
        | Cause::ManifestMoved
        | Cause::LeftDisabled
        | Cause::UnusedCopy
        | Cause::StartedByHand
        | Cause::DataNotPersistent
        | Cause::ClientPortClosed
        | Cause::NotRestartable
        | Cause::WrongMemberList
        | Cause::SplitBrain
        | Cause::ApiServerCertificate => false,
    }
}
