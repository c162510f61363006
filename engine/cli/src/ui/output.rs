//! Standard output and standard error.

use std::io::{IsTerminal as _, Write};
use std::sync::{Arc, Mutex, OnceLock};

use runbook_diagnosis::advice::WayForward;
use runbook_operations::context::threads::lock;
use runbook_operations::context::{Failure, summary_of};
use runbook_report::diagnostic::render;
use runbook_report::screen::Screen;
use runbook_report::style::Style;
use runbook_text::url::mask_passwords;

use super::exit_line;
use super::ticker::erase_line;

/// Prints to standard output. A closed pipe (`| head`) isn't an error.
pub fn print(text: &str) -> Result<(), Failure> {
    erase_line();
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() == std::io::ErrorKind::BrokenPipe => Ok(()),
        other => Ok(other?),
    }
}

pub fn print_json(value: &serde_json::Value) -> Result<(), Failure> {
    print(&format!("{value:#}\n"))
}

/// Prints to standard error, which may be closed.
pub fn write_stderr(text: &str) {
    erase_line();
    let _ = std::io::stderr().write_all(text.as_bytes());
}

pub fn stderr_is_terminal() -> bool {
    std::io::stderr().is_terminal()
}

pub fn stdout_style() -> Style {
    static STYLE: OnceLock<Style> = OnceLock::new();
    *STYLE.get_or_init(|| style(std::io::stdout().is_terminal()))
}

pub fn stderr_style() -> Style {
    style(stderr_is_terminal())
}

fn style(is_terminal: bool) -> Style {
    let var = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    Style {
        color: var("NO_COLOR").is_none()
            && (is_terminal || var("CLICOLOR_FORCE").is_some_and(|value| value != "0")),
        width: console::Term::stderr()
            .size_checked()
            .map_or(100, |(_, columns)| usize::from(columns)),
    }
}

/// Where text for the operator goes. Clones write to the same place.
#[derive(Clone)]
pub enum Sink {
    Stderr,
    /// For one cluster of a fleet.
    Buffer(Arc<Mutex<String>>),
}

impl Sink {
    pub fn write(&self, text: &str) {
        match self {
            Self::Stderr => write_stderr(text),
            Self::Buffer(buffer) => lock(buffer).push_str(text),
        }
    }

    pub fn line(&self, text: &str) {
        self.write(&format!("{text}\n"));
    }

    /// Whether someone sees the text as it is written.
    pub fn is_watched(&self) -> bool {
        matches!(self, Self::Stderr) && stderr_is_terminal()
    }
}

/// Returns the failure's exit code.
pub fn print_failure(failure: &Failure) -> u8 {
    // Further errors usually have the same cause.
    const MAX_REPORTS: usize = 20;
    note_failure(failure);
    write_stderr(&describe_failure(failure, MAX_REPORTS));
    if let more @ 1.. = failure.reports.len().saturating_sub(MAX_REPORTS) {
        eprintln!("errors that aren't shown: {more}");
    }
    failure.code
}

/// For the last line of `--format jsonl`.
pub fn note_failure(failure: &Failure) {
    let help = failure.reports.first().and_then(|report| report.help());
    exit_line::note_error(summary_of(failure), help.map(|help| help.to_string()));
}

/// The guards that have refused a run, or else the first errors.
pub fn describe_failure(failure: &Failure, max_reports: usize) -> String {
    let style = stderr_style();
    let text = if failure.is_refusal() {
        Screen::for_refusal(&failure.obstacles, &WayForward::default(), style, false).text()
    } else {
        let reports = failure.reports.iter().take(max_reports);
        reports.map(|one| render(one.as_ref(), style)).collect()
    };
    // A report may quote a line of the inventory.
    mask_passwords(&text)
}
