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

mod catalog;
mod error;
mod history;
mod search;
mod security;
mod snapshots;
mod stores;

// The folders only sort the files. Code names a module without its folder.
use catalog::{
    backup, backups, checkout, choice, cluster, held, keep_rules, listing, manifest, names, prune,
    revisions, run_backup,
};
use security::{chain, encryption, keys, passphrase, protection, secrets, signature};
use snapshots::{
    content, database, frames, hashing_copy, hashing_writer, key_evidence, packing, plain_snapshot,
    temporary_file,
};
use stores::{
    aws_login, aws_profile, bucket, bucket_client, bucket_error, bucket_settings, directory,
    download, http, memory, mounts, provider, silence, store, upload,
};

pub use backup::{Backup, Doubt, Unusable};
pub use backups::Backups;
pub use chain::ManifestLink;
pub use checkout::{in_any_checkout, is_same_inventory};
pub use choice::Chosen;
pub use cluster::Cluster;
pub use database::{
    describe_database, describe_file, describe_member, leases_in_file, members_on_disk, search_file,
};
pub use error::BackupError;
pub use held::HeldBackup;
pub use history::node_job::{FoundMembers, JobFile, KnownMembers, NodeJob};
pub use history::record::{BackupNotes, TimelineRecord};
pub use history::roster::{MemberMachine, Roster};
pub use history::timeline::Timeline;
pub use keep_rules::{InvalidKeepRules, KeepRules};
pub use key_evidence::compare_histories;
pub use keys::BackupKeys;
pub use listing::Listing;
pub use manifest::{Manifest, StoredFile};
pub use memory::Memory;
pub use mounts::{check_mounted, create_dir};
pub use packing::{Bottleneck, Codec, packing_threads};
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
pub use secrets::{SealedSecrets, SecretFiles, SecretKindsRecord, key_places};
pub use silence::Silence;
pub use store::{Store, is_url};
pub use temporary_file::{TemporaryFile, free_bytes, temporary_dir};
