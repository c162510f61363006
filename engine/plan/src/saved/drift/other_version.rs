//! Compares a saved plan with the plan of another version of runbook.
//!
//! Versions differ in their words, in what they read, in their undo and in the checks that they
//! add. What a reviewer approved must be the same: the changes, their order, and the guards. A
//! guard may have become a warning, though: the runbook of this version accepts that state.

use std::collections::BTreeMap;

use runbook_model::action::{Action, FileContent};
use runbook_model::guard::Guard;
use runbook_model::plan::{Change, Plan, PlanItem, PlanStep, PlannedGuard, Strategy};
use runbook_model::saved_plan::{Facts, Properties, Resources};

use super::plan_resources::{flatten, prefixed};
use super::{Drift, DriftLocation, diff_facts, diff_locations, diff_losses};
use crate::restore_once::disconnected;

/// Like [`super::detect_drift`], without the sources. If there is no difference, the new plan can
/// run instead of the saved one.
pub fn detect_drift_across_versions(before: (&Facts, &Plan), now: (&Facts, &Plan)) -> Vec<Drift> {
    let mut out = diff_facts(&without_unread(before.0, now.0), &without_unread(now.0, before.0));
    out.extend(diff_locations(&changes(before.1), &changes(&without_new_pacing(now.1, before.1))));
    out.extend(diff_losses(before.1, now.1));
    let is_kept = |saved: &&PlannedGuard| {
        now.1.guards().any(|guard| {
            (is_same_check(&guard.guard, &saved.guard) || makes_wait_obsolete(guard, saved))
                && guard.negated == saved.negated
                && (guard.is_binding() || guard.warn_only)
        })
    };
    // Versions add other checks around the same program.
    let is_pacing = |guard: &PlannedGuard| {
        let mut steps = before.1.all_steps();
        steps.any(|saved| {
            saved.place == guard.place
                && saved.pending_check().is_some()
                && same_step(now.1, saved).is_some_and(|step| is_paced(now.1, step))
        })
    };
    let binding = before.1.guards().filter(|guard| guard.is_binding() && !is_pacing(guard));
    out.extend(binding.filter(|guard| !is_kept(guard)).map(|guard| Drift {
        location: DriftLocation::Plan,
        resource: format!("guard {}", guard.text),
        property: String::new(),
        before: Some("checked".to_owned()),
        now: None,
    }));
    out.sort();
    out.dedup();
    out
}

/// Versions differ in which programs they count as stopping a member, in which guard looks after
/// the voters that the inventory lacks, and in which lines of a replaced file they list.
fn is_same_check(now: &Guard, saved: &Guard) -> bool {
    match (now, saved) {
        (Guard::QuorumSafe { members, .. }, Guard::QuorumSafe { members: then, .. })
        | (Guard::QuorumLost { members, .. }, Guard::QuorumLost { members: then, .. }) => {
            members == then
        }
        (Guard::ForeignFilesKept { files }, Guard::ForeignFilesKept { files: then }) => {
            let places = files.iter().map(|file| (&file.host, &file.path));
            places.eq(then.iter().map(|file| (&file.host, &file.path)))
        }
        _ => now == saved,
    }
}

/// A runbook that only warns about mixed versions can't wait for a single version at its end.
const fn makes_wait_obsolete(now: &PlannedGuard, saved: &PlannedGuard) -> bool {
    now.warn_only
        && saved.within_ms.is_some()
        && matches!(
            (&now.guard, &saved.guard),
            (Guard::SameVersion { .. }, Guard::SameVersion { .. })
        )
}

/// Earlier versions worked on all members at once more often. Taking turns as a precaution doesn't
/// change what a reviewer has approved.
fn without_new_pacing(now: &Plan, before: &Plan) -> Plan {
    let mut plan = now.clone();
    let steps = plan.items.iter_mut().filter_map(|item| match item {
        PlanItem::Step(step) => Some(&mut **step),
        _ => None,
    });
    for step in steps.chain(&mut plan.failure_steps) {
        if is_paced(now, step)
            && let Some(saved) = same_step(before, step)
        {
            step.strategy = saved.strategy;
        }
    }
    plan
}

fn same_step<'p>(plan: &'p Plan, step: &PlanStep) -> Option<&'p PlanStep> {
    plan.all_steps().find(|other| other.number == step.number && other.title == step.title)
}

/// Hooks, cleanups and steps after a failure take turns without checks.
fn is_paced(plan: &Plan, step: &PlanStep) -> bool {
    let is_urgent = step.role.is_beside_work() || plan.is_failure_step(step.number);
    step.pending_check().is_some()
        || plan.forecast.side_effects.iter().any(|effect| effect.step == step.number)
        || is_urgent && (step.work.len() == 1 || step.strategy == Strategy::Rolling { batch: 1 })
}

/// Removes what the other version didn't read on a host.
fn without_unread(facts: &Facts, other: &Facts) -> Facts {
    let mut facts = facts.clone();
    for (host, resources) in &mut facts.hosts {
        if let Some(other) = other.hosts.get(host) {
            resources.retain(|name, _| other.contains_key(name));
        }
    }
    facts
}

/// Earlier versions have a file's whole text where this one has a patch, so their results are compared.
fn with_digest(mut action: Action) -> Action {
    if let Action::WriteFile { content, .. } = &mut action
        && !matches!(content, FileContent::Secret(_))
        && let Some(digest) = content.facts().sha256
    {
        *content = FileContent::Text(digest);
    }
    // They don't say what a backup is for, either, and they store it at once.
    if let Action::SaveSnapshot { purpose, is_held, .. } = &mut action {
        *purpose = Default::default();
        *is_held = false;
    }
    action
}

/// The actions that do something. Steps without any don't count, so adding one moves no other.
fn changes(plan: &Plan) -> BTreeMap<DriftLocation, Resources> {
    let mut all: BTreeMap<DriftLocation, Resources> = BTreeMap::new();
    let mut add = |location, name: String, properties: Properties| {
        all.entry(location).or_default().insert(name, properties);
    };
    let on_failure = prefixed("on failure", &plan.on_failure);
    add(DriftLocation::Plan, "as a whole".to_owned(), on_failure);
    let mut number = 1;
    let mut irreversible = 0;
    let failure_steps = plan.failure_steps.iter().cloned();
    let failure_steps: Vec<_> = failure_steps.map(|s| PlanItem::Step(s.into())).collect();
    for item in plan.items.iter().chain(&failure_steps) {
        irreversible += usize::from(matches!(item, PlanItem::Irreversible { .. }));
        let PlanItem::Step(step) = item else {
            continue;
        };
        let mut is_counted = false;
        for work in step.work.iter().filter(|_| step.skipped.is_none()) {
            let actions = work.actions.iter();
            let actions = actions.filter(|planned| !matches!(planned.change, Change::None { .. }));
            let actions =
                actions.filter(|planned| !matches!(planned.action, Action::StoreBackup { .. }));
            for (index, planned) in actions.enumerate() {
                let name = format!("change {number}.{}", index + 1);
                let location = DriftLocation::Host(work.host.clone());
                add(location, name, flatten(&with_digest(disconnected(&planned.action))));
                is_counted = true;
            }
        }
        if is_counted {
            let mut properties = prefixed("strategy", &step.strategy);
            properties.extend(prefixed("leader last", &step.leader_last));
            properties.extend(prefixed("role", &step.role));
            properties.extend(prefixed("on unreachable", &step.on_unreachable));
            properties.extend(prefixed("earlier points of no return", &irreversible));
            properties.extend(prefixed("after a failure", &plan.is_failure_step(step.number)));
            add(DriftLocation::Plan, format!("change {number}"), properties);
            number += 1;
        }
    }
    all
}
