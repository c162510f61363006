//! Snapshot files as etcd reads them.

use std::fs::File;
use std::io::{self, Read, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use runbook_model::snapshot_name::SnapshotName;
use runbook_snapshot::{Allow, StreamDigest, VerifiedSnapshot, VerifyError, verify_with_progress};
use runbook_text::activity::Activity;

use crate::backup::Backup;
use crate::content::{Content, Kind, UNKNOWN, is_unknown, read_head};
use crate::download::open_url;
use crate::error::BackupError;
use crate::held::HeldBackup;
use crate::keys::BackupKeys;
use crate::run_backup::RunBackup;
use crate::search::{FileTree, LocalTree, Search, SearchError};
use crate::store::is_url;
use crate::temporary_file::TemporaryFile;

/// A snapshot file of this machine that is neither encrypted nor compressed.
#[derive(Clone, Debug)]
pub struct PlainSnapshot {
    path: PathBuf,
    origin: PathBuf,
    /// If it was downloaded or unpacked.
    copy: Option<(Arc<TemporaryFile>, StreamDigest)>,
    /// The newest file beside it that may hold a later snapshot, and what that file is.
    pub(crate) passed_over: Option<(PathBuf, &'static str)>,
}

impl PlainSnapshot {
    /// Downloads the file if it's a URL, and decrypts and unpacks it if necessary. The path may also
    /// be that of a [`RunBackup`], a directory, an archive, or a file in an archive. Backups are
    /// compared with their signed manifests, if signatures are required.
    ///
    /// # Errors
    /// If the file can't be read, decrypted or unpacked, or there is no space for the copy.
    pub fn open(path: &Path, keys: &BackupKeys) -> Result<Self, BackupError> {
        if let Some(found) = keys.memory.searched(path) {
            return Ok(found?);
        }
        if SnapshotName::from(&*path.to_string_lossy()).on_host().is_some() && !path.exists() {
            return Err(BackupError::OnHost(path.to_owned()));
        }
        if path.is_dir() || path.ancestors().skip(1).any(Path::is_file) {
            return Self::find_here(path, keys);
        }
        let (path, signed) = locate(path, keys)?;
        // A signed file in the store could be replaced after it was compared, so it's always copied.
        if let Some(backup) = &signed {
            return backup.unpack(&path, keys, |content| Self::copy(content, &path));
        }
        if !is_url(&path) {
            let kind = Kind::from_head(&head_of(&path)?);
            if kind == Kind::Zip {
                return Self::find_here(&path, keys);
            }
            // What reads the snapshot reports missing files and other things.
            if !kind.is_packed() {
                return Ok(Self { origin: path.clone(), path, copy: None, passed_over: None });
            }
        }
        let (file, (stored, size)) = open_holder(&path, keys)?;
        let content = Content::decode(stored, file, keys)?;
        if file == path && !content.kind.is_packed() {
            return Self::copy(content, file);
        }
        keys.memory.search(&path, || Search::new(&path, keys).in_archive(file, size, content))
    }

    /// Like [`Self::open`], but a compressed or encrypted file gives all that comes before its damage.
    ///
    /// # Errors
    /// If not even its start can be read.
    pub fn open_damaged(path: &Path, keys: &BackupKeys) -> Result<Self, BackupError> {
        Self::open(path, keys).or_else(|error| {
            let content =
                open_stored(path, keys).and_then(|(stored, _)| Content::decode(stored, path, keys));
            let content = content.ok().filter(|content| !content.kind.is_packed()).ok_or(error)?;
            Self::copy(content.map(UntilError), path)
        })
    }

    /// Finds the snapshot among another machine's files. Afterwards, [`Self::open`] knows the path.
    ///
    /// # Errors
    /// If the path can't be read, or doesn't lead to exactly one snapshot.
    pub fn find(
        path: &Path,
        tree: &Arc<dyn FileTree>,
        keys: &BackupKeys,
    ) -> Result<Self, BackupError> {
        keys.memory.search(path, || Search::new(path, keys).in_tree(tree))
    }

    /// Makes this the snapshot that [`Self::open`] finds at `path`. It was made from `origin`.
    ///
    /// # Errors
    /// If this command has already failed to find one there.
    pub fn found_at(
        self,
        path: &Path,
        origin: &Path,
        keys: &BackupKeys,
    ) -> Result<(), BackupError> {
        let origin = origin.to_owned();
        let found = keys.memory.search(path, || Ok(Self { origin, ..self }));
        found.map(drop)
    }

    fn find_here(path: &Path, keys: &BackupKeys) -> Result<Self, BackupError> {
        keys.memory.search(path, || {
            let found = Search::new(path, keys).in_tree(&(Arc::new(LocalTree) as _))?;
            // Naming a backup's directory must not skip the check of its signature.
            if found.origin.is_file() && locate(&found.origin, keys)?.1.is_some() {
                return Self::open(&found.origin, keys);
            }
            Ok(found)
        })
    }

    /// Makes a snapshot of a database, in place: a snapshot is a database followed by its SHA-256.
    /// `digest` may have seen the start of the file already.
    ///
    /// # Errors
    /// If the file can't be read or written.
    pub fn from_database(
        file: Arc<TemporaryFile>,
        mut digest: StreamDigest,
    ) -> Result<Self, BackupError> {
        let append_hash = || {
            let mut opened = file.reopen()?;
            let size = opened.seek(SeekFrom::End(0))?;
            digest.read_up_to(&opened, size)?;
            if !digest.ends_with_own_hash() {
                let hash = digest.sha256();
                opened.write_all(&hash)?;
                digest.update(&hash);
            }
            Ok(digest)
        };
        let digest = append_hash().map_err(|error| file.failed(error))?;
        Ok(Self::from_hashed(file, digest))
    }

    /// `digest` has seen all bytes of the file.
    pub fn from_hashed(file: Arc<TemporaryFile>, digest: StreamDigest) -> Self {
        Self {
            path: file.path(),
            origin: file.path(),
            copy: Some((file, digest)),
            passed_over: None,
        }
    }

    pub(crate) fn copy(content: Content<'_>, origin: &Path) -> Result<Self, BackupError> {
        let mut file = TemporaryFile::create()?;
        let digest = content.copy_into(&mut file, origin)?;
        Ok(Self {
            path: file.path(),
            origin: origin.to_owned(),
            copy: Some((Arc::new(file), digest)),
            passed_over: None,
        })
    }

    /// Completes "it is ...", if the file doesn't look like a snapshot at all.
    pub fn other_format(&self) -> Option<&'static str> {
        let head = head_of(&self.path).ok()?;
        Kind::from_head(&head).other_format().or(is_unknown(&head).then_some(UNKNOWN))
    }

    /// # Errors
    /// If it has an [other format](Self::other_format).
    pub fn check_format(&self) -> Result<(), BackupError> {
        let path = self.origin.clone();
        self.other_format()
            .map_or(Ok(()), |what| Err(SearchError::OtherFormat { path, what }.into()))
    }

    /// A warning, if its directory or archive has a newer file that couldn't be read.
    pub fn newer_unread(&self) -> Option<String> {
        let (path, what) = self.passed_over.as_ref()?;
        Some(format!(
            "`{}` is newer than the snapshot, but wasn't read: it is {what}",
            path.display()
        ))
    }

    /// The whole path of the file that was read, also within a directory or an archive.
    pub fn origin(&self) -> &Path {
        &self.origin
    }

    /// # Errors
    /// It isn't a valid snapshot.
    pub fn verify(
        &self,
        expected: Option<&[u8; 32]>,
        allow: Allow,
    ) -> Result<VerifiedSnapshot, VerifyError> {
        verify_hashed(&self.path, expected, allow, self.copy.as_ref().map(|(_, digest)| digest))
    }

    /// Whether it was downloaded, decrypted or unpacked.
    pub const fn is_copy(&self) -> bool {
        self.copy.is_some()
    }

    /// Where this process can open it, as often as it needs to.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

/// [`runbook_snapshot::verify`], as an activity whose progress is shown.
///
/// # Errors
/// The file isn't a valid snapshot.
pub fn verify_snapshot(
    path: &Path,
    expected: Option<&[u8; 32]>,
    allow: Allow,
) -> Result<VerifiedSnapshot, VerifyError> {
    verify_hashed(path, expected, allow, None)
}

/// Like [`verify_snapshot`]. `hashed` has seen the file's bytes as this process wrote them.
///
/// # Errors
/// The file isn't a valid snapshot.
pub fn verify_hashed(
    path: &Path,
    expected: Option<&[u8; 32]>,
    allow: Allow,
    hashed: Option<&StreamDigest>,
) -> Result<VerifiedSnapshot, VerifyError> {
    let size = path.metadata().map_or(0, |found| found.len());
    let passes = if hashed.is_some() { 1 } else { 2 };
    let activity = Activity::start("verifying the snapshot", size);
    verify_with_progress(path, expected, allow, hashed, &|bytes| activity.advance(bytes / passes))
}

/// The stored file, and its backup if that must be signed.
fn locate(path: &Path, keys: &BackupKeys) -> Result<(PathBuf, Option<Backup>), BackupError> {
    if let Some(held) = HeldBackup::find(path, keys) {
        return Ok((held.file().to_owned(), None));
    }
    let path = match RunBackup::parse(path) {
        Some(of_run) => of_run.find_readable(keys)?.path,
        None => path.to_owned(),
    };
    let signed = if keys.signers.is_some() || keys.misspelled_signers.is_some() {
        Backup::of_file(&path, keys)?
    } else {
        None
    };
    Ok((path, signed))
}

/// Empty unless it is a regular file.
fn head_of(path: &Path) -> Result<Vec<u8>, BackupError> {
    if !path.is_file() {
        return Ok(Vec::new());
    }
    File::open(path).and_then(read_head).map_err(|error| BackupError::file("read", path, error))
}

/// The bytes of a file or an object, and their number.
type Stored = (Box<dyn Read>, u64);

pub(crate) fn open_stored(path: &Path, keys: &BackupKeys) -> Result<Stored, BackupError> {
    let (stream, size): Stored = if is_url(path) {
        open_url(path, &keys.memory.download)?
    } else {
        let opened = File::open(path).and_then(|file| Ok((file.metadata()?.len(), file)));
        let (size, file) = opened.map_err(|error| BackupError::file("read", path, error))?;
        (Box::new(file), size)
    };
    Ok((Box::new(Activity::start("unpacking the snapshot", size).watch(stream)), size))
}

/// Opens the path itself, or else the archive in a bucket that it continues into.
fn open_holder<'a>(path: &'a Path, keys: &BackupKeys) -> Result<(&'a Path, Stored), BackupError> {
    match open_stored(path, keys) {
        Err(error) if error.is_missing_object() => {
            // The first two components are the scheme and the bucket.
            let mut objects = path.ancestors().skip(1).filter(|url| url.components().count() > 2);
            objects.find_map(|url| Some((url, open_stored(url, keys).ok()?))).ok_or(error)
        }
        opened => Ok((path, opened?)),
    }
}

/// Ends where the stream fails.
struct UntilError<R>(R);

impl<R: Read> Read for UntilError<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // A decoder that fails drops what it has decoded in that call.
        let length = buffer.len().min(4096);
        Ok(self.0.read(&mut buffer[..length]).unwrap_or(0))
    }
}
