//! A timeline is one unbroken history: each of its backups continues the one before.

use std::fs::File;

use runbook_model::facts::sha256;
use runbook_model::format::Format;
use runbook_snapshot::KeyHistory;
use serde::{Deserialize, Serialize};

use crate::backup::Backup;
use crate::listing::Listing;
use crate::manifest::Manifest;
use crate::owner::shares;
use crate::witnesses::Witnesses;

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

impl TimelineRecord {
    /// None if the snapshot's keys can't be read.
    pub(crate) fn decide(
        snapshot: File,
        manifest: &Manifest,
        before: Option<&Manifest>,
        is_encrypted: bool,
    ) -> Option<Self> {
        let before = before.filter(|before| before.cluster_id == manifest.cluster_id);
        let before = before.and_then(|before| before.timeline.as_ref());
        let history = KeyHistory::of_source(snapshot).ok()?;
        let (witnesses, continues) = Witnesses::read(
            &history,
            before.map(|before| &before.witnesses),
            is_encrypted,
        )
        .ok()?;
        let (id, started) = match before.filter(|_| continues) {
            Some(before) => (before.id.clone(), before.started),
            None => (name_after(manifest), manifest.position()),
        };
        Some(Self {
            format: Format::TIMELINE.newest,
            id,
            started,
            restored_from: manifest
                .timeline
                .as_ref()
                .and_then(|given| given.restored_from.clone()),
            witnesses,
        })
    }
}

fn name_after(manifest: &Manifest) -> String {
    let unique = format!("{} {} {}", manifest.id(), manifest.run, manifest.sha256);
    format!("{:.8}", sha256(unique.as_bytes()))
}

impl Manifest {
    /// None for a backup of an earlier release.
    pub(crate) fn timeline_id(&self) -> Option<&str> {
        Some(&self.timeline.as_ref()?.id)
    }
}

#[derive(Clone, Debug)]
pub struct Timeline<'a> {
    /// The newest first. Never empty.
    pub backups: Vec<&'a Backup>,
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
            let is_continued = |timeline: &&mut Self| {
                let later = &timeline.first().manifest;
                later.timeline_id() == earlier.timeline_id()
                    && (earlier.timeline.is_some()
                        || later.cluster_id == earlier.cluster_id
                            && later.revision >= earlier.revision
                            && !lacks(&timeline.backups, backup))
            };
            match all.last_mut().filter(is_continued) {
                Some(timeline) => timeline.backups.push(backup),
                None => all.push(Self {
                    backups: vec![backup],
                }),
            }
        }
        all
    }

    pub fn id(&self) -> String {
        let last = &self.last().manifest;
        last.timeline_id()
            .map_or_else(|| name_after(last), str::to_owned)
    }

    pub fn last(&self) -> &'a Backup {
        self.backups[0]
    }

    /// The oldest backup that is left.
    pub fn first(&self) -> &'a Backup {
        self.backups[self.backups.len() - 1]
    }

    /// In seconds since the epoch.
    pub(crate) fn started(&self) -> i64 {
        let first = &self.first().manifest;
        first
            .timeline
            .as_ref()
            .map_or(first.position(), |record| record.started)
    }
}

impl Listing {
    /// The timelines of all clusters in the store.
    pub fn timelines(&self) -> Vec<Timeline<'_>> {
        let lines = crate::owner::Line::all(self.backups.iter().chain(&self.others));
        lines
            .iter()
            .flat_map(|line| Timeline::split(&line.backups, |_, _| false))
            .collect()
    }

    /// The only backup whose timeline a new one may continue: the last one of the same machines.
    pub(crate) fn before(&self, new: &Manifest) -> Option<&Manifest> {
        let all = self
            .backups
            .iter()
            .chain(&self.others)
            .map(|backup| &backup.manifest);
        let of_machines = all.filter(|old| shares(&old.machines, &new.machines));
        // A new host name or data directory changes a machine's digest. Then the keys have to show it.
        let is_renamed = |old: &&Manifest| {
            shares(&old.hosts, &new.hosts)
                && old.inventory == new.inventory
                && old
                    .timeline
                    .as_ref()
                    .is_some_and(|record| record.witnesses.has_keys())
        };
        let latest = self.backups.first().map(|backup| &backup.manifest);
        of_machines
            .chain(latest.filter(is_renamed))
            .max_by_key(|old| old.position())
    }
}
