//! What a runbook does decides how it can be run on a fleet.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::CheckedRunbook;
use runbook_dsl::checked::Item;

pub fn only_saves_snapshots(runbook: &CheckedRunbook) -> bool {
    let calls = Item::flatten(runbook.body()).into_iter().flat_map(|item| match item {
        Item::Step(step) => step.calls.as_slice(),
        _ => &[],
    });
    let mut calls = calls.peekable();
    calls.peek().is_some() && calls.all(|call| call.verb == Verb::SaveSnapshot)
}

pub fn has_outage(runbook: &CheckedRunbook) -> bool {
    let items = Item::flatten(runbook.body());
    items.iter().any(|item| matches!(item, Item::Outage { .. }))
}
