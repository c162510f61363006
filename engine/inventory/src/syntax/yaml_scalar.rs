//! Plain scalars by the rules of YAML 1.1, which Ansible's parser follows: `yes` is true, `010` is
//! eight, `1:30` is ninety. Times are text, and so are numbers that JSON lacks, such as `.inf`.

use serde_json::{Number, Value};

/// The value of an untagged plain scalar.
pub fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => {
            return Value::Bool(true);
        }
        "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => {
            return Value::Bool(false);
        }
        _ => {}
    }
    if !text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '+' | '-' | '.')) {
        return Value::String(text.to_owned());
    }
    plain_float(text).or_else(|| integer(text)).unwrap_or_else(|| Value::String(text.to_owned()))
}

/// The value of a scalar tagged `!!int`.
pub fn integer(text: &str) -> Option<Value> {
    let (negative, body) = split_sign(text);
    let consists_of = |t: &str, is_digit: fn(char) -> bool| {
        !t.is_empty() && t.chars().all(|c| c == '_' || is_digit(c))
    };
    let parse = |t: &str, radix| i128::from_str_radix(&t.replace('_', ""), radix).ok();
    let number = if let Some(bits) =
        body.strip_prefix("0b").filter(|t| consists_of(t, |c| matches!(c, '0' | '1')))
    {
        parse(bits, 2)?
    } else if let Some(hex) =
        body.strip_prefix("0x").filter(|t| consists_of(t, |c| c.is_ascii_hexdigit()))
    {
        parse(hex, 16)?
    } else if body == "0" {
        0
    } else if let Some(octal) = body.strip_prefix('0') {
        consists_of(octal, |c| matches!(c, '0'..='7')).then_some(())?;
        parse(octal, 8)?
    } else if body.contains(':') {
        sexagesimal(body)?
    } else {
        (body.starts_with(|c: char| c.is_ascii_digit())
            && consists_of(body, |c| c.is_ascii_digit()))
        .then_some(())?;
        match parse(body, 10) {
            Some(n) => n,
            None => return Some(Value::String(text.to_owned())),
        }
    };
    let number = if negative { -number } else { number };
    Some(match (i64::try_from(number), u64::try_from(number)) {
        (Ok(i), _) => Value::from(i),
        (_, Ok(u)) => Value::from(u),
        // Too large for a JSON number: keep the digits as text instead of rounding.
        _ => Value::String(number.to_string()),
    })
}

/// The value of a float: it must have a dot, and its exponent must have a sign.
fn plain_float(text: &str) -> Option<Value> {
    let (_, body) = split_sign(text);
    let is_signed = text.len() != body.len();
    let (left, right) = body.split_once('.')?;
    let digits = |t: &str| t.chars().all(|c| c == '_' || c.is_ascii_digit());
    let (fraction, exponent) = match right.find(['e', 'E']) {
        Some(at) => (&right[..at], &right[at + 1..]),
        None => (right, "+0"),
    };
    let exponent_ok = exponent
        .strip_prefix(['+', '-'])
        .is_some_and(|e| !e.is_empty() && e.bytes().all(|b| b.is_ascii_digit()));
    let left_ok = if left.is_empty() {
        !is_signed && fraction.starts_with(|c: char| c.is_ascii_digit())
    } else {
        left.starts_with(|c: char| c.is_ascii_digit()) && digits(left)
    };
    (exponent_ok && left_ok && digits(fraction)).then_some(())?;
    tagged_float(text)
}

/// The value of a scalar tagged `!!float`.
pub fn tagged_float(text: &str) -> Option<Value> {
    let float = text.replace('_', "").parse().ok()?;
    Number::from_f64(float).map(Value::Number)
}

/// `1:30` is ninety.
fn sexagesimal(text: &str) -> Option<i128> {
    let mut parts = text.split(':');
    let first = parts.next()?.replace('_', "");
    let is_number = !first.is_empty() && first.bytes().all(|b| b.is_ascii_digit());
    is_number.then_some(())?;
    let mut total: i128 = first.parse().ok()?;
    for part in parts {
        let ok = matches!(part.len(), 1 | 2) && part.bytes().all(|b| b.is_ascii_digit());
        let n: i128 = ok.then(|| part.parse().ok()).flatten().filter(|n| *n < 60)?;
        total = total.checked_mul(60)?.checked_add(n)?;
    }
    Some(total)
}

/// Returns whether the number is negative, and its text without the sign.
fn split_sign(text: &str) -> (bool, &str) {
    match text.strip_prefix('-') {
        Some(body) => (true, body),
        None => (false, text.strip_prefix('+').unwrap_or(text)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The expected values come from PyYAML 6, except for times and `.inf`.
    #[test]
    fn parses_like_pyyaml() {
        for (text, expected) in [
            ("yes", json!(true)),
            ("Off", json!(false)),
            ("y", json!("y")),
            ("~", json!(null)),
            ("0777", json!(511)),
            ("08", json!("08")),
            ("0o17", json!("0o17")),
            ("0x1F", json!(31)),
            ("0b11", json!(3)),
            ("1_000", json!(1000)),
            ("+5", json!(5)),
            ("1:30", json!(90)),
            ("1:30.5", json!("1:30.5")),
            ("22:61", json!("22:61")),
            ("1e3", json!("1e3")),
            ("1.0e3", json!("1.0e3")),
            ("1.0e+3", json!(1000.0)),
            ("1.", json!(1.0)),
            (".5", json!(0.5)),
            ("-.5", json!("-.5")),
            ("1.2.3", json!("1.2.3")),
            ("-", json!("-")),
            (".", json!(".")),
            (".inf", json!(".inf")),
            ("2001-12-14", json!("2001-12-14")),
            ("12e", json!("12e")),
            ("2001-12-14 21:59:43", json!("2001-12-14 21:59:43")),
            ("1 é-", json!("1 é-")),
        ] {
            assert_eq!(plain(text), expected, "{text}");
        }
    }
}
