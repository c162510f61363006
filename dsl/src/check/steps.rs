//! Checks steps: hosts, options and lines.

use std::collections::BTreeSet;

use super::checker::Checker;
use super::typing::{Evaluation, is_hosts, with_article};
use super::verbs::{is_etcd, may_be_etcd};
use crate::ast::{self, StepOption};
use crate::catalogue::Verb;
use crate::checked::{Call, HERE, OnUnreachable, Step, StepNumber, Strategy};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::{Expr, Op};
use crate::span::Node;

impl Checker<'_> {
    pub(super) fn check_step(&mut self, step: &ast::Step) -> Option<Step> {
        self.host_values.clear();
        self.type_of(&step.title, Evaluation::Once);
        let is_here = matches!(&step.on.value, Expr::Name(name) if name == "here" && self.scope.peek(name).is_none());
        let has_hosts = is_here || self.check_step_hosts(step);
        let mut out = Step {
            title: step.title.clone(),
            on: step.on.clone(),
            strategy: Strategy::default(),
            says_parallel: false,
            leader_last: false,
            timeout: None,
            retry: None,
            on_unreachable: OnUnreachable::default(),
            computed: Vec::new(),
            undo_on_failure: false,
            warn_on_failure: false,
            when: Vec::new(),
            requires: Vec::new(),
            ensures: Vec::new(),
            calls: Vec::new(),
            host_values: BTreeSet::new(),
            span: step.head.span,
        };
        self.conditions.is_in_step = !is_here;
        self.check_options(step, &mut out);
        self.step_hosts = Some(step.on.value.clone());
        for name in super::outputs::names_given_by(step) {
            self.scope.expect_output(name);
        }
        for line in &step.block.lines {
            match &line.value {
                ast::StepLine::Require(require) => out.requires.extend(self.check_require(require)),
                ast::StepLine::Ensure(ensure) => out.ensures.extend(self.check_ensure(ensure)),
                ast::StepLine::Call(call) => {
                    out.calls.extend(self.check_verb_call(call, line.span))
                }
                // The grammar has it only in loops.
                ast::StepLine::Let(..) => {}
                ast::StepLine::For(name, list, block) => {
                    out.calls.extend(self.check_step_loop((name, list, block), line.span));
                }
            }
        }
        self.step_hosts = None;
        self.conditions.is_in_step = false;
        self.check_line_order(step);
        self.check_first_call(&out);
        if out.calls.iter().any(works_on_member) {
            self.mark_as_members(&step.on);
        }
        // Some steps exist only for a warning, but a lone `require` has nothing to protect.
        let has_effect = |s: &Node<ast::StepLine>| match &s.value {
            ast::StepLine::Require(require) => require.warn_only,
            _ => true,
        };
        if !step.block.lines.iter().any(has_effect) {
            self.report(
                Diagnostic::new(Code::EmptyStep, "the step does nothing", step.head.span)
                    .label("no verb in it")
                    .help("remove it, or add what it should do"),
            );
        }
        self.check_reachable(&out);
        if out.warn_on_failure {
            self.check_side_step(&out, "a step with `on failure warn`");
        }
        out.host_values = std::mem::take(&mut self.host_values);
        self.declare_outputs(&mut out);
        if is_here {
            self.check_step_here(&mut out);
        }
        has_hosts.then_some(out)
    }

    /// The control machine isn't a host: nothing is read from it, and it only runs programs.
    fn check_step_here(&mut self, step: &mut Step) {
        step.on.value = Expr::Call(Node::new(HERE.to_owned(), step.on.span), Vec::new());
        step.leader_last = false;
        let undos = step.calls.iter().flat_map(|call| call.undo.iter().flatten());
        for call in step.calls.iter().chain(undos).filter(|call| call.verb != Verb::Shell) {
            self.report(
Diagnostic::new(Code::Misplaced, "a step on `here` can only have `shell` lines", call.span)
.label("needs a host")
.help("add the control node to the inventory with `ansible_connection=local`, and use that host"),
);
        }
        if let Some(name) = step.host_values.first() {
            self.report(
Diagnostic::new(Code::HostNameOutsideStep, format!("`{name}` has no value on `here`"), step.on.span)
.label("isn't a host")
.help("for a host's value, put the step into `for m in members { ... }`, and write `m.NAME`; for one of the control node, use `shell \"...\" gives NAME` in an earlier step `on here`"),
);
        }
    }

    fn check_step_hosts(&mut self, step: &ast::Step) -> bool {
        let on = &step.on;
        let Some(ty) = self.type_of(on, Evaluation::Once) else {
            return false;
        };
        if !is_hosts(&ty) {
            self.report(
                Diagnostic::new(
                    Code::WrongType,
                    format!("a step needs hosts, found {}", with_article(&ty)),
                    on.span,
                )
                .label(format!("this is {}", with_article(&ty)))
                .help("use a target, `group(NAME)` or `hosts(\"PATTERN\")`"),
            );
            return false;
        }
        // A named target that may be empty has `expect any`.
        if !matches!(on.value, Expr::Name(_)) && self.may_be_empty(on) && !hands_over(step) {
            let shown = self.source_text(on.span);
            self.report(
                Diagnostic::new(
                    Code::MaybeEmptyTarget,
                    "this set of hosts may be empty, and the step would silently do nothing",
                    on.span,
                )
                .label("may have no hosts")
                .help(format!(
                    "declare `target NAME = {shown}   expect any` right above this step, and use its name"
                )),
            );
        }
        true
    }

    fn check_options(&mut self, step: &ast::Step, out: &mut Step) {
        for (i, option) in step.options.iter().enumerate() {
            let first = step.options[..i].iter().find(|o| {
                o.value.kind() == option.value.kind()
                    && !matches!(option.value, StepOption::When(_))
            });
            if let Some(first) = first {
                self.report(
                    Diagnostic::new(
                        Code::Duplicate,
                        format!("{} is given twice", option.value.kind()),
                        option.span,
                    )
                    .label("second time")
                    .with_label(first.span, "first time")
                    .help("keep one of them"),
                );
            }
            match &option.value {
                StepOption::Parallel => out.says_parallel = true,
                StepOption::Rolling(count) => {
                    let help =
                        "write how many hosts at a time: `rolling 1`, or `rolling quorum-safe`";
                    self.check_step_count(StepNumber::Batch, count, help, out);
                }
                StepOption::RollingQuorumSafe => out.strategy = Strategy::RollingQuorumSafe,
                StepOption::LeaderLast => out.leader_last = true,
                StepOption::Timeout(time) => out.timeout = self.check_limit(time),
                StepOption::Retry(count, pause) => {
                    let help = "write how many times to retry: `retry 3 every 5s`";
                    self.check_step_count(StepNumber::Retries, count, help, out);
                    self.check_step_time(StepNumber::RetryPause, pause, out);
                }
                StepOption::UnreachableFail => out.on_unreachable = OnUnreachable::Fail,
                StepOption::UnreachableSkip => out.on_unreachable = OnUnreachable::Skip,
                StepOption::UnreachableWait(time) => {
                    self.check_step_time(StepNumber::Wait, time, out);
                }
                StepOption::UndoOnFailure => out.undo_on_failure = true,
                StepOption::WarnOnFailure => out.warn_on_failure = true,
                StepOption::When(condition) => out.when.extend(self.check_when(condition)),
            }
        }
    }

    /// `require` must come before the verbs, and `ensure` after them, as they are checked.
    fn check_line_order(&mut self, step: &ast::Step) {
        let lines = &step.block.lines;
        let is_call = |s: &Node<ast::StepLine>| {
            matches!(s.value, ast::StepLine::Call(_) | ast::StepLine::For(..))
        };
        let first_call = lines.iter().position(is_call);
        let last_call = lines.iter().rposition(is_call);
        for (i, line) in lines.iter().enumerate() {
            let found = match &line.value {
                ast::StepLine::Require(_) if first_call.is_some_and(|c| i > c) => Some((
                    "`require` is checked before the step's first verb",
                    "move it above the verbs, or put what follows into its own step",
                )),
                ast::StepLine::Ensure(_) if last_call.is_some_and(|c| i < c) => Some((
                    "`ensure` is checked after the step's last verb",
                    "move it below the verbs, or put what follows into its own step",
                )),
                _ => None,
            };
            if let Some((message, help)) = found {
                self.report(
                    Diagnostic::new(Code::Misplaced, message, line.span)
                        .label("between the verbs")
                        .help(help),
                );
            }
        }
    }

    /// `if changed` doesn't look at earlier steps. A member's restart and a reboot have other reasons, too.
    fn check_first_call(&mut self, step: &Step) {
        let first = step.calls.first();
        let first = first.filter(|call| matches!(call.verb, Verb::Shell | Verb::Service));
        let first = first.filter(|call| {
            !call.arguments.get("name").is_some_and(|name| may_be_etcd(&name.value))
        });
        if let Some(word) = first.and_then(|call| call.arguments.get("if")) {
            self.report(
                Diagnostic::new(Code::NothingBefore, "no line of this step comes before `if changed`", word.span)
                    .label("never true")
                    .help("move the line below the one that may change something, or write `when changed(\"TITLE\")` in the step's first line"),
            );
        }
    }

    fn check_reachable(&mut self, step: &Step) {
        for (i, when) in step.when.iter().enumerate() {
            let other = step.when[..i]
                .iter()
                .chain(step.requires.iter().filter(|r| !r.warn_only))
                .find(|other| when.contradicts(other));
            if let Some(other) = other {
                self.report(
                    Diagnostic::new(Code::UnreachableStep, "the step can never run", when.span)
                        .label("this and its opposite are both required")
                        .with_label(other.span, "the opposite")
                        .help("remove one of the two conditions"),
                );
            }
        }
        if let Expr::Binary(Op::Except, left, right) = &step.on.value
            && left == right
        {
            self.report(
                Diagnostic::new(Code::UnreachableStep, "the step can never run", step.on.span)
                    .label("this excludes every host")
                    .help("name only the hosts to leave out"),
            );
        }
    }
}

/// Verbs that make sense only on an etcd member.
fn works_on_member(call: &Call) -> bool {
    match call.verb {
        Verb::Archive | Verb::Restore | Verb::Configure | Verb::InstallCertificates => true,
        Verb::Service => call.arguments.get("name").is_some_and(|n| is_etcd(&n.value)),
        _ => false,
    }
}

/// Whether it is a step on the leader with `move-leader to`. Its plan is refused without a leader.
fn hands_over(step: &ast::Step) -> bool {
    let is_handover = |line: &Node<ast::StepLine>| {
        matches!(&line.value, ast::StepLine::Call(call)
            if call.verb.value == Verb::MoveLeader.entry().name && !call.arguments.is_empty())
    };
    step.on.value.calls("leader") && step.block.lines.iter().any(is_handover)
}
