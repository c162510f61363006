//! Connects to a cluster, and observes it as it is installed.

mod confirmation;
pub mod control_plane;
pub(crate) mod discovery;
pub(crate) mod host_facts;
pub mod host_snapshots;
pub mod installed;
pub mod job_access;
pub(crate) mod job_member;
mod local_engine;
pub(crate) mod machines;
pub(crate) mod name_on_hosts;
pub(crate) mod named_snapshot;
pub mod observe;
mod old_directory;
pub(crate) mod open;
pub(crate) mod passwords;
#[cfg(test)]
pub(crate) mod recorded;
pub mod salvage;
pub mod snapshots;
pub mod stateful_set;
#[cfg(test)]
pub(crate) mod tests;

// This crate's tests run the same operations on recorded or simulated hosts.
#[cfg(not(test))]
pub(crate) use runbook_world::RealWorld;
#[cfg(test)]
pub(crate) use tests::TestWorld as RealWorld;
