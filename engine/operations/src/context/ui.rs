//! How operations reach the operator while they work. Their results are returned instead.

use std::collections::BTreeMap;
use std::sync::Arc;

use miette::Diagnostic;
use runbook_diagnosis::Finding;
use runbook_fleet::Progress;
use runbook_model::event::{Event, Record};
use runbook_model::history::UnfinishedRun;
use runbook_model::plan::{Plan, PlanStep};
use runbook_model::secret::SecretText;
use runbook_model::view::View;
use runbook_plan::Drift;
use runbook_run::RunState;

use super::Failure;

/// Something that the operator should see before the operation ends.
pub enum Notice<'a> {
    /// Text from hosts and files in it is already escaped.
    Info(&'a str),
    /// Like `Info`, but a sentence that may be wrapped.
    Remark(&'a str),
    /// What a person still has to do after a run that has succeeded. It is already escaped.
    Task(&'a str),
    /// Like `Info`, but only of use to someone who is watching.
    Waiting(&'a str),
    /// What a login plugin of kubectl has printed, such as a code to enter. It isn't escaped, and is
    /// never held back.
    Login(&'a str),
    /// One line, which isn't escaped.
    Warning(&'a str),
    Diagnostic(&'a dyn Diagnostic),
    /// Another run is in the way, or has stopped halfway.
    Unfinished(&'a UnfinishedRun),
    Refused(&'a Plan),
    /// Guards refuse the plan of one cluster in a fleet. The fleet's summary shows them to people.
    RefusedInFleet(&'a Plan),
    /// With the reason.
    NothingToDo(&'a str),
    /// A run has finished, and that of a `then run` line begins.
    LaterRun,
    /// This plan is about to run.
    Starting {
        plan: &'a Plan,
        view: &'a View,
        /// The operator is asked next, and so has to see the plan in any format.
        is_asked: bool,
    },
    /// The operator is about to be asked whether a run may be resumed or rolled back.
    Continuing {
        plan: &'a Plan,
        state: &'a RunState,
        is_undone: bool,
    },
    /// A dry run of a fleet has made this plan for the cluster.
    Planned(&'a Plan),
    /// What has changed since a plan was saved.
    PlanDrift {
        made_s: i64,
        drift: &'a [Drift],
    },
    /// What has changed since a run started.
    InventoryDrift {
        run: &'a str,
        drift: &'a [Drift],
        is_accepted: bool,
    },
    /// A run from another machine is about to be continued.
    Takeover {
        plan: &'a Plan,
        state: &'a RunState,
        is_undone: bool,
    },
    /// A rehearsal's files are about to be removed. An earlier rehearsal is named by its run.
    CleaningUp {
        earlier: Option<&'a str>,
    },
    /// What a [`ClusterUi`] has held back.
    Transcript {
        cluster: &'a str,
        text: &'a str,
    },
}

pub trait Ui: Send + Sync {
    fn notify(&self, notice: Notice<'_>);

    /// Whether someone would see a question of [`Ui::confirm`] or of a [`RunUi`].
    fn can_confirm(&self) -> bool;

    /// Whether the operator wants to see how the tool has reasoned.
    fn is_verbose(&self) -> bool {
        false
    }

    /// Asks a question whose answer is no by default.
    fn confirm(&self, question: &str) -> bool;

    fn can_ask_secret(&self) -> bool;

    /// Asks without echo. None if no answer can be read.
    fn secret(&self, prompt: &str) -> Option<SecretText>;

    fn follow_run(&self, start: RunStart<'_>) -> Arc<dyn RunUi>;

    fn follow_rollout(&self) -> Box<dyn RolloutUi>;

    /// For one cluster of a fleet, so that clusters don't talk at once.
    fn for_cluster(&self) -> Arc<dyn ClusterUi>;
}

/// A run that starts, or goes on.
pub struct RunStart<'a> {
    /// Its journal so far.
    pub earlier: &'a [Record],
    /// For the commands that continue it. Those find the rest in its journal.
    pub flags: String,
    /// For other commands on the same cluster.
    pub cluster_flags: String,
    /// It only removes what a rehearsal has left.
    pub is_cleanup: bool,
}

/// Follows one run. Its questions may block, and come from another thread than its events, but only
/// after the earlier events have been shown.
pub trait RunUi: Send + Sync {
    fn event(&self, at_ms: i64, event: &Event);

    /// The run has been waiting for members, and the diagnosis has found these causes.
    fn still_waiting(&self, findings: &[Finding]);

    /// The run has failed, and the diagnosis shows that it would fail again.
    fn advise_against_resume(&self, why: String);

    /// Whether the run may pass a `confirm` line.
    fn confirm(&self, prompt: &str, cluster: &str) -> bool;

    /// Asks a question that isn't in the plan. The answer is no by default.
    fn ask(&self, question: &str) -> bool;

    /// Whether a step may start, in a run that asks before each one.
    fn allow_step(&self, step: &PlanStep) -> bool;

    fn finish(&self);
}

/// Holds back everything but logins and the questions for secrets.
pub trait ClusterUi: Ui {
    /// What was held back so far. Operations only pass it on.
    fn take_transcript(&self) -> String;

    /// How far the cluster's run is, such as `step 2/5 Install etcd`.
    fn position(&self) -> Option<String>;
}

/// Follows a rollout until it is dropped. Clusters are given by their positions in the plan.
pub trait RolloutUi {
    /// `busy` has the clusters whose tasks are under way.
    fn show(&mut self, progress: &[Progress], busy: &BTreeMap<usize, Arc<dyn ClusterUi>>);

    fn task_ended(&mut self, cluster: usize, outcome: Outcome<()>);
}

/// How the work on one cluster of a fleet has ended.
pub struct Outcome<T> {
    /// The cluster's name.
    pub name: String,
    pub result: Result<T, Failure>,
    /// From its [`ClusterUi`].
    pub transcript: String,
}
