//! A plan for a fleet, and its file.
//!
//! The file has one JSON document per line. The first is the order of the clusters, with the SHA-256
//! of each further line. Those are the clusters' ordinary saved plans. So one digest covers all, and
//! a cluster's plan is only parsed when it is needed.

use std::collections::BTreeSet;

use runbook_model::facts::sha256;
use runbook_model::format::{Format, Newer, Unreadable, read_whole};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

const KIND: &str = "runbook-fleet-plan";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FleetPlan {
    /// Seconds since the epoch.
    pub made_s: i64,
    /// After that, no further cluster starts.
    pub expires_s: i64,
    /// `user@host` of whoever made it.
    pub operator: String,
    /// The runbook's name.
    pub runbook: String,
    /// Whether the runbook has a question for the operator.
    pub needs_confirmation: bool,
    /// How long the clusters of a wave must stay healthy before the next wave starts.
    pub bake_s: u64,
    /// A shell command that must succeed for each cluster once it has baked.
    pub check: Option<String>,
    /// How many clusters may change at once.
    pub parallel: usize,
    /// In the order in which they run.
    pub clusters: Vec<ClusterEntry>,
    pub nothing_to_do: Vec<LeftOut>,
    pub skipped: Vec<LeftOut>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterEntry {
    pub name: String,
    pub stage: Option<i64>,
    /// From 1, through all stages.
    pub wave: usize,
    /// False if its run only reads. Such a run proves nothing as a canary.
    pub changes: bool,
    pub failure_domains: BTreeSet<String>,
    /// The machines that its run works on, and the names of its locks.
    pub occupies: BTreeSet<String>,
    /// Of the line with its saved plan.
    pub sha256: String,
}

impl ClusterEntry {
    /// Clusters that have one of these in common run one after another.
    pub(crate) fn exclusions(&self) -> impl Iterator<Item = (bool, &str)> {
        let domains = self.failure_domains.iter().map(|name| (true, name.as_str()));
        domains.chain(self.occupies.iter().map(|name| (false, name.as_str())))
    }
}

/// A cluster that is in no wave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftOut {
    pub name: String,
    pub reason: String,
}

impl LeftOut {
    /// The reason for a cluster whose only work is in `then run` lines. Its command follows.
    pub const ONLY_LATER_RUNS: &str = "only `then run` lines are left, which need ";

    /// The command that does the work for which a rollout has no run.
    pub fn command_left(&self) -> Option<&str> {
        self.reason.strip_prefix(Self::ONLY_LATER_RUNS)
    }
}

impl FleetPlan {
    pub fn wave_count(&self) -> usize {
        self.clusters.last().map_or(0, |cluster| cluster.wave)
    }
}

/// A file whose digests were verified.
#[derive(Clone, Debug)]
pub struct FleetFile {
    pub plan: FleetPlan,
    pub digest: String,
    /// The text of each cluster's saved plan, in the plan's order.
    pub saved_plans: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FleetFileError {
    #[error("it isn't a plan file: {0}")]
    Form(String),
    #[error("{0}")]
    Newer(#[from] Newer),
    #[error("it was edited or damaged after it was saved: {0}")]
    Edited(String),
}

/// Whether a file that starts like this is a plan for a fleet.
pub fn is_fleet_plan(start: &[u8]) -> bool {
    let mut windows = start.windows(KIND.len()).take(32);
    start.trim_ascii_start().starts_with(b"{") && windows.any(|text| text == KIND.as_bytes())
}

/// Returns the file's text and its digest. Each saved plan must be one line.
///
/// # Errors
/// JSON can't represent a value.
pub fn write_fleet_plan(
    plan: &FleetPlan,
    saved_plans: &[&str],
) -> Result<(String, String), serde_json::Error> {
    let content = serde_json::to_value(plan)?;
    let digest = digest(&content);
    let version = Format::FLEET_PLAN.newest;
    let head = json!({ "what": KIND, "version": version, "sha256": digest, "content": content });
    let mut text = head.to_string() + "\n";
    for line in saved_plans {
        text.extend([line, "\n"]);
    }
    Ok((text, digest))
}

fn digest(content: &Json) -> String {
    let mut sorted = content.clone();
    sorted.sort_all_objects();
    sha256(sorted.to_string().as_bytes())
}

impl FleetFile {
    /// # Errors
    /// It isn't such a file, is of a newer release, or was changed after it was saved.
    pub fn read(text: &str) -> Result<Self, FleetFileError> {
        let form = |error: serde_json::Error| FleetFileError::Form(error.to_string());
        let mut lines = text.lines();
        let head: Json = serde_json::from_str(lines.next().unwrap_or_default()).map_err(form)?;
        let Some(version) = head["version"].as_u64().filter(|_| head["what"] == KIND) else {
            return Err(FleetFileError::Form("it has no version".to_owned()));
        };
        Format::FLEET_PLAN.check(version)?;
        let digest = digest(&head["content"]);
        if head["sha256"] != digest {
            let what = "its first line doesn't match its digest";
            return Err(FleetFileError::Edited(what.to_owned()));
        }
        let plan: FleetPlan =
            read_whole(&head["content"].to_string()).map_err(|error| match error {
                Unreadable::Newer(newer) => newer.into(),
                Unreadable::Invalid(error) => form(error),
            })?;
        let saved_plans: Vec<String> = lines.map(str::to_owned).collect();
        for (at, cluster) in plan.clusters.iter().enumerate() {
            if saved_plans.get(at).map(|line| sha256(line.as_bytes())).as_ref()
                != Some(&cluster.sha256)
            {
                let name = cluster.name.escape_debug();
                let what = format!("the plan of `{name}` is missing, or doesn't match its digest");
                return Err(FleetFileError::Edited(what));
            }
        }
        if !plan.clusters.is_sorted_by_key(|cluster| cluster.wave) {
            return Err(FleetFileError::Form("its waves are out of order".to_owned()));
        }
        Ok(Self { plan, digest, saved_plans })
    }
}
