//! Compiles the programs that send a member's data to the control host.

use std::ops::Range;

use runbook_model::facts::V2Query;
use runbook_model::host::MemberSpec;

use crate::action::{ENGINE, tool_word};
use crate::names::{BadValue, normalize_path};
use crate::quote::words;
use crate::{ProgramContext, wrap_program};

const DISK: &str = include_str!("disk.sh");

fn program(context: &ProgramContext<'_>, call: &[String]) -> Result<String, BadValue> {
    let assignments = context.assignments()?;
    let call = words(call)?;
    let member = context.member_variables()?;
    Ok(wrap_program(&[ENGINE, DISK], &format!("{assignments}{member}{call}\nexit")))
}

/// How much of a database to send.
#[derive(Clone, Copy, Debug)]
pub enum DatabasePart {
    None,
    /// The size of a block in bytes, and its number. The first block comes with the stamp.
    Block(u64, u64),
    /// Only what tells whether it has changed.
    Stamp,
}

/// What the control node has already. The host compares it with its files, and only sends the rest.
#[derive(Clone, Debug)]
pub enum KnownData {
    /// The first block of the database with this stamp.
    Database(String),
    /// The first bytes of a WAL file, with their checksum as `cksum` computes it.
    Log { name: String, length: u64, checksum: u64 },
}

impl KnownData {
    fn word(&self) -> String {
        match self {
            Self::Database(stamp) => format!("db:{stamp}"),
            Self::Log { name, length, checksum } => format!("{name}:{checksum}-{length}"),
        }
    }
}

/// A program that sends a part of the database, and then the WAL from the file with the entry
/// `log_from` on.
pub fn send_data(
    context: &ProgramContext<'_>,
    spec: &MemberSpec,
    part: DatabasePart,
    log_from: Option<u64>,
    known: &[KnownData],
) -> Result<String, BadValue> {
    let V2Query { snap_dir, wal_dir } = V2Query::of(spec);
    // Names and stamps come from the host. With a space, one would be taken for two.
    let known = known.iter().map(KnownData::word);
    let known: Vec<_> = known.filter(|word| !word.contains(' ')).collect();
    let call = [
        "send_data".to_owned(),
        normalize_path(&snap_dir)?,
        match part {
            DatabasePart::None => String::new(),
            DatabasePart::Block(size, number) => format!("{size}:{number}"),
            DatabasePart::Stamp => "stamp".to_owned(),
        },
        normalize_path(&wal_dir)?,
        log_from.map_or_else(String::new, |index| index.to_string()),
        known.join(" "),
    ];
    program(context, &call)
}

/// How a file travels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Encoding {
    Plain,
    /// With the host's fastest tool, unless there are only a few bytes.
    Compressed,
}

/// A program that sends some bytes of a file.
pub fn send_part(
    context: &ProgramContext<'_>,
    path: &str,
    part: &Range<u64>,
    encoding: Encoding,
) -> Result<String, BadValue> {
    let offset = part.start.to_string();
    let length = (part.end - part.start).to_string();
    let call = ["packed", &length, "send_part", path, &offset, &length].map(str::to_owned);
    match encoding {
        Encoding::Plain => program(context, &call[2..]),
        Encoding::Compressed => program(context, &call),
    }
}

/// A program that sends the member's newest Raft snapshot, as if it were a database.
pub fn send_raft_snapshot(
    context: &ProgramContext<'_>,
    spec: &MemberSpec,
) -> Result<String, BadValue> {
    let dir = normalize_path(&V2Query::of(spec).snap_dir)?;
    program(context, &["send_raft_snapshot".to_owned(), dir])
}

/// A program that searches the log's files with the entries after `index` for a regular expression.
pub fn search_log(
    context: &ProgramContext<'_>,
    spec: &MemberSpec,
    index: u64,
    pattern: &str,
) -> Result<String, BadValue> {
    let dir = normalize_path(&V2Query::of(spec).wal_dir)?;
    program(context, &["search_log".to_owned(), dir, index.to_string(), pattern.to_owned()])
}

/// A program that sends a file that a run has uploaded, as if it were a database.
pub fn send_upload(context: &ProgramContext<'_>, path: &str) -> Result<String, BadValue> {
    program(context, &["send_upload".to_owned(), normalize_path(path)?])
}

/// A program that has etcd's `tool` check the database of a stopped member.
pub fn check_database(
    context: &ProgramContext<'_>,
    spec: &MemberSpec,
    tool: &str,
    limit_s: u64,
) -> Result<String, BadValue> {
    let call = [
        "check_database".to_owned(),
        tool_word(tool)?,
        normalize_path(&format!("{}/db", V2Query::of(spec).snap_dir))?,
        limit_s.to_string(),
    ];
    program(context, &call)
}

/// Lists the files below a directory, or the file that a path names or continues into.
///
/// # Errors
/// If the path can't be passed to a shell.
pub fn list_files(
    context: &ProgramContext<'_>,
    path: &str,
    limit: usize,
) -> Result<String, BadValue> {
    program(context, &["list_files".to_owned(), normalize_path(path)?, limit.to_string()])
}

/// Sends one block of `size` bytes.
///
/// # Errors
/// If the path can't be passed to a shell.
pub fn send_block(
    context: &ProgramContext<'_>,
    path: &str,
    size: u64,
    number: u64,
) -> Result<String, BadValue> {
    program(context, &["send_block".to_owned(), normalize_path(path)?, format!("{size}:{number}")])
}

/// The arguments of [`replay`].
#[derive(Debug)]
pub struct Replay<'a> {
    pub etcd: &'a str,
    /// The tool that restores snapshots.
    pub tool: &'a str,
    pub log_bytes: u64,
    /// Zero for an empty database, and for one that the host has.
    pub database_bytes: u64,
    /// The path and the SHA-256 of the database, if the host has it.
    pub own: Option<(&'a str, &'a str)>,
    pub limit_s: u64,
    /// The free space without which nothing is written.
    pub room_bytes: u64,
}

impl Replay<'_> {
    /// The name of the temporary member, and its cluster's token.
    pub const NAME: &'static str = "replay";
    pub const PEER_URL: &'static str = runbook_model::snapshot::REPLAY_PEER_URL;
}

/// A program that reads a log and a database, and sends the database with the log applied.
pub fn replay(
    context: &ProgramContext<'_>,
    spec: &MemberSpec,
    replay: &Replay<'_>,
) -> Result<String, BadValue> {
    let call = [
        "replay".to_owned(),
        normalize_path(&spec.data_dir)?,
        tool_word(replay.etcd)?,
        tool_word(replay.tool)?,
        Replay::NAME.to_owned(),
        Replay::PEER_URL.to_owned(),
        replay.log_bytes.to_string(),
        replay.database_bytes.to_string(),
        replay.limit_s.to_string(),
        replay.own.unwrap_or_default().0.to_owned(),
        replay.own.unwrap_or_default().1.to_owned(),
        replay.room_bytes.to_string(),
    ];
    program(context, &call)
}
