//! Verifies a new snapshot, and compares it with the member that it came from.

use std::path::Path;
use std::time::Duration;

use etcd_client::HashKvResponse;
use runbook_model::host::MemberSpec;
use runbook_snapshot::{Allow, KeyHistory, StreamDigest, VerifiedSnapshot};

use super::{SaveError, run_blocking};
use crate::etcd::connection::MemberConnection;

/// HashKV reads the whole database.
const HASH_LIMIT: Duration = Duration::from_secs(60);

/// What is known about a file that has just arrived.
pub(super) enum Arrived {
    Hashed(StreamDigest),
    Verified(Box<VerifiedSnapshot>),
}

/// Verifies the file, and computes its HashKV while the member computes its own. Also returns
/// whether they were compared, as [`runbook_backups::Manifest::proven_by_member`].
pub(super) async fn prove(
    connection: &MemberConnection,
    spec: &MemberSpec,
    part: &Path,
    arrived: Arrived,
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
    let ((snapshot, hash), answer) = tokio::try_join!(here, ask_for_hash(connection, part))?;
    let Some(answer) = answer else {
        return Ok((snapshot, None));
    };
    let (revision, compacted) = (snapshot.database().revision, answer.compact_version());
    let hash = if compacted == snapshot.database().compact_revision {
        hash
    } else {
        hash_file(part, revision, compacted).await?
    };
    match hash {
        Some(found) if found != answer.hash() => Err(SaveError::HashDiffers {
            member: spec.name.clone(),
            found,
            expected: answer.hash(),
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
) -> Result<Option<HashKvResponse>, SaveError> {
    let path = part.to_owned();
    let Ok(history) = run_blocking(part, move || KeyHistory::open(&path)).await? else {
        return Ok(None);
    };
    let revision = history.revision();
    let answer = connection.call("hashkv", HASH_LIMIT, |mut client| async move {
        client.hash_kv(revision).await
    });
    Ok(answer.await.ok())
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
