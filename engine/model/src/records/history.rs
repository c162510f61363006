//! What hosts remember of runs, and how a run that hasn't finished is described.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::advice::command::{Command, REPAIR, RESUME, ROLLBACK, Subcommand, UNLOCK};
use crate::advice::{NextSteps, Suggestion};
use crate::event::RunEnd;
use crate::facts::LockFacts;
use crate::host::HostName;
use crate::impasse::Impasse;
use crate::units::age;

/// Seconds between two touches of a lock by the run that holds it.
pub const TOUCH_INTERVAL_S: u64 = 10;
/// Seconds without a touch after which a run's process counts as gone.
pub const SILENCE_LIMIT_S: u64 = 30;

/// A run in one line of a host's history. A later line about the same run replaces an earlier one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct RunSummary {
    pub run: String,
    pub runbook: String,
    pub cluster: String,
    /// `user@host` of who started it.
    pub operator: String,
    /// Milliseconds since the epoch, by that operator's clock.
    pub started_ms: i64,
    /// Reasons by the name of the override.
    pub overrides: BTreeMap<String, String>,
    /// Who resumed it or rolled it back, in order.
    pub continued_by: Vec<String>,
    /// Such as `at step 6 of 10 (Restore)`.
    pub position: String,
    /// It has changed something, or may have, and was neither finished nor undone.
    pub is_half_done: bool,
    pub can_roll_back: bool,
    /// None: it is running, or its process has died.
    pub end: Option<RunEnd>,
    /// Who gave it up with `runbook unlock`.
    pub unlocked_by: Option<String>,
}

impl RunSummary {
    /// Of two summaries of one run, the later one has the higher rank.
    pub fn rank(&self) -> impl Ord + use<> {
        let is_unlocked = self.unlocked_by.is_some();
        (self.continued_by.len(), self.end.is_some(), is_unlocked)
    }
}

/// Why a run is neither resumed nor undone without an override.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[serde(tag = "why", rename_all = "kebab-case")]
pub enum Overtaken {
    #[error("{operator} has unlocked it")]
    Unlocked { operator: String },
    #[error("run {run} of {operator} has changed the cluster since")]
    Changed { run: String, operator: String },
    /// It never got the lock, or the hosts have lost their records.
    #[error("the hosts have no record of it, so run {run} may have changed the cluster since")]
    Unrecorded { run: String },
}

impl Overtaken {
    pub const OVERRIDE: &'static str = "overtaken";

    pub fn by(later: &RunSummary) -> Self {
        Self::Changed {
            run: later.run.clone(),
            operator: later.continued_by.last().unwrap_or(&later.operator).clone(),
        }
    }
}

/// The end of a run that can't finish. `unlock` is the command that gives it up.
pub fn instead_of_resume(unlock: Command, why: &str) -> NextSteps {
    let effect = format!("gives that run up; {REPAIR} can then continue");
    NextSteps {
        rejected: vec![format!("resume: {why}")],
        ..NextSteps::run(Suggestion::new(unlock, effect))
    }
}

/// A run that holds the cluster's lock, or has stopped halfway.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct UnfinishedRun {
    pub run: String,
    pub lock: Option<LockFacts>,
    /// Seconds since its process last touched the lock, by the hosts' clocks. None if that is
    /// unknown: earlier releases don't touch their locks.
    pub silent_s: Option<u64>,
    /// None if the hosts have no journal of it.
    pub summary: Option<RunSummary>,
    /// An overtaken run can still hold the lock of a host that was down in the meantime.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub overtaken: Option<Overtaken>,
    /// Its last process ran on this control node, and has ended.
    #[serde(skip)]
    pub has_exited: bool,
    /// It was to rebuild a broken cluster, and the cluster has recovered without it.
    #[serde(skip)]
    pub is_needless: bool,
    /// It worked on pods, and its only journal is on another machine.
    #[serde(skip)]
    pub is_elsewhere: bool,
    /// See [`crate::plan::Plan::awaited_with_own_data`]. Empty if its plan is unknown.
    #[serde(skip)]
    pub awaited: BTreeSet<HostName>,
    /// Set if its last `resume` or `rollback` has made no progress, and the cause may still be there.
    #[serde(skip)]
    pub impasse: Option<Impasse>,
    /// The flags that make another command reach the same hosts.
    #[serde(skip)]
    pub flags: String,
}

impl UnfinishedRun {
    fn has_stopped(&self) -> bool {
        self.summary.as_ref().is_some_and(|s| s.end.is_some())
    }

    /// It is done or undone, but a host was unreachable when it released its locks.
    fn is_over(&self) -> bool {
        let end = self.summary.as_ref().and_then(|summary| summary.end.as_ref());
        matches!(end, Some(RunEnd::Done { .. } | RunEnd::RolledBack { .. }))
    }

    /// Who, what, where and how long ago.
    pub fn describe(&self) -> String {
        let run = &self.run;
        let Some(summary) = &self.summary else {
            let lock = self.lock.as_ref();
            let holder = lock.map(|lock| format!(" of {} since {}", lock.holder, lock.since));
            return format!("locked by run {run}{}", holder.unwrap_or_default());
        };
        let operator = summary.continued_by.last().unwrap_or(&summary.operator);
        let what = format!("the {} {run} of {operator}", summary.runbook);
        let position = &summary.position;
        match (&self.lock, self.silent_s) {
            (None, _) => format!("{what} has stopped {position}"),
            (Some(_), _) if self.is_over() => format!("still locked by {what}, which has ended"),
            (Some(_), _) if self.has_stopped() || self.has_exited => {
                format!("locked by {what}, which has stopped {position}")
            }
            (Some(_), None) => format!("locked by {what}: {position}"),
            (Some(_), Some(silent_s)) => {
                let silence = age(i64::try_from(silent_s).unwrap_or(i64::MAX));
                match silent_s < SILENCE_LIMIT_S {
                    true => format!("locked by {what}: {position}, last heard from {silence} ago"),
                    false => format!("locked by {what}: {position}, silent for {silence}"),
                }
            }
        }
    }

    fn suggest(&self, subcommand: Subcommand, effect: &str) -> Suggestion {
        Suggestion::new(subcommand.on(&self.flags).operand(&self.run), effect)
    }

    fn unlock(&self) -> Suggestion {
        self.suggest(UNLOCK, "gives that run up; its changes stay")
    }

    fn is_running(&self) -> bool {
        let is_silent = self.silent_s.is_some_and(|s| s >= SILENCE_LIMIT_S);
        !self.has_stopped() && !self.has_exited && !is_silent
    }

    /// What to do instead of resuming it. A rollback would wait for the same members.
    pub fn steps_to_end(&self, why_not_resume: &str) -> NextSteps {
        if self.is_running() || self.overtaken.is_some() {
            return self.next_steps();
        }
        instead_of_resume(UNLOCK.on(&self.flags).operand(&self.run), why_not_resume)
    }

    /// What to do about it.
    pub fn next_steps(&self) -> NextSteps {
        let suggest = |subcommand, effect| self.suggest(subcommand, effect);
        let unlock = self.unlock();
        if let Some(why) = &self.overtaken {
            return NextSteps::run(self.suggest(
                UNLOCK,
                &format!("releases the lock of that run, which is overtaken: {why}"),
            ));
        }
        if self.is_over() {
            return NextSteps::run(self.suggest(UNLOCK, "releases the lock that the run has left"));
        }
        let Some(summary) = &self.summary else {
            return NextSteps::task("wait for that run. If it has died, resume it or roll it back on the machine that started it, since the hosts have no journal of it").or(unlock);
        };
        if self.is_elsewhere {
            return NextSteps::task(
                "resume it or roll it back on the machine that started it, which has its journal",
            )
            .or(unlock);
        }

        let way_out =
            if summary.can_roll_back { suggest(ROLLBACK, "undoes that run") } else { unlock };
        let is_running = self.is_running();
        if self.is_needless {
            let steps = NextSteps::task("the cluster has recovered, so don't continue that run");
            return if is_running {
                steps.or(way_out)
            } else {
                NextSteps { next: Some(way_out), ..steps }
            };
        }
        if is_running {
            return NextSteps::task("wait for that run")
                .or(suggest(RESUME, "continues it, if its process has died"));
        }
        if let Some(impasse) = &self.impasse {
            let command = |subcommand: Subcommand| subcommand.on(&self.flags).operand(&self.run);
            let mut steps = impasse.next_steps(&command, summary.can_roll_back);
            if steps.next.is_none() && steps.tasks.is_empty() {
                steps.add_task("fix the cause of that run's failure");
            }
            return steps;
        }
        if matches!(summary.end, Some(RunEnd::Stuck { .. })) {
            return NextSteps::run(suggest(ROLLBACK, "tries the undo again")).or(self.unlock());
        }
        NextSteps::run(suggest(RESUME, "continues that run")).or(way_out)
    }
}
