//! The request in a log entry. Source: `InternalRaftRequest` in etcd's `api/etcdserverpb`.

use crate::compatibility::MinorVersion;
use crate::protobuf::{Field, parse_message};
use crate::tail::put_digest;

const V2: u32 = 2;
const PUT: u32 = 4;
const DELETE: u32 = 5;
const TXN: u32 = 6;
const HEADER: u32 = 100;
const ADD_USER: u32 = 1100;
const CHANGE_PASSWORD: u32 = 1103;
const SET_CLUSTER_VERSION: u32 = 1300;
/// Transactions can be nested. Puts that are deeper than this aren't listed.
const MAX_DEPTH: usize = 16;

/// A request that changes the database in a way that doesn't depend on who the members are.
pub(super) struct Request<'a> {
    pub id: u64,
    kind: u32,
    body: &'a [u8],
}

impl<'a> Request<'a> {
    /// None for any other entry, such as a login, or a member that announces itself.
    pub(super) fn read(data: &'a [u8]) -> Option<Self> {
        let parts = parts(data);
        if parts.iter().any(|(number, _)| *number == V2) {
            return None;
        }
        // Besides writes: compactions, leases and alarms.
        let is_change = |kind| is_write(kind) || (7..=11).contains(&kind);
        let &(kind, body) = parts.iter().find(|(kind, _)| is_change(*kind))?;
        let ([id, ..], _) = super::read_message(part(data, HEADER))?;
        Some(Self { id, kind, body })
    }

    /// Whether a client may have changed keys, users or roles with it.
    pub(super) fn is_write(&self, ignored: &[u8]) -> bool {
        let is_ignored =
            matches!(self.kind, PUT | DELETE) && part(self.body, 1).starts_with(ignored);
        is_write(self.kind) && !is_ignored
    }

    /// etcd 3.4 ignores this field, and would give the user an empty password.
    pub(super) fn has_hashed_password(&self) -> bool {
        match self.kind {
            ADD_USER => !part(self.body, 4).is_empty(),
            CHANGE_PASSWORD => !part(self.body, 3).is_empty(),
            _ => false,
        }
    }

    /// The key, if it is a put outside of a transaction.
    pub(super) fn put_key(&self) -> Option<&'a [u8]> {
        (self.kind == PUT).then(|| part(self.body, 1))
    }

    /// The digests of the puts that it may make.
    pub(super) fn puts(&self) -> Vec<u32> {
        match self.kind {
            PUT => vec![digest(self.body)],
            TXN => puts_of_transaction(self.body, 0),
            _ => Vec::new(),
        }
    }
}

/// The version that an entry sets for the cluster. Before 3.6, that is a request of the v2 API.
pub(super) fn cluster_version(data: &[u8]) -> Option<MinorVersion> {
    let version = if part(data, 3) == b"/0/version" {
        part(data, 4)
    } else {
        part(part(data, SET_CLUSTER_VERSION), 1)
    };
    MinorVersion::parse(str::from_utf8(version).ok()?)
}

const fn is_write(kind: u32) -> bool {
    matches!(
        kind,
        PUT | DELETE | TXN | 1000 | 1011 | 1100 | 1101 | 1103..=1105 | 1200 | 1201 | 1203 | 1204
    )
}

fn digest(put: &[u8]) -> u32 {
    put_digest(part(put, 1), part(put, 2))
}

fn puts_of_transaction(body: &[u8], depth: usize) -> Vec<u32> {
    let branches = parts(body).into_iter().filter(|(number, _)| matches!(number, 2 | 3));
    let operations = branches.flat_map(|(_, operation)| parts(operation));
    let puts = operations.flat_map(|(kind, body)| match kind {
        2 => vec![digest(body)],
        4 if depth < MAX_DEPTH => puts_of_transaction(body, depth + 1),
        _ => Vec::new(),
    });
    puts.collect()
}

/// The strings and nested messages of a message, with their field numbers.
fn parts(message: &[u8]) -> Vec<(u32, &[u8])> {
    let mut parts: Vec<(u32, &[u8])> = Vec::new();
    // The record's checksum was verified, so what isn't protobuf is no request of etcd's either.
    let _ = parse_message(message, |field| match (field, parts.last_mut()) {
        (Field::Chunk { bytes, .. }, Some(last)) => last.1 = bytes,
        (Field::Begin { number }, _) => parts.push((number, &[])),
        _ => {}
    });
    parts
}

/// Protobuf leaves out a field that is empty.
pub(super) fn part(message: &[u8], wanted: u32) -> &[u8] {
    let found = parts(message).into_iter().find(|(number, _)| *number == wanted);
    found.map_or(&[], |(_, bytes)| bytes)
}
