//! Salvages the copy of a damaged database that this machine has fetched.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use runbook_backups::{PlainSnapshot, TemporaryFile};
use runbook_model::data::{Donors, Salvaged};
use runbook_model::guard::member_probe;
use runbook_model::host::MemberSpec;
use runbook_model::stored::StoredDatabase;
use runbook_run::world::Observe as _;
use runbook_snapshot::{ReadAt, Salvage, SalvageError, StreamDigest, Wal, salvage};
use runbook_text::activity::Activity;
use tokio::task::spawn_blocking;

use super::disk::{describe_log, examine_fetched};
use super::disk_error::DiskError;
use super::fetched_databases::FetchedDatabase;
use super::replay::{Recovery, sound};
use super::world::RealWorld;
use crate::etcd::DiskSnapshot;
use crate::program::DatabasePart;

const REPLAY_LIMIT: Duration = Duration::from_secs(30 * 60);

#[derive(Clone, Debug)]
pub(super) struct SalvagedDatabase {
    pub file: Arc<TemporaryFile>,
    pub database: StoredDatabase,
    pub snapshot: DiskSnapshot,
    pub report: Salvage,
    /// The donors that were offered, and those that were of use. Both give this result.
    donors: [Donors; 2],
    last_entry: Option<u64>,
}

impl From<SalvagedDatabase> for Salvaged {
    fn from(found: SalvagedDatabase) -> Self {
        let [_, donors] = found.donors;
        Self {
            database: found.database,
            donors,
            losses: found.report.losses(),
            saved: found.report.saved(),
        }
    }
}

#[derive(Debug)]
pub struct SalvagedDirectory {
    pub snapshot: PlainSnapshot,
    pub report: Salvage,
    /// Why its write-ahead log wasn't applied, or not to its end.
    pub log_problem: Option<String>,
}

/// [`salvage`], as an activity that is shown.
///
/// # Errors
/// If a file can't be read or written, or there is nothing to save.
pub fn salvage_files(
    damaged: &dyn ReadAt,
    others: &[File],
    log: Option<&Wal>,
    out: &File,
) -> Result<Salvage, SalvageError> {
    let _activity = Activity::start("salvaging the database", 0);
    let others: Vec<_> = others.iter().map(|file| file as &dyn ReadAt).collect();
    salvage(damaged, &others, log, out)
}

/// A fetched file of this size, without the hash that it may have got here.
struct AsFetched(File, u64);

impl ReadAt for AsFetched {
    fn size(&self) -> io::Result<u64> {
        Ok(self.1)
    }

    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }
}

/// A data directory's database and log.
#[derive(Clone)]
struct DamagedData(Arc<FetchedDatabase>, Option<Arc<Wal>>);

impl DamagedData {
    async fn salvage(
        self,
        others: Arc<[File]>,
        applies_log: bool,
    ) -> Result<SalvagedDatabase, DiskError> {
        let Self(fetched, wal) = self;
        let work = move || {
            let (file, damaged) = (
                Arc::new(TemporaryFile::create()?),
                AsFetched(fetched.file.reopen()?, fetched.size),
            );
            file.check_room(fetched.size)?;
            let mut report = salvage_files(
                &damaged,
                &others,
                wal.as_deref().filter(|_| applies_log),
                &file.reopen()?,
            )?;
            let (database, snapshot) = sound(examine_fetched(&file, StreamDigest::default())?)?;
            if let Some(log) = wal
                .as_deref()
                .map(describe_log)
                .filter(|log| !(applies_log && log.continues(&database)))
            {
                report.unapplied_writes = log.writes_after(database.applied_index).len();
            }
            let (donors, last_entry) = (Default::default(), wal.map(|wal| wal.last_index));
            Ok(SalvagedDatabase {
                file,
                database,
                snapshot,
                report,
                donors,
                last_entry,
            })
        };
        spawn_blocking(work).await?
    }
}

impl RealWorld {
    async fn fetch_damaged(&self, spec: &MemberSpec) -> Result<DamagedData, DiskError> {
        let fetched = self
            .fetch_whole(spec)
            .await?
            .ok_or(DiskError::NoDatabase(spec.host.clone()))?;
        Ok(DamagedData(
            fetched,
            self.fetch_with_log(spec, DatabasePart::None, 0).await?.wal,
        ))
    }

    pub(super) async fn salvage_member(
        &self,
        spec: &MemberSpec,
        offered: &Donors,
    ) -> Result<SalvagedDatabase, DiskError> {
        let data = self.fetch_damaged(spec).await?;
        let last_entry = data.1.as_ref().map(|wal| wal.last_index);
        let known = data.0.salvaged.lock().await.clone();
        if let Some(known) =
            known.filter(|known| known.donors.contains(offered) && known.last_entry == last_entry)
        {
            return Ok(known);
        }
        let (mut used, others) = self.open_donors(offered).await;
        let mut found = data.clone().salvage(others.into(), true).await?;
        let mut is_used = (0..).map(|at| {
            found.report.from_other_copies > 0 && !found.report.unrelated_copies.contains(&at)
        });
        used.members.retain(|_| is_used.next() == Some(true));
        used.backups.retain(|_| is_used.next() == Some(true));
        found.donors = [offered.clone(), used];
        *data.0.salvaged.lock().await = Some(found.clone());
        Ok(found)
    }

    /// Those that can be read, and their files. Without the others, the result only reports more losses.
    async fn open_donors(&self, offered: &Donors) -> (Donors, Vec<File>) {
        let (mut readable, mut files) = (Donors::default(), Vec::new());
        for spec in offered
            .members
            .iter()
            .filter_map(|host| self.specs.get(host))
        {
            if let Ok(Some(fetched)) = self.fetch_whole(spec).await
                && let Ok(file) = fetched.file.reopen()
            {
                readable.members.push(spec.host.clone());
                files.push(file);
            }
        }
        for path in &offered.backups {
            if let Some(file) = self
                .with_snapshot(path, |plain| File::open(plain).ok())
                .await
            {
                readable.backups.push(path.clone());
                files.push(file);
            }
        }
        (readable, files)
    }

    /// Salvages a data directory of this machine, whose etcd applies the log in the directory `scratch`.
    ///
    /// # Errors
    /// If the database can't be read, or there is nothing to save.
    pub async fn salvage_directory(
        &self,
        spec: &MemberSpec,
        others: Arc<[File]>,
        scratch: &Path,
    ) -> Result<SalvagedDirectory, DiskError> {
        let data = self.fetch_damaged(spec).await?;
        let SalvagedDatabase {
            database,
            snapshot,
            mut report,
            ..
        } = data.clone().salvage(Arc::clone(&others), true).await?;
        let facts = self.probe(&spec.host, &member_probe(spec)).await?;
        let etcd = facts
            .tool("etcd")
            .filter(|_| facts.restore_tool().is_some());
        let applied = match (etcd, &data.1) {
            (_, None) => Err("there is none".to_owned()),
            (_, Some(wal)) if wal.last_index <= database.applied_index => Ok(snapshot),
            (None, _) => Err(
                "applying it needs the cluster's version of `etcd` and `etcdutl` in PATH"
                    .to_owned(),
            ),
            (Some(etcd), _) => {
                let worker = spec.in_directory(&scratch.to_string_lossy());
                let job = Recovery {
                    spec: &worker,
                    etcd: &etcd.path,
                    onto: None,
                    run: "salvage",
                    limit: REPLAY_LIMIT,
                };
                let applied = self.apply_log(spec, (database, snapshot).into(), job).await;
                applied
                    .map(|(snapshot, _)| snapshot)
                    .map_err(|error| error.to_string())
            }
        };
        let log_damage = data.1.as_ref().and_then(|wal| describe_log(wal).damage);
        let has_lost_log = data.1.is_none() || log_damage.is_some();
        match applied {
            Ok(DiskSnapshot { plain, .. }) => {
                report.count(&File::open(plain.path())?)?;
                Ok(SalvagedDirectory {
                    snapshot: plain,
                    report: Salvage {
                        has_lost_log,
                        ..report
                    },
                    log_problem: log_damage,
                })
            }
            Err(why) => {
                let SalvagedDatabase {
                    snapshot, report, ..
                } = data.salvage(others, false).await?;
                Ok(SalvagedDirectory {
                    snapshot: snapshot.plain,
                    report: Salvage {
                        has_lost_log,
                        ..report
                    },
                    log_problem: Some(why),
                })
            }
        }
    }
}
