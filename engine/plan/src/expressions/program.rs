//! Evaluates a runbook's own programs. Values are passed only as environment variables.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_dsl::check::etcdctl_owner;
use runbook_dsl::checked::{Call, given_name};
use runbook_dsl::expr::{Expr, TextPart};
use runbook_dsl::shell::{Allowed, Place, places};
use runbook_dsl::span::Node;
use runbook_model::backup_name::PendingBackup;
use runbook_model::host::HostName;
use runbook_model::program::{Program, etcdctl};
use runbook_model::program_values::{InputVariable, LateValues, SecretVariable};

use super::etcdctl::connection;
use crate::error::{PlanErrorKind, PlanResult, SpannedError, quoted};
use crate::eval::{EvalScope, eval};
use crate::value::Value;

/// A program, and the environment variables with the values that it uses.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Script {
    pub(crate) text: String,
    /// A program that succeeds if there is nothing to do.
    pub(crate) check: Option<String>,
    pub(crate) env: Vec<(String, String)>,
    pub(crate) late: LateValues,
}

/// By the unique name of a value: the last step that gives it, and that step's hosts.
pub(crate) type Givers = BTreeMap<String, (usize, Vec<HostName>)>;

/// The unique name of the value that a call gives.
pub(crate) fn gives(call: &Call) -> Option<&str> {
    match &call.arguments.get("gives")?.value {
        Expr::Name(name) => Some(name),
        _ => None,
    }
}

/// Evaluates the program of a `shell` call, and its check.
pub(crate) fn script(
    scope: &EvalScope<'_>,
    program: &Node<Expr>,
    call: &Call,
    givers: &Givers,
) -> PlanResult<Script> {
    let mut script = Script::default();
    script.text = program_text(scope, program, givers, &mut script)?;
    let check = call.arguments.get("check");
    script.check = check.map(|node| program_text(scope, node, givers, &mut script)).transpose()?;
    script.late.gives = gives(call).and_then(given_name).map(str::to_owned);
    script.late.gives_secret = call.arguments.contains_key("as");
    for (name, node) in &call.variables {
        if connect_etcdctl(scope, node, &mut script)? {
            script.env.push((name.clone(), etcdctl::COMMAND.to_owned()));
        } else if let Some(input) = input(scope, node, name, givers)? {
            script.late.inputs.push(input);
        } else if let Expr::Name(_) | Expr::Call(..) = node.value
            && let Value::Secret(secret) = eval(scope, node)?
        {
            script.late.secrets.push(SecretVariable {
                variable: name.clone(),
                secret: secret.describe(scope.cluster),
                text: Some(secret.text),
            });
        } else {
            script.env.push((name.clone(), value(scope, node)?));
        }
    }
    Ok(script)
}

/// If the value is `member.etcdctl`, gives the script the variables that it needs, and returns true.
fn connect_etcdctl(
    scope: &EvalScope<'_>,
    node: &Node<Expr>,
    script: &mut Script,
) -> PlanResult<bool> {
    let Some(owner) = etcdctl_owner(node) else {
        return Ok(false);
    };
    let variables = connection(scope, owner).map_err(|problem| problem.at(node.span))?;
    if etcdctl::endpoint(&script.env).is_none() {
        script.env.extend(variables);
    }
    Ok(true)
}

/// Where a variable gets its value during the run, if the expression names an earlier output.
fn input(
    scope: &EvalScope<'_>,
    node: &Node<Expr>,
    variable: &str,
    givers: &Givers,
) -> PlanResult<Option<InputVariable>> {
    let (Expr::Name(unique), Some(own)) = (&node.value, scope.host) else {
        return Ok(None);
    };
    let Some(name) = given_name(unique) else {
        return Ok(None);
    };
    let (step, hosts) = givers.get(unique).cloned().unwrap_or_default();
    let host = match hosts.as_slice() {
        [only] => only,
        // The run notices that a step without hosts gave nothing.
        all if all.is_empty() || all.contains(own) => own,
        _ => {
            let why = format!(
                "`{name}` has a value on each host of the step that gives it, and `{own}` isn't one of them"
            );
            let help = "let a single host give it, as in `on first(members)`".to_owned();
            return Err(SpannedError::from(PlanErrorKind::Verb { why, help }).at(node.span));
        }
    };
    Ok(Some(InputVariable {
        variable: variable.to_owned(),
        name: name.to_owned(),
        step,
        host: host.clone(),
    }))
}

/// Evaluates the program of `output` or `succeeds`.
pub(crate) fn program(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Program> {
    let mut values = Script::default();
    let script = program_text(scope, node, &Givers::new(), &mut values)?;
    Ok(Program { script, env: values.env })
}

/// Turns `"rm {path}"` into `rm "${RUNBOOK_1}"` and sets `RUNBOOK_1`, so that the shell never
/// interprets a value.
fn program_text(
    scope: &EvalScope<'_>,
    node: &Node<Expr>,
    givers: &Givers,
    values: &mut Script,
) -> PlanResult<String> {
    let Expr::Text(parts) = &node.value else {
        return Err(SpannedError::from(PlanErrorKind::Expression {
            why: "the program must be written here as text: values go into it in braces".to_owned(),
        })
        .at(node.span));
    };
    let mut out = String::new();
    let mut places = places(parts).into_iter();
    for part in parts {
        match part {
            TextPart::Literal(text) => out.push_str(text),
            TextPart::Expr(inner) => {
                let fail = |error: PlanErrorKind| SpannedError::from(error).at(inner.span);
                // The checker has refused the places where no value can stand.
                let place = places.next().and_then(Result::ok).ok_or_else(|| {
                    let why = "a value can't stand here".to_owned();
                    fail(PlanErrorKind::Expression { why })
                })?;
                if connect_etcdctl(scope, inner, values)? {
                    out.push_str(etcdctl::COMMAND);
                    continue;
                }
                let name = format!("RUNBOOK_{}", values.env.len() + values.late.inputs.len() + 1);
                out.push_str(&place.quoting.reference(&name));
                if let Some(input) = input(scope, inner, &name, givers)? {
                    check_any_value(&input.name, &place).map_err(fail)?;
                    values.late.inputs.push(input);
                } else {
                    let text = value(scope, inner)?;
                    check_value(&text, &place).map_err(fail)?;
                    values.env.push((name, text));
                }
            }
        }
    }
    Ok(out)
}

/// Refuses a value that isn't known yet, unless every value would arrive exactly at its place.
fn check_any_value(name: &str, place: &Place) -> Result<(), PlanErrorKind> {
    if place.allowed == Allowed::Any && place.inner.is_none() {
        return Ok(());
    }
    Err(PlanErrorKind::ProgramValue {
        problem: format!(
            "`{name}` is only known during the run, and a shell might read it as code here"
        ),
        help: format!(
            "write `with value = {name}` after the program, and check and quote `$value` yourself"
        ),
    })
}

/// Refuses a value that wouldn't arrive exactly at its place.
fn check_value(value: &str, place: &Place) -> Result<(), PlanErrorKind> {
    let Some(problem) = place.allowed.problem(value) else {
        return Ok(());
    };
    let (effect, advice) = match &place.inner {
        _ if place.allowed == Allowed::Integer => {
            ("the shell would evaluate it as an expression".to_owned(), "pass a number".to_owned())
        }
        Some(shell) => {
            (format!("`{}` would read it as shell code", shell.name()), shell.advice("VALUE"))
        }
        None => (
            "the shell would use it as a pattern".to_owned(),
            "assign the `${...}` to a variable first, without quotes around it".to_owned(),
        ),
    };
    Err(PlanErrorKind::ProgramValue {
        problem: format!("{} {problem}, and {effect}", quoted(value)),
        help: format!(
            "{advice}; if that effect is intended, use a variable: `value={{VALUE}}; ... $value`, or `with value = VALUE` after `shell`"
        ),
    })
}

fn value(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<String> {
    let error = match eval(scope, node)? {
        Value::Secret(secret) => PlanErrorKind::SecretShown {
            name: secret.name,
            into: "the plan",
        },
        Value::Unknown(why) => PlanErrorKind::Expression {
            why: format!("this isn't known yet: {why}"),
        },
        other => match other.text() {
            Some(text) if PendingBackup::parse(Path::new(&text)).is_some() => PlanErrorKind::Verb {
                why: "a `new` backup has no file or name until the store has taken it".to_owned(),
                help: "leave it out: the run prints its name at the end. To work on the snapshot, give the parameter a path, as in `param NAME: backup = \"etcd.db\"`".to_owned(),
            },
            Some(text) => return Ok(text),
            None => PlanErrorKind::Expression {
                why: "this has no value".to_owned(),
            },
        },
    };
    Err(SpannedError::from(error).at(node.span))
}
