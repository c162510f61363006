//! Decides how a value is shown. No Secret gets past this file unless it was asked for.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use clap::Args;
use runbook_keys::Keyspace;
use runbook_kubernetes::{DecodeError, is_object, to_yaml};
use runbook_model::advice::command::KEYS;
use runbook_operations::context::Failure;
use runbook_report::text::{escape, escape_lines};
use runbook_snapshot::KeyVersion;
use serde_json::{Value, json};

use super::name;

#[derive(Args, Clone, Copy, Debug)]
pub(super) struct ValueArgs {
    /// Show the values in Kubernetes' Secrets
    #[arg(long)]
    show_secrets: bool,
    /// Show `managedFields` of Kubernetes' objects
    #[arg(long)]
    show_managed_fields: bool,
}

pub(super) enum Shown {
    Object { json: Value, has_hidden: bool },
    Text(String),
    Binary(Vec<u8>),
    Undecodable(DecodeError),
}

impl ValueArgs {
    pub fn show(
        self,
        keyspace: Keyspace<'_>,
        key: &[u8],
        version: &KeyVersion,
    ) -> Result<Shown, Failure> {
        let value = keyspace.history.value(version)?;
        if !is_object(key, &value) {
            let text = String::from_utf8(value);
            return Ok(text.map_or_else(|error| Shown::Binary(error.into_bytes()), Shown::Text));
        }
        let mut object = match keyspace.decoder.decode(key, &value) {
            Ok(object) => object.served(version.mod_revision),
            Err(error) => return Ok(Shown::Undecodable(error)),
        };
        if !object.unknown_fields.is_empty() {
            eprintln!(
                "warning: `{}` is shown without what this version of runbook doesn't know: {}",
                name(key),
                object.unknown_fields.join(", ")
            );
        }
        if !self.show_managed_fields {
            object.remove_managed_fields();
        }
        let has_hidden = !self.show_secrets && object.hide_secrets();
        let json = object.into_json();
        Ok(Shown::Object { json, has_hidden })
    }

    /// The stored bytes, decrypted if there is a configuration.
    pub fn raw(
        self,
        keyspace: Keyspace<'_>,
        key: &[u8],
        version: &KeyVersion,
    ) -> Result<Vec<u8>, Failure> {
        let value = keyspace.history.value(version)?;
        let decoder = keyspace.decoder;
        if !self.show_secrets && decoder.is_secret(key, &value) {
            return Err(Failure::input(
                format!("`{}` is a Secret", name(key)),
                "add --show-secrets to print it".to_owned(),
            ));
        }
        if decoder.encryption.is_none() {
            return Ok(value);
        }
        let plain = decoder.decrypt(key, &value);
        plain.map(Vec::from).map_err(|error| undecodable(key, &error))
    }
}

impl Shown {
    /// Lines that are safe for a terminal.
    pub fn text(&self) -> String {
        match self {
            Self::Object { json, .. } => to_yaml(json),
            Self::Text(text) => escape_lines(text.strip_suffix('\n').unwrap_or(text)) + "\n",
            Self::Binary(bytes) => format!("{}\n", bytes.escape_ascii()),
            Self::Undecodable(error) => format!("({})\n", escape(&error.to_string())),
        }
    }

    /// Adds the value to the JSON of its key.
    pub fn add_to(&self, entry: &mut Value) {
        let (name, value) = match self {
            Self::Object { json, .. } => ("object", json.clone()),
            Self::Text(text) => ("value", json!(text)),
            Self::Binary(bytes) => ("value_base64", json!(BASE64_STANDARD.encode(bytes))),
            Self::Undecodable(error) => ("undecodable", json!(error.to_string())),
        };
        entry[name] = value;
    }
}

pub(super) fn undecodable(key: &[u8], error: &DecodeError) -> Failure {
    let message = escape(&format!("`{}` can't be decoded: {error}", name(key)));
    Failure::input(message, decoding_help(error))
}

pub(super) fn decoding_help(error: &DecodeError) -> String {
    match error {
        DecodeError::Encrypted { .. } => {
            "pass the API server's EncryptionConfiguration with --encryption-config FILE"
        }
        DecodeError::MissingKey { .. } | DecodeError::WrongKey { .. } => {
            "pass the EncryptionConfiguration that the API server had when it wrote the value"
        }
        DecodeError::ExternalKey { .. } | DecodeError::Cbor => {
            "only an API server can read it: restore the snapshot into a spare cluster, and use `kubectl` there"
        }
        DecodeError::UnknownKind { .. } | DecodeError::Malformed => {
            return format!("{} prints the stored bytes", KEYS.with("get KEY --format raw"));
}
}.to_owned()
}
