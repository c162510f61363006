//! A timeline is one unbroken history: each of its backups continues the one before.

use runbook_model::facts::sha256;

use super::lines::Line;
use crate::backup::Backup;
use crate::listing::Listing;
use crate::manifest::Manifest;

pub(super) fn name_after(manifest: &Manifest) -> String {
    let unique = format!("{} {} {}", manifest.id(), manifest.run, manifest.sha256);
    format!("{:.8}", sha256(unique.as_bytes()))
}

impl Manifest {
    /// Whether a run has restored the cluster in between. Each restore gives it a new id.
    pub(crate) fn is_restored_since(&self, earlier: &Self) -> bool {
        self.was_restored && self.cluster_id != earlier.cluster_id
    }

    /// None for a backup of an earlier release.
    pub(crate) fn timeline_id(&self) -> Option<&str> {
        Some(&self.timeline.as_ref()?.id)
    }
}

#[derive(Clone, Debug)]
pub struct Timeline<'a> {
    /// The newest first. Never empty.
    pub backups: Vec<&'a Backup>,
    /// In seconds since the epoch. Its first backups may be gone.
    pub(crate) started: i64,
    /// The earliest [`crate::BackupNotes::unbroken_since`] of its backups.
    unbroken_since: i64,
}

impl<'a> Timeline<'a> {
    /// Splits the backups of one cluster. Both lists start with the newest. Backups of earlier releases
    /// are split where their manifests show a break, or where `lacks(later ones, earlier)` does.
    pub(crate) fn split(
        backups: &[&'a Backup],
        lacks: impl Fn(&[&Backup], &Backup) -> bool,
    ) -> Vec<Self> {
        let mut all: Vec<Self> = Vec::new();
        for &backup in backups {
            let earlier = &backup.manifest;
            let is_continued = |timeline: &Self| {
                let later = &timeline.first().manifest;
                let may_follow =
                    later.cluster_id == earlier.cluster_id && later.revision >= earlier.revision;
                // The members had been running since before the earlier backup.
                if may_follow && timeline.unbroken_since <= earlier.position() {
                    return true;
                }
                match (later.timeline_id(), earlier.timeline_id()) {
                    (None, None) => may_follow && !lacks(&timeline.backups, backup),
                    (later, earlier) => later == earlier,
                }
            };
            let mut timeline = all.pop_if(|last| is_continued(last)).unwrap_or(Self {
                backups: Vec::new(),
                started: i64::MAX,
                unbroken_since: i64::MAX,
            });
            let unbroken_since = earlier.notes.as_ref().and_then(|notes| notes.unbroken_since);
            let started =
                earlier.timeline.as_ref().map_or(earlier.position(), |record| record.started);
            timeline.unbroken_since =
                timeline.unbroken_since.min(unbroken_since.unwrap_or(i64::MAX));
            timeline.started = timeline.started.min(started).min(timeline.unbroken_since);
            timeline.backups.push(backup);
            all.push(timeline);
        }
        all
    }

    /// Since when it is known to be unbroken. Without timelines, rising revisions don't show that.
    pub(super) fn proven_since(&self) -> i64 {
        let recorded =
            self.backups.iter().filter_map(|b| Some(b.manifest.timeline.as_ref()?.started));
        recorded.fold(self.unbroken_since.min(self.last().manifest.position()), i64::min)
    }

    pub fn id(&self) -> String {
        let last = &self.last().manifest;
        last.timeline_id().map_or_else(|| name_after(last), str::to_owned)
    }

    pub fn last(&self) -> &'a Backup {
        self.backups[0]
    }

    /// The oldest backup that is left.
    pub fn first(&self) -> &'a Backup {
        self.backups[self.backups.len() - 1]
    }
}

impl Listing {
    /// The timelines of all clusters in the store.
    pub fn timelines(&self) -> Vec<Timeline<'_>> {
        let lines = Line::all(self.backups.iter().chain(&self.others));
        lines.iter().flat_map(|line| Timeline::split(&line.backups, |_, _| false)).collect()
    }
}
