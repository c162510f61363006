//! Reads a member's write-ahead log, to find out how far it gets and whether it is damaged.
//!
//! A log is a series of files with records. Each record has a length, padding to eight bytes, and a
//! CRC-32C of all data so far. Zeros follow the last one. Source: etcd's `server/storage/wal`.

mod entries;
mod members;
mod raft_config;
mod request;
mod writer;

use self::entries::Entries;
use self::members::MemberChange;
pub use self::members::Membership;
pub use self::raft_config::RaftConfig;
use self::request::{Request, cluster_version, part};
use crate::compatibility::MinorVersion;
use crate::protobuf::{Field, parse_message};
use crate::report::Database;

const METADATA: u64 = 1;
const ENTRY: u64 = 2;
const STATE: u64 = 3;
const CRC: u64 = 4;
const SNAPSHOT: u64 = 5;

const LENGTH_BYTES: usize = 8;
const SECTOR_BYTES: u64 = 512;
static ZEROS: [u8; 4096] = [0; 4096];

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
    /// It ends with a torn record, or with zeros that more data follows. etcd takes both for a write
    /// that a power cut has interrupted, but a zeroed block looks the same.
    pub has_unclean_end: bool,
    /// It has all entries after this index.
    pub base_index: u64,
    pub begins_with_restore: bool,
    /// Entries up to this index are known to be committed.
    pub commit_index: u64,
    pub entries: Entries,
    /// None before the first record.
    crc: Option<u32>,
}

impl Wal {
    /// The etcd that has to replay this log onto a database. An older etcd silently ignores the fields
    /// that it doesn't know. None if neither the log nor the database shows a version.
    pub fn replay_version(&self, base: Option<&Database>) -> Option<MinorVersion> {
        let stored = base.and_then(|database| database.server_fit.least);
        // Only etcd 3.4 stores an index without its term.
        let by_index =
            base.and_then(|database| database.meta.consistent_index).map(|_| MinorVersion(3, 4));
        // A cluster has the version 3.0 until all of its members have started.
        let shown = stored.max(self.entries.version());
        shown.filter(|version| *version > MinorVersion(3, 0)).or(by_index)
    }

    /// Forgets all entries: the log goes on after this index.
    fn skip_to(&mut self, index: u64) {
        (self.base_index, self.last_index) = (index, index);
        self.entries = Entries::default();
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
    /// Damage in a file before those that are in `wal`.
    earlier_damage: Option<String>,
    ignored: &'static [u8],
    keep_after: Option<u64>,
}

impl WalReader {
    /// Puts and deletions of keys that start with `ignored` don't count as writes.
    pub fn new(ignored: &'static [u8]) -> Self {
        Self { ignored, ..Self::default() }
    }

    /// Also keeps the requests after this index, for [`Wal::for_replay`].
    #[must_use]
    pub fn keeping(self, index: u64) -> Self {
        Self { keep_after: Some(index), ..self }
    }

    /// The log so far.
    pub const fn wal(&self) -> &Wal {
        &self.wal
    }

    /// Each file can be read without the ones before it, so damage there doesn't end the log.
    fn start_anew(&mut self) {
        self.earlier_damage = std::mem::take(&mut self.wal).damage;
        // A file's name is its number and the index of its first entry.
        let index = self.file.trim_end_matches(".wal").rsplit('-').next();
        let index = index.and_then(|hex| u64::from_str_radix(hex, 16).ok());
        self.wal.skip_to(index.unwrap_or(0).saturating_sub(1));
    }

    pub fn start_file(&mut self, name: &str, size: u64, is_last: bool) {
        self.end_file();
        name.clone_into(&mut self.file);
        (self.size, self.is_last_file) = (size, is_last);
        (self.offset, self.has_file_ended) = (0, false);
        if self.wal.crc.is_none() || self.wal.damage.is_some() {
            self.start_anew();
        }
    }

    pub fn feed(&mut self, chunk: &[u8]) {
        let mut buffer = std::mem::take(&mut self.buffer);
        buffer.extend_from_slice(chunk);
        let mut used = 0;
        while self.expects_records() {
            let Some(length) = self.read_frame(&buffer[used..]) else {
                buffer.drain(..used);
                self.buffer = buffer;
                return;
            };
            used += length;
        }
        if self.is_last_file && self.has_file_ended {
            self.wal.has_unclean_end |= buffer[used..].iter().any(|byte| *byte != 0);
        }
    }

    /// Like [`Self::feed`], for the zeros at the end of a file. Only the first few matter.
    pub fn feed_zeros(&mut self, mut count: u64) {
        while count > 0 && self.expects_records() {
            let length = count.min(ZEROS.len() as u64);
            self.feed(&ZEROS[..length as usize]);
            count -= length;
        }
    }

    const fn expects_records(&self) -> bool {
        self.wal.damage.is_none() && !self.has_file_ended
    }

    pub fn finish(mut self) -> Wal {
        self.end_file();
        // etcd reads the log from its last snapshot on.
        if self.wal.snapshot_index <= self.wal.base_index {
            self.wal.damage = self.wal.damage.or(self.earlier_damage);
        }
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
        if self.read_record(&padded[..usize::try_from(length).ok()?]).is_some() {
            self.offset += LENGTH_BYTES as u64 + length + padding;
        } else if self.is_last_file && is_torn(self.offset + LENGTH_BYTES as u64, padded) {
            // It was never synced, so never confirmed. etcd drops it at its next start.
            self.has_file_ended = true;
            self.wal.has_unclean_end = true;
        } else {
            self.report("a record doesn't match its checksum");
        }
        Some(LENGTH_BYTES + padded.len())
    }

    /// None if it is invalid.
    fn read_record(&mut self, record: &[u8]) -> Option<()> {
        let ([kind, stored_crc, _], data) = read_message(record)?;
        if kind == CRC && self.wal.crc.is_some_and(|crc| u64::from(crc) != stored_crc) {
            self.report("records are missing before the one");
            self.start_anew();
        }
        let wal = &mut self.wal;
        let crc = match kind {
            // Each file starts with the CRC of the one before, which may have been purged.
            CRC => u32::try_from(stored_crc).ok()?,
            _ => crc32c::crc32c_append(wal.crc?, &data),
        };
        if u64::from(crc) != stored_crc {
            return None;
        }
        match (kind, read_message(&data)?.0) {
            (CRC, _) => {}
            (METADATA, [member, cluster, _]) => (wal.member_id, wal.cluster_id) = (member, cluster),
            (ENTRY, [0, term, index]) => self.add_entry(term, index, part(&data, 4)),
            (ENTRY, [_, term, index]) => {
                self.add_entry(term, index, &[]);
                let change = MemberChange::read(part(&data, 4));
                self.wal.entries.member_changes.extend(change.map(|change| (index, change)));
            }
            (STATE, [_, _, commit]) => wal.commit_index = commit,
            (SNAPSHOT, [index, term, _]) => {
                wal.snapshot_index = index;
                // The leader has sent a database, or a restore has made one: no leader has term 1.
                if index > wal.last_index || term == 1 && index == wal.last_index {
                    wal.skip_to(index);
                    wal.last_term = term;
                    wal.begins_with_restore = term == 1;
                }
            }
            _ => return None,
        }
        self.wal.crc = Some(crc);
        Some(())
    }

    fn add_entry(&mut self, term: u64, index: u64, data: &[u8]) {
        let wal = &mut self.wal;
        if index > wal.last_index.saturating_add(1) || index <= wal.base_index {
            wal.skip_to(index.saturating_sub(1));
        } else if index <= wal.last_index {
            // A later entry with a lower index replaces the end of the log.
            wal.entries.truncate(index);
        }
        (wal.last_term, wal.last_index) = (term, index);
        if wal.entries.terms.values().next_back() != Some(&term) {
            wal.entries.terms.insert(index, term);
        }
        let Some(request) = Request::read(data) else {
            wal.entries.versions.extend(cluster_version(data).map(|version| (index, version)));
            return;
        };
        if request.is_write(self.ignored) {
            wal.entries.add_write(index, term, &request);
        }
        if self.keep_after.is_some_and(|after| index > after) {
            wal.entries.requests.insert(index, data.to_vec());
        }
    }
}

/// The integers in the fields 1 to 3, and the bytes in field 3.
fn read_message(message: &[u8]) -> Option<([u64; 3], Vec<u8>)> {
    let mut integers = [0; 3];
    let mut data = Vec::new();
    let read = parse_message(message, |field| match field {
        Field::Varint { number: number @ 1..=3, value } => integers[number as usize - 1] = value,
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

#[cfg(test)]
mod tests {
    use super::writer::{frame, integers, with_bytes};
    use super::*;

    /// A log with entries of these terms and indexes, and where each record ends.
    fn log(entries: &[(u64, u64)]) -> (Vec<u8>, Vec<usize>) {
        let entry = |(term, index): &(u64, u64)| {
            let put = with_bytes(Vec::new(), 4, &with_bytes(Vec::new(), 1, &[7; 96]));
            (ENTRY, with_bytes(integers(&[0, *term, *index]), 4, &put))
        };
        let start = [(CRC, Vec::new()), (METADATA, integers(&[11, 22]))];
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        let mut crc = 0;
        for (kind, data) in start.into_iter().chain(entries.iter().map(entry)) {
            bytes.extend(frame(kind, crc, &data));
            crc = crc32c::crc32c_append(crc, &data);
            ends.push(bytes.len());
        }
        bytes.resize(4096, 0);
        (bytes, ends)
    }

    fn read(bytes: &[u8], chunk: usize) -> Wal {
        let mut reader = WalReader::new(b"probe").keeping(1);
        reader.start_file("0.wal", bytes.len() as u64, true);
        bytes.chunks(chunk).for_each(|chunk| reader.feed(chunk));
        reader.finish()
    }

    #[test]
    fn finds_the_last_entry_in_chunks_of_any_size() {
        let (bytes, _) = log(&[(1, 1), (1, 2), (1, 3), (2, 2)]);
        for chunk in [1, 7, 100, 4096] {
            let wal = read(&bytes, chunk);
            assert_eq!((wal.member_id, wal.cluster_id), (11, 22));
            assert_eq!((wal.last_term, wal.last_index, wal.damage), (2, 2, None));
            assert_eq!(wal.entries.writes, [(1, 1, 0), (2, 2, 0)]);
        }
    }

    #[test]
    fn keeps_what_comes_before_the_damage() {
        let (bytes, ends) = log(&[(1, 1), (1, 2), (1, 3)]);
        for at in [ends[2] + 2, ends[2] + 9, ends[2] + 60] {
            let mut bytes = bytes.clone();
            bytes[at] ^= 0x55;
            let wal = read(&bytes, 64);
            assert_eq!(wal.last_index, 1);
            assert!(wal.damage.is_some_and(|text| text.ends_with("of 0.wal")));
        }
    }

    #[test]
    fn zeros_before_further_records_are_no_clean_end() {
        let (mut bytes, ends) = log(&[(1, 1), (1, 2), (1, 3)]);
        assert!(!read(&bytes, 64).has_unclean_end);
        bytes[ends[2]..ends[3]].fill(0);
        let wal = read(&bytes, 64);
        assert_eq!((wal.last_index, wal.has_unclean_end), (1, true));
    }

    #[test]
    fn data_after_a_long_hole_is_no_clean_end() {
        let (mut bytes, _) = log(&[(1, 1)]);
        bytes.resize(1 << 20, 0);
        bytes.push(1);
        assert!(read(&bytes, 4096).has_unclean_end);
    }

    #[test]
    fn the_zeros_at_the_end_need_only_be_counted() {
        let (mut bytes, ends) = log(&[(1, 1), (1, 2), (1, 3), (1, 4)]);
        for length in (0..=ends[5]).rev() {
            bytes[length..].fill(0);
            let mut reader = WalReader::new(b"probe").keeping(1);
            reader.start_file("0.wal", bytes.len() as u64, true);
            reader.feed(&bytes[..length]);
            reader.feed_zeros((bytes.len() - length) as u64);
            assert_eq!(reader.finish(), read(&bytes, 64), "{length}");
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
    fn a_log_for_replay_has_the_kept_requests_and_commits_them() {
        let (bytes, _) = log(&[(3, 1), (3, 2), (3, 3), (3, 4), (4, 3)]);
        let wal = read(&read(&bytes, 64).for_replay(5, 6), 64);
        assert_eq!((wal.base_index, wal.last_index, wal.commit_index), (1, 3, 3));
        assert_eq!((wal.entries.writes.len(), wal.damage), (2, None));
    }

    #[test]
    fn the_last_entry_that_shows_a_version_decides_who_replays() {
        let field = |number, bytes: &[u8]| with_bytes(Vec::new(), number, bytes);
        let in_v2 = |version: &str| {
            [field(2, b"PUT"), field(3, b"/0/version"), field(4, version.as_bytes())].concat()
        };
        let version = |entries: &[&[u8]]| {
            let mut reader = WalReader::new(b"probe");
            for (index, data) in (1..).zip(entries) {
                reader.add_entry(1, index, data);
            }
            Some(reader.finish().replay_version(None)?.to_string())
        };
        let in_v3 = field(1300, &field(1, b"3.6.0"));
        let user = field(1100, &field(4, b"hash"));
        assert_eq!(version(&[&in_v2("3.0.0")]), None);
        assert_eq!(version(&[&in_v2("3.0.0"), &in_v2("3.4.0")]).unwrap(), "3.4");
        assert_eq!(version(&[&in_v2("3.4.0"), &user]).unwrap(), "3.5");
        assert_eq!(version(&[&in_v2("3.5.0"), &in_v3, &user]).unwrap(), "3.6");
        assert_eq!(version(&[&in_v3, &in_v2("3.5.0")]).unwrap(), "3.5");
    }

    #[test]
    fn a_damaged_file_hides_no_later_file() {
        let (mut first, ends) = log(&[(2, 1), (2, 2)]);
        first[ends[2] + 60] ^= 0x55;
        let mut reader = WalReader::new(b"probe");
        for (name, bytes) in [("0-0.wal", first), ("1-3.wal", log(&[(2, 3), (2, 4)]).0)] {
            reader.start_file(name, 4096, name == "1-3.wal");
            reader.feed(&bytes);
        }
        let wal = reader.finish();
        assert_eq!((wal.base_index, wal.last_index), (2, 4));
        assert!(wal.damage.is_some_and(|text| text.ends_with("of 0-0.wal")));
    }
}
