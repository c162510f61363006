//! YAML nodes with their positions, for edits in place.

use std::ops::Range;

use super::written::{Addition, Quotes, line_start, whole_lines};
use super::yaml_value::ValueStyle;

const SHARED: &str = "it has a YAML anchor, alias or tag";

#[derive(Clone, Debug)]
pub(super) struct Node {
    /// Without the line break and indentation that follow it.
    pub(super) at: Range<usize>,
    pub(super) data: Data,
    /// Whether it is written between brackets, as in `[a, b]`.
    pub(super) is_flow: bool,
    /// Whether it has a tag or an anchor, or belongs to another part of the document.
    pub(super) is_shared: bool,
}

#[derive(Clone, Debug)]
pub(super) enum Data {
    /// Its text, whatever its type. A block of text (`|`) has no quotes that could be kept.
    Scalar(String, Option<Quotes>),
    /// Nothing is written here.
    Empty,
    List(Vec<Node>),
    Map(Vec<(Node, Node)>),
}

impl Node {
    /// The text of a scalar; empty if nothing is written.
    pub(super) fn text(&self) -> Option<&str> {
        match &self.data {
            Data::Scalar(text, _) => Some(text),
            Data::Empty => Some(""),
            Data::List(_) | Data::Map(_) => None,
        }
    }

    pub(super) fn items(&self) -> &[Node] {
        match &self.data {
            Data::List(items) => items,
            _ => &[],
        }
    }

    /// All entries, including those that `<<` adds.
    pub(super) fn entries(&self) -> Vec<(&str, &Node)> {
        let Data::Map(own) = &self.data else {
            return Vec::new();
        };
        let (merged, own): (Vec<_>, Vec<_>) =
            own.iter().partition(|(key, _)| key.text() == Some("<<"));
        let own = own.iter().filter_map(|(key, value)| Some((key.text()?, value)));
        let mut all: Vec<(&str, &Node)> = own.collect();
        for (_, value) in merged {
            let maps = value.items().iter().chain([value]);
            for (key, value) in maps.flat_map(Node::entries) {
                if !all.iter().any(|(known, _)| *known == key) {
                    all.push((key, value));
                }
            }
        }
        all
    }

    pub(super) fn get(&self, key: &str) -> Option<&Node> {
        let mut entries = self.entries().into_iter().rev();
        entries.find_map(|(k, v)| (k == key).then_some(v))
    }

    /// Where each item or entry is written, including the `-` of items.
    fn elements(&self, text: &str) -> Vec<Range<usize>> {
        match &self.data {
            Data::Map(entries) => {
                let entries = entries.iter();
                entries.map(|(key, v)| key.at.start..v.at.end).collect()
            }
            Data::List(items) => {
                let dash = |at: usize| text[..at].rfind('-').unwrap_or(at);
                let start = |at| if self.is_flow { at } else { dash(at) };
                let items = items.iter();
                items.map(|item| start(item.at.start)..item.at.end).collect()
            }
            Data::Scalar(..) | Data::Empty => Vec::new(),
        }
    }

    /// Adds an item (`- a`, or `a` between brackets) or an entry (`a: b`) after the last one.
    pub(super) fn add(&self, text: &str, element: &str) -> Result<Addition, &'static str> {
        if self.is_shared {
            return Err(SHARED);
        }
        let elements = self.elements(text);
        let Some(last) = elements.last() else {
            let at = self.at.start + usize::from(self.is_flow);
            let text = element.to_owned();
            return Ok(Addition { at, text });
        };
        if !self.is_flow {
            let indent = indentation(text, last.start)?;
            let line = format!("{indent}{element}");
            return Ok(Addition::line_after(text, last.end, &line));
        }
        let between = elements.iter().rev().nth(1);
        let between = between.map(|previous| &text[previous.end..last.start]);
        let is_plain = |gap: &&str| gap.trim() == ",";
        let separator = between.filter(is_plain).unwrap_or(", ");
        Ok(Addition { at: last.end, text: format!("{separator}{element}") })
    }

    /// What to delete to remove some adjacent items or entries.
    pub(super) fn removal(
        &self,
        text: &str,
        removed: Range<usize>,
    ) -> Result<Range<usize>, &'static str> {
        if self.is_shared {
            return Err(SHARED);
        }
        let elements = self.elements(text);
        let start = elements[removed.start].start;
        let end = elements[removed.end - 1].end;
        if !self.is_flow {
            indentation(text, start)?;
            return Ok(whole_lines(text, &(start..end)));
        }
        Ok(match (removed.start.checked_sub(1), elements.get(removed.end)) {
            (Some(previous), _) => elements[previous].end..end,
            (None, Some(next)) => start..next.start,
            (None, None) => start..end,
        })
    }

    /// What to delete to remove the entry of a key.
    pub(super) fn entry_removal(
        &self,
        text: &str,
        key: &str,
    ) -> Result<Range<usize>, &'static str> {
        let Data::Map(own) = &self.data else {
            return Err(SHARED);
        };
        let index = own.iter().position(|(k, _)| k.text() == Some(key));
        let index = index.ok_or(SHARED)?;
        self.removal(text, index..index + 1)
    }

    /// How to replace this value, or why that isn't safe. Between brackets, a list can be replaced.
    pub(super) fn style(&self) -> Result<ValueStyle, &'static str> {
        let is_list = matches!(self.data, Data::List(_)) && self.is_flow;
        let written = self.items().first().filter(|_| is_list).unwrap_or(self);
        let quotes = match &written.data {
            _ if self.is_shared || written.is_shared => return Err(SHARED),
            Data::Scalar(_, Some(quotes)) => *quotes,
            Data::Scalar(_, None) => return Err("it is a YAML block of text"),
            Data::List(_) if is_list => Quotes::None,
            Data::Empty => Quotes::None,
            Data::List(_) | Data::Map(_) => return Err("it isn't on a single line"),
        };
        Ok(ValueStyle {
            quotes,
            is_list,
            is_flow: self.is_flow,
            is_text: false,
            follows_colon: matches!(self.data, Data::Empty),
        })
    }

    pub(super) fn share(&mut self) {
        self.is_shared = true;
        match &mut self.data {
            Data::List(items) => items.iter_mut().for_each(Node::share),
            Data::Map(entries) => {
                for (key, value) in entries {
                    key.share();
                    value.share();
                }
            }
            Data::Scalar(..) | Data::Empty => {}
        }
    }

    /// The number of nodes in it.
    pub(super) fn size(&self) -> usize {
        match &self.data {
            Data::List(items) => items.iter().map(Node::size).sum::<usize>() + 1,
            Data::Map(entries) => {
                let sizes = entries.iter().map(|(k, v)| k.size() + v.size());
                sizes.sum::<usize>() + 1
            }
            Data::Scalar(..) | Data::Empty => 1,
        }
    }
}

/// The spaces before an element that starts a line.
fn indentation(text: &str, start: usize) -> Result<&str, &'static str> {
    let before = &text[line_start(text, start)..start];
    let is_blank = before.bytes().all(|byte| byte == b' ');
    is_blank.then_some(before).ok_or("it shares its line with other text")
}
