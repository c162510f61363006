//! The search for copies on the members' hosts: what it asks, what it finds, and what is read of that.
//!
//! A host may have hundreds of snapshots, so they aren't all fetched. A large uncompressed snapshot
//! is listed from a few of its blocks, and the whole file is only verified once it is chosen. Zip
//! files, and other archives that the host can't inspect, are opened on the control node.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::{CopyState, DataCopy, found};
use crate::facts::V2Query;
use crate::host::{HostName, MemberSpec};
use crate::pod::{is_on_pvc, share_pvc};
use crate::stored::{DiskQuery, DiskReading, StoredDatabase};
use crate::view::{Needs, View};

pub(super) const DAY_S: i64 = 24 * 60 * 60;
/// Per host. A cron job may have made hundreds.
const MOST_DIRECTORIES: usize = 8;
const MOST_FILES: usize = 24;
/// So much is fetched from each host just to list it, or to compare it in a healthy `status`.
pub(super) const SMALL_BYTES: u64 = 32 << 20;

/// A host, and a path on it.
pub type PathOnHost = (HostName, String);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum CopySearch {
    #[default]
    None,
    /// Only data directories near the top of the file system. It takes milliseconds.
    Quick,
    Complete,
}

/// The search on one host.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CopyQuery {
    /// The member's own data, which is no copy.
    pub data_dir: String,
    pub wal_dir: String,
    pub extent: CopySearch,
}

impl CopyQuery {
    pub fn new(spec: &MemberSpec, extent: CopySearch) -> Self {
        Self { data_dir: spec.data_dir.clone(), wal_dir: V2Query::of(spec).wal_dir, extent }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SearchResult {
    pub found: Vec<FoundPath>,
    /// One sentence for each reason why the search is incomplete.
    pub stops: Vec<String>,
}

impl SearchResult {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// What a host can tell from a file's first bytes. The likeliest copies come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FoundKind {
    /// A data directory, or the `member` in it.
    Directory,
    /// The same without a database.
    LogDirectory,
    Database,
    /// A compressed file or an archive in which the host has seen a database.
    PackedDatabase,
    /// Encrypted, or packed in a format that runbook can't open.
    Sealed,
    /// A file of a write-ahead log outside of a data directory.
    Log,
    /// An archive that the host can't see into.
    Archive,
}

/// Something that may be a copy of any cluster's data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FoundPath {
    pub path: String,
    pub kind: FoundKind,
    /// Bytes of the file, or of a directory's database.
    pub size: u64,
    pub modified_s: i64,
    /// The users and groups that can change it, or `anyone`.
    pub writers: BTreeSet<String>,
}

impl FoundPath {
    pub const fn is_directory(&self) -> bool {
        matches!(self.kind, FoundKind::Directory | FoundKind::LogDirectory)
    }

    pub(super) fn is_next_to(&self, other: &Self) -> bool {
        Path::new(&self.path).parent() == Path::new(&other.path).parent()
    }

    /// Who could have planted it: any user can put a database into `/tmp`.
    pub(super) fn untrusted_writer(&self, spec: &MemberSpec, view: &View) -> Option<&str> {
        // Whoever can mount one of a pod's PVCs could also mount the member's own. But users outside
        // of Kubernetes can write to other volumes, such as `nfs` and `hostPath`.
        if is_on_pvc(view, &spec.host, Path::new(&self.path)) {
            return None;
        }

        // A maintenance pod runs as the member's user.
        let pod_user = view
            .facts(&spec.host)
            .filter(|facts| !facts.platform().has_own_host())
            .map(|facts| &facts.user);
        let above = spec.data_dir.trim_end_matches(|c| c != '/');
        let is_beside =
            self.path.starts_with(above) && !["/", "/tmp/", "/var/tmp/"].contains(&above);
        // In a container, and with `DynamicUser`, etcd's user has only a number.
        let is_etcds = |name: &str| {
            let fits_place = self.path.starts_with(&spec.data_dir) || name.parse::<u32>().is_ok();
            (is_beside && fits_place) || pod_user.is_some_and(|user| user == name)
        };
        let mut writers = self.writers.iter().map(String::as_str);
        writers.find(|name| !["root", "etcd", &spec.user].contains(name) && !is_etcds(name))
    }
}

/// What a found file has turned out to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileContent {
    Snapshot {
        /// It continues into the archive, if that has several snapshots.
        path: String,
        database: Box<StoredDatabase>,
        /// Whether all of it was fetched and verified.
        is_whole: bool,
    },
    Damaged(String),
    /// It may well be sound. The text says why it can't be read.
    Unreadable(String),
    Unrelated,
}

impl View {
    pub(super) fn found_on(&self, host: &HostName) -> &[FoundPath] {
        self.facts(host).map_or(&[], |facts| &facts.copies.found)
    }
}

/// The searches that the probes haven't made yet.
pub fn copy_queries(view: &View, extent: CopySearch) -> Vec<(HostName, CopyQuery)> {
    if extent != CopySearch::Complete {
        return Vec::new();
    }
    // With the directory that discovery is about to find, no host is searched twice.
    let installed = view.installed_members(&view.specs).into_iter();
    installed
        .filter(|(host, _)| view.facts(host).is_some() && !view.is_read_in_run(host))
        .map(|(host, spec)| (host, CopyQuery::new(&spec, extent)))
        .collect()
}

/// Drops what is no further copy, and puts the rest into the order in which it is read.
pub fn sort_found(view: &mut View) {
    let sorted = view.specs.values().map(|spec| {
        let all = view.found_on(&spec.host).iter();
        let mut all: Vec<_> = all.filter(|found| is_new(view, spec, found)).cloned().collect();
        all.sort_by_cached_key(|found| {
            let rank = found.kind.max(FoundKind::PackedDatabase);
            (rank, Reverse((found.modified_s, found.path.clone())))
        });
        (spec.host.clone(), all)
    });
    for (host, all) in sorted.collect::<Vec<_>>() {
        if let Some(Ok(facts)) = view.hosts.get_mut(&host) {
            facts.copies.found = all;
        }
    }
}

/// Members that share a machine or a PVC all find the same files, and the store may be there, too.
fn is_new(view: &View, spec: &MemberSpec, found: &FoundPath) -> bool {
    let path = Path::new(&found.path);
    let neighbors = view.specs.values().filter(|other| {
        let both = view.facts(&spec.host).zip(view.facts(&other.host));
        both.is_some_and(|(own, other)| own.is_same_machine(other))
            || share_pvc(view, &spec.host, &other.host, path)
    });
    let is_in_use = neighbors.clone().any(|other| {
        other.data_dir == found.path
            || other.wal_dir.as_ref().is_some_and(|dir| path.starts_with(dir))
    });
    let nearest =
        neighbors.filter(|other| view.found_on(&other.host).contains(found)).min_by_key(|other| {
            let pairs = other.data_dir.bytes().zip(found.path.bytes());
            Reverse(pairs.take_while(|(a, b)| a == b).count())
        });
    let stored = view.backups.iter().filter(|backup| backup.id != backup.path);
    let mut stores = stored.filter_map(|backup| Path::new(&backup.path).parent()?.parent());
    !is_in_use
        && nearest.is_none_or(|other| other.host == spec.host)
        && !stores.any(|store| store.has_root() && path.starts_with(store))
}

pub fn directories_to_read(view: &View) -> Vec<(PathOnHost, DiskQuery)> {
    let mut all = Vec::new();
    for (host, spec) in view.specs.iter().filter(|(host, _)| view.facts(host).is_some()) {
        let dirs = view.found_on(host).iter().filter(|found| {
            view.copy_search != CopySearch::None
                && found.is_directory()
                && Some(&found.path) != spec.data_copy.as_ref()
        });
        let (trusted, others): (Vec<_>, Vec<_>) =
            dirs.partition(|dir| dir.untrusted_writer(spec, view).is_none());
        for dir in trusted.into_iter().chain(others).take(MOST_DIRECTORIES) {
            // The end of a log can have 64 MB.
            let skips_log =
                is_routine_look(view, Some(dir.modified_s)) && dir.kind == FoundKind::Directory;
            let query = if skips_log { DiskQuery::DatabaseHeader } else { DiskQuery::Header };
            all.push(((host.clone(), dir.path.clone()), query));
        }
        all.extend(
            spec.data_copy.iter().map(|path| ((host.clone(), path.clone()), DiskQuery::Header)),
        );
    }
    all
}

/// Whether a healthy `status` meets a copy of this time again and again, and must spend little on it.
pub fn is_routine_look(view: &View, time_s: Option<i64>) -> bool {
    view.copy_search == CopySearch::Quick && view.serves_data() && time_s < Some(view.now - DAY_S)
}

/// The largest database that is worth fetching for a comparison with this found copy.
pub(super) fn bytes_worth(view: &View, copy: &DataCopy<'_>) -> u64 {
    if copy.directory().is_none() || is_routine_look(view, copy.time_s) {
        SMALL_BYTES
    } else if view.serves_data() || found::is_left_behind(view, copy) {
        DiskReading::QUICK_BYTES
    } else {
        u64::MAX
    }
}

/// Once the headers are read: the directories that a recovery may use.
pub fn directories_to_verify(view: &View, needs: &Needs) -> Vec<(PathOnHost, DiskQuery)> {
    let most_bytes = match needs.disks {
        DiskReading::None | DiskReading::Headers => return Vec::new(),
        DiskReading::Quick => DiskReading::QUICK_BYTES,
        DiskReading::All => u64::MAX,
    };
    found::in_state(view, CopyState::is_unused)
        .into_iter()
        .filter(|copy| !is_routine_look(view, copy.time_s))
        .filter(|copy| copy.database.size <= most_bytes.min(bytes_worth(view, copy)))
        .filter_map(|copy| Some((copy.directory()?, DiskQuery::Whole)))
        .collect()
}

/// The next file of each host, and whether to fetch all of it. A few blocks describe a plain database.
pub fn files_to_read(view: &View) -> Vec<(HostName, FoundPath, bool)> {
    if view.copy_search != CopySearch::Complete {
        return Vec::new();
    }
    let is_open = view.snapshots.is_empty() && !view.has_named_backup() && !view.serves_data();
    let newest_s = found::newest_write_s(view);
    let next = |host: &HostName| {
        let mut bytes_left = SMALL_BYTES;
        let files = view.found_on(host).iter().filter(|found| !found.is_directory());
        files.take(MOST_FILES).find_map(|file| {
            let fits =
                bytes_left.checked_sub(file.size).inspect(|left| bytes_left = *left).is_some();
            let may_be_best =
                is_open && Some(file.modified_s) > newest_s && is_likely_copy(view, host, file);
            let is_whole = match file.kind {
                FoundKind::Database => fits,
                FoundKind::PackedDatabase | FoundKind::Archive => {
                    (fits || may_be_best).then_some(true)?
                }
                FoundKind::Sealed
                | FoundKind::Log
                | FoundKind::Directory
                | FoundKind::LogDirectory => false,
            };
            let is_read = view.found_files.contains_key(&(host.clone(), file.path.clone()));
            (!is_read).then(|| (host.clone(), file.clone(), is_whole))
        })
    };
    view.specs.keys().filter_map(next).collect()
}

/// If a file's content is hidden, only its place can set it apart from all other programs' files.
pub(super) fn is_likely_copy(view: &View, host: &HostName, file: &FoundPath) -> bool {
    let is_plain =
        |found: &FoundPath| !matches!(found.kind, FoundKind::Sealed | FoundKind::Archive);
    is_plain(file)
        || file.path.to_lowercase().contains("etcd")
        || view.found_on(host).iter().any(|other| is_plain(other) && other.is_next_to(file))
}

/// Why the searches are incomplete, in one sentence for all hosts. None if they are complete.
pub fn search_stops(view: &View) -> Option<String> {
    if view.copy_search != CopySearch::Complete {
        return None;
    }
    let mut hosts: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for host in view.specs.keys() {
        for stop in view.facts(host).iter().flat_map(|facts| &facts.copies.stops) {
            hosts.entry(stop).or_default().push(host.as_str());
        }
    }
    let reasons: Vec<_> =
        hosts.iter().map(|(stop, hosts)| format!("on {}, {stop}", hosts.join(", "))).collect();
    (!reasons.is_empty()).then(|| {
        format!(
            "the search for copies of the data is incomplete: {}. If you know of a newer copy, name it with `-e snapshot=HOST:/PATH`",
            reasons.join("; ")
        )
    })
}
