//! Deletes the files that hosts have renamed because their undo copies didn't fit.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::Resource;
use runbook_model::event::{Event, RunEnd};
use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use runbook_model::plan::PlannedAction;
use tokio::task::JoinSet;

use super::{Executor, RunError};
use crate::world::SetAside;

impl Executor {
    /// After a rollback, only the files of steps without an undo are left.
    pub(super) async fn delete_set_aside(&mut self, end: &RunEnd) -> Result<(), RunError> {
        let has_succeeded = matches!(end, RunEnd::Done { .. });
        if !has_succeeded && !matches!(end, RunEnd::RolledBack { .. }) {
            return Ok(());
        }
        let mut hosts = BTreeSet::new();
        for (host, answer) in self.ask_hosts(self.hosts_with_changed_files(), SetAside::List).await
        {
            let is_planned = self.plan.forecast.without_undo_copies.contains(&host);
            match answer {
                Ok(paths) if paths.is_empty() => {}
                Ok(paths) => {
                    if has_succeeded && !is_planned {
                        self.warn_at_end(&host, format!(
                            "{host} had no room for an undo copy, so the run can't be rolled back; it deletes {}",
                            paths.join(", ")
                        ))?;
                    }
                    hosts.insert(host);
                }
                Err(error) if is_planned => self.warn_of_leftovers(&host, &error)?,
                // A runbook may have turned the host off. It deletes such files with the run's receipts.
                Err(_) => {}
            }
        }
        if has_succeeded && !hosts.is_empty() {
            self.record(vec![Event::IrreversiblePassed])?;
            // Whoever has taken the run over may need the files for a rollback.
            let is_taken_over = self.copies.flush("").await.is_some();
            if is_taken_over {
                return Ok(());
            }
        }
        for (host, answer) in self.ask_hosts(hosts, SetAside::Delete).await {
            match answer {
                Ok(left) if left.is_empty() => {}
                Ok(left) => {
                    self.warn_at_end(&host, format!("{host} couldn't delete {}", left.join(", ")))?
                }
                Err(error) => self.warn_of_leftovers(&host, &error)?,
            }
        }
        Ok(())
    }

    fn hosts_with_changed_files(&self) -> BTreeSet<HostName> {
        let changes_file = |planned: &PlannedAction| {
            let actions = planned.undo.iter().chain([&planned.action]);
            actions
                .filter(|action| !action.is_scratch_work(&self.plan.run))
                .flat_map(|action| action.resources())
                .any(|resource| matches!(resource, Resource::File { .. }))
        };
        let work = self.plan.all_steps().flat_map(|step| &step.work);
        work.filter(|work| {
            self.state.touched_host(&work.host) && work.actions.iter().any(changes_file)
        })
        .map(|work| work.host.clone())
        .collect()
    }

    async fn ask_hosts(
        &self,
        hosts: BTreeSet<HostName>,
        request: SetAside,
    ) -> BTreeMap<HostName, Result<Vec<String>, HostError>> {
        let mut tasks = JoinSet::new();
        for host in hosts {
            let world = self.world.clone();
            let plan = self.plan.clone();
            tasks.spawn(async move {
                let answer = world.set_aside_files(&host, &plan.cluster, &plan.run, request).await;
                (host, answer)
            });
        }
        tasks.join_all().await.into_iter().collect()
    }

    fn warn_of_leftovers(&mut self, host: &HostName, error: &HostError) -> Result<(), RunError> {
        let run = &self.plan.run;
        self.warn_at_end(
            host,
            format!("{host} may still have the old files, as `.NAME.before-run-{run}.*`: {error}"),
        )
    }

    fn warn_at_end(&mut self, host: &HostName, text: String) -> Result<(), RunError> {
        let step = self.plan.steps().last().map_or(0, |step| step.number);
        let host = host.clone();
        self.record(vec![Event::Warning { step, host, text }])
    }
}
