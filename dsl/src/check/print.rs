//! `print` is a program that only reads. So it can stand wherever a program can, and it can show what
//! an earlier one gave.

use super::checker::Checker;
use crate::ast;
use crate::catalogue::Verb;
use crate::checked::{Call, MESSAGE, PRINT_COMMAND};
use crate::expr::{Expr, TextPart};
use crate::span::{Node, Span};

impl Checker<'_> {
    pub(super) fn check_print(
        &mut self,
        call: &ast::Call,
        text: &Node<Expr>,
        span: Span,
    ) -> Option<Call> {
        let parts = match &text.value {
            Expr::Text(parts) => parts.clone(),
            _ => vec![TextPart::Expr(text.clone())],
        };
        let mut program = vec![TextPart::Literal(format!("{PRINT_COMMAND}'"))];
        program.extend(parts.into_iter().map(|part| match part {
            TextPart::Literal(text) => TextPart::Literal(text.replace('\'', "'\\''")),
            value @ TextPart::Expr(_) => value,
        }));
        program.push(TextPart::Literal("'".to_owned()));
        let word = |word: &str| Expr::Name(word.to_owned());
        let arguments = [Expr::Text(program), word("changes"), word("nothing")];
        let shell = ast::Call {
            verb: Node::new(Verb::Shell.as_str().to_owned(), call.verb.span),
            arguments: arguments.map(|value| Node::new(value, text.span)).into(),
            ..call.clone()
        };
        let mut checked = self.check_verb_call(&shell, span)?;
        checked.arguments.insert(MESSAGE, Node::new(Expr::Bool(true), span));
        Some(checked)
    }
}
