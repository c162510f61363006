//! The journal: one JSON line per record, each chained to the previous one, so that the history of
//! a run can be trusted.
//!
//! A line is the record's JSON with a last field `chain`: the first 16 hex digits of SHA-256 over
//! the previous chain and the record's JSON. A last line without a newline was cut off by a crash.
//! It is dropped: whatever it announced never started.
//!
//! If a journal is damaged or can't be written, the hosts' copies take its place. Its intact part still
//! says which hosts those are, and which plan they must have.
//!
//! The first line also has the field `format`. Checksums are the same in all formats, so that any
//! release can tell a newer journal from a damaged one.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use runbook_model::event::{Event, Record};
use runbook_model::format::{Format, Newer, Unreadable};
use runbook_model::json::JournalLine;
use serde_json::Value as Json;
use sha2::{Digest, Sha256};

/// Start of the hash chain.
const SEED: &str = "runbook-journal-1";
/// Length of `,"chain":"0123456789abcdef"}`.
const SUFFIX: usize = 28;

/// An empty file next to a journal that lacks its last records. It needs no free block on the disk.
const INCOMPLETE: &str = "incomplete";

/// Why a journal can't be written or trusted.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    #[error("cannot write the journal `{path}`: {source}")]
    Write { path: PathBuf, source: io::Error },
    /// It can't be read.
    #[error("cannot read the journal `{path}`: {source}")]
    Read { path: PathBuf, source: io::Error },
    /// A run with this id already has a journal.
    #[error("run `{run}` already has a journal: `{path}`")]
    Exists { run: String, path: PathBuf },
    /// A record doesn't match its checksum, or the previous one is missing.
    #[error("the journal `{path}` was damaged or edited: record {record} (line {line}) {what}")]
    Corrupt {
        path: PathBuf,
        /// Sequence number of the first invalid record.
        record: u64,
        /// Line number, from 1.
        line: usize,
        /// What is wrong with it.
        what: &'static str,
    },
    #[error("the journal `{path}` lacks its last records, because they couldn't be written")]
    Incomplete { path: PathBuf },
    /// A later release wrote it.
    #[error("run `{run}` has a journal {newer}")]
    Newer { run: String, newer: Newer },
    /// It is the journal of another run.
    #[error("the journal `{path}` belongs to run `{found}`")]
    Foreign { path: PathBuf, found: String },
    /// Another process is working on this run.
    #[error("run `{run}` is in progress in another process on this control node")]
    Busy { run: String },
    /// A run id must be a plain name, because it becomes a directory.
    #[error("`{run}` is not a run id")]
    RunId {
        /// As given.
        run: String,
    },
}

impl JournalError {
    /// Why a run has failed whose journal can't be written.
    pub fn with_cure(&self) -> String {
        format!("{self}; make room on that disk, or make it writable")
    }

    /// Whether the journal has lost records, which the hosts' copies may have.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Corrupt { .. } | Self::Incomplete { .. } => true,
            Self::Read { source, .. } => source.kind() != io::ErrorKind::NotFound,
            Self::Write { .. }
            | Self::Exists { .. }
            | Self::Newer { .. }
            | Self::Foreign { .. }
            | Self::Busy { .. }
            | Self::RunId { .. } => false,
        }
    }
}

/// Stores a run's records. Nothing is done to a host before the intent is recorded.
pub trait Ledger: Send {
    /// Appends all events or returns an error; those for which [`needs_sync`] is true are on disk
    /// when this returns.
    ///
    /// # Errors
    /// The records can't be written.
    fn append(&mut self, events: &[Event], at_ms: i64) -> Result<(), JournalError>;

    /// All lines so far, for the hosts' copies. If it is empty, the hosts keep no copy.
    fn text(&self) -> &str {
        ""
    }

    /// After a failed append: from now on, records only go into [`Self::text`]. Returns false if this
    /// ledger can't do that.
    fn continue_in_memory(&mut self) -> bool {
        false
    }
}

/// Whether the record must be on disk before the run continues. The others are written at once and
/// reach the disk with the next of these: after a power cut, a lost outcome can be asked from the
/// host, but a lost intent would be gone for good.
pub const fn needs_sync(event: &Event) -> bool {
    matches!(
        event,
        Event::RunStarted { .. }
            | Event::Continued { .. }
            | Event::WorkIntended { .. }
            | Event::Confirmed { .. }
            | Event::IrreversiblePassed
            | Event::StopRequested
            | Event::RollbackStarted { .. }
            | Event::RunEnded { .. }
    )
}

/// A journal on disk, open for appending.
#[derive(Debug)]
pub struct Journal {
    file: File,
    path: PathBuf,
    text: String,
    chain: String,
    seq: u64,
    /// Why the file has less than the whole journal. `text` is then its intact part.
    damage: Option<JournalError>,
    is_in_memory: bool,
}

impl Journal {
    /// Creates an empty journal (0600); the directory must exist and is fsynced.
    ///
    /// # Errors
    /// The file exists, or can't be created.
    pub fn create(path: &Path) -> Result<Self, JournalError> {
        let create_error = |source: io::Error| match source.kind() {
            io::ErrorKind::AlreadyExists => JournalError::Exists {
                run: run_id(path).unwrap_or_default(),
                path: path.to_owned(),
            },
            _ => JournalError::Write { path: path.to_owned(), source },
        };
        let file = OpenOptions::new()
            .append(true)
            .create_new(true)
            .mode(0o600)
            .open(path)
            .map_err(create_error)?;
        if let Some(dir) = path.parent() {
            File::open(dir).and_then(|d| d.sync_all()).map_err(create_error)?;
        }
        lock(&file, path)?;
        Ok(Self {
            file,
            path: path.to_owned(),
            text: String::new(),
            chain: SEED.to_owned(),
            seq: 0,
            damage: None,
            is_in_memory: false,
        })
    }

    /// Opens a journal to continue it; an incomplete last line is cut off.
    ///
    /// # Errors
    /// It can't be read, trusted or written, or another process is working on the run.
    pub fn open(path: &Path) -> Result<(Self, Vec<Record>), JournalError> {
        let (mut journal, records) = Self::open_intact_part(path)?;
        journal.damage.take().map_or(Ok((journal, records)), Err)
    }

    /// The same, but a journal with [damage](Self::damage) is opened, too. It can only be continued
    /// after [`Self::adopt`].
    ///
    /// # Errors
    /// Like [`Self::open`].
    pub fn open_intact_part(path: &Path) -> Result<(Self, Vec<Record>), JournalError> {
        let write_error = |source: io::Error| match source.kind() {
            io::ErrorKind::NotFound => JournalError::Read { path: path.to_owned(), source },
            _ => JournalError::Write { path: path.to_owned(), source },
        };
        let mut file =
            OpenOptions::new().read(true).append(true).open(path).map_err(write_error)?;
        // Before it is read: another process may be in the middle of writing a line.
        lock(&file, path)?;
        let (valid, text) = read_file(&mut file, path)?;
        if valid.damage.is_none() {
            file.set_len(valid.bytes as u64).map_err(write_error)?;
        }
        let journal = Self {
            file,
            path: path.to_owned(),
            text: String::from_utf8_lossy(&text[..valid.bytes]).into_owned(),
            chain: valid.chain,
            seq: valid.records.len() as u64,
            damage: valid.damage,
            is_in_memory: false,
        };
        Ok((journal, valid.records))
    }

    pub const fn damage(&self) -> Option<&JournalError> {
        self.damage.as_ref()
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Continues with another copy of the same journal. Records that only this one has are kept in a
    /// file next to it.
    ///
    /// # Errors
    /// The copy isn't valid, or a file can't be written.
    pub fn adopt(&mut self, text: &str) -> Result<(), JournalError> {
        let valid = decode(&self.path, text.as_bytes())?.whole()?;
        let mut write = || {
            let former = self.path.with_file_name(format!("superseded-{}.jsonl", self.chain));
            if !text.starts_with(&self.text) {
                fs::copy(&self.path, former)?;
            } else if matches!(self.damage, Some(JournalError::Corrupt { .. })) {
                // Someone may want to know what has damaged it, but the run comes first.
                let _ = fs::copy(&self.path, former);
            }
            let pairs = self.text.split_inclusive('\n').zip(text.split_inclusive('\n'));
            let common = pairs.take_while(|(a, b)| a == b).map(|(a, _)| a.len()).sum();
            self.file.set_len(common as u64)?;
            self.file.write_all(&text.as_bytes()[common..valid.bytes])?;
            self.file.sync_data()?;
            match fs::remove_file(self.path.with_file_name(INCOMPLETE)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
                Ok(()) | Err(_) => Ok(()),
            }
        };
        write().map_err(|source| JournalError::Write { path: self.path.clone(), source })?;
        text[..valid.bytes].clone_into(&mut self.text);
        self.damage = None;
        (self.seq, self.chain) = (valid.records.len() as u64, valid.chain);
        Ok(())
    }
}

impl Ledger for Journal {
    fn append(&mut self, events: &[Event], at_ms: i64) -> Result<(), JournalError> {
        let write_error = |source| JournalError::Write { path: self.path.clone(), source };
        let mut text = String::new();
        let mut seq = self.seq;
        let mut chain = self.chain.clone();
        for event in events.iter().filter(|e| e.is_durable()) {
            let line = JournalLine {
                format: (seq == 0).then_some(Format::JOURNAL.newest),
                seq,
                at_ms,
                event,
            };
            let json = line.to_json().map_err(|e| write_error(e.into()))?;
            chain = chain_hash(&chain, &json);
            // INVARIANT: a record is a JSON object, so it ends with `}`.
            text.push_str(json.strip_suffix('}').unwrap_or(&json));
            text.push_str(",\"chain\":\"");
            text.push_str(&chain);
            text.push_str("\"}\n");
            seq += 1;
        }
        if !self.is_in_memory {
            self.file.write_all(text.as_bytes()).map_err(write_error)?;
            if events.iter().any(needs_sync) {
                self.file.sync_data().map_err(write_error)?;
            }
        }
        (self.seq, self.chain) = (seq, chain);
        self.text.push_str(&text);
        Ok(())
    }

    fn text(&self) -> &str {
        &self.text
    }

    fn continue_in_memory(&mut self) -> bool {
        // Without the mark, the journal looks like that of a killed process, and the hosts' longer
        // copies still win.
        let _ = File::create(self.path.with_file_name(INCOMPLETE));
        self.is_in_memory = true;
        true
    }
}

/// Only one process may write a journal; the operating system releases the lock when the process
/// ends.
fn lock(file: &File, path: &Path) -> Result<(), JournalError> {
    match file.try_lock() {
        Ok(()) => Ok(()),
        Err(TryLockError::WouldBlock) => {
            Err(JournalError::Busy { run: run_id(path).unwrap_or_default() })
        }
        Err(TryLockError::Error(source)) => {
            Err(JournalError::Write { path: path.to_owned(), source })
        }
    }
}

/// Reads a journal; an incomplete last line is ignored.
///
/// # Errors
/// It can't be read, or a record doesn't match its checksum.
pub fn read_journal(path: &Path) -> Result<Vec<Record>, JournalError> {
    read_intact_part(path)?.whole().map(|valid| valid.records)
}

pub(crate) fn read_intact_part(path: &Path) -> Result<ValidPrefix, JournalError> {
    let read_error = |source| JournalError::Read { path: path.to_owned(), source };
    Ok(read_file(&mut File::open(path).map_err(read_error)?, path)?.0)
}

/// Whether a process has the journal open to write it. None if that can't be told.
pub(crate) fn is_in_use(path: &Path) -> Option<bool> {
    match File::open(path).ok()?.try_lock_shared() {
        Ok(()) => Some(false),
        Err(TryLockError::WouldBlock) => Some(true),
        Err(TryLockError::Error(_)) => None,
    }
}

/// Also returns the bytes that could be read.
fn read_file(file: &mut File, path: &Path) -> Result<(ValidPrefix, Vec<u8>), JournalError> {
    let mut text = Vec::new();
    let read = file.read_to_end(&mut text);
    let mut valid = decode(path, &text)?;
    let path = path.to_owned();
    if let Err(source) = read {
        valid.damage = Some(JournalError::Read { path, source });
    } else if path.with_file_name(INCOMPLETE).exists() {
        valid.damage.get_or_insert(JournalError::Incomplete { path });
    }
    Ok((valid, text))
}

/// The records in a copy of a run's journal; an incomplete last line is ignored.
pub(crate) fn parse_copy(run: &str, text: &[u8]) -> Result<Vec<Record>, JournalError> {
    decode(&Path::new(run).join("copy"), text)?.whole().map(|valid| valid.records)
}

/// The valid part of a journal's text.
pub(crate) struct ValidPrefix {
    pub records: Vec<Record>,
    /// Length of the complete lines in bytes.
    bytes: usize,
    chain: String,
    /// Why the rest is lost.
    damage: Option<JournalError>,
}

impl ValidPrefix {
    fn whole(mut self) -> Result<Self, JournalError> {
        self.damage.take().map_or(Ok(self), Err)
    }
}

fn decode(path: &Path, text: &[u8]) -> Result<ValidPrefix, JournalError> {
    let mut valid =
        ValidPrefix { records: Vec::new(), bytes: 0, chain: SEED.to_owned(), damage: None };
    match decode_into(&mut valid, path, text) {
        Err(error) if error.is_damage() => valid.damage = Some(error),
        decoded => decoded?,
    }
    Ok(valid)
}

fn decode_into(valid: &mut ValidPrefix, path: &Path, text: &[u8]) -> Result<(), JournalError> {
    let complete = text.iter().rposition(|b| *b == b'\n').map_or(0, |n| n + 1);
    for (index, line) in text[..complete].split_inclusive(|b| *b == b'\n').enumerate() {
        let corrupt = |what| JournalError::Corrupt {
            path: path.to_owned(),
            record: index as u64,
            line: index + 1,
            what,
        };
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let (json, chain) = split_line(line).ok_or_else(|| corrupt("has no checksum"))?;
        if chain_hash(&valid.chain, &json) != chain {
            return Err(corrupt("does not match its checksum"));
        }
        let record = parse_record(&json, index == 0).map_err(|error| match error {
            Unreadable::Newer(newer) => {
                JournalError::Newer { run: run_id(path).unwrap_or_default(), newer }
            }
            Unreadable::Invalid(_) => corrupt("has an unknown format"),
        })?;
        if record.seq != index as u64 {
            return Err(corrupt("is out of order"));
        }
        if let (Event::RunStarted { plan, .. }, Some(run)) = (&record.event, run_id(path))
            && plan.run != run
        {
            return Err(JournalError::Foreign { path: path.to_owned(), found: plan.run.clone() });
        }
        valid.chain = chain;
        valid.bytes += line.len() + 1;
        valid.records.push(record);
    }
    Ok(())
}

fn parse_record(json: &str, is_first: bool) -> Result<Record, Unreadable> {
    if is_first {
        check_versions(json).map_err(Unreadable::Newer)?;
    }
    let JournalLine { seq, at_ms, event, .. } = JournalLine::read_whole(json)?;
    Ok(Record { seq, at_ms, event })
}

/// Reads only the versions in the first line, because everything else may have changed.
fn check_versions(json: &str) -> Result<(), Newer> {
    let line: Json = serde_json::from_str(json).unwrap_or_default();
    Format::JOURNAL.check(line["format"].as_u64().unwrap_or(1))?;
    Format::PLAN.check(line["event"]["plan"]["version"].as_u64().unwrap_or(1))
}

/// A line's record as it was hashed, and its `chain`.
fn split_line(line: &[u8]) -> Option<(String, String)> {
    let line = std::str::from_utf8(line).ok()?;
    let (json, suffix) = line.split_at_checked(line.len().checked_sub(SUFFIX)?)?;
    let chain = suffix.strip_prefix(",\"chain\":\"")?.strip_suffix("\"}")?;
    Some((format!("{json}}}"), chain.to_owned()))
}

fn chain_hash(previous: &str, json: &str) -> String {
    let mut hash = Sha256::new();
    hash.update(previous.as_bytes());
    hash.update(json.as_bytes());
    hex::encode(&hash.finalize()[..8])
}

/// The run's id: the name of the journal's directory.
fn run_id(path: &Path) -> Option<String> {
    Some(path.parent()?.file_name()?.to_str()?.to_owned())
}
