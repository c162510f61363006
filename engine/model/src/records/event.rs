//! What happens in a run, one event at a time: the journal's records and the reporters' input. The
//! run's state is a fold over them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::action::Outcome;
use crate::guard::Verdict;
use crate::host::HostName;
use crate::inspection::Baseline;
use crate::key_restore::WrittenKeys;
use crate::plan::Plan;
use crate::quorum::Quorum;
use crate::reasons::StopReason;
use crate::saved_plan::RunConnections;

/// An event with its time and position.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Record {
    /// From 0, without gaps.
    pub seq: u64,
    /// Milliseconds since the epoch, by the control host's clock: for people only, never for
    /// decisions.
    pub at_ms: i64,
    pub event: Event,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "kebab-case")]
pub enum Event {
    /// The run begins; carries the whole plan.
    RunStarted {
        plan: Box<Plan>,
        /// `user@host` of the operator.
        operator: String,
        /// SHA-256 of the plan file; none: planned on the spot.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        saved: Option<String>,
        /// How its hosts were reached; none: written by an older version.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reached: Option<Box<RunConnections>>,
    },
    /// Another process resumes the run, or rolls it back.
    Continued {
        /// Higher than that of every earlier process. The first process has turn 0.
        turn: u32,
        /// `user@host` of its operator.
        operator: String,
        /// Reasons by the name of the override.
        #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
        overrides: BTreeMap<String, String>,
    },
    /// The cluster's lock was taken on these hosts.
    Locked { hosts: Vec<HostName> },
    /// A guard was evaluated on a fresh view.
    GuardChecked {
        /// Step's number; none before the first.
        step: Option<usize>,
        /// Host about to be worked on, where the guard is per host.
        host: Option<HostName>,
        /// As written, arguments filled in.
        text: String,
        verdict: Verdict,
        /// Reason of an override that let the run continue.
        overridden: Option<String>,
    },
    /// What was wrong with the members, or unknown, before the first change.
    MembersInspected { baseline: Baseline },
    /// A step begins.
    StepStarted { step: usize },
    /// Written before work is sent: from now on the host may have been changed.
    WorkIntended {
        step: usize,
        host: HostName,
        /// From 1.
        attempt: u32,
        /// The undo actions are sent.
        undo: bool,
    },
    /// An action on a host began (not journaled; for live view).
    ActionStarted {
        step: usize,
        host: HostName,
        /// Index in the host's actions.
        action: usize,
    },
    /// A line of output, or progress of a transfer (not journaled).
    Output {
        step: usize,
        host: HostName,
        /// Escaped, cut to 200 characters.
        line: String,
        /// Bytes done and total, for transfers.
        transfer: Option<(u64, u64)>,
    },
    /// Work left something out, and the operator has to know. It didn't fail because of that.
    Warning { step: usize, host: HostName, text: String },
    /// What `restore-keys` has written in all attempts so far. Its undo takes back only these writes.
    KeysWritten {
        step: usize,
        host: HostName,
        /// Index in the host's actions.
        action: usize,
        revisions: WrittenKeys,
    },
    /// What a program that succeeded has printed.
    ProgramPrinted {
        step: usize,
        host: HostName,
        /// Both ends of it, escaped.
        output: String,
        /// The name after `gives`, and the value.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        gave: Option<(String, String)>,
        /// The name after `gives`, if the value is secret.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        withheld: Option<String>,
        /// It comes from `print`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        is_message: bool,
    },
    /// Where a host has kept the old content of a data directory.
    DataKept {
        step: usize,
        host: HostName,
        /// Index in the host's actions.
        action: usize,
        /// Escaped.
        path: String,
    },
    /// The outcomes of a host's part of a step.
    WorkEnded {
        step: usize,
        host: HostName,
        /// From 1.
        attempt: u32,
        /// The undo actions were sent.
        undo: bool,
        /// One per action, in their order.
        outcomes: Vec<Outcome>,
        took_ms: u64,
    },
    /// A host was left out.
    HostSkipped { step: usize, host: HostName, reason: String },
    /// A step has ended on all its hosts.
    StepEnded { step: usize, end: StepEnd },
    /// A resumed run has to repeat these steps: its trial restores, or its set-ups and cleanups if it
    /// has cleaned up already.
    StepsReopened { steps: Vec<usize> },
    /// Quorum as just observed.
    QuorumSeen { quorum: Quorum },
    /// The operator confirmed what can't be undone.
    Confirmed {
        /// What was shown.
        prompt: String,
    },
    /// The run started what can't be undone.
    IrreversiblePassed,
    /// The operator asked to stop (Ctrl-C): running work finishes, nothing new starts.
    StopRequested,
    /// Undo begins.
    RollbackStarted { reason: StopReason },
    /// The lock was released on these hosts.
    Unlocked { hosts: Vec<HostName> },
    /// The run is over.
    RunEnded { end: RunEnd },
}

impl Event {
    /// Whether the journal keeps it. Output and live progress are not kept.
    pub const fn is_durable(&self) -> bool {
        !matches!(self, Event::Output { .. } | Event::ActionStarted { .. })
    }
}

/// How a step ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum StepEnd {
    /// Done on all hosts, nothing changed.
    Unchanged,
    /// Done, something changed.
    Changed,
    /// Left out by the plan.
    Skipped,
    /// A guard refused; nothing was started on the hosts it guards.
    Refused,
    /// Failed on at least one host.
    Failed,
    /// A host could not be reached.
    Unreachable,
    /// At least one outcome is unknown.
    Unknown,
    /// An `ensure` didn't become true in time.
    NotEnsured,
    /// Stopped by the operator before it was done.
    Interrupted,
}

/// How a run ended; each has its published exit code.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "end", rename_all = "kebab-case")]
pub enum RunEnd {
    /// All done.
    Done {
        /// Whether anything was changed.
        changed: bool,
    },
    /// A guard refused before anything was changed.
    Refused {
        /// Guard's text and verdict.
        reason: StopReason,
    },
    /// A step failed; its changes stay.
    Failed { reason: StopReason },
    /// A host couldn't be reached; earlier changes stay.
    Unreachable { reason: String },
    /// A step failed, and its changes were undone.
    RolledBack {
        /// Why it failed.
        reason: StopReason,
        /// What was done and can't be undone: `install packages etcd-server on etcd1, etcd2`.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        except: Vec<String>,
    },
    /// The outcome of something that was started is unknown.
    Unknown { reason: String },
    /// Another run holds the lock.
    Locked {
        /// Who, and since when.
        holder: String,
    },
    /// It had started, but doesn't hold a lock that it needs now. Its changes stay.
    LockLost { reason: String },
    /// An undo failed: a person is needed.
    Stuck { reason: String },
    /// Stopped by the operator; can be resumed.
    Interrupted,
}

impl RunEnd {
    /// Whether the run has ended at a prompt, so that there is no cause to fix.
    pub fn is_declined(&self) -> bool {
        matches!(
            self,
            RunEnd::Refused { reason } | RunEnd::Failed { reason } | RunEnd::RolledBack { reason, .. }
                if matches!(reason, StopReason::Declined { .. } | StopReason::NewCa { .. })
        )
    }

    /// The published exit code.
    pub const fn exit_code(&self) -> u8 {
        match self {
            RunEnd::Done { .. } => 0,
            RunEnd::Failed { reason: StopReason::NewCa { .. } } | RunEnd::Refused { .. } => 3,
            RunEnd::Failed { .. } => 2,
            RunEnd::Unreachable { .. } => 4,
            RunEnd::RolledBack { .. } => 5,
            RunEnd::Unknown { .. } => 6,
            RunEnd::Locked { .. } | RunEnd::LockLost { .. } => 7,
            RunEnd::Stuck { .. } => 9,
            RunEnd::Interrupted => 130,
        }
    }
}
