//! From a request to a plan. Every command that plans a cluster does it here.

use std::borrow::Cow;
use std::collections::BTreeMap;

use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::view::View;
use serde_json::json;
use tracing::debug;

use crate::build::plan;
use crate::error::PlanError;
use crate::joining_names::{joining_hosts, named_after_nodes};
use crate::prepare::{PreparedRequest, prepare_watching};
use crate::request::Request;

/// Looks at real or simulated hosts for the planner.
pub trait Observer {
    type Error;

    /// Observes everything that the request needs.
    fn observe(
        &mut self,
        prepared: &PreparedRequest<'_>,
    ) -> impl Future<Output = Result<View, Self::Error>>;

    /// Hosts whose members are to be observed from the start, even if the runbook names no member.
    fn watched_hosts(&self) -> Vec<HostName> {
        Vec::new()
    }

    /// The members as they are installed, if the view shows something new about them. The hosts are
    /// then observed again.
    fn discover(
        &mut self,
        _view: &View,
    ) -> impl Future<Output = Option<BTreeMap<HostName, MemberSpec>>> {
        async { None }
    }

    /// Runs the runbook's `output` and `succeeds` commands, if they had to wait for discovery: their
    /// text may contain the members' paths.
    fn run_probes(
        &mut self,
        _prepared: &PreparedRequest<'_>,
        view: View,
    ) -> impl Future<Output = View> {
        async { view }
    }
}

/// A plan, and the view that it was made from.
#[derive(Debug)]
pub struct PlannedCluster {
    pub plan: Plan,
    pub view: View,
}

/// Why there is no plan. A guard that refuses is no error: the plan has its verdict.
#[derive(Debug)]
pub enum PlanningError<E> {
    /// The request is invalid.
    Request(Vec<PlanError>),
    Observer(E),
    /// The runbook can't be planned for what was observed.
    Plan(Vec<PlanError>, Box<View>),
}

/// Plans a runbook for one cluster. Only the observer reaches hosts or the operator.
///
/// # Errors
/// See [`PlanningError`].
pub async fn plan_cluster<O: Observer>(
    request: &Request<'_>,
    observer: &mut O,
) -> Result<PlannedCluster, PlanningError<O::Error>> {
    let mut inventory = Cow::Borrowed(request.inventory);
    let mut watched = observer.watched_hosts();
    loop {
        let request = Request { inventory: &inventory, ..*request };
        let prepared = prepare_watching(&request, &watched).map_err(PlanningError::Request)?;
        debug!(runbook = request.checked.name(), "planning: observing the hosts");
        let view = observer.observe(&prepared).await;
        let view = view.map_err(PlanningError::Observer)?;
        if let Some(members) = observer.discover(&view).await {
            debug!("planning again: etcd is installed otherwise than was assumed");
            inventory.to_mut().set_installed_members(members);
            continue;
        }
        let missing = view.snapshots.iter().filter(|(_, facts)| facts.sha256.is_empty());
        let late: Vec<_> =
            missing.filter_map(|(path, _)| prepared.fetched_too_late(path)).collect();
        if !late.is_empty() {
            return Err(PlanningError::Request(late));
        }
        if let Ok(names) = prepared.parameters.find_members(&request, &view)
            && !names.is_empty()
        {
            debug!("planning again: a parameter names a member");
            inventory.to_mut().add_member_names(names);
            continue;
        }
        let view = observer.run_probes(&prepared, view).await;
        let plan = match plan(&prepared, &view) {
            Ok(plan) => plan,
            Err(errors) => return Err(PlanningError::Plan(errors, Box::new(view))),
        };
        if let Some(members) = named_after_nodes(&joining_hosts(plan.steps()), &view) {
            debug!("planning again: joining members are named after their nodes");
            inventory.to_mut().set_installed_members(members);
            continue;
        }
        if watched.is_empty() && prepared.members().is_empty() {
            watched = hosts_with_exposed_etcd(&prepared, &plan, &view);
            if !watched.is_empty() {
                debug!(?watched, "planning again: the plan concerns etcd on these hosts");
                continue;
            }
        }
        debug!(
            steps = plan.shown_count(),
            has_changes = plan.has_changes(),
            refused_by = refusing_kinds(&plan),
            "planned"
        );
        return Ok(PlannedCluster { plan, view });
    }
}

/// For the debug log. A condition's text and verdict may have the value of a key, so they stay out.
fn refusing_kinds(plan: &Plan) -> String {
    let refusing = plan.requires.iter().filter(|planned| planned.refuses());
    let guards: Vec<_> = refusing.map(|planned| json!(planned.guard)).collect();
    let kinds = guards.iter().filter_map(|guard| guard["guard"].as_str());
    kinds.collect::<Vec<_>>().join(", ")
}

/// The members' hosts where the plan may harm a running etcd, now or at its next start. Every probe
/// shows that, so a runbook that has nothing to do with etcd never pays for a look at the members.
fn hosts_with_exposed_etcd(
    prepared: &PreparedRequest<'_>,
    plan: &Plan,
    view: &View,
) -> Vec<HostName> {
    let inventory = prepared.request.inventory;
    let group = prepared.group();
    plan.hosts_with_concerned_etcd(view)
        .filter(|host| !inventory.clusters_on(host, group).is_empty())
        .cloned()
        .collect()
}
