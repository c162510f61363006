//! Sends a snapshot compressed. Its blocks are independent, so several cores compress them while
//! earlier ones travel, all hosts share that work, and an upload can resume at any byte.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use futures_util::{StreamExt as _, stream};
use runbook_backups::{Bottleneck, Codec, TemporaryFile, packing_threads};
use tokio::io::AsyncWriteExt as _;

use super::file_sender::send_file;
use crate::transport::ChannelInput;

/// Bytes before compression. A host starts one process for each block.
const BLOCK_SIZE: u64 = 4 << 20;
/// Below this size, starting more programs on the host takes longer than sending the file.
const MIN_SIZE: u64 = 1 << 20;

/// A file's SHA-256, and how it is compressed.
type PackedKey = (String, Codec, Bottleneck);

/// The files that are being sent.
#[derive(Default)]
pub(crate) struct PackedFiles(Mutex<BTreeMap<PackedKey, Weak<PackedFile>>>);

impl PackedFiles {
    /// None unless it's a large snapshot. Other large files are usually compressed already.
    pub(crate) fn open(
        &self,
        plain: &File,
        sha256: &str,
        codec: Codec,
        bottleneck: Bottleneck,
    ) -> Option<Arc<PackedFile>> {
        let mut start = [0; 8192];
        plain.read_exact_at(&mut start, 0).ok()?;
        runbook_snapshot::declared_size(&start).filter(|size| *size >= MIN_SIZE)?;
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let known = files.entry((sha256.to_owned(), codec, bottleneck)).or_default();
        known.upgrade().or_else(|| {
            let file = Arc::new(PackedFile {
                plain: plain.try_clone().ok()?,
                codec,
                bottleneck,
                cache: TemporaryFile::create().ok(),
                cache_size: AtomicU64::new(0),
                blocks: Mutex::default(),
            });
            *known = Arc::downgrade(&file);
            Some(file)
        })
    }
}

/// Where a block is in the cache. It's locked while the block is compressed.
type Slot = Arc<Mutex<Option<Range<u64>>>>;

pub(crate) struct PackedFile {
    plain: File,
    pub codec: Codec,
    pub bottleneck: Bottleneck,
    cache: Option<TemporaryFile>,
    cache_size: AtomicU64,
    /// By their start and end in the plain file.
    blocks: Mutex<BTreeMap<(u64, u64), Slot>>,
}

enum Block {
    Cached(File, Range<u64>),
    /// This machine's disk has no room for it.
    InMemory(Vec<u8>),
}

impl PackedFile {
    /// Writes blocks for `read_blocks` in `upload.sh`, and reports the position in the plain file.
    pub(crate) async fn send(
        self: Arc<Self>,
        range: Range<u64>,
        input: &mut ChannelInput,
        mut report: impl FnMut(u64),
    ) -> io::Result<()> {
        let pack = move |index: u64| {
            let part =
                (index * BLOCK_SIZE).max(range.start)..((index + 1) * BLOCK_SIZE).min(range.end);
            let file = Arc::clone(&self);
            tokio::task::spawn_blocking(move || (part.end, file.block(part)))
        };
        let indexes = range.start / BLOCK_SIZE..range.end.div_ceil(BLOCK_SIZE);
        let mut blocks = stream::iter(indexes).map(pack).buffered(packing_threads() + 1);
        while let Some(packed) = blocks.next().await {
            let (end, block) = packed?;
            block?.send(input).await?;
            report(end);
        }
        Ok(())
    }

    fn block(&self, part: Range<u64>) -> io::Result<Block> {
        let mut blocks = self.blocks.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = Arc::clone(blocks.entry((part.start, part.end)).or_default());
        drop(blocks);
        let mut slot = slot.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(cache) = &self.cache else {
            return self.pack(part).map(Block::InMemory);
        };
        let file = cache.reopen()?;
        if let Some(range) = slot.clone() {
            return Ok(Block::Cached(file, range));
        }
        let packed = self.pack(part)?;
        let length = packed.len() as u64;
        let start = self.cache_size.fetch_add(length, Ordering::Relaxed);
        // The run's journal may be on the same disk, so the cache never fills it.
        if cache.check_room(16 * BLOCK_SIZE).is_err() || file.write_all_at(&packed, start).is_err()
        {
            return Ok(Block::InMemory(packed));
        }
        Ok(Block::Cached(file, slot.insert(start..start + length).clone()))
    }

    fn pack(&self, part: Range<u64>) -> io::Result<Vec<u8>> {
        let mut plain = vec![0; (part.end - part.start) as usize];
        self.plain.read_exact_at(&mut plain, part.start)?;
        self.codec.pack(&plain, self.bottleneck)
    }
}

impl Block {
    async fn send(self, input: &mut ChannelInput) -> io::Result<()> {
        match self {
            Self::Cached(file, range) => {
                input.write_all(format!("{}\n", range.end - range.start).as_bytes()).await?;
                let pipe = input.as_fd().try_clone_to_owned()?;
                send_file(file, range, pipe, |_| {}).await
            }
            Self::InMemory(bytes) => {
                input.write_all(format!("{}\n", bytes.len()).as_bytes()).await?;
                input.write_all(&bytes).await
            }
        }
    }
}
