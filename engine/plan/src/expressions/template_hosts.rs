//! A target as a template sees it: a list of hosts, which have fields and print as their names.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use indexmap::IndexMap;
use minijinja::Value;
use minijinja::value::{Object, ObjectRepr, Serde};
use runbook_dsl::checked::{ALL_HOSTS, Call, EACH_HOST};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::host::HostName;
use runbook_model::secret::SecretFile;
use serde_json::{Map, Value as Json, json};

use crate::conditions::unset_variable;
use crate::error::PlanResult;
use crate::eval::{EvalScope, eval, eval_hosts};
use crate::template::{TemplateHost, mentions_field};
use crate::{hosts, member, value};

const TARGET: &str = SecretFile::TARGET;

/// A parameter's values on the hosts of a template's targets, as a map. It lacks the hosts that don't
/// set the parameter.
pub(crate) fn variable_by_host(
    scope: &EvalScope<'_>,
    call: &Call,
    parameter: &Node<Expr>,
) -> PlanResult<value::Value> {
    let mut by_host = IndexMap::new();
    for (_, target) in call.variables.iter().filter(|(name, _)| name.ends_with(ALL_HOSTS)) {
        for host in eval_hosts(scope, target)? {
            if unset_variable(scope, parameter, std::slice::from_ref(&host)).is_none() {
                let value = scope.on_host(&host, |scope| eval(scope, parameter))?;
                by_host.insert(host.to_string(), value);
            }
        }
    }
    Ok(value::Value::Map(Arc::new(by_host)))
}

/// The hosts of a target, for the template with this text.
pub(crate) fn describe(on: &TemplateHost<'_>, names: &[HostName], text: &str) -> PlanResult<Json> {
    let mut all = Vec::new();
    for name in names {
        let spec = on.view.specs.get(name);
        let mut fields =
            spec.map(|spec| member::fields(spec, on.view.facts(name))).unwrap_or_default();
        let address = hosts::address(on.scope.inventory, on.scope.connection, name)?;
        fields.insert("name".to_owned(), name.as_str().into());
        fields.insert("address".to_owned(), address.into());

        // A saved plan may store these fields, so they are only there if the template needs them.
        if let Some(spec) = spec
            && mentions_field(text, member::MEMBER_NAME)
        {
            fields.insert(member::MEMBER_NAME.to_owned(), spec.name.as_str().into());
        }
        for (local, values) in on.locals {
            if let (Some(variable), value::Value::Map(by_host)) =
                (local.strip_prefix(EACH_HOST), values)
                && let Some(value) = by_host.get(name.as_str()).and_then(value::Value::to_json)
            {
                fields.entry(variable).or_insert(value);
            }
        }
        all.push(fields);
    }
    Ok(json!({ TARGET: all }))
}

/// The context of a template.
pub(crate) fn with_hosts(values: &Map<String, Json>) -> Value {
    let convert = |value: &Json| match value[TARGET].as_array() {
        Some(hosts) => Value::from(
            hosts.iter().map(|fields| Value::from_object(Host(fields.clone()))).collect::<Vec<_>>(),
        ),
        None => Value::from(Serde(value)),
    };
    let entries = values.iter().map(|(name, value)| (name.clone(), convert(value)));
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
