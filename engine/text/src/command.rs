//! The one place that spells out a `runbook` command which works on a cluster.

use std::fmt;

use crate::shell::quote;
use crate::url::mask_passwords;

/// What an operator replaces with the reason for an override.
const REASON_PLACEHOLDER: &str = "TEXT";

/// A command that takes a cluster's options. It displays as a mention in a sentence, in backticks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Subcommand(&'static str);

pub const ADOPT: Subcommand = Subcommand("adopt");
pub const BACKUPS: Subcommand = Subcommand("backups");
pub const CSR: Subcommand = Subcommand("csr");
pub const EXEC: Subcommand = Subcommand("exec");
pub const INVENTORY: Subcommand = Subcommand("inventory");
pub const KEYS: Subcommand = Subcommand("keys");
pub const PLAN: Subcommand = Subcommand("plan");
pub const REHEARSE: Subcommand = Subcommand("rehearse");
pub const REPAIR: Subcommand = Subcommand("repair");
pub const RESUME: Subcommand = Subcommand("resume");
pub const ROLLBACK: Subcommand = Subcommand("rollback");
pub const RUNS: Subcommand = Subcommand("runs");
pub const SHOW: Subcommand = Subcommand("show");
pub const SIMULATE: Subcommand = Subcommand("simulate");
pub const STATUS: Subcommand = Subcommand("status");
pub const UNLOCK: Subcommand = Subcommand("unlock");

impl Subcommand {
    pub const ALL: [Self; 16] = [
        ADOPT, BACKUPS, CSR, EXEC, INVENTORY, KEYS, PLAN, REHEARSE, REPAIR, RESUME, ROLLBACK, RUNS,
        SHOW, SIMULATE, STATUS, UNLOCK,
    ];

    pub const fn name(self) -> &'static str {
        self.0
    }

    /// Whether it may ask a question, and so takes `--yes`.
    pub fn may_ask(self) -> bool {
        [EXEC, REPAIR, RESUME, ROLLBACK, STATUS].contains(&self)
    }

    /// The command for the cluster that `options` reach. They are quoted, each after a space.
    pub fn on(self, options: impl Into<String>) -> Command {
        Command {
            subcommand: self,
            operands: Vec::new(),
            options: options.into(),
            variables: Vec::new(),
            overrides: Vec::new(),
            reason: None,
            flags: Vec::new(),
        }
    }

    /// A mention with further words, which may be placeholders such as `PREFIX`.
    pub fn with(self, words: &str) -> String {
        format!("`{} {words}`", self.on(""))
    }
}

impl fmt::Display for Subcommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "`{}`", self.on(""))
    }
}

/// A command that can be pasted into a shell. Only `options` is quoted already. The passwords of URLs
/// are masked when it is displayed.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Command {
    pub subcommand: Subcommand,
    /// A runbook, a run's ID, or a further subcommand.
    pub operands: Vec<String>,
    /// The operator's own options, which name the cluster and say how to reach it.
    pub options: String,
    /// Values for `-e`.
    pub variables: Vec<String>,
    pub overrides: Vec<String>,
    /// None if the operator still has to give one.
    pub reason: Option<String>,
    /// Such as `--yes`.
    pub flags: Vec<String>,
}

impl Command {
    #[must_use]
    pub fn operand(mut self, operand: impl Into<String>) -> Self {
        self.operands.push(operand.into());
        self
    }

    #[must_use]
    pub fn variables(mut self, values: impl IntoIterator<Item = String>) -> Self {
        self.variables.extend(values);
        self
    }

    #[must_use]
    pub fn overrides(mut self, names: impl IntoIterator<Item = impl Into<String>>) -> Self {
        for name in names.into_iter().map(Into::into) {
            if !self.overrides.contains(&name) {
                self.overrides.push(name);
            }
        }
        self
    }

    /// Adds an option without a value, unless the command has it.
    #[must_use]
    pub fn flag(mut self, flag: &str) -> Self {
        if self.flags.iter().all(|known| known != flag) {
            self.flags.push(flag.to_owned());
        }
        self
    }

    #[must_use]
    pub fn option(mut self, name: &str, value: impl Into<String>) -> Self {
        self.flags.extend([name.to_owned(), value.into()]);
        self
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let quote = |word: &str| quote(&mask_passwords(word)).to_string();
        write!(f, "runbook {}", self.subcommand.0)?;
        for operand in &self.operands {
            write!(f, " {}", quote(operand))?;
        }
        f.write_str(&mask_passwords(&self.options))?;
        for value in &self.variables {
            write!(f, " -e {}", quote(value))?;
        }
        for name in &self.overrides {
            write!(f, " --override {}", quote(name))?;
        }
        match &self.reason {
            Some(reason) => write!(f, " --reason {}", quote(reason))?,
            None if self.overrides.is_empty() => {}
            None => write!(f, " --reason {REASON_PLACEHOLDER}")?,
        }
        self.flags.iter().try_for_each(|flag| write!(f, " {}", quote(flag)))
    }
}

#[cfg(test)]
mod tests {
    use super::{EXEC, KEYS, STATUS};

    #[test]
    fn values_stay_one_word_each_and_an_override_asks_for_a_reason() {
        let command = EXEC
            .on(" -i prod.inv")
            .operand("my own.etcdrb")
            .variables(["to=$(reboot)".to_owned()])
            .overrides(["discard-data", "discard-data"])
            .flag("--yes")
            .flag("--yes");
        assert_eq!(
            command.to_string(),
            "runbook exec 'my own.etcdrb' -i prod.inv -e 'to=$(reboot)' --override discard-data --reason TEXT --yes"
        );
    }

    #[test]
    fn the_password_of_a_url_is_masked() {
        let command = STATUS
            .on(" -e 'a=http://ann:one@host'")
            .variables(["b=http://ann:two@host".to_owned()]);
        assert_eq!(
            command.to_string(),
            "runbook status -e 'a=http://ann:********@host' -e 'b=http://ann:********@host'"
        );
    }

    #[test]
    fn a_mention_is_set_off_from_its_sentence() {
        assert_eq!(STATUS.to_string(), "`runbook status`");
        assert_eq!(KEYS.with("list PREFIX"), "`runbook keys list PREFIX`");
    }
}
