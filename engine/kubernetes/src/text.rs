//! Writes JSON and YAML that mean exactly their value, and in which no character acts on a terminal.
//!
//! YAML libraries leave invisible characters as they are, and most quote by the rules of YAML 1.2.
//! `kubectl` reads YAML 1.1, in which `on` and `1_000` aren't strings.

use std::fmt::Write as _;

use runbook_text::invisible::is_invisible;
use serde_json::Value;

/// Words that YAML 1.1 doesn't read as strings, in some spelling.
const RESERVED: [&str; 9] = ["y", "n", "yes", "no", "on", "off", "true", "false", "null"];
/// YAML only allows a longer name after `?`.
const MAX_SIMPLE_NAME: usize = 1_000;

/// Indented over several lines, or else on one.
pub fn to_json(value: &Value, is_indented: bool) -> String {
    let text = match is_indented {
        true => format!("{value:#}"),
        false => value.to_string(),
    };
    // serde_json has escaped the ASCII controls, and all others can only be inside of strings.
    escape(&text, |c, out| {
        for unit in c.encode_utf16(&mut [0; 2]) {
            let _ = write!(out, "\\u{unit:04x}");
        }
    })
}

/// In the layout of `kubectl get -o yaml`.
pub fn to_yaml(value: &Value) -> String {
    let mut out = String::new();
    write_node(&mut out, value, 0);
    out
}

fn is_unprintable(c: char) -> bool {
    c != '\n' && (c.is_control() || is_invisible(c) || matches!(c, '\u{fffe}' | '\u{ffff}'))
}

fn escape(text: &str, write_escaped: impl Fn(char, &mut String)) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match is_unprintable(c) {
            true => write_escaped(c, &mut out),
            false => out.push(c),
        }
    }
    out
}

/// Continues the current line, which is at the column `indent` if the value is a collection.
fn write_node(out: &mut String, value: &Value, indent: usize) {
    let margin = |index: usize| " ".repeat(if index == 0 { 0 } else { indent });
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            for (index, (name, value)) in fields.iter().enumerate() {
                *out += &margin(index);
                write_field(out, name, value, indent);
            }
        }
        Value::Array(items) if !items.is_empty() => {
            for (index, item) in items.iter().enumerate() {
                *out += &(margin(index) + "- ");
                write_node(out, item, indent + 2);
            }
        }
        Value::String(text) if indent > 0 && fits_block(text) => {
            *out += if text.ends_with('\n') { "|\n" } else { "|-\n" };
            for line in text.lines() {
                let width = if line.is_empty() { 0 } else { indent };
                let _ = writeln!(out, "{:width$}{line}", "");
            }
        }
        Value::String(text) => *out += &(scalar(text) + "\n"),
        other => *out += &format!("{other}\n"),
    }
}

fn write_field(out: &mut String, name: &str, value: &Value, indent: usize) {
    let name = scalar(name);
    let _ = match name.len() > MAX_SIMPLE_NAME {
        true => write!(out, "? {name}\n{:indent$}:", ""),
        false => write!(out, "{name}:"),
    };
    let below = match value {
        Value::Object(fields) if !fields.is_empty() => Some(indent + 2),
        Value::Array(items) if !items.is_empty() => Some(indent),
        _ => None,
    };
    *out += &below.map_or_else(|| " ".to_owned(), |n| format!("\n{:n$}", ""));
    write_node(out, value, below.unwrap_or(indent + 2));
}

/// Whether the text has several lines, and a block after `|` keeps it exactly.
fn fits_block(text: &str) -> bool {
    text.contains('\n')
        && !text.starts_with([' ', '\n'])
        && !text.ends_with("\n\n")
        && !text.lines().any(|line| line.ends_with(' '))
        && !text.chars().any(is_unprintable)
}

fn scalar(text: &str) -> String {
    if is_plain(text) {
        return text.to_owned();
    }
    escape(&Value::from(text).to_string(), |c, out| {
        let _ = write!(out, "\\U{:08x}", u32::from(c));
    })
}

/// Whether the text is a string even without quotes.
fn is_plain(text: &str) -> bool {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || " -_./:=+@,()".contains(c);
    // Numbers, in any base, and times have no other characters than these.
    let is_numeric = |c: char| c.is_ascii_hexdigit() || " -_.:+,xXoOtTzZ".contains(c);
    let is_address = || text.parse::<std::net::Ipv4Addr>().is_ok();
    let is_word = match text.chars().next() {
        Some('0'..='9') => !text.chars().all(is_numeric) || is_address(),
        Some(first) => first.is_ascii_alphabetic() || "/(".contains(first),
        None => false,
    };
    is_word
        && text.chars().all(is_safe)
        && !text.ends_with([' ', ':'])
        && !text.contains(": ")
        && !RESERVED.iter().any(|word| text.eq_ignore_ascii_case(word))
}
