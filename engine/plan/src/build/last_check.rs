//! Refuses a plan that the executor's last check would refuse, or that leaves voters behind.

use std::collections::BTreeMap;

use runbook_model::final_changes::{hosts_of_new_cluster, objection_to_plan};
use runbook_model::guard::{Guard, PlannedVerdict, Verdict};
use runbook_model::host::ATTESTED_DEAD;
use runbook_model::last_check::Initiator;
use runbook_model::old_voters::{Sign, host_in_inventory, left_behind, silent_hosts};
use runbook_model::plan::{Place, Plan, PlannedGuard};
use runbook_model::view::View;

use super::implied_guards::implied_guard;

pub(super) fn add(plan: &mut Plan, view: &View, overrides: &BTreeMap<String, String>) {
    // A refusal that no override lifts has the better explanation, such as a lost quorum.
    let is_final = |guard: &PlannedGuard| guard.refuses() && guard.override_name.is_none();
    if plan.requires.iter().any(is_final) {
        return;
    }
    let Some(objection) = objection_to_plan(plan, Initiator::Operator, view) else {
        plan.requires.extend(old_voters_guard(plan, view, overrides));
        return;
    };

    // Only a plan that never runs has this entry, so the format needs no guard of its own for it.
    let members = plan.members.keys().cloned().collect();
    let nearest = Guard::InventoryMatches { members };
    let refusal = PlannedGuard {
        text: "last-check".to_owned(),
        verdict: PlannedVerdict::observed(Verdict::Violated {
            observed: objection.to_string(),
            help: Some(objection.help().to_owned()),
        }),
        ..implied_guard(nearest, view, Place::default(), &BTreeMap::new())
    };
    plan.requires.insert(0, refusal);
}

/// None unless the plan starts a new cluster, and doesn't stop every voter of the old one.
fn old_voters_guard(
    plan: &Plan,
    view: &View,
    overrides: &BTreeMap<String, String>,
) -> Option<PlannedGuard> {
    let members = hosts_of_new_cluster(plan);
    if members.is_empty() {
        return None;
    }
    let lists = left_behind(&members, view, &view.further_answers);
    let mut voters = lists.iter().flat_map(|list| list.showing(Sign::Silent));
    let has_unlisted_voter = voters.any(|voter| host_in_inventory(voter, view).is_none());
    let has_listed_voter = !lists.is_empty() || !silent_hosts(&members, view).is_empty();

    // A guard of the runbook may already ask for the same override, and name the same hosts.
    let asks_already = plan
        .requires
        .iter()
        .any(|guard| guard.is_open() && guard.override_name.as_deref() == Some(ATTESTED_DEAD));
    if !has_unlisted_voter && (!has_listed_voter || asks_already) {
        return None;
    }

    let guard = Guard::OldVotersStopped { members };
    Some(implied_guard(guard, view, Place::default(), overrides))
}
