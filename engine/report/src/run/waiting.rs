//! What the diagnosis has found while a run waits for its members.

use runbook_diagnosis::Finding;

use crate::review::Tone;
use crate::screen::Screen;
use crate::style::Style;
use crate::text::indent;

const INDENT: &str = "     ";

pub fn still_waiting(findings: &[Finding], style: Style) -> String {
    let indented = Style { width: style.width.saturating_sub(INDENT.len()), ..style };
    let mut screen = Screen::new(indented, false);
    screen.set_state(Tone::Warn, "still waiting; the run continues if you fix this in time:");
    screen.add_findings(&findings.iter().collect::<Vec<_>>(), None);
    for task in findings.iter().filter_map(|found| found.task.as_ref()) {
        screen.steps_mut().add_task(task);
    }
    indent(&(screen.situation() + &screen.advice()), INDENT)
}
