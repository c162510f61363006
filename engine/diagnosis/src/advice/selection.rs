//! Which remedy is recommended, and which ones a person may choose instead.

use std::ops::Range;

use runbook_model::advice::command::{Command, REPAIR};
use runbook_model::advice::{Job, NextSteps, Suggestion, Task};
use runbook_model::data::DISCARD_DATA;
use runbook_model::installation::missing::must_leave_before_join;
use runbook_model::view::View;
use serde::Serialize;

use super::stopped_run::steps_for_run;
use crate::remedy::{Doubt, Remedies, Remedy, Rival, Unfit};
use crate::{Cause, Finding};

const UNCOUNTED: &str = "the cluster serves, and the keys that it would lose couldn't be counted: only run the command of a choice if you don't need its present data";

/// A remedy whose plan no guard refuses.
pub trait PlannedRemedy {
    fn remedy(&self) -> &Remedy;

    /// The overrides that its plan needs.
    fn overrides(&self) -> &[String];

    /// False if it replaces a serving cluster whose keys couldn't be counted.
    fn may_be_recommended(&self) -> bool;

    /// The command that starts only this run.
    fn command(&self) -> Command;
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NotChosen {
    pub runbook: String,
    pub reason: String,
    /// See [`Unfit::on_screen`].
    #[serde(skip)]
    pub on_screen: String,
}

impl NotChosen {
    pub fn new(runbook: impl Into<String>, why: impl Into<Unfit>) -> Self {
        let Unfit { reason, on_screen } = why.into();
        Self { runbook: runbook.into(), reason, on_screen }
    }
}

pub struct Selection<P> {
    /// The run that a repair starts with.
    pub run: Option<P>,
    /// If there is no run, because a person has to decide.
    pub choices: Vec<P>,
    pub not_chosen: Vec<NotChosen>,
    /// What a person has to do, beyond the tasks of the findings.
    pub task: Option<Task>,
    /// Set if a person's task may be better than the run and the choices.
    pub doubt: Option<Doubt>,
    pub rival: Option<Rival>,
    /// The runs in `not_chosen` that would help if they weren't refused.
    blocked: Range<usize>,
}

/// Plans the remedies in order, until one is allowed. If none is, plans the choices that a person has.
/// `allowed` has the overrides that the operator has given. `plan` returns a refusal as text.
pub fn select<P: PlannedRemedy>(
    found: Remedies,
    allowed: &[String],
    mut plan: impl FnMut(Remedy) -> Result<P, NotChosen>,
) -> Selection<P> {
    let mut not_chosen: Vec<_> = (found.not_chosen.into_iter())
        .map(|(runbook, reason)| NotChosen::new(runbook, reason))
        .collect();
    let unplanned = not_chosen.len();
    let mut first_of = |candidates: Vec<Remedy>| {
        let mut plans = candidates.into_iter().map(&mut plan);
        plans.find_map(|planned| planned.map_err(|refused| not_chosen.push(refused)).ok())
    };

    let mut candidates = found.candidates;
    if allowed.iter().any(|name| name == DISCARD_DATA) {
        candidates.extend(found.with_discard);
    }
    let tried_candidates = candidates.len();
    let mut run = first_of(candidates);
    let mut task = found.task;
    let mut choices = Vec::new();
    let is_allowed = |run: &P| run.overrides().iter().all(|name| allowed.contains(name));
    if let Some(uncounted) = run.take_if(|run| !run.may_be_recommended() && !is_allowed(run)) {
        choices.push(uncounted);
        task.get_or_insert_with(|| UNCOUNTED.to_owned());
    }

    let is_cause_unknown = found.doubt == Some(Doubt::UnknownCause);
    if run.is_none() {
        choices.extend(found.choices.into_iter().filter_map(first_of));
        // Nothing justifies a loss if the run may not even help.
        if is_cause_unknown {
            choices.retain(|choice| choice.overrides().is_empty());
        }
    } else if !found.choices.is_empty() {
        // The task is about the choices, which the run makes needless for now.
        task = None;
    }

    let doubt = match &run {
        Some(run) if run.remedy().gives_up_hosts => found.doubt,
        Some(run) => run.remedy().doubt.clone(),
        None if choices.is_empty() => None,
        None => found.doubt,
    };
    // Without a known cause, a choice may not help at all, so clearing its way is no task.
    let blocked_end = if is_cause_unknown {
        not_chosen.len().min(unplanned + tried_candidates)
    } else {
        not_chosen.len()
    };
    Selection {
        task: doubt.as_ref().map(Doubt::task).or(task.map(Task::from)),
        run,
        choices,
        not_chosen,
        doubt,
        rival: found.rival,
        blocked: unplanned..blocked_end,
    }
}

impl<P: PlannedRemedy> Selection<P> {
    /// What `status` and `repair` end with. `options` are those of the operator's command.
    pub fn next_steps(&self, view: &View, findings: &[Finding], options: &str) -> NextSteps {
        if let Some(run) = view.unfinished.as_ref().filter(|run| run.lock.is_some()) {
            // The other findings may be that run's own work, but it can't do a person's.
            let mut steps = steps_for_run(run, findings);
            let needs_person =
                |found: &&Finding| found.cause != Cause::Locked && !found.cause.is_only_symptom();
            for task in findings.iter().filter(needs_person).filter_map(|found| found.task.as_ref())
            {
                steps.add_task(task);
            }
            return steps;
        }

        let repair = self.run.as_ref().map(|run| {
            let command = REPAIR.on(options).overrides(run.overrides());
            Suggestion::from(command)
        });
        let mut steps = NextSteps::default();
        match &self.doubt {
            Some(doubt) => steps.alternatives.extend(
                repair.map(|repair| Suggestion { effect: Some(doubt.condition()), ..repair }),
            ),
            None => {
                steps.next = repair.or_else(|| Some(self.harmless_choice(view)?.command().into()))
            }
        }

        let has_run = steps.next.is_some();
        let is_covered = |found| self.doubt.as_ref().is_some_and(|doubt| doubt.covers(found));
        let open = findings
            .iter()
            .filter(|found| !is_covered(*found) && (!has_run || found.is_obstacle()));
        for task in open.filter_map(|found| found.task.as_ref()) {
            steps.add_task(task);
        }
        if let Some(task) = &self.task {
            steps.add_task(task.clone());
        }

        // The task for an obstacle already says why runs are refused.
        if !has_run && self.task.is_none() && !findings.iter().any(Finding::is_obstacle) {
            for run in &self.not_chosen[self.blocked.clone()] {
                steps.add_task(Task {
                    text: format!("fix what keeps {} from running: {}", run.runbook, run.reason),
                    on_screen: Some(format!("clear the way for a repair: {}", run.on_screen)),
                });
            }
        }
        if !steps.has_way() && self.choices.is_empty() && view.lacks_voters() {
            steps.add_task("no run can be chosen without the member list: if the cluster has other members, add one of them to `-i`");
        }
        steps
    }

    /// The choice that loses no write and no member that could return, unless a found copy may be better.
    fn harmless_choice(&self, view: &View) -> Option<&P> {
        match self.choices.as_slice() {
            _ if self.rival.is_some() => None,
            [only] if let Job::ScaleDown { members } = &only.remedy().job => {
                let is_needed = members.iter().all(|host| must_leave_before_join(view, host));
                (is_needed && only.overrides().is_empty()).then_some(only)
            }
            // Its plan would need an override to lose a write.
            [only] if only.overrides().is_empty() && self.not_chosen.is_empty() => Some(only),
            all => all.iter().find(|choice| choice.remedy().keeps_all),
        }
    }
}
