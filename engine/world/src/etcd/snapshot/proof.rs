//! Verifies a new snapshot, and compares it with the member that it came from.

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
    let here = async {
        let snapshot = match arrived {
            Arrived::Hashed(digest) => verify(spec, part, digest).await?,
            Arrived::Verified(snapshot) => *snapshot,
        };
        let database = snapshot.database();
        let hash = hash_file(part, database.revision, database.compact_revision).await?;
        Ok((snapshot, hash))
    };
    let there = async {
        match earlier {
            Some(earlier) if Some(earlier.revision) == revision_of(part).await? => {
                Ok(Some(earlier))
            }
            Some(_) | None => ask_for_hash(connection, part).await,
        }
    };
    let ((snapshot, hash), mut answer) = tokio::try_join!(here, there)?;
    // The member may have been compacted since its earlier answer, so only a match counts.
    if earlier.is_some_and(|earlier| answer == Some(earlier) && hash != Some(earlier.hash)) {
        answer = ask_for_hash(connection, part).await?;
    }
    let Some(answer) = answer else {
        return Ok((snapshot, None));
    };
    let (revision, compacted) = (snapshot.database().revision, answer.compact_revision);
    let hash = if compacted == snapshot.database().compact_revision {
        hash
    } else {
        hash_file(part, revision, compacted).await?
    };
    match hash {
        Some(found) if found != answer.hash => Err(SaveError::HashDiffers {
            member: spec.name.clone(),
            found,
            expected: answer.hash,
            revision,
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

/// The member's HashKV at the file's revision. None if the member doesn't answer.
async fn ask_for_hash(
    connection: &MemberConnection,
    part: &Path,
) -> Result<Option<HashKv>, SaveError> {
    let Some(revision) = revision_of(part).await? else {
        return Ok(None);
    };
    let answer = connection.call("hashkv", HASH_LIMIT, |mut client| async move {
        client.hash_kv(revision).await
    });
    Ok(answer.await.ok().map(|answer| read_hash(&answer, revision)))
}

/// None if the file can't be read; verifying it says why.
async fn revision_of(part: &Path) -> Result<Option<i64>, SaveError> {
    let path = part.to_owned();
    run_blocking(part, move || Some(KeyHistory::open(&path).ok()?.revision())).await
}

/// None if the file has no HashKV for a member that was compacted at this revision.
async fn hash_file(part: &Path, revision: i64, compacted: i64) -> Result<Option<u32>, SaveError> {
    if compacted >= revision {
        return Ok(None);
    }
    let path = part.to_owned();
    run_blocking(part, move || {
        runbook_snapshot::hash_kv(&path, revision, compacted).ok()
    })
    .await
}
