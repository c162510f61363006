//! One backup in a store.

use std::fs::File;
use std::io::{self, BufReader, Read as _};
use std::path::{Path, PathBuf};

use runbook_model::backup_name::is_id;
use runbook_model::format::Newer;
use runbook_model::key_coverage::KeyPlaces;
use runbook_snapshot::{Allow, Checksum, both, parse_sha256};
use runbook_text::activity::Activity;
use runbook_text::file::{dir_of, sync_dir_of};
use tempfile::NamedTempFile;

use crate::chain::ManifestLink;
use crate::content::{BUFFER_SIZE, Content};
use crate::download::Download;
use crate::error::BackupError;
use crate::hashing_writer::HashingWriter;
use crate::keys::BackupKeys;
use crate::manifest::{Manifest, StoredFile};
use crate::plain_snapshot::{PlainSnapshot, open_stored};
use crate::signature::Signers;
use crate::store::{Store, is_url};

/// The names of a backup's files.
pub(crate) const MANIFEST: &str = "manifest.json";
pub(crate) const NAMES: [&str; 2] = ["snapshot.db.zst", "snapshot.db.zst.age"];

/// Written before the manifest, if there is a key for it.
pub(crate) const SIGNATURE: &str = "manifest.json.sig";

/// Reserves a backup's name in a bucket before a snapshot is sent in parts. Not every server can
/// refuse to complete those if the name is taken.
pub(crate) const CLAIM: &str = "claim";

/// Half of a pipe's buffer on Linux, so that its writer and its reader can work at the same time.
const PIPED_BYTES: usize = 32 << 10;

/// Whether a run writes this file before the manifest, so that it's left if the run is killed.
pub(crate) fn is_written_first(file: &str) -> bool {
    file == SIGNATURE || file == CLAIM || NAMES.contains(&file)
}

/// The name of the snapshot.
pub(crate) const fn name_of(is_encrypted: bool) -> &'static str {
    NAMES[is_encrypted as usize]
}

/// A complete backup.
#[derive(Clone, Debug)]
pub struct Backup {
    /// The name of its directory.
    pub id: String,
    /// The compressed snapshot.
    pub path: PathBuf,
    pub manifest: Manifest,
    pub stored: StoredFile,
    /// Who signed it, if signatures are required.
    pub signer: Option<String>,
    pub(crate) link: ManifestLink,
}

/// A backup that can't be restored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unusable {
    pub id: String,
    pub why: String,
    /// Why it may be sound anyway.
    pub doubt: Option<Doubt>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Doubt {
    /// A later release wrote it.
    Newer,
    /// It's in a tier such as Glacier.
    Archived,
    /// The server refuses to send it.
    Refused,
}

impl Unusable {
    pub(crate) fn new(id: &str, why: String) -> Self {
        let id = id.to_owned();
        let doubt = None;
        Self { id, why, doubt }
    }

    pub(crate) fn newer(id: &str, newer: &Newer) -> Self {
        Self { doubt: Some(Doubt::Newer), ..Self::new(id, format!("it was {newer}")) }
    }
}

impl Backup {
    /// Reads a backup's manifest, and compares its name and size. None if it isn't complete.
    pub(crate) fn read(
        store: &Store,
        id: &str,
        keys: &BackupKeys,
        signers: Option<&Signers>,
    ) -> Result<Option<Self>, BackupError> {
        keys.memory.backup(store, id, signers.is_some(), || Self::read_now(store, id, signers))
    }

    fn read_now(
        store: &Store,
        id: &str,
        signers: Option<&Signers>,
    ) -> Result<Option<Self>, BackupError> {
        let unusable = |why: String| BackupError::unusable(id, why);
        let unreadable =
            |what: &str, error: BackupError| error.about_backup(id, what).unwrap_or(error);
        let text = store.read(&format!("{id}/{MANIFEST}"));
        let Some(text) = text.map_err(|error| unreadable("its manifest", error))? else {
            return Ok(None);
        };
        let verify_signature = |taken_at| {
            let Some(signers) = signers else {
                return Ok(None);
            };
            let signature = store.read(&format!("{id}/{SIGNATURE}"));
            let signature = signature.map_err(|error| unreadable("its signature", error))?;
            let signer = signers.verify(&text, signature.as_deref(), taken_at);
            signer.map(Some).map_err(unusable)
        };
        if let Err(newer) = Manifest::check_format(&text) {
            // Or anyone who can write to the store could keep `latest` from being restored.
            verify_signature(None)?;
            return Err(BackupError::Unusable(Unusable::newer(id, &newer)));
        }
        let manifest: Manifest = serde_json::from_slice(&text)
            .map_err(|error| unusable(format!("its manifest is corrupt: {error}")))?;
        let signer = verify_signature(manifest.taken_at())?;
        if manifest.id() != id {
            return Err(unusable(format!("it was renamed from `{}`", manifest.id())));
        }
        let Some(stored) = manifest.stored.clone() else {
            return Err(unusable("its manifest doesn't describe the file".to_owned()));
        };
        let file = stored.name();
        let name = format!("{id}/{file}");
        let size = store.size(&name);
        match size.map_err(|error| unreadable(&format!("`{file}`"), error))? {
            Some(size) if size == stored.size => Ok(Some(Self {
                id: id.to_owned(),
                path: store.path(&name),
                manifest,
                stored,
                signer,
                link: ManifestLink::new(id, &text),
            })),
            Some(size) => {
                Err(unusable(format!("`{file}` has {size} bytes instead of {}", stored.size)))
            }
            None => Err(unusable(format!("`{file}` is missing"))),
        }
    }

    /// The backup that has this file; none if the file isn't in a store.
    pub(crate) fn of_file(path: &Path, keys: &BackupKeys) -> Result<Option<Self>, BackupError> {
        let dir = path.parent().filter(|_| NAMES.iter().any(|name| path.ends_with(name)));
        let id = dir.and_then(|dir| dir.file_name()?.to_str());
        let (Some(store), Some(id)) = (dir.and_then(Path::parent), id.filter(|id| is_id(id)))
        else {
            return Ok(None);
        };
        match Self::read(&Store::new(store), id, keys, Signers::load(keys)?.as_ref())? {
            Some(backup) => Ok(Some(backup)),
            None => Err(BackupError::unusable(id, "it has no manifest".to_owned())),
        }
    }

    /// Whether it isn't encrypted, or the private key is at hand.
    pub fn is_readable_without_asking(&self, keys: &BackupKeys) -> bool {
        self.stored.recipients.is_empty() || keys.can_decrypt_without_asking()
    }

    /// Compares the file with the SHA-256 of what was stored.
    ///
    /// # Errors
    /// [`BackupError::Unusable`] if it has changed; others if it can't be read.
    pub fn verify(&self, keys: &BackupKeys) -> Result<(), BackupError> {
        let what = format!("`{}`", self.stored.name());
        if is_url(&self.path) {
            let copy =
                Download::of(&self.path, &keys.memory.download).map_err(|error| match error {
                    BackupError::Bucket { .. } => {
                        error.about_backup(&self.id, &what).unwrap_or(error)
                    }
                    error => error,
                })?;
            return self.compare(&copy.sha256);
        }
        let mut hash = HashingWriter::new(io::sink());
        let activity = Activity::start("checking the backup", self.stored.size);
        let copied =
            File::open(&self.path).and_then(|file| io::copy(&mut activity.watch(file), &mut hash));
        copied.map_err(|error| {
            let why = format!("{what} can't be read: {error}");
            BackupError::unusable(&self.id, why)
        })?;
        self.compare(&hash.finish().sha256)
    }

    fn compare(&self, sha256: &str) -> Result<(), BackupError> {
        if sha256 == self.stored.sha256 {
            return Ok(());
        }
        let why = format!("`{}` has changed since it was stored", self.stored.name());
        Err(BackupError::unusable(&self.id, why))
    }
}

/// Reads the snapshots themselves.
impl Backup {
    /// Verifies the stored file and the snapshot in it.
    ///
    /// # Errors
    /// [`BackupError::Unusable`] if any of them is damaged; others if they can't be read.
    pub fn verify_snapshot(&self, keys: &BackupKeys) -> Result<KeyPlaces, BackupError> {
        self.verify(keys)?;
        let unusable =
            |error: &dyn std::fmt::Display| BackupError::unusable(&self.id, error.to_string());
        let plain = PlainSnapshot::open(&self.path, keys)?;
        let sha256 = parse_sha256(&self.manifest.sha256).map_err(|error| unusable(&error))?;
        let verified =
            plain.verify(Some(&sha256), Allow::default()).map_err(|error| unusable(&error))?;
        Ok(crate::key_places(verified.database()))
    }

    /// Whether the stored file unpacks to the bytes with this checksum. It needs no space.
    ///
    /// # Errors
    /// If the file doesn't have the SHA-256 of what was stored, or can't be read.
    pub fn unpacks_to(&self, expected: &Checksum, keys: &BackupKeys) -> Result<bool, BackupError> {
        self.unpack(&self.path, keys, |content| {
            let plain = content.stream.take(expected.size() + 1);
            let mut found = Checksum::default();
            io::copy(&mut BufReader::with_capacity(BUFFER_SIZE, plain), &mut found)
                .map_err(|error| BackupError::unpack(&self.path, error))?;
            Ok(found == *expected)
        })
    }

    /// Reads the stored file at `path` once: this thread compares its SHA-256, and another unpacks it.
    pub(crate) fn unpack<T: Send>(
        &self,
        path: &Path,
        keys: &BackupKeys,
        read: impl FnOnce(Content<'_>) -> Result<T, BackupError> + Send,
    ) -> Result<T, BackupError> {
        let failed = |error| BackupError::within(error, |e| BackupError::file("read", path, e));
        let mut stored = BufReader::with_capacity(PIPED_BYTES, open_stored(path, keys)?.0);
        let (mut packed, pipe) = io::pipe().map_err(failed)?;
        let (result, found) = both(
            move || {
                let result = Content::decode(&mut packed, path, keys).and_then(read);
                io::copy(&mut packed, &mut io::sink()).map_err(failed)?;
                result
            },
            move || {
                let mut hash = HashingWriter::new(pipe);
                io::copy(&mut stored, &mut hash).map(|_| hash.finish())
            },
        );
        // A change to the file is the better explanation for whatever else went wrong.
        self.compare(&found.map_err(failed)?.sha256)?;
        result
    }

    /// Writes the plain snapshot to a new file.
    ///
    /// # Errors
    /// If the backup is damaged, or the file exists or can't be written.
    pub fn save_as(&self, path: &Path, keys: &BackupKeys) -> Result<(), BackupError> {
        let plain = PlainSnapshot::open(&self.path, keys)?;
        let failed = |source| BackupError::file("write", path, source);
        let save = || {
            let mut file = NamedTempFile::with_suffix_in(".part", dir_of(path))?;
            let mut hash = HashingWriter::new(file.as_file_mut());
            let activity = Activity::start("writing the snapshot", self.manifest.size);
            io::copy(&mut activity.watch(File::open(plain.path())?), &mut hash)?;
            if hash.finish().sha256 != self.manifest.sha256 {
                return Err(io::Error::other("the snapshot isn't the one in the manifest"));
            }
            file.as_file().sync_all()?;
            file.persist_noclobber(path).map_err(|e| e.error)?;
            sync_dir_of(path)
        };
        save().map_err(failed)
    }
}
