//! Host addresses in inventories: `etcd[1:3]:2222` is three hosts with a port.

use std::net::Ipv6Addr;

use crate::problem_kind::{ProblemKind, RangeError};
use crate::text::printable;

/// Maximum number of hosts that one name or range may expand to.
const MAX_HOSTS: usize = 100_000;

/// A host and its port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// May contain ranges.
    pub host: String,
    pub port: Option<u64>,
}

impl Address {
    /// A name without a port.
    pub fn plain(name: &str) -> Self {
        Self { host: name.to_owned(), port: None }
    }
}

/// The names that a word such as `etcd[1:3]:2222` expands to, and their port.
pub fn expand_hosts(word: &str) -> Result<(Vec<String>, Option<u64>), ProblemKind> {
    // Anything that isn't an address, such as `h1:22:33`, is a plain name.
    let address = parse_address(word).unwrap_or_else(|| Address::plain(word));
    let names = if address.host.contains('[') {
        expand_ranges(&address.host).map_err(|invalid| ProblemKind::Range {
            range: format!("[{}]", invalid.range),
            error: invalid.error,
        })?
    } else {
        vec![address.host]
    };
    let invalid = |reason| Err(ProblemKind::HostName { name: printable(word), reason });
    if word.trim().ends_with(':') && address.port.is_none() {
        return invalid("it ends with `:`, but no port follows");
    }
    if names.iter().any(|n| n.trim() == "---") {
        return invalid("`---` starts a YAML file");
    }
    Ok((names, address.port))
}

/// Parses `host:22` and `[fe80::1]:22` like Ansible; `None` where its parser fails.
pub fn parse_address(text: &str) -> Option<Address> {
    let mut host = text;
    let mut port = None;
    if let Some((inner, number)) = split_bracketed_port(host) {
        (host, port) = (inner, Some(number));
    }
    if let Some((inner, number)) = split_plain_port(host) {
        (host, port) = (inner, Some(number));
    }
    (is_ipv6(host) || is_hostname(host)).then(|| Address { host: host.to_owned(), port })
}

fn digits(text: &str) -> Option<u64> {
    // Longer digit strings are out of range and are refused when the port is read.
    (!text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()))
        .then(|| text.parse().unwrap_or(u64::MAX))
}

/// `[HOST]:PORT`.
fn split_bracketed_port(text: &str) -> Option<(&str, u64)> {
    let (host, port) = text.strip_prefix('[')?.rsplit_once("]:")?;
    (!host.is_empty()).then_some(())?;
    Some((host, digits(port)?))
}

/// `HOST:PORT`. Colons in ranges belong to the host.
fn split_plain_port(text: &str) -> Option<(&str, u64)> {
    let (host, port) = text.rsplit_once(':')?;
    let port = digits(port)?;
    let mut in_range = false;
    for c in host.chars() {
        match (c, in_range) {
            ('[', false) => in_range = true,
            (']', true) => in_range = false,
            (':' | ']', false) => return None,
            _ => {}
        }
    }
    (!in_range).then_some((host, port))
}

fn is_ipv6(text: &str) -> bool {
    if !text.contains(':') {
        return false;
    }
    // Replace each range by one digit, and parse the result.
    let mut plain = String::new();
    let mut rest = text;
    while let Some((head, tail)) = rest.split_once('[') {
        let Some((range, tail)) = tail.split_once(']') else {
            return false;
        };
        let parts: Vec<&str> = range.split(':').collect();
        if !(2..=3).contains(&parts.len())
            || !parts.iter().all(|p| !p.is_empty() && p.bytes().all(|b| b.is_ascii_hexdigit()))
        {
            return false;
        }
        plain.push_str(head);
        plain.push('0');
        rest = tail;
    }
    plain.push_str(rest);
    plain.parse::<Ipv6Addr>().is_ok()
}

/// Labels of letters, digits, `-`, `_` and ranges, separated by dots.
fn is_hostname(text: &str) -> bool {
    let mut rest = text;
    let mut starts_label = true;
    let mut last = ' ';
    while let Some(c) = rest.chars().next() {
        match c {
            '[' => {
                let Some(end) = rest.find(']') else {
                    return false;
                };
                if !is_name_range(&rest[1..end]) {
                    return false;
                }
                rest = &rest[end + 1..];
                (starts_label, last) = (false, ']');
                continue;
            }
            '.' => {
                if starts_label || matches!(last, '_' | '-') {
                    return false;
                }
                starts_label = true;
            }
            '-' if starts_label => return false,
            c if c.is_alphanumeric() || c == '_' || c == '-' => starts_label = false,
            _ => return false,
        }
        last = c;
        rest = &rest[c.len_utf8()..];
    }
    !starts_label && !matches!(last, '_' | '-')
}

fn is_name_range(text: &str) -> bool {
    let parts: Vec<&str> = text.split(':').collect();
    let number = |p: &str| !p.is_empty() && p.bytes().all(|b| b.is_ascii_digit());
    let letter = |p: &str| p.len() == 1 && p.bytes().all(|b| b.is_ascii_alphabetic());
    match parts.as_slice() {
        [a, b] | [a, b, _] if (number(a) && number(b)) || (letter(a) && letter(b)) => {
            parts.get(2).is_none_or(|s| number(s))
        }
        _ => false,
    }
}

#[derive(Debug)]
struct InvalidRange {
    /// The range without its brackets.
    range: String,
    error: RangeError,
}

/// The names that a pattern such as `etcd[01:03].[a:c]` expands to, in order.
fn expand_ranges(pattern: &str) -> Result<Vec<String>, InvalidRange> {
    let mut names = vec![String::new()];
    let mut rest = pattern;
    while let Some((head, tail)) = rest.split_once('[') {
        let invalid = |error| InvalidRange {
            range: tail.split(']').next().unwrap_or(tail).to_owned(),
            error,
        };
        let Some((range, after)) = tail.split_once(']') else {
            return Err(invalid(RangeError::Brackets));
        };
        if head.contains(']') {
            return Err(invalid(RangeError::Brackets));
        }
        let values = range_values(range).map_err(invalid)?;
        if names.len().saturating_mul(values.len()) > MAX_HOSTS {
            return Err(invalid(RangeError::TooMany));
        }
        names = names
            .iter()
            .flat_map(|name| values.iter().map(move |value| format!("{name}{head}{value}")))
            .collect();
        rest = after;
    }
    for name in &mut names {
        name.push_str(rest);
    }
    Ok(names)
}

/// `1:3` and `a:e:2`: the numbers or letters from the first to the last.
fn range_values(range: &str) -> Result<Vec<String>, RangeError> {
    let parts: Vec<&str> = range.split(':').collect();
    let (begin, end, step) = match parts.as_slice() {
        [begin, end] => (*begin, *end, "1"),
        [begin, end, step] => (*begin, *end, *step),
        _ => return Err(RangeError::Shape),
    };
    if end.is_empty() {
        return Err(RangeError::NoEnd);
    }
    let begin = if begin.is_empty() { "0" } else { begin };
    let step: usize = step.parse().ok().filter(|s| *s > 0).ok_or(RangeError::Step)?;
    if let (Some(a), Some(b)) = (letter_index(begin), letter_index(end)) {
        return if a > b {
            Err(RangeError::Backwards)
        } else {
            Ok((a..=b).step_by(step).map(|i| char::from(LETTERS[i]).to_string()).collect())
        };
    }
    let number = |t: &str| digits(t).filter(|n| *n < u64::MAX).ok_or(RangeError::Ends);
    let a = number(begin)?;
    let b = number(end)?;
    let width = if begin.len() > 1 && begin.starts_with('0') { begin.len() } else { 0 };
    if width > 0 && end.len() != width {
        return Err(RangeError::Width);
    }
    if a > b {
        return Err(RangeError::Backwards);
    }
    if (b - a) / step as u64 >= MAX_HOSTS as u64 {
        return Err(RangeError::TooMany);
    }
    Ok((a..=b).step_by(step).map(|i| format!("{i:0width$}")).collect())
}

/// Python's `string.ascii_letters`, which Ansible uses: after `z` comes `A`.
const LETTERS: &[u8; 52] = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";

fn letter_index(text: &str) -> Option<usize> {
    let [byte] = text.as_bytes() else { return None };
    LETTERS.iter().position(|l| l == byte)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn splits_off_ports() {
        for (text, host, port) in [
            ("h1:22", "h1", Some(22)),
            ("[fe80::1]:23", "fe80::1", Some(23)),
            ("fe80::1", "fe80::1", None),
            ("h[1:3]:22", "h[1:3]", Some(22)),
            ("h[1:3]", "h[1:3]", None),
            ("10.0.0.1:2222", "10.0.0.1", Some(2222)),
        ] {
            let host = host.to_owned();
            assert_eq!(parse_address(text), Some(Address { host, port }), "{text}");
        }
        for text in ["h1:22:33", "-x:22", "a_:22", "h:"] {
            assert_eq!(parse_address(text), None, "{text}");
        }
    }

    #[test]
    fn expands_ranges() {
        let expanded = |text: &str| expand_ranges(text).unwrap().join(" ");
        assert_eq!(expanded("e[1:3]"), "e1 e2 e3");
        assert_eq!(expanded("e[01:03]"), "e01 e02 e03");
        assert_eq!(expanded("e[1:9:4]x"), "e1x e5x e9x");
        assert_eq!(expanded("[a:c][1:2]"), "a1 a2 b1 b2 c1 c2");
        assert_eq!(expanded("e[:2]"), "e0 e1 e2");
        assert_eq!(expanded("e[y:B]"), "ey ez eA eB");
        assert_eq!(expanded("e[9:11]"), "e9 e10 e11");
        for (text, error) in [
            ("e[3:1]", RangeError::Backwards),
            ("e[1]", RangeError::Shape),
            ("e[1:]", RangeError::NoEnd),
            ("e[01:100]", RangeError::Width),
            ("e[a:3]", RangeError::Ends),
            ("e[1:3:0]", RangeError::Step),
            ("e[1:3", RangeError::Brackets),
            ("e[0:999999999999]", RangeError::TooMany),
            ("e[1:99999][1:99999]", RangeError::TooMany),
        ] {
            assert_eq!(expand_ranges(text).unwrap_err().error, error, "{text}");
        }
    }
}
