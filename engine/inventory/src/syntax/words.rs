//! Splits a line into words like Python's `shlex.split`. No Rust crate treats backslashes and a `#`
//! inside a word the same way.

use std::ops::Range;

/// A word without its quotes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Word {
    pub text: String,
    /// Byte range in the line.
    pub span: Range<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Words {
    pub words: Vec<Word>,
    /// Position of a `#` inside the last word: the rest of the word was ignored as a comment.
    pub comment_in_word: Option<usize>,
}

/// Why a line can't be split, and where.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SplitError {
    UnclosedQuote(usize),
    TrailingBackslash(usize),
}

enum LexerState {
    BetweenWords,
    Word,
    /// The quote, and where it was opened.
    Quote(char, usize),
    /// After a backslash: the quote around it, and where the backslash is.
    Escape(Option<(char, usize)>, usize),
}

/// Splits a line. If `comments` is set, `#` starts a comment.
pub fn split(line: &str, comments: bool) -> Result<Words, SplitError> {
    let mut out = Words::default();
    let mut word = Word::default();
    let mut quoted = false;
    let mut state = LexerState::BetweenWords;
    for (at, c) in line.char_indices() {
        let blank = matches!(c, ' ' | '\t' | '\r' | '\n');
        state = match state {
            LexerState::BetweenWords | LexerState::Word if blank => {
                finish(&mut out, &mut word, &mut quoted, at);
                LexerState::BetweenWords
            }
            LexerState::BetweenWords | LexerState::Word if comments && c == '#' => {
                if matches!(state, LexerState::Word) {
                    out.comment_in_word = Some(at);
                    finish(&mut out, &mut word, &mut quoted, at);
                }
                return Ok(out);
            }
            LexerState::BetweenWords | LexerState::Word => {
                if matches!(state, LexerState::BetweenWords) {
                    word.span.start = at;
                }
                match c {
                    '\\' => LexerState::Escape(None, at),
                    '\'' | '"' => {
                        quoted = true;
                        LexerState::Quote(c, at)
                    }
                    c => {
                        word.text.push(c);
                        LexerState::Word
                    }
                }
            }
            LexerState::Quote(q, _) if c == q => LexerState::Word,
            LexerState::Quote('"', from) if c == '\\' => LexerState::Escape(Some(('"', from)), at),
            LexerState::Quote(q, from) => {
                word.text.push(c);
                LexerState::Quote(q, from)
            }
            LexerState::Escape(None, _) => {
                word.text.push(c);
                LexerState::Word
            }
            LexerState::Escape(Some((q, from)), _) => {
                if c != '\\' && c != q {
                    word.text.push('\\');
                }
                word.text.push(c);
                LexerState::Quote(q, from)
            }
        };
    }
    match state {
        LexerState::BetweenWords => {}
        LexerState::Word => finish(&mut out, &mut word, &mut quoted, line.len()),
        LexerState::Quote(_, at) => return Err(SplitError::UnclosedQuote(at)),
        LexerState::Escape(_, at) => return Err(SplitError::TrailingBackslash(at)),
    }
    Ok(out)
}

fn finish(out: &mut Words, word: &mut Word, quoted: &mut bool, at: usize) {
    if !word.text.is_empty() || *quoted {
        word.span.end = at;
        out.words.push(std::mem::take(word));
    }
    *quoted = false;
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(line: &str) -> Vec<String> {
        split(line, true).unwrap().words.into_iter().map(|w| w.text).collect()
    }

    /// The expected values come from `shlex.split(line, comments=True)` of Python 3.11.
    #[test]
    fn splits_like_python() {
        assert_eq!(words("h a=1 b='x y' c=\"p q\""), ["h", "a=1", "b=x y", "c=p q"]);
        assert_eq!(words("h a=b#c d=e"), ["h", "a=b"]);
        assert_eq!(words("h a='b#c' # end"), ["h", "a=b#c"]);
        assert_eq!(words(r"h a=x\y b=\\ c='\n' d=\'"), ["h", "a=xy", r"b=\", r"c=\n", "d='"]);
        assert_eq!(words(r#"h a="x\"y\n\\""#), ["h", "a=x\"y\\n\\"]);
        assert_eq!(words("h a='' ''"), ["h", "a=", ""]);
        assert_eq!(words("h a='x'\"y\"z"), ["h", "a=xyz"]);
        assert_eq!(words(r"h \#x"), ["h", "#x"]);
        assert_eq!(split("h a='x", true), Err(SplitError::UnclosedQuote(4)));
        assert_eq!(split(r#"h a="x\"#, true), Err(SplitError::TrailingBackslash(6)));
        assert_eq!(split("h a=b#c", true).unwrap().comment_in_word, Some(5));
        assert_eq!(split("h a=b #c", true).unwrap().comment_in_word, None);
    }
}
