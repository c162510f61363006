//! `let` in a loop. Its value replaces its name in the lines below it, as an argument does in a
//! procedure.

use super::checker::Checker;
use super::scope::SymbolKind;
use super::substitution::{Bindings, Substitution};
use super::typing::Evaluation;
use crate::ast;
use crate::checked::{BlockKind, Call, Item};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

/// How many parts one let may insert. Each let can double the size of the one before.
const MAX_PARTS: usize = 10_000;

pub(super) trait LoopLine {
    type Checked;
    fn as_let(&self) -> Option<(&Node<String>, &Node<Expr>)>;
    /// What tells the planner where the let with this value stood.
    fn marker(value: Span) -> Option<Self::Checked>;
    fn substitute(lines: &mut [Self::Checked], substitution: &mut Substitution<'_>);
}

impl LoopLine for ast::Item {
    type Checked = Item;

    fn as_let(&self) -> Option<(&Node<String>, &Node<Expr>)> {
        match self {
            Self::Let(name, value) => Some((name, value)),
            _ => None,
        }
    }

    fn marker(value: Span) -> Option<Item> {
        Some(Item::marker(BlockKind::Declaration, value))
    }

    fn substitute(lines: &mut [Item], substitution: &mut Substitution<'_>) {
        substitution.items(lines);
    }
}

impl LoopLine for ast::StepLine {
    type Checked = Call;

    fn as_let(&self) -> Option<(&Node<String>, &Node<Expr>)> {
        match self {
            Self::Let(name, value) => Some((name, value)),
            _ => None,
        }
    }

    /// Within a step, the planner goes by the order of the lines.
    fn marker(_: Span) -> Option<Call> {
        None
    }

    fn substitute(lines: &mut [Call], substitution: &mut Substitution<'_>) {
        substitution.calls(lines);
    }
}

impl Checker<'_> {
    /// `check_line` gets all lines but the lets.
    pub(super) fn check_loop_lines<T: LoopLine>(
        &mut self,
        lines: &[Node<T>],
        mut check_line: impl FnMut(&mut Self, &Node<T>, &mut Vec<T::Checked>),
    ) -> Vec<T::Checked> {
        // The calls of procedures take the lets from the scope's bindings.
        let has_lets = lines.iter().any(|line| line.value.as_let().is_some());
        let owns_bindings = has_lets && self.scope.bindings.is_none() && !self.scope.in_procedure;
        if owns_bindings {
            self.scope.bindings = Some(Bindings::new());
        }
        let mut out = Vec::new();
        let mut lets = Vec::new();
        for line in lines {
            match line.value.as_let() {
                Some((name, value)) => {
                    out.extend(T::marker(value.span));
                    if self.begin_let(name, value) {
                        lets.push((name, value, out.len()));
                    }
                }
                None => check_line(self, line, &mut out),
            }
        }
        for (name, value, first) in lets.into_iter().rev() {
            let bindings = Bindings::from([(name.value.clone(), value.clone())]);
            let mut substitution = Substitution::new(&bindings, MAX_PARTS);
            T::substitute(&mut out[first..], &mut substitution);
            self.check_let_size(name, substitution.parts_left);
            self.end_let(name);
        }
        if let Some(inner_loops) = self.scope.bindings.take_if(|_| owns_bindings) {
            T::substitute(&mut out, &mut Substitution::new(&inner_loops, usize::MAX));
        }
        out
    }

    /// Returns false if the name is taken.
    fn begin_let(&mut self, name: &Node<String>, value: &Node<Expr>) -> bool {
        let (ty, used) =
            self.track_host_values(|checker| checker.type_of(value, Evaluation::PerHost));
        let errors = self.problems.len();
        self.declare(name, SymbolKind::Loop, ty, false);
        if self.has_errors_since(errors) {
            return false;
        }
        if !used.is_empty() {
            self.scope.host_lets.insert(name.value.clone(), used);
        }
        if let Some(bindings) = &mut self.scope.bindings {
            let mut value = value.clone();
            let mut substitution = Substitution::new(bindings, MAX_PARTS);
            substitution.expr(&mut value);
            let parts_left = substitution.parts_left;
            bindings.insert(name.value.clone(), value);
            self.check_let_size(name, parts_left);
        }
        true
    }

    fn check_let_size(&mut self, name: &Node<String>, parts_left: usize) {
        if parts_left == 0 {
            let message = format!("`{}` expands to more than {MAX_PARTS} parts", name.value);
            let error = Diagnostic::new(Code::TooManyItems, message, name.span);
            self.report(
                error.label("too large").help("move what doesn't depend on the loop above it"),
            );
        }
    }

    fn end_let(&mut self, name: &Node<String>) {
        self.scope.host_lets.remove(&name.value);
        if let Some(bindings) = &mut self.scope.bindings {
            bindings.remove(&name.value);
        }
        if !self.scope.end(&name.value) {
            let unused = Diagnostic::new(
                Code::UnusedLet,
                format!("`{}` is never used", name.value),
                name.span,
            );
            self.report(unused.label("never used").help("remove it"));
        }
    }
}
