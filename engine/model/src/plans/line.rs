//! What `line` does to a text. Hosts do the same with `grep -P`.

use std::collections::HashSet;
use std::sync::Arc;

use regex::bytes::{Regex, RegexBuilder};
use sha2::{Digest as _, Sha256};

use crate::facts::FileFacts;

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

/// The lines and the unfinished digest of a predicted file. Without them, a loop that appends lines
/// would search and hash the whole file in each round.
#[derive(Clone, Debug, Default)]
pub struct LineIndex {
    lines: Arc<HashSet<String>>,
    digest: Sha256,
}

/// It only repeats the file's content.
impl PartialEq for LineIndex {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LineIndex {}

impl LineIndex {
    pub(crate) fn sha256(&self) -> String {
        hex::encode(self.digest.clone().finalize())
    }

    /// Adds whole lines at the end of the file.
    fn append(&mut self, text: &str) {
        self.digest.update(text);
        Arc::make_mut(&mut self.lines).extend(text.split_terminator('\n').map(str::to_owned));
    }
}

impl FileFacts {
    fn line_index(&self) -> Option<&LineIndex> {
        self.lines.as_deref().filter(|index| self.sha256 == Some(index.sha256()))
    }

    /// [`with_line`] for this file's content. None if that is unknown.
    pub fn with_line(&self, line: Option<&str>, pattern: Option<&str>) -> Option<String> {
        let text = self.content.as_deref()?;
        Some(match (line, pattern, self.line_index()) {
            (Some(line), None, Some(index)) if !index.lines.contains(line) => {
                [text, line, "\n"].concat()
            }
            _ => with_line(text, line, pattern),
        })
    }

    /// The index for the file's `new` content, if that only has further lines.
    pub(crate) fn take_index_for(&mut self, new: &str) -> Option<LineIndex> {
        let old =
            self.content.as_deref().filter(|old| old.ends_with('\n') && new.ends_with('\n'))?;
        let added = new.strip_prefix(old)?;
        let is_current = self.line_index().is_some();
        let mut index = self.lines.take().filter(|_| is_current).map(|index| *index);
        let whole = || {
            let mut index = LineIndex::default();
            index.append(old);
            index
        };
        index.get_or_insert_with(whole).append(added);
        index
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::action::{Access, Action};
    use crate::facts::{HostFacts, sha256};

    #[test]
    fn a_predicted_file_is_the_same_with_its_index() {
        let mut host = HostFacts::default();
        let mut text = String::new();
        let edits =
            [("a", ""), ("b", ""), ("c", ""), ("b", ""), ("d", "^b"), ("b", ""), ("e", "^z")];
        for (line, pattern) in edits {
            let pattern = Some(pattern).filter(|pattern| !pattern.is_empty());
            text = with_line(&text, Some(line), pattern);
            let action = Action::Line {
                path: "/f".to_owned(),
                line: Some(line.to_owned()),
                pattern: pattern.map(str::to_owned),
                access: Access { mode: 0o644, owner: None, group: None },
            };
            crate::effects::apply(&mut host, &action);
            assert_eq!(host.files["/f"].content.as_ref(), Some(&text));
            assert_eq!(host.files["/f"].sha256, Some(sha256(text.as_bytes())));
        }
        assert!(host.files["/f"].line_index().is_some());
    }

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
