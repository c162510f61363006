//! The snapshots that a simulated run reads. Unlike `--offline`, `simulate` reads those that exist.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_model::view::SnapshotFacts;
use runbook_operations::cluster::snapshots::read_snapshot;
use runbook_operations::context::{Context, Failure};
use runbook_operations::plan::planning::snapshot_failure;
use runbook_plan::PreparedRequest;
use runbook_sim::{ControlFile, Store};

#[derive(Default)]
pub(super) struct Snapshots {
    /// By path.
    pub(super) real: BTreeMap<String, ControlFile>,
    /// The paths of those that are missing here.
    pub(super) simulated: Vec<String>,
}

impl Snapshots {
    pub(super) fn read(prepared: &PreparedRequest<'_>, context: &Context) -> Result<Self, Failure> {
        let mut all = Self::default();
        for (path, sha256) in &prepared.needs().snapshots {
            let given = Path::new(path.original());
            if !given.exists() && !given.ancestors().any(Path::is_file) {
                all.simulated.push(path.to_string());
                continue;
            }
            let facts = read_snapshot(path, sha256.as_deref(), context)?;
            if let Some(failure) = snapshot_failure(path, &facts, true) {
                return Err(failure);
            }
            all.real.insert(path.to_string(), control_snapshot(facts));
        }
        Ok(all)
    }
}

/// A real snapshot: real metadata, simulated keys.
fn control_snapshot(facts: SnapshotFacts) -> ControlFile {
    let mut store = Store::empty();
    store.put("registry/of-the-snapshot", "as in the snapshot");
    store.revision = facts.revision;
    ControlFile {
        sha256: facts.sha256.clone(),
        size: facts.size,
        snapshot: Some(store),
        text: None,
        refused: Vec::new(),
        facts: Some(SnapshotFacts { has_leases: false, ..facts }),
    }
}
