//! Formats the lines at the top level of a file.

use super::expr::type_ref;
use super::printer::{FormatLine, Printer};
use crate::ast::{Around, Guard, Procedure, ProcedureParameter, TopLevelItem};
use crate::span::{Node, Span};

impl FormatLine for TopLevelItem {
    fn columns(&self, _: &Printer<'_>) -> Option<(&'static str, Vec<String>)> {
        None
    }

    fn head_end(&self, span: Span) -> usize {
        match self {
            TopLevelItem::Runbook(runbook) => runbook.block.open.span.start,
            TopLevelItem::Procedure(procedure) => procedure.block.open.span.start,
            TopLevelItem::Test(test) => test.block.open.span.start,
            _ => span.end,
        }
    }

    fn write(&self, printer: &mut Printer<'_>) {
        match self {
            TopLevelItem::Edition(number) => {
                let number = printer.expr(number);
                printer.out.push_str(&format!("edition {number}"));
            }
            TopLevelItem::Import(path) => {
                let path = printer.expr(path);
                printer.out.push_str(&format!("import {path}"));
            }
            TopLevelItem::Procedure(procedure) => write_procedure(printer, procedure),
            TopLevelItem::Guard(guard) => write_guard(printer, guard),
            TopLevelItem::Test(test) => {
                let name = printer.expr(&test.name);
                printer.out.push_str(&format!("test {name} "));
                printer.block(&test.block);
            }
            TopLevelItem::Runbook(runbook) => {
                let name = &runbook.name.value;
                printer.out.push_str(&format!("runbook {name} "));
                printer.block(&runbook.block);
            }
        }
    }
}

fn parameters(printer: &Printer<'_>, all: &[Node<ProcedureParameter>]) -> String {
    let parameter = |ProcedureParameter { name, ty, default }: &ProcedureParameter| {
        let default = default.as_ref().map(|v| format!(" = {}", printer.expr(v)));
        let default = default.unwrap_or_default();
        format!("{}: {}{default}", name.value, type_ref(&ty.value))
    };
    let all: Vec<String> = all.iter().map(|p| parameter(&p.value)).collect();
    all.join(", ")
}

fn write_guard(printer: &mut Printer<'_>, guard: &Guard) {
    let head = format!("guard {}({}) =", guard.name.value, parameters(printer, &guard.parameters));
    let condition = printer.condition(&guard.condition);
    let margin = printer.margin(2);
    let mut out = format!("{head} {condition}");
    if !printer.fits(&out) {
        out = format!("{head}\n{margin}{condition}");
    }
    for text in &guard.otherwise {
        out.push_str(&format!("\n{margin}else {}", printer.expr(text)));
    }
    printer.out.push_str(&out);
}

fn write_procedure(printer: &mut Printer<'_>, procedure: &Procedure) {
    let around = match procedure.around {
        Some(Around::Run) => " around run",
        Some(Around::Outage) => " around outage",
        None => "",
    };
    let head = format!(
        "procedure {}({}){around}",
        procedure.name.value,
        parameters(printer, &procedure.parameters)
    );
    printer.out.push_str(&head);
    if let Some(about) = &procedure.about {
        let about = printer.expr(about);
        if printer.fits(&format!("{head} {about} {{")) {
            printer.out.push_str(&format!(" {about}"));
        } else {
            let margin = printer.margin(4);
            printer.out.push_str(&format!("\n{margin}{about}"));
        }
    }
    printer.out.push(' ');
    printer.block(&procedure.block);
}
