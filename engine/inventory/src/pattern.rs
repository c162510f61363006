//! Host patterns with Ansible's meaning: `a:b`, `a,b`, `a:&b`, `a:!b`, globs, `~regex`, `a[0]`,
//! `a[1:3]`. Unlike in Ansible, names that match nothing are errors, and so is an empty pattern.

use indexmap::IndexSet;
use regex::Regex;
use runbook_model::host::HostName;

use crate::inventory::Inventory;
use crate::syntax::address::parse_address;
use crate::text::{nearest, printable};

/// Why a pattern matches no hosts.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error, miette::Diagnostic)]
pub enum PatternError {
    /// Only spaces and separators.
    #[error("the host pattern `{0}` is empty")]
    #[diagnostic(code(runbook::inventory::pattern_empty), help("`all` matches every host"))]
    Empty(String),
    /// Neither a host nor a group.
    #[error("`{pattern}` is not a host or group in the inventory")]
    #[diagnostic(code(runbook::inventory::pattern_unknown))]
    Unknown {
        /// The part that matches nothing.
        pattern: String,
        #[help]
        help: Option<String>,
    },
    /// A subscript past the end, or backwards.
    #[error("the subscript of `{pattern}` selects nothing (hosts to choose from: {count})")]
    #[diagnostic(
        code(runbook::inventory::pattern_subscript),
        help("the first is [0], the last is [-1], ranges are inclusive: [0:2]")
    )]
    Subscript {
        pattern: String,
        /// Number of hosts that the subscript selects from.
        count: usize,
    },
    /// Not a regular expression.
    #[error("`{pattern}` is not a valid pattern: {reason}")]
    #[diagnostic(
        code(runbook::inventory::pattern_regex),
        help(
            "regular expressions start with `~` and can't use look-around: exclude with `:!pattern` instead"
        )
    )]
    Regex { pattern: String, reason: String },
}

impl Inventory {
    /// The hosts that match a pattern. A name that matches nothing is an error; the result is empty
    /// only if the groups are empty or everything is excluded.
    pub fn hosts_matching(&self, pattern: &str) -> Result<Vec<HostName>, PatternError> {
        let parts = split(pattern);
        if parts.is_empty() {
            return Err(PatternError::Empty(printable(pattern)));
        }
        // Like Ansible: first all unions, then the intersections, then the exclusions.
        let mut unions = Vec::new();
        let mut intersections = Vec::new();
        let mut exclusions = Vec::new();
        for part in &parts {
            if let Some(part) = part.strip_prefix('&') {
                intersections.push(part);
            } else if let Some(part) = part.strip_prefix('!') {
                exclusions.push(part);
            } else {
                unions.push(part.as_str());
            }
        }
        if unions.is_empty() {
            unions.push("all");
        }
        let mut matching: IndexSet<&str> = IndexSet::new();
        for part in unions {
            matching.extend(self.resolve_part(part)?);
        }
        for part in intersections {
            let hosts = self.resolve_part(part)?;
            matching.retain(|host| hosts.contains(host));
        }
        for part in exclusions {
            let hosts = self.resolve_part(part)?;
            matching.retain(|host| !hosts.contains(host));
        }
        Ok(matching.into_iter().map(HostName::new).collect())
    }

    /// Resolves one part, without its `&` or `!`.
    fn resolve_part(&self, part: &str) -> Result<IndexSet<&str>, PatternError> {
        if let Some((name, _)) = self.hosts.get_key_value(part) {
            return Ok(IndexSet::from([name.as_str()]));
        }
        let Some((name, subscript)) = split_subscript(part) else {
            return self.match_names(part, part);
        };
        let matching = self.match_names(name, part)?;
        if matching.is_empty() {
            return Ok(matching);
        }
        let count = matching.len();
        let out_of_range = || PatternError::Subscript { pattern: printable(part), count };
        // Negative subscripts count from the end.
        let index = |i: i64| {
            let i = if i < 0 { i + count as i64 } else { i };
            usize::try_from(i).map_err(|_| out_of_range())
        };
        let first = index(subscript.first)?;
        let last = match subscript.last {
            None => first,
            Some(last) => index(last)?.min(count - 1),
        };
        if first > last || last >= count {
            return Err(out_of_range());
        }
        Ok(matching.into_iter().take(last + 1).skip(first).collect())
    }

    /// The hosts of all groups that match a name, and the hosts that match it themselves. `part` is
    /// for the error.
    fn match_names(&self, name: &str, part: &str) -> Result<IndexSet<&str>, PatternError> {
        let regex = name_regex(name)?;
        let groups: Vec<&str> = self.groups().filter(|g| regex.is_match(g)).collect();
        let mut hosts: IndexSet<&str> = IndexSet::new();
        for group in &groups {
            hosts.extend(self.hosts_below(group));
        }
        if groups.is_empty() || name.starts_with('~') || name.contains(['.', '?', '*', '[']) {
            let names = self.hosts.keys().map(String::as_str);
            hosts.extend(names.filter(|host| regex.is_match(host)));
        }
        if hosts.is_empty() && groups.is_empty() {
            return Err(PatternError::Unknown {
                pattern: printable(part),
                help: self.help_for_unknown(name),
            });
        }
        Ok(hosts)
    }

    fn help_for_unknown(&self, name: &str) -> Option<String> {
        let names = self.hosts.keys().map(String::as_str).chain(self.groups());
        if let Some(similar) = nearest(name, names) {
            return Some(runbook_text::suggest::question(&similar));
        }
        match name {
            name if name.starts_with('@') => {
                let file = printable(&name[1..]);
                Some(format!("to pass the hosts in a file: --limit \"$(paste -sd, {file})\""))
            }
            "localhost" | "127.0.0.1" | "::1" => {
                Some("add it to the inventory: `localhost ansible_connection=local`".into())
            }
            _ => None,
        }
    }
}

/// Splits a pattern at its commas. If it has none, splits it at colons, except those of ranges and
/// addresses.
fn split(pattern: &str) -> Vec<String> {
    let parts: Vec<&str> = if pattern.contains(',') {
        pattern.split(',').collect()
    } else if parse_address(pattern).is_some() {
        vec![pattern]
    } else {
        split_at_colons(pattern)
    };
    parts.into_iter().map(str::trim).filter(|p| !p.is_empty()).map(str::to_owned).collect()
}

/// Splits at colons and spaces that aren't in brackets.
fn split_at_colons(pattern: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = None;
    let mut at = 0;
    while let Some(c) = pattern[at..].chars().next() {
        let mut next = at + c.len_utf8();
        let in_part = match c {
            '[' => match pattern[at..].find(']') {
                Some(len) => {
                    next = at + len + 1;
                    true
                }
                None => false,
            },
            ']' | ':' => false,
            c => !c.is_whitespace(),
        };
        match (in_part, start) {
            (true, None) => start = Some(at),
            (false, Some(from)) => {
                parts.push(&pattern[from..at]);
                start = None;
            }
            _ => {}
        }
        at = next;
    }
    parts.extend(start.map(|from| &pattern[from..]));
    parts
}

struct Subscript {
    first: i64,
    /// The end of a range, which includes it.
    last: Option<i64>,
}

/// `name[1]`, `name[-1]`, `name[1:3]`, `name[1:]`, and the old form `name[1-3]`.
fn split_subscript(part: &str) -> Option<(&str, Subscript)> {
    if part.starts_with('~') {
        return None;
    }
    let (name, inner) = part.strip_suffix(']')?.rsplit_once('[')?;
    if name.is_empty() {
        return None;
    }
    let number =
        |t: &str| t.bytes().all(|b| b.is_ascii_digit()).then(|| t.parse::<i64>().ok()).flatten();
    let negative = || inner.strip_prefix('-').and_then(number).map(|i| -i);
    if let Some(first) = number(inner).or_else(negative) {
        return Some((name, Subscript { first, last: None }));
    }
    let (first, last) = inner.split_once([':', '-'])?;
    let first = number(first)?;
    let last = if last.is_empty() { -1 } else { number(last)? };
    let last = Some(last);
    Some((name, Subscript { first, last }))
}

/// A glob, or a regular expression after `~`.
fn name_regex(pattern: &str) -> Result<Regex, PatternError> {
    let regex = match pattern.strip_prefix('~') {
        // Python matches from the start of the name, not necessarily to its end.
        Some(regex) => format!("^(?:{regex})"),
        None => format!("^(?s:{})$", glob_to_regex(pattern)),
    };
    Regex::new(&regex).map_err(|error| {
        let text = error.to_string();
        let reason = text.lines().last().unwrap_or_default();
        PatternError::Regex {
            pattern: printable(pattern),
            reason: reason.trim_start_matches("error: ").to_owned(),
        }
    })
}

/// Whether a name matches a glob.
pub fn matches_glob(pattern: &str, name: &str) -> bool {
    name_regex(pattern.trim_start_matches('~')).is_ok_and(|regex| regex.is_match(name))
}

/// Python's `fnmatch`: `*`, `?`, `[seq]`, `[!seq]`. A bracket that is never closed is an ordinary
/// character.
fn glob_to_regex(pattern: &str) -> String {
    let mut regex = String::new();
    let mut rest = pattern;
    while let Some(c) = rest.chars().next() {
        rest = &rest[c.len_utf8()..];
        match c {
            '*' => regex.push_str(".*"),
            '?' => regex.push('.'),
            '[' => {
                let (negation, set) = match rest.strip_prefix('!') {
                    Some(set) => ("^", set),
                    None => ("", rest),
                };
                // A `]` at the start belongs to the set.
                match set.char_indices().skip(1).find(|(_, c)| *c == ']') {
                    Some((end, _)) => {
                        regex += &format!("[{negation}{}]", escape_set(&set[..end]));
                        rest = &set[end + 1..];
                    }
                    None => regex.push_str("\\["),
                }
            }
            c => regex += &regex::escape(c.encode_utf8(&mut [0; 4])),
        }
    }
    regex
}

/// Only `-` has a meaning in a set of `fnmatch`.
fn escape_set(set: &str) -> String {
    let mut escaped = String::new();
    for c in set.chars() {
        if matches!(c, '\\' | '[' | ']' | '^' | '&' | '~') {
            escaped.push('\\');
        }
        escaped.push(c);
    }
    escaped
}
