//! What a command has learned about logging in to each host. It connects several times, and must not
//! send a wrong password twice: repeated failures lock accounts and get addresses banned.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use runbook_model::facts::{HostError, SudoFailure};
use runbook_model::host::HostName;
use tokio::sync::Mutex as AsyncMutex;

use super::distance::Distance;
use super::idle_shells::SharedSessions;

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct KnownLogins(Arc<Mutex<BTreeMap<HostName, Arc<KnownLogin>>>>);

#[derive(Debug, Default)]
pub(crate) struct KnownLogin {
    pub ssh: Verdict,
    pub sudo_password: Verdict,
    /// Its sudo has `requiretty`.
    pub needs_terminal: std::sync::atomic::AtomicBool,
    pub sessions: Arc<SharedSessions>,
    pub distance: Distance,
}

impl KnownLogins {
    pub(crate) fn of(&self, host: &HostName) -> Arc<KnownLogin> {
        let mut hosts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(hosts.entry(host.clone()).or_default())
    }
}

/// How the first attempt ended that was accepted or refused.
#[derive(Debug, Default)]
pub(crate) struct Verdict(AsyncMutex<Option<Result<(), HostError>>>);

impl Verdict {
    /// Until one attempt is accepted, makes one at a time, and none after a refusal. A later refusal
    /// isn't final: a host that is booting refuses logins for a while.
    pub async fn attempt<T>(
        &self,
        attempt: impl Future<Output = Result<T, HostError>>,
    ) -> Result<T, HostError> {
        let mut verdict = self.0.lock().await;
        if let Some(known) = verdict.clone() {
            drop(verdict);
            known?;
            return attempt.await;
        }
        let result = attempt.await;
        *verdict = match &result {
            Ok(_) => Some(Ok(())),
            Err(error) if is_refusal(error) => Some(Err(error.clone())),
            Err(_) => None,
        };
        result
    }
}

fn is_refusal(error: &HostError) -> bool {
    match error {
        HostError::LoginRefused { .. } => true,
        HostError::Sudo { detail, .. } => *detail == SudoFailure::WrongPassword,
        _ => false,
    }
}
