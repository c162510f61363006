//! The files that a cluster needs besides its data: its CA, and Kubernetes' keys.
//!
//! They are small, so they are kept in the manifest, encrypted like the snapshot. That way they are
//! signed, stored and pruned with it.

use std::collections::BTreeMap;
use std::fs::{DirBuilder, File};
use std::io::{self, Cursor, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Component, Path};

use age::armor::{ArmoredWriter, Format};
use age::secrecy::{ExposeSecret as _, SecretString};
use runbook_model::format;
use runbook_model::key_coverage::{KeyCoverage, KeyPlaces, SecretsKey};
use runbook_model::kubernetes_keys::path_on_host;
use runbook_model::snapshot::{ENCRYPTION_FILE, SecretKinds, TOKEN_FILE};
use runbook_snapshot::Database;
use runbook_text::file::ignore_in_git;
use serde::{Deserialize, Serialize};

use crate::backup::Backup;
use crate::encryption::{decrypt, encrypt, recipients};
use crate::error::BackupError;
use crate::keys::BackupKeys;
use crate::manifest::Manifest;

/// Texts by their paths within `pki_dir`.
pub type SecretFiles = BTreeMap<String, SecretString>;

/// The files as a JSON object, encrypted with age, in its text format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SealedSecrets(String);

impl SealedSecrets {
    /// `backup` is for messages.
    ///
    /// # Errors
    /// If there is no valid recipient.
    pub fn seal(
        files: &SecretFiles,
        backup: &Path,
        keys: &BackupKeys,
    ) -> Result<Self, BackupError> {
        let recipients = recipients(keys)?;
        let texts =
            BTreeMap::from_iter(files.iter().map(|(name, text)| (name, text.expose_secret())));
        let write = || {
            let armored = ArmoredWriter::wrap_output(Vec::new(), Format::AsciiArmor)?;
            let mut encrypted = encrypt(&recipients, armored)?;
            serde_json::to_writer(&mut encrypted, &texts)?;
            String::from_utf8(encrypted.finish()?.finish()?).map_err(io::Error::other)
        };
        write()
            .map(Self)
            .map_err(|error| BackupError::file("encrypt the secrets for", backup, error))
    }

    /// # Errors
    /// If they can't be decrypted, or a path would lead out of `pki_dir`.
    pub fn open(&self, backup: &Path, keys: &BackupKeys) -> Result<SecretFiles, BackupError> {
        let plain = decrypt(Cursor::new(self.0.clone()), backup, keys)?;
        // The parser's error could quote a key.
        let texts = serde_json::from_reader::<_, BTreeMap<String, String>>(plain).ok();
        let is_within = |name: &String| {
            let mut parts = Path::new(name).components();
            !name.is_empty() && parts.all(|part| matches!(part, Component::Normal(_)))
        };
        let texts = texts.filter(|texts| texts.keys().all(is_within)).ok_or_else(|| {
            BackupError::file("read the secrets in", backup, io::Error::other("they are corrupt"))
        })?;
        Ok(texts.into_iter().map(|(name, text)| (name, text.into())).collect())
    }
}

/// Says which secrets a backup includes and lacks, to those who can't decrypt them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecretKindsRecord {
    format: u32,
    #[serde(flatten)]
    kinds: SecretKinds,
    #[serde(default)]
    coverage: KeyCoverage,
    #[serde(default)]
    has_external_etcd: bool,
}

impl SecretKindsRecord {
    /// None if the manifest's `secrets` says it all.
    pub fn new(kinds: SecretKinds, coverage: KeyCoverage, has_external_etcd: bool) -> Option<Self> {
        (kinds.kubernetes_keys || !coverage.gaps().is_empty()).then_some(Self {
            format: format::Format::BACKUP_SECRET_KINDS.newest,
            kinds,
            coverage,
            has_external_etcd,
        })
    }
}

/// Where the keys of a snapshot's encrypted values are.
pub fn key_places(database: &Database) -> KeyPlaces {
    KeyPlaces {
        in_file: !database.encrypted_values.file_keys.is_empty(),
        in_kms: database.encrypted_values.need_kms_key,
    }
}

impl Manifest {
    /// What was known about the backup's keys when it was saved.
    pub fn recorded_coverage(&self) -> KeyCoverage {
        let recorded = self.secret_kinds.as_ref().map(|record| &record.coverage);
        recorded.cloned().unwrap_or_default()
    }

    /// The same, but it also looks into the secrets, because not every manifest lists what they have.
    pub fn key_coverage(&self, keys: &BackupKeys) -> KeyCoverage {
        let mut coverage = self.recorded_coverage();
        if coverage.secrets_key == SecretsKey::Unseen
            && let Some(sealed) = &self.secrets
        {
            // Secrets that can't be decrypted aren't known to lack anything.
            let files = sealed.open(self.id().as_ref(), keys).ok();
            if files.is_none_or(|files| files.contains_key(ENCRYPTION_FILE)) {
                coverage.secrets_key = SecretsKey::Saved;
            }
        }
        coverage
    }

    /// What `read` makes of the API server's encryption configuration, if the backup has it.
    ///
    /// # Errors
    /// If the secrets can't be decrypted.
    pub fn read_encryption_config<T>(
        &self,
        keys: &BackupKeys,
        read: impl FnOnce(&str) -> T,
    ) -> Result<Option<T>, BackupError> {
        let Some(sealed) = &self.secrets else {
            return Ok(None);
        };
        let files = sealed.open(self.id().as_ref(), keys)?;
        Ok(files.get(ENCRYPTION_FILE).map(|text| read(text.expose_secret())))
    }

    /// Whether it has Kubernetes' keys, and etcd may have run in kubeadm's static pods.
    pub fn has_node_keys(&self) -> bool {
        let record = self.secret_kinds.as_ref();
        record.is_some_and(|record| record.kinds.kubernetes_keys && !record.has_external_etcd)
    }

    pub(crate) fn included_secrets(&self) -> SecretKinds {
        match &self.secret_kinds {
            Some(record) => record.kinds,
            None => SecretKinds { cluster: self.secrets.is_some(), kubernetes_keys: false },
        }
    }
}

impl Backup {
    /// Writes the token of k3s or RKE2 to a new private file. Returns whether the backup has one.
    ///
    /// # Errors
    /// If the secrets can't be decrypted, or the file exists or can't be written.
    pub fn save_token(&self, path: &Path, keys: &BackupKeys) -> Result<bool, BackupError> {
        let Some(sealed) = &self.manifest.secrets else {
            return Ok(false);
        };
        let Some(token) = sealed.open(&self.path, keys)?.remove(TOKEN_FILE) else {
            return Ok(false);
        };
        write_private(path, &token).map_err(|error| BackupError::file("write", path, error))?;
        Ok(true)
    }

    /// Writes Kubernetes' keys to a new private directory, each under its path on the hosts. Returns
    /// their names in the backup.
    ///
    /// # Errors
    /// If the secrets can't be decrypted, or the directory exists or can't be written.
    pub fn save_kubernetes_keys(
        &self,
        dir: &Path,
        keys: &BackupKeys,
    ) -> Result<Vec<String>, BackupError> {
        let files = match &self.manifest.secrets {
            Some(sealed) if self.manifest.included_secrets().kubernetes_keys => {
                sealed.open(&self.path, keys)?
            }
            Some(_) | None => return Ok(Vec::new()),
        };
        let write = || {
            DirBuilder::new().mode(0o700).create(dir)?;
            ignore_in_git(dir, &["*"])?;

            let mut names = Vec::new();
            for (name, text) in &files {
                if let Some(on_host) = path_on_host(name) {
                    let path = dir.join(on_host.trim_start_matches('/'));
                    std::fs::create_dir_all(path.parent().unwrap_or(dir))?;
                    write_private(&path, text)?;
                    names.push(name.clone());
                }
            }
            Ok(names)
        };
        write().map_err(|error| BackupError::file("write Kubernetes' keys to", dir, error))
    }
}

fn write_private(path: &Path, text: &SecretString) -> io::Result<()> {
    let mut file = File::options().write(true).create_new(true).mode(0o600).open(path)?;
    file.write_all(text.expose_secret().as_bytes())
}
