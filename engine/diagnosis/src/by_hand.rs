//! What people leave behind when they try a repair by hand.
//!
//! `repair` continues from wherever they stopped:
//!
//! - Static pod manifests that were moved out of `/etc/kubernetes/manifests` are moved back, etcd's
//!   first. If there are different versions of a manifest, the operator chooses.
//! - If `hostPath` points at a new directory, the old data directory is compared with the new one.
//! - A renamed data directory, such as `/var/lib/etcd.bak`, is the source of a recovery if it has
//!   the writes of all other directories and snapshots. It is never modified.
//! - A member that was added but never started counts as a voter. If that costs the quorum, the
//!   cluster is rebuilt.
//! - For `force-new-cluster` that was left on, and for a host that was reinstalled or reset with
//!   kubeadm, the operator is told what to do.

use runbook_model::advice::command::{REPAIR, STATUS};
use runbook_model::advice::{ControlPlane, Job};
use runbook_model::data::search::is_routine_look;
use runbook_model::data::{CopyState, DataCopy, Source, found};
use runbook_model::facts::{Launcher, MovedManifest, StaticPodFacts};
use runbook_model::host::HostName;
use runbook_model::installation::Runtime;
use runbook_model::units::time;
use runbook_model::view::View;

use crate::rebuild::histories;
use crate::remedy::{Remedy, owned};
use crate::{Cause, Finding};

/// Where a person has moved the member's own manifest.
pub(crate) fn own_manifests(host: &HostName, view: &View) -> Vec<String> {
    match view.installation_on_host(host).map(|found| found.runtime) {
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
        format!("; its data directory is {dir}{}", position.unwrap_or_default())
    };
    let describe = |file: &MovedManifest| {
        let data = file.data_dir.as_ref().map(data).unwrap_or_default();
        format!("its manifest was moved to {} (edited {}{data})", file.path, time(file.modified_s))
    };
    pod.moved_by_hand.iter().map(describe).collect()
}

pub(crate) fn stopped_pods(host: &HostName, view: &View) -> Vec<Finding> {
    let pods = view.facts(host).into_iter().flat_map(|facts| &facts.moved_pods);
    pods.map(|(name, pod)| Finding {
        task: (pod.moved_by_hand.len() > 1).then(|| pod.how_to_choose()),
        ..Finding::new(Cause::ManifestMoved, format!("the kubelet has no manifest of {name}"))
            .shown_by(manifests(pod, host, view))
    })
    .collect()
}

/// Puts the control plane's manifests back, on the hosts whose member serves.
pub(crate) fn start_control_plane(view: &View) -> Option<Remedy> {
    let serving: Vec<_> = view.specs.keys().filter(|host| view.is_in_step(host)).collect();
    let moved = |name: &str| {
        let is_moved = |host: &&HostName| {
            let pod = view.facts(host).and_then(|facts| facts.moved_pods.get(name));
            pod.is_some_and(|pod| pod.moved_by_hand.len() == 1)
        };
        serving.iter().copied().filter(is_moved).cloned().collect()
    };
    let control_plane = ControlPlane {
        api_servers: moved("kube-apiserver"),
        controller_managers: moved("kube-controller-manager"),
        schedulers: moved("kube-scheduler"),
    };
    if control_plane == ControlPlane::default() {
        return None;
    }
    let job = Job::Start {
        only: owned(&serving),
        chown: false,
        enable: false,
        patience_s: None,
        control_plane,
    };
    Some(Remedy::new(job, "puts the control plane's manifests back"))
}

/// An etcd from a shell, next to a service that doesn't run. No run can stop it.
pub(crate) fn unsupervised(host: &HostName, view: &View) -> Option<Finding> {
    let installation = view.installation_on_host(host)?;
    installation.next_start()?;
    installation.service().filter(|service| service.pid == 0)?;
    let pid = installation.process.filter(|process| process.launcher == Launcher::Other)?.pid;
    let summary = format!("its etcd (process {pid}) wasn't started by its service");
    Some(
        Finding::new(Cause::StartedByHand, summary)
            .with_task(format!("end it with `kill {pid}`; {REPAIR} then starts the service"))
            .done_by(format!("kill {pid} && timeout 60 tail --pid={pid} -f /dev/null")),
    )
}

/// The directories that contain all members' data, if the cluster is down or empty. Otherwise, someone
/// may have chosen the members' data on purpose, and a copy is only worth a warning.
pub(crate) fn better_copies(view: &View) -> Vec<Finding> {
    let is_better = |copy: &&DataCopy<'_>| {
        !view.serves_data() && view.held_copies().all(|held| copy.replaces(&held))
    };
    let copies = found::in_state(view, CopyState::is_recoverable);
    copies.iter().filter(is_better).filter_map(|copy| unused_copy(copy, view)).collect()
}

/// The furthest copy of each history that the members lack. In an outage, the list of copies has them.
pub(crate) fn unused_copies(view: &View) -> Vec<Finding> {
    let mut copies = found::in_state(view, CopyState::is_unused);
    copies.retain(|copy| copy.directory().is_some() || view.serves_data());
    histories(copies.into_iter()).iter().filter_map(|copy| unused_copy(copy, view)).collect()
}

fn unused_copy(copy: &DataCopy<'_>, view: &View) -> Option<Finding> {
    let (Source::Directory(host, path) | Source::File(host, path)) = copy.source else {
        return None;
    };
    let summary = format!("{path} has writes that weren't found in the members' data");
    let task = format!(
        "if you miss keys, {status} shows how to go back to that copy; otherwise move it off the host",
        status = STATUS.with("--deep")
    );
    let evidence = [format!("it is at {}", copy.dated_position())];
    Some(Finding {
        task: is_routine_look(view, copy.time_s).then(|| task.to_owned()),
        ..Finding::new(Cause::UnusedCopy, summary)
            .on(host)
            .shown_by(evidence.into_iter().chain(found::doubt_about(view, copy)))
    })
}
