//! What actions do to static pods and their manifests.

use std::collections::BTreeMap;

use runbook_etcd::{Format, NextStart, SettingsFile};

use super::set_service;
use crate::action::{FileContent, ServiceState};
use crate::facts::{FileFacts, HostFacts, ServiceFacts, StaticPodFacts};

/// A new manifest, in a directory where runs keep those of stopped pods, brings such a pod.
pub(super) fn add_stopped_pod(
    host: &mut HostFacts,
    path: &str,
    content: &FileContent,
) -> Option<()> {
    let (dir, name) = path.rsplit_once('/')?;
    let (manifests, _run) = dir.rsplit_once(".runbook-")?;
    let file = SettingsFile::new(format!("{manifests}/{name}"), Format::Manifest, content.text()?);
    let next_start = NextStart::from_manifest(&file, &BTreeMap::new()).ok()?;
    let service = host.services.get_mut(name.strip_suffix(".yaml")?);
    *service.filter(|service| service.static_pod.is_none())? = ServiceFacts {
        exists: true,
        active: "inactive".to_owned(),
        next_start: Some(next_start),
        static_pod: Some(StaticPodFacts {
            manifest: file.path,
            moved_to: Some(dir.to_owned()),
            ..StaticPodFacts::default()
        }),
        ..ServiceFacts::default()
    };
    Some(())
}

/// Stops or starts a static pod, whose manifest moves away or back.
pub(super) fn move_manifest(
    host: &mut HostFacts,
    name: &str,
    backup_dir: &str,
    state: ServiceState,
) {
    let Some(service) = host.services.get_mut(name) else {
        return;
    };
    let Some(pod) = &mut service.static_pod else {
        return;
    };
    let before = pod.path();
    let stopped = state == ServiceState::Stopped;
    pod.moved_to = stopped.then(|| backup_dir.to_owned());
    pod.is_idle = stopped;
    if !stopped {
        pod.moved_by_hand.clear();
    }
    let file = host.files.insert(before, FileFacts::default());
    host.files.insert(pod.path(), file.unwrap_or_default());
    service.enabled = !stopped;
    set_service(host, name, state, None);
}

/// A removed file no longer defines the service's pod a second time.
pub(super) fn forget_copy(service: &mut ServiceFacts, path: &str) {
    if let Some(pod) = &mut service.static_pod {
        pod.copies.retain(|copy| copy != path);
    }
}

/// The path under which the service's next start knows a file: a moved manifest keeps its usual one.
pub(super) fn usual_path(service: &ServiceFacts, path: &str) -> String {
    let pod = service.static_pod.as_ref().filter(|pod| pod.path() == path);
    pod.map_or(path, |pod| &pod.manifest).to_owned()
}
