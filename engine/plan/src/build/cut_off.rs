//! Finds the API servers that a run would cut off from etcd, or from their Secrets.

use std::collections::{BTreeMap, BTreeSet};

use runbook_dsl::catalogue::Verb;
use runbook_model::cluster::MemberProbe;
use runbook_model::data::kept;
use runbook_model::guard::{ClientAccess, Harm, cut_off_api_servers};
use runbook_model::host::HostName;
use runbook_model::installation::{api_server_link, next_settings};
use runbook_model::plan::{Plan, PlanItem};
use runbook_model::snapshot::ENCRYPTION_FILE;
use runbook_model::view::View;

use crate::request::Request;
use crate::rules::secrets_keys::lacks_key;
use crate::targets::join_names;
use crate::verbs::secrets::{installed_config, saved};
use crate::walk;

/// Says in the forecast and in the prompts which API servers lose their members, and returns the harm
/// that the operator hasn't asked for. `after` is the predicted state after the run.
pub(super) fn from_members(plan: &mut Plan, view: &View, after: &View) -> Option<Harm> {
    let changed = changed_access(plan, view, after);
    let mut stranded = cut_off_api_servers(&changed, view);
    // A run that restarts an API server has given it other endpoints, or has stopped it on purpose.
    for work in plan.steps().flat_map(|step| &step.work) {
        let mut services = work.actions.iter().filter_map(|planned| planned.action.service_state());
        if services.any(|(name, _)| name == "kube-apiserver") {
            stranded.remove(&work.host);
        }
    }

    // An API server may leave together with its host. One whose members are all down is cut off already.
    let leaving = leaving_hosts(plan);
    let down = leaving.iter().filter(|host| is_down(host, view));
    let down = down.map(|host| (*host, ClientAccess::default())).collect();
    let already = cut_off_api_servers(&down, view);
    let harmed = stranded.iter().filter(|host| !leaving.contains(host) && !already.contains(*host));
    let hosts: Vec<_> = harmed.cloned().collect();
    let has_leavers = !leaving.is_empty();

    announce(plan, stranded);
    if hosts.is_empty() {
        None
    } else if has_leavers {
        Some(Harm::StrandedApiServers { hosts })
    } else if changed.values().any(|access| access.adds_certificates) {
        Some(Harm::PlainApiServers { hosts })
    } else {
        Some(Harm::OutdatedApiServers { hosts })
    }
}

/// How the members that leave, join or listen elsewhere serve clients afterwards.
fn changed_access<'v>(
    plan: &Plan,
    view: &'v View,
    after: &View,
) -> BTreeMap<&'v HostName, ClientAccess> {
    let leaving = leaving_hosts(plan);
    let mut changed = BTreeMap::new();
    for (host, spec) in &view.specs {
        if leaving.contains(&host) {
            changed.insert(host, ClientAccess::default());
            continue;
        }
        let (Some(now), Some(later)) = (view.facts(host), after.facts(host)) else {
            continue;
        };
        let later = next_settings(later, spec);
        let joins = plan.actions().any(|one| one.action.added_member() == Some(&spec.name));
        let access = if joins {
            Some(ClientAccess::from_settings(&later))
        } else {
            ClientAccess::from_change(&next_settings(now, spec), &later)
        };
        changed.extend(access.map(|access| (host, access)));
    }
    changed
}

/// The hosts whose member the run removes, and doesn't add again.
fn leaving_hosts(plan: &Plan) -> Vec<&HostName> {
    let leaves = |name: &String| {
        plan.actions().any(|planned| planned.action.removed_member() == Some(name))
            && plan.actions().all(|planned| planned.action.added_member() != Some(name))
    };
    plan.members.values().filter(|spec| leaves(&spec.name)).map(|spec| &spec.host).collect()
}

fn is_down(host: &HostName, view: &View) -> bool {
    let is_gone = view.facts(host).is_none() && view.cluster.status(host).is_none();
    is_gone || view.cluster.members.get(host).is_some_and(MemberProbe::is_down)
}

fn announce(plan: &mut Plan, stranded: BTreeSet<HostName>) {
    let hosts: Vec<_> = stranded.iter().cloned().collect();
    for item in &mut plan.items {
        if let PlanItem::Confirm { prompt } = item
            && !hosts.is_empty()
        {
            *prompt += &format!(
                " The API server on {} then reaches no member, and stops working.",
                join_names(&hosts)
            );
        }
    }
    plan.forecast.stranded_api_servers = stranded;
}

/// The API servers that couldn't decrypt the Secrets of a restored snapshot.
pub(super) fn from_secrets(view: &View, after: &View, request: &Request<'_>) -> Option<Harm> {
    if !request.checked.restores_data() {
        return None;
    }
    let restored = view.snapshots.iter().filter(|(path, found)| {
        found.refused.is_empty() && !kept::is_kept(&path.as_str().into(), view)
    });
    for (_, found) in restored {
        let of_backup = saved(found).filter(|secrets| secrets.files.contains_key(ENCRYPTION_FILE));
        let can_replace = of_backup.is_some() && walk::uses(request.checked, Verb::RestoreSecrets);
        let lacks = |host: &&HostName| {
            let Some(facts) = view.facts(host) else {
                return false;
            };
            // The run writes this file itself, as it does with the backup's on a blank host.
            let path = facts.encryption_config();
            let later = after.facts(host).zip(path).and_then(|(later, path)| later.files.get(path));
            let is_written = later != path.and_then(|path| facts.files.get(path));
            let digest = of_backup.and_then(|secrets| secrets.files.get(ENCRYPTION_FILE));
            let is_backups = digest.is_some() && installed_config(view, host) == digest;
            !is_written && !is_backups && lacks_key(facts, &found.secrets_keys, of_backup)
        };
        let users = view.hosts.keys().filter(|host| api_server_link(host, view).is_some());
        let hosts: Vec<_> = users.filter(lacks).cloned().collect();
        if !hosts.is_empty() {
            let has_file = |host| view.facts(host).is_some_and(|f| f.encryption_config().is_some());
            let can_replace = can_replace && hosts.iter().all(has_file);
            return Some(Harm::UnreadableSecrets { hosts, can_replace });
        }
    }
    None
}
