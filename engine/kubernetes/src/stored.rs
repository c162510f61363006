//! The forms in which the API server stores an object: protobuf, JSON, CBOR, each maybe encrypted.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::Map;

use crate::encryption::{ENCRYPTED, EncryptionConfig, decrypt};
use crate::message::MessageReader;
use crate::object::Object;
use crate::table::TABLE;
use crate::wire::{Malformed, Raw};

const PROTOBUF: &[u8] = b"k8s\0";
/// CBOR's tag for "this is CBOR".
const CBOR: &[u8] = b"\xd9\xd9\xf7";
/// Calico's own datastore has JSON that looks like Kubernetes', but no API server reads it.
const CALICO: &[u8] = b"/calico/";

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("it is encrypted at rest, with the {provider} key `{name}`")]
    Encrypted { provider: String, name: String },
    #[error("it is encrypted with the {provider} key `{name}`, which the configuration lacks")]
    MissingKey { provider: String, name: String },
    #[error("the configuration's {provider} key `{name}` doesn't decrypt it")]
    WrongKey { provider: String, name: String },
    #[error("it is encrypted by the {provider} provider `{name}`, whose key runbook can't get")]
    ExternalKey { provider: String, name: String },
    #[error("it is stored as CBOR, which runbook can't decode")]
    Cbor,
    #[error("this version of runbook doesn't know the kind {kind} of {api_version}")]
    UnknownKind { api_version: String, kind: String },
    #[error("it begins like an object of Kubernetes, but isn't a valid one")]
    Malformed,
}

impl From<Malformed> for DecodeError {
    fn from(_: Malformed) -> Self {
        Self::Malformed
    }
}

/// Whether Kubernetes' API server wrote this value.
pub fn is_object(key: &[u8], value: &[u8]) -> bool {
    let is_json = || JsonHead::of(value).is_some() && !key.starts_with(CALICO);
    value.starts_with(PROTOBUF)
        || value.starts_with(ENCRYPTED)
        || value.starts_with(CBOR) && contains(value, b"apiVersion")
        || is_json()
}

pub(crate) fn is_plain_object(value: &[u8]) -> bool {
    value.starts_with(PROTOBUF) || value.starts_with(CBOR) || JsonHead::of(value).is_some()
}

fn contains(bytes: &[u8], part: &[u8]) -> bool {
    bytes.windows(part.len()).any(|window| window == part)
}

/// What every object has. A manifest that someone keeps in etcd has no uid.
#[derive(Deserialize)]
struct JsonHead {
    #[serde(rename = "apiVersion")]
    _api_version: String,
    kind: String,
    metadata: JsonMetadata,
}

#[derive(Deserialize)]
struct JsonMetadata {
    #[serde(rename = "uid")]
    _uid: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    namespace: String,
}

impl JsonHead {
    fn of(value: &[u8]) -> Option<Self> {
        let text = value.starts_with(b"{").then_some(value)?;
        serde_json::from_slice(text).ok()
    }
}

#[derive(Debug, Default)]
pub struct Decoder {
    pub encryption: Option<EncryptionConfig>,
}

impl Decoder {
    /// The value without its encryption at rest.
    ///
    /// # Errors
    /// If it's encrypted, and the key isn't there.
    pub fn decrypt<'v>(&self, key: &[u8], value: &'v [u8]) -> Result<Cow<'v, [u8]>, DecodeError> {
        match value.strip_prefix(ENCRYPTED) {
            Some(rest) => decrypt(self.encryption.as_ref(), key, rest).map(Cow::Owned),
            None => Ok(Cow::Borrowed(value)),
        }
    }

    /// The object as it's stored. [`Object::served`] makes it what the API server would return.
    ///
    /// # Errors
    /// If it can't be decrypted or decoded.
    pub fn decode(&self, key: &[u8], value: &[u8]) -> Result<Object, DecodeError> {
        let plain = self.decrypt(key, value)?;
        if let Some(envelope) = plain.strip_prefix(PROTOBUF) {
            return decode_protobuf(Raw::Bytes(envelope));
        }
        if plain.starts_with(CBOR) {
            return Err(DecodeError::Cbor);
        }
        let json: Map<_, _> = serde_json::from_slice(&plain).map_err(|_| Malformed)?;
        Ok(Object::new(json, Vec::new()))
    }

    /// The namespace that an object is in, or that it is. It's read from the value if possible,
    /// because keys are irregular. None for other objects, and for values that aren't objects.
    pub fn namespace(&self, key: &[u8], value: &[u8]) -> Option<String> {
        if !is_object(key, value) {
            return None;
        }
        let namespace = match self.decrypt(key, value).ok().and_then(|v| identity(&v)) {
            Some((kind, name, namespace)) if kind == "Namespace" && namespace.is_empty() => name,
            Some((_, _, namespace)) => namespace,
            None => namespace_in_key(&String::from_utf8_lossy(key))?.to_owned(),
        };
        Some(namespace).filter(|name| !name.is_empty())
    }

    /// Whether the value is a Secret. If it can't be read, its key decides.
    pub fn is_secret(&self, key: &[u8], value: &[u8]) -> bool {
        match self.decrypt(key, value).ok().and_then(|v| identity(&v)) {
            Some((kind, ..)) => kind == "Secret",
            None => is_object(key, value) && contains(key, b"/secrets/"),
        }
    }
}

fn decode_protobuf(envelope: Raw<'_>) -> Result<Object, DecodeError> {
    let head = envelope.field(1)?;
    let api_version = head.field(1)?.text()?;
    let kind = head.field(2)?.text()?;
    let Some(message) = TABLE.message_of(&api_version, &kind) else {
        return Err(DecodeError::UnknownKind { api_version, kind });
    };
    let mut reader = MessageReader::default();
    let mut json = reader.read(message, envelope.field(2)?)?;
    json.insert("apiVersion".to_owned(), api_version.into());
    json.insert("kind".to_owned(), kind.into());
    Ok(Object::new(json, reader.unknown.into_iter().collect()))
}

/// Kind, name and namespace. Every kind has its metadata in field 1, so this needs no table.
fn identity(plain: &[u8]) -> Option<(String, String, String)> {
    let Some(envelope) = plain.strip_prefix(PROTOBUF).map(Raw::Bytes) else {
        let JsonHead { kind, metadata, .. } = JsonHead::of(plain)?;
        return Some((kind, metadata.name, metadata.namespace));
    };
    let read = || -> Result<_, Malformed> {
        let metadata = envelope.field(2)?.field(1)?;
        let kind = envelope.field(1)?.field(2)?.text()?;
        Ok((kind, metadata.field(1)?.text()?, metadata.field(3)?.text()?))
    };
    read().ok()
}

/// For `/PREFIX/[GROUP/]RESOURCE/NAMESPACE/NAME`. The prefix may have several parts, so this reads
/// from the end.
fn namespace_in_key(key: &str) -> Option<&str> {
    match *key.rsplit('/').collect::<Vec<_>>() {
        [name, "namespaces", _, ""] => Some(name),
        // A resource has no dot, so what has one is the group of an object without a namespace.
        [_, namespace, resource, _, _, ..] if !resource.contains('.') => Some(namespace),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn finds_namespaces_in_keys() {
        for (key, expected) in [
            ("/registry/secrets/shop/db", Some("shop")),
            ("/registry/services/specs/shop/web", Some("shop")),
            ("/registry/example.com/widgets/shop/w", Some("shop")),
            ("/kubernetes.io/secrets/shop/db", Some("shop")),
            ("/registry/namespaces/shop", Some("shop")),
            ("/registry/example.com/gadgets/g", None),
            ("/registry/minions/node1", None),
        ] {
            assert_eq!(super::namespace_in_key(key), expected, "{key}");
        }
    }
}
