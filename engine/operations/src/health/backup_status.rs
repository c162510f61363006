//! Whether a cluster's backups are recent, succeed, and were rehearsed.

use jiff::Timestamp;
use runbook_backups::{BackupError, BackupKeys, Backups, Listing};
use runbook_inventory::BackupSettings;
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::DiskReading;
use runbook_monitor::BackupStatus;

use super::backup_attempts::{last_attempt, last_comparison, last_error};
use crate::context::{Context, Failure, summary_of};
use crate::inputs::rehearsals::{last_in_store, proven_restores};

/// A backup that is further in the future would hide that no new ones are taken.
const CLOCK_TOLERANCE_S: i64 = 3600;

/// Where the cluster was when its members answered.
#[derive(Clone, Copy)]
pub struct Seen {
    pub at: Timestamp,
    pub revision: i64,
}

/// Also returns the backups that a recovery has to consider. Unless it `waits`, it gives up on a store
/// that is silent for a few seconds.
pub fn read(
    backups: Backups,
    settings: &BackupSettings,
    seen: Seen,
    is_patient: bool,
    waits: bool,
    context: &Context,
) -> (BackupStatus, Vec<KnownBackup>) {
    let store = backups.store().place().to_owned();
    let keys = backups.keys().clone();
    let (listing, failures) = list(&backups, waits);
    let refusal = listing.as_ref().map(|listing| listing.refusal().cloned());
    let unreadable = match refusal {
        Ok(refusal) => refusal.map(|backup| explain(&BackupError::Unusable(backup))),
        Err(error) => Some(explain(error)),
    };
    let listing = listing.ok().filter(|_| unreadable.is_none());
    let newest_at = listing.as_ref().map(newest);
    let newest_at = newest_at.filter(|at| *at > 0 || settings.store.is_some());
    let limit = Timestamp::now().as_second() + CLOCK_TOLERANCE_S;
    let noted = failures.into_iter().filter(|at| at.as_second() <= limit).max();
    let proven = proven_restores(context);
    let proof = last_in_store(&proven, &store).map(|(_, proof)| proof);
    let unusable = listing.iter().flat_map(Listing::newer_unusable).next();
    let last_attempt = last_attempt(&store, noted, newest_at, context);
    let status = BackupStatus {
        unreadable,
        unusable: unusable.map(|backup| (backup.id.clone(), backup.why.clone())),
        newest_at,
        is_empty: listing.as_ref().is_some_and(|listing| newest(listing) == 0),
        newest_size: listing.as_ref().and_then(newest_size),
        last_attempt,
        error: last_error(&store, last_attempt, context),
        data_differs: last_comparison(&store, context),
        proven_at: proof.map(|proof| proof.at),
        restore_ms: proof.and_then(|proof| proof.estimate_ms),
        ..BackupStatus::default()
    };
    (status, listing.map_or_else(Vec::new, |listing| to_compare(listing, &keys, seen, is_patient)))
}

/// For settings that don't even say which store it is.
pub fn unreadable(failure: &Failure) -> BackupStatus {
    BackupStatus { unreadable: Some(summary_of(failure)), ..BackupStatus::default() }
}

/// The times of failed attempts are known even to a user who may not read the backups.
fn list(backups: &Backups, waits: bool) -> (Result<Listing, BackupError>, Vec<Timestamp>) {
    let ask = |backups: &Backups| Ok((backups.failures()?, backups.list_recent()));
    let answer = if waits { ask(backups) } else { backups.promptly(ask) };
    match answer {
        Ok((failures, listing)) => (listing, failures),
        Err(error) => (Err(error), Vec::new()),
    }
}

fn explain(error: &BackupError) -> String {
    format!("{error}; {}", error.help())
}

/// 0 if there is no backup.
fn newest(listing: &Listing) -> i64 {
    let limit = Timestamp::now().as_second() + CLOCK_TOLERANCE_S;
    let times = listing.backups.iter().filter_map(|b| b.manifest.taken_at());
    let times = times.map(Timestamp::as_second).filter(|at| *at <= limit);
    times.max().unwrap_or(0)
}

fn newest_size(listing: &Listing) -> Option<u64> {
    let manifests = listing.backups.iter().map(|backup| &backup.manifest);
    Some(manifests.max_by_key(|manifest| manifest.taken_at())?.size)
}

fn to_compare(
    listing: Listing,
    keys: &BackupKeys,
    seen: Seen,
    is_patient: bool,
) -> Vec<KnownBackup> {
    // A backup from after the members answered is ahead of them.
    listing.into_compared_before(seen.at, keys, |manifest| {
        manifest.revision > seen.revision
            && (is_patient || manifest.size <= DiskReading::QUICK_BYTES)
    })
}
