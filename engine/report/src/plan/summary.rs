//! Counts what a plan changes, and shows whether it can run now.

use runbook_model::guard::Verdict;
use runbook_model::plan::{Change, Plan, PlanItem};

use super::checked_guards;
use crate::review::Tone;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlanSummary {
    pub changes: usize,
    /// Hosts with changes.
    pub hosts: usize,
    /// Actions whose effect is unknown until the run.
    pub unknown: usize,
    /// Shell commands with unknown effects.
    pub opaque: usize,
    /// Points of no return.
    pub irreversible: usize,
    /// Whether there is a declared outage.
    pub outage: bool,
    /// Guards that refuse the run now.
    pub refusing: Vec<String>,
    /// How many of these couldn't be checked.
    pub unchecked: usize,
    /// Guards that don't stop the run only because they are overridden.
    pub overridden: usize,
    /// Guards of steps that are predicted not to hold.
    pub stopping: Vec<String>,
    /// Whether a step outside an outage loses quorum.
    pub loses_quorum: bool,
}

pub fn summarize(plan: &Plan) -> PlanSummary {
    let mut summary = PlanSummary::default();
    let mut hosts = std::collections::BTreeSet::new();
    for work in plan.steps().flat_map(|step| &step.work) {
        for action in &work.actions {
            match action.change {
                Change::Changes { .. } => summary.changes += 1,
                Change::Unknown { .. } => summary.unknown += 1,
                Change::Opaque => summary.opaque += 1,
                Change::None { .. } | Change::Reads => continue,
            }
            hosts.insert(&work.host);
        }
    }
    summary.hosts = hosts.len();
    for item in &plan.items {
        match item {
            PlanItem::Irreversible { .. } => summary.irreversible += 1,
            PlanItem::OutageBegins { .. } => summary.outage = true,
            _ => {}
        }
    }
    for guard in plan.requires.iter().filter(|g| g.refuses()) {
        summary.refusing.push(guard.text.clone());
        summary.unchecked += usize::from(matches!(*guard.verdict, Verdict::Unknown { .. }));
    }
    let unmet = checked_guards(plan).filter(|guard| !guard.verdict.holds());
    summary.overridden = unmet.filter(|guard| guard.overridden.is_some()).count();
    let steps = plan.step_quorums();
    summary.loses_quorum = steps.iter().any(|step| step.loses_quorum() && !step.in_outage);
    let later = steps.iter().flat_map(|one| &one.step.requires);
    let stopping = later
        .filter(|guard| guard.is_binding() && matches!(*guard.verdict, Verdict::Violated { .. }));
    summary.stopping = stopping.map(|guard| guard.text.clone()).collect();
    summary
}

/// Whether a plan can run now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    /// Nothing to do.
    Converged,
    /// All guards that can be checked before the run hold or are overridden.
    Ready,
    /// A guard doesn't hold.
    Refused,
    /// A guard couldn't be checked, which also refuses the run.
    Unchecked,
}

pub fn readiness(plan: &Plan) -> Readiness {
    let summary = summarize(plan);
    if plan.converged.is_some() {
        Readiness::Converged
    } else if summary.refusing.is_empty() {
        Readiness::Ready
    } else if summary.refusing.len() > summary.unchecked {
        Readiness::Refused
    } else {
        Readiness::Unchecked
    }
}

impl PlanSummary {
    /// Why a plan that may start still isn't harmless.
    pub(crate) fn concerns(&self) -> Option<(Tone, String)> {
        let mut all = Vec::new();
        if self.loses_quorum {
            all.push((Tone::Bad, "NO QUORUM outside an outage".to_owned()));
        }
        if let Some(guard) = self.stopping.first() {
            all.push((Tone::Bad, format!("{guard} is expected to STOP the run")));
        }
        match self.overridden {
            0 => {}
            1 => all.push((Tone::Warn, "1 guard OVERRIDDEN".to_owned())),
            count => all.push((Tone::Warn, format!("{count} guards OVERRIDDEN"))),
        }
        all.into_iter().reduce(|(tone, text), (_, next)| (tone, format!("{text}, {next}")))
    }

    pub fn sentence(&self) -> String {
        let mut parts = match (self.changes, self.hosts) {
            // There may be changes anyway.
            (0, _) if self.unknown + self.opaque > 0 => Vec::new(),
            (0, _) => vec!["no changes".to_owned()],
            (1, _) => vec!["1 change on 1 host".to_owned()],
            (n, 1) => vec![format!("{n} changes on 1 host")],
            (n, h) => vec![format!("{n} changes on {h} hosts")],
        };
        if self.unknown > 0 {
            parts.push(format!("{} unknown until the run", self.unknown));
        }
        if self.opaque > 0 {
            parts.push(match self.opaque {
                1 => "1 OPAQUE command".to_owned(),
                n => format!("{n} OPAQUE commands"),
            });
        }
        if self.outage {
            parts.push("an outage".to_owned());
        }
        if self.irreversible > 0 {
            parts.push("a point of no return".to_owned());
        }
        parts.join(", ")
    }
}
