//! Stops and starts a static pod, by moving its manifest.
//!
//! The kubelet restarts a pod as soon as its manifest changes, so a manifest is only edited while
//! it is outside the kubelet's directory.
//!
//! A kubelet deletes no pod until it has reached an API server once, so after a reboot without
//! quorum, it holds on to a pod whose manifest is gone. It doesn't start the pod's container again,
//! but it doesn't stop it either. It also keeps the pod's back-off, and starts no changed pod of the
//! same name. Therefore:
//!
//! - A stop sends the signals itself if the kubelet doesn't.
//! - A start restarts the kubelet if it hasn't removed the stopped pod's files, and then doesn't
//!   start the pod. Other pods survive the restart. A kubelet that works removes the files within
//!   seconds, unless it waits 34 s for the host's API server, whose etcd is the stopped pod.
//! - A start of a pod that waits for its back-off, which lasts up to five minutes, stops it first.
//!
//! An API server counts as started once its port is open and `/readyz` on 127.0.0.1 doesn't show
//! that it is still starting. If the host has neither `curl` nor `openssl`, or the server rejects
//! anonymous requests, the open port has to do.

use runbook_model::action::ServiceState;

use super::call;
use crate::names::{BadValue, check_name, normalize_path};

pub(super) const STATIC_POD: &str =
    concat!(include_str!("static_pod.sh"), include_str!("../../probe/static_pods/pod_identity.sh"));

pub(super) fn compile(
    name: &str,
    manifest: &str,
    aside: &str,
    moved_by_hand: Option<&str>,
    state: ServiceState,
    wait_s: u64,
) -> Result<String, BadValue> {
    let function = match state {
        ServiceState::Stopped => "pod_stopped",
        ServiceState::Running | ServiceState::Reloaded => "pod_running",
        ServiceState::Restarted => "pod_restarted",
    };
    let name = check_name("pod", name)?.to_owned();
    let moved = moved_by_hand.map(normalize_path).transpose()?;
    call(
        function,
        [
            name,
            normalize_path(manifest)?,
            normalize_path(aside)?,
            wait_s.to_string(),
            moved.unwrap_or_default(),
        ],
    )
}
