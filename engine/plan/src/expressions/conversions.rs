//! Confirms that a computed value has the type that its place needs. See [`Conversion`].

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::Conversion;
use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::snapshot_name::{Location, SnapshotName};
use serde_json::Value as Json;

use crate::error::{PlanResult, quoted, refuse};
use crate::eval::{EvalScope, eval, eval_hosts, to_hosts};
use crate::targets::join_names;
use crate::value::{Value, describe_type, read_value};

const HELP: &str = "correct this expression, or the values in it";

/// `more` are the conversion's further arguments.
pub(crate) fn convert(
    scope: &EvalScope<'_>,
    conversion: Conversion,
    node: &Node<Expr>,
    more: &[Node<Expr>],
) -> PlanResult<Value> {
    let value = eval(scope, node)?;
    if matches!(value, Value::Unset | Value::Unknown(_)) {
        return Ok(value);
    }
    let ty = match conversion {
        Conversion::Version => Type::Version,
        Conversion::Sha256 => Type::Sha256,
        Conversion::Url => Type::Url,
        Conversion::Word => Type::Enum(words(scope, more)?),
        Conversion::File => return each(value, &|text| file(scope, text)),
        // Until the hosts are probed, these are only the candidates.
        Conversion::Host | Conversion::Hosts if scope.awaits_probe(node) => {
            return Ok(value);
        }
        Conversion::Host | Conversion::Hosts => {
            return hosts(scope, conversion, value, more.first());
        }
    };
    each(value, &|text| read(text, &ty))
}

/// Converts a text, or each text of a list.
fn each(value: Value, convert: &impl Fn(&str) -> PlanResult<Value>) -> PlanResult<Value> {
    match value {
        Value::Text(text) => convert(&text),
        Value::List(items) => {
            let items = items.iter().map(|item| each(item.clone(), convert));
            items.collect::<PlanResult<_>>().map(Value::List)
        }
        other => Ok(other),
    }
}

fn read(text: &str, ty: &Type) -> PlanResult<Value> {
    match read_value("", &Json::from(text), ty) {
        Some(value) => Ok(value),
        None => {
            refuse(format!("this is {}, but it must be {}", quoted(text), describe_type(ty)), HELP)
        }
    }
}

fn words(scope: &EvalScope<'_>, nodes: &[Node<Expr>]) -> PlanResult<Vec<String>> {
    let word = |node| Ok(eval(scope, node)?.text().unwrap_or_default());
    nodes.iter().map(word).collect()
}

fn file(scope: &EvalScope<'_>, text: &str) -> PlanResult<Value> {
    read(text, &Type::Path)?;
    let name = SnapshotName::from_typed(text, |path| scope.files.exists(path));
    match name.location() {
        Location::Store(_) => refuse(
            format!(
                "{} is a backup in the store, which is chosen once for the whole run, so it can't depend on a loop",
                quoted(text)
            ),
            "name a file, or write one `run` line for each backup",
        ),
        Location::Host(_) | Location::Bucket => Ok(Value::Text(text.to_owned())),
        Location::InvalidTime | Location::Pending | Location::Local => {
            let path = scope.inventory.context().process.expand_home(text);
            Ok(Value::Text(scope.files.absolute(&path)))
        }
    }
}

/// Returns the names, as a parameter has them.
fn hosts(
    scope: &EvalScope<'_>,
    conversion: Conversion,
    value: Value,
    group: Option<&Node<Expr>>,
) -> PlanResult<Value> {
    let hosts = to_hosts(scope, value)?;
    if let Some(group) = group {
        let allowed = eval_hosts(scope, group)?;
        if let Some(host) = hosts.iter().find(|host| !allowed.contains(host) && !host.is_hostless())
        {
            let why = format!(
                "this is `{host}`, but the parameter only accepts {}",
                join_names(&allowed)
            );
            return refuse(why, HELP);
        }
    }
    let names = hosts.iter().map(|host| Value::Text(host.to_string()));
    match (conversion, hosts.as_slice()) {
        (Conversion::Hosts, _) => Ok(Value::List(names.collect())),
        (_, [host]) => Ok(Value::Text(host.to_string())),
        (_, all) => refuse(
            format!("this is {} hosts, but the parameter takes one", all.len()),
            "choose one with `first(...)`, or put the line into `for m in HOSTS { ... }`",
        ),
    }
}
