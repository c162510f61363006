//! Plans files and directories on hosts: what changes, and how to undo it.

use runbook_model::action::{Access, Action, FileContent};
use runbook_model::facts::{FileFacts, FileKind, HostFacts, sha256};
use runbook_model::guard::ReplacedFile;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, Source};
use runbook_model::units;
use runbook_text::diff::LineDiff;

use crate::shown_files::FileDiff;
use crate::verbs::{ActionDraft, changes, unchanged};
use crate::{patches, shown_files};
/// Files up to this size, in bytes, are fetched for a diff.
pub(crate) const CONTENT_LIMIT: u64 = runbook_model::patch::SIZE_LIMIT;

/// A runbook file for a plan, with its digest.
pub fn source_file(name: &str, text: &str) -> Source {
    Source { name: name.to_owned(), sha256: sha256(text.as_bytes()), text: text.to_owned() }
}

/// A unified diff with the path in its header.
pub fn diff(path: &str, old: &str, new: &str) -> String {
    unified_diff((&format!("{path} (now)"), old), (&format!("{path} (then)"), new))
}

/// Each side is a name for the header, and a text.
pub fn unified_diff((old_name, old): (&str, &str), (new_name, new): (&str, &str)) -> String {
    let hunks = LineDiff::new(old, new).hunks();
    if hunks.is_empty() {
        return hunks;
    }
    format!("--- {old_name}\n+++ {new_name}\n{hunks}")
}

/// Writes a file, unless it already has this content.
pub(crate) fn write_file(
    facts: &HostFacts,
    path: &str,
    content: FileContent,
    access: Access,
) -> ActionDraft {
    let change = match facts.files.get(path) {
        None => Change::Unknown { why: "the file wasn't checked".to_owned() },
        Some(found) => write_change(found, path, &content, &access),
    };
    ActionDraft {
        summary: match &content {
            FileContent::Text(_) | FileContent::Secret(_) => format!("write {path}"),
            FileContent::Patched(patch) if patch.is_own => format!("write {path}"),
            FileContent::Edited { .. } | FileContent::Patched(_) => format!("edit {path}"),
            FileContent::Link { target } => format!("link {path} to {target}"),
        },
        undo: restore_previous(path),
        action: Action::WriteFile { path: path.to_owned(), content, access },
        change,
    }
}

/// Writes another tool's file with some settings changed. It keeps its owner and mode.
pub(crate) fn edit_file(facts: &HostFacts, path: &str, text: String) -> ActionDraft {
    let found = facts.files.get(path);
    let found = found.filter(|file| file.kind != FileKind::Absent);
    let access = found.map_or(root_access(0o644), FileFacts::access);
    let content = match found.and_then(|file| file.content.as_deref()) {
        Some(old) => patches::edit(old, text, false),
        None => FileContent::Edited { text },
    };
    write_file(facts, path, content, access)
}

fn known(name: &str) -> Option<String> {
    (!name.is_empty()).then(|| name.to_owned())
}

/// Undoes a write: the host keeps a copy of the previous file.
pub(crate) fn restore_previous(path: &str) -> Vec<Action> {
    vec![Action::PutBack { path: path.to_owned() }]
}

fn write_change(found: &FileFacts, path: &str, content: &FileContent, access: &Access) -> Change {
    match content {
        FileContent::Text(text) | FileContent::Edited { text } => {
            text_change(found, text, access, || shown_files::replacement_diff(path, found, text))
        }
        FileContent::Patched(_) => {
            let old = found.content.as_deref().unwrap_or_default();
            let new = content.text().unwrap_or_default();
            text_change(found, new, access, || FileDiff {
                stored: Some(shown_files::patch_diff(path, old, new, None)),
                unstored: None,
            })
        }
        FileContent::Secret(_) => secret_change(found, &content.facts(), access),
        FileContent::Link { target } => link_change(found, target),
    }
}

/// Says nothing about the old text or the new one, not even their sizes.
fn secret_change(found: &FileFacts, written: &FileFacts, access: &Access) -> Change {
    if found.kind == FileKind::Absent {
        return changes("absent -> secret content");
    }
    let mut parts = access_change(found.mode, &found.owner, &found.group, access);
    if found.sha256 != written.sha256 {
        parts.insert(0, "new secret content".to_owned());
    }
    if parts.is_empty() { unchanged("the same content") } else { changes(parts.join(", ")) }
}

fn link_change(found: &FileFacts, target: &str) -> Change {
    let before = match (&found.target, found.kind) {
        (Some(old), _) if old == target => {
            return Change::None { found: "the same target".to_owned() };
        }
        (Some(old), _) => old.clone(),
        (None, FileKind::Absent) => "absent".to_owned(),
        (None, _) => units::bytes(found.size),
    };
    changes(format!("{before} -> {target}"))
}

fn text_change(
    found: &FileFacts,
    content: &str,
    access: &Access,
    diff: impl FnOnce() -> FileDiff,
) -> Change {
    let size = units::bytes(content.len() as u64);
    if found.kind != FileKind::File {
        let before = match found.kind {
            FileKind::Absent => "absent",
            FileKind::Link => "a symbolic link",
            _ => "not a file",
        };
        return diff().into_change(format!("{before} -> {size}"));
    }
    let same = found.sha256.as_deref() == Some(sha256(content.as_bytes()).as_str());
    let mut parts: Vec<String> = access_change(found.mode, &found.owner, &found.group, access);
    if same && parts.is_empty() {
        return Change::None { found: "the same content".to_owned() };
    }
    if !same {
        parts.insert(0, format!("{} -> {size}", units::bytes(found.size)));
    }
    if same || found.content.is_none() {
        return changes(parts.join(", "));
    }
    diff().into_change(parts.join(", "))
}

/// Describes differences in mode, owner and group.
pub(crate) fn access_change(mode: u32, owner: &str, group: &str, access: &Access) -> Vec<String> {
    let mut parts = Vec::new();
    if mode != access.mode {
        parts.push(format!("mode {mode:04o} -> {:04o}", access.mode));
    }
    if let Some(wanted) = &access.owner
        && wanted != owner
    {
        parts.push(format!("owner {owner} -> {wanted}"));
    }
    match access.group.as_ref().filter(|wanted| *wanted != group) {
        // An earlier line wrote it, and only the host knows its owner's group.
        Some(wanted) if group.is_empty() => parts.push(format!("group {wanted}")),
        Some(wanted) => parts.push(format!("group {group} -> {wanted}")),
        None => {}
    }
    parts
}

/// Creates a directory, or changes its access.
pub(crate) fn create_directory(facts: &HostFacts, path: &str, access: Access) -> ActionDraft {
    let (change, undo) = match facts.dirs.get(path) {
        None => (Change::Unknown { why: "the directory wasn't checked".to_owned() }, Vec::new()),
        Some(found) if !found.exists => (
            changes(format!("absent -> directory, mode {:04o}", access.mode)),
            vec![Action::RemoveCreated { path: path.to_owned(), directory: true }],
        ),
        Some(found) => match access_change(found.mode, &found.owner, &found.group, &access) {
            parts if parts.is_empty() => {
                (Change::None { found: "it exists".to_owned() }, Vec::new())
            }
            parts => (
                changes(parts.join(", ")),
                vec![Action::Directory {
                    path: path.to_owned(),
                    access: Access {
                        mode: found.mode,
                        owner: Some(found.owner.clone()),
                        group: known(&found.group),
                    },
                }],
            ),
        },
    };
    ActionDraft {
        summary: format!("create directory {path}"),
        action: Action::Directory { path: path.to_owned(), access },
        change,
        undo,
    }
}

/// The file that `content` replaces, with the lines that would be lost; none if runbook wrote it.
/// Without `content`, as for an upload, no line is listed.
pub(crate) fn replaced_file(
    host: &HostName,
    path: &str,
    found: Option<&FileFacts>,
    content: Option<&str>,
) -> Option<ReplacedFile> {
    let found = found.filter(|f| !f.ours && matches!(f.kind, FileKind::File | FileKind::Link))?;
    Some(ReplacedFile {
        host: host.clone(),
        path: path.to_owned(),
        lost: content.map_or_else(Vec::new, |new| shown_files::lost_lines(found, new)),
    })
}

/// Whether a user has the access `wanted` (4: read, 1: enter). The members of groups are unknown,
/// so access for a group counts for every user.
pub(crate) fn has_access(user: &str, owner: &str, group: &str, mode: u32, wanted: u32) -> bool {
    let bits = match () {
        () if user == "root" => return true,
        () if user == owner => mode >> 6,
        () if group != "root" => (mode >> 3) | mode,
        () => mode,
    };
    bits & wanted != 0
}

/// Creates a directory if it doesn't exist. An existing one keeps its access.
pub(crate) fn create_missing_directory(
    facts: &HostFacts,
    path: &str,
    access: Access,
) -> Option<ActionDraft> {
    let exists = facts.dirs.get(path).is_some_and(|dir| dir.exists || dir.is_linked);
    (path != "/" && !exists).then(|| create_directory(facts, path, access))
}

/// Access for a file of root.
pub(crate) const fn root_access(mode: u32) -> Access {
    Access { mode, owner: None, group: None }
}

/// Access for a file of a user.
pub(crate) fn user_access(mode: u32, owner: &str) -> Access {
    Access { mode, owner: Some(owner.to_owned()), group: None }
}
