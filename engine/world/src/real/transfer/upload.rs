//! Sends files to a host. Files that are already there are skipped, and interrupted transfers are
//! resumed.

use std::fs::File;
use std::io::Read;
use std::ops::Range;
use std::sync::{Arc, OnceLock};

use runbook_backups::{Bottleneck, Codec, TemporaryFile};
use runbook_host::{FileUpload, OwnFiles, PartKey, SMALL_UPLOAD, UploadStep};
use runbook_model::action::{Action, FileContent, Outcome};
use runbook_model::facts::HostError;
use runbook_run::world::Progress;
use runbook_snapshot::{Sha256, VerifiedSnapshot};
use tokio::io::AsyncWriteExt;
use tokio::time::Instant;

use super::file_sender::send_file;
use super::meter::Meter;
use super::own_files::Candidates;
use super::upload_stream::UploadStream;
use crate::frame::{FramePiece, FramePieces};
use crate::real::apply::delivery::{DeliveryResult, ProgramKind};
use crate::real::apply::orders::OrderExecutor;
use crate::real::apply::receipt::connection_error;
use crate::real::apply::receipt_collector::ReceiptCollector;
use crate::transport::{Channel, ChannelInput};

/// A file on the control host.
#[derive(Clone, Debug)]
pub(crate) struct UploadSource {
    /// The action's index in the order.
    index: usize,
    path: String,
    sha256: String,
    size: u64,
    /// The content of a small file; none for a large one, which is streamed.
    content: Option<Vec<u8>>,
    own: Option<OwnFiles>,
    /// The last 32 bytes of a verified snapshot, in hex.
    trailing_hash: Option<String>,
    /// Set if the file came from another host. It's deleted once it was sent.
    _fetched: Option<Arc<TemporaryFile>>,
    /// One for all connections that send the file.
    meter: OnceLock<Meter>,
}

impl UploadSource {
    fn with_trailing_hash(self, verified: Option<&VerifiedSnapshot>) -> Self {
        let same = verified.filter(|file| file.has_trailing_hash() && file.sha256() == self.sha256);
        Self { trailing_hash: same.map(|file| file.report().image_sha256.clone()), ..self }
    }

    fn with_own(self, candidates: Candidates) -> Self {
        let is_large = self.content.is_none();
        let own = is_large.then(|| candidates.compare(&self.path, self.size));
        Self { own: own.flatten(), ..self }
    }
}

/// A file that can't be sent.
struct FailedSource {
    index: usize,
    reason: String,
}

impl OrderExecutor<'_> {
    pub(crate) async fn upload(
        &self,
        key: &PartKey,
        range: Range<usize>,
    ) -> Result<Vec<Outcome>, HostError> {
        let (sources, failed) = self.open_sources(range.clone()).await;
        let ready = range.start..failed.as_ref().map_or(range.end, |f| f.index);
        let mut outcomes = if ready.is_empty() {
            Vec::new()
        } else {
            self.send_ready(key, ready, &sources).await?
        };
        if let Some(FailedSource { reason, .. }) = failed
            && outcomes.iter().all(|o| matches!(o, Outcome::Done { .. }))
        {
            outcomes.push(Outcome::Failed { status: None, reason, output: String::new() });
        }
        outcomes.resize(range.len(), Outcome::NotStarted);
        Ok(outcomes)
    }

    /// The files to send, up to the first one that can't be sent.
    async fn open_sources(&self, range: Range<usize>) -> (Vec<UploadSource>, Option<FailedSource>) {
        let mut sources = Vec::new();
        for (index, action) in range.clone().zip(&self.order.actions[range]) {
            if let Action::WriteFile { path, content: FileContent::Secret(file), .. } = action {
                let Some(text) = &file.text else {
                    let reason = format!("the secrets for `{path}` are missing");
                    return (sources, Some(FailedSource { index, reason }));
                };
                sources.push(source_in_memory(index, path, text.expose().as_bytes()));
            }
            match self.open_binary(index, action).await {
                Ok(copied) => sources.extend(copied),
                Err(reason) => return (sources, Some(FailedSource { index, reason })),
            }
            let Action::Upload { source, sha256, size, defragment, bump, .. } = action else {
                continue;
            };
            let candidates = self.world.own_files(self.host, source).await;
            let source = source.clone();
            let sha256 = sha256.clone();
            let size = *size;
            let state = Arc::clone(&self.world.state);
            let removal = action.lease_removal().map(|(_, removal)| removal).unwrap_or_default();
            let bump = *bump;
            let is_restored = *defragment || bump.is_some() || !removal.is_empty();
            let progress = self.progress.clone();
            let open = move || {
                let snapshots = &state.snapshots;
                let keys = &state.settings.backup_keys;
                if !is_restored {
                    let path = snapshots
                        .path_to_send(&source, size, keys)
                        .map_err(UploadSourceError::Snapshot)?;
                    let known = snapshots.verified.known(&path);
                    let sha256 = sha256.or_else(|| Some(known.as_ref()?.sha256().to_owned()));
                    let opened = open_source(index, path.display().to_string(), sha256, size)?;
                    return Ok(opened.with_trailing_hash(known.as_ref()));
                }
                let warn = |text| drop(progress.send(Progress::Warning(text)));
                let sha256 = sha256.as_deref();
                let sent = match bump {
                    Some(amount) => snapshots.bumped(&source, sha256, &removal, amount, keys),
                    None => snapshots.to_restore(&source, sha256, &removal, keys, warn),
                };
                let sent = sent.map_err(UploadSourceError::Snapshot)?;
                let opened = open_source(
                    index,
                    sent.path().display().to_string(),
                    Some(sent.sha256().to_owned()),
                    Some(sent.report().size),
                )?;
                Ok::<_, UploadSourceError>(opened.with_trailing_hash(Some(&sent)))
            };
            let with_own = move || open().map(|source| source.with_own(candidates));
            let reason = match tokio::task::spawn_blocking(with_own).await {
                Ok(Ok(source)) => {
                    sources.push(source);
                    continue;
                }
                Ok(Err(error)) => error.to_string(),
                Err(error) => error.to_string(),
            };
            return (sources, Some(FailedSource { index, reason }));
        }
        (sources, None)
    }

    /// None unless the action copies a binary from another host.
    async fn open_binary(
        &self,
        index: usize,
        action: &Action,
    ) -> Result<Option<UploadSource>, String> {
        let Action::CopyBinary { from, source, sha256, size, .. } = action else {
            return Ok(None);
        };
        let fetching = self.world.fetch_binary(from, source, sha256);
        let fetched = self.deadline.within(fetching).await;
        let file =
            fetched.ok_or_else(|| format!("fetching `{source}` exceeded the time limit"))??;
        let path = file.path().display().to_string();
        let opened = open_source(index, path, Some(sha256.clone()), Some(*size));
        Ok(Some(UploadSource {
            _fetched: Some(Arc::new(file)),
            ..opened.map_err(|error| error.to_string())?
        }))
    }

    async fn send_ready(
        &self,
        key: &PartKey,
        range: Range<usize>,
        sources: &[UploadSource],
    ) -> Result<Vec<Outcome>, HostError> {
        let nonce = self.nonce()?;
        let mut remaining = sources.iter();
        let steps: Vec<UploadStep<'_>> = range
            .clone()
            .filter_map(|index| {
                let action = &self.order.actions[index];
                let Some((dest, access)) = runbook_host::uploaded_file(action) else {
                    return Some(UploadStep::Directory(index, action));
                };
                let source = remaining.next()?;
                let is_verified_next = self.order.verified_next.as_deref() == Some(dest);
                Some(UploadStep::File(FileUpload {
                    index,
                    dest,
                    sha256: source.sha256.clone(),
                    size: source.size,
                    access,
                    is_secret: matches!(action, Action::WriteFile { .. }),
                    own: source.own.as_ref(),
                    trailing_hash: if is_verified_next {
                        source.trailing_hash.as_deref()
                    } else {
                        None
                    },
                }))
            })
            .collect();
        let compiled = runbook_host::uploads(&self.context(&nonce), key, &steps);
        // INVARIANT: `apply` checked every action.
        let program = compiled.map_err(|(_, e)| HostError::Garbled {
            host: self.host.clone(),
            detail: e.to_string(),
        })?;
        let kind = ProgramKind::Upload(sources);
        self.deliver(range, &program, kind, &nonce).await
    }

    /// Sends all files, and reads frames until the receipt is complete.
    pub(crate) async fn send_files(
        &self,
        mut channel: Channel,
        nonce: &str,
        sources: &[UploadSource],
        collector: &mut ReceiptCollector<'_>,
    ) -> DeliveryResult {
        let mut pieces = FramePieces::new(&mut channel.output, nonce);
        let input = &mut channel.input;
        let mut input_open = true;
        'sources: for source in sources {
            if let Some(content) = &source.content {
                // The frames explain the error better than a broken pipe.
                input_open = input_open
                    && input.write_all(content).await.is_ok()
                    && input.flush().await.is_ok();
                continue;
            }
            loop {
                let Some(head) = next_head(&mut pieces, collector).await else {
                    break 'sources;
                };
                let (sent, is_last) = match UploadReply::of(&head, source.index) {
                    None if collector.receipt.complete => break 'sources,
                    None => continue,
                    Some(UploadReply::WantChanges) if input_open => {
                        (send_changes(source, input).await, false)
                    }
                    Some(UploadReply::Want { offset, prefix, codec }) if input_open => {
                        let send = async {
                            let (stream, start) =
                                self.open_stream(source, offset, prefix, codec).await?;
                            send_segments(&stream, start, input, &mut pieces, collector).await
                        };
                        (send.await, true)
                    }
                    Some(_) => break,
                };
                match sent {
                    Ok(()) => {}
                    // The host would wait forever for the rest of the file.
                    Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                        let why =
                            format!("`{}` was truncated while it was being sent", source.path);
                        return DeliveryResult::Lost(why);
                    }
                    Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => {
                        input_open = false
                    }
                    Err(error) => {
                        return DeliveryResult::Lost(format!(
                            "`{}` cannot be sent: {error}",
                            source.path
                        ));
                    }
                }
                if is_last {
                    break;
                }
            }
        }
        while !collector.receipt.complete {
            if next_head(&mut pieces, collector).await.is_none() {
                drop(pieces);
                let error = match self.world.state.link(self.host) {
                    Ok(link) => connection_error(&link, &mut channel, "").await,
                    Err(error) => error,
                };
                let refused =
                    matches!(error, HostError::SudoPassword { .. } | HostError::Sudo { .. });
                if !collector.has_answered && (refused || channel.never_started().await) {
                    return DeliveryResult::NotStarted(error);
                }
                return match collector.receipt.has_stopped() {
                    true => DeliveryResult::Complete,
                    false => DeliveryResult::Lost(error.to_string()),
                };
            }
        }
        DeliveryResult::Complete
    }

    /// Also returns the offset of the first byte that the host doesn't have yet.
    async fn open_stream(
        &self,
        source: &UploadSource,
        offset: u64,
        prefix: String,
        codec: Option<Codec>,
    ) -> std::io::Result<(UploadStream, u64)> {
        let path = source.path.clone();
        let size = source.size;
        let opened = tokio::task::spawn_blocking(move || open_at(&path, offset, &prefix, size));
        let (file, start) = opened.await??;
        let files = &self.world.state.packed_files;
        let codec = codec.filter(|_| start < size);
        let meter = || self.world.meter(self.host, "sending the file", size);
        let is_far = (self.world.state.link(self.host)).is_ok_and(|link| link.is_far());
        let bottleneck = if is_far { Bottleneck::Link } else { Bottleneck::Processor };
        let stream = UploadStream {
            packed: codec.and_then(|codec| files.open(&file, &source.sha256, codec, bottleneck)),
            file,
            size,
            meter: source.meter.get_or_init(meter).clone(),
        };
        Ok((stream, start))
    }
}

/// Sends a file from `start` on. The host checks the digest of the whole file.
async fn send_segments<R: tokio::io::AsyncRead + Unpin>(
    stream: &UploadStream,
    start: u64,
    input: &mut ChannelInput,
    pieces: &mut FramePieces<R>,
    collector: &mut ReceiptCollector<'_>,
) -> std::io::Result<()> {
    let mut segment = stream.start(start, input).await?;
    while segment.is_sample() {
        let started = Instant::now();
        let reached = stream.send(&segment, input).await?;
        if next_head(pieces, collector).await.is_none_or(|head| head != ["sampled"]) {
            // The host has stopped reading, and its receipt says why.
            return Err(std::io::ErrorKind::BrokenPipe.into());
        }
        segment = segment.next(reached, started.elapsed());
    }
    stream.send(&segment, input).await.map(drop)
}

/// Writes what `read_changes` in `upload.sh` reads.
async fn send_changes(source: &UploadSource, input: &mut ChannelInput) -> std::io::Result<()> {
    let file = File::open(&source.path)?;
    for range in source.own.iter().flat_map(|own| &own.changes) {
        let line = format!("{} {}\n", range.end - range.start, range.start);
        input.write_all(line.as_bytes()).await?;
        let pipe = input.as_fd().try_clone_to_owned()?;
        send_file(file.try_clone()?, range.clone(), pipe, |_| {}).await?;
    }
    input.write_all(b"0\n").await
}

/// The host's reply to an offered file.
enum UploadReply {
    /// It already has the file.
    Have,
    /// It has copied one of its own files, and needs [`OwnFiles::changes`].
    WantChanges,
    /// It has the first `offset` bytes, whose SHA-256 is `prefix`, and needs the rest.
    Want {
        offset: u64,
        prefix: String,
        /// What it can unpack.
        codec: Option<Codec>,
    },
    /// The action has already ended, as the receipt shows.
    Ended,
}

impl UploadReply {
    fn of(head: &[String], at: usize) -> Option<Self> {
        let words: Vec<&str> = head.iter().map(String::as_str).collect();
        match words[..] {
            ["have", index] if index.parse() == Ok(at) => Some(Self::Have),
            ["want-changes", index] if index.parse() == Ok(at) => Some(Self::WantChanges),
            ["want", index, offset, prefix, codec] if index.parse() == Ok(at) => Some(Self::Want {
                offset: offset.parse().unwrap_or(0),
                prefix: prefix.to_owned(),
                codec: match codec {
                    "zstd" => Some(Codec::Zstd),
                    "gzip" => Some(Codec::Gzip),
                    _ => None,
                },
            }),
            ["end", index, ..] if index.parse() == Ok(at) => Some(Self::Ended),
            ["stopped"] => Some(Self::Ended),
            _ => None,
        }
    }
}

/// Returns the next frame's head. Passes everything to the collector.
async fn next_head<R: tokio::io::AsyncRead + Unpin>(
    pieces: &mut FramePieces<R>,
    collector: &mut ReceiptCollector<'_>,
) -> Option<Vec<String>> {
    loop {
        match pieces.next().await {
            Ok(Some(FramePiece::Head(head))) => {
                collector.has_answered = true;
                if let ["nonce", other] = head.iter().map(String::as_str).collect::<Vec<_>>()[..] {
                    pieces.accept(other);
                }
                collector.head(&head);
                return Some(head);
            }
            Ok(Some(FramePiece::Data(data))) if collector.has_answered => collector.data(&data),
            Ok(Some(FramePiece::Data(_))) => {}
            Ok(None) | Err(_) => return None,
        }
    }
}

#[derive(Debug, thiserror::Error)]
enum UploadSourceError {
    #[error("`{path}` cannot be read: {detail}")]
    Unreadable { path: String, detail: std::io::Error },
    #[error("`{0}` has changed since the plan was made")]
    Changed(String),
    #[error("{0}")]
    Snapshot(String),
}

fn open_source(
    index: usize,
    path: String,
    sha256: Option<String>,
    size: Option<u64>,
) -> Result<UploadSource, UploadSourceError> {
    let unreadable = |detail| UploadSourceError::Unreadable { path: path.clone(), detail };
    let mut file = File::open(&path).map_err(unreadable)?;
    let length = file.metadata().map_err(unreadable)?.len();
    if size.is_some_and(|s| s != length) {
        return Err(UploadSourceError::Changed(path));
    }
    let content = if length <= SMALL_UPLOAD {
        let mut content = Vec::new();
        file.read_to_end(&mut content).map_err(unreadable)?;
        Some(content)
    } else {
        None
    };
    let found = match (&content, &sha256) {
        (Some(content), _) => runbook_model::facts::sha256(content),
        // The host hashes a large file as it arrives, and rejects one that has changed.
        (None, Some(expected)) => expected.clone(),
        (None, None) => digest(&mut file).map_err(unreadable)?,
    };
    if sha256.is_some_and(|expected| expected != found) {
        return Err(UploadSourceError::Changed(path));
    }
    let size = content.as_ref().map_or(length, |c| c.len() as u64);
    Ok(UploadSource {
        index,
        path,
        sha256: found,
        size,
        content,
        own: None,
        trailing_hash: None,
        _fetched: None,
        meter: OnceLock::new(),
    })
}

fn digest(file: &mut impl Read) -> std::io::Result<String> {
    Ok(Sha256::from_reader(file)?.0.hex())
}

/// Opens a file for reading, at `offset` if `prefix` is the SHA-256 of everything before it,
/// otherwise at the start. Returns the position, too.
fn open_at(path: &str, offset: u64, prefix: &str, size: u64) -> std::io::Result<(File, u64)> {
    let mut file = File::open(path)?;
    let matches =
        offset <= size && (offset == 0 || digest(&mut (&mut file).take(offset))? == prefix);
    Ok((file, if matches { offset } else { 0 }))
}

/// A file with secrets, which is never written on the control node.
fn source_in_memory(index: usize, path: &str, bytes: &[u8]) -> UploadSource {
    UploadSource {
        index,
        path: path.to_owned(),
        sha256: runbook_model::facts::sha256(bytes),
        size: bytes.len() as u64,
        content: Some(bytes.to_vec()),
        own: None,
        trailing_hash: None,
        _fetched: None,
        meter: OnceLock::new(),
    }
}
