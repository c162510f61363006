//! Runs shipped runbooks on clusters in a bad state. They must be refused before anything changes,
//! with a message that says what to do.

#![allow(clippy::unwrap_used, reason = "a test that cannot build its case fails")]

pub mod cluster_states;
pub mod exec;
mod table;

use std::fmt::Write as _;

use cluster_states::ALL;
use exec::{ExecOutput, exec_shipped};
use table::{REFUSED, RUNBOOKS, RefusalCase, WARNED};

#[runbook_test::needs(time)]
#[test]
fn refuses_bad_states_before_any_change() {
    let failed = failed_cases(REFUSED, |output| output.unchanged);
    assert!(failed.is_empty(), "{failed}");
}

#[runbook_test::needs(time)]
#[test]
fn warnings_do_not_stop_the_run() {
    let failed = failed_cases(WARNED, ExecOutput::is_done);
    assert!(failed.is_empty(), "{failed}");
}

/// Describes the cases with another exit code or text than expected, or that `is_expected` rejects.
fn failed_cases(cases: &[RefusalCase], is_expected: impl Fn(&ExecOutput) -> bool) -> String {
    let mut failed = String::new();
    for case in cases {
        let output = exec_shipped(case.runbook, case.arguments, &case.state.build());
        let missing = case.expected_text.iter();
        let missing: Vec<_> = missing.filter(|t| !output.text.contains(**t)).collect();
        if output.code != case.code || !missing.is_empty() || !is_expected(&output) {
            let _ = writeln!(
                failed,
                "{} {:?} on {:?}: exit code {} (expected {}), unchanged: {}, {:?}, missing: {missing:?}\n{}",
                case.runbook,
                case.arguments,
                case.state,
                output.code,
                case.code,
                output.unchanged,
                output.end,
                output.text
            );
        }
    }
    failed
}

/// In any state: a run that isn't refused finishes, and one that is refused has changed nothing.
#[runbook_test::needs(time)]
#[test]
fn a_run_either_finishes_or_changes_nothing() {
    let mut failed = String::new();
    for (runbook, arguments) in RUNBOOKS {
        for state in ALL {
            let output = exec_shipped(runbook, arguments, &state.build());
            let is_expected = match output.code {
                0 => output.is_done(),
                _ => output.unchanged,
            };
            if !is_expected {
                let _ = writeln!(
                    failed,
                    "{runbook} {arguments:?} on {state:?}: exit code {}, then {:?}",
                    output.code, output.end
                );
            }
        }
    }
    assert!(failed.is_empty(), "{failed}");
}
