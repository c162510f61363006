//! Variables and where they were written.

use std::borrow::Cow;

use serde_json::{Value, json};

use crate::problem::Location;
use crate::problem_kind::ProblemKind;

/// An encrypted value is an object with only this key, as in the output of `ansible-inventory`.
pub const VAULT_KEY: &str = "__ansible_vault";
/// The same for text that only looks like a template.
pub const UNSAFE_KEY: &str = "__ansible_unsafe";
/// Starts a key that isn't text, as in `{1: a}`. JSON has no such keys, but templates tell them apart.
const TYPED_KEY: &str = "__typed_key:";

pub fn mark_key(key: &Value) -> String {
    key.as_str().map_or_else(|| format!("{TYPED_KEY}{key}"), str::to_owned)
}

pub fn plain_key(key: &str) -> &str {
    key.strip_prefix(TYPED_KEY).unwrap_or(key)
}

pub fn typed_key(key: &str) -> Value {
    let typed = key.strip_prefix(TYPED_KEY).and_then(|text| serde_json::from_str(text).ok());
    typed.unwrap_or_else(|| key.into())
}

/// Where a variable can be set. Later layers override earlier ones; within `Group` and `GroupFile`,
/// Ansible's group order decides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Layer {
    /// `ansible.cfg`, or `ANSIBLE_*` in the environment.
    Config,
    /// `[GROUP:vars]`, a YAML group's `vars`, a script's `vars`.
    Group(String),
    /// A file of `group_vars/GROUP`.
    GroupFile(String),
    /// The host's line, or the host's entry in YAML or in a script's `_meta`.
    Host,
    /// A file of `host_vars/HOST`.
    HostFile,
    /// `-e`.
    Extra,
}

impl Layer {
    /// The group, if the variable was set for a group.
    pub fn group(&self) -> Option<&str> {
        match self {
            Layer::Group(g) | Layer::GroupFile(g) => Some(g),
            Layer::Config | Layer::Host | Layer::HostFile | Layer::Extra => None,
        }
    }
}

/// Where a variable comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    pub layer: Layer,
    /// Location of the value or of its name.
    pub location: Location,
}

impl std::fmt::Display for Origin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.location)?;
        match self.layer.group() {
            Some(group) => write!(f, " (group `{group}`)"),
            None => Ok(()),
        }
    }
}

/// A value as a parser read it.
#[derive(Clone, Debug, PartialEq)]
pub struct VarValue {
    /// Typed as Ansible types it: `0700` is 448 in YAML, and text in INI; templates stay text.
    pub typed: Value,
    /// The same value with numbers and booleans as they were written; `None` if it's the same.
    pub written: Option<Value>,
}

impl From<Value> for VarValue {
    fn from(typed: Value) -> Self {
        Self { typed, written: None }
    }
}

impl VarValue {
    /// The value with nothing in it that counts as a template.
    pub fn into_data(mut self) -> Self {
        mark_unsafe(&mut self.typed);
        self
    }
}

/// How well a value has to be hidden.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Secrecy {
    #[default]
    Public,
    /// It was made from a variable whose name suggests a secret, or it's part of a secret.
    Likely,
    /// It's used as a password, a key or a `secret` parameter, or was made from one.
    Password,
    /// It was decrypted, or made from something that was.
    Vault,
}

/// One variable. `Debug` never shows its value.
#[derive(Clone, PartialEq)]
pub struct Var {
    /// Typed as Ansible types it. Only [`crate::Inventory::value`] evaluates templates.
    pub value: Value,
    written: Option<Value>,
    /// The value with its marks, if it has a template or something encrypted in it.
    pub(crate) unevaluated: Option<Value>,
    pub secrecy: Secrecy,
    pub origin: Origin,
}

impl Var {
    pub(crate) fn new(value: VarValue, origin: Origin) -> Self {
        let is_decrypted = origin.location.is_decrypted();
        Self {
            unevaluated: needs_evaluation(&value.typed).then(|| value.typed.clone()),
            value: without_marks(value.typed),
            written: value.written.map(without_marks),
            secrecy: if is_decrypted { Secrecy::Vault } else { Secrecy::Public },
            origin,
        }
    }

    /// The value with marks around everything that only looks like a template.
    pub(crate) fn marked(&self) -> Cow<'_, Value> {
        let data = || Cow::Owned(VarValue::from(self.value.clone()).into_data().typed);
        self.unevaluated.as_ref().map_or_else(data, Cow::Borrowed)
    }

    /// Why a plan can't show this variable, if it can't.
    pub fn refusal_to_show(&self, name: &str) -> Option<ProblemKind> {
        let name = name.to_owned();
        match self.secrecy {
            Secrecy::Public | Secrecy::Likely if has_url_password(&self.value) => {
                Some(ProblemKind::UrlPasswordShown { name })
            }
            Secrecy::Public | Secrecy::Likely => None,
            Secrecy::Password => Some(ProblemKind::PasswordShown { name }),
            Secrecy::Vault => Some(ProblemKind::SecretShown { name }),
        }
    }

    /// The same variable with the result of its templates.
    pub(crate) fn evaluated(&self, value: VarValue, secrecy: Secrecy) -> Self {
        Self {
            value: value.typed,
            written: value.written,
            unevaluated: None,
            secrecy,
            origin: self.origin.clone(),
        }
    }

    /// The value with numbers and booleans as they were written, for callers that know the expected
    /// type.
    pub fn written(&self) -> &Value {
        self.written.as_ref().unwrap_or(&self.value)
    }
}

impl std::fmt::Debug for Var {
    /// Shows only the origin: a variable of any name may hold a secret.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Var(.. from {})", self.origin)
    }
}

/// Variables in the order in which they were first written.
pub type Vars = indexmap::IndexMap<String, Var>;

/// Whether Ansible would evaluate the text as a Jinja template.
pub fn is_template(text: &str) -> bool {
    ["{{", "{%", "{#"].iter().any(|m| text.contains(m))
}

/// The text of a value that is marked with this key.
pub fn marked<'a>(value: &'a Value, key: &str) -> Option<&'a str> {
    value.as_object().filter(|o| o.len() == 1)?.get(key)?.as_str()
}

/// Marks all texts in a value that look like templates.
pub fn mark_unsafe(value: &mut Value) {
    match value {
        Value::String(text) if is_template(text) => *value = json!({ UNSAFE_KEY: text }),
        _ if marked(value, UNSAFE_KEY).is_some() => {}
        Value::Array(items) => items.iter_mut().for_each(mark_unsafe),
        Value::Object(fields) => fields.values_mut().for_each(mark_unsafe),
        _ => {}
    }
}

pub fn without_marks(value: Value) -> Value {
    if let Some(text) = marked(&value, UNSAFE_KEY) {
        return text.into();
    }
    match value {
        Value::Array(items) => items.into_iter().map(without_marks).collect(),
        Value::Object(fields) => {
            let fields = fields.into_iter();
            fields.map(|(k, v)| (plain_key(&k).to_owned(), without_marks(v))).collect()
        }
        other => other,
    }
}

fn needs_evaluation(value: &Value) -> bool {
    match value {
        Value::String(text) => is_template(text),
        _ if marked(value, UNSAFE_KEY).is_some() => false,
        Value::Array(items) => items.iter().any(needs_evaluation),
        Value::Object(fields) => {
            fields.keys().any(|key| key == VAULT_KEY || key.starts_with(TYPED_KEY))
                || fields.values().any(needs_evaluation)
        }
        _ => false,
    }
}

/// Whether a variable of this name usually holds a secret.
pub fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    let words = ["password", "passwd", "passphrase", "secret", "token", "private_key_content"];
    let is_about_secret = ["_file", "_path", "_dir", "ask_pass", "ask_vault_pass"];
    // This one is a switch.
    if name == "backup_secrets" {
        return false;
    }
    let is_secret = words.iter().any(|w| name.contains(w))
        || ["_pass", "_private_key"].iter().any(|end| name.ends_with(end))
        || name == "pass";
    is_secret && !is_about_secret.iter().any(|end| name.ends_with(end))
}

/// Whether any text in the value has a URL with a password.
pub fn has_url_password(value: &Value) -> bool {
    match value {
        Value::String(text) => runbook_text::url::has_password(text),
        Value::Array(items) => items.iter().any(has_url_password),
        Value::Object(fields) => fields.values().any(has_url_password),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

pub fn is_private_key(text: &str) -> bool {
    ["PRIVATE KEY-----", "AGE-SECRET-KEY-"].iter().any(|start| text.contains(start))
}
