//! A backup is read when the plan is made, so a step of the same run can't fetch it.

use super::checker::Checker;
use crate::catalogue::{Type, Verb};
use crate::checked::{CheckedRunbook, Item, Parameter};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::Node;

impl Checker<'_> {
    /// Only warns: the run works if the file exists already.
    pub(super) fn check_fetched_backups(&mut self, runbook: &CheckedRunbook) {
        let steps = Item::steps(&runbook.body).into_iter().filter(|step| step.is_here());
        let commands = steps.flat_map(|step| &step.calls).filter(|call| call.verb == Verb::Shell);
        for created in commands.filter_map(|call| call.arguments.get("creates")) {
            if runbook.parameters.iter().any(|parameter| is_backup_at(parameter, created)) {
                let message = "the plan reads this backup before any step can create it";
                self.report_once(
                    Diagnostic::new(Code::FetchedBackup, message, created.span)
                        .label("created during the run")
                        .help("end this runbook with `then run` instead of `run`, so that the other runbook is planned afterward"),
                );
            }
        }
    }
}

fn is_backup_at(parameter: &Parameter, path: &Node<Expr>) -> bool {
    let mut values = parameter.default.iter().chain(&parameter.computed);
    *parameter.ty.item() == Type::Backup
        && (path.value == Expr::Name(parameter.name.value.clone())
            || values.any(|value| value == path))
}
