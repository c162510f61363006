//! Which objects are created again, and in which order.

use std::collections::BTreeSet;

use crate::object::Object;

/// What the others need comes first. Kinds that aren't listed take the place of `*`. A new quota
/// refuses objects until its controller has counted them, so quotas are last.
const ORDER: [&str; 20] = [
    "Namespace",
    "NetworkPolicy",
    "LimitRange",
    "ServiceAccount",
    "Role",
    "RoleBinding",
    "Secret",
    "ConfigMap",
    "PersistentVolumeClaim",
    "Service",
    "*",
    "DaemonSet",
    // A paused Deployment would scale up the first of its ReplicaSets before the second one exists.
    "ReplicaSet",
    "Deployment",
    "StatefulSet",
    "ReplicationController",
    "CronJob",
    "Job",
    "Pod",
    "ResourceQuota",
];

/// Kinds that built-in controllers make, and the kinds that they make them for.
const MADE_FOR: [(&str, &[&str]); 7] = [
    ("Pod", &["ReplicaSet", "ReplicationController", "StatefulSet", "DaemonSet", "Job", "Node"]),
    ("ReplicaSet", &["Deployment"]),
    ("ControllerRevision", &["StatefulSet", "DaemonSet"]),
    ("Job", &["CronJob"]),
    ("EndpointSlice", &["Service", "Endpoints"]),
    ("PersistentVolumeClaim", &["Pod"]),
    ("ResourceClaim", &["Pod"]),
];

pub(super) fn rank(object: &Object) -> Option<usize> {
    let position = |kind: &str| ORDER.iter().position(|known| *known == kind);
    position(object.built_in_kind()).or_else(|| position("*"))
}

/// The objects of a namespace that decide whether others get a manifest.
#[derive(Debug, Default)]
pub struct Neighbors {
    /// The names of the Services that select pods.
    selecting_services: BTreeSet<String>,
    /// The uids of the Deployments that are paused.
    paused_deployments: BTreeSet<String>,
}

impl<'a> FromIterator<&'a Object> for Neighbors {
    fn from_iter<I: IntoIterator<Item = &'a Object>>(objects: I) -> Self {
        let mut all = Self::default();
        for object in objects {
            if object.built_in_kind() == "Service"
                && object.json.pointer("/spec/selector").is_some()
            {
                all.selecting_services.insert(object.name().to_owned());
            }
            if is_paused(object) && !object.is_being_deleted() {
                all.paused_deployments.insert(object.uid().to_owned());
            }
        }
        all
    }
}

/// Completes "left out, because ...".
pub(super) fn why_left_out(object: &Object, all: &Neighbors) -> Option<&'static str> {
    if object.is_being_deleted() {
        Some("they were already being deleted")
    } else if matches!(object.built_in_kind(), "Event" | "Lease") {
        Some("they only describe that moment")
    } else if is_uninstall_hook(object) {
        Some("they are hooks that uninstall an application")
    } else if is_made_by_kubernetes(object, all) && !has_paused_owner(object, all) {
        Some("Kubernetes makes them again")
    } else if has_finished(object) {
        Some("they had finished, and would run again")
    } else {
        None
    }
}

pub(super) fn is_default_account(object: &Object) -> bool {
    object.built_in_kind() == "ServiceAccount" && object.name() == "default"
}

fn is_made_by_kubernetes(object: &Object, all: &Neighbors) -> bool {
    let kind = object.built_in_kind();
    let makers = MADE_FOR.iter().filter(|(made, _)| *made == kind).flat_map(|(_, makers)| *makers);
    let makers: Vec<_> = makers.collect();
    let mut owners = object.list("/metadata/ownerReferences").iter();
    owners.any(|owner| owner["controller"] == true && makers.iter().any(|m| owner["kind"] == **m))
        || is_default_account(object)
        || kind == "ConfigMap" && object.name() == "kube-root-ca.crt"
        || kind == "Endpoints" && all.selecting_services.contains(object.name())
}

fn is_paused(object: &Object) -> bool {
    object.json["spec"]["paused"] == true && object.built_in_kind() == "Deployment"
}

/// A paused Deployment makes no ReplicaSet, and its template may never have been rolled out.
fn has_paused_owner(object: &Object, all: &Neighbors) -> bool {
    object.built_in_kind() == "ReplicaSet"
        && object.controllers().any(|uid| all.paused_deployments.contains(uid))
}

/// Whether some pods had an earlier template, which the object's controller won't use again.
pub(super) fn loses_old_pods(object: &Object) -> bool {
    let count = |name: &str| object.json["status"][name].as_i64().unwrap_or(0);
    match object.built_in_kind() {
        "Deployment" | "StatefulSet" => {
            !is_paused(object) && count("updatedReplicas") < count("replicas")
        }
        "DaemonSet" => count("updatedNumberScheduled") < count("currentNumberScheduled"),
        _ => false,
    }
}

/// Whether Helm or Argo CD only creates it to remove an application. Such a Job may erase data.
fn is_uninstall_hook(object: &Object) -> bool {
    ["helm.sh", "argocd.argoproj.io"].iter().any(|tool| {
        let events = object.text(&format!("/metadata/annotations/{tool}~1hook"));
        let mut events = events.split(',').map(str::trim);
        events.all(|event| event.to_ascii_lowercase().ends_with("delete"))
    })
}

fn has_finished(object: &Object) -> bool {
    match object.built_in_kind() {
        "Pod" => matches!(object.text("/status/phase"), "Succeeded" | "Failed"),
        "Job" => object.list("/status/conditions").iter().any(|condition| {
            matches!(condition["type"].as_str(), Some("Complete" | "Failed"))
                && condition["status"] == "True"
        }),
        _ => false,
    }
}
