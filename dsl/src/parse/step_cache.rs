//! Reuses the steps that an edit didn't touch, so that an editor can parse after every keystroke.
//!
//! The parser gets a shorter text, with one placeholder for each row of unchanged steps. If a
//! placeholder doesn't end up as a line of the runbook, the whole text is parsed after all.

use std::ops::Range;

use super::builder::parse_scanned;
use super::shift::Shift as _;
use crate::ast::{Item, Step, TopLevelItem};
use crate::diagnostic::Diagnostic;
use crate::span::{Node, Span};

const PLACEHOLDER: &str = "step \"\" on x {}";
/// The cache is renewed when more bytes than this had to be parsed.
const RENEW_ABOVE: usize = 2048;

type Parsed = (Vec<Node<TopLevelItem>>, Vec<Diagnostic>);

/// An earlier version of a file. It only saves time: the result never depends on it.
#[derive(Debug, Default)]
pub struct StepCache {
    text: String,
    steps: Vec<Node<Box<Step>>>,
}

/// Unchanged steps with nothing between them.
struct Row {
    /// Indexes in the cache.
    steps: Range<usize>,
    /// In the new text.
    span: Span,
    moved_by: isize,
}

/// An offset in the shorter text right after a placeholder, and the same in the whole text.
pub(super) struct Gap {
    pub short: usize,
    pub whole: usize,
}

impl StepCache {
    pub(super) fn parse(&mut self, text: &str) -> Parsed {
        let rows = self.unchanged_rows(text);
        let mut short = String::new();
        let mut gaps = Vec::new();
        let mut whole = 0;
        for row in &rows {
            short.extend([&text[whole..row.span.start], PLACEHOLDER]);
            whole = row.span.end;
            gaps.push(Gap { short: short.len(), whole });
        }
        short += &text[whole..];
        let (mut file, mut problems) = parse_scanned(&short, 0, gaps);
        let is_restored = self.restore(&rows, &mut file);
        if !is_restored {
            (file, problems) = parse_scanned(text, 0, Vec::new());
        }
        let is_stale = !is_restored || rows.is_empty() || short.len() > RENEW_ABOVE;
        if is_stale && problems.is_empty() {
            text.clone_into(&mut self.text);
            let lines = runbook_lines(&mut file).into_iter().flatten();
            self.steps = lines
                .filter_map(|line| match &line.value {
                    Item::Step(step) => Some(Node::new(step.clone(), line.span)),
                    _ => None,
                })
                .collect();
        }
        (file, problems)
    }

    fn unchanged_rows(&self, text: &str) -> Vec<Row> {
        let old = self.text.as_bytes();
        let new = text.as_bytes();
        let prefix = old.iter().zip(new).take_while(|(a, b)| a == b).count();
        let ends = old[prefix..].iter().rev().zip(new[prefix..].iter().rev());
        let suffix = ends.take_while(|(a, b)| a == b).count();
        let mut rows: Vec<Row> = Vec::new();
        for (index, step) in self.steps.iter().enumerate() {
            let moved_by = if step.span.end <= prefix {
                0
            } else if step.span.start >= old.len() - suffix {
                new.len().cast_signed() - old.len().cast_signed()
            } else {
                continue;
            };
            let mut span = step.span;
            span.shift(moved_by);
            let is_next_line = |row: &Row| {
                let between = &text[row.span.end..span.start];
                between.contains('\n') && between.trim_ascii().is_empty()
            };
            match rows.last_mut() {
                Some(row)
                    if (row.steps.end, row.moved_by) == (index, moved_by) && is_next_line(row) =>
                {
                    row.steps.end += 1;
                    row.span.end = span.end;
                }
                _ => rows.push(Row { steps: index..index + 1, span, moved_by }),
            }
        }
        rows
    }

    /// Replaces the placeholders by their steps. Returns whether all of them were found.
    fn restore(&self, rows: &[Row], file: &mut [Node<TopLevelItem>]) -> bool {
        let Some(lines) = runbook_lines(file) else {
            return rows.is_empty();
        };
        let mut rows = rows.iter().peekable();
        for line in std::mem::take(lines) {
            let Some(row) = rows.next_if(|row| row.span == line.span) else {
                lines.push(line);
                continue;
            };
            for mut step in self.steps[row.steps.clone()].iter().cloned() {
                step.shift(row.moved_by);
                lines.push(Node::new(Item::Step(step.value), step.span));
            }
        }
        rows.next().is_none()
    }
}

fn runbook_lines(file: &mut [Node<TopLevelItem>]) -> Option<&mut Vec<Node<Item>>> {
    file.iter_mut().find_map(|line| match &mut line.value {
        TopLevelItem::Runbook(runbook) => Some(&mut runbook.block.lines),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    use super::StepCache;
    use crate::parse::parse_source;

    /// The manual has an example of everything that a step can contain.
    fn examples() -> Vec<&'static str> {
        let pages = [
            include_str!("../../../docs/reference/language.md"),
            include_str!("../../../docs/guides/write-runbooks.md"),
            include_str!("../../../docs/guides/test-runbooks.md"),
        ];
        let blocks = pages.into_iter().flat_map(|page| page.split("```etcdrb\n").skip(1));
        let examples = blocks.filter_map(|block| block.split("```").next());
        examples
            .chain([
                include_str!("../../../docs/examples/restart-web.etcdrb"),
                include_str!("../../../docs/examples/warm-cache.etcdrb"),
                include_str!("../../../playbooks/deploy.etcdrb"),
                include_str!("../../../tests/authoring/match-keys.etcdrb"),
            ])
            .collect()
    }

    proptest! {
        #[test]
        fn never_changes_the_result(
            text in select(examples()),
            edits in prop::collection::vec((any::<Index>(), 0..3_usize, r#"[ \n]{1,3}|[a#"{}=]|\}\n[^{]?\{"#), 1..4),
        ) {
            let mut cache = StepCache::default();
            parse_source(text, 0, Some(&mut cache)).unwrap();
            for (at, deleted, typed) in edits {
                let at = at.index(text.len());
                let text: String = text.chars().take(at).chain(typed.chars()).chain(text.chars().skip(at + deleted)).collect();
                // Equality would ignore positions.
                let parse = |cache| format!("{:?}", parse_source(&text, 0, cache));
                prop_assert_eq!(parse(Some(&mut cache)), parse(None));
            }
        }
    }
}
