//! The end of every screen that says how to go on.

use runbook_model::advice::{NextSteps, Suggestion};

use crate::style::Style;
use crate::text::{escape, paragraph};

/// The alternatives come first, so that the screen ends with the recommended way. Nothing may be
/// printed after it.
pub fn text(steps: &NextSteps, style: Style) -> String {
    let labeled = |label, texts: &[String]| -> String {
        let lines = texts
            .iter()
            .map(|text| paragraph(label, text, style) + "\n");
        lines.collect()
    };
    let mut out = labeled("cause: ", &steps.causes) + &labeled("not chosen: ", &steps.rejected);
    for alternative in &steps.alternatives {
        out += &command_line("alternative:", alternative, style);
        out.extend((alternative.effect.iter()).map(|effect| paragraph("  ", effect, style) + "\n"));
    }
    out += &labeled("to do: ", &steps.tasks);
    if let Some(next) = &steps.next {
        let line = command_line("next:", next, style);
        out += &match &next.effect {
            // A shell ignores the comment, so the whole line can still be pasted.
            Some(effect) => format!("{}   # {}\n", line.trim_end(), escape(effect)),
            None => line,
        };
    }
    out
}

/// A command isn't wrapped, so that it can be copied.
fn command_line(label: &str, suggestion: &Suggestion, style: Style) -> String {
    format!(
        "{} {}\n",
        style.bold(label),
        escape(&suggestion.to_string())
    )
}
