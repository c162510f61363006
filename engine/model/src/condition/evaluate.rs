//! Evaluates a condition, and keeps the values that decided it.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::evidence::{Evidence, NamedValue, describe};
use super::{NoValue, Operator, Reading, Scalar, Term, and, extreme, or};
use crate::guard::{Guard, Verdict};
use crate::secret::MASK;
use crate::view::View;

/// The value of a term, and the reasons for it.
struct Outcome {
    /// None if it is unknown.
    value: Option<Scalar>,
    evidence: Vec<Evidence>,
    help: Option<String>,
}

impl Outcome {
    fn unknown(why: String, help: Option<&str>) -> Self {
        Self { value: None, evidence: vec![Evidence::Sentence(why)], help: help.map(str::to_owned) }
    }

    fn from_verdict(verdict: &Verdict) -> Self {
        Self {
            value: match verdict {
                Verdict::Holds { .. } => Some(Scalar::Bool(true)),
                Verdict::Violated { .. } => Some(Scalar::Bool(false)),
                Verdict::Unknown { .. } => None,
            },
            evidence: vec![Evidence::Sentence(verdict.headline().to_owned())],
            help: verdict.help().map(str::to_owned),
        }
    }

    /// A value that these outcomes have decided.
    fn from_parts(value: Option<Scalar>, parts: impl IntoIterator<Item = Self>) -> Self {
        let mut evidence = Vec::new();
        let mut help = None;
        for part in parts {
            evidence.extend(part.evidence);
            help = help.or(part.help);
        }
        Self { value, evidence, help }
    }

    const fn truth(&self) -> Option<bool> {
        match self.value {
            Some(Scalar::Bool(value)) => Some(value),
            _ => None,
        }
    }

    fn describe(&self) -> String {
        match self.truth() {
            Some(value) if self.evidence.is_empty() => format!("the condition is {value}"),
            _ => describe(&self.evidence),
        }
    }

    /// Says which guard the evidence is of.
    fn of_guard(self, text: &str) -> Self {
        let sentence = format!("{text}: {}", self.describe());
        Self { evidence: vec![Evidence::Sentence(sentence)], ..self }
    }
}

#[derive(Clone, Copy)]
struct Evaluator<'a> {
    view: &'a View,
    judge: &'a dyn Fn(&Guard) -> Verdict,
    /// Whether an odd number of `not` is around the current term. Then a false term lets the run go
    /// on, so it must be as certain as a true one otherwise.
    is_negated: bool,
}

/// The verdict of a guard after `not`. `not succeeds` is usually meant as "on no host", so a host
/// that can't be asked makes it unknown, even if the command has failed elsewhere.
pub(crate) fn judge_under_not(guard: &Guard, judge: &dyn Fn(&Guard) -> Verdict) -> Verdict {
    if let Guard::Succeeds { programs } = guard {
        for (host, program) in programs {
            let programs = BTreeMap::from([(host.clone(), program.clone())]);
            if let unknown @ Verdict::Unknown { .. } = judge(&Guard::Succeeds { programs }) {
                return unknown;
            }
        }
    }
    judge(guard)
}

impl Term {
    /// Reads the values from `view`, and asks `judge` for the verdicts of built-in guards.
    pub fn verdict(&self, view: &View, judge: &dyn Fn(&Guard) -> Verdict) -> Verdict {
        let outcome = Evaluator { view, judge, is_negated: false }.whole(self);
        let observed = outcome.describe();
        match outcome.truth() {
            Some(true) => Verdict::Holds { observed },
            Some(false) => Verdict::Violated { observed, help: outcome.help },
            None => Verdict::Unknown { why: observed, help: outcome.help },
        }
    }

    /// Reads the values from `view`, and judges built-in guards on `judged`.
    ///
    /// # Errors
    /// If the value is unknown.
    pub fn value(&self, view: &View, judged: &View) -> Result<Scalar, NoValue> {
        self.value_by(view, &|guard| crate::guard::evaluate(guard, judged))
    }

    /// The value of a term that reads nothing.
    pub(crate) fn constant_value(&self) -> Result<Scalar, NoValue> {
        let judge = |_: &Guard| Verdict::unknown("a guard has no value here");
        self.value_by(&View::default(), &judge)
    }

    fn value_by(&self, view: &View, judge: &dyn Fn(&Guard) -> Verdict) -> Result<Scalar, NoValue> {
        let evaluator = Evaluator { view, judge, is_negated: false };
        let outcome = evaluator.outcome(self);
        let why = outcome.describe();
        outcome.value.ok_or(NoValue::Unknown(why))
    }
}

impl Evaluator<'_> {
    const fn negated(&self) -> Self {
        Self { is_negated: !self.is_negated, ..*self }
    }

    /// A guard that is the whole condition isn't named again in its own verdict.
    fn whole(&self, term: &Term) -> Outcome {
        match term {
            Term::Not { of } => negate(self.negated().whole(of)),
            Term::Named { help, condition, .. } => self.named(condition, help.as_deref()),
            other => self.outcome(other),
        }
    }

    fn outcome(&self, term: &Term) -> Outcome {
        match term {
            Term::Constant { value, from } => Outcome {
                value: Some(value.clone()),
                evidence: from.iter().cloned().map(Evidence::Value).collect(),
                help: None,
            },
            Term::Unknown { why } => Outcome::unknown(why.clone(), None),
            Term::Read { reading } => self.read(reading),
            Term::Output { output } => {
                let why = format!("`{}` is only known during the run", output.name);
                Outcome::unknown(why, None)
            }
            Term::BuiltIn { text, guard } if self.is_negated => {
                Outcome::from_verdict(&judge_under_not(guard, self.judge)).of_guard(text)
            }
            Term::BuiltIn { text, guard } => {
                Outcome::from_verdict(&(self.judge)(guard)).of_guard(text)
            }
            Term::Decided { text, verdict } => Outcome::from_verdict(verdict).of_guard(text),
            Term::Named { text, help, condition } => {
                self.named(condition, help.as_deref()).of_guard(text)
            }
            Term::NextHosts { by_host, next } => {
                all(self.each(next.iter().filter_map(|host| by_host.get(host))))
            }
            Term::Not { of } => negate(self.negated().outcome(of)),
            Term::And { terms } => all(self.each(terms)),
            Term::Or { terms } => any(self.each(terms)),
            Term::Binary { operator, left, right } => self.binary(*operator, left, right),
            Term::Count { terms } => self.count(terms),
            Term::Max { terms } => self.extreme(Ordering::Greater, terms),
            Term::Min { terms } => self.extreme(Ordering::Less, terms),
            Term::Text { parts } => compute(self.each(parts), |values| {
                let texts = values.iter().filter_map(|value| value.text());
                Ok(Scalar::Text(texts.collect()))
            }),
            Term::Number { of } => self.function(of, "`number` needs digits", Scalar::to_number),
            Term::WithUnit { of } => {
                self.function(of, "`with-unit` needs a size", Scalar::with_unit)
            }
            Term::Lookup { entries, key } => {
                self.function(key, "the map has no such name", |key| {
                    entries.get(&key.text()?).cloned()
                })
            }
        }
    }

    fn each<'t>(&self, terms: impl IntoIterator<Item = &'t Term>) -> Vec<Outcome> {
        terms.into_iter().map(|term| self.outcome(term)).collect()
    }

    fn binary(&self, operator: Operator, left: &Term, right: &Term) -> Outcome {
        let sides = self.each([left, right]);

        let excludes = operator == if self.is_negated { Operator::Eq } else { Operator::Ne };
        for (term, other) in [(left, &sides[1]), (right, &sides[0])] {
            if excludes
                && let Term::Read { reading } = term
                && let Some(Scalar::Text(role)) = &other.value
                && let Some(why) = reading.why_role_is_possible(role, self.view)
            {
                return Outcome::unknown(why, None);
            }
        }

        compute(sides, |values| {
            let result = operator.apply(values[0], values[1]);
            result.map_err(|error| error.to_string())
        })
    }

    /// Each host counts if `where` would select it.
    fn count(&self, terms: &[Term]) -> Outcome {
        let evaluator = Self { is_negated: false, ..*self };
        let mut outcome = compute(evaluator.each(terms), |values| {
            let holding = values.iter().filter(|value| ***value == Scalar::Bool(true));
            Ok(Scalar::Int(holding.count().try_into().unwrap_or(i64::MAX)))
        });
        if let Some(count) = &outcome.value {
            let sentence = format!("the count is {count} of {}", terms.len());
            outcome.evidence.insert(0, Evidence::Sentence(sentence));
            outcome.help = None;
        }
        outcome
    }

    fn extreme(&self, direction: Ordering, terms: &[Term]) -> Outcome {
        compute(self.each(terms), |values| {
            let found = extreme(direction, values.iter().copied());
            found.ok_or_else(|| "there are no values that can be compared".to_owned())
        })
    }

    fn function(
        &self,
        argument: &Term,
        problem: &str,
        function: impl Fn(&Scalar) -> Option<Scalar>,
    ) -> Outcome {
        compute(self.each([argument]), |values| {
            function(values[0]).ok_or_else(|| problem.to_owned())
        })
    }

    /// The author's `else` may be false if the verdict is unknown.
    fn named(&self, condition: &Term, help: Option<&str>) -> Outcome {
        let mut outcome = self.outcome(condition);
        if outcome.truth() == Some(false) {
            outcome.help = help.map(str::to_owned).or(outcome.help);
        }
        outcome
    }

    fn read(&self, reading: &Reading) -> Outcome {
        let value = match reading.read(self.view) {
            Ok(value) => value,
            Err(NoValue::Unknown(why)) => return Outcome::unknown(why, None),
            Err(NoValue::Unusable { why, help }) => {
                return Outcome::unknown(self.view.secrets.mask(why), Some(help));
            }
        };
        // Escaping or cutting the value would hide a secret in it from the mask.
        let shown = match &value {
            Scalar::Text(text) if self.view.secrets.are_in(text) => MASK.to_owned(),
            other => other.to_string(),
        };
        let (host, name) = reading.describe();
        Outcome {
            value: Some(value),
            evidence: vec![Evidence::Value(NamedValue { host: host.cloned(), name, value: shown })],
            help: None,
        }
    }
}

fn negate(outcome: Outcome) -> Outcome {
    match outcome.truth() {
        Some(value) => Outcome { value: Some(Scalar::Bool(!value)), help: None, ..outcome },
        None => outcome,
    }
}

fn all(parts: Vec<Outcome>) -> Outcome {
    if parts.is_empty() {
        return Outcome::from_verdict(&Verdict::Holds {
            observed: "there is no host to check".to_owned(),
        });
    }
    let truth = parts.iter().map(Outcome::truth).fold(Some(true), and);
    decided_by(truth, parts)
}

fn any(mut parts: Vec<Outcome>) -> Outcome {
    let is_unset = |part: &Outcome| part.value == Some(Scalar::Unset);
    // With fallbacks, the first value that is set counts.
    let chosen = parts.iter().position(|part| !is_unset(part));
    let value = chosen.map_or(Some(Scalar::Unset), |at| parts[at].value.clone());
    if !matches!(value, None | Some(Scalar::Bool(_))) {
        parts.truncate(chosen.map_or(parts.len(), |at| at + 1));
        return Outcome::from_parts(value, parts);
    }
    parts.retain(|part| !is_unset(part));
    let truth = parts.iter().map(Outcome::truth).fold(Some(false), or);
    if truth.is_none() {
        parts.retain(|part| part.value.is_none());
    }
    decided_by(truth, parts)
}

/// Only the parts that agree with the result have decided it.
fn decided_by(truth: Option<bool>, parts: Vec<Outcome>) -> Outcome {
    let deciding = parts.into_iter().filter(|part| part.truth() == truth);
    Outcome::from_parts(truth.map(Scalar::Bool), deciding)
}

/// A value that needs all of its parts. `value` gets one scalar for each, or says why it has none.
fn compute(parts: Vec<Outcome>, value: impl Fn(&[&Scalar]) -> Result<Scalar, String>) -> Outcome {
    let known: Option<Vec<_>> = parts.iter().map(|part| part.value.as_ref()).collect();
    match known.map(|values| value(&values)) {
        Some(Ok(value)) => Outcome::from_parts(Some(value), parts),
        Some(Err(why)) => {
            let problem = Outcome::unknown(why, None);
            Outcome::from_parts(None, parts.into_iter().chain([problem]))
        }
        None => Outcome::from_parts(None, parts.into_iter().filter(|part| part.value.is_none())),
    }
}
