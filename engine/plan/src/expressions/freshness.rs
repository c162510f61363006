//! Refuses the values that the plan needs, if they are [outdated](super::outdated) at their place.

use runbook_dsl::expr::{Expr, Op, TextPart};
use runbook_dsl::span::{Node, Span};
use runbook_model::condition::{Reading, Term};
use runbook_model::guard::Guard;
use runbook_model::plan::EMBEDDED;

use crate::conditions::reading;
use crate::error::{PlanErrorKind, PlanResult, SpannedError, quoted};
use crate::eval::EvalScope;
use crate::outdated::{Cause, Subject};

const FOR_NEW_VALUE: &str = "for the new one, let a shell command print it with `gives`, or move the lines that need it into a runbook for `then run`";

/// If this expression reads a value from a host or the cluster.
pub(crate) fn check_expression(scope: &EvalScope<'_>, node: &Node<Expr>) -> PlanResult<()> {
    let may_read = matches!(node.value, Expr::Field(..) | Expr::Call(..));
    if may_read
        && scope.outdated.is_some_and(|outdated| !outdated.is_empty())
        && let Ok(Some(Term::Read { reading })) = reading(scope, node)
    {
        return check_reading(scope, &reading, Some(node.span));
    }
    Ok(())
}

/// Without a place, the value belongs to the verb that is being planned.
pub(crate) fn check_reading(
    scope: &EvalScope<'_>,
    reading: &Reading,
    place: Option<Span>,
) -> PlanResult<()> {
    check_subjects(scope, reading, &Subject::behind(reading), place)
}

/// For a condition that the plan decides, such as a `when`.
pub(crate) fn check_condition(
    scope: &EvalScope<'_>,
    guard: &Guard,
    written: &Node<Expr>,
) -> PlanResult<()> {
    let place = Some(written.span);
    for reading in guard.readings() {
        let mut subjects = Subject::behind(reading);
        subjects.retain(|subject| *subject != Subject::Leader || depends_on_leader(written));
        check_subjects(scope, reading, &subjects, place)?;
    }
    for built_in in guard.built_ins() {
        let Guard::Succeeds { programs } = built_in else {
            continue;
        };
        let subjects: Vec<_> = programs.keys().flat_map(Subject::behind_commands).collect();
        if let Some(cause) = find_cause(scope, &subjects, place) {
            let what = "the command of `succeeds` runs while planning";
            let help = "for the result from before, choose the hosts above that line, as in `target todo = members where succeeds(\"...\") expect any`; for the new one, make it the `check` of a shell command, or write `then run ... when`";
            return Err(error(scope, what, "its result", cause, help).at(written.span));
        }
    }
    Ok(())
}

/// For hosts that were chosen before the run, and that the prediction would choose differently.
pub(crate) fn other_hosts_error(scope: &EvalScope<'_>, place: Span, cause: Cause) -> SpannedError {
    let what = format!("`{}` is chosen before the run", scope.source_text(place));
    let help = "for the hosts from before, name them in a `target` above that line; for the new ones, move the lines that need them into a runbook for `then run`. To report roles, `print \"{member.role}\"` on all members";
    error(scope, &what, "the choice", cause, help).at(place)
}

fn check_subjects(
    scope: &EvalScope<'_>,
    reading: &Reading,
    subjects: &[Subject],
    place: Option<Span>,
) -> PlanResult<()> {
    let Some(cause) = find_cause(scope, subjects, place) else {
        return Ok(());
    };
    let (host, name) = reading.describe();
    let what = format!("`{name}` is read before the run");
    let it = host.map_or_else(|| "it".to_owned(), |host| format!("it on `{host}`"));
    let read_at = place.or(scope.outdated.map(|outdated| outdated.position.1));
    let help = if read_at.is_some_and(|place| place.source > cause.line.source) {
        "for the old value, move this file's `run` line or call above that line, or pass it a `let` from there; for the new one, start its runbook with `then run`".to_owned()
    } else {
        format!("for the old value, read it in a `let` above that line; {FOR_NEW_VALUE}")
    };
    let error = error(scope, &what, &it, cause, &help);
    Err(SpannedError { span: place, ..error })
}

/// The shipped runbooks are tested after each other.
fn find_cause(scope: &EvalScope<'_>, subjects: &[Subject], place: Option<Span>) -> Option<Cause> {
    let outdated = scope.outdated?;
    let source = scope.sources.get(place.unwrap_or(outdated.position.1).source)?;
    if source.name.starts_with(EMBEDDED) {
        return None;
    }
    outdated.cause(subjects, place, scope.observed.is_none())
}

fn error(scope: &EvalScope<'_>, what: &str, it: &str, cause: Cause, help: &str) -> SpannedError {
    let line = scope.source_text(cause.line);
    let line = quoted(line.lines().next().unwrap_or_default());
    let place = scope.runbook.line_of(cause.line);
    let promise = if cause.lacks_promise {
        "if that command doesn't touch etcd, add `leaves etcd` to it. Otherwise, "
    } else {
        ""
    };
    PlanErrorKind::Outdated {
        why: format!("{what}, but {line} at {place} may change {it}"),
        help: format!("{promise}{help}"),
    }
    .into()
}

/// An election doesn't change whether a member is a learner, or responds.
fn depends_on_leader(condition: &Node<Expr>) -> bool {
    let is_role = |node: &Node<Expr>| matches!(&node.value, Expr::Field(_, f) if f.value == "role");
    let is_other_role = |node: &Node<Expr>| {
        matches!(&node.value, Expr::Text(parts) if matches!(parts.as_slice(),
            [TextPart::Literal(role)] if role == "learner" || role == "unreachable"))
    };
    let harmless = condition.parts().filter(|part| {
        matches!(&part.value, Expr::Binary(Op::Eq | Op::Ne, left, right) if is_role(left) && is_other_role(right))
    });
    harmless.count() < condition.parts().filter(|part| is_role(part)).count()
}
