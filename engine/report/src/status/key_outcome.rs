//! The keys that an answer keeps and loses, according to that answer's own plan.

use std::cmp::Reverse;

use runbook_diagnosis::Remedy;
use runbook_model::data::copies::newest_data;
use runbook_model::data::{DataCopy, Kept, Stake};
use runbook_model::forecast::KeyCount;
use runbook_model::plan::Plan;
use runbook_model::view::View;

use super::advice::Choice;
use crate::impact::{Impact, counted};

#[derive(Clone, Debug, Default)]
pub struct KeyOutcome {
    /// None if the keys weren't counted.
    pub kept: Option<u64>,
    /// Writes that are also kept, but are only in a WAL. Each may add or delete keys.
    pending_writes: usize,
    /// None if the keys weren't counted.
    pub lost: Option<u64>,
    /// The plan's line "Loses".
    loses: String,
    serving: ServingCluster,
}

/// What an answer does to a cluster that serves, and how well that is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ServingCluster {
    /// No cluster serves, or its data stays.
    #[default]
    NotReplaced,
    /// It is replaced by data that has all of its writes so far.
    Contained,
    /// One listing of its keys was compared with the data that replaces it.
    Counted { gains_keys: bool },
    /// Only revisions or WAL entries say that the other data is better.
    Uncounted,
}

impl ServingCluster {
    fn new(remedy: &Remedy, stake: &Stake, plan: &Plan) -> Self {
        if stake.snapshot().is_none() || !plan.quorum_before.holds() {
            return Self::NotReplaced;
        }
        match &plan.forecast.keys {
            _ if remedy.keeps_all => Self::Contained,
            Some(KeyCount::Counted(loss)) if loss.incomplete.is_none() => {
                Self::Counted { gains_keys: loss.deleted > loss.new }
            }
            Some(KeyCount::Counted(_) | KeyCount::Unknown { .. }) | None => Self::Uncounted,
        }
    }
}

impl KeyOutcome {
    /// The plan was made from `planned`. Only `examined` has the members' metrics.
    pub fn new(remedy: &Remedy, plan: &Plan, planned: &View, examined: &View) -> Self {
        let of_copy = |copy: &DataCopy<'_>| match copy.host() {
            Some(host) if copy.is_working => (examined.reported_keys(host), 0),
            Some(_) | None => (copy.database.keys, copy.pending_writes.len()),
        };
        let stake = Stake::of(plan).unwrap_or(Stake { hosts: Vec::new(), kept: Kept::Others });
        let (kept, pending_writes) = match &stake.kept {
            Kept::Nothing => (Some(0), 0),
            Kept::Snapshot { .. } => (plan.forecast.backup.as_ref().map(|backup| backup.keys), 0),
            Kept::Survivor { .. } => stake.replacement(planned).as_ref().map_or((None, 0), of_copy),
            Kept::Elected if !examined.quorum().holds() => {
                let newest = newest_data(examined, &stake.hosts);
                newest.first().map_or((None, 0), of_copy)
            }
            Kept::Elected | Kept::Others => {
                let mut staying = examined
                    .specs
                    .keys()
                    .filter(|host| examined.is_in_step(host) && !stake.hosts.contains(host));
                (staying.find_map(|host| examined.reported_keys(host)), 0)
            }
        };
        let impact = Impact::of_plan(plan);
        let (lost, loses) = match &remedy.leaves_behind {
            Some(newer) => (None, format!("the writes that only {newer} has (not counted)")),
            None => (impact.lost_keys, impact.loses.text),
        };
        Self {
            kept,
            pending_writes,
            lost,
            loses,
            serving: ServingCluster::new(remedy, &stake, plan),
        }
    }

    /// Nothing that replaces a serving cluster is recommended on keys that weren't counted.
    pub fn may_be_recommended(&self) -> bool {
        self.serving != ServingCluster::Uncounted
    }

    /// Whether this answer is known to keep more keys than another one.
    pub(super) fn keeps_more_than(&self, other: &Self) -> bool {
        // A serving cluster's metrics are older than the disk that they would be compared with.
        let beats_serving_cluster = match self.serving {
            ServingCluster::NotReplaced | ServingCluster::Contained => true,
            ServingCluster::Counted { gains_keys } => gains_keys,
            ServingCluster::Uncounted => false,
        };
        let counts = self.estimated_keys().zip(other.estimated_keys());
        beats_serving_cluster && counts.is_some_and(|(own, others)| own > others)
    }

    /// For a data directory or snapshot that has no plan until the operator chooses it.
    pub(super) fn unplanned(kept: Option<u64>) -> Self {
        Self {
            kept,
            loses: "unknown; the plan shows it before anything runs".to_owned(),
            ..Self::default()
        }
    }

    pub(super) fn loses(&self) -> &str {
        &self.loses
    }

    pub(super) fn keeps(&self) -> String {
        match (self.kept, self.pending_writes) {
            (None, _) => "an unknown number of keys".to_owned(),
            (Some(keys), 0) => counted(keys, "key"),
            (Some(keys), writes) => format!(
                "{}, and {} from the WAL",
                counted(keys, "key"),
                counted(writes as u64, "later write")
            ),
        }
    }

    /// A write in the WAL counts as one key.
    pub(super) fn estimated_keys(&self) -> Option<u64> {
        Some(self.kept? + self.pending_writes as u64)
    }
}

/// Puts the smallest loss first. A count is no reason for an order unless each choice has one.
pub(super) fn sort_by_loss(choices: &mut [Choice]) {
    if choices.iter().all(|choice| choice.keys.kept.is_some()) {
        choices.sort_by_key(|choice| Reverse(choice.keys.estimated_keys()));
    }
    if choices.iter().all(|choice| choice.keys.lost.is_some()) {
        choices.sort_by_key(|choice| choice.keys.lost);
    }
    choices.sort_by_key(|choice| !choice.remedy.keeps_all);
}

#[cfg(test)]
mod tests {
    use super::{KeyOutcome, ServingCluster};

    #[test]
    fn only_a_count_speaks_for_replacing_a_serving_cluster() {
        let keeping =
            |keys, serving| KeyOutcome { kept: Some(keys), serving, ..KeyOutcome::default() };
        let cluster = keeping(100, ServingCluster::NotReplaced);
        let cases = [
            (ServingCluster::Counted { gains_keys: true }, true, true),
            (ServingCluster::Counted { gains_keys: false }, true, false),
            (ServingCluster::Uncounted, false, false),
        ];
        for (serving, may_be_recommended, keeps_more) in cases {
            let rebuild = keeping(130, serving);
            assert_eq!(rebuild.may_be_recommended(), may_be_recommended);
            assert_eq!(rebuild.keeps_more_than(&cluster), keeps_more);
        }
    }
}
