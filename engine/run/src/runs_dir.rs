//! The directory of runs:
//! - `<dir>/<run id>/journal.jsonl`
//! - `<dir>/<run id>/adopted`, if the journal came from the hosts
//! - `<dir>/<run id>/incomplete`, if the journal's last records are only on the hosts
//! - `<dir>/.locks/<cluster>.lock`
//! - `<dir>/.plans/<digest>`

use std::fs::{self, DirBuilder, File};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use runbook_model::event::Record;
use runbook_model::facts::LockFacts;

use crate::journal::{Journal, JournalError, is_in_use, read_intact_part, read_journal};
use crate::local_lock::{LocalLock, LocalLockError};

const JOURNAL: &str = "journal.jsonl";
const ADOPTED: &str = "adopted";
const LOCKS: &str = ".locks";

/// Where this operator's runs are kept.
#[derive(Clone, Debug)]
pub struct RunsDir {
    pub(crate) dir: PathBuf,
}

impl RunsDir {
    /// Runs under `dir` (created, 0700, with the first run).
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self { dir: dir.into() }
    }

    /// A run's journal.
    ///
    /// # Errors
    /// `run` isn't a plain name.
    pub fn path(&self, run: &str) -> Result<PathBuf, JournalError> {
        let plain = !run.is_empty()
            && !run.starts_with(['.', '-'])
            && run.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.'));
        if !plain {
            return Err(JournalError::RunId { run: run.to_owned() });
        }
        Ok(self.dir.join(run).join(JOURNAL))
    }

    /// Creates a new run's journal, with its directory fsynced.
    ///
    /// # Errors
    /// It already exists, or can't be created: then no host may be touched.
    pub fn create(&self, run: &str) -> Result<Journal, JournalError> {
        let path = self.path(run)?;
        let write_error = |source| JournalError::Write { path: path.clone(), source };
        if let Some(dir) = path.parent() {
            make_dir(dir).map_err(write_error)?;
            File::open(&self.dir).and_then(|d| d.sync_all()).map_err(write_error)?;
        }
        Journal::create(&path)
    }

    /// Stores the journal of a run that was started on another machine, and has reached this turn.
    ///
    /// # Errors
    /// Like [`Self::create`].
    pub fn adopt(&self, run: &str, text: &str, turn: u32) -> Result<Journal, JournalError> {
        let marker = self.path(run)?.with_file_name(ADOPTED);
        // First, so that the journal never passes for one that was written here.
        let written = make_dir(&self.dir.join(run)).and_then(|()| {
            fs::write(&marker, turn.to_string())?;
            File::open(&marker)?.sync_all()
        });
        written.map_err(|source| JournalError::Write { path: marker, source })?;
        let mut journal = match self.open_intact_part(run) {
            Err(JournalError::Read { .. }) => self.create(run)?,
            opened => opened?.0,
        };
        journal.adopt(text)?;
        Ok(journal)
    }

    /// The turn at which the run's journal came from the hosts; none if the run was started here.
    pub fn adopted_turn(&self, run: &str) -> Option<u32> {
        let text = fs::read_to_string(self.path(run).ok()?.with_file_name(ADOPTED)).ok()?;
        Some(text.parse().unwrap_or(u32::MAX))
    }

    /// Opens a run's journal to continue it, and returns its records.
    ///
    /// # Errors
    /// It can't be read, trusted or written.
    pub fn open(&self, run: &str) -> Result<(Journal, Vec<Record>), JournalError> {
        Journal::open(&self.path(run)?)
    }

    /// See [`Journal::open_intact_part`].
    ///
    /// # Errors
    /// Like [`Self::open`].
    pub fn open_intact_part(&self, run: &str) -> Result<(Journal, Vec<Record>), JournalError> {
        Journal::open_intact_part(&self.path(run)?)
    }

    /// A run's records, up to the first one that is damaged.
    ///
    /// # Errors
    /// The journal can't be opened, or belongs to a later release or another run.
    pub fn read_intact_part(&self, run: &str) -> Result<Vec<Record>, JournalError> {
        Ok(read_intact_part(&self.path(run)?)?.records)
    }

    /// Whether the run's journal is here, and no process on this machine has it open.
    pub fn is_idle(&self, run: &str) -> bool {
        self.path(run).is_ok_and(|path| is_in_use(&path) == Some(false))
    }

    /// A run's records.
    ///
    /// # Errors
    /// The journal can't be read or trusted.
    pub fn read(&self, run: &str) -> Result<Vec<Record>, JournalError> {
        read_journal(&self.path(run)?)
    }

    /// Ids of all runs, in the order in which they started. The time in an id is that of the plan,
    /// which may be much older. The directory's modification time is when the run was started or
    /// taken over.
    ///
    /// # Errors
    /// The directory can't be read (a missing one means no runs).
    pub fn list(&self) -> Result<Vec<String>, JournalError> {
        let read_error = |source| JournalError::Read { path: self.dir.clone(), source };
        let entries = match fs::read_dir(&self.dir) {
            Ok(entries) => entries,
            Err(e) if e.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            Err(e) => return Err(read_error(e)),
        };
        let mut runs = Vec::new();
        for entry in entries {
            let entry = entry.map_err(read_error)?;
            if let Ok(name) = entry.file_name().into_string()
                && entry.path().join(JOURNAL).exists()
            {
                let started = entry.metadata().and_then(|meta| meta.modified());
                runs.push((started.map_err(read_error)?, name));
            }
        }
        runs.sort();
        Ok(runs.into_iter().map(|(_, name)| name).collect())
    }

    /// Takes the lock of a cluster on this machine; released when dropped, or when this process
    /// ends.
    ///
    /// # Errors
    /// Another process holds it, or the file can't be created.
    pub fn lock(&self, cluster: &str, facts: &LockFacts) -> Result<LocalLock, LocalLockError> {
        let dir = self.dir.join(LOCKS);
        make_dir(&dir).map_err(|source| LocalLockError::Io { path: dir.clone(), source })?;
        LocalLock::take(&dir, cluster, facts)
    }
}

pub(crate) fn make_dir(dir: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(dir)
}
