//! Reads variables as the types that runbook needs. Every error names the variable, its position
//! and the fix.

use runbook_model::host::HostName;
use runbook_text::literal;
use serde_json::Value;

use crate::inventory::Inventory;
use crate::member::FOREIGN_VARIABLES;
use crate::problem::{Location, Problem};
use crate::problem_kind::ProblemKind;
use crate::syntax::words::split;
use crate::text::printable;
use crate::value::{Secrecy, Var, is_secret_name};

/// Reads a host's variables one by one and collects errors in `problems`.
///
/// Methods take several names for a variable: the first one that is set counts. They return `None`
/// if the variable isn't set or is invalid.
pub struct VarReader<'a> {
    pub inventory: &'a Inventory,
    pub host: &'a HostName,
    pub problems: Vec<Problem>,
    /// Variables that count as not set, because they belong to another tool.
    pub set_aside: &'a [&'static str],
    is_for_member: bool,
}

/// A variable whose value is text.
pub struct TextVar<'a> {
    pub text: String,
    pub name: &'a str,
    pub var: Var,
}

impl<'a> VarReader<'a> {
    pub fn new(inventory: &'a Inventory, host: &'a HostName) -> Self {
        Self { inventory, host, problems: Vec::new(), set_aside: &[], is_for_member: false }
    }

    /// For the variables of a member. What they don't say is found on its host.
    pub fn for_member(inventory: &'a Inventory, host: &'a HostName) -> Self {
        Self { is_for_member: true, ..Self::new(inventory, host) }
    }

    /// The first of several names that is set for the host, or else in Ansible's settings. Empty and
    /// null values count as not set, but an empty one overrides the settings.
    pub fn find(&mut self, names: &[&'a str]) -> Option<(&'a str, Var)> {
        let is_empty = |v: &Var| v.value.as_str().is_some_and(|s| s.trim().is_empty());
        let mut is_cleared = false;
        for name in names.iter().filter(|name| !self.set_aside.contains(name)) {
            match self.inventory.value(self.host, name) {
                Ok(Some(var)) if is_empty(&var) => is_cleared = true,
                Ok(Some(var)) if !var.value.is_null() => {
                    if self.is_for_member && var.secrecy == Secrecy::Vault && *name != "etcd_extra"
                    {
                        let name = (*name).to_owned();
                        self.report(ProblemKind::Revealed { name }, &var.origin.location);
                    }
                    return Some((name, var));
                }
                Ok(_) => {}
                Err(problem) if self.can_do_without(name, &problem) => {
                    self.problems.push(problem.into_warning());
                }
                Err(problem) => {
                    self.problems.push(problem);
                    return None;
                }
            }
        }
        let defaults = &self.inventory.context.config.defaults;
        let mut defaults =
            names.iter().filter_map(|name| Some((*name, defaults.get(*name)?.clone())));
        defaults.find(|(_, var)| !is_cleared && !is_empty(var))
    }

    /// A host that is down has no facts, and kubespray's variables often use the defaults of its
    /// roles. Neither must keep anyone from looking at the cluster.
    fn can_do_without(&self, name: &str, problem: &Problem) -> bool {
        let is_kubesprays =
            FOREIGN_VARIABLES.contains(&name) || matches!(name, "etcd_address" | "etcd_data_dir");
        self.is_for_member
            && (problem.kind.missing_facts().is_some()
                || is_kubesprays && self.inventory.is_kubespray(self.host))
    }

    /// Where the first of several names that is set was written; `default` if none is.
    pub fn location_of(&mut self, names: &[&'a str], default: &Location) -> Location {
        self.find(names).map_or_else(|| default.clone(), |(_, var)| var.origin.location)
    }

    pub fn report(&mut self, kind: ProblemKind, location: &Location) {
        self.problems.push(Problem::new(kind, location.clone()));
    }

    fn report_invalid(&mut self, name: &str, expected: impl Into<String>, var: &Var) {
        let text = var.value.as_str().map_or_else(|| var.value.to_string(), str::to_owned);
        let kind = ProblemKind::Value {
            name: name.to_owned(),
            expected: expected.into(),
            found: (!is_secret_name(name) && var.secrecy == Secrecy::Public)
                .then(|| printable(&text)),
        };
        self.report(kind, &var.origin.location);
    }

    /// Any text. A number is read as its digits.
    pub fn any_text(&mut self, names: &[&'a str]) -> Option<TextVar<'a>> {
        let (name, var) = self.find(names)?;
        let text = match (&var.value, var.written()) {
            (Value::String(s), _) => s.clone(),
            // A password such as `0123` or `no` is text.
            (_, Value::String(s)) if is_secret_name(name) => s.clone(),
            (Value::Number(n), _) => n.to_string(),
            _ => {
                self.report_invalid(name, "text", &var);
                return None;
            }
        };
        Some(TextVar { text, name, var })
    }

    /// Text without control characters.
    pub fn text(&mut self, names: &[&'a str]) -> Option<TextVar<'a>> {
        let TextVar { text, name, var } = self.any_text(names)?;
        if text.chars().any(char::is_control) {
            let kind = ProblemKind::Unsafe {
                name: name.to_owned(),
                purpose: "here",
                reason: "it contains a newline or another control character",
            };
            self.report(kind, &var.origin.location);
            return None;
        }
        Some(TextVar { text, name, var })
    }

    /// A whole number from `min` to `max`.
    pub fn number(&mut self, names: &[&'a str], min: u64, max: u64) -> Option<u64> {
        let expected = if max == u64::MAX {
            format!("a whole number, at least {min}")
        } else {
            format!("a whole number from {min} to {max}")
        };
        self.parse_number(names, min..=max, |s| s.parse().ok(), &expected)
    }

    /// A number of bytes, or a size as in the runbook language. etcd reads it as a signed number,
    /// which limits it.
    pub fn bytes(&mut self, names: &[&'a str]) -> Option<u64> {
        let parse = |s: &str| s.parse().ok().or_else(|| literal::bytes(s));
        let expected = "a size such as `4GiB`, or a whole number of bytes";
        self.parse_number(names, 1..=i64::MAX as u64, parse, expected)
    }

    fn parse_number(
        &mut self,
        names: &[&'a str],
        range: std::ops::RangeInclusive<u64>,
        parse: impl Fn(&str) -> Option<u64>,
        expected: &str,
    ) -> Option<u64> {
        let (name, var) = self.find(names)?;
        let number = match &var.value {
            Value::Number(n) => n.as_u64(),
            Value::String(s) => parse(s.trim()),
            _ => None,
        };
        let valid = number.filter(|n| range.contains(n));
        if valid.is_none() {
            self.report_invalid(name, expected, &var);
        }
        valid
    }

    /// A port from 1 to 65535.
    pub fn port(&mut self, names: &[&'a str]) -> Option<u16> {
        self.number(names, 1, 65535).and_then(|n| u16::try_from(n).ok())
    }

    /// A boolean, in any of Ansible's spellings.
    pub fn boolean(&mut self, names: &[&'a str]) -> Option<bool> {
        let (name, var) = self.find(names)?;
        let value = match &var.value {
            Value::Bool(b) => Some(*b),
            Value::Number(n) => match n.as_f64() {
                Some(1.0) => Some(true),
                Some(0.0) => Some(false),
                _ => None,
            },
            Value::String(s) => parse_bool(s),
            _ => None,
        };
        if value.is_none() {
            self.report_invalid(name, "`true` or `false`", &var);
        }
        value
    }

    /// One of several words, each with its meaning.
    pub fn choice<T: Copy>(&mut self, names: &[&'a str], choices: &[(&str, T)]) -> Option<T> {
        let TextVar { text, name, var } = self.text(names)?;
        let found = choices.iter().find(|(word, _)| *word == text);
        if found.is_none() {
            let words: Vec<String> = choices.iter().map(|(w, _)| format!("`{w}`")).collect();
            self.report_invalid(name, format!("one of {}", words.join(", ")), &var);
        }
        found.map(|(_, value)| *value)
    }

    /// Text that is used as a name: without spaces, and safe as a program's argument.
    pub fn word(
        &mut self,
        names: &[&'a str],
        purpose: &'static str,
        is_allowed: fn(char) -> bool,
    ) -> Option<String> {
        let TextVar { text, name, var } = self.text(names)?;
        let Some(reason) = invalid_word(&text, is_allowed) else {
            return Some(text);
        };
        let kind = ProblemKind::Unsafe { name: name.to_owned(), purpose, reason };
        self.report(kind, &var.origin.location);
        None
    }

    /// Splits text into words like a shell, without expanding anything.
    pub fn words(&mut self, names: &[&'a str]) -> Vec<String> {
        let Some(TextVar { text, name, var }) = self.any_text(names) else {
            return Vec::new();
        };
        match split(&text, false) {
            Ok(words) if !text.contains('\0') => words.words.into_iter().map(|w| w.text).collect(),
            _ => {
                self.report_invalid(name, "text whose quotes are closed", &var);
                Vec::new()
            }
        }
    }
}

/// Any of Ansible's spellings.
pub fn parse_bool(text: &str) -> Option<bool> {
    match text.trim().to_lowercase().as_str() {
        "yes" | "y" | "on" | "true" | "t" | "1" | "1.0" => Some(true),
        "no" | "n" | "off" | "false" | "f" | "0" | "0.0" => Some(false),
        _ => None,
    }
}

/// Why a text can't be used as a name, if it can't.
pub fn invalid_word(text: &str, is_allowed: fn(char) -> bool) -> Option<&'static str> {
    if text.is_empty() {
        Some("it is empty")
    } else if text.starts_with('-') {
        Some("it starts with `-`, so a program would read it as an option")
    } else if text.len() > 253 {
        Some("it is longer than 253 bytes")
    } else if text.chars().any(|c| c.is_control() || c.is_whitespace()) {
        Some("it contains whitespace or a control character")
    } else if !text.chars().all(is_allowed) {
        Some("it contains a character that isn't allowed")
    } else {
        None
    }
}
