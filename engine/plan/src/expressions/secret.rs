//! The value of a `secret` parameter.

use std::sync::{Arc, OnceLock};

use runbook_model::secret::{SecretText, SecretUse};

/// scrypt's work factor: 32 MiB for each guess.
const LOG_COST: u8 = 15;

#[derive(Clone)]
pub(crate) struct Secret {
    /// The parameter.
    pub(crate) name: String,
    pub(crate) text: SecretText,
    /// Computed once for all hosts.
    fingerprint: Arc<OnceLock<String>>,
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        (&self.name, &self.text) == (&other.name, &other.text)
    }
}

impl Secret {
    pub(crate) fn new(name: &str, text: &str) -> Self {
        Self {
            name: name.to_owned(),
            text: SecretText::new(text.to_owned()),
            fingerprint: Arc::default(),
        }
    }

    /// What a plan says about it. The salt is the same in all plans of a cluster: otherwise each
    /// plan would give away 16 more bits.
    pub(crate) fn describe(&self, cluster: &str) -> SecretUse {
        let fingerprint = self.fingerprint.get_or_init(|| {
            let salt = format!("runbook\0{cluster}\0{}", self.name);
            let cost = scrypt::Params::new(LOG_COST, 8, 1).unwrap_or_default();
            let mut hash = [0; 2];
            // INVARIANT: it fails only if the output is empty or huge.
            let _ =
                scrypt::scrypt(self.text.expose().as_bytes(), salt.as_bytes(), &cost, &mut hash);
            hex::encode(hash)
        });
        SecretUse { parameter: self.name.clone(), fingerprint: fingerprint.clone() }
    }
}
