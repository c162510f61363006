//! Where each cluster of a rollout stands, for people.

use runbook_model::units::age;
use serde::Serialize;

use crate::plan::FleetPlan;
use crate::rollout::{Rollout, TaskKind};
use crate::scope::Scope;
use crate::standing::Standing;

/// What needs attention comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    Failed,
    Unknown,
    /// Half done, and no process is at work.
    Stopped,
    Running,
    Baking,
    Waiting,
    Done,
    Skipped,
    Unchecked,
}

impl Phase {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::Unknown => "unknown",
            Self::Stopped => "stopped",
            Self::Running => "running",
            Self::Baking => "baking",
            Self::Waiting => "waiting",
            Self::Done => "done",
            Self::Skipped => "skipped",
            Self::Unchecked => "unchecked",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Progress {
    pub name: String,
    pub wave: usize,
    #[serde(rename = "state")]
    pub phase: Phase,
    /// May contain text from hosts.
    pub note: String,
}

impl Rollout {
    /// In the plan's order.
    pub fn progress(&self, plan: &FleetPlan, now_s: u64) -> Vec<Progress> {
        let mut is_overtaken = vec![false; self.slots.len()];
        for (number, group) in self.groups.iter().enumerate() {
            let is_past = number < self.current || self.is_overtaken(number);
            group.iter().for_each(|at| is_overtaken[*at] = is_past);
        }
        let progress = plan.clusters.iter().enumerate().map(|(at, cluster)| {
            let (phase, note) = self.phase(plan, at, is_overtaken[at], now_s);
            Progress { name: cluster.name.clone(), wave: cluster.wave, phase, note }
        });
        progress.collect()
    }

    fn phase(&self, plan: &FleetPlan, at: usize, is_past: bool, now_s: u64) -> (Phase, String) {
        let slot = &self.slots[at];
        if let Some(failure) = &slot.failure {
            return (Phase::Failed, failure.why.clone());
        }
        match (slot.place.scope, slot.task, &slot.standing) {
            (Scope::Skipped, ..) => (Phase::Skipped, String::new()),
            (Scope::Unchecked, ..) => (Phase::Unchecked, String::new()),
            (_, Some(TaskKind::Start), _) => (Phase::Running, String::new()),
            (_, Some(TaskKind::Resume), _) => (Phase::Running, "continuing its run".to_owned()),
            (_, Some(TaskKind::Check), _) => (Phase::Baking, "running the check".to_owned()),
            (_, _, None) => (Phase::Waiting, String::new()),
            (_, _, Some(Standing::NotStarted)) => (Phase::Waiting, self.awaited(plan, at)),
            (_, _, Some(Standing::Unknown(why))) => (Phase::Unknown, why.clone()),
            (_, _, Some(Standing::Running(what))) => (Phase::Running, what.clone()),
            (_, _, Some(Standing::Stalled(what))) => (Phase::Stopped, what.clone()),
            (_, _, Some(Standing::Failed { why, .. })) => (Phase::Failed, why.clone()),
            (_, _, Some(Standing::Done { problem: Some(problem), .. })) => {
                (Phase::Failed, format!("unhealthy after its run: {problem}"))
            }
            (_, _, Some(done @ Standing::Done { restart, .. })) => {
                let left_s = self.bake_s.saturating_sub(done.steady_s().unwrap_or(0));
                if is_past || left_s == 0 {
                    return (Phase::Done, String::new());
                }
                let left_s = left_s.saturating_sub(now_s.saturating_sub(slot.seen_s));
                let mut note = format!("{} left", age(i64::try_from(left_s).unwrap_or(i64::MAX)));
                if let Some(restart) = restart {
                    note += &format!(", since the member on {} restarted", restart.host);
                }
                (Phase::Baking, note)
            }
        }
    }

    /// What a cluster that hasn't started waits for, besides earlier waves.
    fn awaited(&self, plan: &FleetPlan, at: usize) -> String {
        let place = &self.slots[at].place;
        let is_in_the_way = |earlier: &&usize| {
            let slot = &self.slots[**earlier];
            slot.place.rank == place.rank && !slot.standing.as_ref().is_some_and(Standing::is_done)
        };
        match place.after.iter().find(is_in_the_way) {
            _ if place.scope == Scope::Watched => "not selected, but others wait for it".to_owned(),
            _ if !place.rank.1 => "the canary in place of a skipped one".to_owned(),
            Some(earlier) => format!("after {}", plan.clusters[*earlier].name),
            None => String::new(),
        }
    }
}
