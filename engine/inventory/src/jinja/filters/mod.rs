//! Jinja's and Ansible's filters. Each takes its arguments in the order of Python's parameters.

mod lists;
mod mappings;
mod numbers;
mod texts;

use super::{
    Arguments, Budget, Outcome, Surroundings, Value, invalid, or_undefined, short_name, unknown,
};

/// One use of a filter.
struct Call<'a> {
    arguments: Arguments,
    budget: &'a Budget,
    outside: &'a dyn Surroundings,
}

type Filter = fn(&Value, &mut Call<'_>) -> Outcome;

/// The filters that take the result of an `if` without `else` as empty.
const TAKE_BLANK: &str = "b64encode bool capitalize count d default e escape first flatten join last length \
    list lower map quote regex_findall regex_replace regex_search reject rejectattr replace safe \
    select selectattr sort string sum ternary title trim unique upper";

pub fn apply(
    name: &str,
    value: &Value,
    arguments: Arguments,
    outside: &dyn Surroundings,
) -> Outcome {
    let name = short_name(name);
    let budget = outside.budget();
    let mut call = Call { arguments, budget, outside };
    if matches!(value, Value::Blank) && !TAKE_BLANK.split(' ').any(|known| known == name) {
        return value.mismatch("a value");
    }
    let result = match name {
        "default" | "d" => default(value, &mut call.arguments),
        "ternary" => ternary(value, &mut call.arguments),
        "mandatory" => mandatory(value, &mut call.arguments),
        _ => budget.nested(|| apply_to_defined(name, value, &mut call)),
    };
    or_undefined(result.and_then(|value| call.arguments.finish(name).map(|()| value)))
}

fn named(name: &str) -> Option<Filter> {
    let tables = [texts::named, numbers::named, lists::named, mappings::named];
    tables.iter().find_map(|named| named(name))
}

pub fn exists(name: &str) -> bool {
    matches!(name, "default" | "d" | "ternary" | "mandatory") || named(name).is_some()
}

fn apply_to_defined(name: &str, value: &Value, call: &mut Call<'_>) -> Outcome {
    let Some(filter) = named(name) else {
        return unknown("filter", name);
    };
    call.budget.measure(value.defined()?)?;
    call.arguments.check_defined()?;
    let result = filter(value, call)?;
    call.budget.measure(&result).map(|()| result)
}

fn default(value: &Value, arguments: &mut Arguments) -> Outcome {
    let fallback = arguments.or("default_value", "");
    let also_if_false = arguments.or("boolean", false);
    match value.defined().is_err() || also_if_false.is_true()? && !value.is_true()? {
        true => Ok(fallback),
        false => Ok(value.clone()),
    }
}

fn ternary(value: &Value, arguments: &mut Arguments) -> Outcome {
    let yes = arguments.required("true_val")?;
    let no = arguments.required("false_val")?;
    match (value, arguments.unless_none("none_val")) {
        (Value::None, Some(neither)) => Ok(neither),
        _ => Ok(if value.is_true()? { yes } else { no }),
    }
}

fn mandatory(value: &Value, arguments: &mut Arguments) -> Outcome {
    arguments.optional("msg");
    value.defined().cloned().map_err(super::mandatory)
}

fn positive(count: &Value) -> Outcome<usize> {
    match count.count()? {
        0 => invalid("a count must be at least 1"),
        count => Ok(count),
    }
}
