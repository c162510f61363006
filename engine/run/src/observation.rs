//! Completes a view after discovery, so that hosts and members needn't be observed again.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::facts::ProbeRequest;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::view::{Needs, View};
use tokio::task::JoinSet;

use crate::world::Observe;

/// A view, and what was asked for it.
#[derive(Clone, Debug)]
pub struct Observation {
    pub needs: Needs,
    pub view: View,
}

impl Observation {
    /// Brings the observation up to `specs` and `needs` by reading more files. Returns `None` if
    /// that isn't enough.
    ///
    /// Where a member's settings are doesn't change how the member is asked. Any other difference
    /// between the members may.
    pub async fn complete<W: Observe + ?Sized>(
        mut self,
        world: &Arc<W>,
        specs: &BTreeMap<HostName, MemberSpec>,
        needs: Needs,
    ) -> Option<Self> {
        for (host, spec) in self.view.specs.iter_mut().chain(&mut self.needs.members) {
            spec.settings_files.clone_from(&specs.get(host)?.settings_files);
        }
        let mut requests = BTreeMap::new();
        for (host, wanted) in &needs.hosts {
            let asked = self.needs.hosts.get_mut(host)?;
            let files = wanted.files.iter().filter(|f| !asked.files.contains(f));
            let request = ProbeRequest {
                files: files.cloned().collect(),
                secret_files: asked.secret_files.clone(),
                ..ProbeRequest::default()
            };
            asked.merge(&request);
            if !request.files.is_empty() && self.view.facts(host).is_some() {
                requests.insert(host.clone(), request);
            }
        }
        if self.view.specs != *specs || !self.needs.covers(needs) {
            return None;
        }
        // Equal members may still differ in where their variables are set.
        self.view.specs.clone_from(specs);
        let mut tasks = JoinSet::new();
        for (host, request) in requests {
            let world = world.clone();
            tasks.spawn(async move { (world.probe(&host, &request).await, host) });
        }
        for (answer, host) in tasks.join_all().await {
            let facts = self.view.hosts.get_mut(&host)?.as_mut().ok()?;
            facts.files.extend(answer.ok()?.files);
        }
        Some(self)
    }
}
