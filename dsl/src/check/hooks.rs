//! Puts hooks around a runbook's work and around its outages.

use std::rc::Rc;

use super::checker::Checker;
use super::finally::{cleanup_span, describe_side_work, is_side_work};
use super::procedures::{Signature, TypedParameter};
use super::safety::stops_voter;
use super::scope::Scope;
use super::typing::{Evaluation, is_hosts};
use crate::ast::Around;
use crate::catalogue::{Function, Type, Verb};
use crate::checked::{
    BlockKind, Call, CheckedRunbook, GuardUse, Item, Parameter, Strategy, Target,
};
use crate::codes::Code;
use crate::diagnostic::Diagnostic;
use crate::expr::Expr;
use crate::span::{Node, Span};

struct Hook {
    name: String,
    set_up: Vec<Item>,
    cleanup: Vec<Item>,
    /// The conditions that it requires again during the work.
    policies: Vec<GuardUse>,
    span: Span,
}

impl<'a> Checker<'a> {
    pub(super) fn check_hook_hosts(&mut self, hosts: &Node<Expr>) {
        let outer = self.enter_file(self.current_file, Scope::default());
        if let Some(ty) = self.type_of(hosts, Evaluation::Once).filter(|ty| !is_hosts(ty)) {
            self.report_wrong_type(hosts.span, "hosts", &ty);
        }
        self.leave_file(outer);
    }

    /// A hook is part of every runbook, so it can't do what their safety rules are about.
    pub(super) fn check_hook_items(&mut self, items: &[Item]) {
        for item in Item::flatten(items) {
            let span = match item {
                Item::Step(step) => {
                    step.calls.iter().find(|call| !is_side_work(call)).map(|call| call.span)
                }
                Item::Outage { span, .. }
                | Item::Irreversible { span, .. }
                | Item::Confirm { span, .. } => Some(*span),
                Item::Ensure(guard) => Some(guard.span),
                _ => None,
            };
            self.problems.extend(span.map(|span| {
                Diagnostic::new(Code::Misplaced, "a hook can't have this line", span)
                    .label("would be part of every runbook")
                    .help(format!(
                        "a hook has steps with {}; for more, write a runbook with `run`",
                        describe_side_work()
                    ))
            }));
        }
    }

    /// Applies the hooks of all files. The first one is the outermost.
    pub(super) fn add_hooks(&mut self, runbook: &mut CheckedRunbook) {
        self.check_hook_files();
        let steps = Item::steps(&runbook.body);
        let has_changes = steps.iter().flat_map(|step| &step.calls).any(changes_hosts);
        let is_single = self.site.has_single_member;
        let has_outage = Item::flatten(&runbook.body).iter().any(|item| is_outage(item, is_single));
        let program = self.program;
        let mut around_run = Vec::new();
        for id in program.procedure_ids() {
            let (Some((_, procedure)), Some(signature)) =
                (program.procedure(id), self.signatures.get(id).map(Rc::clone))
            else {
                continue;
            };
            let span = procedure.name.span;
            match procedure.around {
                Some(Around::Run) if has_changes => {
                    around_run.extend(self.inline_hook(&signature, span, runbook))
                }
                Some(Around::Outage) if has_outage => {
                    if let Some(hook) = self.inline_hook(&signature, span, runbook) {
                        hook.surround_outages(&mut runbook.body, is_single);
                    }
                }
                _ => {}
            }
        }
        for hook in around_run.iter().rev() {
            runbook.body = vec![hook.surround(std::mem::take(&mut runbook.body))];
        }
    }

    fn check_hook_files(&mut self) {
        let program = self.program;
        for &file in &program.hook_files {
            if !program.files[file].incomplete
                && !program.procedures_of(file).any(|(id, _)| program.is_hook(id))
            {
                let first = program.procedures_of(file).next();
                let span =
                    first.map_or(Span { source: file, ..Span::default() }, |(_, p)| p.name.span);
                self.report(
                    Diagnostic::new(
                        Code::UnusedImport,
                        "`etcd_hooks` names this file, but it has no hook",
                        span,
                    )
                    .label("no `around`")
                    .help("write `procedure NAME(...) around run { ... }`, or `around outage`"),
                );
            }
        }
    }

    fn inline_hook(
        &mut self,
        signature: &Signature<'a>,
        span: Span,
        runbook: &mut CheckedRunbook,
    ) -> Option<Hook> {
        let known = self.composition.names.clone();
        let mut arguments = Vec::new();
        for parameter in &signature.parameters {
            let name = self.adopt_hook_parameter(signature.name, parameter, runbook)?;
            arguments.push((
                parameter.name.value.clone(),
                Node::new(Expr::Name(name), parameter.name.span),
            ));
        }
        runbook.hook_names.extend(self.composition.names.difference(&known).cloned());
        let earlier = self.procedure_requires.len();
        let items = self.inline_procedure(signature, &arguments, span, false)?;
        let mut policies = Vec::new();
        // A built-in guard alone describes the start: the work itself may well make it false.
        for guard in &mut self.procedure_requires[earlier..] {
            guard.is_of_hook = guard.as_built_in().is_none();
            if guard.is_of_hook && !guard.warn_only && !guard.condition.value.is_fixed() {
                policies.push(guard.clone());
            }
        }
        self.check_hook_items(&items);
        let (cleanups, mut set_up): (Vec<_>, _) =
            items.into_iter().partition(|item| cleanup_span(item).is_some());
        self.place_cleanups(&mut set_up);
        Some(Hook {
            name: signature.name.to_owned(),
            set_up,
            policies,
            cleanup: cleanups.iter().rev().flat_map(Item::children).cloned().collect(),
            span,
        })
    }

    /// The inventory gives a hook its values: a group or a variable of the parameter's name.
    fn adopt_hook_parameter(
        &mut self,
        hook: &str,
        parameter: &TypedParameter,
        runbook: &mut CheckedRunbook,
    ) -> Option<String> {
        let TypedParameter { name, ty, may_be_empty, default } = parameter.clone();
        let ty = ty?;
        if ty != Type::Target {
            let doc = format!("for the hook `{hook}`");
            let variable = Some(name.value.clone());
            return Some(self.adopt_parameter(
                hook,
                Parameter {
                    name,
                    ty,
                    default,
                    doc,
                    variable,
                    computed: None,
                    takes_members: false,
                },
                runbook,
            ));
        }
        let function = Node::new(Function::Group.as_str().to_owned(), name.span);
        let group = Node::new(Expr::Name(name.value.clone()), name.span);
        let hosts = default.unwrap_or(Node::new(Expr::Call(function, vec![group]), name.span));
        Some(self.adopt_target(
            hook,
            Target { name, hosts, counts: Vec::new(), may_be_empty },
            runbook,
        ))
    }
}

impl Hook {
    /// Adds the policies before each outage, and to each step outside of one. Stopping in an outage,
    /// or in the steps that complete it, would leave the cluster or its clients down.
    fn enforce(&self, items: &mut Vec<Item>, follows_outage: &mut bool) {
        for mut item in std::mem::take(items) {
            match &mut item {
                Item::Outage { .. } => {
                    items.extend(self.policies.iter().cloned().map(Item::Ensure));
                    *follows_outage = true;
                }
                Item::Step(step) => {
                    let completes_outage = *follows_outage && step.strategy == Strategy::Parallel;
                    if step.calls.iter().any(changes_hosts) && !completes_outage {
                        step.requires.extend(self.policies.iter().cloned());
                    }
                }
                Item::Block { kind: BlockKind::SetUp | BlockKind::Cleanup, .. } => {}
                // A called runbook completes its own outages.
                Item::Block { kind: BlockKind::Runbook(_), items: called, .. } => {
                    self.enforce(called, &mut false)
                }
                other => {
                    if let Some(inner) = other.children_mut() {
                        self.enforce(inner, follows_outage);
                    }
                }
            }
            items.push(item);
        }
    }

    fn surround(&self, mut work: Vec<Item>) -> Item {
        self.enforce(&mut work, &mut false);
        let block = |kind, items| Item::Block { kind, items, span: self.span };
        let mut items = vec![block(BlockKind::SetUp, self.set_up.clone())];
        items.extend(work);
        items.push(block(BlockKind::Cleanup, self.cleanup.clone()));
        let hook = Some(self.name.clone());
        block(BlockKind::Protected { hook }, items)
    }

    fn surround_outages(&self, items: &mut [Item], is_single: bool) {
        for item in items {
            if is_outage(item, is_single) {
                *item = self.surround(vec![item.clone()]);
            } else if let Some(inner) = item.children_mut() {
                self.surround_outages(inner, is_single);
            }
        }
    }
}

/// `is_single` says whether the cluster has one member.
fn is_outage(item: &Item, is_single: bool) -> bool {
    match item {
        Item::Outage { .. } => true,
        Item::Step(step) if is_single => {
            step.requires.iter().any(GuardUse::spares_single_member)
                && step.calls.iter().any(|call| stops_voter(call) || call.verb == Verb::Defragment)
        }
        _ => false,
    }
}

fn changes_hosts(call: &Call) -> bool {
    call.verb.rules().triggers_hooks && !call.arguments.contains_key("changes")
}
