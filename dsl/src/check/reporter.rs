//! Reports violated safety rules, with the procedure calls that lead to them.

use crate::checked::Call;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

/// How many of the innermost calls are shown, in addition to the runbook's own.
const INNERMOST: usize = 3;
/// Maximum number of labels per problem.
const MAX_LABELS: usize = 6;

struct CallSite<'a> {
    span: Span,
    /// By parameter name.
    arguments: &'a [(String, Node<Expr>)],
}

pub(super) struct ViolationReporter<'a> {
    problems: &'a mut Vec<Diagnostic>,
    /// Calls around the current item, outermost first.
    calls: Vec<CallSite<'a>>,
}

impl<'a> ViolationReporter<'a> {
    pub(super) fn new(problems: &'a mut Vec<Diagnostic>) -> Self {
        Self { problems, calls: Vec::new() }
    }

    /// Enters a procedure call.
    pub(super) fn enter_call(&mut self, span: Span, arguments: &'a [(String, Node<Expr>)]) {
        self.calls.push(CallSite { span, arguments });
    }

    pub(super) fn leave_call(&mut self) {
        self.calls.pop();
    }

    /// The runbook's own call that leads to the current item.
    pub(super) fn outermost_call(&self) -> Option<Span> {
        self.calls.first().map(|call| call.span)
    }

    /// Reports a problem, with the calls that lead to it.
    pub(super) fn report(&mut self, problem: Diagnostic) {
        // The calls between the runbook's own and the innermost ones don't help.
        let depth = self.calls.len();
        let calls = self.calls.iter().enumerate().rev();
        let mut sites: Vec<Span> = calls
            .filter(|(i, _)| *i == 0 || i + INNERMOST >= depth)
            .map(|(_, call)| call.span)
            .collect();
        let known = self
            .problems
            .iter_mut()
            .find(|d| d.code() == problem.code() && d.span() == problem.span());
        match known {
            // The same problem in several calls of a procedure, or rounds of a loop, is reported once.
            Some(known) => {
                sites.retain(|site| known.labels().iter().all(|l| l.span != *site));
                let room = MAX_LABELS.saturating_sub(known.labels().len());
                for site in sites.into_iter().take(room) {
                    known.add_label(site, "and here");
                }
            }
            None => {
                let label = |d: Diagnostic, site: &Span| d.with_label(*site, "called here");
                self.problems.push(sites.iter().fold(problem, label));
            }
        }
    }

    /// Reports a verb that breaks a safety rule.
    pub(super) fn report_call(
        &mut self,
        code: Code,
        call: &Call,
        message: &str,
        label: &str,
        help: String,
    ) {
        self.report(Diagnostic::new(code, message, call.span).label(label).help(help));
    }

    /// The name of a target for help texts. In a procedure, that is its parameter.
    pub(super) fn target_name(&self, on: &Expr) -> String {
        if let Some(call) = self.calls.last() {
            let mut arguments = call.arguments.iter();
            let parameter = arguments.find(|(_, value)| value.value == *on);
            return parameter.map_or_else(|| "members".to_owned(), |(name, _)| name.clone());
        }
        match on {
            Expr::Name(name) if !super::loops::is_loop_host(name) => name.clone(),
            _ => "members".to_owned(),
        }
    }
}
