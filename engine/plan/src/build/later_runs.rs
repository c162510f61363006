//! Lists the `then run` lines, with the values that they keep from this plan.

use std::collections::BTreeMap;

use runbook_dsl::catalogue::Type;
use runbook_dsl::checked::{BlockKind, GuardUse, Item, ThenRun};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_inventory::has_url_password;
use runbook_model::guard::{PlannedVerdict, Verdict};
use runbook_model::later_run::{LaterRun, LaterValue};
use runbook_model::plan::PlannedGuard;
use serde_json::Value as Json;

use super::PlanBuilder;
use crate::conditions::{TermBuilder, has_output, is_secret};
use crate::error::{PlanResult, SpannedError, refuse};
use crate::eval::{EvalScope, eval};
use crate::guards::plan_guard;
use crate::later_parameters::forwarded;
use crate::parameters::bad_value;
use crate::prepare::accepts_override;
use crate::value::{Value, read_value};

impl PlanBuilder<'_> {
    pub(super) fn plan_later_runs(&mut self) -> PlanResult<Vec<LaterRun>> {
        let mut all = Vec::new();
        for (line, then) in self.prepared.request.checked.then().iter().enumerate() {
            let when = then.when.as_ref().map(|used| self.plan_later_when(used));
            match when.transpose()? {
                Some(when) if matches!(*when.verdict, Verdict::Violated { .. }) => {
                    self.warn_of_skipped_runbook(then.runbook.name(), &when);
                }
                when => {
                    let open = when.filter(|when| !when.verdict.holds());
                    all.push(self.later_run(line, then, open)?);
                }
            }
        }
        Ok(all)
    }

    /// These values are those that the plan has observed, and not those that it predicts.
    fn later_scope(&self) -> EvalScope<'_> {
        EvalScope { givers: Some(&self.givers), ..self.scope(self.observed) }
    }

    /// It only has a verdict if nothing that happens in the run can change that.
    fn plan_later_when(&self, used: &GuardUse) -> PlanResult<PlannedGuard> {
        let request = &self.prepared.request;
        let mut planned = plan_guard(request, &self.later_scope(), used, &[], self.observed)?;
        if !planned.guard.is_constant() {
            planned.verdict = PlannedVerdict::left_to_run();
        } else if let Verdict::Unknown { why, .. } = &*planned.verdict {
            let why = format!("this condition can't be decided: {why}");
            let help = "write what it reads into the condition itself, and not into a `let`: it's then read after this run";
            return refuse(why, help).map_err(|problem| problem.at(used.span));
        }
        Ok(planned)
    }

    fn later_run(
        &self,
        line: usize,
        then: &ThenRun,
        when: Option<PlannedGuard>,
    ) -> PlanResult<LaterRun> {
        let request = &self.prepared.request;
        let mut arguments = BTreeMap::new();
        let mut secrets = Vec::new();
        for (parameter, value) in forwarded(request, then) {
            let name = parameter.name.value.clone();
            if *parameter.ty.item() == Type::Secret {
                secrets.push(name);
            } else {
                let value = value.clone();
                arguments.insert(name, LaterValue::Known { value });
            }
        }

        for (name, node) in &then.arguments {
            let value = self.later_value(node);
            let value = value.map_err(|problem| problem.at(node.span))?;
            // A `when` may be there because the value doesn't always fit.
            if let (LaterValue::Known { value }, None) = (&value, &when) {
                check_value(then, name, value).map_err(|problem| problem.at(node.span))?;
            }
            arguments.insert(name.value.clone(), value);
        }

        let mut overrides = request.overrides.clone();
        overrides.retain(|name, _| accepts_override(&then.runbook, name));
        let source = then.runbook.sources().first();
        Ok(LaterRun {
            runbook: then.runbook.name().to_owned(),
            source: source.map(|source| source.name.clone()).unwrap_or_default(),
            line,
            asks: always_asks(then.runbook.body()),
            arguments,
            secrets,
            overrides,
            limit: request.limit.map(str::to_owned),
            when,
        })
    }

    fn later_value(&self, node: &Node<Expr>) -> PlanResult<LaterValue> {
        let scope = self.later_scope();
        if has_output(node) {
            let term = TermBuilder::argument(&scope, node)?;
            let text = scope.source_text(node.span);
            return Ok(LaterValue::FromOutputs { text, term });
        }

        let value = eval(&scope, node)?;
        if let Value::Unknown(why) = &value {
            let help =
                "use a value that is the same for all hosts, or let a step print it with `gives`";
            return refuse(format!("the later run needs one value here, but {why}"), help);
        }
        let written = as_written(&value);
        if has_url_password(&written) || value.text().is_some_and(|text| is_secret(&scope, &text)) {
            let why = "this value contains a secret, and would be written into the plan";
            return refuse(why, "give the later runbook a parameter of type `secret`");
        }
        Ok(LaterValue::Known { value: written })
    }
}

/// The value as `-e` would give it: only a parameter's type says what a text means.
fn as_written(value: &Value) -> Json {
    match value {
        Value::List(items) => items.iter().map(as_written).collect(),
        Value::Map(entries) => {
            let entries = entries.iter();
            entries.map(|(name, value)| (name.clone(), as_written(value))).collect()
        }
        other => other.text().into(),
    }
}

fn check_value(then: &ThenRun, name: &Node<String>, value: &Json) -> PlanResult<()> {
    let mut parameters = then.runbook.settable_parameters().into_iter();
    match parameters.find(|parameter| parameter.name == *name) {
        Some(parameter) if read_value(&name.value, value, &parameter.ty).is_none() => {
            Err(SpannedError::from(bad_value(parameter, value, "its `then run` line")))
        }
        _ => Ok(()),
    }
}

fn always_asks(items: &[Item]) -> bool {
    items.iter().any(|item| match item {
        Item::Confirm { .. } => true,
        Item::Block { kind: BlockKind::When(_), .. } => false,
        other => always_asks(other.children()),
    })
}
