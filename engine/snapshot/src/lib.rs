//! Reads and verifies etcd's snapshot files, without etcd's own tools.
//!
//! - [`verify()`] decides whether a file may be restored. Only it creates a [`VerifiedSnapshot`].
//! - [`inspect()`] reads a file once and returns a [`SnapshotReport`]: its content, and all
//!   [`Damage`].
//! - [`hash_kv()`] computes the hash that a member with the same content reports.
//! - [`census()`] shows which keys take up the space.
//! - [`KeyHistory`] reads the keys and their values, at any revision that the file still has.
//! - [`pair_keys()`] pairs the live keys of two databases.
//! - [`cut()`] writes the snapshot of an earlier revision.
//! - [`VerifiedSnapshot::defragment`] writes it without its free pages.
//! - [`VerifiedSnapshot::bump`] writes it with a higher revision.
//! - [`salvage()`] writes a snapshot of what a damaged database still has.
//! - [`WalReader`] reads the write-ahead log that belongs to a member's database.
//! - [`ids`] computes the ids that a restored cluster will have.
//!
//! A snapshot is a bbolt database followed by its SHA-256. Each module builds on the ones before:
//!
//! 1. `source` reads bytes, `layout` decodes bbolt's structures, `image` finds the database in the
//!    file, and `page` reads a page.
//! 2. `tree` walks all buckets, checks every page, and passes the entries to a `TreeVisitor`.
//! 3. The visitors read what etcd stores: `records` for the keys, `small_buckets` for the rest.
//!
//! Sources: etcd's `etcdutl/snapshot`, `server/storage/schema` and `server/storage/mvcc`; bbolt's
//! `internal/common` and `tx_check.go`.

mod accounts;
mod bolt_writer;
mod bump;
mod census;
mod checksum;
mod compaction;
mod comparison;
mod compatibility;
mod content;
mod cut;
mod damage;
mod defragment;
mod digest;
mod encrypted_values;
mod fingerprint;
mod freelist;
mod hash_kv;
mod history;
pub mod ids;
mod image;
mod inspect;
mod key_pairs;
mod key_scan;
mod key_value;
mod layout;
mod leases;
mod live_count;
mod live_keys;
mod mark;
mod page;
mod page_set;
mod parallel;
mod protobuf;
mod read_ahead;
mod records;
mod report;
mod rewrite;
mod salvage;
mod sha256;
mod small_buckets;
mod source;
mod tail;
mod tree;
mod verify;
mod wal;

// Unit tests and integration tests share these helpers.
#[cfg(test)]
#[allow(dead_code)]
#[path = "../tests/snapshot/fixtures.rs"]
mod fixtures;
#[cfg(test)]
#[allow(dead_code)]
#[path = "../tests/snapshot/writer.rs"]
mod writer;

pub use accounts::Accounts;
pub use census::{Census, CensusError, PrefixUsage, SpaceUsage, census, census_source};
pub use checksum::Checksum;
pub use compatibility::{Compatibility, MinorVersion, ServerCompatibility};
pub use content::BucketStatistics;
pub use cut::{Cut, CutError, LEASE_TTL_S, cut};
pub use damage::{Damage, DamagePlace, DamageSeverity, LocatedDamage};
pub use defragment::defragmented_from;
pub use digest::StreamDigest;
pub use encrypted_values::{EncryptedValues, key_id};
pub use hash_kv::{HashKvError, SnapshotHashKv, hash_kv, hash_kv_source};
pub use history::{HistoryError, KeyEvent, KeyHistory, KeyVersion};
pub use image::{DatabaseHead, declared_size};
pub use inspect::{InspectOptions, ReadError, inspect, inspect_source};
pub use key_pairs::{KeysAt, LiveKey, pair_keys};
pub use key_scan::{KeyScan, KeySummary};
pub use layout::{MetaFault, PageKind};
pub use leases::{Lease, Revocation};
pub use mark::is_rewritten;
pub use parallel::both;
pub use records::KeyStatistics;
pub use report::{Database, SnapshotReport, SnapshotVerdict, to_json};
pub use rewrite::{without_auth, without_prefix};
pub use salvage::{
    Proof, RevisionRange, Salvage, SalvageError, SalvageSource, Unused, WalFault,
    first_contradiction, salvage,
};
pub use sha256::Sha256;
pub use small_buckets::{Auth, Downgrade, MAX_LISTED, RaftMeta, StoredAlarm, StoredMember, User};
pub use source::ReadAt;
pub use tail::{Tail, TailWrite, put_digest};
pub use verify::{
    Allow, InvalidSha256, VerifiedSnapshot, VerifyError, parse_sha256, verify, verify_with_progress,
};
pub use wal::{Membership, RaftConfig, Wal, WalReader};
