//! Stops and starts a member without a write to its StatefulSet, which creates no pod while a
//! finalizer keeps the old one. Every function can be repeated after an interruption.
//!
//! Scaling the StatefulSet to zero wouldn't be a safe way to stop etcd: GitOps tools revert the
//! change, and a retention policy may delete the PVCs.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use runbook_model::facts::HostError;
use runbook_model::pod::{FINALIZER, KubectlFault, PodFacts};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::container::Container;
use super::kubectl::{Kind, KubectlError};
use super::log::LAST_ERRORS;
use super::maintenance::POLL;
use super::{Pod, items, state, text};

/// The annotation that names the run.
pub(super) const HELD_BY: &str = "runbook/held-by";

pub(super) fn has_finalizer(pod: &Value) -> bool {
    items(&pod["metadata"]["finalizers"]).any(|name| name == FINALIZER)
}

pub(super) fn is_deleted(pod: &Value) -> bool {
    !pod["metadata"]["deletionTimestamp"].is_null()
}

/// The UID keeps it from applying to a later pod of the same name.
pub(super) fn hold_patch(pod: &Value, run: &str) -> Value {
    let uid = &pod["metadata"]["uid"];
    json!({"metadata": {"uid": uid, "finalizers": [FINALIZER], "annotations": {HELD_BY: run}}})
}

impl Pod {
    /// Returns whether it had to be stopped. Only the kubelet ends a pod, once all containers have ended.
    pub async fn hold(&self, run: &str, deadline: Instant) -> Result<bool, HostError> {
        let held = async {
            let pod = self.wait(deadline, "exist", |_, _| true).await?;
            let was_stopped = self.facts(&pod)?.is_stopped();
            if !has_finalizer(&pod) {
                let mut patch = hold_patch(&pod, run);
                // The kubelet deletes the log with the container. A stop doesn't depend on reading it.
                if let Ok(Some(lines)) = self.last_errors(&pod).await {
                    patch["metadata"]["annotations"][LAST_ERRORS] = lines.into();
                }
                self.patch(&self.name, &patch).await?;
            }
            self.delete(&pod).await?;
            self.wait(deadline, "end", |_, facts| facts.is_stopped()).await?;
            Ok(!was_stopped)
        };
        Box::pin(held).await.map_err(|error| self.error(error))
    }

    /// Removes the finalizer, and with `anew` also deletes a pod that runs. Returns whether anything
    /// has changed.
    pub async fn release(&self, anew: bool, deadline: Instant) -> Result<bool, HostError> {
        let released = async {
            let old = self.wait(deadline, "exist", |_, _| true).await?;
            let is_held = has_finalizer(&old);
            if is_held {
                let patch = json!({"metadata": {
                    "$deleteFromPrimitiveList/finalizers": [FINALIZER],
                    "annotations": {HELD_BY: null, LAST_ERRORS: null},
                }});
                self.patch(&self.name, &patch).await?;
            }
            if anew {
                self.delete(&old).await?;
            }
            Ok(is_held || anew)
        };
        Box::pin(released).await.map_err(|error| self.error(error))
    }

    /// Waits until the next pod is on a node.
    pub async fn await_node(&self, deadline: Instant) -> Result<(), HostError> {
        let is_placed =
            |pod: &Value, _: &PodFacts| !is_deleted(pod) && pod["spec"]["nodeName"].is_string();
        let placed = Box::pin(self.wait(deadline, "get a node", is_placed)).await;
        placed.map(drop).map_err(|error| self.error(error))
    }

    /// How often the container has ended.
    pub async fn exits(&self) -> Result<u64, HostError> {
        let facts = self.read(Duration::ZERO).await.and_then(|pod| self.facts(&pod));
        Ok(facts.map_err(|error| self.error(error))?.exits())
    }

    /// Waits until the container runs. etcd gets a leader only once enough others run.
    pub async fn await_start(&self, deadline: Instant) -> Result<(), HostError> {
        let started = self.wait(deadline, "start", |_, facts| facts.started_s.is_some());
        let started = Box::pin(started).await;
        started.map(drop).map_err(|error| self.error(error))
    }

    /// Waits until the container runs, or has already exited.
    pub async fn await_first_attempt(&self, deadline: Instant) -> Result<(), HostError> {
        let tried = self.wait(deadline, "start", |_, facts| facts.has_run());
        let tried = Box::pin(tried).await;
        tried.map(drop).map_err(|error| self.error(error))
    }

    pub async fn is_held(&self) -> Result<bool, HostError> {
        match self.read(Duration::ZERO).await {
            Ok(pod) => Ok(has_finalizer(&pod)),
            Err(error) if error.fault == KubectlFault::NotFound => Ok(false),
            Err(error) => Err(self.error(error)),
        }
    }

    pub(super) fn facts(&self, pod: &Value) -> Result<PodFacts, KubectlError> {
        Ok(state::read(pod, Container::of(self, pod)?.name()))
    }

    /// The pod may be missing for a moment while the StatefulSet replaces it.
    async fn wait(
        &self,
        deadline: Instant,
        verb: &str,
        is_done: impl Fn(&Value, &PodFacts) -> bool,
    ) -> Result<Arc<Value>, KubectlError> {
        loop {
            let state = match self.read(Duration::ZERO).await {
                Ok(pod) => match self.facts(&pod)? {
                    facts if is_done(&pod, &facts) => return Ok(pod),
                    PodFacts { state, message: Some(why), .. } => format!("{state}: {why}"),
                    facts => facts.state,
                },
                Err(error) if error.fault == KubectlFault::Forbidden => return Err(error),
                Err(error) => error.detail,
            };
            if Instant::now() > deadline {
                return Err(KubectlError::failed(format!(
                    "its pod didn't {verb} in time ({state}); `kubectl describe pod {}` shows its events",
                    self.name
                )));
            }
            sleep(POLL).await;
        }
    }

    pub(super) async fn patch(&self, name: &str, patch: &Value) -> Result<(), KubectlError> {
        let written = self.kubectl.write(&self.host, Method::PATCH, (Kind::Pod, name), patch);
        written.await.map(drop)
    }

    /// Deletes exactly this pod, with its own grace period.
    pub(super) async fn delete(&self, pod: &Value) -> Result<(), KubectlError> {
        if is_deleted(pod) {
            return Ok(());
        }
        let object = (Kind::Pod, text(&pod["metadata"]["name"]));
        let options = json!({"preconditions": {"uid": pod["metadata"]["uid"]}});
        let written = self.kubectl.write(&self.host, Method::DELETE, object, &options);
        match written.await {
            // It is gone, or another pod already has its name.
            Err(error)
                if matches!(error.fault, KubectlFault::NotFound | KubectlFault::Conflict) =>
            {
                Ok(())
            }
            answer => answer.map(drop),
        }
    }
}
