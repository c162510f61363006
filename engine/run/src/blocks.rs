//! The blocks that hooks and `finally` put around work, and what an undo inside of them needs.

use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanStep};

use crate::state::{HostProgress, RunState};
use crate::undo::{hosts_to_undo, steps_behind_undo};

/// The steps of a hook, or a `finally` with its setup step.
pub(crate) struct Block<'p> {
    /// The number of its first step.
    from: usize,
    pub(crate) set_ups: Vec<&'p PlanStep>,
    pub(crate) cleanups: Vec<&'p PlanStep>,
}

impl<'p> Block<'p> {
    /// The outermost block comes first.
    fn all(plan: &'p Plan) -> Vec<Self> {
        let cleanups: Vec<_> = plan.steps().filter(|s| s.role.is_cleanup()).collect();
        let is_same = |a: &&PlanStep, b: &&PlanStep| {
            (a.role.cleans_up_from, &a.role.hook) == (b.role.cleans_up_from, &b.role.hook)
        };
        let blocks = cleanups.chunk_by(is_same).rev().filter_map(|cleanups| {
            let is_own = |step: &&PlanStep| {
                let mut numbers = cleanups.iter().map(|cleanup| cleanup.number);
                numbers.any(|number| step.role.taken_back_by == Some(number))
            };
            Some(Self {
                from: cleanups.first()?.role.cleans_up_from?,
                set_ups: plan.steps().filter(is_own).collect(),
                cleanups: cleanups.to_vec(),
            })
        });
        blocks.collect()
    }

    /// The blocks in which a step has to be undone on these hosts, the outermost first.
    pub(crate) fn around_undo(
        plan: &'p Plan,
        step: &PlanStep,
        hosts: &[HostName],
        state: &RunState,
    ) -> Vec<Self> {
        let behind = hosts.iter().flat_map(|host| steps_behind_undo(plan, step, host, state));
        let behind: Vec<_> = behind.collect();
        if behind.is_empty() {
            return Vec::new();
        }
        let mut blocks = Self::all(plan);
        blocks.retain(|block| behind.iter().any(|number| block.has_work(*number)));
        blocks
    }

    /// The blocks that the rest of a rollback will enter for the run's work.
    pub(crate) fn around_rollback(plan: &'p Plan, state: &RunState) -> Vec<Self> {
        let around = |step| Self::around_undo(plan, step, &hosts_to_undo(plan, step, state), state);
        let work = plan.steps().filter(|s| s.role.taken_back_by.is_none());
        work.flat_map(around).collect()
    }

    fn has_work(&self, number: usize) -> bool {
        let end = self.cleanups.first().map_or(0, |step| step.number);
        (self.from..end).contains(&number) && self.set_ups.iter().all(|s| s.number != number)
    }

    pub(crate) fn steps(&self) -> impl Iterator<Item = &'p PlanStep> {
        self.set_ups.iter().chain(&self.cleanups).copied()
    }

    pub(crate) fn has_step(&self, number: usize) -> bool {
        self.steps().any(|step| step.number == number)
    }

    /// Whether some of its cleanup has worked. Otherwise, its setup is still in effect.
    pub(crate) fn is_closed(&self, state: &RunState) -> bool {
        let mut cleanups = self.cleanups.iter().filter(|step| step.skipped.is_none());
        cleanups.any(|step| {
            state.steps.get(&step.number).is_some_and(|step| {
                step.has_succeeded() || step.hosts.values().any(HostProgress::is_done)
            })
        })
    }
}
