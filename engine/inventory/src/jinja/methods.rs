//! Python's methods of lists and mappings.

use std::cell::RefCell;

use super::operators::{equal, index_in, position, sorted};
use super::statements::LAST_SEEN;
use super::{Arguments, Budget, Fault, Outcome, Value, invalid, mandatory, text_methods, unknown};

/// Whether Python's type has an attribute of this name, even one that isn't implemented here.
pub fn exists(owner: &Value, name: &str) -> bool {
    let names = match owner {
        Value::Map(_) => "clear copy fromkeys get items keys pop popitem setdefault update values",
        Value::Names(_) => "get items keys values",
        Value::List(_) => "append clear copy count extend index insert pop remove reverse sort",
        Value::Tuple(_) | Value::Range(_) => "count index start step stop",
        Value::Text(_) => text_methods::NAMES,
        _ if owner.is_number() => "conjugate denominator hex imag is_integer numerator real",
        _ => return false,
    };
    names.split(' ').any(|known| known == name)
}

pub fn call(owner: &Value, name: &str, mut arguments: Arguments, budget: &Budget) -> Outcome {
    owner.defined()?;
    arguments.check_defined()?;
    // Loops call these for each item, and their work doesn't depend on the owner's size.
    match name {
        "append" | "extend" | "update" | "setdefault" => budget.note_change(owner),
        "get" => {}
        _ => budget.measure(owner)?,
    }
    let value = match (owner, name) {
        (Value::Text(text), _) => text_methods::call(text, name, &mut arguments, budget)?,
        (_, "index") if owner.is_sequence() => find(owner, &arguments.required("")?)?.into(),
        (_, "count") if owner.is_sequence() => {
            count(owner, &arguments.required("")?, budget).map_err(mandatory)?
        }
        (Value::List(items), _) => {
            budget.note_change(owner);
            of_list(owner, items, name, &mut arguments).map_err(mandatory)?
        }
        (Value::Map(_) | Value::Names(_), _) => of_mapping(owner, name, &mut arguments)?,
        (Value::Namespace(_), "cycle") if !arguments.positional.is_empty() => {
            let index = owner.get(&"index0".into())?.unwrap_or(Value::None).count()?;
            let choices = arguments.rest();
            choices[index % choices.len()].clone()
        }
        (Value::Namespace(_), "changed") => changed(owner, &mut arguments, budget)?,
        _ => return unknown("method", &format!("{name} of {}", owner.kind())),
    };
    arguments.finish(name).map(|()| value)
}

/// ansible-core 2.22.1 skips the items of a list that nothing has read yet, even in the result of a
/// filter or a method. So its answer is only certain if no item matches.
fn count(owner: &Value, wanted: &Value, budget: &Budget) -> Outcome {
    let wanted = wanted.settled()?;
    let mut hits = 0;
    for item in owner.items()? {
        budget.measure(&wanted)?;
        hits += usize::from(equal(&item, &wanted)?);
    }
    match owner {
Value::List(_) if hits > 0 => Err(Fault::Unsupported("`LIST.count(ITEM)` misses items in Ansible: write `LIST | select('eq', ITEM) | list | length`".to_owned())),
_ => Ok(hits.into()),
}
}

/// `loop.changed(...)`: whether the arguments differ from the arguments of the last call.
fn changed(state: &Value, arguments: &mut Arguments, budget: &Budget) -> Outcome {
    let Some(ref list @ Value::List(ref last)) = state.get(&LAST_SEEN.into())? else {
        return state.mismatch("`loop`");
    };
    budget.note_change(list);
    let now = Value::from_iter(arguments.rest());
    Ok(position(&last.replace(vec![now.clone()]), &now)?.is_none().into())
}

fn find(list: &Value, wanted: &Value) -> Outcome<usize> {
    position(&list.items()?, wanted)?.map_or_else(|| invalid("a value isn't in its list"), Ok)
}

fn of_list(
    list: &Value,
    items: &RefCell<Vec<Value>>,
    name: &str,
    arguments: &mut Arguments,
) -> Outcome {
    let length = list.length()?;
    match name {
        "copy" => return Ok(Value::from_iter(list.lazy_items()?)),
        "pop" => {
            let Some(at) = index_in(length, arguments.or("", Value::Int(-1)).int()?) else {
                return invalid("`pop` finds no item");
            };
            let item = items.borrow_mut().remove(at);
            return item.forced();
        }
        "append" => items.borrow_mut().push(arguments.required("")?),
        "extend" => {
            let more = arguments.required("")?.items()?;
            items.borrow_mut().extend(more);
        }
        "insert" => {
            let index = arguments.required("")?.int()?;
            let at = index_in(length, index).unwrap_or(if index < 0 { 0 } else { length });
            items.borrow_mut().insert(at, arguments.required("")?);
        }
        "remove" => {
            let at = find(list, &arguments.required("")?)?;
            items.borrow_mut().remove(at);
        }
        "reverse" => items.borrow_mut().reverse(),
        "sort" => {
            let is_reversed = arguments.keyword("reverse").map_or(Ok(0), |flag| flag.int())? != 0;
            let keyed = list.items()?.into_iter().map(|item| (item, Value::None)).collect();
            items.replace(sorted(keyed, is_reversed)?.into_iter().map(|pair| pair.0).collect());
        }
        _ => return unknown("method", &format!("{name} of a list")),
    }
    Ok(Value::None)
}

fn of_mapping(map: &Value, name: &str, arguments: &mut Arguments) -> Outcome {
    Ok(match (name, map) {
        ("keys", _) => Value::from_iter(map.items()?),
        ("values", _) => map.entries()?.into_iter().map(|entry| entry.1).collect(),
        ("items", _) => map.entries()?.into_iter().map(Value::pair).collect(),
        ("copy", Value::Map(entries)) => Value::Map(RefCell::clone(entries).into()),
        ("get" | "setdefault", _) => {
            let key = arguments.required("")?;
            let value = map.get(&key)?.unwrap_or(arguments.or("", Value::None));
            if name == "setdefault" {
                map.insert(key, value.clone())?;
            }
            value.forced()?
        }
        ("pop", Value::Map(entries)) => {
            let key = arguments.required("")?.hash_key()?;
            let found = entries.borrow_mut().shift_remove(&key).map(|entry| entry.1);
            found
                .or(arguments.optional(""))
                .map_or_else(|| invalid("`pop` finds no item"), Value::forced)?
        }
        ("update", _) => {
            for (key, value) in given_entries(arguments).map_err(mandatory)? {
                map.insert(key, value)?;
            }
            Value::None
        }
        _ => return unknown("method", &format!("{name} of a mapping")),
    })
}

/// The arguments of `dict` and `update`: a mapping or a list of pairs, and named values.
pub fn given_entries(arguments: &mut Arguments) -> Outcome<Vec<(Value, Value)>> {
    let entry = |pair: &Value| match &pair.items()?[..] {
        [key, value] => Ok((key.clone(), value.clone())),
        _ => invalid("an item isn't a pair of a key and a value"),
    };
    let mut entries = match arguments.optional("") {
        Some(map) if map.is_mapping() => map.entries()?,
        Some(Value::Blank) => return Value::Blank.mismatch("a mapping"),
        Some(pairs) => pairs.items()?.iter().map(entry).collect::<Outcome<_>>()?,
        None => Vec::new(),
    };
    entries.extend(arguments.keywords());
    Ok(entries)
}
