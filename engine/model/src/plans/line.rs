//! What `line` does to a text. Hosts do the same with `grep -P`.

use regex::bytes::{Regex, RegexBuilder};

/// Compiles a pattern that matches bytes, as it does on hosts.
///
/// # Errors
/// It isn't a regular expression.
pub fn compile(pattern: &str) -> Result<Regex, regex::Error> {
    RegexBuilder::new(pattern).unicode(false).build()
}

/// A pattern that matches exactly this line.
pub fn exactly(line: &str) -> String {
    format!("^{}$", regex::escape(line))
}

/// What every line that matches starts with. A loop tries a new pattern on all lines in each round, and
/// this rules out most of them at a fraction of the cost.
fn fixed_start(pattern: &str) -> String {
    let mut start = String::new();
    let Some(rest) = pattern.strip_prefix('^').filter(|_| !pattern.contains('|')) else {
        return start;
    };
    let mut chars = rest.chars();
    loop {
        match chars.next() {
            Some(c) if c.is_ascii_alphanumeric() || "_-/=: ".contains(c) => start.push(c),
            Some('\\') if chars.next() == Some('.') => start.push('.'),
            // The last character may be optional.
            _ => {
                start.pop();
                return start;
            }
        }
    }
}

/// Replaces the last line that matches the pattern or already is `line`. If there is none, adds
/// `line` at the end. Without `line`, removes all lines that match. An invalid pattern matches
/// nothing.
pub fn with_line(text: &str, line: Option<&str>, pattern: Option<&str>) -> String {
    let pattern = pattern.and_then(|pattern| Some((fixed_start(pattern), compile(pattern).ok()?)));
    let matches = |old: &str| match &pattern {
        Some((start, pattern)) => old.starts_with(start) && pattern.is_match(old.as_bytes()),
        None => false,
    };
    let Some(line) = line else {
        let mut lines: Vec<&str> = text.split_terminator('\n').collect();
        let count = lines.len();
        lines.retain(|old| !matches(old));
        if lines.len() == count {
            return text.to_owned();
        }
        return lines.iter().flat_map(|old| [old, "\n"]).collect();
    };
    if text.is_empty() {
        return [line, "\n"].concat();
    }
    let lines = text.strip_suffix('\n').unwrap_or(text);
    // A search for the text is much faster than a look at each line.
    if pattern.is_none() && !lines.contains(line) {
        return [lines, "\n", line, "\n"].concat();
    }
    let mut end = lines.len();
    for old in lines.rsplit('\n') {
        if old == line {
            return text.to_owned();
        }
        let start = end - old.len();
        if matches(old) {
            return [&lines[..start], line, &lines[end..], "\n"].concat();
        }
        end = start.saturating_sub(1);
    }
    [lines, "\n", line, "\n"].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaces_the_last_match_or_adds_the_line() {
        for (text, pattern, expected) in [
            ("", None, "x\n"),
            ("\n", None, "\nx\n"),
            ("a", None, "a\nx\n"),
            ("ax\nxa", None, "ax\nxa\nx\n"),
            ("x\na", None, "x\na"),
            ("a\nb\na\nc", Some("a"), "a\nb\nx\nc\n"),
            ("a\nx\n", Some("a"), "a\nx\n"),
            ("\nb\n", Some("^$"), "x\nb\n"),
            ("a.c\n", Some(r"^a\.b?c"), "x\n"),
            ("c\n", Some("^ab|c"), "x\n"),
        ] {
            assert_eq!(with_line(text, Some("x"), pattern), expected, "{text:?}");
        }
    }
}
