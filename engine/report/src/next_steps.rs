//! The end of every screen that says how to go on.

use runbook_model::advice::{NextSteps, Suggestion};

use crate::style::Style;
use crate::text::{escape, paragraph};

const DECIDE: &str = "decide whether you accept the risk of each override below";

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
        if next.has_override() {
            out += &labeled("to do: ", &[DECIDE.to_owned()]);
        }
        let line = command_line(&format!("{}:", next.label()), next, style);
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

#[cfg(test)]
mod tests {
    use runbook_model::advice::command::REPAIR;

    use super::*;

    #[test]
    fn a_command_with_an_override_is_never_next() {
        let plain = REPAIR.on("");
        let screen = |command| text(&NextSteps::run(command), Style::PLAIN);
        assert_eq!(screen(plain.clone()), "next: runbook repair\n");
        assert_eq!(
            screen(plain.overrides(["discard-data"])),
            format!(
                "to do: {DECIDE}\nchoice: runbook repair --override discard-data --reason TEXT\n"
            )
        );
    }
}
