//! Compiles single actions to bodies of shell functions. Each folder is a topic, with its scripts.
//!
//! `compile` matches an action once, and passes its fields to its topic. Processes are slow to
//! start, so the scripts check, sync and rename files in batches, and only run etcd's tools when
//! the result is needed.
//!
//! `systemctl enable` reloads all units, which blocks systemd. So the scripts create the links
//! themselves, and systemd is reloaded once after the run, or after 30 seconds in a long run.

mod container;
mod data_dir;
mod files;
mod line;
mod packages;
mod pod;
mod rehearse;
mod service;
mod shell;
mod static_pod;
mod system;
mod tree;

use runbook_model::action::{Action, FileContent, RestoredMember};

pub(crate) use self::container::{CONTAINER, ENGINE, tool_word};
pub(crate) use self::data_dir::{DATA_DIR, data_dir_variables};
use self::data_dir::{Destination, MOVE_DATA, Restore, TRIAL};
pub(crate) use self::files::{FILES, access_words};
use self::line::{LINE, PATCH};
use self::packages::PACKAGE;
use self::pod::POD;
pub use self::pod::{POD_NOTES, PREPARE_POD};
pub(crate) use self::rehearse::REHEARSE;
pub(crate) use self::service::{BOOT, SERVICE, state_word};
use self::shell::SHELL;
pub(crate) use self::shell::export_secrets;
use self::static_pod::STATIC_POD;
use self::system::MEASURE;
pub(crate) use self::system::SYSTEM;
use self::tree::TREE;
use crate::names::{BadValue, normalize_path};
use crate::quote::words;

/// Compiles an action to the body of a shell function. Returns the shell libraries it needs, too.
#[expect(clippy::too_many_lines, reason = "one arm for each action")]
pub(super) fn compile(action: &Action) -> Result<(Vec<&'static str>, String), BadValue> {
    let on_files = |body| (vec![FILES], body);
    let on_system = |body| (vec![FILES, BOOT, SYSTEM], body);
    let on_data = |body| (vec![FILES, BOOT, DATA_DIR.as_str()], body);
    let restoring = |body| (vec![FILES, ENGINE, DATA_DIR.as_str(), TRIAL], body);
    Ok(match action {
        Action::Directory { path, access } => on_files(files::directory(path, access)?),
        Action::WriteFile { path, content: FileContent::Text(text), access } => {
            on_files(files::write(path, text, false, access)?)
        }
        Action::WriteFile { path, content: FileContent::Edited { text }, access } => {
            on_files(files::write(path, text, true, access)?)
        }
        Action::WriteFile { path, content: FileContent::Link { target }, .. } => {
            on_files(call_on_paths("link_to", &[path, target])?)
        }
        Action::CopyFile { path, copy } => on_files(call_on_paths("copy_file", &[path, copy])?),
        Action::SetAccess { path, change, .. } => on_files(files::set_access(path, change)?),
        Action::RemoveFile { path, keeps_nothing } => {
            on_files(files::remove(path, *keeps_nothing)?)
        }
        Action::RemoveUpload { path } => on_files(call_on_paths("remove_upload", &[path])?),
        Action::RemoveCreated { path, directory } => {
            on_files(files::remove_created(path, *directory)?)
        }
        Action::PutBack { path } => on_files(call_on_paths("put_back", &[path])?),

        Action::Line { path, line, pattern, access } => {
            (vec![FILES, LINE], line::compile(path, line.as_deref(), pattern.as_deref(), access)?)
        }
        Action::WriteFile { path, content: FileContent::Patched(patch), access } => {
            (vec![FILES, LINE, PATCH], line::patch(path, patch, access)?)
        }
        Action::Tree { path, change } => (vec![FILES, TREE], tree::compile(path, change)?),
        Action::CopyOver { source, dest, access } => {
            (vec![FILES, TREE], tree::copy_over(source, dest, access)?)
        }

        Action::User { name, home } => on_system(system::user(name, home)?),
        Action::InstallPackages { packages } => {
            (vec![FILES, BOOT, SYSTEM, PACKAGE], packages::install_etcd(packages)?)
        }
        Action::InstallArchive { archive, sha256, bin_dir, .. } => {
            on_system(system::install_archive(archive, sha256, bin_dir)?)
        }
        Action::Sysctl { name, value } => on_system(system::sysctl(name, value)?),
        Action::DaemonReload => on_system("daemon_reload".to_owned()),
        Action::MeasureDisk { data_dir } => {
            (vec![MEASURE], call_on_paths("measure_disk", &[data_dir])?)
        }
        Action::Package { name, change } => {
            (vec![FILES, BOOT, SYSTEM, PACKAGE], packages::compile(name, change)?)
        }

        Action::Service { unit, manager, process, state, enabled, wait_s } => (
            vec![FILES, BOOT, SERVICE],
            service::compile(unit, *manager, process.as_ref(), *state, *enabled, *wait_s)?,
        ),
        Action::StaticPod { name, manifest, aside, moved_by_hand, state, wait_s } => (
            vec![STATIC_POD],
            static_pod::compile(name, manifest, aside, moved_by_hand.as_deref(), *state, *wait_s)?,
        ),
        Action::Container { container, data_dir, state, is_held, join, wait_s, .. } => (
            vec![FILES, ENGINE, BOOT, SERVICE, DATA_DIR.as_str(), CONTAINER],
            container::compile(container, data_dir, *state, *is_held, join.as_deref(), *wait_s)?,
        ),
        Action::Pod { join, .. } => (vec![FILES, POD], pod::join(join.as_deref())?),

        Action::ArchiveDataDir { data_dir, aside } => {
            let guard = call_on_paths("forbid_empty_start", &[data_dir])?;
            let archive = call_on_paths("archive", &[data_dir, aside])?;
            on_data(format!("{guard}\n{archive}"))
        }
        Action::ReinstateDataDir { data_dir, aside, failed } => {
            let reinstate = call_on_paths("reinstate", &[data_dir, aside, failed])?;
            on_data(format!("{reinstate}\nallow_empty_start \"$MEMBER_UNIT\""))
        }
        Action::MoveDataDir { from, to, aside } => (
            vec![FILES, DATA_DIR.as_str(), MOVE_DATA],
            call_on_paths("move_data", &[from, to, aside])?,
        ),
        Action::TrialRestore { tool, snapshot, scratch, name, skip_hash_check, kept_for } => {
            let restore = Restore {
                tool,
                snapshot,
                name,
                member: kept_for.clone(),
                skip_hash_check: *skip_hash_check,
            };
            restoring(restore.try_in(scratch)?)
        }
        Action::RemoveTrial { scratch } => restoring(call_on_paths("undo_trial", &[scratch])?),
        Action::RestoreDataDir {
            tool,
            snapshot,
            data_dir,
            wal_dir,
            name,
            owner,
            skip_hash_check,
            origin,
            trial,
            ..
        } => {
            let restore = Restore {
                tool,
                snapshot,
                name,
                member: RestoredMember::of(action),
                skip_hash_check: *skip_hash_check,
            };
            restoring(restore.to(&Destination {
                data_dir,
                wal_dir: wal_dir.as_deref(),
                owner,
                origin,
                trial: trial.as_deref(),
            })?)
        }
        Action::RehearseMember { dir, part } => {
            (vec![FILES, ENGINE, DATA_DIR.as_str(), REHEARSE], rehearse::compile(dir, part)?)
        }

        Action::Shell { script, env, creates, check, read_only, late } => (
            vec![SHELL],
            shell::compile(script, check.as_deref(), env, creates.as_deref(), *read_only, late)?,
        ),
        // INVARIANT: `parts` puts these into other parts.
        Action::Upload { .. }
        | Action::CopyBinary { .. }
        | Action::WriteFile { content: FileContent::Secret(_), .. }
        | Action::Reboot { .. }
        | Action::IssueCertificates { .. }
        | Action::RotateCa { .. }
        | Action::RestoreSecrets { .. }
        | Action::ReinstateCertificates { .. }
        | Action::SaveSnapshot { .. }
        | Action::StoreBackup { .. }
        | Action::RestoreKeys { .. }
        | Action::Download { .. }
        | Action::ChangeCluster { .. } => {
            unreachable!("not an action of a detached program")
        }
    })
}

pub(crate) fn call(
    function: &str,
    arguments: impl IntoIterator<Item = String>,
) -> Result<String, BadValue> {
    Ok(format!("{function} {}", words(arguments)?))
}

pub(crate) fn call_on_paths(function: &str, paths: &[&str]) -> Result<String, BadValue> {
    let paths = paths.iter().map(|path| normalize_path(path));
    call(function, paths.collect::<Result<Vec<_>, _>>()?)
}
