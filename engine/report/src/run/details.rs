//! The additional output of `-v`. Commands are shown as the plan has them, without secrets.

use std::collections::BTreeMap;

use runbook_model::action::{Action, Outcome};
use runbook_model::event::Event;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, HostWork, PlannedAction};
use runbook_model::program::as_written;
use runbook_model::units::duration;

use super::tracker::Tracker;
use crate::plan::change_effect;
use crate::text::{escape, one_line, pad};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verbosity {
    /// One line per event.
    #[default]
    Normal,
    /// `-v`: also the result of each action, and what programs printed.
    Results,
    /// `-vv`: also commands, their output and durations.
    Commands,
    /// `-vvv`: also connections.
    Connections,
}

impl Verbosity {
    /// From the number of `-v`.
    pub const fn of(count: u8) -> Self {
        match count {
            0 => Self::Normal,
            1 => Self::Results,
            2 => Self::Commands,
            _ => Self::Connections,
        }
    }
}

/// Creates the lines that `-v` adds.
#[derive(Debug, Default)]
pub struct Details {
    verbosity: Verbosity,
    /// When each action of a host's current work started, in milliseconds since the epoch.
    started_ms: BTreeMap<HostName, BTreeMap<usize, i64>>,
}

/// Width of an action's result.
const RESULT_WIDTH: usize = 10;
/// Maximum width of a command, an output line or an effect.
const MAX_WIDTH: usize = 300;

impl Details {
    pub fn new(verbosity: Verbosity) -> Self {
        Self { verbosity, started_ms: BTreeMap::new() }
    }

    /// The lines for an event. `tracker` has already processed it.
    pub fn lines(&mut self, at_ms: i64, event: &Event, tracker: &Tracker) -> Vec<String> {
        let is_message = matches!(event, Event::ProgramPrinted { is_message: true, .. });
        if self.verbosity < Verbosity::Results && !is_message {
            return Vec::new();
        }
        let lines = match event {
            Event::WorkIntended { step, host, undo, .. } => {
                self.started_ms.remove(host);
                if *undo { Vec::new() } else { self.commands(*step, host, tracker) }
            }
            Event::ActionStarted { host, action, .. } => {
                let started = self.started_ms.entry(host.clone()).or_default();
                started.insert(*action, at_ms);
                Vec::new()
            }
            Event::ProgramPrinted { output, .. } => {
                // `-vv` has shown the output while the program ran.
                let shown =
                    if self.verbosity >= Verbosity::Commands { output.lines().count() } else { 0 };
                printed_lines(event).skip(shown).collect()
            }
            Event::Output { host, line, .. } => self.output(host, line),
            Event::WorkEnded { step, host, undo, outcomes, .. } => {
                self.results(at_ms, *step, host, *undo, outcomes, tracker)
            }
            Event::StepEnded { step, .. } => self.step_details(at_ms, *step, tracker),
            _ => Vec::new(),
        };
        lines.iter().map(|line| format!("      {line}")).collect()
    }

    /// The commands that a host will run.
    fn commands(&self, step: usize, host: &HostName, tracker: &Tracker) -> Vec<String> {
        if self.verbosity < Verbosity::Commands {
            return Vec::new();
        }
        let work = planned_work(step, host, tracker);
        let actions = work.into_iter().flat_map(|work| &work.actions);
        actions
            .map(|action| format!("{}: $ {}", escape(host.as_str()), command_text(action)))
            .collect()
    }

    fn output(&self, host: &HostName, line: &str) -> Vec<String> {
        if self.verbosity < Verbosity::Commands || line.trim().is_empty() {
            return Vec::new();
        }
        vec![format!("{}: | {}", escape(host.as_str()), one_line(line, MAX_WIDTH))]
    }

    /// One line per action: result, action, effect and duration.
    fn results(
        &mut self,
        at_ms: i64,
        step: usize,
        host: &HostName,
        undo: bool,
        outcomes: &[Outcome],
        tracker: &Tracker,
    ) -> Vec<String> {
        let started = self.started_ms.remove(host).unwrap_or_default();
        let actions = planned_work(step, host, tracker).map_or(&[][..], |work| &work.actions);
        let lines = outcomes.iter().enumerate().map(|(index, outcome)| {
            let action = actions.get(index).filter(|_| !undo);
            let what = action.map_or_else(
                || format!("{}action {}", if undo { "undo, " } else { "" }, index + 1),
                |action| with_effect(action, outcome),
            );
            let reads = action.is_some_and(|a| matches!(a.change, Change::Reads));
            let mut line = format!(
                "{}: {} {what}",
                escape(host.as_str()),
                pad(result_word(outcome, reads), RESULT_WIDTH)
            );
            let end = if index + 1 == outcomes.len() {
                Some(at_ms)
            } else {
                started.get(&(index + 1)).copied()
            };
            if let (Some(start), Some(end)) = (started.get(&index), end)
                && self.verbosity >= Verbosity::Commands
            {
                line += &format!(" in {}", elapsed(*start, end));
            }
            line
        });
        lines.collect()
    }

    /// Hosts without changes, and the duration of the step.
    fn step_details(&self, at_ms: i64, step: usize, tracker: &Tracker) -> Vec<String> {
        let view = tracker.steps.get(&step);
        let mut lines = Vec::new();
        let planned = tracker.planned_step(step).filter(|s| s.skipped.is_none());
        for work in planned.iter().flat_map(|s| &s.work) {
            if view.is_some_and(|s| s.hosts.contains_key(&work.host)) {
                continue;
            }
            for action in &work.actions {
                if matches!(action.change, Change::None { .. }) {
                    let outcome = Outcome::Done { changed: false };
                    lines.push(format!(
                        "{}: {} {}",
                        escape(work.host.as_str()),
                        pad(result_word(&outcome, false), RESULT_WIDTH),
                        with_effect(action, &outcome)
                    ));
                }
            }
        }
        let start = view.map(|s| s.started_ms).filter(|ms| *ms > 0 && !tracker.is_skipped(step));
        if let Some(start) = start.filter(|_| self.verbosity >= Verbosity::Commands) {
            lines.push(format!(
                "step {} took {}",
                tracker.shown_number(step),
                elapsed(start, at_ms)
            ));
        }
        lines
    }
}

/// What a program has printed, and then the value that it gave.
pub(super) fn printed_lines(event: &Event) -> impl Iterator<Item = String> {
    let mut lines = Vec::new();
    if let Event::ProgramPrinted { host, output, gave, withheld, .. } = event {
        let host = escape(host.as_str());
        lines.extend(output.lines().map(|line| format!("{host}: | {}", one_line(line, MAX_WIDTH))));
        lines.extend(
            withheld
                .iter()
                .map(|name| format!("{host}: {} is secret, and isn't stored", escape(name))),
        );
        lines.extend(gave.iter().map(|(name, value)| {
            format!("{host}: {} = {}", escape(name), one_line(value, MAX_WIDTH))
        }));
    }
    lines.into_iter()
}

fn planned_work<'t>(step: usize, host: &HostName, tracker: &'t Tracker) -> Option<&'t HostWork> {
    let step = tracker.planned_step(step)?;
    step.work.iter().find(|work| &work.host == host)
}

/// A shell command's text, or the plan's summary of any other action.
fn command_text(action: &PlannedAction) -> String {
    match &action.action {
        Action::Shell { script, env, late, .. } => {
            let script = as_written(script, env, &late.inputs);
            let mut lines = script.lines().map(str::trim).filter(|l| !l.is_empty());
            let first = one_line(lines.next().unwrap_or_default(), MAX_WIDTH);
            let more = if lines.next().is_some() { " …" } else { "" };
            format!("sh -c {first}{more}")
        }
        _ => one_line(&action.summary, MAX_WIDTH),
    }
}

/// The action and its effect, or why it failed.
fn with_effect(action: &PlannedAction, outcome: &Outcome) -> String {
    let summary = one_line(&action.summary, MAX_WIDTH);
    let why = match (outcome, &action.change) {
        (Outcome::Failed { reason, .. } | Outcome::Unknown { reason }, _) => reason,
        (Outcome::NotStarted, _) | (Outcome::Done { .. }, Change::Reads | Change::Opaque) => {
            return summary;
        }
        // The predicted change wasn't needed.
        (Outcome::Done { changed: false }, Change::Changes { .. } | Change::Unknown { .. }) => {
            return summary;
        }
        (Outcome::Done { changed: true }, Change::None { .. } | Change::Unknown { .. }) => {
            return summary;
        }
        (Outcome::Done { .. }, change) => change_effect(change),
    };
    format!("{summary} ({})", one_line(why, MAX_WIDTH))
}

const fn result_word(outcome: &Outcome, reads: bool) -> &'static str {
    match outcome {
        Outcome::Done { changed: true } => "changed",
        Outcome::Done { changed: false } if reads => "done",
        Outcome::Done { changed: false } => "unchanged",
        Outcome::Failed { .. } => "FAILED",
        Outcome::Unknown { .. } => "UNKNOWN",
        Outcome::NotStarted => "not run",
    }
}

fn elapsed(from_ms: i64, to_ms: i64) -> String {
    duration(u64::try_from(to_ms.saturating_sub(from_ms)).unwrap_or(0))
}
