//! Checks that a cluster accepts writes and that every member can read them.
//!
//! The guard `writable` writes a real key, so a dry run can't check it, and it can't decide a
//! step's `when`. The check after a change deletes a key that doesn't exist instead. If etcd denies
//! that for lack of permissions, the check passes, and only proves that the member has a leader and
//! accepts new connections.

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use etcd_client::{Client, GetOptions};
use futures_util::future::join_all;
use runbook_model::host::MemberSpec;
use runbook_model::stored::PROBE_PREFIX;
use tokio::time::Instant;

use super::connection::MemberConnection;
use super::credentials::{Credentials, CredentialsError};
use super::error::CallError;
use super::route::{Forward, Routes};

/// Pause between two attempts.
const PAUSE: Duration = Duration::from_millis(250);
/// Time for one attempt: etcd itself gives up after seven seconds.
const ATTEMPT_LIMIT: Duration = Duration::from_secs(8);
/// Time to delete the key after the limit.
const DELETE_LIMIT: Duration = Duration::from_secs(2);

/// A member that refuses a request of this size is of no use to clients.
const EMPTY_WRITE_BYTES: usize = 2048;

#[derive(Debug, thiserror::Error)]
pub enum WriteProbeError {
    /// Credentials for members are missing.
    #[error(transparent)]
    Credentials(#[from] CredentialsError),
    #[error("no member to write through")]
    NoMembers,
    /// A call to a member failed.
    #[error("{doing} through `{member}` failed: {source}")]
    Member { doing: &'static str, member: String, source: CallError },
    /// A member doesn't return the written value.
    #[error("`{member}` can't read the key written at revision {revision}: {found}")]
    Mismatch { member: String, revision: i64, found: String },
}

/// Writes a key through the first member, reads it back through every other one with quorum, and
/// deletes it. Temporary refusals (`unhealthy cluster`, no leader yet) are retried until the limit.
/// Returns a summary.
pub async fn write_probe<F: Forward>(
    routes: &Routes<F>,
    members: &[(MemberSpec, Arc<Credentials>)],
    run: &str,
    limit: Duration,
) -> Result<String, WriteProbeError> {
    let deadline = Instant::now() + limit;
    let (first, others) = members.split_first().ok_or(WriteProbeError::NoMembers)?;
    let key = ProbeKey {
        name: format!("{PROBE_PREFIX}/{run}"),
        value: format!("{run} {}", jiff::Timestamp::now()),
    };
    let was_sent = AtomicBool::new(false);
    let put = |connection| {
        was_sent.store(true, Ordering::Relaxed);
        key.put(connection, deadline)
    };
    let result = async {
        let revision = through(routes, first, "write", deadline, put).await?;
        let read = |member| read_back(routes, member, &key, revision, deadline);
        let reads = join_all(others.iter().map(read)).await;
        reads.into_iter().collect::<Result<(), _>>()?;
        Ok(summary(&first.0, others, revision))
    }
    .await;
    if !was_sent.load(Ordering::Relaxed) {
        return result;
    }
    // Delete the key even after an error: a write without an answer may have taken effect.
    let deadline = deadline.max(Instant::now() + DELETE_LIMIT);
    let delete = |connection| key.delete(connection, deadline);
    let deleted = through(routes, first, "delete", deadline, delete).await;
    result.and_then(|summary| deleted.map(|()| summary))
}

/// Deletes a key that doesn't exist. That passes the member's limit for requests and goes through Raft
/// like any write, but leaves the revision alone, and there is nothing to clean up.
pub async fn empty_write<F: Forward>(
    routes: &Routes<F>,
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
) -> Result<(), CallError> {
    let key = &format!("{PROBE_PREFIX}/{}", "-".repeat(EMPTY_WRITE_BYTES));
    let delete = |connection: MemberConnection| async move {
        let delete = |mut client: Client| async move { client.delete(key.clone(), None).await };
        connection.call("delete", ATTEMPT_LIMIT, delete).await.map(drop)
    };
    routes.reusing(spec, credentials, ATTEMPT_LIMIT, delete).await
}

pub async fn count_keys<F: Forward>(
    routes: &Routes<F>,
    spec: &MemberSpec,
    credentials: &Arc<Credentials>,
) -> Result<u64, CallError> {
    let count = |connection: MemberConnection| async move {
        let get = |mut client: Client| async move {
            client.get("", Some(GetOptions::new().with_all_keys().with_count_only())).await
        };
        Ok(connection.call("count", ATTEMPT_LIMIT, get).await?.count().unsigned_abs())
    };
    routes.reusing(spec, credentials, ATTEMPT_LIMIT, count).await
}

fn summary(first: &MemberSpec, others: &[(MemberSpec, Arc<Credentials>)], revision: i64) -> String {
    let names: Vec<_> = others.iter().map(|(spec, _)| format!("`{}`", spec.name)).collect();
    let read = match &names[..] {
        [] => "no other member to read it back from".to_owned(),
        names => format!("read back from {}", names.join(", ")),
    };
    format!("wrote through `{}` at revision {revision}, {read}, deleted", first.name)
}

async fn read_back<F: Forward>(
    routes: &Routes<F>,
    member: &(MemberSpec, Arc<Credentials>),
    key: &ProbeKey,
    revision: i64,
    deadline: Instant,
) -> Result<(), WriteProbeError> {
    let get = |connection| key.get(connection, deadline);
    let found = through(routes, member, "read", deadline, get).await?;
    let found = match found {
        // A retried put may have taken effect twice, so the revision can be higher.
        Some((value, at)) if value == key.value && at >= revision => return Ok(()),
        Some((_, at)) => format!("the key as of revision {at}"),
        None => "the key is missing".to_owned(),
    };
    Err(WriteProbeError::Mismatch { member: member.0.name.clone(), revision, found })
}

/// Makes a call through a member, and adds the member's name to its error.
async fn through<F: Forward, T, C: Future<Output = Result<T, CallError>>>(
    routes: &Routes<F>,
    (spec, credentials): &(MemberSpec, Arc<Credentials>),
    doing: &'static str,
    deadline: Instant,
    call: impl Fn(MemberConnection) -> C,
) -> Result<T, WriteProbeError> {
    let answer = routes.reusing(spec, credentials, attempt_limit(deadline), call);
    answer.await.map_err(|source| WriteProbeError::Member {
        doing,
        member: spec.name.clone(),
        source,
    })
}

/// Time for one attempt.
fn attempt_limit(deadline: Instant) -> Duration {
    deadline.saturating_duration_since(Instant::now()).min(ATTEMPT_LIMIT)
}

struct ProbeKey {
    name: String,
    value: String,
}

impl ProbeKey {
    /// Returns the revision. A timeout may be retried: writing the same value twice does no harm.
    async fn put(&self, connection: MemberConnection, deadline: Instant) -> Result<i64, CallError> {
        let connection = &connection;
        retry_transient(deadline, || async move {
            let put = |mut client: Client| async move {
                client.put(self.name.clone(), self.value.clone(), None).await
            };
            let answer = connection.call("put", attempt_limit(deadline), put).await?;
            Ok(answer.header().map_or(0, |h| h.revision()))
        })
        .await
    }

    async fn get(
        &self,
        connection: MemberConnection,
        deadline: Instant,
    ) -> Result<Option<(String, i64)>, CallError> {
        let connection = &connection;
        retry_transient(deadline, || async move {
            let get = |mut client: Client| async move { client.get(self.name.clone(), None).await };
            let answer = connection.call("get", attempt_limit(deadline), get).await?;
            Ok(answer.kvs().first().map(|kv| {
                let value = String::from_utf8_lossy(kv.value()).into_owned();
                (value, kv.mod_revision())
            }))
        })
        .await
    }

    async fn delete(
        &self,
        connection: MemberConnection,
        deadline: Instant,
    ) -> Result<(), CallError> {
        let connection = &connection;
        retry_transient(deadline, || async move {
            let delete =
                |mut client: Client| async move { client.delete(self.name.clone(), None).await };
            connection.call("delete", attempt_limit(deadline), delete).await.map(|_| ())
        })
        .await
    }
}

/// Repeats a call while the member refuses it only temporarily. Returns the last error when time is
/// up.
///
/// Not an `AsyncFnMut`: rustc can't prove that its future is `Send`, which the world's traits
/// require.
pub(crate) async fn retry_transient<T, F: Future<Output = Result<T, CallError>>>(
    deadline: Instant,
    mut call: impl FnMut() -> F,
) -> Result<T, CallError> {
    loop {
        match call().await {
            Err(error) if error.is_transient() && Instant::now() + PAUSE < deadline => {
                tokio::time::sleep(PAUSE).await;
            }
            result => return result,
        }
    }
}
