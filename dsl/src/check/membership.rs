//! Checks the safety rules for membership changes and maintenance.

use super::host_sets::{
    covers, covers_reachable, is_gone, is_required, is_single_host, named_hosts, step_requires,
};
use super::reporter::ViolationReporter;
use super::safety::{is_member_service, is_word};
use super::visitor::{Visitor, walk};
use crate::catalogue::{GuardName, Verb, VerbEffect};
use crate::checked::{Call, CheckedRunbook, GuardUse, OnFailure, Step, Strategy, Target};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::Span;

pub(super) fn check(runbook: &CheckedRunbook, problems: &mut Vec<Diagnostic>) {
    let targets = named_hosts(runbook);
    let mut check = MembershipCheck {
        reporter: ViolationReporter::new(problems),
        targets: &targets,
        on_failure: runbook.on_failure,
        in_outage: false,
        irreversible: false,
        saved: false,
        unstarted: None,
        defragmented: Vec::new(),
        removed: Vec::new(),
        stopped: Vec::new(),
    };
    walk(&mut check, &runbook.body);
    check.check_removed_are_stopped();
}

/// The state at this point of the runbook.
struct MembershipCheck<'a> {
    reporter: ViolationReporter<'a>,
    targets: &'a [Target],
    on_failure: OnFailure,
    in_outage: bool,
    irreversible: bool,
    /// A snapshot was saved and verified.
    saved: bool,
    /// A member that was added and not started since.
    unstarted: Option<Span>,
    /// Hosts whose members were defragmented.
    defragmented: Vec<&'a Expr>,
    /// Hosts whose members were removed, and where.
    removed: Vec<(&'a Expr, Span)>,
    /// Hosts whose etcd service was stopped and disabled.
    stopped: Vec<&'a Expr>,
}

impl<'a> Visitor<'a> for MembershipCheck<'a> {
    fn reporter(&mut self) -> &mut ViolationReporter<'a> {
        &mut self.reporter
    }

    fn enter_outage(&mut self) {
        self.in_outage = true;
    }

    fn leave_outage(&mut self) {
        self.in_outage = false;
    }

    fn visit_irreversible(&mut self, _: Span) {
        self.irreversible = true;
    }

    /// `save-snapshot` already verifies what it saves, but the author must also say so.
    fn visit_guards(&mut self, guards: &'a [GuardUse]) {
        self.saved |= guards.iter().any(|g| g.demands(GuardName::SnapshotVerified));
    }

    fn visit_step(&mut self, step: &'a Step) {
        for call in &step.calls {
            let effects = call.verb.entry().effects;
            let has = |effect: VerbEffect| effects.contains(&effect);
            if has(VerbEffect::AddsMember) {
                self.check_add(step, call);
            }
            if has(VerbEffect::RemovesMember) {
                self.check_remove(step, call);
            }
            if has(VerbEffect::ChangesPeerUrl) {
                self.check_guarded(step, call, GuardName::MembershipSettled);
                self.check_one_at_a_time(step, call, "members are renamed");
            }
            if has(VerbEffect::PausesMember) {
                self.check_defragment(step, call);
            }
            if has(VerbEffect::DropsHistory) {
                self.check_compact(call);
            }
            // Without `backup`, a single key is undone from the history.
            if has(VerbEffect::WritesKeys)
                && (call.verb != Verb::PutKey || call.arguments.contains_key("backup"))
            {
                self.check_keys(call);
            }
            if has(VerbEffect::ClearsAlarm) && is_word(call, "alarm", "nospace") {
                self.check_disarm(step, call);
            }
            if call.verb == Verb::Service && is_member_service(call) {
                self.visit_service(step, call);
            }
        }
        self.visit_guards(&step.ensures);
    }
}

impl<'a> MembershipCheck<'a> {
    fn visit_service(&mut self, step: &'a Step, call: &Call) {
        if is_word(call, "state", "stopped") {
            if is_word(call, "enabled", "disabled") {
                self.stopped.push(&step.on.value);
            }
        } else {
            self.unstarted = None;
        }
    }

    fn check_add(&mut self, step: &'a Step, call: &Call) {
        let on = self.reporter.target_name(&step.on.value);
        if is_word(call, "kind", "voter") && !self.in_outage {
            self.reporter.report_call(
                Code::VoterAdded,
                call,
                "a voter is added before it has started",
                "counts as a failed voter until it starts",
                "write `add-member as learner`, start it, then `promote-member`".to_owned(),
            );
        }
        if !step_requires(self.targets, step, GuardName::DataDirEmpty) {
            self.reporter.report_call(
                Code::DirtyJoin,
                call,
                "the new member's data directory may not be empty",
                "etcd would start with an old member's data",
                format!("add `require data-dir-empty({on})` to the step"),
            );
        }
        self.check_guarded(step, call, GuardName::MembershipSettled);
        if let Some(first) = self.unstarted {
            self.report_second_add(call.span, first);
            return;
        }
        self.unstarted = Some(call.span);
        // With `rolling 1`, a host finishes all lines before the next one adds its member.
        let mut after = step.calls.iter().skip_while(|c| c.span != call.span);
        let starts = after.any(starts_member);
        let alone = is_single_host(self.targets, &step.on.value);
        let host_by_host = step.strategy == Strategy::Rolling(1);
        if !alone && (!host_by_host || !starts) {
            self.reporter.report(
                Diagnostic::new(
                    Code::SecondAdd,
                    "a second member may be added before the first has started",
                    call.span,
                )
                .label("once for each host")
                .with_label(
                    step.span,
                    if host_by_host {
                        "host by host, but not started in this step"
                    } else {
                        "on all hosts at once"
                    },
                )
                .help("use `rolling 1`, and add `service etcd running` after it in the same step"),
            );
        }
    }

    fn report_second_add(&mut self, span: Span, first: Span) {
        self.reporter.report(
            Diagnostic::new(
                Code::SecondAdd,
                "a second member is added before the first has started",
                span,
            )
            .label("with two members not started, the running ones may not have quorum")
            .with_label(first, "added here and not started since")
            .help("start the first one (`service etcd running`) before you add the next"),
        );
    }

    fn check_remove(&mut self, step: &'a Step, call: &'a Call) {
        let leaving = call.arguments.get("of").map_or(&step.on.value, |of| &of.value);
        let safe =
            is_required(self.targets, &step.requires, GuardName::RemovalSafe, "leaving", leaving);
        if !safe && !self.in_outage {
            self.reporter.report_call(
                Code::MembershipUnguarded,
                call,
                "a member is removed, but nothing protects quorum",
                "may leave too few healthy voters",
                format!(
                    "add `require removal-safe(members, {})` to the step",
                    self.reporter.target_name(leaving)
                ),
            );
        }
        if !call.arguments.contains_key("of") {
            self.check_one_at_a_time(step, call, "members are removed");
        }
        self.check_removal_undo(call);
        self.removed.push((leaving, call.span));
    }

    /// Outside an outage, members can be changed only while all of them are healthy.
    fn check_guarded(&mut self, step: &Step, call: &Call, guard: GuardName) {
        let guarded = step.requires.iter().any(|g| g.demands(guard));
        if guarded || self.in_outage {
            return;
        }
        self.reporter.report_call(
            Code::MembershipUnguarded,
            call,
            "members are changed without a check that all are healthy",
            "if one is already down, this may cost quorum",
            format!("add `require {}(members)` to the step", guard.as_str()),
        );
    }

    fn check_one_at_a_time(&mut self, step: &Step, call: &Call, what: &str) {
        let alone = is_single_host(self.targets, &step.on.value);
        if alone || step.strategy == Strategy::Rolling(1) || self.in_outage {
            return;
        }
        self.reporter.report(
            Diagnostic::new(
                Code::MembershipAtOnce,
                format!("{what} on all hosts at once"),
                call.span,
            )
            .label("once for each host")
            .with_label(step.span, "not one after the other")
            .help("use `rolling 1` to change one member at a time"),
        );
    }

    fn check_defragment(&mut self, step: &'a Step, call: &Call) {
        let on = self.reporter.target_name(&step.on.value);
        let alone = is_single_host(self.targets, &step.on.value);
        let guarded = step_requires(self.targets, step, GuardName::QuorumSafe);
        let one_at_a_time = alone || step.strategy == Strategy::Rolling(1);
        let is_safe = self.in_outage || one_at_a_time && guarded;
        if !is_safe {
            self.reporter.report_call(
                Code::PausesVoters,
                call,
                "members are defragmented, but nothing protects quorum",
                "a member doesn't respond while this runs",
                format!("use `rolling 1`, and add `require quorum-safe({on})` to the step"),
            );
        }
        self.defragmented.push(&step.on.value);
    }

    fn check_compact(&mut self, call: &Call) {
        if !self.saved {
            self.reporter.report_call(
                Code::CompactUnsaved,
                call,
                "history is deleted before a snapshot is saved",
                "old revisions can't be read after this",
                "add `save-snapshot` in an earlier step, and `ensure snapshot-verified` for its file"
                    .to_owned(),
            );
        }
        self.check_history_undo(call);
    }

    fn check_keys(&mut self, call: &Call) {
        if !self.saved {
            self.reporter.report_call(
                Code::KeysUnsaved,
                call,
                "keys are written before a snapshot is saved",
                "nothing could undo this",
                "add `save-snapshot` in an earlier step, and `ensure snapshot-verified` for its file"
                    .to_owned(),
            );
        }
    }

    fn check_disarm(&mut self, step: &Step, call: &Call) {
        let freed = self.defragmented.iter().any(|of| covers(self.targets, of, &step.on.value));
        let has_room = step.requires.iter().any(|g| g.demands(GuardName::BelowQuota));
        if !freed && !has_room {
            self.reporter.report_call(
                Code::DisarmFirst,
                call,
                "the alarm is cleared before space is freed",
                "comes back while a database is at its quota",
                "run `compact`, and `defragment` on every member, before this step; if you have raised the quota instead, add `require below-quota(members)` to the step".to_owned(),
            );
        }
    }

    /// An operator can run `runbook rollback` at any time, but a removed member's process can't
    /// start again.
    fn check_removal_undo(&mut self, call: &Call) {
        if !self.irreversible {
            self.reporter.report_call(
                Code::RollbackPastIrreversible,
                call,
                "a rollback can't bring back a removed member",
                "can't be undone",
                "put `irreversible \"...\"` before the step, and `confirm \"...?\"` above that"
                    .to_owned(),
            );
        }
    }

    fn check_history_undo(&mut self, call: &Call) {
        if self.on_failure == OnFailure::Pause || self.irreversible {
            return;
        }
        self.reporter.report_call(
            Code::RollbackPastIrreversible,
            call,
            "a rollback can't bring back deleted history",
            "can't be undone",
            "write `on failure { pause }`, or put `irreversible \"...\"` before the step"
                .to_owned(),
        );
    }

    /// If the unit stays enabled, the old process comes back at the next boot.
    fn check_removed_are_stopped(&mut self) {
        for (hosts, span) in std::mem::take(&mut self.removed) {
            let stopped = self.stopped.iter().any(|on| covers_reachable(self.targets, on, hosts));
            if stopped || is_gone(self.targets, hosts) {
                continue;
            }
            self.reporter.report(
                Diagnostic::new(
                    Code::RemovedLeftRunning,
                    "the etcd service of a removed member isn't stopped",
                    span,
                )
                .label("keeps restarting, even after a reboot")
                .help(format!(
                    "add `service etcd stopped disabled` in a step on {}; for dead hosts, use `gone(...)`",
                    self.reporter.target_name(hosts)
                )),
            );
        }
    }
}

fn starts_member(call: &Call) -> bool {
    call.verb == Verb::Service && is_member_service(call) && !is_word(call, "state", "stopped")
}
