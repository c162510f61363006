//! The state of each member, as far as it chooses a repair. A cause can only narrow that state: a
//! member that fails for an unknown reason has one, too.

use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::host::HostName;
use runbook_model::inspection::{Inspection, Subject};
use runbook_model::installation::Platform;
use runbook_model::view::View;

use crate::finding::Hint;
use crate::performance::has_slow_disk;
use crate::remedy::Remedy;
use crate::supervisors::keeps_failing;
use crate::{Cause, Finding};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MemberState {
    Serves,
    /// It runs, and has no leader.
    Waits,
    /// It is down, and a start is worth trying.
    Stopped,
    /// Its data was read and is unusable, or a start has just failed on it.
    Lost,
    /// Its starts fail, and nothing shows that its data is to blame.
    Fails,
    /// It is down until a person has done something.
    Blocked,
    /// It doesn't serve, but it may only be slow, or out of this machine's reach.
    Unclear,
}

/// What a cause says about the way back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Need {
    /// The member can't run again with the data that it has.
    NewData,
    /// Any start fails until a person has acted, as the host shows now.
    Person,
    /// The same, by the record of an earlier start. A person may have acted since.
    PersonEarlier,
    /// It has a cure or a task of its own, and new data wouldn't help.
    OwnCure,
    /// It only describes the state.
    Nothing,
}

impl Cause {
    pub(crate) const fn need(self) -> Need {
        match self {
            Self::DamagedLog
            | Self::DamagedDatabase
            | Self::OutdatedData
            | Self::NoData
            | Self::NotSetUp
            | Self::Removed
            | Self::OtherCluster
            | Self::RestoredAlone
            | Self::DataDiffers => Need::NewData,
            Self::DiskFull
            | Self::PortTaken
            | Self::DataLocked
            | Self::DangerousSetting
            | Self::NotMounted
            | Self::UnfinishedRollout
            | Self::KubeletStopped => Need::Person,
            Self::BadSetting
            | Self::OldBinary
            | Self::NoPermission
            | Self::DiskFault
            | Self::LowMemory
            | Self::Killed
            | Self::UnitFails
            | Self::PodFails => Need::PersonEarlier,
            Self::UniqueData
            | Self::AddressChanged
            | Self::NotAMember
            | Self::NotInInventory
            | Self::ListedTwice
            | Self::UnfinishedJoin
            | Self::CutOff
            | Self::HostUnreachable
            | Self::CertificateExpired
            | Self::Corrupt
            | Self::Nospace
            | Self::Locked
            | Self::Paused
            | Self::FewFiles
            | Self::SplitBrain
            | Self::ApiServerCertificate
            | Self::StartedByHand => Need::OwnCure,
            Self::Stopped
            | Self::Crashes
            | Self::WrongOwner
            | Self::SlowDisk
            | Self::WaitsForQuorum
            | Self::NoLeader
            | Self::UnstableLeader
            | Self::NoAnswer
            | Self::ClockSkew
            | Self::NearQuota
            | Self::BehindBackup
            | Self::CannotServe
            | Self::Slow
            | Self::ManyLeases
            | Self::Restarted
            | Self::NoVote
            | Self::PeerRefused
            | Self::ManifestMoved
            | Self::LeftDisabled
            | Self::UnusedCopy
            | Self::DataNotPersistent
            | Self::WrongMemberList
            | Self::ClientPortClosed
            | Self::NotRestartable => Need::Nothing,
        }
    }

    /// Whether it only describes a state, and doesn't say what stands in a repair's way.
    pub const fn is_only_symptom(self) -> bool {
        matches!(self.need(), Need::Nothing)
    }

    /// Whether the member can't run again with the data that it has.
    pub const fn needs_new_data(self) -> bool {
        matches!(self.need(), Need::NewData)
    }
}

pub(crate) struct Situation<'a> {
    pub view: &'a View,
    pub findings: &'a [Finding],
    /// The runs that have just failed, or have changed nothing.
    pub tried: &'a [Remedy],
}

impl<'a> Situation<'a> {
    pub fn has(&self, cause: Cause) -> bool {
        self.findings.iter().any(|finding| finding.cause == cause)
    }

    fn causes(&self, host: &HostName) -> impl Iterator<Item = Cause> {
        let own = self.findings.iter().filter(move |found| found.host.as_ref() == Some(host));
        own.map(|found| found.cause)
    }

    fn hint(&self, host: &HostName) -> Option<Hint> {
        let findings = self.findings.iter();
        let mut own = findings.filter(|found| found.host.as_ref() == Some(host));
        own.find_map(|found| found.hint)
    }

    pub fn needs(&self, host: &HostName, need: Need) -> bool {
        self.causes(host).any(|cause| cause.need() == need)
    }

    /// The hosts that have a finding whose cause fits, in the order of their names.
    pub fn hosts(&self, fits: impl Fn(Cause) -> bool) -> Vec<&'a HostName> {
        self.view.specs.keys().filter(|host| self.causes(host).any(&fits)).collect()
    }

    pub fn in_state(&self, state: MemberState) -> Vec<&'a HostName> {
        self.view.specs.keys().filter(|host| self.state(host) == state).collect()
    }

    /// Whether something that no new data would mend may explain why running members don't serve.
    pub fn has_cause_outside_data(&self) -> bool {
        let view = self.view;
        let has_defect = view.inspection.iter().flat_map(Inspection::defects).next().is_some();
        let has_slow_disk = view.specs.keys().any(|host| has_slow_disk(host, view));
        // A member that replies with an error has said what it lacks, such as a usable key.
        let reports_error = view.cluster.members.values().any(|probe| {
            matches!(
                probe,
                MemberProbe::Silent { cause: SilentCause::Tls | SilentCause::Error, .. }
            )
        });
        let causes = [
            Cause::SlowDisk,
            Cause::DiskFault,
            Cause::CutOff,
            Cause::PeerRefused,
            Cause::LowMemory,
            Cause::Paused,
            Cause::FewFiles,
        ];
        has_defect
            || has_slow_disk
            || reports_error
            || causes.into_iter().any(|cause| self.has(cause))
    }

    /// Whether a run that starts this member would fail, whatever data it gives the member.
    pub fn is_blocked(&self, host: &HostName) -> bool {
        self.needs(host, Need::Person)
            || self.refuses_settings_now(host)
            || self.state(host) == MemberState::Blocked
                && self.needs(host, Need::PersonEarlier)
                && !self.is_only_killed(host)
    }

    /// Whether a test shows that no one has corrected the settings since the last start.
    fn refuses_settings_now(&self, host: &HostName) -> bool {
        let mut defects = self.view.inspection.iter().flat_map(Inspection::defects);
        self.causes(host).any(|cause| cause == Cause::BadSetting)
            && defects.any(|defect| {
                defect.host == host && matches!(defect.subject, Subject::Program | Subject::Unit)
            })
    }

    /// The kubelet's probes also stop a member that only waits for quorum.
    pub fn is_only_killed(&self, host: &HostName) -> bool {
        !self.view.quorum().holds() && self.causes(host).any(|cause| cause == Cause::Killed)
    }

    fn state(&self, host: &HostName) -> MemberState {
        let view = self.view;
        let probe = self.view.cluster.members.get(host);
        if self.needs(host, Need::NewData) {
            MemberState::Lost
        } else if view.is_led(host) && !view.is_stalled(host) {
            MemberState::Serves
        } else if probe.is_some_and(MemberProbe::has_no_leader) {
            MemberState::Waits
        } else if probe.is_some_and(MemberProbe::is_down) {
            match view.observed_platform(host) {
                Some(Platform::Pod) => self.state_of_down_pod(host),
                Some(Platform::Host | Platform::Container) | None => self.state_if_down(host),
            }
        } else {
            MemberState::Unclear
        }
    }

    /// For a member whose start has failed for no known cause. This is the one rule that lets such a
    /// member's data go.
    fn state_after_failed_start(&self, host: &HostName) -> MemberState {
        match self.hint(host) {
            Some(Hint::FailedOnData) => MemberState::Lost,
            Some(Hint::DisputedData) if self.was_started(host) => MemberState::Lost,
            Some(Hint::DisputedData | Hint::Outdated) | None => MemberState::Fails,
        }
    }

    /// The kubelet has already tried to start it, so only a held pod is worth a start. `pod_remedies`
    /// has a failed member's PVC read first.
    fn state_of_down_pod(&self, host: &HostName) -> MemberState {
        let has = |wanted| self.causes(host).any(|cause| cause == wanted);
        let has_joined = !has(Cause::NotAMember) && !has(Cause::UnfinishedJoin);
        let loses_data_anyway = self.view.pod(host).is_some_and(|pod| pod.is_ephemeral);
        if self.needs(host, Need::Person)
            || self.needs(host, Need::PersonEarlier)
            || has(Cause::UniqueData)
        {
            MemberState::Blocked
        } else if !has(Cause::Stopped) && !has(Cause::Crashes) {
            MemberState::Unclear
        } else if !has_joined || loses_data_anyway {
            MemberState::Lost
        } else if has(Cause::Stopped)
            && !self.was_started(host)
            && self.hint(host) != Some(Hint::FailedOnData)
        {
            MemberState::Stopped
        } else {
            self.state_after_failed_start(host)
        }
    }

    /// Whether this repair has already started the member, in vain.
    pub fn was_started(&self, host: &HostName) -> bool {
        self.tried.iter().any(|remedy| remedy.starts(host))
    }

    fn state_if_down(&self, host: &HostName) -> MemberState {
        let has = |wanted| self.causes(host).any(|cause| cause == wanted);
        let service = self.view.installation_on_host(host).and_then(|found| found.service());
        let has_given_up =
            service.is_some_and(|service| !service.is_running() && service.problem.is_none());
        let was_started = self.was_started(host);
        // A blocked path doesn't keep a member from starting.
        let has_own_cure =
            self.causes(host).any(|cause| cause.need() == Need::OwnCure && cause != Cause::CutOff);
        let is_untested = matches!(self.hint(host), Some(Hint::Outdated | Hint::DisputedData));
        let is_worth_a_start =
            has(Cause::Stopped) || has(Cause::WrongOwner) || has_given_up || is_untested;
        if self.needs(host, Need::Person) || has_own_cure {
            MemberState::Blocked
        } else if has(Cause::NoAnswer) {
            MemberState::Unclear
        } else if is_worth_a_start && !was_started {
            MemberState::Stopped
        } else if self.needs(host, Need::PersonEarlier) {
            MemberState::Blocked
        } else if has(Cause::Crashes) && (was_started || keeps_failing(host, self.view)) {
            self.state_after_failed_start(host)
        } else {
            MemberState::Unclear
        }
    }
}

/// Whether the member's silence has a cause on the control node's side, such as a missing certificate.
pub(crate) fn is_only_unqueried(host: &HostName, view: &View) -> bool {
    matches!(view.cluster.members.get(host), Some(MemberProbe::Silent { cause, .. }) if !cause.is_about_member())
}
