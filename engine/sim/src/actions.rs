//! Carries out actions as a host would. They are idempotent, and report what they can't do.

use std::path::Path;
use std::time::Duration;

use runbook_model::action::{Access, AccessChange, Action, FileContent, Outcome, ServiceState};
use runbook_model::facts::Tool;
use runbook_model::host::HostName;
use runbook_model::line::with_line;
use runbook_run::world::Order;
use sha2::{Digest, Sha256};
use tokio::time::{Instant, sleep};

use crate::cluster_change;
use crate::data;
use crate::keys::SimulatedKeys;
use crate::model::{AppliedAction, ControlFile, File, FileBackup, Model, OrderContext, SimHost};
use crate::programs;
use crate::reboot::reboot;
use crate::service;
use crate::system;
use crate::transfer;
use crate::world::{SimWorld, failed};

/// Milliseconds before an action takes effect, and again after it.
const ACTION_DELAY_MS: u64 = 10;

/// Whether the action changed anything, or why it failed.
pub(crate) type ActionResult = Result<bool, String>;

/// Carries out the action that follows those with these outcomes.
pub(crate) async fn carry_out(
    world: &SimWorld,
    order_context: &OrderContext,
    order: &Order,
    earlier: &[Outcome],
) -> Outcome {
    let host = &order_context.host;
    let index = earlier.len();
    let Some(action) = order.actions.get(index) else {
        return Outcome::NotStarted;
    };
    let boot = world.boot(host);
    let log = |changed| {
        let applied = AppliedAction {
            host: host.clone(),
            step: order.step,
            attempt: order.attempt,
            undo: order.undo,
            action: index,
            changed,
            boot,
        };
        world.with(|model| model.log.push(applied));
    };
    sleep(Duration::from_millis(ACTION_DELAY_MS)).await;
    let deadline = Instant::now() + Duration::from_millis(order.timeout_ms);
    if let Some(outcome) = call_cluster(world, order_context, action, deadline).await {
        if let Outcome::Done { changed } = outcome {
            log(changed);
        }
        return outcome;
    }
    let change = match action {
        _ if action.is_needless_after(earlier) => Ok(false),
        Action::Service { unit, .. } => {
            let is_running = || world.with(|model| service::is_running(model, host, unit));
            let was_running = is_running();
            let change = service::set_state(world, order_context, action).await;
            // A start has undone the stop even if the service didn't become active in time.
            if order.undo && change.is_err() && !was_running && is_running() {
                log(true);
            }
            change
        }
        Action::Reboot { wait_s } => reboot(world, order_context, order, index, *wait_s).await,
        other => world.edit_for(order_context, |model| apply(model, host, order, other)),
    };
    if order.undo && change == Ok(true) {
        world.with(|model| {
            if let Some(host) = model.hosts.get_mut(host) {
                programs::undo(host, order.step, action);
            }
        });
    }
    sleep(Duration::from_millis(ACTION_DELAY_MS)).await;
    match change {
        Ok(changed) => {
            log(changed);
            Outcome::Done { changed }
        }
        Err(reason) => failed(reason),
    }
}

/// Carries out an action that uses etcd's API; none for any other.
async fn call_cluster(
    world: &SimWorld,
    order_context: &OrderContext,
    action: &Action,
    deadline: Instant,
) -> Option<Outcome> {
    match action {
        Action::ChangeCluster { change, cluster_id, through } => {
            let context = cluster_change::ChangeContext {
                world,
                order_context,
                cluster_id: cluster_id.as_deref(),
                through,
                deadline,
            };
            Some(cluster_change::carry_out(&context, change).await)
        }
        Action::RestoreKeys { restore, undo } => {
            let context = order_context;
            Some(SimulatedKeys { world, context }.restore(restore, *undo, deadline).await)
        }
        _ => None,
    }
}

/// Carries out an action that takes no time.
fn apply(model: &mut Model, name: &HostName, order: &Order, action: &Action) -> ActionResult {
    let host = model.hosts.get_mut(name).ok_or("no such host")?;
    match action {
        Action::User { name, .. } => Ok(host.users.insert(name.clone())),
        Action::Directory { path, access } => Ok(make_dir(host, path, access)),
        Action::WriteFile { path, content, access } => {
            write_file(host, order, path, content, access)
        }
        Action::CopyFile { path, copy } => copy_file(host, path, copy),
        Action::Line { path, line, pattern, access } => {
            Ok(set_line(host, order, path, (line.as_deref(), pattern.as_deref()), access))
        }
        Action::SetAccess { path, change, .. } => set_access(host, path, change),
        Action::Tree { path, change } => crate::trees::change(host, order, path, change),
        Action::CopyOver { source, dest, access } => copy_over(host, order, source, dest, access),
        Action::RemoveFile { path, keeps_nothing } => {
            if !keeps_nothing {
                back_up(host, order, path);
            }
            Ok(host.files.remove(path).is_some())
        }
        Action::Sysctl { name, value } => Ok(system::set_sysctl(host, name, value)),
        Action::Package { name, change } => Ok(system::change_package(host, order, name, change)),
        Action::RemoveUpload { path } => Ok(host.files.remove(path).is_some()),
        Action::RemoveCreated { path, .. } => remove_dir(host, path),
        Action::PutBack { path } => Ok(restore_backup(host, order, path)),
        Action::InstallPackages { packages } => Ok(install_packages(host, packages)),
        Action::InstallArchive { archive, sha256, bin_dir, version } => {
            install_archive(host, order, archive, sha256, bin_dir, version.as_deref())
        }
        Action::CopyBinary { from, source, dest, .. } => {
            copy_binary(model, name, order, from, source, dest)
        }
        Action::MoveDataDir { from, to, aside } => transfer::move_data_dir(host, from, to, aside),
        Action::Download { source, dest } => transfer::download(model, name, source, dest),
        Action::DaemonReload => Ok(false),
        Action::TrialRestore { .. } => data::trial_restore(host, action),
        Action::RemoveTrial { scratch } => Ok(host.files.remove(scratch).is_some()),
        Action::ArchiveDataDir { data_dir, aside } => data::archive_data_dir(host, data_dir, aside),
        Action::ReinstateDataDir { data_dir, aside, failed } => {
            data::reinstate_data_dir(host, data_dir, aside, failed)
        }
        Action::RestoreDataDir { .. } => data::restore_data_dir(host, &order.run, action),
        Action::RehearseMember { dir, part } => data::rehearse(host, dir, part),
        Action::StaticPod { manifest, aside, state, .. } => {
            move_manifest(host, manifest, aside, *state)
        }
        Action::Container { .. } | Action::Pod { .. } => {
            Err("simulated hosts have no containers".into())
        }
        Action::MeasureDisk { .. } => {
            host.measured_by.insert(order.run.clone());
            Ok(false)
        }
        Action::Shell { .. } => programs::run(host, action, order.undo),
        Action::Upload { dest, .. } => {
            back_up(host, order, dest);
            upload(model, name, action)
        }
        Action::SaveSnapshot { .. } => data::save_snapshot(model, action),
        // The model has one place for the control node's snapshots.
        Action::StoreBackup { .. } => Ok(false),
        Action::IssueCertificates { dir, .. } => Ok(issue_certificates(model, dir)),
        Action::RotateCa { dir, to, .. } => Ok(set_ca(model, dir, &format!("a CA, {to:?}"))),
        Action::RestoreSecrets { dir, .. } => Ok(set_ca(model, dir, "the backup's CA")),
        Action::ReinstateCertificates { dir, .. } => Ok(set_ca(model, dir, "a CA")),
        // INVARIANT: `carry_out` handles these, because they take time.
        Action::ChangeCluster { .. }
        | Action::RestoreKeys { .. }
        | Action::Service { .. }
        | Action::Reboot { .. } => unreachable!("takes time"),
    }
}

fn make_dir(host: &mut SimHost, path: &str, access: &Access) -> bool {
    let owner = access.owner.clone().unwrap_or_else(|| "root".to_owned());
    host.dirs.insert(path.to_owned(), owner.clone()) != Some(owner)
}

fn write_file(
    host: &mut SimHost,
    order: &Order,
    path: &str,
    content: &FileContent,
    access: &Access,
) -> ActionResult {
    if let FileContent::Patched(patch) = content {
        let found = host.files.get(path).and_then(|file| file.content.as_ref());
        return match found.and_then(|found| patch.apply(found)) {
            Some(text) => write_file(host, order, path, &text.into(), access),
            None if patch.only_checks() => Ok(false),
            None => Err(format!("{path} has changed since the plan was made")),
        };
    }
    back_up(host, order, path);
    let owner = access.owner.clone().unwrap_or_else(|| "root".to_owned());
    let file = written_file(content, access.mode, &owner);
    Ok(host.files.insert(path.to_owned(), file.clone()) != Some(file))
}

/// Simulated files have no group of their own, and directories no mode.
pub(crate) fn set_access(host: &mut SimHost, path: &str, change: &AccessChange) -> ActionResult {
    let (owner, mode) =
        match (host.files.get_mut(path), host.data.get_mut(path), host.dirs.get_mut(path)) {
            (Some(file), ..) => (&mut file.owner, Some(&mut file.mode)),
            (_, Some(data), _) => (&mut data.owner, None),
            (_, _, Some(owner)) => (owner, None),
            _ => return Err(format!("{path}: no such file")),
        };
    let has_new_mode =
        mode.zip(change.mode).is_some_and(|(mode, new)| std::mem::replace(mode, new) != new);
    let has_new_owner =
        change.owner.as_ref().is_some_and(|new| std::mem::replace(owner, new.clone()) != *new);
    Ok(has_new_mode || has_new_owner)
}

fn copy_over(
    host: &mut SimHost,
    order: &Order,
    source: &str,
    dest: &str,
    access: &AccessChange,
) -> ActionResult {
    let before = host.files.get(dest).cloned();
    back_up(host, order, dest);
    copy_file(host, source, dest)?;
    set_access(host, dest, access)?;
    Ok(host.files.get(dest) != before.as_ref())
}

fn copy_file(host: &mut SimHost, path: &str, copy: &str) -> ActionResult {
    let file = host.files.get(path).cloned();
    let file = file.ok_or_else(|| format!("{path}: no such file"))?;
    Ok(host.files.insert(copy.to_owned(), file.clone()) != Some(file))
}

fn set_line(
    host: &mut SimHost,
    order: &Order,
    path: &str,
    (line, pattern): (Option<&str>, Option<&str>),
    access: &Access,
) -> bool {
    if line.is_none() && !host.files.contains_key(path) {
        return false;
    }
    back_up(host, order, path);
    let file = host
        .files
        .entry(path.to_owned())
        .or_insert_with(|| text_file("", access.mode, access.owner.as_deref().unwrap_or("root")));
    let text = with_line(file.content.as_deref().unwrap_or_default(), line, pattern);
    let new = text_file(&text, file.mode, &file.owner);
    std::mem::replace(file, new) != *file
}

/// Sets the state of a CA on the control host. Simulated CAs have no keys, and no one checks
/// certificates: their state is just a text.
fn set_ca(model: &mut Model, dir: &str, state: &str) -> bool {
    let file = control_file(state);
    let before = model.control.insert(format!("{dir}/ca.crt"), file.clone());
    before != Some(file)
}

/// Moves a static pod's manifest away or back. The kubelet follows at once.
fn move_manifest(
    host: &mut SimHost,
    manifest: &str,
    aside: &str,
    state: ServiceState,
) -> ActionResult {
    let file = manifest.rsplit('/').next().unwrap_or_default();
    let kept = format!("{aside}/{file}");
    let (from, to) = match state {
        ServiceState::Stopped => (manifest, kept.as_str()),
        _ => (kept.as_str(), manifest),
    };
    if state == ServiceState::Restarted && host.files.contains_key(manifest) {
        return Ok(true);
    }
    match host.files.remove(from) {
        Some(found) => {
            host.files.insert(to.to_owned(), found);
            Ok(true)
        }
        None if state == ServiceState::Stopped || host.files.contains_key(to) => Ok(false),
        None => Err(format!("`{manifest}` doesn't exist, and no run has a copy")),
    }
}

/// Returns whether the CA is new.
fn issue_certificates(model: &mut Model, dir: &str) -> bool {
    let had_ca = model.control.contains_key(&format!("{dir}/ca.crt"));
    set_ca(model, dir, "a CA");
    !had_ca
}

fn upload(model: &mut Model, name: &HostName, action: &Action) -> ActionResult {
    let Action::Upload { source, dest, sha256, size, access, .. } = action else {
        return Ok(false);
    };
    // A member's certificates are in a subdirectory of the CA's directory.
    let issued = || {
        let dirs = source.rmatch_indices('/').take(2);
        let mut dirs = dirs.map(|(end, _)| source.get(..end).unwrap_or_default());
        dirs.any(|dir| model.control.contains_key(&format!("{dir}/ca.crt")))
    };
    let is_ca = Path::new(source.as_str()).file_stem() == Some("ca".as_ref());
    let from = match (model.control.get(source.as_str()), sha256) {
        // The planner has read a real certificate. Simulated ones have no content to compare.
        (found, Some(planned)) if (found.is_none() || is_ca) && issued() => ControlFile {
            sha256: planned.clone(),
            size: size.unwrap_or_default(),
            ..ControlFile::default()
        },
        (Some(file), _) => file.clone(),
        // A certificate next to or below a CA was issued with it.
        (None, _) if issued() => control_file(source),
        (None, _) => return Err(format!("`{source}` doesn't exist")),
    };
    if sha256.as_ref().is_some_and(|expected| *expected != from.sha256) {
        return Err(format!("`{source}` is not the file that was planned"));
    }
    let host = model.hosts.get_mut(name).ok_or("no such host")?;
    if host.disk_free < from.size {
        return Err("no space left on device".to_owned());
    }
    let file = File {
        content: from.text,
        target: None,
        sha256: from.sha256,
        size: from.size,
        mode: access.mode,
        owner: access.owner.clone().unwrap_or_else(|| "root".to_owned()),
        snapshot: from.snapshot,
    };
    Ok(host.files.insert(dest.clone(), file.clone()) != Some(file))
}

/// Before a step first replaces a file, a backup is made for its undo.
fn back_up(host: &mut SimHost, order: &Order, path: &str) {
    let backup = FileBackup {
        file: host.files.get(path).cloned(),
        tool: host.tools.iter().find(|t| t.path == path).cloned(),
    };
    host.backups.entry(backup_key(order, path)).or_insert(backup);
}

pub(crate) fn backup_key(order: &Order, path: &str) -> (String, usize, String) {
    (order.run.clone(), order.step, path.to_owned())
}

fn restore_backup(host: &mut SimHost, order: &Order, path: &str) -> bool {
    let Some(backup) = host.backups.remove(&backup_key(order, path)) else {
        return false;
    };
    let before = (host.files.get(path).cloned(), host.tools.clone());
    host.files.remove(path);
    host.tools.retain(|t| t.path != path);
    host.files.extend(backup.file.map(|file| (path.to_owned(), file)));
    host.tools.extend(backup.tool);
    before != (host.files.get(path).cloned(), host.tools.clone())
}

fn remove_dir(host: &mut SimHost, path: &str) -> ActionResult {
    let inside = format!("{path}/");
    let full = host.files.keys().any(|p| p.starts_with(&inside))
        || host.data.get(path).is_some_and(|d| d.member.is_some());
    if full {
        return Ok(false);
    }
    host.data.remove(path);
    Ok(host.dirs.remove(path).is_some())
}

fn install_packages(host: &mut SimHost, packages: &[(String, Option<String>)]) -> bool {
    let mut changed = false;
    for (package, version) in packages {
        let version = version.as_deref().unwrap_or("3.5.16");
        let version = version.trim_end_matches('*').to_owned();
        changed |= host.packages.insert(package.clone(), version.clone()) != Some(version.clone());
        if changed && package.starts_with("etcd") {
            add_tools(host, "/usr/bin", &version);
        }
    }
    changed
}

fn install_archive(
    host: &mut SimHost,
    order: &Order,
    archive: &str,
    sha256: &str,
    bin_dir: &str,
    version: Option<&str>,
) -> ActionResult {
    let file = host.files.get(archive).ok_or_else(|| format!("`{archive}` doesn't exist"))?;
    if file.sha256 != sha256 {
        return Err(format!("`{archive}` is not the archive that was planned"));
    }
    let before = host.tools.clone();
    for tool in ["etcd", "etcdctl", "etcdutl"] {
        back_up(host, order, &format!("{bin_dir}/{tool}"));
    }
    add_tools(host, bin_dir, version.unwrap_or("3.5.16"));
    Ok(host.tools != before)
}

fn copy_binary(
    model: &mut Model,
    name: &HostName,
    order: &Order,
    from: &[HostName],
    source: &str,
    dest: &str,
) -> ActionResult {
    let donors = from.iter().filter_map(|donor| model.hosts.get(donor));
    let mut tools = donors.flat_map(|donor| &donor.tools);
    let original = tools.find(|tool| tool.path == source);
    let copy = Tool {
        path: dest.to_owned(),
        ..original.cloned().ok_or_else(|| format!("no member has `{source}`"))?
    };
    let host = model.hosts.get_mut(name).ok_or("no such host")?;
    back_up(host, order, dest);
    let is_new = !host.tools.contains(&copy);
    host.tools.retain(|tool| tool.path != dest);
    host.tools.push(copy);
    Ok(is_new)
}

/// Installs etcd, etcdctl and etcdutl in a directory.
pub(crate) fn add_tools(host: &mut SimHost, dir: &str, version: &str) {
    for name in ["etcd", "etcdctl", "etcdutl"] {
        let tool = Tool {
            name: name.to_owned(),
            path: format!("{dir}/{name}"),
            version: version.to_owned(),
            restore_bump: name == "etcdutl",
            can_restore: name != "etcd",
        };
        host.tools.retain(|t| t.path != tool.path);
        host.tools.push(tool);
    }
}

/// A text file on a host.
pub(crate) fn text_file(content: &str, mode: u32, owner: &str) -> File {
    written_file(&content.into(), mode, owner)
}

fn written_file(content: &FileContent, mode: u32, owner: &str) -> File {
    let file = content.facts();
    File {
        content: match content {
            FileContent::Secret(secret) => secret.text.as_ref().map(|t| t.expose().to_owned()),
            _ => file.content,
        },
        target: file.target,
        sha256: file.sha256.unwrap_or_default(),
        size: file.size,
        mode,
        owner: owner.to_owned(),
        snapshot: None,
    }
}

fn control_file(content: &str) -> ControlFile {
    ControlFile {
        sha256: hex::encode(Sha256::digest(content)),
        size: content.len() as u64,
        ..ControlFile::default()
    }
}
