//! Compares sets of hosts without an inventory, from the expressions alone.

use crate::catalogue::{Function, GuardName, Type};
use crate::checked::{CheckedRunbook, Conversion, GuardUse, Parameter, Step, Target};
use crate::condition::MEMBERS;
use crate::expr::{Expr, Op};
use crate::span::Node;

/// All targets, and each host parameter as a target in its group.
pub(super) fn named_hosts(runbook: &CheckedRunbook) -> Vec<Target> {
    let chosen = runbook.parameters.iter().filter_map(parameter_target);
    chosen.chain(runbook.targets.iter().cloned()).collect()
}

/// A parameter of type `host(GROUP)` is at most one host of that group.
fn parameter_target(parameter: &Parameter) -> Option<Target> {
    let ty = match &parameter.ty {
        Type::Optional(inner) => inner.as_ref(),
        other => other,
    };
    let (group, counts) = match ty {
        Type::HostOf(group) => (group, vec![1]),
        Type::List(of) => match of.as_ref() {
            Type::HostOf(group) => (group, Vec::new()),
            _ => return None,
        },
        _ => return None,
    };
    let span = parameter.name.span;
    let word = Node::new(Expr::Name(group.clone()), span);
    let function = Node::new(Function::Group.as_str().to_owned(), span);
    Some(Target {
        name: parameter.name.clone(),
        hosts: Node::new(Expr::Call(function, vec![word]), span),
        counts,
        may_be_empty: false,
    })
}

/// Whether `all` is known to contain every host of `some`.
pub(super) fn covers(targets: &[Target], all: &Expr, some: &Expr) -> bool {
    // The planner counts every member that the runbook works on among the cluster's members.
    if all == some || all.calls(MEMBERS) {
        return true;
    }
    // A conversion has the same hosts as its value.
    if let Expr::Call(name, arguments) = all
        && Conversion::parse(&name.value).is_some()
        && let Some(value) = arguments.first()
        && covers(targets, &value.value, some)
    {
        return true;
    }
    if let Expr::Binary(Op::Union, a, b) = all
        && (covers(targets, &a.value, some) || covers(targets, &b.value, some))
    {
        return true;
    }
    // Resolve the name.
    if let (Expr::Name(name), Expr::Call(..)) = (all, some)
        && hosts_of_target(targets, name).is_some_and(|of| covers(targets, of, some))
    {
        return true;
    }
    match some {
        // Targets are declared above their use, so this terminates.
        Expr::Name(name) => {
            hosts_of_target(targets, name).is_some_and(|of| covers(targets, all, of))
        }
        // A group can have the same name as a target.
        Expr::Call(name, _) if name.value == "group" => false,
        // These members are on none of the hosts.
        Expr::Call(name, _) if name.value == "lost" => false,
        Expr::Call(_, arguments) => arguments.iter().any(|a| covers(targets, all, &a.value)),
        Expr::Binary(Op::Except | Op::Where, from, _) => covers(targets, all, &from.value),
        Expr::Binary(Op::Union | Op::Or, a, b) => {
            covers(targets, all, &a.value) && covers(targets, all, &b.value)
        }
        _ => false,
    }
}

fn hosts_of_target<'a>(targets: &'a [Target], name: &str) -> Option<&'a Expr> {
    let target = targets.iter().find(|t| t.name.value == *name);
    target.map(|t| &t.hosts.value)
}

/// Whether a guard is required for all of these hosts. `argument` is the one that names them.
pub(super) fn is_required(
    targets: &[Target],
    guards: &[GuardUse],
    guard: GuardName,
    argument: &str,
    hosts: &Expr,
) -> bool {
    let required = guards.iter().flat_map(|used| used.implied(guard, true));
    let mut covered = required.filter_map(|required| required.arguments.get(argument));
    covered.any(|all| covers(targets, &all.value, hosts))
}

/// Whether a step requires a guard for all of its hosts.
pub(super) fn step_requires(targets: &[Target], step: &Step, guard: GuardName) -> bool {
    is_required(targets, &step.requires, guard, "members", &step.on.value)
}

/// Whether this is at most one host, whatever the inventory says.
pub(super) fn is_single_host(targets: &[Target], hosts: &Expr) -> bool {
    match hosts {
        Expr::Call(name, _) if Conversion::parse(&name.value) == Some(Conversion::Host) => true,
        Expr::Call(name, _) => {
            matches!(name.value.as_str(), "first" | "leader" | "best" | "furthest")
        }
        Expr::Name(name) => targets.iter().any(|t| {
            t.name.value == *name && (t.counts == [1] || is_single_host(targets, &t.hosts.value))
        }),
        Expr::Binary(Op::Except | Op::Where, from, _) => is_single_host(targets, &from.value),
        Expr::Binary(Op::Or, a, b) => {
            is_single_host(targets, &a.value) && is_single_host(targets, &b.value)
        }
        _ => false,
    }
}

/// Whether these are only hosts that don't answer.
pub(super) fn is_gone(targets: &[Target], hosts: &Expr) -> bool {
    match hosts {
        Expr::Call(name, _) => matches!(name.value.as_str(), "gone" | "lost"),
        Expr::Name(name) => hosts_of_target(targets, name).is_some_and(|of| is_gone(targets, of)),
        Expr::Binary(Op::Except | Op::Where, from, _) => is_gone(targets, &from.value),
        Expr::Binary(Op::Union | Op::Or, a, b) => {
            is_gone(targets, &a.value) && is_gone(targets, &b.value)
        }
        _ => false,
    }
}

/// Whether `all` contains every host of `some` that answers.
pub(super) fn covers_reachable(targets: &[Target], all: &Expr, some: &Expr) -> bool {
    if covers(targets, all, some) || is_gone(targets, some) {
        return true;
    }
    match all {
        Expr::Name(name) => {
            hosts_of_target(targets, name).is_some_and(|of| covers_reachable(targets, of, some))
        }
        Expr::Binary(Op::Except, from, excluded) => {
            is_gone(targets, &excluded.value) && covers(targets, &from.value, some)
        }
        _ => false,
    }
}
