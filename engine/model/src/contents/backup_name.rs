//! How parameters and plans name backups.

use std::fmt;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

const RUN_PREFIX: &str = "run=";

/// A backup in the cluster's store, as a parameter names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wanted {
    /// `new`: one that the run saves.
    New,
    /// `latest`
    Latest,
    /// `latest` in a runbook that restores keys. It passes over safety backups: they hold the very
    /// damage that an earlier run has repaired.
    KeySource,
    /// The last one taken at or before this time.
    Until(Timestamp),
    /// As `runbook backups` lists it: `2026-12-17T10-00-00Z-r48211`.
    Id(String),
}

impl Wanted {
    /// Whether the operator has left the choice to `runbook`.
    pub const fn is_latest(&self) -> bool {
        matches!(self, Self::Latest | Self::KeySource)
    }
}

/// Whether a directory's name is that of a backup.
pub fn is_id(name: &str) -> bool {
    let Some((time, revision)) = name.split_once("Z-r") else {
        return false;
    };
    has_pattern(time, "0000-00-00T00-00-00")
        && !revision.is_empty()
        && revision.bytes().all(|b| b.is_ascii_digit())
}

/// Whether a text has digits where the pattern has zeros, and is the same elsewhere.
pub(crate) fn has_pattern(text: &str, pattern: &str) -> bool {
    let fits = |(found, expected): (u8, u8)| match expected {
        b'0' => found.is_ascii_digit(),
        _ => found == expected,
    };
    text.len() == pattern.len() && text.bytes().zip(pattern.bytes()).all(fits)
}

impl fmt::Display for Wanted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::New | Self::Latest => f.write_str("backup"),
            Self::KeySource => {
                f.write_str("backup (other than the safety backups of `restore-keys`)")
            }
            Self::Until(time) => write!(f, "backup at or before {time}"),
            Self::Id(id) => write!(f, "backup `{id}`"),
        }
    }
}

/// The backup that a run saves in a store. Its name has a time and a revision, which are only known
/// afterwards. Until then, plans call it `STORE/run=RUN`. The run's second backup is
/// `STORE/run=RUN.2`, and its manifest names `RUN.2` as its run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PendingBackup<'a> {
    /// The store's directory or URL.
    pub store: &'a Path,
    pub run: &'a str,
}

impl<'a> PendingBackup<'a> {
    /// None if this is any other path.
    pub fn parse(path: &'a Path) -> Option<Self> {
        Some(Self {
            run: path.file_name()?.to_str()?.strip_prefix(RUN_PREFIX)?,
            store: path.parent()?,
        })
    }

    pub fn path(&self) -> PathBuf {
        self.store.join(format!("{RUN_PREFIX}{}", self.run))
    }

    /// The path of a run's second or later backup in the same store.
    pub fn numbered_path(&self, run: &str, number: usize) -> PathBuf {
        self.store.join(format!("{RUN_PREFIX}{run}.{number}"))
    }
}

/// The protocols of buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketScheme {
    S3,
    Google,
    Azure,
}

impl BucketScheme {
    /// The scheme of a URL, and what follows `://`. None for a path on this machine.
    pub fn of(url: &Path) -> Option<(Self, &str)> {
        match url.to_str()?.split_once("://")? {
            ("s3", rest) => Some((Self::S3, rest)),
            ("gs", rest) => Some((Self::Google, rest)),
            ("az", rest) => Some((Self::Azure, rest)),
            _ => None,
        }
    }
}

/// Whether this is the URL of a bucket or an object in one, and not a path on this machine.
pub fn is_url(path: &Path) -> bool {
    BucketScheme::of(path).is_some()
}
