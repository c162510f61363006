//! Parses YAML into nodes with positions.

use std::collections::HashMap;

use granit_parser::{Event, Parser, ScalarStyle, Span, StructureStyle};

use super::written::{Problem, Quotes};
use super::yaml::{Data, Node};

const MAX_DEPTH: usize = 100;
/// Each use of an alias counts.
const MAX_NODES: usize = 100_000;

/// Parses the first document.
pub(super) fn parse(text: &str) -> Result<Node, Problem> {
    let mut builder =
        Builder { text, open: Vec::new(), anchors: HashMap::new(), nodes: 0, root: None };
    for event in Parser::new_from_str(text) {
        let (event, span) = event.map_err(|error| {
            let at = error.marker().byte_offset().unwrap_or(0);
            Problem::new(at.min(text.len()), error.info())
        })?;
        if matches!(event, Event::DocumentEnd { .. }) {
            break;
        }
        builder.handle(event, span)?;
    }
    Ok(builder.root.unwrap_or(Node {
        at: text.len()..text.len(),
        data: Data::Empty,
        is_flow: false,
        is_shared: false,
    }))
}

/// A list or mapping whose end hasn't been reached.
struct OpenCollection {
    start: usize,
    is_map: bool,
    is_flow: bool,
    is_tagged: bool,
    anchor: usize,
    /// The items of a list; keys and values of a mapping in turn.
    nodes: Vec<Node>,
}

struct Builder<'a> {
    text: &'a str,
    open: Vec<OpenCollection>,
    anchors: HashMap<usize, Node>,
    nodes: usize,
    root: Option<Node>,
}

impl Builder<'_> {
    fn handle(&mut self, event: Event<'_>, span: Span) -> Result<(), Problem> {
        let at = span.byte_range().unwrap_or(0..0);
        match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let is_empty = style.is_omitted();
                let written = self.text.get(at.clone()).unwrap_or_default();
                let written = written.trim_end_matches([' ', '\t', '\r', '\n']);
                let quotes = match style {
                    ScalarStyle::Plain { .. } => Some(Quotes::None),
                    ScalarStyle::SingleQuoted { .. } => Some(Quotes::Single),
                    ScalarStyle::DoubleQuoted { .. } => Some(Quotes::Double),
                    _ => None,
                };
                let data =
                    if is_empty { Data::Empty } else { Data::Scalar(text.into_owned(), quotes) };
                let node = Node {
                    at: at.start..at.start + written.len(),
                    data,
                    is_flow: self.open.last().is_some_and(|open| open.is_flow),
                    is_shared: tag.is_some(),
                };
                self.add(node, anchor)
            }
            Event::SequenceStart { style, anchor_id: anchor, tag, .. } => {
                self.open(at.start, false, style, tag.is_some(), anchor)
            }
            Event::MappingStart { style, anchor_id: anchor, tag, .. } => {
                self.open(at.start, true, style, tag.is_some(), anchor)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.close(at.end),
            Event::Alias { anchor_id: id, .. } => {
                let node = self.anchors.get(&id).cloned();
                let reason = "this alias is part of the value that it refers to";
                let mut node = node.ok_or_else(|| Problem::new(at.start, reason))?;
                node.share();
                node.at = at;
                self.count(node.size(), node.at.start)?;
                self.add(node, 0)
            }
            _ => Ok(()),
        }
    }

    fn open(
        &mut self,
        start: usize,
        is_map: bool,
        style: StructureStyle,
        is_tagged: bool,
        anchor: usize,
    ) -> Result<(), Problem> {
        if self.open.len() >= MAX_DEPTH {
            return Err(Problem::new(start, "nested too deeply"));
        }
        self.open.push(OpenCollection {
            start,
            is_map,
            is_flow: style == StructureStyle::Flow,
            is_tagged,
            anchor,
            nodes: Vec::new(),
        });
        Ok(())
    }

    fn close(&mut self, end: usize) -> Result<(), Problem> {
        let Some(open) = self.open.pop() else {
            return Ok(());
        };
        let last = open.nodes.last().map_or(open.start, |node| node.at.end);
        let end = if open.is_flow { end } else { last };
        let mut nodes = open.nodes.into_iter();
        let data = if open.is_map {
            let pairs = std::iter::from_fn(|| Some((nodes.next()?, nodes.next()?)));
            Data::Map(pairs.map(|pair| place_after_colon(self.text, pair)).collect())
        } else {
            Data::List(nodes.collect())
        };
        let node =
            Node { at: open.start..end, data, is_flow: open.is_flow, is_shared: open.is_tagged };
        self.add(node, open.anchor)
    }

    fn add(&mut self, mut node: Node, anchor: usize) -> Result<(), Problem> {
        self.count(1, node.at.start)?;
        if anchor > 0 {
            self.count(node.size(), node.at.start)?;
            node.share();
            self.anchors.insert(anchor, node.clone());
        }
        match self.open.last_mut() {
            Some(open) => open.nodes.push(node),
            None => self.root = Some(node),
        }
        Ok(())
    }

    fn count(&mut self, nodes: usize, at: usize) -> Result<(), Problem> {
        self.nodes += nodes;
        if self.nodes > MAX_NODES {
            return Err(Problem::new(at, "the document is too large"));
        }
        Ok(())
    }
}

/// The parser reports a missing value before the `:` of its key.
fn place_after_colon(text: &str, (key, mut value): (Node, Node)) -> (Node, Node) {
    if matches!(value.data, Data::Empty) {
        let rest = &text[key.at.end..];
        let gap = rest.len() - rest.trim_start_matches([' ', '\t']).len();
        let has_colon = rest[gap..].starts_with(':');
        let at = key.at.end + gap + usize::from(has_colon);
        value.at = at..at;
        value.is_shared |= !has_colon;
    }
    (key, value)
}
