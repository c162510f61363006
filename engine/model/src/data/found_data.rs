//! The data in the directories and files that the search has found and read.

use std::path::Path;

use super::copies::with_log;
use super::{CopyId, DataCopy, FileContent, FoundPath, Source};
use crate::host::HostName;
use crate::restored_alone::is_scattered;
use crate::view::View;

impl View {
    /// Whether a cluster serves that clients have written to.
    pub fn serves_data(&self) -> bool {
        !may_need_rebuild(self) && !self.is_empty_cluster()
    }

    /// The most that can be taken from a directory that was read.
    pub fn directory_copy(&self, host: &HostName, path: &str) -> Option<DataCopy<'_>> {
        let ((host, path), stored) =
            self.directories.get_key_value(&(host.clone(), path.to_owned()))?;
        let stored = stored.as_ref().ok()?;
        let log = stored.log.as_ref();
        let copy = match stored.sound_database() {
            Some(database) => {
                let id = Some(CopyId::Directory(host.clone(), path.clone()));
                let own = DataCopy { id, database: database.clone(), ..DataCopy::default() };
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
            is_outdated: false,
            time_s: stored.changed_s.or_else(|| Some(self.found_at(host, path)?.modified_s)),
            ..copy
        }))
    }

    /// What a recovery takes from a host: the directory that `etcd_data_copy` names, or else the
    /// member's own data.
    pub fn recovery_data<'a>(&'a self, host: &'a HostName) -> Option<DataCopy<'a>> {
        match self.specs.get(host).and_then(|spec| spec.data_copy.as_ref()) {
            Some(path) => self.directory_copy(host, path),
            None => self.usable_data(host),
        }
    }

    /// The directory at this path, or the file that the path names or continues into.
    pub(super) fn found_at(&self, host: &HostName, path: &str) -> Option<&FoundPath> {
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
        let FileContent::Snapshot { path, database, is_whole } = content else {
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
        let directories =
            self.directories.keys().filter_map(|(host, path)| self.directory_copy(host, path));
        let files = self
            .found_files
            .iter()
            .filter_map(|((host, _), content)| self.file_copy(host, content));
        directories.chain(files).filter(|copy| !copy.is_blank())
    }

    pub(super) fn member_copies(&self) -> Vec<DataCopy<'_>> {
        self.specs.keys().filter_map(|host| self.usable_data(host)).collect()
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
        let time_s =
            if let Source::Backup(backup) = copy.source { backup.taken_s } else { copy.time_s };
        time_s.or(copy.is_serving.then_some(self.now)).or_else(of_file)
    }
}

/// Whether no proper cluster works, so that disks and backups are worth reading whole.
pub fn may_need_rebuild(view: &View) -> bool {
    !view.quorum().holds() || is_scattered(view)
}
