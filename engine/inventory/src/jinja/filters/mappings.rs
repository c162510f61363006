//! Filters for mappings.

use super::lists::{flatten, sort_key};
use super::{Call, Filter};
use crate::jinja::budget::check_depth;
use crate::jinja::operators::{attribute, equal, item, sorted};
use crate::jinja::{Outcome, Value, invalid, unsupported};

pub fn named(name: &str) -> Option<Filter> {
    Some(match name {
        "items" => |v, _| Ok(v.entries()?.into_iter().map(Value::pair).collect()),
        "attr" => |v, c| {
            let name = c.arguments.required("name")?;
            match v {
                Value::Namespace(_) | Value::Tuple(_) => attribute(v, name.text()?),
                // A key isn't an attribute.
                Value::Map(_) => attribute(&Value::record([]), name.text()?),
                _ => v.mismatch("a namespace"),
            }
        },
        "dictsort" => dictsort,
        "dict2items" => dict2items,
        "items2dict" => items2dict,
        "extract" => extract,
        "combine" => combine,
        _ => return None,
    })
}

fn dictsort(value: &Value, call: &mut Call<'_>) -> Outcome {
    let is_exact = call.arguments.flag("case_sensitive")?;
    let is_by_key = match call.arguments.or("by", "key").text()? {
        "key" => true,
        "value" => false,
        _ => return invalid("`dictsort` sorts by key or by value"),
    };
    let keyed = value.entries()?.into_iter().map(|entry| {
        let key = if is_by_key { &entry.0 } else { &entry.1 };
        (sort_key(key.clone(), is_exact), Value::pair(entry))
    });
    Ok(sorted(keyed.collect(), call.arguments.or("reverse", false).int()? != 0)?
        .into_iter()
        .map(|pair| pair.1)
        .collect())
}

fn field_names(call: &mut Call<'_>) -> [Value; 2] {
    [call.arguments.or("key_name", "key"), call.arguments.or("value_name", "value")]
}

fn dict2items(value: &Value, call: &mut Call<'_>) -> Outcome {
    let names = field_names(call);
    let entries = value.entries()?.into_iter();
    let items = entries.map(|(key, value)| {
        let item = Value::map(names.clone().into_iter().zip([key, value]))?;
        call.budget.measure(&item).map(|()| item)
    });
    items.collect()
}

fn items2dict(value: &Value, call: &mut Call<'_>) -> Outcome {
    if !value.is_sequence() {
        return value.mismatch("a list");
    }
    let [key_name, value_name] = field_names(call);
    let entry = |item: Value| {
        let item = item.forced()?;
        match (item.defined()?.get(&key_name)?, item.get(&value_name)?) {
            (Some(key), Some(value)) => Ok((key.forced()?, value.forced()?.defined()?.clone())),
            _ => invalid("an item for `items2dict` lacks its key or its value"),
        }
    };
    Value::map(value.lazy_items()?.into_iter().map(entry).collect::<Outcome<Vec<_>>>()?)
}

/// `key | extract(container, more)` is `container[key][more]`, where `more` may be a list of keys.
fn extract(key: &Value, call: &mut Call<'_>) -> Outcome {
    let found = item(&call.arguments.required("container")?, key)?;
    let more = match call.arguments.unless_none("morekeys") {
        Some(keys @ Value::List(_)) => keys.items()?,
        key => Vec::from_iter(key),
    };
    call.budget.spend(more.len())?;
    more.iter().try_fold(found, |value, key| item(&value, key))
}

fn combine(value: &Value, call: &mut Call<'_>) -> Outcome {
    let given = Value::from_iter([value.clone()].into_iter().chain(call.arguments.rest()));
    let is_recursive = call.arguments.flag("recursive")?;
    let lists = call.arguments.or("list_merge", "replace");
    if !matches!(lists.text()?, "replace" | "keep" | "append" | "prepend") {
        return unsupported("this `list_merge`");
    }
    let mut all = flatten(&given, 0, 1, true)?.into_iter().rev();
    let last = all.next().unwrap_or_else(|| Value::record([]));
    all.try_fold(last, |later, earlier| {
        call.budget.measure(&later)?;
        merge(&earlier, &later, is_recursive.then_some(0), lists.text()?)
    })
}

/// Without a `depth`, a mapping in `later` replaces the one in `earlier`.
fn merge(earlier: &Value, later: &Value, depth: Option<usize>, lists: &str) -> Outcome {
    check_depth(depth.unwrap_or(0))?;
    if let Some(other) = [earlier, later].into_iter().find(|v| !v.is_mapping()) {
        return other.mismatch("a mapping");
    }
    let all = Value::map(earlier.entries()?)?;
    if !all.is_true()? || equal(earlier, later)? {
        return Value::map(later.entries()?);
    }
    for (key, new) in later.entries()? {
        let value = match (all.get(&key)?, &new, lists) {
            (Some(old @ Value::Map(_)), Value::Map(_), _) if depth.is_some() => {
                merge(&old, &new, depth.map(|d| d + 1), lists)?
            }
            (Some(old @ Value::List(_)), Value::List(_), "keep") => old,
            (Some(old @ Value::List(_)), Value::List(_), "append") => {
                Value::from_iter([old.lazy_items()?, new.lazy_items()?].concat())
            }
            (Some(old @ Value::List(_)), Value::List(_), "prepend") => {
                Value::from_iter([new.lazy_items()?, old.lazy_items()?].concat())
            }
            _ => new,
        };
        all.insert(key, value)?;
    }
    Ok(all)
}
