//! Python's regular expressions, as far as the `regex` crate can give the same matches.

use regex::{Regex, RegexBuilder};

use super::{Arguments, Budget, Fault, Outcome, Value, invalid, unsupported};

/// Steps for compiling a pattern.
const COMPILING: usize = 1000;

/// The group for a text's last newline, which `$` looks at but leaves out of the match.
const AFTER_END: &str = "_after_end";

/// A pattern, and the text that it's applied to.
struct Search<'a> {
    regex: Regex,
    text: &'a str,
    budget: &'a Budget,
    /// The number of the pattern's own groups, including the whole match.
    groups: usize,
}

struct Found<'a> {
    start: usize,
    end: usize,
    groups: Vec<Option<&'a str>>,
}

/// Whether a pattern may choose an empty match where a longer one exists. That takes a lazy
/// repetition, or an alternative that can be empty and isn't the last one.
fn may_prefer_empty(pattern: &str) -> bool {
    let takes_a_letter = |(at, _)| {
        let before = pattern[..at].trim_end_matches('+');
        before.ends_with(|c: char| c.is_alphanumeric() || "/.,-_]".contains(c))
            && ![r"\b", r"\B", r"\A", r"\z"]
                .iter()
                .any(|anchor| before.ends_with(anchor))
    };
    ["*?", "??", "}?"].iter().any(|lazy| pattern.contains(lazy))
        || pattern != "^|$" && !pattern.match_indices('|').all(takes_a_letter)
}

fn refusal() -> Fault {
    Fault::Unsupported(
        "a regular expression is invalid, or looks around or back, which runbook can't".to_owned(),
    )
}

/// Rewrites what the two syntaxes read differently. `end` stands for `$`, if anything can.
fn translate(pattern: &str, end: Option<&str>) -> Outcome<String> {
    let (mut out, mut letters) = (String::new(), pattern.chars());
    // Where the items of the open `[...]` start in `out`.
    let mut class = None;
    while let Some(c) = letters.next() {
        let rest = letters.as_str();
        match (c, class) {
            ('\\', _) => match letters.next() {
                Some('Z') => out += r"\z",
                Some(plain @ ('<' | '>')) => out.push(plain),
                Some('p' | 'P' | 'z') | None => return Err(refusal()),
                Some(other) => out.extend(['\\', other]),
            },
            ('[' | '&' | '~', Some(_)) => out.extend(['\\', c]),
            ('-', Some(_)) if rest.starts_with('-') => return Err(refusal()),
            ('*' | '+' | '?' | '}' | '^', None) if rest.starts_with(['*', '+']) => {
                return Err(refusal());
            }
            ('(', None) if rest.starts_with("?<") => return Err(refusal()),
            ('$', None) if end.is_none() && rest.is_empty() => {
                out += &format!(r"(?P<{AFTER_END}>\n?)\z")
            }
            ('$', None) => {
                out += end.map_or_else(
                    || {
                        unsupported(
                            "`$` inside a pattern, for several lines that end with a newline,",
                        )
                    },
                    Ok,
                )?
            }
            _ => {
                match (c, class) {
                    ('[', None) => class = Some(out.len() + 1 + usize::from(rest.starts_with('^'))),
                    (']', Some(start)) if out.len() > start => class = None,
                    _ => {}
                }
                out.push(c);
            }
        }
    }
    Ok(out)
}

impl<'a> Search<'a> {
    fn new(
        text: &'a str,
        pattern: &Value,
        flags: &mut Arguments,
        budget: &'a Budget,
    ) -> Outcome<Self> {
        let (pattern, ignores_case) = (pattern.text()?, flags.flag("ignorecase")?);
        let inline = pattern
            .strip_prefix("(?")
            .and_then(|rest| rest.split_once(')'));
        let is_multiline = flags.flag("multiline")?
            || inline
                .is_some_and(|(on, _)| on.contains('m') && on.chars().all(char::is_alphabetic));
        budget.spend(COMPILING + pattern.len().saturating_mul(8 + text.len() / 16))?;
        // Python's `$` also matches before a newline at the very end.
        let end = match text.strip_suffix('\n').filter(|_| !is_multiline) {
            Some(line) => (!line.contains('\n')).then_some("(?m:$)"),
            None => Some("$"),
        };
        let mut builder = RegexBuilder::new(&translate(pattern, end)?);
        let regex = builder
            .case_insensitive(ignores_case)
            .multi_line(is_multiline)
            .build()
            .map_err(|_| refusal())?;
        Ok(Self {
            groups: regex
                .capture_names()
                .filter(|name| *name != Some(AFTER_END))
                .count(),
            regex,
            text,
            budget,
        })
    }

    fn find(&self, at: usize) -> Option<Found<'a>> {
        let found = self.regex.captures_at(self.text, at)?;
        let start = found.get_match().start();
        let end = found
            .name(AFTER_END)
            .map_or(found.get_match().end(), |after| after.start());
        let inner = (1..self.groups).map(|index| found.get(index).map(|group| group.as_str()));
        let groups = [Some(&self.text[start..end])]
            .into_iter()
            .chain(inner)
            .collect();
        Some(Found { start, end, groups })
    }

    /// Unlike the crate's iterator, Python finds an empty match right after another match.
    fn all(&self, most: usize) -> Outcome<Vec<Found<'a>>> {
        let (mut all, mut at) = (Vec::new(), 0);
        let is_uncertain = may_prefer_empty(self.regex.as_str());
        while let Some(found) = self.find(at).filter(|_| all.len() < most) {
            // Each search may read all the remaining text.
            self.budget
                .spend(8 * self.groups + (self.text.len() - at) / 64)?;
            let is_empty = found.start == found.end;
            at = found.end;
            all.push(found);
            if is_empty {
                let Some(next) = self.text[at..].chars().next() else {
                    break;
                };
                // Python would now look for a longer match at the same place.
                if is_uncertain {
                    return unsupported("a regular expression that prefers an empty match");
                }
                at += next.len_utf8();
            }
        }
        Ok(all)
    }

    /// The group that a text refers to after its backslash, as `1` or `g<name>`, and the rest.
    fn group<'t>(&self, text: &'t str) -> Outcome<(usize, &'t str)> {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let named = text
            .strip_prefix("g<")
            .and_then(|rest| rest.split_once('>'));
        let (name, rest) = named.unwrap_or(text.split_at(digits));
        let by_name = || {
            self.regex
                .capture_names()
                .position(|known| known == Some(name))
        };
        match name.parse().ok().or_else(by_name) {
            Some(index) if index < self.groups => Ok((index, rest)),
            _ => invalid("a backslash doesn't refer to a group of the regular expression"),
        }
    }

    fn expand(&self, mut rest: &str, found: Option<&Found<'_>>, out: &mut String) -> Outcome<()> {
        self.budget.spend_on_text(rest.len())?;
        while let Some((before, after)) = rest.split_once('\\') {
            let (part, after) = match after.chars().next() {
                Some('n') => ("\n", &after[1..]),
                Some('r') => ("\r", &after[1..]),
                Some('t') => ("\t", &after[1..]),
                Some('\\') => ("\\", &after[1..]),
                Some('0') => return unsupported("an octal number in a replacement"),
                Some(c) if !c.is_ascii_alphanumeric() => ("\\", after),
                _ => {
                    let (index, after) = self.group(after)?;
                    (
                        found
                            .and_then(|found| found.groups[index])
                            .unwrap_or_default(),
                        after,
                    )
                }
            };
            self.budget.spend_on_text(part.len())?;
            out.extend([before, part]);
            rest = after;
        }
        out.push_str(rest);
        Ok(())
    }
}

pub fn is_match(
    text: &str,
    method: &str,
    arguments: &mut Arguments,
    budget: &Budget,
) -> Outcome<bool> {
    let pattern = match (arguments.required("pattern")?, method) {
        (pattern, "search" | "match") => pattern,
        (pattern, "fullmatch") => format!(r"(?:{})\Z", pattern.text()?).into(),
        _ => return invalid("`match_type` must be search, match or fullmatch"),
    };
    let found = Search::new(text, &pattern, arguments, budget)?
        .regex
        .find(text);
    Ok(found.is_some_and(|found| method == "search" || found.start() == 0))
}

pub fn replace(text: &str, arguments: &mut Arguments, budget: &Budget) -> Outcome {
    let (pattern, with) = (
        arguments.required("pattern")?,
        arguments.or("replacement", ""),
    );
    let search = Search::new(text, &pattern, arguments, budget)?;
    let count = arguments.or("count", 0_usize);
    let most = if count.int()? == 0 {
        usize::MAX
    } else {
        count.count()?
    };
    // A wrong replacement is an error even without a match.
    search.expand(with.text()?, None, &mut String::new())?;
    let (mut out, mut at) = (String::new(), 0);
    let (all, expected) = (
        search.all(most)?,
        arguments.or("mandatory_count", 0_usize).int()?,
    );
    if expected != 0 && expected != all.len() as i128 {
        return invalid("the number of matches differs from `mandatory_count`");
    }
    for found in all {
        out += &text[at..found.start];
        search.expand(with.text()?, Some(&found), &mut out)?;
        at = found.end;
    }
    Ok((out + &text[at..]).into())
}

/// The match, or a list of the groups that the arguments refer to; none without a match.
pub fn search(text: &str, arguments: &mut Arguments, budget: &Budget) -> Outcome {
    let (pattern, groups) = (arguments.required("regex")?, arguments.rest());
    let search = Search::new(text, &pattern, arguments, budget)?;
    let index = |group: &Value| {
        Ok(search
            .group(group.text()?.strip_prefix('\\').unwrap_or_default())?
            .0)
    };
    let groups = groups.iter().map(index).collect::<Outcome<Vec<_>>>()?;
    budget.spend_on_text(groups.len().saturating_mul(text.len()))?;
    Ok(match search.find(0) {
        None => Value::None,
        Some(found) if groups.is_empty() => text[found.start..found.end].into(),
        Some(found) => groups
            .iter()
            .map(|at| found.groups[*at].map_or(Value::None, Value::from))
            .collect(),
    })
}

pub fn find_all(text: &str, arguments: &mut Arguments, budget: &Budget) -> Outcome {
    let pattern = arguments.required("regex")?;
    // This filter has its two flags the other way around.
    let multiline = arguments.or("multiline", false);
    arguments.named.push(("multiline".to_owned(), multiline));
    let all = Search::new(text, &pattern, arguments, budget)?.all(usize::MAX)?;
    let value = |found: &Found<'_>| {
        let group = |at: usize| Value::from(found.groups[at].unwrap_or_default());
        match found.groups.len() {
            count @ (1 | 2) => group(count - 1),
            count => Value::Tuple(Vec::from_iter((1..count).map(group)).into()),
        }
    };
    Ok(all.iter().map(value).collect())
}

pub fn escape(text: &str) -> String {
    let backslash = |c| {
        "()[]{}?*+-|^$\\.&~# \t\n\r\x0b\x0c"
            .contains(c)
            .then_some('\\')
    };
    text.chars()
        .flat_map(|c| backslash(c).into_iter().chain([c]))
        .collect()
}
