//! Checks `on failure { ... }`. No one knows the state of the hosts after a failure, so its steps
//! can only run programs.

use super::checker::Checker;
use crate::ast::{self, Block, FailureLine, StepLine};
use crate::catalogue::Verb;
use crate::checked::{CheckedRunbook, OnFailure};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::Node;

impl Checker<'_> {
    pub(super) fn check_on_failure(
        &mut self,
        block: &Block<FailureLine>,
        out: &mut CheckedRunbook,
    ) {
        for line in &block.lines {
            match &line.value {
                FailureLine::Policy(policy) => {
                    out.on_failure = match policy {
                        ast::OnFailure::Pause => OnFailure::Pause,
                        ast::OnFailure::Rollback => OnFailure::Rollback,
                        ast::OnFailure::RollbackBeforeIrreversible => {
                            OnFailure::RollbackBeforeIrreversible
                        }
                    };
                }
                FailureLine::Step(step) => {
                    self.problems.extend(step.block.lines.iter().filter_map(misplaced));
                    out.failure_steps.extend(self.check_step(step));
                }
            }
        }
    }
}

fn misplaced(line: &Node<StepLine>) -> Option<Diagnostic> {
    let (message, help) = match &line.value {
        StepLine::Call(call)
            if matches!(Verb::parse(&call.verb.value)?, Verb::Shell | Verb::Print) =>
        {
            call.undo.as_ref()?;
            ("a step in `on failure` is never undone", "remove the `undo`")
        }
        _ => (
            "a step in `on failure` can only have `shell` lines",
            "to take a change back, write `undo { ... }` after its verb, and `rollback` here",
        ),
    };
    Some(
        Diagnostic::new(Code::Misplaced, message, line.span)
            .label("inside `on failure`")
            .help(help),
    )
}
