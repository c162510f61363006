//! Makes one database of everything that a member's disk can still give.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use runbook_backups::TemporaryFile;
use runbook_model::data::ReplayBase;
use runbook_model::guard::member_probe;
use runbook_model::host::MemberSpec;
use runbook_model::stored::{StoredData, StoredDatabase};
use runbook_run::world::Observe as _;
use runbook_snapshot::{Wal, ids};
use tokio::io::AsyncReadExt as _;
use tokio::task::spawn_blocking;

use super::disk::{describe_log, examine};
use super::disk_files::{Transfer, text};
use super::fetched_databases::FetchedDatabase;
use super::snapshot::with_help;
use super::world::RealWorld;
use crate::program::{self, DatabasePart, Replay};

/// What `save-snapshot ... from disk` works with.
#[derive(Clone, Copy)]
pub(super) struct Salvage<'a> {
    pub spec: &'a MemberSpec,
    /// The path of etcd on the member's host.
    pub etcd: &'a str,
    pub onto: Option<&'a ReplayBase>,
    pub run: &'a str,
    pub limit: Duration,
}

impl RealWorld {
    /// A database with every write that can be saved from the member's log, and that log.
    pub(super) async fn salvage(
        &self,
        job: Salvage<'_>,
    ) -> Result<(Arc<TemporaryFile>, Arc<Wal>), String> {
        let copy = job
            .spec
            .data_copy
            .as_ref()
            .map(|dir| job.spec.in_directory(dir));
        let spec = copy.as_ref().unwrap_or(job.spec);
        let (fetched, path) = self.fetch_base(Salvage { spec, ..job }).await?;
        let (database, sha256) = match (&fetched, path.clone()) {
            (Some(fetched), _) => sound(fetched.examined().await?)?,
            (None, Some(path)) => sound_database(path).await?,
            (None, None) => (StoredDatabase::blank(), String::new()),
        };
        let mut transfer = self.transfer();
        transfer.log = transfer.log.keeping(database.applied_index);
        let sent = self.fetch(spec, DatabasePart::None, Some(0), transfer);
        let wal = sent.await?.wal.unwrap_or_default();
        let continues = describe_log(&wal).continues(&database);
        if let Some(base) = job.onto.filter(|_| !continues) {
            return Err(format!("its log no longer continues {base}"));
        }
        let own = fetched.as_ref().filter(|_| job.onto.is_none());
        let own = own.map(|fetched| (fetched.path.as_str(), sha256.as_str()));
        let file = match &fetched {
            Some(fetched) if !continues || wal.entries.requests.is_empty() => {
                Arc::clone(&fetched.file)
            }
            _ => Arc::new(
                self.replay(job, path.filter(|_| own.is_none()), own, &wal)
                    .await?,
            ),
        };
        Ok((file, wal))
    }

    /// The path of the database on this machine, and what was fetched if it is from a disk.
    async fn fetch_base(
        &self,
        job: Salvage<'_>,
    ) -> Result<(Option<Arc<FetchedDatabase>>, Option<PathBuf>), String> {
        let spec = match job.onto {
            None => job.spec,
            Some(ReplayBase::Member { host }) => self
                .specs
                .get(host)
                .ok_or(format!("`{host}` has no etcd member"))?,
            Some(ReplayBase::Backup { path }) => {
                let (state, path) = (Arc::clone(&self.state), PathBuf::from(path));
                let open = move || state.snapshots.open(&path, &state.settings.backup_keys);
                let plain = spawn_blocking(open).await.map_err(text)?;
                return Ok((
                    None,
                    Some(plain.map_err(|error| with_help(&error))?.path().to_owned()),
                ));
            }
            Some(ReplayBase::Nothing) => return Ok((None, None)),
        };
        let fetched = self.fetch_whole(spec).await?;
        let fetched = fetched.ok_or(format!("`{}` has no database", spec.host))?;
        let path = fetched.file.path();
        Ok((Some(fetched), Some(path)))
    }

    /// Lets the member's own etcd apply the log's requests to the database, which is either `base` on
    /// this machine or [`Replay::own`].
    async fn replay(
        &self,
        job: Salvage<'_>,
        base: Option<PathBuf>,
        own: Option<(&str, &str)>,
        wal: &Wal,
    ) -> Result<TemporaryFile, String> {
        let Salvage {
            spec,
            etcd,
            run,
            limit,
            ..
        } = job;
        let facts = self
            .probe(&spec.host, &member_probe(spec))
            .await
            .map_err(text)?;
        let tool = facts.restore_tool().ok_or("its host has no `etcdutl`")?;
        let member_id = ids::member_id(&[Replay::PEER_URL], Replay::NAME).map_err(text)?;
        let cluster = format!("{}={}", Replay::NAME, Replay::PEER_URL);
        let log = wal.for_replay(
            member_id,
            ids::cluster_id(Replay::NAME, &cluster).map_err(text)?,
        );
        let base = tokio::fs::File::open(base.unwrap_or("/dev/null".into()))
            .await
            .map_err(text)?;
        let replay = Replay {
            etcd,
            tool: &tool.path,
            log_bytes: log.len() as u64,
            database_bytes: base.metadata().await.map_err(text)?.len(),
            own,
            limit_s: limit.as_secs(),
        };
        let transfer = Transfer {
            run,
            idle: limit,
            input: Some(Box::pin(log.as_slice().chain(base))),
            ..self.transfer()
        };
        let sent = self.receive(&spec.host, transfer, |context| {
            program::replay(context, spec, &replay)
        });
        let file = sent.await?.database.ok_or("its host sent no database")?;
        let (replayed, _) = sound_database(file.path()).await?;
        let (reached, wanted) = (
            replayed.applied_index.saturating_sub(1),
            wal.entries.requests.len(),
        );
        // etcd 3.4 stores no term, and its index only with a write.
        if replayed.term.is_some() && reached < wanted as u64 {
            return Err(format!(
                "etcd applied only {reached} of {wanted} entries of its log"
            ));
        }
        Ok(file)
    }
}

async fn sound_database(path: PathBuf) -> Result<(StoredDatabase, String), String> {
    sound(spawn_blocking(move || examine(&path)).await.map_err(text)?)
}

/// The database and its SHA-256.
fn sound(
    (stored, sha256): (StoredData, Option<String>),
) -> Result<(StoredDatabase, String), String> {
    let database = stored.database.ok_or("it has no database")?;
    let database = database.map_err(|damage| format!("the database is damaged: {damage}"))?;
    Ok((database, sha256.unwrap_or_default()))
}
