//! How a runbook's own programs ended.

use runbook_model::program::ProgramEnd;

use super::ProbeAnswers;
use crate::frame::Frame;
use crate::text::escape_line;

impl ProbeAnswers<'_> {
    pub(super) fn read_program_end(&mut self, frame: &Frame) {
        let output = std::mem::take(&mut self.program_output);
        let program = frame.number(0).and_then(|at| self.request.programs.get(at));
        let text = frame.text();
        let mut lines = text.lines().rev().filter(|line| !line.trim().is_empty());
        let (Some(program), Some(Ok(status))) = (program, lines.next().map(str::parse)) else {
            return;
        };
        let end = match status {
            0 => ProgramEnd::Succeeded { output },
            // Those of `timeout`.
            124 | 137 => ProgramEnd::TimedOut,
            _ => ProgramEnd::Failed {
                status,
                error: escape_line(lines.next().unwrap_or_default().as_bytes()),
            },
        };
        self.facts.programs.push((program.clone(), end));
    }
}
