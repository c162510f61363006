//! The last screen of a run: its result, the failures, the cluster's health, and the next commands.

use runbook_diagnosis::advice::{guard_name, own_line};
use runbook_model::advice::command::{SHOW, UNLOCK};
use runbook_model::event::{RunEnd, StepEnd};
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_model::units::duration;

use super::event_lines::describe_result;
use super::excerpt::Excerpt;
use super::failures::{ActionFailure, failures};
use super::kept_data::kept_data;
use super::next_commands::next_commands;
use super::step_status::{StepStatus, host_results};
use super::tracker::{FailedGuard, Tracker};
use crate::impact::Impact;
use crate::plan::{creates_cluster, host_list};
use crate::review::Tone;
use crate::screen::{Entry, Screen};
use crate::style::Style;
use crate::text::{escape, escape_lines, indent, pad};

/// `now_ms` is the current time. `flags` are those that the next commands need to reach the same
/// hosts, such as ` -i prod.inv`.
pub fn summary(tracker: &Tracker, now_ms: i64, style: Style, flags: &str) -> String {
    let (Some(plan), Some(end)) = (&tracker.plan, &tracker.end) else {
        return String::new();
    };
    let has_stopped = !matches!(end, RunEnd::Done { .. });
    let mut out = String::new();
    if has_stopped && tracker.is_verbose {
        out += &step_table(tracker, plan, style);
    }
    for table in &tracker.tables {
        let rows = indent(&escape_lines(&table.table), "  ");
        out += &format!("{}\n{rows}", style.bold(escape(&table.guard)));
    }

    let mut screen = Screen::new(style, tracker.is_verbose);
    let mut result = describe_result(end);
    if has_stopped {
        let mut reasons = Vec::new();
        for failure in failures(tracker) {
            reasons.push(failure.reason());
            reasons.extend(failure.hosts.iter().filter_map(|host| host.output.lines().last()));
            add_failure(&mut screen, tracker, plan, &failure);
        }
        if let Some(guard) = &tracker.failed_guard
            && let Some(cause) = failed_guard(tracker, plan, guard)
        {
            reasons.push(guard.verdict.headline());
            screen.add_cause(cause);
        }

        // A cause is shown with its reason, so the first line needn't repeat that.
        let is_repeated = |reason: &&str| !reason.is_empty() && result.ends_with(&escape(reason));
        if reasons.iter().any(is_repeated)
            && let Some((outcome, _)) = result.split_once(": ")
        {
            result = outcome.to_owned();
        }
    }
    let tone = match end {
        RunEnd::Done { .. } => Tone::Good,
        _ if end.is_declined() => Tone::Warn,
        _ => Tone::Bad,
    };
    let took = u64::try_from(now_ms.saturating_sub(tracker.started_ms)).unwrap_or(0);
    let mut when = duration(took);
    if has_stopped && let Some(place) = last_step(tracker, plan) {
        when = format!("{place}, {when}");
    }
    screen.set_state(tone, format!("{} {result}  ({when})", plan.runbook));

    add_notes(&mut screen, tracker, plan, end);
    // After other ends, the next command takes care of the locks.
    let is_final =
        matches!(end, RunEnd::Done { .. } | RunEnd::RolledBack { .. } | RunEnd::Refused { .. });
    if is_final && tracker.has_unlocked && !tracker.locked.is_empty() {
        let hosts: Vec<_> = tracker.locked.iter().map(HostName::as_str).collect();
        let unlock = UNLOCK.on(flags).operand(&plan.run);
        let text = format!(
            "warning: the lock on {} couldn't be released; unless that host is gone for good, run `{unlock}` once it responds",
            hosts.join(", ")
        );
        screen.warn(text, Vec::new());
    }
    // The four lines would only repeat the plan, unless there is an outage to report.
    if let Some(impact) = Impact::of_run(tracker)
        && impact.down.tone == Tone::Bad
        && !tracker.steps.is_empty()
        && !tracker.is_brief
    {
        // After a success, the outage is over, and red would make the run look like a failure.
        let color = style.color && has_stopped;
        let style = Style { color, ..style };
        screen.add_listing(&impact.text_after(&Impact::of_plan(plan), style));
    }
    *screen.steps_mut() = next_commands(end, tracker, plan, flags);
    out + &screen.text()
}

/// Such as `in step 4 of 7`. None if no step was started.
fn last_step(tracker: &Tracker, plan: &Plan) -> Option<String> {
    let started = plan.steps().filter(|step| step.skipped.is_none());
    let (number, step) =
        started.filter_map(|step| Some((step.number, tracker.steps.get(&step.number)?))).last()?;
    let word = if matches!(step.end, Some(StepEnd::Changed | StepEnd::Unchanged)) {
        "after"
    } else {
        "in"
    };
    let count = tracker.step_count(number);
    Some(format!("{word} step {} of {count}", tracker.shown_number(number)))
}

fn add_notes(screen: &mut Screen, tracker: &Tracker, plan: &Plan, end: &RunEnd) {
    // A repair examines the cluster by itself, unless it is interrupted.
    if let Some((quorum, health)) = tracker.current_quorum().zip(tracker.health())
        && (!tracker.is_brief || !matches!(end, RunEnd::Done { .. }))
    {
        let is_fine = quorum.holds() || creates_cluster(plan);
        let tone = if is_fine { Tone::Plain } else { Tone::Bad };
        let text = format!("cluster now: {} {health}", plan.cluster);
        screen.add_note(Entry::new(tone, text));
    }
    for (label, change) in tracker.left_behind(end) {
        screen.add_note(Entry::new(Tone::Plain, format!("{label}: {change}")));
    }
    for warning in &tracker.warnings {
        screen.warn(format!("warning: {}", warning.text), Vec::new());
    }
    for kept in kept_data(tracker) {
        screen.add_note(Entry::new(Tone::Plain, format!("kept: {kept}")));
    }
}

/// None if something else ended the guard's step.
fn failed_guard(tracker: &Tracker, plan: &Plan, guard: &FailedGuard) -> Option<Entry> {
    let end = guard.step.and_then(|number| tracker.steps.get(&number)).and_then(|step| step.end);
    if guard.step.is_some() && !matches!(end, Some(StepEnd::Refused | StepEnd::NotEnsured)) {
        return None;
    }
    let planned = tracker.planned_guard(guard.step, &guard.text);
    let problem = match guard.verdict {
        Verdict::Unknown { .. } => "couldn't be checked",
        Verdict::Violated { .. } | Verdict::Holds { .. } => "doesn't hold",
    };
    let line = planned.and_then(|planned| own_line(plan, planned.place));
    let help =
        planned.and_then(|planned| planned.otherwise_for(&guard.verdict)).or(guard.verdict.help());
    let help = help.into_iter().flat_map(str::lines).map(str::to_owned);
    let name = guard_name(&guard.text).unwrap_or("a condition");
    let text = format!("{name} {problem}: {}", guard.verdict.headline());
    Some(Entry { details: line.into_iter().chain(help).collect(), ..Entry::new(Tone::Plain, text) })
}

/// Maximum number of different outputs that are shown per failure.
const MAX_OUTPUTS: usize = 3;

fn add_failure(screen: &mut Screen, tracker: &Tracker, plan: &Plan, failure: &ActionFailure<'_>) {
    let mut quoted = String::new();
    let mut outputs: Vec<(&str, Vec<&HostName>)> = Vec::new();
    for host in failure.hosts_with_output() {
        match outputs.iter_mut().find(|(known, _)| *known == host.output) {
            Some((_, hosts)) => hosts.push(host.name),
            None => outputs.push((host.output, vec![host.name])),
        }
    }
    let mut omitted_lines = 0;
    for (output, hosts) in outputs.iter().take(MAX_OUTPUTS) {
        let excerpt =
            if tracker.is_verbose { Excerpt::whole(output) } else { Excerpt::short(output) };
        omitted_lines += excerpt.omitted;
        let text = indent(&excerpt.lines.join("\n"), "  ");
        quoted += &format!("last output on {}:\n{text}", host_list(hosts));
    }

    let show = SHOW.with(&format!("{} --format json", escape(&plan.run)));
    if outputs.len() > MAX_OUTPUTS {
        let more: usize = outputs[MAX_OUTPUTS..].iter().map(|(_, hosts)| hosts.len()).sum();
        quoted += &format!("and {more} more with output: see {show}\n");
    } else if omitted_lines > 0 {
        quoted += &format!("{omitted_lines} earlier lines: see {show}\n");
    }

    let hosts = host_list(&failure.host_names());
    let line = failure.place.and_then(|place| own_line(plan, place));
    let text = format!("{} {} on {hosts}: {}", failure.what, failure.verb(), failure.reason());
    screen.add_cause(Entry {
        details: line.into_iter().collect(),
        quoted,
        ..Entry::new(Tone::Plain, text)
    });
}

/// The status of each step. Empty if none was started.
fn step_table(tracker: &Tracker, plan: &Plan, style: Style) -> String {
    if tracker.steps.is_empty() {
        return String::new();
    }
    let mut out = format!("{}\n", style.bold("steps:"));
    for step in plan.all_steps().filter(|s| s.skipped.is_none()) {
        let view = tracker.steps.get(&step.number);
        let status = StepStatus::new(step, tracker);
        let mut line = format!(
            "  {} {:>2}. {}",
            pad(status.as_str(), 9),
            plan.shown_number(step.number),
            escape(&step.title)
        );
        let reads = tracker.is_read_only(step.number);
        let results = view.map(|s| host_results(s, reads)).unwrap_or_default();
        if !results.is_empty() {
            line += &format!(": {results}");
        }
        let is_bad = matches!(status, StepStatus::Failed | StepStatus::Unknown | StepStatus::Stuck);
        out += &if is_bad { style.bad(line) } else { line };
        out.push('\n');
    }
    out
}
