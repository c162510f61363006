//! `shell`: runs a program from the runbook. Values are passed only as environment variables.

use runbook_dsl::expr::{Expr, TextPart};
use runbook_dsl::span::Node;
use runbook_model::action::Action;
use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::plan::Change;
use runbook_model::program::Program;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, digest_only, unchanged};
use crate::error::{PlanErrorKind, PlanResult, SpannedError, quoted};
use crate::eval::{EvalScope, eval};
use crate::paths;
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
    let mut quote = Quote::None;
    for part in parts {
        match part {
            TextPart::Literal(text) => {
                quote = quote.after(text);
                out.push_str(text);
            }
            TextPart::Expr(inner) => {
                let text = value(scope, inner)?;
                let name = format!("RUNBOOK_{}", env.len() + 1);
                out.push_str(&quote.reference(&name));
                env.push((name, text));
            }
        }
    }
    Ok(out)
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

/// The kind of shell quotes around a place in a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Quote {
    None,
    Single,
    Double,
}

impl Quote {
    /// The quotes that are open after `text`.
    fn after(self, text: &str) -> Self {
        let mut quote = self;
        let mut chars = text.chars();
        while let Some(c) = chars.next() {
            quote = match (quote, c) {
                (Quote::Single, '\'') | (Quote::Double, '"') => Quote::None,
                (Quote::None, '\'') => Quote::Single,
                (Quote::None, '"') => Quote::Double,
                (Quote::None | Quote::Double, '\\') => {
                    chars.next();
                    quote
                }
                (same, _) => same,
            };
        }
        quote
    }

    /// Refers to a variable so that its value is always a single word.
    fn reference(self, name: &str) -> String {
        match self {
            Quote::None => format!("\"${{{name}}}\""),
            Quote::Double => format!("${{{name}}}"),
            Quote::Single => format!("'\"${{{name}}}\"'"),
        }
    }
}

/// A line of a program as a person would type it. Only for summaries.
fn with_values(line: &str, env: &[(String, String)]) -> String {
    let mut line = line.to_owned();
    // Any other value would look like code.
    let is_word = |value: &str| {
        value
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "._-/:@=,+".contains(c))
    };
    for (name, value) in env
        .iter()
        .filter(|(name, value)| name.starts_with("RUNBOOK_") && !value.is_empty() && is_word(value))
    {
        for quote in [Quote::Single, Quote::None, Quote::Double] {
            line = line.replace(&quote.reference(name), value);
        }
    }
    line
}

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest {
        files: call.text("creates")?.into_iter().map(digest_only).collect(),
        ..ProbeRequest::default()
    })
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let script = context.script.cloned().unwrap_or_default();
    let creates = call.text("creates")?;
    if let Some(path) = &creates {
        paths::check_absolute(path)?;
    }
    let read_only = call.arguments.contains_key("changes");
    let exists = creates
        .as_ref()
        .and_then(|path| context.facts.files.get(path))
        .map(|found| found.kind != FileKind::Absent);
    let change = match (&creates, exists) {
        _ if read_only => Change::Reads,
        (Some(path), Some(true)) => unchanged(format!("{path} exists")),
        (Some(path), Some(false)) => changes(format!("creates {path}")),
        _ if script.check.is_some() => Change::Unknown {
            why: "runs unless its check succeeds".to_owned(),
        },
        _ => Change::Opaque,
    };
    let first_line = script.text.lines().find(|l| !l.trim().is_empty());
    let first_line = with_values(first_line.unwrap_or_default().trim(), &script.env);
    Ok(vec![ActionDraft {
        summary: format!("run {}", quoted(&first_line)),
        action: Action::Shell {
            script: script.text,
            env: script.env,
            creates,
            check: script.check,
            read_only,
        },
        change,
        undo: Vec::new(),
    }]
    .into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn references_are_single_words() {
        for (before, after) in [
            ("echo ", ""),
            ("echo \"", "\""),
            ("echo '", "'"),
            ("echo \\\"", ""),
        ] {
            let quote = Quote::None.after(before);
            let text = format!(
                "printf %s {}{}",
                before.trim_start_matches("echo ").to_owned() + &quote.reference("V"),
                after
            );
            for hostile in [
                "$(touch /tmp/runbook-shell-test)",
                "'; rm -rf /",
                "a  b*",
                "\"$V\"",
            ] {
                let out = std::process::Command::new("sh")
                    .args(["-c", &text])
                    .env("V", hostile)
                    .output()
                    .unwrap();
                let output = String::from_utf8_lossy(&out.stdout).into_owned();
                assert_eq!(
                    output.trim_start_matches('"'),
                    hostile.trim_start_matches('"'),
                    "{text}"
                );
            }
        }
        assert!(!std::path::Path::new("/tmp/runbook-shell-test").exists());
    }
}
