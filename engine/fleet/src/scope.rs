//! Which clusters of a plan one process runs, and which others it has to ask.

use std::collections::{BTreeMap, BTreeSet};

use crate::plan::FleetPlan;

/// What the command line selects. Clusters are given by their positions in the plan.
#[derive(Clone, Debug, Default)]
pub struct Part {
    /// None: all.
    pub clusters: Option<BTreeSet<usize>>,
    pub wave: Option<usize>,
    pub skipped: BTreeSet<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// This process runs it.
    Own,
    /// Another process runs it, and one of this process's clusters waits for it.
    Watched,
    /// It may be in another network, so it is never contacted.
    Unchecked,
    /// No cluster waits for it to be done.
    Skipped,
}

/// A cluster's place in the order.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    pub scope: Scope,
    /// Clusters with a lower one finish first. Usually that is the wave, but a cluster that
    /// replaces a skipped canary comes before the rest of its wave.
    pub rank: (usize, bool),
    /// The nearest earlier cluster in each of its failure domains, and on each of its machines.
    pub after: BTreeSet<usize>,
}

pub(crate) fn places(plan: &FleetPlan, part: &Part) -> Vec<Place> {
    let canaries = replacement_canaries(plan, &part.skipped);
    let mut places: Vec<Place> = Vec::new();
    let mut latest = BTreeMap::new();
    for (at, cluster) in plan.clusters.iter().enumerate() {
        let is_selected = part.clusters.as_ref().is_none_or(|all| all.contains(&at));
        let scope = match part.wave.unwrap_or(cluster.wave) {
            _ if part.skipped.contains(&at) => Scope::Skipped,
            wave if is_selected && cluster.wave == wave => Scope::Own,
            wave if is_selected && cluster.wave < wave => Scope::Watched,
            _ => Scope::Unchecked,
        };
        let exclusions = cluster.exclusions().filter(|_| scope != Scope::Skipped);
        let after: BTreeSet<usize> = exclusions.filter_map(|key| latest.insert(key, at)).collect();
        // A failure domain is kept even if several processes share it.
        for earlier in after.iter().filter(|_| scope == Scope::Own) {
            if places[*earlier].scope == Scope::Unchecked {
                places[*earlier].scope = Scope::Watched;
            }
        }
        let rank = (cluster.wave, !canaries.contains(&at));
        places.push(Place { scope, rank, after });
    }
    places
}

/// For each stage whose first wave has no changing cluster left: the first one that is left.
fn replacement_canaries(plan: &FleetPlan, skipped: &BTreeSet<usize>) -> BTreeSet<usize> {
    let clusters: Vec<_> = plan.clusters.iter().enumerate().collect();
    let stages = clusters.chunk_by(|(_, a), (_, b)| a.stage == b.stage);
    let replacements = stages.filter_map(|stage| {
        let mut left = stage.iter().filter(|(at, c)| c.changes && !skipped.contains(at));
        let (at, first) = left.next()?;
        (first.wave != stage.first()?.1.wave).then_some(*at)
    });
    replacements.collect()
}
