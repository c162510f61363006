//! The names that a template can use. Each is evaluated when the template reaches it.

use std::rc::Rc;
use std::sync::Arc;

use indexmap::IndexSet;
use runbook_model::host::HostName;

use super::Evaluation;
use crate::facts;
use crate::jinja::{Names, Outcome, Value};

/// The variables and facts of one host.
#[derive(Clone)]
pub struct HostScope {
    pub evaluation: Rc<Evaluation>,
    pub host: HostName,
}

impl HostScope {
    /// Ansible's special variables.
    fn special(&self, name: &str) -> Option<Value> {
        let inventory = &self.evaluation.inventory;
        let host = &self.host;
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
            "ansible_config_file" => {
                inventory.context.config.file.as_deref().map_or(Value::None, path)
            }
            // A dry run shows the plan of the real one.
            "ansible_check_mode" | "ansible_diff_mode" => false.into(),
            // As in `ansible-playbook` without options: `-v` must not change a plan either.
            "ansible_verbosity" => Value::from(&serde_json::json!(0)),
            "ansible_run_tags" => Value::from(&serde_json::json!(["all"])),
            "ansible_skip_tags" => Value::from(&serde_json::json!([])),
            "group_names" => {
                let mut groups: Vec<&str> = inventory.groups_of(host).skip(1).collect();
                groups.sort_unstable();
                groups.into_iter().collect()
            }
            "groups" => {
                Value::Names(Rc::new(Groups(Rc::clone(&self.evaluation), Value::record([]))))
            }
            "hostvars" => Value::Names(Rc::new(HostVars(Rc::clone(&self.evaluation)))),
            _ => return None,
        })
    }

    fn fact(&self, name: &str) -> Option<Value> {
        let fact = name.strip_prefix("ansible_").filter(|f| facts::is_gathered(f))?;
        let Some(facts) = self.evaluation.inventory.facts.get(&self.host) else {
            self.evaluation.state().missing_facts.insert(self.host.clone());
            return None;
        };
        match fact {
            "facts" => Some(Value::record(facts.0.iter().map(|(k, v)| (&**k, v.into())))),
            fact => facts.0.get(fact).map(Value::from),
        }
    }
}

impl Names for HostScope {
    fn names(&self) -> Outcome<Vec<String>> {
        let names = self.evaluation.inventory.vars(&self.host).into_keys();
        self.evaluation.paid_names(names)
    }

    fn get(&self, name: &str) -> Outcome<Option<Value>> {
        let own = || {
            self.evaluation.state().read.insert((self.host.clone(), name.to_owned()));
            self.evaluation.inventory.var(&self.host, name)?;
            let scope = self.clone();
            let name = name.to_owned();
            Some(Value::Lazy(Rc::new(move || scope.evaluation.variable(&scope.host, &name))))
        };
        match (self.special(name).or_else(own).or_else(|| self.fact(name)), name) {
            (Some(value), _) => self.evaluation.budget.measure(&value).map(|()| Some(value)),
            // As in Ansible, these two are defined even if the inventory doesn't set them.
            (_, "ansible_host" | "ansible_ssh_host") => Ok(Some(self.host.as_str().into())),
            (_, "vars") => Ok(Some(Value::Names(Rc::new(self.clone())))),
            _ => Ok(None),
        }
    }
}

impl Evaluation {
    fn paid_names<'a>(&self, names: impl Iterator<Item = &'a str>) -> Outcome<Vec<String>> {
        names.map(|name| self.budget.spend_on_text(name.len()).map(|()| name.to_owned())).collect()
    }
}

struct HostVars(Rc<Evaluation>);

impl Names for HostVars {
    fn names(&self) -> Outcome<Vec<String>> {
        self.0.paid_names(self.0.inventory.hosts.keys().map(String::as_str))
    }

    fn get(&self, name: &str) -> Outcome<Option<Value>> {
        let evaluation = Rc::clone(&self.0);
        let host = HostName::new(name);
        let exists = self.0.inventory.has_host(&host);
        Ok(exists.then(|| Value::Names(Rc::new(HostScope { evaluation, host }))))
    }
}

/// With the lists that a template has read, so that it finds its changes to them again.
struct Groups(Rc<Evaluation>, Value);

impl Names for Groups {
    fn names(&self) -> Outcome<Vec<String>> {
        self.0.paid_names(self.0.inventory.groups())
    }

    fn get(&self, name: &str) -> Outcome<Option<Value>> {
        let key = Value::from(name);
        if self.1.get(&key)?.is_none()
            && let Some(hosts) = self.0.inventory.hosts_of(name)
        {
            let names = self.0.paid_names(hosts.iter().map(HostName::as_str))?;
            self.1.insert(key.clone(), Value::from_iter(names))?;
        }
        let hosts = self.1.get(&key)?;
        hosts.iter().try_for_each(|hosts| self.0.budget.measure(hosts))?;
        Ok(hosts)
    }

    fn shared_list(&self, name: &str) -> Option<Arc<IndexSet<String>>> {
        match self.1.get(&Value::from(name)) {
            Ok(None) => self.0.inventory.shared_hosts_of(name),
            Ok(Some(_)) | Err(_) => None,
        }
    }
}
