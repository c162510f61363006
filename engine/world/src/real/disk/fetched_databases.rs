//! Fetches whole databases from members' disks. A command fetches each one once while it is
//! unchanged, however often its diagnosis, its plans and its runs look at it.
//!
//! The control node appends the hash that makes the fetched file a snapshot. Later checks read that
//! file for as long as the host's database has the same *stamp*: its inode, its times, and a
//! checksum of its first pages.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use runbook_backups::TemporaryFile;
use runbook_host::{DatabasePart, KnownData};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::stored::StoredData;
use runbook_snapshot::StreamDigest;
use tokio::sync::Mutex;

use super::disk_error::DiskError;
use super::disk_files::{Sent, Stamp};
use super::log_receiver::LogCopy;
use super::reading::{Examined, examine_fetched};
use super::salvage::MemberSalvage;
use crate::etcd::DiskSnapshot;
use crate::real::transfer::remote_file::RemoteFile;
use crate::real::world::RealWorld;

/// A host and a data directory.
type Place = (HostName, String);

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct FetchedDatabases {
    databases: Arc<Mutex<BTreeMap<Place, Arc<FetchedDatabase>>>>,
    /// What a few pages have shown of a database, with its stamp.
    headers: Arc<Mutex<BTreeMap<Place, (String, StoredData)>>>,
    logs: Arc<Mutex<BTreeMap<Place, LogCopy>>>,
}

fn place(spec: &MemberSpec) -> Place {
    (spec.host.clone(), spec.data_dir.clone())
}

#[derive(Debug)]
pub(crate) struct FetchedDatabase {
    /// Once it was examined, it may end with a hash that its host's file lacks.
    pub file: Arc<TemporaryFile>,
    /// Bytes on its host.
    pub size: u64,
    /// On its host.
    pub path: String,
    pub changed_s: Option<i64>,
    /// From before the transfer, so a file that was written meanwhile is never used again.
    pub stamp: String,
    hashed: StreamDigest,
    examined: OnceLock<Result<Examined, DiskError>>,
    pub salvaged: Mutex<Option<MemberSalvage>>,
}

impl FetchedDatabase {
    /// `sent` answers a request for the stamp.
    pub(super) fn is_unchanged(&self, sent: &Sent) -> bool {
        sent.stamp.as_ref().map(|stamp| &stamp.digest) == Some(&self.stamp)
    }

    /// The file whose keys can be read: its salvage, if it has one.
    pub async fn readable(&self) -> Arc<TemporaryFile> {
        Arc::clone(
            self.salvaged.lock().await.as_ref().map_or(&self.file, |salvaged| &salvaged.base.file),
        )
    }

    pub async fn examined(self: &Arc<Self>) -> Result<Examined, DiskError> {
        let own = Arc::clone(self);
        let once = move || {
            own.examined.get_or_init(|| examine_fetched(&own.file, own.hashed.clone())).clone()
        };
        tokio::task::spawn_blocking(once).await?
    }
}

impl FetchedDatabases {
    /// The last one that was fetched, which may be outdated.
    pub(crate) async fn last(&self, spec: &MemberSpec) -> Option<Arc<FetchedDatabase>> {
        self.databases.lock().await.get(&place(spec)).cloned()
    }

    pub(super) async fn known_header(&self, spec: &MemberSpec) -> Option<KnownData> {
        let headers = self.headers.lock().await;
        Some(KnownData::Database(headers.get(&place(spec))?.0.clone()))
    }

    pub(super) async fn header(&self, spec: &MemberSpec, stamp: &str) -> Option<StoredData> {
        let (own, header) = self.headers.lock().await.get(&place(spec))?.clone();
        (own == stamp).then_some(header)
    }

    pub(super) async fn keep_header(&self, spec: &MemberSpec, stamp: String, header: StoredData) {
        let mut headers = self.headers.lock().await;
        headers.insert(place(spec), (stamp, header));
    }

    /// Whoever reads the same WAL meanwhile starts with an empty copy.
    pub(super) async fn take_log(&self, spec: &MemberSpec) -> LogCopy {
        let mut logs = self.logs.lock().await;
        logs.remove(&place(spec)).unwrap_or_default()
    }

    pub(super) async fn keep_log(&self, spec: &MemberSpec, copy: LogCopy) {
        self.logs.lock().await.insert(place(spec), copy);
    }

    /// Frees their space once a host's data has moved.
    pub(crate) async fn forget(&self, host: &HostName) {
        self.databases.lock().await.retain(|(own, _), _| own != host);
        self.logs.lock().await.retain(|(own, _), _| own != host);
    }
}

impl RealWorld {
    /// Also returns the database that was fetched earlier, if it is unchanged.
    async fn check_stamp(
        &self,
        spec: &MemberSpec,
    ) -> Result<(Sent, Option<Arc<FetchedDatabase>>), DiskError> {
        let sent = self.fetch_part(spec, DatabasePart::Stamp).await?;
        let known = self.state.settings.fetched_databases.last(spec).await;
        let known = known.filter(|known| known.is_unchanged(&sent));
        Ok((sent, known))
    }

    /// None if the member has no database.
    pub(crate) async fn fetch_whole(
        &self,
        spec: &MemberSpec,
    ) -> Result<Option<Arc<FetchedDatabase>>, DiskError> {
        let (sent, known) = self.check_stamp(spec).await?;
        if known.is_some() {
            return Ok(known);
        }
        let all = &self.state.settings.fetched_databases;
        all.databases.lock().await.remove(&place(spec));
        let Some(Stamp { cores, digest, path }) = sent.stamp else {
            return Ok(None);
        };
        let file = TemporaryFile::create()?;
        file.check_room(sent.size)?;
        let remote =
            RemoteFile { world: self, host: &spec.host, path: &path, size: sent.size, cores };
        let hashed = Box::pin(remote.fetch(&file)).await?;
        let fetched = Arc::new(FetchedDatabase {
            file: Arc::new(file),
            size: sent.size,
            path,
            changed_s: sent.changed_s,
            stamp: digest,
            hashed,
            examined: OnceLock::new(),
            salvaged: Mutex::default(),
        });
        all.databases.lock().await.insert(place(spec), Arc::clone(&fetched));
        Ok(Some(fetched))
    }

    /// The database of a member that answers, if this command has fetched it, and it is sound and
    /// unchanged.
    pub(crate) async fn known_database(&self, spec: &MemberSpec) -> Option<DiskSnapshot> {
        self.state.settings.fetched_databases.last(spec).await?;
        let fetched = self.check_stamp(spec).await.ok()?.1?;
        let (stored, snapshot) = fetched.examined().await.ok()?;
        stored.sound_database().and(snapshot)
    }
}
