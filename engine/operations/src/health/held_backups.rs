//! Moves the backups that recoveries have left on the control node into the store.

use runbook_backups::Backups;
use runbook_report::text::escape;
use runbook_run::summarize;

use super::leftovers::has_ended;
use crate::context::Context;
use crate::inputs::stored_runs::runs_dir;

/// For a store that has just taken a backup. That backup is the result to report, so a file that
/// can't be moved only waits for the next one.
pub(super) fn store_all(backups: &Backups, context: &Context) {
    for (held, manifest) in backups.held() {
        // A run that can be resumed still reads its plain file.
        if !held.is_sealed() && !is_over(&manifest.run, context) {
            continue;
        }
        let file = escape(&held.file().display().to_string());
        let keys = backups.keys().without_asking();
        match held.store_later(manifest, &keys) {
            Ok(backup) => context.inform(format!("backup: {}, moved from {file}", backup.id)),
            Err(error) => context.warn(format!(
                "{file} wasn't moved into the store: {}",
                escape(&error.to_string())
            )),
        }
    }
}

/// The later backups of one run have a number after its ID.
fn is_over(backup: &str, context: &Context) -> bool {
    let runs = runs_dir(context);
    let numbered = || runs.read(backup.rsplit_once('.')?.0).ok();
    let records = runs.read(backup).ok().or_else(numbered);
    let run = records.and_then(|records| summarize(&records));
    run.is_some_and(|run| has_ended(&run))
}
