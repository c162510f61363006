//! What the rest of a run does with each path on this machine.

use std::collections::BTreeMap;

use runbook_model::action::{Action, FileState, LocalUse, Resource};
use runbook_model::host::HostName;
use runbook_model::key_restore::WrittenKeys;
use runbook_model::plan::{Plan, PlanItem, PlanStep};
use runbook_plan::snapshot_paths;

use super::RunFiles;

/// What a plan does with one of its paths.
#[derive(Clone, Debug, Default)]
pub(super) struct FileUse {
    /// The rest of the run, or its undo, reads it.
    pub is_needed: bool,
    /// The rest of the run creates it.
    pub is_saved_later: bool,
    pub is_snapshot: bool,
    pub is_uploaded: bool,
    pub sha256: Option<String>,
    /// Where the run has uploaded it.
    pub on_hosts: Vec<(HostName, String)>,
}

impl RunFiles<'_> {
    fn repeated_steps(&self) -> impl Iterator<Item = &PlanStep> {
        let plan = self.state.plan.iter().filter(|_| !self.is_undone);
        plan.flat_map(|plan| runbook_run::steps_to_repeat(plan, self.state))
    }

    /// Whether the run still has to do a host's part of a step.
    fn is_pending(&self, step: &PlanStep, host: &HostName) -> bool {
        if self.repeated_steps().any(|own| own.number == step.number) {
            return true;
        }
        let progress = self.state.steps.get(&step.number).map(|s| s.host(host));
        let is_passed =
            |item: &PlanItem| matches!(item, PlanItem::Step(s) if s.number == step.number);
        let mut passed = self.state.plan.iter().flat_map(|p| &p.items).take(self.state.cursor);
        !self.is_undone
            && step.skipped.is_none()
            && !passed.any(is_passed)
            && !progress.is_some_and(|progress| progress.is_done())
    }

    pub(super) fn pending_actions<'p>(&self, plan: &'p Plan) -> impl Iterator<Item = &'p Action> {
        let work = plan.steps().flat_map(|step| {
            let work = step.work.iter();
            work.filter(|work| self.is_pending(step, &work.host))
        });
        work.flat_map(|work| &work.actions).map(|a| &a.action)
    }

    pub(super) fn uses(&self, plan: &Plan) -> BTreeMap<String, FileUse> {
        let mut uses: BTreeMap<String, FileUse> = BTreeMap::new();
        for path in plan.guards().flat_map(|guard| snapshot_paths(guard, plan)) {
            uses.entry(path).or_default().is_snapshot = true;
        }
        let requires = plan.requires.iter().filter(|_| self.state.steps.is_empty());
        let mut guards: Vec<_> = requires.collect();
        guards.extend(
            self.repeated_steps().flat_map(|step| step.requires.iter().chain(&step.ensures)),
        );
        for item in plan.items.iter().skip(self.state.cursor) {
            match item {
                PlanItem::Step(step) if step.skipped.is_none() => {
                    guards.extend(step.requires.iter().chain(&step.ensures));
                }
                PlanItem::Ensure(guard) => guards.push(guard),
                _ => {}
            }
        }
        for path in guards.iter().flat_map(|guard| snapshot_paths(guard, plan)) {
            uses.entry(path).or_default().is_needed |= !self.is_undone;
        }
        for step in plan.all_steps() {
            self.add_uses_of_step(step, plan, &mut uses);
        }
        uses
    }

    fn add_uses_of_step(&self, step: &PlanStep, plan: &Plan, uses: &mut BTreeMap<String, FileUse>) {
        let progress = self.state.steps.get(&step.number);
        for work in &step.work {
            let progress = progress.map(|s| s.host(&work.host)).unwrap_or_default();
            let is_pending = self.is_pending(step, &work.host);
            let is_regular = !plan.is_failure_step(step.number);
            let may_be_undone = self.is_undone && progress.forward.may_have_changed();
            for (index, planned) in work.actions.iter().enumerate() {
                let undo = planned.undo.iter().map(|undo| (undo, may_be_undone, false));
                let forward = (&planned.action, is_pending && is_regular, progress.is_done());
                for (action, is_needed, is_done) in undo.chain([forward]) {
                    let turn = ActionTurn {
                        host: &work.host,
                        is_needed,
                        is_pending,
                        is_done,
                        written_keys: progress.written_keys.get(&index),
                    };
                    for resource in action.resources() {
                        turn.add_uses(resource, uses);
                    }
                }
            }
        }
    }
}

/// How far a run is with one action on one host.
struct ActionTurn<'a> {
    host: &'a HostName,
    /// The rest of the run, or its undo, carries the action out.
    is_needed: bool,
    /// The host's part of the step is still to be done.
    is_pending: bool,
    is_done: bool,
    written_keys: Option<&'a WrittenKeys>,
}

impl ActionTurn<'_> {
    #[deny(clippy::wildcard_enum_match_arm)]
    fn add_uses(&self, resource: Resource<'_>, uses: &mut BTreeMap<String, FileUse>) {
        match resource {
            Resource::File { path, state: FileState::Uploaded { source, sha256, .. } } => {
                let usage = uses.entry(source.to_owned()).or_default();
                usage.is_uploaded = true;
                usage.is_needed |= self.is_needed;
                usage.sha256 = usage.sha256.take().or(sha256.map(str::to_owned));
                let on_host = self.is_done.then(|| (self.host.clone(), path.to_owned()));
                usage.on_hosts.extend(on_host);
            }
            Resource::Keys { restore, is_undo } => {
                let written = self.written_keys.filter(|_| is_undo);
                let is_known = written.is_some_and(|keys| keys.knows_all(restore.keys.len()));
                if !restore.backup.is_empty() {
                    let backup = uses.entry(restore.backup.clone()).or_default();
                    backup.is_needed |= self.is_needed && restore.needs_backup();
                }
                if restore.source.is_empty() && restore.put.is_some() {
                    return;
                }
                let source = uses.entry(restore.source.clone()).or_default();
                source.is_snapshot = restore.put.is_none();
                source.is_needed |= self.is_needed && !is_known;
                source.sha256.clone_from(&restore.sha256);
            }
            Resource::LocalFile { path, usage } => {
                let (is_snapshot, is_written) = match usage {
                    LocalUse::SavedBackup => (true, true),
                    LocalUse::ReadBackup => (true, false),
                    LocalUse::Downloaded(_) => (false, true),
                    // Without its file, the step only warns.
                    LocalUse::StoredBackup => return,
                    // `certificates.rs` finds that directory.
                    LocalUse::Certificates(_) => return,
                };
                let file = uses.entry(path.to_owned()).or_default();
                file.is_snapshot |= is_snapshot;
                file.is_saved_later |= is_written && self.is_pending;
                file.is_needed |= !is_written && self.is_needed;
            }
            // These need no file on this machine.
            Resource::File { .. }
            | Resource::Scratch { .. }
            | Resource::Service { .. }
            | Resource::DataDir { .. }
            | Resource::System(_)
            | Resource::Cluster(_)
            | Resource::Auth(_)
            | Resource::Unknown => {}
        }
    }
}
