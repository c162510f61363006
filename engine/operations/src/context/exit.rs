//! The published exit codes. Each means the same for every command.

use runbook_diagnosis::Health;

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
/// A rollout has to wait, and was told not to.
pub const WAITING: u8 = 11;
/// `plan --detailed-exitcode`: something would change; `plan diff`: the plans differ.
pub const WOULD_CHANGE: u8 = 20;
/// The command line is wrong.
pub const USAGE: u8 = 64;
/// Stopped by the operator.
pub const INTERRUPTED: u8 = 130;

/// For a command that reports on a cluster.
pub const fn of_health(health: Health) -> u8 {
    match health {
        Health::NoQuorum | Health::DataInDoubt | Health::WritesBlocked => REFUSED,
        Health::Unknown => UNREACHABLE,
        Health::Works => OK,
    }
}

/// The code with which the process ends. `code` only says how its last run has ended, and 0 also has to
/// mean that nothing is left of what was asked for.
pub const fn of_command(code: u8, has_work_left: bool) -> u8 {
    if code == OK && has_work_left { REFUSED } else { code }
}

/// Lower for worse results. Those that leave a cluster half changed come first.
pub fn rank(code: u8) -> usize {
    let worst_first = [9, 6, FAILED, ROLLED_BACK, INTERNAL, REFUSED, STALE, LOCKED, UNREACHABLE];
    match code {
        OK => usize::MAX,
        code => (worst_first.iter().position(|known| *known == code))
            .unwrap_or(worst_first.len() + usize::from(code)),
    }
}

/// One exit code for those of several clusters.
pub fn worst(codes: impl IntoIterator<Item = u8>) -> u8 {
    codes.into_iter().min_by_key(|code| rank(*code)).unwrap_or(OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_that_is_left_spoils_a_success_but_hides_no_failure() {
        assert_eq!(of_command(OK, false), OK);
        assert_eq!(of_command(OK, true), REFUSED);
        assert_eq!(of_command(FAILED, true), FAILED);
        assert_eq!(of_command(WAITING, true), WAITING);
    }
}
