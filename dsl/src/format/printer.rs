//! Lines, indentation, blank lines and comments.

use super::comments::Comments;
use crate::ast::{Block, Comment, ParsedFile};
use crate::span::{Node, Span};

/// Maximum line length, if the line can be broken.
pub(super) const WIDTH: usize = 100;
const INDENT: usize = 2;

pub(super) struct Printer<'a> {
    pub(super) text: &'a str,
    pub(super) comments: Comments<'a>,
    pub(super) out: String,
    pub(super) depth: usize,
    /// Source offset up to which everything is written.
    last: usize,
    /// Nothing is written at this level yet, so no blank line is needed.
    first: bool,
}

/// A line of a block, as the printer sees it.
pub(super) trait FormatLine: Sized {
    /// The line's columns and the name of its alignment group. None if the line isn't aligned with
    /// its neighbors.
    fn columns(&self, printer: &Printer<'_>) -> Option<(&'static str, Vec<String>)>;
    /// Comments before this offset are moved above the line. It's the opening brace of the line's
    /// block, or its end.
    fn head_end(&self, span: Span) -> usize;
    /// Writes a line that isn't aligned, after the indentation and without the final newline.
    fn write(&self, printer: &mut Printer<'_>);
}

impl<'a> Printer<'a> {
    pub fn new(text: &'a str, file: &'a ParsedFile) -> Self {
        Self {
            text,
            comments: Comments::new(&file.comments),
            out: String::new(),
            depth: 0,
            last: 0,
            first: true,
        }
    }

    pub fn file(mut self, file: &ParsedFile) -> String {
        self.lines(&file.lines);
        let rest = self.comments.before(usize::MAX);
        self.leading(rest, usize::MAX);
        self.out
    }

    /// Writes `{ ... }` after the head, with the lines indented by one level.
    pub fn block<T: FormatLine>(&mut self, block: &Block<T>) {
        self.out.push('{');
        let open = block.open.span.end;
        let close = block.close.span.start;
        if block.lines.is_empty() && !self.comments.within(open, close) {
            self.out.push('}');
            self.last = block.close.span.end;
            return;
        }
        self.depth += 1;
        self.after(open);
        self.first = true;
        self.lines(&block.lines);
        let rest = self.comments.before(close);
        self.leading(rest, usize::MAX);
        self.depth -= 1;
        self.indent();
        self.out.push('}');
        self.last = block.close.span.end;
        self.first = false;
    }

    fn lines<T: FormatLine>(&mut self, lines: &[Node<T>]) {
        let mut at = 0;
        while let Some(line) = lines.get(at) {
            let group = self.group(&lines[at..]);
            if group.is_empty() {
                let leading = self.comments.before(line.value.head_end(line.span));
                self.leading(leading, line.span.start);
                self.indent();
                line.value.write(self);
                self.after(line.span.end);
                at += 1;
                continue;
            }
            let members = &lines[at..at + group.len()];
            for (member, written) in members.iter().zip(group) {
                let leading = self.comments.before(member.span.end);
                self.leading(leading, member.span.start);
                self.indent();
                self.out.push_str(&written);
                self.after(member.span.end);
            }
            at += members.len();
        }
    }

    /// Aligns the group that starts with the first line. Empty if that line isn't aligned.
    fn group<T: FormatLine>(&self, lines: &[Node<T>]) -> Vec<String> {
        let mut rows = Vec::new();
        let mut kind = None;
        let mut end = None;
        for line in lines {
            let Some((name, columns)) = line.value.columns(self) else {
                break;
            };
            let apart = end.is_some_and(|end| {
                newlines(self.text, end, line.span.start) > 1
                    || self.own_line_comment(end, line.span.end)
            });
            if apart || kind.is_some_and(|k| k != name) {
                break;
            }
            kind = Some(name);
            end = Some(line.span.end);
            rows.push(columns);
        }
        align(&rows)
    }

    /// Whether a comment between two offsets would end up between their lines.
    fn own_line_comment(&self, start: usize, end: usize) -> bool {
        let first_line = self.text[start..].find('\n').map_or(self.text.len(), |n| start + n);
        self.comments.within(first_line.min(end), end)
    }

    /// Writes the comments above the line that starts at `start` (`usize::MAX` if there is no
    /// further line).
    fn leading(&mut self, comments: &[Comment], start: usize) {
        for comment in comments {
            // A comment from the middle of a line is moved directly above it.
            let inside = comment.span.start > start;
            let place = if inside { start } else { comment.span.start };
            self.blank_line(place.max(self.last));
            self.indent();
            self.out.push_str(&comment.text);
            self.out.push('\n');
            self.first = false;
            self.last = comment.span.end.max(self.last);
            if inside {
                self.last = self.last.max(start);
            }
        }
        if start != usize::MAX {
            self.blank_line(start.max(self.last));
        }
        self.first = false;
    }

    /// Keeps one blank line where the author left at least one.
    fn blank_line(&mut self, start: usize) {
        if !self.first && newlines(self.text, self.last, start) > 1 {
            self.out.push('\n');
        }
    }

    /// Ends a line, with its trailing comment. `end` is where the line ended in the source.
    fn after(&mut self, end: usize) {
        self.last = end;
        if let Some(comment) = self.comments.trailing(self.text, end) {
            self.out.push_str("  ");
            self.out.push_str(&comment.text);
            self.last = comment.span.end;
        }
        self.out.push('\n');
    }

    pub fn indent(&mut self) {
        self.out.push_str(&self.margin(0));
    }

    /// Indentation of this level plus `more` spaces.
    pub fn margin(&self, more: usize) -> String {
        " ".repeat(self.depth * INDENT + more)
    }

    /// Whether a line with these words fits the width.
    pub fn fits(&self, words: &str) -> bool {
        !words.contains('\n') && self.depth * INDENT + words.chars().count() <= WIDTH
    }
}

fn newlines(text: &str, start: usize, end: usize) -> usize {
    text.get(start..end.min(text.len())).map_or(0, |t| t.bytes().filter(|b| *b == b'\n').count())
}

/// Pads each column to its widest cell. Separators are part of the cells.
fn align(rows: &[Vec<String>]) -> Vec<String> {
    let width = |column: usize| {
        rows.iter()
            .filter(|r| r.len() > column + 1)
            .filter_map(|r| r.get(column))
            .map(|c| c.chars().count())
            .filter(|w| *w <= WIDTH / 2)
            .max()
            .unwrap_or(0)
    };
    let widths: Vec<usize> = (0..rows.iter().map(Vec::len).max().unwrap_or(0)).map(width).collect();
    rows.iter()
        .map(|row| {
            let mut out = String::new();
            for (i, cell) in row.iter().enumerate() {
                out.push_str(cell);
                if i + 1 < row.len() && !cell.contains('\n') {
                    let pad = widths[i].saturating_sub(cell.chars().count());
                    out.push_str(&" ".repeat(pad));
                }
            }
            out.trim_end().to_owned()
        })
        .collect()
}
