//! Plans for a host that a shell command may reinstall, as in "remove, reimage, add".
//!
//! The plan can't know what the command does, so the host's work has to suit both cases: the host is
//! as it was, or it's blank. Most actions do, because they check the host before they change it. What
//! is missing are the actions that verbs leave out when the host already has their result.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::Verb;
use runbook_model::action::{Access, Action};
use runbook_model::guard::listed_member;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, PlanStep};

use super::PlanBuilder;
use crate::verbs::{ActionDraft, Work, reload_after};
use crate::{host_files, paths};

#[derive(Default)]
pub(super) struct Reinstalls {
    /// The hosts that may be blank, each with the directories that the plan has created again.
    hosts: BTreeMap<HostName, BTreeSet<String>>,
}

impl Reinstalls {
    pub(super) fn may_be_blank(&self, host: &HostName) -> bool {
        self.hosts.contains_key(host)
    }
}

impl PlanBuilder<'_> {
    /// An author's shell command may reinstall any host whose member the run has removed, wherever it
    /// runs. That uncertainty ends when the host has a member again.
    pub(super) fn note_reinstalls(&mut self, planned: &PlanStep) {
        let view = &self.prediction.view;
        let hosts = &mut self.reinstalls.hosts;
        hosts.retain(|host, _| listed_member(host, view).is_none());

        let mut actions = planned.work.iter().flat_map(|work| &work.actions);
        let runs_program =
            actions.any(|one| one.may_change() && matches!(one.action, Action::Shell { .. }));
        let is_own_program =
            self.has_own_program || planned.changing_hosts().any(HostName::is_here);
        if !runs_program || !is_own_program || self.is_beside_work {
            return;
        }
        for host in view.specs.keys() {
            if listed_member(host, self.observed).is_some()
                && listed_member(host, view).is_none()
                && view.cluster.membership().is_some()
            {
                hosts.insert(host.clone(), BTreeSet::new());
                self.is_opaque = true;
                self.has_own_program = true;
            }
        }
    }

    /// A member only joins after the run has found its data directory empty. So the shell command has
    /// removed the old data, if no other step has.
    pub(super) fn forget_old_data(&mut self, host: &HostName, verb: Verb) {
        let view = &mut self.prediction.view;
        if verb == Verb::AddMember
            && self.reinstalls.may_be_blank(host)
            && let (Some(spec), Some(Ok(facts))) = (view.specs.get(host), view.hosts.get_mut(host))
        {
            for dir in spec.data_dirs() {
                let data = facts.data_dirs.entry(dir).or_default();
                data.empty = data.exists;
                data.has_member = false;
            }
        }
    }

    /// Completes the work of a verb, if its host may be blank.
    pub(super) fn suit_blank_host(&mut self, host: &HostName, verb: Verb, work: &mut Work) {
        if !self.reinstalls.may_be_blank(host) {
            return;
        }
        for mut draft in std::mem::take(&mut work.actions) {
            let written = match &draft.action {
                Action::WriteFile { path, .. }
                | Action::Upload { dest: path, .. }
                | Action::CopyOver { dest: path, .. } => Some(path.clone()),
                _ => None,
            };
            if let Some(path) = &written
                && draft.action.patch().is_some()
            {
                work.notes.push(format!(
                    "if a shell command reinstalls `{host}`, `{}` fails, because it edits {path} as it is now: in that case, add the host afterward, with `then run`",
                    verb.as_str()
                ));
            }
            let parent = written.as_deref().map(paths::parent);
            work.actions.extend(parent.and_then(|dir| self.create_again(host, dir)));

            let was_unchanged =
                matches!(draft.change, Change::None { .. }) && draft.action.is_on_host();
            if was_unchanged {
                draft.change = depends_on_reinstall();
            }
            work.actions.push(draft);
            if was_unchanged {
                work.actions.extend(written.as_deref().and_then(reload_after));
            }
        }
    }

    /// Creates a directory as the host has it now, so that nothing changes if it's still there.
    fn create_again(&mut self, host: &HostName, dir: &str) -> Option<ActionDraft> {
        let facts = self.prediction.view.facts(host)?;
        let is_first = self.reinstalls.hosts.get_mut(host)?.insert(dir.to_owned());
        let found = facts.dirs.get(dir)?;
        if !is_first || !found.exists || found.is_linked {
            return None;
        }
        let named = |name: &String| (!name.is_empty()).then(|| name.clone());
        let access =
            Access { mode: found.mode, owner: named(&found.owner), group: named(&found.group) };
        Some(ActionDraft {
            change: depends_on_reinstall(),
            ..host_files::create_directory(facts, dir, access)
        })
    }
}

fn depends_on_reinstall() -> Change {
    Change::Unknown { why: "a shell command may have reinstalled the host".to_owned() }
}
