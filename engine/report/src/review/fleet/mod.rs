//! One review for the plans of many clusters. Exceptions come first, and the same changes only once.

mod outline;
mod text;

use std::collections::BTreeMap;

use runbook_fleet::{FleetPlan, LeftOut};
use runbook_model::plan::Plan;
use runbook_model::units::{duration, time};
use serde::Serialize;

pub use outline::Outline;
pub use text::fleet_text;

use super::{LabeledValue, Review, Tone, review_plan};
use crate::fleet::{count_clusters, name_list};
use crate::impact::Impact;
use crate::plan::Detail;

#[derive(Clone, Debug, Serialize)]
pub struct FleetReview {
    pub runbook: String,
    pub tone: Tone,
    /// `ready`, `risky`, `refused` or `nothing to do`.
    pub word: &'static str,
    pub sentence: String,
    pub impact: Impact,
    pub facts: Vec<LabeledValue>,
    pub exceptions: Vec<Exception>,
    pub waves: Vec<WaveRow>,
    /// The smallest first: those are the unusual ones.
    pub groups: Vec<ChangeGroup>,
    /// Whether the rollout asks before it starts.
    pub needs_confirmation: bool,
}

/// Clusters that are refused or left out, or that have the same warning.
#[derive(Clone, Debug, Serialize)]
pub struct Exception {
    pub tone: Tone,
    pub word: &'static str,
    pub clusters: Vec<String>,
    /// As it is for the first of them.
    pub text: String,
}

#[derive(Clone, Debug, Serialize)]
pub struct WaveRow {
    pub number: usize,
    /// Its size, its stage, and what keeps its clusters from all running at once.
    pub about: String,
    pub clusters: Vec<String>,
}

/// Clusters with the same changes.
#[derive(Clone, Debug, Serialize)]
pub struct ChangeGroup {
    /// `187 clusters: 3.5.36 to 3.6.17; ...`.
    pub title: String,
    pub clusters: Vec<String>,
    /// Of the first cluster.
    pub review: Review,
    #[serde(skip)]
    plan: Plan,
}

impl ChangeGroup {
    /// Says whose plan stands for the group. Empty if it has only one cluster.
    pub fn example(&self) -> String {
        match self.clusters.as_slice() {
            [first, _, ..] => format!(
                "Shown for {first}. The others get the same changes, with their own names, addresses, paths and sizes."
            ),
            _ => String::new(),
        }
    }
}

/// `outlines` are in the plan's order, and `load` returns the plan at such a position.
///
/// # Errors
/// Those of `load`.
pub fn review_fleet<E>(
    plan: &FleetPlan,
    outlines: &[Outline],
    refused: &[LeftOut],
    detail: Detail,
    load: impl Fn(usize) -> Result<Plan, E>,
) -> Result<FleetReview, E> {
    let name = |at: &usize| plan.clusters[*at].name.clone();
    let mut groups = Vec::new();
    let keys = outlines.iter().map(|o| (&o.headline, &o.changes));
    for members in grouped(keys.zip(0..)) {
        let example = load(members[0])?;
        groups.push(ChangeGroup {
            title: format!("{}: {}", count_clusters(members.len()), outlines[members[0]].headline),
            clusters: members.iter().map(name).collect(),
            review: review_plan(&example, detail),
            plan: example,
        });
    }
    let (tone, word) = match (refused, plan.clusters.as_slice()) {
        ([_, ..], _) => (Tone::Bad, "refused"),
        ([], []) => (Tone::Good, "nothing to do"),
        ([], _) => match outlines.iter().filter_map(|o| Some(o.concerns.as_ref()?.0)).max() {
            Some(Tone::Bad) => (Tone::Bad, "risky"),
            tone => (tone.unwrap_or(Tone::Good), "ready"),
        },
    };
    Ok(FleetReview {
        runbook: plan.runbook.clone(),
        tone,
        word,
        sentence: sentence(plan, refused),
        impact: fleet_impact(plan, outlines),
        facts: facts(plan),
        exceptions: exceptions(plan, outlines, refused),
        waves: waves(plan),
        groups,
        needs_confirmation: plan.needs_confirmation,
    })
}

/// The four lines of all clusters. `outlines` are in the plan's order.
pub fn fleet_impact(plan: &FleetPlan, outlines: &[Outline]) -> Impact {
    let all = plan.clusters.iter().zip(outlines);
    Impact::of_fleet(&Vec::from_iter(
        all.map(|(cluster, outline)| (&cluster.name, &*outline.impact)),
    ))
}

/// The items with equal keys, in their order. The smallest groups come first.
fn grouped<K: Ord, T: Ord>(items: impl Iterator<Item = (K, T)>) -> Vec<Vec<T>> {
    let mut groups: BTreeMap<K, Vec<T>> = BTreeMap::new();
    for (key, item) in items {
        groups.entry(key).or_default().push(item);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
    groups
}

fn sentence(plan: &FleetPlan, refused: &[LeftOut]) -> String {
    let waves = match plan.wave_count() {
        1 => "in 1 wave".to_owned(),
        count => format!("in {count} waves"),
    };
    let counts = [
        (refused.len(), "refused"),
        (plan.clusters.len(), &waves),
        (plan.skipped.len(), "skipped"),
        (plan.nothing_to_do.len(), "with nothing to do"),
    ];
    crate::fleet::count_line(&counts).trim_end().to_owned()
}

fn facts(plan: &FleetPlan) -> Vec<LabeledValue> {
    let bake = match plan.bake_s {
        0 => "no time; each wave only has to be healthy at its end".to_owned(),
        seconds => format!("{} after each wave", duration(seconds.saturating_mul(1000))),
    };
    let mut facts = vec![
        LabeledValue::new("at once", format!("up to {}", count_clusters(plan.parallel))),
        LabeledValue::new("bake", bake),
    ];
    facts.extend(plan.check.iter().map(|text| LabeledValue::new("check", text)));
    if plan.expires_s > 0 {
        let planned = format!("by {} at {}", plan.operator, time(plan.made_s));
        facts.push(LabeledValue::new("planned", planned));
        facts.push(LabeledValue::new("valid until", time(plan.expires_s)));
    }
    facts
}

fn exceptions(plan: &FleetPlan, outlines: &[Outline], refused: &[LeftOut]) -> Vec<Exception> {
    fn left_out(all: &[LeftOut]) -> Vec<Vec<(&String, &String)>> {
        grouped(all.iter().map(|c| (&c.reason, (&c.name, &c.reason))))
    }
    let warnings = plan.clusters.iter().zip(outlines).flat_map(|(cluster, outline)| {
        let warnings = outline.warnings.iter();
        warnings.map(|(text, key)| (key, (&cluster.name, text)))
    });
    let concerns = plan.clusters.iter().zip(outlines).filter_map(|(cluster, outline)| {
        let (_, text) = outline.concerns.as_ref()?;
        Some((text, (&cluster.name, text)))
    });
    let kinds = [
        (Tone::Bad, "refused", left_out(refused)),
        (Tone::Bad, "risk", grouped(concerns)),
        (Tone::Warn, "skipped", left_out(&plan.skipped)),
        (Tone::Warn, "warning", grouped(warnings)),
        (Tone::Plain, "nothing to do", left_out(&plan.nothing_to_do)),
    ];
    let mut all = Vec::new();
    for (tone, word, groups) in kinds {
        for group in groups {
            let mut clusters: Vec<_> = group.iter().map(|(name, _)| (*name).clone()).collect();
            clusters.dedup();
            let text = match clusters.len() > 1 && group.iter().any(|(_, t)| *t != group[0].1) {
                true => format!("for example on {}: {}", group[0].0, group[0].1),
                false => group[0].1.clone(),
            };
            all.push(Exception { tone, word, clusters, text });
        }
    }
    all
}

fn waves(plan: &FleetPlan) -> Vec<WaveRow> {
    let waves = plan.clusters.chunk_by(|a, b| a.wave == b.wave);
    let row = |wave: &[runbook_fleet::ClusterEntry]| {
        let mut about = count_clusters(wave.len());
        about.extend(wave[0].stage.map(|stage| format!(" of stage {stage}")));
        let domains = wave.iter().flat_map(|c| &c.failure_domains);
        let shared = grouped(domains.map(|name| (name, name))).into_iter();
        let shared: Vec<_> = shared.filter(|all| all.len() > 1).map(|all| all[0]).collect();
        if !shared.is_empty() {
            about += &format!("; one after another in each of {}", name_list(&shared, 5));
        }
        let hosts = wave.iter().flat_map(|c| &c.occupies);
        if grouped(hosts.map(|name| (name, ()))).iter().any(|all| all.len() > 1) {
            about += "; one after another where they share a host";
        }
        WaveRow {
            number: wave[0].wave,
            about,
            clusters: wave.iter().map(|c| c.name.clone()).collect(),
        }
    };
    waves.map(row).collect()
}
