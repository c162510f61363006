//! Private keys that are protected by a passphrase.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use age::secrecy::SecretString;
use runbook_text::limited;

use crate::error::BackupError;
use crate::keys::BackupKeys;

/// Each key is unlocked once, so that a run never stops to ask again.
#[derive(Default)]
pub struct UnlockedKeys {
    pub(crate) age_files: KeysByFile<Vec<u8>>,
    pub(crate) ssh_identities: KeysByFile<age::ssh::Identity>,
    pub(crate) signing_keys: KeysByFile<ssh_key::PrivateKey>,
}

impl fmt::Debug for UnlockedKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockedKeys")
    }
}

pub(crate) struct KeysByFile<K>(Mutex<BTreeMap<PathBuf, K>>);

impl<K> Default for KeysByFile<K> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<K: Clone> KeysByFile<K> {
    /// Tries the passphrase file, and then asks. `decrypt` returns none for a wrong passphrase.
    pub(crate) fn unlock(
        &self,
        file: &Path,
        keys: &BackupKeys,
        decrypt: impl Fn(SecretString) -> Option<K>,
    ) -> Result<K, BackupError> {
        let mut unlocked = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(key) = unlocked.get(file) {
            return Ok(key.clone());
        }
        let wrong = || BackupError::WrongPassphrase(file.to_owned());
        let with_file = match &keys.passphrase_file {
            Some(path) => passphrases(path).and_then(|passphrases| {
                passphrases.into_iter().find_map(&decrypt).ok_or_else(wrong)
            }),
            None => Err(BackupError::NoPassphrase(file.to_owned())),
        };
        let key = with_file.or_else(|error| {
            let prompt = format!("Passphrase for {}: ", file.display());
            let answer = keys.ask_passphrase.as_ref().and_then(|operator| operator.ask(&prompt));
            decrypt(answer.ok_or(error)?.expose().into()).ok_or_else(wrong)
        })?;
        unlocked.insert(file.to_owned(), key.clone());
        Ok(key)
    }
}

/// The file's first line. If it has a byte order mark, then also the line with that mark: a key that
/// was made with `ssh-keygen -N "$(cat FILE)"` needs it, and may be the only one for stored backups.
fn passphrases(path: &Path) -> Result<Vec<SecretString>, BackupError> {
    let unreadable = |error| BackupError::file("read", path, error);
    let bytes = limited::read(path, limited::SMALL_FILE).map_err(unreadable)?;
    let text = limited::decode(&bytes).map_err(|error| unreadable(error.into()))?;

    let undecoded = str::from_utf8(&bytes).ok().filter(|raw| *raw != text);
    let first_line = |text: &str| text.lines().next().unwrap_or_default().into();
    Ok([&*text].into_iter().chain(undecoded).map(first_line).collect())
}
