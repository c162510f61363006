//! Replaces the runbook's loops by their lines, once for each value.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::Function;
use runbook_dsl::checked::{BlockKind, CheckedRunbook, Item, Loop};
use runbook_dsl::expr::{Expr, TextPart};
use runbook_dsl::span::{Node, Span};
use runbook_model::host::HostName;

use crate::error::{PlanErrorKind, PlanResult, SpannedError};
use crate::eval::{EvalScope, eval, to_hosts};
use crate::value::Value;

/// A plan has the lines of each round, for each host.
const MAX_ROUNDS: usize = 10_000;

/// Nested lists multiply, so short ones could make a plan that never ends.
const MAX_INNER_ROUNDS: usize = 10_000;

/// Each `run` line in a loop adds a whole runbook to the plan.
const MAX_RUNS: usize = 1_000;

/// Returns the runbook without loops. If a loop's values aren't known yet, its lines are kept once,
/// and its name is added to the values as unknown.
pub(crate) fn unroll(
    runbook: &CheckedRunbook,
    scope: &EvalScope<'_>,
    is_allowed: impl Fn(&HostName) -> bool,
) -> PlanResult<(CheckedRunbook, BTreeMap<String, Value>)> {
    with_values(runbook.body(), scope, is_allowed, |values| runbook.unrolled(values))
}

/// The same for the lines of one runbook, without the runbooks that it runs.
pub(crate) fn unroll_own(
    items: &[Item],
    scope: &EvalScope<'_>,
    is_allowed: impl Fn(&HostName) -> bool,
) -> PlanResult<(Vec<Item>, BTreeMap<String, Value>)> {
    with_values(items, scope, is_allowed, |values| Item::unroll_own(items, values))
}

/// Gives the values of a loop, if they are known.
type LoopValues<'a> = &'a mut dyn FnMut(&Loop) -> PlanResult<Option<Vec<Expr>>>;

/// The loops that have a `run` line of their own.
fn loops_with_runs(items: &[Item]) -> BTreeSet<Span> {
    fn has_run(items: &[Item]) -> bool {
        items.iter().any(|item| match item {
            Item::Block { kind: BlockKind::Runbook(_), .. } => true,
            Item::For { .. } => false,
            other => has_run(other.children()),
        })
    }
    let loops = Item::flatten(items).into_iter().filter_map(|item| match item {
        Item::For { head, items } if has_run(items) => Some(head.span),
        _ => None,
    });
    loops.collect()
}

fn with_values<T>(
    lines: &[Item],
    scope: &EvalScope<'_>,
    is_allowed: impl Fn(&HostName) -> bool,
    unroll: impl FnOnce(LoopValues<'_>) -> PlanResult<T>,
) -> PlanResult<(T, BTreeMap<String, Value>)> {
    let mut unknown = BTreeMap::new();
    let mut inner_rounds = 0;
    let loops_with_runs = loops_with_runs(lines);
    let mut runs = 0;
    // The list of an inner loop may depend on an unknown value.
    let mut known = Cow::Borrowed(scope.values);
    let unrolled = unroll(&mut |head| {
        let scope = EvalScope { values: &known, ..*scope };
        match values(head, &scope, &is_allowed)? {
            Value::List(values) => {
                check_length(head, values.len())?;
                inner_rounds += if head.depth > 0 { values.len().max(1) } else { 0 };
                if inner_rounds > MAX_INNER_ROUNDS {
                    let why = format!(
                        "the inner loops have more than {MAX_INNER_ROUNDS} rounds together"
                    );
                    let help = "use shorter lists, or split the work into several runs".to_owned();
                    return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(head.span));
                }
                if loops_with_runs.contains(&head.span) {
                    runs += values.len();
                }
                if runs > MAX_RUNS {
                    let why =
                        format!("the loops would run other runbooks more than {MAX_RUNS} times");
                    let help =
                        "use a shorter list, or put the loop into the runbook that this one runs"
                            .to_owned();
                    return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(head.span));
                }
                items(&head.list, &values).map(Some)
            }
            other => {
                let why = match other {
                    Value::Unknown(why) => why,
                    other => format!("{} isn't a list", other.kind()),
                };
                known.to_mut().insert(head.name.clone(), Value::Unknown(why.clone()));
                unknown.insert(head.name.clone(), Value::Unknown(why));
                Ok(None)
            }
        }
    })?;
    Ok((unrolled, unknown))
}

fn check_length(head: &Loop, rounds: usize) -> PlanResult<()> {
    if rounds <= MAX_ROUNDS {
        return Ok(());
    }
    let why = format!("this loop has {rounds} rounds, and a loop can have at most {MAX_ROUNDS}");
    let help =
        "split the list over several runs, or write it to one file with `template`".to_owned();
    Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(head.span))
}

/// Hosts and maps become lists of their names. A host outside of `--limit` gets no round of steps. In a
/// step, it's only a value.
fn values(
    head: &Loop,
    scope: &EvalScope<'_>,
    is_allowed: impl Fn(&HostName) -> bool,
) -> PlanResult<Value> {
    let mut hosts = match eval(scope, &head.list)? {
        Value::Hosts(hosts) if head.is_in_step => hosts,
        Value::Hosts(hosts) => hosts.into_iter().filter(is_allowed).collect(),
        Value::Map(entries) => {
            return Ok(Value::List(entries.keys().cloned().map(Value::Text).collect()));
        }
        list @ Value::List(_) if head.leader_last => to_hosts(scope, list)?,
        // A member's value, for example, is only known once the hosts are probed.
        Value::List(values) if scope.view.is_none() => {
            let unknown = values.iter().find(|value| matches!(value, Value::Unknown(_)));
            return Ok(unknown.cloned().unwrap_or(Value::List(values)));
        }
        other => return Ok(other),
    };
    if let Some(view) = scope.view.filter(|_| head.leader_last) {
        let leader = crate::select::leader(&hosts, view);
        hosts.sort_by_key(|host| Some(host) == leader.as_ref());
    }
    Ok(Value::List(hosts.iter().map(|host| Value::Text(host.to_string())).collect()))
}

/// An expression for each value of a list.
fn items(list: &Node<Expr>, values: &[Value]) -> PlanResult<Vec<Expr>> {
    let item = |(at, value): (i64, &Value)| {
        Ok(match value {
            Value::Bool(b) => Expr::Bool(*b),
            Value::Int(n) => Expr::Int(*n),
            Value::Mode(bits) => Expr::Mode(*bits),
            Value::Bytes(n) => Expr::Bytes(*n),
            Value::Duration(ms) => Expr::Duration(*ms),
            Value::Text(text) => Expr::Text(vec![TextPart::Literal(text.clone())]),
            // These can't be written down, so the expression only says where they are.
            Value::Secret(_) | Value::List(_) | Value::Map(_) => Expr::Call(
                Node::new(Function::Lookup.as_str().to_owned(), list.span),
                vec![list.clone(), Node::new(Expr::Int(at), list.span)],
            ),
            Value::Unknown(why) => {
                let why = format!("a value of this list isn't known: {why}");
                return Err(SpannedError::from(PlanErrorKind::Expression { why }).at(list.span));
            }
            Value::Unset | Value::Hosts(_) | Value::Snapshot(_) => {
                let why = format!("a loop can't have {} as a value", value.kind());
                return Err(SpannedError::from(PlanErrorKind::Expression { why }).at(list.span));
            }
        })
    };
    (0..).zip(values).map(item).collect()
}
