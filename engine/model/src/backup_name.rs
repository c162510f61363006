//! How parameters and plans name backups.

use std::fmt;
use std::path::{Path, PathBuf};

use jiff::Timestamp;

const RUN_PREFIX: &str = "run=";
const KEY_RESTORE_MARK: &str = "-restore-keys";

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

/// A text that begins like a time, but isn't one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct InvalidTime;

impl Wanted {
    /// None if the text is the path of a file.
    ///
    /// # Errors
    /// If it looks like a time, but isn't one, or has no time zone.
    pub fn parse(text: &str) -> Result<Option<Self>, InvalidTime> {
        match text {
            "new" => return Ok(Some(Self::New)),
            "latest" => return Ok(Some(Self::Latest)),
            _ => {}
        }
        let begins_like_time = text
            .get(..11)
            .is_some_and(|start| has_pattern(start, "0000-00-00T"));
        if !begins_like_time {
            return Ok(None);
        }
        if is_id(text) {
            return Ok(Some(Self::Id(text.to_owned())));
        }
        let time = text.parse().map_err(|_| InvalidTime)?;
        Ok(Some(Self::Until(time)))
    }
}

/// The name of a runbook that restores keys, as the IDs of its runs have it. A manifest names its
/// run, so this marks safety backups, whatever the runbook is called.
pub fn key_restore_name(runbook: &str) -> String {
    match format!("-{runbook}").ends_with(KEY_RESTORE_MARK) {
        true => runbook.to_owned(),
        false => format!("{runbook}{KEY_RESTORE_MARK}"),
    }
}

/// Whether the run with this ID restores keys.
pub fn is_key_restore(run: &str) -> bool {
    run.rsplit_once('-')
        .is_some_and(|(start, _random)| start.ends_with(KEY_RESTORE_MARK))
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
fn has_pattern(text: &str, pattern: &str) -> bool {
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

/// A snapshot as it was at a revision. No such file exists: plans call it `SNAPSHOT/revision=N`, and
/// whoever reads it cuts a temporary copy there, which always has the same bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierRevision<'a> {
    pub snapshot: &'a str,
    pub revision: i64,
}

impl<'a> EarlierRevision<'a> {
    /// None if this is any other path.
    pub fn parse(path: &'a str) -> Option<Self> {
        let (snapshot, revision) = path.rsplit_once("/revision=")?;
        let revision = revision.parse().ok()?;
        Some(Self { snapshot, revision })
    }

    /// The snapshot that a path names, and the revision if it has one.
    pub fn split(path: &'a str) -> (&'a str, Option<i64>) {
        Self::parse(path).map_or((path, None), |at| (at.snapshot, Some(at.revision)))
    }
}

impl fmt::Display for EarlierRevision<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/revision={}", self.snapshot, self.revision)
    }
}

/// A file or directory on a host, as scp names it: `etcd1:/backup/x.db`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HostPath<'a> {
    /// A name or an address.
    pub host: &'a str,
    /// An absolute path.
    pub path: &'a str,
}

impl<'a> HostPath<'a> {
    /// None for URLs and local paths.
    pub fn parse(text: &'a str) -> Option<Self> {
        let (start, path) = text.split_at(text.find('/')?);
        let host = start.strip_suffix(':')?;
        (!host.is_empty() && !path.starts_with("//")).then_some(Self { host, path })
    }
}

impl fmt::Display for HostPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.host, self.path)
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
