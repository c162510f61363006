//! A StatefulSet's unfinished rollout, as the reason why pods fail or are about to stop.

use std::collections::BTreeSet;

use runbook_model::host::HostName;
use runbook_model::pod::{PodFacts, PodTemplate};
use runbook_model::view::View;

use crate::{Cause, Finding};

fn pods(view: &View) -> impl Iterator<Item = (&HostName, &PodFacts)> {
    let hosts = view.specs.keys();
    hosts.filter_map(|host| Some((host, view.pod(host)?)))
}

/// Whether the StatefulSet is worth reading although all members serve.
pub(crate) fn has_several_templates(view: &View) -> bool {
    let revisions: BTreeSet<_> = pods(view).map(|(_, pod)| &pod.revision).collect();
    revisions.len() > 1
}

/// The shell command that gives a failing pod a template that works. None unless another template's
/// pods serve, and none of its own: only that shows the template to be at fault.
pub(crate) fn way_back(host: &HostName, view: &View) -> Option<String> {
    let pod = view.pod(host).filter(|pod| pod.held_by.is_none())?;
    let serving: BTreeSet<_> = (pods(view))
        .filter(|(other, _)| view.cluster.status(other).is_some())
        .map(|(_, other)| &other.revision)
        .collect();
    if serving.is_empty() || serving.contains(&pod.revision) {
        return None;
    }
    match pod.template.as_ref()? {
        PodTemplate::Old { .. } => None,
        PodTemplate::New { roll_back, delete } => Some(format!("{roll_back} && {delete}")),
        PodTemplate::Withdrawn { delete } => Some(delete.clone()),
    }
}

/// Blames the template for a failure that neither the member's data nor its disk explains.
pub(crate) fn blame(finding: Finding, host: &HostName, view: &View) -> Finding {
    let may_be_template = matches!(
        finding.cause,
        Cause::Crashes
            | Cause::PodFails
            | Cause::BadSetting
            | Cause::OldBinary
            | Cause::NoPermission
            | Cause::WrongOwner
            | Cause::LowMemory
    );
    if !may_be_template || way_back(host, view).is_none() {
        return finding;
    }
    let task = match view.pod(host).and_then(|pod| pod.template.as_ref()) {
        Some(PodTemplate::Withdrawn { .. }) => {
            "delete the pod, which only then gets the StatefulSet's present template; its PVC stays"
        }
        Some(PodTemplate::New { .. } | PodTemplate::Old { .. }) | None => {
            "correct the StatefulSet or roll it back, and then delete the pod; its PVC stays. After several failed upgrades with Helm, give `helm rollback` a revision that worked, from `helm history`"
        }
    };
    let summary = "down: its pod fails with the template of a rollout, and the older pods serve";
    Finding::new(Cause::UnfinishedRollout, summary)
        .shown_by([finding.summary])
        .shown_by(finding.evidence)
        .with_task(task)
}

/// For a cluster whose members may all serve at this moment.
pub fn pending_rollout(view: &View) -> Option<Finding> {
    // A held pod gets the new template when it is released.
    let is_next = |pod: &PodFacts| {
        pod.held_by.is_none() && pod.template == Some(PodTemplate::Old { is_next: true })
    };
    let old = pods(view).filter(|(_, pod)| is_next(pod));
    let old: Vec<_> = old.map(|(host, _)| host.as_str()).collect();
    (!old.is_empty()).then(|| {
        let summary = format!(
            "a rollout is unfinished: once all pods are ready, it restarts {}",
            old.join(", ")
        );
        Finding::new(Cause::UnfinishedRollout, summary)
    })
}
