//! What a run changed.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::host::HostName;

use crate::campaign::{changed_paths, changed_services};
use crate::cluster::MemberKey;
use crate::model::{DataDir, HostImage, Model};

/// The differences between two states of the hosts and the control host: files, directories,
/// users, services, data. Locks don't count, nor do backup copies of data directories, since a rollback
/// keeps the data that it replaces.
///
/// On `disturbed` hosts, services are ignored: the run doesn't decide whether they run.
pub fn differences(before: &Model, after: &Model, disturbed: &BTreeSet<HostName>) -> Vec<String> {
    let ignore_none = |_: &str| false;
    let mut differences = Vec::new();
    let new_users = |name: &HostName| after.hosts[name].users.difference(&before.hosts[name].users);
    let images_before = before.image();
    let images_after = after.image();
    for (name, before) in &images_before {
        let Some(after) = images_after.get(name) else {
            continue;
        };
        let mut found = changed_paths(&before.files, &after.files, &ignore_none);
        found.extend(changed_paths(&before.dirs, &after.dirs, &ignore_none));
        found.extend(changed_paths(&before.system, &after.system, &ignore_none));
        if !disturbed.contains(name) {
            found.extend(changed_services(before, after, false, &ignore_none));
        }
        found.extend(changed_data(before, after));
        found.extend(new_users(name).map(|user| format!("there is a new user {user}")));
        differences.extend(found.into_iter().map(|what| format!("{name}: {what}")));
    }
    let control = changed_paths(&before.control, &after.control, &ignore_none);
    differences.extend(control.into_iter().map(|what| format!("the control node: {what}")));
    differences
}

/// A member and its keys.
type MemberContent<'a> = (MemberKey, &'a BTreeMap<String, String>);

fn member_content(dir: Option<&DataDir>) -> Option<MemberContent<'_>> {
    let member = dir?.member.as_ref()?;
    Some((member.key(), &member.store.keys))
}

fn changed_data(before: &HostImage, after: &HostImage) -> Vec<String> {
    // The backup copy of a data directory has the same path with a suffix.
    let is_backup = |path: &str| {
        let mut dirs = before.data.keys();
        dirs.any(|dir| {
            path.strip_prefix(dir.as_str()).is_some_and(|suffix| suffix.starts_with('.'))
        })
    };
    let paths: BTreeSet<_> = before.data.keys().chain(after.data.keys()).collect();
    let paths = paths.into_iter().filter(|path| !is_backup(path));
    paths
        .filter_map(|path| {
            let old = member_content(before.data.get(path));
            let new = member_content(after.data.get(path));
            match (old, new) {
                (old, new) if old == new => None,
                (None, _) => Some(format!("there is data in {path}")),
                (_, None) => Some(format!("the data in {path} is gone")),
                _ => Some(format!("the data in {path} has changed")),
            }
        })
        .collect()
}
