//! Splits any text into tokens. No token is longer than a line.

use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TokenKind {
    Word,
    Number,
    /// Quoted text. Expressions in braces interrupt it with tokens of their own.
    Text,
    Comment,
    Punctuation,
}

#[derive(Clone, Copy, Debug)]
pub struct Token {
    pub kind: TokenKind,
    pub start: usize,
    pub end: usize,
    /// Only for the first token of a line, unless that line is inside of quoted text.
    pub indent: Option<usize>,
}

impl Token {
    pub fn bytes(&self) -> Range<usize> {
        self.start..self.end
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mode {
    Code,
    /// Between braces in quoted text.
    Expression,
    MultilineText,
}

const TRIPLE_QUOTE: &str = "\"\"\"";

pub fn is_word_char(c: char) -> bool {
    c.is_ascii_alphanumeric() || matches!(c, '_' | '-')
}

pub fn tokenize(text: &str) -> Vec<Token> {
    let mut tokens = Vec::new();
    let mut mode = Mode::Code;
    let mut line_start = 0;
    for whole_line in text.split_inclusive('\n') {
        let line = whole_line.trim_end();
        let mut rest = line.trim_start_matches([' ', '\t', '\u{FEFF}']);
        let mut indent = (mode == Mode::Code).then_some(line.len() - rest.len());
        while let Some(first) = rest.chars().next() {
            let (kind, length) = next_token(first, rest, &mut mode);
            let start = line_start + line.len() - rest.len();
            tokens.push(Token { kind, start, end: start + length, indent: indent.take() });
            rest = rest[length..].trim_ascii_start();
        }
        if mode == Mode::Expression {
            mode = Mode::Code;
        }
        line_start += whole_line.len();
    }
    tokens
}

/// The kind and length of the token at the start of the rest of a line.
fn next_token(first: char, rest: &str, mode: &mut Mode) -> (TokenKind, usize) {
    let word = || rest.find(|c| !is_word_char(c)).unwrap_or(rest.len());
    let (length, next) = match (*mode, first) {
        (Mode::MultilineText, _) => match rest.find(TRIPLE_QUOTE) {
            Some(at) => (at + TRIPLE_QUOTE.len(), Mode::Code),
            None => (rest.len(), Mode::MultilineText),
        },
        (Mode::Code, '"') if rest.starts_with(TRIPLE_QUOTE) => {
            (TRIPLE_QUOTE.len(), Mode::MultilineText)
        }
        (Mode::Code, '"') | (Mode::Expression, '{' | '}') => quoted_text(rest),
        (Mode::Expression, '"') => (1, Mode::Code),
        (Mode::Code, '#') => return (TokenKind::Comment, rest.len()),
        (_, '0'..='9') => return (TokenKind::Number, word()),
        (_, 'a'..='z' | 'A'..='Z' | '_') => return (TokenKind::Word, word()),
        _ => return (TokenKind::Punctuation, first.len_utf8()),
    };
    *mode = next;
    (TokenKind::Text, length)
}

/// The length of text up to its end or its next expression, and which of them follows.
fn quoted_text(rest: &str) -> (usize, Mode) {
    let mut at = 1;
    loop {
        match rest.as_bytes()[at..] {
            [] => return (at, Mode::Code),
            [b'\\', _, ..] | [b'{', b'{', ..] => at += 2,
            [b'"', ..] => return (at + 1, Mode::Code),
            [b'{', ..] => return (at + 1, Mode::Expression),
            _ => at += 1,
        }
    }
}
