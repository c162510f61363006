//! What each action touches. Code that classifies actions matches on [`Resource`], so a new action
//! on a known kind of resource is only described here.
//!
//! A footprint is derived, and never stored.

#![deny(clippy::wildcard_enum_match_arm)]

use super::Action;
use super::resource::{
    CertificateChange, DataDirChange, FileState, LocalUse, Resource, ScratchUse, SystemChange,
};
use crate::change::ClusterChange;
use crate::data::ReplayBase;
use crate::package::PackageChange;
use crate::tree::TreeChange;

/// It has no default, so that each action states every field.
#[derive(Clone, Debug, PartialEq)]
pub struct Footprint<'a> {
    pub runs_on: RunsOn,
    /// False if a rollback has nothing to take back after it.
    pub needs_undo: bool,
    /// Empty if it changes nothing that a reviewer or a later run could notice.
    pub resources: Vec<Resource<'a>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunsOn {
    Host,
    ControlHost,
    EtcdApi,
}

impl Action {
    #[expect(clippy::too_many_lines, reason = "one arm for each action")]
    pub fn footprint(&self) -> Footprint<'_> {
        use RunsOn::{ControlHost, EtcdApi, Host};
        let file = |path, state| vec![Resource::File { path, state }];
        let scratch = |path, usage| vec![Resource::Scratch { path, usage }];
        let local = |path, usage| vec![Resource::LocalFile { path, usage }];
        let certificates = |dir, change| local(dir, LocalUse::Certificates(change));
        let system = |change| vec![Resource::System(change)];
        let data_dir = |path, change, kept_as| vec![Resource::DataDir { path, change, kept_as }];
        let service = |name, state, at_boot, manifest| {
            vec![Resource::Service { name, state, at_boot, manifest }]
        };
        let (runs_on, needs_undo, resources) = match self {
            Action::User { name, .. } => (Host, true, system(SystemChange::User(name))),
            Action::Directory { path, access } => {
                (Host, true, file(path, FileState::Directory(access)))
            }
            Action::WriteFile { path, content, access } => {
                let state = FileState::Written { content, access };
                (Host, true, file(path, state))
            }
            Action::Line { path, line, pattern, .. } => {
                let line = line.as_deref();
                let pattern = pattern.as_deref();
                (Host, true, file(path, FileState::Line { line, pattern }))
            }
            Action::RemoveFile { path, .. } => (Host, true, file(path, FileState::Absent)),
            Action::SetAccess { path, result, .. } => {
                (Host, true, file(path, FileState::NewAccess(result.as_ref())))
            }
            Action::Tree { path, change } => match change {
                TreeChange::Remove | TreeChange::RemoveWithoutUndo => {
                    (Host, true, file(path, FileState::Absent))
                }
                TreeChange::SetAccess(_) => (Host, true, file(path, FileState::NewAccess(None))),
                TreeChange::PutBack => (Host, false, file(path, FileState::AsBefore)),
            },
            Action::CopyOver { dest, .. } => (Host, true, file(dest, FileState::Copied)),
            Action::CopyFile { copy, .. } => (Host, true, file(copy, FileState::SafetyCopy)),
            Action::PutBack { path } => (Host, false, file(path, FileState::AsBefore)),
            Action::Upload { source, dest, sha256, access, .. } => {
                let state = FileState::Uploaded { source, sha256: sha256.as_deref(), access };
                (Host, true, file(dest, state))
            }
            Action::RemoveUpload { path }
            | Action::RemoveCreated { path, .. }
            | Action::RemoveTrial { scratch: path } => {
                (Host, false, scratch(path, ScratchUse::Removed))
            }
            Action::TrialRestore { scratch: path, .. } => {
                (Host, false, scratch(path, ScratchUse::Trial))
            }
            Action::RehearseMember { dir, .. } => {
                (Host, false, scratch(dir, ScratchUse::Rehearsal))
            }
            Action::Sysctl { name, value } => {
                (Host, true, system(SystemChange::Sysctl { name, value }))
            }
            Action::Package { name, change } => {
                let needs_undo = match change {
                    PackageChange::Refresh => false,
                    PackageChange::Upgrade { .. }
                    | PackageChange::Install(_)
                    | PackageChange::Remove
                    | PackageChange::Restore => true,
                };
                let change = SystemChange::Package { name, change };
                (Host, needs_undo, system(change))
            }
            Action::InstallPackages { packages } => {
                (Host, true, system(SystemChange::Etcd { packages }))
            }
            Action::InstallArchive { .. } | Action::CopyBinary { .. } => {
                (Host, true, system(SystemChange::Etcd { packages: &[] }))
            }
            Action::Reboot { .. } => (Host, true, system(SystemChange::Reboot)),
            Action::DaemonReload | Action::MeasureDisk { .. } => (Host, false, Vec::new()),
            Action::Service { unit, state, enabled, .. } => {
                (Host, true, service(unit, *state, *enabled, None))
            }
            Action::StaticPod { name, manifest, aside, state, .. } => {
                let manifest = Some((manifest.as_str(), aside.as_str()));
                (Host, true, service(name, *state, None, manifest))
            }
            Action::Container { service: name, state, .. }
            | Action::Pod { service: name, state, .. } => {
                (Host, true, service(name, *state, None, None))
            }
            Action::ArchiveDataDir { data_dir: path, aside } => {
                let resources = data_dir(path, DataDirChange::Archived, Some(aside.as_str()));
                (Host, true, resources)
            }
            Action::ReinstateDataDir { data_dir: path, failed, .. } => {
                let resources = data_dir(path, DataDirChange::Reinstated, Some(failed.as_str()));
                (Host, false, resources)
            }
            Action::RestoreDataDir { data_dir: path, origin, .. } => {
                let resources = data_dir(path, DataDirChange::Restored(origin), None);
                (Host, true, resources)
            }
            Action::MoveDataDir { from, to, aside } => {
                let resources = data_dir(from, DataDirChange::MovedTo(to), Some(aside.as_str()));
                (Host, true, resources)
            }
            Action::Shell { read_only, .. } => {
                let resources = (!read_only).then_some(Resource::Unknown);
                (Host, !read_only, resources.into_iter().collect())
            }
            Action::IssueCertificates { dir, renew_s, .. } => {
                let change =
                    renew_s.map_or(CertificateChange::Issued, |_| CertificateChange::Renewed);
                (ControlHost, true, certificates(dir, change))
            }
            Action::RotateCa { dir, .. } => {
                (ControlHost, true, certificates(dir, CertificateChange::NewCa))
            }
            Action::RestoreSecrets { dir, .. } => {
                (ControlHost, true, certificates(dir, CertificateChange::FromBackup))
            }
            Action::ReinstateCertificates { dir, .. } => {
                (ControlHost, false, certificates(dir, CertificateChange::AsBefore))
            }
            Action::SaveSnapshot { dest, onto, .. } => {
                let mut resources = local(dest, LocalUse::SavedBackup);
                for path in onto.iter().flat_map(ReplayBase::backups) {
                    resources.extend(local(path, LocalUse::ReadBackup));
                }
                (ControlHost, true, resources)
            }
            Action::StoreBackup { dest } => {
                (ControlHost, false, local(dest, LocalUse::StoredBackup))
            }
            Action::Download { source, dest } => {
                (ControlHost, false, local(dest, LocalUse::Downloaded(source)))
            }
            Action::ChangeCluster { change, .. } => {
                let (needs_undo, resource) = describe_cluster_change(change);
                (EtcdApi, needs_undo, vec![resource])
            }
            Action::RestoreKeys { restore, undo } => {
                let needs_undo = !undo && !restore.keys.is_empty();
                let resource = Resource::Keys { restore, is_undo: *undo };
                (EtcdApi, needs_undo, vec![resource])
            }
        };
        Footprint { runs_on, needs_undo, resources }
    }

    pub fn resources(&self) -> impl Iterator<Item = Resource<'_>> {
        self.footprint().resources.into_iter()
    }

    /// Whether it runs on the host itself: not on the control host, and not through etcd's API.
    pub fn is_on_host(&self) -> bool {
        self.footprint().runs_on == RunsOn::Host
    }

    /// Whether there is nothing to undo after it.
    pub fn needs_no_undo(&self) -> bool {
        !self.footprint().needs_undo
    }

    /// Whether it only touches a path that contains the run's id, which no one else uses.
    pub fn is_scratch_work(&self, run: &str) -> bool {
        let resources = self.footprint().resources;
        let is_scratch = |resource: &Resource<'_>| resource.scratch_path(run).is_some();
        !resources.is_empty() && resources.iter().all(is_scratch)
    }
}

/// Whether it needs an undo, and the resource.
fn describe_cluster_change(change: &ClusterChange) -> (bool, Resource<'_>) {
    let cluster = Resource::Cluster(change);
    match change {
        ClusterChange::Auth { auth } => (true, Resource::Auth(auth)),
        ClusterChange::MoveLeader { .. }
        | ClusterChange::MoveLeaderTo { .. }
        | ClusterChange::Defragment { .. }
        | ClusterChange::CancelDowngrade => (false, cluster),
        ClusterChange::AddMember { .. }
        | ClusterChange::PromoteMember { .. }
        | ClusterChange::RemoveMember { .. }
        | ClusterChange::UpdateMember { .. }
        | ClusterChange::Compact { .. }
        | ClusterChange::DisarmRestored { .. }
        | ClusterChange::DisarmCorrupt
        | ClusterChange::DisarmNospace { .. }
        | ClusterChange::EnableDowngrade { .. } => (true, cluster),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::Access;

    #[test]
    fn only_temporary_files_with_the_runs_id_are_scratch_work() {
        let directory =
            |path: &str| Action::Directory { path: path.to_owned(), access: Access::default() };
        assert!(directory("/var/tmp/runbook-r1").is_scratch_work("r1"));
        assert!(!directory("/var/tmp/runbook-r2").is_scratch_work("r1"));
        // A stopped pod's manifest is edited there, and then moves back.
        let manifest = Action::WriteFile {
            path: "/etc/kubernetes/manifests.runbook-r1/etcd.yaml".to_owned(),
            content: "kind: Pod".into(),
            access: Access::default(),
        };
        assert!(!manifest.is_scratch_work("r1"));
        assert!(!Action::DaemonReload.is_scratch_work("r1"));
    }
}
