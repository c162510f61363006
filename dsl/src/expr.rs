//! Expressions. The checker resolves names and types, and only changes the tree where it has guards.

use crate::check::{builtin_fields, is_field};
use crate::condition::{BuiltInGuard, NamedGuard};
use crate::span::Node;

#[derive(Clone, Debug, PartialEq)]
pub enum Expr {
    Bool(bool),
    /// `3`, `1_000_000_000`.
    Int(i64),
    /// `0644`: permission bits, in octal.
    Mode(u32),
    /// `200MiB`, in bytes.
    Bytes(u64),
    /// `5m`, `1m30s`, in milliseconds.
    Duration(u64),
    /// `"/var/tmp/{run.id}.db"`: text with expressions in braces; `{{` and `}}` are braces.
    Text(Vec<TextPart>),
    /// `[1, 2]`.
    List(Vec<Node<Expr>>),
    /// A parameter, `let` or target; in a verb's arguments also a word such as `data-dir`, `etcd`
    /// or `stopped`.
    Name(String),
    /// `snap.revision`, `run.id`, `host.etcd_data_dir`.
    Field(Box<Node<Expr>>, Node<String>),
    /// `group(etcd)`, `first(members)`, `snapshot.inspect(snapshot)` (with the name
    /// `snapshot.inspect`).
    Call(Node<String>, Vec<Node<Expr>>),
    /// `a + b`, `members except gone`.
    Binary(Op, Box<Node<Expr>>, Box<Node<Expr>>),
    /// `not a`.
    Not(Box<Node<Expr>>),
    /// `quorum-safe(members)`, once it is checked.
    BuiltIn(Box<BuiltInGuard>),
    /// `has-room(members)`, once it is checked.
    Named(Box<NamedGuard>),
}

impl Expr {
    /// `OWNER.NAME`. If no type has such a field, the name is that of a parameter or a let.
    pub(crate) fn dotted(owner: Node<Self>, name: Node<String>) -> Self {
        let is_built_in =
            matches!(&owner.value, Self::Name(word) if !builtin_fields(word).is_empty());
        if is_built_in || is_field(&name.value) {
            return Self::Field(Box::new(owner), name);
        }
        let name = Node::new(Self::Name(name.value), name.span);
        Self::Binary(Op::Of, Box::new(name), Box::new(owner))
    }

    /// The two sides of [`Self::dotted`].
    pub(crate) fn as_dotted(&self) -> Option<(&Node<Self>, &str)> {
        match self {
            Self::Field(owner, field) => Some((owner, &field.value)),
            Self::Binary(Op::Of, name, owner) => match &name.value {
                Self::Name(name) => Some((owner, name)),
                _ => None,
            },
            _ => None,
        }
    }

    /// The expressions directly inside of it.
    pub fn children(&self) -> Vec<&Node<Self>> {
        match self {
            Self::Bool(_)
            | Self::Int(_)
            | Self::Mode(_)
            | Self::Bytes(_)
            | Self::Duration(_)
            | Self::Name(_) => Vec::new(),
            Self::Text(parts) => {
                let values = parts.iter().filter_map(|part| match part {
                    TextPart::Expr(value) => Some(value),
                    TextPart::Literal(_) => None,
                });
                values.collect()
            }
            Self::List(items) | Self::Call(_, items) => items.iter().collect(),
            Self::Field(inner, _) | Self::Not(inner) => vec![inner],
            Self::Binary(_, left, right) => vec![left, right],
            Self::BuiltIn(guard) => guard.arguments.values().collect(),
            // Its arguments only count where its condition has them.
            Self::Named(guard) => {
                std::iter::once(&guard.condition).chain(&guard.otherwise).collect()
            }
        }
    }

    pub fn children_mut(&mut self) -> Vec<&mut Node<Self>> {
        match self {
            Self::Bool(_)
            | Self::Int(_)
            | Self::Mode(_)
            | Self::Bytes(_)
            | Self::Duration(_)
            | Self::Name(_) => Vec::new(),
            Self::Text(parts) => {
                let values = parts.iter_mut().filter_map(|part| match part {
                    TextPart::Expr(value) => Some(value),
                    TextPart::Literal(_) => None,
                });
                values.collect()
            }
            Self::List(items) | Self::Call(_, items) => items.iter_mut().collect(),
            Self::Field(inner, _) | Self::Not(inner) => vec![inner],
            Self::Binary(_, left, right) => vec![left, right],
            Self::BuiltIn(guard) => guard.arguments.values_mut().collect(),
            Self::Named(guard) => {
                let own = std::iter::once(&mut guard.condition).chain(&mut guard.otherwise);
                own.chain(&mut guard.arguments).collect()
            }
        }
    }
}

impl Node<Expr> {
    /// The expression and all expressions in it, from left to right.
    pub fn parts(&self) -> impl Iterator<Item = &Self> {
        let mut open = vec![self];
        std::iter::from_fn(move || {
            let part = open.pop()?;
            open.extend(part.value.children().into_iter().rev());
            Some(part)
        })
    }
}

/// Part of a text.
#[derive(Clone, Debug, PartialEq)]
pub enum TextPart {
    /// Plain text, with escapes resolved.
    Literal(String),
    /// An expression in braces.
    Expr(Node<Expr>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Op {
    /// `+`
    Add,
    /// `-`
    Sub,
    /// `*`
    Mul,
    /// `/`
    Div,
    /// `==`
    Eq,
    /// `!=`
    Ne,
    /// `<`
    Lt,
    /// `<=`
    Le,
    /// `>`
    Gt,
    /// `>=`
    Ge,
    /// `and`
    And,
    /// `or`
    Or,
    /// `union`, of targets.
    Union,
    /// `except`, of targets.
    Except,
    /// `HOSTS where CONDITION`.
    Where,
    /// `CONDITION on HOSTS`.
    On,
    /// `VALUE in LIST`.
    In,
    /// `VALUE not in LIST`.
    NotIn,
    /// `HOST.NAME`: the value that a parameter or a let has on a host. The name is the left side,
    /// so that it is replaced and followed like any other name.
    Of,
}

impl Op {
    /// As written in a runbook.
    pub const fn as_str(self) -> &'static str {
        match self {
            Op::Add => "+",
            Op::Sub => "-",
            Op::Mul => "*",
            Op::Div => "/",
            Op::Eq => "==",
            Op::Ne => "!=",
            Op::Lt => "<",
            Op::Le => "<=",
            Op::Gt => ">",
            Op::Ge => ">=",
            Op::And => "and",
            Op::Or => "or",
            Op::Union => "union",
            Op::Except => "except",
            Op::Where => "where",
            Op::On => "on",
            Op::In => "in",
            Op::NotIn => "not in",
            Op::Of => ".",
        }
    }
}
