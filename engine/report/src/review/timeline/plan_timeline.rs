//! The timeline of a plan. All steps have the same width, and so have the batches of a step.

use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanItem, PlanStep, Strategy};
use runbook_model::quorum::Quorum;

use super::{Bar, Column, FULL_WIDTH, Lane, Marker, Timeline, percent};
use crate::plan::{absence, starts_without_cluster};
use crate::review::Tone;
use crate::review::entries::change_tone;
use crate::review::quorum::{has_members, lowest_quorums};

pub(in crate::review) fn plan_timeline(plan: &Plan) -> Timeline {
    let count = plan.shown_count();
    let width = FULL_WIDTH / i64::try_from(count.max(1)).unwrap_or(FULL_WIDTH);
    let mut timeline = Timeline { lanes: lanes(plan), ..Timeline::default() };
    let mut before = plan.quorum_before;
    let mut is_absent = starts_without_cluster(plan);
    let lowest = lowest_quorums(plan);
    let mut outage = None;
    let mut at = 0;
    for item in &plan.items {
        match item {
            PlanItem::Step(step) if step.skipped.is_some() => {}
            PlanItem::Step(step) => {
                let number = plan.shown_number(step.number);
                timeline.columns.push(Column::new(at, at + width, number, &step.title));
                for (host, bar) in step_bars(step, number, at, width, before) {
                    add_bar(&mut timeline.lanes, host, bar);
                }
                let worst = lowest[&step.number];
                if is_absent {
                    let text = absence(plan).to_owned();
                    timeline.quorum.push(Bar::new(at, at + width, Tone::Plain, text));
                } else if has_members(plan) {
                    timeline.quorum.push(Bar::of_quorum(at, at + width, worst));
                }
                before = step.quorum_after;
                is_absent &= before.healthy == 0;
                at += width;
            }
            PlanItem::OutageBegins { reason } => outage = Some((at, reason)),
            PlanItem::OutageEnds => {
                if let Some((from, reason)) = outage.take() {
                    let text = format!("outage: {reason}");
                    timeline.outages.push(Bar::new(from, at, Tone::Bad, text));
                }
            }
            PlanItem::Confirm { prompt } => {
                let text = format!("confirmation: {prompt}");
                timeline.rules.push(marker(at, Tone::Warn, text));
            }
            PlanItem::Irreversible { prompt } => {
                timeline.rules.push(marker(at, Tone::Bad, format!("point of no return: {prompt}")));
            }
            PlanItem::Ensure(_) => {}
        }
    }
    timeline
}

fn marker(at: i64, tone: Tone, text: String) -> Marker {
    Marker { left: percent(at), tone, text }
}

/// A lane per host, in the plan's order.
pub(super) fn lanes(plan: &Plan) -> Vec<Lane> {
    let mut lanes: Vec<Lane> = Vec::new();
    for work in plan.steps().flat_map(|s| &s.work) {
        if !lanes.iter().any(|l| l.host == work.host.as_str()) {
            lanes.push(Lane { host: work.host.to_string(), bars: Vec::new() });
        }
    }
    lanes
}

pub(super) fn add_bar(lanes: &mut [Lane], host: &HostName, bar: Bar) {
    if let Some(lane) = lanes.iter_mut().find(|lane| lane.host == host.as_str()) {
        lane.bars.push(bar);
    }
}

/// A bar per host. The hosts of a batch run at the same time.
fn step_bars(
    step: &PlanStep,
    number: usize,
    at: i64,
    width: i64,
    before: Quorum,
) -> Vec<(&HostName, Bar)> {
    let hosts = step.work.len().max(1);
    let batch = match step.strategy {
        Strategy::Parallel => hosts,
        Strategy::Rolling { batch } => batch.clamp(1, hosts),
        Strategy::RollingQuorumSafe => before.can_lose().clamp(1, hosts),
    };
    let batches = i64::try_from(hosts.div_ceil(batch)).unwrap_or(FULL_WIDTH);
    let batch_width = width / batches;
    step.work
        .iter()
        .enumerate()
        .map(|(index, work)| {
            let from = at + batch_width * i64::try_from(index / batch).unwrap_or(0);
            let tone = work.actions.iter().map(|a| change_tone(&a.change)).max();
            let text = format!("{number}. {}: {}", step.title, work.host);
            let tone = tone.unwrap_or(Tone::Plain);
            (&work.host, Bar::new(from, from + batch_width, tone, text))
        })
        .collect()
}
