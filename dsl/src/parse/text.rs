//! Parses quoted text: escapes, expressions in braces, multi-line text.

use std::ops::Range;

use pest::Parser;
use pest::iterators::Pair;

use super::builder::AstBuilder;
use super::{Grammar, Rule, slips, syntax_errors};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::span::{Node, Span};

/// Converts a `text` pair to [`Expr::Text`].
pub(super) fn text(builder: &mut AstBuilder, pair: &Pair<'_, Rule>) -> Expr {
    let whole = pair.as_str();
    let parts = match whole.strip_prefix("\"\"\"").and_then(|t| t.strip_suffix("\"\"\"")) {
        Some(block) => vec![TextPart::Literal(dedent(block))],
        None => {
            let start = builder.span(pair).start + 1;
            let inner = whole.get(1..whole.len().saturating_sub(1)).unwrap_or_default();
            TextParser {
                builder,
                inner,
                source: &pair.as_span().get_input()[pair.as_span().start()..],
                start,
                at: 0,
                literal: String::new(),
                parts: Vec::new(),
            }
            .parse()
        }
    };
    Expr::Text(parts)
}

/// Removes the common indentation of multi-line text, an empty first line, and the indentation of
/// the last line: they belong to the runbook's layout.
fn dedent(block: &str) -> String {
    let Some(lines) = block.strip_prefix("\r\n").or_else(|| block.strip_prefix('\n')) else {
        return block.to_owned();
    };
    let lines: Vec<&str> = lines.split('\n').map(|l| l.strip_suffix('\r').unwrap_or(l)).collect();
    let depth = lines
        .iter()
        .filter(|l| !l.trim().is_empty())
        .map(|l| l.len() - l.trim_start_matches([' ', '\t']).len())
        .min()
        .unwrap_or(0);
    let cut: Vec<&str> =
        lines.iter().map(|l| if l.trim().is_empty() { "" } else { &l[depth..] }).collect();
    cut.join("\n")
}

struct TextParser<'a> {
    builder: &'a mut AstBuilder,
    /// Between the quotation marks.
    inner: &'a str,
    /// From the opening quotation mark to the end of the input.
    source: &'a str,
    /// Offset of `inner` in the source.
    start: usize,
    /// Offset in `inner`.
    at: usize,
    /// Plain text since the last expression.
    literal: String,
    parts: Vec<TextPart>,
}

impl TextParser<'_> {
    fn parse(mut self) -> Vec<TextPart> {
        while let Some(c) = self.inner[self.at..].chars().next() {
            let next = self.inner[self.at + c.len_utf8()..].chars().next();
            match (c, next) {
                ('\\', Some(escaped)) => self.parse_escape(escaped),
                ('{', Some('{')) | ('}', Some('}')) => {
                    self.literal.push(c);
                    self.at += 2;
                }
                ('{', _) => self.parse_expression(),
                // The brace belongs to an expression that a quotation mark has cut in two.
                ('}', _) if self.builder.has_reported(self.start + self.at) => self.at += 1,
                ('}', _) => {
                    self.report(
                        self.at..self.at + 1,
                        "unmatched `}` in this text",
                        "no `{` before it",
                        "write `}}` for a literal brace",
                    );
                    self.at += 1;
                }
                _ => {
                    self.literal.push(c);
                    self.at += c.len_utf8();
                }
            }
        }
        self.flush();
        self.parts
    }

    fn parse_escape(&mut self, escaped: char) {
        match escaped {
            'n' => self.literal.push('\n'),
            't' => self.literal.push('\t'),
            'r' => self.literal.push('\r'),
            '"' | '\\' => self.literal.push(escaped),
            _ => self.report(
                self.at..self.at + 1 + escaped.len_utf8(),
                &format!("`\\{escaped}` is not a valid escape"),
                "unknown escape",
                "a backslash must be followed by `\"`, `\\`, `n`, `t` or `r`; write `\\\\` for a backslash",
            ),
        }
        self.at += 1 + escaped.len_utf8();
    }

    fn parse_expression(&mut self) {
        let open = self.at;
        let Some(length) = self.inner[open..].find('}') else {
            match slips::quotes_in_braces(self.source, self.start - 1) {
                Some(slip) => self.builder.report(slip),
                None => self.report(
                    open..open + 1,
                    "`{` is not closed in this text",
                    "no `}` follows",
                    "close it with `}`, or write `{{` for a literal brace",
                ),
            }
            self.at = self.inner.len();
            return;
        };
        let inside = &self.inner[open + 1..open + length];
        self.at = open + length + 1;
        let offset = self.start + open + 1;
        if inside.trim().is_empty() {
            self.report(
                open..open + length + 1,
                "the braces are empty",
                "no value",
                "add a value, such as `{run.id}`, or write `{{}}` for literal braces",
            );
            return;
        }
        if inside.contains('\\') || inside.matches(['(', '[']).count() > super::scanner::MAX_DEPTH {
            self.report(
                open..open + length + 1,
                "this expression is too complex for text",
                "too complex",
                "define it with `let` and use that name here; for literal braces, as in JSON, write `{{` and `}}`",
            );
            return;
        }
        match Grammar::parse(Rule::only_expr, inside) {
            Ok(mut pairs) => {
                let expr = pairs.next().and_then(|p| p.into_inner().next());
                let outer = std::mem::replace(&mut self.builder.offset, offset);
                let value = expr.map(|e| self.builder.expr(e));
                self.builder.offset = outer;
                self.flush();
                if let Some(value) = value {
                    self.parts.push(TextPart::Expr(value));
                }
            }
            Err(error) => {
                let found = syntax_errors::from_pest_before(&error, inside, offset, "`}`")
                    .help("braces contain an expression; for literal braces, as in awk or JSON, write `{{` and `}}`");
                self.builder.report(found);
            }
        }
    }

    fn flush(&mut self) {
        if !self.literal.is_empty() {
            self.parts.push(TextPart::Literal(std::mem::take(&mut self.literal)));
        }
    }

    /// `range` is in `inner`.
    fn report(&mut self, range: Range<usize>, message: &str, label: &str, help: &str) {
        let span = Span { source: 0, start: self.start + range.start, end: self.start + range.end };
        self.builder.report(Diagnostic::new(Code::BadText, message, span).label(label).help(help));
    }
}

/// The text, if it contains no expressions.
pub(crate) fn plain(text: &Node<Expr>) -> Option<String> {
    match &text.value {
        Expr::Text(parts) => match parts.as_slice() {
            [] => Some(String::new()),
            [TextPart::Literal(literal)] => Some(literal.clone()),
            _ => None,
        },
        _ => None,
    }
}
