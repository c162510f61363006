//! A runbook's own programs that only read: those of `output` and `succeeds`.

pub mod etcdctl;

use std::fmt;

use runbook_text::shell::with_literal;
use serde::{Deserialize, Serialize};

use crate::program_values::InputVariable;
use crate::shell::quote;

/// Seconds after which a program is stopped.
pub const TIME_LIMIT_S: u64 = 10;
/// Bytes that a program's output may have.
pub const OUTPUT_LIMIT: usize = 4096;

/// The override that lets a runbook's own program stop a member that quorum needs.
pub const LOSE_QUORUM: &str = "lose-quorum";

/// The guard that plans add after work that may stop a member with a delay.
pub const NOTHING_PENDING: &str = "nothing-pending";
/// The program that decides [`NOTHING_PENDING`] on a host.
pub const NOTHING_PENDING_SCRIPT: &str = include_str!("nothing_pending.sh");
/// That program gets the run's ID in this variable if the step is likely to stop a member.
pub const LIKELY_STOP_VARIABLE: &str = "RUN";

#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Program {
    /// For `sh`, from the runbook's own text (never from data).
    pub script: String,
    /// Values that the script sees as environment variables.
    pub env: Vec<(String, String)>,
}

impl fmt::Display for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (name, value) in self.env.iter().filter(|(name, _)| !is_generated(name)) {
            write!(f, "{name}={}; ", quote(value))?;
        }
        f.write_str(&as_written(self.script.trim(), &self.env, &[]))
    }
}

/// Whether a variable carries a value that the runbook has in braces.
pub fn is_generated(variable: &str) -> bool {
    variable.starts_with("RUNBOOK_")
}

/// A program with its values where the runbook has them in braces. Those that are only known during
/// the run keep their names.
pub fn as_written(script: &str, env: &[(String, String)], inputs: &[InputVariable]) -> String {
    let late = inputs.iter().map(|input| (input.variable.clone(), format!("{{{}}}", input.name)));
    let all = env.iter().cloned().chain(late).filter(|(name, _)| is_generated(name));
    all.fold(script.to_owned(), |text, (name, value)| with_literal(&text, &name, &value))
}

/// How a program ended on a host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProgramEnd {
    Succeeded {
        /// Cut after one byte more than [`OUTPUT_LIMIT`].
        output: Vec<u8>,
    },
    /// It has succeeded, but its output has etcd's password in it, and is withheld.
    PrintedPassword,
    Failed {
        status: i32,
        /// The last line of its standard error, escaped.
        error: String,
    },
    TimedOut,
}

impl ProgramEnd {
    pub const PASSWORD_HELP: &str = "use the value within one `shell` command; or give the user a password that occurs nowhere else";
}

/// Completes "the program ...".
impl fmt::Display for ProgramEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Succeeded { .. } => f.write_str("succeeded"),
            Self::PrintedPassword => {
                f.write_str("printed the etcd user's password, which a plan must not contain")
            }
            Self::Failed { status, error } if error.is_empty() => {
                write!(f, "exited with status {status}")
            }
            Self::Failed { status, error } => write!(f, "exited with status {status}: {error}"),
            Self::TimedOut => write!(f, "was killed, or didn't end within {TIME_LIMIT_S} s"),
        }
    }
}

impl crate::facts::HostFacts {
    /// None if the program wasn't run.
    pub fn program_end(&self, program: &Program) -> Option<&ProgramEnd> {
        let found = self.programs.iter().find(|(known, _)| known == program);
        found.map(|(_, end)| end)
    }
}
