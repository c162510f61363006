//! Finds the steps whose timeout the user hasn't chosen.
//!
//! A plan only has each step's milliseconds, but it also has the runbook's text. That tells
//! `timeout 5m` from the default, also in the journal of an earlier release.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::ast::{Block, FailureLine, Item, Step, StepOption, TopLevelItem};
use runbook_dsl::expr::Expr;
use runbook_model::action::Action;
use runbook_model::plan::{EMBEDDED, Parameter, Plan, PlanStep, Source};
use runbook_model::reasons::ValueSource;

/// The numbers of those steps, among the ones that may transfer a large file.
pub(super) fn steps_with_default_timeout(plan: &Plan) -> BTreeSet<usize> {
    // The user's own runbook has the user's own defaults.
    let is_shipped_plan = plan.sources.first().is_some_and(is_shipped);
    let parameters = if is_shipped_plan { plan.parameters.as_slice() } else { &[] };
    let mut by_source = BTreeMap::new();
    let mut numbers = BTreeSet::new();
    for step in plan.all_steps().filter(|step| may_transfer(step)) {
        let Some(source) = plan.sources.get(step.place.source) else {
            continue;
        };
        let starts =
            by_source.entry(step.place.source).or_insert_with(|| default_steps(source, parameters));
        if starts.contains(&step.place.start) {
            numbers.insert(step.number);
        }
    }
    numbers
}

/// This only spares most runs the parsing of their runbooks.
fn may_transfer(step: &PlanStep) -> bool {
    let mut actions = step.work.iter().flat_map(|work| &work.actions);
    actions.any(|planned| {
        matches!(
            planned.action,
            Action::SaveSnapshot { .. }
                | Action::Upload { .. }
                | Action::Download { .. }
                | Action::CopyBinary { .. }
        )
    })
}

fn is_shipped(source: &Source) -> bool {
    source.name.starts_with(EMBEDDED)
}

/// The offsets in `source` at which steps with a default timeout begin.
fn default_steps(source: &Source, parameters: &[Parameter]) -> BTreeSet<usize> {
    let Ok(file) = runbook_dsl::parse(&source.text) else {
        return BTreeSet::new();
    };
    let mut steps = Vec::new();
    for line in &file.lines {
        match &line.value {
            TopLevelItem::Runbook(runbook) => collect_steps(&runbook.block, &mut steps),
            TopLevelItem::Procedure(procedure) => collect_steps(&procedure.block, &mut steps),
            _ => {}
        }
    }
    let is_default = |step: &&Step| match timeout_of(step) {
        None => true,
        Some(_) if !is_shipped(source) => false,
        Some(Expr::Name(name)) => parameters
            .iter()
            .any(|parameter| parameter.name == *name && parameter.from == ValueSource::Default),
        Some(_) => true,
    };
    let steps = steps.into_iter().filter(is_default);
    steps.map(|step| step.head.span.start).collect()
}

fn timeout_of(step: &Step) -> Option<&Expr> {
    step.options.iter().find_map(|option| match &option.value {
        StepOption::Timeout(time) => Some(&time.value),
        _ => None,
    })
}

fn collect_steps<'a>(block: &'a Block<Item>, steps: &mut Vec<&'a Step>) {
    for line in &block.lines {
        match &line.value {
            Item::Step(step) => steps.push(step),
            Item::Outage(_, inner) | Item::For(.., inner) | Item::Finally(inner) => {
                collect_steps(inner, steps);
            }
            Item::OnFailure(inner) => {
                for line in &inner.lines {
                    if let FailureLine::Step(step) = &line.value {
                        steps.push(step);
                    }
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = r#"runbook copy {
  step "plain" on all {
    upload "a" to "/a"
  }
  outage "down" {
    step "literal" on all timeout 5m {
      upload "a" to "/a"
    }
    step "timeout in its title" on all {
      upload "a" to "/a"
    }
  }
  step "parameter" on all timeout patience {
    upload "a" to "/a"
  }
}
"#;

    fn titles(name: &str, patience: ValueSource) -> Vec<&'static str> {
        let source = Source { name: name.to_owned(), sha256: String::new(), text: TEXT.to_owned() };
        let parameter =
            Parameter { name: "patience".to_owned(), value: "5m".to_owned(), from: patience };
        let starts = default_steps(&source, &[parameter]).into_iter();
        starts.map(|start| TEXT[start..].split('"').nth(1).unwrap()).collect()
    }

    #[test]
    fn every_timeout_in_the_users_file_is_the_users() {
        let found = titles("copy.etcdrb", ValueSource::Default);
        assert_eq!(found, ["plain", "timeout in its title"]);
    }

    #[test]
    fn a_shipped_timeout_is_a_default_unless_the_user_sets_its_parameter() {
        let all = ["plain", "literal", "timeout in its title", "parameter"];
        assert_eq!(titles("embedded:copy.etcdrb", ValueSource::Default), all);
        let found = titles("embedded:copy.etcdrb", ValueSource::command_line());
        assert_eq!(found, all[..3]);
    }
}
