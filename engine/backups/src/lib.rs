//! Backups of clusters: where they are kept, which one to restore, and which ones to remove.
//!
//! - [`Backups`] are those of one cluster in its [`Store`], a directory or a bucket.
//!   Each has a directory of its own, named after its time and revision, with the compressed snapshot
//!   and a [`Manifest`].
//! - [`Wanted`] says which backup a run needs: a new one, the latest, or the last one before a time.
//! - [`BackupKeys`] encrypt and sign backups, and decide which ones can be read and trusted.
//! - [`PlainSnapshot`] is a snapshot as etcd reads it, wherever the file is, and whether it's
//!   encrypted, compressed or in an archive.
//! - [`KeepRules`] and [`Timeline`]s decide which backups [`Backups::prune`] removes.
//!
//! The manifest is written last: a backup without one doesn't exist. No backup is ever
//! overwritten.

mod aws_login;
mod aws_profile;
mod backup;
mod backups;
mod bucket;
mod bucket_client;
mod bucket_error;
mod bucket_settings;
mod chain;
mod checkout;
mod choice;
mod cluster;
mod content;
mod database;
mod directory;
mod download;
mod encryption;
mod error;
mod failures;
mod frames;
mod hashing_copy;
mod hashing_writer;
mod held;
mod history;
mod http;
mod keep_rules;
mod key_evidence;
mod keys;
mod known;
mod listing;
mod manifest;
mod memory;
mod mounts;
mod names;
mod packing;
mod passphrase;
mod plain_snapshot;
mod protection;
mod provider;
mod prune;
mod revisions;
mod run_backup;
mod search;
mod secrets;
mod signature;
mod silence;
mod store;
mod temporary_file;
mod upload;

pub use backup::{Backup, Doubt, Unusable};
pub use backups::Backups;
pub use chain::ManifestLink;
pub use checkout::is_same_inventory;
pub use choice::Chosen;
pub use cluster::Cluster;
pub use database::{
    describe_database, describe_file, leases_in_file, members_on_disk, search_file,
};
pub use error::BackupError;
pub use held::HeldBackup;
pub use history::record::{BackupNotes, TimelineRecord};
pub use history::timeline::Timeline;
pub use keep_rules::{InvalidKeepRules, KeepRules};
pub use key_evidence::compare_histories;
pub use keys::BackupKeys;
pub use listing::Listing;
pub use manifest::{Manifest, StoredFile};
pub use memory::Memory;
pub use mounts::{check_mounted, create_dir};
pub use packing::{Codec, packing_threads};
pub use passphrase::UnlockedKeys;
pub use plain_snapshot::{PlainSnapshot, verify_hashed, verify_snapshot};
pub use protection::Unread;
pub use prune::Pruned;
pub use revisions::{MissingRevision, RevisionRecord};
pub use run_backup::RunBackup;
pub use runbook_model::backup_name::Wanted;
pub use search::{
    Candidate, FileTree, MAX_TREE_FILES, SearchError, TREE_BLOCK_SIZE, TreeFile, read_start,
    read_whole,
};
pub use secrets::{SealedSecrets, SecretFiles};
pub use silence::Silence;
pub use store::{Store, is_url};
pub use temporary_file::{TemporaryFile, free_bytes, temporary_dir};
