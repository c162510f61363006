//! Questions for passwords and passphrases.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use runbook_model::secret::{AskSecret, SecretText};
use runbook_report::text::escape;

use super::threads::lock;
use super::{Context, Failure};

/// By prompt. So an answer goes only to what its prompt names: a key, a jump host, or a cluster.
#[derive(Default)]
struct Answers(Mutex<BTreeMap<String, SecretText>>);

impl Context {
    /// Asks each question only once: a command may connect many times. None without a terminal.
    pub(crate) fn secrets(&self) -> Option<AskSecret> {
        let ui = Arc::clone(&self.ui);
        let answers = self.shared::<Answers>();
        let ask = AskSecret::new(move |prompt| {
            let mut answers = lock(&answers.0);
            if !answers.contains_key(prompt) {
                answers.insert(prompt.to_owned(), ui.secret(prompt)?);
            }
            answers.get(prompt).cloned()
        });
        self.ui.can_ask_secret().then_some(ask)
    }

    /// For the keys of backups, which are remembered only once a passphrase has opened them.
    pub fn passphrases(&self) -> Option<AskSecret> {
        let ui = Arc::clone(&self.ui);
        self.ui.can_ask_secret().then(|| AskSecret::new(move |prompt| ui.secret(&escape(prompt))))
    }

    /// Asks for a password that the operator has chosen to use for all clusters, as with `-K`.
    /// `help` says what to do without a terminal.
    pub(crate) fn common_password(&self, prompt: &str, help: &str) -> Result<SecretText, Failure> {
        let secrets = self.secrets().ok_or_else(|| {
            Failure::usage("there is no terminal to ask for the password on", help)
        })?;
        secrets
            .ask(prompt)
            .ok_or_else(|| Failure::usage("the password can't be read from the terminal", help))
    }

    /// Asks for a password that no other cluster of a fleet gets.
    pub(crate) fn cluster_password(&self, what: &str, help: &str) -> Result<SecretText, Failure> {
        let prompt = match &self.cluster.name_in_fleet {
            Some(cluster) => format!("{what} in {}: ", escape(cluster)),
            None => format!("{what}: "),
        };
        self.common_password(&prompt, help)
    }
}
