//! The values of a `shell` program that a plan can't contain: secrets, outputs of other programs, and
//! whether the lines before it have changed anything.

use serde::{Deserialize, Serialize};

use crate::action::{Action, Outcome};
use crate::condition::{NoValue, Term};
use crate::guard::Guard;
use crate::host::HostName;
use crate::program::is_generated;
use crate::secret::{MASK, SecretText, SecretUse};
use crate::view::View;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LateValues {
    /// The name under which the journal keeps the program's standard output.
    pub gives: Option<String>,
    /// The output is secret, even if it contains no other secret. The journal only keeps its name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gives_secret: bool,
    pub inputs: Vec<InputVariable>,
    pub secrets: Vec<SecretVariable>,
    /// It only runs if an earlier action of its step has changed something on the host.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_changed: bool,
    /// What it prints is meant for the operator.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_message: bool,
    /// The run prints this instead of running the program, which only shows it to reviewers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub message: Option<LateMessage>,
    /// Not part of the plan: an earlier attempt of the step has changed something, or may have.
    #[serde(skip)]
    pub follows_change: bool,
}

/// The text of a `print` whose values are read when it runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LateMessage {
    pub parts: Vec<MessagePart>,
    /// Whether it's read after the host's part of the step, and not before.
    pub is_after_work: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "part", rename_all = "kebab-case")]
pub enum MessagePart {
    Text {
        text: String,
    },
    /// One of the program's `inputs`.
    Given {
        variable: String,
    },
    Read {
        term: Term,
    },
}

impl LateMessage {
    fn terms(&self) -> impl Iterator<Item = &Term> {
        self.parts.iter().filter_map(|part| match part {
            MessagePart::Read { term } => Some(term),
            MessagePart::Text { .. } | MessagePart::Given { .. } => None,
        })
    }

    /// A condition that reads the same values.
    pub fn as_guard(&self) -> Guard {
        let parts = self.terms().cloned().collect();
        Guard::Condition { condition: Term::Text { parts } }
    }

    pub fn is_known(&self, view: &View) -> bool {
        self.terms().all(|term| term.value(view, view).is_ok())
    }

    /// Escaped, and without secrets. `env` has the outputs of earlier programs, unless they are secret.
    pub fn text(&self, view: &View, env: &[(String, String)]) -> String {
        let part_text = |part: &MessagePart| match part {
            MessagePart::Text { text } => text.clone(),
            MessagePart::Given { variable } => {
                let given = env.iter().find(|(name, _)| name == variable);
                given.map_or_else(|| MASK.to_owned(), |(_, value)| value.clone())
            }
            MessagePart::Read { term } => match term.value(view, view) {
                Ok(value) => value.text().unwrap_or_default(),
                Err(NoValue::Unknown(why) | NoValue::Unusable { why, .. }) => {
                    format!("(unknown: {why})")
                }
            },
        };
        let text = view.secrets.mask(self.parts.iter().map(part_text).collect());

        let mut escaped = String::new();
        for c in text.chars() {
            if (c.is_control() && c != '\n') || runbook_text::invisible::is_invisible(c) {
                escaped.extend(c.escape_default());
            } else {
                escaped.push(c);
            }
        }
        escaped + "\n"
    }
}

/// A variable with what an earlier program gave.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct InputVariable {
    pub variable: String,
    /// As after `gives`.
    pub name: String,
    pub step: usize,
    pub host: HostName,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct SecretVariable {
    pub variable: String,
    pub secret: SecretUse,
    /// None in a plan that was read from a file or a journal.
    #[serde(skip)]
    pub text: Option<SecretText>,
}

impl LateValues {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Lines for a reviewer, to stand above the program.
    pub fn describe(&self) -> String {
        let secrets = self
            .secrets
            .iter()
            .map(|s| format!("{}={MASK}   # the secret {}\n", s.variable, s.secret.parameter));
        let inputs = self.inputs.iter().map(|i| {
            if is_generated(&i.variable) {
                return format!("# known during the run: {}, from {}\n", i.name, i.host);
            }
            format!("{}=...   # known during the run: {}, from {}\n", i.variable, i.name, i.host)
        });
        let kind = if self.gives_secret { " as secret" } else { "" };
        let gives = self.gives.iter().map(|name| format!("# gives {name}{kind}\n"));
        let condition =
            self.if_changed.then(|| "# only if an earlier line changes something\n".to_owned());
        let message = self.message.iter();
        let message =
            message.map(|_| "# the values in braces are read during the run\n".to_owned());
        secrets.chain(message).chain(inputs).chain(gives).chain(condition).collect()
    }
}

/// What an action that succeeded has reported besides its outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProgramReport {
    /// Index in the order's actions.
    pub action: usize,
    /// Both ends of what it printed, escaped and without its secrets.
    pub output: String,
    /// Its standard output, if it gives a value and that is text.
    pub value: Option<SecretText>,
    /// The value must not be stored. It is None then if the connection was lost before it arrived.
    pub is_secret: bool,
    /// Where the host has kept the old content of a data directory, escaped.
    pub kept: Option<String>,
}

/// The value that a program gives with this standard output.
pub fn given_value(output: &[u8]) -> Option<SecretText> {
    let text = std::str::from_utf8(output).ok().filter(|text| !text.contains('\0'))?;
    Some(SecretText::new(text.trim_end_matches(['\n', '\r']).to_owned()))
}

impl Action {
    pub const fn late_values(&self) -> Option<&LateValues> {
        match self {
            Self::Shell { late, .. } => Some(late),
            _ => None,
        }
    }

    /// Whether it's a program with `if changed` that has no reason to run, after these outcomes of the
    /// same attempt.
    pub fn is_needless_after(&self, earlier: &[Outcome]) -> bool {
        self.late_values().is_some_and(|late| late.if_changed && !late.follows_change)
            && !earlier.contains(&Outcome::Done { changed: true })
    }
}
