//! Compiles single actions to bodies of shell functions.

use std::sync::LazyLock;

use runbook_model::action::AccessChange;
use runbook_model::action::{
    Access, Action, FileContent, ProcessSpec, RestoredMember, ServiceState,
};
use runbook_model::host::ServiceManager;
use runbook_model::package::PackageChange;
use runbook_model::pod::{JoinMethod, PodJoin};
use runbook_model::program::OUTPUT_LIMIT;
use runbook_model::program_values::{LateValues, SecretVariable};
use runbook_model::system_dirs::{ESSENTIAL, RESERVED, SHARED};
use runbook_model::systemd::unit_name;
use runbook_model::tree::TreeChange;
use sha2::{Digest, Sha256};

use super::container::{self, CONTAINER, ENGINE, tool_word};
use super::names::{BadValue, check_name, normalize_path, path_component, sysctl_path};
use super::patch;
use super::rehearse::rehearse;
use crate::quote::{script_with, words};

pub(super) const FILES: &str = concat!(
    include_str!("sh/files.sh"),
    include_str!("sh/keep.sh"),
    include_str!("probe/disks/room.sh"),
    include_str!("sh/labels.sh")
);
const SYSTEM: &str = include_str!("sh/system.sh");
const PACKAGE: &str = concat!(
    include_str!("probe/packages/package_lists.sh"),
    include_str!("sh/package.sh"),
    include_str!("sh/deb.sh"),
    include_str!("sh/rpm.sh")
);
const TREE: &str = concat!(
    include_str!("probe/files/tree_facts.sh"),
    include_str!("sh/tree.sh")
);
const LINE: &str = include_str!("sh/line.sh");
const SERVICE: &str = include_str!("sh/service.sh");
static DATA_DIR: LazyLock<String> = LazyLock::new(|| {
    let reserved = RESERVED.map(|dir| format!("{dir} | {dir}/*"));
    format!(
        "is_system_dir() {{ case $1 in {} | {} | /home/*/.ssh) ;; *) false ;; esac; }}\n\
         is_shared_dir() {{ case $1 in {}) ;; *) false ;; esac; }}\n{}",
        ESSENTIAL.join(" | "),
        reserved.join(" | "),
        SHARED.join(" | "),
        include_str!("sh/data_dir.sh")
    )
});
const TRIAL: &str = include_str!("sh/trial.sh");
const REHEARSE: &str = include_str!("sh/rehearse.sh");
const MOVE_DATA: &str = include_str!("sh/move_data.sh");
const STATIC_POD: &str = concat!(
    include_str!("sh/static_pod.sh"),
    include_str!("probe/static_pods/pod_identity.sh")
);
const POD: &str = include_str!("sh/pod.sh");
const MEASURE: &str = include_str!("sh/measure.sh");
const SHELL: &str = include_str!("sh/shell.sh");

/// Compiles an action to the body of a shell function. Returns the shell libraries it needs, too.
#[expect(clippy::too_many_lines, reason = "one arm for each action")]
pub(super) fn compile(action: &Action) -> Result<(Vec<&'static str>, String), BadValue> {
    Ok(match action {
        Action::User { .. }
        | Action::InstallPackages { .. }
        | Action::InstallArchive { .. }
        | Action::Sysctl { .. }
        | Action::DaemonReload => (vec![FILES, SYSTEM], compile_system_action(action)?),
        Action::WriteFile {
            path,
            content: FileContent::Patched(edit),
            access,
        } => (
            vec![FILES, LINE, patch::PATCH],
            patch::compile(path, edit, access)?,
        ),
        Action::Directory { .. }
        | Action::WriteFile { .. }
        | Action::CopyFile { .. }
        | Action::RemoveFile { .. }
        | Action::SetAccess { .. }
        | Action::RemoveUpload { .. }
        | Action::RemoveCreated { .. }
        | Action::PutBack { .. } => (vec![FILES], compile_file_action(action)?),
        Action::Service { .. } => (vec![FILES, SERVICE], compile_service(action)?),
        Action::ArchiveDataDir { .. } | Action::ReinstateDataDir { .. } => (
            vec![FILES, DATA_DIR.as_str()],
            compile_data_dir_action(action)?,
        ),
        Action::TrialRestore { .. }
        | Action::RemoveTrial { .. }
        | Action::RestoreDataDir { .. } => (
            vec![FILES, ENGINE, DATA_DIR.as_str(), TRIAL],
            compile_restore(action)?,
        ),
        Action::RehearseMember { dir, part } => (
            vec![FILES, ENGINE, DATA_DIR.as_str(), REHEARSE],
            rehearse(dir, part)?,
        ),
        Action::MoveDataDir { .. } => (
            vec![FILES, DATA_DIR.as_str(), MOVE_DATA],
            compile_data_dir_action(action)?,
        ),
        Action::Tree { path, change } => (vec![FILES, TREE], compile_tree(path, change)?),
        Action::CopyOver { .. } => (vec![FILES, TREE], compile_file_action(action)?),
        Action::Line { .. } => (vec![FILES, LINE], compile_file_action(action)?),
        Action::Package { name, change } => {
            (vec![FILES, SYSTEM, PACKAGE], compile_package(name, change)?)
        }
        Action::StaticPod { .. } => (vec![STATIC_POD], compile_static_pod(action)?),
        Action::Container { .. } => (
            vec![FILES, ENGINE, SERVICE, DATA_DIR.as_str(), CONTAINER],
            container::compile_action(action)?,
        ),
        Action::Pod { join, .. } => (vec![FILES, POD], compile_join(join.as_deref())?),
        Action::MeasureDisk { data_dir } => (
            vec![MEASURE],
            call("measure_disk", [normalize_path(data_dir)?])?,
        ),
        Action::Shell {
            script,
            env,
            creates,
            check,
            read_only,
            late,
        } => {
            let (check, creates) = (check.as_deref(), creates.as_deref());
            let body = compile_script(script, check, env, creates, *read_only, late)?;
            (vec![SHELL], body)
        }
        // INVARIANT: `parts` puts these into other parts.
        Action::Upload { .. }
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

fn call(function: &str, arguments: impl IntoIterator<Item = String>) -> Result<String, BadValue> {
    Ok(format!("{function} {}", words(arguments)?))
}

fn compile_system_action(action: &Action) -> Result<String, BadValue> {
    match action {
        Action::User { name: user, home } => call(
            "user",
            [check_name("user", user)?.to_owned(), normalize_path(home)?],
        ),
        Action::InstallPackages { packages } => call("install_packages", package_words(packages)?),
        Action::Sysctl { name, value } => call("set_sysctl", [sysctl_path(name)?, value.clone()]),
        Action::InstallArchive {
            archive,
            sha256,
            bin_dir,
            ..
        } => call(
            "install_archive",
            [
                normalize_path(archive)?,
                check_name("SHA-256", sha256)?.to_owned(),
                normalize_path(bin_dir)?,
            ],
        ),
        Action::DaemonReload => Ok("daemon_reload".to_owned()),
        // INVARIANT: `compile` calls this with these only.
        _ => unreachable!("not of the system"),
    }
}

/// Each package's name and version, which may be empty.
fn package_words(packages: &[(String, Option<String>)]) -> Result<Vec<String>, BadValue> {
    let mut arguments = Vec::new();
    for (package, version) in packages {
        arguments.push(check_name("package", package)?.to_owned());
        arguments.push(match version {
            Some(version) => {
                // `3.5.16*` means any build of that release.
                check_name("package version", version.trim_end_matches('*'))?;
                version.clone()
            }
            None => String::new(),
        });
    }
    Ok(arguments)
}

fn compile_package(name: &str, change: &PackageChange) -> Result<String, BadValue> {
    let (function, arguments) = match change {
        PackageChange::Install(packages) => ("package_install", package_words(packages)?),
        PackageChange::Upgrade { except } => {
            ("package_upgrade", vec![name.to_owned(), except.join(" ")])
        }
        PackageChange::Remove => (
            "package_remove",
            vec![check_name("package", name)?.to_owned()],
        ),
        PackageChange::Refresh => ("update_package_lists", Vec::new()),
        PackageChange::Restore => ("package_restore", Vec::new()),
    };
    call(
        function,
        std::iter::once(path_component(name)).chain(arguments),
    )
}

pub(super) fn compile_file_action(action: &Action) -> Result<String, BadValue> {
    match action {
        Action::Directory { path: dir, access } => call(
            "directory",
            std::iter::once(normalize_path(dir)?).chain(access_words(access, "755")?),
        ),
        Action::WriteFile {
            path: link,
            content: FileContent::Link { target },
            ..
        } => call("link_to", [normalize_path(link)?, normalize_path(target)?]),
        Action::WriteFile {
            path: file,
            content: content @ (FileContent::Text(text) | FileContent::Edited { text }),
            access,
        } => {
            let is_edited = matches!(content, FileContent::Edited { .. });
            let digest = hex::encode(Sha256::digest(text.as_bytes()));
            let access = access_words(access, "644")?;
            call(
                "\"$1\"",
                [normalize_path(file)?, digest, text.len().to_string()]
                    .into_iter()
                    .chain(access)
                    .chain([
                        text.clone(),
                        if is_edited { "edited" } else { "" }.to_owned(),
                    ]),
            )
        }
        Action::CopyFile { path: file, copy } => {
            call("copy_file", [normalize_path(file)?, normalize_path(copy)?])
        }
        Action::Line {
            path,
            line,
            pattern,
            access,
        } => {
            let (path, pattern) = (normalize_path(path)?, pattern.clone().unwrap_or_default());
            match line.clone() {
                Some(line) => call(
                    "set_line",
                    [path, line, pattern]
                        .into_iter()
                        .chain(access_words(access, "644")?),
                ),
                None => call("remove_lines", [path, pattern]),
            }
        }
        Action::SetAccess { path, change, .. } => call(
            "set_access",
            [normalize_path(path)?]
                .into_iter()
                .chain(change_words(change)?),
        ),
        Action::CopyOver {
            source,
            dest,
            access,
        } => {
            let paths = [normalize_path(source)?, normalize_path(dest)?];
            call("copy_over", paths.into_iter().chain(change_words(access)?))
        }
        Action::RemoveFile {
            path,
            keeps_nothing,
        } => {
            let keep = if *keeps_nothing { "" } else { "keep" };
            call("remove_file", [normalize_path(path)?, keep.to_owned()])
        }
        Action::RemoveUpload { path: file } => call("remove_upload", [normalize_path(file)?]),
        Action::RemoveCreated { path, directory } => match directory {
            true => call("remove_created", [normalize_path(path)?]),
            false => call("remove_created_file", [normalize_path(path)?]),
        },
        Action::PutBack { path: file } => call("put_back", [normalize_path(file)?]),
        // INVARIANT: `compile` calls this with these only.
        _ => unreachable!("not a file"),
    }
}

/// The mode, the owner and the group. An empty word means no change.
fn change_words(change: &AccessChange) -> Result<[String; 3], BadValue> {
    let name = |who: &Option<String>| {
        who.as_deref()
            .map_or(Ok(""), |who| check_name("owner", who))
            .map(str::to_owned)
    };
    let mode = change.mode.map(|mode| format!("{mode:o}"));
    Ok([
        mode.unwrap_or_default(),
        name(&change.owner)?,
        name(&change.group)?,
    ])
}

fn compile_tree(path: &str, change: &TreeChange) -> Result<String, BadValue> {
    let path = normalize_path(path)?;
    match change {
        TreeChange::Remove => call("remove_tree", [path, "keep".to_owned()]),
        TreeChange::RemoveWithoutUndo => call("remove_tree", [path, String::new()]),
        TreeChange::PutBack => call("put_tree_back", [path]),
        TreeChange::SetAccess(access) => {
            let [mode, owner, group] = change_words(access)?;
            let [dir_mode, ..] = change_words(&access.for_directories())?;
            call("set_tree_access", [path, mode, dir_mode, owner, group])
        }
    }
}

fn compile_data_dir_action(action: &Action) -> Result<String, BadValue> {
    match action {
        Action::MoveDataDir { from, to, aside } => call(
            "move_data",
            [
                normalize_path(from)?,
                normalize_path(to)?,
                normalize_path(aside)?,
            ],
        ),
        Action::ArchiveDataDir { data_dir, aside } => call(
            "archive",
            [normalize_path(data_dir)?, normalize_path(aside)?],
        ),
        Action::ReinstateDataDir {
            data_dir,
            aside,
            failed,
        } => call(
            "reinstate",
            [
                normalize_path(data_dir)?,
                normalize_path(aside)?,
                normalize_path(failed)?,
            ],
        ),
        // INVARIANT: `compile` calls this with these only.
        _ => unreachable!("not a data dir"),
    }
}

/// Mode, owner and group as arguments. A mode of zero means the default.
pub(super) fn access_words(access: &Access, default_mode: &str) -> Result<[String; 3], BadValue> {
    let check_owner = |who: &Option<String>| match who {
        Some(who) => check_name("owner", who).map(str::to_owned),
        None => Ok(String::new()),
    };
    let mode = if access.mode == 0 {
        default_mode.to_owned()
    } else {
        format!("{:o}", access.mode & 0o7777)
    };
    Ok([
        mode,
        check_owner(&access.owner)?,
        check_owner(&access.group)?,
    ])
}

fn compile_service(action: &Action) -> Result<String, BadValue> {
    // INVARIANT: `compile` calls this with this action only.
    let Action::Service {
        ref unit,
        manager,
        ref process,
        state,
        enabled,
        wait_s,
    } = *action
    else {
        unreachable!("not a service")
    };
    let unit = check_name("unit", unit)?;
    let state = match state {
        ServiceState::Running => "running",
        ServiceState::Stopped => "stopped",
        ServiceState::Restarted => "restarted",
        ServiceState::Reloaded => "reloaded",
    };
    match manager {
        ServiceManager::Systemd => {
            let wait = wait_s.to_string();
            let enabled = enabled.map_or("", |e| if e { "yes" } else { "no" });
            Ok(format!(
                "service_systemd {}",
                words([&unit_name(unit), state, enabled, wait.as_str()])?
            ))
        }
        ServiceManager::Process => {
            let Some(ProcessSpec {
                binary,
                config,
                run_dir,
            }) = process
            else {
                return Err(BadValue::NoProcess(unit.to_owned()));
            };
            let wait = wait_s.max(1).to_string();
            let (binary, config, run_dir) = (
                normalize_path(binary)?,
                normalize_path(config)?,
                normalize_path(run_dir)?,
            );
            Ok(format!(
                "service_process {}",
                words([unit, state, &wait, &binary, &config, &run_dir])?
            ))
        }
    }
}

fn compile_join(join: Option<&PodJoin>) -> Result<String, BadValue> {
    let Some(PodJoin {
        data_dir,
        flags,
        method,
    }) = join
    else {
        return Ok(":".to_owned());
    };
    let until = if *method == JoinMethod::PromoteFirst {
        "promoted"
    } else {
        "joined"
    };
    let arguments = [normalize_path(data_dir)?, until.to_owned()].into_iter();
    call("join_from_pod", arguments.chain(flags.iter().cloned()))
}

fn compile_static_pod(action: &Action) -> Result<String, BadValue> {
    match action {
        Action::StaticPod {
            name: pod,
            manifest,
            aside,
            moved_by_hand,
            state,
            wait_s,
        } => {
            let function = match state {
                ServiceState::Stopped => "pod_stopped",
                ServiceState::Running | ServiceState::Reloaded => "pod_running",
                ServiceState::Restarted => "pod_restarted",
            };
            let (pod, wait) = (check_name("pod", pod)?.to_owned(), wait_s.to_string());
            let file = moved_by_hand.as_deref().map(normalize_path).transpose()?;
            call(
                function,
                [
                    pod,
                    normalize_path(manifest)?,
                    normalize_path(aside)?,
                    wait,
                    file.unwrap_or_default(),
                ],
            )
        }
        // INVARIANT: `compile` calls this with this one only.
        _ => unreachable!("not a static pod"),
    }
}

fn compile_restore(action: &Action) -> Result<String, BadValue> {
    let optional =
        |path: &Option<String>| path.as_deref().map_or(Ok(String::new()), normalize_path);
    match action {
        Action::TrialRestore {
            tool,
            snapshot,
            scratch,
            name,
            skip_hash_check,
            kept_for,
        } => {
            let paths = [
                tool_word(tool)?,
                normalize_path(snapshot)?,
                normalize_path(scratch)?,
            ];
            let flags = restore_flags(name, kept_for.clone(), *skip_hash_check);
            let function = if kept_for.is_some() {
                "keep_trial"
            } else {
                "trial_restore"
            };
            call(function, paths.into_iter().chain(flags))
        }
        Action::RemoveTrial { scratch } => call("undo_trial", [normalize_path(scratch)?]),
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
            let arguments = [
                tool_word(tool)?,
                normalize_path(snapshot)?,
                normalize_path(data_dir)?,
                optional(wal_dir)?,
                match owner.as_str() {
                    "" => String::new(),
                    owner => check_name("owner", owner)?.to_owned(),
                },
                serde_json::to_string(origin).unwrap_or_default(),
                optional(trial)?,
            ];
            let flags = restore_flags(name, RestoredMember::of(action), *skip_hash_check);
            call("restore", arguments.into_iter().chain(flags))
        }
        // INVARIANT: `compile` calls this with these three only.
        _ => unreachable!("not a restore"),
    }
}

/// Without `member`, the flags are for data that is never started.
fn restore_flags(name: &str, member: Option<RestoredMember>, skip_hash_check: bool) -> Vec<String> {
    let member = member.unwrap_or_else(|| RestoredMember {
        initial_cluster: format!("{name}=http://127.0.0.1:2380"),
        token: "trial".to_owned(),
        peer_url: "http://127.0.0.1:2380".to_owned(),
        bump: None,
    });
    let mut flags = vec![
        format!("--name={name}"),
        format!("--initial-cluster={}", member.initial_cluster),
        format!("--initial-cluster-token={}", member.token),
        format!("--initial-advertise-peer-urls={}", member.peer_url),
    ];
    if let Some(bump) = member.bump {
        flags.push(format!("--bump-revision={bump}"));
        flags.push("--mark-compacted=true".to_owned());
    }
    flags.extend(skip_hash_check.then(|| "--skip-hash-check=true".to_owned()));
    flags
}

fn compile_script(
    script: &str,
    check: Option<&str>,
    env: &[(String, String)],
    creates: Option<&str>,
    read_only: bool,
    late: &LateValues,
) -> Result<String, BadValue> {
    let secrets = late.secrets.iter().map(|secret| &secret.variable);
    for key in env.iter().map(|(key, _)| key).chain(secrets) {
        let starts_like_a_name = key
            .chars()
            .next()
            .is_some_and(|c| c.is_ascii_alphabetic() || c == '_');
        if !starts_like_a_name || !key.chars().all(|c| c.is_ascii_alphanumeric() || c == '_') {
            return Err(BadValue::Name {
                what: "variable",
                value: crate::text::escape_line(key.as_bytes()),
            });
        }
    }
    let creates = creates.map(normalize_path).transpose()?.unwrap_or_default();
    let read_only = if read_only { "yes" } else { "" };
    let (mut exports, mut secrets) = (String::new(), String::new());
    for secret in &late.secrets {
        let carrier = secret_carrier(secret);
        exports += &format!("export {}=\"${{{carrier}?}}\"; ", secret.variable);
        secrets += &format!("${carrier}\n");
    }
    let runner = match (&late.gives, secrets.is_empty()) {
        (Some(_), _) if late.gives_secret => "withholding_script",
        (Some(_), _) => "giving_script",
        (None, false) => "secret_script",
        (None, true) => "plain_script",
    };
    let quoted = |program: &str| script_with(env, &format!("{exports}{program}"));
    Ok(format!(
        "SCRIPT={}\nCHECK={}\nSECRETS=\"{secrets}\"\nVALUE_LIMIT={OUTPUT_LIMIT}\nrun_script {}",
        quoted(script)?,
        check.map(quoted).transpose()?.unwrap_or_default(),
        words([creates.as_str(), read_only, runner])?
    ))
}

/// The environment variable in which a secret reaches a detached program, whose text is on disk.
fn secret_carrier(secret: &SecretVariable) -> String {
    format!("RUNBOOK_SECRET_{}", hex::encode(&secret.secret.parameter))
}

/// Sets the secrets of an action, for the shell that starts its program.
pub(super) fn export_secrets(action: &Action) -> Result<String, BadValue> {
    let mut exports = String::new();
    if let Action::Shell { late, .. } = action {
        for (secret, text) in late
            .secrets
            .iter()
            .filter_map(|s| Some((s, s.text.as_ref()?)))
        {
            exports += &format!(
                "export {}={}\n",
                secret_carrier(secret),
                words([text.expose()])?
            );
        }
    }
    Ok(exports)
}
