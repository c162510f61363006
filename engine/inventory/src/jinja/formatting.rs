//! Values as text, in the ways of Python: `repr`, JSON, `%` and `format`.

use minijinja::formatting::{FormatStyle, format};
use minijinja::value::Serde;
use runbook_text::invisible::is_invisible;

use super::{Arguments, Budget, Outcome, Value, invalid, operators, unsupported};

/// The value must be settled.
pub fn repr(value: &Value) -> Outcome<String> {
    let items =
        || Outcome::Ok(value.items()?.iter().map(repr).collect::<Outcome<Vec<_>>>()?.join(", "));
    Ok(match value {
        Value::None => "None".to_owned(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        Value::Int(number) => number.to_string(),
        Value::Float(number) => float_text(*number),
        Value::Text(text) => quoted(text),
        Value::List(_) => format!("[{}]", items()?),
        Value::Tuple(all) if all.len() == 1 => format!("({},)", items()?),
        Value::Tuple(_) => format!("({})", items()?),
        Value::Map(_) => {
            let entries = value.entries()?.into_iter();
            let entries = entries.map(|(k, v)| Ok(format!("{}: {}", repr(&k)?, repr(&v)?)));
            format!("{{{}}}", entries.collect::<Outcome<Vec<_>>>()?.join(", "))
        }
        other => return other.mismatch("something that can be printed"),
    })
}

fn float_text(number: f64) -> String {
    let text = format!("{number:?}");
    match text.split_once('e') {
        Some((digits, power)) => match power.strip_prefix('-') {
            Some(power) => format!("{digits}e-{power:0>2}"),
            None => format!("{digits}e+{power:0>2}"),
        },
        None => text,
    }
}

fn quoted(text: &str) -> String {
    let quote = if text.contains('\'') && !text.contains('"') { '"' } else { '\'' };
    let mut out = String::from(quote);
    for c in text.chars() {
        match (c, u32::from(c)) {
            _ if c == quote || matches!(c, '\\' | '\n' | '\r' | '\t') => {
                out.extend(c.escape_default())
            }
            (' '..='~', _) => out.push(c),
            _ if !(c.is_control() || c.is_whitespace() || is_invisible(c)) => out.push(c),
            (_, code @ ..0x100) => out += &format!("\\x{code:02x}"),
            (_, code @ ..0x1_0000) => out += &format!("\\u{code:04x}"),
            (_, code) => out += &format!("\\U{code:08x}"),
        }
    }
    out.push(quote);
    out
}

pub fn json_key(key: &Value) -> Outcome<String> {
    match key {
        Value::Text(text) => Ok(text.to_string()),
        Value::Tuple(_) => key.mismatch("a key"),
        other => json(other, false),
    }
}

/// Python's `json.dumps`. The value must be settled.
pub fn json(value: &Value, sorts_keys: bool) -> Outcome<String> {
    indented_json(value, sorts_keys, None)
}

/// With an `indent`, each item has a line of its own.
pub fn indented_json(value: &Value, sorts_keys: bool, indent: Option<usize>) -> Outcome<String> {
    let inner = |item: &Value| indented_json(item, sorts_keys, indent);
    let joined = |items: Vec<String>| match indent {
        Some(width) if !items.is_empty() => {
            let line = format!("\n{}", " ".repeat(width));
            format!("{line}{}\n", items.join(",\n").replace('\n', &line))
        }
        _ => items.join(", "),
    };
    Ok(match value {
        Value::Float(number) => float_text(*number),
        Value::List(_) | Value::Tuple(_) | Value::Range(_) => {
            format!("[{}]", joined(value.items()?.iter().map(inner).collect::<Outcome<_>>()?))
        }
        Value::Map(_) => {
            let entries = value.entries()?;
            let entries = if sorts_keys { operators::sorted(entries, false)? } else { entries };
            let entry = |(k, v): &_| Ok(format!("{}: {}", inner(&json_key(k)?.into())?, inner(v)?));
            format!("{{{}}}", joined(entries.iter().map(entry).collect::<Outcome<_>>()?))
        }
        other => {
            let mut out = String::new();
            for unit in other.to_json()?.to_string().encode_utf16() {
                match u8::try_from(unit) {
                    Ok(byte @ ..0x7f) => out.push(byte.into()),
                    _ => out += &format!("\\u{unit:04x}"),
                }
            }
            out
        }
    })
}

/// Formats one text or number by a field such as `%03d` or `{:>8}`.
fn field(style: FormatStyle, field: &str, value: &Value, budget: &Budget) -> Outcome<String> {
    for width in field.split(|c: char| !c.is_ascii_digit()).filter(|w| !w.is_empty()) {
        budget.spend_on_text(width.parse().unwrap_or(usize::MAX))?;
    }
    budget.measure(value)?;
    let value = minijinja::Value::from(Serde(value.to_json()?));
    format(style, field, &[value]).or_else(|_| invalid("a value doesn't fit its format"))
}

/// `text % values`.
pub fn percent(text: &str, values: &Value, budget: &Budget) -> Outcome {
    let mut unused = Arguments {
        positional: if let Value::Tuple(_) = values {
            values.items()?
        } else {
            vec![values.clone()]
        },
        named: Vec::new(),
    };
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('%') {
        out += before;
        if let Some(after) = after.strip_prefix('%') {
            out.push('%');
            rest = after;
            continue;
        }
        let (value, after) = match after.strip_prefix('(').and_then(|key| key.split_once(')')) {
            Some((key, after)) => {
                unused.rest();
                (
                    values
                        .get(&key.into())?
                        .map_or_else(|| invalid("a key of a format is missing"), Value::forced)?,
                    after,
                )
            }
            None => (unused.required("")?, after),
        };
        let end = after.trim_start_matches(|c: char| c.is_ascii_digit() || "-+ #.".contains(c));
        let flags = &after[..after.len() - end.len()];
        let value = match (end.chars().next(), &value) {
            (Some('c'), Value::Int(_) | Value::Text(_)) if flags.is_empty() => value,
            (Some('s'), _) => value.printed()?.into(),
            (Some('d' | 'i' | 'x' | 'X' | 'o'), _) if flags.contains('.') => {
                return unsupported("a precision for a whole number");
            }
            (Some('d' | 'i'), Value::Float(number)) => Value::Int(*number as i128),
            (Some('d' | 'i' | 'x' | 'X' | 'o'), _) => Value::Int(value.int()?),
            (Some('f' | 'F' | 'e' | 'E' | 'g' | 'G'), _) => Value::Float(value.float()?),
            _ => return unsupported("a field of its format"),
        };
        out +=
            &field(FormatStyle::Printf, &format!("%{}", &after[..=flags.len()]), &value, budget)?;
        rest = &end[1..];
    }
    if !values.is_mapping() {
        unused.finish("format")?;
    }
    Ok((out + rest).into())
}

/// `text.format(...)`.
pub fn braces(text: &str, arguments: &mut Arguments, budget: &Budget) -> Outcome {
    let positional = arguments.rest();
    let named = Value::map(arguments.keywords())?;
    let mut out = String::new();
    let mut rest = text;
    let mut next = 0;
    let mut is_numbered = false;
    while let Some(start) = rest.find(['{', '}']) {
        out += &rest[..start];
        rest = &rest[start..];
        if rest.starts_with("{{") || rest.starts_with("}}") {
            out += &rest[..1];
            rest = &rest[2..];
            continue;
        }
        let Some((inside, after)) = rest.strip_prefix('{').and_then(|r| r.split_once('}')) else {
            return invalid("a format has a single brace");
        };
        let (path, layout) = inside.split_once(':').unwrap_or((inside, ""));
        let mut keys = path.split(['.', '[']).map(|key| key.trim_end_matches(']'));
        let name = keys.next().unwrap_or_default();
        let value = match name.parse::<usize>() {
            Ok(index) => {
                is_numbered = true;
                positional.get(index).cloned()
            }
            Err(_) if path.is_empty() => {
                next += 1;
                positional.get(next - 1).cloned()
            }
            Err(_) => named.get(&name.into())?,
        };
        let Some(value) = value.filter(|_| !is_numbered || next == 0) else {
            return invalid("a field of a format has no value");
        };
        if value.is_mapping() && path[name.len()..].starts_with('.') {
            return invalid("a format names a key as in `{0[key]}`, not `{0.key}`");
        }
        let mut layout = layout.to_owned();
        let value = keys.try_fold(value, |value, key| operators::item(&value, &path_key(key)))?;
        let value = match value {
            _ if layout.is_empty() => value.printed()?.into(),
            Value::Float(number) if !layout.ends_with(['f', 'F', 'e', 'E', 'g', 'G', '%']) => {
                layout = typed_layout(&layout, number)?;
                value
            }
            Value::Text(_) if layout.ends_with([',', '_']) => return value.mismatch("a number"),
            Value::Text(_) | Value::Float(_) => value,
            other => Value::Int(other.int()?),
        };
        out += &field(FormatStyle::StrFormat, &format!("{{:{layout}}}"), &value, budget)?;
        rest = after;
    }
    Ok((out + rest).into())
}

/// The layout with `f` or `e` that prints a fraction as Python does without a type.
fn typed_layout(layout: &str, number: f64) -> Outcome<String> {
    let given = layout
        .rsplit_once('.')
        .and_then(|(start, digits)| Some((start, digits.parse::<u8>().ok()?.max(1))));
    let (start, text, limit) = match given {
        Some((start, digits)) => {
            (start, format!("{number:.*e}", usize::from(digits - 1)), i32::from(digits - 1))
        }
        None => (layout, format!("{number:e}"), 16),
    };
    let Some((digits, Ok(exponent))) =
        text.split_once('e').map(|(digits, exponent)| (digits, exponent.parse::<i32>()))
    else {
        return unsupported("a number that isn't finite");
    };
    let places = digits.split_once('.').map_or(0, |(_, places)| places.trim_end_matches('0').len());
    Ok(if (-4..limit).contains(&exponent) {
        format!("{start}.{}f", (places as i32 - exponent).max(1))
    } else {
        format!("{start}.{places}e")
    })
}

/// A part of a path such as `users.0.name`.
pub fn path_key(part: &str) -> Value {
    part.parse::<usize>().map_or_else(|_| part.into(), Value::from)
}
