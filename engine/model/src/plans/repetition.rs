//! Which actions `resume` may repeat by itself when a host can't say how they ended, as after a power
//! cut.

#![deny(clippy::wildcard_enum_match_arm)]

use crate::action::{Action, Outcome};
use crate::plan::{HostWork, Plan, PlannedAction};

impl Action {
    /// Whether it's safe to run again, however far an earlier attempt got.
    pub const fn is_repeatable(&self) -> bool {
        match self {
            // These compare the host with the wanted state, and only do what is missing.
            Action::User { .. }
            | Action::Directory { .. }
            | Action::Line { .. }
            | Action::RemoveFile { .. }
            | Action::SetAccess { .. }
            | Action::Tree { .. }
            | Action::Sysctl { .. }
            | Action::Package { .. }
            | Action::InstallPackages { .. }
            | Action::RemoveUpload { .. }
            | Action::RemoveCreated { .. }
            | Action::RemoveTrial { .. }
            // These write under a temporary name, so the old file or the new one is there.
            | Action::WriteFile { .. }
            | Action::CopyOver { .. }
            | Action::CopyFile { .. }
            | Action::Upload { .. }
            | Action::CopyBinary { .. }
            | Action::PutBack { .. }
            | Action::InstallArchive { .. }
            // These recognize their own unfinished work, and never overwrite data.
            | Action::ArchiveDataDir { .. }
            | Action::ReinstateDataDir { .. }
            | Action::RestoreDataDir { .. }
            | Action::MoveDataDir { .. }
            // A restart may happen twice, so the step's guards are checked again first. A reboot leaves
            // a mark on the host, and happens once.
            | Action::Service { .. }
            | Action::StaticPod { .. }
            | Action::Container { .. }
            | Action::Pod { .. }
            | Action::Reboot { .. }
            // These leave nothing that outlasts the run.
            | Action::DaemonReload
            | Action::MeasureDisk { .. }
            | Action::TrialRestore { .. }
            | Action::RehearseMember { .. }
            // These run on the control node, and first look at its files or at the cluster.
            | Action::IssueCertificates { .. }
            | Action::RestoreSecrets { .. }
            | Action::RotateCa { .. }
            | Action::ReinstateCertificates { .. }
            | Action::SaveSnapshot { .. }
            | Action::StoreBackup { .. }
            | Action::Download { .. }
            | Action::ChangeCluster { .. }
            | Action::RestoreKeys { .. } => true,
            // Half a command may already have created the path of `creates`, or satisfy its `check`.
            Action::Shell { read_only, .. } => *read_only,
        }
    }
}

impl Plan {
    /// Whether a host's work may be sent again after these outcomes. All of its actions then run again,
    /// also those that had ended.
    pub fn may_repeat(&self, work: &HostWork, outcomes: &[Outcome]) -> bool {
        work.actions.iter().enumerate().all(|(at, planned)| {
            outcomes.get(at) == Some(&Outcome::NotStarted)
                || planned.action.is_repeatable()
                || self.is_built_in(planned)
        })
    }

    /// Whether the undo of a host's work may be sent again.
    pub fn may_repeat_undo(&self, work: &HostWork) -> bool {
        work.actions.iter().all(|planned| {
            planned.undo.iter().all(Action::is_repeatable) || self.is_built_in(planned)
        })
    }

    /// The shell commands of verbs and of shipped runbooks are written to be repeated.
    fn is_built_in(&self, planned: &PlannedAction) -> bool {
        let is_shell = matches!(planned.action, Action::Shell { .. });
        is_shell && planned.may_change() && !self.is_unpredictable(planned)
    }
}
