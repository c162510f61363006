//! Replaces the names of guards by what they stand for, once their types are checked.

use std::rc::Rc;

use super::checker::Checker;
use super::inline::default_argument;
use super::named_guards::CheckedGuard;
use super::substitution::{Bindings, Substitution, count_parts};
use crate::catalogue::{ArgumentType, GuardName};
use crate::checked::{BlockKind, Call, CheckedRunbook, GuardUse, HERE, Item, Step};
use crate::codes::Code;
use crate::condition::{BuiltInGuard, HOST, NamedGuard};
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::span::{Node, Span};

/// Parts of one use of a guard. Each guard can double the size of the one that it uses.
const MAX_PARTS: usize = 500;
/// Parts of all uses together.
const MAX_TOTAL_PARTS: usize = 1 << 20;

/// What a word in a condition stands for.
#[derive(Clone, Debug)]
pub(super) enum Meaning {
    BuiltIn {
        name: GuardName,
        /// The function for its first argument, if that is omitted.
        hosts: Option<&'static str>,
        /// The parameter for its path, if that is omitted.
        backup: Option<String>,
    },
    Named(Rc<CheckedGuard>),
    /// `host` without a field.
    Host,
    /// `here`, the control node.
    Here,
    /// A word of an `enum`.
    Word(String),
}

impl Meaning {
    fn word(&self) -> &str {
        match self {
            Self::BuiltIn { name, .. } => name.as_str(),
            Self::Named(guard) => &guard.name,
            Self::Host => "host",
            Self::Here => "here",
            Self::Word(word) => word,
        }
    }
}

impl Checker<'_> {
    pub(super) fn expand_guards(&mut self, node: &mut Node<Expr>) {
        for child in node.value.children_mut() {
            self.expand_guards(child);
        }
        let span = node.span;
        let (word, at) = match &node.value {
            Expr::Name(word) => (word, span),
            Expr::Call(name, _) => (&name.value, name.span),
            _ => return,
        };
        // An omitted argument has the span of its guard.
        let meaning = self.conditions.meanings.get(&at);
        let Some(meaning) = meaning.filter(|meaning| meaning.word() == word).cloned() else {
            return;
        };
        let arguments = match &mut node.value {
            Expr::Call(_, arguments) => std::mem::take(arguments),
            _ => Vec::new(),
        };
        node.value = match meaning {
            Meaning::BuiltIn { name, hosts, backup } => {
                let first = hosts.map(|function| Node::new(internal_call(function, span), span));
                let last = backup.map(|parameter| Node::new(Expr::Name(parameter), span));
                built_in(name, first.into_iter().chain(arguments).chain(last))
            }
            Meaning::Named(guard) => self.expand_named(&guard, arguments, span),
            Meaning::Host => internal_call(HOST, span),
            Meaning::Here => internal_call(HERE, span),
            Meaning::Word(word) => Expr::Text(vec![TextPart::Literal(word)]),
        };
    }

    fn expand_named(
        &mut self,
        guard: &CheckedGuard,
        arguments: Vec<Node<Expr>>,
        span: Span,
    ) -> Expr {
        if self.conditions.expanded_parts > MAX_TOTAL_PARTS {
            return Expr::Bool(false);
        }
        let values = guard.parameters.iter().enumerate().filter_map(|(at, parameter)| {
            let value = arguments.get(at).cloned().or_else(|| default_argument(parameter));
            Some((parameter.name.value.clone(), value?))
        });
        let bindings: Bindings = values.collect();
        let mut named = NamedGuard {
            name: guard.name.clone(),
            arguments,
            condition: guard.condition.clone(),
            otherwise: guard.otherwise.clone(),
        };
        let mut substitution = Substitution::new(&bindings, MAX_PARTS);
        for part in std::iter::once(&mut named.condition).chain(&mut named.otherwise) {
            substitution.expr(part);
        }

        let named = Expr::Named(Box::new(named));
        let parts = count_parts(&named);
        self.conditions.expanded_parts += parts;
        let message = if parts > MAX_PARTS || substitution.parts_left == 0 {
            format!("`{}` expands to more than {MAX_PARTS} parts", guard.name)
        } else if self.conditions.expanded_parts > MAX_TOTAL_PARTS {
            "with its guards expanded, the runbook is too large".to_owned()
        } else {
            return named;
        };
        let error = Diagnostic::new(Code::TooManyItems, message, span).label("too large");
        self.report(error.help("use smaller guards, each in a `require` of its own"));
        self.inlining.incomplete = true;
        Expr::Bool(false)
    }

    /// Conditions are expanded when their lines are checked. This does the same for each `where`,
    /// which can stand in any expression.
    pub(super) fn expand_selections(&mut self, runbook: &mut CheckedRunbook) {
        if !self.conditions.has_where {
            return;
        }
        let mut all = Vec::new();
        all.extend(runbook.targets.iter_mut().map(|target| &mut target.hosts));
        all.extend(runbook.lets.iter_mut().map(|binding| &mut binding.value));
        let guards = runbook.done_when.iter_mut().chain(&mut runbook.requires);
        all.extend(guards.flat_map(guard_expressions));
        all.extend(runbook.failure_steps.iter_mut().flat_map(step_expressions));
        all.extend(runbook.body.iter_mut().flat_map(item_expressions));
        let arguments = runbook.then.iter_mut().flat_map(|then| &mut then.arguments);
        all.extend(arguments.map(|(_, value)| value));
        for expression in all {
            self.expand_guards(expression);
        }
    }
}

fn internal_call(function: &str, span: Span) -> Expr {
    Expr::Call(Node::new(function.to_owned(), span), Vec::new())
}

fn built_in(name: GuardName, values: impl Iterator<Item = Node<Expr>>) -> Expr {
    let named = name.entry().arguments.iter().zip(values);
    let arguments = named.map(|(argument, value)| match (argument.ty, &value.value) {
        // A single word stands for a list of it.
        (ArgumentType::Words(_), Expr::Name(_)) => {
            let span = value.span;
            (argument.name, Node::new(Expr::List(vec![value]), span))
        }
        _ => (argument.name, value),
    });
    let arguments = arguments.collect();
    Expr::BuiltIn(Box::new(BuiltInGuard { name, arguments }))
}

fn item_expressions(item: &mut Item) -> Vec<&mut Node<Expr>> {
    let (mut own, items) = match item {
        Item::Step(step) => return step_expressions(step),
        Item::Ensure(guard) => return guard_expressions(guard).collect(),
        Item::Confirm { prompt, .. } | Item::Irreversible { prompt, .. } => return vec![prompt],
        Item::Outage { reason, items, .. } => (vec![reason], items),
        Item::For { head, items } => (vec![&mut head.list], items),
        Item::Block { kind: BlockKind::Runbook(called), items, .. } => {
            let done_when = called.done_when.iter_mut().flat_map(guard_expressions);
            (done_when.collect(), items)
        }
        Item::Block { kind: BlockKind::When(guards), items, .. } => {
            (guards.iter_mut().flat_map(guard_expressions).collect(), items)
        }
        Item::Block { items, .. } => (Vec::new(), items),
        Item::ProcedureCall { arguments, items, .. } => {
            (arguments.iter_mut().map(|(_, value)| value).collect(), items)
        }
    };
    own.extend(items.iter_mut().flat_map(item_expressions));
    own
}

fn step_expressions(step: &mut Step) -> Vec<&mut Node<Expr>> {
    let mut all = vec![&mut step.title, &mut step.on];
    let guards = step.when.iter_mut().chain(&mut step.requires).chain(&mut step.ensures);
    all.extend(guards.flat_map(guard_expressions));
    all.extend(step.calls.iter_mut().flat_map(call_expressions));
    all
}

fn guard_expressions(guard: &mut GuardUse) -> impl Iterator<Item = &mut Node<Expr>> {
    std::iter::once(&mut guard.condition).chain(&mut guard.otherwise)
}

fn call_expressions(call: &mut Call) -> Vec<&mut Node<Expr>> {
    let mut all: Vec<_> = call.arguments.values_mut().collect();
    all.extend(call.variables.iter_mut().map(|(_, value)| value));
    all.extend(call.repeated.iter_mut().map(|head| &mut head.list));
    all.extend(call.undo.iter_mut().flatten().flat_map(call_expressions));
    all
}
