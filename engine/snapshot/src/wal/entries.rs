//! What is kept of a log's entries.

use std::collections::{BTreeMap, VecDeque};

use super::members::MemberChange;
use super::request::Request;
use crate::compatibility::MinorVersion;

/// The keys of so many puts are kept. A leader has fewer unconfirmed entries, unless it is cut off.
const RECENT_KEYS: usize = 1024;

/// Each list is in the order of the indexes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Entries {
    /// Each term, by the index of its first entry.
    pub terms: BTreeMap<u64, u64>,
    /// Index, term and request id of each entry that a client wrote.
    pub writes: Vec<(u64, u64, u64)>,
    /// Index and [`crate::put_digest`] of each put, including conditional ones.
    pub puts: Vec<(u64, u32)>,
    /// Index and key of the last puts outside of transactions.
    pub recent_keys: VecDeque<(u64, Vec<u8>)>,
    /// The requests that [`super::WalReader::keeping`] asks for, by index.
    pub requests: BTreeMap<u64, Vec<u8>>,
    pub member_changes: BTreeMap<u64, MemberChange>,
    /// The entries that show the oldest etcd which understands the log from there on.
    pub versions: BTreeMap<u64, MinorVersion>,
}

impl Entries {
    /// Drops the entries from this index on.
    pub(super) fn truncate(&mut self, index: u64) {
        self.terms.split_off(&index);
        self.requests.split_off(&index);
        self.member_changes.split_off(&index);
        self.versions.split_off(&index);
        self.writes.retain(|(own, ..)| *own < index);
        self.puts.retain(|(own, _)| *own < index);
        self.recent_keys.retain(|(own, _)| *own < index);
    }

    pub(super) fn version(&self) -> Option<MinorVersion> {
        self.versions.values().next_back().copied()
    }

    pub(super) fn add_write(&mut self, index: u64, term: u64, request: &Request<'_>) {
        // During an upgrade, a member is newer than its cluster's version.
        let first_to_hash = MinorVersion(3, 5);
        if request.has_hashed_password() && self.version() < Some(first_to_hash) {
            self.versions.insert(index, first_to_hash);
        }
        self.writes.push((index, term, request.id));
        self.puts.extend(request.puts().into_iter().map(|digest| (index, digest)));
        self.recent_keys.extend(request.put_key().map(|key| (index, key.to_vec())));
        if self.recent_keys.len() > RECENT_KEYS {
            self.recent_keys.pop_front();
        }
    }
}
