//! The names that a template can use. Each is evaluated when the template reaches it.

use std::sync::Arc;

use minijinja::Value;
use minijinja::value::{Enumerator, Object, ObjectRepr, Serde};
use runbook_model::host::HostName;
use serde_json::Value as Json;

use super::{Evaluation, Place, Undefined};
use crate::facts;
use crate::value::{Secrecy, is_secret_name};

/// Functions and constants. Templates look for them among the variables first.
const GLOBALS: [&str; 7] = ["lookup", "query", "q", "omit", "range", "dict", "namespace"];

/// The variables and facts of one host.
#[derive(Debug)]
pub struct HostScope {
    evaluation: Arc<Evaluation>,
    host: HostName,
}

impl HostScope {
    pub fn new(evaluation: &Arc<Evaluation>, host: &HostName) -> Self {
        Self {
            evaluation: Arc::clone(evaluation),
            host: host.clone(),
        }
    }

    /// Ansible's special variables.
    fn special(&self, name: &str) -> Option<Value> {
        let (inventory, host) = (&self.evaluation.inventory, &self.host);
        let path = |path: &std::path::Path| Value::from(path.display().to_string());
        Some(match name {
            "inventory_hostname" => host.as_str().into(),
            "inventory_hostname_short" if host.as_str().parse::<std::net::IpAddr>().is_ok() => {
                host.as_str().into()
            }
            "inventory_hostname_short" => host.as_str().split('.').next()?.into(),
            "inventory_dir" => path(inventory.dir_of(host)?),
            "inventory_file" => path(inventory.hosts.get(host.as_str())?.file.as_deref()?),
            "playbook_dir" => path(inventory.context.playbook_dir.as_deref()?),
            "ansible_config_file" => path(inventory.context.config.file.as_deref()?),
            "group_names" => {
                let mut groups: Vec<&str> = inventory.groups_of(host).skip(1).collect();
                groups.sort_unstable();
                groups.into_iter().collect()
            }
            "groups" => Value::from_object(Groups(Arc::clone(&self.evaluation))),
            "hostvars" => Value::from_object(HostVars(Arc::clone(&self.evaluation))),
            _ => return None,
        })
    }

    fn fact(&self, name: &str) -> Option<Value> {
        let fact = name
            .strip_prefix("ansible_")
            .filter(|f| facts::is_gathered(f))?;
        let Some(facts) = self.evaluation.inventory.facts.get(&self.host) else {
            self.evaluation
                .state()
                .missing_facts
                .insert(self.host.clone());
            return None;
        };
        match fact {
            "facts" => Some(Value::from(Serde(&facts.0))),
            fact => facts.0.get(fact).map(|value| Value::from(Serde(value))),
        }
    }
}

impl Evaluation {
    /// Remembers what is missing, for the error.
    fn found(&self, name: &str, value: Option<Value>) -> Option<Value> {
        if value.is_none() && !GLOBALS.contains(&name) {
            self.state().undefined = Some(Undefined::Name(name.to_owned()));
        }
        if value.is_some() && is_secret_name(name) {
            self.raise_secrecy(Secrecy::Likely);
        }
        value
    }
}

impl Object for HostScope {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let (name, evaluation) = (key.as_str()?, &self.evaluation);
        let own = || {
            let var = evaluation.inventory.var(&self.host, name)?;
            Some(evaluation.variable(&self.host, name, var))
        };
        let value = self.special(name).or_else(own).or_else(|| self.fact(name));
        // As in Ansible, these two are defined even if the inventory doesn't set them.
        let is_address = matches!(name, "ansible_host" | "ansible_ssh_host");
        let address = || is_address.then(|| self.host.as_str().into());
        evaluation.found(name, value.or_else(address))
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let names = self.evaluation.inventory.vars(&self.host).into_keys();
        Enumerator::Values(names.map(Value::from).collect())
    }
}

#[derive(Debug)]
struct HostVars(Arc<Evaluation>);

impl Object for HostVars {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let host = HostName::new(key.as_str()?);
        let scope = self
            .0
            .inventory
            .has_host(&host)
            .then(|| HostScope::new(&self.0, &host));
        self.0.found(host.as_str(), scope.map(Value::from_object))
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        let hosts = self.0.inventory.hosts().iter();
        Enumerator::Values(hosts.map(|host| host.as_str().into()).collect())
    }
}

#[derive(Debug)]
struct Groups(Arc<Evaluation>);

impl Object for Groups {
    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let hosts = self.0.inventory.hosts_of(key.as_str()?);
        let names = hosts.map(|hosts| hosts.iter().map(HostName::as_str).collect());
        self.0.found(key.as_str()?, names)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.0.inventory.groups().map(Value::from).collect())
    }
}

/// A list or a mapping with templates in it.
#[derive(Debug)]
struct Collection {
    evaluation: Arc<Evaluation>,
    items: Json,
    place: Place,
}

pub fn collection(evaluation: &Arc<Evaluation>, items: &Json, place: Place) -> Value {
    Value::from_object(Collection {
        evaluation: Arc::clone(evaluation),
        items: items.clone(),
        place,
    })
}

impl Object for Collection {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        match self.items.is_array() {
            true => ObjectRepr::Seq,
            false => ObjectRepr::Map,
        }
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        let name = key.to_string();
        let item = match &self.items {
            Json::Array(items) => items.get(key.as_usize()?),
            fields => fields.get(&name),
        };
        let place = Place {
            name: format!("{}.{name}", self.place.name),
            ..self.place.clone()
        };
        let value = item.map(|item| self.evaluation.evaluate(item, place));
        self.evaluation.found(&name, value)
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        match &self.items {
            Json::Array(items) => Enumerator::Seq(items.len()),
            Json::Object(fields) => {
                Enumerator::Values(fields.keys().map(|key| key.as_str().into()).collect())
            }
            _ => Enumerator::Empty,
        }
    }
}
