//! Values that are read from a host while planning: its facts, and the output of programs.

use runbook_dsl::catalogue::{HostFact, Type};
use runbook_dsl::check::is_member_state;
use runbook_dsl::checked::{Let, Step};
use runbook_dsl::expr::{Expr, TextPart};
use runbook_model::condition::{HostValue, Reading, output_text};
use runbook_model::facts::HostFacts;
use runbook_model::program::{OUTPUT_LIMIT, Program, ProgramEnd};

use crate::error::{PlanErrorKind, PlanResult, SpannedError};
use crate::eval::{EvalScope, eval, to_number};
use crate::freshness;
use crate::program::program;
use crate::value::Value;

/// The let of this name, if the scope's host has its own value for it.
pub(crate) fn host_let<'a>(scope: &EvalScope<'a>, name: &str) -> Option<&'a Let> {
    scope.host?;
    let mut lets = scope.lets.iter().filter(|l| l.name.value == name);
    match scope.stored_value(name) {
        // Targets are resolved before lets, and a `where` may use one. An unknown let may use a
        // parameter that the inventory sets for each host.
        None | Some(Value::Unknown(_)) => lets.next(),
        Some(_) => None,
    }
}

/// The fact that is written as `host.os`, for example.
pub(crate) fn fact_named(name: &str) -> Option<HostFact> {
    HostFact::parse(name.strip_prefix("host.")?)
}

/// Whether a step uses values that may be unknown until its hosts are probed.
pub(crate) fn are_used_by(step: &Step) -> bool {
    let is_let = |name: &str| !name.contains('.');
    step.host_values
        .iter()
        .any(|name| is_let(name) || fact_named(name).is_some() || is_member_state(name))
}

/// The programs whose output a step uses, as far as the values in them are known.
pub(crate) fn programs(scope: &EvalScope<'_>, step: &Step) -> Vec<Program> {
    let lets = step.host_values.iter().filter_map(|name| host_let(scope, name));
    lets.filter_map(|binding| program(scope, binding.program()?).ok()).collect()
}

fn facts<'a>(scope: &EvalScope<'a>) -> Option<&'a HostFacts> {
    scope.view?.facts(scope.host?).filter(|facts| facts.platform().has_own_host())
}

fn not_read() -> Value {
    Value::Unknown("it wasn't read from the host".to_owned())
}

pub(crate) fn eval_fact(scope: &EvalScope<'_>, fact: HostFact) -> Value {
    let value = HostValue::from_field(&format!("host.{}", fact.as_str()));
    let read = value.zip(scope.host).zip(scope.view);
    let read = read.and_then(|((value, host), view)| value.read(host, view).ok());
    read.map_or_else(not_read, Value::from)
}

pub(crate) fn eval_let(scope: &EvalScope<'_>, binding: &Let) -> PlanResult<Value> {
    let value = read_let(scope, binding)?;
    match binding.ty {
        Type::Int => to_number(value).map_err(|problem| problem.at(binding.value.span)),
        _ => Ok(value),
    }
}

fn read_let(scope: &EvalScope<'_>, binding: &Let) -> PlanResult<Value> {
    let Some(written) = binding.program() else {
        return eval(scope, &binding.value);
    };
    let (Some(host), Some(facts)) = (scope.host, facts(scope)) else {
        return Ok(not_read());
    };
    let command = program(scope, written)?;
    let reading = Reading::OfHost { host: host.clone(), value: HostValue::Output(command.clone()) };
    freshness::check_reading(scope, &reading, Some(binding.value.span))?;
    let Some(end) = facts.program_end(&command) else {
        return Ok(not_read());
    };
    let unusable = |problem: String, fix: &str, suffix: &str| {
        let name = &binding.name.value;
        let program = short_text(&written.value);
        let help = format!("{fix}: `let {name} = output(\"{program}{suffix}\")`");
        let host = host.to_string();
        SpannedError::from(PlanErrorKind::Output { host, problem, help }).at(binding.value.span)
    };
    match end {
        ProgramEnd::Succeeded { output } if output.len() > OUTPUT_LIMIT => Err(unusable(
            format!("printed more than {OUTPUT_LIMIT} bytes"),
            "print only what you need",
            " | head -n 1",
        )),
        ProgramEnd::Succeeded { output } => {
            output_text(output).map(|text| Value::Text(text.to_owned())).ok_or_else(|| {
                unusable("printed something that isn't text".to_owned(), "encode it", " | base64")
            })
        }
        ProgramEnd::Failed { .. } => {
            Err(unusable(end.to_string(), "if it may fail, add a default", " || echo none"))
        }
        ProgramEnd::PrintedPassword => {
            let kind = PlanErrorKind::Output {
                host: host.to_string(),
                problem: end.to_string(),
                help: ProgramEnd::PASSWORD_HELP.to_owned(),
            };
            Err(SpannedError::from(kind).at(binding.value.span))
        }
        ProgramEnd::TimedOut => {
            Err(unusable(end.to_string(), "do slow work in a step, and only read here", ""))
        }
    }
}

/// A program for a message, if it is simple enough to be quoted as it is.
fn short_text(program: &Expr) -> &str {
    if let Expr::Text(parts) = program
        && let [TextPart::Literal(text)] = parts.as_slice()
        && !text.contains(['\n', '"', '\\', '{', '}'])
    {
        return text;
    }
    "..."
}
