//! Reads snapshot files on the control host.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use jiff::Timestamp;
use runbook_backups::{
    BackupError, BackupKeys, HeldBackup, Manifest, PlainSnapshot, RunBackup, TemporaryFile,
    describe_member,
};
use runbook_model::cluster::Alarm;
use runbook_model::host::MemberSpec;
use runbook_model::snapshot::{CheckedLogin, SnapshotFacts, SnapshotSource, SnapshotUsers};
use runbook_model::snapshot_name::{Location, SnapshotName};
use runbook_snapshot::{Auth, Database, SnapshotReport, defragmented_from, parse_sha256};
use secrecy::ExposeSecret as _;

use super::cut_snapshots::CutSnapshots;
use super::sent_snapshots::SentSnapshots;
use super::verified_files::VerifiedFiles;
use crate::etcd::{EtcdUser, SaveError, SavedSnapshot, Shortcuts};
use crate::real::apply::control_host::SNAPSHOT_IDLE_LIMIT;
use crate::real::world::RealWorld;
use crate::settings::WorldSettings;

impl RealWorld {
    /// Reads a snapshot or a backup as etcd would get it. None if it can't be unpacked.
    pub(crate) async fn with_snapshot<T: Send + 'static>(
        &self,
        path: &str,
        read: impl FnOnce(&Path) -> Option<T> + Send + 'static,
    ) -> Option<T> {
        let state = Arc::clone(&self.state);
        let path = SnapshotName::from(path);
        let open = move || {
            let unpacked = &state.snapshots;
            let keys = &state.settings.backup_keys.without_asking();
            match path.earlier() {
                Some(earlier) => read(&unpacked.cut(earlier, keys).ok()?.file.path()),
                None => read(unpacked.open(path.as_ref(), keys).ok()?.path()),
            }
        };
        tokio::task::spawn_blocking(open).await.ok()?
    }

    /// A new snapshot of a member, in a file without a name. It may not be verified.
    pub async fn temporary_snapshot(&self, spec: &MemberSpec) -> Result<TemporaryFile, SaveError> {
        let shortcuts = Shortcuts {
            file: self.member_file(spec),
            quota: self.state.seen_members.quota(&spec.host),
            ..Shortcuts::default()
        };
        let mut report = self.stream_meter(&spec.host);
        self.members.temporary_snapshot(spec, SNAPSHOT_IDLE_LIMIT, shortcuts, &mut report).await
    }
}

/// Copies of compressed snapshots. No one else can change them, so each is unpacked and verified
/// only once, however often it's checked and sent.
#[derive(Default)]
pub(crate) struct UnpackedSnapshots {
    copies: Mutex<BTreeMap<PathBuf, Arc<PlainSnapshot>>>,
    /// Of the copies that are valid.
    facts: Mutex<BTreeMap<PathBuf, SnapshotFacts>>,
    pub(crate) cuts: CutSnapshots,
    pub(crate) sent: SentSnapshots,
    pub(crate) verified: VerifiedFiles,
    /// The backups that this process has verified and stored, but not read back yet.
    saved: Mutex<BTreeMap<PathBuf, SavedSnapshot>>,
    /// Defragmented uploads that were fetched from hosts, with the SHA-256 of their originals.
    fetched: Mutex<BTreeMap<PathBuf, String>>,
}

impl UnpackedSnapshots {
    pub(crate) fn note_saved(&self, path: &Path, snapshot: &SavedSnapshot) {
        if RunBackup::parse(path).is_some() {
            let mut saved = self.saved.lock().unwrap_or_else(PoisonError::into_inner);
            saved.insert(path.to_owned(), snapshot.clone());
        }
    }

    /// Lets the run read a new backup from the file that was verified.
    pub(crate) fn note_copy(&self, path: &Path, saved: &SavedSnapshot) {
        if let Some(copy) = &saved.copy {
            self.verified.note(copy, &saved.snapshot);
            let mut copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
            copies.insert(path.to_owned(), Arc::new(copy.clone()));
        }
    }

    /// Reads a new backup from its store. If it unpacks to the bytes that were verified, it needs
    /// no copy, and is neither hashed nor walked again.
    fn read_back(
        &self,
        path: &Path,
        sha256: Option<&str>,
        keys: &BackupKeys,
    ) -> Option<SnapshotReport> {
        let saved = self.saved.lock().unwrap_or_else(PoisonError::into_inner).remove(path)?;
        let snapshot = &saved.snapshot;
        let backup = RunBackup::parse(path)?.find_readable(keys).ok()?;
        if backup.manifest.stored != saved.manifest.stored
            || sha256.is_some_and(|expected| expected != snapshot.sha256())
            || !backup.unpacks_to(snapshot.checksum()?, keys).ok()?
        {
            return None;
        }
        self.note_copy(path, &saved);
        Some(snapshot.report().clone())
    }

    /// Lets a run's own upload take the place of the snapshot that it was made from.
    pub(crate) fn note_fetched(&self, path: &Path) {
        let mut fetched = self.fetched.lock().unwrap_or_else(PoisonError::into_inner);
        fetched.extend(defragmented_from(path).map(|original| (path.to_owned(), original)));
    }

    pub(crate) fn stands_for(&self, path: &Path) -> Option<String> {
        let fetched = self.fetched.lock().unwrap_or_else(PoisonError::into_inner);
        fetched.get(path).cloned()
    }

    pub(crate) fn open(
        &self,
        path: &Path,
        keys: &BackupKeys,
    ) -> Result<Arc<PlainSnapshot>, BackupError> {
        // Others that need the same file wait for it.
        let mut copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(copy) = copies.get(path) {
            return Ok(Arc::clone(copy));
        }
        let snapshot = Arc::new(PlainSnapshot::open(path, keys)?);
        if snapshot.is_copy() {
            copies.insert(path.to_owned(), Arc::clone(&snapshot));
        }
        Ok(snapshot)
    }

    /// The file to send. Snapshots are planned and sent as etcd reads them, other files as they
    /// are: then the planned size is that of the file.
    pub(crate) fn path_to_send(
        &self,
        name: &SnapshotName,
        size: Option<u64>,
        keys: &BackupKeys,
    ) -> Result<PathBuf, String> {
        let path = Path::new(name.as_str());
        if let Some(earlier) = name.earlier() {
            return Ok(self.cut(earlier, keys)?.file.path());
        }
        let is_planned =
            |size| path.metadata().is_ok_and(|found| found.is_file() && found.len() == size);
        if let Some(Ok(found)) = keys.memory.searched(path) {
            return Ok(found.path().to_owned());
        }
        if *name.location() != Location::Pending && size.is_none_or(is_planned) {
            return Ok(path.to_owned());
        }
        Ok(self.open(path, keys).map_err(|error| with_help(&error))?.path().to_owned())
    }
}

/// Verifies a snapshot file, and compares its users with `user`. Blocks while it hashes the file.
pub(crate) fn snapshot_facts(
    name: &SnapshotName,
    sha256: Option<&str>,
    unpacked: &UnpackedSnapshots,
    settings: &WorldSettings,
    user: Option<&EtcdUser>,
) -> SnapshotFacts {
    let path = Path::new(name.as_str());
    if let Some(earlier) = name.earlier() {
        return unpacked.facts_of_cut(earlier, sha256, settings, user);
    }
    let keys = &settings.backup_keys;
    let with_manifest = |mut facts: SnapshotFacts| {
        let manifest = Manifest::of(path, keys).filter(|m| m.sha256 == facts.sha256);
        facts.has_unusable_manifest = manifest.is_none() && Manifest::path(path).exists();
        if let Some(manifest) = manifest {
            facts.taken_s = manifest.taken_at().map(Timestamp::as_second);
            // A recovery brings back no secrets, so it mustn't ask for the key that opens them.
            let is_held = HeldBackup::find(path, keys).is_some();
            let secrets = if is_held { None } else { manifest.secrets };
            facts.source = Some(source(Manifest { secrets, ..manifest }, settings));
        }
        facts
    };
    if let Some(report) = unpacked.read_back(path, sha256, keys) {
        return with_manifest(facts(&report, Vec::new(), user));
    }
    let plain = match (unpacked.open(path, keys), RunBackup::parse(path)) {
        (Ok(plain), _) => plain,
        (Err(BackupError::Encrypted(_)), Some(of_run)) => {
            return saved_facts(&of_run, sha256, keys).unwrap_or_else(|error| unreadable(&error));
        }
        (Err(error), _) => return unreadable(&error),
    };
    if let Some(original) = unpacked.stands_for(path)
        && sha256.is_none_or(|expected| expected == original)
        && let facts = verified_facts(unpacked, &plain, None, user)
        && facts.has_hash
    {
        return SnapshotFacts { sha256: original, ..facts };
    }
    let verify = || with_manifest(verified_facts(unpacked, &plain, sha256, user));
    if !plain.is_copy() {
        return verify();
    }
    let mut known = unpacked.facts.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(facts) = known.get(path)
        && sha256.is_none_or(|expected| expected == facts.sha256)
    {
        return facts.clone();
    }
    let facts = verify();
    if facts.refused.is_empty() {
        known.insert(path.to_owned(), facts.clone());
    }
    facts
}

pub(crate) fn source(manifest: Manifest, settings: &WorldSettings) -> SnapshotSource {
    SnapshotSource {
        is_this_inventory: manifest.is_of_inventory(settings.inventory.as_deref()),
        secrets: super::secrets::describe(&manifest, &settings.backup_keys),
        coverage: manifest.key_coverage(&settings.backup_keys),
        has_node_keys: manifest.has_node_keys(),
        compaction: manifest.notes.and_then(|notes| notes.compaction),
        cas: manifest.cas,
        cluster: manifest.cluster,
        cluster_id: manifest.cluster_id,
        machines: manifest.machines,
        inventory: manifest.inventory,
        had_v2_keys: manifest.had_v2_keys,
    }
}

pub(crate) fn with_help(error: &BackupError) -> String {
    format!("{error}: {}", error.help())
}

fn unreadable(error: &BackupError) -> SnapshotFacts {
    SnapshotFacts { refused: vec![with_help(error)], ..SnapshotFacts::default() }
}

/// The run verified the snapshot before it was encrypted. If no one here can decrypt it, only the
/// stored file is compared with what was written.
fn saved_facts(
    of_run: &RunBackup,
    sha256: Option<&str>,
    keys: &BackupKeys,
) -> Result<SnapshotFacts, BackupError> {
    let backup = of_run.find(keys)?;
    backup.verify(keys)?;
    let manifest = backup.manifest;
    let is_expected = sha256.is_none_or(|expected| expected == manifest.sha256);
    let refused = (!is_expected).then(|| "its SHA-256 isn't the expected one".to_owned());
    Ok(SnapshotFacts {
        refused: refused.into_iter().collect(),
        taken_s: manifest.taken_at().map(Timestamp::as_second),
        size: manifest.size,
        sha256: manifest.sha256,
        has_hash: true,
        hash: u32::from_str_radix(&manifest.hash, 16).unwrap_or_default(),
        revision: manifest.revision,
        total_keys: manifest.total_keys,
        is_uncounted: true,
        auth_enabled: manifest.auth_enabled,
        ..SnapshotFacts::default()
    })
}

fn verified_facts(
    unpacked: &UnpackedSnapshots,
    plain: &PlainSnapshot,
    sha256: Option<&str>,
    user: Option<&EtcdUser>,
) -> SnapshotFacts {
    let expected = match sha256.map(parse_sha256).transpose() {
        Ok(expected) => expected,
        Err(error) => {
            return SnapshotFacts { refused: vec![error.to_string()], ..SnapshotFacts::default() };
        }
    };
    match unpacked.verified.verify(plain, expected.as_ref()) {
        Ok(verified) => facts(verified.report(), Vec::new(), user),
        Err(refused) => {
            let mut why: Vec<String> = refused.reasons().iter().map(ToString::to_string).collect();
            if let Some(what) = plain.other_format() {
                why = vec![format!("it is {what}")];
            } else if why.is_empty() {
                why.push(refused.to_string());
            }
            match refused.report() {
                Some(report) => facts(report, why, None),
                None => SnapshotFacts { refused: why, ..SnapshotFacts::default() },
            }
        }
    }
}

pub(crate) fn facts(
    report: &SnapshotReport,
    refused: Vec<String>,
    user: Option<&EtcdUser>,
) -> SnapshotFacts {
    let mut facts = SnapshotFacts {
        refused,
        size: report.size,
        sha256: report.sha256.clone(),
        has_hash: !matches!(
            report.verdict,
            runbook_snapshot::SnapshotVerdict::NoTrailingHash { .. }
        ),
        ..SnapshotFacts::default()
    };
    if let Some(database) = &report.database {
        facts.hash = database.hash;
        facts.revision = database.revision;
        facts.slack = report.size.saturating_sub(database.total_size);
        facts.key_places = runbook_backups::key_places(database);
        facts.secrets_keys.clone_from(&database.encrypted_values.file_keys);
        facts.has_leases = database.leases > 0;
        facts.total_keys = database.total_key;
        facts.live_keys = database.readable_keys();
        facts.needs_version = database.server_fit.least.map(|minor| minor.to_string());
        facts.auth_enabled = database.auth.enabled;
        facts.users = database.auth.enabled.then(|| users(&database.auth, user));
        facts.compacted_end =
            Some(database.compact_revision).filter(|end| *end > database.revision);
        facts.member_ids = database.members.iter().map(|member| member.id).collect();
        let members = database.members.iter().cloned();
        facts.members = members.map(describe_member).collect();
        facts.alarms = alarms(database);
        let removed = &database.members_removed;
        let members = database.members.iter();
        facts.removed_members = members
            .filter(|member| removed.contains(&member.id))
            .map(|member| member.name.clone())
            .collect();
    }
    facts
}

pub(crate) fn alarms(database: &Database) -> Vec<Alarm> {
    let alarms = database
        .alarms
        .iter()
        .map(|alarm| Alarm { member_id: alarm.member_id, kind: alarm.kind.to_owned() });
    alarms.collect()
}

fn users(auth: &Auth, own: Option<&EtcdUser>) -> SnapshotUsers {
    let login = own.map(|own| {
        let mut same_name = auth.users.iter().filter(|user| user.name == own.name);
        CheckedLogin {
            user: own.name.clone(),
            password_fits: same_name.any(|user| user.has_password(own.password.expose_secret())),
        }
    });
    let is_root = auth.users.iter().map(|user| {
        let is_root = user.roles.iter().any(|role| role == "root");
        (user.name.clone(), is_root)
    });
    SnapshotUsers {
        is_root: is_root.collect(),
        is_partial: auth.user_count > auth.users.len() as u64,
        login,
    }
}
