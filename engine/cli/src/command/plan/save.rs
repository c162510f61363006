//! `runbook plan -o FILE`.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use runbook_model::saved_plan::{PlanRequest, SavedPlan};
use runbook_plan::{Files as _, collect_facts, saved_arguments, write_plan_file};
use runbook_report::review::{Footer, LabeledValue};
use runbook_report::text::escape;
use runbook_text::file::replace;
use runbook_text::literal::duration;

use crate::args::RunbookArgs;
use crate::command_line::exec_saved;
use crate::environment::Environment;
use crate::exit;
use crate::failure::Failure;
use crate::inventories::{absolute_inventory, absolute_key};
use crate::library::{EMBEDDED, find};
use crate::local_files::LocalFiles;
use crate::plan_file::{looks_like_plan, timestamp};
use crate::planning::Inputs;
use crate::real_hosts::PlannedRun;
use crate::reconnect::login_flags;

/// Milliseconds of `--valid-for`.
pub(super) fn valid_ms(text: &str) -> Result<u64, Failure> {
    duration(text).filter(|ms| *ms >= 1000).ok_or_else(|| {
        Failure::with_message(
            exit::USAGE,
            format!("`--valid-for {text}` isn't a valid duration"),
            "use a duration such as `8h`, `30m` or `2d`".to_owned(),
        )
    })
}

/// The same arguments with absolute paths, so that the plan can be run from any directory.
pub(super) fn with_absolute_paths(
    args: &RunbookArgs,
    environment: &Environment,
) -> Result<RunbookArgs, Failure> {
    let files = LocalFiles::default();
    let mut args = args.clone();
    let found = find(&args.runbook, &environment.runbook_path)?;
    args.runbook = if found.name.starts_with(EMBEDDED) {
        found.name
    } else {
        files.absolute(&found.name)
    };
    args.inventory.inventory = args.inventory.sources();
    for inventory in &mut args.inventory.inventory {
        *inventory = absolute_inventory(inventory);
    }
    let key = args.connection.private_key;
    args.connection.private_key = key.map(|key| absolute_key(&key));
    Ok(args)
}

/// A plan that was saved.
pub(super) struct SavedFile {
    pub(super) file: PathBuf,
    pub(super) digest: String,
    pub(super) expires_s: i64,
    pub(super) command: String,
}

impl SavedFile {
    pub(super) fn footer(&self) -> Footer {
        Footer {
            command: self.command.clone(),
            digest: Some(self.digest.clone()),
            origin: Vec::new(),
        }
    }

    pub(super) fn print_summary(&self, origin: &[LabeledValue], environment: &Environment) {
        let line = |fact: &LabeledValue| format!("  {}: {}\n", fact.label, escape(&fact.value));
        eprintln!(
            "\n{}{} {}, valid until {}\n  digest  {}\n  run it  {}",
            origin.iter().map(line).collect::<String>(),
            environment.stderr.good("Saved"),
            self.file.display(),
            timestamp(self.expires_s),
            self.digest,
            self.command,
        );
    }
}

pub(super) fn saved_plan(
    valid_ms: u64,
    args: &RunbookArgs,
    inputs: &Inputs,
    planned: &PlannedRun,
    environment: &Environment,
) -> SavedPlan {
    let made_s = Timestamp::now().as_second();
    let valid_s = i64::try_from(valid_ms / 1000).unwrap_or(i64::MAX);
    let parameters = saved_arguments(
        &inputs.checked,
        &inputs.arguments,
        &planned.plan.parameters,
        &*inputs.files,
    );
    SavedPlan {
        made_s,
        expires_s: made_s.saturating_add(valid_s),
        operator: environment.operator.clone(),
        asked: PlanRequest {
            runbook: args.runbook.clone(),
            inventory: args.inventory.inventory.clone(),
            limit: args.inventory.limit.clone(),
            group: args.group.clone(),
            arguments: parameters.arguments,
            secrets: parameters.secrets,
            overrides: inputs.overrides.clone(),
            login: login_flags(args, &planned.access),
            variables: inputs.extra.variables.clone(),
        },
        facts: collect_facts(&planned.view, &planned.plan, &planned.access.connections),
        plan: planned.plan.clone(),
    }
}

pub(super) fn save(
    file: &Path,
    valid_ms: u64,
    args: &RunbookArgs,
    inputs: &Inputs,
    planned: &PlannedRun,
    environment: &Environment,
) -> Result<SavedFile, Failure> {
    let saved = saved_plan(valid_ms, args, inputs, planned, environment);
    let (text, digest) =
        write_plan_file(&saved).map_err(|e| Failure::with_message(exit::INTERNAL, e, None))?;
    write(file, &text)?;
    let name = file.display().to_string();
    let command = exec_saved(&name, &digest, &saved.asked.secrets, args);
    Ok(SavedFile {
        file: file.to_owned(),
        digest,
        expires_s: saved.expires_s,
        command,
    })
}

/// Writes atomically, readable only by its owner: a plan reveals a lot about the hosts.
pub(super) fn write(file: &Path, text: &str) -> Result<(), Failure> {
    let failure = |why: &dyn std::fmt::Display| {
        Failure::input(format!("cannot write `{}`: {why}", file.display()), None)
    };
    // Don't overwrite a runbook or a device because of a typo.
    if file.symlink_metadata().is_ok() && !(file.is_file() && looks_like_plan(file)) {
        return Err(failure(&"it exists and isn't a plan file"));
    }
    replace(file, text.as_bytes(), 0o600).map_err(|error| failure(&error))
}
