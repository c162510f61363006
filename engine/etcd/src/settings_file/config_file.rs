//! etcd's configuration file (`--config-file`), which is YAML.

use std::ops::Range;

use super::config_keys::{IN_SECTIONS, KeyType, key_of};
use super::written::{Addition, Kind, Problem, Quotes, Slot, Style, Written};
use super::yaml::{Data, Node};
use super::yaml_parser::parse;
use super::yaml_value::ValueStyle;

pub(super) fn written(text: &str) -> Result<Vec<Written>, Problem> {
    let root = parse(text)?;
    check_root(&root)?;
    let mut all = Vec::new();
    for (key, value) in root.entries() {
        let whole = root.entry_removal(text, key);
        if IN_SECTIONS.iter().any(|(_, section, _)| *section == key) {
            let entries = value.entries();
            for (name, value_in_section) in &entries {
                let flags = IN_SECTIONS.iter();
                let mut flags =
                    flags.filter(|(_, section, known)| (*section, *known) == (key, name));
                // An empty section isn't left behind.
                let whole = match entries.len() {
                    1 => whole.clone(),
                    _ => value.entry_removal(text, name),
                };
                let found = flags.next();
                all.extend(found.and_then(|(flag, ..)| setting(flag, value_in_section, whole)));
            }
        } else if key_of(key) == Some((None, key)) {
            all.extend(setting(key, value, whole));
        }
    }
    Ok(all)
}

fn check_root(root: &Node) -> Result<(), Problem> {
    match root.data {
        Data::Map(_) | Data::Empty => Ok(()),
        _ => Err(Problem::new(
            root.at.start,
            "this isn't a configuration file of etcd: expected `name: value`",
        )),
    }
}

fn setting(flag: &str, value: &Node, whole: Result<Range<usize>, &'static str>) -> Option<Written> {
    let text = match &value.data {
        Data::List(items) => {
            let items: Option<Vec<_>> = items.iter().map(Node::text).collect();
            items?.join(",")
        }
        _ => value.text()?.to_owned(),
    };
    Some(Written {
        flag: flag.to_owned(),
        value: text,
        at: value.at.start,
        kind: Kind::Key,
        value_slot: value.style().map(|style| Slot {
            at: value.at.clone(),
            prefix: String::new(),
            style: Style::Yaml(ValueStyle { is_text: KeyType::of(flag).is_text(), ..style }),
        }),
        whole,
    })
}

pub(super) fn add(text: &str, flag: &str, value: &str) -> Result<Addition, Problem> {
    let root = parse(text)?;
    check_root(&root)?;
    let end = root.at.end;
    let (section, key) = key_of(flag).ok_or_else(|| {
        Problem::new(end, format!("etcd's configuration file can't set `{flag}`"))
    })?;
    let entry = entry(&root, key, value, KeyType::of(flag));
    let Some(name) = section else {
        return add_entry(text, &root, &entry);
    };
    match root.get(name) {
        Some(node) if matches!(node.data, Data::Map(_)) => add_entry(text, node, &entry),
        Some(node) if node.is_shared || root.is_flow => {
            Err(Problem::new(node.at.start, format!("`{name}` can't be changed safely")))
        }
        Some(node) => Ok(Addition::line_after(text, node.at.start, &format!("  {entry}"))),
        None if root.is_flow => {
            let name = quoted(&root, name);
            add_entry(text, &root, &format!("{name}: {{{entry}}}"))
        }
        None => add_entry(text, &root, &format!("{name}:\n  {entry}")),
    }
}

fn add_entry(text: &str, map: &Node, entry: &str) -> Result<Addition, Problem> {
    if matches!(map.data, Data::Empty) && !map.is_shared {
        return Ok(Addition::line_after(text, text.len(), entry));
    }
    map.add(text, entry).map_err(|why| {
        let reason = format!("`{entry}` can't be added safely here, because {why}");
        Problem::new(map.at.start, reason)
    })
}

/// `key: value`, with quotes if the file is JSON.
fn entry(root: &Node, key: &str, value: &str, key_type: KeyType) -> String {
    let quotes = key_quotes(root).filter(|_| key_type.is_text());
    let style = ValueStyle {
        quotes: quotes.unwrap_or(Quotes::None),
        is_list: key_type == KeyType::List,
        is_flow: root.is_flow,
        is_text: key_type.is_text(),
        follows_colon: false,
    };
    format!("{}: {}", quoted(root, key), style.write(value))
}

fn quoted(root: &Node, key: &str) -> String {
    key_quotes(root).map_or_else(|| key.to_owned(), |_| format!("\"{key}\""))
}

fn key_quotes(root: &Node) -> Option<Quotes> {
    let Data::Map(entries) = &root.data else {
        return None;
    };
    let (key, _) = entries.last()?;
    let is_quoted = matches!(key.data, Data::Scalar(_, Some(Quotes::Double)));
    is_quoted.then_some(Quotes::Double)
}
