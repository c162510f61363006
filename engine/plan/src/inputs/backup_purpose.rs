//! What a runbook's backups are for. That follows from its verbs, whatever it is called. A runbook
//! that `run` names is judged by itself.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{BlockKind, Call, CheckedRunbook, Item};
use runbook_model::action::BackupPurpose;

use crate::walk;

/// Whether a failed run means that the cluster lacks a backup that someone counts on.
pub fn saves_routine_backup(runbook: &CheckedRunbook) -> bool {
    calls(runbook.body())
        .any(|call| call.verb == Verb::SaveSnapshot && purpose_of(call, runbook).is_routine())
}

pub(crate) fn purpose_of(save: &Call, runbook: &CheckedRunbook) -> BackupPurpose {
    let called = Item::flatten(runbook.body()).into_iter().filter_map(|item| match item {
        Item::Block { kind: BlockKind::Runbook(_), items, .. } => Some(items.as_slice()),
        _ => None,
    });
    let innermost = called.rev().find(|items| calls(items).any(|call| call.span == save.span));
    let own: Vec<_> = calls(innermost.unwrap_or(runbook.body())).collect();
    let is_read_by_undo = calls(runbook.body())
        .skip_while(|call| call.span != save.span)
        .any(|call| call.verb == Verb::RestoreKeys);
    if is_read_by_undo {
        BackupPurpose::KeyUndo
    } else if own.iter().any(|call| call.verb != Verb::SaveSnapshot && walk::works_on_member(call))
    {
        BackupPurpose::Precaution
    } else {
        BackupPurpose::Routine
    }
}

fn calls(items: &[Item]) -> impl Iterator<Item = &Call> {
    walk::steps(items).into_iter().flat_map(|step| &step.calls)
}
