//! The types of `count`, `max`, `min` and `in`, which make one value of several.

use super::checker::Checker;
use super::typing::{Evaluation, is_hosts};
use crate::catalogue::{Function, Type};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op};
use crate::span::{Node, Span};

impl Checker<'_> {
    pub(super) fn type_of_count(
        &mut self,
        values: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Type> {
        match self.type_of(values, evaluation.for_fixed_value())? {
            Type::List(_) | Type::Map(_) | Type::Target | Type::Host | Type::HostOf(_) => {
                return Some(Type::Int);
            }
            Type::Optional(_) => self.report_maybe_unset(values),
            other => self.report_wrong_type(values.span, "hosts, a list or a map", &other),
        }
        None
    }

    /// Reports a wrong number of arguments.
    pub(super) fn report_aggregate_arguments(&mut self, function: Function, span: Span) {
        let name = function.as_str();
        let (message, help) = if function == Function::Count {
            (
                "`count` takes one argument".to_owned(),
                "to count some hosts, write `count(members where CONDITION)`".to_owned(),
            )
        } else {
            (
                format!("`{name}` takes hosts and a value"),
                format!("write `{name}(members, member.db_size)`, for example"),
            )
        };
        let error = Diagnostic::new(Code::MissingArgument, message, span);
        self.report(error.label("wrong number of arguments").help(help));
    }

    /// The type of `max(HOSTS, VALUE)` or `min(HOSTS, VALUE)`.
    pub(super) fn type_of_extreme(
        &mut self,
        hosts: &Node<Expr>,
        value: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Type> {
        let of_hosts = self.type_of(hosts, evaluation.for_fixed_value());
        let for_each_host =
            if evaluation.is_condition() { Evaluation::HostCondition } else { Evaluation::PerHost };
        let of_value = self.for_other_hosts(|checker| checker.type_of(value, for_each_host));

        let of_hosts = of_hosts?;
        if !is_hosts(&of_hosts) {
            self.report_wrong_type(hosts.span, "hosts", &of_hosts);
            return None;
        }
        match of_value? {
            ordered @ (Type::Int | Type::Bytes | Type::Duration | Type::Version) => {
                return Some(ordered);
            }
            Type::Optional(_) => self.report_maybe_unset(value),
            other => {
                let wanted = "a number, a size, a duration or a version";
                self.report_wrong_type(value.span, wanted, &other);
            }
        }
        None
    }

    /// The type of `VALUE in LIST` or `VALUE not in LIST`.
    pub(super) fn type_of_in(
        &mut self,
        op: Op,
        value: &Node<Expr>,
        list: &Node<Expr>,
        evaluation: Evaluation,
    ) -> Option<Type> {
        let of_value = self.type_of_single(value, evaluation);
        let of_list = self.type_of(list, evaluation.for_fixed_value());
        let of_value = of_value?;
        let of_list = of_list?;

        if *of_list.item() == Type::Secret {
            self.report_secret(list.span, "an expression");
            return None;
        }
        if let Expr::List(items) = &list.value {
            for item in items {
                self.check_can_be_equal(value, &of_value, item);
            }
        }
        self.type_of_result(op, (of_value, value), (of_list, list))
    }
}
