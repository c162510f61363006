//! Formats the lines of a runbook.

use super::expr::type_ref;
use super::printer::{FormatLine, Printer};
use crate::ast::{
    Block, Ensure, Expect, FailureLine, Item, OnFailure, Param, Require, Run, Target,
};
use crate::expr::Expr;
use crate::span::{Node, Span};

impl FormatLine for Item {
    fn columns(&self, printer: &Printer<'_>) -> Option<(&'static str, Vec<String>)> {
        Some(match self {
            Item::About(text) => ("header", vec!["about   ".to_owned(), printer.expr(text)]),
            Item::Edition(number) => ("header", vec![format!("edition {}", printer.expr(number))]),
            Item::Param(param) => ("param", param_columns(printer, param)),
            Item::Target(target) => ("target", target_columns(printer, target)),
            Item::Let(name, value) => {
                ("let", vec![format!("let {}", name.value), format!(" = {}", printer.expr(value))])
            }
            _ => return None,
        })
    }

    fn head_end(&self, span: Span) -> usize {
        match self {
            Item::Step(step) => step.block.open.span.start,
            Item::Outage(_, block) | Item::Finally(block) | Item::For(.., block) => {
                block.open.span.start
            }
            Item::OnFailure(block) if only_policy(block).is_none() => block.open.span.start,
            _ => span.end,
        }
    }

    fn write(&self, printer: &mut Printer<'_>) {
        match self {
            Item::DoneWhen(condition) => {
                let condition = printer.condition(condition);
                printer.out.push_str(&format!("done when {condition}"));
            }
            Item::Require(require) => write_require(printer, require),
            Item::Ensure(ensure) => write_ensure(printer, ensure),
            Item::Step(step) => super::steps::write(printer, step),
            Item::Outage(reason, block) => {
                let reason = printer.expr(reason);
                printer.out.push_str(&format!("outage {reason} "));
                printer.block(block);
            }
            Item::For(name, list, leader_last, block) => {
                write_loop(printer, name, list, *leader_last, block)
            }
            Item::Finally(block) => {
                printer.out.push_str("finally ");
                printer.block(block);
            }
            Item::Run(run) => write_run(printer, run),
            Item::Then(run) => {
                printer.out.push_str("then ");
                write_run(printer, run);
            }
            Item::Confirm(text, when) => {
                let text = printer.expr(text);
                printer.out.push_str(&format!("confirm {text}"));
                write_when(printer, when.as_ref());
            }
            Item::Irreversible(text, asks, when) => {
                let confirm = if *asks { "confirm " } else { "" };
                let text = printer.expr(text);
                printer.out.push_str(&format!("irreversible {confirm}{text}"));
                write_when(printer, when.as_ref());
            }
            Item::OnFailure(block) => {
                printer.out.push_str("on failure ");
                match only_policy(block) {
                    Some(policy) => printer.out.push_str(&format!("{{ {policy} }}")),
                    None => printer.block(block),
                }
            }
            Item::ProcedureCall(invoke) => {
                let arguments = printer.arguments(&invoke.arguments);
                printer.out.push_str(&format!("{}{arguments}", invoke.name.value));
            }
            // Written by `columns`, aligned with their neighbors.
            Item::About(_)
            | Item::Edition(_)
            | Item::Param(_)
            | Item::Target(_)
            | Item::Let(..) => {}
        }
    }
}

fn write_run(printer: &mut Printer<'_>, run: &Run) {
    let mut line = format!("run {}", printer.expr(&run.path));
    if let Some(on) = &run.on {
        line += &format!(" on {}", printer.expr(on));
    }
    for (index, (name, value)) in run.arguments.iter().enumerate() {
        let before = if index == 0 { " with" } else { "," };
        line += &format!("{before} {} = {}", name.value, printer.expr(value));
    }
    printer.out.push_str(&line);
    write_when(printer, run.when.as_ref());
}

fn write_when(printer: &mut Printer<'_>, when: Option<&Node<Expr>>) {
    if let Some(condition) = when {
        let condition = printer.condition(condition);
        printer.out.push_str(&format!(" when {condition}"));
    }
}

impl FormatLine for FailureLine {
    fn columns(&self, _: &Printer<'_>) -> Option<(&'static str, Vec<String>)> {
        None
    }

    fn head_end(&self, span: Span) -> usize {
        match self {
            FailureLine::Policy(_) => span.end,
            FailureLine::Step(step) => step.block.open.span.start,
        }
    }

    fn write(&self, printer: &mut Printer<'_>) {
        match self {
            FailureLine::Policy(policy) => printer.out.push_str(policy_text(*policy)),
            FailureLine::Step(step) => super::steps::write(printer, step),
        }
    }
}

/// The policy of an `on failure` without steps, which is written on one line.
fn only_policy(block: &Block<FailureLine>) -> Option<&'static str> {
    match block.lines.last()?.value {
        FailureLine::Policy(policy) => Some(policy_text(policy)),
        FailureLine::Step(_) => None,
    }
}

const fn policy_text(policy: OnFailure) -> &'static str {
    match policy {
        OnFailure::Pause => "pause",
        OnFailure::Rollback => "rollback",
        OnFailure::RollbackBeforeIrreversible => "rollback before irreversible, else pause",
    }
}

fn param_columns(printer: &Printer<'_>, param: &Param) -> Vec<String> {
    let mut ty = format!(" {}", type_ref(&param.ty.value));
    if let Some(default) = &param.default {
        ty.push_str(&format!(" = {}", printer.expr(default)));
    }
    let mut columns = vec![format!("param {}:", param.name.value), ty];
    columns.extend(param.doc.as_ref().map(|d| format!("   {}", printer.expr(d))));
    columns
}

fn target_columns(printer: &Printer<'_>, target: &Target) -> Vec<String> {
    let mut columns = vec![
        format!("target {}", target.name.value),
        format!(" = {}", printer.expr(&target.hosts)),
    ];
    columns.extend(target.expect.as_ref().map(|e| match &e.value {
        Expect::Any => "   expect any".to_owned(),
        Expect::Counts(counts) => {
            let counts: Vec<String> = counts.iter().map(|c| printer.expr(c)).collect();
            format!("   expect {}", counts.join(" | "))
        }
    }));
    columns
}

pub(super) fn write_require(printer: &mut Printer<'_>, require: &Require) {
    let word = if require.warn_only { "warn" } else { "require" };
    let mut out = format!("{word} {}", printer.condition(&require.condition));
    let margin = printer.margin(2);
    for text in &require.otherwise {
        out.push_str(&format!("\n{margin}else {}", printer.expr(text)));
    }
    for name in &require.override_names {
        out.push_str(&format!("\n{margin}override {}", name.value));
    }
    printer.out.push_str(&out);
}

pub(super) fn write_loop<T: FormatLine>(
    printer: &mut Printer<'_>,
    name: &Node<String>,
    list: &Node<Expr>,
    leader_last: bool,
    block: &Block<T>,
) {
    let head = format!("for {} in {} ", name.value, printer.expr(list));
    printer.out.push_str(&head);
    if leader_last {
        printer.out.push_str("leader last ");
    }
    printer.block(block);
}

pub(super) fn write_ensure(printer: &mut Printer<'_>, ensure: &Ensure) {
    let mut out = format!("ensure {}", printer.condition(&ensure.condition));
    for time in &ensure.within {
        out.push_str(&format!(" within {}", printer.expr(time)));
    }
    let margin = printer.margin(2);
    for text in &ensure.otherwise {
        out.push_str(&format!("\n{margin}else {}", printer.expr(text)));
    }
    printer.out.push_str(&out);
}
