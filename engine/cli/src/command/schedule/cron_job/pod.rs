//! The parts of a job's pod that don't depend on how it reaches etcd.

use serde_json::{Value, json};

use super::store::{CLAIM_DIR, KEYS_DIR};
use super::{Job, Task};

/// Where the job's ConfigMap is mounted.
pub(super) const INVENTORY_DIR: &str = "/inventory";
pub(super) const INVENTORY: &str = "hosts.yml";

pub(super) struct PodSpec<'a> {
    job: &'a Job<'a>,
    volumes: Vec<Value>,
    mounts: Vec<Value>,
    variables: Vec<Value>,
}

impl<'a> PodSpec<'a> {
    /// `name` is that of the job's ConfigMap.
    pub fn new(job: &'a Job<'a>, name: &str) -> Self {
        let mut pod = Self { job, volumes: Vec::new(), mounts: Vec::new(), variables: Vec::new() };
        pod.mount("inventory", INVENTORY_DIR, json!({"configMap": {"name": name}}));
        pod.mount("tmp", "/tmp", json!({"emptyDir": {}}));
        pod.set("HOME", "/tmp");
        pod.set("TMPDIR", "/tmp");
        if let Some(claim) = &job.args.claim {
            let volume = json!({"persistentVolumeClaim": {"claimName": claim}});
            pod.mount("backups", CLAIM_DIR, volume);
        }

        let keys = &job.store.secret_files;
        if !keys.is_empty() {
            let items = keys.iter().map(|(key, _)| json!({"key": key, "path": key}));
            let items: Vec<_> = items.collect();
            let secret = json!({"secretName": job.args.secret, "items": items});
            pod.mount("keys", KEYS_DIR, json!({"secret": secret}));
        }
        // The Secret's other entries are variables, but a private key stays out of the environment.
        for (key, _) in keys {
            pod.set(key, "");
        }
        pod
    }

    pub fn mount(&mut self, name: &str, path: &str, mut volume: Value) {
        volume["name"] = name.into();
        self.volumes.push(volume);
        self.mounts.push(json!({"name": name, "mountPath": path}));
    }

    /// Mounts a file of the node at the same path, read-only. `kind` is a type of `hostPath`.
    pub fn mount_from_node(&mut self, path: &str, kind: &str) {
        let name = format!("node-{}", self.volumes.len());
        self.volumes.push(json!({"name": name, "hostPath": {"path": path, "type": kind}}));
        self.mounts.push(json!({"name": name, "mountPath": path, "readOnly": true}));
    }

    pub fn set(&mut self, name: &str, value: &str) {
        self.variables.push(json!({"name": name, "value": value}));
    }

    /// Sets a variable to a field of the pod.
    pub fn set_from(&mut self, name: &str, field: &str) {
        self.variables.push(json!({"name": name, "valueFrom": {"fieldRef": {"fieldPath": field}}}));
    }

    /// `spec` has the pod's other fields.
    pub fn finish(self, mut spec: Value) -> Value {
        let inventory = format!("{INVENTORY_DIR}/{INVENTORY}");
        let command = match self.job.task {
            Task::Backup => json!(["runbook", "exec", "backup.etcdrb", "-i", inventory, "--yes"]),
            Task::Prune => json!(["runbook", "backups", "prune", "-i", inventory]),
        };
        let secrets = self.job.args.secret.iter();
        let secrets: Vec<_> = secrets.map(|name| json!({"secretRef": {"name": name}})).collect();

        spec["restartPolicy"] = "Never".into();
        spec["enableServiceLinks"] = false.into();
        spec["securityContext"]["seccompProfile"] = json!({"type": "RuntimeDefault"});
        spec["containers"] = json!([{
            "name": "runbook",
            "image": self.job.args.image,
            "command": command,
            "env": self.variables,
            "envFrom": secrets,
            "volumeMounts": self.mounts,
            "securityContext": {
                "allowPrivilegeEscalation": false,
                "readOnlyRootFilesystem": true,
                "capabilities": {"drop": ["ALL"]},
            },
        }]);
        spec["volumes"] = self.volumes.into();
        spec
    }
}

/// The strictest of the Pod Security Standards that a job's pod meets. `spec` may have the security
/// context of the job that it replaces.
pub(super) fn security_level(spec: &Value) -> &'static str {
    let security = &spec["securityContext"];
    let profile = security["seccompProfile"]["type"].as_str();
    if spec["hostNetwork"] == true || profile == Some("Unconfined") {
        "privileged"
    } else if security["runAsNonRoot"] == true && security["runAsUser"] != 0 && profile.is_some() {
        "restricted"
    } else {
        "baseline"
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_level_follows_from_the_pod() {
        let user = json!({"runAsNonRoot": true, "seccompProfile": {"type": "RuntimeDefault"}});
        for (spec, level) in [
            (json!({"hostNetwork": true}), "privileged"),
            (json!({"securityContext": {"runAsUser": 0}}), "baseline"),
            (json!({"securityContext": user}), "restricted"),
        ] {
            assert_eq!(security_level(&spec), level);
        }
    }
}
