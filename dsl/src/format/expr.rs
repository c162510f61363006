//! Formats expressions. Literals keep the author's spelling.

use super::printer::Printer;
use crate::ast::TypeRef;
use crate::expr::{Expr, Op};
use crate::parse::{is_operation_in_parentheses, precedence};
use crate::span::{Node, Span};

/// Binds tighter than any operator.
const PRIMARY: u8 = 9;
const NOT: u8 = 8;

impl<'a> Printer<'a> {
    /// The text as the author wrote it.
    pub(super) fn slice(&self, span: Span) -> &'a str {
        self.text.get(span.start..span.end).unwrap_or_default()
    }

    pub(super) fn expr(&self, expr: &Node<Expr>) -> String {
        self.bound(expr, precedence(Op::Where))
    }

    /// Adds parentheses if the expression binds less tightly than `least`.
    fn bound(&self, expr: &Node<Expr>, least: u8) -> String {
        let (text, binds) = match &expr.value {
            Expr::Binary(Op::Of, name, host) => {
                let name = self.bound(name, PRIMARY);
                (format!("{}.{name}", self.bound(host, PRIMARY)), PRIMARY)
            }
            Expr::Binary(op, left, right) => {
                let own = precedence(*op);
                // Operators are left-associative, so the right side must bind tighter.
                let left = self.operand(*op, left, own);
                let right = self.operand(*op, right, own + 1);
                (format!("{left} {} {right}", op.as_str()), own)
            }
            Expr::Not(inner) => (format!("not {}", self.bound(inner, NOT)), NOT),
            Expr::Field(of, field) => {
                (format!("{}.{}", self.bound(of, PRIMARY), field.value), PRIMARY)
            }
            Expr::Call(name, arguments) => {
                (format!("{}{}", name.value, self.arguments(arguments)), PRIMARY)
            }
            Expr::List(items) => {
                let items: Vec<String> = items.iter().map(|i| self.expr(i)).collect();
                (format!("[{}]", items.join(", ")), PRIMARY)
            }
            Expr::Name(name) => (name.clone(), PRIMARY),
            Expr::Bool(value) => (value.to_string(), PRIMARY),
            Expr::Int(_)
            | Expr::Mode(_)
            | Expr::Bytes(_)
            | Expr::Duration(_)
            | Expr::Text(_)
            | Expr::BuiltIn(_)
            | Expr::Named(_) => (self.slice(expr.span).to_owned(), PRIMARY),
        };
        if binds < least { format!("({text})") } else { text }
    }

    /// Keeps the author's parentheses in `(a and b) or c`, which `when` requires.
    fn operand(&self, op: Op, operand: &Node<Expr>, least: u8) -> String {
        let is_and_in_or = op == Op::Or && matches!(operand.value, Expr::Binary(Op::And, ..));
        if is_and_in_or && is_operation_in_parentheses(operand) {
            self.bound(operand, PRIMARY)
        } else {
            self.bound(operand, least)
        }
    }

    pub(super) fn arguments(&self, arguments: &[Node<Expr>]) -> String {
        let list: Vec<String> = arguments.iter().map(|a| self.expr(a)).collect();
        format!("({})", list.join(", "))
    }

    /// Unlike any other value, a condition needs no parentheses around an `on`.
    pub(super) fn condition(&self, condition: &Node<Expr>) -> String {
        self.bound(condition, precedence(Op::On))
    }

    /// One of several values in a row, where a `where` and an `in` need parentheses.
    pub(super) fn word(&self, word: &Node<Expr>) -> String {
        let needs_parentheses = has_outer_in(&word.value);
        self.bound(word, if needs_parentheses { PRIMARY } else { precedence(Op::Or) })
    }
}

/// Whether an `in` is among the operators that join the parts of this expression.
fn has_outer_in(expr: &Expr) -> bool {
    matches!(expr, Expr::Binary(op, left, right)
        if matches!(op, Op::In | Op::NotIn) || has_outer_in(&left.value) || has_outer_in(&right.value))
}

/// A type as written.
pub(super) fn type_ref(ty: &TypeRef) -> String {
    let mut out = ty.name.value.clone();
    if !ty.arguments.is_empty() {
        let list: Vec<String> = ty.arguments.iter().map(|a| type_ref(&a.value)).collect();
        out.push_str(&format!("({})", list.join(", ")));
    }
    if ty.optional {
        out.push('?');
    }
    out
}
