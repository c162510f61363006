//! Terminal settings: no echo while a password is typed or the live view is drawn.

use std::io::{self, IsTerminal as _};
use std::sync::Mutex;

use rustix::process::getpgrp;
use rustix::termios::{LocalModes, OptionalActions, Termios, tcgetattr, tcgetpgrp, tcsetattr};

/// Whether someone can see a question and answer it.
pub fn can_ask() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Reads a line without echo. Echo is turned off before the prompt appears, so that fast typing is
/// hidden too.
///
/// # Errors
/// Standard input isn't a terminal, or can't be read.
pub fn read_hidden(prompt: &str) -> io::Result<String> {
    // The clusters of a fleet may ask at the same time.
    static ASKING: Mutex<()> = Mutex::new(());
    let _one_at_a_time = ASKING.lock();
    let terminal = io::stdin();
    let before = tcgetattr(&terminal)?;
    let mut hidden = before.clone();
    hidden.local_modes.remove(LocalModes::ECHO);
    tcsetattr(&terminal, OptionalActions::Now, &hidden)?;
    crate::capture::bypass(|| eprint!("{prompt}"));
    let mut line = String::new();
    let read = terminal.read_line(&mut line);
    tcsetattr(&terminal, OptionalActions::Now, &before)?;
    crate::capture::bypass(|| eprintln!());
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
