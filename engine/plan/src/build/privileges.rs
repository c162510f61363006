//! Finds the changes that are certain to fail because the run doesn't work as root.
//!
//! Not being root is no reason in itself: the user may own the paths, and polkit may let it change
//! units. So only what a host has reported counts.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::{Access, Action};
use runbook_model::facts::HostFacts;
use runbook_model::guard::Guard;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, PlanStep};
use runbook_model::precondition::{Precondition, preconditions};
use runbook_model::view::View;

use crate::paths;

/// The guard that refuses these steps, if they need root on a host where the run has another user.
pub(super) fn guard<'p>(steps: impl Iterator<Item = &'p PlanStep>, view: &View) -> Option<Guard> {
    let mut problems: Vec<(&HostName, String)> = Vec::new();
    let mut changes: BTreeMap<&HostName, Vec<&Action>> = BTreeMap::new();
    // A shell command may use sudo by itself, and so give the user what it lacks.
    let mut unpredictable = BTreeSet::new();

    for step in steps.filter(|step| step.skipped.is_none()) {
        for work in &step.work {
            let host = &work.host;
            let facts = view.facts(host).filter(|facts| is_unprivileged(facts));
            let earlier = changes.entry(host).or_default();
            for planned in work.actions.iter().filter(|planned| planned.may_change()) {
                let is_certain = matches!(planned.change, Change::Changes { .. })
                    && !step.role.may_fail
                    && !unpredictable.contains(host)
                    && !unpredictable.contains(&HostName::here());
                if is_certain
                    && problems.iter().all(|(known, _)| *known != host)
                    && let Some(facts) = facts
                    && let Some(problem) = denied(&planned.action, earlier, facts)
                {
                    problems.push((host, problem));
                }
                if matches!(planned.action, Action::Shell { .. }) {
                    unpredictable.insert(host.clone());
                }
                earlier.push(&planned.action);
            }
        }
    }

    let hosts = problems.iter().map(|(host, _)| (*host).clone()).collect();
    let (_, problem) = problems.into_iter().next()?;
    Some(Guard::RunsAsRoot { hosts, problem })
}

/// The control node has no facts, and a pod's user is the one that its data belongs to.
fn is_unprivileged(facts: &HostFacts) -> bool {
    !facts.user.is_empty() && facts.user != "root" && facts.pod.is_none()
}

/// What the user can't do of an action, after the `earlier` changes on its host.
fn denied(action: &Action, earlier: &[&Action], facts: &HostFacts) -> Option<String> {
    let mut needed = preconditions(action, earlier).into_iter();
    let unmet = needed.find_map(|precondition| unmet(&precondition, facts));
    unmet.or_else(|| match action {
        Action::InstallPackages { .. } | Action::Package { .. } => {
            Some("change packages".to_owned())
        }
        Action::Sysctl { name, .. } => Some(format!("set {name}")),
        Action::Directory { path, access } if !facts.dirs.get(path)?.exists => {
            given_away(path, access, facts)
        }
        Action::WriteFile { path, access, .. } | Action::Upload { dest: path, access, .. } => {
            given_away(path, access, facts)
        }
        _ => None,
    })
}

fn unmet(precondition: &Precondition, facts: &HostFacts) -> Option<String> {
    match precondition {
        Precondition::File { path, sha256 } => {
            let found = facts.files.get(path);
            let has_content = sha256.is_some() && found.is_some_and(|file| file.sha256 == *sha256);
            let is_closed = facts.unwritable.contains(paths::parent(path));
            (is_closed && !has_content).then(|| format!("write {path}"))
        }
        Precondition::Directory { path } => {
            let found = facts.dirs.get(path)?;
            let is_missing = !found.exists && !found.is_linked;
            (is_missing && facts.unwritable.contains(path)).then(|| format!("create {path}"))
        }
        Precondition::User { name } => Some(format!("create the user {name}")),
        Precondition::Systemd => facts.units_need_root.then(|| "change systemd's units".to_owned()),
        Precondition::Room { .. }
        | Precondition::Movable { .. }
        | Precondition::NoData { .. }
        | Precondition::Unit { .. }
        | Precondition::FirstCommand { .. }
        | Precondition::Kubelet
        | Precondition::Container(_)
        | Precondition::Port { .. }
        | Precondition::Trial(_) => None,
    }
}

/// A number may be the user's own.
fn given_away(path: &str, access: &Access, facts: &HostFacts) -> Option<String> {
    let owner = access.owner.as_ref()?;
    let is_other = !owner.is_empty() && *owner != facts.user && owner.parse::<u32>().is_err();
    is_other.then(|| format!("give {path} to `{owner}`"))
}

#[cfg(test)]
mod tests {
    use runbook_model::facts::DirFacts;

    use super::*;

    fn write(path: &str, owner: Option<&str>) -> Action {
        Action::WriteFile {
            path: path.to_owned(),
            content: "text".into(),
            access: Access { owner: owner.map(str::to_owned), ..Access::default() },
        }
    }

    #[test]
    fn only_what_the_host_has_reported_is_denied() {
        let mut facts = HostFacts {
            user: "ops".to_owned(),
            unwritable: ["/etc".to_owned(), "/srv/new".to_owned()].into(),
            dirs: [("/srv/new".to_owned(), DirFacts::default())].into(),
            ..HostFacts::default()
        };
        let directory =
            Action::Directory { path: "/srv/new".to_owned(), access: Access::default() };
        for (action, expected) in [
            (write("/etc/motd", None), Some("write /etc/motd")),
            (write("/etc/etcd/a", None), None),
            (write("/etc/etcd/a", Some("ops")), None),
            (write("/etc/etcd/a", Some("etcd")), Some("give /etc/etcd/a to `etcd`")),
            (directory, Some("create /srv/new")),
            (Action::DaemonReload, None),
        ] {
            assert_eq!(denied(&action, &[], &facts).as_deref(), expected);
        }

        facts.units_need_root = true;
        assert!(denied(&Action::DaemonReload, &[], &facts).is_some());
    }
}
