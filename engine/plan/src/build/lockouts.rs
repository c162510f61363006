//! Refuses an owner, a mode, a removal or new content after which a running member can't use a path
//! that it needs.

use std::collections::BTreeMap;

use runbook_model::action::{Action, Resource};
use runbook_model::guard::Guard;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::{HostWork, Place, PlanStep, PlannedAction};
use runbook_model::systemd::unit_name;
use runbook_model::tree::{is_within, paths_within};

use super::PlanBuilder;
use crate::error::{PlanResult, quoted, refuse};

/// The paths that the run has changed on a host.
#[derive(Default)]
pub(super) struct ChangedPaths {
    /// The paths that weren't checked yet, because the member is stopped. Each has its line.
    unchecked: BTreeMap<String, Place>,
    /// The member's unit file has changed, so the member may have another user by now.
    has_unit: bool,
}

impl PlanBuilder<'_> {
    /// etcd keeps its files open, so it would go on serving, and pass every check until its next start.
    pub(super) fn refuse_replacing_open_data(
        &self,
        host: &HostName,
        planned: &PlannedAction,
    ) -> PlanResult<()> {
        // The author's own command may have stopped the member. The host checks again before it writes.
        if self.has_own_program || !planned.may_change() {
            return Ok(());
        }
        let view = self.members_view();
        for resource in planned.action.resources() {
            let is_data = resource.changes_data_file()
                || resource.replaced_path().is_some_and(|path| self.is_link_to_data(host, path));
            if is_data
                && let Some(installation) = view.installation_on_host(host)
                && let Some(file) = installation.dependency_on(resource)
                && self.may_serve(host)
            {
                return refuse(
                    format!(
                        "etcd runs on `{host}`, and would lose its data in {}",
                        quoted(&file.name)
                    ),
                    "stop the member first; to put a snapshot in place, use `restore data-dir`",
                );
            }
        }
        Ok(())
    }

    /// Whether the member reaches its data through this symbolic link. Any other link to the same
    /// directory may be changed.
    fn is_link_to_data(&self, host: &HostName, path: &str) -> bool {
        let facts = self.prediction.view.facts(host);
        let file = facts.and_then(|facts| facts.files.get(path));
        if file.is_none_or(|file| file.target.is_none()) {
            return false;
        }
        let spec = self.members_view().specs.get(host);
        let mut dirs = spec.into_iter().flat_map(MemberSpec::data_dirs);
        dirs.any(|dir| is_within(&dir, path) || is_within(path, &format!("{dir}/member")))
    }

    /// Only the state after a whole step counts: a later line may correct an earlier one.
    pub(super) fn refuse_lockouts(&mut self, planned: &PlanStep) {
        let mut found: Vec<(Place, String, Vec<HostName>)> = Vec::new();
        for work in &planned.work {
            for (place, problem) in self.lockouts(work) {
                match found.iter_mut().find(|(known, ..)| *known == place) {
                    Some((.., members)) if members.contains(&work.host) => {}
                    Some((.., members)) => members.push(work.host.clone()),
                    None => found.push((place, problem, vec![work.host.clone()])),
                }
            }
        }
        for (place, problem, members) in found {
            let guard = self.implied_guard(Guard::FilesUsable { members, problem }, place);
            self.certain_refusals.push(guard);
        }
    }

    fn lockouts(&mut self, work: &HostWork) -> Vec<(Place, String)> {
        let host = &work.host;
        let Some(spec) = self.with_members.specs.get(host) else {
            return Vec::new();
        };
        let is_running = self.may_serve(host);
        let changed = self.pacing.changed_paths.entry(host.clone()).or_default();
        for planned in work.actions.iter().filter(|planned| planned.may_change()) {
            if let Action::Tree { path: top, .. } = &planned.action {
                let facts = self.observed.facts(host).into_iter();
                let within = facts.flat_map(|facts| paths_within(&facts.files, top));
                changed.unchecked.extend(within.map(|path| (path, planned.place)));
            }
            for resource in planned.action.resources() {
                if let Resource::File { path, .. } = resource {
                    changed.has_unit |= path.contains(&format!("/{}", unit_name(&spec.unit)));
                    changed.unchecked.insert(path.to_owned(), planned.place);
                } else if resource == Resource::Unknown {
                    changed.unchecked.clear();
                }
            }
        }
        if changed.has_unit || !is_running {
            return Vec::new();
        }
        let paths = std::mem::take(&mut changed.unchecked);
        let lockout = |path: &str| {
            let observed = self.with_members.installation_on_host(host)?;
            let facts = [observed.facts, self.prediction.view.facts(host)?];
            let installation = self.members_view().installation_on_host(host)?;
            installation.lockout(&observed.account()?, path, facts)
        };
        let problems = paths
            .into_iter()
            .filter_map(|(path, place)| Some((place, format!("on `{host}`, {}", lockout(&path)?))));
        problems.collect()
    }
}
