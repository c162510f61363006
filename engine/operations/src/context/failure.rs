//! Errors shown to the operator, each with its exit code.

use miette::{Diagnostic, MietteDiagnostic, Report};
use runbook_backups::BackupError;
use runbook_diagnosis::advice::Obstacle;
use runbook_model::advice::command::{RUNS, SHOW};
use runbook_model::format::Newer;
use runbook_monitor::MonitorError;
use runbook_report::text::{escape, escape_lines};
use runbook_run::JournalError;
use runbook_snapshot::{CensusError, ReadError};
use runbook_text::url::mask_passwords;

use super::exit;

/// Why a command failed.
#[derive(Debug)]
pub struct Failure {
    /// Published exit code.
    pub code: u8,
    pub reports: Vec<Report>,
    /// Empty unless the planner or a guard has refused a request.
    pub obstacles: Vec<Obstacle>,
}

impl Failure {
    /// The help for a journal that has lost records.
    pub(crate) const ASK_HOSTS: &str =
        "nothing was changed. The hosts keep copies of it: run the same command with `-i INV`";

    pub fn new(code: u8, diagnostic: impl Diagnostic + Send + Sync + 'static) -> Self {
        Self { code, reports: vec![Report::new(diagnostic)], obstacles: Vec::new() }
    }

    /// A message and a help text. Either may quote a URL that the operator gave, so its password is masked.
    pub fn with_message(
        code: u8,
        message: impl std::fmt::Display,
        help: impl Into<Option<String>>,
    ) -> Self {
        let mut diagnostic = MietteDiagnostic::new(mask_passwords(&message.to_string()));
        diagnostic.help = help.into().as_deref().map(mask_passwords);
        Self { code, reports: vec![Report::from(diagnostic)], obstacles: Vec::new() }
    }

    /// Whether guards have refused a plan. Its obstacles then say more than its reports.
    pub fn is_refusal(&self) -> bool {
        self.obstacles.iter().any(|one| one.guard.is_some())
    }

    pub fn input(message: impl std::fmt::Display, help: impl Into<Option<String>>) -> Self {
        Self::with_message(exit::BAD_INPUT, message, help)
    }

    pub fn usage(message: impl std::fmt::Display, help: &str) -> Self {
        Self::with_message(exit::USAGE, message, help.to_owned())
    }

    /// The directory of runs is read-only or full.
    pub fn unwritable_state(error: impl std::fmt::Display) -> Self {
        let help = "changes must be recorded first: make room, or set RUNBOOK_STATE_DIR to a writable directory. To continue a run from there, add `-i INV`";
        Self::with_message(exit::INTERNAL, error, help.to_owned())
    }

    /// A journal that can't be used: locked by another process, existing, unwritable or corrupt.
    pub fn journal(error: &JournalError) -> Self {
        let (code, help) = match error {
            JournalError::Busy { .. } => (
                exit::LOCKED,
                "wait for that process, or press Ctrl-C there: it finishes running work, then stops".to_owned(),
            ),
            JournalError::Exists { .. } => (
                exit::EXISTS,
                format!("{SHOW} shows what it did; start again to get a new run ID"),
            ),
            JournalError::RunId { .. } | JournalError::Read { .. } => (
                exit::BAD_INPUT,
                format!("{RUNS} lists the runs stored here"),
            ),
            JournalError::Corrupt { .. } | JournalError::Incomplete { .. } => {
                (exit::BAD_INPUT, Self::ASK_HOSTS.to_owned())
            }
            JournalError::Foreign { .. } => (
                exit::BAD_INPUT,
                "nothing was changed. Move that file away, and run the same command with `-i INV`".to_owned(),
            ),
            JournalError::Newer { .. } => (exit::BAD_INPUT, Newer::HELP.to_owned()),
            JournalError::Write { .. } => return Self::unwritable_state(error),
        };
        Self::with_message(code, error, help)
    }

    pub fn all<D: Diagnostic + Send + Sync + 'static>(
        code: u8,
        diagnostics: impl IntoIterator<Item = D>,
    ) -> Self {
        Self {
            code,
            reports: diagnostics.into_iter().map(Report::new).collect(),
            obstacles: Vec::new(),
        }
    }
}

impl From<std::io::Error> for Failure {
    fn from(error: std::io::Error) -> Self {
        Self::with_message(exit::INTERNAL, error, None)
    }
}

impl From<BackupError> for Failure {
    fn from(error: BackupError) -> Self {
        let is_list = matches!(error, BackupError::Search(_));
        let escape = if is_list { escape_lines } else { escape };
        Self::input(escape(&error.to_string()), error.help().to_owned())
    }
}

impl From<CensusError> for Failure {
    fn from(error: CensusError) -> Self {
        let help = error.help().to_owned();
        Failure::input(escape(&error.to_string()), help)
    }
}

impl From<ReadError> for Failure {
    fn from(error: ReadError) -> Self {
        Self::input(escape(&error.to_string()), error.help().to_owned())
    }
}

impl From<MonitorError> for Failure {
    fn from(error: MonitorError) -> Self {
        let code = match error {
            MonitorError::Json(_) | MonitorError::Yaml(_) => exit::INTERNAL,
            _ => exit::BAD_INPUT,
        };
        Failure::with_message(code, escape(&error.to_string()), error.help().to_owned())
    }
}

/// A failure in one line, with the place of its first error if it has one. It isn't escaped.
pub fn summary_of(failure: &Failure) -> String {
    let Some(report) = failure.reports.first() else {
        return "it failed".to_owned();
    };
    let place = report.source_code().zip(report.labels()).and_then(|(source, mut labels)| {
        let contents = source.read_span(labels.next()?.inner(), 0, 0).ok()?;
        Some(format!("{}:{}: ", contents.name()?, contents.line() + 1))
    });
    let message = report.to_string().replace('\n', "; ");
    place.unwrap_or_default() + &message
}
