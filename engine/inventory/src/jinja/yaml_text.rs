//! Values as PyYAML writes them, except that a text or a list in brackets always stays on one line.

use runbook_text::invisible::is_invisible;

use super::{Outcome, Value, formatting, operators, unsupported};
use crate::syntax::yaml_scalar;

#[derive(Clone, Copy)]
pub struct Style {
    pub indent: usize,
    pub sorts_keys: bool,
    /// Whether a list or a mapping of plain values is written on one line, in brackets.
    pub has_brackets: bool,
}

/// The value must be settled.
pub fn write(value: &Value, style: Style) -> Outcome<String> {
    let lines = match inline(value, style)? {
        Some(line) => vec![line],
        None => block(value, style)?,
    };
    Ok(lines.join("\n") + "\n")
}

fn is_collection(value: &Value) -> bool {
    value.is_sequence() || value.is_mapping()
}

fn entries(map: &Value, style: Style) -> Outcome<Vec<(Value, Value)>> {
    let entries = map.entries()?;
    if entries.iter().any(|(key, _)| key.text().is_ok_and(|key| key.is_empty() || key.len() > 120))
    {
        return unsupported("YAML with an empty or very long key");
    }
    if style.sorts_keys { operators::sorted(entries, false) } else { Ok(entries) }
}

/// None if the value needs lines of its own.
fn inline(value: &Value, style: Style) -> Outcome<Option<String>> {
    if !is_collection(value) {
        return scalar(value, false).map(Some);
    }
    let (brackets, items) = if value.is_mapping() {
        let entries = entries(value, style)?.into_iter();
        (["{", "}"], entries.map(|(key, item)| (Some(key), item)).collect::<Vec<_>>())
    } else {
        (["[", "]"], value.items()?.into_iter().map(|item| (None, item)).collect())
    };
    if items.iter().any(|(_, item)| !style.has_brackets || is_collection(item)) {
        return Ok(None);
    }
    let texts = items.iter().map(|(key, item)| match key {
        Some(key) => Ok(format!("{}: {}", scalar(key, true)?, scalar(item, true)?)),
        None => scalar(item, true),
    });
    Ok(Some(brackets.join(&texts.collect::<Outcome<Vec<_>>>()?.join(", "))))
}

fn block(value: &Value, style: Style) -> Outcome<Vec<String>> {
    let margin = " ".repeat(style.indent);
    let mut lines = Vec::new();
    if value.is_mapping() {
        for (key, item) in entries(value, style)? {
            let key = scalar(&key, false)?;
            if let Some(text) = inline(&item, style)? {
                lines.push(format!("{key}: {text}"));
                continue;
            }
            lines.push(format!("{key}:"));
            let margin = if item.is_mapping() { &margin } else { "" };
            lines.extend(block(&item, style)?.iter().map(|line| format!("{margin}{line}")));
        }
        return Ok(lines);
    }
    for item in value.items()? {
        if let Some(text) = inline(&item, style)? {
            lines.push(format!("- {text}"));
            continue;
        }
        for (at, line) in block(&item, style)?.iter().enumerate() {
            let dash = if at == 0 { '-' } else { ' ' };
            lines.push(format!("{dash}{}{line}", &margin[1..]));
        }
    }
    Ok(lines)
}

fn scalar(value: &Value, in_brackets: bool) -> Outcome<String> {
    let Value::Text(text) = value else {
        return match formatting::json(value, false)? {
            // Without a point, YAML 1.1 reads it as a text.
            number if matches!(value, Value::Float(_)) && !number.contains('.') => {
                match number.split_once('e') {
                    Some((digits, exponent)) => Ok(format!("{digits}.0e{exponent}")),
                    None => unsupported("YAML of a number that isn't finite"),
                }
            }
            _ if is_collection(value) => value.mismatch("a key"),
            text => Ok(text),
        };
    };
    if text.contains(is_special) {
        return Ok(format!("\"{}\"", text.chars().map(escaped).collect::<String>()));
    }
    Ok(if needs_quotes(text, in_brackets) {
        format!("'{}'", text.replace('\'', "''"))
    } else {
        text.to_string()
    })
}

fn is_special(c: char) -> bool {
    c.is_control() || is_invisible(c) || matches!(c, '\u{2028}' | '\u{2029}' | '\u{fffe}'..)
}

fn escaped(c: char) -> String {
    match c {
        '"' | '\\' | '\n' | '\r' | '\t' => c.escape_default().collect(),
        c if is_special(c) => format!("\\U{:08X}", u32::from(c)),
        c => c.into(),
    }
}

fn needs_quotes(text: &str, in_brackets: bool) -> bool {
    let is_date = text.len() >= 10
        && (text.bytes().zip("0000-00-00".bytes()))
            .all(|(byte, shape)| byte == shape || shape == b'0' && byte.is_ascii_digit());
    let spaced = format!("{text} ");
    is_date
        || yaml_scalar::plain(text).as_str() != Some(text)
        || matches!(&*text.trim_start_matches(['+', '-']).to_lowercase(), ".inf" | ".nan")
        || matches!(text, "=" | "<<")
        || text.starts_with(|c| " #,[]{}&*!|>'\"%@`".contains(c))
        || text.ends_with(' ')
        || ["- ", "? ", "---", "..."].iter().any(|start| spaced.starts_with(start))
        || spaced.contains(": ")
        || text.contains(" #")
        || in_brackets && text.contains(|c| ",?[]{}:".contains(c))
}
