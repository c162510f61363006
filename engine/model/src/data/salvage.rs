//! When a damaged database is salvaged, and what the result counts as.

use serde::{Deserialize, Serialize};

use super::copies::with_log;
use super::{CopyId, DataCopy, Kept, ReplayBase, Source, Stake};
use crate::host::HostName;
use crate::plan::Plan;
use crate::stored::{StoredData, StoredDatabase};
use crate::view::View;

/// The variable that hands the operator's snapshot from `repair` to the plan of a recovery.
pub const WAL_BASE: &str = "etcd_wal_base";

/// Each is fetched whole, during an outage.
const MOST_FOUND_SOURCES: usize = 4;

/// The copies that may supply what a damaged database has lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Donors {
    /// Their databases may be damaged, too.
    pub members: Vec<HostName>,
    /// Backups, and files that the search has found, as `HOST:/PATH`.
    pub backups: Vec<String>,
}

/// What can be saved of a damaged database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Salvaged {
    pub database: StoredDatabase,
    /// Empty if none has supplied anything.
    pub donors: Donors,
    /// Empty if it is proven complete.
    pub losses: Vec<String>,
    /// The keys by prefix, without those that only the log has.
    pub saved: String,
    /// Authentication is on, and the user `root` is lost.
    pub is_locked_out: bool,
}

impl ReplayBase {
    /// What the operator accepts with it.
    pub fn losses(&self) -> &[String] {
        match self {
            Self::Salvage { losses, .. } => losses,
            Self::Member { .. } | Self::Backup { .. } | Self::Nothing => &[],
        }
    }

    /// The backups that it is made of.
    pub fn backups(&self) -> &[String] {
        match self {
            Self::Backup { path } => std::slice::from_ref(path),
            Self::Salvage { donors, .. } => &donors.backups,
            Self::Member { .. } | Self::Nothing => &[],
        }
    }
}

impl DataCopy<'_> {
    pub const fn is_salvaged(&self) -> bool {
        matches!(self.base, Some(ReplayBase::Salvage { .. }))
    }

    /// What it lacks of its own history.
    pub fn holes(&self) -> &[String] {
        self.base.as_ref().map_or(&[], ReplayBase::losses)
    }
}

impl Stake {
    /// Whether the plan keeps a salvage of this host that isn't proven complete.
    pub fn keeps_holes_of(&self, own: &HostName, plan: &Plan) -> bool {
        matches!(&self.kept, Kept::Survivor { host, .. } if host == own)
            && plan.salvage_losses().next().is_some()
    }
}

impl View {
    pub fn salvaged(&self, host: &HostName) -> Option<&Salvaged> {
        self.stored_data(host)?.salvaged.as_ref()?.as_ref().ok()
    }
}

/// The damaged databases that may give more than any sound copy.
pub fn databases_to_salvage(view: &View) -> Vec<(HostName, Donors)> {
    if view.serves_data() {
        return Vec::new();
    }
    let read = view.stored.keys().filter_map(|host| Some((host, view.stored_data(host)?)));
    let whole: Vec<_> = read.filter(|(_, stored)| !stored.is_partial).collect();
    let mut all = Vec::new();
    for (host, stored) in &whole {
        if stored.sound_database().is_some() || view.cluster.status(host).is_some() {
            continue;
        }
        let has_all_in_log = stored.has_whole_log() && view.usable_data(host).is_some();
        let found = found_sources(view, stored);
        // Without a database, only a found file can give more than the members and the backups do.
        let has_chance = stored.database.is_some() || (stored.log.is_some() && !found.is_empty());
        if has_all_in_log || !has_chance {
            continue;
        }
        let others =
            whole.iter().filter(|(other, stored)| other != host && stored.database.is_some());
        let backups = view.backups.iter().map(|backup| backup.path.clone());
        let donors = Donors {
            members: others.map(|(other, _)| (*other).clone()).collect(),
            backups: backups.chain(found).collect(),
        };
        all.push(((*host).clone(), donors));
    }
    all
}

/// The found snapshots and data directories that are most likely to help. A file that an unprivileged
/// user could have written is never used unasked.
fn found_sources(view: &View, corrupt: &StoredData) -> Vec<String> {
    let mut sources = Vec::new();
    for copy in view.readable_copies().filter(|copy| copy.base.is_none()) {
        let (Source::Directory(host, path) | Source::File(host, path)) = copy.source else {
            continue;
        };
        let found = view.found_at(host, path);
        let is_trusted =
            found.is_some_and(|found| found.untrusted_writer(&view.specs[host], view).is_none());
        let log = corrupt.log.as_ref();
        let name = copy.source.to_string();
        if is_trusted && view.backups.iter().all(|backup| backup.path != name) {
            let fits =
                log.map(|log| (log.can_replay_onto(&copy.database), log.is_of(&copy.database)));
            sources.push((fits, copy.database.revision, name));
        }
    }
    sources.sort_unstable();
    let best = sources.into_iter().rev().take(MOST_FOUND_SOURCES);
    best.map(|(_, _, name)| name).collect()
}

pub fn salvaged_copy<'a>(view: &'a View, host: &'a HostName) -> Option<DataCopy<'a>> {
    let Salvaged { database, donors, losses, .. } = view.salvaged(host)?.clone();
    let log = view.stored_data(host)?.log.as_ref().filter(|log| log.continues(&database));
    Some(DataCopy {
        id: Some(CopyId::Disk(host.clone())),
        base: Some(ReplayBase::Salvage { donors, losses }),
        ..with_log(view.member_copy(host, database), log)
    })
}
