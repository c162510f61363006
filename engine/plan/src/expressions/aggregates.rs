//! `count`, `max`, `min` and `in`, with the values that they have when the plan is made.

use std::cmp::Ordering;

use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::condition::extreme;
use runbook_model::host::HostName;

use crate::budget::SharedValues;
use crate::error::PlanResult;
use crate::eval::{EvalScope, eval, eval_single, expression_error, to_hosts};
use crate::value::Value;

/// The values of a list, or the names of a map or of hosts. Until the hosts are probed, a selection
/// has every host that may be selected, so it is unknown.
pub(crate) fn items(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Value> {
    if scope.awaits_probe(node) {
        return Ok(Value::not_probed());
    }
    Ok(match eval(scope, node)? {
        Value::Hosts(hosts) => {
            Value::List(hosts.iter().map(|host| Value::Text(host.to_string())).collect())
        }
        Value::Map(entries) => Value::List(entries.keys().cloned().map(Value::Text).collect()),
        other => other,
    })
}

pub(crate) fn count(scope: &EvalScope<'_>, values: &Node<Expr>) -> PlanResult<Value> {
    let count = match items(scope, values)? {
        unknown @ Value::Unknown(_) => return Ok(unknown),
        Value::List(items) => items.len(),
        // A procedure can get one host, or none, for a target.
        Value::Unset => 0,
        _ => 1,
    };
    Ok(Value::Int(count.try_into().unwrap_or(i64::MAX)))
}

pub(crate) fn contains(
    scope: &EvalScope<'_>,
    value: &Node<Expr>,
    list: &Node<Expr>,
) -> PlanResult<Value> {
    Ok(match (eval_single(scope, value)?, items(scope, list)?) {
        (unknown @ Value::Unknown(_), _) | (_, unknown @ Value::Unknown(_)) => unknown,
        (value, Value::List(items)) if items.iter().any(|item| is_same(&value, item)) => {
            Value::Bool(true)
        }
        (_, Value::List(items)) => {
            let unknown = items.iter().find(|item| matches!(item, Value::Unknown(_)));
            unknown.cloned().unwrap_or(Value::Bool(false))
        }
        (value, only) => Value::Bool(value == only),
    })
}

/// A member without a host is also found by its name.
fn is_same(value: &Value, item: &Value) -> bool {
    match (value, item) {
        (Value::Text(name), Value::Text(host)) if name != host => {
            HostName::new(host).hostless_name() == Some(name)
        }
        _ => value == item,
    }
}

/// `max` if the direction is `Greater`, and `min` if it is `Less`.
pub(crate) fn max_or_min(
    scope: &EvalScope<'_>,
    direction: Ordering,
    hosts: &Node<Expr>,
    value: &Node<Expr>,
) -> PlanResult<Value> {
    let names = match items(scope, hosts)? {
        unknown @ Value::Unknown(_) => return Ok(unknown),
        names => to_hosts(scope, names)?,
    };
    if names.is_empty() {
        let hosts = scope.source_text(hosts.span);
        return Ok(Value::Unknown(format!("`{hosts}` has no host")));
    }
    crate::conditions::refuse_unset_variable(scope, value, &names)?;

    let shared = SharedValues::default();
    let inner = scope.repeated_for(&names, hosts.span, &shared)?;
    let mut values = Vec::new();
    for host in &names {
        match inner.on_host(host, |scope| eval(scope, value))? {
            Value::Unknown(why) => return Ok(Value::Unknown(format!("on `{host}`, {why}"))),
            known => values.extend(known.scalar()),
        }
    }
    let found = extreme(direction, &values).map(Value::from);
    found.ok_or_else(|| expression_error("these values can't be compared"))
}
