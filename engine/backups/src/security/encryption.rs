//! Encrypted files, in the format of `age`.

use std::io::{self, BufReader, Read, Write};
use std::path::Path;

use age::armor::ArmoredReader;
use age::stream::StreamWriter;
use age::{DecryptError, Decryptor, Encryptor, Identity, IdentityFile, Recipient, ssh, x25519};
use runbook_text::limited;

use crate::error::BackupError;
use crate::keys::BackupKeys;

const BINARY: &[u8] = b"age-encryption.org/";
const TEXT: &[u8] = b"-----BEGIN AGE ENCRYPTED FILE-----";
/// 4 GiB of memory. The default limit depends on how busy this machine is.
const MAX_WORK_FACTOR: u8 = 22;

type Identities = Vec<Box<dyn Identity + Send + Sync>>;
pub(crate) type Recipients = Vec<Box<dyn Recipient + Send>>;

/// Parses the public keys: of age with and without protection against quantum computers, and SSH's.
///
/// # Errors
/// Never show the key: it may be a private one.
#[allow(deprecated, reason = "the keys that most people have")]
pub(crate) fn recipients(keys: &BackupKeys) -> Result<Recipients, BackupError> {
    let parse = |(index, key): (usize, &String)| -> Result<Box<dyn Recipient + Send>, _> {
        if let Ok(key) = key.parse::<x25519::Recipient>() {
            return Ok(Box::new(key));
        }
        if let Ok(key) = key.parse::<age::pq::Recipient>() {
            return Ok(Box::new(key));
        }
        match key.parse::<ssh::Recipient>() {
            Ok(key) => Ok(Box::new(key)),
            Err(_) => Err(BackupError::InvalidRecipient { number: index + 1 }),
        }
    };
    keys.recipients.iter().enumerate().map(parse).collect()
}

/// Encrypts what is written. Call `finish` at the end.
pub(crate) fn encrypt<W: Write>(recipients: &Recipients, to: W) -> io::Result<StreamWriter<W>> {
    let recipients = recipients.iter().map(|key| &**key as &dyn Recipient);
    Encryptor::with_recipients(recipients).map_err(io::Error::other)?.wrap_output(to)
}

pub(crate) fn is_encrypted(start: &[u8]) -> bool {
    start.starts_with(BINARY) || start.starts_with(TEXT)
}

/// Decrypts a file with the private key in `keys`. `path` is for messages.
pub(crate) fn decrypt<'a>(
    file: impl Read + 'a,
    path: &Path,
    keys: &BackupKeys,
) -> Result<Box<dyn Read + 'a>, BackupError> {
    let Some(identity) = &keys.identity else {
        return Err(BackupError::Encrypted(path.to_owned()));
    };
    let identities = identities(identity, keys)?;
    let identities = identities.iter().map(|key| &**key as &dyn Identity);
    let decryptor = Decryptor::new(ArmoredReader::new(file));
    match decryptor.and_then(|decryptor| decryptor.decrypt(identities)) {
        Ok(content) => Ok(Box::new(content)),
        Err(DecryptError::NoMatchingKeys) => {
            Err(BackupError::OtherKey { path: path.to_owned(), identity: identity.clone() })
        }
        Err(error) => {
            let error = io::Error::other(error.to_string());
            Err(BackupError::file("decrypt", path, error))
        }
    }
}

/// Checks that the key in this file can decrypt what is encrypted for the recipients.
pub(crate) fn check_identity(file: &Path, keys: &BackupKeys) -> Result<(), BackupError> {
    let recipients = recipients(keys)?;
    if recipients.is_empty() {
        return identities(file, keys).map(drop);
    }
    let sample = encrypt(&recipients, Vec::new()).and_then(StreamWriter::finish);
    let sample = sample.map_err(|error| BackupError::file("check", file, error))?;
    match decrypt(io::Cursor::new(sample), file, keys) {
        Err(BackupError::OtherKey { identity, .. }) => Err(BackupError::NotARecipient(identity)),
        result => result.map(drop),
    }
}

/// Decodes a key file, and drops the blanks that a key gets when it's pasted from a password manager.
pub(crate) fn key_text(bytes: &[u8]) -> io::Result<String> {
    let text = limited::decode(bytes)?;
    let lines = text.trim().lines();
    Ok(lines.flat_map(|line| [line.trim(), "\n"]).collect())
}

/// Reads a file that `age-keygen` or `ssh-keygen` wrote, or that `age -p` has encrypted.
fn identities(file: &Path, keys: &BackupKeys) -> Result<Identities, BackupError> {
    let unreadable = |error| BackupError::file("read", file, error);
    let decode = |bytes: &[u8]| key_text(bytes).map(String::into_bytes).map_err(unreadable);
    let no_key = |why| BackupError::NoPrivateKey { path: file.to_owned(), why };

    let mut content = limited::read(file, limited::SMALL_FILE).map_err(unreadable)?;
    // Without `--armor`, `age -p` writes a binary file.
    if !content.starts_with(BINARY) {
        content = decode(&content)?;
    }
    if is_encrypted(&content) {
        let plain = keys.unlocked.age_files.unlock(file, keys, |passphrase| {
            let mut key = age::scrypt::Identity::new(passphrase);
            key.set_max_work_factor(MAX_WORK_FACTOR);
            age::decrypt(&key, &content).ok()
        })?;
        content = decode(&plain)?;
    }

    if content.starts_with(b"-----BEGIN ") {
        let key = ssh::Identity::from_buffer(BufReader::new(&content[..]), None);
        let key = match key {
            Ok(ssh::Identity::Unencrypted(key)) => Ok(key.into()),
            Ok(ssh::Identity::Encrypted(key)) => {
                keys.unlocked
                    .ssh_identities
                    .unlock(file, keys, |passphrase| key.decrypt(passphrase).ok().map(Into::into))
            }
            Ok(ssh::Identity::Unsupported(_)) => {
                Err(no_key("only Ed25519 and RSA keys can decrypt"))
            }
            Err(_) => Err(no_key("it's corrupt")),
        };
        return Ok(vec![Box::new(key?)]);
    }
    let keys = IdentityFile::from_buffer(&content[..]).ok();
    let keys = keys.and_then(|file| file.into_identities().ok());
    keys.filter(|keys| !keys.is_empty()).ok_or_else(|| no_key("it has something else"))
}
