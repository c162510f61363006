//! Has the hosts test their running members.

use std::sync::Arc;

use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use runbook_model::inspection::TestAnswers;
use runbook_model::inspection::host_tests::{start_test_request, test_request};
use runbook_model::view::View;
use tokio::task::JoinSet;

use crate::world::Observe;

/// Tests that are under way. Other queries can run meanwhile.
pub(crate) struct PendingInspection {
    hosts: Vec<HostName>,
    tasks: JoinSet<(HostName, Result<TestAnswers, HostError>)>,
}

impl PendingInspection {
    /// The view has to show how these members are installed.
    pub(crate) fn start<W: Observe + ?Sized>(
        world: &Arc<W>,
        view: &View,
        mut hosts: Vec<HostName>,
        ignores_cache: bool,
    ) -> Self {
        hosts.retain(|_| world.can_test_members());
        let mut tasks = JoinSet::new();
        for host in &hosts {
            if let Some(mut request) = test_request(view, host, &hosts) {
                request.ignores_cache = ignores_cache;
                let world = world.clone();
                let host = host.clone();
                tasks.spawn(async move {
                    let answers = world.test_member(&host, &request).await;
                    (host, answers)
                });
            }
        }
        Self { hosts, tasks }
    }

    pub(crate) async fn finish(self, world: &(impl Observe + ?Sized), view: &mut View) {
        let tried = self.tasks.join_all().await.into_iter().collect();
        view.add_inspection(&self.hosts, tried, &|check| world.refusal(check));
    }
}

/// Tests the start of each member that has failed. The view has to have the hosts' evidence.
pub(crate) async fn test_failed_members<W: Observe + ?Sized>(
    world: &Arc<W>,
    failed: Vec<HostName>,
    view: &mut View,
) {
    let mut tasks = JoinSet::new();
    for host in failed {
        if let Some(request) = start_test_request(view, &host) {
            let world = world.clone();
            tasks.spawn(async move { (world.test_member(&host, &request).await, host) });
        }
    }
    for (answers, host) in tasks.join_all().await {
        view.add_start_tests(host, answers.unwrap_or_default());
    }
}
