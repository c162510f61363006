//! Asks a member whether it has the writes of another copy.

use std::time::Duration;

use etcd_client::{Client, GetOptions};
use futures_util::future::join_all;
use runbook_model::host::MemberSpec;
use runbook_model::stored::{Found, Presence, Write};
use runbook_snapshot::put_digest;

use super::connection::MemberConnection;
use super::error::CallError;
use super::members::Members;
use super::route::Forward;

const CALL_LIMIT: Duration = Duration::from_secs(5);

impl<F: Forward> Members<F> {
    /// None if the member doesn't answer reads, as during a CORRUPT alarm.
    pub async fn search(&self, spec: &MemberSpec, writes: &[Write]) -> Option<Found> {
        let ask = |connection: MemberConnection| async move {
            let answers = join_all(writes.iter().map(|write| presence(&connection, write)));
            answers.await.into_iter().collect::<Result<Vec<_>, _>>()
        };
        let credentials = self.credentials(spec).ok()?;
        let answers = self.routes().reusing(spec, &credentials, CALL_LIMIT, ask).await.ok()?;
        Some(Found { writes: writes.iter().cloned().zip(answers).collect(), ..Found::default() })
    }
}

async fn presence(connection: &MemberConnection, write: &Write) -> Result<Presence, CallError> {
    let read = |revision| {
        connection.call("get", CALL_LIMIT, move |client: Client| async move {
            let options = GetOptions::new().with_serializable().with_revision(revision);
            let mut keys = client.kv_client().max_decoding_message_size(usize::MAX);
            let answer = keys.get(write.key.0.clone(), Some(options)).await?;
            let found = answer.kvs().first();
            Ok(found.map(|key| (key.mod_revision(), put_digest(key.key(), key.value()))))
        })
    };
    match read(write.revision.unwrap_or(0)).await {
        Ok(key) => Ok(write.presence(key, write.revision.is_some())),
        Err(error) if error.to_string().contains("is a future revision") => Ok(Presence::Missing),
        Err(error) if error.to_string().contains("has been compacted") => {
            Ok(write.presence(read(0).await?, false))
        }
        Err(error) => Err(error),
    }
}
