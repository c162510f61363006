//! Executes plans: runs the steps on the hosts, records every event in a journal, and resumes or
//! rolls back interrupted runs.
//!
//! Knows: plans, events and the world's traits. Must not know: SSH, gRPC, terminals, the language.
//!
//! Read in this order:
//!
//! 1. [`world`]: the traits [`Observe`](world::Observe) and [`World`](world::World), through which
//!    a run reads and changes hosts.
//! 2. [`RunState`]: the state of a run is a fold over its events. Live, resumed and replayed runs
//!    all go through [`RunState::apply`].
//! 3. [`next()`], [`choose`] and [`after_failure`]: pure functions that decide what to do.
//! 4. [`execute`], [`resume`] and [`rollback`]: do it, and record it in a [`Ledger`].
//! 5. [`Survey`] and [`Takeover`]: how another machine gets the journal from the hosts.
//! 6. [`History`]: in which order runs had the cluster, and whether one is overtaken.
//! 7. [`change_cluster`]: how worlds make a planned change of the cluster, through a [`ClusterApi`].

mod batch;
mod blocks;
mod cleanup;
mod cluster_change;
mod continuation;
mod evidence;
mod execute;
mod failure;
mod further_answers;
mod history;
mod inspect;
mod journal;
mod key_restore;
mod left_disabled;
mod local_lock;
mod next;
mod observation;
mod observe;
mod observe_again;
mod observe_data;
mod overtaken;
mod plan_use;
mod preconditions;
mod refusal;
mod repeated_steps;
mod runs_dir;
mod secret_outputs;
mod started_hosts;
mod state;
mod stop;
mod summary;
mod survey;
mod takeover;
mod trials;
mod undo;
pub mod world;

pub use batch::{Batch, choose};
pub use cleanup::steps_that_may_run;
pub use cluster_change::{
    ApiCall, ChangeError, ChangeTarget, ClusterApi, FailedCall, change_cluster, is_transient,
    promote_unreachable,
};
pub use continuation::{check_resume, check_rollback};
pub use evidence::{gather_evidence, gather_headers, gather_logs, gather_member_lists};
pub use execute::{
    AskStep, Confirm, FinishedRun, RunError, RunOptions, execute, lock_hosts, resume, rollback,
    unlock,
};
pub use failure::{Policy, RunFailure, after_failure};
pub use history::History;
pub use journal::{Journal, JournalError, Ledger};
pub use key_restore::{
    GuardedWrite, KeyApi, KeyJob, KeyReport, SavedKeys, check_room_for_keys, restore_keys,
};
pub use left_disabled::left_disabled;
pub use local_lock::{LocalLock, LocalLockError, describe_holder};
pub use next::{Next, next};
pub use observation::Observation;
pub use observe::{observe, observe_guards};
pub use plan_use::{PlanUse, PlanUseError};
pub use refusal::refusal;
pub use repeated_steps::steps_to_repeat;
pub use runs_dir::RunsDir;
pub use secret_outputs::with_secret_givers;
pub use started_hosts::started_hosts;
pub use state::{Attempts, HostProgress, Impact, RunState, StepState, UnresolvedWork, WorkPhase};
pub use stop::{Stop, StopSender, StopSignal, stop_channel};
pub use summary::summarize;
pub use survey::{CopyError, JournalCopy, Survey, keepers, unfinished_run};
pub use takeover::{Takeover, TakeoverError, await_silence};
pub use trials::verified_next;
pub use undo::undo_actions;
