//! Reaches members in pods with the user's own `kubectl`.
//!
//! | module | does |
//! |---|---|
//! | `kubectl`, `listener` | calls Kubernetes' API through kubectl, and explains its errors |
//! | `session`, `login` | the kubeconfig, and its login plugin |
//! | `forward` | a connection to a port of a pod |
//! | `probe` | a pod's facts |
//! | `container`, `state`, `log`, `raft_config` | what a pod's definition, status and log say about etcd |
//! | `lease`, `records` | the lock and the history |
//! | `obstacles` | whether a run can stop a pod and work on its claim |
//! | `maintenance`, `maintenance_definition`, `maintenance_metadata` | the pod in which it works on the claim |
//! | `backup_job` | the name and the pod of a CronJob for backups |
//! | `exec`, `exec_socket` | a shell in that pod |
//! | `hold` | stops and starts a member |
//! | `notes` | an image's hook, and what its scripts remember on the claim |
//! | `stateful_set`, `order`, `rollout` | the pods of a StatefulSet, and how it creates the next ones |
//!
//! Facts come through one `kubectl proxy`, and etcd is reached through `kubectl port-forward`.
//! `HostAccess` chooses between a pod and a shell, so the executor doesn't know the difference.
//!
//! A plan that works on a member's PVC sets `has_maintenance_pod` for that member. Taking the lock
//! then starts a maintenance pod, and the usual scripts run in it (`real/pods/pod_claim.rs`). The
//! first Lease is reserved beforehand and decides between two runs, so all of those pods can start
//! at once. Guards that need such a shell are deferred from planning to the run, and so is the
//! check for data loss on the PVC.
//!
//! Each transfer ends its shell, so a repair starts many. `exec_socket` opens them through the
//! proxy, without a process for each. If a shell doesn't start that way, `exec` uses
//! `kubectl exec`, whose errors are the ones that the operator sees.
//!
//! Other crates make the decisions. In `engine/plan`, `rules/pods.rs` decides which runbooks work
//! on pods, and `verbs/runtime/pod.rs` what their verbs do there. `pod/` in `engine/model` and
//! `pod.rs` in `engine/diagnosis` interpret a pod's spec and status, and `JoinMethod` lists the
//! ways in which a member can join.

mod backup_job;
mod container;
mod exec;
mod exec_socket;
mod forward;
mod hold;
mod kubectl;
mod lease;
mod listener;
mod log;
mod login;
mod maintenance;
mod maintenance_definition;
mod maintenance_metadata;
mod notes;
mod obstacles;
mod order;
mod probe;
mod raft_config;
mod records;
mod rollout;
mod session;
mod state;
mod stateful_set;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use serde_json::Value;
use tokio::sync::Mutex;

pub use backup_job::{
    BACKUP_JOB_NAME, BackupJob, BackupJobStatus, LONGEST_JOB_NAME, PRUNE_JOB_NAME,
};
pub use forward::PortForward;
use kubectl::{Kubectl, KubectlError};
pub use login::LoginOperator;
pub(crate) use maintenance::ShellState;
pub(crate) use maintenance_definition::STATE_ROOT;
pub(crate) use probe::MAX_AGE;
pub(crate) use records::RestoreReceipt;
pub use session::KubectlSessions;
pub use stateful_set::StatefulSet;

use crate::settings::WorldSettings;
use crate::transport::Link;

/// A host of the inventory that is a pod.
pub(crate) struct Pod {
    host: HostName,
    name: String,
    container: Option<String>,
    kubectl: Arc<Kubectl>,
    /// Held while this process changes the pod's Lease.
    changing_lease: Mutex<()>,
    /// Whether this process has taken the Lease, but hasn't begun with the rest of the lock.
    is_only_reserved: AtomicBool,
    /// To the maintenance pod.
    link: Arc<Link>,
    has_shell: AtomicBool,
    /// The maintenance pod that this process has prepared. Held while one is started or deleted.
    prepared_uid: Mutex<String>,
}

impl Pod {
    pub const fn host(&self) -> &HostName {
        &self.host
    }

    /// The error for anything that needs a program.
    pub fn lacks_shell(&self) -> HostError {
        HostError::Kubectl {
            host: self.host.clone(),
            fault: runbook_model::pod::KubectlFault::NeedsHost,
            detail: runbook_model::pod::DISK_UNREAD.to_owned(),
        }
    }

    /// The hosts that are pods. Pods with the same options share what kubectl has read.
    pub fn all(settings: &Arc<WorldSettings>) -> BTreeMap<HostName, Self> {
        let mut pods: BTreeMap<HostName, Self> = BTreeMap::new();
        for (host, connection) in &settings.connections {
            let Some(options) = &connection.kubectl else {
                continue;
            };
            let known = pods
                .values()
                .map(|pod| &pod.kubectl)
                .find(|known| known.session.options == *options);
            let new = || {
                Arc::new(Kubectl::new(options, connection.connect_timeout_s, Arc::clone(settings)))
            };
            let kubectl = known.cloned().unwrap_or_else(new);
            let maintenance_pod = format!("{}-runbook", connection.address);
            let launcher = exec::launcher(Arc::clone(&kubectl), host.clone(), maintenance_pod);
            let link = Link::in_pod(host.clone(), Arc::clone(settings), launcher);
            let pod = Self {
                host: host.clone(),
                name: connection.address.clone(),
                container: options.container.clone(),
                kubectl,
                changing_lease: Mutex::default(),
                is_only_reserved: AtomicBool::new(false),
                link: Arc::new(link),
                has_shell: AtomicBool::new(false),
                prepared_uid: Mutex::default(),
            };
            pods.insert(host.clone(), pod);
        }
        pods
    }

    fn error(&self, KubectlError { fault, detail }: KubectlError) -> HostError {
        let host = self.host.clone();
        HostError::Kubectl { host, fault, detail }
    }
}

/// The items of a list in an object; none if the field is absent.
fn items(list: &Value) -> impl Iterator<Item = &Value> + Clone {
    list.as_array().into_iter().flatten()
}

/// A text in an object; empty if the field is absent.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}
