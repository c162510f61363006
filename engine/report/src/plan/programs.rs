//! Shows the runbook's own programs, each of them once.

use runbook_model::action::Action;
use runbook_model::plan::{Plan, PlanStep, PlannedAction};
use runbook_model::program::{as_written, is_generated};

use super::{ActionLine, host_list};

/// The planner shortens no summary to fewer characters than this.
const WHOLE_SUMMARY: usize = 88;

/// The program of a `shell`, with its variables first.
pub(super) fn shell_program(action: &Action) -> Option<String> {
    Some(preamble(action)? + &script(action)?)
}

/// The text for a program's line, and what has to follow it. A short program fits into its summary,
/// together with its values.
pub(super) fn beside_summary(planned: &PlannedAction) -> (String, Option<String>) {
    let action = &planned.action;
    let summary = &planned.summary;
    let is_one_line = script(action).is_some_and(|script| script.lines().count() == 1);
    if !is_one_line || summary.chars().count() > WHOLE_SUMMARY {
        return ("run a shell command".to_owned(), shell_program(action));
    }
    let rest = preamble(action).filter(|text| !text.is_empty());
    (summary.clone(), rest.map(|text| text.trim_end().to_owned()))
}

/// Replaces a script of several lines in a program's text, if an earlier step shows the same script.
pub(crate) fn without_known_script(
    plan: &Plan,
    step: &PlanStep,
    action: &Action,
    text: String,
) -> String {
    let Some(own) = script(action).filter(|script| script.contains('\n')) else {
        return text;
    };
    let has_script = |earlier: &&PlanStep| {
        let mut actions = earlier.work.iter().flat_map(|work| &work.actions);
        earlier.skipped.is_none()
            && actions.any(|planned| script(&planned.action).as_ref() == Some(&own))
    };
    let mut earlier = plan.all_steps().take_while(|one| one.number < step.number);
    match text.strip_suffix(&own).zip(earlier.find(has_script)) {
        Some((start, first)) => {
            let number = plan.shown_number(first.number);
            format!("{start}# the same script as in step {number}")
        }
        None => text,
    }
}

/// The same within a step, whose hosts only have different values for one script.
pub(crate) fn without_repeated_script(
    above: &[ActionLine<'_>],
    action: &Action,
    text: String,
) -> String {
    let Some(own) = script(action) else {
        return text;
    };
    let first = above.iter().find(|line| script(&line.action.action).as_ref() == Some(&own));
    match text.strip_suffix(&own).zip(first) {
        Some((start, first)) => {
            format!("{start}# the same script as on {}", host_list(&first.hosts))
        }
        None => text,
    }
}

fn script(action: &Action) -> Option<String> {
    match action {
        Action::Shell { script, env, late, .. } => {
            Some(as_written(script.trim_matches('\n').trim_end(), env, &late.inputs))
        }
        _ => None,
    }
}

/// The lines above a script: its values, and its check.
fn preamble(action: &Action) -> Option<String> {
    let Action::Shell { env, check, late, .. } = action else {
        return None;
    };
    let mut text = late.describe();
    if let Some(url) = runbook_model::program::etcdctl::endpoint(env) {
        text += &format!("# etcdctl connects to {url}\n");
    }
    for (name, value) in env.iter().filter(|(name, _)| !is_generated(name)) {
        text += &format!("{name}='{}'\n", value.replace('\'', "'\\''"));
    }
    if let Some(check) = check {
        text += "# skipped if this succeeds:\n";
        text.extend(
            as_written(check.trim_end(), env, &late.inputs)
                .lines()
                .map(|line| format!("#   {line}\n")),
        );
    }
    Some(text)
}
