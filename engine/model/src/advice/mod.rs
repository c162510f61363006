//! Ways forward. A check makes an [`Offer`], which is only advice once it has been planned. A screen
//! ends with [`NextSteps`].

mod job;

use std::fmt;

pub use job::{ControlPlane, Job};
pub use runbook_text::command;

use self::command::Command;
use crate::shell::quote;

/// What may get a refused request through.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Offer {
    /// A shipped runbook does the work, or clears the way for it.
    Job(Job),
    /// The same request with this value for `-e`.
    Variable { name: &'static str, value: String, effect: &'static str },
    /// The same request with this override.
    Override(String),
}

/// The words that the operator would type.
impl fmt::Display for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Job(job) => {
                let arguments =
                    job.arguments().into_iter().map(|pair| format!(" -e {}", quote(&pair)));
                write!(f, "`{}{}`", job.runbook(), arguments.collect::<String>())
            }
            Self::Variable { name, value, .. } => write!(f, "`-e {name}={}`", quote(value)),
            Self::Override(name) => write!(f, "`--override {name} --reason TEXT`"),
        }
    }
}

/// A line that the operator can paste.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Suggestion {
    /// A shell command that does a person's task. It runs first.
    pub shell: Option<String>,
    pub command: Option<Command>,
    /// What the line does, and what the operator gives up with it. May have several lines.
    pub effect: Option<String>,
}

impl Suggestion {
    pub fn new(command: Command, effect: impl Into<String>) -> Self {
        Self { effect: Some(effect.into()), ..command.into() }
    }

    pub fn shell(line: String, then: Option<Command>) -> Self {
        Self { shell: Some(line), command: then, effect: None }
    }

    /// Its label as the recommended way. People paste `next` without reading it, and an override
    /// needs their decision.
    pub fn label(&self) -> &'static str {
        if self.has_override() { "choice" } else { "next" }
    }

    pub fn has_override(&self) -> bool {
        // The command that makes a saved plan again has that plan's overrides among its options.
        self.command.as_ref().is_some_and(|command| {
            !command.overrides.is_empty() || command.options.contains(" --override ")
        })
    }

    /// The same for an operator who can't be asked.
    #[must_use]
    pub fn confirmed(self) -> Self {
        let confirm = |command: Command| {
            if command.subcommand.may_ask() { command.flag("--yes") } else { command }
        };
        Self { command: self.command.map(confirm), ..self }
    }
}

impl From<Command> for Suggestion {
    fn from(command: Command) -> Self {
        Self { command: Some(command), ..Self::default() }
    }
}

impl fmt::Display for Suggestion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let command = self.command.as_ref().map(Command::to_string);
        let parts: Vec<_> = self.shell.iter().cloned().chain(command).collect();
        f.write_str(&parts.join(" && "))
    }
}

/// Work for a person, or something to wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// Makes sense alone, as JSON has it.
    pub text: String,
    /// Replaces `text` on a screen, which already has the causes and the commands.
    pub on_screen: Option<String>,
}

impl Task {
    pub fn for_screen(&self) -> &str {
        self.on_screen.as_ref().unwrap_or(&self.text)
    }
}

impl From<&Task> for String {
    fn from(task: &Task) -> Self {
        task.for_screen().to_owned()
    }
}

impl<T: Into<String>> From<T> for Task {
    fn from(text: T) -> Self {
        Self { text: text.into(), on_screen: None }
    }
}

/// What to do. The recommended way is the tasks, and then `next`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NextSteps {
    pub tasks: Vec<Task>,
    pub next: Option<Suggestion>,
    /// Ways between which a person has to decide, because each keeps other data.
    pub choices: Vec<Suggestion>,
    /// Ways that work, but aren't recommended.
    pub alternatives: Vec<Suggestion>,
    /// Ways that were planned and wouldn't work, each with its reason.
    pub rejected: Vec<String>,
}

impl NextSteps {
    pub fn run(next: impl Into<Suggestion>) -> Self {
        Self { next: Some(next.into()), ..Self::default() }
    }

    pub fn task(task: impl Into<Task>) -> Self {
        Self { tasks: vec![task.into()], ..Self::default() }
    }

    #[must_use]
    pub fn or(mut self, alternative: Suggestion) -> Self {
        self.alternatives.push(alternative);
        self
    }

    /// Adds a task, unless it is there already.
    pub fn add_task(&mut self, task: impl Into<Task>) {
        let task = task.into();
        if !self.has_task(&task.text) {
            self.tasks.push(task);
        }
    }

    pub fn has_task(&self, text: &str) -> bool {
        self.tasks.iter().any(|task| task.text == text)
    }

    /// Adapts the commands for an operator who can't be asked. A choice is never made unattended.
    pub fn confirm(&mut self) {
        for way in self.next.iter_mut().chain(&mut self.alternatives) {
            *way = std::mem::take(way).confirmed();
        }
    }

    /// Whether it recommends anything.
    pub const fn has_way(&self) -> bool {
        self.next.is_some() || !self.tasks.is_empty()
    }

    /// For the middle of a screen, and for JSON: the recommended way first.
    pub fn sentence(&self) -> String {
        let commands = self.next.iter().chain(&self.alternatives).map(|one| {
            let effect = one.effect.as_deref().unwrap_or_default();
            format!("`{one}` {effect}").trim_end().to_owned()
        });
        let tasks = self.tasks.iter().map(|task| task.text.clone());
        let parts: Vec<_> = tasks.chain(commands).collect();
        parts.join("; ")
    }
}
