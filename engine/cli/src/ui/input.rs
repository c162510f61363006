//! Reads the operator's answers, and turns echo off for passwords and the live view.

use std::io;
use std::io::IsTerminal as _;

use runbook_operations::context::Failure;
use runbook_report::text::wrap_lines;
use rustix::process::getpgrp;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};

use super::output::stderr_style;

/// Whether someone can see a question and answer it.
pub fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Refuses `--step` without a terminal.
pub fn check_can_ask_steps(step: bool) -> Result<(), Failure> {
    if !step || can_ask() {
        return Ok(());
    }
    Err(Failure::usage(
        "--step asks before each step, but there is no terminal to ask on",
        "run without --step; --dry-run shows every step in advance",
    ))
}

/// The answer without the space around it. None if it can't be read.
pub fn read_answer(prompt: &str) -> Option<String> {
    eprint!("{prompt}");
    let mut answer = String::new();
    io::stdin().read_line(&mut answer).ok()?;
    Some(answer.trim().to_owned())
}

/// Asks a question whose answer is no by default.
pub fn read_yes(question: &str) -> bool {
    let prompt = wrap_lines(&format!("{question} (y/N)"), stderr_style().width);
    let answer = read_answer(&format!("{prompt} ")).unwrap_or_default();
    matches!(answer.to_lowercase().as_str(), "y" | "yes")
}

/// Reads a line without echo. Echo is turned off before the prompt appears, so that fast typing is
/// hidden too.
///
/// # Errors
/// Standard input isn't a terminal, or can't be read.
pub fn read_hidden(prompt: &str) -> io::Result<String> {
    let terminal = io::stdin();
    let before = tcgetattr(&terminal)?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&terminal, OptionalActions::Now, &hidden)?;
    eprint!("{prompt}");
    let mut line = String::new();
    let read = terminal.read_line(&mut line);
    tcsetattr(&terminal, OptionalActions::Now, &before)?;
    eprintln!();
    read?;
    line.truncate(line.trim_end_matches(['\r', '\n']).len());
    Ok(line)
}

/// Keeps the terminal from printing `^C`, which would shift the live view by a line.
pub struct NoEcho(Termios);

impl NoEcho {
    /// None if standard error isn't a terminal, or belongs to another job: changing its settings
    /// would stop this process.
    pub fn begin() -> Option<Self> {
        let terminal = std::io::stderr();
        if tcgetpgrp(&terminal).ok()? != getpgrp() {
            return None;
        }
        let before = tcgetattr(&terminal).ok()?;
        let mut quiet = before.clone();
        quiet.local_modes.remove(LocalModes::ECHOCTL);
        tcsetattr(&terminal, OptionalActions::Now, &quiet).ok()?;
        Some(Self(before))
    }
}

impl Drop for NoEcho {
    fn drop(&mut self) {
        let _ = tcsetattr(std::io::stderr(), OptionalActions::Now, &self.0);
    }
}
