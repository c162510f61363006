//! Makes one database of everything that a member's disk can still give.
//!
//! If the database is stale, corrupt or missing, the WAL may still have every write, even a
//! learner's. It is replayed onto the member's own database if that leaves no gap before the WAL's
//! first entry. Otherwise, the base is the newest database that leaves no gap: another member's,
//! the latest backup, or an empty one. The member's own etcd does the replay, on a temporary copy
//! and isolated from the cluster.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use runbook_host::{DatabasePart, Replay};
use runbook_model::data::ReplayBase;
use runbook_model::host::MemberSpec;
use runbook_model::stored::{StoredData, StoredDatabase};
use runbook_snapshot::{StreamDigest, Wal, ids};
use tokio::io::AsyncReadExt as _;
use tokio::task::spawn_blocking;

use super::disk_error::DiskError;
use super::disk_files::Transfer;
use super::fetched_databases::FetchedDatabase;
use super::log_receiver::LogOptions;
use super::reading::{Examined, describe_log, examine_fetched, examine_plain};
use super::replayer::Replayer;
use crate::etcd::DiskSnapshot;
use crate::real::world::RealWorld;

/// etcd allocates WAL files of 64 MB ahead: two for the replay, and one for the running member.
const WAL_ROOM: u64 = 3 * 64_000_000;

/// What `save-snapshot ... from disk` works with.
#[derive(Clone, Copy)]
pub(crate) struct Recovery<'a> {
    pub spec: &'a MemberSpec,
    pub etcd: Replayer<'a>,
    pub onto: Option<&'a ReplayBase>,
    pub run: &'a str,
    pub limit: Duration,
}

/// The database that a log is applied to.
pub(crate) struct Base {
    database: StoredDatabase,
    /// None for an empty database.
    snapshot: Option<DiskSnapshot>,
    /// Set if it is the member's own database.
    own: Option<Arc<FetchedDatabase>>,
}

impl Base {
    pub fn empty() -> Self {
        Self { database: StoredDatabase::blank(), snapshot: None, own: None }
    }

    pub const fn is_empty(&self) -> bool {
        self.snapshot.is_none()
    }
}

impl From<(StoredDatabase, DiskSnapshot)> for Base {
    fn from((database, snapshot): (StoredDatabase, DiskSnapshot)) -> Self {
        Self { database, snapshot: Some(snapshot), own: None }
    }
}

impl RealWorld {
    /// A database with every write that can be saved from the member's log, and that log.
    pub(crate) async fn recover(
        &self,
        job: Recovery<'_>,
    ) -> Result<(DiskSnapshot, Arc<Wal>), DiskError> {
        let copy = job.spec.data_copy.as_ref().map(|dir| job.spec.in_directory(dir));
        let spec = copy.as_ref().unwrap_or(job.spec);
        let base = match job.onto {
            None => self.fetch_base(spec, true).await?,
            Some(ReplayBase::Member { host }) => {
                let other = self.specs.get(host).ok_or(DiskError::NoMember(host.clone()))?;
                self.fetch_base(other, false).await?
            }
            Some(ReplayBase::Backup { path }) => self.open_base(path).await?,
            Some(ReplayBase::Nothing) => Base::empty(),
            Some(ReplayBase::Salvage { donors, losses }) => {
                return Box::pin(self.recover_salvaged(spec, donors, losses, job)).await;
            }
        };
        let (snapshot, wal) = self.apply_log(spec, base, job).await?;

        // Unlike a member's database, a file may have been edited.
        if let Some(ReplayBase::Backup { path }) = job.onto
            && let Some(own) = self.fetch_whole(spec).await?
            && is_corrupt_state_of(&own.examined().await?.0, &wal)
        {
            own.check_replay(path.clone(), &snapshot, &wal).await?;
        }
        Ok((snapshot, wal))
    }

    /// The log is that of `spec`. etcd works in the data directory of the job's member.
    pub(crate) async fn apply_log(
        &self,
        spec: &MemberSpec,
        base: Base,
        job: Recovery<'_>,
    ) -> Result<(DiskSnapshot, Arc<Wal>), DiskError> {
        let applied = base.database.applied_index;
        let options = LogOptions { keep_after: Some(applied), ..LogOptions::default() };
        let own = base.own.as_ref().map(|_| &base.database);
        let from = own.map_or(0, |_| applied);
        let sent = self.fetch_with_log(spec, DatabasePart::None, from, options);
        let sent = self.extend_log(spec, sent.await?, own, options).await?;
        let wal = sent.wal.unwrap_or_default();
        let continues = describe_log(&wal).continues(&base.database);
        let is_usable = continues && !base.database.is_rewritten;
        if let Some(base) =
            job.onto.filter(|base| !is_usable && !matches!(base, ReplayBase::Salvage { .. }))
        {
            return Err(DiskError::LogHasChanged(base.clone()));
        }
        let is_complete = !continues || wal.entries.requests.is_empty();
        let is_from_disk = !matches!(job.onto, Some(ReplayBase::Backup { .. }));
        let snapshot = match base.snapshot {
            Some(snapshot) if is_from_disk && is_complete => snapshot,
            _ => self.replay(job, &base, &wal).await?,
        };
        Ok((snapshot, wal))
    }

    async fn open_base(&self, path: &str) -> Result<Base, DiskError> {
        let state = Arc::clone(&self.state);
        let path = PathBuf::from(path);
        let open = move || state.snapshots.open(&path, &state.settings.backup_keys);
        let plain = spawn_blocking(open).await??;
        let examined = spawn_blocking(move || examine_plain((*plain).clone()));
        Ok(sound(examined.await?)?.into())
    }

    async fn fetch_base(&self, spec: &MemberSpec, is_own: bool) -> Result<Base, DiskError> {
        let fetched = self.fetch_whole(spec).await?;
        let fetched = fetched.ok_or(DiskError::NoDatabase(spec.host.clone()))?;
        let (database, snapshot) = sound(fetched.examined().await?)?;
        Ok(Base { database, snapshot: Some(snapshot), own: is_own.then_some(fetched) })
    }

    /// Lets etcd apply the log's requests to the base. Its host only gets a base
    /// that it doesn't have, and only sends what has changed.
    async fn replay(
        &self,
        job: Recovery<'_>,
        base: &Base,
        wal: &Wal,
    ) -> Result<DiskSnapshot, DiskError> {
        let Recovery { spec, etcd, run, limit, .. } = job;
        let database = base.snapshot.as_ref().map(|found| found.verified.database());
        let tools = self.replay_tools(spec, etcd, wal.replay_version(database)).await?;
        let member_id = ids::member_id(&[Replay::PEER_URL], Replay::NAME)?;
        let cluster = format!("{}={}", Replay::NAME, Replay::PEER_URL);
        let log = wal.for_replay(member_id, ids::cluster_id(Replay::NAME, &cluster)?);
        let here = base.snapshot.as_ref().map(|snapshot| snapshot.plain.path());
        let own = base.own.as_ref().zip(base.snapshot.as_ref());
        let own = own.map(|(own, snapshot)| (own.path.as_str(), sha256_of(snapshot, own.size)));
        let to_send = here.filter(|_| own.is_none()).unwrap_or(Path::new("/dev/null"));
        let to_send = tokio::fs::File::open(to_send).await?;
        // A full disk would stop a member that runs there. Otherwise, the replay is worth a try.
        let size = base.snapshot.as_ref().map_or(0, |found| found.verified.report().size);
        let is_idle = self.state.seen_members.is_idle(&spec.host);
        let replay = Replay {
            room_bytes: if is_idle { 0 } else { 2 * (size + log.len() as u64) + WAL_ROOM },
            etcd: &tools.etcd,
            tool: &tools.restore,
            log_bytes: log.len() as u64,
            database_bytes: to_send.metadata().await?.len(),
            own,
            limit_s: limit.as_secs(),
        };
        let transfer = Transfer {
            run,
            idle: limit,
            input: Some(Box::pin(log.as_slice().chain(to_send))),
            meter: (replay.database_bytes > 0).then(|| {
                let total = replay.log_bytes + replay.database_bytes;
                self.meter(&spec.host, "sending the database", total)
            }),
            base: here,
            ..self.transfer()
        };
        let sent = self
            .receive(&spec.host, transfer, |context| runbook_host::replay(context, spec, &replay));
        let sent = sent.await?;
        let file = Arc::new(sent.database.ok_or(DiskError::NotSent("database"))?);
        let examined = spawn_blocking(move || examine_fetched(&file, StreamDigest::default()));
        let (replayed, snapshot) = sound(examined.await??)?;
        if sent.sha256.as_deref() != Some(sha256_of(&snapshot, sent.size)) {
            return Err(DiskError::ArrivedDamaged);
        }
        let reached = replayed.applied_index.saturating_sub(1);
        let wanted = wal.entries.requests.len();
        // etcd 3.4 stores no term, and its index only with a write.
        if replayed.term.is_some() && reached < wanted as u64 {
            return Err(DiskError::ReplayIncomplete { reached, wanted });
        }
        Ok(snapshot)
    }
}

/// Whether a member's database is corrupt, and nothing shows that it has another history than the WAL.
fn is_corrupt_state_of(stored: &StoredData, wal: &Wal) -> bool {
    let remains = stored.remains.as_ref();
    stored.sound_database().is_none()
        && remains.is_none_or(|found| describe_log(wal).continues(found))
}

/// The SHA-256 of a host's file of this size, which may lack the snapshot's trailing hash.
fn sha256_of(snapshot: &DiskSnapshot, size: u64) -> &str {
    let report = snapshot.verified.report();
    if report.size == size { &report.sha256 } else { &report.image_sha256 }
}

pub(crate) fn sound(
    (stored, snapshot): Examined,
) -> Result<(StoredDatabase, DiskSnapshot), DiskError> {
    let database = stored.database.transpose().map_err(DiskError::Damaged)?;
    database.zip(snapshot).ok_or(DiskError::NotSent("database"))
}
