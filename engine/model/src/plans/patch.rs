//! An edit of a file whose text stays on its host. Plans and journals have only the new text, the
//! byte ranges that are kept, and digests.

use serde::{Deserialize, Serialize};

use crate::facts::sha256;
use crate::host::HostName;
use crate::secret::SecretText;

/// Files up to this size, in bytes, can be patched.
pub const SIZE_LIMIT: u64 = 256 * 1024;

/// What to do about a file that a patch no longer fits.
pub const CHANGED_HELP: &str =
    "undo that change and resume the run, or roll the run back and start a new one";

/// How a file is made from one that a host already has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct FilePatch {
    /// The digest of the result, as lower-case hex.
    pub sha256: String,
    /// The first base is the expected one. The others are for a run that skips or repeats an edit.
    pub bases: Vec<PatchBase>,
    /// Whether the result counts as a file that runbook wrote.
    pub is_own: bool,
    /// The result. None in a plan that was read from a file or a journal.
    #[serde(skip)]
    pub text: Option<SecretText>,
}

/// One version of a file, and the pieces that make the result from it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PatchBase {
    /// Set if the base is another host's file. Otherwise it's the file that is written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<HostFile>,
    /// Lower-case hex.
    pub sha256: String,
    pub pieces: Vec<Piece>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct HostFile {
    pub host: HostName,
    pub path: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(untagged)]
pub enum Piece {
    /// New text. Never a secret.
    Text(String),
    /// The bytes of the base from `start` up to, but not including, `end`.
    Kept { start: usize, end: usize },
}

impl FilePatch {
    /// The result, if `found` is one of the bases or already is the result.
    pub fn apply(&self, found: &str) -> Option<String> {
        let digest = sha256(found.as_bytes());
        if digest == self.sha256 {
            return Some(found.to_owned());
        }
        let base = self.bases.iter().find(|base| base.sha256 == digest)?;
        let pieces = base.pieces.iter().map(|piece| match piece {
            Piece::Text(text) => Some(text.as_str()),
            Piece::Kept { start, end } => found.get(*start..*end),
        });
        let text: String = pieces.collect::<Option<_>>()?;
        (sha256(text.as_bytes()) == self.sha256).then_some(text)
    }

    /// Whether it copies another host's file.
    pub fn is_copy(&self) -> bool {
        self.bases.iter().any(|base| base.from.is_some())
    }

    /// Whether the plan expects no change. A file that someone else has changed is then left alone.
    pub fn only_checks(&self) -> bool {
        let expected = self.bases.first();
        !self.is_copy() && expected.is_some_and(|base| base.sha256 == self.sha256)
    }

    /// Whether the action fails on a file with this digest.
    pub fn conflicts_with(&self, digest: &str) -> bool {
        let fits = self.sha256 == digest || self.bases.iter().any(|base| base.sha256 == digest);
        !fits && !self.is_copy() && !self.only_checks()
    }
}
