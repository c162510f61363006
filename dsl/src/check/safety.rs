//! Checks the safety rules for quorum, data and rollback. No host is known at this point.

use super::analysis::MemberStop;
use super::host_sets::{covers, is_single_host, named_hosts, step_requires};
use super::leaving::{Fate, fate};
use super::reporter::ViolationReporter;
use super::verbs::{is_etcd, may_be_etcd};
use super::visitor::{Visitor, walk};
use crate::catalogue::{GuardName, Verb};
use crate::checked::{
    Call, CheckedRunbook, GuardUse, Item, Loop, OnFailure, Step, Strategy, Target,
};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::Span;

/// Returns the steps that stop members.
pub(super) fn check(runbook: &CheckedRunbook, problems: &mut Vec<Diagnostic>) -> Vec<MemberStop> {
    let targets = named_hosts(runbook);
    let mut check = SafetyCheck {
        reporter: ViolationReporter::new(problems),
        targets: &targets,
        body: &runbook.body,
        on_failure: runbook.on_failure,
        snapshots: SnapshotChecks::default(),
        removed: Vec::new(),
        in_outage: false,
        stopped: false,
        restored: None,
        confirmed: false,
        irreversible: None,
        stops: Vec::new(),
    };
    check.visit_guards(&runbook.requires);
    walk(&mut check, &runbook.body);
    if check.irreversible.is_none() && runbook.on_failure == OnFailure::RollbackBeforeIrreversible {
        let end = runbook.body.iter().map(item_span).next_back().unwrap_or_default();
        check.reporter.report(
            Diagnostic::new(
                Code::NothingIrreversible,
                "`rollback before irreversible` needs an `irreversible` line, and the runbook has none",
                end,
            )
            .label("nothing up to here is `irreversible`")
            .help("write `on failure { rollback }`, or mark the point with `irreversible \"...\"`"),
        );
    }
    check.stops
}

/// Checks of snapshots that always run.
#[derive(Clone, Default)]
struct SnapshotChecks<'a> {
    /// Paths that `snapshot-verified` checks.
    verified: Vec<&'a Expr>,
    /// `snapshot-fits` is required.
    fits: bool,
    uploads: Vec<Upload<'a>>,
    trial_restores: Vec<TrialRestore<'a>>,
}

#[derive(Clone)]
struct Upload<'a> {
    source: &'a Expr,
    dest: &'a Expr,
}

#[derive(Clone)]
struct TrialRestore<'a> {
    path: &'a Expr,
    hosts: &'a Expr,
}

/// The state at this point of the runbook.
struct SafetyCheck<'a> {
    reporter: ViolationReporter<'a>,
    targets: &'a [Target],
    body: &'a [Item],
    on_failure: OnFailure,
    snapshots: SnapshotChecks<'a>,
    /// Hosts whose members were removed unconditionally.
    removed: Vec<&'a Expr>,
    in_outage: bool,
    /// Members were stopped in this outage.
    stopped: bool,
    /// A data directory was restored, and no member has started since.
    restored: Option<Span>,
    confirmed: bool,
    irreversible: Option<Span>,
    stops: Vec<MemberStop>,
}

impl<'a> Visitor<'a> for SafetyCheck<'a> {
    fn reporter(&mut self) -> &mut ViolationReporter<'a> {
        &mut self.reporter
    }

    fn enter_outage(&mut self) {
        self.in_outage = true;
        self.stopped = false;
    }

    fn leave_outage(&mut self) {
        self.in_outage = false;
    }

    fn visit_guards(&mut self, guards: &'a [GuardUse]) {
        for guard in guards {
            let verified = guard.implied(GuardName::SnapshotVerified, true);
            let paths = verified.filter_map(|verified| verified.arguments.get("path"));
            self.snapshots.verified.extend(paths.map(|path| &path.value));
            self.snapshots.fits |= guard.demands(GuardName::SnapshotFits);
        }
    }

    fn visit_confirm(&mut self, span: Span) {
        self.confirmed = true;
        if self.in_outage && self.stopped {
            self.reporter.report(
                Diagnostic::new(Code::ConfirmInOutage, "the question is asked while members are stopped", span)
                    .label("the outage lasts until someone answers")
                    .help("ask before the outage: `confirm \"...?\"` above it, and `irreversible \"...\"` here"),
            );
        }
    }

    fn visit_irreversible(&mut self, span: Span) {
        if !self.confirmed {
            self.reporter.report(
                Diagnostic::new(Code::IrreversibleUnconfirmed, "no one is asked to confirm this", span)
                    .label("can't be undone from here on")
                    .help("add `confirm \"...?\"` before the first member stops, or write `irreversible confirm \"...?\"`"),
            );
        }
        if self.on_failure == OnFailure::Rollback {
            self.reporter.report(
                Diagnostic::new(
                    Code::RollbackPastIrreversible,
                    "`on failure { rollback }` isn't possible after this",
                    span,
                )
                .label("no rollback past this point")
                .help("write `on failure { rollback before irreversible, else pause }`"),
            );
        }
        self.irreversible.get_or_insert(span);
    }

    fn visit_step(&mut self, step: &'a Step) {
        if step.when.is_empty() {
            self.visit_calls(step);
            return;
        }
        // A step that may be skipped proves nothing for later ones.
        let before = self.snapshots.clone();
        self.visit_calls(step);
        self.snapshots = before;
    }
}

impl<'a> SafetyCheck<'a> {
    fn visit_calls(&mut self, step: &'a Step) {
        self.visit_guards(&step.requires);
        for call in &step.calls {
            // If the unit's name has a value in it, the planner applies these rules.
            let is_certain = call.verb != Verb::Service || is_member_service(call);
            if is_certain && stops_voter(call) && !self.is_removed(&step.on.value) {
                self.record_stop(step, call);
                self.check_stop(step, call);
            }
            match call.verb {
                Verb::Archive | Verb::Restore => self.check_data_change(step, call),
                Verb::Upload => {
                    if let (Some(source), Some(dest)) =
                        (call.arguments.get("source"), call.arguments.get("dest"))
                    {
                        self.snapshots
                            .uploads
                            .push(Upload { source: &source.value, dest: &dest.value });
                    }
                }
                Verb::TrialRestore => {
                    let path = call.arguments.get("path");
                    self.snapshots.trial_restores.extend(
                        path.map(|path| TrialRestore { path: &path.value, hosts: &step.on.value }),
                    );
                }
                Verb::Configure => self.check_configure(step, call),
                Verb::RemoveMember if step.when.is_empty() => {
                    let of = call.arguments.get("of");
                    self.removed.push(of.map_or(&step.on.value, |of| &of.value));
                }
                _ => {}
            }
            if starts_voter(call) || matches!(call.verb, Verb::Reboot | Verb::Move) {
                self.check_start(call);
            }
            if let (Some(point), Some(undo)) =
                (self.irreversible, call.undo.as_ref().and_then(|u| u.first()))
                && !step.undo_on_failure
            {
                self.reporter.report(
                    Diagnostic::new(
                        Code::UndoAfterIrreversible,
                        "this `undo` would never run",
                        undo.span,
                    )
                    .label("after the point of no return")
                    .with_label(point, "nothing can be undone after this")
                    .help("remove the `undo`, or move the step above `irreversible`"),
                );
            }
        }
        self.visit_guards(&step.ensures);
    }

    fn check_stop(&mut self, step: &Step, call: &Call) {
        if self.in_outage {
            self.stopped = true;
            return;
        }
        let rolling = step.strategy != Strategy::Parallel
            || matches!(&step.on.value, Expr::Name(name) if super::loops::is_loop_host(name));
        let guarded = self.is_guarded(step, call);
        // `archive` outside an outage has its own code.
        if (rolling && guarded) || call.verb == Verb::Archive {
            return;
        }
        let on = self.reporter.target_name(&step.on.value);
        let help = match (rolling, guarded) {
            (true, _) => format!("add `require quorum-safe({on})` to the step"),
            (false, true) => "make the step `rolling 1` or `rolling quorum-safe`".to_owned(),
            (false, false) => format!(
                "make the step `rolling 1` and add `require quorum-safe({on})` to it; or put it in `outage \"why\" {{ ... }}`"
            ),
        };
        self.reporter.report(
            Diagnostic::new(
                Code::StopsVoters,
                "members stop outside an outage, but nothing protects quorum",
                call.span,
            )
            .label("may cost quorum")
            .with_label(
                step.span,
                if rolling {
                    "host by host, but without the guard"
                } else {
                    "on all hosts at once"
                },
            )
            .help(help),
        );
    }

    fn is_guarded(&self, step: &Step, call: &Call) -> bool {
        // Hosts without a member can reboot too, so the guard needn't name them. The planner refuses
        // hosts with an etcd that the run doesn't know.
        step_requires(self.targets, step, GuardName::QuorumSafe)
            || (call.verb == Verb::Reboot && step.requires.iter().any(protects_quorum))
    }

    fn record_stop(&mut self, step: &Step, call: &Call) {
        let last = step.calls.iter().rfind(|call| stops_voter(call) || starts_voter(call));
        self.stops.push(MemberStop {
            step: step.span,
            line: self.reporter.outermost_call().unwrap_or(step.span),
            hosts: step.on.span,
            strategy: step.strategy,
            is_single_host: is_single_host(self.targets, &step.on.value),
            is_guarded: self.is_guarded(step, call),
            stays_stopped: last.is_some_and(|call| {
                call.verb == Verb::Archive || is_word(call, "state", "stopped")
            }),
        });
    }

    fn check_data_change(&mut self, step: &Step, call: &'a Call) {
        let on = self.reporter.target_name(&step.on.value);
        // The remaining members have all data of a removed one.
        let removed = call.verb == Verb::Archive
            && (self.is_removed(&step.on.value) || self.check_later_removal(step, call));
        if !self.in_outage && !removed {
            self.reporter.report_call(
                Code::DataOutsideOutage,
                call,
                "members' data is moved or replaced outside an outage",
                "every member is down during this",
                "put all steps from stop to start in `outage \"why\" { ... }`".to_owned(),
            );
        }
        if self.snapshots.verified.is_empty() && !removed {
            self.reporter.report_call(
                Code::DataWithoutSnapshot,
                call,
                "data is moved or replaced without a verified snapshot",
                "the snapshot may be damaged",
                "add `require snapshot-verified(snapshot)` above the first step".to_owned(),
            );
        }
        if !step_requires(self.targets, step, GuardName::AllStopped) {
            self.reporter.report_call(
                Code::DataWhileRunning,
                call,
                "the members may still be running",
                "a running member would keep writing",
                format!("add `require all-stopped({on})` to the step"),
            );
        }
        if call.verb == Verb::Restore {
            self.check_restore(step, call);
        }
    }

    /// Returns whether a later step removes the members whose data this call moves away.
    fn check_later_removal(&mut self, step: &Step, call: &Call) -> bool {
        let fate = fate(self.body, self.targets, step, call);
        // An outage with a verified snapshot allows any change of data.
        let is_allowed_anyway = self.in_outage && !self.snapshots.verified.is_empty();
        if fate == Fate::LeaveEnabled && !is_allowed_anyway {
            self.reporter.report_call(
                Code::DataWhileRunning,
                call,
                "after a reboot, etcd would start without data before its member is removed",
                "the cluster still lists this member",
                "stop it with `service etcd stopped disabled`".to_owned(),
            );
        }
        fate != Fate::Stay
    }

    fn check_restore(&mut self, step: &Step, call: &'a Call) {
        self.restored = Some(call.span);
        let on = self.reporter.target_name(&step.on.value);
        if !self.snapshots.fits {
            self.reporter.report_call(
                Code::RestoreUnfit,
                call,
                "the members' etcd may be too old for the snapshot",
                "may come from a newer etcd",
                format!("add `require snapshot-fits({on}, snapshot)` above the first step"),
            );
        }
        let Some(source) = call.arguments.get("source").map(|s| &s.value) else {
            return;
        };
        let mut trials = self.snapshots.trial_restores.iter();
        let tried =
            trials.any(|t| t.path == source && covers(self.targets, t.hosts, &step.on.value));
        if !tried {
            self.reporter.report_call(
                Code::RestoreUntried,
                call,
                "the file has had no trial restore",
                "this would be its first restore on these hosts",
                "add `trial-restore` of the same file in a step before anything stops".to_owned(),
            );
        }
        let verified = &self.snapshots.verified;
        let mut uploads = self.snapshots.uploads.iter();
        let proven = uploads.any(|u| u.dest == source && verified.contains(&u.source));
        if !proven && !verified.is_empty() {
            self.reporter.report_call(
                Code::RestoreOtherFile,
                call,
                "the restored file isn't the one that was verified",
                "comes from elsewhere",
                "`upload` the file from the path in `snapshot-verified` to the path that `restore` reads"
                    .to_owned(),
            );
        }
    }

    fn check_start(&mut self, call: &Call) {
        let Some(restored) = self.restored.take() else {
            return;
        };
        // Whatever `on failure` says, an operator can still run `runbook rollback`.
        if self.irreversible.is_none() {
            self.reporter.report(
                Diagnostic::new(
                    Code::ReversibleStart,
                    "a rollback after this would lose what clients write",
                    call.span,
                )
                .label("clients may write from here on")
                .with_label(restored, "onto the data restored here")
                .help("put `irreversible \"...\"` before the step that starts the members"),
            );
        }
    }

    fn check_configure(&mut self, step: &Step, call: &Call) {
        let new =
            call.arguments.get("state").is_some_and(|s| s.value == Expr::Name("new".to_owned()));
        let safe = step_requires(self.targets, step, GuardName::ClusterAbsent)
            || step
                .when
                .iter()
                .any(|w| w.implied(GuardName::ClusterFormed, false).next().is_some())
            || step.when.iter().any(|w| w.demands(GuardName::ClusterAbsent));
        if new && !safe {
            let on = self.reporter.target_name(&step.on.value);
            self.reporter.report_call(
                Code::NewStateFormed,
                call,
                "a member of an existing cluster would bootstrap a new one",
                "`new`, but the cluster may already exist",
                format!("add `require cluster-absent({on})` to the step, or `when not cluster-formed({on})` to its head"),
            );
        }
    }

    /// Whether the members on these hosts were removed from the cluster.
    fn is_removed(&self, hosts: &Expr) -> bool {
        let mut removed = self.removed.iter();
        removed.any(|of| covers(self.targets, of, hosts))
    }
}

fn protects_quorum(guard: &GuardUse) -> bool {
    guard.demands(GuardName::QuorumSafe)
}

pub(super) fn stops_voter(call: &Call) -> bool {
    use crate::catalogue::VerbEffect::{ArchivesData, StopsVoter};

    if call.verb == Verb::Service {
        let name = call.arguments.get("name");
        let stops = is_word(call, "state", "stopped") || is_word(call, "state", "restarted");
        return stops && name.is_some_and(|name| may_be_etcd(&name.value));
    }
    let effects = call.verb.entry().effects;
    effects.contains(&StopsVoter) || effects.contains(&ArchivesData)
}

pub(super) fn starts_voter(call: &Call) -> bool {
    call.verb == Verb::Service
        && is_member_service(call)
        && (is_word(call, "state", "running") || is_word(call, "state", "restarted"))
}

pub(super) fn is_member_service(call: &Call) -> bool {
    call.arguments.get("name").is_some_and(|n| is_etcd(&n.value))
}

pub(super) fn is_word(call: &Call, argument: &str, word: &str) -> bool {
    call.arguments.get(argument).is_some_and(|a| a.value == Expr::Name(word.to_owned()))
}

fn item_span(item: &Item) -> Span {
    match item {
        Item::Step(step) => step.span,
        Item::Outage { span, .. }
        | Item::For { head: Loop { span, .. }, .. }
        | Item::Confirm { span, .. }
        | Item::Block { span, .. }
        | Item::Irreversible { span, .. }
        | Item::ProcedureCall { span, .. } => *span,
        Item::Ensure(guard) => guard.span,
    }
}
