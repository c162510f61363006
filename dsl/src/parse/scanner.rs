//! Scans text before it's parsed: comments, unclosed text and brackets, invisible characters.

use runbook_text::invisible::is_invisible;

use crate::ast::Comment;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::Span;

/// Deepest nesting of brackets.
pub(super) const MAX_DEPTH: usize = 32;

#[derive(Debug, Default)]
pub(super) struct ScannedText {
    /// The text for the parser: comments and unusual whitespace are replaced by as many spaces.
    pub text: String,
    pub comments: Vec<Comment>,
    pub problems: Vec<Diagnostic>,
}

/// Scans a text. Don't parse it if there are problems.
pub(super) fn scan(text: &str) -> ScannedText {
    let mut scanner = SourceScanner {
        text,
        at: 0,
        open: Vec::new(),
        suspect: None,
        blanked: text.as_bytes().to_vec(),
        out: ScannedText::default(),
    };
    scanner.run();
    let SourceScanner { mut out, blanked, .. } = scanner;
    // Only whole characters were replaced by spaces, so this is valid UTF-8.
    out.text = String::from_utf8(blanked)
        .unwrap_or_else(|e| String::from_utf8_lossy(e.as_bytes()).into_owned());
    out
}

struct SourceScanner<'a> {
    text: &'a str,
    at: usize,
    /// Open brackets and their offsets. `\0` marks what may be a brace in unclosed text.
    open: Vec<(usize, char)>,
    /// Offsets of the first `{` whose `}` is indented less, and of that `}`: a sign that a `}` is
    /// missing in between.
    suspect: Option<(usize, usize)>,
    /// The text for the parser.
    blanked: Vec<u8>,
    out: ScannedText,
}

impl SourceScanner<'_> {
    fn run(&mut self) {
        while let Some(c) = self.text[self.at..].chars().next() {
            match c {
                '#' => self.scan_comment(),
                '"' if self.text[self.at..].starts_with("\"\"\"") => self.scan_block_text(),
                '"' => self.scan_line_text(),
                '{' | '(' | '[' => self.open_bracket(c),
                '}' | ')' | ']' => self.close_bracket(c),
                _ => self.scan_character(c),
            }
        }
        self.report_unclosed_brackets();
    }

    fn scan_comment(&mut self) {
        let start = self.at;
        let end = self.text[start..].find('\n').map_or(self.text.len(), |n| start + n);
        let line_start = self.text[..start].rfind('\n').map_or(0, |i| i + 1);
        let text = self.text[start..end].trim_end();
        self.reject_invisible(start, end);
        self.blank(start, end);
        self.out.comments.push(Comment {
            text: text.to_owned(),
            span: span(start, start + text.len()),
            own_line: self.text[line_start..start].trim_start_matches('\u{FEFF}').trim().is_empty(),
        });
        self.at = end;
    }

    fn scan_block_text(&mut self) {
        let start = self.at;
        match self.text[start + 3..].find("\"\"\"") {
            Some(n) => {
                self.at = start + 3 + n + 3;
                self.reject_invisible(start, self.at);
            }
            None => {
                self.report(
                    Diagnostic::new(
                        Code::UnclosedText,
                        "multi-line text is not closed",
                        span(start, start + 3),
                    )
                    .label("opened here")
                    .help("end it with `\"\"\"`"),
                );
                self.at = self.text.len();
            }
        }
    }

    fn scan_line_text(&mut self) {
        let start = self.at;
        let mut escaped = false;
        for (i, c) in self.text[start + 1..].char_indices() {
            let here = start + 1 + i;
            match c {
                '\n' => {
                    self.report_unclosed_text(start, here);
                    return;
                }
                '"' if !escaped => {
                    self.at = here + 1;
                    self.reject_invisible(start, self.at);
                    return;
                }
                _ => escaped = c == '\\' && !escaped,
            }
        }
        self.report_unclosed_text(start, self.text.len());
    }

    fn report_unclosed_text(&mut self, start: usize, end: usize) {
        let shown = start + self.text[start..end].trim_end().len();
        self.report(
            Diagnostic::new(Code::UnclosedText, "text is not closed", span(start, shown))
                .label("no closing `\"` on this line")
                .help("end it with `\"`, or use `\"\"\"` for multi-line text"),
        );
        // The rest of the line may or may not belong to the text. Continue on the next line as if
        // it hadn't opened a bracket.
        let opened = self.text[start..end].matches('{').count();
        let closed = self.text[start..end].matches('}').count();
        if opened > closed {
            self.open.push((end, '\0'));
        }
        self.at = end;
    }

    fn blank(&mut self, start: usize, end: usize) {
        self.blanked[start..end].fill(b' ');
    }

    fn open_bracket(&mut self, c: char) {
        if self.open.len() == MAX_DEPTH {
            self.report(
                Diagnostic::new(
                    Code::TooDeep,
                    format!("brackets are nested more than {MAX_DEPTH} deep"),
                    span(self.at, self.at + 1),
                )
                .label("too deep"),
            );
        }
        self.open.push((self.at, c));
        self.at += 1;
    }

    fn close_bracket(&mut self, c: char) {
        let at = self.at;
        self.at += 1;
        match self.open.last().copied() {
            Some((_, '\0')) => {
                self.open.pop();
            }
            Some((opened_at, open)) if closing_bracket(open) == c => {
                self.open.pop();
                if c == '}'
                    && self.is_first_on_line(at)
                    && self.indent_at(at) < self.indent_at(opened_at)
                {
                    self.suspect.get_or_insert((opened_at, at));
                }
            }
            Some((opened_at, open)) => {
                // Close the nearest matching bracket. If there is none, this one is unmatched.
                let matching = self.open.iter().rposition(|(_, o)| closing_bracket(*o) == c);
                let diagnostic = match matching {
                    Some(depth) => {
                        self.open.truncate(depth);
                        Diagnostic::new(
                            Code::UnclosedBracket,
                            format!("`{open}` is not closed"),
                            span(opened_at, opened_at + 1),
                        )
                        .label("opened here")
                        .with_label(
                            span(at, at + 1),
                            format!("expected `{}` before this", closing_bracket(open)),
                        )
                        .help(format!("close it with `{}`", closing_bracket(open)))
                    }
                    None => Diagnostic::new(
                        Code::UnmatchedBracket,
                        format!("unmatched `{c}`"),
                        span(at, at + 1),
                    )
                    .label("nothing to close")
                    .help("remove it, or add the opening bracket"),
                };
                self.report(diagnostic);
            }
            None => self.report(
                Diagnostic::new(
                    Code::UnmatchedBracket,
                    format!("unmatched `{c}`"),
                    span(at, at + 1),
                )
                .label("nothing to close")
                .help("remove it, or check whether a bracket above is closed too early"),
            ),
        }
    }

    fn scan_character(&mut self, c: char) {
        let end = self.at + c.len_utf8();
        let in_brackets = matches!(self.open.last(), Some((_, '(' | '[')));
        if matches!(c, '\t' | '\r') || (c == '\n' && in_brackets) {
            self.blank(self.at, end);
        }
        if c.is_ascii_graphic() || matches!(c, ' ' | '\t' | '\r' | '\n') {
            self.at = end;
            return;
        }
        if let Some(help) = quote_help(c) {
            // Typographic quotes come in pairs; report only one per line.
            let line_end = self.text[self.at..].find('\n').map_or(self.text.len(), |n| self.at + n);
            self.report(
                Diagnostic::new(
                    Code::BadCharacter,
                    format!("`{c}` is not a valid quotation mark"),
                    span(self.at, end),
                )
                .label("typographic quotation mark")
                .help(help),
            );
            self.at = line_end;
            return;
        }
        let first_bom = self.at == 0 && c == '\u{FEFF}';
        if !first_bom {
            self.reject_invisible(self.at, end);
        }
        self.at = end;
    }

    /// Rejects invisible characters, because reviewers can't see them.
    fn reject_invisible(&mut self, start: usize, end: usize) {
        let plain = |b: u8| matches!(b, b' '..=b'~' | b'\t' | b'\n' | b'\r');
        if self.text.as_bytes()[start..end].iter().all(|b| plain(*b)) {
            return;
        }
        let found = self.text[start..end]
            .char_indices()
            .find(|(_, c)| is_hidden(*c))
            .map(|(i, c)| (start + i, c));
        if let Some((at, c)) = found {
            self.report(
                Diagnostic::new(
                    Code::BadCharacter,
                    format!("invisible character U+{:04X}", c as u32),
                    span(at, at + c.len_utf8()),
                )
                .label("reviewers can't see this")
                .help("remove it"),
            );
        }
    }

    fn report_unclosed_brackets(&mut self) {
        let mut left: Vec<(usize, char)> = std::mem::take(&mut self.open);
        left.retain(|(_, open)| *open != '\0');
        // A bracket is missing somewhere in the outermost block. The indentation shows better where
        // than the end of the file.
        if let (Some(first), Some((opened_at, close))) = (left.first().copied(), self.suspect)
            && first.1 == '{'
        {
            left.remove(0);
            self.report(
                Diagnostic::new(
                    Code::UnclosedBracket,
                    "`{` is not closed",
                    span(opened_at, opened_at + 1),
                )
                .label("opened here")
                .with_label(
                    span(close, close + 1),
                    "the indentation suggests that this closes an outer block",
                )
                .help("close it with `}`"),
            );
        }
        for (at, open) in left {
            self.report(
                Diagnostic::new(
                    Code::UnclosedBracket,
                    format!("`{open}` is not closed"),
                    span(at, at + 1),
                )
                .label("opened here")
                .help(format!("close it with `{}`", closing_bracket(open))),
            );
        }
    }

    fn is_first_on_line(&self, at: usize) -> bool {
        self.text[self.line_start(at)..at].trim().is_empty()
    }

    fn indent_at(&self, at: usize) -> usize {
        indent(&self.text[self.line_start(at)..])
    }

    fn line_start(&self, at: usize) -> usize {
        self.text[..at].rfind('\n').map_or(0, |i| i + 1)
    }

    fn report(&mut self, diagnostic: Diagnostic) {
        // Don't report thousands of problems for a garbage file.
        if self.out.problems.len() < 20 {
            self.out.problems.push(diagnostic);
        }
    }
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start_matches([' ', '\t']).len()
}

fn closing_bracket(open: char) -> char {
    match open {
        '{' => '}',
        '(' => ')',
        _ => ']',
    }
}

fn quote_help(c: char) -> Option<&'static str> {
    match c {
        '\u{201C}' | '\u{201D}' | '\u{201E}' | '\u{00AB}' | '\u{00BB}' | '\u{300C}'
        | '\u{300D}' | '\u{2018}' | '\u{2019}' => Some("use the straight quotation mark `\"`"),
        _ => None,
    }
}

/// Control characters (except tab and line breaks) and invisible characters.
pub(crate) fn is_hidden(c: char) -> bool {
    (c.is_control() && !matches!(c, '\t' | '\n' | '\r')) || is_invisible(c)
}

fn span(start: usize, end: usize) -> Span {
    Span { source: 0, start, end }
}
