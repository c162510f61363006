//! Signatures of manifests, in the format of `ssh-keygen -Y`.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use age::secrecy::ExposeSecret as _;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use runbook_text::limited;
use ssh_key::{HashAlg, LineEnding, PrivateKey, PublicKey, SshSig};

use crate::encryption::key_text;
use crate::error::BackupError;
use crate::keys::BackupKeys;

/// What the signatures are for: `ssh-keygen -Y verify -n runbook-backup`.
const NAMESPACE: &str = "runbook-backup";

/// The keys in an `allowed_signers` file.
#[derive(Debug)]
pub(crate) struct Signers {
    path: PathBuf,
    signers: Vec<Signer>,
}

#[derive(Debug)]
struct Signer {
    principals: String,
    key: PublicKey,
    after: Option<Timestamp>,
    before: Option<Timestamp>,
}

impl Signers {
    /// None if signatures aren't required.
    pub(crate) fn load(keys: &BackupKeys) -> Result<Option<Self>, BackupError> {
        if let Some(name) = &keys.misspelled_signers {
            return Err(BackupError::MisspelledSigners(name.clone()));
        }
        let Some(path) = &keys.signers else {
            return Ok(None);
        };
        let text = limited::read_text(path, limited::SMALL_FILE);
        let text = text.map_err(|error| BackupError::file("read", path, error))?;
        let mut signers = Vec::new();
        for (index, line) in text.lines().enumerate() {
            let line = line.trim();
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            let parsed = Signer::parse(line).map_err(|why| BackupError::InvalidSigner {
                why,
                path: path.clone(),
                line: index + 1,
            });
            signers.extend(parsed?);
        }
        Ok(Some(Self { path: path.clone(), signers }))
    }

    /// Returns who signed a manifest.
    ///
    /// # Errors
    /// Why it can't be trusted.
    pub(crate) fn verify(
        &self,
        manifest: &[u8],
        signature: Option<&[u8]>,
        taken_at: Option<Timestamp>,
    ) -> Result<String, String> {
        let signature = signature.ok_or_else(|| "it isn't signed".to_owned())?;
        let signature =
            SshSig::from_pem(signature).map_err(|_| "its signature is corrupt".to_owned())?;
        let key = signature.public_key();
        let fits = |signer: &&Signer| {
            signer.key.key_data() == key && taken_at.is_some_and(|at| signer.is_valid(at))
        };
        let Some(signer) = self.signers.iter().find(fits) else {
            return Err(format!(
                "it's signed with the key {}, which `{}` doesn't allow",
                key.fingerprint(HashAlg::Sha256),
                self.path.display()
            ));
        };
        match signer.key.verify(NAMESPACE, manifest, &signature) {
            Ok(()) => Ok(signer.principals.clone()),
            Err(_) => Err("its manifest isn't what was signed".to_owned()),
        }
    }
}

impl Signer {
    /// `PRINCIPALS [OPTIONS] KEY`, as `ssh-keygen` reads it. None if the key may not sign backups.
    fn parse(line: &str) -> Result<Option<Self>, &'static str> {
        let (principals, rest) = split_unquoted(line, char::is_whitespace);
        let key_in = |text: &str| {
            PublicKey::from_openssh(&Vec::from_iter(text.split_whitespace().take(2)).join(" "))
        };
        let (mut options, key) = match key_in(rest) {
            Ok(key) => ("", key),
            Err(_) => {
                let (options, key) = split_unquoted(rest.trim_start(), char::is_whitespace);
                (options, key_in(key).map_err(|_| "it has no public key")?)
            }
        };
        let mut signer = Self {
            principals: principals.trim_matches('"').to_owned(),
            key,
            after: None,
            before: None,
        };
        let mut may_sign = true;
        let mut seen = BTreeSet::new();
        while !options.is_empty() {
            let option;
            (option, options) = split_unquoted(options, |c| c == ',');
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            let value = value.strip_prefix('"').and_then(|value| value.strip_suffix('"'));
            let value = value.ok_or("the value of an option isn't in double quotes");
            let time =
                || parse_time(value?).map(Some).ok_or("a time isn't `YYYYMMDD[HHMM[SS]][Z]`");
            match name.to_ascii_lowercase().as_str() {
                name if !seen.insert(name.to_owned()) => return Err("an option appears twice"),
                "namespaces" => may_sign &= matches_list(value?, NAMESPACE),
                "valid-after" => signer.after = time()?,
                "valid-before" => signer.before = time()?,
                // It only vouches for certificates, and backups aren't signed with those.
                "cert-authority" => may_sign = false,
                _ => return Err("it has an unknown option"),
            }
        }
        if signer.before.is_some_and(|before| Some(before) <= signer.after) {
            return Err("`valid-before` isn't later than `valid-after`");
        }
        Ok(may_sign.then_some(signer))
    }

    fn is_valid(&self, at: Timestamp) -> bool {
        self.after.is_none_or(|after| at >= after) && self.before.is_none_or(|before| at <= before)
    }
}

/// Splits at the first separator that isn't in double quotes.
fn split_unquoted(text: &str, is_separator: fn(char) -> bool) -> (&str, &str) {
    let mut is_quoted = false;
    let parts = text.split_once(|c| {
        is_quoted ^= c == '"';
        !is_quoted && is_separator(c)
    });
    parts.unwrap_or((text, ""))
}

/// ssh's list of patterns: one has to match, and none with `!` before it.
fn matches_list(patterns: &str, name: &str) -> bool {
    let (excluded, included): (Vec<_>, Vec<_>) =
        patterns.split(',').partition(|p| p.starts_with('!'));
    included.iter().any(|pattern| matches(pattern, name))
        && !excluded.iter().any(|pattern| matches(&pattern[1..], name))
}

/// With `*` for any text and `?` for one character. `name` is ASCII.
fn matches(pattern: &str, name: &str) -> bool {
    // The lengths of the name's starts that the pattern so far matches.
    let mut lengths = vec![0];
    for c in pattern.chars() {
        lengths = match (c, lengths.first()) {
            ('*', Some(least)) => (*least..=name.len()).collect(),
            _ => {
                let fits =
                    |at: &usize| *at < name.len() && (c == '?' || name[*at..].starts_with(c));
                lengths.into_iter().filter(fits).map(|at| at + 1).collect()
            }
        };
    }
    lengths.contains(&name.len())
}

/// `YYYYMMDD[HHMM[SS]][Z]`. Without `Z` or `UTC`, it's the local time.
fn parse_time(text: &str) -> Option<Timestamp> {
    let text = text.to_ascii_uppercase();
    let (digits, zone) = match text.strip_suffix('Z').or_else(|| text.strip_suffix("UTC")) {
        Some(digits) => (digits, TimeZone::UTC),
        None => (text.as_str(), TimeZone::system()),
    };
    let format = match digits.len() {
        8 | 12 | 14 => format!("{digits:0<14}"),
        _ => return None,
    };
    let time = DateTime::strptime("%Y%m%d%H%M%S", format).ok()?;
    Some(time.to_zoned_datetime(zone).ok()?.timestamp())
}

/// The key that signs new backups; none if they aren't signed.
///
/// # Errors
/// If it can't be used, or restores would refuse what it signs at this time.
pub(crate) fn signing_key(
    keys: &BackupKeys,
    at: Timestamp,
) -> Result<Option<PrivateKey>, BackupError> {
    let signers = Signers::load(keys)?;
    let Some(path) = &keys.signing_key else {
        return match signers {
            Some(signers) => Err(BackupError::NotSigned(signers.path)),
            None => Ok(None),
        };
    };
    let text = limited::read(path, limited::SMALL_FILE)
        .and_then(|bytes| key_text(&bytes))
        .map_err(|error| BackupError::file("read", path, error))?;
    let no_key = |why| BackupError::NoPrivateKey { path: path.clone(), why };
    let key = PrivateKey::from_openssh(text).map_err(|_| no_key("it isn't an SSH key"))?;
    let is_allowed = |signers: &Signers, at: Option<Timestamp>| {
        let mut own = signers
            .signers
            .iter()
            .filter(|signer| signer.key.key_data() == key.public_key().key_data());
        own.any(|signer| at.is_none_or(|at| signer.is_valid(at)))
    };
    match signers {
        Some(signers) if !is_allowed(&signers, None) => {
            Err(BackupError::UnknownSigner { key: path.clone(), signers: signers.path })
        }
        Some(signers) if !is_allowed(&signers, Some(at)) => {
            Err(BackupError::ExpiredSigner { key: path.clone(), signers: signers.path })
        }
        _ if key.is_encrypted() => keys
            .unlocked
            .signing_keys
            .unlock(path, keys, |passphrase| key.decrypt(passphrase.expose_secret()).ok())
            .map(Some),
        _ => Ok(Some(key)),
    }
}

pub(crate) fn sign(key: &PrivateKey, path: &Path, manifest: &[u8]) -> Result<String, BackupError> {
    let signature = key.sign(NAMESPACE, HashAlg::Sha512, manifest);
    let pem = signature.and_then(|signature| signature.to_pem(LineEnding::LF));
    pem.map_err(|error| BackupError::file("sign", path, std::io::Error::other(error.to_string())))
}
