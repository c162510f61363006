//! Errors shown to the operator, each with its exit code.

use miette::{Diagnostic, MietteDiagnostic, Report};
use runbook_model::format::Newer;
pub use runbook_report::diagnostic::render;
use runbook_run::JournalError;

use crate::exit;

/// Why a command failed.
#[derive(Debug)]
pub struct Failure {
    /// Published exit code.
    pub code: u8,
    pub reports: Vec<Report>,
}

impl Failure {
    pub fn new(code: u8, diagnostic: impl Diagnostic + Send + Sync + 'static) -> Self {
        Self {
            code,
            reports: vec![Report::new(diagnostic)],
        }
    }

    /// A message and a help text.
    pub fn with_message(
        code: u8,
        message: impl std::fmt::Display,
        help: impl Into<Option<String>>,
    ) -> Self {
        let mut diagnostic = MietteDiagnostic::new(message.to_string());
        diagnostic.help = help.into();
        Self {
            code,
            reports: vec![Report::from(diagnostic)],
        }
    }

    pub fn input(message: impl std::fmt::Display, help: impl Into<Option<String>>) -> Self {
        Self::with_message(exit::BAD_INPUT, message, help)
    }

    /// The directory of runs is read-only or full.
    pub fn unwritable_state(error: impl std::fmt::Display) -> Self {
        let help = "changes must be recorded first: make room, or set RUNBOOK_STATE_DIR to a writable directory";
        Self::with_message(exit::INTERNAL, error, help.to_owned())
    }

    /// A journal that can't be used: locked by another process, existing, unwritable or corrupt.
    pub fn journal(error: &JournalError) -> Self {
        let (code, help) = match error {
            JournalError::Busy { .. } => (
                exit::LOCKED,
                "wait for that process, or press Ctrl-C there: it finishes running work, then stops",
            ),
            JournalError::Exists { .. } => (
                exit::EXISTS,
                "`runbook show` shows what it did; start again to get a new run ID",
            ),
            JournalError::RunId { .. } | JournalError::Read { .. } => {
                (exit::BAD_INPUT, "`runbook runs` lists the runs stored here")
            }
            JournalError::Corrupt { .. } | JournalError::Foreign { .. } => (
                exit::BAD_INPUT,
                "nothing was changed; check the hosts with `runbook status`",
            ),
            JournalError::Newer { .. } => (exit::BAD_INPUT, Newer::HELP),
            JournalError::Write { .. } => return Self::unwritable_state(error),
        };
        Self::with_message(code, error, help.to_owned())
    }

    pub fn all<D: Diagnostic + Send + Sync + 'static>(
        code: u8,
        diagnostics: impl IntoIterator<Item = D>,
    ) -> Self {
        Self {
            code,
            reports: diagnostics.into_iter().map(Report::new).collect(),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::with_message(exit::INTERNAL, error, None)
    }
}
