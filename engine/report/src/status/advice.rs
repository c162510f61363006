//! What to do about a cluster's findings, and what each way costs.

use runbook_diagnosis::advice::{NotChosen, PlannedRemedy, Selection};
use runbook_diagnosis::distribution::Procedure;
use runbook_diagnosis::{DISCARD, Doubt, Finding, HOSTS_ARE_GONE, Remedy, WRITES_SINCE_BACKUP};
use runbook_model::advice::command::{Command, REPAIR};
use runbook_model::advice::{Job, NextSteps, Suggestion};
use runbook_model::view::View;
use serde::{Serialize, Serializer};

use super::found::{self, FoundCopy};
use super::key_outcome::{KeyOutcome, sort_by_loss};
use crate::screen::losing;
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

impl PlannedRemedy for AdvisedRun {
    fn remedy(&self) -> &Remedy {
        &self.remedy
    }

    fn overrides(&self) -> &[String] {
        &self.overrides
    }

    fn may_be_recommended(&self) -> bool {
        self.keys.may_be_recommended()
    }

    fn command(&self) -> Command {
        self.exec_command.clone()
    }
}

impl AdvisedRun {
    /// The runbook and its parameters.
    pub(crate) fn job_text(&self) -> String {
        let job = &self.remedy.job;
        let arguments = job.arguments().into_iter().map(|pair| format!(" -e {pair}"));
        job.runbook().to_owned() + &arguments.collect::<String>()
    }
}

impl Choice {
    /// What the operator accepts besides the loss of keys.
    pub(super) fn other_risks(&self) -> impl Iterator<Item = &String> {
        let all = self.overrides.iter().zip(&self.gives_up);
        let is_loss = |risk: &str| [DISCARD.1, WRITES_SINCE_BACKUP].contains(&risk);
        all.filter(move |(name, risk)| *name != "behind-another" && !is_loss(risk))
            .map(|(_, risk)| risk)
    }

    /// When the run is right, what it does, and what that costs. If it has rivals, also how many keys
    /// it keeps.
    fn cost(&self, doubt: Option<&Doubt>, has_rivals: bool) -> String {
        // The plan knows better than the advice what a restore loses.
        let effect = match self.remedy.job {
            Job::Restore { .. } => &self.remedy.action,
            _ => &self.remedy.effect,
        };
        let loses = losing(self.keys.loses());
        let mut text = doubt.map_or_else(String::new, |doubt| doubt.condition() + ": ");
        text += &if has_rivals {
            format!("{effect}\nkeeps {}; {loses}", self.keys.keeps())
        } else if self.keys.loses() == "nothing" && !effect.contains([',', ';']) {
            format!("{effect}, and loses nothing")
        } else {
            format!("{effect}; {loses}")
        };

        let has_condition = matches!(doubt, Some(Doubt::MayComeBack(_) | Doubt::NotInInventory(_)));
        for risk in self.other_risks() {
            if !has_condition || risk != HOSTS_ARE_GONE {
                text += &format!("\n{risk}");
            }
        }
        text
    }
}

fn as_text<S: Serializer>(command: &Command, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(command)
}

fn next_command<S: Serializer>(steps: &NextSteps, serializer: S) -> Result<S::Ok, S::Error> {
    steps.next.as_ref().map(ToString::to_string).serialize(serializer)
}

/// Hosts that do the same, one after the other, share their lines.
fn procedure_lines(procedure: &Procedure, style: Style) -> Vec<String> {
    let mut lines = vec![String::new(), paragraph("", &procedure.summary, style)];
    lines.extend(
        procedure.warnings.iter().map(|text| style.warn(paragraph("warning: ", text, style))),
    );
    let mut blocks: Vec<(Vec<&str>, Vec<String>)> = Vec::new();
    for steps in procedure.steps.chunk_by(|a, b| a.host == b.host) {
        let host = steps[0].host.as_str();
        let commands: Vec<_> =
            steps.iter().map(|step| format!("    {}", escape(&step.command))).collect();
        match blocks.last_mut() {
            Some((hosts, same)) if *same == commands => hosts.push(host),
            _ => blocks.push((vec![host], commands)),
        }
    }
    for (number, (hosts, commands)) in (1..).zip(blocks) {
        lines.push(style.bold(format!("{number}. on {}:", escape(&hosts.join(", then on ")))));
        lines.extend(commands);
    }
    lines
}

impl Advice {
    /// `options` are those of the operator's command.
    pub fn new(
        selection: Selection<AdvisedRun>,
        view: &View,
        findings: &[Finding],
        options: &str,
    ) -> Self {
        let mut steps = selection.next_steps(view, findings, options);
        let mut choices: Vec<_> = selection.choices.into_iter().map(Choice::from).collect();
        sort_by_loss(&mut choices);

        // Only the steps for a lock have no `repair`.
        let mut ways = steps.next.iter_mut().chain(&mut steps.alternatives);
        let is_repair = |way: &&mut Suggestion| {
            (way.command.as_ref()).is_some_and(|command| command.subcommand == REPAIR)
        };
        if let Some(run) = &selection.run
            && let Some(way) = ways.find(is_repair)
        {
            way.effect = Some(Choice::from(run.clone()).cost(selection.doubt.as_ref(), false));
        }

        for choice in &choices {
            let cost = choice.cost(selection.doubt.as_ref(), choices.len() > 1);
            match &mut steps.next {
                Some(next) if next.command.as_ref() == Some(&choice.exec_command) => {
                    next.effect = Some(cost);
                }
                Some(_) | None => {
                    let way = Suggestion::new(choice.exec_command.clone(), cost);
                    steps.choices.push(way);
                }
            }
        }
        Self {
            run: selection.run,
            choices,
            not_chosen: selection.not_chosen,
            task: selection.task.map(|task| task.text),
            steps,
            doubt: selection.doubt,
            ..Self::default()
        }
    }

    /// Whether a person has to pick from commands that only `status` and `repair` list.
    pub const fn lists_commands(&self) -> bool {
        !self.choices.is_empty()
            || self.has_rival
            || self.procedure.is_some()
            || self.other_cluster_command.is_some()
    }

    /// What the tasks refer to. Commands aren't wrapped, so that they can be copied.
    pub(crate) fn listing(&self, style: Style) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(command) = &self.other_cluster_command {
            let label = style.bold("other cluster:");
            lines.push(format!("{label} {}", escape(command)));
        }
        lines.extend(found::table(&self.found, style));
        if let Some(procedure) = &self.procedure {
            lines.extend(procedure_lines(procedure, style));
        }
        lines
    }

    /// If nothing is recommended, a command for each found copy that is worth choosing.
    pub(crate) fn commands_for_copies(&self) -> Vec<Suggestion> {
        if self.steps.next.is_some() || self.run.is_some() {
            return Vec::new();
        }
        found::commands(&self.found, &self.choices).collect()
    }
}
