//! Writes YAML values, with quotes if they are needed.

use super::written::Quotes;
use super::yaml::{Data, Node};
use super::yaml_parser::parse;

/// How a value is written.
#[derive(Clone, Copy, Debug)]
pub(super) struct ValueStyle {
    pub(super) quotes: Quotes,
    /// Whether values that are separated by commas become a list.
    pub(super) is_list: bool,
    /// Whether it is between brackets, where commas separate values.
    pub(super) is_flow: bool,
    /// Whether it must be text. Otherwise `5` and `true` are written without quotes.
    pub(super) is_text: bool,
    /// Whether it is the first thing after a `:`.
    pub(super) follows_colon: bool,
}

impl ValueStyle {
    pub(super) fn write(self, value: &str) -> String {
        if self.is_list {
            let item = ValueStyle { is_list: false, is_flow: true, ..self };
            let items: Vec<_> = value.split(',').map(|value| item.write(value)).collect();
            return format!("[{}]", items.join(", "));
        }
        let written = match self.quotes {
            Quotes::None if self.can_be_plain(value) => value.to_owned(),
            Quotes::Single => format!("'{}'", value.replace('\'', "''")),
            // JSON's strings are also YAML's.
            Quotes::None | Quotes::Double => serde_json::Value::from(value).to_string(),
        };
        if self.follows_colon { format!(" {written}") } else { written }
    }

    fn can_be_plain(self, value: &str) -> bool {
        let keeps_type = if is_typed(value) { !self.is_text } else { !has_other_type(value) };
        let document = if self.is_flow { format!("[{value}]") } else { format!("- {value}") };
        let is_plain = |node: &Node| matches!(&node.data, Data::Scalar(text, Some(Quotes::None)) if text == value);
        keeps_type
            && parse(&document)
                .is_ok_and(|list| list.items().len() == 1 && list.items().iter().all(is_plain))
    }
}

/// Whether a plain value is a boolean or a whole number, and programs print it the same way.
fn is_typed(value: &str) -> bool {
    let number = value.parse::<i64>();
    matches!(value, "true" | "false") || number.is_ok_and(|n| n.to_string() == value)
}

/// Whether YAML 1.1 reads a plain value as something else than this text.
fn has_other_type(value: &str) -> bool {
    const WORDS: [&str; 12] =
        ["", "~", "null", "true", "false", "yes", "no", "on", "off", "y", "n", "="];
    let lower = value.to_ascii_lowercase();
    let number = lower.trim_start_matches(['+', '-', '.']).replace('_', "");
    let is_date = |text: &str| {
        let digits = text.bytes().take_while(u8::is_ascii_digit).count();
        digits == 4 && text[4..].starts_with('-')
    };
    WORDS.contains(&lower.as_str())
        || number.parse::<f64>().is_ok()
        || ["0x", "0o", "0b"].iter().any(|prefix| number.starts_with(prefix))
        || is_date(&number)
}
