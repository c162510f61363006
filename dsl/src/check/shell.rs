//! Checks a runbook's own programs, and the values that `with` passes to them.

use super::checker::Checker;
use super::etcdctl::etcdctl_owner;
use super::typing::Evaluation;
use crate::ast;
use crate::catalogue::{Type, Verb};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, TextPart};
use crate::shell::places;
use crate::span::Node;

/// `with NAME = VALUE`.
pub(super) type Variable = (String, Node<Expr>);

impl Checker<'_> {
    /// Checks the program of `shell`, `check`, `output` or `succeeds`. The last two take no `with`.
    pub(super) fn check_shell_text(
        &mut self,
        program: &Node<Expr>,
        variables: Option<&[Variable]>,
    ) {
        let Expr::Text(parts) = &program.value else {
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    "the program must be written here as text",
                    program.span,
                )
                .label("not text in quotation marks")
                .help("`check` has to know this, because it quotes the values in it: pass them in braces, as in `\"touch {path}\"`"),
            );
            return;
        };
        for part in parts {
            if let TextPart::Literal(text) = part {
                self.shell_texts.insert(text.clone());
            }
        }
        self.check_bypass(program, variables.unwrap_or_default());
        self.check_etcdctl(program, parts, variables.unwrap_or_default());
        self.check_places(parts, variables.is_some());
    }

    fn check_places(&mut self, parts: &[TextPart], takes_with: bool) {
        let values = parts.iter().filter_map(|part| match part {
            TextPart::Expr(value) => Some(value),
            TextPart::Literal(_) => None,
        });
        for (node, place) in values.zip(places(parts)) {
            let span = node.span;
            let value = self.source_text(span);
            match place.map(|place| place.inner) {
                Ok(None) => {}
                // It is a plain word, which any shell reads the same way.
                Ok(Some(_)) if etcdctl_owner(node).is_some() => {}
                Ok(Some(shell)) => {
                    let message = format!("`{}` reads this value as shell code", shell.name());
                    let warning = Diagnostic::new(Code::InnerShell, message, span);
                    let warning = warning.label("part of another program");
                    self.report(warning.help(shell.advice(&value)));
                }
                Err(refusal) => {
                    let message = format!("a value can't stand {}", refusal.place());
                    let error = Diagnostic::new(Code::ShellValue, message, span);
                    let named = match takes_with {
                        true => format!("write `shell \"...\" with value = {value}`"),
                        false => format!("start the program with `value={{{value}}};`"),
                    };
                    self.report(error.label("wouldn't arrive as it is").help(format!(
                        "{}; to quote the value yourself, {named}, and use `\"$value\"`",
                        refusal.fix()
                    )));
                }
            }
        }
    }

    /// `with` passes a secret on without storing it. Any other value is shown in the plan.
    fn check_variable_value(&mut self, value: &Node<Expr>) {
        match self.type_of(value, Evaluation::PerHost) {
            Some(Type::Secret) if self.in_undo => {
                let name = self.source_text(value.span);
                let message = format!(
                    "the secret `{name}` can't be used in an undo: a rollback doesn't have it"
                );
                self.report(
                    Diagnostic::new(Code::SecretExposed, message, value.span)
                        .label("secret")
                        .help("move the program into a step in `finally`"),
                );
            }
            Some(Type::Secret) | None => {}
            Some(ty) => self.check_printable_type(value, ty, "the plan"),
        }
    }

    pub(super) fn check_variables(&mut self, verb: Verb, call: &ast::Call) -> Vec<Variable> {
        let mut checked = Vec::new();
        for (at, (name, value)) in call.variables.iter().enumerate() {
            self.check_variable_value(value);
            let same = call.variables[..=at].iter().filter(|(other, _)| other == name);
            self.check_single(&format!("`{}`", name.value), same.map(|(name, _)| name.span));
            // Values in braces become variables that start with `RUNBOOK_`.
            let valid = name.value.replace('-', "_").replace("RUNBOOK_", "runbook_");
            if verb != Verb::Shell {
                self.report(
                    Diagnostic::new(Code::ExtraArgument, "only `shell` takes `with`", name.span)
                        .label("not expected")
                        .help(format!("write `let {} = ...` above the steps", name.value)),
                );
            } else if valid != name.value {
                let message = format!("a program's variable can't be named `{}`", name.value);
                self.report(
                    Diagnostic::new(Code::UnknownWord, message, name.span)
                        .label("not allowed")
                        .help(format!("write `with {valid} = ...`, and `${valid}` in the program")),
                );
            }
            checked.push((name.value.clone(), value.clone()));
        }
        checked
    }
}
