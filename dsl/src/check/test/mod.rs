//! Checks the tests of a runbook.

mod events;
mod expectations;
mod files_and_programs;
mod given;
mod given_secrets;
mod setup;
mod values;

use std::collections::BTreeMap;

use super::checker::Checker;
use crate::ast::{self, TestLine, TopLevelItem};
use crate::checked::{CheckedRunbook, GuardUse, Item, Step};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op, TextPart};
use crate::span::{Node, Span};
use crate::test_spec::{Test, TestSetup};
use events::EventContext;

/// Maximum number of tests per file.
const MAX_TESTS: usize = 500;

impl Checker<'_> {
    /// The tests in the runbook's own file. Errors are reported, and invalid tests are left out.
    pub(super) fn check_tests(&mut self, runbook: &CheckedRunbook) -> Vec<Test> {
        let program = self.program;
        let lines = program.files.first().map_or(&[][..], |file| &file.lines);
        let mut names: BTreeMap<String, Span> = BTreeMap::new();
        let mut out = Vec::new();
        for line in lines {
            let TopLevelItem::Test(test) = &line.value else {
                continue;
            };
            if out.len() == MAX_TESTS {
                self.report_too_many_tests(line.span);
                break;
            }
            let Some(name) = self.check_test_name(test) else {
                continue;
            };
            match names.get(&name.value) {
                Some(first) => self.report(
                    Diagnostic::new(Code::DuplicateTest, "two tests have the same name", name.span)
                        .label("second")
                        .with_label(*first, "first")
                        .help("give it a name that sets it apart"),
                ),
                None => {
                    names.insert(name.value.clone(), name.span);
                }
            }
            out.push(self.check_test(name, test, runbook));
        }
        out
    }

    pub(super) fn reject_tests_without_runbook(&mut self) {
        let program = self.program;
        for (index, file) in program.files.iter().enumerate() {
            if program.runbook(index).is_some() {
                continue;
            }
            for line in &file.lines {
                let TopLevelItem::Test(test) = &line.value else {
                    continue;
                };
                self.report(
                    Diagnostic::new(
                        Code::Misplaced,
                        "a test needs a runbook in the same file",
                        test.name.span,
                    )
                    .label("nothing to run here")
                    .help("move it to the file of a runbook that calls the procedure"),
                );
            }
        }
    }

    fn report_too_many_tests(&mut self, span: Span) {
        self.report(
            Diagnostic::new(
                Code::TooManyItems,
                format!("the file has more than {MAX_TESTS} tests"),
                span,
            )
            .label("one too many")
            .help("keep the tests that would fail for different reasons"),
        );
    }

    fn check_test_name(&mut self, test: &ast::Test) -> Option<Node<String>> {
        let name = crate::parse::plain(&test.name).filter(|n| !n.trim().is_empty());
        if name.is_none() {
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    "a test's name must be plain text",
                    test.name.span,
                )
                .label("empty, or has braces")
                .help("say what the runbook does: `test \"refuses a corrupt snapshot\"`"),
            );
        }
        Some(Node::new(name?, test.name.span))
    }

    fn check_test(
        &mut self,
        name: Node<String>,
        test: &ast::Test,
        runbook: &CheckedRunbook,
    ) -> Test {
        let lines = &test.block.lines;
        let setup = self.check_setup(&name, lines, runbook, TestSetup::default());
        let expect = self.check_expectations(&name, lines, runbook, &setup);
        let context = EventContext { setup: &setup, runbook };
        let mut when = Vec::new();
        for line in lines {
            if let TestLine::When(terms) = &line.value {
                let event = self.check_event(terms, line.span, context);
                when.extend(event.map(|event| Node::new(event, line.span)));
            }
        }
        self.check_event_order(&when);
        Test { name, given: setup, when, expect }
    }

    /// Resolves `etcd1 and etcd2`. Reports an error and returns `None` if a host is unknown.
    fn resolve_hosts(&mut self, subject: &Node<Expr>, setup: &TestSetup) -> Option<Vec<String>> {
        let mut names = Vec::new();
        if !collect_names(subject, &mut names) {
            self.report_unknown_fact(
                subject.span,
                "hosts must be listed one by one",
                "write `etcd1`, or `etcd1 and etcd2`",
            );
            return None;
        }
        let known = setup.all_hosts();
        let mut all_known = true;
        for name in names.iter().filter(|n| !known.contains(&n.value)) {
            all_known = false;
            let help = match known.as_slice() {
                [] => "first say how many there are: `given cluster of 3`".to_owned(),
                few if few.len() <= 8 => format!("its hosts are {}", few.join(", ")),
                [first, .., last] => format!("its hosts are {first} to {last}"),
                [one] => format!("its host is {one}"),
            };
            self.report(
                Diagnostic::new(
                    Code::UnknownHost,
                    format!("the test has no host `{}`", name.value),
                    name.span,
                )
                .label("no such host")
                .help(help),
            );
        }
        let names = names.into_iter().map(|n| n.value);
        all_known.then(|| names.collect())
    }

    fn report_unknown_fact(&mut self, span: Span, message: &str, help: &str) {
        self.report(
            Diagnostic::new(Code::UnknownFact, message, span).label("unknown here").help(help),
        );
    }

    fn report_contradiction(&mut self, second: Span, first: Span, message: &str, help: &str) {
        self.report(
            Diagnostic::new(Code::ContradictoryTest, message, second)
                .label("contradicts the other")
                .with_label(first, "the other")
                .help(help),
        );
    }

    /// A step's title as a test refers to it, with expressions as written.
    fn step_title(&self, title: &Node<Expr>) -> String {
        let Expr::Text(parts) = &title.value else {
            return String::new();
        };
        let words = parts.iter().map(|part| match part {
            TextPart::Literal(literal) => literal.clone(),
            TextPart::Expr(value) => crate::parse::plain(value)
                .unwrap_or_else(|| format!("{{{}}}", self.source_text(value.span))),
        });
        words.collect()
    }
}

/// Collects names joined by `and`. Returns false if there is anything else.
fn collect_names(subject: &Node<Expr>, names: &mut Vec<Node<String>>) -> bool {
    match &subject.value {
        Expr::Name(name) => {
            names.push(Node::new(name.clone(), subject.span));
            true
        }
        Expr::Text(_) => {
            let name = crate::parse::plain(subject);
            names.extend(name.clone().map(|name| Node::new(name, subject.span)));
            name.is_some()
        }
        Expr::Binary(Op::And, left, right) => {
            collect_names(left, names) && collect_names(right, names)
        }
        _ => false,
    }
}

/// The pattern of a line: words, `#` for a whole number, `"` for text, `?` for anything else.
fn pattern(terms: &[Node<Expr>]) -> Vec<&str> {
    terms
        .iter()
        .map(|term| match &term.value {
            Expr::Name(name) => name.as_str(),
            Expr::Int(_) => "#",
            Expr::Text(_) => "\"",
            _ => "?",
        })
        .collect()
}

/// All steps in order, including those in outages and procedures.
fn collect_steps<'a>(items: &'a [Item], out: &mut Vec<&'a Step>) {
    for item in items {
        match item {
            Item::Step(step) => out.push(step),
            Item::Outage { items, .. }
            | Item::For { items, .. }
            | Item::Block { items, .. }
            | Item::ProcedureCall { items, .. } => collect_steps(items, out),
            _ => {}
        }
    }
}

/// All `require` guards, of the runbook and of its steps.
fn required_guards(runbook: &CheckedRunbook) -> Vec<&GuardUse> {
    let mut all = Vec::new();
    collect_steps(&runbook.body, &mut all);
    let of_steps = all.into_iter().flat_map(|s| &s.requires);
    let later = runbook.then.iter();
    let of_later = later.flat_map(|then| required_guards(&then.runbook));
    runbook.requires.iter().chain(of_steps).chain(of_later).collect()
}

/// The span from the first term to the last.
fn span_of(terms: &[Node<Expr>]) -> Span {
    match (terms.first(), terms.last()) {
        (Some(first), Some(last)) => crate::parse::join(first.span, last.span),
        _ => Span::default(),
    }
}
