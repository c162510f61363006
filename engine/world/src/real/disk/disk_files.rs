//! Runs the programs of `disk.sh`, and receives the files that they send.

use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::mpsc::Sender;
use std::time::Duration;

use async_compression::tokio::bufread::{GzipDecoder, ZstdDecoder};
use runbook_backups::{MAX_TREE_FILES, TemporaryFile};
use runbook_host::text::escape_line;
use runbook_host::{BadValue, ProgramContext};
use runbook_model::etcd_log::last_words;
use runbook_model::host::HostName;
use runbook_snapshot::Wal;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite,
    AsyncWriteExt as _, BufReader,
};
use tokio::time::timeout;

use super::disk_blocks::BLOCK_BYTES;
use super::disk_error::DiskError;
use super::log_receiver::LogReceiver;
use crate::frame;
use crate::real::transfer::meter::Meter;
use crate::real::world::RealWorld;
use crate::transport::enlarge_pipe;

const CHUNK_BYTES: usize = 256 << 10;
const WRITE_BYTES: usize = 1 << 20;
const LINE_BYTES: u64 = 64 << 10;

/// How to run a program.
pub(crate) struct Transfer<'a> {
    /// Empty if the program only reads.
    pub run: &'a str,
    /// How long it may send nothing.
    pub idle: Duration,
    pub input: Option<Pin<Box<dyn AsyncRead + Send + 'a>>>,
    /// Counts the bytes of `input`.
    pub meter: Option<Meter>,
    pub log: Option<&'a mut LogReceiver>,
    /// Where a part of a file belongs.
    pub part: Option<(&'a TemporaryFile, Range<u64>)>,
    /// Gets the end of each write to that part. It's dropped after the last write, even if the
    /// transfer is canceled.
    pub written: Option<Sender<u64>>,
    /// The file that the host's changes apply to. None for an empty one.
    pub base: Option<&'a Path>,
}

/// What tells whether a database has changed.
pub(crate) struct Stamp {
    /// Of its host.
    pub cores: u64,
    pub digest: String,
    pub path: String,
}

/// What a host has sent.
#[derive(Default)]
pub(crate) struct Sent {
    /// Bytes of the database.
    pub size: u64,
    /// When the database last changed.
    pub changed_s: Option<i64>,
    pub stamp: Option<Stamp>,
    pub database: Option<TemporaryFile>,
    /// The digest of the host's whole database, if only its changes were sent.
    pub sha256: Option<String>,
    pub block: Option<Vec<u8>>,
    /// Listed files: the size of each, and its time and path.
    pub files: Vec<(u64, String)>,
    pub wal: Option<Arc<Wal>>,
    /// The indexes in the WAL's older files, which weren't asked for.
    pub skipped_entries: Option<Range<u64>>,
    /// The hash that etcd's tool has printed for a database that it accepts.
    pub checked: Option<String>,
    /// The host has searched the log, without finding the pattern.
    pub has_no_match: bool,
    /// False if the rest of the output wasn't needed.
    has_ended: bool,
}

impl RealWorld {
    /// The usual settings.
    pub(crate) fn transfer<'a>(&self) -> Transfer<'a> {
        Transfer {
            run: "",
            idle: Duration::from_secs(self.state.settings.probe_timeout_s),
            input: None,
            meter: None,
            log: None,
            part: None,
            written: None,
            base: None,
        }
    }

    /// Like [`Self::receive`], for a program that takes no input, and is read to its end. Such a
    /// program needs no login of its own.
    pub(crate) async fn receive_briefly(
        &self,
        host: &HostName,
        compile: impl Fn(&ProgramContext<'_>) -> Result<String, BadValue>,
    ) -> Result<Sent, DiskError> {
        self.receive_with_log(host, &mut LogReceiver::default(), compile).await
    }

    pub(super) async fn receive_with_log(
        &self,
        host: &HostName,
        log: &mut LogReceiver,
        compile: impl Fn(&ProgramContext<'_>) -> Result<String, BadValue>,
    ) -> Result<Sent, DiskError> {
        let link = self.state.link(host)?;
        let nonce = frame::nonce()?;
        let program = compile(&self.context(&nonce, host, "", ""))?;
        let mut channel = link.run(&program).await?;
        let transfer = self.transfer();
        let files = Files {
            output: buffered(&mut channel.output),
            part: None,
            written: None,
            base: None,
            nonce: &nonce,
            idle: transfer.idle,
        };
        match files.read(log).await {
            Ok(sent) => {
                // Otherwise, closing the shell ends the program.
                if sent.has_ended {
                    link.release(channel);
                }
                Ok(sent)
            }
            // The shell may have lost its connection while it was idle.
            Err(DiskError::EndsEarly | DiskError::ConnectionLost(_)) => {
                drop(channel);
                log.finish();
                let transfer = Transfer { log: Some(log), ..self.transfer() };
                Box::pin(self.receive(host, transfer, compile)).await
            }
            Err(error) => Err(error),
        }
    }

    pub(crate) async fn receive(
        &self,
        host: &HostName,
        transfer: Transfer<'_>,
        compile: impl Fn(&ProgramContext<'_>) -> Result<String, BadValue>,
    ) -> Result<Sent, DiskError> {
        let link = self.state.link(host)?;
        let nonce = frame::nonce()?;
        let context = self.context(&nonce, host, "", transfer.run);
        let mut channel = link.run_with_input(&compile(&context)?).await?;
        if transfer.part.is_some() {
            enlarge_pipe(channel.output.as_fd());
        }
        let mut files = Files {
            output: buffered(&mut channel.output),
            part: transfer.part,
            written: transfer.written,
            base: transfer.base,
            nonce: &nonce,
            idle: transfer.idle,
        };
        if let Some(input) = transfer.input {
            // Its first frame shows that the shell has read the program.
            files.next_frame().await?;
            let mut input = BufReader::with_capacity(CHUNK_BYTES, input);
            // A program that stops reading says why in its next frame.
            let _ = send_input(&mut input, &mut channel.input, transfer.meter.as_ref()).await;
        }
        let mut no_log = LogReceiver::default();
        files.read(transfer.log.unwrap_or(&mut no_log)).await
    }
}

async fn send_input(
    input: &mut (impl AsyncBufRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    meter: Option<&Meter>,
) -> std::io::Result<()> {
    let mut sent = 0;
    while let chunk @ [_, ..] = input.fill_buf().await? {
        let length = chunk.len();
        to.write_all(chunk).await?;
        input.consume(length);
        sent += length as u64;
        meter.inspect(|meter| meter.reach(sent));
    }
    to.flush().await
}

pub(crate) fn text(error: impl ToString) -> String {
    error.to_string()
}

type Output<'a> = BufReader<Pin<Box<dyn AsyncRead + Send + 'a>>>;

fn buffered<'a>(stream: impl AsyncRead + Send + 'a) -> Output<'a> {
    BufReader::with_capacity(CHUNK_BYTES, Box::pin(stream))
}

/// The output of a program of `disk.sh`.
struct Files<'a> {
    output: Output<'a>,
    part: Option<(&'a TemporaryFile, Range<u64>)>,
    written: Option<Sender<u64>>,
    base: Option<&'a Path>,
    nonce: &'a str,
    idle: Duration,
}

impl Files<'_> {
    async fn read(mut self, log: &mut LogReceiver) -> Result<Sent, DiskError> {
        let mut sent = Sent::default();
        let mut is_packed = false;
        while !log.is_done() && !sent.has_ended {
            let head = self.next_frame().await?;
            let (tag, rest) = head.split_once(' ').unwrap_or((&head, ""));
            let (size, name) = rest.split_once(' ').unwrap_or((rest, ""));
            let left = size.parse().unwrap_or(0);
            is_packed |= tag == "packed";
            match tag {
                "end" if self.part.is_some() => return Err(DiskError::NotSent("data")),
                "end" => sent.has_ended = true,
                "packed" if rest == "zstd" => self.output = buffered(ZstdDecoder::new(self.output)),
                "packed" => self.output = buffered(GzipDecoder::new(self.output)),
                "stamp" => {
                    sent.stamp = name.split_once(' ').map(|(digest, path)| Stamp {
                        cores: left,
                        digest: digest.to_owned(),
                        path: path.to_owned(),
                    });
                }
                "skipped-entries" => sent.skipped_entries = Some(left..name.parse().unwrap_or(0)),
                "checked" => sent.checked = Some(rest.to_owned()),
                "no-match" => sent.has_no_match = true,
                "part" => {
                    let (file, part) = self.part.take().ok_or(DiskError::TooMuch)?;
                    self.write_to(file, part).await?;
                }
                "error" => return Err(DiskError::Refused(escape_line(rest.as_bytes()))),
                "stat" => (sent.size, sent.changed_s) = (left, name.parse().ok()),
                "database" => sent.database = Some(self.save(left).await?),
                "changes" => {
                    sent.database = Some(self.copy_base(left).await?);
                    (sent.size, sent.sha256) = (left, Some(name.to_owned()));
                }
                "changed" => {
                    let range = name.parse().ok().map(|at: u64| at..at.saturating_add(left));
                    let range = range.filter(|range| range.end <= sent.size);
                    let (file, range) =
                        sent.database.as_ref().zip(range).ok_or(DiskError::TooMuch)?;
                    self.write_to(file, range).await?;
                }
                "file" if sent.files.len() <= MAX_TREE_FILES => {
                    sent.files.push((left, name.to_owned()))
                }
                "block" => sent.block = Some(self.collect(left).await?),
                "log" | "last-log" => self.read_log(log, left, name, tag == "last-log").await?,
                "failed" => {
                    let said = last_words(&String::from_utf8_lossy(&self.collect(left).await?));
                    let said =
                        escape_line(said.as_deref().unwrap_or("it gave no reason").as_bytes());
                    return Err(DiskError::ReplayFailed(said));
                }
                _ => {}
            }
        }
        if is_packed && sent.has_ended {
            // The codec's last bytes would disturb the shell's next program.
            let rest = timeout(self.idle, self.output.fill_buf()).await;
            sent.has_ended = matches!(rest, Ok(Ok([])));
        }
        sent.wal = log.finish();
        Ok(sent)
    }

    /// `words` are the offsets between which the file's bytes follow, and its name. The rest is zeros.
    async fn read_log(
        &mut self,
        log: &mut LogReceiver,
        size: u64,
        words: &str,
        is_last: bool,
    ) -> Result<(), DiskError> {
        let mut words = words.splitn(3, ' ');
        let mut offset = || words.next().and_then(|word| word.parse::<u64>().ok());
        let offsets = offset().zip(offset());
        let (start, end) = offsets
            .filter(|(start, end)| start <= end && *end <= size)
            .ok_or(DiskError::TooMuch)?;
        let name = words.next().unwrap_or_default();

        log.start_file(name, size, start, is_last).await?;
        let mut left = end - start;
        while left > 0 && !log.is_done() {
            log.feed(&self.next_chunk(&mut left).await?);
        }
        if left == 0 {
            log.feed_zeros(size - end);
        }
        Ok(())
    }

    async fn collect(&mut self, size: u64) -> Result<Vec<u8>, DiskError> {
        let mut bytes = Vec::new();
        let mut left = size.min(BLOCK_BYTES);
        while left > 0 {
            bytes.extend(self.next_chunk(&mut left).await?);
        }
        Ok(bytes)
    }

    async fn save(&mut self, size: u64) -> Result<TemporaryFile, DiskError> {
        let copy = TemporaryFile::create()?;
        copy.check_room(size)?;
        self.write_to(&copy, 0..size).await?;
        Ok(copy)
    }

    /// The base, cut or filled with zeros to this size.
    async fn copy_base(&mut self, size: u64) -> Result<TemporaryFile, DiskError> {
        let base = self.base.map(File::open).transpose()?;
        let copy = TemporaryFile::create()?;
        copy.check_room(size)?;
        let fill = move || {
            let filled = copy.reopen().and_then(|mut file| {
                base.map(|mut base| std::io::copy(&mut base, &mut file)).transpose()?;
                file.set_len(size)
            });
            filled.map_err(|error| copy.failed(error))?;
            Ok(copy)
        };
        tokio::task::spawn_blocking(fill).await?
    }

    async fn write_to(&mut self, copy: &TemporaryFile, part: Range<u64>) -> Result<(), DiskError> {
        let failed = |error| DiskError::from(copy.failed(error));
        let mut file = copy.reopen().map_err(failed)?;
        let mut buffer = Vec::new();
        for at in part.clone().step_by(WRITE_BYTES) {
            buffer.resize((part.end - at).min(WRITE_BYTES as u64) as usize, 0);
            let mut filled = 0;
            while filled < buffer.len() {
                let read = timeout(self.idle, self.output.read(&mut buffer[filled..]));
                filled += arrived(read.await.ok())?;
            }
            let written = self.written.clone();
            // tokio's files would copy the bytes once more.
            let write = move || {
                file.write_all_at(&buffer, at)?;
                if let Some(written) = written {
                    // A receiver that has stopped reports its own error.
                    let _ = written.send(at + buffer.len() as u64);
                }
                Ok((file, buffer))
            };
            (file, buffer) = tokio::task::spawn_blocking(write).await?.map_err(failed)?;
        }
        Ok(())
    }

    /// The words of the next frame. Anything before it is noise, such as a login's banner.
    async fn next_frame(&mut self) -> Result<String, DiskError> {
        loop {
            let mut line = Vec::new();
            let mut limited = (&mut self.output).take(LINE_BYTES);
            arrived(timeout(self.idle, limited.read_until(b'\n', &mut line)).await.ok())?;
            if let Some(words) = String::from_utf8_lossy(&line).strip_prefix(self.nonce) {
                return Ok(words.trim().to_owned());
            }
        }
    }

    /// The next bytes of a file, of which `left` are still to come.
    async fn next_chunk(&mut self, left: &mut u64) -> Result<Vec<u8>, DiskError> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES);
        let mut limited = (&mut self.output).take(*left);
        arrived(timeout(self.idle, limited.read_buf(&mut chunk)).await.ok())?;
        *left -= chunk.len() as u64;
        Ok(chunk)
    }
}

/// Checks the result of a read, which is none after a timeout.
fn arrived(read: Option<std::io::Result<usize>>) -> Result<usize, DiskError> {
    match read {
        Some(Ok(count @ 1..)) => Ok(count),
        Some(Ok(0)) => Err(DiskError::EndsEarly),
        Some(Err(error)) => Err(DiskError::ConnectionLost(error.to_string())),
        None => Err(DiskError::Stalled),
    }
}
