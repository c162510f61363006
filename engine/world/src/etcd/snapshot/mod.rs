//! Saves one member's snapshot on the control host: streams it, verifies it, and writes a manifest
//! next to it. A backup store gets it compressed. On a slow link, `file_copy` replaces the stream.

mod batch_writer;
mod error;
mod file_copy;
mod part_file;
mod proof;
mod remote_span;
mod source;
mod store;
mod stream;
mod watch;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use runbook_backups::{BackupKeys, Backups, HeldBackup, Manifest, PlainSnapshot, SealedSecrets};
use runbook_model::action::BackupPurpose;
use runbook_model::cluster::HashKv;
use runbook_model::facts::DataDirOrigin;
use runbook_model::host::MemberSpec;
use runbook_model::key_coverage::KeyCoverage;
use runbook_model::snapshot::SecretKinds;
use runbook_snapshot::{VerifiedSnapshot, Wal};

use super::credentials::Credentials;
use super::route::{Forward, Routes, Sharing};
pub use error::SaveError;
pub use file_copy::DatabaseFile;
use part_file::PartFile;
use proof::{Arrived, prove};
pub(super) use source::temporary_snapshot;
use source::{Contact, Received, Source};
use store::{Place, reuse_existing, store};

/// Time for connecting, and for each call except the stream and HashKV.
const CALL_LIMIT: Duration = Duration::from_secs(10);

/// What a [`Manifest`] says about the cluster, other than what the member reports.
#[derive(Clone, Debug, Default)]
pub struct SourceCluster {
    /// Its name in backups; none: the member's name for it.
    pub name: Option<String>,
    /// Addresses of its hosts.
    pub hosts: Vec<String>,
    pub inventory: Option<String>,
    pub machines: Vec<String>,
    pub has_v2_keys: bool,
    /// See [`runbook_backups::BackupNotes`].
    pub compaction: Option<BTreeMap<String, String>>,
    pub cas: Vec<String>,
    pub secrets: Option<SealedSecrets>,
    /// None if nothing is known about the cluster's keys.
    pub keys: Option<CollectedKeys>,
    /// The receipts that restores have left on its hosts.
    pub receipts: Vec<DataDirOrigin>,
    /// Each member's name, and when its process started, in seconds since the epoch by this machine's clock.
    pub starts: Vec<(String, i64)>,
    pub purpose: BackupPurpose,
}

/// What is known about a backup's keys before its snapshot has arrived.
#[derive(Clone, Debug, Default)]
pub struct CollectedKeys {
    pub kinds: SecretKinds,
    pub coverage: KeyCoverage,
    pub has_external_etcd: bool,
}

impl SourceCluster {
    fn name_of(&self, spec: &MemberSpec) -> String {
        self.name.as_ref().unwrap_or(&spec.cluster).clone()
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Destination<'a> {
    /// The file on the control host, or a [`RunBackup`]. It's called `FILE.part` until it is
    /// complete.
    pub path: &'a Path,
    pub source: &'a SourceCluster,
    /// The run that saves the snapshot. A resumed run recognizes its own file by this.
    pub run: &'a str,
    /// For a [`RunBackup`].
    pub keys: &'a BackupKeys,
    /// Whether an existing file may be replaced.
    pub replace: bool,
    /// How long the stream may stall.
    pub idle: Duration,
    /// Set if a [`RunBackup`] is to wait there, and not go to its store yet.
    pub held: Option<&'a HeldBackup>,
}

/// A database from a member's disk, with the hash that makes it a snapshot.
#[derive(Clone, Debug)]
pub struct DiskSnapshot {
    pub plain: PlainSnapshot,
    pub verified: VerifiedSnapshot,
}

/// What may spare the member or the link some work.
#[derive(Clone, Debug, Default)]
pub struct Shortcuts {
    /// The database that this command has fetched. Replaces the stream while the member has no leader.
    pub on_disk: Option<DiskSnapshot>,
    /// The member's last answer.
    pub hash: Option<HashKv>,
    /// Replaces the stream on a slow link.
    pub file: Option<Arc<dyn DatabaseFile>>,
    /// The quota that the member was started with. Before etcd 3.6, only its host knows that.
    pub quota: Option<u64>,
}

/// Called with the bytes received and the total, after each chunk.
pub type TransferProgress<'a> = &'a mut (dyn FnMut(u64, u64) + Send);

/// A snapshot that was saved and verified.
#[derive(Clone, Debug)]
pub struct SavedSnapshot {
    /// The manifest next to it.
    pub manifest: Manifest,
    /// The file as verification saw it.
    pub snapshot: VerifiedSnapshot,
    /// False if this run had already saved it.
    pub changed: bool,
    /// The plain file of a backup that is held, or was made from a disk. A recovery goes on to
    /// restore it.
    pub copy: Option<PlainSnapshot>,
    /// Why a backup that was to be held went to its store instead.
    pub not_held: Option<String>,
    /// The store, if the backup was added to it just now.
    pub added_to: Option<Box<Backups>>,
}

/// Streams a member's snapshot to a file, and gives the file its final name only after verifying
/// it. Works without quorum, with a NOSPACE alarm, and on a learner.
pub async fn save_snapshot<F: Forward>(
    routes: &Routes<F>,
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
    destination: Destination<'_>,
    shortcuts: Shortcuts,
    progress: TransferProgress<'_>,
) -> Result<SavedSnapshot, SaveError> {
    let place = Place::open(spec, destination).await?;
    if let Some(saved) = reuse_existing(destination).await? {
        return Ok(saved);
    }
    let source = Source {
        routes,
        spec,
        credentials,
        // Another connection through the same kubectl could break the stream.
        sharing: if spec.platform().uses_kubernetes_api() {
            Sharing::Alone
        } else {
            Sharing::Shared
        },
        idle: destination.idle,
        streams: Arc::default(),
    };
    let mut contact = source.contact().await?;
    let taking = take(&source, &mut contact, destination, shortcuts, progress);
    let Taken { part, snapshot, proven, taken_at } = Box::pin(taking).await?;

    let expected = contact.revision();
    let status = contact.status;
    if revision_of(&snapshot) < expected {
        return Err(SaveError::Stale {
            member: spec.name.clone(),
            found: snapshot.database().current_revision(),
            expected,
        });
    }
    let manifest = Manifest {
        cluster_id: format!("{:x}", status.header().map_or(0, |h| h.cluster_id())),
        member_id: format!("{:x}", status.header().map_or(0, |h| h.member_id())),
        version: status.version().to_owned(),
        taken_at,
        proven_by_member: proven,
        ..Manifest::default()
    };
    store(place, part, snapshot, spec, destination, manifest).await
}

/// A verified snapshot that has no manifest yet.
struct Taken {
    part: PartFile,
    snapshot: VerifiedSnapshot,
    /// See [`Manifest::proven_by_member`].
    proven: Option<bool>,
    taken_at: String,
}

async fn take<F: Forward>(
    source: &Source<'_, F>,
    contact: &mut Contact,
    destination: Destination<'_>,
    mut shortcuts: Shortcuts,
    progress: TransferProgress<'_>,
) -> Result<Taken, SaveError> {
    let on_disk = shortcuts.on_disk.take().filter(|disk| {
        contact.status.leader() == 0 && revision_of(&disk.verified) == contact.revision()
    });
    let keep_if_held = |part: PartFile, digest| match destination.held {
        Some(_) => part.into_complete(digest),
        None => part,
    };
    let (part, arrived) = if let Some(disk) = on_disk {
        (
            PartFile::from_fetched(destination.path, disk.plain).await?,
            Arrived::Verified(Box::new(disk.verified)),
        )
    } else {
        let create = || PartFile::create(destination.path);
        let (part, received) = source.receive(contact, &shortcuts, create, progress).await?;
        match received {
            Received::Stream(digest) => {
                (keep_if_held(part, digest.clone()), Arrived::Hashed(digest))
            }
            Received::Copy(copy) => {
                return Ok(Taken {
                    part: keep_if_held(part.filled_with(copy.file).await?, copy.digest),
                    snapshot: copy.snapshot,
                    proven: Some(true),
                    taken_at: now(),
                });
            }
        }
    };

    let taken_at = now();
    let path = part.path();
    let proving = prove(&contact.connection, source.spec, &path, arrived, shortcuts.hash);
    let (snapshot, proven) = proving.await?;
    Ok(Taken { part, snapshot, proven, taken_at })
}

/// A database that was never written to is at revision 1, but contains no record of it.
fn revision_of(snapshot: &VerifiedSnapshot) -> i64 {
    snapshot.database().current_revision().max(1)
}

/// Saves a database from a member's disk as a snapshot like any other. `salvage` gets it, with the
/// member's log.
pub async fn save_from_disk(
    spec: &MemberSpec,
    destination: Destination<'_>,
    salvage: impl Future<Output = Result<(DiskSnapshot, Arc<Wal>), String>>,
) -> Result<SavedSnapshot, SaveError> {
    let place = Place::open(spec, destination).await?;
    if let Some(saved) = reuse_existing(destination).await? {
        return Ok(saved);
    }
    let (disk, wal) =
        salvage.await.map_err(|why| SaveError::Disk { member: spec.name.clone(), why })?;
    let part = PartFile::from_fetched(destination.path, disk.plain).await?;
    let snapshot = disk.verified;
    let manifest = Manifest {
        cluster_id: format!("{:x}", wal.cluster_id),
        member_id: format!("{:x}", wal.member_id),
        version: snapshot.database().cluster_version.clone().unwrap_or_default(),
        taken_at: now(),
        ..Manifest::default()
    };
    store(place, part, snapshot, spec, destination, manifest).await
}

fn now() -> String {
    let now = jiff::Timestamp::now();
    now.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Runs work on a file outside the async threads.
async fn run_blocking<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, SaveError> {
    tokio::task::spawn_blocking(work).await.map_err(|e| SaveError::File {
        doing: "read",
        path: path.to_owned(),
        source: std::io::Error::other(e),
    })
}
