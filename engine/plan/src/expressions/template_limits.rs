//! Limits the values that a template builds, as an inventory's are limited.
//!
//! minijinja counts steps, but one step can put a value into a list twice. Printing or dropping the
//! result of many such steps would never end, or overflow the stack. A value can only grow like that
//! through a name, so each tag that assigns names is followed by a check of their values.

use std::sync::atomic::{AtomicUsize, Ordering};

use minijinja::machinery::{Token, tokenize};
use minijinja::syntax::SyntaxConfig;
use minijinja::value::ValueKind;
use minijinja::{Environment, Error, ErrorKind, Value};
use runbook_text::template::{MAX_VALUE_DEPTH, TOO_DEEP};

const TEST: &str = "within_limits";
/// The parts of one value, each counted as often as the value contains it.
const MAX_PARTS: usize = 1_000_000;
/// The same for all values that a template assigns. A loop that extends a list counts it each time.
const MAX_ALL_PARTS: usize = 100_000_000;
pub(crate) const TOO_LARGE: &str = "its values are too large";

/// The template with its checks. Its lines keep their numbers.
pub(crate) fn with_checks(
    text: &str,
    syntax: SyntaxConfig,
    environment: &mut Environment<'_>,
) -> Result<String, Error> {
    let all_parts = AtomicUsize::new(0);
    environment.add_test(TEST, move |values: Value| {
        let mut parts = 0;
        measure(&values, 0, &mut parts)?;
        if all_parts.fetch_add(parts, Ordering::Relaxed) > MAX_ALL_PARTS {
            return Err(Error::new(ErrorKind::InvalidOperation, TOO_LARGE));
        }
        Ok(true)
    });

    let mut checked = String::new();
    let mut copied = 0;
    let mut tag = Vec::new();
    for token in tokenize(text, false, syntax) {
        match token? {
            (Token::BlockStart, _) => tag.clear(),
            (Token::BlockEnd, span) => {
                let names = assigned_names(&tag).join(", ");
                if !names.is_empty() {
                    // The tag's own end closes the check, so whitespace is trimmed as before.
                    let end = span.start_offset as usize;
                    checked += &text[copied..end];
                    checked += &format!(" %}}{{% if [{names}] is {TEST} %}}{{% endif ");
                    copied = end;
                }
            }
            (token, _) => tag.push(token),
        }
    }
    Ok(checked + &text[copied..])
}

/// The names to which a tag can assign a value that was built from an earlier value of theirs.
fn assigned_names<'a>(tag: &[Token<'a>]) -> Vec<&'a str> {
    let before = |is_end: fn(&Token<'_>) -> bool| &tag[..tag.iter().position(is_end).unwrap_or(0)];
    let targets = match tag {
        [Token::Ident("set"), ..] => before(|token| matches!(token, Token::Assign)),
        [Token::Ident("for"), .., Token::Ident("recursive")] => {
            before(|token| matches!(token, Token::Ident("in")))
        }
        [Token::Ident("macro"), _, parameters @ ..] => parameters,
        _ => &[],
    };
    let names = targets.windows(2).filter_map(|pair| match pair {
        [Token::Ident("set" | "for") | Token::Comma | Token::ParenOpen, Token::Ident(name)] => {
            Some(*name)
        }
        _ => None,
    });
    // A default value may begin with this keyword.
    names.filter(|name| *name != "not").collect()
}

fn measure(value: &Value, depth: usize, parts: &mut usize) -> Result<(), Error> {
    *parts += 1;
    if depth > MAX_VALUE_DEPTH {
        return Err(Error::new(ErrorKind::InvalidOperation, TOO_DEEP));
    }
    if *parts > MAX_PARTS {
        return Err(Error::new(ErrorKind::InvalidOperation, TOO_LARGE));
    }
    let kind = value.kind();
    // An iterator of unknown length may be used up by a look at it.
    if !matches!(kind, ValueKind::Seq | ValueKind::Map | ValueKind::Iterable)
        || value.len().is_none()
    {
        return Ok(());
    }
    for item in value.try_iter()? {
        if kind == ValueKind::Map {
            measure(&value.get_item(&item)?, depth + 1, parts)?;
        }
        measure(&item, depth + 1, parts)?;
    }
    Ok(())
}
