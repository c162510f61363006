//! `template`, `upload`, `link`, `file`, `remove-upload`.

use std::path::Path;

use runbook_model::action::{Access, Action, FileContent};
use runbook_model::backup_name::PendingBackup;
use runbook_model::facts::{FileFacts, FileKind, HostFacts, ProbeRequest};
use runbook_model::guard::Guard;
use runbook_model::plan::Change;
use runbook_model::room::LARGE_FILE;
use runbook_model::units;

use super::{
    ActionDraft, VerbCall, VerbContext, Work, access, changes, digest_only, refuse, runtime,
    unchanged, with_content,
};
use crate::error::{PlanErrorKind, PlanResult, quoted};
use crate::request::FileDigest;
use crate::{host_files, paths, shown_files, template};

/// Where systemd looks for units.
const UNIT_DIRS: &[&str] = &[
    "/etc/systemd/system/",
    "/run/systemd/system/",
    "/usr/lib/systemd/system/",
    "/lib/systemd/system/",
];

pub(super) fn access(call: &VerbCall<'_>, mode: u32) -> PlanResult<Access> {
    Ok(Access { mode: call.mode(mode)?, owner: call.text("owner")?, group: call.text("group")? })
}

pub(super) fn template_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let mut request = file_needs(call.text("dest")?)?;
    let text = template::find(call.run.checked, &call.required_text("template")?)?;
    let has_local_secret = call.locals.values().any(|value| value.secrets().next().is_some());
    if has_local_secret || template::uses_secret(call.run.checked, text) {
        for file in &mut request.files {
            file.content_limit = 0;
            request.secret_files.push(file.path.clone());
        }
    }
    Ok(request)
}

/// What [`write_file`] has to know.
pub(super) fn file_needs(dest: Option<String>) -> PlanResult<ProbeRequest> {
    let Some(dest) = dest else {
        return Ok(ProbeRequest::default());
    };
    paths::check_absolute(&dest)?;
    Ok(ProbeRequest {
        dirs: vec![paths::parent(&dest).to_owned()],
        files: vec![with_content(dest)],
        room: true,
        ..ProbeRequest::default()
    })
}

pub(super) fn template(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let name = call.required_text("template")?;
    let dest = call.required_text("dest")?;
    paths::check_absolute(&dest)?;
    if let Some(member) = call.member.filter(|_| is_unit(&dest)) {
        let is_members = name == template::UNIT_TEMPLATE && dest == member.unit_file();
        if let Some(work) = runtime::instead_of_unit(context, member, &dest, is_members) {
            return Ok(work);
        }
    }
    let content =
        template::file_content(&context.template_host(), context.call.run.checked, &name)?;
    // The values in a template come from many places, such as a host's output, so its text counts, too.
    let is_private = content.text().is_none_or(shown_files::has_private_key)
        || template::file(call.run.checked, &name)
            .is_some_and(|path| !call.run.files.is_public(path));
    let access = access::of_written_file(context, &dest, is_private)?;
    write_file(context, &dest, content, access)
}

/// The path whose file system must have space for files in `dir`. For the run's own directory,
/// which doesn't exist yet, that is its parent.
pub(super) fn disk_path(call: &VerbCall<'_>, dir: &str) -> String {
    let belongs_to_run = dir.contains(call.run.id);
    if belongs_to_run { paths::parent(dir) } else { dir }.to_owned()
}

/// The guard that a large file fits. It is checked before the first step, so it is left out if only an
/// earlier line frees the space.
pub(super) fn space_guard(context: &VerbContext<'_>, dest: &str, bytes: u64) -> Option<Guard> {
    let fits = |facts: &HostFacts| Some(facts.rooms.as_ref()?.around(dest)?.available >= bytes);
    let fits_now = context.observed.facts(context.call.host).and_then(fits);
    let is_freed_earlier = fits_now == Some(false) && fits(context.facts) == Some(true);
    (bytes >= LARGE_FILE && !is_freed_earlier).then(|| Guard::DiskFree {
        hosts: vec![context.call.host.clone()],
        bytes,
        path: Some(disk_path(&context.call, paths::parent(dest))),
    })
}

/// Keeps a file under another name before it's replaced.
pub(super) fn keep_copy(context: &VerbContext<'_>, path: &str) -> ActionDraft {
    let copy = format!("{path}.{}", context.call.run.id);
    ActionDraft {
        summary: format!("keep a copy of {path}"),
        change: changes(format!("absent -> {copy}")),
        undo: host_files::restore_previous(&copy),
        action: Action::CopyFile { path: path.to_owned(), copy },
    }
}

/// Whether the run may replace this file even if runbook didn't write it.
pub(super) fn may_replace(context: &VerbContext<'_>, path: &str) -> bool {
    let observed = context.observed.facts(context.call.host);
    context.call.run.replaces_files || observed.is_some_and(|facts| facts.is_unused_default(path))
}

/// Replacing a file that runbook didn't write requires [`may_replace`]. A copy is kept.
pub(super) fn replace_foreign_file(
    context: &VerbContext<'_>,
    dest: &str,
    found: Option<&FileFacts>,
    content: Option<&str>,
) -> Work {
    let Some(file) = host_files::replaced_file(context.call.host, dest, found, content) else {
        return Work::default();
    };
    let keep = || keep_copy(context, dest);
    Work {
        actions: may_replace(context, dest).then(keep).into_iter().collect(),
        requires: vec![Guard::ForeignFilesKept { files: vec![file] }],
        notes: Vec::new(),
        details: Vec::new(),
        ..Work::default()
    }
}

/// Writes a file, and creates its directory if necessary. If it is a unit, systemd reloads its
/// units.
pub(super) fn write_file(
    context: &VerbContext<'_>,
    dest: &str,
    content: FileContent,
    access: Access,
) -> PlanResult<Work> {
    if let Some(found) = context.facts.files.get(dest)
        && matches!(found.kind, FileKind::Dir | FileKind::Other)
    {
        return Err(PlanErrorKind::Expression {
            why: format!(
                "{} on `{}` isn't a regular file: it can't be written",
                quoted(dest),
                context.call.host
            ),
        }
        .into());
    }
    let written = content.facts();
    let loses_nothing = context.facts.files.get(dest).is_some_and(|found| {
        let is_same = found.kind == written.kind && found.sha256 == written.sha256;
        // The plan shows where a link leads now.
        is_same || (found.kind, written.kind) == (FileKind::Link, FileKind::Link)
    });
    let replaced = context.facts.files.get(dest).filter(|_| !loses_nothing);
    let mut work = replace_foreign_file(context, dest, replaced, written.content.as_deref());
    let file = host_files::write_file(context.facts, dest, content, access);
    work.actions.extend(put_in_place(context, dest, 0o755, file));
    Ok(work)
}

/// All that goes with a file's new content, wherever that comes from. `dir_mode` is for a missing
/// directory.
pub(super) fn put_in_place(
    context: &VerbContext<'_>,
    dest: &str,
    dir_mode: u32,
    file: ActionDraft,
) -> Vec<ActionDraft> {
    let access = host_files::root_access(dir_mode);
    let dir = host_files::create_missing_directory(context.facts, paths::parent(dest), access);
    dir.into_iter().chain(with_reload(dest, file)).collect()
}

/// The change of a file. If it is a unit, systemd then reads its units again, also after an undo.
pub(super) fn with_reload(path: &str, mut file: ActionDraft) -> Vec<ActionDraft> {
    if matches!(file.change, Change::None { .. }) {
        return vec![file];
    }
    let Some(reload) = reload_after(path) else {
        return vec![file];
    };
    if !file.undo.is_empty() {
        file.undo.push(Action::DaemonReload);
    }
    vec![file, reload]
}

/// None unless the file is a unit.
pub(crate) fn reload_after(path: &str) -> Option<ActionDraft> {
    is_unit(path).then(|| ActionDraft {
        action: Action::DaemonReload,
        summary: "reload systemd's unit files".to_owned(),
        change: changes(format!("{path} loaded")),
        undo: Vec::new(),
    })
}

fn is_unit(path: &str) -> bool {
    UNIT_DIRS.iter().any(|dir| path.starts_with(dir))
}

pub(super) fn upload_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let Some(dest) = call.text("dest")? else {
        return Ok(ProbeRequest::default());
    };
    paths::check_absolute(&dest)?;
    Ok(ProbeRequest {
        dirs: vec![paths::parent(&dest).to_owned()],
        disks: vec![disk_path(call, paths::parent(&dest))],
        room: true,
        files: vec![if text_for_diff(call).is_some() {
            with_content(dest)
        } else {
            digest_only(dest)
        }],
        ..ProbeRequest::default()
    })
}

/// The text that a call uploads. Even `--diff` doesn't show a file whose mode says that it is private.
fn text_for_diff(call: &VerbCall<'_>) -> Option<String> {
    let is_public = call.mode(0o644).ok()? & 0o004 != 0;
    let source = call.text("source").ok()?.filter(|_| is_public)?;
    let text = call.run.files.public_text(&source, host_files::CONTENT_LIMIT)?;
    shown_files::is_plain_text(&text).then_some(text)
}

/// A file on this machine that is sent to a host.
pub(super) struct PlannedUpload {
    pub(super) source: String,
    pub(super) dest: String,
    /// None if the content is unknown before the run.
    pub(super) digest: Option<FileDigest>,
    pub(super) access: Access,
    pub(super) secret: bool,
    /// Whether it may replace a file that runbook didn't write.
    pub(super) may_replace: bool,
}

pub(super) fn upload(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let source = call.required_text("source")?;
    let dest = call.required_text("dest")?;
    paths::check_absolute(&dest)?;
    if PendingBackup::parse(Path::new(&source)).is_some()
        && !super::snapshot::is_held(context, "source")
        && let Err(problem) = call.run.files.check_new_backup_is_readable()
    {
        return Err(PlanErrorKind::Backup {
            name: "backup_identity".to_owned(),
            why: format!(
                "the run has to read the backup that it saves and encrypts, but {}",
                problem.why
            ),
            help: problem.help,
        }
        .into());
    }
    let digest = source_digest(context, &source)?;
    // A file that only the run creates could hold anything.
    let is_private = digest.is_none()
        || context.view.snapshots.contains_key(&source)
        || !call.run.files.is_public(&source);
    let file = PlannedUpload {
        digest,
        access: access::of_written_file(context, &dest, is_private)?,
        secret: false,
        may_replace: false,
        source,
        dest,
    };
    Ok(upload_file(context, file))
}

/// The digest of a file on this machine, if it is known before the run.
fn source_digest(context: &VerbContext<'_>, path: &str) -> PlanResult<Option<FileDigest>> {
    if let Some(found) = context.view.snapshots.get(path) {
        // An unreadable snapshot has no digest: `snapshot-verified` reports why.
        return Ok((!found.sha256.is_empty())
            .then(|| FileDigest { size: found.size, sha256: found.sha256.clone() }));
    }
    if context.view.created_files.contains(path) {
        return Ok(None);
    }
    // If the file exists, it may only be what the program made in an earlier run.
    if context.named_here.iter().any(|named| may_lead_to(named, path)) {
        return Ok(None);
    }
    let digest = context.call.run.files.digest(path);
    let digest =
        digest.map_err(|detail| PlanErrorKind::LocalFile { path: path.to_owned(), detail })?;
    Ok(Some(digest))
}

/// Whether a word of a program names a file or its directory. The program may change its own
/// directory first.
fn may_lead_to(word: &str, file: &str) -> bool {
    let name = Path::new(word).file_name();
    name.is_some() && Path::new(file).ancestors().take(2).any(|path| path.file_name() == name)
}

/// Sends a file to the host, and creates its directory if necessary.
pub(super) fn upload_file(context: &VerbContext<'_>, file: PlannedUpload) -> Work {
    let found = context.facts.files.get(&file.dest);
    let mut change = digest_change(found, &file.source, file.digest.as_ref(), &file.access);
    if let Change::Changes { unstored_diff, .. } = &mut change
        && let Some(found) = found
        && let Some(text) = text_for_diff(&context.call)
    {
        *unstored_diff = shown_files::upload_diff(&file.dest, found, text);
    }
    let (sha256, size) = match file.digest {
        Some(digest) => (Some(digest.sha256), Some(digest.size)),
        None => (None, None),
    };
    // No one else needs access to the run's own directory.
    let dir = paths::parent(&file.dest);
    let dir_mode = if dir.contains(context.call.run.id) { 0o700 } else { 0o755 };
    let same = sha256.is_some() && found.is_some_and(|f| f.sha256 == sha256);
    let replaced = found.filter(|_| !same && !file.may_replace);
    let mut work = replace_foreign_file(context, &file.dest, replaced, None);
    // The upload directory may be on another file system than the data.
    if let Some(bytes) = size
        && !same
    {
        work.requires.extend(space_guard(context, &file.dest, bytes));
    }
    let upload = ActionDraft {
        summary: format!("upload {} to {}", file.source, file.dest),
        undo: host_files::restore_previous(&file.dest),
        change,
        action: Action::Upload {
            source: file.source.into(),
            dest: file.dest.clone(),
            sha256,
            size,
            access: file.access,
            secret: file.secret,
            without_leases_s: None,
            lease_evidence: None,
            defragment: false,
            bump: None,
        },
    };
    work.actions.extend(put_in_place(context, &file.dest, dir_mode, upload));
    work
}

/// The change of a file that gets the content of `source`.
pub(super) fn digest_change(
    found: Option<&FileFacts>,
    source: &str,
    digest: Option<&FileDigest>,
    access: &Access,
) -> Change {
    let Some(found) = found else {
        return Change::Unknown { why: "the file wasn't checked".to_owned() };
    };
    let Some(digest) = digest else {
        return match found.kind {
            FileKind::Absent => changes("absent -> present"),
            _ => Change::Unknown {
                why: format!("the content of `{source}` is only known during the run"),
            },
        };
    };
    let size = units::bytes(digest.size);
    match found.kind {
        FileKind::Absent => changes(format!("absent -> {size}")),
        _ if found.sha256.as_ref() == Some(&digest.sha256) => {
            let parts = host_files::access_change(found.mode, &found.owner, &found.group, access);
            if parts.is_empty() { unchanged("the same content") } else { changes(parts.join(", ")) }
        }
        _ => changes(format!("{} -> {size}", units::bytes(found.size))),
    }
}

pub(super) fn path_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    file_needs(call.text("path")?)
}

pub(super) fn link(context: &VerbContext<'_>) -> PlanResult<Work> {
    let path = context.call.required_text("path")?;
    let target = context.call.required_text("target")?;
    paths::check_absolute(&path)?;
    paths::check_absolute(&target)?;
    let content = FileContent::Link { target };
    write_file(context, &path, content, host_files::root_access(0o777))
}

/// Those of the host's member, and of every etcd that runs there.
pub(super) fn data_dirs(context: &VerbContext<'_>) -> Vec<String> {
    let running = context.facts.etcd_processes.iter().filter_map(|etcd| etcd.data_dir.clone());
    running.chain(context.call.member.iter().flat_map(|member| member.data_dirs())).collect()
}

/// The file that `line` or `file` works on, unless that would stop a member or damage its data.
pub(super) fn editable(context: &VerbContext<'_>, path: &str) -> PlanResult<FileFacts> {
    paths::check_absolute(path)?;
    let place = format!("{} on `{}`", quoted(path), context.call.host);
    if data_dirs(context).iter().any(|dir| Path::new(path).starts_with(dir)) {
        return refuse(
            format!("{place} is etcd's data"),
            "single files there can't be changed; `archive data-dir` moves the whole data directory of a stopped member away",
        );
    }
    let installation = context.call.member.map(|spec| context.installation(spec));
    if installation.as_ref().and_then(runtime::watched_file) == Some(path) {
        return refuse(
            format!("{place} is etcd's manifest: the kubelet would stop the member at once"),
            "use `configure member state existing` or `service etcd stopped`",
        );
    }
    let found = context.facts.files.get(path).cloned().unwrap_or_default();
    if matches!(found.kind, FileKind::Dir | FileKind::Other) {
        return refuse(
            format!("{place} isn't a regular file"),
            "name a single file; `directory PATH absent` removes a directory",
        );
    }
    Ok(found)
}

/// The change of a file that is missing now, but may not be once packages are installed.
pub(super) fn left_to_packages(context: &VerbContext<'_>, path: &str) -> Option<Change> {
    let before = context.observed.facts(context.call.host)?.files.get(path)?;
    let is_written = context.facts.files.get(path)?.ours;
    (before.kind == FileKind::Absent && !is_written && context.has_new_packages())
        .then(|| Change::Unknown { why: "a new package may bring the file".to_owned() })
}

pub(super) fn remove_file(context: &VerbContext<'_>, path: &str) -> PlanResult<Work> {
    let found = editable(context, path)?;
    let keeps_nothing = context.call.arguments.contains_key("keep");
    let change = if found.kind == FileKind::Absent {
        left_to_packages(context, path).unwrap_or_else(|| unchanged("it doesn't exist"))
    } else {
        let before = found.target.clone().unwrap_or_else(|| units::bytes(found.size));
        let summary = format!("{before} -> absent");
        if keeps_nothing {
            changes(summary)
        } else {
            shown_files::line_diff(path, &found, "", None, None).into_change(summary)
        }
    };
    let removal = ActionDraft {
        summary: format!("remove {path}"),
        action: Action::RemoveFile { path: path.to_owned(), keeps_nothing },
        change,
        undo: if keeps_nothing { Vec::new() } else { host_files::restore_previous(path) },
    };
    Ok(with_reload(path, removal).into())
}

pub(super) fn remove_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let Some(path) = call.text("path")? else {
        return Ok(ProbeRequest::default());
    };
    Ok(ProbeRequest {
        dirs: vec![paths::parent(&path).to_owned()],
        files: vec![digest_only(path)],
        ..ProbeRequest::default()
    })
}

pub(super) fn remove(context: &VerbContext<'_>) -> PlanResult<Work> {
    let path = context.call.required_text("path")?;
    Ok(remove_uploaded(context, &path)?.into())
}

/// Removes an uploaded file with its directory, which must belong to the run.
pub(super) fn remove_uploaded(
    context: &VerbContext<'_>,
    path: &str,
) -> PlanResult<Vec<ActionDraft>> {
    paths::check_absolute(path)?;
    let dir = paths::parent(path);
    let belongs_to_run =
        dir.rsplit('/').next().is_some_and(|last| last.contains(context.call.run.id));
    if !belongs_to_run {
        return Err(PlanErrorKind::UnsafePath {
            path: quoted(path),
            why: "isn't in a directory named after the run: only such files are removed",
        }
        .into());
    }
    let removed = |exists: bool| {
        if exists { changes("present -> absent") } else { unchanged("it doesn't exist") }
    };
    let file_exists = context.facts.files.get(path).is_some_and(|f| f.kind != FileKind::Absent);
    let dir_exists = context.facts.dirs.get(dir).is_some_and(|d| d.exists);
    Ok(vec![
        ActionDraft {
            summary: format!("remove {path}"),
            action: Action::RemoveUpload { path: path.to_owned() },
            change: removed(file_exists),
            undo: Vec::new(),
        },
        ActionDraft {
            summary: format!("remove directory {dir}"),
            action: Action::RemoveCreated { path: dir.to_owned(), directory: true },
            change: removed(dir_exists),
            undo: Vec::new(),
        },
    ])
}
