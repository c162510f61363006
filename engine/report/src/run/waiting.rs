//! What the diagnosis has found while a run waits for its members.

use runbook_diagnosis::Finding;

use crate::status::{Advice, findings_text};
use crate::style::Style;

const INDENT: &str = "     ";

pub fn still_waiting(findings: &[Finding], style: Style) -> String {
    let indented = Style {
        width: style.width.saturating_sub(INDENT.len()),
        ..style
    };
    let heading = style.warn("still waiting; the run continues if you fix this in time:");
    let body = findings_text(findings, &Advice::default(), indented);
    [heading.as_str()]
        .into_iter()
        .chain(body.lines())
        .map(|line| format!("{INDENT}{line}\n"))
        .collect()
}
