//! `directory`.

use runbook_model::action::Action;
use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::plan::Change;
use runbook_model::system_dirs;
use runbook_model::tree::{TreeChange, is_within, paths_within};
use runbook_model::view::{Needs, View};

use super::{ActionDraft, VerbCall, VerbContext, Work, access, changes, file, refuse, unchanged};
use crate::error::{PlanResult, quoted};
use crate::{host_files, paths};

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let dirs: Vec<_> = call.text("path")?.into_iter().collect();
    if !call.arguments.contains_key("state") {
        return Ok(ProbeRequest { dirs, ..ProbeRequest::default() });
    }
    dirs.iter().try_for_each(|path| check_tree_path(path))?;
    Ok(ProbeRequest { trees: dirs.clone(), room: true, dirs, ..access::path_needs(call)? })
}

/// The modes and owners of the files that a running etcd reads, which may be within a tree.
pub(crate) fn needs_after(view: &View) -> Needs {
    let mut needs = Needs::default();
    for (host, facts) in &view.hosts {
        let processes = facts.iter().flat_map(|facts| &facts.etcd_processes);
        let files = processes.flat_map(|etcd| etcd.settings.files());
        let unread_files: Vec<_> =
            files.filter(|path| path.starts_with('/')).map(str::to_owned).collect();
        if !unread_files.is_empty() {
            needs
                .hosts
                .insert(host.clone(), ProbeRequest { unread_files, ..ProbeRequest::default() });
        }
    }
    needs
}

fn check_tree_path(path: &str) -> PlanResult<()> {
    paths::check_absolute(path)?;
    if system_dirs::ESSENTIAL.contains(&path) {
        return refuse(format!("{} belongs to the system", quoted(path)), "name a directory in it");
    }
    Ok(())
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let path = context.call.required_text("path")?;
    paths::check_absolute(&path)?;
    let Some(state) = context.call.text("state")? else {
        let access = file::access(&context.call, 0o755)?;
        return Ok(vec![host_files::create_directory(context.facts, &path, access)].into());
    };
    check_tree_path(&path)?;
    let place = format!("{} on `{}`", quoted(&path), context.call.host);
    match access::current(context.facts, &path).kind {
        FileKind::File | FileKind::Other => {
            refuse(format!("{place} isn't a directory"), "use `file`")
        }
        FileKind::Link => refuse(
            format!("{place} is a symbolic link"),
            "name the directory that it leads to; `file PATH absent` removes the link itself",
        ),
        kind if state == "absent" => remove(context, &path, &place, kind == FileKind::Dir),
        FileKind::Dir | FileKind::Absent => set_access(context, &path),
    }
}

fn remove(context: &VerbContext<'_>, path: &str, place: &str, exists: bool) -> PlanResult<Work> {
    let data_dir = context.facts.data_dirs.get(path);
    let is_moved_away = data_dir.is_some_and(|dir| !dir.exists);
    let exists = exists && !is_moved_away;
    let tree = if is_moved_away { None } else { context.facts.trees.get(path) };
    let is_in_use =
        file::data_dirs(context).iter().any(|dir| is_within(dir, path) || is_within(path, dir));
    let has_data = tree.map_or(exists && is_in_use, |tree| tree.has_etcd_data);
    if has_data || gets_etcd_data(context, path) {
        return refuse(
            format!("{place} has etcd's data"),
            "only `archive data-dir` discards a member's data, after it has checked what would be lost; delete an old copy by hand",
        );
    }
    if tree.is_some_and(|tree| tree.has_mount) {
        return refuse(
            format!("a file system is mounted at or within {place}"),
            "unmount it first",
        );
    }
    let change = match tree.filter(|_| is_as_observed(context, path)) {
        _ if !exists && context.may_have_new_files() => unknown(),
        _ if !exists => unchanged("it doesn't exist"),
        Some(tree) => {
            let files = tree.entries.iter().filter(|alike| !alike.is_dir);
            changes(match files.map(|alike| alike.count).sum() {
                1_u64 => "1 file -> absent".to_owned(),
                count => format!("{count} files -> absent"),
            })
        }
        None => changes("present -> absent"),
    };
    let summary = format!("remove directory {path} with everything in it");
    let removal = if context.call.arguments.contains_key("keep") {
        ActionDraft {
            undo: Vec::new(),
            ..draft(path, TreeChange::RemoveWithoutUndo, summary, change)
        }
    } else {
        draft(path, TreeChange::Remove, summary, change)
    };
    Ok(file::with_reload(path, removal).into())
}

/// Whether earlier lines put a member's data into the tree: they archive, move, restore or create it.
fn gets_etcd_data(context: &VerbContext<'_>, top: &str) -> bool {
    let observed = context.observed.facts(context.call.host);
    context.facts.data_dirs.iter().any(|(path, data)| {
        let before = observed.and_then(|facts| facts.data_dirs.get(path));
        let is_old = |aside: &String| before.is_some_and(|before| before.aside.contains(aside));
        let archived = data.aside.iter().filter(|aside| !is_old(aside));
        let mut dirs = archived.chain(data.has_member.then_some(path));
        dirs.any(|dir| is_within(dir, top))
    })
}

fn set_access(context: &VerbContext<'_>, path: &str) -> PlanResult<Work> {
    let wanted = access::wanted(context)?;
    let own = wanted.for_directories().applied_to(&host_files::root_access(0o755));
    let mut actions: Vec<_> =
        host_files::create_missing_directory(context.facts, path, own).into_iter().collect();
    let tree = context.facts.trees.get(path).filter(|_| is_as_observed(context, path));
    let change = tree.map_or_else(unknown, |tree| {
        let others = tree.entries.iter().filter(|alike| alike.differ_from(&wanted));
        let all: u64 = tree.entries.iter().map(|alike| alike.count).sum();
        match others.map(|alike| alike.count).sum() {
            0_u64 => unchanged("as it should be"),
            count => changes(format!("{count} of {all} files and directories")),
        }
    });
    let summary = format!("give {path} and everything in it {}", access::describe(&wanted));
    actions.push(draft(path, TreeChange::SetAccess(wanted), summary, change));
    Ok(actions.into())
}

/// Whether no earlier line changes anything in the tree.
fn is_as_observed(context: &VerbContext<'_>, top: &str) -> bool {
    let now = context.facts;
    let before = context.observed.facts(context.call.host);
    let known = [paths_within(&now.files, top), paths_within(&now.dirs, top)];
    let mut known = known.iter().flatten();
    !context.may_have_new_files()
        && before.is_some_and(|before| {
            known.all(|path| {
                now.files.get(path) == before.files.get(path)
                    && now.dirs.get(path) == before.dirs.get(path)
            })
        })
}

fn unknown() -> Change {
    Change::Unknown { why: "its content is only known during the run".to_owned() }
}

fn draft(path: &str, what: TreeChange, summary: String, change: Change) -> ActionDraft {
    let action = |change| Action::Tree { path: path.to_owned(), change };
    ActionDraft { action: action(what), undo: vec![action(TreeChange::PutBack)], summary, change }
}
