//! Opens what `ansible-vault` encrypted, in formats 1.1 and 1.2.

use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use aes::Aes256;
use ctr::cipher::{KeyIvInit as _, StreamCipher as _};
use ring::{hmac, pbkdf2};
use runbook_model::secret::AskSecret;
use secrecy::{ExposeSecret as _, SecretSlice};

use crate::std_files::StdFiles;
use crate::text::printable;

const HEADER: &str = "$ANSIBLE_VAULT;";
const ROUNDS: u32 = 10_000;
/// The ID of passwords and vaults that have none.
const DEFAULT_ID: &str = "default";

pub fn is_vault(bytes: &[u8]) -> bool {
    bytes.starts_with(HEADER.as_bytes())
}

/// Why a vault stays closed. Each text completes "it is encrypted, and ...".
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum VaultError {
    #[error("there is no vault password")]
    NoPassword,
    #[error("the vault password from {0} is wrong")]
    WrongPassword(String),
    #[error("the vault password can't be read: {0}")]
    Unreadable(String),
    #[error("it can't be decrypted: {0}")]
    Damaged(&'static str),
}

impl VaultError {
    pub const fn help(&self) -> &'static str {
        match self {
            Self::Damaged(_) => "check it with `ansible-vault view`",
            Self::WrongPassword(_) => {
                "pass the right password; as in Ansible, a password file is used byte for byte, so save it as UTF-8 without a byte order mark"
            }
            Self::NoPassword | Self::Unreadable(_) => {
                "pass its password with `--vault-password-file FILE`, or -J to enter it"
            }
        }
    }
}

/// Where a vault password comes from. It is only read once a vault is needed.
#[derive(Debug)]
pub struct VaultId {
    label: String,
    /// None to ask for it.
    path: Option<PathBuf>,
    password: OnceLock<Result<SecretSlice<u8>, String>>,
    has_opened: AtomicBool,
}

impl VaultId {
    /// `[LABEL@]FILE` or `[LABEL@]prompt`, as for `--vault-id`. `resolve` makes a path absolute.
    pub fn parse(text: &str, resolve: impl Fn(&str) -> PathBuf) -> Self {
        let (label, source) = text.split_once('@').unwrap_or((DEFAULT_ID, text));
        Self::new(label, (source != "prompt").then(|| resolve(source)))
    }

    pub fn of_file(path: PathBuf) -> Self {
        Self::new(DEFAULT_ID, Some(path))
    }

    pub fn prompt() -> Self {
        Self::new(DEFAULT_ID, None)
    }

    fn new(label: &str, path: Option<PathBuf>) -> Self {
        Self {
            label: label.to_owned(),
            path,
            password: OnceLock::new(),
            has_opened: AtomicBool::new(false),
        }
    }

    pub fn path(&self) -> Option<&Path> {
        self.path.as_deref()
    }

    /// As for `--vault-id`.
    pub(crate) fn argument(&self) -> String {
        let path = self.path().map(|path| path.display().to_string());
        format!("{}@{}", self.label, path.as_deref().unwrap_or("prompt"))
    }

    fn describe(&self) -> String {
        let path = self.path().map(|path| format!("`{}`", path.display()));
        path.unwrap_or_else(|| "the terminal".to_owned())
    }

    fn read(&self, operator: Option<&AskSecret>) -> Result<SecretSlice<u8>, String> {
        let Some(path) = &self.path else {
            let prompt = match self.label.as_str() {
                DEFAULT_ID => "Vault password: ".to_owned(),
                label => format!("Vault password ({}): ", printable(label)),
            };
            let answer = operator.and_then(|operator| operator.ask(&prompt));
            let answer = answer.ok_or("there is no terminal to ask on")?;
            return Ok(answer.expose().trim().as_bytes().to_vec().into());
        };
        // Ansible tells a script which password it wants only if the script has such a name.
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let arguments = ["--vault-id", self.label.as_str()];
        let arguments = if stem.ends_with("-client") { &arguments[..] } else { &[] };
        let password = StdFiles::default().read_vault_password(path, arguments);
        password.map(SecretSlice::from).map_err(|error| format!("{}: {error}", self.describe()))
    }
}

/// The passwords that may open a vault.
#[derive(Debug, Default)]
pub struct Vaults {
    pub ids: Vec<VaultId>,
    pub ask: Option<AskSecret>,
}

impl Vaults {
    pub(crate) fn has_opened_any(&self) -> bool {
        self.ids.iter().any(|id| id.has_opened.load(Ordering::Relaxed))
    }

    /// Tries the password with the vault's ID first, then the others.
    pub(crate) fn open(&self, text: &str) -> Result<Vec<u8>, VaultError> {
        let vault = Vault::parse(text)?;
        let mut ids: Vec<&VaultId> = self.ids.iter().collect();
        ids.sort_by_key(|id| id.label != vault.label);
        let mut tried = Vec::new();
        let mut unreadable = None;
        for id in ids {
            match id.password.get_or_init(|| id.read(self.ask.as_ref())) {
                Ok(password) => match vault.decrypt(password.expose_secret()) {
                    Some(plain) => {
                        id.has_opened.store(true, Ordering::Relaxed);
                        return Ok(plain);
                    }
                    None => tried.push(id.describe()),
                },
                Err(why) => unreadable = unreadable.or(Some(why)),
            }
        }
        Err(match unreadable {
            Some(why) if tried.is_empty() || self.has_opened_any() => {
                VaultError::Unreadable(why.clone())
            }
            None if tried.is_empty() => VaultError::NoPassword,
            _ => VaultError::WrongPassword(tried.join(" and ")),
        })
    }

    pub(crate) fn open_text(&self, text: &str) -> Result<String, VaultError> {
        String::from_utf8(self.open(text)?).map_err(|_| VaultError::Damaged("it isn't UTF-8 text"))
    }
}

struct Vault<'a> {
    label: &'a str,
    salt: Vec<u8>,
    mac: Vec<u8>,
    encrypted: Vec<u8>,
}

impl<'a> Vault<'a> {
    /// A header line, then hexadecimal digits. Those encode three lines, each hexadecimal again.
    fn parse(text: &'a str) -> Result<Self, VaultError> {
        let text = text.trim();
        let (header, body) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
        let fields: Vec<&str> = header.trim_start_matches(HEADER).split(';').collect();
        let label = match fields[..] {
            ["1.1" | "1.2", "AES256"] => DEFAULT_ID,
            ["1.1" | "1.2", "AES256", label] => label,
            _ => {
                return Err(VaultError::Damaged("its format isn't 1.1 or 1.2 with AES256"));
            }
        };
        let damaged = || VaultError::Damaged("it was cut off or edited");
        let body =
            hex::decode(body.split_whitespace().collect::<String>()).map_err(|_| damaged())?;
        let mut parts = body.splitn(3, |byte| *byte == b'\n').map(hex::decode);
        let mut next = || parts.next().and_then(Result::ok).ok_or_else(damaged);
        let salt = next()?;
        let mac = next()?;
        let encrypted = next()?;
        if encrypted.is_empty() || encrypted.len() % 16 != 0 {
            return Err(damaged());
        }
        Ok(Self { label, salt, mac, encrypted })
    }

    /// None if the password is wrong.
    fn decrypt(&self, password: &[u8]) -> Option<Vec<u8>> {
        let mut keys = [0; 80];
        let rounds = ROUNDS.try_into().ok()?;
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, &self.salt, password, &mut keys);
        let key = hmac::Key::new(hmac::HMAC_SHA256, &keys[32..64]);
        hmac::verify(&key, &self.encrypted, &self.mac).ok()?;
        let mut plain = self.encrypted.clone();
        let mut cipher = ctr::Ctr128BE::<Aes256>::new_from_slices(&keys[..32], &keys[64..]).ok()?;
        cipher.apply_keystream(&mut plain);
        // The last byte says how many bytes are padding.
        let padding = usize::from(*plain.last()?);
        plain.truncate(plain.len().checked_sub(padding)?);
        Some(plain)
    }
}
