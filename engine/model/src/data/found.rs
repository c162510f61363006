//! The copies that people and their scripts have made, such as `/var/lib/etcd.bak` or a nightly
//! snapshot, and how they relate to the members' data. No run changes them.

use std::cmp::Reverse;
use std::path::Path;

use super::claim::Claim;
use super::copies::with_log;
use super::search::DAY_S;
use super::{Comparison, CopyId, DataCopy, FileContent, FoundPath, Source, compare};
use crate::host::HostName;
use crate::view::View;

impl View {
    /// Whether a cluster serves that clients have written to.
    pub fn serves_data(&self) -> bool {
        !self.may_need_rebuild() && !self.is_empty_cluster()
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
        Some(
            self.with_receipt(DataCopy {
                source: Source::Directory(host, path),
                cluster_id: log.map_or(0, |log| log.cluster_id),
                member_id: log.map(|log| log.member_id),
                is_serving: false,
                is_working: false,
                time_s: stored
                    .changed_s
                    .or_else(|| Some(self.found_at(host, path)?.modified_s)),
                ..copy
            }),
        )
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

    /// The directory at this path, or the file that the path names or continues into.
    fn found_at(&self, host: &HostName, path: &str) -> Option<&FoundPath> {
        let mut all = self.found_on(host).iter();
        all.find(|found| {
            found.path == path || !found.is_directory() && Path::new(path).starts_with(&found.path)
        })
    }

    fn file_copy<'a>(
        &'a self,
        host: &'a HostName,
        content: &'a FileContent,
    ) -> Option<DataCopy<'a>> {
        let FileContent::Snapshot {
            path,
            database,
            is_whole,
        } = content
        else {
            return None;
        };
        let source = Source::File(host, path);
        Some(self.with_receipt(DataCopy {
            source,
            id: is_whole.then(|| CopyId::File(source.to_string())),
            database: (**database).clone(),
            time_s: self.found_at(host, path).map(|found| found.modified_s),
            ..DataCopy::default()
        }))
    }

    /// All found copies that have data, of whatever cluster.
    pub(super) fn readable_copies(&self) -> impl Iterator<Item = DataCopy<'_>> {
        let directories = self
            .directories
            .keys()
            .filter_map(|(host, path)| self.directory_copy(host, path));
        let files = self
            .found_files
            .iter()
            .filter_map(|((host, _), content)| self.file_copy(host, content));
        directories.chain(files).filter(|copy| !copy.is_blank())
    }

    /// The found copies that may be this cluster's.
    pub fn found_copies(&self) -> impl Iterator<Item = DataCopy<'_>> {
        self.readable_copies()
            .filter(|copy| self.claim(copy) != Claim::None)
    }

    pub(super) fn member_copies(&self) -> Vec<DataCopy<'_>> {
        self.specs
            .keys()
            .filter_map(|host| self.usable_data(host))
            .collect()
    }

    /// The found copies that no member is known to contain, and that no restore has given up. The
    /// furthest comes first.
    pub(super) fn open_copies(&self) -> Vec<DataCopy<'_>> {
        let members = self.member_copies();
        let is_kept = |copy: &DataCopy<'_>| members.iter().any(|member| member.replaces(copy));
        let (kept, mut open): (Vec<_>, Vec<_>) = self.found_copies().partition(is_kept);
        open.retain(|copy| !kept.iter().any(|later| later.replaces(copy)));
        open.sort_by_cached_key(|copy| {
            let writes = copy
                .database
                .revision
                .saturating_add_unsigned(copy.pending_writes.len() as u64);
            Reverse((
                writes,
                self.doubt_about(copy).is_none(),
                copy.base.is_none(),
                copy.term(),
                copy.index(),
                copy.time_s,
            ))
        });
        open
    }

    /// Set if a member has passed the copy, and nothing shows whether they have the same history.
    pub(super) fn why_unproven(&self, copy: &DataCopy<'_>) -> Option<String> {
        let members = self.member_copies();
        members
            .iter()
            .filter(|_| !self.is_named(copy))
            .find_map(|member| self.unproven_past(member, copy))
    }

    /// The same for any copy that is `later`. Compactions have erased the evidence of most old backups.
    pub(super) fn unproven_past(
        &self,
        later: &DataCopy<'_>,
        copy: &DataCopy<'_>,
    ) -> Option<String> {
        let is_earlier = self
            .written_s(later)
            .is_some_and(|time_s| Some(time_s) < copy.time_s);
        match compare(later, copy) {
            Comparison::Unproven(why)
                if !is_earlier && later.database.revision > copy.database.revision =>
            {
                Some(why)
            }
            Comparison::Unproven(why) if later.is_working => Some(why),
            _ => None,
        }
    }

    /// The found copies with writes that the members lack, whatever their age. The furthest comes first.
    pub fn unused_copies(&self) -> Vec<DataCopy<'_>> {
        let mut copies = self.open_copies();
        copies.retain(|copy| self.why_unproven(copy).is_none());
        copies
    }

    /// The unused copies that compete for a rebuild.
    pub fn contenders(&self) -> Vec<DataCopy<'_>> {
        let unused = self.unused_copies();
        if unused.iter().any(|copy| self.is_named(copy)) {
            return unused
                .into_iter()
                .filter(|copy| self.is_named(copy))
                .collect();
        }
        let backups: Vec<_> = self.backup_copies().collect();
        let yields_to_backup = |copy: &DataCopy<'_>| {
            backups.iter().any(|backup| {
                let was_chosen = self.has_named_backup
                    || matches!(backup.source, Source::Backup(known) if known.was_restored);
                self.unproven_past(backup, copy).is_some()
                    || was_chosen && self.has_gone_on(backup, copy)
            })
        };
        let yields_to_other = |copy: &DataCopy<'_>| {
            let mut others = unused
                .iter()
                .filter(|other| other.directory().is_none() || copy.directory().is_none());
            others.any(|other| {
                self.doubt_about(other).is_none() && self.unproven_past(other, copy).is_some()
            })
        };
        let competes = |copy: &&DataCopy<'_>| {
            (!self.has_named_backup || self.needs_no_person(copy))
                && !self.have_members_gone_on(copy)
                && !yields_to_backup(copy)
                && !yields_to_other(copy)
        };
        unused.iter().filter(competes).cloned().collect()
    }

    /// The contenders that `repair` may recover from by itself.
    pub fn recoverable_directories(&self) -> Vec<DataCopy<'_>> {
        let mut copies = self.contenders();
        copies.retain(|copy| self.needs_no_person(copy));
        copies
    }

    /// A snapshot is older than the loss, so restoring a found one is always a person's decision.
    pub(crate) fn needs_no_person(&self, copy: &DataCopy<'_>) -> bool {
        copy.directory().is_some() && self.doubt_about(copy).is_none()
    }

    pub(super) fn is_named(&self, copy: &DataCopy<'_>) -> bool {
        copy.directory().is_some_and(|(host, path)| {
            self.specs
                .get(&host)
                .is_some_and(|spec| spec.data_copy == Some(path))
        })
    }

    /// Why a person has to vouch for a found copy.
    pub(crate) fn doubt_about(&self, copy: &DataCopy<'_>) -> Option<String> {
        match (self.claim(copy), self.planter_of(copy)) {
            (Claim::None, _) => Some("it names none of this cluster's members".to_owned()),
            (_, Some(name)) => Some(format!("{name} could have written it")),
            (Claim::Possible, None) => {
                Some("it has etcd's default name and URLs, so it may be another etcd's".to_owned())
            }
            (Claim::Shown, None) => None,
        }
    }

    /// An ordinary user who could have put the copy there, unless the operator has named it.
    pub(crate) fn planter_of(&self, copy: &DataCopy<'_>) -> Option<&str> {
        let (Source::Directory(host, path) | Source::File(host, path)) = copy.source else {
            return None;
        };
        let found = self.found_at(host, path).filter(|_| !self.is_named(copy))?;
        found.untrusted_writer(self.specs.get(host)?)
    }

    /// Such a copy is still named, but must not keep the members from recovering their own data.
    pub(super) fn have_members_gone_on(&self, copy: &DataCopy<'_>) -> bool {
        !self.is_named(copy)
            && self
                .member_copies()
                .iter()
                .any(|member| self.has_gone_on(member, copy))
    }

    /// Whether `later` has writes of its own, and has passed the copy's revision or outlived it by a day.
    fn has_gone_on(&self, later: &DataCopy<'_>, copy: &DataCopy<'_>) -> bool {
        let later_s = self
            .written_s(later)
            .zip(copy.time_s)
            .map(|(own, theirs)| own - theirs);
        let has_passed =
            later_s.is_none_or(|s| s >= 0) && later.database.revision > copy.highest_revision();
        (has_passed || later_s > Some(DAY_S)) && !later.is_blank() && !copy.replaces(later)
    }

    /// When a copy took its last write, as far as its files or its manifest tell.
    pub fn written_s(&self, copy: &DataCopy<'_>) -> Option<i64> {
        let of_file = || {
            let Some(CopyId::File(name)) = &copy.id else {
                return None;
            };
            let mut hosts = self.specs.keys();
            let found =
                hosts.find_map(|host| self.found_at(host, name.strip_prefix(&format!("{host}:"))?));
            Some(found?.modified_s)
        };
        let time_s = if let Source::Backup(backup) = copy.source {
            backup.taken_s
        } else {
            copy.time_s
        };
        time_s
            .or(copy.is_serving.then_some(self.now))
            .or_else(of_file)
    }

    /// The time of the newest data that is known to be this cluster's.
    pub(super) fn newest_write_s(&self) -> Option<i64> {
        let members = self
            .member_copies()
            .into_iter()
            .filter(|_| !self.is_empty_cluster());
        let found = self
            .found_copies()
            .filter(|copy| self.planter_of(copy).is_none());
        let all = members.chain(self.backup_copies()).chain(found);
        all.filter(|copy| !copy.is_blank())
            .filter_map(|copy| self.written_s(&copy))
            .max()
    }
}
