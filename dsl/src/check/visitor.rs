//! Visits everything that a runbook does in order, including outages and procedures.

use super::reporter::ViolationReporter;
use crate::checked::{GuardUse, Item, Step};
use crate::span::Span;

pub(super) trait Visitor<'a> {
    fn reporter(&mut self) -> &mut ViolationReporter<'a>;
    fn visit_step(&mut self, step: &'a Step);
    /// Guards that must hold at this point.
    fn visit_guards(&mut self, guards: &'a [GuardUse]);
    /// Nothing before this can be undone.
    fn visit_irreversible(&mut self, span: Span);
    fn enter_outage(&mut self) {}
    fn leave_outage(&mut self) {}
    fn visit_confirm(&mut self, _: Span) {}
}

pub(super) fn walk<'a>(visitor: &mut impl Visitor<'a>, items: &'a [Item]) {
    for item in items {
        match item {
            Item::Step(step) => visitor.visit_step(step),
            Item::Outage { items, .. } => {
                visitor.enter_outage();
                walk(visitor, items);
                visitor.leave_outage();
            }
            Item::Block { items, .. } | Item::For { items, .. } => walk(visitor, items),
            Item::Confirm { span, .. } => visitor.visit_confirm(*span),
            Item::Irreversible { span, .. } => visitor.visit_irreversible(*span),
            Item::Ensure(guard) => visitor.visit_guards(std::slice::from_ref(guard)),
            Item::ProcedureCall { arguments, items, span, .. } => {
                visitor.reporter().enter_call(*span, arguments);
                walk(visitor, items);
                visitor.reporter().leave_call();
            }
        }
    }
}
