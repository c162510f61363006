//! Adds to a plan what it loses, and refuses a loss that no one has accepted.

use std::collections::BTreeMap;

use runbook_model::action::Action;
use runbook_model::cluster::MemberProbe;
use runbook_model::data::{DISCARD_DATA, DataCopy, Gap, GivenUp, Kept, Loss, Mark, Stage, Stake};
use runbook_model::forecast::OpenAccess;
use runbook_model::guard::{Guard, PlannedVerdict, verdict_on_gaps};
use runbook_model::host::HostName;
use runbook_model::installation::Runtime;
use runbook_model::plan::{Place, Plan, PlanItem, PlannedGuard};
use runbook_model::view::View;

use super::implied_guards::implied_guard;
use crate::targets::join_names;

pub(super) fn add(plan: &mut Plan, view: &View, overrides: &BTreeMap<String, String>) {
    for stage in Stage::all(plan) {
        add_stake(plan, stage.stake_before_run(view), view, overrides);
    }
}

fn add_stake(plan: &mut Plan, stake: Stake, view: &View, overrides: &BTreeMap<String, String>) {
    let mut gaps = stake.gaps(view);
    let is_later =
        |host: &HostName| view.is_read_in_run(host) && view.cluster.status(host).is_none();
    gaps.retain(|gap| !gap.host.as_ref().is_some_and(is_later));
    let later: Vec<_> = stake
        .hosts
        .iter()
        .filter(|host| {
            is_later(host) && !view.runtime(host).is_some_and(Runtime::loses_data_on_stop)
        })
        .cloned()
        .collect();
    let discards = overrides.contains_key(DISCARD_DATA);
    announce_unread_disks(plan, &later, discards);
    let is_open = |gap: &Gap| gap.needs_consent && !has_other_consent(gap, &stake, plan, view);
    let (open, settled): (Vec<_>, Vec<_>) = gaps.iter().cloned().partition(is_open);
    plan.warnings.extend(warnings(&settled, view));
    let mut losses = losses(plan, &stake, &gaps, view, discards);
    plan.losses.append(&mut losses);
    if stake.snapshot().is_some() {
        record_consent(plan, &GivenUp::from_stake(&stake, view));
        announce_open_access(plan, &stake, view);
    }
    if !open.is_empty() {
        let guard = implied_guard(Guard::DataKept { stake }, view, Place::default(), overrides);
        let verdict = PlannedVerdict::observed(verdict_on_gaps(&open));
        plan.requires.push(PlannedGuard { verdict, ..guard });
    }
}

fn announce_unread_disks(plan: &mut Plan, pods: &[HostName], discards: bool) {
    let disks = match pods {
        [] => return,
        [one] => format!("the disk of {one} is"),
        several => format!("the disks of {} are", join_names(several)),
    };
    if discards {
        plan.warnings
            .push(format!("{disks} discarded unread, because of `--override {DISCARD_DATA}`"));
    } else {
        plan.details.push(format!(
            "{disks} only compared during the run, which refuses to lose more than this plan shows"
        ));
    }
}

fn record_consent(plan: &mut Plan, given_up: &GivenUp) {
    for item in &mut plan.items {
        let PlanItem::Step(step) = item else { continue };
        for planned in step.work.iter_mut().flat_map(|work| &mut work.actions) {
            if let Action::RestoreDataDir { origin, .. } = &mut planned.action {
                origin.given_up = Some(Box::new(given_up.clone()));
            }
        }
    }
}

fn announce_open_access(plan: &mut Plan, stake: &Stake, view: &View) {
    plan.forecast.open_access = open_access(stake, view);
    for item in &mut plan.items {
        if let (PlanItem::Confirm { prompt }, Some(access)) = (item, plan.forecast.open_access) {
            *prompt += &format!(" This {access}.");
        }
    }
}

fn open_access(stake: &Stake, view: &View) -> Option<OpenAccess> {
    let is_enabled = |copy: &DataCopy<'_>| Some(copy.database.users.as_ref()?.is_enabled);
    let stays_enabled = match view.snapshots.get(stake.snapshot()?) {
        Some(facts) => facts.auth_enabled || !facts.refused.is_empty(),
        None => is_enabled(&stake.replacement(view)?)?,
    };
    if stays_enabled {
        return None;
    }
    if stake.counted_copies(view).iter().any(|copy| is_enabled(copy) == Some(true)) {
        return Some(OpenAccess::WasEnabled);
    }
    let is_known = view.held_copies().any(|copy| !copy.is_blank() && is_enabled(&copy).is_some());
    let logs_in = view.specs.values().any(|spec| spec.username.is_some());
    (logs_in && !is_known).then_some(OpenAccess::InventoryLogsIn)
}

/// Whether the run's question or one of its own guards decides about this gap.
fn has_other_consent(gap: &Gap, stake: &Stake, plan: &Plan, view: &View) -> bool {
    let Some(host) = &gap.host else {
        return stake.is_chosen();
    };
    let is_behind = |planned: &PlannedGuard| {
        matches!(planned.guard, Guard::FurthestAhead { .. }) && !planned.verdict.holds()
    };
    // `furthest-ahead` only compares the survivor with the others.
    if stake.keeps_holes_of(host, plan) {
        return false;
    }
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
    let mut reasons = plan.requires.iter().filter(|guard| guard.is_reason_for_loss());
    let is_over_live = stake.is_chosen() && reasons.any(|guard| guard.overridden.is_some());
    // A survivor that is down gets no more writes, so whoever chooses it gives them up.
    let is_survivor_down = matches!(&stake.kept, Kept::Survivor { host, .. } if view.cluster.members.get(host).is_some_and(MemberProbe::is_down));
    let keeps_late_writes = stake.keeps_late_writes(plan) && !is_survivor_down;
    let loss = |host: &HostName| {
        let gap = gaps.iter().find(|gap| gap.needs_consent && gap.host.as_ref() == Some(host));
        // What other members have may change, so the executor compares with them again.
        let is_fixed =
            !matches!(stake.kept, Kept::Others | Kept::Elected) && stake.hosts.contains(host);
        let is_working = view.held_data(host).is_some_and(|copy| copy.is_working);
        // The plan can't show this loss, so the reason for a restore doesn't cover it.
        let is_read_in_run = view.is_read_in_run(host) && view.cluster.status(host).is_none();
        let is_open = if is_read_in_run {
            discards
        } else if keeps_late_writes {
            // No override covers later writes, except those of a history that is discarded as a whole.
            is_working && gap.is_some_and(Gap::is_other_history)
        } else {
            is_over_live || is_working && (stake.is_chosen() || discards || gap.is_some())
        };
        (is_fixed || gap.is_some() || is_read_in_run && stake.hosts.contains(host)).then(|| Loss {
            host: host.clone(),
            lacks: gap.map(Gap::consequence).filter(|_| !is_read_in_run),
            until: (!is_open).then(|| Mark::of(host, view)),
            is_read_in_run,
        })
    };
    plan.members.keys().filter_map(loss).collect()
}
