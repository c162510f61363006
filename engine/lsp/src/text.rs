//! Converts between byte offsets and the protocol's positions, whose columns count UTF-16 units.

use std::ops::Range;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

#[derive(Clone, Copy, Debug, Default, Deserialize, Serialize)]
pub struct Position {
    pub line: usize,
    pub character: usize,
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct PositionRange {
    pub start: Position,
    pub end: Position,
}

/// Bytes, and the text that replaces them.
pub type Edit = (Range<usize>, String);

#[derive(Clone, Debug)]
pub struct Text {
    content: String,
    line_starts: Vec<usize>,
}

impl Text {
    pub fn new(content: String) -> Self {
        let mut line_starts = vec![0];
        line_starts.extend(content.match_indices('\n').map(|(at, _)| at + 1));
        Self { content, line_starts }
    }

    pub fn as_str(&self) -> &str {
        &self.content
    }

    /// Empty if the bytes aren't in the text.
    pub fn slice(&self, bytes: Range<usize>) -> &str {
        self.content.get(bytes).unwrap_or_default()
    }

    /// A position after the end of its line means the end of that line.
    pub fn offset(&self, position: Position) -> usize {
        let Some(&start) = self.line_starts.get(position.line) else {
            return self.content.len();
        };
        let line = self.content[start..].lines().next().unwrap_or_default();
        let mut units = 0;
        let found = line.find(|c: char| {
            units += c.len_utf16();
            units > position.character
        });
        start + found.unwrap_or(line.len())
    }

    pub fn bytes(&self, range: PositionRange) -> Range<usize> {
        let start = self.offset(range.start);
        start..self.offset(range.end).max(start)
    }

    pub fn position(&self, offset: usize) -> Position {
        let line = self.line_number(offset);
        let character = utf16_len(self.slice(self.line_starts[line]..offset));
        Position { line, character }
    }

    pub fn range(&self, bytes: Range<usize>) -> PositionRange {
        PositionRange { start: self.position(bytes.start), end: self.position(bytes.end) }
    }

    /// The line around an offset, with its line break.
    pub fn line(&self, offset: usize) -> Range<usize> {
        let line = self.line_number(offset);
        let next = self.line_starts.get(line + 1).copied();
        self.line_starts[line]..next.unwrap_or(self.content.len())
    }

    pub fn edits_to_json(&self, edits: Vec<Edit>) -> Value {
        let to_json = |(bytes, new): Edit| json!({"range": self.range(bytes), "newText": new});
        edits.into_iter().map(to_json).collect()
    }

    /// The text after edits that are sorted and don't overlap.
    pub fn edited(&self, edits: &[Edit]) -> Self {
        let mut content = String::with_capacity(self.content.len());
        let mut copied = 0;
        for (bytes, new) in edits {
            content += self.slice(copied..bytes.start);
            content += new;
            copied = bytes.end;
        }
        Self::new(content + self.slice(copied..self.content.len()))
    }

    fn line_number(&self, offset: usize) -> usize {
        self.line_starts.partition_point(|start| *start <= offset) - 1
    }
}

pub fn utf16_len(text: &str) -> usize {
    if text.is_ascii() { text.len() } else { text.encode_utf16().count() }
}
