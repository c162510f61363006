//! Records the values that a plan has read from its hosts.

use indexmap::IndexMap;
use runbook_model::host::HostName;
use runbook_model::plan::Parameter;
use runbook_model::program::Program;
use runbook_model::reasons::ValueSource;

use super::PlanBuilder;
use crate::eval::EvalScope;
use crate::host_values::{eval_fact, eval_let, fact_named, host_let};
use crate::targets::join_names;
use crate::value::Value;

impl PlanBuilder<'_> {
    pub(super) fn on_host<T>(
        &self,
        host: &HostName,
        evaluate: impl FnOnce(&EvalScope<'_>) -> T,
    ) -> T {
        evaluate(&EvalScope {
            host: Some(host),
            member: self.prepared.member(host),
            ..self.scope(self.observed)
        })
    }

    /// The parameters, followed by the facts and outputs that steps use.
    pub(super) fn listed_values(&self) -> Vec<Parameter> {
        let mut found: IndexMap<_, IndexMap<String, Vec<HostName>>> = IndexMap::new();
        for (step, host) in self.prepared.host_value_uses() {
            for name in &step.host_values {
                let Some((from, value)) = self.on_host(&host, |scope| read_value(scope, name))
                else {
                    continue;
                };
                let hosts = found.entry((name, from)).or_default().entry(value).or_default();
                if !hosts.contains(&host) {
                    hosts.push(host.clone());
                }
            }
        }
        let mut listed = self.prepared.parameters.listed.clone();
        for ((name, from), values) in found {
            let values =
                values.iter().map(|(value, hosts)| format!("{value} on {}", join_names(hosts)));
            listed.push(Parameter {
                name: name.clone(),
                value: values.collect::<Vec<_>>().join("; "),
                from,
            });
        }
        listed
    }

    pub(super) fn programs_run(&self) -> Vec<(Program, Vec<HostName>)> {
        let mut all: IndexMap<Program, Vec<HostName>> = IndexMap::new();
        for (host, facts) in &self.observed.hosts {
            for (program, _) in facts.iter().flat_map(|facts| &facts.programs) {
                all.entry(program.clone()).or_default().push(host.clone());
            }
        }
        all.into_iter().collect()
    }
}

/// Where a value is from, and the value on one line; none if it wasn't read from the host.
fn read_value(scope: &EvalScope<'_>, name: &str) -> Option<(ValueSource, String)> {
    let (from, value) = match fact_named(name) {
        Some(fact) => (ValueSource::HostFact, eval_fact(scope, fact)),
        None => {
            let binding = host_let(scope, name).filter(|l| l.program().is_some())?;
            (ValueSource::Output, eval_let(scope, binding).ok()?)
        }
    };
    match value {
        Value::Unknown(_) => None,
        Value::Text(text) => Some((from, format!("{text:?}"))),
        other => Some((from, other.to_string())),
    }
}
