//! Encryption at rest: opens values with the keys of an API server's `EncryptionConfiguration`.

use aes::cipher::block_padding::Pkcs7;
use aes::cipher::consts::U12;
use aes::cipher::{BlockCipherDecrypt, BlockModeDecrypt, KeyInit, KeyIvInit, StreamCipher};
use aes::{Aes128, Aes192, Aes256};
use aes_gcm::AesGcm;
use aes_gcm::aead::{Aead, Payload};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use poly1305::Poly1305;
use salsa20::XSalsa20;
use secrecy::{ExposeSecret as _, SecretSlice};
use serde_json::Value;

use crate::stored::{DecodeError, is_plain_object};

/// An encrypted value is `k8s:enc:PROVIDER:VERSION:NAME:`, followed by the provider's own format.
pub(crate) const ENCRYPTED: &[u8] = b"k8s:enc:";

/// The providers whose keys are in the configuration, and the sizes of those keys in bytes.
const PROVIDERS: [(&str, &[usize]); 3] =
    [("aescbc", &[16, 24, 32]), ("aesgcm", &[16, 24, 32]), ("secretbox", &[32])];

#[derive(Debug)]
pub struct EncryptionConfig {
    keys: Vec<EncryptionKey>,
}

#[derive(Debug)]
struct EncryptionKey {
    provider: &'static str,
    name: String,
    secret: SecretSlice<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidConfig {
    #[error("it isn't an EncryptionConfiguration with a list `resources`")]
    OtherDocument,
    #[error("the secret of the {provider} key `{name}` isn't base64 of {sizes} bytes")]
    Secret { provider: &'static str, name: String, sizes: String },
}

impl EncryptionConfig {
    /// Takes the keys of all resources: a value names the key that it needs.
    ///
    /// # Errors
    /// If the document is something else, or a key can't be used.
    pub fn new(document: &Value) -> Result<Self, InvalidConfig> {
        if !document["resources"].is_array() {
            return Err(InvalidConfig::OtherDocument);
        }
        let mut keys = Vec::new();
        for entry in items(&document["resources"]).flat_map(|r| items(&r["providers"])) {
            for (provider, sizes) in PROVIDERS {
                for key in items(&entry[provider]["keys"]) {
                    keys.push(EncryptionKey::new(provider, sizes, key)?);
                }
            }
        }
        Ok(Self { keys })
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Decrypts what follows [`ENCRYPTED`] in the value of `etcd_key`.
pub(crate) fn decrypt(
    config: Option<&EncryptionConfig>,
    etcd_key: &[u8],
    rest: &[u8],
) -> Result<Vec<u8>, DecodeError> {
    let [provider, _, name, sealed] = *rest.splitn(4, |b| *b == b':').collect::<Vec<_>>() else {
        return Err(DecodeError::Malformed);
    };
    let [provider, name] = [provider, name].map(|part| String::from_utf8_lossy(part).into_owned());
    if !PROVIDERS.iter().any(|(known, _)| *known == provider) {
        return Err(DecodeError::ExternalKey { provider, name });
    }
    let Some(config) = config else {
        return Err(DecodeError::Encrypted { provider, name });
    };
    let named = config.keys.iter();
    let named: Vec<_> = named.filter(|key| key.provider == provider && key.name == name).collect();
    if named.is_empty() {
        return Err(DecodeError::MissingKey { provider, name });
    }
    let mut opened = named.iter().filter_map(|key| key.open(etcd_key, sealed));
    // aescbc isn't authenticated: a wrong key gives valid padding once in 256 times.
    let found = opened.find(|plain| is_plain_object(plain));
    found.ok_or(DecodeError::WrongKey { provider, name })
}

impl EncryptionKey {
    fn new(provider: &'static str, sizes: &[usize], key: &Value) -> Result<Self, InvalidConfig> {
        let name = match &key["name"] {
            Value::String(name) => name.clone(),
            other => other.to_string(),
        };
        let secret = key["secret"].as_str().map(str::trim);
        let secret = secret.and_then(|text| BASE64_STANDARD.decode(text).ok());
        let Some(secret) = secret.filter(|secret| sizes.contains(&secret.len())) else {
            let sizes: Vec<_> = sizes.iter().map(ToString::to_string).collect();
            return Err(InvalidConfig::Secret { provider, name, sizes: sizes.join(" or ") });
        };
        Ok(Self { provider, name, secret: secret.into() })
    }

    fn open(&self, etcd_key: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        let secret = self.secret.expose_secret();
        match (self.provider, secret.len()) {
            ("aescbc", 16) => open_cbc::<Aes128>(secret, sealed),
            ("aescbc", 24) => open_cbc::<Aes192>(secret, sealed),
            ("aescbc", _) => open_cbc::<Aes256>(secret, sealed),
            ("aesgcm", 16) => open_gcm::<AesGcm<Aes128, U12>>(secret, etcd_key, sealed),
            ("aesgcm", 24) => open_gcm::<AesGcm<Aes192, U12>>(secret, etcd_key, sealed),
            ("aesgcm", _) => open_gcm::<AesGcm<Aes256, U12>>(secret, etcd_key, sealed),
            _ => open_secretbox(secret, sealed),
        }
    }
}

fn open_cbc<C: BlockCipherDecrypt + KeyInit>(secret: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (iv, data) = sealed.split_at_checked(16)?;
    let cipher = cbc::Decryptor::<C>::new_from_slices(secret, iv).ok()?;
    let mut data = data.to_vec();
    let length = cipher.decrypt_padded::<Pkcs7>(&mut data).ok()?.len();
    data.truncate(length);
    Some(data)
}

/// The etcd key is authenticated, so that a value can't be moved to another key.
fn open_gcm<C: Aead + KeyInit>(secret: &[u8], aad: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, msg) = sealed.split_at_checked(12)?;
    let cipher = C::new_from_slice(secret).ok()?;
    let nonce = nonce.try_into().ok()?;
    cipher.decrypt(nonce, Payload { msg, aad }).ok()
}

/// NaCl's secretbox: the first 32 bytes of the key stream are the key of the tag.
fn open_secretbox(secret: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
    let (nonce, rest) = sealed.split_at_checked(24)?;
    let (tag, data) = rest.split_at_checked(16)?;
    let mut cipher = XSalsa20::new_from_slices(secret, nonce).ok()?;
    let mut tag_key = poly1305::Key::default();
    cipher.apply_keystream(&mut tag_key);
    // Whoever can time this comparison has the key already.
    if Poly1305::new(&tag_key).compute_unpadded(data)[..] != *tag {
        return None;
    }
    let mut data = data.to_vec();
    cipher.apply_keystream(&mut data);
    Some(data)
}
