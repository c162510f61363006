//! Saves a plan for a later run.

use std::path::{Path, PathBuf};

use jiff::Timestamp;
use runbook_model::saved_plan::{PlanRequest, SavedPlan};
use runbook_plan::{Files as _, collect_facts, local_scripts, saved_arguments, write_plan_file};
use runbook_report::review::Footer;
use runbook_text::file::replace;

use super::planning::Inputs;
use super::real_hosts::PlannedRun;
use super::saved_login::login_flags;
use crate::context::{Context, Failure, exit};
use crate::inputs::command_line::exec_saved;
use crate::inputs::inventories::{absolute_inventory, absolute_key};
use crate::inputs::library::{EMBEDDED, find};
use crate::inputs::local_files::LocalFiles;
use crate::inputs::plan_file::looks_like_plan;
use crate::inputs::request::RunbookRequest;

/// The same arguments with absolute paths, so that the plan can be run from any directory.
pub fn with_absolute_paths(
    request: &RunbookRequest,
    context: &Context,
) -> Result<RunbookRequest, Failure> {
    let files = LocalFiles::default();
    let mut request = request.clone();
    let found = find(&request.runbook, &context.environment.runbook_path)?;
    request.runbook =
        if found.name.starts_with(EMBEDDED) { found.name } else { files.absolute(&found.name) };
    request.inventory.inventory = request.inventory.sources(context);
    for inventory in &mut request.inventory.inventory {
        *inventory = absolute_inventory(inventory);
    }
    let key = request.connection.private_key;
    request.connection.private_key = key.map(|key| absolute_key(&key));
    Ok(request)
}

/// A plan that was saved.
pub struct SavedFile {
    pub file: PathBuf,
    pub digest: String,
    pub expires_s: i64,
    pub command: String,
}

impl SavedFile {
    pub fn footer(&self) -> Footer {
        Footer {
            command: self.command.clone(),
            digest: Some(self.digest.clone()),
            origin: Vec::new(),
        }
    }
}

pub fn saved_plan(
    valid_ms: u64,
    inputs: &Inputs,
    planned: &PlannedRun,
    context: &Context,
) -> SavedPlan {
    let request = &planned.request;
    let made_s = Timestamp::now().as_second();
    let valid_s = i64::try_from(valid_ms / 1000).unwrap_or(i64::MAX);
    let parameters = saved_arguments(
        &inputs.checked,
        &inputs.arguments,
        &planned.plan.parameters,
        &*inputs.files,
    );
    let connections = &planned.access.cluster.connections;
    let mut facts = collect_facts(&planned.view, &planned.plan, connections);
    facts.control.extend(local_scripts(&planned.plan, &*inputs.files));
    SavedPlan {
        made_s,
        expires_s: made_s.saturating_add(valid_s),
        operator: context.environment.operator.clone(),
        asked: PlanRequest {
            runbook: request.runbook.clone(),
            inventory: request.inventory.inventory.clone(),
            limit: request.inventory.limit.clone(),
            group: request.group.clone(),
            arguments: parameters.arguments,
            secrets: parameters.secrets,
            overrides: inputs.overrides.clone(),
            login: login_flags(request, &planned.access),
            variables: inputs.extra.variables.clone(),
        },
        facts,
        plan: planned.plan.clone(),
    }
}

pub fn save(
    file: &Path,
    valid_ms: u64,
    inputs: &Inputs,
    planned: &PlannedRun,
    context: &Context,
) -> Result<SavedFile, Failure> {
    let saved = saved_plan(valid_ms, inputs, planned, context);
    let (text, digest) =
        write_plan_file(&saved).map_err(|e| Failure::with_message(exit::INTERNAL, e, None))?;
    write(file, &text)?;
    let name = file.display().to_string();
    let command = exec_saved(&name, &digest, &saved.asked.secrets, &planned.request, context);
    Ok(SavedFile { file: file.to_owned(), digest, expires_s: saved.expires_s, command })
}

/// Writes atomically, readable only by its owner: a plan reveals a lot about the hosts.
pub fn write(file: &Path, text: &str) -> Result<(), Failure> {
    let failure = |why: &dyn std::fmt::Display| {
        Failure::input(format!("cannot write `{}`: {why}", file.display()), None)
    };
    // Don't overwrite a runbook or a device because of a typo.
    if file.symlink_metadata().is_ok() && !(file.is_file() && looks_like_plan(file)) {
        return Err(failure(&"it exists and isn't a plan file"));
    }
    replace(file, text.as_bytes(), 0o600).map_err(|error| failure(&error))
}
