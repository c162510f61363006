//! Filters for lists.

use std::cmp::Ordering;
use std::collections::HashSet;

use minijinja::machinery::ast::BinOpKind as Operator;

use super::{Call, Filter, positive};
use crate::jinja::budget::check_depth;
use crate::jinja::formatting::path_key;
use crate::jinja::operators::{self, equal, order, position, sorted};
use crate::jinja::{Budget, Outcome, Value, invalid, mandatory, predicates, text_methods};

pub fn named(name: &str) -> Option<Filter> {
    Some(match name {
        "length" | "count" => |v, _| v.length().map(Value::from),
        "list" => |v, _| v.items().map(Value::from_iter),
        "first" => |v, c| items(v, c)?.into_iter().next().unwrap_or_else(Value::no_item).forced(),
        "last" => |v, c| items(v, c)?.pop().unwrap_or_else(Value::no_item).forced(),
        "reverse" => |v, _| match v {
            Value::Text(text) => Ok(String::from_iter(text.chars().rev()).into()),
            _ => Ok(v.items()?.into_iter().rev().collect()),
        },
        "join" => join,
        "sum" => sum,
        "sort" => sort,
        "groupby" => group_by,
        "min" => |v, c| extreme(v, c, Ordering::Less),
        "max" => |v, c| extreme(v, c, Ordering::Greater),
        "map" => map,
        "select" => |v, c| select(v, None, true, c),
        "reject" => |v, c| select(v, None, false, c),
        "selectattr" => |v, c| select(v, Some(c.arguments.required("")?), true, c),
        "rejectattr" => |v, c| select(v, Some(c.arguments.required("")?), false, c),
        "unique" => |v, c| unique(v, c).map_err(mandatory),
        "union" => |v, c| set_operation(v, c, None),
        "intersect" => |v, c| set_operation(v, c, Some(true)),
        "difference" => |v, c| set_operation(v, c, Some(false)),
        "flatten" => |v, c| {
            let levels = c.arguments.unless_none("levels").map_or(Ok(usize::MAX), |n| n.count())?;
            flatten(v, 0, levels, c.arguments.or("skip_nulls", true).is_true()?)
                .map(Value::from_iter)
        },
        "zip" => zip,
        "product" => product,
        "batch" => batch,
        "slice" => slice,
        _ => return None,
    })
}

/// The items, which may be lazy. Each letter of a text is one, and costs as much.
fn items(value: &Value, call: &Call<'_>) -> Outcome<Vec<Value>> {
    call.budget.spend(value.length()?)?;
    value.lazy_items()
}

/// The part of an item that an `attribute` such as `a.b` names.
fn part(item: &Value, path: Option<&Value>, default: Option<&Value>) -> Outcome {
    let keys = match path {
        Some(Value::Text(path)) => path.split('.').map(path_key).collect(),
        Some(Value::None) | None => Vec::new(),
        Some(key) => vec![key.clone()],
    };
    check_depth(keys.len())?;
    keys.iter().try_fold(item.clone(), |item, key| match (operators::item(&item, key)?, default) {
        (Value::Undefined(_), Some(default)) => Ok(default.clone()),
        (found, _) => Ok(found),
    })
}

pub fn sort_key(value: Value, is_case_sensitive: bool) -> Value {
    match value {
        Value::Text(text) if !is_case_sensitive => text.to_lowercase().into(),
        other => other,
    }
}

/// Each item after its key, by the arguments `case_sensitive` and `attribute`.
fn keyed(value: &Value, call: &mut Call<'_>) -> Outcome<Vec<(Value, Value)>> {
    let is_exact = call.arguments.flag("case_sensitive")?;
    let path = call.arguments.optional("attribute");
    call.budget.spend(value.length()?)?;
    let with_key = |item| {
        Ok((
            sort_key(
                part(&item, path.as_ref(), None)?.defined().map_err(mandatory)?.clone(),
                is_exact,
            ),
            item,
        ))
    };
    value.items()?.into_iter().map(with_key).collect()
}

fn join(value: &Value, call: &mut Call<'_>) -> Outcome {
    let separator = call.arguments.or("d", "");
    let path = call.arguments.optional("attribute");
    let texts = items(value, call)?
        .into_iter()
        .map(|item| part(&item.forced()?, path.as_ref(), None)?.printed());
    text_methods::join(&texts.collect::<Outcome<Vec<_>>>()?, &separator.printed()?, call.budget)
}

fn sum(value: &Value, call: &mut Call<'_>) -> Outcome {
    let path = call.arguments.optional("attribute");
    let start = call.arguments.or("start", 0_usize);
    if start.text().is_ok() {
        return invalid("`sum` can't add texts: use `join`");
    }
    value.lazy_items()?.into_iter().try_fold(start, |sum, item| {
        call.budget.measure(&sum)?;
        operators::binary(
            Operator::Add,
            &sum,
            &part(&item.forced()?, path.as_ref(), None)?,
            call.budget,
        )
    })
}

fn sort(value: &Value, call: &mut Call<'_>) -> Outcome {
    let is_reversed = call.arguments.or("reverse", false).int()? != 0;
    let is_exact = call.arguments.flag("case_sensitive")?;
    let paths = match call.arguments.or("attribute", Value::None) {
        Value::Text(paths) => paths.split(',').map(Value::from).collect(),
        path => vec![path],
    };
    let rounds = (value.length()? + 1).ilog2() as usize;
    (0..2 * rounds * paths.len()).try_for_each(|_| call.budget.measure(value))?;
    call.budget.spend(rounds * value.length()?)?;
    let with_key = |item| {
        let key = paths.iter().map(|path| {
            Ok(sort_key(
                part(&item, Some(path), None)?.defined().map_err(mandatory)?.clone(),
                is_exact,
            ))
        });
        Ok((key.collect::<Outcome>()?, item))
    };
    let keyed = value.items()?.into_iter().map(with_key).collect::<Outcome<_>>()?;
    Ok(sorted(keyed, is_reversed)?.into_iter().map(|pair| pair.1).collect())
}

fn group_by(value: &Value, call: &mut Call<'_>) -> Outcome {
    let path = call.arguments.required("attribute")?;
    let default = call.arguments.unless_none("default");
    let is_exact = call.arguments.flag("case_sensitive")?;
    let name = |item: &Value| part(item, Some(&path), default.as_ref());
    call.budget.spend(value.length()?.saturating_mul(8))?;
    let keyed = value.items()?.into_iter().map(|item| Ok((sort_key(name(&item)?, is_exact), item)));
    let mut groups: Vec<(Value, Vec<Value>)> = Vec::new();
    for (key, item) in sorted(keyed.collect::<Outcome<_>>()?, false)? {
        match groups.last_mut() {
            Some((last, items)) if equal(last, &key)? => items.push(item),
            _ => groups.push((key, vec![item])),
        }
    }
    let groups = groups.into_iter();
    groups.map(|(_, items)| Ok(Value::group(name(&items[0])?, Value::from_iter(items)))).collect()
}

fn extreme(value: &Value, call: &mut Call<'_>, wanted: Ordering) -> Outcome {
    let mut all = keyed(value, call)?.into_iter();
    let Some(mut best) = all.next() else {
        return Ok(Value::no_item());
    };
    for next in all {
        call.budget.measure(&best.0)?;
        if order(&next.0, &best.0)? == wanted {
            best = next;
        }
    }
    Ok(best.1)
}

fn map(value: &Value, call: &mut Call<'_>) -> Outcome {
    let mut arguments = std::mem::take(&mut call.arguments);
    let items = if value.is_true()? { items(value, call)? } else { Vec::new() };
    let items = items.into_iter().map(Value::forced);
    if arguments.positional.is_empty() {
        let path = arguments.required("attribute")?;
        let default = arguments.unless_none("default");
        arguments.finish("map")?;
        return items
            .map(|item| match &default {
                Some(default) => {
                    part(item?.defined().map_err(mandatory)?, Some(&path), Some(default))
                }
                None => part(&item?, Some(&path), None),
            })
            .collect();
    }
    let name = arguments.required("")?;
    items.map(|item| super::apply(name.text()?, &item?, arguments.clone(), call.outside)).collect()
}

fn select(value: &Value, path: Option<Value>, wanted: bool, call: &mut Call<'_>) -> Outcome {
    let mut arguments = std::mem::take(&mut call.arguments);
    let test = arguments.or("", "truthy");
    let mut kept = Vec::new();
    for item in if value.is_true()? { items(value, call)? } else { Vec::new() } {
        let item = item.forced()?;
        let tested = part(&item, path.as_ref(), None)?;
        if predicates::apply(test.text()?, &tested, arguments.clone(), call.budget)?.is_true()?
            == wanted
        {
            kept.push(item);
        }
    }
    Ok(Value::from_iter(kept))
}

/// A set that also takes lists and mappings, which have no hash.
#[derive(Default)]
struct Seen {
    hashes: HashSet<String>,
    others: Vec<Value>,
}

impl Seen {
    fn has(&self, value: &Value, budget: &Budget) -> Outcome<bool> {
        if let Ok(hash) = value.defined()?.hash_key() {
            return Ok(self.hashes.contains(&hash));
        }
        for other in &self.others {
            budget.measure(other).and(budget.measure(value))?;
        }
        Ok(position(&self.others, value)?.is_some())
    }

    /// Returns whether the value is new.
    fn add(&mut self, value: &Value, budget: &Budget) -> Outcome<bool> {
        let is_new = !self.has(value, budget)?;
        match value.hash_key() {
            Ok(hash) => drop(self.hashes.insert(hash)),
            Err(_) => self.others.extend(is_new.then(|| value.clone())),
        }
        Ok(is_new)
    }
}

fn unique(value: &Value, call: &mut Call<'_>) -> Outcome {
    let has_options = call.arguments.all().any(|option| !matches!(option, Value::Bool(true)));
    let keyed = keyed(value, call)?;
    // If any key has no hash, Ansible compares the items exactly.
    let unhashed = keyed.iter().find_map(|(key, _)| key.hash_key().err());
    if let Some(fault) = unhashed.clone().filter(|_| has_options) {
        return Err(fault);
    }
    let mut seen = Seen::default();
    let mut kept = Vec::new();
    for (key, item) in keyed {
        if seen.add(if unhashed.is_some() { &item } else { &key }, call.budget)? {
            kept.push(item);
        }
    }
    Ok(Value::from_iter(kept))
}

/// The items that are, or aren't, in the other list; without `in_other`, the items of both. Ansible
/// promises no order, so this keeps the order of the input.
fn set_operation(value: &Value, call: &mut Call<'_>, in_other: Option<bool>) -> Outcome {
    let other = call.arguments.required("b")?;
    let mut all = value.items()?;
    let mut others = Seen::default();
    let mut seen = Seen::default();
    let mut kept = Vec::new();
    for item in other.items()? {
        others.add(&item, call.budget)?;
        all.extend(in_other.is_none().then_some(item));
    }
    let has_hashes = others.others.is_empty() && all.iter().all(|item| item.hash_key().is_ok());
    if !has_hashes && !matches!((value, &other), (Value::List(_), Value::List(_))) {
        return invalid("a filter for sets needs two lists");
    }
    for item in all {
        call.budget.spend(1)?;
        if in_other != Some(!others.has(&item, call.budget)?) && seen.add(&item, call.budget)? {
            kept.push(item);
        }
    }
    Ok(Value::from_iter(kept))
}

pub fn flatten(
    list: &Value,
    depth: usize,
    levels: usize,
    skips_nulls: bool,
) -> Outcome<Vec<Value>> {
    check_depth(depth)?;
    let mut all = Vec::new();
    for item in list.items()? {
        match &item {
            Value::None if skips_nulls => {}
            Value::Text(text) if skips_nulls && matches!(&**text, "None" | "null") => {}
            _ if item.is_sequence() && depth < levels => {
                all.extend(flatten(&item, depth + 1, levels, skips_nulls)?)
            }
            Value::Map(_) if skips_nulls => all.push(item.settled().map_err(mandatory)?),
            _ => all.push(item),
        }
    }
    Ok(all)
}

fn all_lists(value: &Value, call: &mut Call<'_>) -> Outcome<Vec<Vec<Value>>> {
    let others = call.arguments.rest();
    [value]
        .into_iter()
        .chain(&others)
        .map(|list| Value::from_iter(items(list, call)?).items().map_err(mandatory))
        .collect()
}

fn zip(value: &Value, call: &mut Call<'_>) -> Outcome {
    let lists = all_lists(value, call)?;
    let row =
        |at: usize| Value::Tuple(Vec::from_iter(lists.iter().map(|list| list[at].clone())).into());
    Ok((0..lists.iter().map(Vec::len).min().unwrap_or(0)).map(row).collect())
}

fn product(value: &Value, call: &mut Call<'_>) -> Outcome {
    let mut rows = vec![Vec::new()];
    for (index, list) in all_lists(value, call)?.into_iter().enumerate() {
        call.budget.spend(rows.len().saturating_mul(list.len()).saturating_mul(index + 1))?;
        rows = rows
            .iter()
            .flat_map(|row| list.chunks(1).map(move |item| [row, item].concat()))
            .collect();
    }
    Ok(rows.into_iter().map(|row| Value::Tuple(row.into())).collect())
}

fn batch(value: &Value, call: &mut Call<'_>) -> Outcome {
    let mut items = value.items()?;
    let size = positive(&call.arguments.required("linecount")?)?;
    if let Some(fill) = call.arguments.unless_none("fill_with") {
        call.budget.spend(size)?;
        items.resize(items.len().next_multiple_of(size), fill);
    }
    Ok(items.chunks(size).map(|row| Value::from_iter(row.to_vec())).collect())
}

fn slice(value: &Value, call: &mut Call<'_>) -> Outcome {
    let items = value.items()?;
    let count = positive(&call.arguments.required("slices")?)?;
    call.budget.spend(count)?;
    let fill = call.arguments.unless_none("fill_with");
    let size = items.len() / count;
    let longer = items.len() % count;
    let mut items = items.into_iter();
    let column = |index| match index < longer {
        true => Value::from_iter(items.by_ref().take(size + 1)),
        false => items.by_ref().take(size).chain(fill.clone()).collect(),
    };
    Ok((0..count).map(column).collect())
}
