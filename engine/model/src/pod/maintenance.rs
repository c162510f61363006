//! What a run needs to stop a member's pod and to work on its claim.
//!
//! A StatefulSet creates no pod while the old one exists, so a finalizer keeps a member stopped. The
//! programs of a run work in a second pod that mounts the same claim.

use serde::{Deserialize, Serialize};

use super::PodFacts;
use crate::action::{Action, ServiceState};
use crate::guard::Verdict;
use crate::host::HostName;
use crate::installation::{Hazard, Installation, Runtime};
use crate::view::View;

pub const FINALIZER: &str = "runbook/hold";
/// The default of `etcd_tools_image`.
pub const TOOLS_IMAGE: &str = "docker.io/library/debian:12-slim";
/// Where a maintenance pod has the programs of the member's image.
pub const PROGRAM_DIR: &str = "/runbook/bin";
/// The override that lets a run stop pods that have a `preStop` hook.
pub const STOP_HOOK: &str = "stop-hook";
/// For Bitnami's image, which restores from the chart's own snapshots.
pub const OWN_RECOVERY_TASK: &str = "the image's own recovery would undo a restore, so turn it off until the repair is done: with `kubectl`, not with Helm, which would delete the PVC with the chart's snapshots; before you turn it on again, delete `/snapshots/.disaster_recovery`";
/// While this file exists, that image replaces the data of each pod that starts.
pub const RECOVERY_MARKER: &str = "/snapshots/.disaster_recovery";
pub const END_OWN_RECOVERY: &str =
    "delete `/snapshots/.disaster_recovery` through a pod that serves";
pub const DISK_UNREAD: &str = "a pod's disk can only be read during a run";

/// Why a run can't do something with a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodObstacle {
    pub prevents: PodWork,
    pub what: String,
    pub help: String,
    /// Whether the pod's node isn't Ready.
    #[serde(skip)]
    pub is_about_node: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PodWork {
    /// Any stop, start, or work on its claim.
    Any,
    Start,
    Restore,
    Join,
}

/// How a member without data joins its cluster from the maintenance pod. Its own container would try
/// to found a cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct PodJoin {
    pub data_dir: String,
    /// etcd's flags.
    pub flags: Vec<String>,
    #[serde(default, skip_serializing_if = "JoinMethod::is_default")]
    pub method: JoinMethod,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum JoinMethod {
    /// The member's pod starts with the data that the maintenance pod has fetched.
    #[default]
    StartFirst,
    /// The step's promotion is made while the maintenance pod still runs the member. The image's
    /// script could otherwise run `etcdctl member update` on a learner, which then never gets a vote.
    PromoteFirst,
    /// There is no PVC to fetch data to, so the member's pod joins by itself. The step only adds the
    /// member after the pod's first attempt, because some images insist on adding it themselves.
    InOwnPod,
}

impl JoinMethod {
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }
}

impl Action {
    /// None unless a member in a pod joins its cluster.
    pub fn join_method(&self) -> Option<JoinMethod> {
        match self {
            Self::Pod { join, .. } => Some(join.as_ref()?.method),
            _ => None,
        }
    }
}

impl PodFacts {
    /// Whether all its containers have ended, and nothing can start them again.
    pub fn is_stopped(&self) -> bool {
        self.held_by.is_some() && matches!(self.phase.as_str(), "Succeeded" | "Failed")
    }

    /// The command that removes the finalizer without runbook.
    pub fn release_command(&self) -> String {
        format!(
            r#"kubectl -n {} patch pod {} -p '{{"metadata":{{"$deleteFromPrimitiveList/finalizers":["{FINALIZER}"]}}}}'"#,
            self.namespace, self.name
        )
    }
}

impl View {
    /// Whether the host is a pod whose clock, programs and disk only a run can see.
    pub fn is_read_in_run(&self, host: &HostName) -> bool {
        self.runtime(host).is_some_and(Runtime::is_read_in_run)
    }

    /// The verdict of `no-stop-hook`.
    pub(crate) fn without_stop_hooks(&self, members: &[HostName]) -> Verdict {
        let has_hook = |host: &&HostName| self.pod(host).is_some_and(|pod| pod.has_stop_hook);
        match members.iter().find(has_hook) {
            Some(host) => Verdict::Violated {
                observed: format!(
                    "`{host}` has a `preStop` hook, which may remove the member from its cluster: its stop can't be undone"
                ),
                help: Some(format!(
                    "read the hook, run `backup.etcdrb` if a member responds, and add `--override {STOP_HOOK}`"
                )),
            },
            None => Verdict::Holds { observed: "no pod has an unknown `preStop` hook".to_owned() },
        }
    }
}

impl Installation<'_> {
    /// Why this action would go wrong on the member's pod.
    pub(crate) fn pod_hazards(&self, action: &Action) -> Vec<Hazard> {
        let Runtime::Pod(pod) = self.runtime else {
            return Vec::new();
        };
        let is_done = |work| match work {
            PodWork::Any => matches!(action, Action::Pod { .. }),
            PodWork::Start => {
                matches!(action, Action::Pod { state, .. } if *state != ServiceState::Stopped)
            }
            PodWork::Restore => matches!(action, Action::RestoreDataDir { .. }),
            PodWork::Join => matches!(action, Action::Pod { join: Some(_), .. }),
        };
        let found = pod.obstacles.iter().filter(|found| is_done(found.prevents));
        let hazards = found.map(|found| Hazard {
            host: self.spec.host.clone(),
            what: found.what.clone(),
            help: found.help.clone(),
            command: None,
        });
        hazards.collect()
    }
}
