//! Builds expressions from the grammar's pairs.

use pest::iterators::Pair;

use super::builder::AstBuilder;
use super::{Rule, text};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op};
use crate::span::{Node, Span};
use runbook_text::literal;

/// Maximum number of operands in an expression.
const MAX_PARTS: usize = 256;

impl AstBuilder {
    pub(super) fn expr(&mut self, pair: Pair<'_, Rule>) -> Node<Expr> {
        let span = self.span(&pair);
        let (operands, operators) = self.row(pair);
        build_tree(operands, &operators, span)
    }

    /// The condition of `when` or `done when`. A step whose condition is misread runs although its
    /// guard fails, so the author has to say how `and` and `or` group.
    pub(super) fn when_condition(&mut self, pair: Pair<'_, Rule>) -> Node<Expr> {
        let condition = self.expr(pair);
        if let Some(mixed) = find_mixed_and_or(&condition) {
            self.report(
                Diagnostic::new(
                    Code::MixedAndOr,
                    "`and` and `or` are mixed without parentheses",
                    mixed.span,
                )
                .label("can be read in two ways")
                .help("add parentheses, as in `a and (b or c)` or `(a and b) or c`"),
            );
        }
        condition
    }

    /// The operands of an expression, and the operators between them.
    fn row(&mut self, pair: Pair<'_, Rule>) -> (Vec<Node<Expr>>, Vec<Op>) {
        let mut operands = Vec::new();
        let mut operators = Vec::new();
        for part in pair.into_inner() {
            match part.as_rule() {
                Rule::operator => operators.push(operator(part.as_str())),
                Rule::where_op => operators.push(Op::Where),
                Rule::on_op => operators.push(Op::On),
                Rule::in_op => operators.push(Op::In),
                Rule::not_in_op => operators.push(Op::NotIn),
                _ => operands.push(self.operand(part)),
            }
        }
        if operands.len() > MAX_PARTS {
            self.report(
                Diagnostic::new(
                    Code::TooDeep,
                    format!("expression has more than {MAX_PARTS} parts"),
                    operands[MAX_PARTS].span,
                )
                .label("too long")
                .help("define parts of it with `let`"),
            );
            operands.truncate(1);
            operators.clear();
        }
        (operands, operators)
    }

    fn operand(&mut self, pair: Pair<'_, Rule>) -> Node<Expr> {
        let operand_span = self.span(&pair);
        let mut nots = Vec::new();
        let mut value: Option<Node<Expr>> = None;
        let mut fields = 0;
        for part in pair.into_inner() {
            let span = self.span(&part);
            if part.as_rule() == Rule::field {
                fields += 1;
                if self.too_many_fields(fields, span) {
                    break;
                }
            }
            match part.as_rule() {
                Rule::kw_not => nots.push(span),
                Rule::field => {
                    let name = part.as_str().trim_start_matches('.').trim().to_owned();
                    let name_span = Span { start: span.end - name.len(), ..span };
                    value = value.map(|of| {
                        let whole = join(of.span, span);
                        Node::new(Expr::dotted(of, Node::new(name, name_span)), whole)
                    });
                }
                _ => value = Some(self.primary(part)),
            }
        }
        // INVARIANT: in the grammar, an operand contains a primary.
        let mut value = value.unwrap_or_else(|| Node::new(Expr::Bool(false), operand_span));
        if nots.len() > super::scanner::MAX_DEPTH {
            self.report(
                Diagnostic::new(Code::TooDeep, "too many `not` in a row", operand_span)
                    .label("too long"),
            );
            nots.clear();
        }
        for not in nots.into_iter().rev() {
            let whole = join(not, value.span);
            value = Node::new(Expr::Not(Box::new(value)), whole);
        }
        value
    }

    fn primary(&mut self, pair: Pair<'_, Rule>) -> Node<Expr> {
        let span = self.span(&pair);
        let value = match pair.as_rule() {
            Rule::number | Rule::bad_number => self.number(&pair),
            Rule::text => text::text(self, &pair),
            Rule::reference | Rule::spaced_reference => return self.reference(pair),
            Rule::list => Expr::List(self.args(pair)),
            Rule::paren => match pair.into_inner().next() {
                Some(inner) => {
                    let inner = self.expr(inner);
                    return Node::new(inner.value, span);
                }
                None => Expr::Bool(false),
            },
            // INVARIANT: in the grammar, a primary is one of the above.
            _ => Expr::Bool(false),
        };
        Node::new(value, span)
    }

    fn reference(&mut self, pair: Pair<'_, Rule>) -> Node<Expr> {
        let whole = self.span(&pair);
        let mut parts = pair.into_inner();
        let path = parts.next().map(|p| self.name(&p)).unwrap_or_default();
        if let Some(args) = parts.next() {
            return Node::new(Expr::Call(path, self.args(args)), whole);
        }
        match path.value.as_str() {
            "true" => return Node::new(Expr::Bool(true), whole),
            "false" => return Node::new(Expr::Bool(false), whole),
            _ => {}
        }
        let mut value: Option<Node<Expr>> = None;
        let mut start = path.span.start;
        for (fields, name) in path.value.split('.').enumerate() {
            if self.too_many_fields(fields, path.span) {
                break;
            }
            let span = Span { start, end: start + name.len(), ..path.span };
            start = span.end + 1;
            value = Some(match value {
                None => Node::new(Expr::Name(name.to_owned()), span),
                Some(of) => {
                    let both = join(of.span, span);
                    let field = Node::new(name.to_owned(), span);
                    Node::new(Expr::dotted(of, field), both)
                }
            });
        }
        // INVARIANT: `split` returns at least one item.
        value.unwrap_or_else(|| Node::new(Expr::Bool(false), whole))
    }

    fn too_many_fields(&mut self, fields: usize, span: Span) -> bool {
        let too_many = fields > super::scanner::MAX_DEPTH;
        if too_many {
            self.report(
                Diagnostic::new(Code::TooDeep, "too many fields in a row", span).label("too long"),
            );
        }
        too_many
    }

    pub(super) fn args(&mut self, pair: Pair<'_, Rule>) -> Vec<Node<Expr>> {
        pair.into_inner().filter(|p| p.as_rule() == Rule::expr).map(|p| self.expr(p)).collect()
    }

    pub(super) fn number_node(&mut self, pair: &Pair<'_, Rule>) -> Node<Expr> {
        Node::new(self.number(pair), self.span(pair))
    }

    fn number(&mut self, pair: &Pair<'_, Rule>) -> Expr {
        let kind = pair.clone().into_inner().next().map(|p| p.as_rule());
        let text = pair.as_str();
        let int = || literal::int(text).map(Expr::Int);
        let value = match kind {
            Some(Rule::duration) => literal::duration(text).map(Expr::Duration),
            Some(Rule::bytes) => literal::bytes(text).map(Expr::Bytes),
            Some(_) => literal::mode(text).map(Expr::Mode).or_else(int),
            None => None,
        };
        value.unwrap_or_else(|| {
            let (message, help) = if kind.is_some() {
                let why = if kind == Some(Rule::duration) {
                    "use each unit of a duration once, the largest first: `1m30s`"
                } else if text.len() > 1 && text.starts_with('0') && kind == Some(Rule::int) {
                    "only permission bits start with 0, and they must be octal: `0644`"
                } else {
                    "numbers must fit in 64 bits"
                };
                (format!("`{text}` is not a valid number"), why)
            } else {
                (
                    format!("`{text}` is not a number"),
                    "write a whole number, a size such as `64MiB` or a duration such as `1m30s`; put anything else in quotation marks",
                )
            };
            self.report(Diagnostic::new(Code::BadNumber, message, self.span(pair)).label("not a number").help(help));
            Expr::Int(0)
        })
    }
}

/// The first `or` that has an `and` beside it without parentheses.
fn find_mixed_and_or(expr: &Node<Expr>) -> Option<&Node<Expr>> {
    let is_bare_and = |side: &Node<Expr>| {
        matches!(side.value, Expr::Binary(Op::And, ..)) && !is_operation_in_parentheses(side)
    };
    match &expr.value {
        Expr::Binary(Op::Or, left, right) if is_bare_and(left) || is_bare_and(right) => Some(expr),
        other => other.children().into_iter().find_map(find_mixed_and_or),
    }
}

/// The tree has no node for parentheses, but an expression's span includes them.
pub(crate) fn is_operation_in_parentheses(expr: &Node<Expr>) -> bool {
    matches!(&expr.value, Expr::Binary(_, left, _) if expr.span.start < left.span.start)
}

fn operator(text: &str) -> Op {
    match text {
        "+" => Op::Add,
        "-" => Op::Sub,
        "*" => Op::Mul,
        "/" => Op::Div,
        "==" => Op::Eq,
        "!=" => Op::Ne,
        "<" => Op::Lt,
        "<=" => Op::Le,
        ">" => Op::Gt,
        ">=" => Op::Ge,
        "and" => Op::And,
        "or" => Op::Or,
        "union" => Op::Union,
        // INVARIANT: the grammar has no other operator.
        _ => Op::Except,
    }
}

/// How tightly an operator binds; all are left-associative.
pub(crate) const fn precedence(op: Op) -> u8 {
    match op {
        Op::On => 0,
        Op::Where => 1,
        Op::Or => 2,
        Op::And => 3,
        Op::Eq | Op::Ne | Op::Lt | Op::Le | Op::Gt | Op::Ge | Op::In | Op::NotIn => 4,
        Op::Union | Op::Except => 5,
        Op::Add | Op::Sub => 6,
        Op::Mul | Op::Div => 7,
        Op::Of => 9,
    }
}

/// Builds a tree by operator precedence.
fn build_tree(operands: Vec<Node<Expr>>, operators: &[Op], span: Span) -> Node<Expr> {
    let mut values: Vec<Node<Expr>> = Vec::new();
    let mut pending: Vec<Op> = Vec::new();
    let mut operators = operators.iter();
    for operand in operands {
        values.push(operand);
        let Some(next) = operators.next() else {
            continue;
        };
        while pending.last().is_some_and(|op| precedence(*op) >= precedence(*next)) {
            apply_operator(&mut values, &mut pending);
        }
        pending.push(*next);
    }
    while !pending.is_empty() {
        apply_operator(&mut values, &mut pending);
    }
    // INVARIANT: in the grammar, an expression contains an operand.
    values.pop().unwrap_or_else(|| Node::new(Expr::Bool(false), span))
}

/// Applies the last pending operator to the last two values.
fn apply_operator(values: &mut Vec<Node<Expr>>, pending: &mut Vec<Op>) {
    if let (Some(op), Some(right), Some(left)) = (pending.pop(), values.pop(), values.pop()) {
        let span = join(left.span, right.span);
        values.push(Node::new(Expr::Binary(op, Box::new(left), Box::new(right)), span));
    }
}

/// The smallest span that contains both.
pub(crate) fn join(a: Span, b: Span) -> Span {
    Span { source: a.source, start: a.start.min(b.start), end: a.end.max(b.end) }
}
