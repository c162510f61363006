//! Notices that `resume` or `rollback` has got no further than the command before it. Nothing
//! recommends the same command then: not the run's last screen, nor `status`, nor `repair`.

use std::collections::{BTreeMap, BTreeSet};

use crate::action::Outcome;
use crate::advice::command::{Command, RESUME, ROLLBACK, Subcommand, UNLOCK};
use crate::advice::{NextSteps, Suggestion};
use crate::event::{Event, RunEnd};
use crate::host::HostName;
use crate::plan::Plan;
use crate::reasons::StopReason;

/// Why the last `resume` or `rollback` of a run has made no progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Impasse {
    /// These hosts didn't respond.
    Unreachable(Vec<HostName>),
    /// Only a person can tell whether an interrupted shell command may run again.
    UnknownCommand { step: String, host: HostName },
    /// A step or a check has failed.
    Failure,
    /// An undo has failed.
    FailedUndo,
}

impl Impasse {
    /// `command` makes a command for this run.
    pub fn next_steps(
        &self,
        command: &dyn Fn(Subcommand) -> Command,
        can_roll_back: bool,
    ) -> NextSteps {
        let once_done = |subcommand| Suggestion::new(command(subcommand), "once that is done");
        let undo = can_roll_back.then(|| Suggestion::new(command(ROLLBACK), "undoes the run"));
        let unlock = Suggestion::new(command(UNLOCK), "gives the run up; its changes stay");
        match self {
            // A rollback needs the same hosts.
            Self::Unreachable(hosts) => {
                let names: Vec<_> = hosts.iter().map(HostName::as_str).collect();
                let task = format!(
                    "make {} reachable again; until then, the run gets no further",
                    names.join(", ")
                );
                NextSteps::task(task).or(once_done(RESUME)).or(unlock)
            }
            Self::UnknownCommand { step, host } => {
                let mut steps = NextSteps::task(format!(
                    "check on {host} how far the shell command of the step \"{step}\" got"
                ));
                steps.choices.push(Suggestion::new(
                    command(RESUME).flag("--repeat-unknown"),
                    "runs that command again, and continues",
                ));
                steps.or(undo.unwrap_or(unlock))
            }
            Self::Failure => {
                let again =
                    "tries again, once you have fixed the cause; the last try got no further";
                let again = Suggestion::new(command(RESUME), again);
                match undo {
                    Some(undo) => NextSteps::run(undo).or(again),
                    None => NextSteps::default().or(again).or(unlock),
                }
            }
            Self::FailedUndo => {
                let task = "fix what keeps the undo from working; the last try got no further";
                NextSteps::task(task).or(once_done(ROLLBACK)).or(unlock)
            }
        }
    }
}

/// A host's part of a step, or its undo.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Work {
    step: usize,
    host: HostName,
    is_undo: bool,
}

/// Each counts as progress only once, because every attempt repeats hooks and cleanups.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Milestone {
    StepStarted(usize),
    Done(Work),
    /// Work with an unknown outcome was sent again.
    Repeated(Work),
    RollbackStarted,
}

/// How far a run has come: a fold over its events.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Headway {
    reached: BTreeSet<Milestone>,
    /// The last process continues the run, and has reached no new milestone.
    is_stalled: bool,
    is_rolling_back: bool,
    /// The hosts that the last process has locked, and so has reached.
    locked: BTreeSet<HostName>,
    unknown: BTreeMap<Work, Vec<Outcome>>,
}

impl Headway {
    pub fn apply(&mut self, event: &Event) {
        let work = |step: &usize, host: &HostName, is_undo: &bool| Work {
            step: *step,
            host: host.clone(),
            is_undo: *is_undo,
        };
        match event {
            Event::Continued { .. } => {
                self.is_stalled = true;
                self.locked.clear();
            }
            Event::Locked { hosts } => self.locked.extend(hosts.iter().cloned()),
            Event::StepStarted { step } => self.reach(Milestone::StepStarted(*step)),
            // A `resume` that fails may start a rollback. That `rollback` starts one is no progress.
            Event::RollbackStarted { reason } => {
                self.is_rolling_back = true;
                if !matches!(reason, StopReason::Requested { .. }) {
                    self.reach(Milestone::RollbackStarted);
                }
            }
            Event::WorkIntended { step, host, undo, .. } => {
                let work = work(step, host, undo);
                if self.unknown.remove(&work).is_some() {
                    self.reach(Milestone::Repeated(work));
                }
            }
            Event::WorkEnded { step, host, undo, outcomes, .. } => {
                self.end_work(work(step, host, undo), outcomes)
            }
            Event::RunStarted { .. }
            | Event::GuardChecked { .. }
            | Event::MembersInspected { .. }
            | Event::ActionStarted { .. }
            | Event::Output { .. }
            | Event::Warning { .. }
            | Event::KeysWritten { .. }
            | Event::ProgramPrinted { .. }
            | Event::DataKept { .. }
            | Event::HostSkipped { .. }
            | Event::StepEnded { .. }
            | Event::StepsReopened { .. }
            | Event::QuorumSeen { .. }
            | Event::Confirmed { .. }
            | Event::IrreversiblePassed
            | Event::StopRequested
            | Event::Unlocked { .. }
            | Event::RunEnded { .. } => {}
        }
    }

    fn reach(&mut self, milestone: Milestone) {
        if self.reached.insert(milestone) {
            self.is_stalled = false;
        }
    }

    fn end_work(&mut self, work: Work, outcomes: &[Outcome]) {
        self.unknown.remove(&work);
        let is_unknown = |outcome: &Outcome| matches!(outcome, Outcome::Unknown { .. });
        let is_done = |outcome: &Outcome| matches!(outcome, Outcome::Done { .. });
        if outcomes.iter().any(is_unknown) {
            self.unknown.insert(work, outcomes.to_vec());
        } else if outcomes.iter().all(is_done) {
            self.reach(Milestone::Done(work));
        }
    }

    /// None if the last process has made progress, or if the operator has stopped it.
    pub fn impasse(&self, plan: &Plan, end: &RunEnd) -> Option<Impasse> {
        if !self.is_stalled || end.is_declined() {
            return None;
        }
        let failure = if self.is_rolling_back { Impasse::FailedUndo } else { Impasse::Failure };
        match end {
            RunEnd::Unknown { .. } | RunEnd::Unreachable { .. } => {
                let cause = self.unreachable(plan).or_else(|| self.unknown_command(plan));
                Some(cause.unwrap_or(failure))
            }
            RunEnd::Stuck { .. } => Some(Impasse::FailedUndo),
            RunEnd::Failed { reason: StopReason::NewCa { .. } }
            | RunEnd::Done { .. }
            | RunEnd::RolledBack { .. }
            | RunEnd::Refused { .. }
            | RunEnd::Locked { .. }
            | RunEnd::LockLost { .. }
            | RunEnd::Interrupted => None,
            RunEnd::Failed { .. } => Some(failure),
        }
    }

    fn unreachable(&self, plan: &Plan) -> Option<Impasse> {
        let mut hosts: Vec<_> = plan.locks_by_host().into_keys().cloned().collect();
        hosts.retain(|host| !self.locked.contains(host) && !host.is_hostless());

        // Other hosts may have been off all along, such as that of a member which the run replaces.
        hosts.retain(|host| {
            if self.unknown.is_empty() {
                let mut work = plan.steps().flat_map(|step| &step.work);
                work.any(|work| work.host == *host)
            } else {
                self.unknown.keys().any(|work| work.host == *host)
            }
        });
        (!hosts.is_empty()).then_some(Impasse::Unreachable(hosts))
    }

    fn unknown_command(&self, plan: &Plan) -> Option<Impasse> {
        self.unknown.iter().find_map(|(work, outcomes)| {
            let step = plan.steps().find(|step| step.number == work.step)?;
            let planned = step.work.iter().find(|own| own.host == work.host)?;
            let may_repeat = if work.is_undo {
                plan.may_repeat_undo(planned)
            } else {
                plan.may_repeat(planned, outcomes)
            };
            (!may_repeat).then(|| Impasse::UnknownCommand {
                step: step.title.clone(),
                host: work.host.clone(),
            })
        })
    }
}
