//! Completes the origin of restored data: if the run takes the snapshot itself, the plan doesn't
//! know its digest and revision.

use runbook_model::action::Action;
use runbook_model::host::HostName;
use runbook_model::plan::{HostWork, PlanStep};
use runbook_model::snapshot_name::SnapshotName;

use super::Executor;

impl Executor {
    /// Reads the snapshots that this step restores and that didn't exist when the plan was made.
    pub(super) async fn read_new_snapshots(&mut self, step: &PlanStep, hosts: &[HostName]) {
        let work = step.work.iter().filter(|w| hosts.contains(&w.host));
        let paths: Vec<_> = work
            .flat_map(|work| work.actions.iter().map(move |a| (&work.host, &a.action)))
            .filter_map(|(host, action)| self.upload_source(host, snapshot_without_origin(action)?))
            .collect();
        for path in paths {
            if !self.new_snapshots.contains_key(path.as_str()) {
                let facts = self.world.snapshot(&path, None).await;
                self.new_snapshots.insert(path.into(), facts);
            }
        }
    }

    /// A host's actions, with the origins of snapshots that were read since the plan was made.
    pub(super) fn forward_actions(&self, work: &HostWork) -> Vec<Action> {
        let actions = work.actions.iter().map(|planned| {
            let mut action = planned.action.clone();
            self.fill_origin(&work.host, &mut action);
            action
        });
        actions.collect()
    }

    fn fill_origin(&self, host: &HostName, action: &mut Action) {
        let facts = snapshot_without_origin(action)
            .and_then(|on_host| self.upload_source(host, on_host))
            .and_then(|path| self.new_snapshots.get(path.as_str()));
        let (Some(facts), Action::RestoreDataDir { origin, bump, .. }) = (facts, action) else {
            return;
        };
        // A snapshot that is refused now has no revision, and is never restored.
        if facts.refused.is_empty() {
            origin.snapshot_sha256.clone_from(&facts.sha256);
            origin.revision = facts.revision_after_restore(*bump);
        }
    }

    /// The file on this machine that the run uploads to a path on a host.
    fn upload_source(&self, host: &HostName, on_host: &str) -> Option<SnapshotName> {
        let work = self.plan.steps().flat_map(|s| &s.work);
        let own = work.filter(|w| w.host == *host).flat_map(|w| &w.actions);
        own.filter_map(|planned| match &planned.action {
            Action::Upload { source, dest, .. } if dest == on_host => Some(source.clone()),
            _ => None,
        })
        .next()
    }
}

/// The snapshot on the host that an action restores, if the plan doesn't know its content.
fn snapshot_without_origin(action: &Action) -> Option<&str> {
    match action {
        Action::RestoreDataDir { snapshot, origin, .. } if origin.snapshot_sha256.is_empty() => {
            Some(snapshot)
        }
        _ => None,
    }
}
