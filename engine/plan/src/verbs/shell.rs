//! `shell`: runs a program from the runbook. Values are passed only as environment variables.

use runbook_dsl::checked::{MESSAGE, PRINT_COMMAND};
use runbook_model::action::Action;
use runbook_model::facts::{FileKind, ProbeRequest};
use runbook_model::plan::Change;
use runbook_model::program::as_written;

use super::{ActionDraft, VerbCall, VerbContext, Work, changes, digest_only, unchanged};
use crate::error::{PlanResult, quoted};
use crate::paths;

pub(super) fn needs(call: &VerbCall<'_>) -> PlanResult<ProbeRequest> {
    Ok(ProbeRequest {
        files: call.text("creates")?.into_iter().map(digest_only).collect(),
        ..ProbeRequest::default()
    })
}

pub(super) fn work(context: &VerbContext<'_>) -> PlanResult<Work> {
    let call = &context.call;
    let mut script = context.script.cloned().unwrap_or_default();
    let is_conditional = call.arguments.contains_key("if");
    if is_conditional && !context.changed {
        return Ok(Work::default());
    }
    script.late.if_changed = is_conditional && !context.surely_changed;
    let creates = call.text("creates")?;
    if let Some(path) = creates.as_ref().filter(|_| !call.host.is_here()) {
        paths::check_absolute(path)?;
    }
    let read_only = call.arguments.contains_key("changes");
    let exists = creates
        .as_ref()
        .and_then(|path| context.facts.files.get(path))
        .map(|found| found.kind != FileKind::Absent);
    let is_declared =
        creates.is_some() || script.check.is_some() || call.arguments.contains_key("leaves");
    let change = match (&creates, exists) {
        _ if read_only => Change::Reads,
        (Some(path), Some(true)) => unchanged(format!("{path} exists")),
        _ if script.late.if_changed && is_declared => {
            Change::Unknown { why: "runs only if an earlier line changes something".to_owned() }
        }
        (Some(path), Some(false)) => changes(format!("creates {path}")),
        (Some(path), None)
            if context.observed.facts(call.host).is_none() || call.host.is_here() =>
        {
            Change::Unknown { why: format!("runs unless {path} exists") }
        }
        _ if script.check.is_some() => {
            Change::Unknown { why: "runs unless its check succeeds".to_owned() }
        }
        _ if call.arguments.contains_key("leaves") => Change::Unknown {
            why: if is_conditional {
                "runs because an earlier line changes something"
            } else {
                "runs every time"
            }
            .to_owned(),
        },
        _ => Change::Opaque,
    };
    script.late.is_message = call.arguments.contains_key(MESSAGE);
    let shown = as_written(&script.text, &script.env, &script.late.inputs);
    let first_line = shown.lines().map(str::trim).find(|line| !line.is_empty()).unwrap_or_default();
    let message = first_line.strip_prefix(PRINT_COMMAND).filter(|_| script.late.is_message);
    Ok(vec![ActionDraft {
        summary: match message {
            Some(text) => format!("print {}", quoted(text.trim_matches('\''))),
            None => format!("run {}", quoted(first_line)),
        },
        action: Action::Shell {
            script: script.text,
            env: script.env,
            creates,
            check: script.check,
            read_only,
            late: script.late,
        },
        change,
        undo: Vec::new(),
    }]
    .into())
}
