//! The help of one runbook: its parameters and overrides.
//!
//! Built-in overrides are only listed. A refusal says which one applies and what it would cost, and
//! `runbook explain` describes each. Only the overrides of a user's own guards are described here.

use runbook_dsl::catalogue::OverrideEntry;
use runbook_dsl::catalogue::{IMPLIED_GUARDS, Type};
use runbook_dsl::checked::{CheckedFile, CheckedRunbook, GuardUse, Parameter};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::Span;
use runbook_operations::context::Environment;
use runbook_operations::inputs::command_line::quoted;
use runbook_operations::inputs::library::find;
use runbook_operations::inputs::runbooks::check_source;
use runbook_plan::{guards_of, is_plan_file, override_names};
use runbook_report::text::{escape, wrap};

use super::{WIDTH, section};

const COMMON_EXEC_OPTIONS: &str = "\
Common options:
  -i INVENTORY      the cluster's hosts
  -C, --dry-run     show the plan without changing anything
  -y, --yes         don't ask before changes

";

/// Whether `runbook explain NAME` describes this use of the override.
fn is_explained(name: &str, guard: &str) -> bool {
    OverrideEntry::named(name).is_some_and(|entry| entry.is_about(guard))
}

/// None if the name isn't that of a valid runbook.
pub fn describe(command: &str, name: &str, environment: &Environment) -> Option<String> {
    let source = find(name, &environment.runbook_path).ok();
    if source.as_ref().is_some_and(|file| is_plan_file(file.text.as_bytes())) {
        return None;
    }
    let name = escape(&quoted(name));
    let check = |file| check_source(file, &environment.runbook_path);
    let Some(Ok((checked, _))) = source.as_ref().map(check) else {
        eprintln!("the parameters of {name} can't be shown: `runbook check {name}` says why\n");
        return None;
    };
    let CheckedFile::Runbook(runbook) = checked else {
        return None;
    };
    let parameters = runbook.settable_parameters().into_iter();
    let parameters = parameters.map(|p| parameter(p, owner(p, &runbook)));
    let options = if command == "exec" { COMMON_EXEC_OPTIONS } else { "" };
    Some(format!(
        "{}\n\nUsage: runbook {command} {name} [OPTIONS]\n\n{options}{}{}\
         `runbook {command} --help` lists all options, and `runbook view {name}` prints the steps.\n",
        wrap(&escape(runbook.about()), WIDTH, ""),
        section("Parameters (-e NAME=VALUE)", &Vec::from_iter(parameters)),
        overrides(&runbook),
    ))
}

/// The section about overrides. Empty if the runbook has none.
fn overrides(runbook: &CheckedRunbook) -> String {
    let mut built_in = Vec::new();
    let mut own = Vec::new();
    for name in override_names(runbook) {
        let text = describe_override(&name, runbook);
        if text.is_empty() {
            built_in.push(name);
        } else {
            own.push((name, text));
        }
    }

    let mut out = String::new();
    if !built_in.is_empty() {
        let names = wrap(&format!("  {}", built_in.join(", ")), WIDTH, "  ");
        out = format!(
            "Overrides (--override NAME --reason TEXT):\n{names}\n  \
             A refusal names the one that applies, and `runbook explain overrides` describes them.\n\n"
        );
    }
    out + &section("Overrides of its own (--override NAME --reason TEXT)", &own)
}

/// None if the name isn't that of a valid runbook.
pub(super) fn parameter_names(name: &str, environment: &Environment) -> Option<Vec<String>> {
    let source = find(name, &environment.runbook_path).ok()?;
    let (CheckedFile::Runbook(runbook), _) =
        check_source(&source, &environment.runbook_path).ok()?
    else {
        return None;
    };
    let parameters = runbook.settable_parameters().into_iter();
    Some(parameters.map(|own| own.name.value.clone()).collect())
}

/// The runbook itself, or the one after it whose parameter this is.
fn owner<'r>(parameter: &Parameter, runbook: &'r CheckedRunbook) -> &'r CheckedRunbook {
    let mut all = runbook.with_later_runbooks().into_iter();
    all.find(|one| one.parameters().iter().any(|own| std::ptr::eq(own, parameter)))
        .unwrap_or(runbook)
}

fn parameter(parameter: &Parameter, runbook: &CheckedRunbook) -> (String, String) {
    let ty = parameter.written_type();
    let written = parameter
        .default
        .as_ref()
        .and_then(|value| runbook.sources().first()?.text.get(value.span.start..value.span.end));
    let default = match written {
        None if parameter.computed.is_some() => "set by its `run` line".to_owned(),
        Some(_) if *parameter.ty.item() == Type::Secret => "has a default".to_owned(),
        Some(text) => format!("default: {}", text.trim()),
        None if ty.ends_with('?') => "optional".to_owned(),
        None => "required".to_owned(),
    };
    let text = format!("{} [{}, {default}]", parameter.doc, ty.trim_end_matches('?'));
    (parameter.name.value.clone(), escape(text.trim()))
}

/// Empty if `runbook explain` describes every use of the override.
fn describe_override(name: &str, runbook: &CheckedRunbook) -> String {
    let is_meant = |guard: &&GuardUse| guard.override_name.iter().any(|n| n.value == name);
    let guards = runbook.with_later_runbooks().into_iter().flat_map(guards_of);
    let overridden: Vec<_> = guards.filter(is_meant).collect();
    let written = overridden.iter().filter_map(|used| {
        let (guard, is_negated) = used.as_built_in()?;
        let entry = guard.name.entry();
        Some((entry.name, entry.doc, is_negated))
    });
    let implied = IMPLIED_GUARDS.iter().filter(|guard| guard.override_name == Some(name));
    let implied = implied.map(|guard| (guard.name, guard.doc, false));
    let guards = std::collections::BTreeSet::from_iter(written.chain(implied));
    let mut sentences = Vec::new();
    for (guard, doc, is_negated) in guards {
        if is_negated {
            let text = format!("Overrides `not {guard}`, which holds unless {doc}.");
            sentences.push(text);
        } else if !is_explained(name, guard) {
            sentences.push(format!("Overrides `{guard}`, which holds when {doc}."));
        }
    }
    let own = overridden.iter().filter(|used| used.as_built_in().is_none());
    sentences.extend(own.map(|used| describe_condition(used, runbook)));
    sentences.dedup();
    sentences.join(" ")
}

fn describe_condition(used: &GuardUse, runbook: &CheckedRunbook) -> String {
    let written = |span: Span| {
        let source = runbook.sources().get(span.source);
        let text = source.and_then(|source| source.text.get(span.bytes()));
        let words: Vec<_> = text.unwrap_or_default().split_whitespace().collect();
        escape(&words.join(" "))
    };
    match &used.condition.value {
        Expr::Named(guard) => {
            let name = &guard.name;
            let condition = written(guard.condition.span);
            format!("Overrides `{name}`, which holds when `{condition}`.")
        }
        _ => format!("Overrides `{}`.", written(used.span)),
    }
}
