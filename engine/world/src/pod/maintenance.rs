//! Starts and deletes the pod in which a run works on a member's claim.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use http::Method;
use runbook_host::PREPARE_POD;
use runbook_model::facts::HostError;
use runbook_model::host::MemberSpec;
use runbook_model::pod::{KubectlFault, TOOLS_IMAGE};
use runbook_text::activity::Activity;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::container::Container;
use super::kubectl::{Kind, KubectlError, is_busy};
use super::maintenance_definition::Template;
use super::maintenance_metadata::{LABEL, metadata};
use super::{Pod, exec, items, text};
use crate::transport::Link;

pub(super) const POLL: Duration = Duration::from_millis(200);
/// Time to pull two images.
const START_LIMIT: Duration = Duration::from_secs(300);
const DELETE_LIMIT: Duration = Duration::from_secs(60);
const KUBELET_LIMIT: Duration = Duration::from_secs(60);
const KUBELET_PAUSE: Duration = Duration::from_secs(2);
/// A container that waits for one of these reasons is on its way.
const STARTING: [&str; 2] = ["ContainerCreating", "PodInitializing"];
const PULL_FAILURES: [&str; 2] = ["ErrImagePull", "ImagePullBackOff"];
/// The kubelet pulls again after 10 seconds, and after 20 more.
const PULL_RETRY_TIME: Duration = Duration::from_secs(60);

/// What may still run in a maintenance pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShellState {
    /// All work of its run has ended, and so nothing in it uses the PVC.
    Idle,
    /// Only the kubelet can prove that all work has ended.
    Unknown,
}

impl Pod {
    pub(super) fn maintenance_name(&self) -> String {
        format!("{}-runbook", self.name)
    }

    /// None unless the maintenance pod was running at the last look.
    pub fn link(&self) -> Option<&Arc<Link>> {
        self.has_shell.load(Ordering::Relaxed).then_some(&self.link)
    }

    /// None if there is none.
    pub(super) async fn maintenance_pod(
        &self,
        max_age: Duration,
    ) -> Result<Option<Arc<Value>>, KubectlError> {
        let name = self.maintenance_name();
        match self.kubectl.get(&self.host, Kind::Pod, &name, max_age).await {
            Ok(found) if found["metadata"]["labels"][LABEL] == self.name => Ok(Some(found)),
            Ok(_) => Err(failed(format!("the pod `{name}` isn't runbook's"))),
            Err(error) if error.fault == KubectlFault::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Looks for a maintenance pod, which another process may have started.
    pub async fn find_shell(&self, max_age: Duration) -> Option<&Arc<Link>> {
        let found = self.maintenance_pod(max_age).await.ok().flatten();
        let is_usable = found.is_some_and(|pod| is_running(&pod) && is_prepared(&pod));
        self.has_shell.store(is_usable, Ordering::Relaxed);
        self.link()
    }

    /// Makes sure that a maintenance pod runs on the member's node. `run` must hold the Lease.
    /// Returns whether this process hasn't used that pod before.
    pub async fn open_shell(&self, spec: &MemberSpec, run: &str) -> Result<bool, HostError> {
        let mut prepared = self.prepared_uid.lock().await;
        let opened = async {
            let mut ids = None;
            for _ in 0..2 {
                let (uid, mount) = self.start_maintenance_pod(spec, ids).await?;
                if *prepared != uid {
                    ids = self.prepare(&mount, run).await?;
                }
                if *prepared == uid || ids.is_none() {
                    let is_new = *prepared != uid;
                    *prepared = uid;
                    return Ok(is_new);
                }
                self.delete_maintenance_pod().await?;
            }
            Err(failed("its maintenance pod can't run as the member's user"))
        };
        let opened = Box::pin(opened).await;
        self.has_shell.store(opened.is_ok(), Ordering::Relaxed);
        opened.map_err(|error| self.error(error))
    }

    pub async fn close_shell(&self, state: ShellState) -> Result<(), HostError> {
        let _turn = self.prepared_uid.lock().await;
        if state == ShellState::Idle {
            // A policy may deny this. The usual deletion follows, and reports any other error.
            let _ = Box::pin(self.drop_maintenance_pod()).await;
        }
        let deleted = Box::pin(self.delete_maintenance_pod()).await;
        deleted.map_err(|error| self.error(error))
    }

    /// Returns its UID, and where it has mounted the claim.
    async fn start_maintenance_pod(
        &self,
        spec: &MemberSpec,
        ids: Option<(u64, u64)>,
    ) -> Result<(String, String), KubectlError> {
        let member = self.read(Duration::ZERO).await?;
        let template = Container::of(self, &member)?.template();
        let no_claim = || failed(format!("{} isn't on a PVC", spec.data_dir));
        let mount = match template.claim(&spec.data_dir) {
            Some((_, mount)) => mount,
            None => template.ephemeral_mount(&spec.data_dir).ok_or_else(no_claim)?,
        };
        let is_usable = |pod: &Arc<Value>| {
            is_running(pod) && pod["spec"]["nodeName"] == member["spec"]["nodeName"]
        };
        let mut found = self.maintenance_pod(Duration::ZERO).await?;
        if !found.as_ref().is_some_and(is_usable) {
            let _activity = Activity::start("starting a maintenance pod", 0);
            self.delete_maintenance_pod().await?;
            let definition = self.admitted_definition(template, spec, ids).await?;
            let create =
                (self.kubectl).write(&self.host, Method::POST, (Kind::Pod, ""), &definition);
            create.await?;
            found = Some(self.await_maintenance_pod().await?);
        }
        let uid = found.map(|pod| text(&pod["metadata"]["uid"]).to_owned());
        Ok((uid.unwrap_or_default(), mount.to_owned()))
    }

    /// The pod asks for little, because the node may be full. If a dry run denies that, it asks for as
    /// much as the member.
    pub(super) async fn admitted_definition(
        &self,
        template: Template<'_>,
        spec: &MemberSpec,
        ids: Option<(u64, u64)>,
    ) -> Result<Value, KubectlError> {
        let mut definition =
            template.definition(spec.tools_image.as_deref().unwrap_or(TOOLS_IMAGE), ids);
        template.add_empty_data_dir(&mut definition, &spec.data_dir);
        definition["metadata"] = self.maintenance_metadata(template).await;
        if self.dry_run(Method::POST, "", &definition).await.is_err() {
            template.copy_resources(&mut definition);
            self.dry_run(Method::POST, "", &definition).await?;
        }
        Ok(definition)
    }

    pub(super) async fn maintenance_metadata(&self, template: Template<'_>) -> Value {
        let set = self.stateful_set(template.pod).await.unwrap_or_default();
        // A user who may not list Services may still read the one that names the pods.
        let services = match self.get(Kind::Service, &Value::Null).await {
            Ok(list) => items(&list["items"]).cloned().collect(),
            Err(_) => {
                let own = self.get(Kind::Service, &set["spec"]["serviceName"]).await;
                vec![Value::clone(&own.unwrap_or_default())]
            }
        };
        metadata(template, &set, &services)
    }

    /// Passes a write of a pod through RBAC and admission.
    pub(super) async fn dry_run(
        &self,
        method: Method,
        name: &str,
        body: &Value,
    ) -> Result<(), KubectlError> {
        let path = format!("{}?dryRun=All", self.kubectl.path(Kind::Pod, name));
        match self.kubectl.call(&self.host, method, &path, body).await {
            Err(error) if error.fault != KubectlFault::Conflict => Err(error),
            _ => Ok(()),
        }
    }

    async fn await_maintenance_pod(&self) -> Result<Arc<Value>, KubectlError> {
        let name = self.maintenance_name();
        let deadline = Instant::now() + START_LIMIT;
        let mut failing_since = None;
        loop {
            let found = self.maintenance_pod(Duration::ZERO).await?;
            let pod =
                found.ok_or_else(|| failed(format!("someone has deleted the pod `{name}`")))?;
            if is_running(&pod) {
                return Ok(pod);
            }
            if let Some(state) = start_failure(&pod) {
                let reason = text(&state["reason"]);
                let since = *failing_since.get_or_insert_with(Instant::now);
                if !PULL_FAILURES.contains(&reason) || since.elapsed() > PULL_RETRY_TIME {
                    // A reason of the pod itself is about its node, such as `OutOfpods`.
                    let fault = if pod["status"]["reason"].is_string() {
                        KubectlFault::MaintenancePod
                    } else {
                        KubectlFault::ToolsImage
                    };
                    let message = text(&state["message"]).trim();
                    return Err(KubectlError::new(
                        fault,
                        format!("the pod `{name}` doesn't start: {message} ({reason})"),
                    ));
                }
            }
            if Instant::now() > deadline {
                let limit_s = START_LIMIT.as_secs();
                return Err(failed(format!(
                    "the pod `{name}` didn't start within {limit_s} s: `kubectl get events` may show why"
                )));
            }
            sleep(POLL).await;
        }
    }

    /// A kubelet that has just started doesn't know its pods yet, although the API shows them as running.
    pub(super) async fn execute(&self, words: &[&str]) -> Result<Vec<u8>, KubectlError> {
        let name = self.maintenance_name();
        let deadline = Instant::now() + KUBELET_LIMIT;
        loop {
            let running = exec::run(&self.kubectl, &self.host, &name, words);
            let error = match self.kubectl.in_time(running).await?? {
                Ok(output) => return Ok(output),
                Err(errors) => KubectlError::parse(&String::from_utf8_lossy(&errors)),
            };
            if error.fault == KubectlFault::Forbidden {
                return Err(error);
            }
            if !is_before_start(&error.to_string()) {
                return Err(KubectlError::new(
                    KubectlFault::ToolsImage,
                    format!("the pod `{name}` can't be used: {error}"),
                ));
            }
            if Instant::now() > deadline {
                return Err(failed(format!(
                    "the node's kubelet doesn't let programs run in `{name}`: {error}"
                )));
            }
            sleep(KUBELET_PAUSE).await;
        }
    }

    /// Lets the etcd end that waits for its promotion in the maintenance pod.
    pub async fn end_join(&self) -> Result<(), HostError> {
        let touched = Box::pin(self.execute(&["touch", "/runbook/promoted"])).await;
        touched.map(drop).map_err(|error| self.error(error))
    }

    /// Returns the user and the group that the pod has to run as instead.
    async fn prepare(&self, mount: &str, run: &str) -> Result<Option<(u64, u64)>, KubectlError> {
        let words = ["/bin/sh", "-c", PREPARE_POD, "prepare", mount, run];
        let output = self.execute(&words).await?;
        let said = String::from_utf8_lossy(&output);
        let mut ids = said.split_whitespace().filter_map(|word| word.parse().ok());
        let ids = ids.next().zip(ids.next());
        if ids.is_none() {
            let mark = json!({"metadata": {"annotations": {PREPARED: "true"}}});
            self.patch(&self.maintenance_name(), &mark).await?;
        }
        Ok(ids)
    }

    /// Deletes it without a grace period, so that it is gone before the kubelet has ended it.
    async fn drop_maintenance_pod(&self) -> Result<(), KubectlError> {
        let Some(pod) = self.maintenance_pod(Duration::ZERO).await? else {
            return Ok(());
        };
        let uid = &pod["metadata"]["uid"];
        let options = json!({"preconditions": {"uid": uid}, "gracePeriodSeconds": 0});
        let object = (Kind::Pod, text(&pod["metadata"]["name"]));
        let written = self.kubectl.write(&self.host, Method::DELETE, object, &options);
        written.await.map(drop)
    }

    /// Waits until it is gone, because its claim may be needed on another node.
    pub(super) async fn delete_maintenance_pod(&self) -> Result<(), KubectlError> {
        self.has_shell.store(false, Ordering::Relaxed);
        self.link.stop().await;
        let name = self.maintenance_name();
        let deadline = Instant::now() + DELETE_LIMIT;
        while let Some(pod) = self.maintenance_pod(Duration::ZERO).await? {
            if Instant::now() > deadline {
                return Err(failed(format!("the pod `{name}` doesn't end")));
            }
            self.delete(&pod).await?;
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Gives the maintenance pod the member's labels, and so its DNS name, or takes them back.
    pub async fn lend_labels(&self, is_lent: bool) -> Result<(), HostError> {
        let change = async {
            let Some(pod) = self.maintenance_pod(Duration::ZERO).await? else {
                return Ok(());
            };
            let mut labels = match self.read(Duration::ZERO).await {
                Ok(member) if is_lent => member["metadata"]["labels"].clone(),
                Ok(member) => self
                    .maintenance_metadata(Container::of(self, &member)?.template())
                    .await["labels"]
                    .take(),
                // The labels are only lent while the member's pod is held.
                Err(error) if error.fault == KubectlFault::NotFound && !is_lent => return Ok(()),
                Err(error) => return Err(error),
            };
            labels[LABEL] = self.name.as_str().into();
            if labels != pod["metadata"]["labels"] {
                labels["$patch"] = "replace".into();
                let patch = json!({"metadata": {"labels": labels}});
                self.patch(&self.maintenance_name(), &patch).await?;
            }
            Ok(())
        };
        Box::pin(change).await.map_err(|error| self.error(error))
    }
}

/// Without this annotation, a maintenance pod has neither etcd's programs nor the claim's records.
const PREPARED: &str = "runbook/prepared";

fn is_prepared(pod: &Value) -> bool {
    pod["metadata"]["annotations"][PREPARED] == "true"
}

fn failed(detail: impl AsRef<str>) -> KubectlError {
    KubectlError::new(KubectlFault::MaintenancePod, detail)
}

/// Whether `kubectl exec` has failed before the program started.
fn is_before_start(error: &str) -> bool {
    is_busy(error)
        || ["unable to upgrade connection", "error dialing backend"]
            .iter()
            .any(|words| error.contains(words))
}

fn is_running(pod: &Value) -> bool {
    let mut statuses = items(&pod["status"]["containerStatuses"]).peekable();
    pod["metadata"]["deletionTimestamp"].is_null()
        && statuses.peek().is_some()
        && statuses.all(|status| !status["state"]["running"].is_null())
}

/// The state of the pod or of a container that has failed, with its reason and message.
fn start_failure(pod: &Value) -> Option<&Value> {
    let status = &pod["status"];
    let containers =
        items(&status["initContainerStatuses"]).chain(items(&status["containerStatuses"]));
    let states = containers.flat_map(|container| {
        let now = &container["state"];
        let last = &container["lastState"];
        [&now["terminated"], &last["terminated"], &now["waiting"]]
    });
    let has_failed = |state: &&Value| {
        let reason = state["reason"].as_str();
        reason.is_some_and(|reason| reason != "Completed" && !STARTING.contains(&reason))
    };
    [status].into_iter().chain(states).find(has_failed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waits_only_for_containers_that_are_on_their_way() {
        let with = |state| json!({"status": {"containerStatuses": [{"state": state}]}});
        let creating = with(json!({"waiting": {"reason": "ContainerCreating"}}));
        assert_eq!((start_failure(&creating), is_running(&creating)), (None, false));
        let unpulled = with(json!({"waiting": {"reason": "ErrImagePull", "message": "denied"}}));
        assert_eq!(start_failure(&unpulled).unwrap()["message"], "denied");
        assert!(is_running(&with(json!({"running": {}}))) && !is_running(&json!({})));
    }
}
