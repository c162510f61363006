//! Which build this is. `build.rs` finds the commit.

/// For `runbook -V`.
pub const SHOWN: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("COMMIT"), ")");

/// For plans and journals: a semantic version.
pub const TOOL: &str = concat!(env!("CARGO_PKG_VERSION"), "+", env!("COMMIT"));
