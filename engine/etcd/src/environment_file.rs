//! Environment files, as systemd reads them (`EnvironmentFile=`). Values are quoted so that a POSIX
//! shell reads them alike.

use std::ops::Range;

use crate::Settings;

/// Quotes a value for `NAME=VALUE`, if necessary. The value must not contain line breaks.
pub fn quote(value: &str) -> String {
    let needs_no_quotes = |c: char| c.is_alphanumeric() || "_./:,=@%+-[]".contains(c);
    if value.chars().all(needs_no_quotes) {
        return value.to_owned();
    }
    // Not single quotes: systemd and sh disagree on what may follow them.
    double_quote(value)
}

pub(crate) fn double_quote(value: &str) -> String {
    let mut out = String::with_capacity(value.len() + 2);
    out.push('"');
    for c in value.chars() {
        if matches!(c, '\\' | '"' | '$' | '`') {
            out.push('\\');
        }
        out.push(c);
    }
    out.push('"');
    out
}

/// The value that an environment file sets for a flag of etcd, such as `data-dir`.
pub fn get(text: &str, flag: &str) -> Option<String> {
    let settings = Settings::from_environment_file(text, "");
    settings.get(flag).map(str::to_owned)
}

/// A variable that an environment file sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EnvironmentVariable<'a> {
    /// Line number, from 1.
    pub line: usize,
    pub name: &'a str,
    /// Without quotes.
    pub value: String,
    /// Where the value is written, with its quotes.
    pub(crate) value_at: Range<usize>,
    /// Where the name starts.
    pub(crate) at: usize,
}

/// All variables that an environment file sets, in order.
pub fn variables(text: &str) -> impl Iterator<Item = EnvironmentVariable<'_>> {
    let mut at = 0;
    let mut line = 1;
    std::iter::from_fn(move || {
        while at < text.len() {
            let start = at;
            let start_line = line;
            let rest = &text[start..];
            let first = rest.split(['\n', '\r']).next().unwrap_or(rest);
            let is_comment = first.trim_start().starts_with(['#', ';']);
            let name = first.split_once('=').filter(|_| !is_comment);
            let Some((name, _)) = name else {
                at += first.len() + 1;
                line += usize::from(rest[first.len()..].starts_with('\n'));
                continue;
            };
            let (value, value_at) = read_value(text, start + name.len() + 1);
            at = value_at.end;
            line += text[start..at].matches('\n').count();
            return Some(EnvironmentVariable {
                line: start_line,
                name: name.trim(),
                value,
                value_at,
                at: start + name.len() - name.trim_start().len(),
            });
        }
        None
    })
}

/// Reads the value that follows a `=`. It may have several lines, if they are quoted or end in `\`.
fn read_value(text: &str, start: usize) -> (String, Range<usize>) {
    let mut value = String::new();
    // The length of the value without the whitespace at its end.
    let mut kept = 0;
    let mut at: Option<Range<usize>> = None;
    let mut quote: Option<char> = None;
    let mut is_plain = false;
    let mut chars = text[start..].char_indices().peekable();
    while let Some((index, c)) = chars.next() {
        let is_space = c.is_ascii_whitespace() && quote.is_none();
        match (quote, c) {
            (None, '\n' | '\r') => break,
            (None, '"' | '\'') if !is_plain => quote = Some(c),
            (None, _) if is_space && !is_plain => continue,
            (Some(open), c) if c == open => quote = None,
            (Some('"') | None, '\\') => {
                is_plain = quote.is_none();
                match chars.next() {
                    Some((_, '\n')) | None => {}
                    Some((_, c)) => {
                        if quote.is_some() && !matches!(c, '\\' | '"' | '$' | '`') {
                            value.push('\\');
                        }
                        value.push(c);
                    }
                }
            }
            (_, c) => {
                is_plain = quote.is_none();
                value.push(c);
            }
        }
        if !is_space {
            kept = value.len();
            let end = chars.peek().map_or(text.len(), |(next, _)| start + next);
            at = Some(at.map_or(start + index, |at| at.start)..end);
        }
    }
    value.truncate(kept);
    (value, at.unwrap_or(start..start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quoted_values_are_read_alike_by_sh() {
        for value in [
            "etcd1",
            "https://[fe80::1]:2380",
            "a=https://1:2380,b=https://2:2380",
            "$(touch /tmp/x)",
            "'; rm -rf /",
            "{{ 7*7 }}",
            "back\\slash \"quoted\" `tick` #no comment",
        ] {
            let line = format!("ETCD_NAME={}\n", quote(value));
            assert_eq!(get(&line, "name").as_deref(), Some(value), "{line}");
            let out = std::process::Command::new("sh")
                .args(["-c", &format!("{line} printf %s \"$ETCD_NAME\"")])
                .output()
                .unwrap();
            assert_eq!(String::from_utf8_lossy(&out.stdout), value, "{line}");
        }
    }

    #[test]
    fn last_assignment_wins_and_comments_are_ignored() {
        let text =
            "# ETCD_NAME=0\nETCD_NAME=1\nETCD_WAL_DIR='a b'\n ETCD_NAME = 2 \nETCD_METRICS=\n";
        assert_eq!(get(text, "name").as_deref(), Some("2"));
        assert_eq!(get(text, "wal-dir").as_deref(), Some("a b"));
        assert_eq!(get(text, "metrics"), None);
    }

    #[test]
    fn reads_values_as_systemd_does() {
        let text =
            "A=1 \\\n 2\n; B=0\r\nB = \"x\ny\" 'z' # \nC=a\"b\"c\nno variable\nD=\nE='\\n'\"\\n\"";
        let found = variables(text).map(|v| (v.line, v.name, v.value));
        let found: Vec<_> = found.collect();
        let expected = [
            (1, "A", "1  2"),
            (4, "B", "x\nyz#"),
            (6, "C", "a\"b\"c"),
            (8, "D", ""),
            (9, "E", "\\n\\n"),
        ];
        assert_eq!(found, expected.map(|(l, n, v)| (l, n, v.to_owned())));
    }
}
