//! A target as a template sees it: a list of hosts, which have fields and print as their names.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use minijinja::Value;
use minijinja::value::{Object, ObjectRepr, Serde};
use runbook_model::host::HostName;
use runbook_model::secret::SecretFile;
use serde_json::{Map, Value as Json, json};

use crate::error::PlanResult;
use crate::template::TemplateHost;
use crate::{hosts, member};

const TARGET: &str = SecretFile::TARGET;

pub(crate) fn describe(on: &TemplateHost<'_>, names: &[HostName]) -> PlanResult<Json> {
    let mut all = Vec::new();
    for name in names {
        let spec = on.view.specs.get(name);
        let mut fields = spec
            .map(|spec| member::fields(spec, on.view.facts(name)))
            .unwrap_or_default();
        let address = hosts::address(on.scope.inventory, on.scope.connection, name)?;
        fields.insert("name".to_owned(), name.as_str().into());
        fields.insert("address".to_owned(), address.into());
        all.push(fields);
    }
    Ok(json!({ TARGET: all }))
}

/// The context of a template.
pub(crate) fn with_hosts(values: &Map<String, Json>) -> Value {
    let convert = |value: &Json| match value[TARGET].as_array() {
        Some(hosts) => Value::from(
            hosts
                .iter()
                .map(|fields| Value::from_object(Host(fields.clone())))
                .collect::<Vec<_>>(),
        ),
        None => Value::from(Serde(value)),
    };
    let entries = values
        .iter()
        .map(|(name, value)| (name.clone(), convert(value)));
    Value::from(entries.collect::<BTreeMap<_, _>>())
}

#[derive(Debug)]
struct Host(Json);

impl Object for Host {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn get_value(self: &Arc<Self>, key: &Value) -> Option<Value> {
        Some(Value::from(Serde(self.0.get(key.as_str()?)?)))
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0["name"].as_str().unwrap_or_default())
    }
}
