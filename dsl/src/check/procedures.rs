//! Checks each procedure on its own, and refuses recursion.

use std::rc::Rc;

use super::checker::Checker;
use super::cycles::find_cycles;
use super::program::cycle_path;
use super::scope::{Scope, SymbolKind};
use super::substitution::Bindings;
use crate::ast::{self, Block, ProcedureParameter};
use crate::catalogue::Type;
use crate::checked::{GuardUse, Item};
use crate::codes::{Code, Severity};
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::parse::ITEM_WORDS;
use crate::span::{Node, Span};

#[derive(Debug)]
pub(super) struct Signature<'a> {
    pub name: &'a str,
    pub file: usize,
    pub parameters: Vec<TypedParameter>,
    pub block: &'a Block<ast::Item>,
    /// The procedure has no errors of its own.
    pub valid: bool,
    /// Number of lines, including nested blocks.
    pub lines: usize,
}

#[derive(Clone, Debug)]
pub(super) struct TypedParameter {
    pub name: Node<String>,
    /// `None` if the type is invalid.
    pub ty: Option<Type>,
    /// Declared as `target?`.
    pub may_be_empty: bool,
    /// The constant for calls that leave the argument out.
    pub default: Option<Node<Expr>>,
}

impl<'a> Checker<'a> {
    pub(super) fn check_procedures(&mut self) {
        for id in self.program.procedure_ids() {
            let Some((file, procedure)) = self.program.procedure(id) else {
                continue;
            };
            let before = self.problems.len();
            let parameters =
                self.resolve_parameters(file, &procedure.parameters, procedure.around.is_some());
            self.check_procedure_header(procedure);
            self.signatures.push(Rc::new(Signature {
                name: &procedure.name.value,
                file,
                parameters,
                block: &procedure.block,
                valid: !self.has_errors_since(before),
                lines: count_lines(&procedure.block),
            }));
        }
        self.reject_recursion();
        for id in self.program.procedure_ids() {
            let before = self.problems.len();
            self.check_procedure(id);
            if self.has_errors_since(before) {
                self.mark_invalid(id);
            }
        }
    }

    /// Whether an error was reported after the first `before` problems.
    pub(super) fn has_errors_since(&self, before: usize) -> bool {
        let new = self.problems.get(before..).unwrap_or_default();
        new.iter().any(|d| d.severity() == Severity::Error)
    }

    fn mark_invalid(&mut self, id: usize) {
        if let Some(signature) = self.signatures.get_mut(id).and_then(Rc::get_mut) {
            signature.valid = false;
        }
    }

    /// Checks the name and the description.
    fn check_procedure_header(&mut self, procedure: &ast::Procedure) {
        let name = procedure.name.value.as_str();
        // It may have the name of a verb, guard or function: later releases add more words.
        if ITEM_WORDS.contains(&name) {
            self.report(
                Diagnostic::new(
                    Code::ShadowedName,
                    format!("`{name}` is a reserved word"),
                    procedure.name.span,
                )
                .label("taken")
                .help("choose another name"),
            );
        }
        if let Some(about) = &procedure.about
            && crate::parse::plain(about).is_none()
        {
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    "a procedure's description must be plain text",
                    about.span,
                )
                .label("has braces")
                .help("remove the expressions in braces"),
            );
        }
        if procedure.block.lines.is_empty() {
            self.report(
                Diagnostic::new(
                    Code::EmptyStep,
                    format!("the procedure `{name}` does nothing"),
                    procedure.name.span,
                )
                .label("no lines in it")
                .help("remove it, or add what it should do"),
            );
        }
    }

    pub(super) fn resolve_parameters(
        &mut self,
        file: usize,
        written: &[Node<ProcedureParameter>],
        is_of_hook: bool,
    ) -> Vec<TypedParameter> {
        let outer = self.enter_file(file, Scope::default());
        let mut parameters = Vec::new();
        for parameter in written {
            let ProcedureParameter { name, ty: type_ref, default } = &parameter.value;
            let hosts =
                type_ref.value.name.value == "target" && type_ref.value.arguments.is_empty();
            let ty = if hosts { Some(Type::Target) } else { self.resolve_type(type_ref) };
            let may_be_empty = hosts && type_ref.value.optional;
            self.declare(name, symbol_kind(ty.as_ref()), ty.clone(), may_be_empty);
            match (&ty, default) {
                (_, Some(default)) if hosts && is_of_hook => self.check_hook_hosts(default),
                (Some(ty), Some(default)) => self.check_default(ty, default),
                _ => {}
            }
            if !is_of_hook {
                self.check_default_order(parameters.last(), &parameter.value);
            }
            parameters.push(TypedParameter {
                default: default.clone(),
                name: name.clone(),
                ty,
                may_be_empty,
            });
        }
        self.leave_file(outer);
        parameters
    }

    /// Arguments are given by position, so only the last ones can be left out.
    fn check_default_order(&mut self, before: Option<&TypedParameter>, next: &ProcedureParameter) {
        if let (Some(default), None) = (before.and_then(|p| p.default.as_ref()), &next.default) {
            self.report(
                Diagnostic::new(
                    Code::Misplaced,
                    format!(
                        "`{}` has no default, but follows a parameter with one",
                        next.name.value
                    ),
                    next.name.span,
                )
                .label("no default")
                .with_label(default.span, "a default")
                .help("move the parameters with defaults to the end"),
            );
        }
    }

    /// Checks a procedure's lines on their own, without the arguments of a call.
    fn check_procedure(&mut self, id: usize) {
        let Some(signature) = self.signatures.get(id).map(Rc::clone) else {
            return;
        };
        let before = self.problems.len();
        let outer =
            self.enter_file(signature.file, Scope::of_parameters(&signature.parameters, None));
        let (_, items) = self.check_procedure_lines(signature.block, false);
        if self.program.is_hook(id) {
            self.check_hook_items(&items);
        }
        if signature.valid && !self.has_errors_since(before) {
            self.report_unused_parameters("calls the procedure");
        }
        self.leave_file(outer);
    }

    /// `usage` completes "whoever ...".
    pub(super) fn report_unused_parameters(&mut self, usage: &str) {
        let unused: Vec<(String, Span)> = self
            .scope
            .iter()
            .filter(|(_, symbol)| !symbol.used.get() && symbol.kind != SymbolKind::Output)
            .map(|(name, symbol)| (name.clone(), symbol.span))
            .collect();
        for (name, span) in unused {
            self.report(
                Diagnostic::new(
                    Code::UnusedParameter,
                    format!("parameter `{name}` is never used"),
                    span,
                )
                .label("never used")
                .help(format!("use it or remove it: whoever {usage} expects an effect")),
            );
        }
    }

    /// Returns the guards that the procedure requires, and its items.
    pub(super) fn check_procedure_lines(
        &mut self,
        block: &Block<ast::Item>,
        in_outage: bool,
    ) -> (Vec<GuardUse>, Vec<Item>) {
        let mut requires = Vec::new();
        let mut items = Vec::new();
        for line in &block.lines {
            match &line.value {
                ast::Item::Require(require) => {
                    if !items.is_empty() {
                        self.report_late_require(require, line.span);
                    }
                    requires.extend(self.check_require(require));
                }
                ast::Item::About(_)
                | ast::Item::Edition(_)
                | ast::Item::Param(_)
                | ast::Item::Target(_)
                | ast::Item::Let(..)
                | ast::Item::DoneWhen(_)
                | ast::Item::OnFailure(_) => {
                    self.report_misplaced_in_procedure(&line.value, line.span)
                }
                _ => self.check_body_item(line, &mut items, in_outage),
            }
        }
        (requires, items)
    }

    fn report_misplaced_in_procedure(&mut self, item: &ast::Item, span: Span) {
        let help = match item {
            ast::Item::About(_) => "put it after the parameters: `procedure NAME(...) \"...\" {`",
            ast::Item::Edition(_) => "move it to the top of the file",
            ast::Item::Param(_) | ast::Item::Target(_) => {
                "make it a parameter: `procedure NAME(members: target) {`"
            }
            ast::Item::Let(..) => "make it a parameter, or write the value where it is used",
            _ => "it applies to the whole runbook: move it there",
        };
        let first_line = self.source_text(span).find('\n').map_or(span.end, |n| span.start + n);
        self.report(
            Diagnostic::new(
                Code::Misplaced,
                "this isn't allowed in a procedure",
                Span { end: first_line, ..span },
            )
            .label("inside a procedure")
            .help(help),
        );
    }

    fn reject_recursion(&mut self) {
        let mut edges = Vec::new();
        let mut calls_by_procedure = Vec::new();
        for id in self.program.procedure_ids() {
            let mut calls = Vec::new();
            if let Some((file, procedure)) = self.program.procedure(id) {
                let callable = &self.program.files[file].procedures;
                visit_calls(&procedure.block, &mut |name| {
                    calls.extend(callable.get(&name.value).map(|to| (*to, name.span)));
                });
            }
            edges.push(calls.iter().map(|(to, _)| *to).collect::<Vec<_>>());
            calls_by_procedure.push(calls);
        }
        for cycle in find_cycles(&edges) {
            let names: Vec<String> =
                cycle.nodes.iter().map(|id| self.procedure_name(*id)).collect();
            let call = calls_by_procedure[cycle.from].get(cycle.edge);
            let (Some(first), Some((_, span))) = (names.first(), call) else {
                continue;
            };
            let path = cycle_path(names.iter().skip(1));
            self.report(
                Diagnostic::new(
                    Code::RecursiveProcedure,
                    format!("`{first}` calls itself{path}"),
                    *span,
                )
                .label("would never end")
                .help("repeat the lines where they are needed"),
            );
            for id in cycle.nodes {
                self.mark_invalid(id);
            }
        }
    }

    fn procedure_name(&self, id: usize) -> String {
        self.signatures.get(id).map(|s| s.name.to_owned()).unwrap_or_default()
    }
}

fn symbol_kind(ty: Option<&Type>) -> SymbolKind {
    match ty {
        Some(Type::Target) => SymbolKind::Target,
        _ => SymbolKind::ProcedureParameter,
    }
}

impl Scope {
    /// The names that a procedure or a guard can use. `bindings` are the arguments of a call, if there is one.
    pub(super) fn of_parameters(parameters: &[TypedParameter], bindings: Option<Bindings>) -> Self {
        let mut scope = Self::default();
        for parameter in parameters {
            let kind = symbol_kind(parameter.ty.as_ref());
            let ty = parameter.ty.clone();
            scope.declare(&parameter.name, kind, ty, parameter.may_be_empty);
        }
        scope.in_procedure = true;
        scope.bindings = bindings;
        scope
    }
}

/// Calls `visit` with the name in each procedure call of a block.
fn visit_calls<'b>(block: &'b Block<ast::Item>, visit: &mut impl FnMut(&'b Node<String>)) {
    for line in &block.lines {
        match &line.value {
            ast::Item::ProcedureCall(call) => visit(&call.name),
            ast::Item::Outage(_, inner) | ast::Item::Finally(inner) | ast::Item::For(.., inner) => {
                visit_calls(inner, visit)
            }
            _ => {}
        }
    }
}

fn count_lines(block: &Block<ast::Item>) -> usize {
    let of_call = |call: &ast::Call| 1 + call.undo.as_ref().map_or(0, |u| u.lines.len());
    let of_line = |line: &Node<ast::Item>| match &line.value {
        ast::Item::Outage(_, inner) | ast::Item::Finally(inner) | ast::Item::For(.., inner) => {
            1 + count_lines(inner)
        }
        ast::Item::Step(step) => {
            let step_lines = step.block.all_lines().into_iter().map(|l| match &l.value {
                ast::StepLine::Call(call) => of_call(call),
                _ => 1,
            });
            1 + step_lines.sum::<usize>()
        }
        _ => 1,
    };
    block.lines.iter().map(of_line).sum()
}
