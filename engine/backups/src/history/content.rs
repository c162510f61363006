//! Whether old records have changed between two backups. etcd's pages have no checksums, so a single
//! member has no other way to notice silent corruption.
//!
//! The manifest's field `content` holds what the next backup needs for that comparison. It is
//! absent in backups by 0.4 or earlier, outside a backup store, and if the snapshot was taken
//! during a compaction.
//!
//! | field | meaning |
//! |---|---|
//! | `checksum` | A 32-bit checksum of the keys and values at all revisions in the snapshot. It isn't etcd's HashKV. |
//! | `oldest_revision` | The oldest revision that compaction has left. Two backups are only compared if it is equal. |
//! | `differs_from` | The name of the previous backup, if the revisions that both contain differ. |

use runbook_model::format::Format;
use runbook_snapshot::{KeyHistory, put_digest};
use serde::{Deserialize, Serialize};

use crate::manifest::Manifest;

/// Odd, so that a change in any one record changes the checksum.
const MULTIPLIER: u32 = 0x0100_0193;

/// Covers the keys and values that etcd's HashKV covers. Unlike HashKV, one pass over a snapshot gives
/// it for two revisions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContentRecord {
    pub format: u32,
    /// Only checksums of snapshots with the same compaction can be compared.
    pub(crate) oldest_revision: i64,
    checksum: u32,
    /// The backup before this one, if the revisions that both have differ.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub differs_from: Option<String>,
}

impl ContentRecord {
    /// None during a compaction, whose progress decides which records are left.
    pub(super) fn read(history: &KeyHistory, before: Option<&Manifest>) -> Option<Self> {
        if history.is_compacting() {
            return None;
        }
        let oldest_revision = history.oldest_revision();
        let shared_until = before.map_or(0, |before| before.revision);
        let mut checksum: u32 = 0;
        let mut of_shared = 0;
        let read = history.for_each(history.revision(), |event| {
            // Only some versions of etcd keep a deletion at the compaction's own revision.
            if event.put.is_none() && event.revision <= oldest_revision {
                return;
            }
            checksum = checksum.wrapping_mul(MULTIPLIER) ^ put_digest(event.key, event.value);
            if event.revision <= shared_until {
                of_shared = checksum;
            }
        });
        read.ok()?;
        let differs = |before: &&Manifest| {
            before.revision <= history.revision()
                && before.content.as_ref().is_some_and(|old| {
                    old.oldest_revision == oldest_revision && old.checksum != of_shared
                })
        };
        Some(Self {
            format: Format::BACKUP_CONTENT.newest,
            oldest_revision,
            checksum,
            differs_from: before.filter(differs).map(Manifest::id),
        })
    }
}
