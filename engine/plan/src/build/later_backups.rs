//! Gives each snapshot that a run saves as `new` a backup of its own.

use std::path::Path;

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::Step;
use runbook_dsl::expr::Expr;
use runbook_model::backup_name::PendingBackup;
use runbook_model::plan::PlanStep;

use super::PlanBuilder;
use crate::error::PlanResult;
use crate::value::Value;

impl PlanBuilder<'_> {
    /// Plans a step. If it saves a backup after an earlier step has, its parameter means the later
    /// backup from then on.
    pub(super) fn plan_step_with_backup(&mut self, step: &Step) -> PlanResult<PlanStep> {
        let Some((name, next)) = self.next_backup(step) else {
            return self.plan_step(step);
        };
        let earlier = self.values.insert(name.clone(), Value::Text(next.clone()));
        let planned = self.plan_step(step)?;
        if !self.prediction.view.created_files.contains(&next) {
            self.values.extend(earlier.map(|value| (name, value)));
        }
        Ok(planned)
    }

    /// The parameter that the step saves to, and a free path, if its backup is taken already.
    fn next_backup(&self, step: &Step) -> Option<(String, String)> {
        let save = step.calls.iter().find(|c| c.verb == Verb::SaveSnapshot)?;
        let Expr::Name(name) = &save.arguments.get("dest")?.value else {
            return None;
        };
        let taken = &self.prediction.view.created_files;
        let path = self.values.get(name)?.text().filter(|path| taken.contains(path))?;
        let pending = PendingBackup::parse(Path::new(&path))?;
        let run = self.prepared.request.run;
        let mut paths =
            (2..).map(|number| pending.numbered_path(run, number).display().to_string());
        Some((name.clone(), paths.find(|path| !taken.contains(path))?))
    }
}
