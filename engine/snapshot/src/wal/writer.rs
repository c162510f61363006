//! Writes a log that makes etcd apply another log's requests to a database.

use super::{CRC, ENTRY, METADATA, SNAPSHOT, STATE, Wal};

impl Wal {
    /// The first log file of a cluster of one that was just restored, followed by the requests that
    /// were kept, all of them committed.
    ///
    /// The original log can't be used for this. It needs a `.snap` file that may be gone, its member
    /// may have no vote, and its commit index isn't synced, so it lags behind what was confirmed.
    pub fn for_replay(&self, member_id: u64, cluster_id: u64) -> Vec<u8> {
        let mut out = Vec::new();
        let mut crc = 0;
        let mut write = |kind, data: Vec<u8>| {
            out.extend(frame(kind, crc, &data));
            crc = crc32c::crc32c_append(crc, &data);
        };
        write(CRC, Vec::new());
        write(METADATA, integers(&[member_id, cluster_id]));
        write(SNAPSHOT, integers(&[0, 0]));
        write(ENTRY, integers(&[0, 1, 1]));
        write(SNAPSHOT, with_bytes(integers(&[1, 1]), 3, &integers(&[member_id])));
        let requests = &self.entries.requests;
        for (index, request) in (2..).zip(requests.values()) {
            write(ENTRY, with_bytes(integers(&[0, 1, index]), 4, request));
        }
        write(STATE, integers(&[1, member_id, 1 + requests.len() as u64]));
        out
    }
}

/// Adds a field to a message.
pub(super) fn with_bytes(mut message: Vec<u8>, number: u64, bytes: &[u8]) -> Vec<u8> {
    push_varint(&mut message, number << 3 | 2);
    push_varint(&mut message, bytes.len() as u64);
    message.extend_from_slice(bytes);
    message
}

/// A message with these integers in its first fields.
pub(super) fn integers(values: &[u64]) -> Vec<u8> {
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
pub(super) fn frame(kind: u64, crc: u32, data: &[u8]) -> Vec<u8> {
    let head = integers(&[kind, crc32c::crc32c_append(crc, data).into()]);
    let record = with_bytes(head, 3, data);
    let padding = record.len().next_multiple_of(8) - record.len();
    let mark = if padding == 0 { 0 } else { 0x80 | padding };
    let field = record.len() as u64 | (mark as u64) << 56;
    [&field.to_le_bytes()[..], &record, &[0; 7][..padding]].concat()
}
