//! Finds the harm in a plan that the operator hasn't asked for, and requires an override for it.

use std::collections::BTreeSet;

use runbook_model::action::Action;
use runbook_model::cluster::MemberProbe;
use runbook_model::data::{Kept, Stake};
use runbook_model::guard::{Guard, Harm, stranded_api_servers};
use runbook_model::host::HostName;
use runbook_model::plan::{Place, Plan};
use runbook_model::sight::{Sight, has_data};
use runbook_model::view::View;

use super::implied_guards::implied_guard;
use super::{forecast, snapshot_warnings};
use crate::request::Request;

/// The plan must already have its forecast.
pub(super) fn add(plan: &mut Plan, view: &View, request: &Request<'_>) {
    // A cluster that the run fills from a snapshot isn't empty.
    let restores =
        plan.actions().any(|planned| matches!(planned.action, Action::RestoreDataDir { .. }));
    if restores {
        plan.requires.retain(|planned| {
            !matches!(
                planned.guard,
                Guard::Harmless { harm: Harm::EmptyCluster { .. } | Harm::UnreadBackups { .. } }
            )
        });
    }

    let open_access = plan.forecast.open_access;
    let harms = [
        open_access.map(|evidence| Harm::OpenAccess { evidence }),
        dropped_v2_keys(plan, view),
        cut_off_api_servers(plan, view),
    ];
    for harm in harms.into_iter().flatten() {
        let guard = Guard::Harmless { harm };
        plan.requires.push(implied_guard(guard, view, Place::default(), request.overrides));
    }
}

/// Members copy the v2 store to each other, so it's only lost if no member keeps its data directory.
fn dropped_v2_keys(plan: &Plan, view: &View) -> Option<Harm> {
    let stake = Stake::of(plan)?;
    match stake.kept {
        Kept::Others | Kept::Elected => return None,
        Kept::Snapshot { .. } | Kept::Survivor { .. } | Kept::Nothing => {}
    }
    let has_keys = |host: &HostName| view.facts(host).and_then(|facts| facts.has_v2_keys);

    let mut hosts = stake.hosts.clone();
    hosts.retain(|host| has_keys(host) == Some(true));
    if !hosts.is_empty() {
        return Some(Harm::V2Keys { hosts });
    }

    // One member that was searched answers for the others.
    if stake.hosts.iter().any(|host| has_keys(host).is_some()) {
        return None;
    }
    let mut hosts = stake.hosts;
    hosts.retain(|host| {
        let spec = view.specs.get(host);
        spec.is_some_and(|spec| snapshot_warnings::serves_v2(spec, view))
            && has_data(view, host) != Sight::No
    });
    (!hosts.is_empty()).then_some(Harm::UnreadV2Keys { hosts })
}

/// An API server may leave together with its host. One whose members are all down is cut off already.
fn cut_off_api_servers(plan: &Plan, view: &View) -> Option<Harm> {
    let leaving = forecast::leaving_hosts(plan);
    let mut down = leaving.clone();
    down.retain(|host| {
        let probe = view.cluster.members.get(*host);
        let is_gone = view.facts(host).is_none() && view.cluster.status(host).is_none();
        is_gone || probe.is_some_and(MemberProbe::is_down)
    });
    let already: BTreeSet<_> = stranded_api_servers(&down, view);

    let stranded = plan.forecast.stranded_api_servers.iter();
    let hosts: Vec<_> = stranded
        .filter(|host| !leaving.contains(host) && !already.contains(*host))
        .cloned()
        .collect();
    (!hosts.is_empty()).then_some(Harm::StrandedApiServers { hosts })
}
