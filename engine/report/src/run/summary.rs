//! The summary of a run: failures, the state of each step, the cluster's health, and the next
//! commands.

use miette::{LabeledSpan, MietteDiagnostic, NamedSource, Report};
use runbook_model::advice::command::SHOW;
use runbook_model::event::{RunEnd, StepEnd};
use runbook_model::guard::Verdict;
use runbook_model::plan::EMBEDDED;
use runbook_model::plan::{Place, Plan};
use runbook_model::units::duration;

use super::event_lines::{describe_result, not_undone};
use super::excerpt::Excerpt;
use super::failures::{ActionFailure, failures};
use super::kept_data::kept_data;
use super::next_commands::next_commands;
use super::step_status::{StepStatus, host_results};
use super::tracker::{FailedGuard, Tracker};
use crate::impact::Impact;
use crate::next_steps;
use crate::plan::{NOTHING_TO_CHANGE, Shown, host_list, shown_numbers};
use crate::review::Tone;
use crate::style::Style;
use crate::text::{escape, escape_lines, indent, pad, wrap};

/// `now_ms` is the current time. `flags` are those that the next commands need to reach the same
/// hosts, such as ` -i prod.inv`.
pub fn summary(tracker: &Tracker, now_ms: i64, style: Style, flags: &str) -> String {
    let (Some(plan), Some(end)) = (&tracker.plan, &tracker.end) else {
        return String::new();
    };
    let mut out = String::new();
    let mut result = describe_result(end);
    if !matches!(end, RunEnd::Done { .. }) {
        for failure in failures(tracker) {
            // The failure is shown with its reason, so the headline needn't repeat that.
            if matches!(end, RunEnd::RolledBack { .. } | RunEnd::Failed { .. })
                && !failure.reason().is_empty()
                && result.ends_with(&escape(failure.reason()))
                && let Some((outcome, _)) = result.split_once(": ")
            {
                result = outcome.to_owned();
            }
            out += &describe_failure(tracker, plan, &failure, style);
        }
        if let Some(guard) = &tracker.failed_guard {
            out += &describe_failed_guard(tracker, plan, guard, style);
        }
        // After a "no" and a rollback, no step is left half done.
        let is_called_off = end.is_declined() && matches!(end, RunEnd::RolledBack { .. });
        if !tracker.is_brief && !is_called_off {
            out += &step_table(tracker, plan, style);
        }
    }
    for table in &tracker.tables {
        out += &format!(
            "{}\n{}",
            style.bold(escape(&table.guard)),
            indent(&escape_lines(&table.table), "  ")
        );
    }
    let took = u64::try_from(now_ms.saturating_sub(tracker.started_ms)).unwrap_or(0);
    let took = format!("  ({})", duration(took));
    let headline = format!("{} {result}", escape(&plan.runbook));
    let headline = match end {
        RunEnd::Done { .. } => style.good(headline),
        _ if end.is_declined() => style.warn(headline),
        _ => style.bad(headline),
    };
    let headline = format!("{headline}{}", style.dim(took));
    out += &wrap(&headline, style.width, "  ");
    out.push('\n');
    for change in not_undone(end) {
        let text = format!("{} {change}", style.bold("not undone:"));
        out += &wrap(&text, style.width, "      ");
        out.push('\n');
    }
    for warning in &tracker.warnings {
        let text = format!("{} {}", style.warn("warning:"), escape(&warning.text));
        out += &wrap(&text, style.width, "      ");
        out.push('\n');
    }
    // The four lines would only repeat the plan, unless there is an outage to report.
    let was_down = |impact: &Impact| {
        impact.down.tone == Tone::Bad && !tracker.steps.is_empty() && !tracker.is_brief
    };
    out.extend(
        Impact::of_run(tracker)
            .filter(was_down)
            .map(|impact| impact.text_after(&Impact::of_plan(plan), style)),
    );
    if let Some(health) = tracker.styled_health(style).filter(|_| !tracker.is_brief) {
        out += &format!(
            "{} {} {health}\n",
            style.bold("cluster now:"),
            escape(&plan.cluster)
        );
    }
    for kept in kept_data(tracker) {
        let text = format!("{} {}", style.bold("kept:"), escape(&kept));
        out += &wrap(&text, style.width, "      ");
        out.push('\n');
    }
    out + &next_steps::text(&next_commands(end, tracker, plan, flags), style)
}

/// The guard, underlined in the runbook. Empty if something else ended its step.
fn describe_failed_guard(
    tracker: &Tracker,
    plan: &Plan,
    guard: &FailedGuard,
    style: Style,
) -> String {
    let end = guard
        .step
        .and_then(|number| tracker.steps.get(&number))
        .and_then(|step| step.end);
    if guard.step.is_some() && !matches!(end, Some(StepEnd::Refused | StepEnd::NotEnsured)) {
        return String::new();
    }
    let planned = tracker.planned_guard(guard.step, &guard.text);
    let problem = match guard.verdict {
        Verdict::Unknown { .. } => "couldn't be checked",
        Verdict::Violated { .. } | Verdict::Holds { .. } => "does not hold",
    };
    let help = planned
        .and_then(|g| g.otherwise_for(&guard.verdict))
        .or(guard.verdict.help());
    let message = Message {
        title: format!("guard `{}` {problem}", escape(&guard.text)),
        label: escape(guard.verdict.headline()),
        help: help.map(escape_lines),
    };
    message.render(plan, planned.map(|g| g.place), style)
}

/// Maximum number of hosts whose output is shown per failure.
const MAX_OUTPUTS: usize = 3;

fn describe_failure(
    tracker: &Tracker,
    plan: &Plan,
    failure: &ActionFailure<'_>,
    style: Style,
) -> String {
    let message = Message {
        title: format!(
            "{} {} on {}",
            failure.what,
            failure.verb(),
            host_list(&failure.host_names())
        ),
        label: escape_lines(failure.reason()),
        help: None,
    };
    let mut out = message.render(plan, failure.place, style);

    let outputs: Vec<_> = failure.hosts_with_output().collect();
    let mut omitted_lines = 0;
    for host in outputs.iter().take(MAX_OUTPUTS) {
        let excerpt = if tracker.is_verbose {
            Excerpt::whole(host.output)
        } else {
            Excerpt::short(host.output)
        };
        omitted_lines += excerpt.omitted;
        let text = escape_lines(&excerpt.lines.join("\n"));
        out += &format!("  last output on {}:\n{}", host.name, indent(&text, "    "));
    }

    let show = SHOW.with(&format!("{} --format json", escape(&plan.run)));
    if outputs.len() > MAX_OUTPUTS {
        let more = outputs.len() - MAX_OUTPUTS;
        out += &format!("  and {more} more with output: see {show}\n");
    } else if omitted_lines > 0 {
        out += &format!("  {omitted_lines} earlier lines: see {show}\n");
    }
    out.push('\n');
    out
}

struct Message {
    title: String,
    /// Shown at the place in the runbook.
    label: String,
    help: Option<String>,
}

impl Message {
    /// With the lines of the runbook, if the place is known and the runbook is the reader's own.
    fn render(self, plan: &Plan, place: Option<Place>, style: Style) -> String {
        let Message { title, label, help } = self;
        let mut diagnostic = MietteDiagnostic::new(title.clone());
        diagnostic.help = help;
        let source = place.and_then(|p| plan.sources.get(p.source).map(|s| (p, s)));
        let report = match source.filter(|(_, source)| !source.name.starts_with(EMBEDDED)) {
            Some((place, source)) => {
                let length = place.end.saturating_sub(place.start);
                diagnostic.labels = Some(vec![LabeledSpan::at(
                    place.start..place.start + length,
                    &label,
                )]);
                Report::from(diagnostic)
                    .with_source_code(NamedSource::new(&source.name, source.text.clone()))
            }
            None => Report::from(MietteDiagnostic {
                message: format!("{title}: {label}"),
                ..diagnostic
            }),
        };
        crate::diagnostic::render(report.as_ref(), style)
    }
}

/// The status of each step. Empty if none was started.
fn step_table(tracker: &Tracker, plan: &Plan, style: Style) -> String {
    if tracker.steps.is_empty() {
        return String::new();
    }
    let mut out = format!("{}\n", style.bold("steps:"));
    let folded = tracker.folded_items(plan);
    for step in plan.all_steps().filter(|s| s.skipped.is_none()) {
        let series = folded.iter().find_map(|shown| match shown {
            Shown::Idle(steps) if steps.contains(&step.number) => Some(steps),
            Shown::Item(_) | Shown::Repeat { .. } | Shown::Idle(_) => None,
        });
        if let Some(steps) = series
            && !tracker.is_verbose
        {
            if steps.first() == Some(&step.number) {
                let numbers = shown_numbers(plan, steps);
                out += &format!("  {} {numbers:>2}. {NOTHING_TO_CHANGE}\n", pad("", 9));
            }
            continue;
        }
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
        let is_bad = matches!(
            status,
            StepStatus::Failed | StepStatus::Unknown | StepStatus::Stuck
        );
        out += &if is_bad { style.bad(line) } else { line };
        out.push('\n');
    }
    out
}
