//! Parses source text, and builds the syntax tree from the grammar's pairs.

use pest::Parser;
use pest::iterators::Pair;

use super::step_cache::{Gap, StepCache};
use super::{Grammar, Rule, scanner, syntax_errors};
use crate::ast::{
    Block, Call, Ensure, Expect, FailureLine, Item, OnFailure, Param, ParsedFile, ProcedureCall,
    Require, Run, Step, StepLine, StepOption, Target, TopLevelItem, TypeRef,
};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

/// Maximum size of a source text.
pub(crate) const MAX_BYTES: usize = 4 << 20;

/// Parses one file. Reports all independent errors, sorted by position.
pub fn parse(text: &str) -> Result<ParsedFile, Vec<Diagnostic>> {
    parse_source(text, 0, None)
}

/// Parses the file with this source index. Only the file with index 0 can have a cache.
pub(crate) fn parse_source(
    text: &str,
    source: usize,
    cache: Option<&mut StepCache>,
) -> Result<ParsedFile, Vec<Diagnostic>> {
    parse_text(text, source, cache)
        .map_err(|problems| problems.into_iter().map(|d| d.in_source(source)).collect())
}

fn parse_text(
    text: &str,
    source: usize,
    cache: Option<&mut StepCache>,
) -> Result<ParsedFile, Vec<Diagnostic>> {
    if text.len() > MAX_BYTES {
        let start = Span::default();
        return Err(vec![
            Diagnostic::new(
                Code::TooLarge,
                format!("the file is too large: {} bytes", text.len()),
                start,
            )
            .label("the limit is 4 MiB"),
        ]);
    }
    let scanned = scanner::scan(text);
    if !scanned.problems.is_empty() {
        return Err(scanned.problems);
    }
    let (lines, mut problems) = match cache {
        Some(cache) => cache.parse(&scanned.text),
        None => parse_scanned(&scanned.text, source, Vec::new()),
    };
    problems.sort_by_key(|d| d.span().start);
    if problems.is_empty() {
        Ok(ParsedFile { lines, comments: scanned.comments })
    } else {
        Err(problems)
    }
}

/// Returns the lines that could be parsed, and the errors of the others.
pub(super) fn parse_scanned(
    text: &str,
    source: usize,
    gaps: Vec<Gap>,
) -> (Vec<Node<TopLevelItem>>, Vec<Diagnostic>) {
    let mut builder = AstBuilder { offset: 0, source, gaps, problems: Vec::new() };
    match Grammar::parse(Rule::file, text) {
        Ok(pairs) => (builder.file(pairs, text), builder.problems),
        Err(error) => (Vec::new(), vec![syntax_errors::from_pest(&error, text, 0)]),
    }
}

pub(super) struct AstBuilder {
    /// Added to all positions. Not zero for expressions inside text, which are parsed separately.
    pub(super) offset: usize,
    source: usize,
    gaps: Vec<Gap>,
    problems: Vec<Diagnostic>,
}

impl AstBuilder {
    pub(super) fn report(&mut self, diagnostic: Diagnostic) {
        self.problems.push(diagnostic);
    }

    /// Whether the last error covers this byte of the source.
    pub(super) fn has_reported(&self, at: usize) -> bool {
        let last = self.problems.last();
        last.is_some_and(|problem| problem.span().bytes().contains(&at))
    }

    /// Span of a pair, without trailing whitespace.
    pub(super) fn span(&self, pair: &Pair<'_, Rule>) -> Span {
        let span = pair.as_span();
        let text = pair.as_str();
        Span {
            source: self.source,
            start: self.in_source(span.start()),
            end: self.in_source(span.start() + text.trim_end().len()),
        }
    }

    /// Converts an offset in the text that the grammar has seen.
    fn in_source(&self, at: usize) -> usize {
        let before = &self.gaps[..self.gaps.partition_point(|gap| gap.short <= at)];
        match before.last() {
            Some(gap) if self.offset == 0 => gap.whole + at - gap.short,
            _ => self.offset + at,
        }
    }

    pub(super) fn name(&self, pair: &Pair<'_, Rule>) -> Node<String> {
        Node::new(pair.as_str().trim_end().to_owned(), self.span(pair))
    }

    pub(super) fn block<'i, T: ParseLine>(
        &mut self,
        parts: impl Iterator<Item = Pair<'i, Rule>>,
    ) -> Block<T> {
        let mut block = Block { lines: Vec::new(), open: Node::default(), close: Node::default() };
        for part in parts {
            let span = self.span(&part);
            match part.as_rule() {
                Rule::open => block.open = Node::new((), span),
                Rule::close => block.close = Node::new((), span),
                Rule::bad_step => self.bad_block::<StepLine>(part, Rule::only_step_head),
                Rule::bad_outage => self.bad_block::<Item>(part, Rule::only_outage_head),
                Rule::bad_for => self.bad_block::<Item>(part, Rule::only_for_head),
                Rule::bad_for_verbs => self.bad_block::<StepLine>(part, Rule::only_for_head),
                Rule::bad_item => {
                    self.report(syntax_errors::invalid_line(part.as_str(), span, T::KIND));
                }
                _ => {
                    if let Some(line) = T::from_pair(self, part) {
                        block.lines.push(Node::new(line, span));
                    }
                }
            }
        }
        block
    }

    /// Reports the errors of a block with an invalid head, and those of its lines.
    pub(super) fn bad_block<T: ParseLine>(&mut self, pair: Pair<'_, Rule>, head_rule: Rule) {
        let mut lines = Vec::new();
        for part in pair.into_inner() {
            if part.as_rule() == Rule::bad_head {
                let span = self.span(&part);
                self.report(syntax_errors::invalid_head(part.as_str(), span, head_rule));
            } else if !matches!(
                part.as_rule(),
                Rule::kw_runbook
                    | Rule::kw_procedure
                    | Rule::kw_test
                    | Rule::kw_step
                    | Rule::kw_outage
                    | Rule::kw_for
            ) {
                lines.push(part);
            }
        }
        let _: Block<T> = self.block(lines.into_iter());
    }

    fn item(&mut self, pair: Pair<'_, Rule>) -> Option<Item> {
        let rule = pair.as_rule();
        let mut parts = pair.into_inner().filter(|p| !is_keyword(p.as_rule()));
        Some(match rule {
            Rule::about => Item::About(self.text(parts.next()?)),
            Rule::edition => Item::Edition(self.number_node(&parts.next()?)),
            Rule::param => Item::Param(self.param(parts)?),
            Rule::target => Item::Target(self.target(parts)?),
            Rule::let_item => {
                let name = self.name(&parts.next()?);
                Item::Let(name, self.expr(parts.next()?))
            }
            Rule::done_when => Item::DoneWhen(self.when_condition(parts.next()?)),
            Rule::step => Item::Step(Box::new(self.step(parts)?)),
            Rule::outage => {
                let head = parts.next()?;
                let reason = head.into_inner().find(|p| p.as_rule() == Rule::text)?;
                let reason = self.text(reason);
                Item::Outage(reason, self.block(parts))
            }
            Rule::for_each => {
                let (name, list) = self.loop_head(parts.next()?)?;
                let mut parts = parts.peekable();
                let leader_last = parts.next_if(|p| p.as_rule() == Rule::leader_last).is_some();
                Item::For(name, list, leader_last, self.block(parts))
            }
            Rule::finally => Item::Finally(self.block(parts)),
            Rule::run => Item::Run(self.run(parts)?),
            Rule::then_run => {
                let inner = parts.next()?.into_inner();
                Item::Then(self.run(inner.filter(|p| !is_keyword(p.as_rule())))?)
            }
            Rule::confirm => {
                let question = self.text(parts.next()?);
                Item::Confirm(question, self.line_when(parts.next()))
            }
            Rule::on_failure => Item::OnFailure(self.block(parts)),
            Rule::invoke => Item::ProcedureCall(ProcedureCall {
                name: self.name(&parts.next()?),
                arguments: parts.next().map(|a| self.args(a)).unwrap_or_default(),
            }),
            _ => return None,
        })
    }

    fn run<'i>(&mut self, parts: impl Iterator<Item = Pair<'i, Rule>>) -> Option<Run> {
        let mut parts = parts.peekable();
        let path = self.text(parts.next()?);
        let on = parts.next_if(|part| part.as_rule() == Rule::expr);
        let on = on.map(|part| self.expr(part));

        let mut arguments = Vec::new();
        while let Some(part) = parts.next_if(|part| part.as_rule() == Rule::variable) {
            arguments.extend(self.variable(part));
        }
        Some(Run { path, on, arguments, when: self.line_when(parts.next()) })
    }

    /// The condition of `run` or `confirm`. It's grouped like that of a step.
    fn line_when(&mut self, when: Option<Pair<'_, Rule>>) -> Option<Node<Expr>> {
        Some(self.when_condition(last(when?)?))
    }

    fn variable(&mut self, pair: Pair<'_, Rule>) -> Option<(Node<String>, Node<Expr>)> {
        let mut parts = pair.into_inner();
        Some((self.name(&parts.next()?), self.expr(parts.next_back()?)))
    }

    fn loop_head(&mut self, pair: Pair<'_, Rule>) -> Option<(Node<String>, Node<Expr>)> {
        let mut parts = pair.into_inner().filter(|p| !is_keyword(p.as_rule()));
        Some((self.name(&parts.next()?), self.expr(parts.next()?)))
    }

    pub(super) fn text(&mut self, pair: Pair<'_, Rule>) -> Node<Expr> {
        let span = self.span(&pair);
        Node::new(super::text::text(self, &pair), span)
    }

    fn param<'i>(&mut self, parts: impl Iterator<Item = Pair<'i, Rule>>) -> Option<Param> {
        let mut name = None;
        let mut ty = None;
        let mut default = None;
        let mut doc = None;
        for part in parts {
            match part.as_rule() {
                Rule::name => name = Some(self.name(&part)),
                Rule::type_ref => ty = Some(self.type_ref(part)),
                Rule::default => default = last(part).map(|e| self.expr(e)),
                Rule::text => doc = Some(self.text(part)),
                _ => {}
            }
        }
        Some(Param { name: name?, ty: ty?, default, doc })
    }

    pub(super) fn type_ref(&mut self, pair: Pair<'_, Rule>) -> Node<TypeRef> {
        let span = self.span(&pair);
        let mut ty = TypeRef { name: Node::default(), arguments: Vec::new(), optional: false };
        for part in pair.into_inner() {
            match part.as_rule() {
                Rule::name => ty.name = self.name(&part),
                Rule::optional => ty.optional = true,
                _ => {
                    ty.arguments = part
                        .into_inner()
                        .filter(|p| p.as_rule() == Rule::type_ref)
                        .map(|p| self.type_ref(p))
                        .collect()
                }
            }
        }
        Node::new(ty, span)
    }

    fn target<'i>(&mut self, mut parts: impl Iterator<Item = Pair<'i, Rule>>) -> Option<Target> {
        let name = self.name(&parts.next()?);
        let hosts = self.expr(parts.next()?);
        let expect = parts.next().map(|expect| {
            let span = self.span(&expect);
            let mut counts = Vec::new();
            let mut any = false;
            for part in expect.into_inner() {
                match part.as_rule() {
                    Rule::any => any = true,
                    Rule::number => counts.push(self.number_node(&part)),
                    _ => {}
                }
            }
            let value = if any { Expect::Any } else { Expect::Counts(counts) };
            Node::new(value, span)
        });
        Some(Target { name, hosts, expect })
    }

    fn require(&mut self, pair: Pair<'_, Rule>) -> Option<Require> {
        let mut warn_only = false;
        let mut condition = None;
        let mut otherwise = Vec::new();
        let mut override_names = Vec::new();
        for part in pair.into_inner() {
            match part.as_rule() {
                Rule::kw_warn => warn_only = true,
                Rule::condition => condition = Some(self.expr(part)),
                Rule::otherwise => otherwise.extend(last(part).map(|t| self.text(t))),
                Rule::override_as => override_names.extend(last(part).map(|n| self.name(&n))),
                _ => {}
            }
        }
        Some(Require { warn_only, condition: condition?, otherwise, override_names })
    }

    fn ensure(&mut self, pair: Pair<'_, Rule>) -> Option<Ensure> {
        let mut condition = None;
        let mut within = Vec::new();
        let mut otherwise = Vec::new();
        for part in pair.into_inner() {
            match part.as_rule() {
                Rule::condition => condition = Some(self.expr(part)),
                Rule::within => within.extend(last(part).map(|e| self.expr(e))),
                Rule::otherwise => otherwise.extend(last(part).map(|t| self.text(t))),
                _ => {}
            }
        }
        Some(Ensure { condition: condition?, within, otherwise })
    }

    fn step<'i>(&mut self, mut parts: impl Iterator<Item = Pair<'i, Rule>>) -> Option<Step> {
        let head = parts.next()?;
        let head_span = self.span(&head);
        let mut title = None;
        let mut on = None;
        let mut options = Vec::new();
        for part in head.into_inner().filter(|p| !is_keyword(p.as_rule())) {
            let span = self.span(&part);
            match part.as_rule() {
                Rule::text => title = Some(self.text(part)),
                Rule::expr => on = Some(self.expr(part)),
                _ => options.extend(self.option(part).map(|o| Node::new(o, span))),
            }
        }
        Some(Step {
            title: title?,
            on: on?,
            options,
            head: Node::new((), head_span),
            block: self.block(parts),
        })
    }

    fn option(&mut self, pair: Pair<'_, Rule>) -> Option<StepOption> {
        let rule = pair.as_rule();
        let mut parts = pair.into_inner().filter(|p| !is_keyword(p.as_rule()));
        Some(match rule {
            Rule::parallel => StepOption::Parallel,
            Rule::rolling => {
                let batch = parts.next()?;
                match batch.as_rule() {
                    Rule::quorum_safe => StepOption::RollingQuorumSafe,
                    _ => StepOption::Rolling(self.expr(batch)),
                }
            }
            Rule::leader_last => StepOption::LeaderLast,
            Rule::timeout => StepOption::Timeout(self.expr(parts.next()?)),
            Rule::retry => {
                let count = self.expr(parts.next()?);
                StepOption::Retry(count, self.expr(parts.next()?))
            }
            Rule::on_unreachable => {
                let policy = parts.next()?;
                match policy.as_rule() {
                    Rule::fail => StepOption::UnreachableFail,
                    Rule::skip => StepOption::UnreachableSkip,
                    _ => StepOption::UnreachableWait(self.expr(last(policy)?)),
                }
            }
            Rule::warn_on_failure => StepOption::WarnOnFailure,
            Rule::undo_on_failure => StepOption::UndoOnFailure,
            _ => StepOption::When(self.when_condition(parts.next()?)),
        })
    }

    fn call(&mut self, pair: Pair<'_, Rule>) -> Option<Call> {
        let mut verb = None;
        let mut variables = Vec::new();
        let mut arguments = Vec::new();
        let mut undo = None;
        for part in pair.into_inner() {
            match part.as_rule() {
                Rule::verb => verb = Some(self.name(&part)),
                Rule::equals => {
                    let label = Expr::Name("=".to_owned());
                    arguments.push(Node::new(label, self.span(&part)));
                }
                Rule::undo => {
                    let inner = part.into_inner().filter(|p| p.as_rule() != Rule::kw_undo);
                    undo = Some(self.block(inner));
                }
                Rule::kw_with | Rule::comma => {}
                Rule::variable => variables.push(self.variable(part)?),
                _ => arguments.push(self.expr(part)),
            }
        }
        Some(Call { verb: verb?, arguments, variables, undo })
    }
}

/// A line of a block.
pub(super) trait ParseLine: Sized {
    const KIND: syntax_errors::LineKind;
    fn from_pair(builder: &mut AstBuilder, pair: Pair<'_, Rule>) -> Option<Self>;
}

impl ParseLine for Item {
    const KIND: syntax_errors::LineKind = syntax_errors::LineKind::Item;
    fn from_pair(builder: &mut AstBuilder, pair: Pair<'_, Rule>) -> Option<Self> {
        match pair.as_rule() {
            Rule::require => builder.require(pair).map(Item::Require),
            Rule::ensure => builder.ensure(pair).map(Item::Ensure),
            Rule::irreversible => {
                let asks = pair.clone().into_inner().any(|p| p.as_rule() == Rule::kw_confirm);
                let mut parts = pair.into_inner().skip_while(|p| {
                    matches!(p.as_rule(), Rule::kw_irreversible | Rule::kw_confirm)
                });
                let text = builder.text(parts.next()?);
                let when = builder.line_when(parts.next());
                Some(Item::Irreversible(text, asks, when))
            }
            _ => builder.item(pair),
        }
    }
}

impl ParseLine for StepLine {
    const KIND: syntax_errors::LineKind = syntax_errors::LineKind::Step;
    fn from_pair(builder: &mut AstBuilder, pair: Pair<'_, Rule>) -> Option<Self> {
        match pair.as_rule() {
            Rule::require => builder.require(pair).map(StepLine::Require),
            Rule::ensure => builder.ensure(pair).map(StepLine::Ensure),
            Rule::call => builder.call(pair).map(StepLine::Call),
            Rule::let_item => {
                let mut parts = pair.into_inner();
                let name = builder.name(&parts.find(|part| part.as_rule() == Rule::name)?);
                Some(StepLine::Let(
                    name,
                    builder.expr(parts.find(|part| part.as_rule() == Rule::expr)?),
                ))
            }
            Rule::for_verbs => {
                let mut parts = pair.into_inner();
                let (name, list) = builder.loop_head(parts.next()?)?;
                Some(StepLine::For(name, list, builder.block(parts)))
            }
            _ => None,
        }
    }
}

impl ParseLine for FailureLine {
    const KIND: syntax_errors::LineKind = syntax_errors::LineKind::Item;

    fn from_pair(builder: &mut AstBuilder, pair: Pair<'_, Rule>) -> Option<Self> {
        Some(match pair.as_rule() {
            Rule::step => Self::Step(Box::new(builder.step(pair.into_inner())?)),
            Rule::rollback_before => Self::Policy(OnFailure::RollbackBeforeIrreversible),
            Rule::rollback => Self::Policy(OnFailure::Rollback),
            _ => Self::Policy(OnFailure::Pause),
        })
    }
}

impl ParseLine for Call {
    const KIND: syntax_errors::LineKind = syntax_errors::LineKind::Verb;
    fn from_pair(builder: &mut AstBuilder, pair: Pair<'_, Rule>) -> Option<Self> {
        match pair.as_rule() {
            Rule::call => builder.call(pair),
            _ => None,
        }
    }
}

pub(super) fn last(pair: Pair<'_, Rule>) -> Option<Pair<'_, Rule>> {
    pair.into_inner().next_back()
}

/// Whether this is a keyword or punctuation that the syntax tree doesn't need.
pub(super) fn is_keyword(rule: Rule) -> bool {
    matches!(
        rule,
        Rule::kw_about
            | Rule::kw_edition
            | Rule::kw_import
            | Rule::kw_procedure
            | Rule::kw_guard
            | Rule::kw_test
            | Rule::kw_given
            | Rule::kw_param
            | Rule::kw_target
            | Rule::kw_expect
            | Rule::kw_let
            | Rule::kw_done
            | Rule::kw_when
            | Rule::kw_step
            | Rule::kw_on
            | Rule::kw_rolling
            | Rule::kw_leader
            | Rule::kw_last
            | Rule::kw_timeout
            | Rule::kw_retry
            | Rule::kw_every
            | Rule::kw_unreachable
            | Rule::kw_wait
            | Rule::kw_outage
            | Rule::kw_for
            | Rule::kw_in
            | Rule::kw_confirm
            | Rule::kw_failure
            | Rule::kw_run
            | Rule::kw_then
            | Rule::kw_finally
            | Rule::kw_with
            | Rule::colon
            | Rule::equals
            | Rule::comma
            | Rule::end_round
            | Rule::end_square
    )
}
