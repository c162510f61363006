//! Parses the top level of a file: imports, procedures, guards, the runbook and its tests.

use pest::iterators::{Pair, Pairs};

use super::builder::{AstBuilder, is_keyword, last};
use super::{Rule, syntax_errors};
use crate::ast::{
    Around, Guard, Item, Procedure, ProcedureParameter, Runbook, TestLine, TopLevelItem,
};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::span::{Node, Span};

impl AstBuilder {
    /// Returns the lines that could be parsed.
    pub(super) fn file(&mut self, pairs: Pairs<'_, Rule>, text: &str) -> Vec<Node<TopLevelItem>> {
        let mut lines: Vec<Node<TopLevelItem>> = Vec::new();
        let mut seen = false;
        for pair in pairs.flat_map(Pair::into_inner) {
            if pair.as_rule() == Rule::EOI {
                continue;
            }
            let span = self.span(&pair);
            match pair.as_rule() {
                Rule::bad_runbook => self.bad_block::<Item>(pair, Rule::only_runbook_head),
                Rule::bad_procedure => self.bad_block::<Item>(pair, Rule::only_procedure_head),
                Rule::bad_test => self.bad_block::<TestLine>(pair, Rule::only_test_head),
                // If the file isn't a runbook, report that once, not for every line.
                Rule::bad_item
                    if seen
                        && lines.is_empty()
                        && !syntax_errors::starts_top_level(pair.as_str()) => {}
                Rule::bad_item => {
                    self.report(syntax_errors::invalid_top_level(pair.as_str(), span))
                }
                _ => {
                    if let Some(line) = self.top_level_item(pair) {
                        self.reject_second_runbook(&lines, &line);
                        lines.push(Node::new(line, span));
                    }
                }
            }
            seen = true;
        }
        let has_content = |l: &Node<TopLevelItem>| {
            matches!(
                l.value,
                TopLevelItem::Runbook(_) | TopLevelItem::Procedure(_) | TopLevelItem::Guard(_)
            )
        };
        if !lines.iter().any(has_content) && (!seen || !lines.is_empty()) {
            let end = Span { source: 0, start: text.len(), end: text.len() };
            self.report_missing_runbook(lines.last().map_or(end, |l| l.span));
        }
        lines
    }

    fn top_level_item(&mut self, pair: Pair<'_, Rule>) -> Option<TopLevelItem> {
        let rule = pair.as_rule();
        let mut parts = pair.into_inner().filter(|p| !is_keyword(p.as_rule()));
        Some(match rule {
            Rule::edition => TopLevelItem::Edition(self.number_node(&parts.next()?)),
            Rule::import => TopLevelItem::Import(self.text(parts.next()?)),
            Rule::procedure => TopLevelItem::Procedure(Box::new(self.procedure(parts)?)),
            Rule::guard => TopLevelItem::Guard(Box::new(self.guard(parts)?)),
            Rule::test => TopLevelItem::Test(Box::new(self.test(parts)?)),
            Rule::runbook => {
                let mut parts = parts.filter(|p| p.as_rule() != Rule::kw_runbook);
                TopLevelItem::Runbook(Box::new(Runbook {
                    name: self.name(&parts.next()?),
                    block: self.block(parts),
                }))
            }
            _ => return None,
        })
    }

    fn procedure<'i>(
        &mut self,
        mut parts: impl Iterator<Item = Pair<'i, Rule>>,
    ) -> Option<Procedure> {
        let mut name = None;
        let mut parameters = Vec::new();
        let mut about = None;
        let mut around = None;
        for part in parts.next()?.into_inner() {
            match part.as_rule() {
                Rule::around => {
                    around = Some(match last(part)?.as_rule() {
                        Rule::kw_run => Around::Run,
                        _ => Around::Outage,
                    })
                }
                Rule::name => name = Some(self.name(&part)),
                Rule::parameters => parameters = self.parameters(part),
                Rule::text => about = Some(self.text(part)),
                _ => {}
            }
        }
        Some(Procedure { name: name?, parameters, around, about, block: self.block(parts) })
    }

    fn guard<'i>(&mut self, mut parts: impl Iterator<Item = Pair<'i, Rule>>) -> Option<Guard> {
        Some(Guard {
            name: self.name(&parts.next()?),
            parameters: self.parameters(parts.next()?),
            condition: self.expr(parts.next()?),
            otherwise: parts.filter_map(last).map(|text| self.text(text)).collect(),
        })
    }

    fn parameters(&mut self, pair: Pair<'_, Rule>) -> Vec<Node<ProcedureParameter>> {
        let pairs = pair.into_inner().filter(|p| p.as_rule() == Rule::parameter);
        pairs.filter_map(|p| self.parameter(p)).collect()
    }

    fn parameter(&mut self, pair: Pair<'_, Rule>) -> Option<Node<ProcedureParameter>> {
        let span = self.span(&pair);
        let mut parts = pair.into_inner().filter(|p| !is_keyword(p.as_rule()));
        let name = self.name(&parts.next()?);
        let ty = self.type_ref(parts.next()?);
        let default = parts.next().and_then(last).map(|value| self.expr(value));
        Some(Node::new(ProcedureParameter { name, ty, default }, span))
    }

    fn reject_second_runbook(&mut self, before: &[Node<TopLevelItem>], line: &TopLevelItem) {
        let TopLevelItem::Runbook(second) = line else {
            return;
        };
        let first = before.iter().rev().find_map(|l| match &l.value {
            TopLevelItem::Runbook(first) => Some(first.name.span),
            _ => None,
        });
        if let Some(first) = first {
            self.report(
                Diagnostic::new(
                    Code::NoRunbook,
                    "a file can contain only one runbook",
                    second.name.span,
                )
                .label("second")
                .with_label(first, "first")
                .help("move it to its own file"),
            );
        }
    }

    fn report_missing_runbook(&mut self, last: Span) {
        self.report(
            Diagnostic::new(Code::NoRunbook, "the file doesn't contain a runbook", last)
                .label("expected `runbook NAME { ... }` or a `procedure`")
                .help("`runbook new` creates one to start from"),
        );
    }
}
