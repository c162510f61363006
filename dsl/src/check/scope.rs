//! Declared names.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};

use super::substitution::Bindings;
use crate::ast::{Item, Runbook};
use crate::catalogue::Type;
use crate::checked::Target;
use crate::expr::Expr;
use crate::span::{Node, Span};

/// Built-in names that can't be redeclared.
pub(super) const RESERVED: &[&str] =
    &["run", "cluster", "host", "member", "initial_cluster", "token", "state"];

/// Those of them that aren't only for the member's environment file.
pub const BUILTIN_NAMES: &[&str] = RESERVED.split_at(4).0;

/// Words that have a meaning of their own in expressions.
pub(super) const OPERATORS: &[&str] =
    &["and", "or", "not", "union", "except", "true", "false", "undo"];

/// Whether a word is a valid name that means nothing else in the language.
pub fn is_ordinary_name(word: &str) -> bool {
    let is_part = |part: &str| !part.is_empty() && part.chars().all(|c| c.is_ascii_alphanumeric());
    word.starts_with(|c: char| c.is_ascii_alphabetic())
        && word.split(['-', '_']).all(is_part)
        && !RESERVED.contains(&word)
        && !OPERATORS.contains(&word)
        && crate::explain(word).is_none()
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SymbolKind {
    Param,
    Target,
    Let,
    /// A procedure's parameter that isn't a target.
    ProcedureParameter,
    /// The value of a `for` line's list, or a `let` in its block.
    Loop,
    /// What a program has printed: `gives NAME`.
    Output,
}

#[derive(Debug)]
pub(super) struct Symbol {
    pub kind: SymbolKind,
    /// `None`: the declaration is wrong, so uses aren't checked.
    pub ty: Option<Type>,
    pub span: Span,
    pub used: Cell<bool>,
    /// A target that may have no hosts.
    pub may_be_empty: bool,
}

#[derive(Debug, Default)]
pub(super) struct Scope {
    symbols: BTreeMap<String, Symbol>,
    /// Where the runbook declares each name, including those further down.
    declared: BTreeMap<String, Span>,
    /// Where a `gives` has each name, including those whose step isn't finished yet.
    given: BTreeMap<String, Span>,
    /// The lets that differ from host to host, each with the host values that it uses.
    pub host_lets: BTreeMap<String, BTreeSet<String>>,
    /// The targets that are declared so far.
    pub targets: Vec<Target>,
    pub in_procedure: bool,
    /// Arguments of the current call, with the outer call's parameters replaced.
    pub bindings: Option<Bindings>,
}

impl Scope {
    pub fn new(runbook: &Runbook) -> Self {
        let mut scope = Self::default();
        for line in &runbook.block.lines {
            let name = match &line.value {
                Item::Param(p) => &p.name,
                Item::Target(t) => &t.name,
                Item::Let(name, _) => name,
                _ => continue,
            };
            scope.declared.entry(name.value.clone()).or_insert(name.span);
        }
        for name in super::outputs::names_given_in(&runbook.block) {
            scope.expect_output(name.clone());
            scope.declared.entry(name.value).or_insert(name.span);
        }
        scope
    }

    /// Notes a name after `gives`, for the error if it is used too early.
    pub fn expect_output(&mut self, name: Node<String>) {
        self.given.insert(name.value, name.span);
    }

    /// The `gives` for a name that isn't declared yet.
    pub fn given_later(&self, name: &str) -> Option<Span> {
        self.given.get(name).copied()
    }

    /// Looks up a name and marks it as used.
    pub fn get(&self, name: &str) -> Option<&Symbol> {
        let symbol = self.symbols.get(name)?;
        symbol.used.set(true);
        Some(symbol)
    }

    /// The argument of the current call for a parameter.
    pub fn argument(&self, name: &str) -> Option<&Node<Expr>> {
        self.bindings.as_ref()?.get(name)
    }

    /// Whether the plan knows a name's value under another name, or under none.
    pub fn is_renamed(&self, name: &str) -> bool {
        self.argument(name).is_some_and(|value| value.value != Expr::Name(name.to_owned()))
    }

    /// All names that the runbook declares, including those further down.
    pub fn declared_names(&self) -> BTreeSet<String> {
        self.declared.keys().cloned().collect()
    }

    /// Looks up a name without marking it as used.
    pub fn peek(&self, name: &str) -> Option<&Symbol> {
        self.symbols.get(name)
    }

    /// Whether a name can have a value of its own on each host.
    pub fn is_variable(&self, name: &str) -> bool {
        self.peek(name).is_some_and(|symbol| symbol.kind != SymbolKind::Target)
    }

    pub fn declare(
        &mut self,
        name: &Node<String>,
        kind: SymbolKind,
        ty: Option<Type>,
        may_be_empty: bool,
    ) {
        self.symbols.entry(name.value.clone()).or_insert(Symbol {
            kind,
            ty,
            span: name.span,
            used: Cell::new(false),
            may_be_empty,
        });
    }

    /// Removes a name that was only declared for a block. Returns whether it was used.
    pub fn end(&mut self, name: &str) -> bool {
        self.symbols.remove(name).is_some_and(|s| s.used.get())
    }

    /// Removes the outputs of a loop, which starts at this byte.
    pub fn end_outputs_after(&mut self, start: usize) {
        let is_inside =
            |symbol: &Symbol| symbol.kind == SymbolKind::Output && symbol.span.start > start;
        self.declared.retain(|name, _| !self.symbols.get(name).is_some_and(is_inside));
        self.given.retain(|name, _| !self.symbols.get(name).is_some_and(is_inside));
        self.symbols.retain(|_, symbol| !is_inside(symbol));
    }

    /// Where a name is declared further down.
    pub fn declared_later(&self, name: &str) -> Option<Span> {
        self.declared.get(name).copied()
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.symbols.keys().map(String::as_str)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&String, &Symbol)> {
        self.symbols.iter()
    }
}
