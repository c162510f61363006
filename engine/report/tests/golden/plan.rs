use insta::assert_snapshot;
use runbook_model::guard::{PlannedVerdict, Verdict};
use runbook_report::plan::{Detail, human, json};
use runbook_report::style::Style;

use crate::support::{TERMINAL, plan};

#[test]
fn deploy_with_diffs() {
    assert_snapshot!(human(&plan("deploy"), TERMINAL, Detail { diff: true, ..Detail::VERBOSE }));
}

#[test]
fn restore_in_narrow_window() {
    assert_snapshot!(human(&plan("restore"), TERMINAL, Detail::BRIEF));
}

/// A restore that is refused, because nothing is overridden.
pub fn refused_plan() -> runbook_model::plan::Plan {
    let mut plan = plan("restore");
    for guard in &mut plan.requires {
        guard.overridden = None;
        if guard.text.starts_with("clocks-agree") {
            guard.verdict = PlannedVerdict::observed(Verdict::unknown(
                "`etcd3` did not tell its time".to_owned(),
            ));
        }
    }
    plan
}

#[test]
fn plan_ends_with_verdict_and_four_lines() {
    let verdict = |plan| {
        human(&plan, TERMINAL, Detail::BRIEF)
            .lines()
            .find(|line| line.starts_with("Plan:"))
            .unwrap()
            .trim()
            .to_owned()
    };
    assert!(verdict(plan("deploy")).ends_with("no guard refuses the run"));
    assert!(verdict(plan("restore")).ends_with("; 1 guard OVERRIDDEN"));
    let text = human(&refused_plan(), TERMINAL, Detail::BRIEF);
    let end = &text[text.rfind("Plan:").unwrap()..];
    assert!(end.contains("REFUSED by"), "{end}");
    let labels =
        end.lines().filter_map(|line| line.split(' ').next()).filter(|word| !word.is_empty());
    assert_eq!(Vec::from_iter(labels), ["Plan:", "Does", "Down", "Loses", "Undo"]);
}

#[test]
fn json_round_trips() {
    let plan = plan("restore");
    let parsed: runbook_model::plan::Plan = serde_json::from_str(&json(&plan).unwrap()).unwrap();
    assert_eq!(parsed, plan);
}

#[test]
fn colors_do_not_change_text() {
    let plan = refused_plan();
    let colored = Style { color: true, ..TERMINAL };
    let text = human(&plan, colored, Detail { diff: true, ..Detail::VERBOSE });
    assert!(text.contains('\u{1b}'));
    assert_eq!(
        console::strip_ansi_codes(&text),
        human(&plan, TERMINAL, Detail { diff: true, ..Detail::VERBOSE })
    );
}
