//! Conditions as a plan stores them: guards and comparisons, joined by `and`, `or` and `not`.
//!
//! The planner fills in everything that is fixed. What remains is read from a [`View`] each time
//! the condition is checked, by the same code during planning and during the run.
//!
//! [`View`]: crate::view::View

mod evaluate;
mod evidence;
mod reading;
mod scalar;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(crate) use evaluate::judge_under_not;
pub use evidence::NamedValue;
pub use reading::{HostValue, NoValue, Reading, output_text};
pub use scalar::{Operator, OperatorError, Scalar, and, duration_text, extreme, or};

use crate::guard::{Guard, Verdict};
use crate::host::HostName;
use crate::program::Program;

/// A condition, or a value in one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "term", rename_all = "kebab-case")]
pub enum Term {
    /// A value that was fixed when the plan was made.
    Constant {
        value: Scalar,
        /// The parameters and lets that it was computed from.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        from: Vec<NamedValue>,
    },
    /// A value that the plan should have fixed, and couldn't.
    Unknown {
        why: String,
    },
    /// A value that is read at each check.
    Read {
        reading: Reading,
    },
    /// What a step prints. Only a later run can use it.
    Output {
        output: Output,
    },
    /// A guard of the language.
    BuiltIn {
        text: String,
        guard: Box<Guard>,
    },
    /// A guard of the language that no view can decide.
    Decided {
        text: String,
        verdict: Verdict,
    },
    /// A guard that the runbook defines.
    Named {
        text: String,
        /// Its `else`.
        help: Option<String>,
        condition: Box<Term>,
    },
    /// A step's condition about the hosts whose turn it is.
    NextHosts {
        /// The condition for each host of the step.
        by_host: BTreeMap<HostName, Term>,
        /// The hosts that count. The run replaces them for each batch.
        next: Vec<HostName>,
    },
    Not {
        of: Box<Term>,
    },
    /// Also `CONDITION on HOSTS`, with a term for each host.
    And {
        terms: Vec<Term>,
    },
    /// Also the fallback for a value that may be unset.
    Or {
        terms: Vec<Term>,
    },
    Binary {
        operator: Operator,
        left: Box<Term>,
        right: Box<Term>,
    },
    /// Text with values in it.
    Text {
        parts: Vec<Term>,
    },
    /// `count(HOSTS where CONDITION)`, with a term for each host.
    Count {
        terms: Vec<Term>,
    },
    /// The function `max`, with a term for each host.
    Max {
        terms: Vec<Term>,
    },
    /// The function `min`, with a term for each host.
    Min {
        terms: Vec<Term>,
    },
    /// The function `number`.
    Number {
        of: Box<Term>,
    },
    /// The function `with-unit`.
    WithUnit {
        of: Box<Term>,
    },
    /// The function `lookup`.
    Lookup {
        entries: BTreeMap<String, Scalar>,
        key: Box<Term>,
    },
}

/// The value that `gives` names, on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Output {
    pub name: String,
    pub step: usize,
    pub host: HostName,
}

impl Term {
    fn children(&self) -> Vec<&Term> {
        match self {
            Self::Constant { .. }
            | Self::Unknown { .. }
            | Self::Read { .. }
            | Self::Output { .. }
            | Self::BuiltIn { .. }
            | Self::Decided { .. } => Vec::new(),
            Self::Named { condition: of, .. }
            | Self::Not { of }
            | Self::Number { of }
            | Self::WithUnit { of }
            | Self::Lookup { key: of, .. } => vec![of],
            Self::NextHosts { by_host, .. } => by_host.values().collect(),
            Self::And { terms }
            | Self::Or { terms }
            | Self::Count { terms }
            | Self::Max { terms }
            | Self::Min { terms }
            | Self::Text { parts: terms } => terms.iter().collect(),
            Self::Binary { left, right, .. } => vec![left, right],
        }
    }

    fn children_mut(&mut self) -> Vec<&mut Term> {
        match self {
            Self::Constant { .. }
            | Self::Unknown { .. }
            | Self::Read { .. }
            | Self::Output { .. }
            | Self::BuiltIn { .. }
            | Self::Decided { .. } => Vec::new(),
            Self::Named { condition: of, .. }
            | Self::Not { of }
            | Self::Number { of }
            | Self::WithUnit { of }
            | Self::Lookup { key: of, .. } => vec![of],
            Self::NextHosts { by_host, .. } => by_host.values_mut().collect(),
            Self::And { terms }
            | Self::Or { terms }
            | Self::Count { terms }
            | Self::Max { terms }
            | Self::Min { terms }
            | Self::Text { parts: terms } => terms.iter_mut().collect(),
            Self::Binary { left, right, .. } => vec![left, right],
        }
    }

    /// The term and all terms in it.
    fn parts(&self) -> Vec<&Term> {
        let inner = self.children().into_iter().flat_map(Term::parts);
        std::iter::once(self).chain(inner).collect()
    }

    /// Whether every view gives the same verdict.
    pub fn is_constant(&self) -> bool {
        let is_open = |part: &&Term| {
            matches!(part, Self::Read { .. } | Self::BuiltIn { .. } | Self::Output { .. })
        };
        !self.parts().iter().any(is_open)
    }

    /// Why the term can never be `wanted`, if that is because the plan lacks a value.
    pub(crate) fn missing_value(&self, wanted: bool) -> Option<&str> {
        match self {
            Self::Unknown { why } | Self::Decided { verdict: Verdict::Unknown { why, .. }, .. } => {
                Some(why)
            }
            Self::Named { condition, .. } => condition.missing_value(wanted),
            Self::Not { of } => of.missing_value(!wanted),
            Self::NextHosts { by_host, next } => {
                let terms = next.iter().filter_map(|host| by_host.get(host));
                missing_among(terms, wanted, wanted)
            }
            Self::And { terms } => missing_among(terms, wanted, wanted),
            Self::Or { terms } => missing_among(terms, wanted, !wanted),
            // A comparison needs both of its sides.
            Self::Binary { left, right, .. } => [left, right]
                .into_iter()
                .find_map(|side| side.missing_value(true).and(side.missing_value(false))),
            // The run decides these.
            Self::Constant { .. }
            | Self::Read { .. }
            | Self::Output { .. }
            | Self::BuiltIn { .. }
            | Self::Decided { .. }
            | Self::Text { .. }
            | Self::Count { .. }
            | Self::Max { .. }
            | Self::Min { .. }
            | Self::Number { .. }
            | Self::WithUnit { .. }
            | Self::Lookup { .. } => None,
        }
    }

    /// Replaces each [`Self::Output`] by its value.
    pub(crate) fn fill_outputs(&mut self, text_of: &dyn Fn(&Output) -> Option<String>) {
        self.edit(false, &mut |term, _| {
            let Self::Output { output } = term else {
                return;
            };
            let name = output.name.clone();
            *term = match text_of(output).map(Scalar::Text) {
                Some(value) => Self::Constant {
                    from: vec![NamedValue {
                        host: None,
                        name,
                        value: value.to_string(),
                    }],
                    value,
                },
                None => Self::Unknown {
                    why: format!("the run has no value for `{name}`: its command didn't run, or printed a secret or something that isn't text"),
                },
            };
        });
    }

    /// Visits the term and all terms in it. `is_negated` changes with each `not`.
    fn edit(&mut self, is_negated: bool, edit: &mut impl FnMut(&mut Term, bool)) {
        edit(self, is_negated);
        let is_negated = is_negated != matches!(self, Self::Not { .. });
        for child in self.children_mut() {
            child.edit(is_negated, edit);
        }
    }

    /// The built-in guards whose verdicts follow if the term has this value, each with its verdict.
    fn implied(&self, value: bool) -> Vec<(&Guard, bool)> {
        match self {
            Self::BuiltIn { guard, .. } => vec![(guard, value)],
            Self::Named { condition, .. } => condition.implied(value),
            Self::Not { of } => of.implied(!value),
            Self::And { terms } | Self::Or { terms } => {
                let each = terms.iter().map(|term| term.implied(value));
                if value == matches!(self, Self::And { .. }) {
                    return each.flatten().collect();
                }
                // Any one of the terms may have decided.
                let common = each.reduce(|mut common, other| {
                    common.retain(|guard| other.contains(guard));
                    common
                });
                common.unwrap_or_default()
            }
            _ => Vec::new(),
        }
    }
}

/// [`Term::missing_value`] of several terms, of which all or else just one must be `wanted`.
fn missing_among<'t>(
    terms: impl IntoIterator<Item = &'t Term>,
    wanted: bool,
    needs_all: bool,
) -> Option<&'t str> {
    let mut each = terms.into_iter().map(|term| term.missing_value(wanted));
    if needs_all {
        each.flatten().next()
    } else {
        let first = each.next()?;
        if each.all(|why| why.is_some()) { first } else { None }
    }
}

impl Guard {
    fn terms(&self) -> Vec<&Term> {
        match self {
            Self::Condition { condition } => condition.parts(),
            _ => Vec::new(),
        }
    }

    /// The guard itself, or the built-in guards in a condition.
    pub fn built_ins(&self) -> Vec<&Guard> {
        let Self::Condition { condition } = self else {
            return vec![self];
        };
        let parts = condition.parts().into_iter();
        parts
            .filter_map(|part| match part {
                Term::BuiltIn { guard, .. } => Some(&**guard),
                _ => None,
            })
            .collect()
    }

    /// Changes each of the [`Self::built_ins`]. `edit` also learns whether it is under a `not`.
    pub fn edit_built_ins(&mut self, mut edit: impl FnMut(&mut Guard, bool)) {
        let Self::Condition { condition } = self else {
            return edit(self, false);
        };
        condition.edit(false, &mut |term, is_negated| {
            if let Term::BuiltIn { guard, .. } = term {
                edit(guard, is_negated);
            }
        });
    }

    /// Changes the hosts that count in each [`Term::NextHosts`]. `edit` also gets all hosts.
    pub fn edit_next_hosts(&mut self, mut edit: impl FnMut(&mut Vec<HostName>, Vec<HostName>)) {
        if let Self::Condition { condition } = self {
            condition.edit(false, &mut |term, _| {
                if let Term::NextHosts { by_host, next } = term {
                    edit(next, by_host.keys().cloned().collect());
                }
            });
        }
    }

    /// Removes hosts from each [`Term::NextHosts`], so that nothing is read from them.
    pub(crate) fn remove_next_hosts(&mut self, hosts: &[HostName]) {
        if let Self::Condition { condition } = self {
            condition.edit(false, &mut |term, _| {
                if let Term::NextHosts { by_host, next } = term {
                    by_host.retain(|host, _| !hosts.contains(host));
                    next.retain(|host| !hosts.contains(host));
                }
            });
        }
    }

    /// The built-in guards whose verdicts follow if this one holds, or else if it is violated. Each
    /// comes with whether it holds then.
    pub fn implied(&self, holds: bool) -> Vec<(&Guard, bool)> {
        match self {
            Self::Condition { condition } => condition.implied(holds),
            built_in => vec![(built_in, holds)],
        }
    }

    /// The values that a condition reads at each check.
    pub fn readings(&self) -> impl Iterator<Item = &Reading> {
        self.terms().into_iter().filter_map(|term| match term {
            Term::Read { reading } => Some(reading),
            _ => None,
        })
    }

    /// Whether a check runs shell commands of the runbook.
    pub fn runs_programs(&self) -> bool {
        let is_program = |guard: &&Guard| matches!(guard, Guard::Succeeds { .. });
        self.built_ins().iter().any(is_program) || self.readings().any(Reading::is_output)
    }

    /// The shell commands that a check runs on the control node.
    pub fn local_programs(&self) -> Vec<&Program> {
        let of_guards = self.built_ins().into_iter().filter_map(|guard| match guard {
            Guard::Succeeds { programs } => programs.get(&HostName::here()),
            _ => None,
        });
        let of_outputs = self.readings().filter_map(|reading| match reading {
            Reading::OfHost { host, value: HostValue::Output(program) } if host.is_here() => {
                Some(program)
            }
            _ => None,
        });
        of_guards.chain(of_outputs).collect()
    }

    /// Whether a check writes a test key.
    pub fn writes(&self) -> bool {
        let is_write = |guard: &&Guard| matches!(guard, Guard::Writable { .. });
        self.built_ins().iter().any(is_write)
    }

    /// Whether the plan has fixed its verdict, so that a check during the run can't change it.
    pub fn is_constant(&self) -> bool {
        match self {
            Self::Chosen { .. } => true,
            Self::Condition { condition } => condition.is_constant(),
            _ => false,
        }
    }
}
