//! The one list of the copies that a search has found, for a person to choose from.
//!
//! It includes files that couldn't be read. A newer one that may be a backup keeps `repair --yes`
//! from choosing on its own, because it may have more writes than the best readable copy. An
//! encrypted file counts if it is next to a snapshot, or has `etcd` in its path.

use std::cmp::Reverse;

use super::{
    Comparison, CopySearch, CopyState, DataCopy, FileContent, FoundKind, FoundPath, Source,
    compare, found,
};
use crate::advice::command::STATUS;
use crate::data::search::{is_likely_copy, search_stops};
use crate::host::HostName;
use crate::view::View;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListedCopy {
    /// As `HOST:/PATH`.
    pub path: String,
    /// Seconds since the epoch.
    pub written_s: Option<i64>,
    /// None if it wasn't read.
    pub revision: Option<i64>,
    pub keys: Option<u64>,
    /// The positions in the list of the copies that it contains.
    pub contains: Vec<usize>,
    /// Why it can't be used, or why a person has to vouch for it.
    pub caveat: Option<String>,
    /// The value for `-e` that makes `repair` use it.
    pub argument: Option<String>,
}

/// Something that was found, but gave no data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnreadCopy {
    pub path: String,
    pub modified_s: i64,
    pub why: String,
    /// False if it is corrupt, or too old to be worth reading.
    pub may_be_intact: bool,
    /// Whether it is likely to be a sound copy that a person can use.
    pub is_promising: bool,
}

impl DataCopy<'_> {
    /// The value for `-e` that makes `repair` use a found copy.
    pub fn argument(&self) -> Option<String> {
        match self.source {
            Source::Directory(_, path) => Some(format!("etcd_data_copy={path}")),
            Source::File(..) => Some(format!("snapshot={}", self.source)),
            Source::Member(_)
            | Source::Cluster
            | Source::Backup(_)
            | Source::Snapshot
            | Source::Nothing => None,
        }
    }
}

/// The copies that may have writes which the members lack, the best first.
pub fn copy_list(view: &View) -> Vec<ListedCopy> {
    if view.copy_search != CopySearch::Complete {
        return Vec::new();
    }
    let mut copies = found::in_state(view, CopyState::is_unused);
    copies.retain(|copy| !view.backup_copies().any(|backup| backup.replaces(copy)));
    // After a move to new addresses, nothing shows that a snapshot is this cluster's.
    if view.is_empty_cluster() || view.member_copies().iter().all(DataCopy::is_blank) {
        copies.extend(found::in_state(view, |state| *state == CopyState::OtherCluster));
    }
    let row = |(at, copy): (usize, &DataCopy<'_>)| ListedCopy {
        path: copy.source.to_string(),
        written_s: copy.time_s,
        revision: Some(copy.database.revision),
        keys: copy.database.keys.filter(|_| copy.pending_writes.is_empty()),
        contains: (at + 1..copies.len())
            .filter(|other| compare(copy, &copies[*other]) == Comparison::Contains)
            .collect(),
        caveat: found::doubt_about(view, copy),
        argument: copy.argument(),
    };
    let mut unread = unread_copies(view, found::newest_write_s(view));
    // The named snapshot and those that it contains aren't listed. Without them, a list of the corrupt
    // files would say that the hosts have no intact snapshot.
    if view.has_named_backup() && copies.is_empty() {
        unread.retain(|unread| unread.may_be_intact);
    }
    let unread = unread.into_iter().map(|unread| ListedCopy {
        path: unread.path,
        written_s: Some(unread.modified_s),
        caveat: Some(unread.why),
        ..ListedCopy::default()
    });
    copies.iter().enumerate().map(row).chain(unread).collect()
}

/// What was found but gave no data, if it was written after this time. The newest comes first.
pub fn unread_copies(view: &View, after_s: Option<i64>) -> Vec<UnreadCopy> {
    let mut all = Vec::new();
    for (host, spec) in &view.specs {
        for found in view.found_on(host).iter().filter(|found| Some(found.modified_s) > after_s) {
            let path = format!("{host}:{}", found.path);
            let mut named =
                view.snapshots.keys().chain(view.backups.iter().map(|backup| &backup.path));
            let is_named = named.any(|name| std::path::Path::new(name).starts_with(&path));
            if is_named {
                continue;
            }
            let Some((why, may_be_sound)) = why_unread(view, host, found) else {
                continue;
            };
            let is_promising = may_be_sound
                && is_likely_copy(view, host, found)
                && found.untrusted_writer(spec, view).is_none();
            all.push(UnreadCopy {
                path,
                modified_s: found.modified_s,
                why,
                may_be_intact: may_be_sound,
                is_promising,
            });
        }
    }
    all.sort_by_key(|unread| Reverse((unread.is_promising, unread.modified_s)));
    all
}

/// The reason, and whether the copy may be sound nevertheless.
fn why_unread(view: &View, host: &HostName, found: &FoundPath) -> Option<(String, bool)> {
    const NOT_READ: &str = "not read: the search only reads the newest and the small copies";
    let place = (host.clone(), found.path.clone());
    if !found.is_directory() {
        return match view.found_files.get(&place) {
            Some(FileContent::Snapshot { .. } | FileContent::Unrelated) => None,
            Some(FileContent::Damaged(why)) => Some((format!("it is corrupt: {why}"), false)),
            Some(FileContent::Unreadable(why)) => Some((why.clone(), found.kind != FoundKind::Log)),
            None => Some((NOT_READ.to_owned(), is_among_newest(view, host, found))),
        };
    }
    let stored = match view.directories.get(&place) {
        _ if view.directory_copy(host, &found.path).is_some() => return None,
        None => return Some((NOT_READ.to_owned(), false)),
        Some(Err(why)) => return Some((why.clone(), true)),
        Some(Ok(stored)) => stored,
    };
    let why = match &stored.database {
        Some(Err(damage)) => format!("it is corrupt: {damage}"),
        Some(Ok(_)) | None => stored.log.as_ref().map(|_| {
            "it has only a WAL, which continues no database of a member or a backup".to_owned()
        })?,
    };
    Some((why, false))
}

/// Whether no later file in its directory was read. Otherwise it is an earlier one of a series.
fn is_among_newest(view: &View, host: &HostName, file: &FoundPath) -> bool {
    !view.found_on(host).iter().any(|other| {
        other.is_next_to(file)
            && other.modified_s >= file.modified_s
            && view.found_files.contains_key(&(host.clone(), other.path.clone()))
    })
}

/// What the search leaves open, for `not checked`.
pub fn unchecked_copies(view: &View) -> Vec<String> {
    let hint = if view.copy_search == CopySearch::Quick {
        format!("; {status} compares larger copies", status = STATUS.with("--deep"))
    } else {
        String::new()
    };
    let open = found::judged(view).into_iter().filter_map(|(found, state)| {
        let copy = found.copy.data;
        let (CopyState::ProbablyKept(why), Source::Directory(..)) = (state, copy.source) else {
            return None;
        };
        Some(format!("whether the members have all writes of {}: {why}{hint}", copy.source))
    });
    if view.serves_data() { open.collect() } else { open.chain(search_stops(view)).collect() }
}
