//! Waits for hosts that are off before a run is planned, if its steps have `on unreachable wait`.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use runbook_model::facts::{HostError, ProbeRequest};
use runbook_model::host::HostName;
use runbook_model::units;
use runbook_model::view::{Needs, View};
use runbook_report::plan::host_list;
use runbook_run::observe;

use super::planning::Inputs;
use super::real_hosts::PlannedRun;
use crate::context::{Context, Failure};

const PAUSE: Duration = Duration::from_secs(1);

/// The hosts that are off, each with the milliseconds that its steps would wait for it.
pub(super) fn find(inputs: &Inputs, view: &View) -> Result<BTreeMap<HostName, u64>, Failure> {
    let mut late = inputs.prepare()?.awaited_hosts();
    late.retain(|host, _| is_off(host, view));
    Ok(late)
}

/// Whether each host responds within its limit.
pub(super) fn wait_for(
    late: BTreeMap<HostName, u64>,
    planned: &PlannedRun,
    context: &Context,
) -> Result<bool, Failure> {
    context.inform(format!(
        "waiting up to {} for {}: the plan needs to see what is there",
        units::duration(late.values().copied().max().unwrap_or_default()),
        host_list(&late.keys().collect::<Vec<_>>())
    ));
    let forks = planned.request.connection.forks;
    context.block_on(async { Ok(poll(late, planned, forks).await) })
}

async fn poll(mut late: BTreeMap<HostName, u64>, planned: &PlannedRun, forks: usize) -> bool {
    let world = &planned.access.cluster.world;
    let since = Instant::now();
    while !late.is_empty() {
        if late.values().any(|ms| since.elapsed() >= Duration::from_millis(*ms)) {
            return false;
        }
        tokio::time::sleep(PAUSE).await;
        let probes = late.keys().map(|host| (host.clone(), ProbeRequest::default()));
        let needs = Needs { hosts: probes.collect(), ..Needs::default() };
        let view = observe(world, &needs, &BTreeMap::new(), forks).await;
        late.retain(|host, _| is_off(host, &view));
    }
    true
}

fn is_off(host: &HostName, view: &View) -> bool {
    let facts = view.hosts.get(host);
    facts.is_some_and(|facts| facts.as_ref().is_err_and(HostError::is_unreachable))
}
