//! Fetches whole databases and logs from members' disks. A command fetches each one once while it is
//! unchanged, however often its diagnosis, its plans and its runs look at it.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use runbook_backups::TemporaryFile;
use runbook_host::DatabasePart;
use runbook_model::host::{HostName, MemberSpec};
use runbook_snapshot::{StreamDigest, Wal};
use tokio::sync::Mutex;

use super::disk_error::DiskError;
use super::disk_files::{Sent, Stamp};
use super::reading::{Examined, examine_fetched};
use super::salvage::MemberSalvage;
use crate::etcd::DiskSnapshot;
use crate::real::transfer::remote_file::RemoteFile;
use crate::real::world::RealWorld;

/// Enough for the end of a log and for all of it.
const KEPT_LOGS: usize = 2;

/// A host and a data directory.
type Place = (HostName, String);

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct FetchedDatabases {
    databases: Arc<Mutex<BTreeMap<Place, Arc<FetchedDatabase>>>>,
    logs: Arc<Mutex<BTreeMap<Place, FetchedLogs>>>,
}

/// Each with the stamp of its files, the newest first.
type FetchedLogs = Vec<(String, Arc<Wal>)>;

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
    /// The file whose keys can be read: its salvage, if it has one.
    pub async fn readable(&self) -> Arc<TemporaryFile> {
        Arc::clone(
            self.salvaged
                .lock()
                .await
                .as_ref()
                .map_or(&self.file, |salvaged| &salvaged.base.file),
        )
    }

    pub async fn examined(self: &Arc<Self>) -> Result<Examined, DiskError> {
        let own = Arc::clone(self);
        let once = move || {
            own.examined
                .get_or_init(|| examine_fetched(&own.file, own.hashed.clone()))
                .clone()
        };
        tokio::task::spawn_blocking(once).await?
    }
}

impl FetchedDatabases {
    /// The last one that was fetched, which may be outdated.
    pub(crate) async fn last(&self, spec: &MemberSpec) -> Option<Arc<FetchedDatabase>> {
        let place = (spec.host.clone(), spec.data_dir.clone());
        self.databases.lock().await.get(&place).cloned()
    }

    /// Frees their space once a host's data has moved.
    pub(crate) async fn forget(&self, host: &HostName) {
        self.databases
            .lock()
            .await
            .retain(|(own, _), _| own != host);
        self.logs.lock().await.retain(|(own, _), _| own != host);
    }
}

impl RealWorld {
    /// Fetches a part of the database, and the log from the file with the entry `log_from` on.
    pub(crate) async fn fetch_with_log(
        &self,
        spec: &MemberSpec,
        part: DatabasePart,
        log_from: u64,
    ) -> Result<Sent, DiskError> {
        let all = &self.state.settings.fetched_databases.logs;
        let place = (spec.host.clone(), spec.data_dir.clone());
        let mut known = all.lock().await.get(&place).cloned().unwrap_or_default();
        let stamps: Vec<_> = known.iter().map(|(stamp, _)| stamp.as_str()).collect();
        let sent = self.receive(&spec.host, self.transfer(), |context| {
            runbook_host::send_data(context, spec, part, Some(log_from), &stamps)
        });
        let mut sent = Box::pin(sent).await?;
        match (sent.log_stamp.take(), &sent.wal) {
            (Some(stamp), Some(wal)) => {
                known.insert(0, (stamp, Arc::clone(wal)));
                known.truncate(KEPT_LOGS);
                all.lock().await.insert(place, known);
            }
            (Some(stamp), None) => {
                let found = known.into_iter().find(|(own, _)| *own == stamp);
                sent.wal = Some(found.ok_or(DiskError::NotSent("log"))?.1);
            }
            (None, _) => {}
        }
        Ok(sent)
    }

    /// Also returns the database that was fetched earlier, if it is unchanged.
    async fn check_stamp(
        &self,
        spec: &MemberSpec,
    ) -> Result<(Sent, Option<Arc<FetchedDatabase>>), DiskError> {
        let sent = self.fetch_part(spec, DatabasePart::Stamp).await?;
        let known = self.state.settings.fetched_databases.last(spec).await;
        let now = sent.stamp.as_ref().map(|stamp| &stamp.digest);
        let known = known.filter(|known| Some(&known.stamp) == now);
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
        let place = (spec.host.clone(), spec.data_dir.clone());
        all.databases.lock().await.remove(&place);
        let Some(Stamp {
            cores,
            digest,
            path,
        }) = sent.stamp
        else {
            return Ok(None);
        };
        let file = TemporaryFile::create()?;
        file.check_room(sent.size)?;
        let remote = RemoteFile {
            world: self,
            host: &spec.host,
            path: &path,
            size: sent.size,
            cores,
        };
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
        all.databases
            .lock()
            .await
            .insert(place, Arc::clone(&fetched));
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
