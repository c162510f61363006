//! The kinds of things that actions touch.

#![deny(clippy::wildcard_enum_match_arm)]

use std::path::Path;

use super::{Access, DownloadSource, FileContent, ServiceState};
use crate::auth::AuthChange;
use crate::change::ClusterChange;
use crate::facts::DataDirOrigin;
use crate::key_restore::KeyRestore;
use crate::package::PackageChange;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Resource<'a> {
    /// A file, a link or a directory on the host.
    File {
        path: &'a str,
        state: FileState<'a>,
    },
    /// A path on the host that only the run uses.
    Scratch {
        path: &'a str,
        usage: ScratchUse,
    },
    /// A file or a directory on the control host.
    LocalFile {
        path: &'a str,
        usage: LocalUse<'a>,
    },
    /// A unit, a plain process, a static pod or a container.
    Service {
        name: &'a str,
        state: ServiceState,
        /// Whether it starts at boot. None if that stays as it is.
        at_boot: Option<bool>,
        /// A static pod's manifest, and the directory that holds it while the pod is stopped.
        manifest: Option<(&'a str, &'a str)>,
    },
    DataDir {
        path: &'a str,
        change: DataDirChange<'a>,
        /// The name that is planned for its old content. The host may have to choose another place.
        kept_as: Option<&'a str>,
    },
    System(SystemChange<'a>),
    /// Any change through etcd's API, except for those of users and keys.
    Cluster(&'a ClusterChange),
    Auth(&'a AuthChange),
    Keys {
        restore: &'a KeyRestore,
        is_undo: bool,
    },
    /// A program that may change anything.
    Unknown,
}

/// What is at a path afterwards.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum FileState<'a> {
    Directory(&'a Access),
    Written {
        content: &'a FileContent,
        access: &'a Access,
    },
    /// See [`crate::line::with_line`].
    Line {
        line: Option<&'a str>,
        pattern: Option<&'a str>,
    },
    Uploaded {
        /// On the control host.
        source: &'a str,
        sha256: Option<&'a str>,
        access: &'a Access,
    },
    /// The content of another file on the host.
    Copied,
    /// The same file or directory, with this owner and mode if the plan knows them.
    NewAccess(Option<&'a Access>),
    Absent,
    /// A copy of a file that the run replaces.
    SafetyCopy,
    /// What was there before the step.
    AsBefore,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScratchUse {
    /// A snapshot is restored there.
    Trial,
    /// A copy of a member runs there.
    Rehearsal,
    Removed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum LocalUse<'a> {
    SavedBackup,
    /// The backup moves from a private file into its store.
    StoredBackup,
    ReadBackup,
    Downloaded(&'a DownloadSource),
    /// The path is the directory with the CA.
    Certificates(CertificateChange),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateChange {
    /// Missing ones are issued.
    Issued,
    Renewed,
    NewCa,
    FromBackup,
    /// As before the run.
    AsBefore,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum DataDirChange<'a> {
    /// Its content is moved away.
    Archived,
    /// Its content is moved away, and the archived one comes back.
    Reinstated,
    /// It was empty, and gets the content of a snapshot.
    Restored(&'a DataDirOrigin),
    /// The member's data is copied to this directory.
    MovedTo(&'a str),
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum SystemChange<'a> {
    /// A user is created.
    User(&'a str),
    Sysctl {
        name: &'a str,
        value: &'a str,
    },
    /// Packages other than etcd's.
    Package {
        name: &'a str,
        change: &'a PackageChange,
    },
    /// etcd's programs are installed: from these packages, or else from an archive.
    Etcd {
        packages: &'a [(String, Option<String>)],
    },
    Reboot,
}

/// The log can have a directory of its own. Its files are named after two numbers of 16 digits.
fn is_data_file(path: &Path) -> bool {
    let is_number = |text: &str| text.len() == 16 && u64::from_str_radix(text, 16).is_ok();
    let name = path.file_name().and_then(|name| name.to_str());
    let numbers = name.and_then(|name| name.strip_suffix(".wal")?.split_once('-'));
    path.ends_with("member/snap/db")
        || numbers.is_some_and(|(sequence, index)| is_number(sequence) && is_number(index))
}

impl<'a> Resource<'a> {
    /// The path, if it is on the way of a transfer or a trial, and contains the run's id.
    pub fn scratch_path(self, run: &str) -> Option<&'a str> {
        let path = match self {
            Self::File { path, state: FileState::Directory(_) | FileState::Uploaded { .. } }
            | Self::Scratch { path, usage: ScratchUse::Trial | ScratchUse::Removed } => path,
            // Other files in the run's directories outlast it, and a rehearsal also starts a process.
            Self::File { .. }
            | Self::Scratch { .. }
            | Self::LocalFile { .. }
            | Self::Service { .. }
            | Self::DataDir { .. }
            | Self::System(_)
            | Self::Cluster(_)
            | Self::Auth(_)
            | Self::Keys { .. }
            | Self::Unknown => return None,
        };
        path.contains(run).then_some(path)
    }

    /// The path of a file or link that gets new content, or is removed.
    pub const fn replaced_path(self) -> Option<&'a str> {
        let Self::File { path, state } = self else {
            return None;
        };
        let keeps_content = matches!(
            state,
            FileState::Directory(_) | FileState::NewAccess(_) | FileState::SafetyCopy
        );
        if keeps_content { None } else { Some(path) }
    }

    /// Whether the content of a member's database or log is changed as a plain file. Only etcd's
    /// names show that for a stopped member, or for a copy of its directory.
    pub fn changes_data_file(self) -> bool {
        self.replaced_path().is_some_and(|path| is_data_file(Path::new(path)))
    }

    /// The name that is planned for the old content of a data directory.
    pub const fn kept_as(self) -> Option<&'a str> {
        if let Self::DataDir { kept_as, .. } = self { kept_as } else { None }
    }

    /// Whether a snapshot of the cluster is saved.
    pub const fn is_backup(self) -> bool {
        matches!(self, Self::LocalFile { usage: LocalUse::SavedBackup, .. })
    }
}

/// Where a host keeps the old content of a data directory that it can't rename, such as a mount point.
pub fn aside_within(data_dir: &str, aside: &str) -> String {
    let name = aside.rsplit('/').next().unwrap_or(aside);
    format!("{data_dir}/.runbook-aside-{name}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_new_content_of_a_database_or_log_changes_data() {
        let changes_data = |path, state| Resource::File { path, state }.changes_data_file();
        for path in ["/srv/e/member//snap/db", "/log/000000000000000a-00000000000003f1.wal"] {
            assert!(changes_data(path, FileState::Absent), "{path}");
            assert!(changes_data(path, FileState::Copied), "{path}");
            assert!(!changes_data(path, FileState::NewAccess(None)), "{path}");
        }
        for path in [
            "/srv/e/member/snap/db.tmp.1",
            "/srv/e/member/wal/0.tmp",
            "/srv/app/db",
            "/srv/app/1-2.wal",
        ] {
            assert!(!changes_data(path, FileState::Absent), "{path}");
        }
    }
}
