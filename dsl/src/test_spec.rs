//! Checked tests of a runbook: the simulated cluster, the events, and the expected result.

use std::collections::{BTreeMap, BTreeSet};

use crate::checked::GuardUse;
use crate::expr::Expr;
use crate::span::{Node, Span};

/// `test "..." { ... }`.
#[derive(Clone, Debug)]
pub struct Test {
    /// The test's description.
    pub name: Node<String>,
    /// The state when the run starts.
    pub given: TestSetup,
    /// Events, in order.
    pub when: Vec<Node<TestEvent>>,
    /// Expected state at the end.
    pub expect: Vec<Node<Expectation>>,
}

/// The `given` lines of a test.
#[derive(Clone, Debug, Default)]
pub struct TestSetup {
    /// Number of members, on hosts `etcd1` to `etcdN`. Zero if there is no cluster.
    pub members: usize,
    /// Whether a line says `cluster of N`. With `--given`, the inventory has the number otherwise.
    pub has_given_size: bool,
    /// Number of additional hosts in the group `etcd` that have no member yet.
    pub fresh: usize,
    /// The hosts of an inventory, which replace the numbered ones. The members' group is first.
    pub named_hosts: Vec<String>,
    /// Number of hosts in other groups.
    pub groups: BTreeMap<String, usize>,
    /// Hosts that aren't healthy members, with their conditions.
    pub hosts: Vec<(String, HostCondition)>,
    /// Hosts that aren't in the inventory's group `etcd`, although they have a member.
    pub missing_hosts: BTreeSet<String>,
    /// Snapshot files, by parameter.
    pub files: BTreeMap<String, FileCondition>,
    /// etcd version of the members.
    pub version: Option<String>,
    /// The database is over its quota and the NOSPACE alarm is active.
    pub full: bool,
    /// Number of keys.
    pub keys: Option<u64>,
    /// Keys with their values, in addition to those.
    pub key_values: BTreeMap<String, String>,
    /// Bytes of the database file, by host.
    pub db_sizes: BTreeMap<String, u64>,
    /// Bytes of that file that are in use, by host.
    pub sizes_in_use: BTreeMap<String, u64>,
    /// The alarm that names a member, by host.
    pub alarms: BTreeMap<String, MemberAlarm>,
    /// Revision of the database.
    pub revision: Option<u64>,
    /// Parameters of the run.
    pub parameters: BTreeMap<String, Node<Expr>>,
    /// Inventory variables by host and name. Without a host, they are for all.
    pub variables: BTreeMap<(Option<String>, String), Node<Expr>>,
    /// Guards that the operator overrides.
    pub overrides: BTreeSet<String>,
    pub host_files: Vec<HostFile>,
    /// What programs print; none: they fail. If several lines match a program, the last one counts.
    pub programs: Vec<(ProgramPattern, Option<String>)>,
}

/// The value of `member.alarm = ...`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberAlarm {
    NoSpace,
    Corrupt,
}

/// `file PATH = TEXT on HOSTS`.
#[derive(Clone, Debug)]
pub struct HostFile {
    pub path: String,
    pub text: String,
    pub hosts: Vec<String>,
}

/// The programs that contain a text, on these hosts.
#[derive(Clone, Debug)]
pub struct ProgramPattern {
    pub text: String,
    pub hosts: Vec<String>,
}

impl TestSetup {
    /// Names of all hosts.
    pub fn all_hosts(&self) -> Vec<String> {
        if !self.named_hosts.is_empty() {
            return self.named_hosts.clone();
        }
        let etcd = (1..=self.members + self.fresh).map(|n| format!("etcd{n}"));
        let others = self
            .groups
            .iter()
            .flat_map(|(group, count)| (1..=*count).map(move |n| format!("{group}{n}")));
        etcd.chain(others).collect()
    }
}

/// The state of a host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HostCondition {
    /// etcd is stopped.
    Down,
    /// The host is powered off.
    Dead,
    /// Unreachable from this machine and from the other members.
    Unreachable,
    /// The member is a learner that was never promoted.
    Learner,
    /// The host is back: powered on, reachable, with its services running.
    Back,
}

/// The state of a snapshot file on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileCondition {
    /// The file doesn't exist.
    Missing,
    /// The file is corrupt.
    Corrupt,
    /// The snapshot is from another cluster.
    Foreign,
    /// The snapshot can't be read by etcd versions older than this one.
    OfVersion(String),
}

/// An event in a test.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TestEvent {
    /// `etcd2 is dead after "..."`. Without a step, it happens after the run has stopped.
    HostsChange {
        hosts: Vec<String>,
        /// Their new state.
        state: HostCondition,
        at: Option<EventTime>,
    },
    /// `connection to etcd2 drops in "..."`: the host does its work, but the response is lost.
    ConnectionDrops {
        host: String,
        /// Span of the step's head.
        step: Span,
    },
    /// `etcd2 fails in "..."`: its first action in the step fails and has no effect.
    ActionFails {
        host: String,
        /// Span of the step's head.
        step: Span,
    },
    /// `key "NAME" = "TEXT" in "..."`: a client writes it. Without a step, after the run has stopped.
    KeyChanges { key: String, value: String, at: Option<EventTime> },
    /// `runbook is killed after "..."`.
    RunbookKilled(EventTime),
    /// `operator resumes`.
    OperatorResumes,
    /// `operator rolls back`.
    OperatorRollsBack,
}

/// When an event happens during the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EventTime {
    pub phase: StepPhase,
    /// Span of the step's head.
    pub step: Span,
}

/// When something happens, relative to a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StepPhase {
    /// When the step starts, before any of its actions.
    Before,
    /// When the first host receives its first action.
    In,
    /// When the step ends.
    After,
}

/// An expectation about a run.
#[derive(Clone, Debug)]
pub enum Expectation {
    /// How the run ends, and the guard that refused it, if named.
    Outcome(RunOutcome, Option<String>),
    /// The run changed nothing.
    NothingChanged,
    /// All these hosts have the file.
    File(HostFile),
    /// Whether a `shell` program ran on any of these hosts.
    ProgramRan(ProgramPattern, bool),
    /// A guard that must hold at the end.
    Guard(Box<GuardUse>),
}

/// How a run ends. Each has its own exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    /// Exit code 0.
    Done,
    /// A step failed. Exit code 2.
    Failed,
    /// A guard refused the run, and nothing was changed. Exit code 3.
    Refused,
    /// A host was unreachable. Exit code 4.
    Unreachable,
    /// The run failed and was rolled back. Exit code 5.
    RolledBack,
    /// The outcome of an action is unknown. Exit code 6.
    Unknown,
    /// The run needs a person. Exit code 9.
    Stuck,
    /// Invalid parameter, inventory or file. Exit code 10.
    BadInput,
    /// The run was killed and not resumed. Exit code 130.
    Interrupted,
}

impl RunOutcome {
    pub const ALL: [RunOutcome; 9] = [
        RunOutcome::Done,
        RunOutcome::Failed,
        RunOutcome::Refused,
        RunOutcome::Unreachable,
        RunOutcome::RolledBack,
        RunOutcome::Unknown,
        RunOutcome::Stuck,
        RunOutcome::BadInput,
        RunOutcome::Interrupted,
    ];

    pub const fn as_str(self) -> &'static str {
        match self {
            RunOutcome::Done => "done",
            RunOutcome::Failed => "failed",
            RunOutcome::Refused => "refused",
            RunOutcome::Unreachable => "unreachable",
            RunOutcome::RolledBack => "rolled back",
            RunOutcome::Unknown => "unknown",
            RunOutcome::Stuck => "stuck",
            RunOutcome::BadInput => "bad input",
            RunOutcome::Interrupted => "interrupted",
        }
    }
}
