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

/// Replaces the last line that matches the pattern or already is `line`. If there is none, adds
/// `line` at the end. Without `line`, removes all lines that match. An invalid pattern matches
/// nothing.
pub fn with_line(text: &str, line: Option<&str>, pattern: Option<&str>) -> String {
    let pattern = pattern.and_then(|pattern| compile(pattern).ok());
    let matches = |old: &str| pattern.as_ref().is_some_and(|p| p.is_match(old.as_bytes()));
    let mut lines: Vec<&str> = text.split_terminator('\n').collect();
    let Some(line) = line else {
        if !lines.iter().any(|old| matches(old)) {
            return text.to_owned();
        }
        lines.retain(|old| !matches(old));
        return lines.iter().flat_map(|old| [old, "\n"]).collect();
    };
    match lines.iter_mut().rfind(|old| **old == line || matches(old)) {
        Some(old) if *old == line => return text.to_owned(),
        Some(old) => *old = line,
        None => lines.push(line),
    }
    lines.join("\n") + "\n"
}
