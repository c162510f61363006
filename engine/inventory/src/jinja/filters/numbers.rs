//! Filters that give numbers and booleans.

use super::{Call, Filter};
use crate::jinja::operators::{equal, fraction, whole};
use crate::jinja::text_methods::check_digits;
use crate::jinja::{Outcome, Value, invalid, unsupported};

pub fn named(name: &str) -> Option<Filter> {
    Some(match name {
        "int" => int,
        "float" => {
            |v, c| as_float(v)?.map_or(Ok(c.arguments.or("default", Value::Float(0.0))), fraction)
        }
        "round" => round,
        "abs" => |v, _| match v {
            Value::Float(number) => fraction(number.abs()),
            _ => whole(v.int()?.checked_abs()),
        },
        "bool" => |v, _| match v {
            Value::Text(text) => {
                Ok(matches!(&*text.to_lowercase(), "yes" | "on" | "true" | "1").into())
            }
            _ => equal(v, &Value::Int(1)).map(Value::from),
        },
        _ => return None,
    })
}

/// Python allows spaces around a number, and single underscores between its digits.
fn digits(text: &str, base: u32) -> Outcome<String> {
    check_digits(text)?;
    let is_digit = |c: char| c.is_digit(base);
    let is_between =
        |(at, _)| text[..at].ends_with(is_digit) && text[at + 1..].starts_with(is_digit);
    Ok(match text.match_indices('_').all(is_between) {
        true => text.trim().replace('_', ""),
        false => text.to_owned(),
    })
}

fn as_float(value: &Value) -> Outcome<Option<f64>> {
    Ok(match value {
        Value::Text(text) => digits(text, 10)?.parse().ok(),
        other => other.float().ok(),
    })
}

fn truncated(number: f64) -> Outcome {
    whole((number.abs() < 1e38).then_some(number as i128))
}

/// As in Jinja, what isn't a number gives the filter's default.
fn int(value: &Value, call: &mut Call<'_>) -> Outcome {
    let default = call.arguments.or("default", 0_usize);
    let (base, prefix) = match call.arguments.or("base", 10_usize).int()? {
        2 => (2, "0b"),
        8 => (8, "0o"),
        16 => (16, "0x"),
        base @ 3..=36 => (base as u32, ""),
        _ => return unsupported("a base below 2 or above 36"),
    };
    let exact = match value {
        Value::Text(text) => {
            let text = digits(text, base)?.to_lowercase();
            let (sign, rest) = text.split_at(text.starts_with(['+', '-']).into());
            i128::from_str_radix(
                &format!("{sign}{}", rest.strip_prefix(prefix).unwrap_or(rest)),
                base,
            )
            .ok()
        }
        other => other.int().ok(),
    };
    match exact {
        Some(number) => Ok(Value::Int(number)),
        None => as_float(value)?.map_or(Ok(default), truncated),
    }
}

fn round(value: &Value, call: &mut Call<'_>) -> Outcome {
    let Ok(places @ -15..=22) = i8::try_from(call.arguments.or("precision", 0_usize).int()?) else {
        return unsupported("rounding to fewer than -15 or more than 22 places");
    };
    let number = value.float()?;
    let scale = 10_f64.powf(places.into());
    match (call.arguments.or("method", "common").text()?, value) {
        ("common", _) if places < 0 => {
            if number.abs() >= 1e15 {
                return unsupported("rounding a number of this size");
            }
            let unit = 10_f64.powf((-places).into());
            let rounded = (number / unit).round_ties_even() * unit;
            match value {
                Value::Float(_) => fraction(rounded),
                _ => truncated(rounded),
            }
        }
        // Printing rounds the exact value, and halves to even, as Python does.
        ("common", Value::Float(_)) => fraction(
            format!("{number:.*}", places.unsigned_abs().into()).parse().unwrap_or(f64::NAN),
        ),
        ("common", _) => value.int().map(Value::Int),
        ("ceil", _) => fraction((number * scale).ceil() / scale + 0.0),
        ("floor", _) => fraction((number * scale).floor() / scale + 0.0),
        _ => invalid("the method of `round` must be common, ceil or floor"),
    }
}
