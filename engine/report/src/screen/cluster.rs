//! The screen of a diagnosis, for `status` and `repair`.

use runbook_diagnosis::advice::stopped_run;
use runbook_diagnosis::{Cause, Finding, disabled_units, not_checked, unchecked_data};
use runbook_model::advice::Suggestion;
use runbook_model::shell::quote;
use runbook_model::view::View;

use super::causes::grouped;
use super::state::State;
use super::{Entry, Screen};
use crate::review::Tone;
use crate::status::{Advice, old_data, side_notes};
use crate::style::Style;

/// The recommended command, and two that lead to other outcomes.
const MOST_COMMANDS: usize = 3;

/// What is known about a cluster, and what to do about it.
#[derive(Clone, Copy)]
pub struct Diagnosed<'a> {
    pub view: &'a View,
    pub findings: &'a [Finding],
    pub warnings: &'a [Finding],
    pub advice: &'a Advice,
}

impl Screen {
    pub fn for_cluster(cluster: Diagnosed<'_>, style: Style, is_verbose: bool) -> Self {
        let Diagnosed { view, findings, advice, .. } = cluster;
        let mut screen = Self::new(style, is_verbose);
        let state = State::new(view, findings);
        screen.set_state(state.tone, &state.text);
        screen.add_diagnosis(&state, findings, view);
        screen.add_warnings(cluster);
        screen.listing = advice.listing(style);
        screen.add_advice(findings, advice);
        screen
    }

    /// Adds the findings below a sentence about the `state`, without repeating it.
    pub(super) fn add_diagnosis(&mut self, state: &State, findings: &[Finding], view: &View) {
        let (included, others): (Vec<_>, Vec<_>) = findings
            .iter()
            .partition(|found| !self.is_verbose && state.includes.contains(&found.cause));
        let evidence = included.first().map(|found| found.main_evidence());
        for line in evidence.unwrap_or_default() {
            self.add_cause(Entry::new(Tone::Plain, line));
        }
        self.add_findings(&others, Some(view));
    }

    /// Adds what `status` reports besides the findings: pods, versions, certificates that will expire,
    /// and a run that has stopped.
    pub fn add_side_notes(&mut self, view: &View, findings: &[Finding]) {
        let notes = side_notes(view, self.has_room(findings));
        self.notes.extend(notes);
        self.add_stopped_run(view);
        if let Some(run) = stopped_run(view)
            && findings.is_empty()
            && !self.steps.has_way()
        {
            self.steps = run.next_steps();
        }
    }

    /// Warns of a run that has stopped halfway. A run that still has its lock is one of the findings.
    pub fn add_stopped_run(&mut self, view: &View) {
        if let Some(run) = stopped_run(view) {
            self.warn(run.describe(), Vec::new());
        }
    }

    /// Whether to show what doesn't help with the findings.
    const fn has_room(&self, findings: &[Finding]) -> bool {
        self.is_verbose || findings.is_empty()
    }

    fn add_warnings(&mut self, cluster: Diagnosed<'_>) {
        let Diagnosed { view, findings, .. } = cluster;
        let has_room = self.has_room(findings);

        // Leases only matter as the possible reason why a member is slow.
        let is_slow = cluster.warnings.iter().any(|one| one.cause == Cause::Slow);
        let shown = (cluster.warnings.iter())
            .filter(|one| one.cause != Cause::ManyLeases || is_slow || self.is_verbose);
        for group in grouped(shown, |found| found.summary.clone()) {
            let mut details = Vec::new();
            if has_room {
                details = group.evidence(self.is_verbose);
                let mut tasks: Vec<_> = (group.findings.iter())
                    .filter_map(|found| Some(format!("to do: {}", found.task.as_ref()?)))
                    .collect();
                tasks.dedup();
                details.extend(tasks);
            }
            self.warn(format!("warning: {}", group.line()), details);
        }

        self.notes.extend(old_data(view));
        let disabled = disabled_units(view, findings);
        for same in disabled.chunk_by(|one, other| one.unit == other.unit) {
            let hosts: Vec<_> = same.iter().map(|spec| spec.host.as_str()).collect();
            let text = format!(
                "warning: etcd won't start at boot on {}, until you run `systemctl enable {}` there",
                hosts.join(", "),
                quote(&same[0].unit)
            );
            self.warn(text, Vec::new());
        }

        let unchecked = if has_room { not_checked(view) } else { unchecked_data(view) };
        for what in unchecked {
            self.add_note(Entry::new(Tone::Plain, format!("not checked: {what}")));
        }
    }

    fn add_advice(&mut self, findings: &[Finding], advice: &Advice) {
        if !self.is_verbose {
            self.most_commands = MOST_COMMANDS;
        }
        self.steps = advice.steps.clone();
        self.steps.choices.extend(advice.commands_for_copies());

        // A command may have taken the place of tasks, without saying what it does about them.
        let doubt = advice.doubt.as_ref();
        for finding in findings.iter().filter(|found| found.cause != Cause::Locked) {
            let is_covered = doubt.is_some_and(|doubt| doubt.covers(finding));
            // The operator may have emptied the cluster on purpose, and then mustn't restore it.
            let is_doubt = finding.cause == Cause::BehindBackup;
            if let Some(task) = &finding.task
                && (self.is_verbose || finding.is_obstacle() || is_doubt)
                && !is_covered
            {
                self.steps.add_task(task);
            }
        }

        // An override needs a person's decision, wherever it is offered.
        let alternatives = &mut self.steps.alternatives;
        let overrides: Vec<_> = alternatives.extract_if(.., |way| way.has_override()).collect();
        self.steps.choices.splice(..0, overrides);

        let not_chosen = advice.not_chosen.iter();
        for why in not_chosen.map(|run| format!("{}: {}", run.runbook, run.reason)) {
            if !self.steps.rejected.contains(&why) {
                self.steps.rejected.push(why);
            }
        }
        if let Some(run) = &advice.run
            && self.is_verbose
        {
            let effect = "starts only that run, without looking at the cluster again";
            let only = Suggestion::new(run.exec_command.clone(), effect);
            self.steps.alternatives.push(only);
            self.reasoning.push(format!("repair starts with: {}", run.job_text()));
        }
    }
}
