//! The journal: one JSON line per record, each chained to the previous one, so that the history of
//! a run can be trusted.
//!
//! A line is the record's JSON with a last field `chain`: the first 16 hex digits of SHA-256 over
//! the previous chain and the record's JSON. A last line without a newline was cut off by a crash.
//! It is dropped: whatever it announced never started.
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

/// Why a journal can't be written or trusted.
#[derive(Debug, thiserror::Error)]
pub enum JournalError {
    /// It can't be written: nothing more is sent to any host.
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
        })
    }

    /// Opens a journal to continue it; an incomplete last line is cut off.
    ///
    /// # Errors
    /// It can't be read, trusted or written, or another process is working on the run.
    pub fn open(path: &Path) -> Result<(Self, Vec<Record>), JournalError> {
        let read_error = |source| JournalError::Read { path: path.to_owned(), source };
        let mut file = OpenOptions::new().read(true).append(true).open(path).map_err(read_error)?;
        // Before it is read: another process may be in the middle of writing a line.
        lock(&file, path)?;
        let mut text = Vec::new();
        file.read_to_end(&mut text).map_err(read_error)?;
        let valid = decode(path, &text)?;
        file.set_len(valid.bytes as u64)
            .map_err(|source| JournalError::Write { path: path.to_owned(), source })?;
        let journal = Self {
            file,
            path: path.to_owned(),
            text: String::from_utf8_lossy(&text[..valid.bytes]).into_owned(),
            chain: valid.chain,
            seq: valid.records.len() as u64,
        };
        Ok((journal, valid.records))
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
        let valid = decode(&self.path, text.as_bytes())?;
        let mut write = || {
            let mut common = self.text.len();
            if !text.starts_with(&self.text) {
                let former = format!("superseded-{}.jsonl", self.chain);
                fs::copy(&self.path, self.path.with_file_name(former))?;
                let pairs = self.text.split_inclusive('\n').zip(text.split_inclusive('\n'));
                common = pairs.take_while(|(a, b)| a == b).map(|(a, _)| a.len()).sum();
                self.file.set_len(common as u64)?;
            }
            self.file.write_all(&text.as_bytes()[common..valid.bytes])?;
            self.file.sync_data()
        };
        write().map_err(|source| JournalError::Write { path: self.path.clone(), source })?;
        text[..valid.bytes].clone_into(&mut self.text);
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
        self.file.write_all(text.as_bytes()).map_err(write_error)?;
        if events.iter().any(needs_sync) {
            self.file.sync_data().map_err(write_error)?;
        }
        (self.seq, self.chain) = (seq, chain);
        self.text.push_str(&text);
        Ok(())
    }

    fn text(&self) -> &str {
        &self.text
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
    let text =
        fs::read(path).map_err(|source| JournalError::Read { path: path.to_owned(), source })?;
    decode(path, &text).map(|valid| valid.records)
}

/// The records in a copy of a run's journal; an incomplete last line is ignored.
pub(crate) fn parse_copy(run: &str, text: &[u8]) -> Result<Vec<Record>, JournalError> {
    decode(&Path::new(run).join("copy"), text).map(|valid| valid.records)
}

/// The valid part of a journal's text.
struct ValidPrefix {
    records: Vec<Record>,
    /// Length of the complete lines in bytes.
    bytes: usize,
    chain: String,
}

fn decode(path: &Path, text: &[u8]) -> Result<ValidPrefix, JournalError> {
    let mut valid = ValidPrefix { records: Vec::new(), bytes: 0, chain: SEED.to_owned() };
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
    Ok(valid)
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
