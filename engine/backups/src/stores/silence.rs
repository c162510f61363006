//! Keeps a store that is down from delaying the commands that can do without it.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use runbook_text::command::STATUS;

use crate::backups::Backups;
use crate::error::BackupError;
use crate::store::Store;

const SILENCE_LIMIT: Duration = Duration::from_secs(5);

/// Why a store can't be reached.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{why}")]
pub struct Silence {
    why: String,
    pub(crate) help: String,
}

impl Backups {
    /// Gives up on `ask` once the store has been silent for a few seconds. A command waits only once:
    /// its later questions fail at once, until a listing succeeds.
    ///
    /// # Errors
    /// Those of `ask`, or [`BackupError::Silent`].
    pub fn promptly<T: Send + 'static>(
        &self,
        ask: impl FnOnce(&Self) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, BackupError> {
        self.unless_silent_for(SILENCE_LIMIT, ask)
    }

    fn unless_silent_for<T: Send + 'static>(
        &self,
        limit: Duration,
        ask: impl FnOnce(&Self) -> Result<T, BackupError> + Send + 'static,
    ) -> Result<T, BackupError> {
        if let Some(silence) = self.keys().memory.silence(self.store()) {
            return Err(silence.into());
        }
        let (sender, receiver) = sync_channel(1);
        let own = self.clone();
        std::thread::spawn(move || drop(sender.send(ask(&own))));

        let silence = loop {
            let answered = self.answered_requests();
            match receiver.recv_timeout(limit) {
                Ok(Err(error @ BackupError::Bucket { code: None, .. })) => {
                    break Silence { why: error.to_string(), help: error.help() };
                }
                Ok(answer) => return answer,
                Err(RecvTimeoutError::Timeout) if self.answered_requests() > answered => {}
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    break self.no_response(limit);
                }
            }
        };
        let memory = &self.keys().memory;
        memory.set_silence(self.store(), Some(silence.clone()));
        Err(silence.into())
    }

    fn answered_requests(&self) -> u64 {
        match self.store() {
            Store::Bucket(bucket) => bucket.answers().count(),
            Store::Directory(_) => 0,
        }
    }

    fn no_response(&self, limit: Duration) -> Silence {
        Silence {
            why: format!(
                "`{}` gave no response within {} s",
                self.store().place().display(),
                limit.as_secs()
            ),
            help: format!("{} waits for the reason", STATUS.with("--deep")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket_client::wait;
    use crate::cluster::Cluster;
    use crate::http::fulfilled_request;
    use crate::keys::BackupKeys;

    const LIMIT: Duration = Duration::from_millis(500);

    fn backups(name: &str) -> Backups {
        let cluster = Cluster { name: name.to_owned(), hosts: Vec::new(), inventory: None };
        let store = Store::new(format!("s3://fleet/{name}"));
        Backups::new(store, cluster, BackupKeys::default())
    }

    /// Takes four times the limit, and gets answers all the time.
    fn list_slowly(backups: &Backups) -> Result<(), BackupError> {
        let Store::Bucket(bucket) = backups.store() else {
            panic!("the store is no bucket");
        };
        for _ in 0..40 {
            wait(bucket.answers().counting(fulfilled_request())).unwrap();
            std::thread::sleep(LIMIT / 10);
        }
        Ok(())
    }

    #[test]
    fn a_store_that_keeps_answering_is_waited_for() {
        let busy = backups("busy");
        busy.unless_silent_for(LIMIT, list_slowly).unwrap();
    }

    #[test]
    fn the_answers_of_another_clusters_store_do_not_count() {
        let busy = backups("busy");
        let answer = backups("silent").unless_silent_for(LIMIT, move |_| list_slowly(&busy));
        assert!(matches!(answer, Err(BackupError::Silent(_))));
    }
}
