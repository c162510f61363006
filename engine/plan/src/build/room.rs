//! Follows the free space on each host through the plan. It predicts what `keep.sh` in
//! `engine/host` will do with the files that the run replaces or removes.
//!
//! The host decides how much space has to stay free. The planner's probe and each action both ask
//! `room.sh` there, so the plan and the run follow the same rule.

use runbook_dsl::catalogue::Verb;
use runbook_model::action::Action;
use runbook_model::facts::{FileKind, HostFacts, sha256};
use runbook_model::host::HostName;
use runbook_model::plan::{Change, PlannedAction};
use runbook_model::room::{LARGE_FILE, Room, Rooms};
use runbook_model::tree::TreeChange;
use runbook_model::units;

use super::PlanBuilder;

/// About the size of etcd, etcdctl and etcdutl together.
const ETCD_BINARIES: u64 = 64 << 20;

/// What an action does to one path. Sizes are in bytes.
struct FileChange<'a> {
    path: &'a str,
    old_size: u64,
    /// None if the path is removed.
    new_size: Option<u64>,
    has_undo: bool,
}

/// What happens to the old content of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum OldContent {
    Deleted,
    /// The undo copy is on the same file system, so no space is freed.
    Kept,
    MovedToOtherDisk,
    /// There is no room for an undo copy.
    SetAside,
}

impl PlanBuilder<'_> {
    /// Call it before the prediction gets the action.
    pub(super) fn predict_room(
        &mut self,
        host: &HostName,
        verb: Verb,
        planned: &mut PlannedAction,
    ) {
        let Some(Ok(facts)) = self.prediction.view.hosts.get_mut(host) else {
            return;
        };
        if !planned.may_change() {
            return;
        }
        let Some(change) = file_change(&planned.action, facts) else {
            return;
        };
        let Some(rooms) = &mut facts.rooms else {
            return;
        };
        let Some(room) = rooms.around(change.path).cloned() else {
            return;
        };
        let old = apply(&change, &room.mount, rooms);
        if old == OldContent::SetAside {
            self.pacing.forecast.without_undo_copies.insert(host.clone());
        }
        let is_worth_saying =
            matches!(verb, Verb::File | Verb::Directory) || old == OldContent::SetAside;
        if is_worth_saying
            && let Change::Changes { summary: text, .. } | Change::Unknown { why: text } =
                &mut planned.change
        {
            *text += &format!(", {}", describe(old, &rooms.for_undo_copies));
        }
        if let Some(size) = change.new_size
            && size >= LARGE_FILE
            && !room.fits(size)
        {
            self.warn(shortage(host, change.path, size, &room));
        }
    }
}

/// None if the action changes no content.
fn file_change<'a>(action: &'a Action, facts: &HostFacts) -> Option<FileChange<'a>> {
    let file = |path: &str| facts.files.get(path).filter(|file| file.kind == FileKind::File);
    let size_of = |path: &str| file(path).map_or(0, |file| file.size);
    let removal =
        |path, old_size, has_undo| Some(FileChange { path, old_size, new_size: None, has_undo });
    let write = |path, size, digest: Option<&String>| {
        let is_same =
            digest.is_some() && file(path).is_some_and(|old| old.sha256.as_ref() == digest);
        (!is_same).then(|| FileChange {
            path,
            old_size: size_of(path),
            new_size: Some(size),
            has_undo: true,
        })
    };
    match action {
        Action::RemoveFile { path, keeps_nothing } => removal(path, size_of(path), !keeps_nothing),
        Action::RemoveUpload { path } => removal(path, size_of(path), false),
        Action::Tree { path, change } => {
            let size = facts.trees.get(path).map_or(0, |tree| tree.bytes);
            match change {
                TreeChange::Remove => removal(path, size, true),
                TreeChange::RemoveWithoutUndo => removal(path, size, false),
                TreeChange::SetAccess(_) | TreeChange::PutBack => None,
            }
        }
        Action::Upload { dest, size, sha256, .. } => {
            write(dest, size.unwrap_or(0), sha256.as_ref())
        }
        Action::CopyBinary { dest, size, sha256, .. } => write(dest, *size, Some(sha256)),
        Action::CopyOver { source, dest, .. } | Action::CopyFile { path: source, copy: dest } => {
            let digest = file(source).and_then(|file| file.sha256.as_ref());
            write(dest, size_of(source), digest)
        }
        Action::WriteFile { path, content, .. } => {
            let text = content.text().unwrap_or_default();
            write(path, text.len() as u64, Some(&sha256(text.as_bytes())))
        }
        Action::Line { path, .. } => write(path, size_of(path), None),
        // The plan knows neither the size of the binaries nor their disk, so it uses the archive's disk.
        Action::InstallArchive { archive, .. } if !facts.tools.is_empty() => Some(FileChange {
            path: archive,
            old_size: ETCD_BINARIES,
            new_size: Some(0),
            has_undo: true,
        }),
        _ => None,
    }
}

/// `mount` is the file system of the changed path.
fn apply(change: &FileChange<'_>, mount: &str, rooms: &mut Rooms) -> OldContent {
    rooms.take(mount, change.new_size.unwrap_or(0));
    let undo = rooms.for_undo_copies.clone();
    let is_hard_link = change.new_size.is_none() && undo.mount == mount;
    let copy_size = if is_hard_link { 0 } else { change.old_size };
    if !change.has_undo {
        rooms.free(mount, change.old_size);
        OldContent::Deleted
    } else if change.old_size >= LARGE_FILE && !undo.fits(copy_size) {
        OldContent::SetAside
    } else if undo.mount == mount {
        OldContent::Kept
    } else {
        rooms.take(&undo.mount, change.old_size);
        rooms.free(mount, change.old_size);
        OldContent::MovedToOtherDisk
    }
}

fn describe(old: OldContent, undo: &Room) -> String {
    let mount = &undo.mount;
    match old {
        OldContent::Deleted => "frees its space at once".to_owned(),
        OldContent::Kept => "can be undone for 20 runs; its space is only freed then".to_owned(),
        OldContent::MovedToOtherDisk => {
            format!("frees its space at once; an undo copy stays on {mount} for 20 runs")
        }
        OldContent::SetAside => format!(
            "can be undone until the run succeeds, which frees its space ({mount} has no room for an undo copy)"
        ),
    }
}

fn shortage(host: &HostName, path: &str, size: u64, room: &Room) -> String {
    let mut text = format!(
        "{path} takes {}, and {host} has only {} free on {}",
        units::bytes(size),
        units::bytes(room.available),
        room.mount
    );
    if room.has_etcd {
        text += &format!(
            ": etcd's data is on that disk, so {} should stay free",
            units::bytes(room.reserved)
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::OldContent::{Deleted, Kept, MovedToOtherDisk, SetAside};
    use super::*;

    const MIB: u64 = 1 << 20;

    fn rooms(available_mib: u64) -> Rooms {
        let for_undo_copies = Room {
            mount: "/var".to_owned(),
            available: available_mib * MIB,
            reserved: 128 * MIB,
            has_etcd: true,
        };
        Rooms { for_undo_copies, ..Rooms::default() }
    }

    #[test]
    fn an_undo_copy_never_takes_the_reserve() {
        for (available_mib, mount, old_size, new_size, has_undo, expected) in [
            (228, "/srv", 100 * MIB, None, true, MovedToOtherDisk),
            (227, "/srv", 100 * MIB, None, true, SetAside),
            (10, "/srv", 4096, None, true, MovedToOtherDisk),
            (128, "/var", 100 * MIB, None, true, Kept),
            (127, "/var", 100 * MIB, None, true, SetAside),
            (228, "/var", 100 * MIB, Some(MIB), true, SetAside),
            (999, "/var", 100 * MIB, None, false, Deleted),
        ] {
            let change = FileChange { path: "", old_size, new_size, has_undo };
            assert_eq!(
                apply(&change, mount, &mut rooms(available_mib)),
                expected,
                "{available_mib} {mount}"
            );
        }
    }

    #[test]
    fn undo_copies_add_up() {
        let change = FileChange { path: "", old_size: 100 * MIB, new_size: None, has_undo: true };
        let mut rooms = rooms(300);
        assert_eq!(apply(&change, "/srv", &mut rooms), MovedToOtherDisk);
        assert_eq!(apply(&change, "/srv", &mut rooms), SetAside);
    }
}
