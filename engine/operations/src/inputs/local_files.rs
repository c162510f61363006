//! Answers the planner's questions about this machine's files and the cluster's backups.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use jiff::Timestamp;
use runbook_backups::{
    Backup, BackupError, BackupKeys, Backups, Listing, RunBackup, Wanted, is_url,
};
use runbook_inventory::BackupSettings;
use runbook_model::key_coverage::SecretSettings;
use runbook_model::snapshot::{HostSecrets, KnownBackup};
use runbook_pki::BorrowedKey;
use runbook_plan::{BackupProblem, FileDigest, Files};
use runbook_text::limited;

use super::destinations;

#[derive(Clone, Debug)]
struct FoundBackup {
    path: String,
    skipped: Vec<String>,
    /// Set if it was chosen as `latest`.
    latest: Option<Backup>,
}

type Replacement = Result<Option<String>, BackupProblem>;

/// The real file system. Each file is read only once, so that a plan is consistent for all hosts.
#[derive(Debug, Default)]
pub struct LocalFiles {
    digests: Mutex<BTreeMap<String, Result<FileDigest, String>>>,
    backups: Option<Backups>,
    saved_secrets: SecretSettings,
    latest: OnceLock<Result<Option<KnownBackup>, String>>,
    found_backups: Mutex<BTreeMap<Wanted, Result<FoundBackup, BackupProblem>>>,
    compared: OnceLock<Result<Vec<KnownBackup>, String>>,
    /// By the latest backup's path and a revision: the backup to use instead.
    by_revision: Mutex<BTreeMap<(String, i64), Replacement>>,
    obstacle: OnceLock<Option<BackupProblem>>,
    pub(crate) ca_key: Arc<OnceLock<BorrowedKey>>,
    pub(crate) expected_ca_key: OnceLock<UnreadCaKey>,
}

/// A CA's key that a plan counts on, because its run would borrow it.
#[derive(Debug)]
pub(crate) struct UnreadCaKey {
    pub key: BorrowedKey,
    /// As `HOST:/PATH`.
    pub place: String,
    /// Where the run would put the CA's certificate.
    pub ca_file: PathBuf,
}

impl LocalFiles {
    /// With the backups of the cluster that the run is about.
    pub fn with_backups(backups: Option<(Backups, BackupSettings)>) -> Self {
        Self {
            saved_secrets: backups
                .as_ref()
                .map(|(_, settings)| settings.secrets)
                .unwrap_or_default(),
            backups: backups.map(|(backups, _)| backups),
            ..Self::default()
        }
    }

    /// For a run that can do without the store.
    pub fn without_store(why: String) -> Self {
        Self { latest: Err(why).into(), ..Self::default() }
    }

    /// None once the key was read.
    pub(crate) fn unread_ca_key(&self) -> Option<&UnreadCaKey> {
        match self.ca_key.get() {
            Some(_) => None,
            None => self.expected_ca_key.get(),
        }
    }

    /// The text of a file that isn't here yet, but that the run imports before it is planned.
    fn imported(&self, path: &str) -> Option<&str> {
        let unread = self.unread_ca_key()?;
        let is_missing = unread.ca_file == Path::new(path) && !unread.ca_file.exists();
        unread.key.ca_to_import().filter(|_| is_missing)
    }

    pub(crate) const fn backups(&self) -> Option<&Backups> {
        self.backups.as_ref()
    }

    /// The keys of these backups.
    pub fn backup_keys(&self) -> BackupKeys {
        let backups = self.backups.as_ref();
        backups.map_or_else(BackupKeys::default, |backups| backups.keys().clone())
    }

    /// The store, if the run was asked to save a backup in it.
    pub fn store_of_new_backup(&self) -> Option<&Backups> {
        let known = self.found_backups.lock().unwrap_or_else(PoisonError::into_inner);
        known.get(&Wanted::New).and(self.backups.as_ref())
    }

    /// Whether the store has the run's new backup.
    pub fn has_saved_backup(&self) -> bool {
        let known = self.found_backups.lock().unwrap_or_else(PoisonError::into_inner);
        let pending = known
            .get(&Wanted::New)
            .and_then(|found| RunBackup::parse(found.as_ref().ok()?.path.as_ref()));
        pending.is_some_and(|backup| backup.find_recent(&self.backup_keys()).is_ok())
    }

    /// Backups that can't be used may still be this cluster's, so they don't count as an empty store.
    fn read_latest_backup(&self) -> Result<Option<KnownBackup>, String> {
        let listing = match self.backups.as_ref().map(Backups::list_recent) {
            None | Some(Err(BackupError::OtherCluster { .. })) => return Ok(None),
            // Before a first deployment, the store's directory needn't exist yet.
            Some(Err(BackupError::NoStore(dir))) => {
                runbook_backups::check_mounted(&dir).map_err(|error| error.to_string())?;
                return Ok(None);
            }
            Some(listing) => listing.map_err(|error| error.to_string())?,
        };
        match (listing.backups.first(), listing.unusable.first()) {
            (Some(backup), _) => Ok(Some(backup.manifest.known())),
            (None, Some(backup)) => Err(format!("`{}`: {}", backup.id, backup.why)),
            (None, None) => Ok(None),
        }
    }

    /// For the runs that can do without the store: they must not wait for a bucket that is down.
    fn known_backups(&self, choose: impl FnOnce(Listing) -> Vec<KnownBackup>) -> Vec<KnownBackup> {
        let read = || {
            let Some(backups) = &self.backups else {
                return Ok(Vec::new());
            };
            let listing = backups.promptly(Backups::list_recent);
            listing.map(choose).map_err(|error| error.to_string())
        };
        // `unread_store` reports a store that can't be read.
        self.compared.get_or_init(read).clone().unwrap_or_default()
    }

    fn required_backups(&self) -> Result<&Backups, BackupProblem> {
        self.backups.as_ref().ok_or_else(|| BackupProblem {
            why: "there is no cluster whose backups could be used".to_owned(),
            help: "choose the group of its members with --group, or name a file".to_owned(),
        })
    }

    fn check_store(&self) -> Result<(), BackupProblem> {
        let backups = self.required_backups()?;
        // A passphrase can only be asked for before the run's progress is drawn.
        backups.keys().unlock_signing_key().map_err(problem)?;
        let pending = backups.promptly(|backups| backups.new_backup("any"));
        destinations::check_creatable(&pending.map_err(problem)?.path()).map(drop)
    }

    fn find_backup(&self, wanted: &Wanted, run: &str) -> Result<FoundBackup, BackupProblem> {
        let backups = self.required_backups()?;
        if *wanted == Wanted::New {
            let path = backups.new_backup(run).map_err(problem)?.path();
            return Ok(FoundBackup {
                path: path.display().to_string(),
                skipped: Vec::new(),
                latest: None,
            });
        }
        let chosen = backups.choose(wanted, Timestamp::now()).map_err(problem)?;
        chosen.check(wanted).map_err(problem)?;
        let skipped = chosen.skipped.iter();
        let skipped = skipped.map(|b| format!("`{}`: {}", b.id, b.why));
        let of_other = chosen.newer_of_other.iter();
        let of_other = of_other.map(|m| format!("because it is {}", m.as_other_cluster()));
        Ok(FoundBackup {
            path: chosen.backup.path.display().to_string(),
            skipped: skipped.chain(of_other).collect(),
            latest: wanted.is_latest().then_some(chosen.backup),
        })
    }
}

/// The relative paths that a path ends with, the longest first. None of them leads upward.
pub fn tails(path: &Path) -> impl Iterator<Item = PathBuf> {
    let is_name = |part: &Component<'_>| matches!(part, Component::Normal(_));
    let mut names: Vec<_> = path.components().rev().take_while(is_name).collect();
    names.reverse();
    (0..names.len()).map(move |first| names[first..].iter().collect())
}

pub(super) fn problem(error: BackupError) -> BackupProblem {
    BackupProblem { why: error.to_string(), help: error.help().to_owned() }
}

fn read_digest(path: &str) -> Result<FileDigest, String> {
    let file = std::fs::File::open(path).map_err(|e| e.to_string())?;
    let meta = file.metadata().map_err(|e| e.to_string())?;
    if !meta.is_file() {
        return Err("it is not a regular file".to_owned());
    }
    let (hash, size) = runbook_snapshot::Sha256::from_reader(file).map_err(|e| e.to_string())?;
    Ok(FileDigest { size, sha256: hash.hex() })
}

impl Files for LocalFiles {
    fn digest(&self, path: &str) -> Result<FileDigest, String> {
        if let Some(text) = self.imported(path) {
            return Ok(FileDigest {
                size: text.len() as u64,
                sha256: runbook_model::facts::sha256(text.as_bytes()),
            });
        }
        let mut known = self.digests.lock().unwrap_or_else(PoisonError::into_inner);
        known.entry(path.to_owned()).or_insert_with(|| read_digest(path)).clone()
    }

    fn exists(&self, path: &str) -> bool {
        std::fs::symlink_metadata(path).is_ok() || self.imported(path).is_some()
    }

    fn borrowed_ca_key(&self) -> Option<&BorrowedKey> {
        let unread = self.unread_ca_key().map(|unread| &unread.key);
        self.ca_key.get().or(unread)
    }

    fn check_creatable(&self, path: &str) -> Result<Option<String>, BackupProblem> {
        destinations::check_creatable(Path::new(path))
    }

    fn check_room_for_snapshot(&self, path: &str, size: u64) -> Result<(), BackupProblem> {
        destinations::check_room(Path::new(path), size)
    }

    fn text(&self, path: &str) -> Option<String> {
        if let Some(text) = self.imported(path) {
            return Some(text.to_owned());
        }
        String::from_utf8(limited::read(Path::new(path), limited::SMALL_FILE).ok()?).ok()
    }

    fn is_public(&self, path: &str) -> bool {
        std::fs::metadata(path).is_ok_and(|found| found.mode() & 0o004 != 0)
    }

    fn public_text(&self, path: &str, limit: u64) -> Option<String> {
        let found = std::fs::metadata(path).ok()?;
        (found.is_file() && self.is_public(path) && found.len() <= limit)
            .then(|| self.text(path))?
    }

    fn matching(&self, pattern: &str) -> Vec<String> {
        let path = Path::new(pattern);
        let (dir, name) = match (path.parent(), path.file_name().and_then(OsStr::to_str)) {
            _ if path.is_dir() => (path, "*"),
            (Some(dir), Some(name)) if !path.exists() => (dir, name),
            _ => return vec![pattern.to_owned()],
        };
        let names = std::fs::read_dir(dir).into_iter().flatten().flatten();
        let names = names.filter_map(|entry| entry.file_name().into_string().ok());
        let mut found: Vec<_> = names
            .filter(|file| runbook_inventory::matches_glob(name, file))
            .map(|file| dir.join(file).display().to_string())
            .collect();
        found.sort();
        found
    }

    fn backup(&self, wanted: &Wanted, run: &str) -> Result<String, BackupProblem> {
        let mut known = self.found_backups.lock().unwrap_or_else(PoisonError::into_inner);
        let found = known.entry(wanted.clone()).or_insert_with(|| self.find_backup(wanted, run));
        found.clone().map(|found| found.path)
    }

    fn backup_with_revision(&self, path: &str, revision: i64) -> Replacement {
        let found = self.found_backups.lock().unwrap_or_else(PoisonError::into_inner);
        let at_path = found.values().flatten().filter(|found| found.path == path);
        let Some(latest) = at_path.filter_map(|found| found.latest.as_ref()).next() else {
            return Ok(None);
        };
        let choose = || {
            let other = self.required_backups()?.with_revision(latest, revision);
            Ok(other.map_err(problem)?.map(|other| other.path.display().to_string()))
        };
        let mut known = self.by_revision.lock().unwrap_or_else(PoisonError::into_inner);
        known.entry((path.to_owned(), revision)).or_insert_with(choose).clone()
    }

    fn held_backup(&self, run: &str) -> Result<String, BackupProblem> {
        let pending =
            RunBackup { store: self.required_backups()?.store().clone(), run: run.to_owned() };
        Ok(pending.path().display().to_string())
    }

    fn obstacle_to_storing(&self) -> Option<BackupProblem> {
        self.obstacle.get_or_init(|| self.check_store().err()).clone()
    }

    fn unread_store(&self) -> Option<String> {
        self.compared.get()?.as_ref().err().cloned()
    }

    fn backups_to_compare(&self) -> Vec<KnownBackup> {
        self.known_backups(|listing| listing.into_compared(&self.backup_keys(), |_| true))
    }

    fn backups_to_name(&self) -> Vec<KnownBackup> {
        self.known_backups(|listing| listing.into_named(&self.backup_keys()))
    }

    fn latest_backup(&self) -> Result<Option<KnownBackup>, String> {
        self.latest.get_or_init(|| self.read_latest_backup()).clone()
    }

    fn mounted_secrets(&self) -> Option<HostSecrets> {
        Some(self.backup_keys().node_job?.file.secrets.clone())
    }

    fn saved_secrets(&self) -> SecretSettings {
        self.saved_secrets
    }

    fn check_new_backup_is_readable(&self) -> Result<(), BackupProblem> {
        let keys = self.backup_keys();
        match keys.identity {
            _ if keys.recipients.is_empty() => Ok(()),
            Some(_) => keys.unlock_identity().map_err(problem),
            None => Err(BackupProblem {
                why: "has no key for it".to_owned(),
                help: "set it in the inventory to the file with a recipient's private key"
                    .to_owned(),
            }),
        }
    }

    fn skipped_backups(&self) -> Vec<String> {
        let known = self.found_backups.lock().unwrap_or_else(PoisonError::into_inner);
        let found = known.values().flatten();
        found.flat_map(|found| found.skipped.clone()).collect()
    }

    fn is_chosen_backup(&self, path: &str) -> bool {
        let known = self.found_backups.lock().unwrap_or_else(PoisonError::into_inner);
        let by_revision = self.by_revision.lock().unwrap_or_else(PoisonError::into_inner);
        known.values().flatten().any(|found| found.path == path)
            || by_revision.values().flatten().flatten().any(|other| other == path)
    }

    fn absolute(&self, path: &str) -> String {
        if is_url(Path::new(path)) {
            return path.to_owned();
        }
        let Ok(absolute) = std::path::absolute(path) else {
            return path.to_owned();
        };
        // The last component isn't resolved: it may be a link, or not exist yet.
        let resolved = match (absolute.parent(), absolute.file_name()) {
            (Some(dir), Some(name)) => dir.canonicalize().map(|dir| dir.join(name)),
            _ => absolute.canonicalize(),
        };
        resolved.unwrap_or(absolute).display().to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn makes_paths_absolute() {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().canonicalize().unwrap();
        std::fs::create_dir(root.join("inventories")).unwrap();
        let path = root.join("inventories/../backup.db");
        assert_eq!(
            LocalFiles::default().absolute(path.to_str().unwrap()),
            root.join("backup.db").display().to_string()
        );
        let missing = root.join("no/such/dir/x.db").display().to_string();
        assert_eq!(LocalFiles::default().absolute(&missing), missing);
        assert!(LocalFiles::default().absolute("x.db").starts_with('/'));
        let url = "s3://bucket/x.db";
        assert_eq!(LocalFiles::default().absolute(url), url);
    }

    #[test]
    fn digests_only_regular_files() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("abc");
        std::fs::write(&file, "abc").unwrap();
        let found = LocalFiles::default().digest(file.to_str().unwrap()).unwrap();
        assert_eq!(found.size, 3);
        assert!(found.sha256.starts_with("ba7816bf"));
        assert!(LocalFiles::default().digest(dir.path().to_str().unwrap()).is_err());
    }
}
