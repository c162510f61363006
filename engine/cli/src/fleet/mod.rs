//! What the commands share when they work on many clusters.
//!
//! The work on each cluster is that of the ordinary command, on a thread of its own.
//!
//! - `args` and `pattern` say which inventories are meant, and `clusters` reads them.
//! - `workers` runs the work, within the limits of this machine and of shared hosts.
//! - `outcomes` sums up commands that have one result per cluster.

mod args;
mod clusters;
mod outcomes;
mod pattern;
mod workers;

pub use args::FleetArgs;
pub use clusters::{Fleet, FleetCluster, check_cluster_ids};
pub use outcomes::Outcomes;
pub use workers::{Interrupt, summary_of};
