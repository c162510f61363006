//! Python's operators.

use std::cmp::Ordering;

use minijinja::machinery::ast::BinOpKind as Operator;

use super::{Budget, Outcome, Value, formatting, invalid, methods, unsupported};

pub fn binary(operator: Operator, left: &Value, right: &Value, budget: &Budget) -> Outcome {
    Ok(match (operator, left.defined()?, right.defined()?) {
        (Operator::Eq | Operator::Ne, ..) if differ_in_shape(left, right)? => {
            matches!(operator, Operator::Ne).into()
        }
        (Operator::Eq, ..) => equal(left, right)?.into(),
        (Operator::Ne, ..) => (!equal(left, right)?).into(),
        (Operator::Lt, ..) => order(left, right)?.is_lt().into(),
        (Operator::Lte, ..) => order(left, right)?.is_le().into(),
        (Operator::Gt, ..) => order(left, right)?.is_gt().into(),
        (Operator::Gte, ..) => order(left, right)?.is_ge().into(),
        (Operator::In, _, Value::List(_)) => is_in_list(left, right)?.into(),
        (Operator::In, ..) => contains(right, left)?.into(),
        (Operator::Concat, ..) | (Operator::Add, Value::Text(_), Value::Text(_)) => {
            (left.printed()? + &right.printed()?).into()
        }
        (Operator::Add, Value::List(_), Value::List(_))
        | (Operator::Add, Value::Tuple(_), Value::Tuple(_)) => {
            like(left, [left.lazy_items()?, right.lazy_items()?].concat())
        }
        (Operator::Rem, Value::Text(text), _) => formatting::percent(text, right, budget)?,
        (Operator::Mul, Value::Text(_) | Value::List(_) | Value::Tuple(_), _) => {
            repeat(left, right.count()?, budget)?
        }
        (Operator::Mul, _, Value::Text(_) | Value::List(_) | Value::Tuple(_)) => {
            repeat(right, left.count()?, budget)?
        }
        _ if left.is_number() && right.is_number() => arithmetic(operator, left, right)?,
        _ => {
            return invalid(format!("it calculates with {} and {}", left.kind(), right.kind()));
        }
    })
}

/// A sequence of the same type as `model`.
fn like(model: &Value, items: Vec<Value>) -> Value {
    match model {
        Value::Tuple(_) => Value::Tuple(items.into()),
        Value::Range(_) => Value::Range(items.into()),
        _ => Value::from_iter(items),
    }
}

fn repeat(value: &Value, times: usize, budget: &Budget) -> Outcome {
    if let Value::Text(text) = value {
        budget.spend_on_text(text.len().saturating_mul(times))?;
        return Ok(text.repeat(times).into());
    }
    let items = value.lazy_items()?;
    let length = items.len().saturating_mul(times);
    budget.spend(length)?;
    Ok(like(value, items.iter().cycle().take(length).cloned().collect()))
}

pub fn whole(number: Option<i128>) -> Outcome {
    number.map_or_else(|| unsupported("a number of this size"), |n| Ok(Value::Int(n)))
}

pub fn fraction(number: f64) -> Outcome {
    match number.is_finite() {
        true => Ok(Value::Float(number)),
        false => unsupported("a number that isn't finite"),
    }
}

/// Python's division rounds down, so a remainder has the sign of the divisor.
fn arithmetic(operator: Operator, left: &Value, right: &Value) -> Outcome {
    let x = left.float()?;
    let y = right.float()?;
    if y == 0.0 && matches!(operator, Operator::Div | Operator::FloorDiv | Operator::Rem) {
        return invalid("it divides by zero");
    }
    if let (Ok(x), Ok(y)) = (left.int(), right.int()) {
        let rest = || x.checked_rem(y)?.checked_add(y)?.checked_rem(y);
        match operator {
            Operator::Add => return whole(x.checked_add(y)),
            Operator::Sub => return whole(x.checked_sub(y)),
            Operator::Mul => return whole(x.checked_mul(y)),
            Operator::Rem => return whole(rest()),
            Operator::FloorDiv => {
                return whole(rest().and_then(|r| x.checked_sub(r)?.checked_div(y)));
            }
            Operator::Pow if y >= 0 => {
                return whole(y.try_into().ok().and_then(|y| x.checked_pow(y)));
            }
            _ => {}
        }
    }
    let rest = x % y;
    let rest = if rest * y < 0.0 { rest + y } else { rest.copysign(y) };
    fraction(match operator {
        Operator::Add => x + y,
        Operator::Sub => x - y,
        Operator::Mul => x * y,
        Operator::Rem => rest,
        Operator::FloorDiv => ((x - rest) / y).round().copysign(x / y),
        Operator::Pow => x.powf(y),
        _ => x / y,
    })
}

/// Whether two values differ whatever their items are, so that an undefined item does no harm.
fn differ_in_shape(left: &Value, right: &Value) -> Outcome<bool> {
    Ok(match (left, right) {
        _ if left.is_number() && right.is_number() => false,
        _ if left.kind() != right.kind() => true,
        (Value::Names(a), Value::Names(b)) => {
            matches!((a.get("inventory_hostname")?, b.get("inventory_hostname")?), (Some(Value::Text(a)), Some(Value::Text(b))) if a != b)
        }
        (Value::List(_) | Value::Map(_) | Value::Names(_), _) => {
            left.length()? != right.length()?
        }
        _ => false,
    })
}

/// The operator `in` stops at the first match, so later items may be undefined.
fn is_in_list(wanted: &Value, list: &Value) -> Outcome<bool> {
    let wanted = wanted.settled().map_err(super::mandatory)?;
    let items = list.lazy_items()?.into_iter().map(Value::forced);
    for item in items.collect::<Outcome<Vec<_>>>()? {
        if settled_equal(&item.defined()?.settled().map_err(super::mandatory)?, &wanted)? {
            return Ok(true);
        }
    }
    Ok(false)
}

pub fn equal(left: &Value, right: &Value) -> Outcome<bool> {
    let left = left.defined()?;
    let right = right.defined()?;
    // Whether Python gets as far as an undefined item depends on the order of its comparisons.
    let settled = |value: &Value| value.settled().map_err(super::mandatory);
    settled_equal(&settled(left)?, &settled(right)?)
}

fn settled_equal(left: &Value, right: &Value) -> Outcome<bool> {
    let pairs: Vec<_> = match (left, right) {
        (Value::Text(a), Value::Text(b)) => return Ok(a == b),
        _ if left.is_number() && right.is_number() => return Ok(order(left, right)?.is_eq()),
        _ if left.kind() != right.kind() => return Ok(false),
        (Value::None | Value::Omit | Value::Blank, _) => return Ok(true),
        _ if left.length()? != right.length()? => return Ok(false),
        (Value::Map(_), _) => {
            let entries = left.entries()?.into_iter();
            entries.map(|(key, value)| Ok((value, right.get(&key)?))).collect::<Outcome<_>>()?
        }
        _ => left.items()?.into_iter().zip(right.items()?.into_iter().map(Some)).collect(),
    };
    for (own, other) in pairs {
        if !other.map_or(Ok(false), |other| settled_equal(&own, &other))? {
            return Ok(false);
        }
    }
    Ok(true)
}

pub fn order(left: &Value, right: &Value) -> Outcome<Ordering> {
    match (left.defined()?, right.defined()?) {
        (Value::Text(a), Value::Text(b)) => Ok(a.cmp(b)),
        (Value::Int(a), Value::Int(b)) => Ok(a.cmp(b)),
        (a, b) if a.is_number() && b.is_number() => {
            Ok((a.float()? + 0.0).total_cmp(&(b.float()? + 0.0)))
        }
        (Value::List(_), Value::List(_)) | (Value::Tuple(_), Value::Tuple(_)) => {
            let left = left.settled()?.items()?;
            let right = right.settled()?.items()?;
            for (a, b) in left.iter().zip(&right) {
                if !settled_equal(a, b)? {
                    return order(a, b);
                }
            }
            Ok(left.len().cmp(&right.len()))
        }
        (a, b) => invalid(format!("it compares {} with {}", a.kind(), b.kind())),
    }
}

/// Sorts items by their keys, and keeps the order of equal ones. The standard library's sort may
/// panic if a comparison fails.
pub fn sorted(mut keyed: Vec<(Value, Value)>, is_reversed: bool) -> Outcome<Vec<(Value, Value)>> {
    if keyed.len() < 2 {
        return Ok(keyed);
    }
    let second = sorted(keyed.split_off(keyed.len() / 2), is_reversed)?;
    let mut second = second.into_iter().peekable();
    let comes_first = if is_reversed { Ordering::Greater } else { Ordering::Less };
    let mut all = Vec::new();
    for item in sorted(keyed, is_reversed)? {
        while second.peek().map(|next| order(&next.0, &item.0)).transpose()? == Some(comes_first) {
            all.extend(second.next());
        }
        all.push(item);
    }
    all.extend(second);
    Ok(all)
}

pub fn position(items: &[Value], wanted: &Value) -> Outcome<Option<usize>> {
    let wanted = wanted.defined()?.settled().map_err(super::mandatory)?;
    for (index, item) in items.iter().enumerate() {
        if settled_equal(&item.settled().map_err(super::mandatory)?, &wanted)? {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

pub fn contains(container: &Value, wanted: &Value) -> Outcome<bool> {
    match container {
        Value::Text(text) => Ok(text.contains(wanted.text()?)),
        _ if container.is_mapping() => Ok(container.get(wanted)?.is_some()),
        _ => Ok(position(&container.items()?, wanted)?.is_some()),
    }
}

/// `owner.name`. In Python, a method hides a key of the same name.
pub fn attribute(owner: &Value, name: &str) -> Outcome {
    match methods::exists(owner, name) {
        true => invalid(format!("`.{name}` is a method: call it, or write `['{name}']` for a key")),
        false => item(owner, &name.into()),
    }
}

/// Counts from the end if the index is negative.
pub fn index_in(length: usize, index: i128) -> Option<usize> {
    let index = if index < 0 { index + length as i128 } else { index };
    usize::try_from(index).ok().filter(|index| *index < length)
}

/// `owner[key]`.
pub fn item(owner: &Value, key: &Value) -> Outcome {
    let at = |length| index_in(length, key.int().ok()?);
    if let Value::Undefined(_) = owner {
        return Ok(owner.clone());
    }
    let found = match (owner, key.defined()?) {
        (Value::Blank, _) => return owner.mismatch("a mapping"),
        (Value::List(items), _) => at(owner.length()?).map(|at| items.borrow()[at].clone()),
        (Value::Tuple(items) | Value::Range(items), _) => {
            at(items.len()).map(|at| items[at].clone())
        }
        (Value::Text(text), _) => {
            at(owner.length()?).and_then(|at| text.chars().nth(at)).map(|c| c.to_string().into())
        }
        _ => owner.get(key)?,
    };
    match (found, owner, key) {
        (Some(value), ..) => value.forced(),
        (_, Value::Tuple(pair), Value::Text(name))
            if pair.is_group && matches!(&**name, "grouper" | "list") =>
        {
            pair[usize::from(&**name == "list")].clone().forced()
        }
        (.., Value::Text(name)) if methods::exists(owner, name) => {
            invalid("a key is missing, and a method has its name")
        }
        _ => Ok(Value::no_key(key.printed()?)),
    }
}

pub fn steps(start: i128, stop: i128, step: i128) -> impl Iterator<Item = i128> {
    let all = std::iter::successors(Some(start), move |at| at.checked_add(step));
    all.take_while(move |at| if step > 0 { *at < stop } else { *at > stop })
}

/// `value[start:stop:step]`.
pub fn slice(value: &Value, [start, stop, step]: &[Value; 3]) -> Outcome {
    match value {
        Value::Undefined(_) => return Ok(value.clone()),
        Value::Map(_) | Value::Names(_) | Value::Blank => return value.mismatch("a list"),
        _ => {}
    }
    let given = |bound: &Value| (!matches!(bound, Value::None)).then(|| bound.int()).transpose();
    let length = value.length()? as i128;
    let step = given(step)?.unwrap_or(1);
    let (first, end) = match step {
        0 => return invalid("the step of a slice is 0"),
        1.. => (0, length),
        _ => (length - 1, -1),
    };
    let within =
        |at: i128| (if at < 0 { at + length } else { at }).clamp(first.min(end), first.max(end));
    let indexes =
        steps(given(start)?.map_or(first, within), given(stop)?.map_or(end, within), step);
    if let Value::Text(text) = value {
        let letters = Vec::from_iter(text.chars());
        return Ok(String::from_iter(indexes.map(|at| letters[at as usize])).into());
    }
    let items = value.lazy_items()?;
    Ok(like(value, indexes.map(|at| items[at as usize].clone()).collect()))
}
