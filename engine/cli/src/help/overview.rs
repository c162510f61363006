//! The help of `runbook` itself: its commands and the shipped runbooks, by task.

use clap::Command;
use runbook_dsl::checked::CheckedFile;
use runbook_operations::inputs::library::{EMBEDDED, RUNBOOKS, find};
use runbook_operations::inputs::runbooks::check_source;

use super::section;

/// Commands and shipped runbooks, by task. A test checks that each is in one group.
const GROUPS: [(&str, &[&str]); 10] = [
    (
        "Main jobs",
        &[
            "deploy",
            "scale-up",
            "scale-down",
            "replace",
            "backup",
            "restore",
            "status",
            "repair",
            "new",
        ],
    ),
    (
        "Plans and runs",
        &["exec", "plan", "runs", "show", "resume", "rollback", "unlock", "schedule"],
    ),
    ("Set up", &["adopt", "preflight", "capacity", "inventory", "vars", "monitor"]),
    ("Backups", &["backups", "rehearse", "keys", "restore-keys", "snapshot"]),
    ("Outages", &["start", "recover-majority", "recover-nospace", "recover-corrupt"]),
    ("Maintain", &["maintain", "rolling-restart", "upgrade", "downgrade", "retire"]),
    ("Reconfigure", &["configure", "set-quota", "member-update", "move-data", "convert"]),
    ("Secure", &["rotate-certs", "rotate-ca", "csr", "enable-tls", "enable-auth"]),
    ("Write runbooks", &["view", "check", "fmt", "test", "simulate", "lsp"]),
    ("Reference", &["explain", "man", "completions"]),
];

/// For `-h` and `--help`. It fits a terminal of 80 columns and 24 lines.
pub const MAIN_JOBS: &str = "\
Usage: runbook COMMAND -i INVENTORY ...

Main jobs:
  deploy       Create a cluster on the inventory's hosts
  scale-up     Add the inventory's new hosts to the cluster
  scale-down   Remove members
  replace      Replace a member
  backup       Save a verified snapshot
  restore      Rebuild all members from a backup
  status       Show the cluster's health
  repair       Find out why a cluster is down, and fix it
  new          Create a runbook of your own
  exec         Run a runbook or a saved plan

Examples:
  runbook status -i prod.inv
  runbook restore -i prod.inv --dry-run     show the plan, and change nothing

`runbook restore` is short for `runbook exec restore.etcdrb`.

More help:
  runbook help           all commands and shipped runbooks, and the exit codes
  runbook COMMAND -h     its common options; --help shows all
";

const START: &str = "\
Usage: runbook COMMAND ...

Most jobs are shipped runbooks. To read one: `runbook view restore`.

";

const MORE: &str = "\
More help:
  runbook COMMAND -h             common options and examples; --help shows all
  runbook exec RUNBOOK --help    a runbook's parameters and overrides
  runbook -V                     the version
";

const EXIT_CODES: &str = "
Exit codes: 0 ok, 2 failed, 3 refused, 4 unreachable, 5 rolled back, 6 unknown,
7 locked, 8 stale plan, 9 stuck, 10 bad input, 64 usage, 130 interrupted.
`runbook explain exit-codes` describes these and the others.
";

/// For `runbook help`.
pub fn complete(commands: &Command) -> String {
    let row = |name: &&str| {
        let text = match commands.find_subcommand(name) {
            Some(command) => command.get_about()?.to_string(),
            None => about(name)?.trim_end_matches('.').to_owned(),
        };
        Some(((*name).to_owned(), text))
    };
    let groups = GROUPS.map(|(group, names)| {
        let rows: Vec<_> = names.iter().filter_map(row).collect();
        section(group, &rows)
    });
    format!("{START}{}{MORE}{EXIT_CODES}", groups.concat())
}

pub fn shipped_names() -> impl Iterator<Item = &'static str> {
    RUNBOOKS.iter().map(|file| file.name.trim_end_matches(".etcdrb"))
}

fn about(shipped: &str) -> Option<String> {
    let source = find(&format!("{EMBEDDED}{shipped}.etcdrb"), &[]).ok()?;
    match check_source(&source, &[]).ok()?.0 {
        CheckedFile::Runbook(runbook) => Some(runbook.about().to_owned()),
        CheckedFile::Library(_) => None,
    }
}
