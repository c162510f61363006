//! Checks a test's `expect` lines, and that they don't contradict each other.

use super::files_and_programs::is_file_or_program;
use super::{pattern, required_guards};
use crate::ast::TestLine;
use crate::catalogue::GuardName;
use crate::check::checker::Checker;
use crate::checked::CheckedRunbook;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};
use crate::suggest;
use crate::test_spec::{Expectation, RunOutcome, TestSetup};

const EXPECTATIONS: &str = "a run can be `done`, `failed`, `refused` (`by GUARD`), `unreachable`, `rolled back`, `unknown`, `stuck`, `bad input` or `interrupted`; a test can also expect `nothing changed`, `file \"PATH\" = \"TEXT\"`, `program \"TEXT\" ran` or a condition such as `cluster-healthy`";

impl Checker<'_> {
    pub(super) fn check_expectations(
        &mut self,
        name: &Node<String>,
        lines: &[Node<TestLine>],
        runbook: &CheckedRunbook,
        setup: &TestSetup,
    ) -> Vec<Node<Expectation>> {
        let mut out: Vec<Node<Expectation>> = Vec::new();
        let mut any = false;
        for line in lines {
            let found = match &line.value {
                TestLine::Expect(terms) if is_file_or_program(terms) => {
                    self.expect_file_or_program(terms, setup)
                }
                TestLine::Expect(terms) if self.is_one_word_condition(terms) => {
                    self.check_guard(&terms[0]).map(|g| Expectation::Guard(Box::new(g)))
                }
                TestLine::Expect(terms) => self.check_outcome(terms, line.span, runbook),
                TestLine::ExpectGuard(guard) => {
                    self.check_guard(guard).map(|g| Expectation::Guard(Box::new(g)))
                }
                _ => continue,
            };
            any = true;
            if let Some(found) = found {
                self.check_consistent(&out, &found, line.span);
                out.push(Node::new(found, line.span));
            }
        }
        if !any {
            self.report(
                Diagnostic::new(
                    Code::EmptyTest,
                    "the test expects nothing, so it can't fail",
                    name.span,
                )
                .label("no `expect`")
                .help("say how the run ends: `expect done`, `expect refused by GUARD`"),
            );
        }
        out
    }

    /// A guard without arguments, or a let or parameter. An outcome such as `done` comes first.
    fn is_one_word_condition(&self, terms: &[Node<Expr>]) -> bool {
        let [word] = pattern(terms)[..] else {
            return false;
        };
        let is_outcome = RunOutcome::ALL.iter().any(|known| known.as_str() == word);
        !is_outcome && (self.is_guard(word) || self.scope.peek(word).is_some())
    }

    fn check_outcome(
        &mut self,
        terms: &[Node<Expr>],
        line: Span,
        runbook: &CheckedRunbook,
    ) -> Option<Expectation> {
        let words = pattern(terms);
        if words.as_slice() == ["nothing", "changed"] {
            return Some(Expectation::NothingChanged);
        }
        if let ["refused", "by", guard] = words.as_slice() {
            let guard = Node::new((*guard).to_owned(), terms[2].span);
            let name = self.check_refusing_guard(&guard, runbook)?;
            return Some(Expectation::Outcome(RunOutcome::Refused, Some(name)));
        }
        let phrase = words.join(" ");
        if let Some(outcome) =
            RunOutcome::ALL.into_iter().find(|outcome| outcome.as_str() == phrase)
        {
            return Some(Expectation::Outcome(outcome, None));
        }
        let known = RunOutcome::ALL.iter().map(|outcome| outcome.as_str());
        let near = suggest::did_you_mean(&phrase, known.chain(["nothing changed"]));
        let help = near.unwrap_or_else(|| EXPECTATIONS.to_owned());
        self.report_unknown_fact(line, "a test can't expect this", &help);
        None
    }

    /// Checks that this guard can refuse the runbook.
    fn check_refusing_guard(
        &mut self,
        word: &Node<String>,
        runbook: &CheckedRunbook,
    ) -> Option<String> {
        let name = word.value.as_str();
        let mut all = required_guards(runbook).into_iter();
        let required = all.any(|g| g.mentions(name) && !g.warn_only);
        if !required && !self.is_guard(name) {
            self.report_unknown_guard(word);
            return None;
        }
        // The planner adds these for verbs and programs.
        let implied = [
            GuardName::Reachable,
            GuardName::ToolsPresent,
            GuardName::QuorumSafe,
            GuardName::DiskFree,
        ];
        if !required && !implied.map(GuardName::as_str).contains(&name) && !self.inlining.incomplete
        {
            self.report(
                Diagnostic::new(
                    Code::ContradictoryTest,
                    format!("the runbook never requires `{}`", word.value),
                    word.span,
                )
                .label("can't refuse the run")
                .help("use a guard that it requires, or add `require` to the runbook"),
            );
        }
        Some(name.to_owned())
    }

    fn check_consistent(&mut self, before: &[Node<Expectation>], new: &Expectation, span: Span) {
        for old in before {
            let problem = match (&old.value, new) {
                // If a guard refuses because a host doesn't answer, the run ends as unreachable.
                (Expectation::Outcome(a, by), Expectation::Outcome(b, also))
                    if [*a, *b].contains(&RunOutcome::Unreachable)
                        && (by.is_some() || also.is_some()) =>
                {
                    continue;
                }
                (Expectation::Outcome(a, _), Expectation::Outcome(b, _)) if a != b => {
                    format!("a run can't be both {} and {}", a.as_str(), b.as_str())
                }
                (Expectation::Outcome(_, Some(a)), Expectation::Outcome(_, Some(b))) if a != b => {
                    continue;
                }
                (Expectation::Guard(a), Expectation::Guard(b)) if a.contradicts(b) => {
                    "this and its opposite are both expected".to_owned()
                }
                (Expectation::Guard(a), Expectation::Guard(b)) if a.is_same_as(b) => {
                    self.check_single("the expectation", [old.span, span].into_iter());
                    continue;
                }
                (Expectation::Outcome(..), Expectation::Outcome(..))
                | (Expectation::NothingChanged, Expectation::NothingChanged) => {
                    self.check_single("the expectation", [old.span, span].into_iter());
                    continue;
                }
                _ => continue,
            };
            self.report_contradiction(span, old.span, &problem, "keep the one you mean");
        }
    }
}
