//! Tests of the safety rules.
//!
//! - `tests/breaks` has a runbook for each rule that violates only this rule.
//! - `tests/seed` has the mistakes of the text that this project started from, written as runbooks.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::common;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use common::diagnostics;
use runbook_dsl::checked::SourceText;
use runbook_dsl::codes::{CODES, Code, Severity};
use runbook_dsl::explain;

/// The runbooks in a directory of `tests`.
fn runbooks_in(name: &str) -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests").join(name);
    let mut files: Vec<_> = std::fs::read_dir(root)
        .unwrap()
        .map(|f| f.unwrap().path())
        .filter(|p| p.extension().is_some_and(|e| e == "etcdrb"))
        .collect();
    files.sort();
    files
}

/// Whether this is a rule about what a runbook does. Other codes are about syntax, names and types.
fn is_safety_rule(code: Code) -> bool {
    use Code as C;
    matches!(
        code,
        C::StopsVoters
            | C::DataOutsideOutage
            | C::DataWithoutSnapshot
            | C::DataWhileRunning
            | C::RestoreUnfit
            | C::RestoreUntried
            | C::RestoreOtherFile
            | C::NewStateFormed
            | C::RollbackPastIrreversible
            | C::UndoAfterIrreversible
            | C::ReversibleStart
            | C::IrreversibleUnconfirmed
            | C::VoterAdded
            | C::SecondAdd
            | C::DirtyJoin
            | C::MembershipUnguarded
            | C::MembershipAtOnce
            | C::RemovedLeftRunning
            | C::PausesVoters
            | C::CompactUnsaved
            | C::KeysUnsaved
            | C::DisarmFirst
            | C::CaUntrusted
            | C::CaInUse
            | C::CaReversible
            | C::CaKept
            | C::ShellBypasses
            | C::ShellValue
            | C::InnerShell
            | C::OpaqueShell
            | C::ConfirmInOutage
            | C::NothingIrreversible
            | C::SecretExposed
            | C::UnreachableStep
            | C::EmptyStep
            | C::MaybeEmptyTarget
            | C::UnusedParameter
            | C::UnusedTarget
            | C::UnusedLet
            | C::ShadowedName
            | C::UndefinedName
            | C::TemplateUndefined
            | C::EvenMembers
            | C::ManyMembers
    )
}

#[test]
fn each_rule_has_a_runbook_that_violates_only_this_rule() {
    let mut violated = BTreeSet::new();
    for file in runbooks_in("breaks") {
        let found = diagnostics(&file);
        let codes: BTreeSet<_> = found.iter().map(|d| d.code()).collect();
        let name = file.file_stem().unwrap().to_str().unwrap().replace('-', "_");
        let names: Vec<_> = codes.iter().map(|c| c.as_str()).collect();
        assert_eq!(names, [format!("runbook::check::{name}")], "{}", file.display());
        assert!(found.iter().all(|d| d.help_text().is_some()), "{name} has no help");
        violated.extend(codes);
    }
    let rules: BTreeSet<_> = CODES.iter().map(|c| c.code).filter(|c| is_safety_rule(*c)).collect();
    assert_eq!(violated, rules);
    for code in rules {
        let explanation = explain(code.as_str()).expect("explained");
        assert!(explanation.contains(code.entry().explanation.split('.').next().unwrap()));
    }
}

/// The first line of each runbook lists the expected codes: `# refused: stops_voters
/// data_outside_outage`.
#[test]
fn refuses_the_mistakes_of_the_original_text() {
    let files = runbooks_in("seed");
    assert!(files.len() >= 7);
    for file in files {
        let text = std::fs::read_to_string(&file).unwrap();
        let expected = text.lines().next().unwrap().strip_prefix("# refused: ").unwrap();
        let expected: BTreeSet<_> = expected.split_whitespace().map(str::to_owned).collect();
        let errors = diagnostics(&file);
        let found: BTreeSet<_> = errors
            .iter()
            .filter(|d| d.severity() == Severity::Error)
            .map(|d| d.code().as_str().trim_start_matches("runbook::check::").to_owned())
            .collect();
        assert!(!found.is_empty());
        assert_eq!(found, expected, "{}", file.display());
    }
}

#[test]
fn data_only_moves_before_a_removal_that_is_sure_to_come() {
    let codes = |stop: &str, between: &str, removal_head: &str| {
        let text = format!(
            r#"runbook leave {{
  about "Removes a member."
  edition 1
  param member: host(etcd) "who leaves"
  target members = group(etcd)
  target lost = member
  target staying = members except lost
  confirm "Go on?"
  step "Stop" on lost rolling 1 {{
    require quorum-safe(members)
    service etcd {stop}
  }}
  step "Move" on lost {{
    require all-stopped(lost)
    archive data-dir
  }}
  {between}
  irreversible "it leaves"
  step "Remove" on first(staying) {removal_head} {{
    require removal-safe(members, lost)
    remove-member of lost
  }}
}}"#
        );
        let name = "leave.etcdrb".to_owned();
        let loader = common::DirectoryLoader(PathBuf::from("."));
        let problems = runbook_dsl::check(SourceText { name, text }, &loader).err();
        let errors = problems.into_iter().flatten();
        let errors = errors.filter(|problem| problem.severity() == Severity::Error);
        errors.map(|problem| problem.code()).collect::<Vec<_>>()
    };
    let start = r#"step "Start" on lost { service etcd running }"#;

    assert_eq!(codes("stopped disabled", "", ""), []);
    assert!(codes("stopped", "", "").contains(&Code::DataWhileRunning));
    assert!(codes("stopped disabled", start, "").contains(&Code::DataOutsideOutage));
    let maybe = codes("stopped disabled", "", "when reachable(members)");
    assert!(maybe.contains(&Code::DataOutsideOutage), "{maybe:?}");
}
