//! The pod that a StatefulSet will create in place of the current one.

use runbook_model::pod::PodTemplate;
use runbook_model::shell::quote;
use serde_json::Value;

use super::stateful_set::pod_names;
use super::{Pod, items, text};

/// Whether the controller has pods left to update. A `partition` keeps the first pods as they are.
pub(super) fn is_unfinished(set: &Value) -> bool {
    let updated = set["status"]["updatedReplicas"].as_u64().unwrap_or(0);
    let has_two_revisions = set["status"]["currentRevision"] != set["status"]["updateRevision"];
    has_two_revisions && Some(updated + partition(set)) < set["spec"]["replicas"].as_u64()
}

fn partition(set: &Value) -> u64 {
    set["spec"]["updateStrategy"]["rollingUpdate"]["partition"].as_u64().unwrap_or(0)
}

impl Pod {
    /// None if no rollout concerns the pod.
    pub(super) fn template(&self, pod: &Value, set: &Value) -> Option<PodTemplate> {
        let kubectl = self.kubectl_command();
        let delete = format!("{kubectl} delete pod {} --ignore-not-found", quote(&self.name));
        let revision = &pod["metadata"]["labels"]["controller-revision-hash"];
        let is_old = *revision == set["status"]["currentRevision"];
        let is_new = *revision == set["status"]["updateRevision"];
        match (is_old, is_new) {
            (true, true) => None,
            (true, false) => Some(PodTemplate::Old {
                is_next: is_unfinished(set) && set["spec"]["updateStrategy"]["type"] != "OnDelete",
            }),
            (false, true) => Some(PodTemplate::New { roll_back: roll_back(&kubectl, set), delete }),
            (false, false) => Some(PodTemplate::Withdrawn { delete }),
        }
    }
}

/// Helm would apply its release again at the next upgrade, so it has to do the rollback itself.
fn roll_back(kubectl: &str, set: &Value) -> String {
    let metadata = &set["metadata"];
    match metadata["annotations"]["meta.helm.sh/release-name"].as_str() {
        Some(release) => {
            let helm =
                kubectl.replacen("kubectl", "helm", 1).replace("--context=", "--kube-context=");
            format!("{helm} rollback {}", quote(release))
        }
        // The previous template may have failed, too.
        None => format!(
            "{kubectl} rollout undo statefulset {} --to-revision=\"$({kubectl} get controllerrevision {} -o 'jsonpath={{.revision}}')\"",
            quote(text(&metadata["name"])),
            quote(text(&set["status"]["currentRevision"]))
        ),
    }
}

/// None if the next pod has the same definition as this one.
pub(super) fn next_pod(pod: &Value, set: &Value) -> Option<Value> {
    let name = text(&pod["metadata"]["name"]);
    let is_kept = pod_names(set).iter().zip(0..partition(set)).any(|(kept, _)| kept == name);
    let revision = if is_kept { "currentRevision" } else { "updateRevision" };
    let is_observed = set["metadata"]["generation"] == set["status"]["observedGeneration"];
    if is_observed
        && pod["metadata"]["labels"]["controller-revision-hash"] == set["status"][revision]
    {
        return None;
    }
    let template = &set["spec"]["template"]["spec"];
    let is_from_claim = |volume: &&Value| {
        items(&set["spec"]["volumeClaimTemplates"])
            .any(|claim| claim["metadata"]["name"] == volume["name"])
    };
    let claims = items(&pod["spec"]["volumes"]).filter(is_from_claim);
    let mut next = pod.clone();
    next["spec"]["containers"] = template["containers"].clone();
    next["spec"]["volumes"] = claims.chain(items(&template["volumes"])).cloned().collect();
    Some(next)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_owner_of_a_statefulset_rolls_it_back() {
        let kubectl = "kubectl -n shop --context=prod";
        let mut set =
            json!({"metadata": {"name": "etcd"}, "status": {"currentRevision": "etcd-7d"}});
        assert_eq!(
            roll_back("kubectl", &set),
            r#"kubectl rollout undo statefulset etcd --to-revision="$(kubectl get controllerrevision etcd-7d -o 'jsonpath={.revision}')""#
        );
        set["metadata"]["annotations"] = json!({"meta.helm.sh/release-name": "kv"});
        assert_eq!(roll_back(kubectl, &set), "helm -n shop --kube-context=prod rollback kv");
    }

    #[test]
    fn only_pods_from_the_partition_on_get_the_new_template() {
        let volumes = json!([{"name": "data", "emptyDir": {}}]);
        let mut set = json!({
            "metadata": {"name": "etcd"},
            "spec": {"replicas": 3, "updateStrategy": {"rollingUpdate": {"partition": 2}}, "template": {"spec": {"volumes": volumes}}},
            "status": {"currentRevision": "old", "updateRevision": "new"},
        });
        let pod = |name| json!({"metadata": {"name": name, "labels": {"controller-revision-hash": "old"}}});
        assert_eq!(next_pod(&pod("etcd-1"), &set), None);
        assert_eq!(next_pod(&pod("etcd-2"), &set).unwrap()["spec"]["volumes"], volumes);
        assert!(is_unfinished(&set));
        set["status"]["updatedReplicas"] = 1.into();
        assert!(!is_unfinished(&set));
    }
}
