//! Python literals. Ansible passes every value of an INI inventory to `ast.literal_eval`, and keeps
//! it as text if that fails. Here, literals that inventories don't use are text, too: sets, bytes,
//! raw strings and complex numbers.

use serde_json::{Map, Number, Value};

use crate::value::VarValue;

/// Values nested deeper than this are text. Python's own limit is 200 brackets.
const MAX_DEPTH: usize = 100;

/// Parses the value of an INI variable: a literal, or else text.
pub fn parse(text: &str) -> VarValue {
    match parse_literal(text, false) {
        Some(typed) => VarValue { typed, written: parse_literal(text, true) },
        None => Value::String(text.to_owned()).into(),
    }
}

/// If `as_written` is set, numbers and booleans stay text.
fn parse_literal(text: &str, as_written: bool) -> Option<Value> {
    if text.contains('\0') {
        return None;
    }
    let mut parser = LiteralParser { rest: text, depth: 0, as_written };
    let value = parser.tuple_or_value(None)?;
    parser.rest.is_empty().then_some(value)
}

struct LiteralParser<'a> {
    rest: &'a str,
    depth: usize,
    as_written: bool,
}

impl LiteralParser<'_> {
    /// Skips spaces, and a comment, which ends the value.
    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t']);
        if self.rest.starts_with('#') {
            self.rest = "";
        }
    }

    fn eat(&mut self, token: &str) -> bool {
        self.skip_spaces();
        match self.rest.strip_prefix(token) {
            Some(rest) => {
                self.rest = rest;
                true
            }
            None => false,
        }
    }

    /// `1, 2` is a tuple even without parentheses. `close` is the parenthesis around it, if any.
    fn tuple_or_value(&mut self, close: Option<&str>) -> Option<Value> {
        let first = self.value()?;
        if !self.eat(",") {
            return Some(first);
        }
        let mut items = vec![first];
        loop {
            self.skip_spaces();
            if self.rest.is_empty() || close.is_some_and(|c| self.rest.starts_with(c)) {
                return Some(Value::Array(items));
            }
            items.push(self.value()?);
            if !self.eat(",") {
                return Some(Value::Array(items));
            }
        }
    }

    fn value(&mut self) -> Option<Value> {
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return None;
        }
        self.skip_spaces();
        let value = match self.rest.chars().next()? {
            '[' => self.list(),
            '(' => self.parentheses(),
            '{' => self.dict(),
            '\'' | '"' => self.strings(),
            _ => self.word(),
        };
        self.depth -= 1;
        value
    }

    fn list(&mut self) -> Option<Value> {
        self.eat("[");
        let mut items = Vec::new();
        while !self.eat("]") {
            items.push(self.value()?);
            if !self.eat(",") {
                return self.eat("]").then_some(Value::Array(items));
            }
        }
        Some(Value::Array(items))
    }

    fn parentheses(&mut self) -> Option<Value> {
        self.eat("(");
        if self.eat(")") {
            return Some(Value::Array(Vec::new()));
        }
        let value = self.tuple_or_value(Some(")"))?;
        self.eat(")").then_some(value)
    }

    fn dict(&mut self) -> Option<Value> {
        self.eat("{");
        let mut dict = Map::new();
        while !self.eat("}") {
            let key = match self.value()? {
                Value::Array(_) | Value::Object(_) => return None,
                other => crate::value::mark_key(&other),
            };
            if !self.eat(":") {
                return None;
            }
            dict.insert(key, self.value()?);
            if !self.eat(",") {
                return self.eat("}").then_some(Value::Object(dict));
            }
        }
        Some(Value::Object(dict))
    }

    /// A number, `True`, `False`, `None`, or text from Python 2, such as `u'etcd'`.
    fn word(&mut self) -> Option<Value> {
        let len = word_len(self.rest);
        let (word, rest) = self.rest.split_at(len);
        self.rest = rest;
        let typed = match word {
            "u" if rest.starts_with(['\'', '"']) => return self.strings(),
            "None" => return Some(Value::Null),
            "True" | "False" => Value::Bool(word == "True"),
            _ => number(word)?,
        };
        Some(if self.as_written { Value::String(word.to_owned()) } else { typed })
    }

    /// One string, or several in a row, which Python joins.
    fn strings(&mut self) -> Option<Value> {
        let mut text = String::new();
        while let Some(quote) = self.rest.chars().next().filter(|c| matches!(c, '\'' | '"')) {
            self.rest = quoted(&self.rest[1..], quote, &mut text)?;
            self.skip_spaces();
        }
        Some(Value::String(text))
    }
}

/// The length of a word or number, with its sign and the sign of its exponent.
fn word_len(text: &str) -> usize {
    let mut previous = 'e';
    for (at, c) in text.char_indices() {
        let is_sign = matches!(c, '+' | '-') && matches!(previous, 'e' | 'E');
        if !(c.is_ascii_alphanumeric() || matches!(c, '_' | '.') || is_sign) {
            return at;
        }
        previous = c;
    }
    text.len()
}

fn number(text: &str) -> Option<Value> {
    let body = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match body.get(..2) {
        Some("0x" | "0X") => (16, &body[2..]),
        Some("0o" | "0O") => (8, &body[2..]),
        Some("0b" | "0B") => (2, &body[2..]),
        _ => (10, body),
    };
    let mut groups = digits.split('_');
    if groups.all(|group| !group.is_empty() && group.chars().all(|c| c.is_digit(radix))) {
        // `0700` isn't a number in Python.
        let is_padded =
            radix == 10 && digits.starts_with('0') && !digits.trim_matches('0').is_empty();
        return (!is_padded).then(|| integer(text, &digits.replace('_', ""), radix));
    }
    // Rust also reads `inf` and `nan`.
    let starts_as_number = body.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    let float: f64 = text.parse().ok().filter(|_| starts_as_number)?;
    Number::from_f64(float).map(Value::Number)
}

/// `text` with these digits. A number that JSON can't represent stays text instead of being rounded.
fn integer(text: &str, digits: &str, radix: u32) -> Value {
    let sign = if text.starts_with('-') { -1 } else { 1 };
    i128::from_str_radix(digits, radix)
        .ok()
        .and_then(|n| Number::from_i128(sign * n))
        .map_or_else(|| Value::String(text.to_owned()), Value::Number)
}

/// Appends the text up to `quote` to `out`, and returns what follows.
fn quoted<'a>(text: &'a str, quote: char, out: &mut String) -> Option<&'a str> {
    let mut rest = text.chars();
    loop {
        match rest.next()? {
            c if c == quote => return Some(rest.as_str()),
            '\\' => match rest.next()? {
                c @ ('\\' | '\'' | '"') => out.push(c),
                'n' => out.push('\n'),
                'r' => out.push('\r'),
                't' => out.push('\t'),
                'x' => out.push(hex_char(&mut rest, 2)?),
                'u' => out.push(hex_char(&mut rest, 4)?),
                // Other escape sequences of Python.
                'a' | 'b' | 'f' | 'v' | 'N' | 'U' | '0'..='7' => return None,
                c => out.extend(['\\', c]),
            },
            c => out.push(c),
        }
    }
}

fn hex_char(rest: &mut std::str::Chars<'_>, len: usize) -> Option<char> {
    let mut code = 0;
    for _ in 0..len {
        code = code * 16 + rest.next()?.to_digit(16)?;
    }
    char::from_u32(code)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The expected values come from `ansible-inventory --list` (core 2.19), except for literals that
    /// are text here.
    #[test]
    fn parses_like_ansible() {
        for (text, expected) in [
            ("5", json!(5)),
            ("-5", json!(-5)),
            ("007", json!("007")),
            ("00", json!(0)),
            ("0x10", json!(16)),
            ("0o17", json!(15)),
            ("0b101", json!(5)),
            ("1_000", json!(1000)),
            ("1__0", json!("1__0")),
            ("1.50", json!(1.5)),
            (".5", json!(0.5)),
            ("1.", json!(1.0)),
            ("1e3", json!(1000.0)),
            ("1e", json!("1e")),
            ("1.2.3", json!("1.2.3")),
            ("True", json!(true)),
            ("true", json!("true")),
            ("None", json!(null)),
            ("null", json!("null")),
            ("'7'", json!("7")),
            ("\"a\" 'b'", json!("ab")),
            (r"'a\x41\n'", json!("aA\n")),
            (r"'\d'", json!(r"\d")),
            (r"'\b'", json!(r"'\b'")),
            ("[u'a', u'b']", json!(["a", "b"])),
            ("b'x'", json!("b'x'")),
            ("[1, 'a', None]", json!([1, "a", null])),
            ("[1,]", json!([1])),
            ("[,]", json!("[,]")),
            ("(1, 2)", json!([1, 2])),
            ("(1)", json!(1)),
            ("1,2", json!([1, 2])),
            ("1,", json!([1])),
            ("()", json!([])),
            ("{'a': {'b': 1}}", json!({"a": {"b": 1}})),
            ("{1: 2}", json!({"__typed_key:1": 2})),
            ("{'a', 'b'}", json!("{'a', 'b'}")),
            ("{}", json!({})),
            ("{'a': 1, 'b'}", json!("{'a': 1, 'b'}")),
            ("8080 # comment", json!(8080)),
            ("a # b", json!("a # b")),
            ("1+2j", json!("1+2j")),
            ("-inf", json!("-inf")),
            (".", json!(".")),
            ("--1", json!("--1")),
            ("1+1", json!("1+1")),
            ("", json!("")),
            ("{{ x }}", json!("{{ x }}")),
            ("[{{ x }}]", json!("[{{ x }}]")),
            ("18446744073709551615", json!(18_446_744_073_709_551_615_u64)),
        ] {
            assert_eq!(parse(text).typed, expected, "{text}");
        }
    }

    #[test]
    fn deep_nesting_is_text() {
        let deep = "[".repeat(100_000);
        assert_eq!(parse(&deep), Value::String(deep).into());
    }

    #[test]
    fn keeps_scalars_as_written() {
        for (text, expected) in [
            ("3.10", json!("3.10")),
            ("1_000 # comment", json!("1_000")),
            ("True", json!("True")),
            ("None", json!(null)),
            ("'0700'", json!("0700")),
            ("[3.10, '0700', False]", json!(["3.10", "0700", "False"])),
            ("1,2", json!(["1", "2"])),
            ("{'a': 1e3}", json!({"a": "1e3"})),
        ] {
            assert_eq!(parse(text).written, Some(expected), "{text}");
        }
        assert_eq!(parse("0700").written, None);
    }
}
