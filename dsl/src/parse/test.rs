//! Parses the lines of a test.

use pest::iterators::Pair;

use super::builder::{AstBuilder, ParseLine};
use super::{Rule, syntax_errors};
use crate::ast::{Test, TestLine};
use crate::expr::Expr;
use crate::span::Node;

impl AstBuilder {
    pub(super) fn test<'i>(
        &mut self,
        mut parts: impl Iterator<Item = Pair<'i, Rule>>,
    ) -> Option<Test> {
        let mut head = parts.next()?.into_inner();
        let name = head.rfind(|p| p.as_rule() == Rule::text)?;
        Some(Test { name: self.text(name), block: self.block(parts) })
    }

    fn terms(&mut self, pair: Pair<'_, Rule>) -> Vec<Node<Expr>> {
        let terms = pair.into_inner().filter_map(|term| match term.as_rule() {
            Rule::word => Some(self.expr(term)),
            Rule::equals => Some(Node::new(Expr::Name("=".to_owned()), self.span(&term))),
            _ => None,
        });
        terms.collect()
    }
}

impl ParseLine for TestLine {
    const KIND: syntax_errors::LineKind = syntax_errors::LineKind::Test;
    fn from_pair(builder: &mut AstBuilder, pair: Pair<'_, Rule>) -> Option<Self> {
        match pair.as_rule() {
            Rule::given => Some(TestLine::Given(builder.terms(pair))),
            Rule::event => Some(TestLine::When(builder.terms(pair))),
            Rule::expect_outcome => Some(TestLine::Expect(builder.terms(pair))),
            Rule::expect_guard => {
                let condition = pair.into_inner().find(|p| p.as_rule() == Rule::condition)?;
                let condition = builder.expr(condition);
                Some(match condition.value {
                    // The checker knows whether a single word is an outcome or a guard.
                    Expr::Name(_) => TestLine::Expect(vec![condition]),
                    _ => TestLine::ExpectGuard(condition),
                })
            }
            Rule::given_value => {
                let mut is_variable = false;
                let mut name = None;
                let mut value = None;
                let mut hosts = None;
                for part in pair.into_inner() {
                    match part.as_rule() {
                        Rule::kw_var => is_variable = true,
                        Rule::name => name = Some(builder.name(&part)),
                        Rule::expr if value.is_some() => hosts = Some(builder.expr(part)),
                        Rule::expr => value = Some(builder.expr(part)),
                        _ => {}
                    }
                }
                Some(if is_variable {
                    TestLine::Variable(name?, value?, hosts)
                } else {
                    TestLine::Parameter(name?, value?)
                })
            }
            _ => None,
        }
    }
}
