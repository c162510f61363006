//! Saves one member's snapshot on the control host: streams it, verifies it, and writes a manifest
//! next to it. A backup store gets it compressed.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{Client, HashKvResponse, SnapshotStreaming};
use runbook_backups::{
    Backup, BackupError, BackupKeys, Backups, Cluster, Manifest, PlainSnapshot, RunBackup,
    SealedSecrets, TemporaryFile, TimelineRecord, copy_hashed,
};
use runbook_model::facts::DataDirOrigin;
use runbook_model::host::MemberSpec;
use runbook_snapshot::{
    Allow, Database, KeyHistory, StreamDigest, VerifiedSnapshot, VerifyError, Wal,
};
use runbook_text::activity::Activity;
use tokio::io::{AsyncWriteExt, BufWriter};

use super::connection::MemberConnection;
use super::credentials::{Credentials, CredentialsError};
use super::error::{CallError, ShortDuration};
use super::part_file::PartFile;
use super::route::{Forward, Routes, Sharing};

/// Time for connecting, and for each call except the stream and HashKV.
const CALL_LIMIT: Duration = Duration::from_secs(10);
/// HashKV reads the whole database.
const HASH_LIMIT: Duration = Duration::from_secs(60);
const BUFFER_SIZE: usize = 1 << 20;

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
    pub cas: Vec<String>,
    pub secrets: Option<SealedSecrets>,
    /// The receipts that restores have left on its hosts.
    pub receipts: Vec<DataDirOrigin>,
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
    /// The plain file of a backup that was made from a disk. A recovery goes on to restore it.
    pub copy: Option<PlainSnapshot>,
}

/// Why no snapshot was saved. No partial file is left behind.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// Credentials for the member are missing.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error("`{}` already exists", path.display())]
    Exists { path: PathBuf },
    #[error(transparent)]
    Store(#[from] BackupError),
    #[error("`{member}` sent no snapshot: {source}")]
    Call { member: String, source: CallError },
    #[error("the data of `{member}` can't be taken from its disk: {why}")]
    Disk { member: String, why: String },
    #[error("the snapshot from `{member}` stalled for {} after {done} of {total} bytes", ShortDuration(*idle))]
    Stalled {
        member: String,
        idle: Duration,
        /// Bytes received.
        done: u64,
        /// The announced size; zero if nothing was received.
        total: u64,
    },
    #[error("cannot {doing} `{}`: {source}", path.display())]
    File {
        doing: &'static str,
        path: PathBuf,
        source: std::io::Error,
    },
    /// The received file isn't a valid snapshot.
    #[error("`{member}` sent an invalid snapshot: {source}")]
    Invalid {
        member: String,
        source: Box<VerifyError>,
    },
    /// The snapshot is older than the member was when asked.
    #[error(
        "the snapshot from `{member}` ends at revision {found}, but the member was at {expected}"
    )]
    Stale {
        member: String,
        found: i64,
        expected: i64,
    },
    #[error(
        "the snapshot from `{member}` differs from the member's data: HashKV {found:08x} and {expected:08x} at revision {revision}"
    )]
    HashDiffers {
        member: String,
        found: u32,
        expected: u32,
        revision: i64,
    },
}

impl SaveError {
    /// How to fix it.
    pub fn help(&self) -> &'static str {
        match self {
            SaveError::Credentials(error) => error.help(),
            SaveError::Exists { .. } => "choose another file name, or move the existing file first",
            SaveError::Store(error) => error.help(),
            SaveError::Call { .. } => {
                "run the command again, or try another member: any that answers will do, even a learner"
            }
            SaveError::Disk { .. } => {
                "its own files are unchanged; choose another member, or restore a backup"
            }
            SaveError::Stalled { .. } => {
                "try another member, or find out why this one or the network is so slow"
            }
            SaveError::File { .. } => {
                "check that the directory exists, is writable and has enough free space"
            }
            SaveError::Invalid { source, .. } => source.help(),
            SaveError::Stale { .. } | SaveError::HashDiffers { .. } => {
                "try another member, and check this one's disk and log"
            }
        }
    }
}

/// Streams a member's snapshot to a file, and gives the file its final name only after verifying
/// it. Works without quorum, with a NOSPACE alarm, and on a learner. `on_disk` is a copy of its database
/// with its revision, which replaces the stream while the member has no leader.
pub async fn save_snapshot<F: Forward>(
    routes: &Routes<F>,
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
    destination: Destination<'_>,
    on_disk: Option<(Arc<TemporaryFile>, i64)>,
    progress: TransferProgress<'_>,
) -> Result<SavedSnapshot, SaveError> {
    let backups = open_store(spec, destination).await?;
    if let Some(saved) = reuse_existing(destination).await? {
        return Ok(saved);
    }
    let call_error = |source: CallError| SaveError::Call {
        member: spec.name.clone(),
        source,
    };
    let ask_status = |connection: MemberConnection| async move {
        let status = |mut client: Client| async move { client.status().await };
        let status = connection.call("status", CALL_LIMIT, status).await?;
        Ok((connection, status))
    };
    let asked = routes.reusing(spec, credentials, CALL_LIMIT, ask_status);
    let (mut connection, status) = asked.await.map_err(call_error)?;
    if spec.is_pod {
        connection = connect_alone(routes, spec, credentials).await?;
    }
    let part = PartFile::create(destination.path)?;
    part.check_room(u64::try_from(status.db_size()).unwrap_or(0))?;
    let expected = status.header().map_or(0, |h| h.revision());
    let on_disk = on_disk.filter(|(_, revision)| status.leader() == 0 && *revision == expected);
    let is_from_disk = on_disk.is_some();
    let digest = match on_disk {
        Some((database, _)) => copy_from_disk(database, &part).await?,
        None => receive(&connection, spec, &part, destination.idle, progress).await?,
    };
    let taken_at = now();
    let kept = is_from_disk.then(|| digest.clone());
    let path = part.path();
    let (snapshot, hash) = tokio::try_join!(
        verify(spec, &path, digest),
        ask_for_hash(&connection, &path)
    )?;
    let database = snapshot.database();
    // A database that was never written to is at revision 1, but contains no record of it.
    if database.current_revision().max(1) < expected {
        return Err(SaveError::Stale {
            member: spec.name.clone(),
            found: database.current_revision(),
            expected,
        });
    }
    let proven = compare_with_member(hash, spec, &path, database).await?;
    let manifest = Manifest {
        cluster_id: format!("{:x}", status.header().map_or(0, |h| h.cluster_id())),
        member_id: format!("{:x}", status.header().map_or(0, |h| h.member_id())),
        version: status.version().to_owned(),
        taken_at,
        proven_by_member: proven,
        ..Manifest::default()
    };
    let saved = store(backups, part, snapshot, spec, destination, manifest).await?;
    Ok(with_copy(saved, kept))
}

/// A connection that no other one can break.
async fn connect_alone<F: Forward>(
    routes: &Routes<F>,
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
) -> Result<MemberConnection, SaveError> {
    let connecting = routes.connect_as(Sharing::Alone, spec, credentials, CALL_LIMIT);
    Box::pin(connecting).await.map_err(|error| SaveError::Call {
        member: spec.name.clone(),
        source: error.into(),
    })
}

/// Streams a member's snapshot to a file without a name, and doesn't verify it: for reading its keys.
pub(super) async fn temporary_snapshot<F: Forward>(
    routes: &Routes<F>,
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
    idle: Duration,
) -> Result<TemporaryFile, SaveError> {
    let connection = connect_alone(routes, spec, credentials).await?;
    let part = PartFile::Temporary(TemporaryFile::create()?);
    let (mut activity, mut reported) = (None, 0);
    let mut progress = |done, total| {
        let start = || Activity::start("taking a snapshot", total);
        activity.get_or_insert_with(start).advance(done - reported);
        reported = done;
    };
    receive(&connection, spec, &part, idle, &mut progress).await?;
    match part {
        PartFile::Temporary(file) => Ok(file),
        PartFile::Named(_) => unreachable!("it was created as a temporary file"),
    }
}

/// Saves a database from a member's disk as a snapshot like any other. `salvage` gets it, with the
/// member's log.
pub async fn save_from_disk(
    spec: &MemberSpec,
    destination: Destination<'_>,
    salvage: impl Future<Output = Result<(Arc<TemporaryFile>, Arc<Wal>), String>>,
) -> Result<SavedSnapshot, SaveError> {
    let backups = open_store(spec, destination).await?;
    if let Some(saved) = reuse_existing(destination).await? {
        return Ok(saved);
    }
    let (database, wal) = salvage.await.map_err(|why| SaveError::Disk {
        member: spec.name.clone(),
        why,
    })?;
    let part = PartFile::create(destination.path)?;
    let digest = copy_from_disk(database, &part).await?;
    let snapshot = verify(spec, &part.path(), digest.clone()).await?;
    let manifest = Manifest {
        cluster_id: format!("{:x}", wal.cluster_id),
        member_id: format!("{:x}", wal.member_id),
        version: snapshot
            .database()
            .cluster_version
            .clone()
            .unwrap_or_default(),
        taken_at: now(),
        ..Manifest::default()
    };
    let saved = store(backups, part, snapshot, spec, destination, manifest).await?;
    Ok(with_copy(saved, Some(digest)))
}

fn with_copy(
    (saved, file): (SavedSnapshot, Option<TemporaryFile>),
    digest: Option<StreamDigest>,
) -> SavedSnapshot {
    let copy = file.zip(digest);
    SavedSnapshot {
        copy: copy.map(|(file, digest)| PlainSnapshot::from_temporary(file, digest)),
        ..saved
    }
}

async fn copy_from_disk(
    database: Arc<TemporaryFile>,
    part: &PartFile,
) -> Result<StreamDigest, SaveError> {
    let failed = |source| part.error("write", source);
    let (file, is_kept) = (
        part.file().map_err(failed)?,
        matches!(part, PartFile::Named(_)),
    );
    let copy = move || {
        let digest = copy_with_hash(&database, &file)?;
        is_kept.then(|| file.sync_all()).transpose()?;
        Ok(digest)
    };
    run_blocking(&part.path(), copy).await?.map_err(failed)
}

/// A snapshot is a database followed by its SHA-256. Returns the SHA-256 of both.
fn copy_with_hash(
    database: &TemporaryFile,
    mut to: &std::fs::File,
) -> std::io::Result<StreamDigest> {
    use std::io::Write as _;

    let (_, mut hash) = copy_hashed(database.reopen()?, to)?;
    let trailer = hash.sha256();
    to.write_all(&trailer)?;
    hash.update(&trailer);
    Ok(hash)
}

fn now() -> String {
    let now = jiff::Timestamp::now();
    now.strftime("%Y-%m-%dT%H:%M:%SZ").to_string()
}

/// Gives a verified snapshot its place. `of_member` has the fields that only the member knows.
/// Also returns the plain file if the snapshot went into a store.
async fn store(
    backups: Option<Backups>,
    part: PartFile,
    snapshot: VerifiedSnapshot,
    spec: &MemberSpec,
    destination: Destination<'_>,
    of_member: Manifest,
) -> Result<(SavedSnapshot, Option<TemporaryFile>), SaveError> {
    let (database, source) = (snapshot.database(), destination.source);
    let cluster_id = u64::from_str_radix(&of_member.cluster_id, 16).unwrap_or(0);
    let is_own = |receipt: &DataDirOrigin| receipt.is_of(cluster_id, database.current_revision());
    let manifest = Manifest {
        cas: source.cas.clone(),
        secrets: source.secrets.clone(),
        // A store finds each backup of a run by this name.
        run: RunBackup::parse(destination.path)
            .map_or_else(|| destination.run.to_owned(), |pending| pending.run),
        cluster: source.name_of(spec),
        hosts: source.hosts.clone(),
        inventory: source.inventory.clone(),
        machines: source.machines.clone(),
        had_v2_keys: source.has_v2_keys,
        timeline: backups.as_ref().map(|_| TimelineRecord {
            restored_from: source
                .receipts
                .iter()
                .find(|receipt| is_own(receipt))
                .map(|receipt| receipt.snapshot_sha256.clone()),
            ..TimelineRecord::default()
        }),
        was_restored: source.receipts.iter().any(is_own),
        member: spec.name.clone(),
        sha256: snapshot.sha256().to_owned(),
        size: snapshot.report().size,
        revision: database.current_revision(),
        hash: format!("{:x}", database.hash),
        total_keys: database.total_key,
        auth_enabled: database.auth.enabled,
        ..of_member
    }
    .with_format();
    let (manifest, file) = match backups {
        Some(backups) => (
            add_to_store(backups, &part, manifest).await?,
            part.into_temporary(),
        ),
        None => {
            part.finish(destination.path, destination.replace, &manifest)?;
            (manifest, None)
        }
    };
    let saved = SavedSnapshot {
        manifest,
        snapshot,
        changed: true,
        copy: None,
    };
    Ok((saved, file))
}

/// Refuses a store that another cluster uses before anything is written to it. None if the
/// destination is a file.
async fn open_store(
    spec: &MemberSpec,
    destination: Destination<'_>,
) -> Result<Option<Backups>, SaveError> {
    let Some(of_run) = RunBackup::parse(destination.path) else {
        return Ok(None);
    };
    let cluster = Cluster {
        name: destination.source.name_of(spec),
        hosts: destination.source.hosts.clone(),
        inventory: destination.source.inventory.clone(),
    };
    let backups = Backups::new(of_run.store, cluster, destination.keys.clone());
    let open = move || {
        backups.prepare()?;
        Ok(Some(backups))
    };
    run_blocking(destination.path, open).await?
}

/// Compressing takes a while, so it's done outside the async threads.
async fn add_to_store(
    backups: Backups,
    part: &PartFile,
    manifest: Manifest,
) -> Result<Manifest, SaveError> {
    let mut file = part.file().map_err(|source| part.error("read", source))?;
    let path = part.path();
    let adding = run_blocking(&path, move || backups.add(&mut file, manifest));
    Ok(adding.await??.manifest)
}

/// Returns what this run has already saved, if it's still intact. Other files are kept.
async fn reuse_existing(destination: Destination<'_>) -> Result<Option<SavedSnapshot>, SaveError> {
    let path = destination.path.to_owned();
    let exists = || SaveError::Exists {
        path: destination.path.to_owned(),
    };
    let manifest = match RunBackup::parse(&path) {
        Some(of_run) => match find(of_run, destination).await? {
            Ok(backup) => backup.manifest,
            Err(BackupError::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(error.into()),
        },
        None if path.exists() && !destination.replace => Manifest::load(&path)
            .filter(|manifest| manifest.run == destination.run)
            .ok_or_else(exists)?,
        None => return Ok(None),
    };
    let sha256 = runbook_snapshot::parse_sha256(&manifest.sha256).map_err(|_| exists())?;
    let keys = destination.keys.clone();
    let verified = run_blocking(destination.path, move || {
        let plain = PlainSnapshot::open(&path, &keys)?;
        Ok(plain.verify(Some(&sha256), Allow::default()).ok())
    });
    let snapshot = match verified.await? {
        Ok(verified) => verified.ok_or_else(exists)?,
        // Without the private key, another one is saved.
        Err(BackupError::Encrypted(_)) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok(Some(SavedSnapshot {
        manifest,
        snapshot,
        changed: false,
        copy: None,
    }))
}

async fn find(
    of_run: RunBackup,
    destination: Destination<'_>,
) -> Result<Result<Backup, BackupError>, SaveError> {
    let keys = destination.keys.clone();
    run_blocking(destination.path, move || of_run.find_recent(&keys)).await
}

/// Writes the stream to the file and returns its SHA-256.
async fn receive(
    connection: &MemberConnection,
    spec: &MemberSpec,
    part: &PartFile,
    idle: Duration,
    progress: TransferProgress<'_>,
) -> Result<StreamDigest, SaveError> {
    let call_error = |source: CallError| SaveError::Call {
        member: spec.name.clone(),
        source,
    };
    let write_error = |source: std::io::Error| part.error("write", source);
    let mut stream: SnapshotStreaming = connection
        .call("snapshot", idle, |mut client| async move {
            client.snapshot().await
        })
        .await
        .map_err(call_error)?;
    let file = tokio::fs::File::from_std(part.file().map_err(write_error)?);
    let mut file = BufWriter::with_capacity(BUFFER_SIZE, file);
    let mut hash = StreamDigest::default();
    let (mut done, mut total) = (0_u64, 0_u64);
    loop {
        // The client's own timeouts don't apply to streams.
        let message = match tokio::time::timeout(idle, stream.message()).await {
            Ok(message) => message.map_err(|e| call_error(connection.explain_error(e)))?,
            Err(_) => {
                return Err(SaveError::Stalled {
                    member: spec.name.clone(),
                    idle,
                    done,
                    total,
                });
            }
        };
        let Some(message) = message else { break };
        hash.update(message.blob());
        file.write_all(message.blob()).await.map_err(write_error)?;
        done += message.blob().len() as u64;
        total = done + message.remaining_bytes();
        progress(done, total);
    }
    file.flush().await.map_err(write_error)?;
    if matches!(part, PartFile::Named(_)) {
        file.get_ref().sync_all().await.map_err(write_error)?;
    }
    Ok(hash)
}

async fn verify(
    spec: &MemberSpec,
    part: &Path,
    digest: StreamDigest,
) -> Result<VerifiedSnapshot, SaveError> {
    let path = part.to_owned();
    let verified = run_blocking(part, move || {
        runbook_backups::verify_hashed(
            &path,
            Some(&digest.sha256()),
            Allow::default(),
            Some(&digest),
        )
    });
    verified.await?.map_err(|source| SaveError::Invalid {
        member: spec.name.clone(),
        source: Box::new(source),
    })
}

/// The member's HashKV at the file's revision. None if the member doesn't answer.
async fn ask_for_hash(
    connection: &MemberConnection,
    part: &Path,
) -> Result<Option<HashKvResponse>, SaveError> {
    let path = part.to_owned();
    let Ok(history) = run_blocking(part, move || KeyHistory::open(&path)).await? else {
        return Ok(None);
    };
    let revision = history.revision();
    let answer = connection.call("hashkv", HASH_LIMIT, |mut client| async move {
        client.hash_kv(revision).await
    });
    Ok(answer.await.ok())
}

/// Compares the file's HashKV with the member's. None if the hashes can't be compared.
async fn compare_with_member(
    answer: Option<HashKvResponse>,
    spec: &MemberSpec,
    part: &Path,
    database: &Database,
) -> Result<Option<bool>, SaveError> {
    let revision = database.revision;
    let Some(answer) = answer else {
        return Ok(None);
    };
    let compacted = answer.compact_version();
    if compacted >= revision {
        return Ok(None);
    }
    let path = part.to_owned();
    let hash = run_blocking(part, move || {
        runbook_snapshot::hash_kv(&path, revision, compacted)
    })
    .await?;
    let Ok(found) = hash else {
        return Ok(None);
    };
    if found != answer.hash() {
        return Err(SaveError::HashDiffers {
            member: spec.name.clone(),
            found,
            expected: answer.hash(),
            revision,
        });
    }
    Ok(Some(true))
}

/// Runs work on a file outside the async threads.
async fn run_blocking<T: Send + 'static>(
    path: &Path,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, SaveError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|e| SaveError::File {
            doing: "read",
            path: path.to_owned(),
            source: std::io::Error::other(e),
        })
}
