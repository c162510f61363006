//! Parses YAML into a tree with positions. Like Ansible, reads scalars as YAML 1.1, but JSON
//! documents by JSON's rules. Limits nesting and the expansion of aliases.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::rc::Rc;

use granit_parser::{Event, Parser, ScalarStyle, ScanError, Tag};
use serde::de::IgnoredAny;
use serde_json::{Map, Value};

use super::yaml_scalar;
use super::yaml_size::{MAX_ALIAS_BYTES, MAX_NODES, Size, excess};
use crate::value::{VAULT_KEY, VarValue, mark_key, mark_unsafe, without_marks};

/// Maximum nesting of a document.
const MAX_DEPTH: usize = 100;

#[derive(Clone, Debug, PartialEq)]
pub struct YamlNode {
    /// Byte range in the text; for a collection, the range of its first token.
    pub span: Range<usize>,
    pub data: Data,
    /// The original text of a scalar that isn't read as text.
    written: Option<String>,
    /// Tagged `!unsafe`: nothing in it is a template.
    is_unsafe: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub enum Data {
    /// Null, a bool, a number, text, or an encrypted value's object.
    Scalar(Value),
    /// `- item`.
    List(Vec<Rc<YamlNode>>),
    /// `key: value`, in order, each spelling of a key once: the last value wins.
    Map(Vec<(YamlNode, Rc<YamlNode>)>),
}

impl YamlNode {
    pub fn new(span: Range<usize>, data: Data) -> Self {
        Self { span, data, written: None, is_unsafe: false }
    }

    /// The value of a key; `None` if there is none, or if the node isn't a mapping.
    pub fn get(&self, key: &str) -> Option<&YamlNode> {
        match &self.data {
            Data::Map(entries) => {
                entries.iter().rfind(|(k, _)| k.key() == key).map(|(_, value)| value.as_ref())
            }
            _ => None,
        }
    }

    /// The node as JSON, with marks around unsafe text.
    pub fn to_value(&self) -> Value {
        let mut value = match &self.data {
            Data::Scalar(v) => v.clone(),
            Data::List(items) => Value::Array(items.iter().map(|i| i.to_value()).collect()),
            Data::Map(entries) => Value::Object(
                entries
                    .iter()
                    .map(|(k, v)| (mark_key(&without_marks(k.to_value())), v.to_value()))
                    .collect::<Map<_, _>>(),
            ),
        };
        if self.is_unsafe {
            mark_unsafe(&mut value);
        }
        value
    }

    /// The node as a variable's value.
    pub fn var_value(&self) -> VarValue {
        let typed = self.to_value();
        let written = Some(self.to_value_as_written()).filter(|written| *written != typed);
        VarValue { typed, written }
    }

    /// The node as JSON, with numbers and booleans as they were written.
    fn to_value_as_written(&self) -> Value {
        match (&self.data, &self.written) {
            (Data::Scalar(_), Some(text)) => Value::String(text.clone()),
            (Data::Scalar(value @ (Value::Bool(_) | Value::Number(_))), None) => {
                Value::String(value.to_string())
            }
            (Data::Scalar(value), None) => value.clone(),
            (Data::List(items), _) => items.iter().map(|i| i.to_value_as_written()).collect(),
            (Data::Map(entries), _) => Value::Object(
                entries
                    .iter()
                    .map(|(k, v)| (k.key_as_written(), v.to_value_as_written()))
                    .collect(),
            ),
        }
    }

    /// The node as the key of a JSON object, which is always text.
    pub fn key(&self) -> String {
        match &self.data {
            Data::Scalar(Value::String(s)) => s.clone(),
            _ => self.to_value().to_string(),
        }
    }

    fn key_as_written(&self) -> String {
        self.written.clone().unwrap_or_else(|| self.key())
    }

    /// The length of a scalar's text.
    pub fn text_bytes(&self) -> usize {
        self.written.as_ref().map_or_else(|| self.key().len(), String::len)
    }

    /// What the node is, for messages.
    pub fn kind(&self) -> &'static str {
        match &self.data {
            Data::Scalar(Value::Null) => "empty",
            Data::Scalar(Value::Bool(_)) => "a boolean",
            Data::Scalar(Value::Number(_)) => "a number",
            Data::Scalar(_) => "text",
            Data::List(_) => "a list",
            Data::Map(_) => "a mapping",
        }
    }

    /// Whether Python treats the value as false.
    pub fn is_falsy(&self) -> bool {
        match &self.data {
            Data::Scalar(Value::Null | Value::Bool(false)) => true,
            Data::Scalar(Value::String(s)) => s.is_empty(),
            Data::Scalar(Value::Number(n)) => n.as_f64() == Some(0.0),
            Data::Scalar(_) => false,
            Data::List(l) => l.is_empty(),
            Data::Map(m) => m.is_empty(),
        }
    }

    /// Whether this is the key `<<`, written without quotes.
    fn is_merge_key(&self, text: &str) -> bool {
        matches!(&self.data, Data::Scalar(Value::String(s)) if s == "<<")
            && text.get(self.span.clone()) == Some("<<")
    }
}

#[derive(Clone, Debug)]
pub struct YamlDocument {
    /// The root node; empty if the text has none.
    pub root: YamlNode,
    pub duplicate_keys: Vec<(Range<usize>, String)>,
}

/// Why a text can't be parsed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct YamlError {
    pub reason: String,
    pub span: Range<usize>,
}

/// Parses one document into a JSON value. Also used for files other than inventories.
///
/// # Errors
/// The text isn't exactly one document, is nested too deeply, or expands to too many nodes.
pub fn parse_yaml(text: &str) -> Result<Value, YamlError> {
    parse(text).map(|document| without_marks(document.root.to_value()))
}

/// Like [`parse_yaml`], but numbers and booleans stay the text that they were written as.
///
/// # Errors
/// See [`parse_yaml`].
pub fn parse_yaml_as_written(text: &str) -> Result<Value, YamlError> {
    parse(text).map(|document| document.root.to_value_as_written())
}

pub fn parse(text: &str) -> Result<YamlDocument, YamlError> {
    let is_json = text.trim_start().starts_with(['{', '['])
        && serde_json::from_str::<IgnoredAny>(text).is_ok();
    if let Some(at) = excess(text, is_json) {
        return Err(too_many_nodes(at..at));
    }
    let mut builder = YamlBuilder {
        text,
        is_json,
        stack: Vec::new(),
        anchors: HashMap::new(),
        roots: Vec::new(),
        size: Size::default(),
        duplicate_keys: Vec::new(),
    };
    let built = Parser::new_from_str(text).try_for_each(|event| {
        let (event, span) = event.map_err(|e| scan_error(text, &e))?;
        let span = span.byte_range().unwrap_or(0..0);
        builder.handle(event, span)
    });
    let json = (is_json && built.is_err() && builder.size.nodes <= MAX_NODES)
        .then(|| serde_json::from_str(text).ok())
        .flatten();
    match (built, json) {
        // Some JSON isn't YAML: surrogate pairs, tabs as spaces. This loses the positions.
        (Err(_), Some(value)) => {
            Ok(YamlDocument { root: from_json(value), duplicate_keys: Vec::new() })
        }
        (Err(e), None) => Err(e),
        (Ok(()), _) => {
            let duplicate_keys = builder.duplicate_keys;
            let mut roots = builder.roots.into_iter();
            let root = roots.next().map_or_else(|| scalar(Value::Null, 0..0), Rc::unwrap_or_clone);
            match roots.next() {
                Some(second) => Err(YamlError {
                    reason: "a second document starts here".into(),
                    span: second.span.clone(),
                }),
                None => Ok(YamlDocument { root, duplicate_keys }),
            }
        }
    }
}

fn too_many_nodes(span: Range<usize>) -> YamlError {
    let reason = "the document expands to more than a million nodes".into();
    YamlError { reason, span }
}

fn scan_error(text: &str, error: &ScanError) -> YamlError {
    let start = error.marker().byte_offset().unwrap_or(0).min(text.len());
    let end = text[start..].chars().next().map_or(start, |c| start + c.len_utf8());
    YamlError { reason: error.info().to_string(), span: start..end }
}

/// JSON as a tree without positions.
pub fn from_json(value: Value) -> YamlNode {
    let data = match value {
        Value::Array(items) => {
            Data::List(items.into_iter().map(|i| Rc::new(from_json(i))).collect())
        }
        Value::Object(map) => Data::Map(
            map.into_iter()
                .map(|(k, v)| (scalar(Value::String(k), 0..0), Rc::new(from_json(v))))
                .collect(),
        ),
        other => Data::Scalar(other),
    };
    YamlNode::new(0..0, data)
}

fn scalar(value: Value, span: Range<usize>) -> YamlNode {
    YamlNode::new(span, Data::Scalar(value))
}

/// A list or mapping whose end hasn't been reached.
struct OpenCollection {
    anchor: usize,
    span: Range<usize>,
    is_map: bool,
    /// `!!set`: a mapping whose keys are the items.
    is_set: bool,
    is_unsafe: bool,
    /// The items of a list; keys and values of a mapping in turn.
    items: Vec<Rc<YamlNode>>,
}

struct YamlBuilder<'a> {
    text: &'a str,
    is_json: bool,
    stack: Vec<OpenCollection>,
    /// Each anchor's node, and its size.
    anchors: HashMap<usize, (Rc<YamlNode>, Size)>,
    roots: Vec<Rc<YamlNode>>,
    size: Size,
    duplicate_keys: Vec<(Range<usize>, String)>,
}

impl YamlBuilder<'_> {
    fn handle(&mut self, event: Event<'_>, span: Range<usize>) -> Result<(), YamlError> {
        match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let value = self.scalar_value(&text, style, tag.as_deref(), &span)?;
                let is_unchanged = match &value {
                    Value::Null => true,
                    Value::String(value) => *value == text,
                    Value::Object(object) => object.contains_key(VAULT_KEY),
                    _ => false,
                };
                let node = YamlNode {
                    written: (!is_unchanged).then(|| text.into_owned()),
                    is_unsafe: self.is_unsafe(tag.as_deref()),
                    ..scalar(value, span)
                };
                self.add(node, anchor)
            }
            Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                self.open(false, anchor, tag.as_deref(), span)
            }
            Event::MappingStart { anchor_id: anchor, tag, .. } => {
                self.open(true, anchor, tag.as_deref(), span)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.close(),
            Event::Alias { anchor_id: id, .. } => {
                let Some((node, size)) = self.anchors.get(&id).cloned() else {
                    return Err(YamlError {
                        reason: "this alias is part of the value that it refers to".into(),
                        span,
                    });
                };
                self.count(size, &span)?;
                self.push(Rc::new(YamlNode { span, ..YamlNode::clone(&node) }));
                Ok(())
            }
            _ => Ok(()),
        }
    }

    fn is_unsafe(&self, tag: Option<&Tag>) -> bool {
        tag.is_some_and(|tag| tag_name(tag) == "!unsafe")
            || self.stack.last().is_some_and(|open| open.is_unsafe)
    }

    /// Adds to the document's size, and fails if that is too large.
    fn count(&mut self, more: Size, span: &Range<usize>) -> Result<(), YamlError> {
        self.size = self.size.beside(more);
        let reason = match self.size {
            Size { nodes, .. } if nodes > MAX_NODES => return Err(too_many_nodes(span.clone())),
            Size { bytes, .. } if bytes > MAX_ALIAS_BYTES => {
                "its aliases expand to more than 16 MiB of text"
            }
            _ if self.stack.len() + more.depth > MAX_DEPTH => "nested too deeply",
            _ => return Ok(()),
        };
        Err(YamlError { reason: reason.into(), span: span.clone() })
    }

    fn open(
        &mut self,
        is_map: bool,
        anchor: usize,
        tag: Option<&Tag>,
        span: Range<usize>,
    ) -> Result<(), YamlError> {
        if self.stack.len() >= MAX_DEPTH {
            return Err(YamlError { reason: "nested too deeply".into(), span });
        }
        let is_unsafe = self.is_unsafe(tag);
        let tag = tag.map(tag_name);
        let is_supported = matches!(
            tag.as_deref(),
            None | Some("map" | "seq" | "set" | "!unsafe" | "!" | "python/dict")
        );
        if !is_supported {
            return Err(YamlError {
                reason: format!("the tag `{}` is not supported here", tag.unwrap_or_default()),
                span,
            });
        }
        // The span of a mapping is empty, but messages need something to underline.
        let end = span.end.max(span.start + 1).min(self.text.len());
        self.stack.push(OpenCollection {
            anchor,
            span: span.start..end,
            is_map,
            is_set: tag.as_deref() == Some("set"),
            is_unsafe,
            items: Vec::new(),
        });
        Ok(())
    }

    fn close(&mut self) -> Result<(), YamlError> {
        let Some(open) = self.stack.pop() else {
            return Ok(());
        };
        let data = if open.is_map { self.build_map(&open)? } else { Data::List(open.items) };
        self.add(YamlNode::new(open.span, data), open.anchor)
    }

    fn build_map(&mut self, open: &OpenCollection) -> Result<Data, YamlError> {
        let mut own: Vec<(YamlNode, Rc<YamlNode>)> = Vec::new();
        let mut merged: Vec<(YamlNode, Rc<YamlNode>)> = Vec::new();
        let mut index: HashMap<String, usize> = HashMap::new();
        let mut typed_keys = HashSet::new();
        for [key, value] in open.items.as_chunks().0 {
            if !self.is_json && key.is_merge_key(self.text) {
                merge(value, &mut merged)?;
                continue;
            }
            if matches!(key.data, Data::List(_) | Data::Map(_)) {
                return Err(YamlError {
                    reason: "a list or a mapping cannot be a key".into(),
                    span: key.span.clone(),
                });
            }
            let name = key.key();
            if !typed_keys.insert(name.clone()) {
                self.duplicate_keys.push((key.span.clone(), name));
            }
            // `1.1` and `1.10` are one key for Ansible, but two for a parameter.
            match index.get(&key.key_as_written()) {
                Some(i) => own[*i].1 = Rc::clone(value),
                None => {
                    index.insert(key.key_as_written(), own.len());
                    own.push(((**key).clone(), Rc::clone(value)));
                }
            }
        }
        if open.is_set {
            return Ok(Data::List(own.into_iter().map(|(k, _)| Rc::new(k)).collect()));
        }
        if merged.is_empty() {
            return Ok(Data::Map(own));
        }
        let mut all: indexmap::IndexMap<String, (YamlNode, Rc<YamlNode>)> =
            indexmap::IndexMap::new();
        for (key, value) in merged.into_iter().chain(own) {
            all.insert(key.key_as_written(), (key, value));
        }
        self.count(Size::of_nodes(all.len()), &open.span)?;
        Ok(Data::Map(all.into_values().collect()))
    }

    fn add(&mut self, node: YamlNode, anchor: usize) -> Result<(), YamlError> {
        self.count(Size::of_nodes(1), &node.span)?;
        let node = Rc::new(node);
        if anchor > 0 {
            let size = Size::of(&node);
            self.anchors.insert(anchor, (Rc::clone(&node), size));
        }
        self.push(node);
        Ok(())
    }

    fn push(&mut self, node: Rc<YamlNode>) {
        match self.stack.last_mut() {
            Some(open) => open.items.push(node),
            None => self.roots.push(node),
        }
    }

    fn scalar_value(
        &self,
        text: &str,
        style: ScalarStyle,
        tag: Option<&Tag>,
        span: &Range<usize>,
    ) -> Result<Value, YamlError> {
        let string = || Value::String(text.to_owned());
        let tag = tag.map(tag_name);
        let error = |reason: String| YamlError { reason, span: span.clone() };
        let is_plain = matches!(style, ScalarStyle::Plain { .. });
        match tag.as_deref() {
            None if is_plain && self.is_json => {
                Ok(serde_json::from_str(text).unwrap_or_else(|_| string()))
            }
            None | Some("!unsafe") if is_plain => Ok(yaml_scalar::plain(text)),
            None | Some("!unsafe" | "!" | "str" | "python/unicode" | "timestamp" | "binary") => {
                Ok(string())
            }
            Some("int") => yaml_scalar::integer(text)
                .ok_or_else(|| error(format!("`{text}` is not a whole number"))),
            Some("float") => yaml_scalar::tagged_float(text)
                .ok_or_else(|| error(format!("`{text}` is not a number"))),
            Some("bool") => match yaml_scalar::plain(&text.to_lowercase()) {
                Value::Bool(b) => Ok(Value::Bool(b)),
                _ => Err(error(format!("`{text}` is not a boolean"))),
            },
            Some("null") => Ok(Value::Null),
            Some("!vault" | "!vault-encrypted") => {
                Ok(Value::Object(Map::from_iter([(VAULT_KEY.to_owned(), string())])))
            }
            Some(other) => Err(error(format!("the tag `{other}` is not supported here"))),
        }
    }
}

/// `int` for YAML's own tags, `!vault` for others.
fn tag_name(tag: &Tag) -> String {
    match format!("{}{}", tag.handle(), tag.suffix()) {
        full if full.starts_with("tag:yaml.org,2002:") => {
            full["tag:yaml.org,2002:".len()..].to_owned()
        }
        full => full,
    }
}

/// Adds the entries of `<<: *a` or `<<: [*a, *b]`. The first of a list wins, so it goes last.
fn merge(value: &Rc<YamlNode>, into: &mut Vec<(YamlNode, Rc<YamlNode>)>) -> Result<(), YamlError> {
    let invalid = |node: &YamlNode| {
        Err(YamlError {
            reason: "`<<` must be a mapping or a list of mappings".into(),
            span: node.span.clone(),
        })
    };
    match &value.data {
        Data::Map(entries) => into.extend(entries.iter().cloned()),
        Data::List(items) => {
            for item in items.iter().rev() {
                let Data::Map(entries) = &item.data else {
                    return invalid(item);
                };
                into.extend(entries.iter().cloned());
            }
        }
        Data::Scalar(_) => return invalid(value),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn json_of(text: &str) -> Value {
        parse_yaml(text).unwrap()
    }

    #[test]
    fn parses_yaml_1_1_and_json() {
        assert_eq!(
            json_of("a: 1\nb: [yes, 'yes', x]\nc:\n  d: |\n    t\n"),
            json!({"a": 1, "b": [true, "yes", "x"], "c": {"d": "t\n"}})
        );
        assert_eq!(
            json_of("a: &x {p: 1, q: 2}\nb: {<<: *x, q: 3}\nc: *x\n"),
            json!({"a": {"p": 1, "q": 2}, "b": {"p": 1, "q": 3}, "c": {"p": 1, "q": 2}})
        );
        assert_eq!(json_of("1: a\ntrue: b\n~: c\n"), json!({"1": "a", "true": "b", "null": "c"}));
        assert_eq!(
            json_of("a: !unsafe '{{ x }}'\nb: !!str 1\nc: !!int '7'\n"),
            json!({"a": "{{ x }}", "b": "1", "c": 7})
        );
        assert_eq!(json_of(""), json!(null));
        assert_eq!(json_of("---\n"), json!(null));
        assert_eq!(
            json_of("{\"a\": 1e3, \"b\": \"\\ud83d\\ude00\"}"),
            json!({"a": 1000.0, "b": "😀"})
        );
        assert_eq!(json_of("{\"a\": 1e3}"), json!({"a": 1000.0}));
    }

    #[test]
    fn reports_duplicate_keys_and_second_documents() {
        let d = parse("a: 1\na: 2\n").unwrap();
        assert_eq!(d.root.to_value(), json!({"a": 2}));
        assert_eq!(d.duplicate_keys, [(5..6, "a".to_owned())]);
        assert_eq!(parse("a: 1\n---\nb: 2\n").unwrap_err().span, 9..10);
    }

    #[test]
    fn limits_aliases_and_nesting() {
        let mut bomb = String::from("a0: &a0 [x,x,x,x,x,x,x,x,x,x]\n");
        for i in 1..10 {
            let p = format!("*a{}", i - 1);
            bomb.push_str(&format!("a{i}: &a{i} [{}]\n", vec![p; 10].join(",")));
        }
        assert!(parse(&bomb).unwrap_err().reason.contains("million"));
        assert!(parse(&"[".repeat(100_000)).is_err());
    }
}
