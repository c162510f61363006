//! Modes and owners: `file` with a mode, an owner or a group, and those of files that are written.

use runbook_model::action::{Access, AccessChange, Action};
use runbook_model::facts::{FileFacts, FileKind, HostFacts, ProbeRequest};
use runbook_model::plan::Change;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, file, refuse, unchanged};
use crate::error::{PlanResult, quoted};
use crate::value::Value;
use crate::{host_files, paths};

fn removes(call: &VerbCall<'_>) -> bool {
    call.arguments.contains_key("state")
}

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    if call.arguments.contains_key("keep") {
        // The file may be huge or secret, so it is neither read nor hashed.
        return Ok(ProbeRequest { room: true, ..path_needs(call)? });
    }
    if removes(call) {
        return file::path_needs(call);
    }
    path_needs(call)
}

/// The mode and owner of the call's path, and the names for [`wanted`].
pub(super) fn path_needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    let path = call.text("path")?;
    path.as_deref().map(paths::check_absolute).transpose()?;
    Ok(ProbeRequest {
        unread_files: path.into_iter().collect(),
        users: call.text("owner")?.into_iter().collect(),
        groups: call.text("group")?.into_iter().collect(),
        ..ProbeRequest::default()
    })
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    if removes(call) {
        return file::remove_file(context, &call.required_text("path")?);
    }
    let path = call.required_text("path")?;
    paths::check_absolute(&path)?;
    let wanted = wanted(context)?;
    let may_appear = context.may_file_appear();
    let place = format!("{} on `{}`", quoted(&path), call.host);
    let found = current(context.facts, &path);
    let before = match (found.kind, &found.target) {
        (FileKind::Absent, _) if may_appear => None,
        (FileKind::Absent, _) if path.contains(['*', '?']) => {
            return refuse(
                format!("{place} doesn't exist"),
                "`file` takes no patterns: write `for` around the line, with a list of names",
            );
        }
        (FileKind::Absent, _) => {
            return refuse(
                format!("{place} doesn't exist"),
                "`file` creates nothing: correct the path, or use `template`, `upload` or `directory`",
            );
        }
        (FileKind::Link, target) => {
            let target = quoted(target.as_deref().unwrap_or_default());
            return refuse(
                format!("{place} is a symbolic link"),
                format!("name the path that it leads to, {target}"),
            );
        }
        (FileKind::File | FileKind::Dir | FileKind::Other, _) => Some(found.access()),
    };
    let draft = draft(&path, &wanted, before.as_ref());
    let user = &context.facts.user;
    let is_own = found.owner == *user && wanted.owner.as_ref().is_none_or(|owner| owner == user);
    if user != "root" && !is_own && matches!(draft.change, Change::Changes { .. }) {
        return refuse(
            format!("only root can make this change to {place}, but the run works as `{user}`"),
            "pass `--become`, or set `ansible_become=true`",
        );
    }
    Ok(vec![draft].into())
}

/// The mode, owner and group that a call names.
pub(super) fn wanted(context: &VerbContext<'_>) -> PlanResult<AccessChange> {
    let call = &context.call;
    let has_mode = call.arguments.get("mode").is_some_and(|mode| *mode != Value::Unset);
    let wanted = AccessChange {
        mode: has_mode.then(|| call.mode(0)).transpose()?,
        owner: call.known_text("owner")?,
        group: call.known_text("group")?,
    };
    if !context.may_have_new_files() {
        check_names(context, &wanted)?;
    }
    Ok(wanted)
}

/// The mode and owner of a file that `template` or `upload` writes. What the call doesn't name stays
/// as it is, so that new content never opens a file to more users, or closes it to its service.
pub(super) fn of_written_file(
    context: &VerbContext<'_>,
    path: &str,
    is_private: bool,
) -> PlanResult<Access> {
    let call = &context.call;
    let found = context.facts.files.get(path);
    let Some(found) = found.filter(|found| found.kind == FileKind::File) else {
        return file::access(call, if is_private { 0o600 } else { 0o644 });
    };

    let user = &context.facts.user;
    match with_kept_owner(file::access(call, found.mode)?, found, user) {
        Some(access) => Ok(access),
        None => refuse(
            format!(
                "{} on `{}` belongs to `{}`, and only root can replace it and keep that owner",
                quoted(path),
                call.host,
                found.owner
            ),
            format!("pass `--become`, or write `owner {user}` to take the file over"),
        ),
    }
}

/// None if `user` can't give a new file the owner of the one that it replaces.
fn with_kept_owner(named: Access, found: &FileFacts, user: &str) -> Option<Access> {
    let kept = found.access();
    let has_new_owner = named.owner.is_some() && named.owner != kept.owner;
    let is_default = [user, &found.owner, &found.group] == ["root"; 3];
    if has_new_owner || is_default {
        return Some(named);
    }
    if user != "root" && kept.owner.as_ref().is_some_and(|owner| owner != user) {
        return None;
    }
    Some(Access { mode: named.mode, owner: kept.owner, group: named.group.or(kept.group) })
}

/// A directory that the run creates is only among the directories.
pub(super) fn current(facts: &HostFacts, path: &str) -> FileFacts {
    let file = facts.files.get(path).cloned().unwrap_or_default();
    match facts.dirs.get(path).filter(|dir| dir.exists && file.kind != FileKind::Link) {
        Some(dir) => FileFacts {
            kind: FileKind::Dir,
            mode: dir.mode,
            owner: dir.owner.clone(),
            group: dir.group.clone(),
            ..file
        },
        None => file,
    }
}

fn check_names(context: &VerbContext<'_>, wanted: &AccessChange) -> PlanResult<()> {
    let host = context.call.host;
    let facts = context.facts;
    let is_user = |name: &str, facts: &HostFacts| facts.users.get(name) == Some(&true);
    // `user` also creates a group.
    let is_new = |name: &str| {
        is_user(name, facts)
            && !context.observed.facts(host).is_some_and(|before| is_user(name, before))
    };
    let is_always_known = |name: &str| name == "root" || name.parse::<u32>().is_ok();
    let owner = wanted.owner.iter().map(|name| ("user", name, is_user(name, facts)));
    let group = wanted
        .group
        .iter()
        .map(|name| ("group", name, facts.groups.contains(name) || is_new(name)));
    match owner.chain(group).find(|(_, name, exists)| !exists && !is_always_known(name)) {
        Some((kind, name, _)) => refuse(
            format!("`{host}` has no {kind} {}", quoted(name)),
            match name.split_once(':') {
                Some((owner, group)) => format!("write `owner {owner} group {group}`"),
                None => format!("correct the name, or write `user {name}` above this line"),
            },
        ),
        None => Ok(()),
    }
}

/// `before` is None if the path doesn't exist yet.
fn draft(path: &str, wanted: &AccessChange, before: Option<&Access>) -> ActionDraft {
    let action = |change: &AccessChange, result| Action::SetAccess {
        path: path.to_owned(),
        change: change.clone(),
        result,
    };
    let result = before.map(|before| wanted.applied_to(before));
    let (change, undo) = match before.zip(result.as_ref()) {
        None => (Change::Unknown { why: "an earlier line may create it".to_owned() }, None),
        Some((before, result)) if before == result => (unchanged("as it should be"), None),
        Some((before, result)) => {
            let [owner, group] =
                [&before.owner, &before.group].map(|name| name.as_deref().unwrap_or_default());
            let back = AccessChange {
                mode: wanted.mode.and(Some(before.mode)),
                owner: wanted.owner.as_ref().and(before.owner.clone()),
                group: wanted.group.as_ref().and(before.group.clone()),
            };
            let parts = host_files::access_change(before.mode, owner, group, result);
            (changes(parts.join(", ")), Some(action(&back, Some(before.clone()))))
        }
    };
    ActionDraft {
        summary: format!("give {path} {}", describe(wanted)),
        action: action(wanted, result),
        change,
        undo: undo.into_iter().collect(),
    }
}

pub(super) fn describe(wanted: &AccessChange) -> String {
    let parts = [
        wanted.mode.map(|mode| format!("mode {mode:04o}")),
        wanted.owner.as_ref().map(|owner| format!("owner {owner}")),
        wanted.group.as_ref().map(|group| format!("group {group}")),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_and_undoes_only_what_is_named() {
        let before = Access { mode: 0o644, owner: Some("root".into()), group: Some("adm".into()) };
        let owner =
            |name: &str| AccessChange { owner: Some(name.into()), ..AccessChange::default() };
        let planned = draft("/k", &owner("etcd"), Some(&before));
        assert_eq!(planned.change, changes("owner root -> etcd"));
        let undo = Action::SetAccess {
            path: "/k".into(),
            change: owner("root"),
            result: Some(before.clone()),
        };
        assert_eq!(planned.undo, [undo]);
        let same = draft("/k", &owner("root"), Some(&before));
        assert!(matches!(same.change, Change::None { .. }) && same.undo.is_empty());
    }

    #[test]
    fn a_replaced_file_keeps_its_owner_and_group() {
        let found = FileFacts {
            mode: 0o640,
            owner: "app".to_owned(),
            group: "adm".to_owned(),
            ..FileFacts::default()
        };
        let access = |owner: Option<&str>, group: Option<&str>| Access {
            mode: 0o640,
            owner: owner.map(str::to_owned),
            group: group.map(str::to_owned),
        };
        let written = |named, user| with_kept_owner(named, &found, user);

        assert_eq!(written(access(None, None), "root"), Some(found.access()));
        assert_eq!(written(access(None, None), "app"), Some(found.access()));
        assert_eq!(written(access(None, None), "ops"), None);
        let other_group = access(Some("app"), Some("web"));
        assert_eq!(written(access(None, Some("web")), "root"), Some(other_group));
        let taken_over = access(Some("ops"), None);
        assert_eq!(written(taken_over.clone(), "ops"), Some(taken_over));
    }
}
