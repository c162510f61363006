//! Carries out `run PATH on CLUSTER`: saves snapshots of other clusters before a run is planned, so
//! that its guards and figures are about the very data that it restores.
//!
//! The other cluster is only read. It gets no lock and no journal.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use runbook_backups::Manifest;
use runbook_model::action::{Action, Outcome};
use runbook_model::backup_name::PendingBackup;
use runbook_model::plan::{HostWork, Plan, PlanStep};
use runbook_model::step_role::WITHOUT_HOOKS;
use runbook_plan::{OtherCluster, OtherClusterRequest};
use runbook_report::text::escape;
use runbook_run::world::{JournalUpdate, Order, Progress, World as _};

use super::planning::Inputs;
use super::real_hosts::{PlannedRun, exit_code};
use crate::context::{Context, Failure, exit};
use crate::inputs::request::RunbookRequest;
use crate::plan::attempts::{Purpose, plan_request};

/// The saved snapshots. They are removed again unless a plan that can run keeps them.
#[derive(Default)]
pub(super) struct Copies {
    files: Vec<PathBuf>,
    notes: Vec<String>,
}

impl Drop for Copies {
    fn drop(&mut self) {
        for file in &self.files {
            let _ = std::fs::remove_file(Manifest::path(file));
            let _ = std::fs::remove_file(file);
        }
    }
}

impl Copies {
    pub(super) fn save(
        request: &RunbookRequest,
        inputs: &Inputs,
        context: &Context,
    ) -> Result<Self, Failure> {
        let mut copies = Self::default();
        if !inputs.checked.other_clusters().is_empty() {
            let others = inputs.prepare()?.other_clusters();
            for other in others.map_err(|errors| Failure::all(exit::BAD_INPUT, errors))? {
                copies.save_one(request, other, context)?;
            }
        }
        Ok(copies)
    }

    /// Tells the plan's reader where the data is from.
    pub(super) fn hand_over(mut self, plan: &mut Plan, can_run: bool) {
        plan.warnings.append(&mut self.notes);
        if can_run {
            self.files.clear();
        }
    }

    fn save_one(
        &mut self,
        outer: &RunbookRequest,
        other: OtherClusterRequest,
        context: &Context,
    ) -> Result<(), Failure> {
        let (OtherCluster::Group(name) | OtherCluster::Inventory(name)) = &other.cluster;
        let context = &context.for_cluster(name, Arc::clone(&context.ui));
        let request = request_for(outer, &other);
        let mut inputs = Inputs::read(&request, false, context)?;
        inputs.arguments = other.arguments;
        let planned = plan_request(&request, &inputs, Purpose::Survey, context)?;
        if let Some(guard) = planned.plan.requires.iter().find(|guard| guard.refuses()) {
            let why = format!(
                "`{name}` can't be read: {}: {}; nothing was changed",
                guard.text,
                guard.verdict.headline()
            );
            return Err(Failure::with_message(
                exit_code(&planned),
                escape(&why),
                guard.verdict.help().map(escape),
            ));
        }
        for step in planned.plan.steps().filter(|step| step.skipped.is_none()) {
            for work in &step.work {
                context.inform(escape(&format!("reading {name} through {}", work.host)));
                context.block_on(self.carry_out(name, &planned, step, work))?;
            }
        }
        Ok(())
    }

    async fn carry_out(
        &mut self,
        name: &str,
        planned: &PlannedRun,
        step: &PlanStep,
        work: &HostWork,
    ) -> Result<(), Failure> {
        let actions = Vec::from_iter(work.actions.iter().map(|planned| planned.action.clone()));
        for action in &actions {
            let dest = match action {
                Action::SaveSnapshot { dest, from_disk_with: None, .. }
                | Action::Download { dest, .. }
                    if PendingBackup::parse(Path::new(dest)).is_none() =>
                {
                    dest
                }
                _ => {
                    return Err(Failure::input(
                        escape(&format!("a running member of `{name}` has to be saved to a file")),
                        "name one in the `run` line, as in `with to = copy`".to_owned(),
                    ));
                }
            };
            self.files.push(dest.into());
            self.notes.push(format!("{dest} is a snapshot of {name}, taken for this plan"));
        }
        let order = Order {
            run: planned.plan.run.clone(),
            cluster: planned.plan.cluster.clone(),
            step: step.number,
            attempt: 1,
            undo: false,
            actions,
            timeout_ms: step.timeout_ms,
            verified_next: None,
            empties_listed_member: false,
            journal: JournalUpdate::default(),
        };
        let (sender, mut progress) = tokio::sync::mpsc::unbounded_channel();
        let failed = |why: String| {
            Failure::with_message(
                exit::FAILED,
                escape(&format!("`{name}` can't be read: {why}; nothing was changed")),
                None,
            )
        };
        let outcomes = planned.access.cluster.world.apply(&work.host, order, sender).await;
        for outcome in outcomes.map_err(|error| failed(error.to_string()))? {
            if let Outcome::Failed { reason, .. } | Outcome::Unknown { reason } = outcome {
                return Err(failed(reason));
            }
        }
        while let Ok(one) = progress.try_recv() {
            if let Progress::Warning(text) = one {
                self.notes.push(text);
            }
        }
        Ok(())
    }
}

/// The other cluster gets the command line's logins and vaults. `-e` and `--limit` aren't meant for it.
fn request_for(outer: &RunbookRequest, other: &OtherClusterRequest) -> RunbookRequest {
    let mut request = RunbookRequest {
        runbook: other.runbook.clone(),
        group: None,
        overrides: vec![WITHOUT_HOOKS.to_owned()],
        reason: Some("the cluster is only read".to_owned()),
        ..outer.clone()
    };
    request.inventory.limit = None;
    request.inventory.variables.extra.clear();
    match &other.cluster {
        OtherCluster::Group(group) => request.group = Some(group.clone()),
        OtherCluster::Inventory(path) => request.inventory.inventory = vec![path.clone()],
    }
    request
}
