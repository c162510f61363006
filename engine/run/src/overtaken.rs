//! Decides whether a run is overtaken: its plan and its undo were made for a cluster that has moved
//! on since.
//!
//! Runs are ordered by when the hosts granted them the lock, so a wrong clock on a control node
//! doesn't matter. `resume` and `rollback` check the order again once they hold the lock.
//!
//! A run that the hosts have no record of is superseded by any recorded run that made changes,
//! unless it still holds its locks, or the control node's journals show that the other run came
//! first.

use std::sync::Arc;

use runbook_model::action::Action;
use runbook_model::event::RunEnd;
use runbook_model::history::Overtaken;
use runbook_model::host::HostName;
use runbook_model::plan::{Change, PlannedAction};

use crate::history::{History, LaterRun};
use crate::state::{Impact, RunState};
use crate::survey::Survey;
use crate::world::Observe;

impl History {
    /// Only asks the hosts again if a later run may have changed something.
    pub async fn overtaken<W: Observe + ?Sized>(
        &self,
        world: &Arc<W>,
        run: &str,
    ) -> Option<Overtaken> {
        if let Some(operator) = self.unlocked_by(run) {
            let operator = operator.to_owned();
            return Some(Overtaken::Unlocked { operator });
        }
        for later in self.later_runs(run) {
            if !self.has_changed_cluster(world, &later).await {
                continue;
            }
            let other = later.summary;
            if self.knows(run) {
                return Some(Overtaken::by(other));
            }
            // Earlier releases write no history, but no run can have passed their locks.
            let survey = self.survey(world, &other.cluster, run).await;
            let is_locked = survey.answers().all(|(_, kept)| kept.lock.is_some());
            let is_safe = is_locked && survey.errors().next().is_none();
            let run = other.run.clone();
            return (!is_safe).then_some(Overtaken::Unrecorded { run });
        }
        None
    }

    async fn survey<W: Observe + ?Sized>(
        &self,
        world: &Arc<W>,
        cluster: &str,
        run: &str,
    ) -> Survey {
        let answering = self.hosts.iter().filter(|(_, kept)| kept.is_ok());
        let hosts: Vec<HostName> = answering.map(|(host, _)| host.clone()).collect();
        Survey::take(world, hosts, cluster, run).await
    }

    /// A line also counts a saved snapshot as a change, so the run's journal decides if there is one.
    async fn has_changed_cluster<W: Observe + ?Sized>(
        &self,
        world: &Arc<W>,
        later: &LaterRun<'_>,
    ) -> bool {
        let line = later.summary;
        let may_have = match &line.end {
            None => true,
            Some(RunEnd::Done { changed }) => *changed,
            Some(RunEnd::RolledBack { except, .. }) => {
                later.was_only_continued || !except.is_empty()
            }
            Some(_) => line.is_half_done,
        };
        if !may_have {
            return false;
        }
        let survey = self.survey(world, &line.cluster, &line.run).await;
        let have_all_answered = self.errors().chain(survey.errors()).next().is_none();
        let state = survey.newest_sound(None).map(|journal| journal.state);
        let is_complete = |state: &RunState| {
            state.continued_by.len() >= line.continued_by.len()
                && (state.ended.is_some() || line.end.is_none() && have_all_answered)
        };
        state.filter(is_complete).is_none_or(|state| {
            let mut changes = state.cluster_changes().into_iter();
            changes.any(|change| later.was_only_continued || change == Fate::Stays)
        })
    }
}

/// What has become of a change.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Fate {
    Stays,
    Undone,
}

impl RunState {
    /// Whether a resume or a rollback could act on the cluster. Backups and rehearsals only read it.
    pub fn can_be_overtaken(&self, is_rollback: bool) -> bool {
        let Some(plan) = self.plan.as_deref() else {
            return false;
        };
        let has_work = match &self.ended {
            Some(RunEnd::RolledBack { .. }) => false,
            _ if is_rollback => self.touched_anything(),
            _ => !self.is_over() && (plan.has_changes() || self.touched_anything()),
        };
        has_work && !plan.is_backup() && !plan.is_rehearsal()
    }

    /// Whether the run has left a change on the cluster or its hosts, or may have.
    pub fn has_changed_cluster(&self) -> bool {
        self.cluster_changes().contains(&Fate::Stays)
    }

    fn cluster_changes(&self) -> Vec<Fate> {
        let Some(plan) = self.plan.as_deref().filter(|plan| !plan.is_rehearsal()) else {
            return Vec::new();
        };
        let mut changes = Vec::new();
        for step in plan.steps() {
            let Some(state) = self.steps.get(&step.number) else {
                continue;
            };
            for work in &step.work {
                let host = state.host(&work.host);
                let done = work.actions.iter().enumerate().filter(|(at, planned)| {
                    host.forward.impact(*at) != Impact::None && affects_cluster(planned, &plan.run)
                });
                changes.extend(done.map(|(_, planned)| {
                    match host.is_undone() && !planned.is_permanent() {
                        true => Fate::Undone,
                        false => Fate::Stays,
                    }
                }));
            }
        }
        changes
    }
}

fn affects_cluster(planned: &PlannedAction, run: &str) -> bool {
    let only_reads = matches!(
        planned.action,
        Action::SaveSnapshot { .. }
            | Action::StoreBackup { .. }
            | Action::MeasureDisk { .. }
            | Action::Shell { read_only: true, .. }
    );
    !only_reads && planned.change != Change::Reads && !planned.action.is_scratch_work(run)
}
