//! Logs in to clusters whose authentication is enabled.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use etcd_client::Client;
use http::HeaderValue;
use runbook_model::host::HostName;
use secrecy::{ExposeSecret as _, SecretString};

/// How a learner refuses a login.
pub(super) const LEARNER_REFUSAL: &str = "not supported for learner";

/// A user of etcd. `Debug` doesn't show the password.
#[derive(Clone, Debug)]
pub struct EtcdUser {
    pub name: String,
    pub password: SecretString,
}

/// A user's logins to the members of a cluster. A login is a write to etcd, so the connections to a
/// member share its token.
///
/// Members don't share tokens: another member may accept a token only later, or never.
#[derive(Debug)]
pub struct Login {
    user: EtcdUser,
    tokens: Mutex<BTreeMap<HostName, HeaderValue>>,
}

impl Login {
    pub(crate) fn new(user: EtcdUser) -> Self {
        Self { user, tokens: Mutex::default() }
    }

    /// The user's name.
    pub(crate) fn name(&self) -> &str {
        &self.user.name
    }

    pub(crate) fn is_for(&self, user: &EtcdUser) -> bool {
        self.user.name == user.name
            && self.user.password.expose_secret() == user.password.expose_secret()
    }

    fn tokens(&self) -> MutexGuard<'_, BTreeMap<HostName, HeaderValue>> {
        self.tokens.lock().unwrap_or_else(|e| e.into_inner())
    }

    /// The token for a member. None before the first login, which is made only if the member asks
    /// for it.
    pub(crate) fn token(&self, host: &HostName) -> Option<HeaderValue> {
        self.tokens().get(host).cloned()
    }

    /// Logs in to a member. `refused` is the token that it didn't accept: tokens expire, and
    /// members forget them when they restart.
    pub(crate) async fn renew(
        &self,
        host: &HostName,
        refused: Option<HeaderValue>,
        client: &Client,
    ) -> Result<(), etcd_client::Error> {
        self.tokens().remove(host);
        let EtcdUser { name, password } = &self.user;
        let mut client = client.auth_client();
        let login = client.authenticate(name.clone(), password.expose_secret().to_owned());
        let token = match login.await {
            Ok(answer) => {
                let mut token = HeaderValue::from_str(answer.token())
                    .map_err(|error| etcd_client::Error::InvalidArgs(error.to_string()))?;
                token.set_sensitive(true);
                token
            }
            Err(error) if error.to_string().contains(LEARNER_REFUSAL) => {
                self.token_for_learner(refused.is_some()).ok_or(error)?
            }
            Err(error) => return Err(error),
        };
        self.tokens().insert(host.clone(), token);
        Ok(())
    }

    /// Learners accept no logins, but the tokens of voters. They only know those that are newer
    /// than themselves: if one is refused, the next calls to voters log in again.
    fn token_for_learner(&self, is_refused: bool) -> Option<HeaderValue> {
        let mut tokens = self.tokens();
        if is_refused {
            tokens.clear();
        }
        tokens.values().next().cloned()
    }
}
