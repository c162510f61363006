//! Which actions stop or start a service. Code that treats all runtimes alike asks here.

use crate::action::{Action, ServiceState};

/// The service's name, its new state and the seconds to wait, borrowed as the action is.
macro_rules! service_fields {
    ($action:expr) => {
        match $action {
            Action::Service { unit: name, state, wait_s, .. }
            | Action::Container { service: name, state, wait_s, .. }
            | Action::Pod { service: name, state, wait_s, .. }
            | Action::StaticPod { name, state, wait_s, .. } => Some((name, state, wait_s)),
            Action::User { .. }
            | Action::Directory { .. }
            | Action::WriteFile { .. }
            | Action::Line { .. }
            | Action::RemoveFile { .. }
            | Action::SetAccess { .. }
            | Action::Tree { .. }
            | Action::CopyOver { .. }
            | Action::Sysctl { .. }
            | Action::Package { .. }
            | Action::Reboot { .. }
            | Action::CopyFile { .. }
            | Action::Upload { .. }
            | Action::RemoveUpload { .. }
            | Action::RemoveCreated { .. }
            | Action::PutBack { .. }
            | Action::InstallPackages { .. }
            | Action::InstallArchive { .. }
            | Action::CopyBinary { .. }
            | Action::IssueCertificates { .. }
            | Action::RestoreSecrets { .. }
            | Action::RotateCa { .. }
            | Action::ReinstateCertificates { .. }
            | Action::DaemonReload
            | Action::MeasureDisk { .. }
            | Action::TrialRestore { .. }
            | Action::RemoveTrial { .. }
            | Action::ArchiveDataDir { .. }
            | Action::ReinstateDataDir { .. }
            | Action::RestoreDataDir { .. }
            | Action::RehearseMember { .. }
            | Action::SaveSnapshot { .. }
            | Action::StoreBackup { .. }
            | Action::ChangeCluster { .. }
            | Action::RestoreKeys { .. }
            | Action::Download { .. }
            | Action::MoveDataDir { .. }
            | Action::Shell { .. } => None,
        }
    };
}

impl Action {
    /// The service that it starts or stops, in any runtime, and the state to reach.
    pub fn service_state(&self) -> Option<(&str, ServiceState)> {
        service_fields!(self).map(|(name, state, _)| (name.as_str(), *state))
    }

    /// The state that its service has to reach, and the seconds to wait for that.
    pub fn service_state_mut(&mut self) -> Option<(&mut ServiceState, &mut u64)> {
        service_fields!(self).map(|(_, state, wait_s)| (state, wait_s))
    }

    /// Whether it waits until a service has reached its new state.
    pub fn waits_for_service(&self) -> bool {
        service_fields!(self).is_some_and(|(_, _, wait_s)| *wait_s > 0)
    }

    /// The static pod that it starts or stops.
    pub fn static_pod(&self) -> Option<&str> {
        match self {
            Action::StaticPod { name, .. } => Some(name),
            _ => None,
        }
    }
}
