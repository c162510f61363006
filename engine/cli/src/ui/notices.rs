//! The text of what operations report while they work.

use runbook_model::history::UnfinishedRun;
use runbook_operations::context::Notice;
use runbook_operations::inputs::plan_file::timestamp;
use runbook_plan::{Drift, DriftLocation};
use runbook_report::diagnostic::render;
use runbook_report::plan::{details, human, preamble};
use runbook_report::style::Style;
use runbook_report::text::{escape, escape_lines, wrap};

use super::output::stderr_is_terminal;
use super::remaining_work::{describe_continuation, describe_takeover};
use super::{ProgressFormat, ViewOptions};

pub fn describe(notice: Notice<'_>, view: ViewOptions, style: Style) -> String {
    match notice {
        Notice::Info(text) | Notice::Waiting(text) => format!("{text}\n"),
        Notice::Remark(text) => wrap(text, style.width, "  ") + "\n",
        Notice::Task(task) => wrap(&format!("to do: {task}"), style.width, "  ") + "\n",
        Notice::Login(text) => escape_lines(text),
        Notice::Warning(text) => {
            let line = format!("{} {}", style.warn("warning:"), escape(text));
            // In a log, each warning stays on one line, where a search finds it.
            if stderr_is_terminal() { wrap(&line, style.width, "  ") + "\n" } else { line + "\n" }
        }
        Notice::Diagnostic(diagnostic) => render(diagnostic, style),
        Notice::Unfinished(run) => describe_unfinished(run, style),
        Notice::Refused(plan) if view.verbose > 0 => human(plan, style, view.detail()) + "\n",
        // The failure has the screen of a refusal.
        Notice::Refused(_) | Notice::RefusedInFleet(_) | Notice::LaterRun => String::new(),
        Notice::NothingToDo(reason) => format!("{} {reason}\n", style.good("Nothing to do:")),
        Notice::Starting { plan, is_asked, .. }
            if is_asked || view.format == ProgressFormat::Human =>
        {
            human(plan, style, view.detail()) + "\n"
        }
        Notice::Starting { plan, view: observed, .. } => {
            details(plan, style, view.detail()) + &preamble(plan, observed, style)
        }
        Notice::Planned(plan) => human(plan, style, view.detail()),
        Notice::PlanDrift { made_s, drift } => format!(
            "{} since the plan was made at {}:\n{}\n",
            style.warn("Changed"),
            timestamp(made_s),
            format_drift(drift, style)
        ),
        Notice::InventoryDrift { run, drift, is_accepted } => format!(
            "{} since run {run} was planned{}:\n{}",
            style.warn("The inventory changed"),
            if is_accepted { "; its original plan still applies" } else { "" },
            format_drift(drift, style)
        ),
        Notice::Takeover { plan, state, is_undone } => {
            describe_takeover(plan, state, is_undone, style)
        }
        Notice::Continuing { plan, state, is_undone } => {
            describe_continuation(plan, state, is_undone, style)
        }
        Notice::CleaningUp { earlier: Some(run) } => {
            format!("{} {run}\n", style.bold("Cleaning up after"))
        }
        Notice::CleaningUp { earlier: None } => {
            format!("\n{}\n", style.bold("Removing the rehearsal's files:"))
        }
        Notice::Transcript { cluster, text } => with_cluster_name(cluster, text),
    }
}

/// Starts each line with the cluster that it is about.
pub fn with_cluster_name(cluster: &str, text: &str) -> String {
    let lines = text.lines().filter(|line| !line.trim().is_empty());
    lines.map(|line| format!("{}: {line}\n", escape(cluster))).collect()
}

/// What the run is, and what to do about it.
pub fn describe_unfinished(run: &UnfinishedRun, style: Style) -> String {
    let what = escape(&run.describe());
    let advice = escape(&run.next_steps().sentence());
    format!("{}\n  {advice}\n", style.warn(what))
}

/// Differences, grouped by place.
pub fn format_drift(drifts: &[Drift], style: Style) -> String {
    let mut out = String::new();
    let mut place: Option<&DriftLocation> = None;
    for drift in drifts {
        if place != Some(&drift.location) {
            out += &format!("{}\n", style.bold(escape(&drift.location.to_string())));
            place = Some(&drift.location);
        }
        // Text from a host must stay on one line.
        let text = escape_lines(&drift.to_string()).replace('\n', " ");
        out += &(wrap(&format!("  {text}"), style.width, "    ") + "\n");
    }
    out
}
