//! `here` in conditions. The control node isn't a host: runbook only runs shell commands there.

use super::checker::Checker;
use crate::catalogue::{Function, GuardName};
use crate::checked::{CheckedRunbook, HERE};
use crate::codes::Code;
use crate::condition::HOST;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op};
use crate::span::Node;

impl Checker<'_> {
    pub(super) fn check_here(&mut self, runbook: &CheckedRunbook) {
        let conditions = runbook.all_guards().into_iter().map(|used| &used.condition);
        let targets = runbook.targets.iter().map(|target| &target.hosts);
        let lets = runbook.lets.iter().map(|binding| &binding.value);
        for expression in conditions.chain(targets).chain(lets) {
            self.check_here_in(runbook, expression, false);
        }
    }

    /// `is_current` says whether `host` may be the control node.
    fn check_here_in(&mut self, runbook: &CheckedRunbook, node: &Node<Expr>, is_current: bool) {
        if let Some((value, hosts)) = node.value.as_binding() {
            self.check_here_in(runbook, hosts, is_current);
            return self.check_here_in(runbook, value, may_be_here(hosts, is_current));
        }

        let needs_host = match &node.value {
            Expr::BuiltIn(guard) if guard.name == GuardName::Succeeds => {
                let hosts = guard.arguments.get("hosts");
                let is_here = hosts.is_some_and(|hosts| may_be_here(hosts, is_current));
                for value in guard.arguments.values() {
                    self.check_here_in(runbook, value, is_here);
                }
                return;
            }
            Expr::BuiltIn(guard) => {
                let mut values = guard.arguments.values();
                values.any(|value| may_be_here(value, is_current))
            }
            Expr::Field(owner, _) => match &owner.value {
                Expr::Name(name) => is_current && (name == "host" || name == "member"),
                _ => may_be_here(owner, is_current),
            },
            Expr::Name(name) => {
                let mut lets = runbook.lets.iter();
                is_current
                    && lets.any(|l| l.name.value == *name && l.per_host && l.program().is_none())
            }
            other => is_current && other.calls(Function::Setting.as_str()),
        };
        if needs_host {
            let message = "runbook can only run shell commands on `here`";
            self.report_once(
                Diagnostic::new(Code::HostNameOutsideStep, message, node.span)
                    .label("needs a host")
                    .help("use `succeeds(here, \"...\")` or `output(\"...\") == ... on here`, or add the control node to the inventory with `ansible_connection=local`"),
            );
            return;
        }
        for child in node.value.children() {
            self.check_here_in(runbook, child, is_current);
        }
    }
}

fn may_be_here(hosts: &Node<Expr>, is_current: bool) -> bool {
    match &hosts.value {
        Expr::Call(name, _) if name.value == HERE => true,
        Expr::Call(name, _) if name.value == HOST => is_current,
        Expr::Call(_, arguments) => {
            arguments.iter().take(1).any(|from| may_be_here(from, is_current))
        }
        Expr::Binary(Op::Union, a, b) => may_be_here(a, is_current) || may_be_here(b, is_current),
        Expr::Binary(Op::Except | Op::Where, from, _) => may_be_here(from, is_current),
        _ => false,
    }
}
