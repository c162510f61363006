//! Finds the members whose data may move before their removal, because they stay stopped until then.

use super::host_sets::covers;
use super::safety::{is_member_service, is_word, starts_voter};
use crate::catalogue::Verb;
use crate::checked::{Call, Item, Step, Target};
use crate::expr::Expr;

/// What happens to the members of a step that moves their data away.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fate {
    /// No later step is sure to remove them before a member starts.
    Stay,
    /// They are removed, but a reboot could start one of them before that.
    LeaveEnabled,
    Leave,
}

/// `archive` is a call of `step`.
pub(super) fn fate(body: &[Item], targets: &[Target], step: &Step, archive: &Call) -> Fate {
    let calls = calls_in(body);
    let Some(at) = calls.iter().position(|(_, call)| std::ptr::eq(*call, archive)) else {
        return Fate::Stay;
    };
    let concerns_them = |other: &Step, hosts: &Expr| {
        other.when.is_empty() && covers(targets, hosts, &step.on.value)
    };

    let mut until_start = calls[at..].iter().take_while(|(_, call)| !starts_voter(call));
    let is_removed = until_start.any(|(other, call)| {
        let hosts = call.arguments.get("of").unwrap_or(&other.on);
        call.verb == Verb::RemoveMember && concerns_them(other, &hosts.value)
    });
    if !is_removed {
        return Fate::Stay;
    }

    let is_disabled = calls[..at].iter().any(|(other, call)| {
        call.verb == Verb::Service
            && is_member_service(call)
            && is_word(call, "enabled", "disabled")
            && concerns_them(other, &other.on.value)
    });
    if is_disabled { Fate::Leave } else { Fate::LeaveEnabled }
}

fn calls_in(items: &[Item]) -> Vec<(&Step, &Call)> {
    let mut calls = Vec::new();
    for item in items {
        match item {
            Item::Step(step) => calls.extend(step.calls.iter().map(|call| (&**step, call))),
            Item::Outage { items, .. }
            | Item::Block { items, .. }
            | Item::For { items, .. }
            | Item::ProcedureCall { items, .. } => calls.extend(calls_in(items)),
            Item::Confirm { .. } | Item::Irreversible { .. } | Item::Ensure(_) => {}
        }
    }
    calls
}
