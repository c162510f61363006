//! What the operator has to do after a run that has changed which members there are.

use std::collections::BTreeMap;

use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::plan::Plan;
use runbook_model::shell::quote;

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
        for (flag, file) in [
            ("cacert", "ca.crt"),
            ("cert", "client.crt"),
            ("key", "client.key"),
        ] {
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
        let changes = changes
            .flat_map(|work| &work.actions)
            .map(|one| &one.action);
        let own = changes
            .filter(|action| action.added_member().or(action.removed_member()) == Some(&spec.name));
        own.last()
            .is_some_and(|last| last.removed_member().is_some())
    })
}

/// Names the hosts whose members have left for good. `host_lines` has their places in the inventory.
pub fn inventory_edit(plan: &Plan, host_lines: &BTreeMap<HostName, String>) -> Option<String> {
    let hosts = removed_members(plan)
        .filter(|spec| !spec.platform().is_orchestrated())
        .map(|spec| match host_lines.get(&spec.host) {
            Some(line) => format!("{} ({line})", spec.host),
            None => spec.host.to_string(),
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
