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

/// For each release, newest first: the steps that it has inserted into shipped runbooks. A script
/// that was written before that release counts without them.
const INSERTED_STEPS: &[&[(&str, &str)]] = &[
    // 0.7.0
    &[(
        "recover-majority",
        "Stop the members that may still take writes",
    )],
    // 28bf3f71
    &[
        ("recover-majority", "Stop the survivor to read its disk"),
        (
            "recover-majority",
            "Save a snapshot of the stopped survivor",
        ),
        ("member-update", "Bring back members whose address is gone"),
        ("member-update", "Wait for them"),
        ("upgrade", "Wait for the data to be converted"),
    ],
    // 620a72b5
    &[
        ("recover-majority", "Check the hosts that are left out"),
        ("restore", "Check the hosts that are left out"),
        ("start", "Start API servers"),
        ("start", "Start controller managers"),
        ("start", "Start schedulers"),
    ],
    // 9ea03302
    &[
        ("recover-majority", "Set up blank hosts"),
        ("restore", "Set up blank hosts"),
        ("restore", "Bring back the secrets"),
        ("restore", "Replace all certificates"),
    ],
    // 0f41864
    &[
        ("recover-majority", "Issue certificates for new addresses"),
        ("restore", "Issue certificates for new addresses"),
    ],
    // 86a4365
    &[("restore", "Wait until API servers have ended")],
];

/// This was the first step up to 28bf3f71, so starting there still means the whole run.
const FORMER_FIRST_STEP: (&str, &str) = ("retire", "Save a last backup");

/// Up to 0.6, `replace` removed its member right before it moved the data.
const MOVED_STEP: (&str, &str) = ("replace", "Remove it");
const FORMERLY_BEFORE: &str = "Move its data away";

/// Refuses if a step before this one (a title or a number) may change something.
pub(super) fn check(plan: &Plan, name: Option<&str>, context: &Context) -> Result<(), Failure> {
    let Some(name) = name else {
        return Ok(());
    };
    let first = find(plan, name).ok_or_else(|| unknown_step(plan, name))?;
    if (plan.runbook.as_str(), name) == FORMER_FIRST_STEP || is_allowed_in_former_order(plan, name)
    {
        return Ok(());
    }
    // Steps that are done change nothing, so a number may mean any step up to the first change.
    if first.title != name
        && let Some(former) = former_step(plan, first.number)
        && former.number != first.number
        && plan.pending_step_before(former.number).is_some()
    {
        return Err(renumbered(first, former));
    }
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

/// The name of the shipped runbook that is this source of the plan.
fn shipped_name(plan: &Plan, source: usize) -> Option<&str> {
    let name = &plan.sources.get(source)?.name;
    name.strip_prefix("embedded:")?.strip_suffix(".etcdrb")
}

/// Whether the step has moved, and nothing would have changed before it in its former place.
fn is_allowed_in_former_order(plan: &Plan, name: &str) -> bool {
    let mut steps: Vec<_> = plan.steps().collect();
    let is_titled = |step: &PlanStep, title| {
        shipped_name(plan, step.place.source) == Some(MOVED_STEP.0) && step.title == title
    };
    for at in 0..steps.len() {
        let former = steps[..at]
            .iter()
            .rposition(|step| is_titled(step, FORMERLY_BEFORE));
        if let Some(former) = former
            && is_titled(steps[at], MOVED_STEP.1)
        {
            steps[former..=at].rotate_right(1);
        }
    }

    let titled = steps.iter().position(|step| step.title == name);
    let numbered = || name.parse::<usize>().ok()?.checked_sub(1);
    let Some(at) = titled.or_else(numbered).filter(|at| *at < steps.len()) else {
        return false;
    };
    let mut earlier = steps[..at].iter().filter(|step| step.skipped.is_none());
    steps[at].number != at + 1 && earlier.all(|step| step.changing_hosts().next().is_none())
}

/// The furthest step that has had this number in an earlier release.
fn former_step(plan: &Plan, number: usize) -> Option<&PlanStep> {
    let runbook = |source| shipped_name(plan, source);
    // Users' runbooks can only `run` a shipped one since 9ea03302, the third entry from the end.
    let too_early = if runbook(0).is_some() { 0 } else { 3 };
    let releases = &INSERTED_STEPS[..INSERTED_STEPS.len() - too_early];
    let mut steps: Vec<_> = plan.steps().collect();
    let meanings = releases.iter().filter_map(|inserted| {
        steps.retain(|step| {
            runbook(step.place.source).is_none_or(|name| !inserted.contains(&(name, &step.title)))
        });
        steps.get(number.checked_sub(1)?).copied()
    });
    meanings.max_by_key(|step| step.number)
}

fn renumbered(now: &PlanStep, former: &PlanStep) -> Failure {
    let (number, now, former) = (now.number, escape(&now.title), escape(&former.title));
    Failure::with_message(
        exit::REFUSED,
        format!(
            "step {number} is `{now}`, but was `{former}` in an earlier release; nothing was changed"
        ),
        format!("name the step by its title, as in `--start-at-step '{former}'`"),
    )
}

fn unknown_step(plan: &Plan, name: &str) -> Failure {
    let near = suggest::nearest(name, plan.steps().map(|step| step.title.as_str()));
    let near = near.map_or_else(String::new, |title| suggest::question(&escape(title)) + " ");
    let titles: Vec<_> = plan
        .steps()
        .map(|step| format!("{} {}", step.number, escape(&step.title)))
        .collect();
    let (name, runbook) = (escape(name), escape(&plan.runbook));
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

#[cfg(test)]
mod tests {
    use std::fs::read_to_string;

    use super::{FORMER_FIRST_STEP, INSERTED_STEPS, MOVED_STEP};

    #[test]
    fn every_step_that_moves_a_number_is_listed() {
        let read = |path: &str| {
            read_to_string(format!("{}/../../{path}", env!("CARGO_MANIFEST_DIR"))).unwrap()
        };
        let moved = [FORMER_FIRST_STEP, MOVED_STEP];
        // With the number of entries in `INSERTED_STEPS` that the release already had.
        for (release, known) in [
            ("0f41864", 2),
            ("9ea03302", 3),
            ("620a72b5", 4),
            ("28bf3f71", 5),
            ("f0c3a51c", 5),
            ("ba023cba", 5),
        ] {
            let inserted = INSERTED_STEPS[..INSERTED_STEPS.len() - known].concat();
            let stored = read(&format!("tests/releases/{release}/steps"));
            let steps: Vec<_> = stored
                .lines()
                .filter_map(|line| line.split_once(".etcdrb "))
                .filter(|step| !moved.contains(step))
                .collect();
            assert!(steps.len() > 50);
            for before in steps.chunk_by(|a, b| a.0 == b.0) {
                let name = before[0].0;
                let text = read(&format!("playbooks/{name}.etcdrb"));
                let titles = text
                    .lines()
                    .filter_map(|line| line.trim().strip_prefix("step \"")?.split('"').next());
                let now: Vec<_> = titles
                    .map(|title| (name, title))
                    .filter(|step| !inserted.contains(step) && !moved.contains(step))
                    .collect();
                assert!(
                    now.starts_with(before),
                    "keep the steps of {release}, and list new ones in INSERTED_STEPS: {now:?}"
                );
            }
        }
    }
}
