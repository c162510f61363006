//! The published exit codes. Each means the same for every command.

pub const OK: u8 = 0;
/// A bug in runbook.
pub const INTERNAL: u8 = 1;
/// A run failed, and its changes are still there.
pub const FAILED: u8 = 2;
/// A test of a runbook failed.
pub const TEST_FAILED: u8 = 2;
pub const REFUSED: u8 = 3;
/// A host cannot be reached.
pub const UNREACHABLE: u8 = 4;
/// The run was rolled back.
pub const ROLLED_BACK: u8 = 5;
/// Locked by another run, or by another process of the same run.
pub const LOCKED: u8 = 7;
/// A run with this ID already exists.
pub const EXISTS: u8 = 8;
/// A plan file is expired, used, edited, has another digest, or no longer matches the hosts.
pub const STALE: u8 = 8;
/// Runbook, inventory, parameter or snapshot is bad.
pub const BAD_INPUT: u8 = 10;
/// `plan --detailed-exitcode`: something would change; `plan diff`: the plans differ.
pub const WOULD_CHANGE: u8 = 20;
/// The command line is wrong.
pub const USAGE: u8 = 64;
