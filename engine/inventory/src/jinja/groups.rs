//! Answers the usual questions about a group without building its list. A variable is evaluated for
//! each host, so `groups['web'][0]` would otherwise take the square of the group's size.

use std::sync::Arc;

use indexmap::IndexSet;
use minijinja::machinery::ast::{BinOpKind, CallArg, Expr};

use super::Value;
use super::statements::Interpreter;

impl<'a> Interpreter<'a> {
    /// None for any other expression, and for one that has no value. It's then evaluated as usual.
    pub fn look_into_group(&mut self, expression: &'a Expr<'a>) -> Option<Value> {
        let name = |host: &String| Value::from(host.as_str());
        match expression {
            Expr::GetItem(item) => {
                let hosts = self.group(&item.expr)?;
                let index = self.choosing(|this| this.plain(&item.subscript_expr))?;
                let Value::Int(index) = index else { return None };
                hosts.get_index(usize::try_from(index).ok()?).map(name)
            }
            Expr::Filter(filter) if filter.args.is_empty() => {
                let hosts = self.group(filter.expr.as_ref()?)?;
                match filter.name {
                    "first" => hosts.first().map(name),
                    "last" => hosts.last().map(name),
                    "length" | "count" => Some(hosts.len().into()),
                    _ => None,
                }
            }
            Expr::BinOp(binary) if matches!(binary.op, BinOpKind::In) => {
                let hosts = self.group(&binary.right)?;
                let Value::Text(host) = self.plain(&binary.left)? else { return None };
                Some(hosts.contains(&*host).into())
            }
            Expr::Call(call) => match (&call.expr, &call.args[..]) {
                (Expr::GetAttr(method), [CallArg::Pos(host)]) if method.name == "index" => {
                    let hosts = self.group(&method.expr)?;
                    let Value::Text(host) = self.plain(host)? else { return None };
                    hosts.get_index_of(&*host).map(Value::from)
                }
                _ => None,
            },
            _ => None,
        }
    }

    /// The hosts of `groups.NAME` or `groups[NAME]`.
    fn group(&mut self, expression: &'a Expr<'a>) -> Option<Arc<IndexSet<String>>> {
        let is_groups = |owner: &Expr<'_>| matches!(owner, Expr::Var(name) if name.id == "groups");
        let (owner, name) = match expression {
            Expr::GetAttr(field) if is_groups(&field.expr) => (&field.expr, field.name.into()),
            Expr::GetItem(item) if is_groups(&item.expr) => {
                (&item.expr, self.choosing(|this| this.plain(&item.subscript_expr))?)
            }
            _ => return None,
        };
        match (self.plain(owner)?, name) {
            (Value::Names(groups), Value::Text(name)) => groups.shared_list(&name),
            _ => None,
        }
    }

    /// The value of a constant or a name. Unlike other expressions, these may be evaluated twice.
    fn plain(&mut self, expression: &'a Expr<'a>) -> Option<Value> {
        match expression {
            Expr::Const(_) | Expr::Var(_) => self.eval(expression).ok(),
            _ => None,
        }
    }
}
