//! The facts that Kubernetes' API has about a pod.

use std::sync::Arc;
use std::time::Duration;

use runbook_model::facts::{DataDirFacts, HostError, HostFacts, ProbeRequest, ServiceFacts};
use runbook_model::host::MemberSpec;
use runbook_model::pod::PodFacts;
use runbook_pki::file_not_after;
use serde_json::Value;

use super::container::Container;
use super::kubectl::{Kind, KubectlError};
use super::notes::StopHook;
use super::records::Records;
use super::{Pod, items, order, rollout, state, text};

/// The rounds of one observation share a pod and its Lease. Taking the lock always reads it again.
pub(crate) const MAX_AGE: Duration = Duration::from_secs(2);
/// A pod's containers and volumes only change when it is replaced.
const DEFINITION_AGE: Duration = Duration::from_secs(60);

impl Pod {
    pub(super) async fn read(&self, max_age: Duration) -> Result<Arc<Value>, KubectlError> {
        Box::pin(self.kubectl.get(&self.host, Kind::Pod, &self.name, max_age)).await
    }

    async fn object(&self, max_age: Duration) -> Result<Arc<Value>, HostError> {
        self.read(max_age).await.map_err(|error| self.error(error))
    }

    /// Fails unless the pod exists, and it's clear which container runs etcd.
    pub async fn check(&self) -> Result<(), HostError> {
        Container::of(self, &*self.object(DEFINITION_AGE).await?)
            .map(drop)
            .map_err(|error| self.error(error))
    }

    /// A file that the container gets from a Secret or a ConfigMap.
    pub async fn file(&self, path: &str) -> Result<String, HostError> {
        let object = self.object(DEFINITION_AGE).await?;
        let read = async { Container::of(self, &object)?.file(path).await };
        read.await.map_err(|error| self.error(error))
    }

    pub async fn probe(
        &self,
        request: &ProbeRequest,
        spec: Option<&MemberSpec>,
    ) -> Result<HostFacts, HostError> {
        let object = self.object(MAX_AGE).await?;
        let container = Container::of(self, &object).map_err(|error| self.error(error))?;
        let mut pod = read_definition(&object, &container, spec).await;
        if let Some(spec) = spec.filter(|_| request.pod_obstacles) {
            pod.obstacles = Box::pin(self.obstacles(&container, &pod, spec)).await;
        }
        if request.pod_obstacles || request.evidence.is_some() {
            Box::pin(self.read_controller(&object, &mut pod)).await;
        }
        let metadata = &object["metadata"];
        let owner = items(&metadata["ownerReferences"]).find(|owner| owner["controller"] == true);
        let addresses =
            items(&object["status"]["podIPs"]).filter_map(|entry| text(&entry["ip"]).parse().ok());
        let mut facts = HostFacts {
            // Like a machine's ID, that of the StatefulSet outlasts restarts and lost data.
            machine_id: text(&owner.unwrap_or(metadata)["uid"]).to_owned(),
            hostname: pod.name.clone(),
            addresses: addresses.collect(),
            services: spec.map(|spec| (spec.unit.clone(), service(&pod))).into_iter().collect(),
            ..HostFacts::default()
        };
        for path in &request.certificates {
            match container.file(path).await {
                Ok(pem) => {
                    let pem = certificates_in(&pem);
                    facts
                        .certificate_ends
                        .extend(file_not_after(&pem).map(|end| (path.clone(), end)));
                    facts.certificates.insert(path.clone(), pem);
                }
                Err(error) if pod.etcd.settings.files().any(|used| used == path) => {
                    pod.unread.insert(("certificate files", error.detail));
                }
                Err(_) => {}
            }
        }
        let mut records = Records::default();
        if request.cluster.is_some() || !request.data_dirs.is_empty() {
            match self.records(MAX_AGE).await {
                Ok(found) => records = found,
                Err(HostError::Kubectl { detail, .. }) => pod.unread.extend([("the lock", detail)]),
                Err(error) => pod.unread.extend([("the lock", error.to_string())]),
            }
        }
        for path in &request.data_dirs {
            let claim = container.template().claim(path);
            let restore = records.restore.clone().filter(|restore| restore.data_dir == *path);
            let unread = DataDirFacts {
                exists: true,
                is_unreadable: true,
                mount_point: claim.is_some_and(|(_, mount)| mount == path),
                restored_s: restore.as_ref().and_then(|restore| restore.restored_s),
                origin: restore.map(|restore| restore.origin),
                ..DataDirFacts::default()
            };
            facts.data_dirs.insert(path.clone(), unread);
        }
        (facts.lock, facts.last_run) = (records.lock, records.history.pop().map(Box::new));
        if request.log_of.is_some() || request.evidence.is_some() {
            let log = Box::pin(self.log(&object, &pod)).await;
            pod.unread.extend(log.as_ref().err().map(|why| ("the log", why.to_string())));
            facts.log = log.unwrap_or_default();
        }
        facts.pod = Some(Box::new(pod));
        Ok(facts)
    }

    /// If the StatefulSet can't be read, an obstacle says so before any pod is stopped.
    async fn read_controller(&self, object: &Value, pod: &mut PodFacts) {
        let Ok(set) = self.stateful_set(object).await else {
            return;
        };
        pod.ordered_set = self.ordered_set(&set).await;
        pod.template = self.template(object, &set);
        pod.end_own_recovery = self.end_own_recovery(object, &set).await;
        if rollout::is_unfinished(&set) {
            pod.rollout_image = Some(state::read(&set["spec"]["template"], &pod.container).image);
        }
    }
}

async fn read_definition(
    object: &Value,
    container: &Container<'_>,
    spec: Option<&MemberSpec>,
) -> PodFacts {
    let mut pod = state::read(object, container.name());
    container.read_settings(&mut pod).await;
    let named = spec.into_iter().flat_map(|spec| spec.client_cert.iter().chain(&spec.client_key));
    container.add_sources(named.map(String::as_str), &mut pod);
    let data_dir = pod.etcd.settings.get("data-dir").or(spec.map(|spec| spec.data_dir.as_str()));
    let metrics_urls = pod.etcd.settings.get("listen-metrics-urls");
    pod.readiness = order::readiness(object, metrics_urls.unwrap_or_default());
    pod.claims = container.template().claims();
    pod.is_ephemeral =
        data_dir.is_some_and(|dir| container.template().ephemeral_mount(dir).is_some());
    let hook = container.stop_hook(data_dir.unwrap_or_default()).await;
    (pod.has_stop_hook, pod.has_removal_hook) =
        (hook == StopHook::Unknown, hook == StopHook::Blockable);
    pod
}

/// The kubelet keeps starting a container that has exited, so only a held pod counts as stopped.
fn service(pod: &PodFacts) -> ServiceFacts {
    let active = match pod.started_s {
        _ if pod.is_stopped() => "inactive",
        Some(_) => "active",
        None => "activating",
    };
    ServiceFacts {
        exists: true,
        enabled: true,
        active: active.to_owned(),
        ..ServiceFacts::default()
    }
}

/// Leaves out a key that is in the same file.
fn certificates_in(pem: &str) -> String {
    const END: &str = "-----END CERTIFICATE-----";
    let blocks = pem.split_inclusive(END).filter(|block| block.ends_with(END));
    let blocks =
        blocks.filter_map(|block| block.get(block.rfind("-----BEGIN CERTIFICATE-----")?..));
    blocks.flat_map(|block| [block, "\n"]).collect()
}
