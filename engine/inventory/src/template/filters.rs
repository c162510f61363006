//! The filters and tests that Ansible adds to Jinja's.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use minijinja::functions::Function;
use minijinja::value::{FunctionArgs, FunctionResult, Kwargs, Rest, Serde, ValueKind};
use minijinja::{Environment, Error, ErrorKind, Value};
use regex::{Regex, RegexBuilder};

use crate::context::Context;
use crate::var_reader::parse_bool;

type Outcome = Result<Value, Error>;

pub fn add(environment: &mut Environment<'_>, context: &Arc<Context>) {
    let mut all = Filters(environment);
    let context = Arc::clone(context);
    all.add("expanduser", move |path: &str| {
        context.process.expand_home(path)
    });
    all.add("basename", |path: &str| {
        path.rsplit('/').next().map(str::to_owned)
    });
    all.add("dirname", dirname);
    all.add("path_join", path_join);
    all.add("quote", |text: String| runbook_model::shell::quote(&text));
    all.add("bool", |value: String| parse_bool(&value) == Some(true));
    all.add("mandatory", mandatory);
    all.add("ternary", |test: Value, yes: Value, no: Value| {
        Ok::<_, Error>(if mandatory(test, None)?.is_true() {
            yes
        } else {
            no
        })
    });
    all.add("extract", extract);
    all.add("regex_replace", regex_replace);
    all.add("regex_search", regex_search);
    all.add("regex_findall", regex_findall);
    all.add("regex_escape", |text: &str| regex::escape(text));
    all.add("b64encode", |text: String| BASE64.encode(text));
    all.add("b64decode", b64decode);
    all.add("to_json", |value: Value| {
        serde_json::to_string(&value).map_err(invalid)
    });
    all.add("from_json", from_json);
    all.add("combine", combine);
    all.add("dict2items", dict2items);
    all.add("flatten", |list: Value| flatten(&list).map(Value::from));
    all.add("union", |a: Vec<Value>, b: Vec<Value>| {
        unique([a, b].concat(), |_| true)
    });
    all.add("intersect", |a: Vec<Value>, b: Vec<Value>| {
        unique(a, |v| b.contains(v))
    });
    all.add("difference", |a: Vec<Value>, b: Vec<Value>| {
        unique(a, |v| !b.contains(v))
    });
    for (name, start) in [("match", r"\A"), ("search", ""), ("regex", "")] {
        environment.add_test(name, move |text: String, pattern: &str, options: Kwargs| {
            Ok::<_, Error>(compile(&format!("{start}(?:{pattern})"), &options)?.is_match(&text))
        });
    }
}

struct Filters<'a, 'source>(&'a mut Environment<'source>);

impl Filters<'_, '_> {
    /// Each filter also has a name in the collection `ansible.builtin`.
    fn add<F, Result, Arguments>(&mut self, name: &'static str, filter: F)
    where
        F: Function<Result, Arguments> + Clone,
        Result: FunctionResult,
        Arguments: for<'a> FunctionArgs<'a>,
    {
        self.0
            .add_filter(format!("ansible.builtin.{name}"), filter.clone());
        self.0.add_filter(name, filter);
    }
}

fn invalid(why: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::InvalidOperation, why.to_string())
}

fn mandatory(value: Value, _message: Option<Value>) -> Outcome {
    match value.is_undefined() {
        true => Err(ErrorKind::UndefinedError.into()),
        false => Ok(value),
    }
}

fn dirname(path: &str) -> String {
    match path.rsplit_once('/') {
        Some(("", _)) => "/".to_owned(),
        Some((dir, _)) => dir.to_owned(),
        None => String::new(),
    }
}

fn path_join(parts: Vec<String>) -> String {
    std::path::PathBuf::from_iter(parts).display().to_string()
}

/// `key | extract(container, more)` is `container[key][more]`, where `more` may be a list of keys.
fn extract(key: Value, container: Value, more: Option<Value>) -> Outcome {
    let more = match more {
        Some(keys) if keys.kind() == ValueKind::Seq => keys.try_iter()?.collect(),
        key => Vec::from_iter(key),
    };
    let mut keys = more.iter();
    keys.try_fold(container.get_item(&key)?, |value, key| value.get_item(key))
}

fn compile(pattern: &str, options: &Kwargs) -> Result<Regex, Error> {
    let is_on = |name| {
        options
            .get::<Option<bool>>(name)
            .map(Option::unwrap_or_default)
    };
    let mut builder = RegexBuilder::new(pattern);
    builder
        .case_insensitive(is_on("ignorecase")?)
        .multi_line(is_on("multiline")?);
    builder.build().map_err(|_| {
        invalid("a regular expression is invalid, or looks around or back, which runbook can't")
    })
}

/// Python refers to groups as `\1` and `\g<name>`.
fn replacement(python: &str) -> Result<String, Error> {
    let reference = Regex::new(r"\\(?:(\d+)|g<(\w+)>)").map_err(invalid)?;
    let text = python.replace('$', "$$");
    Ok(reference.replace_all(&text, "$${${1}${2}}").into_owned())
}

fn regex_replace(text: String, pattern: &str, with: Option<String>, options: Kwargs) -> Outcome {
    let count = options.get::<Option<usize>>("count")?.unwrap_or(0);
    let with = replacement(&with.unwrap_or_default())?;
    let regex = compile(pattern, &options)?;
    Ok(regex.replacen(&text, count, with).into_owned().into())
}

/// The match, or a list of the groups that `groups` refer to; none without a match.
fn regex_search(text: String, pattern: &str, rest: Rest<Value>) -> Outcome {
    let (groups, options): (Rest<String>, Kwargs) = minijinja::value::from_args(&rest)?;
    let Some(found) = compile(pattern, &options)?.captures(&text) else {
        return Ok(Value::from(()));
    };
    if groups.is_empty() {
        return Ok(found[0].into());
    }
    let expand = |group: &String| {
        let mut text = String::new();
        found.expand(&replacement(group)?, &mut text);
        Ok(Value::from(text))
    };
    groups.iter().map(expand).collect()
}

fn regex_findall(text: String, pattern: &str, options: Kwargs) -> Outcome {
    let regex = compile(pattern, &options)?;
    let matches = regex.captures_iter(&text).map(|found| {
        let mut groups = found.iter().map(|group| group.map_or("", |g| g.as_str()));
        match found.len() {
            1 | 2 => groups.last().into(),
            _ => groups.by_ref().skip(1).collect::<Value>(),
        }
    });
    Ok(matches.collect())
}

fn b64decode(text: &str) -> Outcome {
    let bytes = BASE64
        .decode(text.trim())
        .map_err(|_| invalid("a text isn't Base64"))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned().into())
}

fn from_json(text: &str) -> Outcome {
    let value: serde_json::Value =
        serde_json::from_str(text).map_err(|_| invalid("a text isn't JSON"))?;
    Ok(Value::from(Serde(value)))
}

fn entries(mapping: &Value) -> Result<Vec<(Value, Value)>, Error> {
    if mapping.kind() != ValueKind::Map {
        return Err(invalid("a filter needs a mapping"));
    }
    let keys = mapping.try_iter()?;
    keys.map(|key| Ok((key.clone(), mapping.get_item(&key)?)))
        .collect()
}

fn combine(mappings: Rest<Value>) -> Outcome {
    if mappings.iter().any(Value::is_kwargs) {
        return Err(invalid("runbook's `combine` has no options"));
    }
    let mut all = BTreeMap::new();
    for mapping in flatten(&Value::from(mappings.to_vec()))? {
        all.extend(entries(&mapping)?);
    }
    Ok(Value::from_pairs(all))
}

fn dict2items(mapping: Value) -> Outcome {
    let items = entries(&mapping)?.into_iter();
    Ok(items
        .map(|(key, value)| Value::from_pairs([("key", key), ("value", value)]))
        .collect())
}

fn flatten(list: &Value) -> Result<Vec<Value>, Error> {
    let mut all = Vec::new();
    for item in list.try_iter()? {
        match item.kind() {
            ValueKind::Seq | ValueKind::Iterable => all.extend(flatten(&item)?),
            ValueKind::None => {}
            _ => all.push(item),
        }
    }
    Ok(all)
}

fn unique(items: Vec<Value>, is_kept: impl Fn(&Value) -> bool) -> Vec<Value> {
    let mut seen = std::collections::BTreeSet::new();
    let items = items.into_iter();
    items
        .filter(|item| is_kept(item) && seen.insert(item.clone()))
        .collect()
}
