//! Jinja's and Ansible's tests, as in `port is defined`.

use std::rc::Rc;

use minijinja::machinery::ast::BinOpKind as Operator;

use super::operators::{binary, contains, equal};
use super::{
    Arguments, Budget, Outcome, Value, filters, invalid, or_undefined, regexes, short_name,
    text_methods, unknown,
};

pub fn apply(name: &str, value: &Value, mut arguments: Arguments, budget: &Budget) -> Outcome {
    let name = short_name(name);
    let holds = match (name, value) {
        ("defined", Value::Blank) => Ok(false),
        ("undefined" | "iterable" | "sequence", Value::Blank) => Ok(true),
        ("defined", _) => Ok(value.defined().is_ok()),
        ("undefined", _) => Ok(value.defined().is_err()),
        _ => holds(name, value, &mut arguments, budget),
    };
    or_undefined(holds.and_then(|holds| arguments.finish(name).map(|()| holds.into())))
}

fn comparison(name: &str) -> Option<Operator> {
    Some(match name {
        "==" | "eq" | "equalto" => Operator::Eq,
        "!=" | "ne" => Operator::Ne,
        "<" | "lt" | "lessthan" => Operator::Lt,
        "<=" | "le" => Operator::Lte,
        ">" | "gt" | "greaterthan" => Operator::Gt,
        ">=" | "ge" => Operator::Gte,
        _ => return None,
    })
}

type Predicate = fn(&Value, &mut Arguments, &Budget) -> Outcome<bool>;

fn holds(name: &str, value: &Value, arguments: &mut Arguments, budget: &Budget) -> Outcome<bool> {
    arguments.all().chain([value]).try_for_each(|value| budget.measure(value))?;
    if let Some(operator) = comparison(name) {
        let other = arguments.required("")?;
        // Unlike the operators, these tests stumble over any undefined item.
        return match operator {
            Operator::Eq => equal(value, &other),
            Operator::Ne => Ok(!equal(value, &other)?),
            _ => binary(operator, value, &other, budget)?.is_true(),
        };
    }
    let Some(predicate) = named(name) else {
        return unknown("test", name);
    };
    arguments.check_defined()?;
    predicate(value.defined()?, arguments, budget)
}

fn exists(name: &str) -> bool {
    matches!(name, "defined" | "undefined" | "escaped")
        || comparison(name).is_some()
        || named(name).is_some()
}

fn named(name: &str) -> Option<Predicate> {
    Some(match name {
        "none" => |v, _, _| Ok(matches!(v, Value::None)),
        "boolean" => |v, _, _| Ok(matches!(v, Value::Bool(_))),
        "true" => |v, _, _| Ok(matches!(v, Value::Bool(true))),
        "false" => |v, _, _| Ok(matches!(v, Value::Bool(false))),
        "integer" => |v, _, _| Ok(matches!(v, Value::Int(_))),
        "float" => |v, _, _| Ok(matches!(v, Value::Float(_))),
        "number" => |v, _, _| Ok(v.is_number()),
        "string" => |v, _, _| Ok(v.text().is_ok()),
        "mapping" => |v, _, _| Ok(v.is_mapping()),
        "sequence" | "iterable" => {
            |v, _, _| Ok(v.is_sequence() || v.is_mapping() || v.text().is_ok())
        }
        "truthy" => |v, _, _| v.is_true(),
        "falsy" => |v, _, _| Ok(!v.is_true()?),
        "lower" => |v, a, b| text_methods::call(&v.printed()?, "islower", a, b)?.is_true(),
        "upper" => |v, a, b| text_methods::call(&v.printed()?, "isupper", a, b)?.is_true(),
        "odd" => |v, _, b| leaves(v, &Value::Int(2), 1, b),
        "even" => |v, _, b| leaves(v, &Value::Int(2), 0, b),
        "divisibleby" => |v, a, b| leaves(v, &a.required("num")?, 0, b),
        "in" => |v, a, _| contains(&a.required("seq")?, v),
        "contains" => |v, a, _| contains(v, &a.required("value")?),
        "match" => |v, a, b| regexes::is_match(&v.printed()?, "match", a, b),
        "search" => |v, a, b| regexes::is_match(&v.printed()?, "search", a, b),
        "regex" => |v, a, b| {
            let method = a.keyword("match_type").unwrap_or_else(|| "search".into());
            regexes::is_match(&v.printed()?, method.text()?, a, b)
        },
        "sameas" => |v, a, _| is_same(v, &a.required("other")?),
        "version" | "version_compare" => version,
        "filter" => |v, _, _| Ok(filters::exists(short_name(v.text()?))),
        "test" => |v, _, _| Ok(exists(short_name(v.text()?))),
        _ => return None,
    })
}

/// Whether Python has one object for two equal numbers or texts depends on where they come from.
/// Here they are always the same, as in minijinja.
fn is_same(one: &Value, other: &Value) -> Outcome<bool> {
    match (one, other) {
        (Value::List(one), Value::List(other)) => Ok(Rc::ptr_eq(one, other)),
        (Value::Map(one), Value::Map(other)) => Ok(Rc::ptr_eq(one, other)),
        _ => Ok(one.kind() == other.kind() && equal(one, other)?),
    }
}

fn leaves(value: &Value, divisor: &Value, rest: i128, budget: &Budget) -> Outcome<bool> {
    equal(&binary(Operator::Rem, value, divisor, budget)?, &Value::Int(rest))
}

fn version(value: &Value, arguments: &mut Arguments, budget: &Budget) -> Outcome<bool> {
    let other = arguments.required("version")?;
    let operator = arguments.or("operator", "eq");
    let operator = match operator.text()? {
        "=" => Some(Operator::Eq),
        "<>" => Some(Operator::Ne),
        name => comparison(name).filter(|_| name.len() <= 2),
    };
    let Some(operator) = operator else {
        return invalid("`version` needs an operator such as `>=`");
    };
    let own = version_parts(value)?;
    let other = version_parts(&other)?;
    // Versions that can't be ordered aren't unequal either.
    super::operators::order(&own, &other)?;
    binary(operator, &own, &other, budget)?.is_true()
}

/// The numbers and words of a version, as in Python's `LooseVersion`.
fn version_parts(version: &Value) -> Outcome {
    if !version.is_true()? {
        return invalid("a version is empty");
    }
    let letters = Vec::from_iter(version.printed()?.chars());
    let class = |c: &char| (c.is_ascii_digit(), c.is_ascii_lowercase(), *c == '.');
    let parts = letters.chunk_by(|a, b| class(a) == class(b)).map(String::from_iter);
    let parts = parts.filter(|part| !part.starts_with('.'));
    Ok(parts.map(|part| part.parse().map_or_else(|_| part.into(), Value::Int)).collect())
}
