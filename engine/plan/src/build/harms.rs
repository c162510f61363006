//! Finds the harm in a plan that the operator hasn't asked for, and requires an override for it.

use runbook_model::action::Action;
use runbook_model::data::{Kept, Stake};
use runbook_model::guard::{Guard, Harm};
use runbook_model::host::HostName;
use runbook_model::plan::{Place, Plan};
use runbook_model::sight::{Sight, has_data};
use runbook_model::view::View;

use super::implied_guards::implied_guard;
use super::{cut_off, snapshot_warnings};
use crate::request::Request;

/// The plan must already have its forecast. `after` is the predicted state after the run.
pub(super) fn add(plan: &mut Plan, view: &View, after: &View, request: &Request<'_>) {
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
        cut_off::from_members(plan, view, after),
        cut_off::from_secrets(view, after, request),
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
