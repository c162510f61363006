//! Checks the editions and imports of all files, and describes libraries.

use super::checker::Checker;
use super::unused;
use crate::ast::{self, TopLevelItem};
use crate::checked::{CheckedLibrary, CheckedProcedure};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

impl Checker<'_> {
    pub(super) fn check_top_level(&mut self) {
        let program = self.program;
        for (file, program_file) in program.files.iter().enumerate() {
            self.check_import_order(&program_file.lines);
            let editions: Vec<&Node<TopLevelItem>> = program_file
                .lines
                .iter()
                .filter(|l| matches!(l.value, TopLevelItem::Edition(_)))
                .collect();
            match (program.runbook(file), editions.first()) {
                (Some(runbook), Some(edition)) => self.report(
                    Diagnostic::new(
                        Code::Misplaced,
                        "a runbook declares its edition inside its braces",
                        edition.span,
                    )
                    .label("outside the runbook")
                    .with_label(runbook.block.open.span, "belongs here")
                    .help("move it into the runbook"),
                ),
                (None, None) => self.report_missing_edition(&program_file.lines),
                _ => self.check_single("`edition`", editions.iter().map(|l| l.span)),
            }
            for line in editions {
                if let TopLevelItem::Edition(number) = &line.value {
                    self.check_edition(number);
                }
            }
            for import in &program_file.imports {
                if let Some(runbook) = program.runbook(import.file) {
                    self.report(
                        Diagnostic::new(
                            Code::NotALibrary,
                            "a runbook can't be imported",
                            import.span,
                        )
                        .label("has a runbook")
                        .with_label(runbook.name.span, "this runbook")
                        .help("move its procedures into their own file, and import that"),
                    );
                }
            }
        }
    }

    fn check_import_order(&mut self, lines: &[Node<TopLevelItem>]) {
        let other = |l: &Node<TopLevelItem>| {
            matches!(
                l.value,
                TopLevelItem::Procedure(_)
                    | TopLevelItem::Guard(_)
                    | TopLevelItem::Runbook(_)
                    | TopLevelItem::Test(_)
            )
        };
        let Some(first) = lines.iter().position(other) else {
            return;
        };
        for line in &lines[first..] {
            if matches!(line.value, TopLevelItem::Import(_)) {
                self.report(
                    Diagnostic::new(
                        Code::Misplaced,
                        "imports must be at the top of the file",
                        line.span,
                    )
                    .label("too far down")
                    .help("move it to the top of the file"),
                );
            }
        }
    }

    fn report_missing_edition(&mut self, lines: &[Node<TopLevelItem>]) {
        let Some(span) = lines.iter().find_map(|l| match &l.value {
            TopLevelItem::Procedure(procedure) => Some(procedure.name.span),
            TopLevelItem::Guard(guard) => Some(guard.name.span),
            _ => None,
        }) else {
            return;
        };
        self.report(
            Diagnostic::new(Code::MissingEdition, "the file doesn't declare its edition", span)
                .label("no `edition` above")
                .help("add `edition 1` at the top of the file"),
        );
    }

    /// Reports an unsupported edition.
    pub(super) fn check_edition(&mut self, number: &Node<Expr>) {
        if number.value == Expr::Int(1) {
            return;
        }
        let shown = self.source_text(number.span);
        let (message, help) = match number.value {
            Expr::Int(2..) => (
                format!("edition {shown} is written for a newer runbook"),
                "upgrade runbook on the control node: this version supports only `edition 1`",
            ),
            _ => (
                format!("edition {shown} isn't supported"),
                "this version of runbook supports only `edition 1`",
            ),
        };
        self.report(
            Diagnostic::new(Code::UnsupportedEdition, message, number.span)
                .label("unknown edition")
                .help(help),
        );
    }

    /// The procedures and guards that a library exports.
    pub(super) fn describe_library(&mut self) -> CheckedLibrary {
        unused::check(self);
        let program = self.program;
        let procedures = program.procedures_of(0);
        CheckedLibrary {
            guards: program.guards_of(0).map(|(_, guard)| guard.name.value.clone()).collect(),
            procedures: procedures.map(|(_, p)| self.describe_procedure(p)).collect(),
        }
    }

    fn describe_procedure(&self, procedure: &ast::Procedure) -> CheckedProcedure {
        let written = |span: Span| self.source_text(span);
        CheckedProcedure {
            name: procedure.name.value.clone(),
            parameters: procedure
                .parameters
                .iter()
                .map(|p| (p.value.name.value.clone(), written(p.value.ty.span)))
                .collect(),
            about: procedure.about.as_ref().and_then(crate::parse::plain).unwrap_or_default(),
        }
    }
}
