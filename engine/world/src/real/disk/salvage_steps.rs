//! The steps of a salvage that only read files on the control node.

use std::cmp::Reverse;
use std::fs::File;
use std::io;
use std::sync::Arc;

use runbook_backups::{TemporaryFile, describe_database};
use runbook_model::stored::{StoredDatabase, StoredLog};
use runbook_snapshot::{
    KeyHistory, ReadAt, Salvage, SalvageError, SalvageSource, StreamDigest, Unused, Wal, WalFault,
    first_contradiction, salvage, without_auth,
};
use runbook_text::activity::Activity;
use tokio::task::spawn_blocking;

use super::disk_error::DiskError;
use super::fetched_databases::FetchedDatabase;
use super::reading::{describe_log, examine_fetched};
use super::replay::sound;
use crate::etcd::DiskSnapshot;

/// A database or a snapshot that may have what the corrupt database has lost.
#[derive(Clone, Debug)]
pub struct SourceFile {
    file: Arc<File>,
    is_of_cluster: bool,
    /// A replay onto it has contradicted the corrupt database.
    pub(crate) lacks_writes: bool,
}

impl SourceFile {
    /// See [`SalvageSource::is_of_cluster`].
    pub fn new(file: File, is_of_cluster: bool) -> Self {
        Self { file: file.into(), is_of_cluster, lacks_writes: false }
    }
}

/// [`salvage`], as an activity that is shown.
///
/// # Errors
/// If a file can't be read or written, or there is nothing to save.
pub fn salvage_files(
    damaged: &dyn ReadAt,
    sources: &[SourceFile],
    log: Option<&Wal>,
    out: &File,
) -> Result<Salvage, SalvageError> {
    let _activity = Activity::start("salvaging the database", 0);
    let (rejected, offered): (Vec<_>, Vec<_>) =
        (0..sources.len()).partition(|at| sources[*at].lacks_writes);
    let files = offered.iter().map(|at| SalvageSource {
        file: &*sources[*at].file,
        is_of_cluster: sources[*at].is_of_cluster,
    });
    let mut report = salvage(damaged, &files.collect::<Vec<_>>(), log, out)?;
    for (at, _) in &mut report.unused_sources {
        *at = offered[*at];
    }
    let rejected = rejected.into_iter().map(|at| (at, Unused::LacksWrites));
    report.unused_sources.extend(rejected);
    Ok(report)
}

/// An intact database that the WAL hasn't been replayed onto yet.
#[derive(Clone, Debug)]
pub(crate) struct SalvagedDatabase {
    pub file: Arc<TemporaryFile>,
    pub database: StoredDatabase,
    pub snapshot: DiskSnapshot,
    pub report: Salvage,
    /// The positions of the sources that it was made of.
    pub used: Vec<usize>,
    /// Whether it is a copy of that one source, without any of the corrupt database's pages.
    pub is_source: bool,
}

impl SalvagedDatabase {
    fn new(file: Arc<TemporaryFile>, report: Salvage) -> Result<Self, DiskError> {
        let (database, snapshot) = sound(examine_fetched(&file, StreamDigest::default())?)?;
        Ok(Self { file, database, snapshot, report, used: Vec::new(), is_source: false })
    }

    /// etcd checks permissions again during a replay, and would skip the writes of lost users.
    pub fn without_auth(self) -> Result<Self, DiskError> {
        let file = Arc::new(TemporaryFile::create()?);
        without_auth(self.snapshot.plain.path(), &file.reopen()?).map_err(io::Error::other)?;
        Ok(Self { used: self.used, is_source: self.is_source, ..Self::new(file, self.report)? })
    }
}

/// A data directory, and everything else that may have its history.
#[derive(Clone)]
pub(crate) struct SalvageInput {
    /// None if the file is gone.
    pub database: Option<Arc<FetchedDatabase>>,
    pub wal: Option<Arc<Wal>>,
    pub sources: Vec<SourceFile>,
    /// Whether the operator wants a result that needs no login.
    pub disables_auth: bool,
}

impl SalvageInput {
    pub fn log(&self) -> Option<StoredLog> {
        self.wal.as_deref().map(describe_log)
    }

    /// The best database to replay the WAL onto: the corrupt database's own pages, or else an older
    /// source from which the WAL leads on without a gap. None if there is neither.
    pub fn best_base(&self) -> Result<Option<SalvagedDatabase>, DiskError> {
        let pages = self.salvage_pages(true)?;
        let report = pages.as_ref().map(|found| &found.report);
        if report.is_some_and(|report| !report.has_gaps()) || self.has_whole_history(report) {
            return Ok(pages);
        }
        match self.older_source(report)? {
            Some(older) if self.leads_to_end(&older.database, report) => Ok(Some(older)),
            Some(_) | None => Ok(pages),
        }
    }

    /// Reads the corrupt database's pages, and fills their gaps with the sources' pages. None if no page
    /// has a record.
    pub fn salvage_pages(&self, will_replay: bool) -> Result<Option<SalvagedDatabase>, DiskError> {
        let Some(fetched) = &self.database else {
            return Ok(None);
        };
        let file = Arc::new(TemporaryFile::create()?);
        file.check_room(fetched.size)?;
        let damaged = AsFetched(fetched.file.reopen()?, fetched.size);
        let wal = if will_replay { self.wal.as_deref() } else { None };
        let mut found = match salvage_files(&damaged, &self.sources, wal, &file.reopen()?) {
            Err(SalvageError::Nothing) => return Ok(None),
            report => SalvagedDatabase::new(file, report?)?,
        };
        let report = &mut found.report;
        report.wal_fault = WalFault::find(self.wal.as_deref(), report.last_index);
        if let Some(log) = self.log()
            && !(will_replay && log.continues(&found.database))
        {
            report.unapplied_writes = log.writes_after(found.database.applied_index).len();
        }
        if report.from_other_copies > 0 {
            let is_used = |at: &usize| report.unused_sources.iter().all(|(unused, _)| unused != at);
            found.used = (0..self.sources.len()).filter(is_used).collect();
        }
        Ok(Some(found))
    }

    /// Whether the WAL has every write since the cluster began. No source can then add anything.
    pub fn has_whole_history(&self, pages: Option<&Salvage>) -> bool {
        self.leads_to_end(&StoredDatabase::blank(), pages)
    }

    /// Whether the WAL leads from this database at least as far as the corrupt one had got.
    fn leads_to_end(&self, base: &StoredDatabase, pages: Option<&Salvage>) -> bool {
        let Some(log) = self.log().filter(|log| log.last_index > 0 && log.can_replay_onto(base))
        else {
            return false;
        };
        let Some(pages) = pages else {
            return true;
        };
        // Each entry adds at most one revision. Later records may only be those of a later source.
        let highest = base.revision.saturating_add_unsigned(log.last_index - base.applied_index);
        let own_revision = pages.unconfirmed_from.map_or(pages.revision, |first| first - 1);
        let has_last_entry = match pages.last_index {
            Some(index) => index <= log.last_index,
            None => pages.wal_fault.is_none(),
        };
        has_last_entry && own_revision <= highest
    }

    /// The newest intact source that the WAL can be replayed onto.
    pub fn older_source(
        &self,
        pages: Option<&Salvage>,
    ) -> Result<Option<SalvagedDatabase>, DiskError> {
        let Some(log) = self.log() else {
            return Ok(None);
        };
        let unused = pages.map_or(&[][..], |pages| &pages.unused_sources);
        let mut bases = Vec::new();
        for (at, source) in self.sources.iter().enumerate() {
            let is_foreign =
                unused.iter().any(|(own, why)| *own == at && *why != Unused::NothingInCommon);
            if !is_foreign
                && !source.lacks_writes
                && let Ok(history) = KeyHistory::of_source(source.file.try_clone()?)
                && let Ok(database) = describe_database(&history)
                && log.can_replay_onto(&database)
            {
                bases.push((Reverse(database.applied_index), at));
            }
        }
        bases.sort_unstable();
        for (_, at) in bases {
            let file = Arc::new(TemporaryFile::create()?);
            let copied = salvage_files(&*self.sources[at].file, &[], None, &file.reopen()?);
            if let Ok(mut report) = copied
                && report.is_complete()
            {
                report.wal_fault = WalFault::find(self.wal.as_deref(), None);
                report.unused_sources =
                    unused.iter().copied().filter(|(own, _)| *own != at).collect();
                return Ok(Some(SalvagedDatabase {
                    used: vec![at],
                    is_source: true,
                    ..SalvagedDatabase::new(file, report)?
                }));
            }
        }
        Ok(None)
    }
}

impl FetchedDatabase {
    /// Fails if this corrupt database shows that a replay onto `base` has gone wrong.
    pub(crate) async fn check_replay(
        &self,
        base: String,
        replayed: &DiskSnapshot,
        wal: &Arc<Wal>,
    ) -> Result<(), DiskError> {
        let corrupt = AsFetched(self.file.reopen()?, self.size);
        let replayed = File::open(replayed.plain.path())?;
        let wal = Arc::clone(wal);
        let found = spawn_blocking(move || first_contradiction(&corrupt, &replayed, &wal)).await?;
        match found.map_err(SalvageError::from)? {
            Some(revision) => Err(DiskError::ReplayContradicted { base, revision }),
            None => Ok(()),
        }
    }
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
