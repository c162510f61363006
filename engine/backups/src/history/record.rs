//! What a new backup records about the ones before it. `prune` can't read most snapshots, so this is
//! decided while the snapshot is at hand.

use std::collections::BTreeSet;
use std::fs::File;

use runbook_model::action::BackupPurpose;
use runbook_model::format::Format;
use runbook_snapshot::KeyHistory;
use serde::{Deserialize, Serialize};

use super::lines::shares;
use super::timeline::name_after;
use super::witnesses::{Continuity, Witnesses};
use crate::listing::Listing;
use crate::manifest::Manifest;

/// A backup's place in its timeline. It has its own version, so that releases that don't know it
/// still restore the backup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineRecord {
    pub format: u32,
    pub id: String,
    /// When the timeline's first backup was taken, in seconds since the epoch.
    pub started: i64,
    /// The SHA-256 of the snapshot that a run restored the cluster from.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<String>,
    pub witnesses: Witnesses,
}

/// Like the timeline, they have their own version. Release 0.3 would refuse a newer timeline.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupNotes {
    pub format: u32,
    pub purpose: BackupPurpose,
    /// The cluster's name, even if its inventory doesn't set one.
    pub name: String,
    /// `backup_keep`.
    pub keep: Option<String>,
    /// The cluster's history has been unbroken since this time, in seconds since the epoch. A reset
    /// needs a restart, so it begins as the start of the oldest member's process.
    pub unbroken_since: Option<i64>,
    /// Earlier backups whose keys the cluster has lost without a restore.
    pub lost: BTreeSet<String>,
}

/// The backup that a new one follows.
pub(crate) struct Predecessor {
    pub manifest: Manifest,
    /// Whether the new one may be in its timeline.
    may_continue: bool,
    /// When that timeline began.
    since: i64,
    pub lost: BTreeSet<String>,
    /// When the newest backup in `lost` was taken.
    lost_at: Option<i64>,
}

impl Listing {
    /// The last backup of the same machines, or else the cluster's latest.
    pub(crate) fn predecessor(&self, new: &Manifest) -> Option<Predecessor> {
        // A new host name or data directory changes a machine's digest. Then the keys have to show it.
        let latest = self.backups.first().filter(|b| {
            shares(&b.manifest.hosts, &new.hosts) && b.manifest.inventory == new.inventory
        });
        let all = self.backups.iter().chain(&self.others);
        let of_machines = all.filter(|b| shares(&b.manifest.machines, &new.machines));
        let last = of_machines
            .chain(latest)
            .max_by_key(|b| b.manifest.position())?;
        let old = &last.manifest;
        let has_keys = old
            .timeline
            .as_ref()
            .is_some_and(|record| record.witnesses.has_keys());
        let timeline = self
            .timelines()
            .into_iter()
            .find(|timeline| timeline.last().id == last.id);
        let lost: BTreeSet<_> = self.history.losses(&last.id).cloned().collect();
        let newest_lost = self.backups.iter().find(|b| lost.contains(&b.id));
        Some(Predecessor {
            // A later backup that can't be read now may have continued that timeline in another way.
            may_continue: old.cluster_id == new.cluster_id
                && (has_keys || shares(&old.machines, &new.machines))
                && self.unusable.iter().all(|other| other.id < last.id),
            since: timeline.map_or(old.position(), |timeline| timeline.proven_since()),
            lost_at: newest_lost.map(|b| b.manifest.position()),
            lost,
            manifest: old.clone(),
        })
    }
}

/// Completes the timeline and the notes of a new manifest. None if the snapshot's keys can't be read.
pub(crate) fn decide(
    snapshot: File,
    new: &Manifest,
    before: Option<Predecessor>,
    is_encrypted: bool,
) -> Option<(TimelineRecord, BackupNotes)> {
    let before = before.filter(|before| !new.is_restored_since(&before.manifest));
    let earlier = before
        .as_ref()
        .and_then(|before| before.manifest.timeline.as_ref());
    let history = KeyHistory::of_source(snapshot).ok()?;
    let (witnesses, found) = Witnesses::read(
        &history,
        earlier.map(|record| &record.witnesses),
        is_encrypted,
    )
    .ok()?;
    let mut record = TimelineRecord {
        format: Format::TIMELINE.newest,
        id: name_after(new),
        started: new.position(),
        witnesses,
        ..new.timeline.clone().unwrap_or_default()
    };
    let mut notes = BackupNotes {
        format: Format::BACKUP_NOTES.newest,
        ..new.notes.clone().unwrap_or_default()
    };
    let running_since = notes.unbroken_since.take();
    let Some(Predecessor {
        manifest: old,
        may_continue,
        since,
        lost,
        lost_at,
    }) = &before
    else {
        return Some((record, notes));
    };
    // After the clock has jumped back, it doesn't show how long ago the earlier backup was.
    let running_since =
        running_since.filter(|start| *start <= old.position() && new.taken_at() >= old.taken_at());
    let found = match found {
        Continuity::Suspect if running_since.is_some() => Continuity::Unproven,
        Continuity::Suspect => Continuity::Contradicted,
        other => other,
    };
    let is_behind = new.revision < old.revision;
    notes.lost.clone_from(lost);
    // A member that only lags has a lower revision, too.
    if found == Continuity::Contradicted || is_behind && running_since.is_none() {
        notes.lost.insert(old.id());
    } else if *may_continue
        && !is_behind
        && (found == Continuity::Shown || found == Continuity::Unproven && running_since.is_some())
    {
        // An earlier release may have begun a timeline only because it didn't know the members' age.
        let further = running_since.filter(|start| old.notes.is_none() && *lost_at < Some(*start));
        notes.unbroken_since = Some(further.map_or(*since, |start| start.min(*since)));
        if let Some(earlier) = earlier {
            (record.id, record.started) = (earlier.id.clone(), earlier.started);
        }
    }
    Some((record, notes))
}
