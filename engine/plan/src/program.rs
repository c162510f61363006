//! Evaluates a runbook's own programs. Values are passed only as environment variables.

use runbook_dsl::expr::{Expr, TextPart};
use runbook_dsl::shell::{Allowed, Place, places};
use runbook_dsl::span::Node;
use runbook_model::program::Program;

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
}

/// Evaluates the program of a `shell` call, and its check.
pub(crate) fn script(
    scope: &EvalScope<'_>,
    program: &Node<Expr>,
    check: Option<&Node<Expr>>,
    variables: &[(String, Node<Expr>)],
) -> PlanResult<Script> {
    let mut env = Vec::new();
    let text = program_text(scope, program, &mut env)?;
    let check = check.map(|node| program_text(scope, node, &mut env));
    for (name, node) in variables {
        env.push((name.clone(), value(scope, node)?));
    }
    Ok(Script {
        text,
        check: check.transpose()?,
        env,
    })
}

/// Evaluates the program of `output` or `succeeds`.
pub(crate) fn program(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<Program> {
    let mut env = Vec::new();
    let script = program_text(scope, node, &mut env)?;
    Ok(Program { script, env })
}

/// Turns `"rm {path}"` into `rm "${RUNBOOK_1}"` and sets `RUNBOOK_1`, so that the shell never
/// interprets a value.
fn program_text(
    scope: &EvalScope<'_>,
    node: &Node<Expr>,
    env: &mut Vec<(String, String)>,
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
                let text = value(scope, inner)?;
                let fail = |error: PlanErrorKind| SpannedError::from(error).at(inner.span);
                // The checker has refused the places where no value can stand.
                let place = places.next().and_then(Result::ok).ok_or_else(|| {
                    let why = "a value can't stand here".to_owned();
                    fail(PlanErrorKind::Expression { why })
                })?;
                check_value(&text, &place).map_err(fail)?;
                let name = format!("RUNBOOK_{}", env.len() + 1);
                out.push_str(&place.quoting.reference(&name));
                env.push((name, text));
            }
        }
    }
    Ok(out)
}

/// Refuses a value that wouldn't arrive exactly at its place.
fn check_value(value: &str, place: &Place) -> Result<(), PlanErrorKind> {
    let Some(problem) = place.allowed.problem(value) else {
        return Ok(());
    };
    let (effect, advice) = match &place.inner {
        _ if place.allowed == Allowed::Integer => (
            "the shell would evaluate it as an expression".to_owned(),
            "pass a number".to_owned(),
        ),
        Some(shell) => (
            format!("`{}` would read it as shell code", shell.name()),
            shell.advice("VALUE"),
        ),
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
            Some(text) => return Ok(text),
            None => PlanErrorKind::Expression {
                why: "this has no value".to_owned(),
            },
        },
    };
    Err(SpannedError::from(error).at(node.span))
}
