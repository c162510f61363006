//! Splits text into lines and strips them like Python.

/// A line without its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TextLine<'a> {
    /// Byte offset in the text.
    pub start: usize,
    pub text: &'a str,
}

/// Python's `str.splitlines`.
pub fn lines(text: &str) -> impl Iterator<Item = TextLine<'_>> {
    let mut next = 0;
    std::iter::from_fn(move || {
        let start = next;
        let rest = text.get(next..).filter(|rest| !rest.is_empty())?;
        let (line, after) = rest.split_at(rest.find(is_line_end).unwrap_or(rest.len()));
        let end = match after.starts_with("\r\n") {
            true => 2,
            false => after.chars().next().map_or(0, char::len_utf8),
        };
        next += line.len() + end;
        Some(TextLine { start, text: line })
    })
}

fn is_line_end(c: char) -> bool {
    matches!(
        c,
        '\n' | '\r' | '\x0b' | '\x0c' | '\x1c'..='\x1e' | '\u{85}' | '\u{2028}' | '\u{2029}'
    )
}

/// Python's `str.strip`: the text, and how many bytes were removed before it.
pub fn strip(text: &str) -> (usize, &str) {
    let space = |c: char| c.is_whitespace() || matches!(c, '\x1c'..='\x1f');
    let tail = text.trim_start_matches(space);
    (text.len() - tail.len(), tail.trim_end_matches(space))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_like_python() {
        let split = |t| lines(t).map(|l| (l.start, l.text)).collect::<Vec<_>>();
        assert_eq!(split("a\r\nb\rc\n\nd"), [(0, "a"), (3, "b"), (5, "c"), (7, ""), (8, "d")]);
        assert_eq!(split("a\u{2028}b\x0b"), [(0, "a"), (4, "b")]);
        assert_eq!(split(""), []);
    }
}
