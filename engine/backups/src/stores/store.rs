//! Where backups are kept.

use std::io::Write;
use std::path::{Path, PathBuf};

pub use runbook_model::backup_name::is_url;

use crate::bucket::Bucket;
use crate::directory::Directory;
use crate::error::BackupError;
use crate::keys::BackupKeys;

/// Objects with names such as `BACKUP/manifest.json`, in a directory or in a bucket. They are
/// created, read, listed and removed, but never changed.
#[derive(Clone, Debug)]
pub enum Store {
    Directory(Directory),
    Bucket(Bucket),
}

impl Store {
    /// A directory, or a URL such as `s3://bucket/prefix`. The directory is created with the first
    /// object.
    pub fn new(place: impl Into<PathBuf>) -> Self {
        Self::open(place.into(), false)
    }

    /// A missing directory is an error: its file system may not be mounted.
    pub fn existing(place: impl Into<PathBuf>) -> Self {
        Self::open(place.into(), true)
    }

    fn open(place: PathBuf, must_exist: bool) -> Self {
        match is_url(&place) {
            true => Self::Bucket(Bucket::new(place)),
            false => Self::Directory(Directory::new(place, must_exist)),
        }
    }

    /// The directory or URL.
    pub fn place(&self) -> &Path {
        match self {
            Self::Directory(directory) => directory.path(),
            Self::Bucket(bucket) => bucket.url(),
        }
    }

    /// The path or URL of an object.
    pub fn path(&self, name: &str) -> PathBuf {
        self.place().join(name)
    }

    /// Writes a test object to a bucket, to see that it keeps objects from being overwritten.
    ///
    /// # Errors
    /// If it doesn't, or can't be written.
    pub fn try_bucket(&self, keys: &BackupKeys) -> Result<(), BackupError> {
        match self {
            Self::Bucket(bucket) if !keys.without_conditions => bucket.check_conditions(),
            Self::Bucket(_) | Self::Directory(_) => Ok(()),
        }
    }

    /// The part of all names before the `/`.
    pub(crate) fn prefixes(&self) -> Result<Vec<String>, BackupError> {
        match self {
            Self::Directory(directory) => directory.prefixes(),
            Self::Bucket(bucket) => bucket.prefixes(),
        }
    }

    /// An object's content; none if it doesn't exist.
    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>, BackupError> {
        match self {
            Self::Directory(directory) => directory.read(name),
            Self::Bucket(bucket) => bucket.read(name),
        }
    }

    /// An object's size in bytes; none if it doesn't exist.
    pub(crate) fn size(&self, name: &str) -> Result<Option<u64>, BackupError> {
        match self {
            Self::Directory(directory) => directory.size(name),
            Self::Bucket(bucket) => bucket.size(name),
        }
    }

    /// Creates an object. It's complete as soon as it has a manifest; if the name exists, that
    /// object is kept.
    pub(crate) fn create<T>(
        &self,
        name: &str,
        keys: &BackupKeys,
        write: impl FnOnce(&mut dyn Write) -> std::io::Result<T>,
    ) -> Result<T, BackupError> {
        match self {
            Self::Directory(directory) => directory.create(name, write),
            Self::Bucket(bucket) => bucket.create(name, !keys.without_conditions, write),
        }
    }

    /// What is left of runs that were killed more than a day ago, before their backups were
    /// complete.
    pub(crate) fn leftovers(&self) -> Result<Vec<PathBuf>, BackupError> {
        match self {
            Self::Directory(directory) => directory.leftovers(),
            Self::Bucket(bucket) => bucket.leftovers(),
        }
    }

    pub(crate) fn remove(&self, name: &str) -> Result<(), BackupError> {
        self.remove_path(&self.path(name))
    }

    /// Removes an object, and its directory if nothing else is in it. Another machine may have
    /// removed it already.
    pub(crate) fn remove_path(&self, path: &Path) -> Result<(), BackupError> {
        match self {
            Self::Directory(directory) => directory.remove(path),
            Self::Bucket(bucket) => bucket.remove(path),
        }
    }
}
