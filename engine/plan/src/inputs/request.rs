//! The input of planning, and its access to files on this machine.

use std::collections::BTreeMap;

use runbook_dsl::checked::CheckedRunbook;
use runbook_inventory::{Inventory, Overrides};
use runbook_model::backup_name::Wanted;
use runbook_model::key_coverage::SecretSettings;
use runbook_model::snapshot::{HostSecrets, KnownBackup};
use serde_json::Value as Json;

/// Everything that determines a plan, except for the state of the cluster.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub checked: &'a CheckedRunbook,
    pub inventory: &'a Inventory,
    /// Connection options of the command line: addresses and users of members may depend on them.
    pub connection: &'a Overrides,
    /// `-e` values by name: strings as written, or lists of them.
    pub arguments: &'a BTreeMap<String, Json>,
    /// `--limit`: narrows the hosts that steps work on, not those that guards check.
    pub limit: Option<&'a str>,
    /// `--override NAME --reason TEXT`: reasons by name.
    pub overrides: &'a BTreeMap<String, String>,
    /// Run id, of letters, digits, `-` and `.`: it becomes part of paths and of the cluster token.
    pub run: &'a str,
    /// This tool's version.
    pub tool: &'a str,
    pub files: &'a dyn Files,
    /// Seconds since the epoch, for the validity of certificates. The plan doesn't contain it.
    pub now: i64,
}

/// What planning needs to know about files and backups. The caller finds the answers, and gives the
/// same one whenever it is asked again.
pub trait Files {
    /// The digest of a regular file, or why it can't be read.
    fn digest(&self, path: &str) -> Result<FileDigest, String>;

    fn exists(&self, path: &str) -> bool;

    /// Whether the certificates in `pki_dir` only exist according to [`Files::exists`], and can't be
    /// read.
    fn assumes_certificates(&self) -> bool {
        false
    }

    /// The CA's key, if the command has read it from a host, or if the plan's run would.
    fn borrowed_ca_key(&self) -> Option<&runbook_pki::BorrowedKey> {
        None
    }

    /// Checks that a file or a new backup could be created. Returns its directory if that has to be
    /// created, too.
    fn check_creatable(&self, _path: &str) -> Result<Option<String>, BackupProblem> {
        Ok(None)
    }

    /// Checks that a snapshot of `size` bytes is sure to fit, on its way to `path` and there.
    fn check_room_for_snapshot(&self, _path: &str, _size: u64) -> Result<(), BackupProblem> {
        Ok(())
    }

    /// The text of a file, byte for byte as a host gets it; none if it can't be read, or isn't UTF-8.
    fn text(&self, path: &str) -> Option<String>;

    /// Whether all users may read a file. What a run makes of any other file is a secret.
    fn is_public(&self, _path: &str) -> bool {
        true
    }

    /// The text of a public file, if it has at most `limit` bytes.
    fn public_text(&self, _path: &str, _limit: u64) -> Option<String> {
        None
    }

    /// The text of a file that a plan can't do without, or why there is none.
    fn required_text(&self, path: &str) -> Result<String, String> {
        self.digest(path)?;
        self.text(path).ok_or_else(|| "it isn't UTF-8 text, or is too large".to_owned())
    }

    /// The file at this path, those in this directory, or those that match this glob pattern. Only
    /// the last part of a path can be a pattern.
    fn matching(&self, pattern: &str) -> Vec<String>;

    /// The path of a backup in the cluster's store. `run` is the run that saves a new one.
    /// Without a store, there are none.
    fn backup(&self, _wanted: &Wanted, _run: &str) -> Result<String, BackupProblem> {
        Err(BackupProblem {
            why: "there is no backup store".to_owned(),
            help: "name a file".to_owned(),
        })
    }

    /// The backup to use instead of the one at `path`, if that was chosen as `latest` and lacks the
    /// revision.
    fn backup_with_revision(
        &self,
        _path: &str,
        _revision: i64,
    ) -> Result<Option<String>, BackupProblem> {
        Ok(None)
    }

    /// Like [`Files::backup`] for a new one that is held until the cluster serves. The store needn't
    /// work.
    fn held_backup(&self, run: &str) -> Result<String, BackupProblem> {
        self.backup(&Wanted::New, run)
    }

    /// Why the store wouldn't take a new backup now.
    fn obstacle_to_storing(&self) -> Option<BackupProblem> {
        None
    }

    /// Why the store's backups can't be compared with the run's data.
    fn unread_store(&self) -> Option<String> {
        None
    }

    /// The backups that may have more than a surviving member.
    fn backups_to_compare(&self) -> Vec<KnownBackup> {
        Vec::new()
    }

    /// The backups that the restore of a chosen snapshot may leave behind. They aren't verified.
    fn backups_to_name(&self) -> Vec<KnownBackup> {
        Vec::new()
    }

    /// The newest backup in the store according to its manifest, or why the store can't be read.
    fn latest_backup(&self) -> Result<Option<KnownBackup>, String> {
        Ok(None)
    }

    /// Which secrets new backups in the store include.
    fn saved_secrets(&self) -> SecretSettings {
        SecretSettings::default()
    }

    /// Where those secrets are, if this is a job that has them mounted from its node.
    fn mounted_secrets(&self) -> Option<HostSecrets> {
        None
    }

    /// Whether this is a CronJob on a control plane node.
    fn is_node_job(&self) -> bool {
        self.mounted_secrets().is_some()
    }

    /// Checks that a run could decrypt the backup that it saves.
    fn check_new_backup_is_readable(&self) -> Result<(), BackupProblem> {
        Ok(())
    }

    /// Backups that would have been used if they weren't damaged, and why they are.
    fn skipped_backups(&self) -> Vec<String> {
        Vec::new()
    }

    /// Whether [`Files::backup`] chose this path, as opposed to a file that the operator named.
    fn is_chosen_backup(&self, _path: &str) -> bool {
        false
    }

    /// The absolute path. Relative paths start from the working directory.
    fn absolute(&self, path: &str) -> String;
}

/// Why a backup can't be found or saved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BackupProblem {
    pub why: String,
    pub help: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileDigest {
    /// In bytes.
    pub size: u64,
    /// Lower-case hex.
    pub sha256: String,
}
