//! Checks `gives NAME`. Such a value is only known during the run, so only later programs and
//! `then run` lines can use it.
//!
//! Where it may stand, its name is replaced by a unique one. Any use that is left is an error.

use super::checker::Checker;
use super::scope::SymbolKind;
use crate::ast;
use crate::catalogue::{Function, Type, Verb};
use crate::checked::Step;
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op, TextPart};
use crate::span::{Node, Span};

impl Checker<'_> {
    /// A `shell` line with unique names for the outputs in its programs and after `with`.
    pub(super) fn resolve_outputs(&mut self, call: &ast::Call) -> Option<ast::Call> {
        let mut call = (Verb::parse(&call.verb.value)? == Verb::Shell).then(|| call.clone())?;
        let mut is_program = true;
        for argument in &mut call.arguments {
            if let (true, Expr::Text(parts)) = (is_program, &mut argument.value) {
                for part in parts {
                    if let TextPart::Expr(value) = part {
                        self.resolve_output(value);
                    }
                }
            }
            is_program = is_word(argument, "check");
        }
        for (_, value) in &mut call.variables {
            self.resolve_output(value);
        }
        Some(call)
    }

    /// The same for a value of a `then run` line. Hosts, and the arguments of guards, are part of the
    /// plan, so they can't have outputs.
    pub(super) fn resolve_outputs_in(&mut self, value: &mut Node<Expr>) {
        let is_computed_later = match &value.value {
            Expr::Text(_) | Expr::Not(_) => true,
            Expr::Binary(op, ..) => {
                value.value.as_binding().is_none() && !matches!(op, Op::Union | Op::Except)
            }
            call => [Function::Number, Function::WithUnit]
                .iter()
                .any(|function| call.calls(function.as_str())),
        };
        if is_computed_later {
            for part in value.value.children_mut() {
                self.resolve_outputs_in(part);
            }
        }
        self.resolve_output(value);
    }

    fn resolve_output(&mut self, value: &mut Node<Expr>) {
        if let Expr::Name(name) = &value.value
            && let Some(symbol) = self.scope.get(name).filter(|s| s.kind == SymbolKind::Output)
        {
            let unique = unique_name(name, symbol.span);
            self.record_use(name, value.span);
            value.value = unique;
        }
    }

    /// Declares what a step gives, for the steps below it.
    pub(super) fn declare_outputs(&mut self, step: &mut Step) {
        for call in &mut step.calls {
            let in_undo = call.undo.iter().flatten().filter_map(|c| c.arguments.get("gives"));
            for name in in_undo {
                self.report_bad_gives(
                    name.span,
                    "an undo can't give a value",
                    "remove the `gives`",
                );
            }
            if let Some(word) = call.arguments.get("as")
                && call.verb == Verb::Shell
                && !call.arguments.contains_key("gives")
            {
                self.report(
                    Diagnostic::new(
                        Code::Misplaced,
                        "`as secret` needs a value to hide",
                        word.span,
                    )
                    .label("without `gives`")
                    .help("write `gives NAME as secret`"),
                );
            }
            let may_be_skipped =
                ["creates", "check", "if"].iter().any(|a| call.arguments.contains_key(a));
            let Some(Node { value, span }) = call.arguments.get_mut("gives") else {
                continue;
            };
            let Expr::Name(name) = value.clone() else {
                self.report_bad_gives(
                    *span,
                    "`gives` needs a name",
                    "write it without quotation marks",
                );
                continue;
            };
            if may_be_skipped {
                self.report_bad_gives(
                    *span,
                    "a program that may be skipped can't give a value",
                    "write `leaves etcd` or `changes nothing` instead of `creates`, `check` or `if changed`",
                );
            } else if !call.repeated.is_empty() {
                self.report_bad_gives(
                    *span,
                    "a line that is repeated would give several values",
                    "put the loop around the steps instead",
                );
            }
            *value = unique_name(&name, *span);
            self.declare(&Node::new(name, *span), SymbolKind::Output, Some(Type::Text), false);
        }
    }

    fn report_bad_gives(&mut self, span: Span, message: &str, help: &str) {
        self.report(
            Diagnostic::new(Code::Misplaced, message, span).label("after `gives`").help(help),
        );
    }

    pub(super) fn report_misused_output(&mut self, name: &str, span: Span) {
        self.report(
            Diagnostic::new(Code::Misplaced, format!("`{name}` is only known during the run, and the plan needs this before"), span)
                .label("a program's output")
                .help(format!(
                    "only a later `shell` or `print` can use it, as `{{{name}}}`. To decide on it, or to give it to a verb or a runbook, end this runbook with `then run \"FILE.etcdrb\" with PARAMETER = {name}`, which can also have a `when`; that file is planned after this run. To read a value before the run instead, write `let {name} = output(\"...\")`"
                )),
        );
    }
}

/// The names after `gives` in a block's steps.
pub(super) fn names_given_in(block: &ast::Block<ast::Item>) -> Vec<Node<String>> {
    let of_item = |item: &Node<ast::Item>| match &item.value {
        ast::Item::Step(step) => names_given_by(step),
        ast::Item::Outage(_, inner) | ast::Item::Finally(inner) | ast::Item::For(.., inner) => {
            names_given_in(inner)
        }
        _ => Vec::new(),
    };
    block.lines.iter().flat_map(of_item).collect()
}

pub(super) fn names_given_by(step: &ast::Step) -> Vec<Node<String>> {
    let of_line = |line: &Node<ast::StepLine>| {
        let ast::StepLine::Call(call) = &line.value else {
            return None;
        };
        let name = call.arguments.iter().skip_while(|a| !is_word(a, "gives")).nth(1)?;
        match &name.value {
            Expr::Name(word) => Some(Node::new(word.clone(), name.span)),
            _ => None,
        }
    };
    step.block.lines.iter().filter_map(of_line).collect()
}

fn is_word(argument: &Node<Expr>, word: &str) -> bool {
    matches!(&argument.value, Expr::Name(name) if name == word)
}

/// See [`crate::checked::given_name`].
fn unique_name(name: &str, declared: Span) -> Expr {
    Expr::Name(format!("{name}@{}:{}", declared.source, declared.start))
}
