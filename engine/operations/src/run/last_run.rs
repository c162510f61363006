//! Which run an ID or `last` stands for.

use std::collections::BTreeMap;

use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_run::{RunState, RunsDir, check_resume};

use super::host_runs::ClusterHistory;
use crate::context::{Context, Failure};
use crate::inputs::inventories;
use crate::inputs::inventories::absolute_inventory;
use crate::inputs::request::{MEMBER_GROUP, RunHosts};
use crate::inputs::stored_runs::{find_run, no_run, unreadable};

/// What `last` stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Last {
    Latest,
    /// The cluster's last unfinished run if it has one, or else the latest.
    Unfinished,
}

/// The run's ID, and whether its journal is stored on this machine.
pub async fn resolve_run(
    run: &str,
    last: Last,
    request: &RunHosts,
    runs: &RunsDir,
    context: &Context,
) -> Result<(String, bool), Failure> {
    if let Some(id) = find_run(run, runs)?
        && !(run == "last" && names_a_cluster(request, context)?)
    {
        if run == "last" && last == Last::Unfinished {
            let all = runs.list().map_err(unreadable)?;
            return Ok((unfinished_among(all, runs).unwrap_or(id), true));
        }
        return Ok((id, true));
    }
    if request.inventory_or_default().sources(context).is_empty() {
        return Err(no_run(run, runs));
    }
    if run != "last" {
        return Ok((run.to_owned(), false));
    }
    let id = last_of_cluster(last, request, runs, context).await?;
    let is_stored = find_run(&id, runs)?.as_ref() == Some(&id);
    Ok((id, is_stored))
}

/// The last of these stored runs that has left work half done, unless a later one has changed its
/// cluster. Otherwise the last one besides backups, if it can be resumed. A control node may back up
/// many clusters on a schedule, so the cluster is that of the last other run.
fn unfinished_among(ids: Vec<String>, runs: &RunsDir) -> Option<String> {
    let mut subject: Option<Subject> = None;
    let mut resumable = None;
    for id in ids.into_iter().rev() {
        let state = RunState::fold(&runs.read_intact_part(&id).unwrap_or_default());
        let Some(plan) = state.plan.as_deref() else {
            // Its journal may be damaged, and then only the hosts can tell what it is.
            resumable.get_or_insert(id);
            continue;
        };
        let own = Subject::from_run(plan, &state);
        if plan.is_backup() || subject.as_ref().is_some_and(|later| !later.includes(&own)) {
            continue;
        }
        if check_resume(plan, &state).is_ok() {
            if state.ended.is_none() || state.touched_anything() {
                return Some(id);
            }
            if subject.is_none() {
                resumable.get_or_insert(id);
            }
        }
        if state.has_changed_cluster() {
            break;
        }
        let has_cluster = subject.as_ref().is_some_and(|later| later.has_cluster);
        if !plan.is_rehearsal() && !has_cluster {
            subject = Some(own);
        }
    }
    resumable
}

/// What a run has worked on.
struct Subject {
    cluster: String,
    /// A runbook that works on no member locks under its own name.
    has_cluster: bool,
    inventory: Option<Vec<String>>,
}

impl Subject {
    fn from_run(plan: &Plan, state: &RunState) -> Self {
        Self {
            cluster: plan.cluster.clone(),
            has_cluster: plan.cluster != plan.runbook,
            inventory: state.connections.as_deref().map(|recorded| recorded.inventory.clone()),
        }
    }

    /// A run without members, such as one on the clients' hosts, belongs with its inventory's runs.
    fn includes(&self, other: &Self) -> bool {
        let lacks_cluster = !self.has_cluster || !other.has_cluster;
        self.cluster == other.cluster || (lacks_cluster && self.inventory == other.inventory)
    }
}

fn names_a_cluster(request: &RunHosts, context: &Context) -> Result<bool, Failure> {
    if request.inventory.is_empty() {
        return Ok(false);
    }
    let inventory = inventories::read(&request.inventory_or_default(), context)?;
    Ok(request.group.is_some() || inventory.hosts_of(MEMBER_GROUP).is_some())
}

/// The hosts only know the runs that locked them. If this machine has started another run since the
/// last of those, such as a backup, `rollback last` must not reach past it.
async fn last_of_cluster(
    wanted: Last,
    request: &RunHosts,
    runs: &RunsDir,
    context: &Context,
) -> Result<String, Failure> {
    let cluster = ClusterHistory::read(request, context).await?;
    if wanted == Last::Unfinished {
        if let Some(run) = cluster.lock_holder {
            return Ok(run);
        }
        if let Some(stopped) = cluster.history.last_unfinished(&cluster.world).await {
            return Ok(stopped.run);
        }
    }

    let of_hosts = cluster.history.runs();
    let last = of_hosts.last().map(|line| line.run.clone());
    let stored = match &last {
        Some(last) => stored_after(last, runs),
        None => runs.list().map_err(unreadable)?,
    };
    let is_known = |id: &String| of_hosts.iter().any(|line| line.run == *id);
    let is_related = |id: &String| {
        let state = RunState::fold(&runs.read(id).unwrap_or_default());
        let plan = state.plan.as_deref();
        plan.is_some_and(|plan| has_member_of(plan, &cluster.members))
            || has_inventory(&state, request)
    };
    let own: Vec<_> = stored.into_iter().filter(|id| !is_known(id) && is_related(id)).collect();
    let latest = own.last().cloned().or(last);
    let unfinished = match wanted {
        Last::Unfinished => unfinished_among(own, runs),
        Last::Latest => None,
    };
    unfinished.or(latest).ok_or_else(|| {
        let help = "runs of earlier releases are only stored on the machine that started them";
        Failure::input(
            "neither this control node nor the hosts know of a run on this cluster",
            help.to_owned(),
        )
    })
}

/// Empty if the run isn't stored here.
pub fn stored_after(run: &str, runs: &RunsDir) -> Vec<String> {
    let all = runs.list().unwrap_or_default().into_iter();
    all.skip_while(|id| id != run).skip(1).collect()
}

pub fn has_member_of(plan: &Plan, members: &BTreeMap<HostName, MemberSpec>) -> bool {
    plan.members.iter().any(|(host, spec)| {
        members.get(host).is_some_and(|other| {
            other.cluster == spec.cluster && other.client_url() == spec.client_url()
        })
    })
}

/// Without `--group`, a run on other hosts of the same inventory is meant, too.
fn has_inventory(state: &RunState, request: &RunHosts) -> bool {
    let given = request.inventory.iter().map(|name| absolute_inventory(name));
    let given: Vec<_> = given.collect();
    let recorded = state.connections.as_deref();
    request.group.is_none() && recorded.is_some_and(|recorded| recorded.inventory == given)
}
