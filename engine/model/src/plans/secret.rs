//! Files with secrets. Plans and journals say how such a file is made; its text is only in memory.
//!
//! They store the template, its other values and the secret's fingerprint, but not the content,
//! size or digest of the old or new file, with which a reader could test guesses. The host records
//! the file's path, so that later plans show no diff of it either, and keeps its SHA-256 where only
//! root can read it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

pub use runbook_etcd::redaction::MASK;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

/// Bytes that a file with secrets may have.
pub const SIZE_LIMIT: u64 = 64 * 1024;

/// Text that can't be serialized, and that `Debug` doesn't show.
#[derive(Clone, PartialEq, Eq)]
pub struct SecretText(String);

impl SecretText {
    pub const fn new(text: String) -> Self {
        Self(text)
    }

    pub fn expose(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(MASK)
    }
}

/// The secrets that this process knows, line by line, for keeping them out of what it shows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownSecrets(Vec<SecretText>);

impl KnownSecrets {
    pub fn new(mut lines: Vec<String>) -> Self {
        // The longest come first, because one may contain another.
        lines.sort();
        lines.dedup();
        lines.sort_by_key(|line| std::cmp::Reverse(line.len()));
        Self(lines.into_iter().map(SecretText).collect())
    }

    pub fn are_in(&self, text: &str) -> bool {
        self.0.iter().any(|secret| text.contains(&secret.0))
    }

    pub fn mask(&self, mut text: String) -> String {
        for secret in &self.0 {
            if text.contains(&secret.0) {
                text = text.replace(&secret.0, MASK);
            }
        }
        text
    }
}

/// Everything that it takes to render a file again, except for the secrets.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SecretFile {
    /// The template's text.
    pub template: String,
    /// The other values that the template uses.
    pub values: Map<String, Json>,
    /// By their names in the template.
    pub secrets: BTreeMap<String, SecretUse>,
    /// None in a plan that was read from a file or a journal.
    #[serde(skip)]
    pub text: Option<SecretText>,
}

impl SecretFile {
    /// A value with this key is a target, and the key has the list of its hosts.
    pub const TARGET: &str = "$hosts";
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SecretUse {
    /// For an item of a list or a map, its number or name follows in brackets.
    pub parameter: String,
    /// 16 bits of a slow hash: enough to notice another value, too few to identify this one.
    pub fingerprint: String,
}

type Ask = dyn Fn(&str) -> Option<SecretText> + Send + Sync;

/// Asks a person for a password or a passphrase.
#[derive(Clone)]
pub struct AskSecret(Arc<Ask>);

impl AskSecret {
    pub fn new(ask: impl Fn(&str) -> Option<SecretText> + Send + Sync + 'static) -> Self {
        Self(Arc::new(ask))
    }

    /// Blocks until there is an answer. None if it can't be read.
    pub fn ask(&self, prompt: &str) -> Option<SecretText> {
        self.0(prompt)
    }
}

impl fmt::Debug for AskSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AskSecret")
    }
}

impl crate::action::FileContent {
    /// The text of a private file. A stored plan lacks it, and has to say where that file is.
    pub fn from_private_file(text: String) -> Self {
        Self::Secret(Box::new(SecretFile {
            template: String::new(),
            values: Map::new(),
            secrets: BTreeMap::new(),
            text: Some(SecretText(text)),
        }))
    }
}
