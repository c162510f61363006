//! What people leave behind when they try a repair by hand.

use super::remedy::Remedy;
use super::{Cause, Finding};
use crate::data::{DataCopy, Source};
use crate::facts::{Launcher, MovedManifest, StaticPodFacts};
use crate::host::HostName;
use crate::installation::Runtime;
use crate::units::time;
use crate::view::View;

/// The other pods of a control plane, and the parameters of `start.etcdrb` that start them.
const CONTROL_PLANE: [(&str, &str); 3] = [
    ("kube-apiserver", "start_api_servers"),
    ("kube-controller-manager", "start_controller_managers"),
    ("kube-scheduler", "start_schedulers"),
];

/// Where a person has moved the member's own manifest.
pub(super) fn own_manifests(host: &HostName, view: &View) -> Vec<String> {
    match view.installation(host).map(|found| found.runtime) {
        Some(Runtime::StaticPod(pod)) => manifests(pod, host, view),
        _ => Vec::new(),
    }
}

fn manifests(pod: &StaticPodFacts, host: &HostName, view: &View) -> Vec<String> {
    let data = |dir: &String| {
        let copy = if view.specs[host].data_dir == *dir {
            view.usable_data(host)
        } else {
            view.directory_copy(host, dir)
        };
        let position = copy.map(|copy| format!(", at {}", copy.position()));
        format!(
            "; its data directory is {dir}{}",
            position.unwrap_or_default()
        )
    };
    let describe = |file: &MovedManifest| {
        let data = file.data_dir.as_ref().map(data).unwrap_or_default();
        format!(
            "its manifest was moved to {} (edited {}{data})",
            file.path,
            time(file.modified_s)
        )
    };
    pod.moved_by_hand.iter().map(describe).collect()
}

pub(super) fn stopped_pods(host: &HostName, view: &View) -> Vec<Finding> {
    let pods = view
        .facts(host)
        .into_iter()
        .flat_map(|facts| &facts.moved_pods);
    pods.map(|(name, pod)| Finding {
        task: (pod.moved_by_hand.len() > 1).then(|| pod.how_to_choose()),
        ..Finding::new(
            Cause::ManifestMoved,
            format!("the kubelet has no manifest of {name}"),
        )
        .shown_by(manifests(pod, host, view))
    })
    .collect()
}

/// Puts the control plane's manifests back, on the hosts whose member serves.
pub(super) fn start_control_plane(view: &View) -> Option<Remedy> {
    let serving: Vec<_> = view
        .specs
        .keys()
        .filter(|host| view.is_in_step(host))
        .collect();
    let mut remedy = Remedy::new("start", "puts the control plane's manifests back");
    for (name, parameter) in CONTROL_PLANE {
        let is_moved = |host: &&HostName| {
            let pod = view
                .facts(host)
                .and_then(|facts| facts.moved_pods.get(name));
            pod.is_some_and(|pod| pod.moved_by_hand.len() == 1)
        };
        let hosts: Vec<_> = serving.iter().copied().filter(is_moved).collect();
        remedy = remedy.with_hosts(parameter, &hosts);
    }
    (!remedy.arguments.is_empty()).then(|| remedy.with_hosts("only", &serving))
}

/// An etcd from a shell, next to a service that doesn't run. No run can stop it.
pub(super) fn unsupervised(host: &HostName, view: &View) -> Option<Finding> {
    let installation = view.installation(host)?;
    installation.next_start()?;
    installation.service().filter(|service| service.pid == 0)?;
    let pid = installation
        .process
        .filter(|process| process.launcher == Launcher::Other)?
        .pid;
    let summary = format!("its etcd (process {pid}) wasn't started by its service");
    Some(
        Finding::new(Cause::StartedByHand, summary)
            .with_task(format!(
                "end it with `kill {pid}`; `runbook repair` then starts the service"
            ))
            .done_by(format!(
                "kill {pid} && timeout 60 tail --pid={pid} -f /dev/null"
            )),
    )
}

/// Whether the cluster is down or empty, and no member has a write that this copy lacks. Otherwise,
/// someone may have chosen the members' data on purpose, and the copy is only worth a warning.
pub(super) fn is_better_copy(copy: &DataCopy<'_>, view: &View) -> bool {
    !view.serves_data() && view.held_copies().all(|held| copy.replaces(&held))
}

pub(super) fn unused_copies(
    view: &View,
    is_wanted: fn(&DataCopy<'_>, &View) -> bool,
) -> Vec<Finding> {
    let finding = |copy: DataCopy<'_>| {
        let Source::Directory(host, path) = copy.source else {
            return None;
        };
        let summary = format!("{path} has writes that weren't found in the members' data");
        Some(
            Finding::new(Cause::UnusedCopy, summary)
                .on(host)
                .shown_by([format!("it is at {}", copy.dated_position())]),
        )
    };
    view.unused_directories()
        .into_iter()
        .filter(|copy| is_wanted(copy, view))
        .filter_map(finding)
        .collect()
}
