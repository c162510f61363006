//! What it takes to use a cluster's backups, besides their place.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use runbook_model::secret::AskSecret;

use crate::encryption::check_identity;
use crate::error::BackupError;
use crate::history::node_job::NodeJob;
use crate::memory::Memory;
use crate::passphrase::UnlockedKeys;
use crate::protection::Unread;
use crate::signature::signing_key;

/// As the inventory names them. Private keys are read from their files when they are needed.
#[derive(Clone, Debug, Default)]
pub struct BackupKeys {
    /// Public age or SSH keys. Backups are encrypted for all of them; without any, they aren't
    /// encrypted.
    pub recipients: Vec<String>,
    /// The file with the private key of a recipient. Only needed to read backups.
    pub identity: Option<PathBuf>,
    /// The file with the private SSH key that signs new backups.
    pub signing_key: Option<PathBuf>,
    /// An `allowed_signers` file. With it, only backups that one of these keys signed are used.
    pub signers: Option<PathBuf>,
    /// A file whose first line is the passphrase of a private key.
    pub passphrase_file: Option<PathBuf>,
    /// None if there is no one to ask.
    pub ask_passphrase: Option<AskSecret>,
    pub unlocked: Arc<UnlockedKeys>,
    /// The inventory accepts a server without conditional writes.
    pub without_conditions: bool,
    /// `backup_keep`, which new backups record.
    pub keep: Option<String>,
    /// Where [held backups](crate::HeldBackup) wait. Without it, they go to the store at once.
    pub held_dir: Option<PathBuf>,
    /// The inventory sets `backup_store`, so a missing directory isn't created.
    pub has_named_store: bool,
    /// Set if this process is a CronJob on a control plane node.
    pub node_job: Option<Arc<NodeJob>>,
    /// Which secrets new backups are to include.
    pub secrets: runbook_model::key_coverage::SecretSettings,
    pub unread: Unread,
    /// The operator has set `backup_recipients` with `-e`, so a plain backup may follow encrypted ones.
    pub may_drop_encryption: bool,
    /// The same for `backup_signing_key`.
    pub may_drop_signature: bool,
    /// For each setting that isn't set: a variable that seems to be meant as it.
    pub misspelled: BTreeMap<&'static str, String>,
    /// The same for `backup_signers`.
    pub misspelled_signers: Option<String>,
    /// The store of this control node's last backup of the cluster, if that was encrypted.
    pub last_encrypted_store: Option<PathBuf>,
    pub memory: Memory,
}

impl BackupKeys {
    /// # Errors
    /// If one of the recipients isn't a public key, or their variable's name is misspelled.
    pub fn check_recipients(&self) -> Result<(), BackupError> {
        // No earlier backup shows that the first one was meant to be encrypted.
        if let Some(name) = self.misspelled.get("backup_recipients") {
            return Err(BackupError::MisspelledRecipients(name.clone()));
        }
        crate::encryption::recipients(self).map(drop)
    }

    /// Why a new backup in the store may not be what the inventory asks for. Unlike a lack of
    /// encryption, that is no reason to go without the backup.
    pub fn ignored_settings(&self) -> impl Iterator<Item = String> {
        self.misspelled.iter().map(|(setting, name)| {
            format!(
                "without `{setting}`, because the inventory sets `{name}` instead: correct the name, or set `{setting}` if that is another tool's variable"
            )
        })
    }

    /// Asks for its passphrase now, if it has one.
    ///
    /// # Errors
    /// If it can't sign new backups.
    pub fn unlock_signing_key(&self) -> Result<(), BackupError> {
        signing_key(self, jiff::Timestamp::now()).map(drop)
    }

    /// Asks for its passphrase now, if it has one.
    ///
    /// # Errors
    /// If it's set, but can't decrypt new backups.
    pub fn unlock_identity(&self) -> Result<(), BackupError> {
        self.identity.as_ref().map_or(Ok(()), |file| check_identity(file, self))
    }

    /// The same keys, but a passphrase that isn't at hand is an error.
    #[must_use]
    pub fn without_asking(&self) -> Self {
        Self { ask_passphrase: None, ..self.clone() }
    }

    pub(crate) fn can_decrypt_without_asking(&self) -> bool {
        self.identity.is_some() && self.without_asking().unlock_identity().is_ok()
    }
}
