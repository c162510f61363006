//! Whether a plan's run was already started, perhaps from another machine: the hosts keep receipts
//! with its run id.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::action::{Action, Outcome, RunsOn};
use runbook_model::host::HostName;
use runbook_model::plan::{HostWork, Plan, PlanStep};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::survey::{Survey, keepers};
use crate::world::{JournalUpdate, Order, Receipt, World};

/// Hosts that the run has locked, or that have a receipt for its first work on them, which is all
/// that earlier releases leave. Hosts that can't be asked don't count: no work is done on them
/// either. Read-only.
pub async fn started_hosts<W: World>(world: &Arc<W>, plan: &Plan, forks: usize) -> Vec<HostName> {
    let mut first_work: BTreeMap<&HostName, (&PlanStep, &HostWork)> = BTreeMap::new();
    for step in plan.steps().filter(|s| s.skipped.is_none()) {
        for work in step.work.iter().filter(|w| leaves_receipt(w)) {
            // The control machine keeps no receipts.
            if !work.host.is_here() {
                first_work.entry(&work.host).or_insert((step, work));
            }
        }
    }
    let semaphore = Arc::new(Semaphore::new(forks.max(1)));
    let mut tasks = JoinSet::new();
    for (host, (step, work)) in first_work {
        let order = Order {
            run: plan.run.clone(),
            cluster: plan.cluster.clone(),
            step: step.number,
            attempt: 1,
            undo: false,
            actions: work.actions.iter().map(|a| a.action.clone()).collect(),
            timeout_ms: step.timeout_ms,
            verified_next: None,
            empties_listed_member: false,
            journal: JournalUpdate::default(),
        };
        let world = world.clone();
        let semaphore = semaphore.clone();
        let host = host.clone();
        tasks.spawn(async move {
            let _permit = semaphore.acquire_owned().await;
            let answer = world.receipt(&host, &order).await;
            answer.is_ok_and(|receipt| proves_start(&receipt, &order)).then_some(host)
        });
    }
    let mut hosts: Vec<HostName> = tasks.join_all().await.into_iter().flatten().collect();
    let survey = Survey::take(world, keepers(plan), &plan.cluster, &plan.run).await;
    let locked = survey.answers().filter(|(_, kept)| kept.turn.is_some());
    hosts.extend(locked.map(|(host, _)| host.clone()));
    hosts.sort();
    hosts.dedup();
    hosts
}

/// Hosts keep no receipts for calls of etcd's API.
fn leaves_receipt(work: &HostWork) -> bool {
    !work.actions.iter().all(|a| calls_api(&a.action))
}

fn calls_api(action: &Action) -> bool {
    action.footprint().runs_on == RunsOn::EtcdApi
}

/// If the last action calls etcd's API, it is reported as failed, so that a resumed run checks
/// again. That proves nothing.
fn proves_start(receipt: &Receipt, order: &Order) -> bool {
    let may_be_assumed = |action: &Action, outcome: &Outcome| {
        calls_api(action) && matches!(outcome, Outcome::Failed { .. })
    };
    match receipt {
        Receipt::Never => false,
        Receipt::Running => true,
        Receipt::Ended(outcomes) => {
            let mut each = order.actions.iter().zip(outcomes);
            each.any(|(a, o)| !matches!(o, Outcome::NotStarted) && !may_be_assumed(a, o))
        }
    }
}

#[cfg(test)]
mod tests {
    use runbook_model::change::ClusterChange;

    use super::*;

    fn order() -> Order {
        let from = HostName::new("etcd1");
        Order {
            run: "run".to_owned(),
            cluster: "prod".to_owned(),
            step: 1,
            attempt: 1,
            undo: false,
            actions: vec![
                Action::ChangeCluster {
                    change: ClusterChange::MoveLeader { from },
                    cluster_id: None,
                    through: Vec::new(),
                },
                Action::DaemonReload,
            ],
            timeout_ms: 1,
            verified_next: None,
            empties_listed_member: false,
            journal: JournalUpdate::default(),
        }
    }

    #[test]
    fn an_unconfirmed_cluster_change_proves_nothing() {
        let failed = || Outcome::Failed {
            status: None,
            reason: "it was interrupted: the cluster may have been changed".to_owned(),
            output: String::new(),
        };
        let done = || Outcome::Done { changed: true };
        let ended = |outcomes| proves_start(&Receipt::Ended(outcomes), &order());
        assert!(!ended(vec![failed(), Outcome::NotStarted]));
        assert!(ended(vec![done(), done()]));
        assert!(ended(vec![done(), failed()]));
        assert!(proves_start(&Receipt::Running, &order()));
        assert!(!proves_start(&Receipt::Never, &order()));
    }
}
