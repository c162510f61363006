//! Settings as a file writes them, with the byte ranges that an edit replaces or removes.

use std::ops::Range;

use super::{environment, unit, yaml_value};

/// Why a text can't be read or changed, and where.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Problem {
    /// Byte offset.
    pub(super) at: usize,
    pub(super) reason: String,
}

impl Problem {
    pub(super) fn new(at: usize, reason: impl Into<String>) -> Self {
        let reason = reason.into();
        Self { at, reason }
    }
}

/// A setting in a file.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub(super) flag: String,
    /// Without quotes. References to other places are not resolved.
    pub(super) value: String,
    /// Byte offset at which the setting starts.
    pub(super) at: usize,
    pub(super) kind: Kind,
    /// How to change the value, or why that isn't safe.
    pub(super) value_slot: Result<Slot, &'static str>,
    /// What to delete to remove the setting, or why that isn't safe.
    pub(super) whole: Result<Range<usize>, &'static str>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// On etcd's command line.
    Flag,
    /// An `ETCD_` variable. etcd ignores those without a value.
    Variable,
    /// In etcd's configuration file. A key without a value sets nothing.
    Key,
    /// A flag in the value of another variable, which a unit may add to the command line.
    Argument,
}

/// Where a value goes, and how it has to be written there.
#[derive(Clone, Debug)]
pub(super) struct Slot {
    pub(super) at: Range<usize>,
    /// Belongs to the same text as the value, such as `--name=`.
    pub(super) prefix: String,
    pub(super) style: Style,
}

/// The quotes around a value. Without any, they are only added if they are needed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quotes {
    None,
    Single,
    Double,
}

impl Quotes {
    /// The quotes that a text starts with.
    pub(super) fn of(text: &str) -> Self {
        match text.as_bytes().first() {
            Some(b'\'') => Self::Single,
            Some(b'"') => Self::Double,
            _ => Self::None,
        }
    }
}

/// The syntax of a value.
#[derive(Clone, Copy, Debug)]
pub(super) enum Style {
    EnvironmentFile(Quotes),
    /// A word of `ExecStart=` or `Environment=`.
    UnitWord(unit::WordStyle),
    Yaml(yaml_value::ValueStyle),
}

impl Slot {
    /// The text that sets this value.
    pub(super) fn write(&self, value: &str) -> String {
        let text = format!("{}{value}", self.prefix);
        match self.style {
            Style::EnvironmentFile(quotes) => environment::write(&text, quotes),
            Style::UnitWord(style) => style.write(&text),
            Style::Yaml(style) => style.write(&text),
        }
    }
}

/// Text to insert.
#[derive(Clone, Debug)]
pub(super) struct Addition {
    pub(super) at: usize,
    pub(super) text: String,
}

impl Addition {
    /// New lines after the one that contains `at`.
    pub(super) fn line_after(text: &str, at: usize, line: &str) -> Self {
        let line_break = if text.contains("\r\n") { "\r\n" } else { "\n" };
        let end = line_end(text, at);
        let line = line.replace('\n', line_break);
        let is_terminated = text[..end].is_empty() || text[..end].ends_with('\n');
        let text = if is_terminated {
            format!("{line}{line_break}")
        } else {
            format!("{line_break}{line}")
        };
        Self { at: end, text }
    }
}

/// The end of the line that contains `at`, including its line break.
fn line_end(text: &str, at: usize) -> usize {
    text[at..].find('\n').map_or(text.len(), |i| at + i + 1)
}

pub(super) fn line_start(text: &str, at: usize) -> usize {
    text[..at].rfind('\n').map_or(0, |i| i + 1)
}

/// The lines that a range touches, to delete them. The last line of a file takes the line break
/// before it along if it has none.
pub(super) fn whole_lines(text: &str, range: &Range<usize>) -> Range<usize> {
    let start = line_start(text, range.start);
    let end = line_end(text, range.end);
    if text[..end].ends_with('\n') {
        return start..end;
    }
    let before = text[..start].strip_suffix('\n').unwrap_or(&text[..start]);
    before.strip_suffix('\r').unwrap_or(before).len()..end
}
