//! A member that joins is new, so the name in its host's old settings doesn't bind it.

use std::collections::{BTreeMap, BTreeSet};

use runbook_model::action::Action;
use runbook_model::change::ClusterChange;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Installer;
use runbook_model::plan::PlanStep;
use runbook_model::view::View;

const NAME: &str = "etcd_name";

/// The hosts whose members these steps add to the cluster.
pub(crate) fn joining_hosts<'a>(
    steps: impl Iterator<Item = &'a PlanStep>,
) -> BTreeSet<&'a HostName> {
    let adds = |action: &Action| {
        matches!(action, Action::ChangeCluster { change: ClusterChange::AddMember { .. }, .. })
    };
    steps
        .flat_map(|step| &step.work)
        .filter(|work| work.actions.iter().any(|one| one.may_change() && adds(&one.action)))
        .map(|work| &work.host)
        .collect()
}

/// The members, if one that joins has to be named after its node: kubeadm looks for that name. A name
/// in the inventory wins.
pub(crate) fn named_after_nodes(
    joining: &BTreeSet<&HostName>,
    view: &View,
) -> Option<BTreeMap<HostName, MemberSpec>> {
    let mut members = view.specs.clone();
    for host in joining {
        let Some((installation, spec)) =
            view.installation_on_host(host).zip(members.get_mut(*host))
        else {
            continue;
        };
        if let Some(node) = &installation.facts.node_name
            && installation.tool() == Some(Installer::Kubeadm)
            && installation
                .service()
                .is_some_and(|service| service.runtime().is_started_by_kubelet())
            && !spec.is_declared(NAME)
        {
            spec.name.clone_from(node);
            spec.found.remove(NAME);
            spec.origins.insert(NAME, "the name of its node".to_owned());
        }
    }
    let is_renamed = members.iter().any(|(host, spec)| spec.name != view.specs[host].name);
    is_renamed.then_some(members)
}

/// The view as if the inventory had the name that the host has now, if that is another one.
pub(crate) fn with_old_name(host: &HostName, view: &View) -> Option<View> {
    let installation = view.installation_on_host(host)?;
    let old = installation.current_settings()?.value("name");
    if old == installation.spec.name {
        return None;
    }
    let mut view = view.clone();
    old.clone_into(&mut view.specs.get_mut(host)?.name);
    Some(view)
}
