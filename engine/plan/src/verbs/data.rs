//! `trial-restore`, `measure-disk`, `archive data-dir`, `restore data-dir`.

use std::path::{Path, PathBuf};

use runbook_model::action::Action;
use runbook_model::action::aside_within;
use runbook_model::facts::{DataDirOrigin, HostFacts, ProbeRequest, V2Query};
use runbook_model::guard::{Guard, Harm};
use runbook_model::host::MemberSpec;
use runbook_model::installation::missing::setup_task;
use runbook_model::plan::Change;
use runbook_model::sight::{Sight, has_data};
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::units;
use runbook_model::view::SnapshotFacts;
use runbook_snapshot::ids;

use super::bump::{DEFAULT_BUMP, Revisions};
use super::member::configure::new_cluster_token;
use super::{ActionDraft, VerbCall, VerbContext, Work, changes, refuse, unchanged};
use crate::error::{PlanErrorKind, PlanResult};
use crate::eval::to_hosts;
use crate::{member, paths};

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let spec = call.member()?;
    check_dirs(spec)?;
    Ok(ProbeRequest {
        data_dirs: spec.data_dirs(),
        dirs: vec![spec.data_dir.clone()],
        disks: vec![spec.data_dir.clone()],
        tools: true,
        bin_dirs: spec.bin_dir.iter().cloned().collect(),
        ..ProbeRequest::default()
    })
}

/// A restore also loses the v2 store, so the plan has to know of it.
pub(super) fn restore_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest { v2_store: Some(V2Query::of(call.member()?)), ..needs(call)? })
}

fn check_dirs(spec: &MemberSpec) -> PlanResult<()> {
    let mut dirs = spec.data_dirs().into_iter();
    dirs.try_for_each(|dir| paths::check_data_dir(&dir))
}

/// Without a tool, nothing can be planned. The guard tells the operator what to install.
fn missing_tool(spec: &MemberSpec, facts: &HostFacts) -> PlanResult<Work> {
    // The guard would be content with a script.
    if let Some(why) = facts.why_restore_tool_is_unknown(&spec.host) {
        return Err(PlanErrorKind::UnknownTool { why }.into());
    }
    Ok(Work {
        requires: vec![Guard::ToolsPresent {
            members: vec![spec.host.clone()],
            tools: vec!["etcdutl".to_owned()],
        }],
        ..Work::default()
    })
}

/// The snapshot on this machine that a file on the host is a copy of.
fn source_snapshot<'a>(
    context: &VerbContext<'a>,
    path: &str,
) -> Option<(&'a String, &'a SnapshotFacts)> {
    let digest = context.facts.files.get(path)?.sha256.as_ref()?;
    let mut snapshots = context.view.snapshots.iter();
    snapshots.find(|(_, found)| found.sha256 == *digest)
}

pub(super) fn trial(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    paths::check_data_dir(&spec.data_dir)?;
    let snapshot = context.call.required_text("path")?;
    paths::check_absolute(&snapshot)?;
    let Some(tool) = context.facts.restore_tool() else {
        return missing_tool(spec, context.facts);
    };
    let skip_hash_check =
        source_snapshot(context, &snapshot).is_some_and(|(_, found)| !found.has_hash);
    Ok(vec![ActionDraft {
        summary: format!("restore {snapshot} into a scratch directory with {}", tool.path),
        action: Action::TrialRestore {
            tool: tool.path.clone(),
            snapshot,
            scratch: format!("{}.trial-{}", spec.data_dir, context.call.run.id),
            name: spec.name.clone(),
            skip_hash_check,
            kept_for: None,
        },
        change: Change::Reads,
        undo: Vec::new(),
    }]
    .into())
}

pub(super) fn measure(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    let dir = spec.log_dir();
    paths::check_absolute(dir)?;
    Ok(vec![ActionDraft {
        summary: format!("time small writes on the file system of {dir}"),
        action: Action::MeasureDisk { data_dir: dir.to_owned() },
        change: Change::Reads,
        undo: Vec::new(),
    }]
    .into())
}

pub(super) fn archive(context: &VerbContext<'_>) -> PlanResult<Work> {
    let spec = context.call.member()?;
    check_dirs(spec)?;
    check_movable(context, spec)?;
    let dirs = spec.data_dirs().into_iter();
    let drafts: Vec<_> = dirs.map(|dir| archive_dir(context, &dir)).collect();
    Ok(drafts.into())
}

/// A rename takes the mounts below a directory along, and the next boot puts them back.
pub(super) fn check_movable(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    for dir in spec.data_dirs() {
        let found = context.facts.data_dirs.get(&dir).into_iter();
        let mut mounts =
            found.flat_map(|found| &found.mounts_below).map(|below| Path::new(&dir).join(below));
        // In a shared directory, only etcd's own files move.
        let would_move = |mount: &PathBuf| {
            !context.facts.has_shared_data_dir(spec)
                || mount.starts_with(Path::new(&dir).join("member"))
                || Path::new(spec.log_dir()).starts_with(mount)
        };
        if let Some(mount) = mounts.find(would_move) {
            return refuse(
                format!(
                    "{dir} on `{}` can't be moved: {} is a mount point, and the next boot would put its old content back",
                    spec.host,
                    mount.display()
                ),
                format!(
                    "stop etcd there, mount that volume outside of {dir} (also in /etc/fstab or its mount unit), copy any of etcd's files from it to {} with `cp -a`, and start etcd again",
                    mount.display()
                ),
            );
        }
    }
    Ok(())
}

fn archive_dir(context: &VerbContext<'_>, dir: &str) -> ActionDraft {
    let backup_dir = format!("{dir}.{}", context.call.run.id);
    let change = match context.facts.data_dirs.get(dir) {
        None => Change::Unknown { why: "the data directory wasn't checked".to_owned() },
        Some(d) if d.is_unreadable && d.mount_point => {
            changes(format!("any data -> {}", aside_within(dir, &backup_dir)))
        }
        Some(d) if d.is_unreadable => changes(format!("any data -> {backup_dir}")),
        Some(d) if !d.exists => unchanged("there is no data directory"),
        Some(d) if d.empty => unchanged("the data directory is empty"),
        Some(d) if d.mount_point => {
            let kept = aside_within(dir, &backup_dir);
            changes(format!("{} -> {kept}", units::bytes(d.bytes)))
        }
        Some(d) => changes(format!("{} -> {backup_dir}", units::bytes(d.bytes))),
    };
    let undo = match &change {
        Change::Changes { .. } => vec![Action::ReinstateDataDir {
            data_dir: dir.to_owned(),
            aside: backup_dir.clone(),
            failed: failed_dir(context, dir),
        }],
        _ => Vec::new(),
    };
    ActionDraft {
        summary: format!("move {dir} away"),
        action: Action::ArchiveDataDir { data_dir: dir.to_owned(), aside: backup_dir },
        change,
        undo,
    }
}

/// Undoes the creation of a member's data.
pub(super) fn move_new_data(context: &VerbContext<'_>, spec: &MemberSpec) -> Vec<Action> {
    let move_away =
        |dir: String| Action::ArchiveDataDir { aside: failed_dir(context, &dir), data_dir: dir };
    spec.data_dirs().into_iter().map(move_away).collect()
}

/// Where a rollback moves a data directory that this run created.
fn failed_dir(context: &VerbContext<'_>, dir: &str) -> String {
    format!("{dir}.{}.failed", context.call.run.id)
}

pub(super) fn restore(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let spec = call.member()?;
    let snapshot = call.required_text("source")?;
    paths::check_absolute(&snapshot)?;
    check_member(context, spec)?;
    let Some(tool) = context.facts.restore_tool() else {
        return missing_tool(spec, context.facts);
    };
    let found = source_snapshot(context, &snapshot);
    let removal = |path| context.view.removed_leases.get(path);
    let from = found.and_then(|(path, _)| context.view.uploaded_snapshot(path, removal(path)));
    let from = from.as_ref();
    let requested_bump = Some(call.int("bump").unwrap_or(DEFAULT_BUMP)).filter(|bump| *bump > 0);
    // `without-bump` is the way around an upload whose bump fails.
    let upload_can_bump = context.uploads.contains(&snapshot) && !call.run.accepts_no_bump;
    let bump = requested_bump.filter(|_| tool.restore_bump || upload_can_bump);
    let revisions = Revisions::new(context.observed, &spec.host, from);
    let bump = bump.map(|bump| revisions.bump(bump));
    let run = call.run;
    let token = new_cluster_token(run.cluster, run.id);
    let initial_cluster = initial_cluster(context, spec)?;
    let cluster_id = ids::cluster_id(&token, &initial_cluster)
        .map_err(|e| PlanErrorKind::Expression { why: e.to_string() })?;
    // 0 if the run itself saves the snapshot: its revision isn't known yet.
    let revision = from.map_or(0, |s| s.revision_after_restore(bump));
    let origin = DataDirOrigin {
        run: run.id.to_owned(),
        snapshot_sha256: from.map(|s| s.sha256.clone()).unwrap_or_default(),
        token: token.clone(),
        cluster_id: format!("{cluster_id:x}"),
        revision,
        given_up: None,
    };
    let mut work = Work::from(vec![ActionDraft {
        summary: format!("restore {} with {}", spec.data_dir, tool.path),
        change: restore_change(context.facts, spec, revision, cluster_id),
        undo: move_new_data(context, spec),
        action: Action::RestoreDataDir {
            tool: tool.path.clone(),
            snapshot,
            data_dir: spec.data_dir.clone(),
            wal_dir: spec.wal_dir.clone(),
            name: spec.name.clone(),
            initial_cluster,
            token,
            peer_url: spec.peer_urls().join(","),
            bump,
            owner: new_owner(context, spec),
            skip_hash_check: from.is_some_and(|s| !s.has_hash),
            origin,
            trial: None,
            is_bumped_by_upload: bump.is_some() && !tool.restore_bump,
        },
    }]);
    if let Some((path, _)) = found.filter(|(_, found)| !found.has_hash) {
        let path = path.clone();
        work.requires.push(Guard::SnapshotHashed { path });
    }
    if let Some((path, _)) = found {
        let foreign = context.failing([Guard::SnapshotOwned {
            members: context.member_hosts(),
            path: path.clone(),
        }]);
        if !foreign.is_empty() && must_be_own(context, path) {
            work.requires.extend(foreign);
        }
    }
    if requested_bump.is_some() && bump.is_none() {
        let tool = format!("{} {}", tool.path, tool.version);
        let harm = Harm::NoBump { tool };
        work.requires.push(Guard::Harmless { harm });
    } else if bump.is_none() {
        work.notes.extend(revisions.fall());
    }
    Ok(work)
}

/// A file that the operator names may be of any cluster, if there is no data that it could displace.
/// A stopped clone only has the data of the cluster that the snapshot was taken of.
fn must_be_own(context: &VerbContext<'_>, path: &str) -> bool {
    let run = context.call.run;
    let view = context.observed;
    let source = view.snapshots.get(path).and_then(|found| found.source.as_ref());
    let is_clone = |host| {
        let wal = view.stored_data(host).and_then(|data| data.log.as_ref());
        wal.zip(source)
            .is_some_and(|(wal, source)| format!("{:x}", wal.cluster_id) == source.cluster_id)
    };
    let is_empty = || {
        view.cluster.serving().next().is_none()
            && (view.specs.keys()).all(|host| has_data(view, host) == Sight::No || is_clone(host))
            && run.files.latest_backup() == Ok(None)
    };
    // A saved plan names its backup as a file, and has to come out with the same overridden guard.
    run.accepts_other_cluster
        || (run.files).is_chosen_backup(SnapshotName::from(path).original())
        || !is_empty()
}

/// Whether the member can be restored as the operator has described it.
fn check_member(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    check_dirs(spec)?;
    check_set_up(context, spec)?;
    let version = crate::member::installed_version(spec, context.facts);
    super::typed_version::check(context, version.as_deref())?;
    super::member::loopback::check(context)
}

/// Refuses a host whose installation is incomplete, unless an earlier step has written a unit.
fn check_set_up(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    let has_unit = context.facts.files.get(&spec.unit_file()).is_some_and(|file| file.ours);
    match context.installation(spec).trace().filter(|_| !has_unit) {
        Some(trace) => refuse(
            format!("`{}` has {trace}, but no unit or static pod that starts etcd", spec.host),
            setup_task(context.observed, &spec.host).unwrap_or_default(),
        ),
        None => Ok(()),
    }
}

/// Who gets a member's new data. Empty: the owner of the data directory.
pub(super) fn new_owner(context: &VerbContext<'_>, spec: &MemberSpec) -> String {
    match super::runtime::keeps_owner(&context.installation(spec)) {
        true => String::new(),
        false => member::owner(spec, Some(context.facts)).to_owned(),
    }
}

fn initial_cluster(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<String> {
    let call = &context.call;
    let hosts = match (call.text("alone")?, call.arguments.get("among")) {
        (Some(_), _) => vec![spec.host.clone()],
        (None, Some(hosts)) => to_hosts(&context.scope, hosts.clone())?,
        (None, None) => context.member_hosts(),
    };
    if !hosts.contains(&spec.host) {
        return refuse(
            format!("`{}` wouldn't be a member of the cluster that it restores", spec.host),
            "name all hosts of the step after `among`",
        );
    }
    Ok(member::initial_cluster(call.run.members.iter().filter(|m| hosts.contains(&m.host))))
}

fn restore_change(facts: &HostFacts, spec: &MemberSpec, revision: i64, cluster_id: u64) -> Change {
    let found = |dir: &String| facts.data_dirs.get(dir);
    let is_full = |dir: &String| found(dir).is_some_and(|d| d.exists && !d.empty);
    if let Some(dir) = spec.data_dirs().into_iter().find(is_full) {
        let size = units::bytes(found(&dir).map_or(0, |d| d.bytes));
        return Change::Unknown {
            why: format!("{dir} contains {size}: a restore needs an empty directory"),
        };
    }
    match found(&spec.data_dir) {
        None => Change::Unknown { why: "the data directory wasn't checked".to_owned() },
        Some(_) if revision == 0 => changes(format!(
            "absent -> the snapshot's keys, cluster {cluster_id:x}, owner {}",
            member::owner(spec, Some(facts))
        )),
        Some(_) => changes(format!(
            "absent -> revision {revision}, cluster {cluster_id:x}, owner {}",
            member::owner(spec, Some(facts))
        )),
    }
}
