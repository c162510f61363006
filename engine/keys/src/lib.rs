//! Answers questions about the keys in snapshots. `runbook-snapshot` reads the files, and
//! `runbook-kubernetes` understands the values.
//!
//! - [`Keyspace`] is a snapshot at one revision. It lists the keys of a [`Selection`].
//! - [`differences`] compares two of them.
//! - [`Keyspace::namespace_content`] collects a namespace of Kubernetes for an export.
//! - [`largest`] finds what takes up the space, and what is written most.
//!
//! Memory is limited, however many keys there are.

mod diff;
mod keyspace;
mod namespace;
mod teardown;
mod usage;

pub use diff::{Difference, differences};
pub use keyspace::{Keyspace, Selection};
pub use namespace::{FoundNamespace, NamespaceError, Unreadable};
pub use teardown::DeletedObject;
pub use usage::{Grouping, Measure, Usage, largest};
