//! The copies of data directories that people make, such as `/var/lib/etcd.bak`. No run changes them.

use std::cmp::Reverse;

use super::copies::with_log;
use super::{CopyId, DataCopy, Source};
use crate::cluster::Member;
use crate::facts::NearbyDir;
use crate::host::{HostName, MemberSpec};
use crate::stored::{DiskQuery, DiskReading, StoredData};
use crate::view::{Needs, View};

const DAY_S: i64 = 24 * 60 * 60;
/// Per host. A cron job may have made hundreds.
const MOST_READ: usize = 8;

/// A host, and a path on it.
pub type HostDirectory = (HostName, String);

/// Which of the directories next to the members' own to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DirectoryReading {
    #[default]
    None,
    /// While the cluster serves data, only the directories that were written in the last day.
    Recent,
    All,
}

impl View {
    /// Whether a cluster serves that clients have written to.
    pub fn serves_data(&self) -> bool {
        !self.may_need_rebuild() && !self.is_empty_cluster()
    }

    /// The newest first.
    fn nearby_dirs(&self, host: &HostName) -> Vec<&NearbyDir> {
        let mut all: Vec<_> = self
            .data_dir(host)
            .into_iter()
            .flat_map(|dir| &dir.nearby)
            .collect();
        all.sort_by_key(|dir| Reverse(dir.modified_s));
        all
    }

    pub fn directories_to_read(&self, needs: &Needs) -> Vec<(HostDirectory, DiskQuery)> {
        let is_wanted = |dir: &NearbyDir| match needs.directories {
            DirectoryReading::None => false,
            DirectoryReading::Recent => self.now - dir.modified_s < DAY_S || !self.serves_data(),
            DirectoryReading::All => true,
        };
        let mut all = Vec::new();
        for (host, spec) in self
            .specs
            .iter()
            .filter(|(host, _)| self.facts(host).is_some())
        {
            let nearby = self
                .nearby_dirs(host)
                .into_iter()
                .filter(|dir| is_wanted(dir) && has_trusted_owner(spec, dir));
            let paths = nearby
                .map(|dir| &dir.path)
                .filter(|path| Some(*path) != spec.data_copy.as_ref());
            all.extend(
                paths
                    .take(MOST_READ)
                    .chain(&spec.data_copy)
                    .map(|path| ((host.clone(), path.clone()), DiskQuery::Header)),
            );
        }
        all
    }

    /// Once the headers are read: the directories that a recovery may use.
    pub fn directories_to_verify(&self, needs: &Needs) -> Vec<(HostDirectory, DiskQuery)> {
        let most_bytes = match needs.disks {
            DiskReading::None | DiskReading::Headers => return Vec::new(),
            DiskReading::All if !self.serves_data() => u64::MAX,
            DiskReading::Quick | DiskReading::All => DiskReading::QUICK_BYTES,
        };
        let copies = self
            .unused_directories()
            .into_iter()
            .filter(|copy| copy.database.size <= most_bytes);
        copies
            .filter_map(|copy| Some((copy.directory()?, DiskQuery::Whole)))
            .collect()
    }

    /// The most that can be taken from a directory that was read.
    pub fn directory_copy(&self, host: &HostName, path: &str) -> Option<DataCopy<'_>> {
        let ((host, path), stored) = self
            .directories
            .get_key_value(&(host.clone(), path.to_owned()))?;
        let stored = stored.as_ref().ok()?;
        let log = stored.log.as_ref();
        let copy = match stored.sound_database() {
            Some(database) => {
                let id = Some(CopyId::Directory(host.clone(), path.clone()));
                let own = DataCopy {
                    id,
                    database: database.clone(),
                    ..DataCopy::default()
                };
                with_log(own, log.filter(|log| log.continues(database)))
            }
            None => self.replayed(host, log?)?,
        };
        Some(self.with_receipt(DataCopy {
            source: Source::Directory(host, path),
            cluster_id: log.map_or(0, |log| log.cluster_id),
            member_id: log.map(|log| log.member_id),
            is_serving: false,
            is_working: false,
            time_s: stored.changed_s,
            ..copy
        }))
    }

    /// What a recovery takes from a host: the directory that `etcd_data_copy` names, or else the
    /// member's own data.
    pub fn recovery_data<'a>(&'a self, host: &'a HostName) -> Option<DataCopy<'a>> {
        match self
            .specs
            .get(host)
            .and_then(|spec| spec.data_copy.as_ref())
        {
            Some(path) => self.directory_copy(host, path),
            None => self.usable_data(host),
        }
    }

    /// The directories with data of their host's member.
    pub fn directory_copies(&self) -> impl Iterator<Item = DataCopy<'_>> {
        let own = self.directories.iter().filter(|((host, path), stored)| {
            let found = self.specs.get(host).zip(stored.as_ref().ok());
            found.is_some_and(|(spec, stored)| is_of_member(path, stored, spec))
        });
        own.filter_map(|((host, path), _)| self.directory_copy(host, path))
            .filter(|copy| !copy.is_blank())
    }

    /// The directories with writes that no member has, the furthest first. Leftovers aren't listed.
    pub fn unused_directories(&self) -> Vec<DataCopy<'_>> {
        let mut copies: Vec<_> = self
            .directory_copies()
            .filter(|copy| !self.is_kept(copy) && !self.is_leftover(copy))
            .collect();
        copies.sort_by_key(|copy| Reverse((copy.base.is_none(), copy.term(), copy.index())));
        copies
    }

    /// In an outage: the directories that may have data but aren't candidates, each with the reason.
    pub fn skipped_directories(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for (host, spec) in self.specs.iter().filter(|_| !self.serves_data()) {
            for dir in self.nearby_dirs(host).into_iter().take(MOST_READ) {
                let is_in_use = self.specs.values().any(|other| other.data_dir == dir.path);
                let why = self.why_skipped(spec, dir).filter(|_| !is_in_use);
                lines.extend(why.map(|why| format!("{host}:{}: {why}", dir.path)));
            }
        }
        lines
    }

    fn why_skipped(&self, spec: &MemberSpec, dir: &NearbyDir) -> Option<String> {
        let why = match self.directories.get(&(spec.host.clone(), dir.path.clone())) {
            None if has_trusted_owner(spec, dir) => return None,
            None => format!("it belongs to the user {}", dir.owner),
            Some(Err(why)) => return Some(why.clone()),
            Some(Ok(stored)) => {
                let Some(copy) = self.directory_copy(&spec.host, &dir.path) else {
                    return Some(format!(
                        "it is damaged: {}",
                        stored.database.as_ref()?.as_ref().err()?
                    ));
                };
                if copy.is_blank() || self.is_kept(&copy) {
                    return None;
                } else if !self
                    .specs
                    .values()
                    .any(|spec| is_of_member(&dir.path, stored, spec))
                {
                    format!(
                        "it is at {}, but has another peer URL",
                        copy.dated_position()
                    )
                } else {
                    self.is_leftover(&copy).then(|| {
                        format!("it is at {}, and newer data exists", copy.dated_position())
                    })?
                }
            }
        };
        Some(format!(
            "{why}; `-e etcd_data_copy={}` includes it",
            dir.path
        ))
    }

    fn is_kept(&self, copy: &DataCopy<'_>) -> bool {
        let members = self.specs.keys().filter_map(|host| self.usable_data(host));
        self.working_copies(self.specs.keys())
            .into_iter()
            .chain(members)
            .any(|member| member.replaces(copy))
    }

    /// Whether the cluster has gone on without this copy: for a day, or past the copy's revision.
    pub(super) fn is_leftover(&self, copy: &DataCopy<'_>) -> bool {
        let is_named = copy
            .directory()
            .is_some_and(|(host, path)| self.specs[&host].data_copy == Some(path));
        !is_named
            && self.held_copies().chain(self.backup_copies()).any(|other| {
                let time_s = if let Source::Backup(backup) = other.source {
                    backup.taken_s
                } else {
                    other.time_s
                };
                let time_s = time_s.or(other.is_serving.then_some(self.now));
                let later_s = time_s.zip(copy.time_s).map(|(other, own)| other - own);
                let has_passed =
                    later_s >= Some(0) && other.database.revision > copy.highest_revision();
                (has_passed || later_s > Some(DAY_S)) && !other.is_blank() && !copy.replaces(&other)
            })
    }
}

/// A host may have members of several clusters. A restore without flags leaves the default URL.
fn is_of_member(path: &str, stored: &StoredData, spec: &MemberSpec) -> bool {
    let is_renamed = path
        .strip_prefix(&spec.data_dir)
        .is_some_and(|rest| rest.starts_with(['.', '/']));
    let is_self = |member: &&Member| {
        stored
            .log
            .as_ref()
            .is_none_or(|log| [0, member.id].contains(&log.member_id))
    };
    let has_url = |member: &Member| {
        member.peer_urls.contains(&spec.peer_url())
            || member.client_urls.contains(&spec.client_url())
            || member.has_default_peer_url()
    };
    is_renamed
        || spec.data_copy.as_deref() == Some(path)
        || stored.named_members().iter().filter(is_self).any(has_url)
}

/// Any user can put a database into `/tmp`.
fn has_trusted_owner(spec: &MemberSpec, dir: &NearbyDir) -> bool {
    let above = spec.data_dir.trim_end_matches(|c| c != '/');
    ["root", "etcd", &spec.user].contains(&dir.owner.as_str())
        || dir.path.starts_with(above) && !["/", "/tmp/", "/var/tmp/"].contains(&above)
}
