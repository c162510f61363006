//! `when` after `run` and `confirm`. The plan decides it, so the safety rules have to hold both with
//! and without such a line.

use super::checker::Checker;
use crate::checked::{BlockKind, CheckedRunbook, Item};
use crate::expr::Expr;
use crate::span::{Node, Span};

impl Checker<'_> {
    /// The item of the line at `span`, in a block with its condition if it has one.
    pub(super) fn only_when(&mut self, when: Option<&Node<Expr>>, item: Item, span: Span) -> Item {
        let Some(condition) = when else {
            return item;
        };
        Item::Block { kind: BlockKind::When(self.check_guards(condition)), items: vec![item], span }
    }
}

impl CheckedRunbook {
    /// The runbook without each `run` line that has a `when`, and then without all conditional
    /// lines. Two lines that only protect a third together are still caught that way.
    pub(super) fn with_skipped_lines(&self) -> impl Iterator<Item = Self> {
        let mut conditional = Item::flatten(&self.body);
        conditional.retain(|item| conditional_line(item).is_some());
        let has_any = !conditional.is_empty();

        conditional.retain(|item| !matches!(item.children(), [Item::Confirm { .. }]));
        let mut lines: Vec<_> = conditional.into_iter().filter_map(conditional_line).collect();
        lines.sort_unstable();
        lines.dedup();

        let singly = lines.into_iter();
        let singly = singly.map(|line| self.without_lines(&|other| other == line));
        singly.chain(has_any.then(|| self.without_lines(&|_| true)))
    }

    fn without_lines(&self, is_skipped: &dyn Fn(Span) -> bool) -> Self {
        let mut shorter = self.clone();
        let skipped = take_lines(&mut shorter.body, is_skipped);

        // The guards of a runbook are skipped with it.
        let mut requires = Vec::new();
        for item in Item::flatten(&skipped) {
            if let Item::Block { kind: BlockKind::Runbook(called), .. } = item {
                requires.extend(called.requires.clone());
            }
        }
        let kept = self.requires.iter().enumerate();
        let kept = kept.filter(|(index, _)| !requires.contains(index));
        shorter.requires = kept.map(|(_, guard)| guard.clone()).collect();
        shorter
    }
}

const fn conditional_line(item: &Item) -> Option<Span> {
    match item {
        Item::Block { kind: BlockKind::When(_), span, .. } => Some(*span),
        _ => None,
    }
}

/// Removes conditional lines at any depth, and returns them.
fn take_lines(items: &mut Vec<Item>, is_skipped: &dyn Fn(Span) -> bool) -> Vec<Item> {
    let is_taken = |item: &mut Item| conditional_line(item).is_some_and(is_skipped);
    let mut taken: Vec<_> = items.extract_if(.., is_taken).collect();
    for inner in items.iter_mut().filter_map(Item::children_mut) {
        taken.extend(take_lines(inner, is_skipped));
    }
    taken
}
