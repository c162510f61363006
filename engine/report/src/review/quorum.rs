//! Quorum before, during and after each step.

use std::collections::BTreeMap;

use runbook_model::plan::{Plan, PlanItem};
use runbook_model::quorum::Quorum;
use serde::Serialize;

use super::Tone;
use crate::plan::{absence, describe_quorum, starts_without_cluster};

/// With more voters, a fraction replaces the dots.
const MAX_DOTS: usize = 9;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct QuorumDots {
    /// `●●○`: a filled dot per healthy voter, `?` per unknown one. `12/15` for more than nine.
    pub dots: String,
    /// `3/3`.
    pub count: String,
    pub tone: Tone,
}

impl QuorumDots {
    pub(super) fn new(quorum: Quorum) -> Self {
        let Quorum { voters, healthy, unknown } = quorum;
        let count = format!("{healthy}/{voters}");
        let dots = if voters == 0 {
            "-".to_owned()
        } else if voters > MAX_DOTS {
            count.clone()
        } else {
            let down = voters.saturating_sub(healthy + unknown);
            "●".repeat(healthy.min(voters)) + &"?".repeat(unknown) + &"○".repeat(down)
        };
        let tone = if quorum.is_lost() {
            Tone::Bad
        } else if healthy < voters {
            Tone::Warn
        } else {
            Tone::Good
        };
        Self { dots, count, tone }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "row", rename_all = "lowercase")]
pub enum QuorumRow {
    Step {
        /// Its number in the journal.
        position: usize,
        number: usize,
        title: String,
        before: QuorumDots,
        /// The worst case during the step.
        during: QuorumDots,
        after: QuorumDots,
        outage: bool,
        /// After the step, in words. For a run, as observed.
        words: String,
    },
    /// A step that doesn't run.
    Idle {
        number: usize,
        title: String,
        /// `not run`.
        why: &'static str,
    },
    /// An event between steps.
    Mark { tone: Tone, text: String },
}

/// Empty if the plan has no members.
pub(super) fn quorum_rows(plan: &Plan) -> Vec<QuorumRow> {
    if !has_members(plan) {
        return Vec::new();
    }
    let mut out = Vec::new();
    let mut before = plan.quorum_before;
    let lowest = lowest_quorums(plan);
    let mut outage = false;
    let mut is_absent = starts_without_cluster(plan);
    for item in &plan.items {
        match item {
            PlanItem::Step(step) if step.skipped.is_some() => {}
            PlanItem::Step(step) => {
                let during = lowest[&step.number];
                out.push(QuorumRow::Step {
                    position: step.number,
                    number: plan.shown_number(step.number),
                    title: step.title.clone(),
                    before: quorum_dots(before, is_absent),
                    during: quorum_dots(during, is_absent),
                    after: quorum_dots(step.quorum_after, is_absent),
                    outage,
                    words: if is_absent && step.quorum_after.healthy == 0 {
                        absence(plan).to_owned()
                    } else {
                        describe_change(before, during, step.quorum_after)
                    },
                });
                before = step.quorum_after;
                is_absent &= before.healthy == 0;
            }
            PlanItem::OutageBegins { reason } => {
                outage = true;
                out.push(mark(Tone::Warn, format!("OUTAGE begins: {reason}")));
            }
            PlanItem::OutageEnds => {
                outage = false;
                out.push(mark(Tone::Warn, "OUTAGE ends".to_owned()));
            }
            PlanItem::Irreversible { prompt } => {
                out.push(mark(Tone::Bad, format!("POINT OF NO RETURN: {prompt}")));
            }
            PlanItem::Confirm { .. } | PlanItem::Ensure(_) => {}
        }
    }
    out
}

/// Before a first deploy, members that don't exist yet don't count as down.
fn quorum_dots(quorum: Quorum, is_absent: bool) -> QuorumDots {
    let mut dots = QuorumDots::new(quorum);
    if is_absent && quorum.healthy == 0 {
        dots.tone = Tone::Plain;
    }
    dots
}

/// Whether the plan involves a cluster.
pub(super) fn has_members(plan: &Plan) -> bool {
    plan.quorum_before.voters > 0 || plan.steps().any(|s| s.quorum_after.voters > 0)
}

fn mark(tone: Tone, text: String) -> QuorumRow {
    QuorumRow::Mark { tone, text }
}

fn describe_change(before: Quorum, during: Quorum, after: Quorum) -> String {
    if during.healthy < before.healthy.min(after.healthy) {
        format!("{} meanwhile, then {}", describe_worst(during), describe_quorum(after))
    } else {
        describe_quorum(after)
    }
}

fn describe_worst(worst: Quorum) -> String {
    let quorum = if worst.holds() {
        ""
    } else if worst.is_lost() {
        " (NO QUORUM)"
    } else {
        " (quorum unknown)"
    };
    format!("{}/{}{quorum}", worst.healthy, worst.voters)
}

/// The lowest quorum of each step that runs, by its number.
pub(super) fn lowest_quorums(plan: &Plan) -> BTreeMap<usize, Quorum> {
    let steps = plan.step_quorums().into_iter();
    steps.map(|one| (one.step.number, one.lowest)).collect()
}
