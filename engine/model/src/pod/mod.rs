//! Members in pods that `kubectl` reaches. Their definitions are read, and never changed.

mod discovery;
mod maintenance;
mod order;
mod silence;
mod start;
mod template;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::Path;

use runbook_etcd::{CertificateFiles, client_certificates};
use serde::{Deserialize, Serialize};

use crate::facts::{EtcdProcess, HostFacts};
use crate::host::HostName;
use crate::secret::SecretText;
use crate::view::View;

pub use maintenance::{
    DISK_UNREAD, END_OWN_RECOVERY, FINALIZER, JoinMethod, OWN_RECOVERY_TASK, PROGRAM_DIR, PodJoin,
    PodObstacle, PodWork, RECOVERY_MARKER, STOP_HOOK, TOOLS_IMAGE,
};

pub use order::{OrderReason, OrderedSet, PodOrder, Readiness};
pub use start::{PodStart, START_TIME_S};
pub use template::PodTemplate;

/// How `kubectl` reaches a pod, from Ansible's `ansible_kubectl_*` variables.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KubectlOptions {
    /// kubectl's global flags, such as `--namespace=milvus`.
    pub flags: Vec<String>,
    /// None: the container that runs etcd.
    pub container: Option<String>,
    /// Variables for kubectl and its login plugins.
    #[serde(skip)]
    pub environment: Vec<(String, SecretText)>,
}

/// The name and key in `secret:NAME/KEY`, which stands for a file that no pod has to mount.
pub fn secret_key(text: &str) -> Option<(&str, &str)> {
    let is_name = |word: &str| {
        !word.is_empty()
            && !word.starts_with('.')
            && word.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
    };
    let (name, key) = text.strip_prefix("secret:")?.split_once('/')?;
    (is_name(name) && is_name(key)).then_some((name, key))
}

/// What kind of failure `kubectl` has reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum KubectlFault {
    Forbidden,
    NotFound,
    /// Someone else has changed the object in the meantime.
    Conflict,
    /// It isn't clear which container runs etcd.
    Container,
    /// The work needs a program or a file in the pod.
    NeedsHost,
    /// The pod that works on the member's claim can't be used.
    MaintenancePod,
    /// That pod doesn't start, or lacks a program.
    ToolsImage,
    /// Such as a wrong context, an expired login, or an API server that doesn't answer.
    Failed,
}

impl KubectlFault {
    pub const fn help(self) -> &'static str {
        match self {
            Self::Forbidden => {
                "add that verb and resource to a Role of this user in the pods' namespace"
            }
            Self::NotFound => {
                "check the pod's name, `ansible_kubectl_namespace` and `ansible_kubectl_context`; if they are right, `kubectl describe statefulset` shows why the pod is missing"
            }
            Self::Conflict => "run the same command again",
            Self::Container => {
                "set `ansible_kubectl_container` to the container that runs the member"
            }
            Self::NeedsHost => {
                "use only verbs and guards that work through etcd's API, or steps `on here`"
            }
            Self::MaintenancePod => "fix that, and run the same command again",
            Self::ToolsImage => {
                "`etcd_tools_image` must name an image that the node can pull, with `sh`, GNU coreutils and util-linux, such as Debian's"
            }
            Self::Failed => {
                "`kubectl get pods` must work from the control node with the same kubeconfig and context; -v shows kubectl's arguments"
            }
        }
    }
}

/// A member's pod, as Kubernetes reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodFacts {
    pub namespace: String,
    pub name: String,
    /// The container that runs etcd.
    pub container: String,
    /// `Pending`, `Running`, `Succeeded`, `Failed` or `Unknown`.
    pub phase: String,
    /// As in `kubectl get pods`: `Running`, `CrashLoopBackOff`, `Terminating`, ...
    pub state: String,
    /// Kubernetes' explanation of the state.
    pub message: Option<String>,
    pub is_ready: bool,
    /// When the container started, in seconds since the epoch. None if it doesn't run.
    pub started_s: Option<i64>,
    pub restarts: u64,
    pub last_exit: Option<ContainerExit>,
    /// The run whose finalizer keeps the StatefulSet from creating the pod anew.
    pub held_by: Option<String>,
    /// Whether its maintenance pod runs. Only then are its clock, programs and disk known.
    #[serde(default, skip_serializing)]
    pub has_shell: bool,
    /// The image of etcd's container.
    #[serde(default, skip_serializing)]
    pub image: String,
    /// Whether a script may start etcd, and keep notes on the claim.
    #[serde(default, skip_serializing)]
    pub is_scripted: bool,
    /// Whether its data directory is deleted with the pod, as an `emptyDir` is.
    #[serde(default, skip_serializing)]
    pub is_ephemeral: bool,
    #[serde(default, skip_serializing)]
    pub readiness: Readiness,
    /// Set if its StatefulSet was read, and creates pods in order.
    #[serde(default, skip_serializing)]
    pub ordered_set: Option<OrderedSet>,
    /// Set if its StatefulSet was read, and hasn't finished a rollout: the new template's image.
    #[serde(default, skip_serializing)]
    pub rollout_image: Option<String>,
    /// The hash of the template that it was created from.
    #[serde(default, skip_serializing)]
    pub revision: String,
    /// Set if its StatefulSet was read, and doesn't have all pods on one template.
    #[serde(default, skip_serializing)]
    pub template: Option<PodTemplate>,
    /// Set if its StatefulSet was read, and the next pod's image would replace restored data with a
    /// snapshot of its own: the shell command that turns this off.
    #[serde(default, skip_serializing)]
    pub end_own_recovery: Option<String>,
    /// Whether it has a `preStop` hook that may do anything.
    #[serde(default, skip_serializing)]
    pub has_stop_hook: bool,
    /// Whether its hook is known to remove the member, which a run blocks.
    #[serde(default, skip_serializing)]
    pub has_removal_hook: bool,
    /// The ConfigMaps and Secrets that its settings and certificates are read from.
    #[serde(default, skip_serializing)]
    pub config_maps: BTreeSet<String>,
    #[serde(default, skip_serializing)]
    pub secrets: BTreeSet<String>,
    /// When its grace period ends if it is being deleted, and else when it was created.
    #[serde(skip)]
    pub due_s: Option<i64>,
    /// The directories at which etcd's container mounts a volume, with its name if it is a PVC.
    #[serde(skip)]
    pub claims: BTreeMap<String, Option<String>>,
    /// Known only if the probe has asked for them.
    #[serde(default, skip_serializing)]
    pub obstacles: Vec<PodObstacle>,
    /// The settings in the pod's definition.
    #[serde(default, skip_serializing)]
    pub etcd: EtcdProcess,
    /// The files that the container's variables name for etcdctl.
    #[serde(default, skip_serializing)]
    pub etcdctl_certificate: Option<CertificateFiles>,
    /// What was wanted but couldn't be read, and why.
    #[serde(skip)]
    pub unread: BTreeSet<(&'static str, String)>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ContainerExit {
    pub code: i64,
    /// Such as `Error` or `OOMKilled`.
    pub reason: String,
    /// Seconds since the epoch.
    pub at_s: Option<i64>,
    /// How many seconds the container had run.
    #[serde(default, skip_serializing)]
    pub ran_s: i64,
}

impl PodFacts {
    /// Whether both pods have this path on the same PVC, such as a chart's volume for snapshots.
    pub fn shares(&self, other: &Self, path: &Path) -> bool {
        self.namespace == other.namespace
            && self.claim_of(path).is_some()
            && self.claim_of(path) == other.claim_of(path)
    }

    /// The PVC that has this path. None for any other kind of volume.
    pub(crate) fn claim_of(&self, path: &Path) -> Option<&String> {
        // A directory is sorted before the directories in it.
        let mut innermost_first = self.claims.iter().rev();
        let found = innermost_first.find(|(mount, _)| path.starts_with(mount));
        found.and_then(|(_, claim)| claim.as_ref())
    }

    /// The client certificates that the pod may have, if its member asks for one.
    pub fn client_certificates(&self) -> Vec<CertificateFiles> {
        let settings = &self.etcd.settings;
        let is_demanded = settings.is_on("client-cert-auth") || settings.is_on("trusted-ca-file");
        let all = self.etcdctl_certificate.iter().cloned().chain(client_certificates(settings));
        all.filter(|_| is_demanded).collect()
    }
}

/// Such as `Running, not ready, 2 restarts`.
impl fmt::Display for PodFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.state)?;
        if self.held_by.is_some() {
            f.write_str(", held")?;
        }
        if self.started_s.is_some() && !self.is_ready {
            f.write_str(", not ready")?;
        }
        match self.restarts {
            0 => Ok(()),
            1 => f.write_str(", 1 restart"),
            count => write!(f, ", {count} restarts"),
        }
    }
}

/// Whether the host is a pod that has this path on a PVC.
pub(crate) fn is_on_pvc(view: &View, host: &HostName, path: &Path) -> bool {
    view.pod(host).is_some_and(|pod| pod.claim_of(path).is_some())
}

/// Whether both hosts are pods that have this path on the same PVC.
pub(crate) fn share_pvc(view: &View, one: &HostName, other: &HostName, path: &Path) -> bool {
    let pods = view.pod(one).zip(view.pod(other));
    pods.is_some_and(|(one, other)| one.shares(other, path))
}

impl HostFacts {
    /// Adds what a probe for evidence has read about the pod and its StatefulSet.
    pub fn add_pod_evidence(&mut self, evidence: Option<Box<PodFacts>>) {
        if let (Some(pod), Some(evidence)) = (&mut self.pod, evidence) {
            pod.unread.extend(evidence.unread);
            pod.ordered_set = evidence.ordered_set;
            pod.template = evidence.template;
            pod.obstacles = evidence.obstacles;
            pod.end_own_recovery = evidence.end_own_recovery;
        }
    }
}

impl View {
    /// None if the host isn't a pod, or couldn't be read.
    pub fn pod(&self, host: &HostName) -> Option<&PodFacts> {
        self.facts(host)?.pod.as_deref()
    }

    /// For code that is only about pods. Other code asks [`View::platform`] what it needs to know.
    pub fn has_pods(&self) -> bool {
        self.specs.values().any(|spec| spec.is_pod)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pods_only_share_the_files_of_one_pvc() {
        let [first, second] = ["data-etcd-0", "data-etcd-1"].map(|own| PodFacts {
            claims: [
                ("/data", Some(own)),
                ("/data/snapshots", Some("snapshots")),
                ("/data/snapshots/node", None),
            ]
            .map(|(mount, claim)| (mount.to_owned(), claim.map(str::to_owned)))
            .into(),
            ..PodFacts::default()
        });
        let shares = |path| first.shares(&second, Path::new(path));
        assert!(shares("/data/snapshots/a.db"));
        assert!(!shares("/data/snapshots.db") && !shares("/tmp/a.db"));
        assert!(!shares("/data/snapshots/node/a.db"));
    }
}
