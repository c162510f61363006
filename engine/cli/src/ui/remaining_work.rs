//! What `resume` or `rollback` would do, according to a run's journal.

use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanStep};
use runbook_report::plan::{describe_undo, host_list, lacks_undo, remaining_steps};
use runbook_report::style::Style;
use runbook_report::text::{escape, escape_lines, indent};
use runbook_run::{RunState, WorkPhase, steps_that_may_run, undo_actions};

pub fn describe_takeover(plan: &Plan, state: &RunState, is_undone: bool, style: Style) -> String {
    format!(
        "{} started this {} run, and its journal comes from the hosts. {}\n",
        escape(&state.operator),
        escape(&plan.runbook),
        remaining_work(plan, state, is_undone, style)
    )
}

pub fn describe_continuation(
    plan: &Plan,
    state: &RunState,
    is_undone: bool,
    style: Style,
) -> String {
    format!(
        "Run {} of {}. {}\n",
        escape(&plan.run),
        escape(&plan.runbook),
        remaining_work(plan, state, is_undone, style)
    )
}

pub fn describe_dry_run(plan: &Plan, state: &RunState, is_rollback: bool, style: Style) -> String {
    // `resume` continues a rollback that has begun.
    let is_undone = is_rollback || state.rollback.is_some();
    describe_continuation(plan, state, is_undone, style)
        + "Nothing was changed. This is what the journal says; guards are only checked by the real run.\n"
}

fn remaining_work(plan: &Plan, state: &RunState, is_undone: bool, style: Style) -> String {
    if is_undone {
        return format!("A rollback undoes these steps:\n\n{}", steps_to_undo(plan, state, style));
    }
    let quorum = state.quorum.unwrap_or(plan.quorum_before);
    let mut out =
        format!("This is left to do:\n\n{}", remaining_steps(plan, state.cursor, quorum, style));
    for (number, progress) in state.steps.iter().filter(|(number, _)| !state.is_passed(**number)) {
        let done = progress.hosts.iter().filter(|(_, host)| {
            matches!(host.forward.phase(), WorkPhase::Done { .. }) && !host.is_reverted()
        });
        let done: Vec<_> = done.map(|(name, _)| name).collect();
        if !done.is_empty() {
            out += &format!(
                "Step {} is already done on {}.\n",
                plan.shown_number(*number),
                host_list(&done)
            );
        }
    }
    if !plan.then.is_empty() {
        let names: Vec<_> = plan.then.iter().map(|later| &*later.runbook).collect();
        out += &format!("Its later runs follow: {}.\n", escape(&names.join(", ")));
    }
    out
}

/// The steps that a rollback undoes, last first, and the steps that run around them.
fn steps_to_undo(plan: &Plan, state: &RunState, style: Style) -> String {
    let mut out = String::new();
    let steps: Vec<_> = plan.steps().collect();
    let may_run = steps_that_may_run(plan, state, true);
    for step in steps.into_iter().rev() {
        let title =
            format!("{:>3}. {}", plan.shown_number(step.number), style.bold(escape(&step.title)));
        let role = &step.role;
        if role.hook.is_some() || role.cleans_up_from.is_some() || role.taken_back_by.is_some() {
            if may_run.contains(&step.number) {
                out += &format!("{title}  may run around the undo\n");
            }
            continue;
        }
        for (text, hosts) in undo_by_hosts(plan, step, state) {
            out += &format!(
                "{title}  on {}\n{}",
                host_list(&hosts),
                indent(&escape_lines(&text), "       ")
            );
        }
    }
    if out.is_empty() {
        return "  nothing: the run hasn't changed anything that needs an undo\n".to_owned();
    }
    out
}

/// Hosts with the same undo share its text.
fn undo_by_hosts<'p>(
    plan: &Plan,
    step: &'p PlanStep,
    state: &RunState,
) -> Vec<(String, Vec<&'p HostName>)> {
    let mut groups: Vec<(String, Vec<_>)> = Vec::new();
    for work in &step.work {
        let mut lines: Vec<_> =
            undo_actions(plan, step, &work.host, state).iter().map(describe_undo).collect();
        let progress = state.steps.get(&step.number);
        if progress.is_some_and(|progress| progress.host(&work.host).forward.may_have_changed()) {
            if !lines.is_empty() {
                let undone = work.actions.iter().filter(|planned| !planned.undo.is_empty());
                lines.extend(undone.map(|planned| format!("to take back: {}", planned.summary)));
            }
            let permanent = work.actions.iter().filter(|planned| lacks_undo(plan, planned));
            lines.extend(permanent.map(|planned| format!("no undo for: {}", planned.summary)));
        }
        let text = lines.join("\n");
        match groups.iter_mut().find(|(known, _)| *known == text) {
            Some((_, hosts)) => hosts.push(&work.host),
            None if text.is_empty() => {}
            None => groups.push((text, vec![&work.host])),
        }
    }
    groups
}
