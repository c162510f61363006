//! The definition of a maintenance pod, derived from the member's pod.
//!
//! It runs on the member's node, where a `ReadWriteOnce` claim can be mounted twice. So a run reads the
//! disk and tests its restore before it stops the member.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};

use super::container::{command_of, field, mount_of};
use super::{items, text};

pub(super) const TOOLS_CONTAINER: &str = "tools";
/// A link to a directory on the claim, for locks, journals and receipts.
pub(crate) const STATE_ROOT: &str = "/runbook/state";

/// The fields that give it the member's identity, network and permissions.
const COPIED_FIELDS: [&str; 14] = [
    "dnsConfig",
    "dnsPolicy",
    "hostAliases",
    "hostNetwork",
    "hostUsers",
    "hostname",
    "imagePullSecrets",
    "nodeName",
    "priorityClassName",
    "runtimeClassName",
    "securityContext",
    "serviceAccountName",
    "subdomain",
    "tolerations",
];
/// The volumes whose content is the same in another pod.
const SHARED_VOLUMES: [&str; 8] = [
    "configMap",
    "csi",
    "downwardAPI",
    "hostPath",
    "nfs",
    "persistentVolumeClaim",
    "projected",
    "secret",
];
const SCRATCH_DIRS: [&str; 3] = ["runbook", "tmp", "var"];
const TOKEN_DIR: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
const NOBODY: u64 = 65_534;

/// Without a fixed level, SELinux would give the claim to this pod and take it from the member.
const CHECK_SELINUX: &str = r#"case $(cat /proc/self/attr/current 2>/dev/null) in *:s0:c*)
  echo 'SELinux gives each pod its own level: set `seLinuxOptions.level` in the StatefulSet' >/dev/termination-log; exit 1 ;;
esac"#;

/// The pod of a member, and its container that runs etcd.
#[derive(Clone, Copy)]
pub(super) struct Template<'a> {
    pub pod: &'a Value,
    pub container: &'a Value,
}

impl<'a> Template<'a> {
    /// The name of the claim that has a path, and where it is mounted.
    pub fn claim(self, path: &str) -> Option<(&'a str, &'a str)> {
        let (mount, volume) = mount_of(self.pod, self.container, path)?;
        let name = volume["persistentVolumeClaim"]["claimName"].as_str()?;
        Some((name, text(&mount["mountPath"]).trim_end_matches('/')))
    }

    /// Where each volume is mounted, with its name if it is a PVC.
    pub fn claims(self) -> BTreeMap<String, Option<String>> {
        let mounts = items(&self.container["volumeMounts"]).map(|mount| {
            let path = text(&mount["mountPath"]);
            let name = self.claim(path).map(|(name, _)| name.to_owned());
            (path.trim_end_matches('/').to_owned(), name)
        });
        mounts.collect()
    }

    /// Where the `emptyDir` that has a path is mounted.
    pub fn ephemeral_mount(self, path: &str) -> Option<&'a str> {
        let (mount, volume) = mount_of(self.pod, self.container, path)?;
        volume.get("emptyDir")?;
        Some(text(&mount["mountPath"]).trim_end_matches('/'))
    }

    /// Gives the maintenance pod of a member without a PVC what the member's next pod will have: an
    /// empty directory.
    pub fn add_empty_data_dir(self, definition: &mut Value, data_dir: &str) {
        let Some(path) = self.ephemeral_mount(data_dir) else {
            return;
        };
        let spec = &mut definition["spec"];
        let append = |list: &mut Value, item| *list = items(list).cloned().chain([item]).collect();
        append(&mut spec["volumes"], json!({"name": "runbook-data", "emptyDir": {}}));
        append(
            &mut spec["containers"][0]["volumeMounts"],
            json!({"name": "runbook-data", "mountPath": path}),
        );
    }

    /// Whether the maintenance pod has the same file as the member at this path.
    pub fn shares(self, path: &str) -> bool {
        mount_of(self.pod, self.container, path).is_some_and(|(_, volume)| is_shared(volume))
    }

    /// A field of the container's security context, or else of the pod's.
    pub fn security(self, field: &str) -> &'a Value {
        let own = &self.container["securityContext"][field];
        if own.is_null() { &self.pod["spec"]["securityContext"][field] } else { own }
    }

    /// Without metadata. `ids` are the user and the group of the member's image, once an earlier pod has shown them.
    pub fn definition(self, image: &str, ids: Option<(u64, u64)>) -> Value {
        let copied = COPIED_FIELDS
            .iter()
            .filter_map(|field| Some(((*field).to_owned(), self.pod["spec"].get(field)?.clone())));
        let mut spec = Value::Object(copied.collect::<Map<_, _>>());
        let (volumes, mounts) = self.volumes_and_mounts();
        let mut tools = self.tools(TOOLS_CONTAINER, image, ids, &["sleep", "infinity"]);
        tools["volumeMounts"] = mounts.into();
        tools["env"] = self.variables().into();
        let sources = items(&self.container["envFrom"]).filter(|from| from["secretRef"].is_null());
        tools["envFrom"] = sources.cloned().collect();
        spec["containers"] = json!([tools, self.idle_etcd()]);
        if self.security("seLinuxOptions")["level"].is_null() {
            let command = ["/bin/sh", "-c", CHECK_SELINUX];
            spec["initContainers"] = json!([self.tools("selinux", image, ids, &command)]);
        }
        spec["volumes"] = volumes.into();
        spec["shareProcessNamespace"] = true.into();
        spec["automountServiceAccountToken"] = false.into();
        spec["terminationGracePeriodSeconds"] = 2.into();
        // It never gets ready, which keeps it out of the clients' Service.
        spec["readinessGates"] = json!([{"conditionType": "runbook/never"}]);
        json!({"apiVersion": "v1", "kind": "Pod", "spec": spec})
    }

    /// Gives each container the member's requests and limits.
    pub fn copy_resources(self, definition: &mut Value) {
        for kind in ["containers", "initContainers"] {
            for container in
                definition["spec"].get_mut(kind).and_then(Value::as_array_mut).into_iter().flatten()
            {
                container["resources"] = self.container["resources"].clone();
            }
        }
    }

    /// The member's variables, which a `subPathExpr` may use, with the values that they have in its pod.
    /// Secrets are left out, and so is whatever would change how the tools work.
    fn variables(self) -> Vec<Value> {
        let copied = items(&self.container["env"]).filter_map(|variable| {
            let name = text(&variable["name"]);
            let from = &variable["valueFrom"];
            if name == "PATH"
                || name == "TMPDIR"
                || name.starts_with("LD_")
                || name.starts_with("ETCDCTL_")
            {
                return None;
            }
            match from["fieldRef"]["fieldPath"].as_str() {
                Some(path) => Some(json!({"name": name, "value": field(self.pod, path)?})),
                None => {
                    (from.is_null() || !from["configMapKeyRef"].is_null()).then(|| variable.clone())
                }
            }
        });
        copied.chain([json!({"name": "RUNBOOK_ORIGINS", "value": STATE_ROOT})]).collect()
    }

    fn volumes_and_mounts(self) -> (Vec<Value>, Vec<Value>) {
        let all = items(&self.pod["spec"]["volumes"]).filter(|volume| is_shared(volume));
        let mut mounts: Vec<_> = items(&self.container["volumeMounts"])
            .filter(|mount| mount["mountPath"] != TOKEN_DIR)
            .filter(|mount| all.clone().any(|volume| volume["name"] == mount["name"]))
            .cloned()
            .collect();
        let mut volumes: Vec<_> = all
            .filter(|volume| mounts.iter().any(|mount| mount["name"] == volume["name"]))
            .cloned()
            .collect();
        for dir in SCRATCH_DIRS {
            let name = format!("runbook-{dir}");
            volumes.push(json!({"name": name, "emptyDir": {}}));
            mounts.push(json!({"name": name, "mountPath": format!("/{dir}")}));
        }
        (volumes, mounts)
    }

    fn tools(self, name: &str, image: &str, ids: Option<(u64, u64)>, command: &[&str]) -> Value {
        let mut tools = self.container_like_member(name, image.into(), command);
        let security = &mut tools["securityContext"];
        if let Some((user, group)) = ids {
            security["runAsUser"] = user.into();
            security["runAsGroup"] = group.into();
        } else if self.security("runAsUser").is_null() && self.security("runAsNonRoot") == true {
            security["runAsUser"] = NOBODY.into();
        }
        tools
    }

    /// The tools copy etcd's programs from this container's process, so its image needs no shell.
    fn idle_etcd(self) -> Value {
        let program = command_of(self.container).program();
        let program = program.as_deref().unwrap_or("etcd");
        let command = [program, "gateway", "start", "--listen-addr=127.0.0.1:0"];
        let mut idle =
            self.container_like_member("etcd", self.container["image"].clone(), &command);
        idle["imagePullPolicy"] = self.container["imagePullPolicy"].clone();
        // The member's limits would count against a quota a second time.
        if !idle["resources"]["limits"].is_null() {
            idle["resources"]["limits"] = json!({"cpu": "100m", "memory": "64Mi"});
        }
        idle
    }

    fn container_like_member(self, name: &str, image: Value, command: &[&str]) -> Value {
        let mut container = json!({
            "name": name,
            "image": image,
            "command": command,
            "securityContext": self.container["securityContext"],
            "resources": {"requests": {"cpu": "1m", "memory": "16Mi"}},
            "terminationMessagePolicy": "FallbackToLogsOnError",
        });
        for resource in ["cpu", "memory"] {
            if let Some(limit) = self.container["resources"]["limits"].get(resource) {
                container["resources"]["limits"][resource] = limit.clone();
            }
        }
        container
    }
}

fn is_shared(volume: &Value) -> bool {
    SHARED_VOLUMES.iter().any(|kind| !volume[kind].is_null())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn has_the_members_claim_and_node_but_not_its_secrets() {
        let pod = json!({
            "metadata": {"name": "etcd-0", "labels": {"app": "etcd"}},
            "spec": {
                "nodeName": "a",
                "affinity": {"podAntiAffinity": {}},
                "securityContext": {"runAsNonRoot": true},
                "volumes": [
                    {"name": "data", "persistentVolumeClaim": {"claimName": "data-etcd-0"}},
                    {"name": "made", "emptyDir": {}},
                    {"name": "token", "projected": {}},
                ],
            },
        });
        let variables = json!([
            {"name": "PASSWORD", "valueFrom": {"secretKeyRef": {"name": "root"}}},
            {"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
        ]);
        let container = json!({"image": "etcd", "env": variables, "envFrom": [{"secretRef": {}}, {"configMapRef": {}}], "command": ["/bin/etcd"], "volumeMounts": [
            {"name": "data", "mountPath": "/etcd/"},
            {"name": "made", "mountPath": "/etcd/certs"},
            {"name": "token", "mountPath": TOKEN_DIR},
        ]});
        let pod = &pod;
        let container = &container;
        let template = Template { pod, container };
        assert_eq!(template.claim("/etcd/data"), Some(("data-etcd-0", "/etcd")));
        assert_eq!(template.claim("/etcd2"), None);
        let claims = template.claims();
        assert_eq!(claims["/etcd"].as_deref(), Some("data-etcd-0"));
        assert_eq!(claims["/etcd/certs"], None);
        assert!(!template.shares("/etcd/certs/peer.key"));

        let made = template.definition("debian", None);
        let spec = &made["spec"];
        assert_eq!(spec["containers"][0]["env"][0], json!({"name": "POD", "value": "etcd-0"}));
        assert_eq!(spec["containers"][0]["envFrom"], json!([{"configMapRef": {}}]));
        assert_eq!((&spec["nodeName"], &spec["affinity"]), (&json!("a"), &Value::Null));
        let volumes: Vec<_> = items(&spec["volumes"]).map(|v| text(&v["name"])).collect();
        assert_eq!(volumes, ["data", "runbook-runbook", "runbook-tmp", "runbook-var"]);
        assert_eq!(spec["containers"][0]["securityContext"]["runAsUser"], NOBODY);
        assert_eq!(spec["containers"][1]["command"][0], "/bin/etcd");
    }
}
