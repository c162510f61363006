//! Findings, and what to do about them.

use runbook_model::diagnosis::{Finding, Remedy};
use serde::Serialize;

use crate::style::Style;
use crate::text::{escape, escape_lines, wrap};

/// What to do next. Its run was planned, and no guard refused it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Advice {
    pub run: Option<AdvisedRun>,
    pub not_chosen: Vec<NotChosen>,
    /// What a person has to do, beyond the tasks of the findings.
    pub task: Option<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct AdvisedRun {
    #[serde(flatten)]
    pub remedy: Remedy,
    /// The overrides that it needs.
    pub overrides: Vec<String>,
    /// What the operator gives up with each of them.
    pub gives_up: Vec<String>,
    /// The `runbook repair` that starts this run, and goes on after it.
    pub repair_command: String,
    /// The `runbook exec` that starts only this run.
    pub exec_command: String,
}

#[derive(Clone, Debug, Serialize)]
pub struct NotChosen {
    pub runbook: String,
    pub reason: String,
}

/// Text from hosts stays on its line.
fn paragraph(start: &str, text: &str, style: Style) -> String {
    let indentation = " ".repeat(start.len() - start.trim_start().len() + 2);
    let text = escape_lines(text).replace('\n', " ");
    wrap(&format!("{start}{text}"), style.width, &indentation)
}

/// Each finding with its evidence. A task that several share is shown after the last of them.
pub fn findings_text(findings: &[Finding], style: Style) -> String {
    let mut out = String::new();
    for (at, finding) in findings.iter().enumerate() {
        let host = finding.host.as_ref().map(|host| format!("{host}: "));
        let summary = host.unwrap_or_default() + &finding.summary;
        out += &format!("{}\n", style.bad(paragraph("", &summary, style)));
        for evidence in &finding.evidence {
            out += &(paragraph("  ", evidence, style) + "\n");
        }
        let is_last = findings[at + 1..]
            .iter()
            .all(|later| later.task != finding.task);
        if let Some(task) = finding.task.as_ref().filter(|_| is_last) {
            out += &(paragraph("  to do: ", task, style) + "\n");
        }
    }
    out
}

impl Advice {
    /// For `status`. Commands aren't wrapped, so that they can be copied.
    pub fn text(&self, style: Style) -> String {
        self.lines(style, |run| {
            let step = format!("  only this step: {}", escape(&run.exec_command));
            (&run.repair_command, Some(step))
        })
    }

    /// For `repair`, which is about to start the run.
    pub fn choice_text(&self, style: Style) -> String {
        self.lines(style, |run| (&run.exec_command, None))
    }

    /// `command` returns the run's command, and a line to follow its description.
    fn lines(&self, style: Style, command: fn(&AdvisedRun) -> (&String, Option<String>)) -> String {
        let mut lines = Vec::new();
        if let Some(run) = &self.run {
            let (command, last) = command(run);
            lines.push(format!("{} {}", style.bold("next:"), escape(command)));
            lines.push(paragraph("  it ", &run.remedy.effect, style));
            for (name, loss) in run.overrides.iter().zip(&run.gives_up) {
                lines.push(paragraph("  ", &format!("with {name}, {loss}"), style));
            }
            lines.extend(last);
        }
        for NotChosen { runbook, reason } in &self.not_chosen {
            lines.push(paragraph(
                "not chosen: ",
                &format!("{runbook}: {reason}"),
                style,
            ));
        }
        lines.extend(
            self.task
                .iter()
                .map(|task| paragraph("to do: ", task, style)),
        );
        lines.iter().map(|line| format!("{line}\n")).collect()
    }
}
