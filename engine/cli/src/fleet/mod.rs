//! What the commands share when they work on many clusters.
//!
//! The work on each cluster is that of the ordinary command, on a thread of its own.
//!
//! - `args` and `pattern` say which inventories are meant, and `clusters` reads them.
//! - `identity` notices two inventories of one cluster.
//! - `workers` runs the work, within the limits of this machine and of shared hosts.
//! - `outcomes` sums up commands that have one result per cluster.
//! - `placement` reads stages and failure domains, and `planned` holds the plans of all clusters.

mod args;
mod clusters;
mod identity;
mod outcomes;
mod pattern;
mod placement;
mod planned;
mod runbook_kind;
mod workers;

pub use args::{FleetArgs, SkipArgs, matching, seconds};
pub use clusters::{Fleet, FleetCluster};
pub use identity::{ClusterIdentity, DistinctClusters};
pub use outcomes::{Outcome, Outcomes};
pub use placement::placement;
pub use planned::PlannedFleet;
pub use runbook_kind::{has_outage, only_saves_snapshots};
pub use workers::{Interrupt, Workers, summary_of};
