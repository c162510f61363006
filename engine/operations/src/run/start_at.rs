//! `--start-at-step` never skips a step.
//!
//! The plan of a step, and the verdicts of its guards, depend on the steps before it. A run that
//! started in the middle would do something other than what was reviewed. Steps that are already
//! done change nothing anyway, so this option only makes sure that nothing is changed before the
//! given step, and refuses the run otherwise.

use runbook_model::advice::command::RESUME;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanStep};
use runbook_report::text::escape;
use runbook_text::suggest;

use crate::context::{Context, Failure, exit};

/// Refuses if a step before this one (a title or a number) may change something.
pub(super) fn check(plan: &Plan, name: Option<&str>, context: &Context) -> Result<(), Failure> {
    let Some(name) = name else {
        return Ok(());
    };
    let first = find(plan, name).ok_or_else(|| unknown_step(plan, name))?;
    if first.title != name
        && (first.skipped.is_some() || plan.shown_number(first.number) != first.number)
    {
        context.inform(format!(
            "--start-at-step counts skipped steps too, so {} is `{}`; it also takes a title",
            first.number,
            escape(&first.title)
        ));
    }
    match plan.pending_step_before(first.number) {
        None => Ok(()),
        Some(pending) => Err(earlier_changes(plan, first, pending)),
    }
}

fn find<'p>(plan: &'p Plan, name: &str) -> Option<&'p PlanStep> {
    let number = name.parse::<usize>().ok();
    let titled = plan.steps().find(|step| step.title == name);
    titled.or_else(|| plan.steps().find(|step| Some(step.number) == number))
}

fn unknown_step(plan: &Plan, name: &str) -> Failure {
    let near = suggest::nearest(name, plan.steps().map(|step| step.title.as_str()));
    let near = near.map_or_else(String::new, |title| suggest::question(&escape(title)) + " ");
    let titles: Vec<_> =
        plan.steps().map(|step| format!("{} {}", step.number, escape(&step.title))).collect();
    let name = escape(name);
    let runbook = escape(&plan.runbook);
    Failure::input(
        format!("`{runbook}` has no step `{name}`"),
        format!("{near}its steps: {}", titles.join(", ")),
    )
}

fn earlier_changes(plan: &Plan, first: &PlanStep, pending: &PlanStep) -> Failure {
    let hosts: Vec<_> = pending.changing_hosts().map(HostName::to_string).collect();
    Failure::with_message(
        exit::REFUSED,
        format!(
            "the run cannot start at step {} `{}`: step {} `{}` still has changes to make on {}; nothing was changed",
            plan.shown_number(first.number),
            escape(&first.title),
            plan.shown_number(pending.number),
            escape(&pending.title),
            escape(&hosts.join(", ")),
        ),
        format!(
            "steps can't be skipped: run without --start-at-step, and steps that are already done change nothing; to continue an interrupted run, use {resume}",
            resume = RESUME.with("RUN")
        ),
    )
}
