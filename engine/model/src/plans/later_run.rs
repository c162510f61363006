//! `then run`: a run that is planned after this one has finished. The executor ignores it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::condition::{NoValue, Output, Term};
use crate::guard::Guard;
use crate::plan::PlannedGuard;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LaterRun {
    /// The runbook's name.
    pub runbook: String,
    /// Its path, or `embedded:restore.etcdrb`.
    pub source: String,
    /// Which `then run` line of its runbook this is, from 0.
    pub line: usize,
    /// Whether it has a confirmation prompt that no `when` can skip.
    pub asks: bool,
    /// What it gets as `-e`: the values after `with`, and those that the operator gave for it.
    pub arguments: BTreeMap<String, LaterValue>,
    /// The names of the secrets that the operator gave for it.
    pub secrets: Vec<String>,
    /// The overrides that the operator gave for it: reasons by name.
    pub overrides: BTreeMap<String, String>,
    /// The operator's `--limit`.
    pub limit: Option<String>,
    /// Checked when its turn has come.
    pub when: Option<PlannedGuard>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum LaterValue {
    /// Text, or a list or a map of texts.
    Known { value: Json },
    /// It's computed from the outputs of steps. `text` is as in the runbook.
    FromOutputs { text: String, term: Term },
}

impl LaterRun {
    /// Fills in what the steps have printed. `output` has None for a value that wasn't kept.
    pub fn fill_outputs(&mut self, output: &dyn Fn(&Output) -> Option<String>) {
        for value in self.arguments.values_mut() {
            if let LaterValue::FromOutputs { term, .. } = value {
                term.fill_outputs(output);
            }
        }
        if let Some(when) = &mut self.when
            && let Guard::Condition { condition } = &mut when.guard
        {
            condition.fill_outputs(output);
        }
    }
}

impl LaterValue {
    /// # Errors
    /// If it needs an output that isn't known, or can't be computed from it.
    pub fn value(&self) -> Result<Json, NoValue> {
        match self {
            Self::Known { value } => Ok(value.clone()),
            Self::FromOutputs { term, .. } => Ok(term.constant_value()?.text().into()),
        }
    }
}

/// A value as it is written after `-e NAME=`.
pub fn value_text(value: &Json) -> String {
    match value {
        Json::String(text) => text.clone(),
        Json::Array(items) => items.iter().map(value_text).collect::<Vec<_>>().join(","),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::condition::Scalar;
    use crate::host::HostName;

    #[test]
    fn a_value_from_an_output_is_only_known_once_the_step_has_given_it() {
        let output = Output { name: "file".to_owned(), step: 1, host: HostName::here() };
        let directory =
            Term::Constant { value: Scalar::Text("/srv/".to_owned()), from: Vec::new() };
        let path = Term::Text { parts: vec![directory, Term::Output { output }] };
        let after = |given: Option<&str>| {
            let mut term = path.clone();
            term.fill_outputs(&|_| given.map(str::to_owned));
            let text = String::new();
            LaterValue::FromOutputs { text, term }.value()
        };

        assert!(!path.is_constant());
        assert_eq!(after(Some("a.db")), Ok(Json::from("/srv/a.db")));
        assert!(matches!(after(None), Err(NoValue::Unknown(why)) if why.contains("`file`")));
    }
}
