//! Verifies a new snapshot, and compares it with the member that it came from.
//!
//! The file's HashKV has to be computed for the `compact_revision` in that member's response. Asked
//! for exactly the revision at which it was compacted, a 3.5 member may return an older hash.

use std::path::Path;
use std::time::Duration;

use runbook_model::cluster::HashKv;
use runbook_model::host::MemberSpec;
use runbook_snapshot::{Allow, KeyHistory, StreamDigest, VerifiedSnapshot};

use super::{SaveError, run_blocking};
use crate::etcd::connection::MemberConnection;
use crate::etcd::probe::read_hash;

/// HashKV reads the whole database.
const HASH_LIMIT: Duration = Duration::from_secs(60);

/// What is known about a file that has just arrived.
pub(super) enum Arrived {
    Hashed(StreamDigest),
    Verified(Box<VerifiedSnapshot>),
}

/// Verifies the file, and computes its HashKV while the member computes its own. Also returns
/// whether they were compared, as [`runbook_backups::Manifest::proven_by_member`]. An `earlier` answer for
/// the same revision spares the member another pass over its database.
pub(super) async fn prove(
    connection: &MemberConnection,
    spec: &MemberSpec,
    part: &Path,
    arrived: Arrived,
    earlier: Option<HashKv>,
) -> Result<(VerifiedSnapshot, Option<bool>), SaveError> {
    let span = RevisionSpan::read(part).await?;
    let verified = async {
        match arrived {
            Arrived::Hashed(digest) => verify(spec, part, digest).await,
            Arrived::Verified(snapshot) => Ok(*snapshot),
        }
    };
    let Some(span) = span else {
        return Ok((verified.await?, None));
    };
    let earlier = earlier.filter(|earlier| earlier.revision == span.last);
    // An answer from during the transfer may follow a compaction that the file doesn't have.
    let span = RevisionSpan {
        compacted: earlier.map_or(span.compacted, |e| e.compact_revision.max(span.compacted)),
        ..span
    };
    let there = async {
        Ok(match earlier {
            Some(earlier) => Some(earlier),
            None => ask_for_hash(connection, span.last).await,
        })
    };
    let (snapshot, hash, mut answer) = tokio::try_join!(verified, hash_file(part, span), there)?;
    // The member may have been compacted since its earlier answer, so only a match counts.
    if earlier.is_some_and(|earlier| answer == Some(earlier) && hash != Some(earlier.hash)) {
        answer = ask_for_hash(connection, span.last).await;
    }
    let Some(answer) = answer else {
        return Ok((snapshot, None));
    };
    let answered =
        RevisionSpan { last: snapshot.database().revision, compacted: answer.compact_revision };
    let hash = if answered == span { hash } else { hash_file(part, answered).await? };
    match hash {
        Some(found) if found != answer.hash => Err(SaveError::HashDiffers {
            member: spec.name.clone(),
            found,
            expected: answer.hash,
            revision: answered.last,
        }),
        found => Ok((snapshot, found.map(|_| true))),
    }
}

async fn verify(
    spec: &MemberSpec,
    part: &Path,
    digest: StreamDigest,
) -> Result<VerifiedSnapshot, SaveError> {
    let path = part.to_owned();
    let verified = run_blocking(part, move || {
        runbook_backups::verify_hashed(
            &path,
            Some(&digest.sha256()),
            Allow::default(),
            Some(&digest),
        )
    });
    verified.await?.map_err(|source| SaveError::Invalid {
        member: spec.name.clone(),
        source: Box::new(source),
    })
}

/// None if the member doesn't answer.
pub(super) async fn ask_for_hash(connection: &MemberConnection, revision: i64) -> Option<HashKv> {
    let answer = connection
        .call("hashkv", HASH_LIMIT, |mut client| async move { client.hash_kv(revision).await });
    answer.await.ok().map(|answer| read_hash(&answer, revision))
}

/// The revisions that a HashKV covers.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct RevisionSpan {
    /// -1 without a compaction, as etcd reports it.
    pub compacted: i64,
    pub last: i64,
}

impl RevisionSpan {
    pub fn from_history(history: &KeyHistory) -> Self {
        let oldest = history.oldest_revision();
        Self { compacted: if oldest > 1 { oldest } else { -1 }, last: history.revision() }
    }

    /// None if the file can't be read; verifying it says why.
    async fn read(part: &Path) -> Result<Option<Self>, SaveError> {
        let path = part.to_owned();
        run_blocking(part, move || Some(Self::from_history(&KeyHistory::open(&path).ok()?))).await
    }
}

/// None if the file has no HashKV for these revisions.
async fn hash_file(part: &Path, span: RevisionSpan) -> Result<Option<u32>, SaveError> {
    if span.compacted >= span.last {
        return Ok(None);
    }
    let path = part.to_owned();
    run_blocking(part, move || runbook_snapshot::hash_kv(&path, span.last, span.compacted).ok())
        .await
}
