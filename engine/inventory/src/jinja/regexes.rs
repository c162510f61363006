//! Python's regular expressions, matched by the `fancy-regex` crate.

use std::cell::OnceCell;

use fancy_regex::{CompileError, Error, Regex, RegexInput, RegexOptionsBuilder};

use super::{Arguments, Budget, Fault, Outcome, Value, invalid, unsupported};

/// Steps for compiling a pattern.
const COMPILING: usize = 1000;

/// How often a search may backtrack at first. One that needs more is repeated, and pays for that.
const BACKTRACKS: usize = 1000;
/// Each repetition may backtrack ten times as often.
const TRIES: usize = 4;

/// A pattern, and the text that it's applied to.
struct Search<'a> {
    pattern: String,
    /// By try. The second of each pair finds no empty match, and is None if it could find nothing.
    compiled: [[OnceCell<Option<Regex>>; 2]; TRIES],
    text: &'a str,
    budget: &'a Budget,
    /// The name of each group, starting with the whole match.
    groups: Vec<Option<String>>,
}

struct Found<'a> {
    start: usize,
    end: usize,
    groups: Vec<Option<&'a str>>,
}

fn refusal() -> Fault {
    Fault::Unsupported(
        "a regular expression is invalid, or has a form that runbook lacks".to_owned(),
    )
}

/// Rewrites what the two syntaxes read differently. `end` stands for `$`.
fn translate(pattern: &str, end: &str) -> Outcome<String> {
    let mut out = String::new();
    let mut letters = pattern.chars();
    while let Some(c) = letters.next() {
        let rest = letters.as_str();
        match c {
            '\\' => out += &translate_escape(letters.next())?,
            '[' => out += &translate_class(&mut letters)?,
            '$' => out += end,
            '*' | '+' | '?' | '^' if rest.starts_with('*') => return Err(refusal()),
            '(' if rest.strip_prefix("?<").is_some_and(|name| !name.starts_with(['=', '!'])) => {
                return Err(refusal());
            }
            _ => out.push(c),
        }
    }
    Ok(out)
}

fn translate_escape(letter: Option<char>) -> Outcome<String> {
    match letter.ok_or_else(refusal)? {
        'Z' => Ok(r"\z".to_owned()),
        c if c.is_ascii_digit() || "aAbBdDfnrsStuUvwWx".contains(c) => Ok(format!(r"\{c}")),
        c if c.is_ascii_alphabetic() => Err(refusal()),
        c => Ok(literal(c)),
    }
}

/// Reads what follows a `[`. Python has no nested classes, and no operators such as `--` in them.
fn translate_class(letters: &mut std::str::Chars<'_>) -> Outcome<String> {
    let mut out = String::from("[");
    if letters.as_str().starts_with('^') {
        out.extend(letters.next());
    }
    let item = |letters: &mut std::str::Chars<'_>| match letters.next().ok_or_else(refusal)? {
        '\\' => translate_escape(letters.next()),
        c => Ok(literal(c)),
    };
    loop {
        out += &item(letters)?;
        if letters.as_str().starts_with('-') && !letters.as_str().starts_with("-]") {
            out.extend(letters.next());
            out += &item(letters)?;
        }
        if letters.as_str().starts_with(']') {
            out.extend(letters.next());
            return Ok(out);
        }
    }
}

fn literal(c: char) -> String {
    if c == ' ' { r"\x20".to_owned() } else { regex::escape(c.encode_utf8(&mut [0; 4])) }
}

impl<'a> Search<'a> {
    fn new(
        text: &'a str,
        pattern: &Value,
        flags: &mut Arguments,
        budget: &'a Budget,
    ) -> Outcome<Self> {
        let case = if flags.flag("ignorecase")? { "(?i)" } else { "" };
        let lines = if flags.flag("multiline")? { "(?m)" } else { "" };
        // Python's `$` also matches before a newline at the very end.
        let end = if text.ends_with('\n') { r"(?=$|\n\z)" } else { "$" };
        let mut search = Self {
            pattern: format!("{case}{lines}{}", translate(pattern.text()?, end)?),
            compiled: Default::default(),
            text,
            budget,
            groups: Vec::new(),
        };
        let names = search.regex(0, false)?.ok_or_else(refusal)?.capture_names();
        search.groups = names.map(|name| name.map(str::to_owned)).collect();
        Ok(search)
    }

    fn regex(&self, attempt: usize, needs_text: bool) -> Outcome<Option<&Regex>> {
        let cell = &self.compiled[attempt][usize::from(needs_text)];
        if let Some(known) = cell.get() {
            return Ok(known.as_ref());
        }
        self.budget
            .spend(COMPILING + self.pattern.len().saturating_mul(8 + self.text.len() / 16))?;
        let built = RegexOptionsBuilder::new()
            .backtrack_limit(backtracks(attempt))
            .find_not_empty(needs_text)
            .build(self.pattern.clone());
        let regex = match built {
            Ok(regex) => Some(regex),
            Err(Error::CompileError(error))
                if matches!(*error, CompileError::PatternCanNeverMatch) =>
            {
                None
            }
            Err(_) => return Err(refusal()),
        };
        Ok(cell.get_or_init(|| regex).as_ref())
    }

    /// The first match from `at` on. With `needs_text`, it must start right there, and not be empty.
    fn find(&self, at: usize, needs_text: bool) -> Outcome<Option<Found<'a>>> {
        for attempt in 0..TRIES {
            let Some(regex) = self.regex(attempt, needs_text)? else {
                return Ok(None);
            };
            let input = RegexInput::new(self.text).from_pos(at).anchored(needs_text);
            let Ok(found) = regex.captures_input(input) else {
                self.budget.spend(backtracks(attempt))?;
                continue;
            };
            return Ok(found.and_then(|found| {
                let whole = found.get(0)?;
                let groups = (0..self.groups.len()).map(|index| Some(found.get(index)?.as_str()));
                Some(Found { start: whole.start(), end: whole.end(), groups: groups.collect() })
            }));
        }
        Err(Fault::Limit("a regular expression takes too many steps"))
    }

    /// Unlike the crate's iterator, Python finds an empty match right after another match, and a
    /// longer match at the place of an empty one.
    fn all(&self, most: usize) -> Outcome<Vec<Found<'a>>> {
        let mut all = Vec::new();
        let mut at = 0;
        let mut was_empty = false;
        while all.len() < most && !(was_empty && at == self.text.len()) {
            // Each search may read all the remaining text.
            self.budget.spend(8 * self.groups.len() + (self.text.len() - at) / 64)?;
            match (self.find(at, was_empty)?, self.text[at..].chars().next()) {
                (Some(found), _) => {
                    (at, was_empty) = (found.end, found.start == found.end);
                    all.push(found);
                }
                (None, Some(next)) if was_empty => (at, was_empty) = (at + next.len_utf8(), false),
                (None, _) => break,
            }
        }
        Ok(all)
    }

    /// The group that a text refers to after its backslash, as `1` or `g<name>`, and the rest.
    fn group<'t>(&self, text: &'t str) -> Outcome<(usize, &'t str)> {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        let named = text.strip_prefix("g<").and_then(|rest| rest.split_once('>'));
        let (name, rest) = named.unwrap_or(text.split_at(digits));
        let by_name = || self.groups.iter().position(|known| known.as_deref() == Some(name));
        match name.parse().ok().or_else(by_name) {
            Some(index) if index < self.groups.len() => Ok((index, rest)),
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
                    (found.and_then(|found| found.groups[index]).unwrap_or_default(), after)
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

const fn backtracks(attempt: usize) -> usize {
    BACKTRACKS * 10_usize.pow(attempt as u32)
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
    let found = Search::new(text, &pattern, arguments, budget)?.find(0, false)?;
    Ok(found.is_some_and(|found| method == "search" || found.start == 0))
}

pub fn replace(text: &str, arguments: &mut Arguments, budget: &Budget) -> Outcome {
    let pattern = arguments.required("pattern")?;
    let with = arguments.or("replacement", "");
    let search = Search::new(text, &pattern, arguments, budget)?;
    let count = arguments.or("count", 0_usize);
    let most = if count.int()? == 0 { usize::MAX } else { count.count()? };
    // A wrong replacement is an error even without a match.
    search.expand(with.text()?, None, &mut String::new())?;
    let mut out = String::new();
    let mut at = 0;
    let all = search.all(most)?;
    let expected = arguments.or("mandatory_count", 0_usize).int()?;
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
    let pattern = arguments.required("regex")?;
    let groups = arguments.rest();
    let search = Search::new(text, &pattern, arguments, budget)?;
    let index =
        |group: &Value| Ok(search.group(group.text()?.strip_prefix('\\').unwrap_or_default())?.0);
    let groups = groups.iter().map(index).collect::<Outcome<Vec<_>>>()?;
    budget.spend_on_text(groups.len().saturating_mul(text.len()))?;
    Ok(match search.find(0, false)? {
        None => Value::None,
        Some(found) if groups.is_empty() => text[found.start..found.end].into(),
        Some(found) => {
            groups.iter().map(|at| found.groups[*at].map_or(Value::None, Value::from)).collect()
        }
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
    let backslash = |c| "()[]{}?*+-|^$\\.&~# \t\n\r\x0b\x0c".contains(c).then_some('\\');
    text.chars().flat_map(|c| backslash(c).into_iter().chain([c])).collect()
}
