//! Verifies a snapshot before it's restored. This is the only way to create a [`VerifiedSnapshot`].

use std::path::{Path, PathBuf};

use crate::checksum::Checksum;
use crate::damage::{Damage, DamagePlace, LocatedDamage};
use crate::digest::StreamDigest;
use crate::inspect::{InspectOptions, ReadError, inspect_hashed, open};
use crate::report::{Database, SnapshotReport, SnapshotVerdict};
use crate::source::Counted;

/// Problems that the operator explicitly accepts.
#[derive(Debug, Clone, Copy, Default)]
pub struct Allow {
    /// A database without the trailing hash, such as a copied `member/snap/db`.
    pub missing_hash: bool,
}

/// A valid snapshot. Only [`verify`] creates one.
#[derive(Debug, Clone)]
pub struct VerifiedSnapshot {
    path: PathBuf,
    report: SnapshotReport,
    database: Database,
    checksum: Option<Checksum>,
}

impl VerifiedSnapshot {
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The full report, including warnings.
    pub fn report(&self) -> &SnapshotReport {
        &self.report
    }

    pub fn database(&self) -> &Database {
        &self.database
    }

    /// SHA-256 of the file, in hex. Compare it when you copy the file, which may have changed
    /// since.
    pub fn sha256(&self) -> &str {
        &self.report.sha256
    }

    /// Covers the same bytes as [`Self::sha256`]. None unless this process has written the file.
    pub fn checksum(&self) -> Option<&Checksum> {
        self.checksum.as_ref()
    }

    /// Without a trailing hash, a restore needs `--skip-hash-check`.
    pub fn has_trailing_hash(&self) -> bool {
        !matches!(self.report.verdict, SnapshotVerdict::NoTrailingHash { .. })
    }
}

/// Why a file must not be restored.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// It could not be read.
    #[error(transparent)]
    Unreadable(#[from] ReadError),
    /// It was read, but isn't valid.
    #[error("the snapshot is refused: {}", summarize(reasons))]
    Rejected {
        report: Box<SnapshotReport>,
        /// The reasons, most important first.
        reasons: Vec<LocatedDamage>,
    },
}

fn summarize(reasons: &[LocatedDamage]) -> String {
    match reasons {
        [] => String::new(),
        [only] => only.to_string(),
        [first, rest @ ..] => format!("{first}; and {} more", rest.len()),
    }
}

impl VerifyError {
    /// What the operator can do about it.
    pub fn help(&self) -> &'static str {
        match self {
            VerifyError::Unreadable(error) => error.help(),
            VerifyError::Rejected { reasons, .. } => {
                damage_help(reasons.first().map(|reason| &reason.damage))
            }
        }
    }

    /// The report, if the file could be read.
    pub fn report(&self) -> Option<&SnapshotReport> {
        match self {
            VerifyError::Unreadable(_) => None,
            VerifyError::Rejected { report, .. } => Some(report),
        }
    }

    pub fn reasons(&self) -> &[LocatedDamage] {
        match self {
            VerifyError::Unreadable(_) => &[],
            VerifyError::Rejected { reasons, .. } => reasons,
        }
    }
}

fn damage_help(damage: Option<&Damage>) -> &'static str {
    match damage {
        Some(Damage::MissingTrailer { streamed: true }) => {
            "the file is incomplete: copy it again, or take another snapshot; if it's all you have, allow the missing hash explicitly"
        }
        Some(Damage::MissingTrailer { streamed: false }) => {
            "a copied database file lacks changes that are still in the WAL: take a snapshot with `backup.etcdrb`; if the file is all you have, allow the missing hash explicitly"
        }
        Some(Damage::Digest { .. }) => "check that this is the right file and the right checksum",
        Some(Damage::Appended { .. }) => {
            "something was appended to the snapshot: copy the original file again"
        }
        Some(Damage::Empty | Damage::TooSmall { .. }) => {
            "the file is incomplete: copy it again, or take another snapshot"
        }
        Some(Damage::Short { .. } | Damage::Length { .. }) => {
            "the file is incomplete: copy it again, or take another snapshot; if it's all you have, try `runbook snapshot salvage`"
        }
        _ => {
            "use another snapshot: this file can't be trusted; if it's all you have, try `runbook snapshot salvage`"
        }
    }
}

/// Reads the whole file. `expected` is its SHA-256.
///
/// # Errors
/// If the content isn't valid, or can't be read. Warnings alone don't cause an error.
pub fn verify(
    path: &Path,
    expected: Option<&[u8; 32]>,
    allow: Allow,
) -> Result<VerifiedSnapshot, VerifyError> {
    verify_with_progress(path, expected, allow, None, &|_| {})
}

/// Like [`verify`]. `has_read` gets the number of bytes after each read; the file is read about twice.
/// It's read once if this process wrote it, and `hashed` has seen all its bytes.
///
/// # Errors
/// As for [`verify`].
pub fn verify_with_progress(
    path: &Path,
    expected: Option<&[u8; 32]>,
    allow: Allow,
    hashed: Option<&StreamDigest>,
    has_read: &(dyn Fn(u64) + Sync),
) -> Result<VerifiedSnapshot, VerifyError> {
    let report =
        inspect_hashed(&Counted(open(path)?, has_read), &InspectOptions::default(), hashed)?;
    let mut reasons = Vec::new();
    if let Some(expected) = expected.map(hex::encode)
        && expected != report.sha256
    {
        let found = report.sha256.clone();
        reasons.push(LocatedDamage {
            damage: Damage::Digest { expected, found },
            place: DamagePlace::default(),
        });
    }
    let is_sound = match &report.verdict {
        SnapshotVerdict::Valid | SnapshotVerdict::Suspect { .. } => true,
        SnapshotVerdict::NoTrailingHash { .. } => allow.missing_hash,
        SnapshotVerdict::Invalid { .. } => false,
    };
    if !is_sound {
        reasons.extend_from_slice(report.verdict.reasons());
    }
    match (&report.database, reasons.is_empty() && is_sound) {
        (Some(database), true) => Ok(VerifiedSnapshot {
            path: path.to_owned(),
            database: database.clone(),
            checksum: hashed
                .filter(|hashed| hex::encode(hashed.sha256()) == report.sha256)
                .map(|hashed| hashed.checksum.clone()),
            report,
        }),
        _ => Err(VerifyError::Rejected { report: Box::new(report), reasons }),
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("`{text}` is not a SHA-256 of 64 hex digits")]
pub struct InvalidSha256 {
    pub text: String,
}

/// Reads 64 hex digits, as `sha256sum` prints them.
///
/// # Errors
/// If the text is anything else.
pub fn parse_sha256(text: &str) -> Result<[u8; 32], InvalidSha256> {
    let mut sum = [0; 32];
    hex::decode_to_slice(text.trim(), &mut sum)
        .map_err(|_| InvalidSha256 { text: text.to_owned() })?;
    Ok(sum)
}
