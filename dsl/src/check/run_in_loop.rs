//! `run` in a loop. The runbook is inlined once, so its targets and lets have one name for all
//! iterations. Those that depend on the loop get their values at each call.

use std::collections::BTreeSet;

use super::checker::Checker;
use super::substitution::{Bindings, Substitution};
use crate::ast;
use crate::checked::{BlockKind, CalledRunbook, CheckedRunbook, GuardUse, Item, Let, Step, Target};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op};
use crate::span::{Node, Span};

/// How many parts the expansion of one name may insert. Each let can double the size of the one before.
const MAX_PARTS: usize = 10_000;

/// The `run` lines that are this line, or in its loops.
pub(super) fn runs_in(line: &Node<ast::Item>) -> Vec<&ast::Run> {
    match &line.value {
        ast::Item::Run(run) => vec![run],
        ast::Item::For(.., block) => block.lines.iter().flat_map(runs_in).collect(),
        _ => Vec::new(),
    }
}

pub(super) fn has_run(line: &Node<ast::Item>) -> bool {
    !runs_in(line).is_empty()
}

impl Checker<'_> {
    /// Checks a loop with a `run` line, or a line in such a loop.
    pub(super) fn check_line_in_loop(
        &mut self,
        line: &Node<ast::Item>,
        out: &mut Vec<Item>,
        root: &mut CheckedRunbook,
    ) {
        match &line.value {
            ast::Item::Run(run) if run.on.is_some() => {
                self.check_other_cluster(run, line.span, root, false);
            }
            ast::Item::Run(run) => out.extend(self.check_run(run, line.span, root)),
            ast::Item::For(name, list, leader_last, block) => {
                // Otherwise a called runbook's parameter or target could take the name.
                self.composition.names.insert(name.value.clone());
                let check_line = |checker: &mut Self, line: &_, items: &mut _| {
                    checker.check_line_in_loop(line, items, root);
                };
                self.check_loop((name, list, block), *leader_last, line.span, out, check_line);
            }
            _ => self.check_body_item(line, out, false),
        }
    }

    /// Renames the loops' values in an argument, because the called runbook may use their names for
    /// something else. `loops` are the loops around the `run` line.
    pub(super) fn pass_loop_values(
        &mut self,
        argument: &mut Node<Expr>,
        loops: &[String],
        passed: &mut Vec<(String, Node<Expr>)>,
    ) {
        for name in loops {
            let unique = format!("{name}#{}", self.composition.count);
            let node = |name: &str| Node::new(Expr::Name(name.to_owned()), argument.span);
            let written = node(name);
            let renamed = node(&unique);
            let bindings = Bindings::from([(name.clone(), renamed.clone())]);
            let mut substitution = Substitution::new(&bindings, usize::MAX);
            substitution.expr(argument);
            let is_used = substitution.parts_left < usize::MAX;
            if is_used && passed.iter().all(|(known, _)| *known != unique) {
                self.composition.expanded.insert(unique.clone(), renamed);
                passed.push((unique, written));
            }
        }
    }

    /// The value as an expression of the loops' values. None if it doesn't depend on a loop.
    pub(super) fn expand(&mut self, value: &Node<Expr>) -> Option<Node<Expr>> {
        if self.composition.expanded.is_empty() {
            return None;
        }
        let mut expanded = value.clone();
        let mut substitution = Substitution::new(&self.composition.expanded, MAX_PARTS);
        substitution.expr(&mut expanded);
        let parts_left = substitution.parts_left;
        if parts_left == 0 {
            let message = format!("in a loop, this expands to more than {MAX_PARTS} parts");
            self.report(
                Diagnostic::new(Code::TooManyItems, message, value.span)
                    .label("too large")
                    .help("use fewer lets that depend on the loop's value"),
            );
            return Some(value.clone());
        }
        (parts_left < MAX_PARTS).then_some(expanded)
    }

    /// Records an adopted target, if it depends on a loop.
    pub(super) fn note_target(&mut self, name: &str, hosts: &Node<Expr>) {
        // `union` makes hosts of a name or a list, as the target's declaration does.
        let none = Node::new(Expr::List(Vec::new()), hosts.span);
        let as_hosts = Expr::Binary(Op::Union, Box::new(hosts.clone()), Box::new(none));
        self.note_dependency(name, &Node::new(as_hosts, hosts.span));
    }

    /// Records an adopted name, if it depends on a loop. Returns whether it does.
    pub(super) fn note_dependency(&mut self, name: &str, value: &Node<Expr>) -> bool {
        let Some(expanded) = self.expand(value) else {
            return false;
        };
        self.composition.expanded.insert(name.to_owned(), expanded);
        true
    }

    /// The steps of `on failure` run once, after the loop.
    pub(super) fn check_failure_steps_of_call(&mut self, steps: &[Step], line: Span) {
        for step in steps {
            let mut substitution = Substitution::of_loop(&self.composition.expanded);
            substitution.step(&mut step.clone());
            if substitution.parts_left < usize::MAX {
                let help = "move the step into `finally`, which runs in each iteration";
                self.report_outside_loop("a step in `on failure` runs", step.span, line, help);
            }
        }
    }

    pub(super) fn report_outside_loop(&mut self, what: &str, span: Span, line: Span, help: &str) {
        let message = format!("{what} once for the whole run, so it can't depend on a loop");
        self.report(
            Diagnostic::new(Code::Misplaced, message, span)
                .label("depends on the loop's value")
                .with_label(line, "called here, in a loop")
                .help(help),
        );
    }
}

/// Gives each call in an unrolled loop its own targets, lets and guards. Before hosts are probed, that
/// shows everything that any iteration needs.
pub(super) struct CallsInLoops<'r> {
    runbook: &'r CheckedRunbook,
    /// For the current call, and for those around it.
    values: Bindings,
    targets: Vec<Target>,
    lets: Vec<Let>,
    requires: Vec<GuardUse>,
}

impl<'r> CallsInLoops<'r> {
    pub(super) fn new(runbook: &'r CheckedRunbook) -> Self {
        let mut calls = Self {
            runbook,
            values: Bindings::new(),
            targets: runbook.targets.clone(),
            lets: runbook.lets.clone(),
            requires: runbook.requires.clone(),
        };
        if runbook.passes_loop_values() {
            let is_kept = |name: &Node<String>| !runbook.depends_on_loop(&name.value);
            calls.targets.retain(|target| is_kept(&target.name));
            calls.lets.retain(|binding| is_kept(&binding.name));
            calls.requires = runbook.own_requires().map(|(_, g)| g.clone()).collect();
        }
        calls
    }

    /// Replaces the names that depend on loops in one call.
    pub(super) fn insert_values(&mut self, called: &mut CalledRunbook, items: &mut [Item]) {
        let runbook = self.runbook;
        if !runbook.passes_loop_values() {
            return;
        }
        self.values.extend(called.loop_values.iter().cloned());
        for (name, expanded) in &called.expanded {
            let mut value = expanded.clone();
            Substitution::of_loop(&self.values).expr(&mut value);
            let target = runbook.targets.iter().find(|t| t.name.value == *name);
            self.targets
                .extend(target.map(|target| Target { hosts: value.clone(), ..target.clone() }));
            let binding = runbook.lets.iter().find(|l| l.name.value == *name);
            self.lets
                .extend(binding.map(|binding| Let { value: value.clone(), ..binding.clone() }));
            self.values.insert(name.clone(), value);
        }

        let mut requires = runbook.requires[called.requires.clone()].to_vec();
        let mut substitution = Substitution::of_loop(&self.values);
        substitution.guards(&mut requires);
        substitution.guards(&mut called.done_when);
        substitution.items(items);
        self.requires.append(&mut requires);
    }

    pub(super) fn into_runbook(self, body: Vec<Item>) -> CheckedRunbook {
        CheckedRunbook {
            targets: self.targets,
            lets: self.lets,
            requires: self.requires,
            body,
            ..self.runbook.clone()
        }
    }
}

impl CheckedRunbook {
    /// The [`Self::requires`] that belong to no called runbook, with their indexes.
    pub fn own_requires(&self) -> impl Iterator<Item = (usize, &GuardUse)> {
        let ranges = Item::flatten(&self.body).into_iter().filter_map(|item| match item {
            Item::Block { kind: BlockKind::Runbook(called), .. } => Some(called.requires.clone()),
            _ => None,
        });
        let of_calls: BTreeSet<usize> = ranges.flatten().collect();
        let all = self.requires.iter().enumerate();
        all.filter(move |(index, _)| !of_calls.contains(index))
    }
}
