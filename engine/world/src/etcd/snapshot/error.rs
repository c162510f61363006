//! Why a snapshot wasn't saved, and what helps.

use std::path::PathBuf;
use std::time::Duration;

use runbook_backups::BackupError;
use runbook_model::units::bytes;
use runbook_snapshot::VerifyError;

use crate::etcd::credentials::CredentialsError;
use crate::etcd::error::{CallError, ShortDuration};

/// Why no snapshot was saved. No partial file is left behind.
#[derive(Debug, thiserror::Error)]
pub enum SaveError {
    /// Credentials for the member are missing.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error("`{}` already exists", path.display())]
    Exists { path: PathBuf },
    #[error(transparent)]
    Store(#[from] BackupError),
    #[error("`{member}` sent no snapshot: {source}")]
    Call { member: String, source: CallError },
    #[error("the data of `{member}` can't be taken from its disk: {why}")]
    Disk { member: String, why: String },
    #[error("the snapshot from `{member}` stalled for {} after {done} of {total} bytes", ShortDuration(*idle))]
    Stalled {
        member: String,
        idle: Duration,
        /// Bytes received.
        done: u64,
        /// The announced size; zero if nothing was received.
        total: u64,
    },
    #[error(
        "the snapshot of `{member}` was given up, because its database would soon have reached its quota of {}. etcd reuses no free space while it sends a snapshot, and the database has grown by {} meanwhile",
        bytes(*quota),
        bytes(*growth)
    )]
    NearQuota { member: String, growth: u64, quota: u64 },
    #[error("cannot {doing} `{}`: {source}", path.display())]
    File { doing: &'static str, path: PathBuf, source: std::io::Error },
    /// The received file isn't a valid snapshot.
    #[error("`{member}` sent an invalid snapshot: {source}")]
    Invalid { member: String, source: Box<VerifyError> },
    /// The snapshot is older than the member was when asked.
    #[error(
        "the snapshot from `{member}` ends at revision {found}, but the member was at {expected}"
    )]
    Stale { member: String, found: i64, expected: i64 },
    #[error(
        "the snapshot from `{member}` differs from the member's data: HashKV {found:08x} and {expected:08x} at revision {revision}"
    )]
    HashDiffers { member: String, found: u32, expected: u32, revision: i64 },
}

impl SaveError {
    /// How to fix it.
    pub fn help(&self) -> String {
        match self {
            SaveError::Credentials(error) => error.help(),
            SaveError::Exists { .. } => "choose another file name, or move the existing file first",
            SaveError::Store(error) => return error.help(),
            SaveError::Call { .. } => {
                "run the command again, or try another member: any that responds will do, even a learner"
            }
            SaveError::Disk { .. } => {
                "its own files are unchanged; repair again, to see which other data is left"
            }
            SaveError::Stalled { .. } => {
                "try another member, or find out why this one or the network is so slow"
            }
            SaveError::NearQuota { .. } => {
                "raise the quota with `set-quota.etcdrb`, or take the backup over a faster link, such as on the member's own host"
            }
            SaveError::File { .. } => {
                "check that the directory exists, is writable and has enough free space"
            }
            SaveError::Invalid { source, .. } => source.help(),
            SaveError::Stale { .. } | SaveError::HashDiffers { .. } => {
                "try another member, and check this one's disk and log"
            }
        }.to_owned()
    }
}
