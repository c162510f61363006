//! Hosts on which nothing would start etcd, and what they need.

use super::binary_source::{donors, how_to_install, lacks_source};
use super::{Installation, Installer, Runtime};
use crate::advice::command::EXEC;
use crate::host::{HostName, Install};
use crate::kubernetes_keys::how_to_set_up_nodes;
use crate::sight::{Sight, has_data, is_set_up};
use crate::view::View;

impl<'a> Installation<'a> {
    /// Whether the host has no unit, manifest, container or process of a member.
    pub fn is_missing(&self) -> bool {
        self.runtime == Runtime::Unit
            && !self.exists()
            && self.facts.container_doubt().is_none()
            && self.service().is_some_and(|unit| !unit.exists)
    }

    /// A file that another tool's installation has left, although its unit or manifest is gone. A
    /// new installation next to it would have other certificates than the cluster's clients.
    pub fn trace(&self) -> Option<&'a str> {
        // A unit whose files are missing or can't be understood is still there.
        let unit = self.service().filter(|unit| unit.exists);
        if unit.is_some_and(|unit| unit.problem.is_some()) {
            return None;
        }
        self.file_of_other_tool()
    }

    /// A file of another tool's installation, on a host that shows no settings of a member.
    pub(super) fn file_of_other_tool(&self) -> Option<&'a str> {
        let is_gone = self.runtime == Runtime::Unit
            && !self.exists()
            && self.settings.is_ours()
            && self.facts.files.get(&self.spec.config).is_none_or(|file| !file.ours);
        self.facts.installation_trace.as_deref().filter(|_| is_gone)
    }
}

/// The hosts on which nothing would start etcd.
pub fn hosts_without_etcd(view: &View) -> Vec<&HostName> {
    let is_missing = |host: &&HostName| {
        let found = view.installation_on_host(host);
        is_set_up(view, host) == Sight::No || found.is_some_and(|found| found.trace().is_some())
    };
    view.specs.keys().filter(is_missing).collect()
}

/// The hosts without etcd, if a cluster can be rebuilt from the others.
pub fn hosts_to_leave_out(view: &View) -> Vec<&HostName> {
    let missing = hosts_without_etcd(view);
    if missing.len() == view.specs.len() { Vec::new() } else { missing }
}

/// How the tool that installed the other members adds this host. It fails while the host's old member
/// is listed.
pub(super) fn how_to_join(view: &View, host: &HostName, tool: Installer) -> String {
    let joining = tool.joining();
    if !view.quorum().holds() {
        format!("once the cluster serves without {host}, {joining}")
    } else if view.entry_of(host).is_some() {
        let removal = EXEC.with(&format!("scale-down.etcdrb -e member={host}"));
        format!("remove the old member with {removal}, and then {joining}")
    } else {
        format!("{host} has no etcd: {joining}")
    }
}

/// Whether the host has lost both etcd and its data, and its old member keeps the tool that installed
/// the others from adding it again.
pub fn must_leave_before_join(view: &View, host: &HostName) -> bool {
    let mut others = view.specs.keys().filter_map(|other| view.installation_on_host(other));
    hosts_without_etcd(view).contains(&host)
        && has_data(view, host) == Sight::No
        && view.quorum().holds()
        && view.entry_of(host).is_some()
        && others.any(|other| other.tool().is_some())
}

/// What a person has to do before one of [`hosts_without_etcd`] can have a member. None
/// if the host shows nothing that a run would lack.
pub fn setup_task(view: &View, host: &HostName) -> Option<String> {
    let own = view.installation_on_host(host)?;
    let others = || view.specs.keys().filter_map(|other| view.installation_on_host(other));
    let has_data = view.data_dir(host).is_some_and(|dir| dir.has_member);
    let is_kubeadm = own.trace().is_some_and(Installer::is_trace_of_kubeadm);
    // With `etcd_install`, the operator has chosen runbook's own unit for a blank host.
    let needs_kubeadm = is_kubeadm || (own.trace().is_none() && lacks_source(view, host));
    if needs_kubeadm && let Some(task) = how_to_set_up_nodes(view) {
        return Some(task);
    }
    // A host that is unreachable, or whose settings are unreadable, may still have a member.
    let may_have_peers = hosts_without_etcd(view).len() < view.specs.len();
    let tool = others()
        .find_map(|other| other.tool())
        .or((is_kubeadm && may_have_peers).then_some(Installer::Kubeadm));
    Some(match (tool, own.trace()) {
        (Some(tool), trace) if !has_data || trace.is_none() => how_to_join(view, host, tool),
        (_, Some(_)) if is_kubeadm && has_data => format!(
            "put the static pod's manifest back on {host}; if it is lost, `kubeadm init phase etcd local --config FILE` writes it again"
        ),
        // Without data, a manifest from `kubeadm init` starts a new cluster.
        (_, Some(_)) if is_kubeadm && view.lacks_voters() => format!(
            "if the cluster has other control plane nodes, pass one of their addresses with `-i`: set up alone, {host} would start a second cluster. Only if no other node is left, put its manifest back, or after `kubeadm reset`, run `kubeadm init` first"
        ),
        (_, Some(_)) if is_kubeadm => format!(
            "no member is left: put the static pod's manifest back on {host}; if it is lost, `kubeadm init phase etcd local --config FILE` writes it again, and after `kubeadm reset`, run `kubeadm init` first, on one node only"
        ),
        (_, Some(trace)) => format!(
            "put etcd's unit back on {host}, or set `etcd_unit` to its name; to set the host up from scratch instead, move {trace} away"
        ),
        _ if own.spec.install != Install::Present || own.facts.tool("etcd").is_some() => {
            return None;
        }
        _ if !donors(view, host).is_empty() => return None,
        _ => format!("{host} has no etcd: {}", how_to_install(view, host)),
    })
}
