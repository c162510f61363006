//! A runbook's own programs, such as those of `output` and `succeeds`. Only they may change a host.

use runbook_model::facts::ProbeRequest;
use runbook_model::program::etcdctl::{Login, PASSWORD, USER, endpoint};
use runbook_model::program::{OUTPUT_LIMIT, ProgramEnd, TIME_LIMIT_S};

use super::ProbeAnswers;
use crate::etcdctl::script_with;
use crate::frame::Frame;
use crate::quote::{NulByte, exports};
use crate::text::escape_line;

pub(super) const SCRIPTS: &str = include_str!("own_program.sh");

pub(super) fn calls(
    calls: &mut String,
    request: &ProbeRequest,
    login: Option<&Login>,
) -> Result<(), NulByte> {
    for (at, program) in request.programs.iter().enumerate() {
        let text = script_with(&program.env, "", &program.script)?;
        let call = format!("own_program {at} {TIME_LIMIT_S} {} {text}", OUTPUT_LIMIT + 1);
        match login {
            // The program's text is on a command line, so the password has to be inherited.
            Some(login) if endpoint(&program.env).is_some() => {
                let exports = exports(&[
                    (USER.to_owned(), login.user.clone()),
                    (PASSWORD.to_owned(), login.password.expose().to_owned()),
                ])?;
                calls.push_str(&format!("({exports}{call})\n"));
            }
            _ => calls.push_str(&format!("{call}\n")),
        }
    }
    Ok(())
}

pub(super) fn read(answers: &mut ProbeAnswers<'_>, frame: &Frame) {
    match frame.tag() {
        "program-output" => answers.program_output.clone_from(&frame.payload),
        "program-end" => answers.read_program_end(frame),
        _ => {}
    }
}

impl ProbeAnswers<'_> {
    fn read_program_end(&mut self, frame: &Frame) {
        let output = std::mem::take(&mut self.program_output);
        let program = frame.subject(&self.request.programs);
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
