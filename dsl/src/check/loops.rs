//! Loops: checks `for` lines, and replaces them by the lines in them.

use super::checker::Checker;
use super::loop_lets::LoopLine;
use super::run_in_loop::CallsInLoops;
use super::scope::SymbolKind;
use super::substitution::{Bindings, Substitution};
use super::typing::{Evaluation, is_hosts, with_article};
use super::verbs::is_etcd;
use crate::ast;
use crate::catalogue::Type;
use crate::checked::{BlockKind, Call, CheckedRunbook, Item, Loop, Target};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

/// Added to the name of a procedure's loop, so that it is unique: no name can end in it.
const RENAMED: char = '\'';

/// The safety rules are checked with two rounds of each loop, so each level doubles their work.
const MAX_DEPTH: usize = 4;

/// The name, the list and the lines.
type LoopParts<'a, T> = (&'a Node<String>, &'a Node<Expr>, &'a ast::Block<T>);

impl Checker<'_> {
    /// Checks a loop around steps.
    pub(super) fn check_loop(
        &mut self,
        parts: LoopParts<'_, ast::Item>,
        leader_last: bool,
        span: Span,
        out: &mut Vec<Item>,
        check_line: impl FnMut(&mut Self, &Node<ast::Item>, &mut Vec<Item>),
    ) {
        let mut items = Vec::new();
        let head = self.check_loop_with(parts, span, &mut items, check_line);
        let Some(head) = head else { return };
        if leader_last && !head.is_over_hosts {
            self.report(
                Diagnostic::new(Code::WrongType, "`leader last` needs hosts", head.list.span)
                    .label("not hosts")
                    .help("remove `leader last`"),
            );
        }
        out.push(Item::For { head: Loop { leader_last, ..head }, items });
    }

    /// Checks a loop around verbs.
    pub(super) fn check_step_loop(
        &mut self,
        parts: LoopParts<'_, ast::StepLine>,
        span: Span,
    ) -> Vec<Call> {
        let mut calls = Vec::new();
        let head =
            self.check_loop_with(parts, span, &mut calls, |checker, line, calls| {
                match &line.value {
                    ast::StepLine::Let(..) => {}
                    ast::StepLine::Call(call) => {
                        calls.extend(checker.check_verb_call(call, line.span))
                    }
                    ast::StepLine::For(name, list, block) => {
                        calls.extend(checker.check_step_loop((name, list, block), line.span));
                    }
                    ast::StepLine::Require(_) | ast::StepLine::Ensure(_) => checker.report(
                        Diagnostic::new(
                            Code::Misplaced,
                            "a loop in a step can only repeat verbs",
                            line.span,
                        )
                        .label("a guard")
                        .help("move the guard out of the loop, or put the loop around the step"),
                    ),
                }
            });
        for call in &mut calls {
            call.repeated.splice(0..0, head.clone());
        }
        calls
    }

    fn check_loop_with<T: LoopLine>(
        &mut self,
        (name, list, block): LoopParts<'_, T>,
        span: Span,
        out: &mut Vec<T::Checked>,
        check_line: impl FnMut(&mut Self, &Node<T>, &mut Vec<T::Checked>),
    ) -> Option<Loop> {
        let head = Span { end: list.span.end, ..span };
        let depth = self.loop_names.len();
        if depth == MAX_DEPTH {
            self.report(
                Diagnostic::new(
                    Code::TooManyItems,
                    format!("loops nest more than {MAX_DEPTH} deep"),
                    head,
                )
                .label("one too many")
                .help("repeat the lines for one list, with all its values"),
            );
            return None;
        }
        let before = self.problems.len();
        let ty = self.type_of_values(list);
        let is_over_hosts = ty.as_ref().is_some_and(is_hosts);
        let errors = self.problems.len();
        self.declare(name, SymbolKind::Loop, ty, false);
        if self.has_errors_since(errors) {
            return None;
        }
        let mut unique = name.value.clone();
        if let Some(bindings) = &mut self.scope.bindings {
            // The arguments of the procedure's call may mean something else by this name, such as
            // the value of a loop in the calling procedure.
            unique.extend(std::iter::repeat_n(RENAMED, self.inlining.depth + 1));
            let renamed = Node::new(Expr::Name(unique.clone()), name.span);
            bindings.insert(name.value.clone(), renamed);
        }
        self.loop_names.push(unique.clone());
        *out = self.check_loop_lines(&block.lines, check_line);
        self.scope.end_outputs_after(span.start);
        self.loop_names.pop();
        let is_used = self.scope.end(&name.value);
        if block.lines.is_empty() {
            self.report(
                Diagnostic::new(Code::EmptyStep, "the loop does nothing", head)
                    .label("no lines in it")
                    .help("remove it, or add what it should do"),
            );
        } else if !is_used && !self.has_errors_since(before) {
            self.report(
                Diagnostic::new(
                    Code::UnusedLet,
                    format!("`{}` is never used", name.value),
                    name.span,
                )
                .label("never used")
                .help("use it in the loop, or write the loop's lines once"),
            );
        }
        Some(Loop {
            name: unique,
            list: list.clone(),
            depth,
            is_in_step: self.step_hosts.is_some(),
            is_over_hosts,
            leader_last: false,
            span: head,
        })
    }

    /// The type of a list's values.
    fn type_of_values(&mut self, list: &Node<Expr>) -> Option<Type> {
        let ty = self.type_of(list, Evaluation::Once)?;
        let (of, help) = match ty {
            Type::Map(_) => return Some(Type::Text),
            Type::List(of) => return Some(*of),
            Type::Optional(of) if matches!(*of, Type::List(_) | Type::Map(_)) => {
                self.report_maybe_unset(list);
                return None;
            }
            Type::Target => return Some(Type::Host),
            of if is_hosts(&of) => (of, "this is a single host: write the loop's lines once"),
            of => (of, "write a list, such as `[\"/srv/a\", \"/srv/b\"]`"),
        };
        self.report(
            Diagnostic::new(
                Code::WrongType,
                format!("expected a list, found {}", with_article(&of)),
                list.span,
            )
            .label(format!("this is {}", with_article(&of)))
            .help(help),
        );
        None
    }

    /// Refuses what is checked before the run begins, but depends on the value of a loop.
    pub(super) fn report_guard_in_loop(&mut self, name: &str, guard: Span, call: Span) {
        let name = name.trim_end_matches(RENAMED);
        self.report(
            Diagnostic::new(
                Code::Misplaced,
                format!("this is checked before the run begins, so it can't depend on `{name}`"),
                guard,
            )
            .label("once for all values")
            .with_label(call, "called here, in a loop")
            .help("move it into a step, to check it for each value"),
        );
    }
}

impl CheckedRunbook {
    /// The runbook with each loop replaced by its lines, once for each value. `values` gets a loop's
    /// head. If the values aren't known yet, it returns none: the lines are kept once, with
    /// the name in them.
    ///
    /// # Errors
    /// Those of `values`.
    pub fn unrolled<E>(
        &self,
        mut values: impl FnMut(&Loop) -> Result<Option<Vec<Expr>>, E>,
    ) -> Result<Self, E> {
        let mut calls = CallsInLoops::new(self);
        let body = unroll(&self.body, &mut Unrolled::All(&mut calls), &mut values)?;
        Ok(calls.into_runbook(body))
    }

    /// The runbook with two rounds of each loop, and none of the loops from this depth on.
    pub(super) fn with_rounds(&self, empty_from: usize) -> Self {
        let mut targets = self.targets.clone();
        let mut values = |head: &Loop| {
            let mut name = head.name.clone();
            // A guard about all hosts of the loop covers each one.
            if head.is_over_hosts && !matches!(head.list.value, Expr::List(_)) {
                let hosts = head.list.clone();
                let known =
                    targets.iter().position(|t| is_loop_host(&t.name.value) && t.hosts == hosts);
                name = format!("{name}{RENAMED}{}", known.unwrap_or(targets.len()));
                targets.push(Target {
                    name: Node::new(name.clone(), head.span),
                    hosts,
                    counts: vec![1],
                    may_be_empty: false,
                });
            }
            // If a list spells out etcd's unit, the rules for that unit apply to the loop.
            let unit = match &head.list.value {
                Expr::List(items) if !head.is_over_hosts => items
                    .iter()
                    .find(|item| matches!(item.value, Expr::Text(_)) && is_etcd(&item.value)),
                _ => None,
            };
            let same = unit.map_or(Expr::Name(name), |unit| unit.value.clone());
            let count = if head.depth < empty_from { 2 } else { 0 };
            Ok::<_, std::convert::Infallible>(Some(vec![same; count]))
        };
        let Ok(body) = unroll(&self.body, &mut Unrolled::ForRules, &mut values);
        Self { targets, body, ..self.clone() }
    }

    /// How many loops are inside each other at most.
    pub(super) fn loop_depth(&self) -> usize {
        let heads = Item::flatten(&self.body).into_iter().flat_map(|item| match item {
            Item::For { head, .. } => vec![head],
            Item::Step(step) => step.calls.iter().flat_map(|call| &call.repeated).collect(),
            _ => Vec::new(),
        });
        heads.map(|head| head.depth + 1).max().unwrap_or(0)
    }
}

/// Whether a target stands for the current host of a loop.
pub(super) fn is_loop_host(target: &str) -> bool {
    target.contains(RENAMED)
}

impl Item {
    /// Like [`CheckedRunbook::unrolled`] for the lines of one runbook. The runbooks that it runs keep
    /// their loops.
    ///
    /// # Errors
    /// Those of `values`.
    pub fn unroll_own<E>(
        items: &[Self],
        mut values: impl FnMut(&Loop) -> Result<Option<Vec<Expr>>, E>,
    ) -> Result<Vec<Self>, E> {
        unroll(items, &mut Unrolled::Own, &mut values)
    }
}

/// What happens to called runbooks.
enum Unrolled<'c, 'r> {
    /// They keep their loops.
    Own,
    /// Their loops are unrolled, and their targets keep their names.
    ForRules,
    /// They also get the values of the loops around them.
    All(&'c mut CallsInLoops<'r>),
}

fn unroll<E>(
    items: &[Item],
    which: &mut Unrolled<'_, '_>,
    values: &mut impl FnMut(&Loop) -> Result<Option<Vec<Expr>>, E>,
) -> Result<Vec<Item>, E> {
    let mut out = Vec::new();
    for item in items {
        if matches!(which, Unrolled::Own) {
            out.extend(list_markers(item));
        }
        let mut item = item.clone();
        match &mut item {
            Item::For { head, items } => {
                for bindings in rounds(head, values)? {
                    let mut round = items.clone();
                    Substitution::of_loop(&bindings).items(&mut round);
                    let items = unroll(&round, which, values)?;
                    match bindings.get(&head.name).filter(|_| head.is_over_hosts) {
                        Some(host) => out.push(Item::Block {
                            kind: BlockKind::Round { host: host.clone() },
                            items,
                            span: head.span,
                        }),
                        None => out.extend(items),
                    }
                }
                continue;
            }
            Item::Step(step) => step.calls = unroll_calls(&step.calls, values)?,
            Item::Block { kind: BlockKind::Runbook(called), items, .. } => {
                if let Unrolled::All(calls) = which {
                    calls.insert_values(called, items);
                }
                if !matches!(which, Unrolled::Own) {
                    *items = unroll(items, which, values)?;
                }
            }
            Item::Outage { items, .. }
            | Item::Block { items, .. }
            | Item::ProcedureCall { items, .. } => {
                *items = unroll(items, which, values)?;
            }
            _ => {}
        }
        out.push(item);
    }
    Ok(out)
}

/// The lists are evaluated when their runbook begins, so the planner has to check them in their place.
fn list_markers(item: &Item) -> Vec<Item> {
    let mut heads: Vec<_> = match item {
        Item::For { head, .. } => vec![head],
        Item::Step(step) => step.calls.iter().flat_map(|call| &call.repeated).collect(),
        _ => Vec::new(),
    };
    heads.retain(|head| !matches!(head.list.value, Expr::Name(_)));
    heads.dedup_by_key(|head| head.span);
    let marker = |head: &Loop| Item::marker(BlockKind::LoopValues(head.list.clone()), head.span);
    heads.into_iter().map(marker).collect()
}

fn unroll_calls<E>(
    calls: &[Call],
    values: &mut impl FnMut(&Loop) -> Result<Option<Vec<Expr>>, E>,
) -> Result<Vec<Call>, E> {
    let loop_of = |call: &Call| call.repeated.first().map(|head| head.span);
    let mut out = Vec::new();
    for lines in calls.chunk_by(|a, b| loop_of(a) == loop_of(b)) {
        let Some(head) = lines[0].repeated.first() else {
            out.extend_from_slice(lines);
            continue;
        };
        for bindings in rounds(head, values)? {
            let mut round = lines.to_vec();
            for call in &mut round {
                call.repeated.remove(0);
            }
            Substitution::of_loop(&bindings).calls(&mut round);
            out.extend(unroll_calls(&round, values)?);
        }
    }
    Ok(out)
}

/// What to replace in each round of a loop.
fn rounds<E>(
    head: &Loop,
    values: &mut impl FnMut(&Loop) -> Result<Option<Vec<Expr>>, E>,
) -> Result<Vec<Bindings>, E> {
    let bind = |value| Bindings::from([(head.name.clone(), Node::new(value, head.list.span))]);
    Ok(match values(head)? {
        Some(values) => values.into_iter().map(bind).collect(),
        None => vec![Bindings::new()],
    })
}
