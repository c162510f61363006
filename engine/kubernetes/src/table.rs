//! Reads `table.txt`: the messages of all built-in kinds, and their fields.

use std::collections::HashMap;
use std::sync::LazyLock;

pub(crate) static TABLE: LazyLock<Table> = LazyLock::new(|| Table::read(include_str!("table.txt")));

#[derive(Default)]
pub(crate) struct Table {
    /// Names of messages, by API version and kind.
    kinds: HashMap<String, &'static str>,
    messages: HashMap<&'static str, Vec<Field>>,
}

pub(crate) struct Field {
    pub number: u64,
    /// In JSON.
    pub name: &'static str,
    pub shape: Shape,
    pub ty: Type,
    /// Go's `omitempty`.
    pub omits_empty: bool,
    /// Go's `omitzero`.
    pub omits_zero: bool,
    /// JSON has the fields of this message directly in the outer one.
    pub is_inline: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shape {
    Value,
    Pointer,
    List,
    Map,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Type {
    String,
    Int,
    Bool,
    Bytes,
    Time,
    MicroTime,
    Duration,
    /// A message around JSON text.
    Json,
    Quantity,
    IntOrString,
    /// A message around a list of strings, because maps can't contain lists.
    Strings,
    Message(&'static str),
}

impl Table {
    fn read(text: &'static str) -> Self {
        let mut table = Self::default();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (first, rest) = line.split_once(' ').unwrap_or((line, ""));
            if let ("=", Some((kind, message))) = (first, rest.rsplit_once(' ')) {
                table.kinds.insert(kind.to_owned(), message);
            } else {
                let fields = rest.split(' ').filter_map(Field::read);
                table.messages.insert(first, fields.collect());
            }
        }
        table
    }

    pub(crate) fn message_of(&self, api_version: &str, kind: &str) -> Option<&'static str> {
        let find = |api_version| self.kinds.get(&format!("{api_version} {kind}")).copied();
        // Every group can use the common kinds, such as Status.
        find(api_version).or_else(|| find("v1").filter(|name| name.starts_with("meta/")))
    }

    pub(crate) fn fields(&self, message: &str) -> &[Field] {
        self.messages.get(message).map_or(&[], Vec::as_slice)
    }
}

impl Field {
    fn read(text: &'static str) -> Option<Self> {
        let [number, name, shape, flags, ty] = *text.split(':').collect::<Vec<_>>() else {
            return None;
        };
        Some(Self {
            number: number.parse().ok()?,
            name,
            shape: match shape {
                "*" => Shape::Pointer,
                "[" => Shape::List,
                "{" => Shape::Map,
                _ => Shape::Value,
            },
            ty: Type::read(ty),
            omits_empty: flags.contains('o'),
            omits_zero: flags.contains('z'),
            is_inline: flags.contains('i'),
        })
    }
}

impl Type {
    fn read(name: &'static str) -> Self {
        match name {
            "string" => Self::String,
            "int" => Self::Int,
            "bool" => Self::Bool,
            "bytes" => Self::Bytes,
            "time" => Self::Time,
            "microtime" => Self::MicroTime,
            "duration" => Self::Duration,
            "json" => Self::Json,
            "quantity" => Self::Quantity,
            "intorstring" => Self::IntOrString,
            "strings" => Self::Strings,
            message => Self::Message(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{TABLE, Type};

    #[test]
    fn every_message_is_described() {
        let fields = TABLE.messages.values().flatten();
        let inner = fields.filter_map(|field| match field.ty {
            Type::Message(name) => Some(name),
            _ => None,
        });
        for name in inner.chain(TABLE.kinds.values().copied()) {
            assert!(TABLE.messages.contains_key(name), "{name}");
        }
        assert!(TABLE.kinds.len() > 150);
    }
}
