//! Removes what the API server refuses in a new object, and what would mislead its controllers.

use serde_json::Value;

use crate::object::Object;

const METADATA: [&str; 9] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "selfLink",
    "managedFields",
    "ownerReferences",
];
/// With these, a claim counts as bound before it is, and becomes Lost.
const BINDING: [&str; 2] =
    ["pv.kubernetes.io/bind-completed", "pv.kubernetes.io/bound-by-controller"];
/// The API server adds these to a Job, and two of them contain its uid.
const JOB_LABELS: [&str; 4] = [
    "controller-uid",
    "job-name",
    "batch.kubernetes.io/controller-uid",
    "batch.kubernetes.io/job-name",
];

/// Addresses and node ports stay. If one was given away since, the API server says so.
pub(super) fn of(object: &Object) -> Object {
    let mut manifest = object.clone();
    let mut remove = |pointer: &str, names: &[&str]| {
        for name in names {
            manifest.remove(pointer, name);
        }
    };
    remove("", &["status"]);
    remove("/metadata", &METADATA);
    match object.built_in_kind() {
        "PersistentVolumeClaim" => remove("/metadata/annotations", &BINDING),
        "Job" if object.json.pointer("/spec/manualSelector") != Some(&Value::Bool(true)) => {
            remove("/spec", &["selector"]);
            remove("/metadata/labels", &JOB_LABELS);
            remove("/spec/template/metadata/labels", &JOB_LABELS);
        }
        "Pod" => remove("/spec", &["ephemeralContainers"]),
        // The token names the account's old uid. Its controller makes a new one.
        "Secret" if object.text("/type") == "kubernetes.io/service-account-token" => {
            remove("", &["data"]);
            remove("/metadata/annotations", &["kubernetes.io/service-account.uid"]);
        }
        _ => {}
    }
    manifest
}
