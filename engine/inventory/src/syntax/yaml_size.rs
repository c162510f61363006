//! The size of a document. One with too many nodes is found before its tree takes any memory.

use granit_parser::{Event, Parser};

use super::yaml::{Data, YamlNode};

/// Maximum number of nodes of a document. Each use of an alias counts.
pub(super) const MAX_NODES: usize = 1_000_000;
/// Bytes of text that all aliases of a document may add.
pub(super) const MAX_ALIAS_BYTES: usize = 16 << 20;

/// What a node takes once its aliases are expanded.
#[derive(Clone, Copy, Default)]
pub(super) struct Size {
    pub nodes: usize,
    pub bytes: usize,
    pub depth: usize,
}

impl Size {
    pub fn of_nodes(nodes: usize) -> Self {
        Self { nodes, ..Self::default() }
    }

    pub fn of(node: &YamlNode) -> Self {
        let own = Self::of_nodes(1);
        let all = match &node.data {
            Data::Scalar(_) => {
                return Self { bytes: node.text_bytes(), ..own };
            }
            Data::List(items) => items.iter().map(|item| Self::of(item)).fold(own, Self::beside),
            Data::Map(entries) => {
                entries.iter().map(|(k, v)| Self::of(k).beside(Self::of(v))).fold(own, Self::beside)
            }
        };
        Self { depth: all.depth + 1, ..all }
    }

    pub fn beside(self, other: Self) -> Self {
        Self {
            nodes: self.nodes + other.nodes,
            bytes: self.bytes + other.bytes,
            depth: self.depth.max(other.depth),
        }
    }
}

/// The byte offset at which there are certainly too many nodes. Aliases aren't expanded.
pub(super) fn excess(text: &str, is_json: bool) -> Option<usize> {
    match is_json {
        // Every node but the first takes two bytes at least.
        _ if text.len() < 2 * MAX_NODES => None,
        true => excess_of_json(text),
        false => excess_of_yaml(text),
    }
}

/// A node follows each comma and colon. This is many times faster than parsing.
fn excess_of_json(text: &str) -> Option<usize> {
    let mut in_string = false;
    let mut is_escaped = false;
    let mut separators = text.bytes().enumerate().filter(|(_, byte)| {
        in_string ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        !in_string && matches!(byte, b',' | b':')
    });
    separators.nth(MAX_NODES).map(|(at, _)| at)
}

fn excess_of_yaml(text: &str) -> Option<usize> {
    let events = Parser::new_from_str(text).map_while(Result::ok);
    let mut nodes = events.filter(|(event, _)| {
        matches!(
            event,
            Event::Scalar { .. } | Event::SequenceStart { .. } | Event::MappingStart { .. }
        )
    });
    let (_, span) = nodes.nth(MAX_NODES)?;
    Some(span.byte_range().map_or(0, |range| range.start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[runbook_test::needs(time)]
    #[test]
    fn counts_nodes_but_not_what_is_in_strings() {
        let list = |item: &str, count| format!("[{}1]", format!("{item},").repeat(count));
        assert_eq!(excess(&list("1", MAX_NODES + 1), true), Some(2_000_002));
        assert_eq!(excess(&list(r#""\\\",:,""#, MAX_NODES / 2), true), None);
        assert_eq!(excess(&"- a\n".repeat(MAX_NODES), false), Some(3_999_998));
    }
}
