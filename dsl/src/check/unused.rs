//! Reports unused names, imports and procedures.

use super::checker::Checker;
use super::scope::SymbolKind;
use crate::codes::{Code, Severity};
use crate::diagnostic::Diagnostic;

/// Does nothing if there are other errors, because they may hide a use.
pub(super) fn check(checker: &mut Checker<'_>) {
    if checker.problems.iter().any(|d| d.severity() == Severity::Error) {
        return;
    }
    let mut found = Vec::new();
    for (name, symbol) in checker.scope.iter() {
        if symbol.used.get() {
            continue;
        }
        let (code, what, help) = match symbol.kind {
            SymbolKind::Param => (
                Code::UnusedParameter,
                "parameter",
                "use it or remove it: whoever sets it expects an effect",
            ),
            SymbolKind::Target => {
                (Code::UnusedTarget, "target", "use it in a step or a guard, or remove it")
            }
            SymbolKind::Output => (
                Code::UnusedLet,
                "output",
                "use it in a later step's program, or remove the `gives`",
            ),
            SymbolKind::Let => (Code::UnusedLet, "let", "use it, or remove it"),
            // Reported with its procedure or loop.
            SymbolKind::ProcedureParameter | SymbolKind::Loop => continue,
        };
        found.push(
            Diagnostic::new(code, format!("{what} `{name}` is never used"), symbol.span)
                .label("never used")
                .help(help),
        );
    }
    check_files(checker, &mut found);
    checker.problems.extend(found);
}

/// Unused imports, and procedures in a runbook's own file that it never calls.
fn check_files(checker: &Checker<'_>, found: &mut Vec<Diagnostic>) {
    let program = checker.program;
    for (file, program_file) in program.files.iter().enumerate() {
        let calls =
            |id: usize| checker.procedure_calls.contains(&(file, id)) || program.is_hook(id);
        let uses = |id: usize| checker.conditions.used.contains(&(file, id));
        for import in &program_file.imports {
            if !program.procedures_of(import.file).any(|(id, _)| calls(id))
                && !program.guards_of(import.file).any(|(id, _)| uses(id))
            {
                found.push(
                    Diagnostic::new(
                        Code::UnusedImport,
                        "no procedure or guard from this file is used",
                        import.span,
                    )
                    .label("never used")
                    .help("use one, or remove the import"),
                );
            }
        }
        if program.runbook(file).is_none() {
            continue;
        }
        for (_, guard) in program.guards_of(file).filter(|(id, _)| !uses(*id)) {
            let message = format!("guard `{}` is never used", guard.name.value);
            found.push(
                Diagnostic::new(Code::UnusedProcedure, message, guard.name.span)
                    .label("never used")
                    .help("use it after `require`, remove it, or move it to a library"),
            );
        }
        for (_, procedure) in program.procedures_of(file).filter(|(id, _)| !calls(*id)) {
            let name = &procedure.name;
            found.push(
                Diagnostic::new(
                    Code::UnusedProcedure,
                    format!("procedure `{}` is never called", name.value),
                    name.span,
                )
                .label("never called")
                .help("call it, remove it, or move it to a library"),
            );
        }
    }
}
