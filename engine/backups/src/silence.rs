//! Keeps a store that is down from delaying the commands that can do without it.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use runbook_text::command::STATUS;

use crate::backups::Backups;
use crate::error::BackupError;
use crate::http::answered_requests;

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
        if let Some(silence) = self.keys().memory.silence(self.store()) {
            return Err(silence.into());
        }
        let (sender, receiver) = sync_channel(1);
        let own = self.clone();
        std::thread::spawn(move || drop(sender.send(ask(&own))));

        let silence = loop {
            let answered = answered_requests();
            match receiver.recv_timeout(SILENCE_LIMIT) {
                Ok(Err(error @ BackupError::Bucket { code: None, .. })) => {
                    break Silence {
                        why: error.to_string(),
                        help: error.help(),
                    };
                }
                Ok(answer) => return answer,
                Err(RecvTimeoutError::Timeout) if answered_requests() > answered => {}
                Err(RecvTimeoutError::Timeout | RecvTimeoutError::Disconnected) => {
                    break self.no_response();
                }
            }
        };
        let memory = &self.keys().memory;
        memory.set_silence(self.store(), Some(silence.clone()));
        Err(silence.into())
    }

    fn no_response(&self) -> Silence {
        Silence {
            why: format!(
                "`{}` gave no response within {} s",
                self.store().place().display(),
                SILENCE_LIMIT.as_secs()
            ),
            help: format!("{} waits for the reason", STATUS.with("--deep")),
        }
    }
}
