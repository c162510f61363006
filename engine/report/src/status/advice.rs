//! Findings, and what to do about them.

use runbook_diagnosis::advice::NotChosen;
use runbook_diagnosis::distribution::Procedure;
use runbook_diagnosis::{Cause, Doubt, Finding, Remedy, not_checked};
use runbook_model::advice::command::Command;
use runbook_model::advice::{Job, NextSteps, Suggestion};
use runbook_model::view::View;
use serde::{Serialize, Serializer};

use super::found::{self, FoundCopy};
use super::key_outcome::KeyOutcome;
use crate::next_steps;
use crate::style::Style;
use crate::text::{escape, paragraph};

/// What to do next. Its run was planned, and no guard refused it.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Advice {
    pub run: Option<AdvisedRun>,
    /// If there is no run, because a person has to decide which data stays.
    pub choices: Vec<Choice>,
    pub not_chosen: Vec<NotChosen>,
    /// What a person has to do, beyond the tasks of the findings.
    pub task: Option<String>,
    /// The copies on the hosts that may have writes which the members lack.
    pub found: Vec<FoundCopy>,
    /// If the host is a former member or a clone: the `runbook repair` for the cluster that it names.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub other_cluster_command: Option<String>,
    /// The commands of k3s, RKE2 or k0s, which runbook doesn't run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub procedure: Option<Procedure>,
    /// Scripts get only the command to run next, if there is one.
    #[serde(rename = "command", serialize_with = "next_command")]
    pub steps: NextSteps,
    /// Set if a person's task may be better than the run and the choices.
    #[serde(skip)]
    pub doubt: Option<Doubt>,
    /// Whether the steps include a run that has stopped halfway.
    #[serde(skip)]
    pub has_stopped_run: bool,
    /// Whether a found copy may be better than all choices.
    #[serde(skip)]
    pub has_rival: bool,
    /// The value for `-e` that names the found copy which contains all other data.
    #[serde(skip)]
    pub best_copy: Option<String>,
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
    #[serde(serialize_with = "as_text")]
    pub exec_command: Command,
    #[serde(skip)]
    pub keys: KeyOutcome,
}

/// Like an [`AdvisedRun`], but `repair` never starts it.
#[derive(Clone, Debug, Serialize)]
pub struct Choice {
    #[serde(flatten)]
    pub remedy: Remedy,
    pub overrides: Vec<String>,
    pub gives_up: Vec<String>,
    #[serde(serialize_with = "as_text")]
    pub exec_command: Command,
    #[serde(skip)]
    pub keys: KeyOutcome,
}

impl From<AdvisedRun> for Choice {
    fn from(run: AdvisedRun) -> Self {
        Self {
            remedy: run.remedy,
            overrides: run.overrides,
            gives_up: run.gives_up,
            exec_command: run.exec_command,
            keys: run.keys,
        }
    }
}

impl Choice {
    /// What the run does, and what it gives up.
    fn description(&self, style: Style) -> Vec<String> {
        let overrides = self.overrides.iter().zip(&self.gives_up);
        let losses =
            overrides.map(|(name, loss)| paragraph("  ", &format!("with {name}, {loss}"), style));
        let effect = paragraph("  it ", &self.remedy.effect, style);
        [effect].into_iter().chain(losses).collect()
    }
}

/// Not a command: the command for only this run is an alternative.
fn job_text(job: &Job) -> String {
    let arguments = job
        .arguments()
        .into_iter()
        .map(|pair| format!(" -e {pair}"));
    job.runbook().to_owned() + &arguments.collect::<String>()
}

fn as_text<S: Serializer>(command: &Command, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(command)
}

fn next_command<S: Serializer>(steps: &NextSteps, serializer: S) -> Result<S::Ok, S::Error> {
    steps
        .next
        .as_ref()
        .map(ToString::to_string)
        .serialize(serializer)
}

/// Each finding with its evidence. A task that several share is shown after the last of them,
/// unless the `advice` at the end of the screen has it.
pub fn findings_text(findings: &[Finding], advice: &Advice, style: Style) -> String {
    listed(findings, advice, style, &|summary| {
        style.bad(paragraph("", summary, style))
    })
}

/// What deserves a look besides the findings, and what couldn't be checked.
pub fn warnings_text(view: &View, warnings: &[Finding], style: Style) -> String {
    let mut out = listed(warnings, &Advice::default(), style, &|summary| {
        style.warn(paragraph("warning: ", summary, style))
    });
    out.extend(
        not_checked(view)
            .iter()
            .map(|what| paragraph("not checked: ", what, style) + "\n"),
    );
    out
}

fn listed(
    findings: &[Finding],
    advice: &Advice,
    style: Style,
    heading: &dyn Fn(&str) -> String,
) -> String {
    let mut out = String::new();
    for (at, finding) in findings.iter().enumerate() {
        let host = finding.host.as_ref().map(|host| format!("{host}: "));
        let summary = host.unwrap_or_default() + &finding.summary;
        out += &format!("{}\n", heading(&summary));
        for evidence in &finding.evidence {
            out += &(paragraph("  ", evidence, style) + "\n");
        }
        let is_last = findings[at + 1..]
            .iter()
            .all(|later| later.task != finding.task);
        if let Some(task) = &finding.task
            && is_last
            && !advice.has_task_of(finding)
        {
            out += &(paragraph("  to do: ", task, style) + "\n");
        }
    }
    out
}

/// Hosts that do the same, one after the other, share their lines.
fn procedure_lines(procedure: &Procedure, style: Style) -> Vec<String> {
    let mut lines = vec![String::new(), paragraph("", &procedure.summary, style)];
    lines.extend(
        procedure
            .warnings
            .iter()
            .map(|text| style.warn(paragraph("warning: ", text, style))),
    );
    let mut blocks: Vec<(Vec<&str>, Vec<String>)> = Vec::new();
    for steps in procedure.steps.chunk_by(|a, b| a.host == b.host) {
        let host = steps[0].host.as_str();
        let commands: Vec<_> = steps
            .iter()
            .map(|step| format!("    {}", escape(&step.command)))
            .collect();
        match blocks.last_mut() {
            Some((hosts, same)) if *same == commands => hosts.push(host),
            _ => blocks.push((vec![host], commands)),
        }
    }
    for (number, (hosts, commands)) in (1..).zip(blocks) {
        lines.push(style.bold(format!(
            "{number}. on {}:",
            escape(&hosts.join(", then on "))
        )));
        lines.extend(commands);
    }
    lines
}

impl Advice {
    /// Whether the last lines say what to do about this finding.
    fn has_task_of(&self, finding: &Finding) -> bool {
        let tasks = &self.steps.tasks;
        let is_listed = finding.task.as_ref().is_some_and(|own| tasks.contains(own));
        let is_covered = (self.doubt.as_ref())
            .is_some_and(|doubt| doubt.covers(finding) && tasks.contains(&doubt.task()));
        // For a lock, they have commands instead.
        is_listed || is_covered || finding.cause == Cause::Locked
    }

    /// Whether a person has to pick from commands that aren't part of its last lines.
    pub const fn lists_commands(&self) -> bool {
        !self.choices.is_empty()
            || self.has_rival
            || self.procedure.is_some()
            || self.other_cluster_command.is_some()
    }

    /// For `status`.
    pub fn text(&self, style: Style) -> String {
        self.explanation(style) + &self.last_lines(style)
    }

    /// The run or the choices, and why nothing else was chosen. Commands aren't wrapped, so that they
    /// can be copied.
    pub fn explanation(&self, style: Style) -> String {
        self.with_rejected(&self.not_chosen, style)
    }

    /// The same, without the runs that weren't chosen.
    pub fn commands(&self, style: Style) -> String {
        self.with_rejected(&[], style)
    }

    /// Only the table of the copies that were found.
    pub fn copies(&self, style: Style) -> String {
        found::table(&self.found, style)
            .into_iter()
            .map(|line| line + "\n")
            .collect()
    }

    fn with_rejected(&self, rejected: &[NotChosen], style: Style) -> String {
        let mut lines = Vec::new();
        if let Some(command) = &self.other_cluster_command {
            lines.push(format!(
                "{} {}",
                style.bold("other cluster:"),
                escape(command)
            ));
        }
        for NotChosen { runbook, reason } in rejected {
            lines.push(paragraph(
                "not chosen: ",
                &format!("{runbook}: {reason}"),
                style,
            ));
        }
        lines.extend(found::table(&self.found, style));
        lines.extend(
            self.procedure
                .iter()
                .flat_map(|procedure| procedure_lines(procedure, style)),
        );
        if let Some(run) = &self.run {
            lines.push(format!(
                "{} {}",
                style.bold("repair starts with:"),
                escape(&job_text(&run.remedy.job))
            ));
            lines.extend(Choice::from(run.clone()).description(style));
            if !run.overrides.is_empty() {
                lines.extend(run.keys.lines().map(|line| paragraph("  ", &line, style)));
            }
        }
        if self.steps.next.is_none() && self.run.is_none() {
            lines.extend(found::commands(&self.found, &self.choices, style));
        }
        for choice in &self.choices {
            lines.push(format!(
                "{} {}",
                style.bold("choice:"),
                escape(&choice.exec_command.to_string())
            ));
            lines.extend(choice.description(style));
            lines.extend(
                choice
                    .keys
                    .lines()
                    .map(|line| paragraph("  ", &line, style)),
            );
        }
        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    /// The next thing to do. Nothing may be printed after it.
    pub fn last_lines(&self, style: Style) -> String {
        let mut steps = self.steps.clone();
        if let Some(run) = &self.run
            && !self.has_stopped_run
        {
            let effect = "starts only that run, without looking at the cluster again";
            steps
                .alternatives
                .insert(0, Suggestion::new(run.exec_command.clone(), effect));
        }
        next_steps::text(&steps, style)
    }
}
