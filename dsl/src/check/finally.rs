//! Checks `finally`, and moves each one to the end of the work that it cleans up after.

use super::checker::Checker;
use super::safety::is_member_service;
use crate::ast;
use crate::catalogue::Verb;
use crate::checked::{BlockKind, Call, Item, Step};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::{Node, Span};

/// Each `finally` nests the rest of its block one level deeper.
const MAX_PER_BLOCK: usize = 16;

impl Checker<'_> {
    pub(super) fn check_finally(
        &mut self,
        block: &ast::Block<ast::Item>,
        span: Span,
        in_outage: bool,
    ) -> Item {
        let span = Span { end: block.open.span.end, ..span };
        let mut items = Vec::new();
        for line in &block.lines {
            match line {
                Node { value: ast::Item::Step(_), .. } => {
                    self.check_body_item(line, &mut items, in_outage)
                }
                _ => self.report(
                    Diagnostic::new(Code::Misplaced, "`finally` can only have steps", line.span)
                        .label("not a step")
                        .help("move it above or below `finally`"),
                ),
            }
        }
        if block.lines.is_empty() {
            self.report(
                Diagnostic::new(Code::EmptyStep, "`finally` does nothing", span)
                    .label("no steps in it")
                    .help("remove it, or add what it should do"),
            );
        }
        for step in Item::steps(&items) {
            if !step.warn_on_failure {
                self.check_side_step(step, "a step in `finally`");
            }
            for call in step.calls.iter().filter(|call| call.undo.is_some()) {
                self.report(
                    Diagnostic::new(
                        Code::Misplaced,
                        "a step in `finally` is never undone",
                        call.span,
                    )
                    .label("has an `undo`")
                    .help("remove the `undo`"),
                );
            }
        }
        Item::Block { kind: BlockKind::Cleanup, items, span }
    }

    /// Checks a step that may run in any state of the cluster, or not at all. No safety rule may
    /// count on it.
    pub(super) fn check_side_step(&mut self, step: &Step, what: &str) {
        let calls = step.calls.iter().filter(|call| !is_side_work(call));
        let guards = step.requires.iter().chain(&step.ensures);
        for span in calls.map(|call| call.span).chain(guards.map(|guard| guard.span)) {
            self.report(
                Diagnostic::new(Code::Misplaced, format!("{what} can't have this line"), span)
                    .label("needs a step of its own")
                    .help(format!("such a step can have {}", describe_side_work())),
            );
        }
    }

    pub(super) fn place_cleanups(&mut self, items: &mut Vec<Item>) {
        for inner in items.iter_mut().filter_map(Item::children_mut) {
            self.place_cleanups(inner);
        }
        if let Some(span) = items.iter().filter_map(cleanup_span).nth(MAX_PER_BLOCK) {
            let message = format!("a block can have at most {MAX_PER_BLOCK} of `finally`");
            return self.report(
                Diagnostic::new(Code::TooManyItems, message, span)
                    .label("one too many")
                    .help("put several steps into one"),
            );
        }
        *items = self.protect(std::mem::take(items));
    }

    fn protect(&mut self, mut items: Vec<Item>) -> Vec<Item> {
        let first = items.iter().enumerate().find_map(|(at, item)| Some((at, cleanup_span(item)?)));
        let Some((at, span)) = first else {
            return items;
        };
        let rest = items.split_off(at + 1);
        let mut cleanup = items.split_off(at);
        let is_work_below = !Item::steps(&rest).is_empty();
        match Item::steps(&items).as_slice() {
            [] if !is_work_below && !self.inlining.incomplete => self.report(
                Diagnostic::new(Code::UnreachableStep, "`finally` has no steps to clean up after", span)
                    .label("would never run")
                    .help("move it into the block that has those steps, or join it with the `finally` above"),
            ),
            [only] if is_work_below && only.calls.iter().all(is_side_work) => {
                items = vec![Item::Block { kind: BlockKind::SetUp, items, span }];
            }
            _ => {}
        }
        items.extend(self.protect(rest));
        items.append(&mut cleanup);
        vec![Item::Block { kind: BlockKind::Protected { hook: None }, items, span }]
    }
}

/// The head of an item that is a `finally`.
pub(super) const fn cleanup_span(item: &Item) -> Option<Span> {
    match item {
        Item::Block { kind: BlockKind::Cleanup, span, .. } => Some(*span),
        _ => None,
    }
}

pub(super) fn is_side_work(call: &Call) -> bool {
    match call.verb {
        Verb::Service => !is_member_service(call),
        verb => verb.rules().is_side_work,
    }
}

/// What [`is_side_work`] accepts, for a message.
pub(super) fn describe_side_work() -> String {
    let mut verbs: Vec<_> =
        crate::catalogue::VERBS.iter().filter(|entry| entry.rules.is_side_work).collect();
    // `shell` is the usual one.
    verbs.sort_by_key(|entry| (entry.verb != Verb::Shell, entry.name));
    let names: Vec<_> = verbs.iter().map(|entry| format!("`{}`", entry.name)).collect();
    format!("{}, and `service` for a unit that isn't etcd", names.join(", "))
}
