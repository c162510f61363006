//! What a new backup records about the ones before it. `prune` can't read most snapshots, so this is
//! decided while the snapshot is at hand.

use std::collections::BTreeSet;
use std::fs::File;

use runbook_model::action::BackupPurpose;
use runbook_model::format::Format;
use runbook_snapshot::KeyHistory;
use serde::{Deserialize, Serialize};

use super::content::ContentRecord;
use super::lines::{Line, shares};
use super::succession::{Succession, SuccessionFacts, Uptime};
use super::timeline::name_after;
use super::witnesses::{Continuity, Witnesses};
use crate::listing::Listing;
use crate::manifest::Manifest;

/// A backup's place in its timeline.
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

/// Why a backup was taken, and what was known about its cluster then.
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
    /// The member's settings for automatic compaction, by flag. None if they couldn't be read, and in
    /// version 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub compaction: Option<std::collections::BTreeMap<String, String>>,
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
        let of_clones = of_clones(Line::all(all.clone()), new);
        // All nodes may have been replaced between two jobs.
        let of_job = all.clone().find(|b| new.has_job_of(&b.manifest));
        let of_machines = all.filter(|b| shares(&b.manifest.machines, &new.machines));
        let last = of_machines
            .chain(latest)
            .filter(|b| !of_clones.contains(&b.id))
            .chain(of_job)
            .max_by_key(|b| b.manifest.position())?;
        let old = &last.manifest;
        let has_keys = old.timeline.as_ref().is_some_and(|record| record.witnesses.has_keys());
        // A job has compared the keys before it listed any other machine than its own.
        let may_be_renamed = has_keys && new.node.is_none();
        let timeline = self.timelines().into_iter().find(|timeline| timeline.last().id == last.id);
        let lost: BTreeSet<_> = self.history.losses(&last.id).cloned().collect();
        let newest_lost = self.backups.iter().find(|b| lost.contains(&b.id));
        Some(Predecessor {
            // A later backup that can't be read now may have continued that timeline in another way.
            may_continue: old.cluster_id == new.cluster_id
                && (may_be_renamed || new.has_job_of(old) || shares(&old.machines, &new.machines))
                && self.unusable.iter().all(|other| other.id < last.id),
            since: timeline.map_or(old.position(), |timeline| timeline.proven_since()),
            lost_at: newest_lost.map(|b| b.manifest.position()),
            lost,
            manifest: old.clone(),
        })
    }
}

/// The backups that jobs have taken at other addresses, unless the new one belongs with them.
fn of_clones<'a>(mut lines: Vec<Line<'a>>, new: &Manifest) -> BTreeSet<&'a String> {
    lines.reverse();
    if let Some(own) = Line::position_by_machines(&lines, new) {
        lines.remove(own);
    }
    let others = lines.into_iter().filter(|line| line.has_job_elsewhere(new));
    others.flat_map(|line| line.backups).map(|backup| &backup.id).collect()
}

pub(crate) type Decided = (TimelineRecord, BackupNotes, Option<ContentRecord>);

impl Manifest {
    /// Takes the result of [`decide`].
    pub(crate) fn set_history(&mut self, decided: Option<Decided>) {
        (self.timeline, self.notes, self.content) = match decided {
            Some((timeline, notes, content)) => (Some(timeline), Some(notes), content),
            None => (None, None, None),
        };
    }
}

/// Completes the timeline and the notes of a new manifest. None if the snapshot's keys can't be read.
pub(crate) fn decide(
    snapshot: File,
    new: &Manifest,
    before: Option<Predecessor>,
    is_encrypted: bool,
) -> Option<Decided> {
    let before = before.filter(|before| !new.is_restored_since(&before.manifest));
    let earlier = before.as_ref().and_then(|before| before.manifest.timeline.as_ref());
    let history = KeyHistory::of_source(snapshot).ok()?;
    let (witnesses, found) =
        Witnesses::read(&history, earlier.map(|record| &record.witnesses), is_encrypted).ok()?;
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
    let comparable = before.as_ref().filter(|before| before.may_continue);
    let content = ContentRecord::read(&history, comparable.map(|before| &before.manifest));
    let running_since = notes.unbroken_since.take();
    let Some(before) = &before else {
        return Some((record, notes, content));
    };
    let has_earlier_job = new.has_job_of(&before.manifest);
    let facts = SuccessionFacts {
        keys: match found {
            Continuity::Unproven | Continuity::Suspect if has_earlier_job => Continuity::Shown,
            found => found,
        },
        has_changed_records: content.as_ref().is_some_and(|content| content.differs_from.is_some()),
        has_lower_revision: new.revision < before.manifest.revision,
        may_continue: before.may_continue,
        uptime: uptime(running_since, &before.manifest, new),
    };
    notes.lost.clone_from(&before.lost);
    match facts.decide() {
        Succession::LostKeys => {
            notes.lost.insert(before.manifest.id());
        }
        Succession::NewTimeline => {}
        Succession::Continues => {
            notes.unbroken_since = Some(before.unbroken_since(facts.uptime));
            if let Some(earlier) = earlier {
                record.id.clone_from(&earlier.id);
                record.started = earlier.started;
            }
        }
    }
    Some((record, notes, content))
}

/// `running_since` is the start of the oldest member's process.
fn uptime(running_since: Option<i64>, old: &Manifest, new: &Manifest) -> Uptime {
    let has_clock_jumped_back = new.taken_at() < old.taken_at();
    match running_since {
        None => Uptime::Unknown,
        Some(_) if has_clock_jumped_back => Uptime::Unknown,
        Some(start) if start <= old.position() => Uptime::RunningSince(start),
        Some(_) => Uptime::AllRestarted,
    }
}

impl Predecessor {
    /// Since when the history is unbroken, for a backup that continues this one.
    fn unbroken_since(&self, uptime: Uptime) -> i64 {
        let Uptime::RunningSince(start) = uptime else {
            return self.since;
        };
        // A backup with notes has already taken the members' uptime into account.
        if self.manifest.notes.is_some() {
            return self.since;
        }
        // A known loss outweighs the uptime.
        if self.lost_at.is_some_and(|lost_at| lost_at >= start) {
            return self.since;
        }
        // An earlier release may have begun a timeline only because it didn't know the uptime.
        start.min(self.since)
    }
}
