//! How many revisions a restore skips. If the revision went back, clients that watch from a later one
//! would get neither events nor an error.

use runbook_model::data::{CopyState, found};
use runbook_model::host::HostName;
use runbook_model::view::{SnapshotFacts, View};

/// For a line without `bump`. The shipped runbooks have the same default.
pub(super) const DEFAULT_BUMP: i64 = 1_000_000_000;

#[derive(Clone, Copy)]
pub(super) struct Revisions {
    /// Where the restored data ends. None if that is unknown.
    source: Option<i64>,
    /// Where the last restore by runbook began.
    restored_at: i64,
    /// The highest revision that a member, a disk or a backup shows.
    highest: i64,
}

impl Revisions {
    /// Without a snapshot, the run saves one of this host.
    pub(super) fn new(view: &View, host: &HostName, snapshot: Option<&SnapshotFacts>) -> Self {
        let own = || Some(view.recovery_data(host)?.database.revision);
        let receipts = view.restore_receipts().into_iter().map(|receipt| receipt.revision);
        let copies = view
            .held_copies()
            .chain(found::in_state(view, CopyState::is_recoverable))
            .chain(view.backup_copies());
        let dirs = view.specs.keys().filter_map(|host| view.data_dir(host));
        // A receipt outlives its data, and clients have seen its revision.
        let lost = dirs.filter_map(|dir| Some(dir.origin.as_ref()?.revision));
        Self {
            source: snapshot.map(|found| found.revision).or_else(own),
            restored_at: receipts.max().unwrap_or(0),
            highest: copies.map(|copy| copy.highest_revision()).chain(lost).max().unwrap_or(0),
        }
    }

    /// Skips `step` revisions as often as it takes to end over half a step above every known revision.
    /// That leaves room for the writes until the members stop, and they don't make a saved plan stale.
    pub(super) fn bump(self, step: i64) -> i64 {
        let Some(source) = self.source else {
            return step;
        };
        let start = source.max(self.restored_at);
        let behind = self.highest.saturating_sub(start).max(0);
        let steps = (behind.saturating_add(step / 2) / step).saturating_add(1);
        (start - source).saturating_add(step.saturating_mul(steps))
    }

    /// The warning for a restore with `bump 0`.
    pub(super) fn fall(self) -> Option<String> {
        let source = self.source.filter(|source| *source < self.highest)?;
        Some(format!(
            "without a bump, the revision goes back to {source}: restart the clients that watch, or they miss events"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::Revisions;

    #[test]
    fn ends_above_every_known_revision() {
        for (restored_at, highest, step, expected) in [
            (0, 0, 1000, 1010),
            (0, 400, 1000, 1010),
            (0, 1009, 1000, 2010),
            (0, 1030, 1000, 2010),
            (1005, 1030, 1000, 2005),
            (1005, 7030, 1000, 8005),
            (0, 50, 1, 51),
        ] {
            let revisions = Revisions { source: Some(10), restored_at, highest };
            assert_eq!(10 + revisions.bump(step), expected, "{highest}");
        }
    }
}
