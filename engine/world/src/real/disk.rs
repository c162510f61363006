//! Takes a member's data from its disk, without asking the member.

use std::path::PathBuf;
use std::time::Duration;

use runbook_backups::TemporaryFile;
use runbook_model::diagnosis::last_words;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::stored::{StoredData, StoredDatabase, StoredLog};
use runbook_snapshot::{Allow, Wal, WalReader, verify};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::time::timeout;

use super::snapshot::alarms;
use super::world::RealWorld;
use crate::frame;
use crate::program::{self, BadValue, ProgramContext};
use crate::text::escape_line;
use crate::transport::{ChannelOutput, LinkError};

const CHUNK_BYTES: usize = 256 << 10;
const LINE_BYTES: u64 = 64 << 10;

/// What a host has sent.
pub(super) struct Disk {
    pub stored: StoredData,
    pub database: Option<TemporaryFile>,
    pub wal: Option<Wal>,
}

impl RealWorld {
    pub(super) async fn read_disk(
        &self,
        spec: &MemberSpec,
        with_database: bool,
    ) -> Result<Disk, String> {
        let idle = Duration::from_secs(self.state.settings.probe_timeout_s);
        let compile =
            |context: &ProgramContext<'_>| program::send_data(context, spec, with_database);
        self.receive(spec, "", idle, compile).await
    }

    /// Fetches a file that a run has uploaded to a host.
    ///
    /// # Errors
    /// If it can't be read there, or stored here.
    pub async fn fetch_upload(&self, host: &HostName, path: &str) -> Result<TemporaryFile, String> {
        let idle = Duration::from_secs(self.state.settings.probe_timeout_s);
        let compile = |context: &ProgramContext<'_>| program::send_upload(context, path);
        let (file, _) = self.receive_files(host, "", idle, compile).await?;
        file.ok_or_else(|| "the host sent no file".to_owned())
    }

    /// The member's database with every write that can be saved from its log, and that log.
    pub(super) async fn salvage(
        &self,
        spec: &MemberSpec,
        etcd: &str,
        run: &str,
        limit: Duration,
    ) -> Result<(TemporaryFile, Wal), String> {
        let disk = self.read_disk(spec, true).await?;
        let database = sound_database(&disk)?;
        let log = disk.stored.log.as_ref();
        let pending = log.map_or(0, |log| log.entries_after(database));
        let wal = disk.wal.unwrap_or_default();
        let mut file = disk.database;
        if pending > 0 {
            let compile = |context: &ProgramContext<'_>| {
                program::replay(context, spec, etcd, &wal, limit.as_secs())
            };
            // Make room for the second copy.
            drop(file);
            let replayed = self.receive(spec, run, limit, compile).await?;
            let (reached, wanted) = (sound_database(&replayed)?.applied_index, wal.last_index);
            if reached < wanted {
                return Err(format!(
                    "etcd applied its log only up to entry {reached} of {wanted}"
                ));
            }
            file = replayed.database;
        }
        Ok((file.ok_or("it has no database")?, wal))
    }

    /// Runs a program of `disk.sh`. `idle` is how long it may send nothing.
    async fn receive(
        &self,
        spec: &MemberSpec,
        run: &str,
        idle: Duration,
        compile: impl Fn(&ProgramContext<'_>) -> Result<String, BadValue>,
    ) -> Result<Disk, String> {
        let (database, wal) = self.receive_files(&spec.host, run, idle, compile).await?;
        let examined = match database.as_ref().map(TemporaryFile::path) {
            Some(path) => Some(
                tokio::task::spawn_blocking(|| examine(path))
                    .await
                    .map_err(text)?,
            ),
            None => None,
        };
        let stored = StoredData {
            database: examined,
            log: wal.as_ref().map(describe),
        };
        Ok(Disk {
            stored,
            database,
            wal,
        })
    }

    async fn receive_files(
        &self,
        host: &HostName,
        run: &str,
        idle: Duration,
        compile: impl Fn(&ProgramContext<'_>) -> Result<String, BadValue>,
    ) -> Result<(Option<TemporaryFile>, Option<Wal>), String> {
        let link = self.state.link(host).map_err(text)?;
        let nonce = frame::nonce().map_err(text)?;
        let context = self.context(&nonce, host, "", run);
        // In a shell of its own, which ends when the channel is dropped before the zeros of the log.
        let started = link.run_with_input(&compile(&context).map_err(text)?).await;
        let mut channel = started.map_err(|error| match error {
            LinkError::NotSent(error) => error.to_string(),
            LinkError::Lost(detail) => detail,
        })?;
        let output = BufReader::with_capacity(CHUNK_BYTES, &mut channel.output);
        let files = Files {
            output,
            nonce: &nonce,
            idle,
        };
        files.read().await
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}

fn sound_database(disk: &Disk) -> Result<&StoredDatabase, String> {
    match &disk.stored.database {
        Some(Ok(database)) => Ok(database),
        Some(Err(damage)) => Err(format!("its database is damaged: {damage}")),
        None => Err("it has no database".to_owned()),
    }
}

fn examine(path: PathBuf) -> Result<StoredDatabase, String> {
    let verified = verify(&path, None, Allow { missing_hash: true }).map_err(|error| {
        let first = error.reasons().first();
        first.map_or_else(|| error.to_string(), ToString::to_string)
    })?;
    let database = verified.database();
    Ok(StoredDatabase {
        // A database that was never written to is at revision 1, but contains no record of it.
        revision: database.current_revision().max(1),
        applied_index: database.meta.consistent_index.unwrap_or(0),
        term: database.meta.term,
        size: database.total_size,
        member_ids: database.members.iter().map(|member| member.id).collect(),
        alarms: alarms(database),
        compact_revision: database.compact_revision,
        ..StoredDatabase::default()
    })
}

fn describe(wal: &Wal) -> StoredLog {
    StoredLog {
        cluster_id: wal.cluster_id,
        last_index: wal.last_index,
        last_term: wal.last_term,
        snapshot_index: wal.snapshot_index,
        damage: wal.damage.as_ref().map(|text| escape_line(text.as_bytes())),
    }
}

/// The output of a program of `disk.sh`.
struct Files<'a> {
    output: BufReader<&'a mut ChannelOutput>,
    nonce: &'a str,
    idle: Duration,
}

impl Files<'_> {
    async fn read(mut self) -> Result<(Option<TemporaryFile>, Option<Wal>), String> {
        let (mut database, mut log) = (None, None::<WalReader>);
        while !log.as_ref().is_some_and(WalReader::is_done) {
            let head = self.next_frame().await?;
            let (tag, rest) = head.split_once(' ').unwrap_or((&head, ""));
            let (size, name) = rest.split_once(' ').unwrap_or_default();
            let mut left = size.parse().unwrap_or(0);
            match tag {
                "end" => break,
                "error" => return Err(escape_line(rest.as_bytes())),
                "database" => database = Some(self.save(left).await?),
                "log" | "last-log" => {
                    let reader = log.get_or_insert_default();
                    reader.start_file(name, left, tag == "last-log");
                    while left > 0 && !reader.is_done() {
                        reader.feed(&self.next_chunk(&mut left).await?);
                    }
                }
                "failed" => {
                    let said = self.next_chunk(&mut left).await.unwrap_or_default();
                    let said = last_words(&String::from_utf8_lossy(&said));
                    let said =
                        escape_line(said.as_deref().unwrap_or("it gave no reason").as_bytes());
                    return Err(format!(
                        "etcd exited while it applied the log to a copy: {said}"
                    ));
                }
                _ => {}
            }
        }
        Ok((database, log.map(WalReader::finish)))
    }

    async fn save(&mut self, mut left: u64) -> Result<TemporaryFile, String> {
        let copy = TemporaryFile::create().map_err(text)?;
        let failed = |error| copy.failed(error).to_string();
        let mut file = tokio::fs::File::from_std(copy.reopen().map_err(failed)?);
        while left > 0 {
            let chunk = self.next_chunk(&mut left).await?;
            file.write_all(&chunk).await.map_err(failed)?;
        }
        file.flush().await.map_err(failed)?;
        Ok(copy)
    }

    /// The words of the next frame. Anything before it is noise, such as a login's banner.
    async fn next_frame(&mut self) -> Result<String, String> {
        loop {
            let mut line = Vec::new();
            let mut limited = (&mut self.output).take(LINE_BYTES);
            arrived(
                timeout(self.idle, limited.read_until(b'\n', &mut line))
                    .await
                    .ok(),
            )?;
            if let Some(words) = String::from_utf8_lossy(&line).strip_prefix(self.nonce) {
                return Ok(words.trim().to_owned());
            }
        }
    }

    /// The next bytes of a file, of which `left` are still to come.
    async fn next_chunk(&mut self, left: &mut u64) -> Result<Vec<u8>, String> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let mut limited = (&mut self.output).take(*left);
        arrived(timeout(self.idle, limited.read_buf(&mut chunk)).await.ok())?;
        *left -= chunk.len() as u64;
        Ok(chunk)
    }
}

/// Checks the result of a read, which is none after a timeout.
fn arrived(read: Option<std::io::Result<usize>>) -> Result<(), String> {
    match read {
        Some(Ok(1..)) => Ok(()),
        Some(Ok(0)) => Err("its files end early: the disk or the connection has failed".to_owned()),
        Some(Err(error)) => Err(format!(
            "the connection failed while its files were read: {error}"
        )),
        None => Err("its host stopped sending its files".to_owned()),
    }
}
