//! What the operator has to do after a run that has changed which members there are.

use std::collections::BTreeMap;

use runbook_model::action::{DataDirChange, Resource};
use runbook_model::guard::{host_of, member_text};
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::plan::Plan;
use runbook_model::shell::quote;
use runbook_model::view::View;

use crate::plan::creates_cluster;
use crate::text::escape;

/// How to reach the cluster that the run has created.
pub fn connection_command(plan: &Plan) -> Option<String> {
    let is_started = plan.steps().last()?.quorum_after.holds();
    if !creates_cluster(plan) || !is_started {
        return None;
    }
    let urls: Vec<_> = plan.members.values().map(MemberSpec::client_url).collect();
    let mut command = format!("etcdctl --endpoints={}", quote(&urls.join(",")));
    let first = plan.members.values().next()?;
    if first.scheme == Scheme::Https {
        for (flag, file) in [("cacert", "ca.crt"), ("cert", "client.crt"), ("key", "client.key")] {
            let path = format!("{}/{file}", first.control_pki_dir);
            command += &format!(" --{flag}={}", quote(&path));
        }
    }
    Some(format!("connect: {} member list", escape(&command)))
}

/// The members that the run removes, and doesn't add again.
pub(super) fn removed_members(plan: &Plan) -> impl Iterator<Item = &MemberSpec> {
    plan.members.values().filter(|spec| {
        let changes = plan.steps().flat_map(|step| &step.work);
        let changes = changes.flat_map(|work| &work.actions).map(|one| &one.action);
        let own = changes
            .filter(|action| action.added_member().or(action.removed_member()) == Some(&spec.name));
        own.last().is_some_and(|last| last.removed_member().is_some())
    })
}

/// The task after a run that has rebuilt a working cluster without members that the inventory lacks.
/// `before` is the view that the plan was made from.
pub fn members_left_behind(plan: &Plan, before: &View) -> Option<String> {
    let mut resources = plan.actions().flat_map(|planned| planned.action.resources());
    let is_rebuilt = resources.any(|resource| {
        matches!(resource, Resource::DataDir { change: DataDirChange::Restored(_), .. })
    });
    // The run has then taken the old cluster's quorum. A clone or a former member also lists other
    // members, but those may be a working cluster, which must not be stopped.
    if !is_rebuilt || !before.quorum().holds() {
        return None;
    }

    let listed = before.cluster.membership()?.iter();
    let left: Vec<_> = listed
        .filter(|member| host_of(member, before).is_none())
        // A host may have its member under another name.
        .filter(|member| !before.specs.values().any(|spec| before.is_on_host(member, spec)))
        .map(|member| member_text(member, None))
        .collect();
    if left.is_empty() {
        return None;
    }
    Some(format!(
        "stop etcd on {} if it still runs there: the inventory lacks {}, so the run left the old data in place, and clients that connect there get that data or time out",
        escape(&left.join(", ")),
        if left.len() == 1 { "this member" } else { "these members" }
    ))
}

/// Names the hosts whose members have left for good. `host_lines` has their places in the inventory.
pub fn inventory_edit(plan: &Plan, host_lines: &BTreeMap<HostName, String>) -> Option<String> {
    let hosts =
        removed_members(plan).filter(|spec| !spec.platform().is_orchestrated()).map(|spec| {
            match host_lines.get(&spec.host) {
                Some(line) => format!("{} ({line})", spec.host),
                None => spec.host.to_string(),
            }
        });
    let hosts: Vec<_> = hosts.collect();
    (!hosts.is_empty()).then(|| {
        format!(
            "to do: remove {} from the members' group in the inventory, unless {} should join again; otherwise the next `scale-up` adds every host that is left there",
            escape(&hosts.join(", ")),
            if hosts.len() == 1 { "it" } else { "they" }
        )
    })
}
