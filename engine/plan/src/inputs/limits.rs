//! Time limits, and the other numbers in a step's head.

use std::borrow::Cow;

use runbook_dsl::checked::{Limit, MAX_COUNT, Step, StepNumber};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::Node;
use runbook_model::view::View;

use crate::error::{PlanResult, refuse};
use crate::eval::{EvalScope, eval};
use crate::value::Value;

const MINUTE_MS: u64 = 60_000;

/// A time limit in milliseconds.
pub(crate) fn limit_ms(scope: &EvalScope<'_>, limit: &Limit) -> PlanResult<u64> {
    match limit {
        Limit::Fixed(ms) => Ok(*ms),
        Limit::Computed(value) => duration_ms(scope, value),
    }
}

/// The step with constants in its head.
pub(crate) fn with_numbers<'s>(scope: &EvalScope<'_>, step: &'s Step) -> PlanResult<Cow<'s, Step>> {
    let mut resolved = Cow::Borrowed(step);
    if let Some(Limit::Computed(value)) = &step.timeout {
        resolved.to_mut().timeout = Some(Limit::Fixed(duration_ms(scope, value)?));
    }
    for (which, value) in &step.computed {
        let number = match which {
            StepNumber::Batch => count(scope, value, 1)?,
            StepNumber::Retries => count(scope, value, 0)?,
            StepNumber::RetryPause | StepNumber::Wait => duration_ms(scope, value)?,
        };
        resolved.to_mut().set_number(*which, number);
    }
    Ok(resolved)
}

/// If a parameter differs from host to host, the longest time counts.
fn duration_ms(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<u64> {
    let value = eval(scope, node)?;
    if let Value::Duration(ms) = value {
        return Ok(ms);
    }
    let hosts = scope.parameters.into_iter().flat_map(|p| p.by_host.keys());
    let of_hosts = hosts.filter_map(|host| {
        let host = Some(host);
        match eval(&EvalScope { host, ..*scope }, node) {
            Ok(Value::Duration(ms)) => Some(ms),
            _ => None,
        }
    });
    of_hosts.max().map_or_else(|| no_number(node, &value), Ok)
}

fn count(scope: &EvalScope<'_>, node: &Node<Expr>, least: u64) -> PlanResult<u64> {
    let value = eval(scope, node)?;
    let Value::Int(count) = value else {
        return no_number(node, &value);
    };
    match u64::try_from(count) {
        Ok(count) if (least..=MAX_COUNT).contains(&count) => Ok(count),
        _ => refuse(
            format!("this is {count}, but it must be a count from {least} to {MAX_COUNT}"),
            "correct this expression, or the values in it",
        )
        .map_err(|problem| problem.at(node.span)),
    }
}

fn no_number(node: &Node<Expr>, value: &Value) -> PlanResult<u64> {
    let why = match value {
        Value::Unknown(why) => why.clone(),
        other => format!("it is {}", other.kind()),
    };
    let help = "use a value that is the same for all hosts, and known before the run";
    refuse(format!("the plan needs one number here, but {why}"), help)
        .map_err(|problem| problem.at(node.span))
}

/// Milliseconds to add to time limits, because a member reads its whole database when it starts:
/// one minute per full GiB of the largest database.
pub(crate) fn load_ms(view: &View) -> u64 {
    (largest_database(view) >> 30).saturating_mul(MINUTE_MS)
}

/// The size of the largest database that a member has, or will get.
fn largest_database(view: &View) -> u64 {
    let serving = view.cluster.serving();
    let reported = serving.map(|(_, status)| status.db_size.unsigned_abs());
    let facts = view.hosts.values().flatten();
    let on_disk = facts.flat_map(|facts| facts.data_dirs.values().map(|dir| dir.bytes));
    let snapshots = view.snapshots.values().map(|snapshot| snapshot.size);
    reported.chain(on_disk).chain(snapshots).max().unwrap_or(0)
}
