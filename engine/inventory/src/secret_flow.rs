//! Finds the values that flow into a password or a key. They are secrets, whatever their names.
//!
//! With `ansible_password: "{{ logins[stage].word }}"`, that is `logins.prod.word`. `stage` only
//! chooses among the values, and stays public.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{MutexGuard, PoisonError};

use runbook_model::host::HostName;
use serde_json::Value as Json;

use crate::connection::is_credential;
use crate::extra::is_own_variable;
use crate::inventory::Inventory;
use crate::value::{Secrecy, VAULT_KEY, Var, is_private_key, is_secret_name, marked};

/// A shorter secret, such as `root`, equals other values by chance.
const DISTINCTIVE_BYTES: usize = 8;

#[derive(Default)]
pub struct SecretFlow {
    /// The runbook's parameters of the type `secret`.
    parameters: BTreeSet<String>,
    traced: HashSet<HostName>,
    /// By names such as `login.word`.
    sources: HashMap<String, Secrecy>,
    /// For copies that no template has made, such as those of a YAML alias.
    texts: HashSet<String>,
}

impl std::fmt::Debug for SecretFlow {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SecretFlow")
    }
}

impl SecretFlow {
    pub fn new(parameters: BTreeSet<String>) -> Self {
        Self { parameters, ..Self::default() }
    }

    /// With new facts, a template may choose other values.
    pub fn forget_hosts(&mut self) {
        self.traced.clear();
    }

    /// For one value, without the items in it.
    pub fn secrecy_at(&self, name: &str, text: Option<&str>) -> Secrecy {
        match self.sources.get(name) {
            Some(secrecy) => *secrecy,
            None if text.is_some_and(|text| self.texts.contains(text)) && !is_shown(name) => {
                Secrecy::Likely
            }
            None => Secrecy::Public,
        }
    }
}

/// Plans show runbook's own settings, such as the cluster's name, even if a password has one in it.
fn is_shown(name: &str) -> bool {
    is_own_variable(name) && !is_credential(name)
}

/// Unlike `db_password`, the names `password_length` and `etcd_cluster_token` hold no secret.
fn names_a_secret(name: &str) -> bool {
    let name = last_key(name).to_ascii_lowercase();
    let endings = ["pass", "password", "passwd", "passphrase", "secret", "token", "key", "content"];
    is_secret_name(&name)
        && endings.iter().any(|end| name.ends_with(end))
        && !name.ends_with("cluster_token")
}

pub fn last_key(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

/// Calls `visit` for a value and everything in it, each with a name such as `users.0.name`.
pub fn walk(name: &str, value: &Json, visit: &mut impl FnMut(&str, &Json)) {
    visit(name, value);
    match value {
        Json::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                walk(&item_name(name, &index.to_string()), item, visit);
            }
        }
        Json::Object(fields) => {
            for (key, item) in fields {
                walk(&item_name(name, key), item, visit);
            }
        }
        _ => {}
    }
}

/// A long name is replaced by its hash: otherwise each item below a long key would copy that key.
pub fn item_name(owner: &str, key: &str) -> String {
    use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
    let name = format!("{owner}.{}", crate::value::plain_key(key));
    match name.len() > 500 {
        true => format!("{:x}", BuildHasherDefault::<DefaultHasher>::default().hash_one(name)),
        false => name,
    }
}

impl Inventory {
    pub(crate) fn secret_flow(&self) -> MutexGuard<'_, SecretFlow> {
        self.secret_flow.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Finds out what the passwords and keys of these hosts are made from.
    pub(crate) fn trace_secrets<'h>(&self, hosts: impl IntoIterator<Item = &'h HostName>) {
        // Held throughout, so that no other thread sees a host that is only partly traced.
        let mut flow = self.secret_flow();
        for host in hosts {
            if flow.traced.contains(host) {
                continue;
            }
            flow.traced.insert(host.clone());
            for (name, var) in self.vars(host) {
                if is_credential(name) || flow.parameters.contains(name) {
                    flow.sources.insert(name.to_owned(), Secrecy::Password);
                    self.trace_secret(
                        host,
                        (name, &var.marked()),
                        var,
                        Secrecy::Password,
                        &mut flow,
                    );
                } else if let Some(value) = &var.unevaluated {
                    walk(name, value, &mut |name, part| {
                        if part.is_string() && names_a_secret(name) {
                            self.trace_secret(host, (name, part), var, Secrecy::Likely, &mut flow);
                        }
                    });
                }
            }
        }
    }

    fn trace_secret(
        &self,
        host: &HostName,
        part: (&str, &Json),
        var: &Var,
        secrecy: Secrecy,
        flow: &mut SecretFlow,
    ) {
        let (result, mut sources) = self.trace(host, part, &var.origin.location);
        sources.retain(|(place, text)| !is_shown(&place.name) && text.as_deref() != Some(""));
        let texts = BTreeSet::from_iter(sources.iter().filter_map(|(_, text)| text.as_ref()));
        for (place, text) in &sources {
            // A part of a password, such as `stage` in `{{ stage }}-{{ word }}`, may have other uses.
            let is_whole = texts.len() == 1 || text.is_some() && *text == result;
            let known = flow.sources.entry(place.name.clone()).or_default();
            *known = (*known).max(if is_whole { secrecy } else { Secrecy::Likely });
            if let Some(text) = text {
                // What the variable overrides is often the same password, or an earlier one.
                let variable = place.name.split('.').next().unwrap_or_default();
                let layers = self.layers(host).into_iter();
                for other in layers.filter_map(|layer| self.open(layer).ok()?.get(variable)) {
                    other.origin.location.hide(text, is_secret_name(last_key(&place.name)));
                }
                place.location.hide(text, is_secret_name(last_key(&place.name)));
            }
        }
        flow.texts.extend(result.filter(|text| text.len() >= DISTINCTIVE_BYTES));
    }

    /// How well a value without templates has to be hidden. Its hosts must have been traced.
    pub(crate) fn secrecy_by_use(&self, name: &str, value: &Json) -> Secrecy {
        let flow = self.secret_flow();
        let mut secrecy = Secrecy::Public;
        if !flow.sources.is_empty() {
            walk(name, value, &mut |name, part| {
                secrecy = secrecy.max(flow.secrecy_at(name, part.as_str()))
            });
        }
        secrecy
    }

    /// Whether any part of a value is a secret: by its use, its name or its form.
    pub(crate) fn has_secret(&self, name: &str, value: &Json) -> bool {
        let mut found = self.secrecy_by_use(name, value) != Secrecy::Public;
        walk(name, value, &mut |name, part| found |= looks_secret(name, part));
        found
    }
}

pub fn looks_secret(name: &str, value: &Json) -> bool {
    !matches!(value, Json::Null | Json::Bool(_)) && is_secret_name(last_key(name))
        || marked(value, VAULT_KEY).is_some()
        || value.as_str().is_some_and(is_private_key)
        || value.as_str().is_some_and(runbook_text::url::has_password)
}
