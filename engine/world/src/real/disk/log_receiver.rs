//! Decodes a member's WAL as it arrives, and keeps a copy of its files on the control node.
//!
//! A command looks at a WAL several times: for the diagnosis, the plan, the guards and the recovery.
//! etcd only appends to it. So the host checks that its file still begins with the bytes of the copy, and
//! sends the rest. A file that was changed in any other way is sent again.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use crc_fast::{CrcAlgorithm, Digest};
use runbook_backups::TemporaryFile;
use runbook_host::KnownData;
use runbook_model::stored::PROBE_PREFIX;
use runbook_snapshot::{Wal, WalReader};

use super::disk_error::DiskError;

const CHUNK_BYTES: u64 = 256 << 10;

/// The beginning of each file of one WAL, by name.
#[derive(Debug, Default)]
pub(crate) struct LogCopy(BTreeMap<String, FileCopy>);

impl LogCopy {
    pub fn known(&self) -> impl Iterator<Item = KnownData> {
        self.0.iter().map(|(name, copy)| KnownData::Log {
            name: name.clone(),
            length: copy.prefix.length,
            checksum: copy.prefix.checksum(),
        })
    }
}

#[derive(Debug)]
struct FileCopy {
    file: TemporaryFile,
    prefix: Prefix,
    /// Zeros that have arrived after the prefix. They aren't part of it, because etcd will overwrite them.
    zeros: usize,
}

impl FileCopy {
    fn append(&mut self, chunk: &[u8]) -> std::io::Result<()> {
        let length = chunk.iter().rposition(|byte| *byte != 0);
        let (data, zeros) = chunk.split_at(length.map_or(0, |last| last + 1));
        if !data.is_empty() {
            let bytes = [&vec![0; std::mem::take(&mut self.zeros)], data].concat();
            let file = self.file.reopen()?;
            file.write_all_at(&bytes, self.prefix.length)?;
            self.prefix.add(&bytes);
        }
        self.zeros += zeros.len();
        Ok(())
    }
}

#[derive(Debug)]
struct Prefix {
    length: u64,
    crc: Digest,
}

impl Prefix {
    fn empty() -> Self {
        Self { length: 0, crc: Digest::new(CrcAlgorithm::Crc32Cksum) }
    }

    fn add(&mut self, bytes: &[u8]) {
        self.crc.update(bytes);
        self.length += bytes.len() as u64;
    }

    /// POSIX's `cksum` also covers the length, without its leading zeros.
    fn checksum(&self) -> u64 {
        let mut crc = self.crc;
        let used = (u64::BITS - self.length.leading_zeros()).div_ceil(8);
        crc.update(&self.length.to_le_bytes()[..used as usize]);
        crc.finalize()
    }
}

/// What is wanted of a WAL's entries.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LogOptions {
    /// The WAL isn't needed after this index.
    pub last_entry: Option<u64>,
    /// Keeps the requests after this index, for a replay.
    pub keep_after: Option<u64>,
}

#[derive(Default)]
pub(crate) struct LogReceiver {
    options: LogOptions,
    /// None for a host whose files are as near as a copy would be.
    pub copy: Option<LogCopy>,
    /// None before the first file.
    reader: Option<WalReader>,
    file: String,
}

impl LogReceiver {
    pub fn new(options: LogOptions, copy: Option<LogCopy>) -> Self {
        Self { options, copy, ..Self::default() }
    }

    pub fn is_done(&self) -> bool {
        let both = self.reader.as_ref().zip(self.options.last_entry);
        both.is_some_and(|(reader, index)| reader.wal().commit_index >= index)
    }

    /// Takes the first `start` bytes from the copy.
    pub async fn start_file(
        &mut self,
        name: &str,
        size: u64,
        start: u64,
        is_last: bool,
    ) -> Result<(), DiskError> {
        let reader = self.reader.get_or_insert_with(|| {
            let reader = WalReader::new(PROBE_PREFIX.as_bytes());
            reader.keeping(self.options.keep_after.unwrap_or(u64::MAX))
        });
        reader.start_file(name, size, is_last);
        name.clone_into(&mut self.file);

        let mut prefix = Prefix::empty();
        let old = self.copy.as_mut().and_then(|copy| copy.0.remove(name));
        let file = match old.filter(|old| start > 0 && start <= old.prefix.length) {
            Some(old) => {
                let mut bytes = old.file.reopen()?;
                let mut chunk = vec![0; CHUNK_BYTES as usize];
                while prefix.length < start {
                    let chunk = &mut chunk[..(start - prefix.length).min(CHUNK_BYTES) as usize];
                    bytes.read_exact(chunk)?;
                    reader.feed(chunk);
                    prefix.add(chunk);
                    tokio::task::yield_now().await;
                }
                Some(old.file)
            }
            None if start > 0 => return Err(DiskError::NotSent("log")),
            None if self.copy.is_none() => None,
            // The copy only saves time, so it must not take the room that a database needs.
            None => (TemporaryFile::create().ok())
                .filter(|file| file.check_room(size.saturating_mul(16)).is_ok()),
        };
        if let Some((copy, file)) = self.copy.as_mut().zip(file) {
            let zeros = 0;
            let started = FileCopy { file, prefix, zeros };
            copy.0.insert(name.to_owned(), started);
        }
        Ok(())
    }

    pub fn feed(&mut self, chunk: &[u8]) {
        if let Some(reader) = &mut self.reader {
            reader.feed(chunk);
        }
        if let Some(LogCopy(files)) = &mut self.copy
            && let Some(file) = files.get_mut(&self.file)
            && file.append(chunk).is_err()
        {
            files.remove(&self.file);
        }
    }

    pub fn feed_zeros(&mut self, count: u64) {
        if let Some(reader) = &mut self.reader {
            reader.feed_zeros(count);
        }
    }

    /// None if no file has arrived. The next file begins another WAL.
    pub fn finish(&mut self) -> Option<Arc<Wal>> {
        let reader = self.reader.take()?;
        // A WAL that was left in the middle of a record isn't corrupt.
        Some(Arc::new(match self.options.last_entry {
            Some(_) => reader.wal().clone(),
            None => reader.finish(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copy_has_the_checksum_that_a_host_computes_without_the_last_zeros() {
        let mut copy =
            FileCopy { file: TemporaryFile::create().unwrap(), prefix: Prefix::empty(), zeros: 0 };
        for chunk in [&[1, 0, 2, 0][..], &[0; 300], &[0, 3, 0], &[0; 7]] {
            copy.append(chunk).unwrap();
        }
        let printed =
            std::process::Command::new("cksum").stdin(copy.file.reopen().unwrap()).output();
        let printed = String::from_utf8(printed.unwrap().stdout).unwrap();
        assert_eq!(printed, format!("{} 306\n", copy.prefix.checksum()));
    }
}
