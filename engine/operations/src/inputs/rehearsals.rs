//! Restores that were rehearsed from this machine, according to their journals.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::OnceLock;

use runbook_model::forecast::RehearsedOutage;
use runbook_report::rehearsal::rehearsal_times;
use runbook_run::RunState;
use serde::Serialize;

use super::stored_runs::runs_dir;
use crate::context::Context;

/// A successful rehearsal.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct ProvenRestore {
    /// Seconds since the epoch.
    pub at: i64,
    /// Estimated milliseconds of a real restore, except for what can't be rehearsed.
    pub estimate_ms: Option<u64>,
    #[serde(skip)]
    pub outage: Option<RehearsedOutage>,
}

/// The last one of each snapshot, by its path or URL.
pub type ProvenRestores = BTreeMap<String, ProvenRestore>;

/// The last one of any backup in a store, and that backup's name. It may have been pruned since.
pub fn last_in_store<'a>(
    proven: &'a ProvenRestores,
    store: &Path,
) -> Option<(&'a str, ProvenRestore)> {
    let in_store = proven.iter().filter_map(|(file, proof)| {
        let dir = Path::new(file).parent().filter(|dir| dir.parent() == Some(store))?;
        Some((dir.file_name()?.to_str()?, *proof))
    });
    in_store.max_by_key(|(_, proof)| proof.at)
}

pub fn proven_restores(context: &Context) -> ProvenRestores {
    // Otherwise each cluster of a fleet would read the journals of all the others.
    #[derive(Default)]
    struct OfFleet(OnceLock<ProvenRestores>);

    match context.is_in_fleet() {
        true => context.shared::<OfFleet>().0.get_or_init(|| read_journals(context)).clone(),
        false => read_journals(context),
    }
}

fn read_journals(context: &Context) -> ProvenRestores {
    let runs = runs_dir(context);
    let mut found = BTreeMap::new();
    // Names of runs start with the time.
    for run in runs.list().unwrap_or_default() {
        if !run.contains("-rehearse-") {
            continue;
        }
        let Ok(records) = runs.read(&run) else {
            continue; // no usable journal
        };
        let times = rehearsal_times(&records).filter(|times| times.done);
        let (Some(times), Some(last)) = (times, records.last()) else {
            continue;
        };
        let proven = ProvenRestore {
            at: last.at_ms / 1_000,
            estimate_ms: times.estimate_ms,
            outage: times.outage,
        };
        let plan = RunState::fold(&records).plan;
        let parameters = plan.into_iter().flat_map(|plan| plan.parameters);
        found.extend(parameters.map(|parameter| (parameter.value, proven)));
    }
    found
}
