//! Adds to a plan what it loses, and refuses a loss that no one has accepted.

use std::collections::BTreeMap;

use runbook_model::data::{DISCARD_DATA, Gap, Kept, Loss, Mark, Stake};
use runbook_model::guard::{Guard, verdict_on_gaps};
use runbook_model::host::HostName;
use runbook_model::plan::{Place, Plan, PlannedGuard};
use runbook_model::view::View;

use crate::guards::implied_guard;

pub(super) fn add(plan: &mut Plan, view: &View, overrides: &BTreeMap<String, String>) {
    let Some(stake) = Stake::of(plan) else {
        return;
    };
    let gaps = stake.gaps(view);
    let is_open = |gap: &Gap| gap.needs_consent && !has_other_consent(gap, &stake, plan, view);
    let (open, settled): (Vec<_>, Vec<_>) = gaps.iter().cloned().partition(is_open);
    plan.warnings.extend(warnings(&settled, view));
    plan.losses = losses(
        plan,
        &stake,
        &gaps,
        view,
        overrides.contains_key(DISCARD_DATA),
    );
    if !open.is_empty() {
        let guard = implied_guard(Guard::DataKept { stake }, view, Place::default(), overrides);
        let verdict = verdict_on_gaps(&open);
        plan.requires.push(PlannedGuard { verdict, ..guard });
    }
}

/// Whether the run's question or one of its own guards decides about this gap.
fn has_other_consent(gap: &Gap, stake: &Stake, plan: &Plan, view: &View) -> bool {
    let Some(host) = &gap.host else {
        return false;
    };
    let is_behind = |planned: &PlannedGuard| {
        matches!(planned.guard, Guard::FurthestAhead { .. }) && !planned.verdict.holds()
    };
    // Whoever restores onto an empty mount point believes that the data is gone.
    stake.is_chosen() && view.missing_mount(host).is_none() || plan.requires.iter().any(is_behind)
}

/// One line for each history: a member that is behind another one adds nothing.
fn warnings(gaps: &[Gap], view: &View) -> Vec<String> {
    let covers = |a: &Gap, b: &Gap| {
        let [a, b] = [a, b].map(|gap| view.held_data(gap.host.as_ref()?));
        a.zip(b).is_some_and(|(a, b)| a.replaces(&b))
    };
    let mut shown: Vec<&Gap> = Vec::new();
    for gap in gaps {
        if !shown.iter().any(|known| covers(known, gap)) {
            shown.retain(|known| !covers(gap, known));
            shown.push(gap);
        }
    }
    shown.into_iter().map(Gap::consequence).collect()
}

fn losses(plan: &Plan, stake: &Stake, gaps: &[Gap], view: &View, discards: bool) -> Vec<Loss> {
    let mut reasons = plan
        .requires
        .iter()
        .filter(|guard| guard.is_reason_for_loss());
    let is_over_live = stake.is_chosen() && reasons.any(|guard| guard.overridden.is_some());
    let loss = |host: &HostName| {
        let gap = gaps
            .iter()
            .find(|gap| gap.needs_consent && gap.host.as_ref() == Some(host));
        // What other members have may change, so the executor compares with them again.
        let is_fixed =
            !matches!(stake.kept, Kept::Others | Kept::Elected) && stake.hosts.contains(host);
        let is_working = view.held_data(host).is_some_and(|copy| copy.is_working);
        let is_open =
            is_over_live || is_working && (stake.is_chosen() || discards || gap.is_some());
        (is_fixed || gap.is_some()).then(|| Loss {
            host: host.clone(),
            lacks: gap.map(Gap::consequence),
            until: (!is_open).then(|| Mark::of(host, view)),
        })
    };
    plan.members.keys().filter_map(loss).collect()
}
