//! Snapshots that a step of the same run would fetch. A snapshot is read when the plan is made, so
//! that is too late.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::Call;

use super::{PreparedRequest, scope_before_probe};
use crate::error::{PlanError, PlanErrorKind, SpannedError};
use crate::eval::eval;
use crate::walk;

const USE_THEN_RUN: &str = "end this runbook after the step, with `then run \"restore.etcdrb\" with snapshot = ...` instead of `run`";

impl PreparedRequest<'_> {
    fn commands_on_here(&self) -> impl Iterator<Item = &Call> {
        let steps = walk::steps(self.runbook.body()).into_iter();
        let calls = steps.filter(|step| step.is_here()).flat_map(|step| &step.calls);
        calls.filter(|call| call.verb == Verb::Shell && !call.arguments.contains_key("changes"))
    }

    /// The error for a missing snapshot, if a shell command says that it `creates` the file.
    pub fn fetched_too_late(&self, path: &str) -> Option<PlanError> {
        let scope = scope_before_probe(self, &self.cluster);
        let creates_it = |call: &&Call| {
            let created =
                call.arguments.get("creates").and_then(|node| eval(&scope, node).ok()?.text());
            created.is_some_and(|created| self.request.files.absolute(&created) == path)
        };
        let call = self.commands_on_here().find(creates_it)?;

        let why = format!(
            "the plan needs the snapshot `{path}`, but this only creates it during the run"
        );
        let help = USE_THEN_RUN.to_owned();
        let problem = SpannedError::from(PlanErrorKind::Verb { why, help }).at(call.span);
        Some(PlanError::new(problem, self.request.checked))
    }

    /// What to do about a missing snapshot, if a shell command might create it.
    pub fn hint_for_missing_snapshot(&self) -> Option<String> {
        self.commands_on_here().next()?;
        Some(format!("if a step fetches the file, {USE_THEN_RUN}"))
    }
}
