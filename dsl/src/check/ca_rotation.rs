//! Checks CA rotations: at every moment, each member must trust the certificates of the others.

use super::host_sets::{covers, is_required, named_hosts};
use super::reporter::ViolationReporter;
use super::safety::{is_member_service, is_word};
use super::visitor::{Visitor, walk};
use crate::catalogue::{GuardName, Verb};
use crate::checked::{Call, CheckedRunbook, GuardUse, Step, Target};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::Span;

pub(super) fn check(runbook: &CheckedRunbook, problems: &mut Vec<Diagnostic>) {
    let targets = named_hosts(runbook);
    let mut check = CaRotationCheck {
        reporter: ViolationReporter::new(problems),
        targets: &targets,
        irreversible: false,
        done: Vec::new(),
        dropped: None,
    };
    walk(&mut check, &runbook.body);
    if let Some((span, hosts)) = check.dropped
        && !check
            .has_done(&[RotationStep::Drop, RotationStep::Install, RotationStep::Restart], hosts)
    {
        check.reporter.report(
            Diagnostic::new(
                Code::CaKept,
                "the old CA is dropped here, but the members still trust it",
                span,
            )
            .label("members read their CA file only when they start")
            .help("add a `rolling 1` step after it, with `install-certificates` and `service etcd restarted`"),
        );
    }
}

/// A stage of a CA rotation.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RotationStep {
    Add,
    Switch,
    Issue,
    Drop,
    Install,
    Restart,
    /// `certificates-served` holds.
    Verify,
}

struct CaRotationCheck<'a> {
    reporter: ViolationReporter<'a>,
    targets: &'a [Target],
    irreversible: bool,
    /// Stages that always run, in order, and their hosts.
    done: Vec<(RotationStep, &'a Expr)>,
    /// Where an old CA is dropped, and on which hosts.
    dropped: Option<(Span, &'a Expr)>,
}

impl<'a> Visitor<'a> for CaRotationCheck<'a> {
    fn reporter(&mut self) -> &mut ViolationReporter<'a> {
        &mut self.reporter
    }

    fn visit_irreversible(&mut self, _: Span) {
        self.irreversible = true;
    }

    fn visit_guards(&mut self, guards: &'a [GuardUse]) {
        let served =
            guards.iter().flat_map(|used| used.implied(GuardName::CertificatesServed, true));
        for guard in served {
            let of = guard.arguments.get("members");
            self.done.extend(of.map(|m| (RotationStep::Verify, &m.value)));
        }
    }

    fn visit_step(&mut self, step: &'a Step) {
        let before = self.done.len();
        self.visit_guards(&step.requires);
        for call in &step.calls {
            self.visit_call(step, call);
        }
        self.visit_guards(&step.ensures);
        if !step.when.is_empty() {
            // A step that may be skipped proves nothing for later ones.
            self.done.truncate(before);
        }
    }
}

impl<'a> CaRotationCheck<'a> {
    fn visit_call(&mut self, step: &'a Step, call: &'a Call) {
        let on = &step.on.value;
        let done = match call.verb {
            Verb::RotateCa if is_word(call, "to", "add") => RotationStep::Add,
            Verb::RotateCa if is_word(call, "to", "switch") => {
                self.check_switch(on, call);
                RotationStep::Switch
            }
            Verb::RotateCa => {
                self.check_drop(step, call);
                self.dropped = Some((call.span, on));
                RotationStep::Drop
            }
            Verb::IssueCertificates => RotationStep::Issue,
            Verb::InstallCertificates => RotationStep::Install,
            // `if changed` proves nothing: an earlier run may have installed the files and stopped
            // before the restart.
            Verb::Service if is_member_service(call) && is_restart(call) => RotationStep::Restart,
            _ => return,
        };
        self.done.push((done, on));
    }

    /// Whether all of these stages ran on all of the hosts, in this order.
    fn has_done(&self, wanted: &[RotationStep], hosts: &Expr) -> bool {
        let mut wanted = wanted.iter().peekable();
        for (done, on) in &self.done {
            if wanted.peek() == Some(&done) && covers(self.targets, on, hosts) {
                wanted.next();
            }
        }
        wanted.peek().is_none()
    }

    fn check_switch(&mut self, on: &Expr, call: &Call) {
        if self.has_done(&[RotationStep::Add, RotationStep::Install, RotationStep::Restart], on) {
            return;
        }
        self.reporter.report(
            Diagnostic::new(
                Code::CaUntrusted,
                "the new CA would issue certificates that the members don't trust yet",
                call.span,
            )
            .label("members would refuse each other")
            .help("add before it: `rotate-ca add`, then a `rolling 1` step with `install-certificates` and `service etcd restarted`"),
        );
    }

    fn check_drop(&mut self, step: &Step, call: &Call) {
        let on = &step.on.value;
        let sequence = [RotationStep::Switch, RotationStep::Issue, RotationStep::Install];
        let reissued = self.has_done(&sequence, on);
        let proven =
            is_required(self.targets, &step.requires, GuardName::CertificatesServed, "members", on);
        if !reissued || !proven {
            let help = if reissued {
                format!(
                    "add `require certificates-served({})` to the step",
                    self.reporter.target_name(on)
                )
            } else {
                "add before it: `rotate-ca switch`, `issue-certificates`, and `install-certificates` on every member"
                    .to_owned()
            };
            self.reporter.report(
                Diagnostic::new(
                    Code::CaInUse,
                    "the old CA is dropped, but members may still use its certificates",
                    call.span,
                )
                .label("the others would refuse a member with an old certificate")
                .help(help),
            );
        }
        if !self.irreversible {
            self.reporter.report(
                Diagnostic::new(
                    Code::CaReversible,
                    "a rollback after this would bring back certificates that members refuse",
                    call.span,
                )
                .label("the old CA is no longer trusted from here on")
                .help("put `irreversible \"...\"` before the step"),
            );
        }
    }
}

fn is_restart(call: &Call) -> bool {
    is_word(call, "state", "restarted") && !call.arguments.contains_key("if")
}
