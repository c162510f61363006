//! Runs `runbook check`, `runbook test` and `runbook plan` from the editor.

use std::ops::Range;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicI32, Ordering};

use lsp_server::{Message, Notification, Request};
use runbook_text::limited;
use serde_json::{Value, json};

use crate::document::Document;
use crate::workspace::{Workspace, file_uri};

const PREFIX: &str = "runbook.";
const PLAN: &str = "runbook.plan";
pub const COMMANDS: [&str; 3] = ["runbook.check", "runbook.test", PLAN];

/// The commands, to be shown above the runbook's first line.
pub fn lenses(workspace: &Workspace, document: &Document) -> Vec<Value> {
    let Some(head) = runbook_head(document) else {
        return Vec::new();
    };
    let range = document.text.range(head);
    available(workspace, document)
        .map(|command| json!({"range": range, "command": command}))
        .collect()
}

/// The same as code actions on that line, for editors without lenses.
pub fn actions(
    workspace: &Workspace,
    document: &Document,
    offset: usize,
) -> impl Iterator<Item = Value> {
    let is_on_head =
        runbook_head(document).is_some_and(|head| document.text.line(offset).contains(&head.start));
    available(workspace, document).filter(move |_| is_on_head)
}

fn runbook_head(document: &Document) -> Option<Range<usize>> {
    let syntax = document.syntax();
    let mut statements = syntax.statements.iter();
    let runbook = statements.find(|s| syntax.first_word(s, document.text.as_str()) == "runbook")?;
    Some(syntax.head(runbook))
}

fn available(workspace: &Workspace, document: &Document) -> impl Iterator<Item = Value> {
    let can_plan = !workspace.settings.inventories.is_empty();
    let commands = COMMANDS.into_iter().filter(move |name| can_plan || *name != PLAN);
    commands.map(|name| json!({"title": name.replace('.', " "), "command": name, "arguments": [document.uri]}))
}

pub struct Job {
    number: i32,
    command: Command,
    /// For the output. Without it, the output is shown as a message.
    file: Option<PathBuf>,
}

impl Job {
    pub fn new(
        workspace: &Workspace,
        document: &Document,
        name: &str,
        can_open_files: bool,
    ) -> Result<Self, String> {
        static NEXT_NUMBER: AtomicI32 = AtomicI32::new(1);
        let subcommand = name.strip_prefix(PREFIX).filter(|_| COMMANDS.contains(&name));
        let subcommand = subcommand.ok_or_else(|| format!("there is no command `{name}`"))?;
        let sources = &workspace.analysis(document).sources;
        for open in workspace.documents.values() {
            let path = open.path();
            let edited = open.text.as_str().trim_start_matches('\u{feff}');
            let is_saved = |saved: String| saved.lines().eq(edited.lines());
            if sources.iter().any(|source| source.name == path)
                && !limited::read_text(path.as_ref(), limited::SMALL_FILE).is_ok_and(is_saved)
            {
                return Err(format!("save {path} first"));
            }
        }
        let mut command = Command::new(&workspace.settings.program);
        command.arg(subcommand).env("NO_COLOR", "1");
        if name == PLAN {
            let inventories = workspace.settings.inventories.iter();
            command.arg("--diff").args(inventories.flat_map(|inventory| ["-i", inventory]));
        }
        command.arg("--").arg(document.path());
        let number = NEXT_NUMBER.fetch_add(1, Ordering::Relaxed);
        let file =
            can_open_files.then(|| workspace.scratch_file(&format!("{subcommand}-{number}.txt")));
        Ok(Self { number, command, file: file.flatten() })
    }

    /// Waits for the command, and returns the message that shows its output.
    pub fn run(mut self) -> Message {
        const ERROR: u8 = 1;
        const INFO: u8 = 3;
        let (level, text) = match self.command.output() {
            Ok(output) => (
                if output.status.success() { INFO } else { ERROR },
                String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
            ),
            Err(error) => {
                (ERROR, format!("cannot start {}: {error}", self.command.get_program().display()))
            }
        };
        match self.file.filter(|file| std::fs::write(file, &text).is_ok()) {
            Some(file) => {
                let params = json!({"uri": file_uri(&file), "takeFocus": true});
                Request::new(self.number.into(), "window/showDocument".to_owned(), params).into()
            }
            None => Notification::new(
                "window/showMessage".to_owned(),
                json!({"type": level, "message": text}),
            )
            .into(),
        }
    }
}
