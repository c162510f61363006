//! Python's methods of texts.

use super::{Arguments, Budget, Outcome, Value, formatting, invalid, unknown, unsupported};

/// All that Python has.
pub const NAMES: &str = "capitalize casefold center count encode endswith expandtabs find format \
    format_map index isalnum isalpha isascii isdecimal isdigit isidentifier islower isnumeric \
    isprintable isspace istitle isupper join ljust lower lstrip maketrans partition removeprefix \
    removesuffix replace rfind rindex rjust rpartition rsplit rstrip split splitlines startswith \
    strip swapcase title translate upper zfill";

pub fn call(text: &str, name: &str, arguments: &mut Arguments, budget: &Budget) -> Outcome {
    let all = |is: fn(char) -> bool| Value::from(!text.is_empty() && text.chars().all(is));
    Ok(match name {
        "lower" => text.to_lowercase().into(),
        "upper" => text.to_uppercase().into(),
        "capitalize" => capitalized(text, |_| false, true),
        "title" => capitalized(text, |c| !c.is_lowercase() && !c.is_uppercase(), true),
        "isalnum" => all(char::is_alphanumeric),
        "isalpha" => all(char::is_alphabetic),
        "isspace" => all(is_space),
        "isdigit" | "isdecimal" | "isnumeric" => {
            check_digits(text)?;
            all(char::is_numeric)
        }
        "isascii" => text.is_ascii().into(),
        "islower" => {
            (text.contains(char::is_lowercase) && !text.contains(char::is_uppercase)).into()
        }
        "isupper" => {
            (text.contains(char::is_uppercase) && !text.contains(char::is_lowercase)).into()
        }
        "strip" | "lstrip" | "rstrip" => strip(text, name, arguments.unless_none(""))?,
        "split" | "rsplit" => split(text, name == "rsplit", arguments)?,
        "splitlines" => Value::from_iter(lines(text, arguments.or("keepends", false).int()? != 0)?),
        "ljust" | "rjust" | "center" | "zfill" => pad(text, name, arguments, budget)?,
        "format" => formatting::braces(text, arguments, budget)?,
        "replace" => {
            let old = arguments.required("")?;
            let new = arguments.required("")?;
            replace(text, old.text()?, new.text()?, arguments.optional(""), budget)?
        }
        "join" => {
            let items = arguments.required("")?.items()?;
            join(&items.iter().map(Value::text).collect::<Outcome<Vec<_>>>()?, text, budget)?
        }
        "startswith" | "endswith" => {
            let given = arguments.required("")?;
            let parts = if let Value::Tuple(_) = given { given.items()? } else { vec![given] };
            let fits = |part| {
                if name == "endswith" { text.ends_with(part) } else { text.starts_with(part) }
            };
            parts.iter().map(Value::text).collect::<Outcome<Vec<_>>>()?.into_iter().any(fits).into()
        }
        "count" | "find" | "rfind" | "index" | "rindex" | "partition" | "rpartition"
        | "removeprefix" | "removesuffix" => search(text, name, arguments.required("")?.text()?)?,
        _ => return unknown("method", &format!("{name} of text")),
    })
}

/// Python reads the digits of all scripts.
pub fn check_digits(text: &str) -> Outcome<()> {
    match text.contains(|c: char| c.is_numeric() && !c.is_ascii()) {
        true => unsupported("a digit other than 0 to 9"),
        false => Ok(()),
    }
}

pub fn is_space(c: char) -> bool {
    c.is_whitespace() || matches!(c, '\x1c'..='\x1f')
}

/// A capital can have several letters: `ß` gives `Ss` in title case, and `SS` otherwise.
pub fn capitalized(text: &str, ends_word: fn(char) -> bool, is_title_case: bool) -> Value {
    let mut out = String::new();
    for word in text.split_inclusive(ends_word) {
        let mut letters = word.chars();
        let mut capital = letters.next().into_iter().flat_map(char::to_uppercase);
        out.extend(capital.next());
        if is_title_case {
            out.extend(capital.flat_map(char::to_lowercase));
        } else {
            out.extend(capital);
        }
        out += &letters.as_str().to_lowercase();
    }
    out.into()
}

pub fn strip(text: &str, name: &str, letters: Option<Value>) -> Outcome {
    let letters = letters.as_ref().map(Value::text).transpose()?;
    let letters = letters.map(|all| std::collections::BTreeSet::from_iter(all.chars()));
    let goes = |c| letters.as_ref().map_or(is_space(c), |all| all.contains(&c));
    Ok(Value::from(match name {
        "lstrip" => text.trim_start_matches(goes),
        "rstrip" => text.trim_end_matches(goes),
        _ => text.trim_matches(goes),
    }))
}

/// A negative number means no limit.
fn limit(given: Option<Value>) -> Outcome<usize> {
    Ok(given.map_or(Ok(-1), |n| n.int())?.try_into().unwrap_or(usize::MAX))
}

fn split(text: &str, is_from_end: bool, arguments: &mut Arguments) -> Outcome {
    let separator = arguments.unless_none("sep");
    let most = limit(arguments.optional("maxsplit"))?.saturating_add(1);
    let mut parts = match separator.as_ref().map(Value::text).transpose()? {
        Some("") => return invalid("the separator is empty"),
        Some(separator) if is_from_end => text.rsplitn(most, separator).collect(),
        Some(separator) => text.splitn(most, separator).collect(),
        None => words(text, most, is_from_end),
    };
    if is_from_end {
        parts.reverse();
    }
    Ok(Value::from_iter(parts))
}

fn words(mut rest: &str, most: usize, is_from_end: bool) -> Vec<&str> {
    let mut words = Vec::new();
    loop {
        let cut = if is_from_end {
            rest = rest.trim_end_matches(is_space);
            rest.rsplit_once(is_space).map(|(rest, word)| (word, rest))
        } else {
            rest = rest.trim_start_matches(is_space);
            rest.split_once(is_space)
        };
        let Some((word, after)) = cut.filter(|_| words.len() + 1 < most) else {
            words.extend((!rest.is_empty()).then_some(rest));
            return words;
        };
        words.push(word);
        rest = after;
    }
}

pub fn lines(text: &str, keeps_ends: bool) -> Outcome<Vec<&str>> {
    let is_break =
        |c| matches!(c, '\x0b'..='\r' | '\x1c'..='\x1e' | '\u{85}' | '\u{2028}' | '\u{2029}');
    match keeps_ends {
        _ if text.lines().any(|line| line.contains(is_break)) => {
            unsupported("a line break other than a newline")
        }
        true => Ok(text.split_inclusive('\n').collect()),
        false => Ok(text.lines().collect()),
    }
}

fn pad(text: &str, name: &str, arguments: &mut Arguments, budget: &Budget) -> Outcome {
    let width = arguments.required("")?.count()?;
    budget.spend_on_text(width)?;
    let gap = width.saturating_sub(text.chars().count());
    if name == "zfill" {
        let (sign, digits) = text.split_at(text.starts_with(['+', '-']).into());
        return Ok(format!("{sign}{}{digits}", "0".repeat(gap)).into());
    }
    let fill = arguments.or("", " ");
    if fill.length()? != 1 {
        return invalid("the padding must be one character");
    }
    let left = match name {
        "ljust" => 0,
        "rjust" => gap,
        _ => gap / 2 + (gap & width & 1),
    };
    Ok(format!("{}{text}{}", fill.text()?.repeat(left), fill.text()?.repeat(gap - left)).into())
}

pub fn replace(text: &str, old: &str, new: &str, count: Option<Value>, budget: &Budget) -> Outcome {
    let count = text.matches(old).take(limit(count)?).count();
    budget.spend_on_text(count.saturating_mul(new.len()))?;
    Ok(text.replacen(old, new, count).into())
}

pub fn join(parts: &[impl std::borrow::Borrow<str>], separator: &str, budget: &Budget) -> Outcome {
    budget.spend_on_text(parts.len().saturating_mul(separator.len()))?;
    Ok(parts.join(separator).into())
}

fn search(text: &str, name: &str, part: &str) -> Outcome {
    let three = |parts: [&str; 3]| Value::Tuple(parts.map(Value::from).into());
    let found = if name.starts_with('r') { text.rfind(part) } else { text.find(part) };
    Ok(match (name, found) {
        ("count", _) => text.matches(part).count().into(),
        ("removeprefix", _) => text.strip_prefix(part).unwrap_or(text).into(),
        ("removesuffix", _) => text.strip_suffix(part).unwrap_or(text).into(),
        ("partition" | "rpartition", _) if part.is_empty() => {
            return invalid("the separator is empty");
        }
        ("partition" | "rpartition", Some(at)) => {
            three([&text[..at], part, &text[at + part.len()..]])
        }
        ("partition", None) => three([text, "", ""]),
        ("rpartition", None) => three(["", "", text]),
        (_, Some(at)) => text[..at].chars().count().into(),
        ("find" | "rfind", None) => Value::Int(-1),
        _ => return invalid(format!("`{name}` doesn't find its text")),
    })
}
