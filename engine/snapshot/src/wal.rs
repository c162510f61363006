//! Reads a member's write-ahead log, to find out how far it gets and whether it is damaged.
//!
//! A log is a series of files with records. Each record has a length, padding to eight bytes, and a
//! CRC-32C of all data so far. Zeros follow the last one. Source: etcd's `server/storage/wal`.

use crate::protobuf::{Field, parse_message};

const METADATA: u64 = 1;
const ENTRY: u64 = 2;
const STATE: u64 = 3;
const CRC: u64 = 4;
const SNAPSHOT: u64 = 5;

const LENGTH_BYTES: usize = 8;
const SECTOR_BYTES: u64 = 512;

/// The sound part of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wal {
    pub cluster_id: u64,
    pub member_id: u64,
    /// The Raft index of the last entry, whether or not it is known to be committed.
    pub last_index: u64,
    pub last_term: u64,
    /// The index of the last Raft snapshot. etcd doesn't apply earlier entries again.
    pub snapshot_index: u64,
    /// What follows the sound part, unless that is the end.
    pub damage: Option<String>,
    /// The file in which the sound part ends.
    pub end_file: String,
    /// The bytes of that file that belong to the sound part.
    pub end_offset: u64,
    term: u64,
    crc: u32,
}

impl Wal {
    /// A record for the end of the sound part that marks all entries as committed.
    ///
    /// A member doesn't sync its commit index, and `--force-new-cluster` drops the entries after it.
    /// Without this record, writes that were confirmed just before a crash would be lost.
    pub fn commit_record(&self) -> Vec<u8> {
        let term = self.term.max(self.last_term);
        frame(STATE, self.crc, &integers(&[term, 0, self.last_index]))
    }
}

/// Accepts a log's files in order, in chunks of any size.
#[derive(Debug, Default)]
pub struct WalReader {
    wal: Wal,
    file: String,
    size: u64,
    is_last_file: bool,
    /// Where `buffer` starts in the file.
    offset: u64,
    buffer: Vec<u8>,
    has_file_ended: bool,
}

impl WalReader {
    pub fn start_file(&mut self, name: &str, size: u64, is_last: bool) {
        self.end_file();
        name.clone_into(&mut self.file);
        (self.size, self.is_last_file) = (size, is_last);
        (self.offset, self.has_file_ended) = (0, false);
    }

    /// Whether further bytes would change nothing. Most of the last file is usually zeros.
    pub const fn is_done(&self) -> bool {
        self.wal.damage.is_some() || self.is_last_file && self.has_file_ended
    }

    pub fn feed(&mut self, chunk: &[u8]) {
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.extend_from_slice(chunk);
        let mut rest = buffer.as_slice();
        while self.wal.damage.is_none() && !self.has_file_ended {
            let Some(length) = self.read_frame(rest) else {
                self.buffer = rest.to_vec();
                return;
            };
            rest = &rest[length..];
        }
    }

    pub fn finish(mut self) -> Wal {
        self.end_file();
        self.wal
    }

    fn end_file(&mut self) {
        if !std::mem::take(&mut self.buffer).is_empty() {
            self.report("the file ends within a record");
        }
    }

    fn report(&mut self, what: &str) {
        let place = format!("{what} at byte {} of {}", self.offset, self.file);
        self.wal.damage.get_or_insert(place);
    }

    /// Returns how many bytes it has used; none if the frame is incomplete.
    fn read_frame(&mut self, bytes: &[u8]) -> Option<usize> {
        let (head, rest) = bytes.split_first_chunk::<LENGTH_BYTES>()?;
        let field = u64::from_le_bytes(*head);
        let length = field & (u64::MAX >> 8);
        let padding = if field >> 63 == 1 { field >> 56 & 7 } else { 0 };
        if field == 0 {
            self.has_file_ended = true;
            return Some(0);
        }
        if self.offset + length + padding > self.size {
            self.report("a record is longer than its file");
            return Some(0);
        }
        let padded = rest.get(..usize::try_from(length + padding).ok()?)?;
        if self
            .read_record(&padded[..usize::try_from(length).ok()?])
            .is_some()
        {
            self.offset += LENGTH_BYTES as u64 + length + padding;
            self.wal.end_offset = self.offset;
            self.wal.end_file.clone_from(&self.file);
        } else if self.is_last_file && is_torn(self.offset + LENGTH_BYTES as u64, padded) {
            // It was never synced, so never confirmed. etcd drops it at its next start.
            self.has_file_ended = true;
        } else {
            self.report("a record doesn't match its checksum");
        }
        Some(LENGTH_BYTES + padded.len())
    }

    /// None if it is invalid.
    fn read_record(&mut self, record: &[u8]) -> Option<()> {
        let ([kind, stored_crc, _], data) = read_message(record)?;
        let wal = &mut self.wal;
        let crc = match kind {
            // Each file starts with the CRC of the one before, which may have been purged.
            CRC if wal.end_file.is_empty() => u32::try_from(stored_crc).ok()?,
            _ => crc32c::crc32c_append(wal.crc, &data),
        };
        if u64::from(crc) != stored_crc {
            return None;
        }
        match (kind, read_message(&data)?.0) {
            (CRC, _) => {}
            (METADATA, [member, cluster, _]) => (wal.member_id, wal.cluster_id) = (member, cluster),
            // A later entry with a lower index replaces the end of the log.
            (ENTRY, [_, term, index]) => (wal.last_term, wal.last_index) = (term, index),
            (STATE, [term, ..]) => wal.term = term,
            (SNAPSHOT, [index, term, _]) => {
                wal.snapshot_index = index;
                if index > wal.last_index {
                    (wal.last_term, wal.last_index) = (term, index);
                }
            }
            _ => return None,
        }
        wal.crc = crc;
        Some(())
    }
}

/// The integers in the fields 1 to 3, and the bytes in field 3.
fn read_message(message: &[u8]) -> Option<([u64; 3], Vec<u8>)> {
    let (mut integers, mut data) = ([0; 3], Vec::new());
    let read = parse_message(message, |field| match field {
        Field::Varint {
            number: number @ 1..=3,
            value,
        } => integers[number as usize - 1] = value,
        Field::Chunk { number: 3, bytes } => data.extend_from_slice(bytes),
        _ => {}
    });
    read.ok().map(|()| (integers, data))
}

/// Whether a sector of a record never reached the disk.
fn is_torn(offset: u64, record: &[u8]) -> bool {
    let in_first = (SECTOR_BYTES - offset % SECTOR_BYTES) as usize;
    let (first, rest) = record.split_at(in_first.min(record.len()));
    let mut sectors = std::iter::once(first).chain(rest.chunks(SECTOR_BYTES as usize));
    sectors.any(|sector| sector.iter().all(|byte| *byte == 0))
}

/// A message with these integers in its first fields.
fn integers(values: &[u64]) -> Vec<u8> {
    let mut out = Vec::new();
    for (number, value) in (1..).zip(values) {
        out.push(number << 3);
        push_varint(&mut out, *value);
    }
    out
}

fn push_varint(out: &mut Vec<u8>, mut value: u64) {
    while value >= 0x80 {
        out.push(value.to_le_bytes()[0] | 0x80);
        value >>= 7;
    }
    out.push(value.to_le_bytes()[0]);
}

/// A record with its length and padding. `crc` is that of the record before.
fn frame(kind: u64, crc: u32, data: &[u8]) -> Vec<u8> {
    let mut record = integers(&[kind, crc32c::crc32c_append(crc, data).into()]);
    record.push(3 << 3 | 2);
    push_varint(&mut record, data.len() as u64);
    record.extend_from_slice(data);
    let padding = record.len().next_multiple_of(8) - record.len();
    let mark = if padding == 0 { 0 } else { 0x80 | padding };
    let field = record.len() as u64 | (mark as u64) << 56;
    [&field.to_le_bytes()[..], &record, &[0; 7][..padding]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A log with entries of these terms and indexes, and where each record ends.
    fn log(entries: &[(u64, u64)]) -> (Vec<u8>, Vec<usize>) {
        let entry = |(term, index): &(u64, u64)| {
            let payload = [&[4 << 3 | 2, 100][..], &[7; 100]].concat();
            (ENTRY, [integers(&[0, *term, *index]), payload].concat())
        };
        let start = [(CRC, Vec::new()), (METADATA, integers(&[11, 22]))];
        let (mut bytes, mut ends, mut crc) = (Vec::new(), Vec::new(), 0);
        for (kind, data) in start.into_iter().chain(entries.iter().map(entry)) {
            bytes.extend(frame(kind, crc, &data));
            crc = crc32c::crc32c_append(crc, &data);
            ends.push(bytes.len());
        }
        bytes.resize(4096, 0);
        (bytes, ends)
    }

    fn read(bytes: &[u8], chunk: usize) -> Wal {
        let mut reader = WalReader::default();
        reader.start_file("0.wal", bytes.len() as u64, true);
        bytes.chunks(chunk).for_each(|chunk| reader.feed(chunk));
        reader.finish()
    }

    #[test]
    fn finds_the_last_entry_in_chunks_of_any_size() {
        let (bytes, ends) = log(&[(1, 1), (1, 2), (1, 3), (2, 2)]);
        for chunk in [1, 7, 100, 4096] {
            let wal = read(&bytes, chunk);
            assert_eq!((wal.member_id, wal.cluster_id), (11, 22));
            assert_eq!((wal.last_term, wal.last_index, wal.damage), (2, 2, None));
            assert_eq!(wal.end_offset, ends[5] as u64);
        }
    }

    #[test]
    fn keeps_what_comes_before_the_damage() {
        let (bytes, ends) = log(&[(1, 1), (1, 2), (1, 3)]);
        for at in [ends[2] + 2, ends[2] + 9, ends[2] + 60] {
            let mut bytes = bytes.clone();
            bytes[at] ^= 0x55;
            let wal = read(&bytes, 64);
            assert_eq!((wal.last_index, wal.end_offset), (1, ends[2] as u64));
            assert!(wal.damage.is_some_and(|text| text.ends_with("of 0.wal")));
        }
    }

    #[test]
    fn a_write_that_a_power_cut_interrupted_is_no_damage() {
        let (mut bytes, ends) = log(&[(1, 1), (1, 2), (1, 3), (1, 4)]);
        assert!(ends[4] + LENGTH_BYTES < 512 && ends[5] > 520, "{ends:?}");
        bytes[512..].fill(0);
        let wal = read(&bytes, 64);
        assert_eq!((wal.last_index, wal.damage), (3, None));
    }

    #[test]
    fn the_commit_record_continues_the_log() {
        let (mut bytes, ends) = log(&[(3, 1), (3, 2)]);
        let record = read(&bytes, 64).commit_record();
        bytes.truncate(ends[3]);
        bytes.extend(record);
        let wal = read(&bytes, 64);
        assert_eq!((wal.term, wal.damage), (3, None));
        assert_eq!(wal.end_offset, bytes.len() as u64);
    }
}
