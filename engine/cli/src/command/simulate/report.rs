//! The report of a simulation.

use std::fmt::Write as _;

use runbook_model::plan::Plan;
use runbook_report::style::Style;
use runbook_report::text::{escape, wrap};
use runbook_sim::campaign::{Counterexample, Report, StartTally};
use serde_json::{Value as Json, json};

use super::SimulateArgs;

/// The results of a simulation, and what they belong to.
pub(super) struct SimulationReport<'a> {
    pub(super) args: &'a SimulateArgs,
    /// The command line that simulates the same run.
    pub(super) command: String,
    pub(super) plan: &'a Plan,
    /// The runbooks of the `then run` lines, which aren't simulated.
    pub(super) later_runs: Vec<&'a str>,
    /// Starting states that no run can start from, and why.
    pub(super) skipped: &'a [(String, String)],
    /// Notes about simulated files.
    pub(super) notes: Vec<String>,
    pub(super) campaign: Report,
}

impl SimulationReport<'_> {
    pub(super) fn human(&self, style: Style) -> String {
        let report = &self.campaign;
        let mut out = format!(
            "{}: {}; no host is contacted\n",
            style.bold(format!("Simulated {}", self.plan.runbook)),
            self.schedules()
        );
        for line in &self.notes {
            out += &format!("  {}\n", escape(line));
        }
        out.push('\n');
        for start in &report.starts {
            out += &start_line(start, style);
        }
        for (name, why) in self.skipped {
            let text = format!("{name}: {}", escape(why));
            let text = wrap(&text, style.width.max(40) - 4, "    ");
            out += &format!("  {}\n", style.dim(text));
        }
        out.push('\n');
        if !report.faults.is_empty() {
            out += &format!("  faults injected: {}\n", self.injected_faults());
        }
        out += &format!(
            "  runs were resumed {} times; clients had {} acknowledged writes\n\n",
            report.resumes, report.writes
        );
        for finding in &report.counterexamples {
            out += &self.finding(finding, style);
        }
        out += &match report.failed {
            0 => format!("{}\n", style.good("No schedule broke a rule.")),
            1 => format!("{}\n", style.bad("1 schedule broke a rule.")),
            n => format!("{}\n", style.bad(format!("{n} schedules broke a rule."))),
        };
        if self.finished() == 0 && self.args.schedule.is_none() {
            let text = "No schedule finished the run, so its last steps may not have been tried.";
            out += &format!("{}\n", style.warn(text));
        }
        for name in &self.later_runs {
            let text = format!(
                "The later run `{name}` wasn't simulated: simulate that runbook on its own."
            );
            out += &format!("{}\n", style.warn(text));
        }
        out
    }

    fn finished(&self) -> usize {
        self.campaign.starts.iter().filter_map(|start| start.ends.get("done")).sum()
    }

    fn schedules(&self) -> String {
        match (self.args.schedule, self.campaign.schedules) {
            (Some(id), _) => format!("fault schedule {id:016x}"),
            (None, 1) => format!("1 fault schedule of seed {}", self.args.seed),
            (None, n) => format!("{n} fault schedules of seed {}", self.args.seed),
        }
    }

    fn injected_faults(&self) -> String {
        let kinds = self.campaign.faults.iter();
        kinds
            .map(|(kind, tally)| format!("{kind} {}", tally.happened))
            .collect::<Vec<_>>()
            .join(", ")
    }

    fn finding(&self, finding: &Counterexample, style: Style) -> String {
        let mut out =
            format!("{} {}\n", style.bad("broken:"), style.bold(finding.breach.rule.describe()));
        let mut line = |name: &str, text: &str| {
            let text = wrap(&escape(text), style.width.max(40) - 12, &" ".repeat(12));
            let _ = writeln!(out, "  {name:<10}{text}");
        };
        line("seen", &finding.breach.observed);
        line("start", &finding.start);
        if finding.faults.is_empty() {
            line("faults", "none: it fails without any");
        }
        for (index, fault) in finding.faults.iter().enumerate() {
            let name = if index == 0 { "faults" } else { "" };
            line(name, &format!("{}. {fault}", index + 1));
        }
        for (index, happened) in shortened(&finding.transcript).iter().enumerate() {
            line(if index == 0 { "order" } else { "" }, happened);
        }
        line("again", &self.again(finding));
        out.push('\n');
        out
    }

    /// The command that replays a finding.
    fn again(&self, finding: &Counterexample) -> String {
        let facts = self.args.given.iter();
        let given: String =
            facts.map(|fact| format!(" --given {}", runbook_model::shell::quote(fact))).collect();
        format!("{}{given} --schedule {:016x}", self.command, finding.id)
    }

    pub(super) fn json(&self) -> Json {
        let report = &self.campaign;
        let starts = report.starts.iter().map(|start| {
            json!({
                "name": start.name,
                "undisturbed": start.without_faults,
                "schedules": start.schedules,
                "ends": start.ends,
            })
        });
        let skipped = self.skipped.iter().map(|(name, why)| json!({ "name": name, "why": why }));
        let faults = report.faults.iter().map(
            |(kind, tally)| json!({ "kind": kind, "drawn": tally.drawn, "met": tally.happened }),
        );
        json!({
            "runbook": self.plan.runbook,
            "schedules": report.schedules,
            "seed": self.args.schedule.is_none().then_some(self.args.seed),
            "stand_ins": self.notes,
            "starts": starts.collect::<Vec<_>>(),
            "left_out": skipped.collect::<Vec<_>>(),
            "later_runs_left_out": self.later_runs,
            "faults": faults.collect::<Vec<_>>(),
            "taken_up": report.resumes,
            "writes": report.writes,
            "broken": report.failed,
            "finished": self.finished(),
            "findings": report.counterexamples.iter().map(|f| self.finding_json(f)).collect::<Vec<_>>(),
        })
    }

    fn finding_json(&self, finding: &Counterexample) -> Json {
        json!({
            "rule": finding.breach.rule.name(),
            "seen": finding.breach.observed,
            "schedule": format!("{:016x}", finding.id),
            "start": finding.start,
            "faults_drawn": finding.drawn,
            "faults": finding.faults,
            "order": finding.transcript,
            "again": self.again(finding),
        })
    }
}

/// Shortens repeated attempts.
fn shortened(transcript: &[String]) -> Vec<String> {
    const FIRST: usize = 8;
    const LAST: usize = 2;
    let (first, rest) = transcript.split_at(transcript.len().min(FIRST));
    let (middle, last) = rest.split_at(rest.len().saturating_sub(LAST));
    let mut lines = first.to_vec();
    match middle {
        [] => {}
        [one] => lines.push(one.clone()),
        _ => lines.push(format!("... {} more lines ...", middle.len())),
    }
    lines.extend(last.iter().cloned());
    lines
}

fn start_line(start: &StartTally, style: Style) -> String {
    let ends: Vec<_> = start.ends.iter().map(|(end, count)| format!("{end} {count}")).collect();
    // If guards let a run start, it should succeed without faults.
    let without_faults = match start.without_faults {
        "done" => String::new(),
        other => format!(" ({other} even without faults)"),
    };
    format!(
        "  {}: {} schedules: {}{without_faults}\n",
        style.name(&start.name),
        start.schedules,
        ends.join(", ")
    )
}
