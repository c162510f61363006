//! Orders the clusters of a fleet into waves, and decides whose turn it is.
//!
//! - [`Waves`] divides clusters into waves, and [`FleetPlan`] stores the result.
//! - [`Scope`] says which of a plan's clusters one process looks after.
//! - [`Effects`] says whether a cluster still has the change that its run made.
//! - [`Rollout`] hands out tasks, and is told how they ended. Start reading there.
//!
//! The crate does no I/O and reads no clock. A rollout stores nothing: what a process knows, it has
//! learned from the clusters' hosts, as a [`Standing`]. So any process can continue for another.

mod cluster_effects;
mod effects;
mod plan;
mod progress;
mod rollout;
mod scope;
mod standing;
mod waves;

pub use cluster_effects::ClusterEffects;
pub use effects::{Effects, HostEffects};
pub use plan::{
    ClusterEntry, FleetFile, FleetFileError, FleetPlan, LeftOut, is_fleet_plan, write_fleet_plan,
};
pub use progress::{Phase, Progress};
pub use rollout::{End, Failure, Report, Rollout, RolloutOptions, Task, TaskKind};
pub use scope::{Part, Scope};
pub use standing::{Restart, Standing};
pub use waves::{InvalidWaves, Waves};
