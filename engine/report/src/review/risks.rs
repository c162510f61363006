//! Irreversible or disruptive changes, which a reviewer must see first.

use runbook_model::action::{DataDirChange, Resource, ServiceState, SystemChange};
use runbook_model::plan::{Change, Plan, PlanItem, PlanStep, PlannedAction, PlannedGuard};

use super::{Risk, Tone};
use crate::plan::{Detail, action_lines, checked_guards, host_list, lacks_undo, programs_run};

/// Without `verbose`, it leaves out questions, stops and moves: the four lines sum them up.
pub(super) fn risks(plan: &Plan, detail: Detail) -> Vec<Risk> {
    let mut out: Vec<Risk> = guard_risks(plan);
    out.extend(programs_run(plan).map(|(text, hosts)| Risk {
        tone: Tone::Warn,
        title: format!("Planning ran a shell command on {hosts}"),
        text,
    }));
    let mut last = 0;
    for (at, item) in plan.items.iter().enumerate() {
        match item {
            PlanItem::Step(step) if step.skipped.is_some() => {}
            PlanItem::Confirm { .. } if !detail.verbose => {}
            PlanItem::Step(step) => {
                last = plan.shown_number(step.number);
                out.extend(step_risks(plan, step, detail));
            }
            PlanItem::OutageBegins { reason } => out.extend(outage_risk(plan, at, reason)),
            PlanItem::Irreversible { prompt } => out.push(Risk {
                tone: Tone::Bad,
                title: format!("Point of no return {}", after(last)),
                text: prompt.clone(),
            }),
            PlanItem::Confirm { prompt } => out.push(Risk {
                tone: Tone::Warn,
                title: format!("Confirmation {}", after(last)),
                text: prompt.clone(),
            }),
            PlanItem::OutageEnds | PlanItem::Ensure(_) => {}
        }
    }
    out.extend(plan.failure_steps.iter().flat_map(|step| step_risks(plan, step, detail)));
    out
}

fn after(step: usize) -> String {
    match step {
        0 => "at the start".to_owned(),
        _ => format!("after step {step}"),
    }
}

/// Overrides wherever they apply, and the guards that warn.
fn guard_risks(plan: &Plan) -> Vec<Risk> {
    let risk = |guard: &PlannedGuard| {
        let mut text = guard.verdict.headline().to_owned();
        text.extend(guard.overridden.iter().map(|reason| format!("; because: {reason}")));
        let (tone, word) = match (&guard.overridden, guard.verdict.holds()) {
            (Some(_), false) => (Tone::Bad, "Overridden"),
            (Some(_), true) => (Tone::Warn, "Overridden, although it holds now"),
            (None, false) if guard.warn_only && !guard.verdict.is_checked_later() => {
                (Tone::Warn, "Warns")
            }
            (None, _) => return None,
        };
        let title = format!("{word}: {}", guard.text);
        Some(Risk { tone, title, text })
    };
    checked_guards(plan).filter_map(risk).collect()
}

/// An outage that begins at item `at`: its steps, and the fewest healthy voters.
fn outage_risk(plan: &Plan, at: usize, reason: &str) -> Option<Risk> {
    let inside: Vec<&PlanStep> = plan.items[at..]
        .iter()
        .take_while(|item| !matches!(item, PlanItem::OutageEnds))
        .filter_map(|item| match item {
            PlanItem::Step(step) => Some(step.as_ref()),
            _ => None,
        })
        .collect();
    let mut steps = plan.step_quorums();
    steps.retain(|one| inside.iter().any(|step| step.number == one.step.number));
    let [first, last] =
        [steps.first()?, steps.last()?].map(|one| plan.shown_number(one.step.number));
    let fewest = steps.iter().map(|one| one.lowest).min_by_key(|lowest| lowest.healthy)?;
    Some(Risk {
        tone: Tone::Bad,
        title: format!("Outage from step {first} to step {last}"),
        text: format!("{reason}; down to {} of {} voters healthy", fewest.healthy, fewest.voters),
    })
}

/// Maximum number of risks of one kind per step. The rest is only counted.
const MAX_PER_KIND: usize = 4;

fn step_risks(plan: &Plan, step: &PlanStep, detail: Detail) -> Vec<Risk> {
    if step.skipped.is_some() {
        return Vec::new();
    }
    let mut kinds: Vec<(Tone, &str, Vec<String>)> = Vec::new();
    for line in action_lines(plan, step, detail) {
        let mut resources = line.action.action.resources();
        let risk = resources.find_map(|one| resource_risk(plan, line.action, one, detail));
        let Some((tone, what)) = risk.filter(|_| line.action.may_change()) else {
            continue;
        };
        let text = format!("{}: {} [{}]", line.what, line.effect, host_list(&line.hosts));
        match kinds.iter_mut().find(|(_, known, _)| *known == what) {
            Some((_, _, texts)) => texts.push(text),
            None => kinds.push((tone, what, vec![text])),
        }
    }
    kinds
        .into_iter()
        .flat_map(|(tone, what, texts)| {
            let title = format!("Step {} {what}", plan.shown_number(step.number));
            truncate(texts).into_iter().map(move |text| Risk { tone, title: title.clone(), text })
        })
        .collect()
}

fn truncate(mut texts: Vec<String>) -> Vec<String> {
    if texts.len() > MAX_PER_KIND + 1 {
        let more = texts.len() - MAX_PER_KIND;
        texts.truncate(MAX_PER_KIND);
        texts.push(format!("and {more} more, listed in the step below"));
    }
    texts
}

/// What makes an action's change of a resource risky, if anything.
#[deny(clippy::wildcard_enum_match_arm)]
fn resource_risk(
    plan: &Plan,
    planned: &PlannedAction,
    resource: Resource<'_>,
    detail: Detail,
) -> Option<(Tone, &'static str)> {
    let routine = |what| detail.verbose.then_some((Tone::Warn, what));
    match resource {
        Resource::Service { state, .. } => match state {
            ServiceState::Stopped => routine("stops a service"),
            ServiceState::Restarted => routine("restarts a service"),
            ServiceState::Running | ServiceState::Reloaded => None,
        },
        Resource::DataDir { change: DataDirChange::Archived, .. } => {
            routine("moves data away (kept, not deleted)")
        }
        // A rehearsal restores next to the data, and removes its copy.
        Resource::DataDir { change: DataDirChange::Restored(_), .. } => {
            (!plan.is_rehearsal()).then_some((Tone::Bad, "replaces data"))
        }
        Resource::DataDir { change: DataDirChange::Reinstated, .. } => {
            Some((Tone::Bad, "puts old data back"))
        }
        Resource::System(SystemChange::Reboot) => Some((Tone::Warn, "reboots a host")),
        Resource::Unknown if planned.change == Change::Opaque => {
            Some((Tone::Bad, "runs a shell command with unknown effect"))
        }
        Resource::Unknown if plan.is_authors_program(planned) => {
            Some((Tone::Warn, "runs a shell command"))
        }
        // Only the run uses it.
        Resource::Scratch { .. } => None,
        Resource::File { .. }
        | Resource::LocalFile { .. }
        | Resource::DataDir { .. }
        | Resource::System(_)
        | Resource::Cluster(_)
        | Resource::Auth(_)
        | Resource::Keys { .. }
        | Resource::Unknown => lacks_undo(plan, planned).then_some((Tone::Warn, "has no undo")),
    }
}
