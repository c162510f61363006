//! Plans a `print` that reads its values when it runs.
//!
//! A host gets its whole part of a step at once. So the run reads the values either before or after
//! that part, whichever gives what the line would see in its place.

use runbook_dsl::checked::{Call, MESSAGE, PRINT_COMMAND, given_name};
use runbook_dsl::condition::PLANNED;
use runbook_dsl::expr::{Expr, TextPart};
use runbook_dsl::span::{Node, Span};
use runbook_model::action::Action;
use runbook_model::condition::Term;
use runbook_model::plan::PlannedAction;
use runbook_model::program_values::{LateMessage, MessagePart};

use super::PlanBuilder;
use crate::conditions::TermBuilder;
use crate::error::{PlanErrorKind, PlanResult, SpannedError};
use crate::eval::{EvalScope, eval};
use crate::outdated::Subject;
use crate::program::{self, Givers, Script};

const QUOTE_IN_SCRIPT: &str = "'\\''";

/// A verb on a host: how many actions it has, and what they may change.
pub(super) struct PlannedLine {
    place: Span,
    actions: usize,
    changes: Vec<Subject>,
}

impl PlannedLine {
    pub(super) const fn new(call: &Call, actions: &[PlannedAction], changes: Vec<Subject>) -> Self {
        Self { place: call.span, actions: actions.len(), changes }
    }
}

impl PlanBuilder<'_> {
    /// The script of `shell` or `print`.
    pub(super) fn script(
        &self,
        scope: &EvalScope<'_>,
        call: &Call,
        node: &Node<Expr>,
    ) -> PlanResult<Script> {
        if is_print(call)
            && !self.is_report()
            && let Some(script) = late_script(scope, call, node, &self.givers)?
        {
            return Ok(script);
        }
        program::script(scope, node, call, &self.givers)
    }

    /// While a runbook has only printed, the plan's values are current, and a dry run shows them.
    fn is_report(&self) -> bool {
        !self.is_beside_work && self.tally.printing == self.items.len() && self.step_only_prints
    }
}

pub(super) fn is_print(call: &Call) -> bool {
    call.arguments.contains_key(MESSAGE)
}

/// None if the text reads nothing. The script is only for reviewers: it has the names of those values.
fn late_script(
    scope: &EvalScope<'_>,
    call: &Call,
    node: &Node<Expr>,
    givers: &Givers,
) -> PlanResult<Option<Script>> {
    let Expr::Text(written) = &node.value else {
        return Ok(None);
    };
    let mut shown = Vec::new();
    let mut terms = Vec::new();
    for part in written {
        let term = match part {
            TextPart::Expr(value) => late_term(scope, call, value)?,
            TextPart::Literal(_) => None,
        };
        shown.push(match (part, &term) {
            (TextPart::Expr(value), Some(_)) => {
                let name = scope.source_text(value.span).replace('\'', QUOTE_IN_SCRIPT);
                TextPart::Literal(format!("{{{name}}}"))
            }
            _ => part.clone(),
        });
        terms.push(term);
    }
    if terms.iter().all(Option::is_none) {
        return Ok(None);
    }

    let shown = Node::new(Expr::Text(shown), node.span);
    let mut script = program::script(scope, &shown, call, givers)?;
    let mut inputs = script.late.inputs.iter();
    let mut parts = Vec::new();
    for (at, (part, term)) in written.iter().zip(terms).enumerate() {
        parts.push(match (part, term) {
            (_, Some(term)) => MessagePart::Read { term },
            (TextPart::Expr(value), None) if is_given(value) => MessagePart::Given {
                variable: inputs.next().map(|i| i.variable.clone()).unwrap_or_default(),
            },
            (TextPart::Expr(value), None) => {
                MessagePart::Text { text: eval(scope, value)?.text().unwrap_or_default() }
            }
            (TextPart::Literal(text), None) => {
                MessagePart::Text { text: unquoted(text, at == 0, at + 1 == written.len()) }
            }
        });
    }
    script.late.message = Some(LateMessage { parts, is_after_work: false });
    Ok(Some(script))
}

/// A piece of the script, without the command and the quotes that the checker has added.
fn unquoted(mut text: &str, is_first: bool, is_last: bool) -> String {
    if is_first {
        let rest = text.strip_prefix(PRINT_COMMAND).unwrap_or(text);
        text = rest.strip_prefix('\'').unwrap_or(rest);
    }
    if is_last {
        text = text.strip_suffix('\'').unwrap_or(text);
    }
    text.replace(QUOTE_IN_SCRIPT, "'")
}

fn is_given(value: &Node<Expr>) -> bool {
    matches!(&value.value, Expr::Name(name) if given_name(name).is_some())
}

fn late_term(scope: &EvalScope<'_>, call: &Call, value: &Node<Expr>) -> PlanResult<Option<Term>> {
    let mut value = value.clone();
    keep_inserted_values(&mut value, call.span);
    if value.value.is_fixed() || is_given(&value) {
        return Ok(None);
    }
    TermBuilder::value(scope, &value).map(Some)
}

/// A loop's lets and a procedure's arguments were inserted into the line. They keep their values.
fn keep_inserted_values(value: &mut Node<Expr>, line: Span) {
    let place = value.span;
    let is_in_line =
        place.source == line.source && line.start <= place.start && place.end <= line.end;
    if is_in_line {
        for child in value.value.children_mut() {
            keep_inserted_values(child, line);
        }
    } else if !value.value.is_fixed() && !is_given(value) {
        value.value = Expr::Call(Node::new(PLANNED.to_owned(), place), vec![value.clone()]);
    }
}

/// Decides when each message in a host's part of a step is read.
pub(super) fn choose_moments(
    actions: &mut [PlannedAction],
    lines: &[PlannedLine],
) -> PlanResult<()> {
    let mut first_action = 0;
    for (at, line) in lines.iter().enumerate() {
        let own = &mut actions[first_action..first_action + line.actions];
        first_action += line.actions;
        let [PlannedAction { action: Action::Shell { late, .. }, .. }] = own else {
            continue;
        };
        let Some(message) = &mut late.message else {
            continue;
        };

        let guard = message.as_guard();
        let subjects: Vec<_> = guard.readings().flat_map(Subject::behind).collect();
        let changes_them = |other: &PlannedLine| other.changes.iter().any(|s| subjects.contains(s));
        message.is_after_work = lines[..at].iter().any(changes_them);
        if message.is_after_work && lines[at + 1..].iter().any(changes_them) {
            let error = PlanErrorKind::Outdated {
                why: "lines above and below this one change what it prints, and a step can't stop in between".to_owned(),
                help: "end the step after this line, and move the rest into another step".to_owned(),
            };
            return Err(SpannedError::from(error).at(line.place));
        }
    }
    Ok(())
}
