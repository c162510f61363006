//! What actions do to their hosts, as a pure function on the facts about a host.
//!
//! The planner applies it to the observed hosts, so that later steps are planned on what they will
//! find. The simulator's judge applies it to the hosts as they were before a run, and compares the
//! result with the hosts after it.

mod static_pod;

use crate::action::{Access, AccessChange, Action, FileContent, ServiceState};
use crate::facts::{DataDirFacts, DataDirOrigin, DirFacts, FileFacts, FileKind, HostFacts};
use crate::line::with_line;
use crate::package::PackageChange;
use crate::systemd::service_name;
use crate::tree::{TreeChange, paths_within};

/// The process id of what isn't started yet.
const UNKNOWN_PID: u32 = 0;

/// Updates the facts about a host as if the action had succeeded there. Facts that were never
/// requested stay unknown.
pub fn apply(host: &mut HostFacts, action: &Action) {
    match action {
        Action::User { name, .. } => host.users.extend([(name.clone(), true)]),
        Action::Directory { path, access } => create_directory(host, path, access),
        Action::WriteFile { path, content, access } => write_content(host, path, content, access),
        Action::Upload { dest, sha256, size, access, .. } => {
            let file = FileFacts {
                kind: FileKind::File,
                size: size.unwrap_or(0),
                sha256: sha256.clone(),
                ours: true,
                ..FileFacts::default()
            };
            write_file(host, dest, access, file);
        }
        Action::CopyBinary { dest, sha256, size, access, .. } => {
            let file = FileFacts {
                kind: FileKind::File,
                size: *size,
                sha256: Some(sha256.clone()),
                ours: true,
                ..FileFacts::default()
            };
            write_file(host, dest, access, file);
        }
        Action::SetAccess { path, change, .. } => set_access(host, path, change),
        Action::Tree { path, change } => change_tree(host, path, change),
        Action::CopyOver { source, dest, access } => copy_over(host, source, dest, access),
        Action::CopyFile { path, copy } => copy_file(host, path, copy),
        Action::Line { path, line, pattern, access } => {
            set_line(host, path, line.as_deref(), pattern.as_deref(), access)
        }
        Action::Sysctl { name, value } => {
            host.sysctls.insert(name.clone(), value.clone());
        }
        Action::Package { name, change } => change_package(host, name, change),
        Action::Reboot { .. } => reboot(host),
        Action::RemoveUpload { path } | Action::RemoveFile { path, .. } => remove_file(host, path),
        Action::RemoveCreated { path, .. } => {
            host.dirs.insert(path.clone(), DirFacts::default());
        }
        Action::InstallPackages { packages } => install_etcd(host, packages),
        Action::Service { unit, state, enabled, .. } => set_service(host, unit, *state, *enabled),
        Action::StaticPod { name, aside, state, .. } => {
            static_pod::move_manifest(host, name, aside, *state)
        }
        Action::Container { is_held, .. } => set_container(host, action, *is_held),
        Action::Pod { service, state, .. } => set_service(host, service, *state, None),
        Action::MoveDataDir { from, to, aside } => move_data_dir(host, from, to, aside),
        Action::ArchiveDataDir { data_dir, aside } => archive_data_dir(host, data_dir, aside),
        Action::RestoreDataDir { data_dir, wal_dir, owner, origin, .. } => {
            restore_data_dir(host, data_dir, wal_dir.as_ref(), owner, origin)
        }
        // Only the host knows which binaries an archive contains, and what a command does.
        Action::InstallArchive { .. } | Action::Shell { .. } => {}
        // Undo only: no step is planned after them.
        Action::PutBack { .. }
        | Action::ReinstateDataDir { .. }
        | Action::RestoreSecrets { .. }
        | Action::ReinstateCertificates { .. } => {}
        // These leave nothing on the host that a later step could find.
        Action::DaemonReload
        | Action::MeasureDisk { .. }
        | Action::TrialRestore { .. }
        | Action::RemoveTrial { .. }
        | Action::RehearseMember { .. } => {}
        // These change the control host or the cluster.
        Action::IssueCertificates { .. }
        | Action::RotateCa { .. }
        | Action::SaveSnapshot { .. }
        | Action::StoreBackup { .. }
        | Action::RestoreKeys { .. }
        | Action::Download { .. }
        | Action::ChangeCluster { .. } => {}
    }
}

fn owner(host: &HostFacts, access: &Access) -> String {
    access.owner.clone().unwrap_or_else(|| host.user.clone())
}

fn set_access(host: &mut HostFacts, path: &str, change: &AccessChange) {
    let file = host.files.get_mut(path).filter(|file| file.kind != FileKind::Absent);
    let file = file.map(|file| (&mut file.mode, &mut file.owner, &mut file.group));
    let dir = host.dirs.get_mut(path).filter(|dir| dir.exists);
    let dir = dir.map(|dir| (&mut dir.mode, &mut dir.owner, &mut dir.group));
    for (mode, owner, group) in file.into_iter().chain(dir) {
        *mode = change.mode.unwrap_or(*mode);
        for (name, new) in [(owner, &change.owner), (group, &change.group)] {
            if let Some(new) = new {
                name.clone_from(new);
            }
        }
    }
    if let (Some(data), Some(owner)) = (host.data_dirs.get_mut(path), &change.owner) {
        data.owner.clone_from(owner);
    }
}

fn change_tree(host: &mut HostFacts, top: &str, change: &TreeChange) {
    for path in paths_within(&host.trees, top) {
        host.trees.remove(&path);
    }
    let known = [paths_within(&host.files, top), paths_within(&host.dirs, top)];
    for path in known.into_iter().flatten() {
        let is_file = host.files.get(&path).is_some_and(|file| file.kind == FileKind::File);
        match change {
            TreeChange::Remove | TreeChange::RemoveWithoutUndo => {
                remove_file(host, &path);
                host.dirs.insert(path, DirFacts::default());
            }
            TreeChange::SetAccess(access) if is_file => set_access(host, &path, access),
            TreeChange::SetAccess(access) => set_access(host, &path, &access.for_directories()),
            TreeChange::PutBack => {}
        }
    }
}

fn copy_over(host: &mut HostFacts, source: &str, dest: &str, change: &AccessChange) {
    let original = host.files.get(source).cloned().unwrap_or_default();
    let access = change.applied_to(&Access { mode: original.mode, owner: None, group: None });
    if let Some(text) = &original.content {
        read_again(host, dest, text);
    }
    let copy =
        FileFacts { kind: FileKind::File, target: None, ours: true, edited: false, ..original };
    write_file(host, dest, &access, copy);
}

fn create_directory(host: &mut HostFacts, path: &str, access: &Access) {
    let parent =
        DirFacts { exists: true, mode: 0o755, owner: host.user.clone(), ..DirFacts::default() };
    let before = host.dirs.get(path).filter(|dir| dir.exists).unwrap_or(&parent);
    let owner = access.owner.as_ref().unwrap_or(&before.owner);
    let kept_group = (*owner == before.owner).then(|| before.group.clone());
    let created = DirFacts {
        mode: access.mode,
        owner: owner.clone(),
        group: access.group.clone().or(kept_group).unwrap_or_default(),
        ..parent.clone()
    };
    for (end, _) in path.match_indices('/') {
        if let Some(found) = host.dirs.get_mut(&path[..end])
            && !found.exists
        {
            found.clone_from(&parent);
        }
    }
    host.dirs.insert(path.to_owned(), created);
    if let Some(data) = host.data_dirs.get_mut(path) {
        data.empty |= !data.exists;
        data.exists = true;
    }
}

/// Writes a file, which may change how a service starts next time.
fn write_content(host: &mut HostFacts, path: &str, content: &FileContent, access: &Access) {
    if let FileContent::Patched(patch) = content
        && patch.text.is_none()
    {
        let found = host.files.get(path).and_then(|file| file.content.as_ref());
        return match found.and_then(|found| patch.apply(found)) {
            Some(text) if patch.is_own => write_content(host, path, &text.into(), access),
            Some(text) => write_content(host, path, &FileContent::Edited { text }, access),
            None => write_file(host, path, access, content.facts()),
        };
    }
    let lines = match (content, host.files.get_mut(path)) {
        (FileContent::Edited { text }, Some(old)) => old.take_index_for(text),
        _ => None,
    };
    write_file(host, path, access, content.facts_with(lines));
    static_pod::add_stopped_pod(host, path, content);
    read_again(host, path, content.text().unwrap_or_default());
}

/// Adds the text of a file that was uploaded. Actions don't contain it, because it may have secrets.
pub fn add_uploaded_text(host: &mut HostFacts, path: &str, text: String) {
    read_again(host, path, &text);
    if let Some(file) = host.files.get_mut(path) {
        file.content = Some(text);
    }
}

/// Updates the next start of the services that read a file.
fn read_again(host: &mut HostFacts, path: &str, text: &str) {
    for service in host.services.values_mut() {
        let path = static_pod::usual_path(service, path);
        if let Some(next) = &mut service.next_start {
            next.file_changed(&path, text);
        }
    }
}

/// Removes a file, which may change how a service starts next time.
fn remove_file(host: &mut HostFacts, path: &str) {
    let before = host.files.insert(path.to_owned(), FileFacts::default());
    if before.is_some_and(|file| file.kind == FileKind::File)
        && let Some(service) = service_in_file(path).and_then(|unit| host.services.get_mut(unit))
        && service.sources.first().is_none_or(|loaded| loaded == path)
    {
        service.removed_file = Some(path.to_owned());
    }
    for service in host.services.values_mut() {
        static_pod::forget_copy(service, path);
        if let Some(next) = &mut service.next_start {
            next.file_changed(path, "");
        }
    }
}

/// Writes a file with the kind, size and content of `file`. A unit file brings a service.
fn write_file(host: &mut HostFacts, path: &str, access: &Access, file: FileFacts) {
    let written = FileFacts {
        mode: access.mode,
        owner: owner(host, access),
        group: access.group.clone().unwrap_or_default(),
        ..file
    };
    host.files.insert(path.to_owned(), written);
    for (unit, service) in &mut host.services {
        // The unit or a drop-in may bring an `ExecReload`.
        if service.lacks_reload && path.contains(&format!("/{unit}.service")) {
            service.lacks_reload = false;
        }
    }
    if let Some(unit) = service_in_file(path) {
        add_unit(host, unit);
    }
}

/// None unless the path is that of a unit file.
fn service_in_file(path: &str) -> Option<&str> {
    service_name(path.rsplit('/').next()?).filter(|_| path.contains("/systemd/system/"))
}

fn add_unit(host: &mut HostFacts, unit: &str) {
    let service = host.services.entry(unit.to_owned()).or_default();
    service.exists = true;
    service.removed_file = None;
}

fn install_etcd(host: &mut HostFacts, packages: &[(String, Option<String>)]) {
    install_packages(host, packages);
    // The packages contain a unit of this name.
    add_unit(host, "etcd");
}

fn install_packages(host: &mut HostFacts, packages: &[(String, Option<String>)]) {
    for (name, version) in packages {
        let installed = host.packages.get(name).cloned().flatten();
        let version = version.clone().or(installed).unwrap_or_default();
        host.packages.insert(name.clone(), Some(version));
    }
}

fn change_package(host: &mut HostFacts, name: &str, change: &PackageChange) {
    match change {
        PackageChange::Install(packages) => install_packages(host, packages),
        PackageChange::Remove => {
            host.packages.insert(name.to_owned(), None);
        }
        PackageChange::Upgrade { .. } | PackageChange::Restore | PackageChange::Refresh => {}
    }
}

fn set_line(
    host: &mut HostFacts,
    path: &str,
    line: Option<&str>,
    pattern: Option<&str>,
    new: &Access,
) {
    let found = host.files.entry(path.to_owned()).or_default();
    let (old, access) = match (found.kind, &found.content) {
        (FileKind::Absent, _) => ("", new.clone()),
        (_, Some(text)) => (text.as_str(), found.access()),
        (_, None) => {
            found.sha256 = None;
            return;
        }
    };
    let text = found.with_line(line, pattern).unwrap_or_else(|| with_line(old, line, pattern));
    if text != old {
        write_content(host, path, &FileContent::Edited { text }, &access);
    }
}

/// After a boot, `/run` is empty and the enabled services run.
fn reboot(host: &mut HostFacts) {
    for (path, file) in &mut host.files {
        if path.starts_with("/run/") {
            *file = FileFacts::default();
        }
    }
    for (unit, service) in host.services.clone() {
        let state = if service.enabled { ServiceState::Running } else { ServiceState::Stopped };
        set_service(host, &unit, state, None);
    }
}

fn set_service(host: &mut HostFacts, unit: &str, state: ServiceState, enabled: Option<bool>) {
    let service = host.services.entry(unit.to_owned()).or_default();
    let runs = state != ServiceState::Stopped;
    if runs != service.is_running() {
        let active = if runs { "active" } else { "inactive" };
        active.clone_into(&mut service.active);
        service.pid = UNKNOWN_PID;
    }
    service.exists |= runs;
    service.enabled = enabled.unwrap_or(service.enabled);
}

fn set_container(host: &mut HostFacts, action: &Action, is_held: bool) {
    let was_held =
        host.container.as_mut().is_some_and(|found| std::mem::replace(&mut found.is_held, is_held));
    if let Some((service, state)) = action.service_state() {
        set_service(host, service, state, (is_held != was_held).then_some(was_held));
    }
}

fn copy_file(host: &mut HostFacts, path: &str, copy: &str) {
    if let Some(file) = host.files.get(path).cloned() {
        host.files.insert(copy.to_owned(), file);
    }
}

fn move_data_dir(host: &mut HostFacts, from: &str, to: &str, aside: &str) {
    let data = host.data_dirs.get(from).cloned().unwrap_or_default();
    archive_data_dir(host, from, aside);
    host.data_dirs.insert(to.to_owned(), data);
}

fn archive_data_dir(host: &mut HostFacts, data_dir: &str, aside: &str) {
    let found = host.data_dirs.entry(data_dir.to_owned()).or_default();
    if !found.exists || found.empty {
        return;
    }
    let mut dirs = vec![aside.to_owned()];
    dirs.append(&mut found.aside);
    let mount_point = found.mount_point;
    *found = DataDirFacts {
        exists: mount_point,
        empty: mount_point,
        aside: dirs,
        mount_point,
        own_bytes: found.own_bytes.map(|_| 0),
        ..DataDirFacts::default()
    };
    if !mount_point {
        host.dirs.insert(data_dir.to_owned(), DirFacts::default());
    }
}

fn restore_data_dir(
    host: &mut HostFacts,
    data_dir: &String,
    wal_dir: Option<&String>,
    owner: &str,
    origin: &DataDirOrigin,
) {
    for dir in wal_dir.into_iter().chain([data_dir]) {
        let data = host.data_dirs.entry(dir.clone()).or_default();
        data.exists = true;
        data.empty = false;
    }
    let data = host.data_dirs.entry(data_dir.clone()).or_default();
    data.has_member = true;
    data.is_unreadable = false;
    owner.clone_into(&mut data.owner);
    data.origin = Some(origin.clone());
    let created =
        DirFacts { exists: true, mode: 0o700, owner: owner.to_owned(), ..DirFacts::default() };
    host.dirs.insert(data_dir.clone(), created);
}
