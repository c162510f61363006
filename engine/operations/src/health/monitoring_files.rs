//! Remembers which members `monitor` has written into which file, so that a run can say when it has
//! outdated one. The records are only hints: one that can't be read is skipped.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use runbook_model::host::MemberSpec;
use runbook_model::plan::Plan;
use runbook_text::file::{dir_of, replace};
use serde::{Deserialize, Serialize};

use crate::context::Context;
use crate::inputs::backup_records::record_file;

const KIND: &str = "monitoring-files";

/// Client URLs by the members' names.
type Members = BTreeMap<String, String>;

#[derive(Deserialize, Serialize)]
struct Record {
    file: PathBuf,
    /// By the clusters' names.
    clusters: BTreeMap<String, Members>,
}

pub fn record<'a>(
    file: &Path,
    members: impl Iterator<Item = &'a MemberSpec>,
    context: &Context,
) -> std::io::Result<()> {
    let mut record = Record { file: std::path::absolute(file)?, clusters: BTreeMap::new() };
    for spec in members {
        let cluster = record.clusters.entry(spec.cluster.clone()).or_default();
        cluster.insert(spec.name.clone(), spec.client_url());
    }
    let place = record_file(KIND, &record.file, context);
    fs::create_dir_all(dir_of(&place))?;
    replace(&place, &serde_json::to_vec(&record)?, 0o600)
}

/// The files whose targets are wrong after this run.
pub(crate) fn outdated_by(plan: &Plan, context: &Context) -> Vec<PathBuf> {
    let entries = fs::read_dir(context.environment.state_dir.join(KIND));
    let texts = entries.into_iter().flatten().flatten();
    let texts = texts.filter_map(|entry| fs::read(entry.path()).ok());
    let records = texts.filter_map(|text| serde_json::from_slice::<Record>(&text).ok());
    let is_outdated = |record: &Record| {
        let before = record.clusters.get(&plan.cluster);
        before.is_some_and(|before| is_same_cluster(before, plan) && after(before, plan) != *before)
    };
    let files = records.filter(is_outdated).map(|record| record.file);
    files.filter(|file| file.exists()).collect()
}

/// Many clusters have the default name.
fn is_same_cluster(members: &Members, plan: &Plan) -> bool {
    let is_recorded = |spec: &MemberSpec| {
        members.values().any(|url| {
            url.contains(&format!("{}:", spec.address))
                || url.contains(&format!("[{}]", spec.address))
        })
    };
    plan.members.values().any(is_recorded)
}

fn after(before: &Members, plan: &Plan) -> Members {
    let mut members = before.clone();
    let changes: Vec<_> = plan.actions().filter(|planned| planned.may_change()).collect();
    for planned in &changes {
        if let Some(name) = planned.action.removed_member() {
            members.remove(name);
        }
        if let Some(name) = planned.action.added_member() {
            members.insert(name.clone(), String::new());
        }
    }
    if !plan.is_backup() && !changes.is_empty() {
        for spec in plan.members.values() {
            members.entry(spec.name.clone()).and_modify(|url| *url = spec.client_url());
        }
    }
    members
}
