//! Finds the members that won't start at boot, because a run has disabled them and then stopped halfway.
//!
//! People also disable a unit on purpose, as for Pacemaker. So only a run's journal decides.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::action::{Action, Resource};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Runtime;
use runbook_model::view::View;

use crate::history::History;
use crate::state::{Impact, RunState};
use crate::survey::Survey;
use crate::world::Observe;

/// The run's ID, by the host of each such member that serves. The hosts are only asked if the view
/// shows a disabled one.
pub async fn left_disabled<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &View,
) -> BTreeMap<HostName, String> {
    let mut found = BTreeMap::new();
    let mut open: Vec<_> = view.specs.values().filter(|spec| serves_disabled(spec, view)).collect();
    let Some(cluster) = open.first().map(|spec| spec.cluster.clone()) else {
        return found;
    };
    let hosts: Vec<_> = open.iter().map(|spec| spec.host.clone()).collect();
    let runs = History::of_cluster(world, &hosts, &cluster).await.runs();
    let first_stopped = runs.iter().position(|line| line.is_half_done || line.end.is_none());
    let first_stopped = first_stopped.unwrap_or(runs.len());

    // The last run that has changed whether a member starts at boot decides.
    for line in runs[first_stopped..].iter().rev() {
        let hosts = open.iter().map(|spec| spec.host.clone());
        let survey = Survey::take(world, hosts, &cluster, &line.run).await;
        let Some(journal) = survey.newest_sound(None) else {
            continue;
        };
        open.retain(|spec| {
            let change = journal.state.change_at_boot(spec);
            if change == Some(false) && !journal.state.is_over() {
                found.insert(spec.host.clone(), line.run.clone());
            }
            change.is_none()
        });
    }
    found
}

fn serves_disabled(spec: &MemberSpec, view: &View) -> bool {
    let service = view.facts(&spec.host).filter(|facts| facts.lock.is_none());
    let service = service.and_then(|facts| facts.services.get(&spec.unit));
    view.is_led(&spec.host)
        && service.is_some_and(|service| service.exists && !service.enabled)
        && matches!(view.runtime(&spec.host), Some(Runtime::Unit | Runtime::Container(_)))
}

impl RunState {
    /// Whether the member starts at boot after this run. None if the run hasn't changed that.
    fn change_at_boot(&self, spec: &MemberSpec) -> Option<bool> {
        let at_boot = |action: &Action| {
            action.resources().find_map(|resource| match resource {
                Resource::Service { name, at_boot, .. } if name == spec.unit => at_boot,
                _ => None,
            })
        };
        let mut last = None;
        for step in self.plan.as_deref()?.steps() {
            let progress = self.steps.get(&step.number).map(|state| state.host(&spec.host));
            let Some(progress) = progress.filter(|progress| !progress.is_undone()) else {
                continue;
            };
            let work = step.work.iter().filter(|work| work.host == spec.host);
            for (index, planned) in work.flat_map(|work| work.actions.iter().enumerate()) {
                let was_enabled = planned.undo.iter().any(|undo| at_boot(undo) == Some(true));
                match (at_boot(&planned.action), progress.forward.impact(index)) {
                    (Some(true), Impact::Certain) => last = Some(true),
                    (Some(false), Impact::Certain | Impact::Possible) if was_enabled => {
                        last = Some(false);
                    }
                    _ => {}
                }
            }
        }
        last
    }
}
