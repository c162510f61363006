//! Warns of conditions that mean something else than they seem to, and so hold when they shouldn't.

use std::collections::BTreeSet;

use super::checker::Checker;
use super::expansion::Meaning;
use super::host_sets::is_single_host;
use super::typing::is_member_state;
use crate::catalogue::{Function, GuardName, Type};
use crate::checked::{BlockKind, CheckedRunbook, GuardUse, HERE, Item, Let, Parameter};
use crate::codes::Code;
use crate::condition::{HOST, MEMBERS};
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op};
use crate::span::Node;

impl CheckedRunbook {
    /// Every line that has a condition.
    pub(super) fn all_guards(&self) -> Vec<&GuardUse> {
        let mut all: Vec<_> = self.done_when.iter().chain(&self.requires).collect();
        for item in Item::flatten(&self.body) {
            match item {
                Item::Step(step) => all.extend(&step.when),
                Item::Block { kind: BlockKind::When(guards), .. } => all.extend(guards),
                Item::Block { kind: BlockKind::Runbook(called), .. } => {
                    all.extend(&called.done_when)
                }
                _ => {}
            }
        }
        all.extend(self.failure_steps.iter().flat_map(|step| &step.when));
        all.extend(self.guards_during_run());
        all.extend(self.then.iter().flat_map(|then| &then.when));
        all
    }

    /// The guards that are checked between the first step and the end of the run.
    fn guards_during_run(&self) -> Vec<&GuardUse> {
        let steps = Item::steps(&self.body).into_iter().chain(&self.failure_steps);
        let mut all: Vec<_> =
            steps.flat_map(|step| step.requires.iter().chain(&step.ensures)).collect();
        for item in Item::flatten(&self.body) {
            if let Item::Ensure(guard) = item {
                all.push(guard);
            }
        }
        all
    }
}

impl Checker<'_> {
    pub(super) fn check_traps(&mut self, runbook: &CheckedRunbook) {
        for used in runbook.all_guards() {
            for part in used.condition.parts() {
                self.check_negated_probe(runbook, part);
            }
        }

        let changing = changing_lets(&runbook.lets);
        for used in runbook.guards_during_run() {
            // A wait for a fixed value has a warning of its own.
            let is_reported = used.within.is_some() && used.condition.value.is_fixed();
            if !is_reported {
                self.check_kept_values(&changing, &used.condition);
            }
        }
    }

    /// `not succeeds(members, ...)` holds as soon as the command fails on one of them.
    fn check_negated_probe(&mut self, runbook: &CheckedRunbook, part: &Node<Expr>) {
        let Expr::Not(inner) = &part.value else {
            return;
        };
        let Expr::BuiltIn(guard) = &inner.value else {
            return;
        };
        let (GuardName::Succeeds, Some(hosts), Some(program)) =
            (guard.name, guard.arguments.get("hosts"), guard.arguments.get("program"))
        else {
            return;
        };
        if hosts.value.calls(HOST)
            || hosts.value.calls(HERE)
            || is_single_host(&runbook.targets, &hosts.value)
            || names_one_host(runbook, hosts)
        {
            return;
        }

        // Omitted hosts have the span of their guard.
        let hosts = if hosts.span == inner.span {
            "members".to_owned()
        } else {
            self.source_text(hosts.span)
        };
        let program = self.source_text(program.span);
        let message = "this holds as soon as the command fails on one of the hosts";
        self.report_once(
            Diagnostic::new(Code::MisleadingCondition, message, part.span)
                .label("means \"not on all hosts\"")
                .help(format!("for \"on no host\", write `not succeeds({program}) on {hosts}`; to keep this meaning, write `not (succeeds({program}) on {hosts})`")),
        );
    }

    /// In `members where not all-serving`, the guard is about all members, so it selects all or none.
    pub(super) fn check_selecting_guard(&mut self, mut condition: &Node<Expr>) {
        while let Expr::Not(inner) = &condition.value {
            condition = inner;
        }
        let Some(Meaning::BuiltIn { name, hosts: Some(MEMBERS), .. }) =
            self.conditions.meanings.get(&condition.span)
        else {
            return;
        };
        let of_host = format!("{}(host)", name.as_str());
        let message = "this guard is about all members, so `where` selects every host or none";
        self.report_once(
            Diagnostic::new(Code::MisleadingCondition, message, condition.span)
                .label("the same for each host")
                .help(format!("to ask for each host's own member, write `{of_host}`"))
                .replace_with(Some(&of_host)),
        );
    }

    /// Warns of each comparison that only has values from the plan, if one of them can change.
    fn check_kept_values(&mut self, changing: &BTreeSet<&str>, condition: &Node<Expr>) {
        match &condition.value {
            Expr::Named(guard) => return self.check_kept_values(changing, &guard.condition),
            Expr::Not(inner) | Expr::Binary(Op::On, inner, _) => {
                return self.check_kept_values(changing, inner);
            }
            Expr::Binary(Op::And | Op::Or, left, right) => {
                self.check_kept_values(changing, left);
                return self.check_kept_values(changing, right);
            }
            // With `chosen`, the author asks for the value from the plan.
            Expr::BuiltIn(_) => return,
            other if !other.is_fixed() => return,
            _ => {}
        }

        let is_changing = |part: &&Node<Expr>| matches!(&part.value, Expr::Name(name) if changing.contains(name.as_str()));
        let Some(kept) = condition.parts().find(is_changing) else {
            return;
        };
        let name = self.source_text(kept.span);
        let message =
            format!("this doesn't notice a change during the run, because `{name}` is a let");
        self.report_once(
            Diagnostic::new(Code::FixedCondition, message, kept.span)
                .label("has the value from the plan")
                .help("to read it again at each check, write the let's value in the condition itself; if you mean the value from the plan, write `chosen(...)` around the comparison"),
        );
    }
}

/// Whether this names one host: a loop's value or a parameter.
fn names_one_host(runbook: &CheckedRunbook, hosts: &Node<Expr>) -> bool {
    let Expr::Name(name) = &hosts.value else {
        return false;
    };
    let is_list = |p: &Parameter| p.name.value == *name && matches!(p.ty, Type::List(_));
    runbook.targets.iter().all(|target| target.name.value != *name)
        && !runbook.parameters.iter().any(is_list)
}

/// The lets whose values come from something that can change while the run goes on.
fn changing_lets(lets: &[Let]) -> BTreeSet<&str> {
    let mut changing = BTreeSet::new();
    // A let can only use earlier lets.
    for binding in lets {
        let can_change = binding.value.parts().any(|part| match &part.value {
            Expr::Name(name) => changing.contains(name.as_str()),
            Expr::Field(_, field) => is_member_state(&format!("member.{}", field.value)),
            other => [Function::Key, Function::Setting, Function::Output]
                .iter()
                .any(|function| other.calls(function.as_str())),
        });
        if can_change {
            changing.insert(binding.name.value.as_str());
        }
    }
    changing
}
