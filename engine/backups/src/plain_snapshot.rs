//! Snapshot files as etcd reads them.

use std::fs::File;
use std::io::{self, BufRead, BufReader, BufWriter, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::backup::Backup;
use crate::encryption::{decrypt, is_encrypted};
use crate::error::BackupError;
use crate::keys::BackupKeys;
use crate::packing::unpack;
use crate::private_copy::PrivateCopy;
use crate::run_backup::RunBackup;
use crate::store::is_url;
use crate::temporary_file::{TemporaryFile, temporary_dir};

const BUFFER_SIZE: usize = 1 << 20;

/// A snapshot file of this machine that is neither encrypted nor compressed.
#[derive(Debug)]
pub struct PlainSnapshot {
    path: PathBuf,
    /// If it was downloaded or unpacked.
    copy: Option<Arc<TemporaryFile>>,
}

impl PlainSnapshot {
    /// Downloads the file if it's a URL, and decrypts and unpacks it if necessary. The path may also
    /// be that of a [`RunBackup`]. Backups are compared with their signed manifests, if signatures are
    /// required.
    ///
    /// # Errors
    /// If the file can't be read, decrypted or unpacked, or there is no space for the copy.
    pub fn open(path: &Path, keys: &BackupKeys) -> Result<Self, BackupError> {
        let path = match RunBackup::parse(path) {
            Some(of_run) => {
                let backup = of_run.find(keys)?;
                // Saving a backup needs no private key. Runs that read theirs have unlocked it.
                if !backup.stored.recipients.is_empty() && !keys.can_decrypt_without_asking() {
                    return Err(BackupError::Encrypted(backup.path));
                }
                backup.path
            }
            None => path.to_owned(),
        };
        let signed = match keys.signers {
            Some(_) => Backup::of_file(&path, keys)?,
            None => None,
        };
        let stored = if signed.is_some() || is_url(&path) {
            // The file in the store could be replaced after it was compared.
            let copy = PrivateCopy::of(&path)?;
            if let Some(backup) = signed {
                backup.compare(&copy.sha256)?;
            }
            Self {
                path: copy.file.path(),
                copy: Some(copy.file),
            }
        } else {
            Self {
                path: path.clone(),
                copy: None,
            }
        };
        // What reads the snapshot reports missing files and other things.
        if !stored.path.is_file() {
            return Ok(stored);
        }
        let failed = |source| BackupError::file("read", &path, source);
        let file = File::open(stored.path()).map_err(failed)?;
        let mut file = BufReader::with_capacity(BUFFER_SIZE, file);
        let is_encrypted = is_encrypted(file.fill_buf().map_err(failed)?);
        let file: Box<dyn BufRead> = match is_encrypted {
            true => Box::new(BufReader::new(decrypt(file, &path, keys)?)),
            false => Box::new(file),
        };
        let unpack_error = |source| BackupError::Unpack {
            path: path.clone(),
            dir: temporary_dir(),
            source,
        };
        let (mut content, is_compressed) = unpack(file).map_err(unpack_error)?;
        if !is_encrypted && !is_compressed {
            return Ok(stored);
        }
        let mut copy = TemporaryFile::create()?;
        let copied = {
            let mut file = BufWriter::with_capacity(BUFFER_SIZE, copy.file());
            io::copy(&mut content, &mut file).and_then(|_| file.flush())
        };
        copied.map_err(unpack_error)?;
        Ok(Self {
            path: copy.path(),
            copy: Some(Arc::new(copy)),
        })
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
