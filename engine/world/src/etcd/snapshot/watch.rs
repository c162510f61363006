//! Watches a member while its snapshot's stream is open, because that stream can hurt it.
//!
//! The stream's read transaction keeps etcd from reusing freed pages. So over a slow link, even a quiet
//! database grows until its quota stops all writes. And a defragmentation blocks every request until
//! that transaction has ended. In both cases, the stream has to be closed.

use std::pin::pin;
use std::time::{Duration, Instant};

use etcd_client::Client;
use tokio::time::{sleep, timeout};

use super::source::Source;
use crate::etcd::connection::MemberConnection;
use crate::etcd::error::CallError;
use crate::etcd::route::Forward;

/// A snapshot that arrives sooner costs no further connection.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long before the quota is reached the stream is closed, at most.
const NOTICE: Duration = Duration::from_secs(10);
/// How long a member may take for its status, apart from the link's delay.
const FROZEN: Duration = Duration::from_secs(2);

/// Why the stream has to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Danger {
    NearQuota {
        growth: u64,
        quota: u64,
    },
    /// `size` is the last known one of its database.
    Frozen {
        size: u64,
    },
}

/// What is watched.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    /// The database's size before the stream was opened.
    pub size: u64,
    pub quota: Option<u64>,
    pub minds_freezes: bool,
}

impl Limits {
    /// `delay` is how long the member's answer has taken. The next answer may be as late.
    fn nears_quota(&self, size: u64, elapsed: Duration, delay: Duration) -> Option<Danger> {
        // Writes have stopped in a database that was full already, and its backup is part of the cure.
        let quota = self.quota.filter(|quota| self.size < *quota)?;
        let growth = size.checked_sub(self.size).filter(|growth| *growth > 0)?;
        // A stream that has only just begun may be over just as soon.
        let horizon = elapsed.min(NOTICE) + 2 * delay;
        let expected = u128::from(growth) * horizon.as_millis() / elapsed.as_millis().max(1);
        (u128::from(size) + expected >= u128::from(quota))
            .then_some(Danger::NearQuota { growth, quota })
    }
}

impl<F: Forward> Source<'_, F> {
    /// Only returns if the member is in danger. A member that can't be asked is tried again.
    pub(super) async fn watch(&self, limits: Limits) -> Danger {
        let began = Instant::now();
        let mut size = limits.size;
        let mut own_connection = None;
        loop {
            sleep(INTERVAL).await;
            let Some(connection) = &own_connection else {
                // On the stream's own connection, an answer would wait behind megabytes of data.
                own_connection = self.connect_alone().await.ok();
                continue;
            };

            let asked = Instant::now();
            let answer = self.size_unless_frozen(connection).await;
            let danger = match answer {
                Ok(Some(found)) => {
                    size = found;
                    limits.nears_quota(size, began.elapsed(), asked.elapsed())
                }
                Ok(None) => limits.minds_freezes.then_some(Danger::Frozen { size }),
                Err(_) => {
                    own_connection = None;
                    None
                }
            };
            if let Some(danger) = danger
                && self.has_open_stream()
            {
                return danger;
            }
        }
    }

    /// etcd reads its database for the status, but not for the member list. So if a later request for
    /// the list is answered first, the delay isn't the link's.
    async fn size_unless_frozen(
        &self,
        connection: &MemberConnection,
    ) -> Result<Option<u64>, CallError> {
        let status = |mut client: Client| async move { client.status().await };
        let mut status = pin!(connection.call("status", self.idle, status));
        let answer = match timeout(FROZEN, &mut status).await {
            Ok(answer) => answer,
            Err(_) => {
                let list = |mut client: Client| async move { client.member_list().await };
                tokio::select! {
                    biased;
                    answer = &mut status => answer,
                    Ok(_) = connection.call("member list", self.idle, list) => return Ok(None),
                }
            }
        };
        Ok(Some(answer?.db_size().unsigned_abs()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn closes_the_stream_shortly_before_the_quota() {
        let nears = |start, size, seconds| {
            let limits = Limits { size: start, quota: Some(1000), minds_freezes: true };
            limits.nears_quota(size, Duration::from_secs(seconds), Duration::ZERO).is_some()
        };
        assert!(!nears(500, 800, 30));
        assert!(nears(500, 900, 40));
        assert!(!nears(990, 992, 1));
        assert!(!nears(999, 999, 60));
        assert!(!nears(1000, 1100, 60));
    }
}
