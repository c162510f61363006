//! The arguments of a call. One that nothing takes is an error: it might change the result.

use super::{Outcome, Value, invalid, unknown};

#[derive(Clone, Default)]
pub struct Arguments {
    pub positional: Vec<Value>,
    pub named: Vec<(String, Value)>,
}

impl Arguments {
    pub fn all(&self) -> impl Iterator<Item = &Value> {
        self.positional.iter().chain(self.named.iter().map(|(_, value)| value))
    }

    pub fn check_defined(&self) -> Outcome<()> {
        self.all().try_for_each(|value| value.defined().map(drop))
    }

    /// Takes an argument that can only be passed by its name.
    pub fn keyword(&mut self, name: &str) -> Option<Value> {
        let at = self.named.iter().position(|(known, _)| known == name)?;
        Some(self.named.remove(at).1)
    }

    /// Takes the next parameter's argument. The name is empty if Python's parameter has none.
    pub fn optional(&mut self, name: &str) -> Option<Value> {
        match self.positional.is_empty() {
            true => self.keyword(name),
            false => Some(self.positional.remove(0)),
        }
    }

    /// For a parameter whose default is `None`.
    pub fn unless_none(&mut self, name: &str) -> Option<Value> {
        self.optional(name).filter(|value| !matches!(value, Value::None))
    }

    pub fn or(&mut self, name: &str, default: impl Into<Value>) -> Value {
        self.optional(name).unwrap_or_else(|| default.into())
    }

    pub fn flag(&mut self, name: &str) -> Outcome<bool> {
        self.or(name, false).is_true()
    }

    pub fn required(&mut self, name: &str) -> Outcome {
        self.optional(name).map_or_else(|| invalid("an argument is missing"), Ok)
    }

    pub fn rest(&mut self) -> Vec<Value> {
        std::mem::take(&mut self.positional)
    }

    /// Takes the named arguments, as the entries of a mapping.
    pub fn keywords(&mut self) -> Vec<(Value, Value)> {
        self.named.drain(..).map(|(name, value)| (name.into(), value)).collect()
    }

    pub fn finish(&self, callee: &str) -> Outcome<()> {
        match self.named.first() {
            Some((name, _)) => unknown("option", &format!("{name} of {callee}")),
            None if self.positional.is_empty() => Ok(()),
            None => invalid(format!("`{callee}` has too many arguments")),
        }
    }
}
