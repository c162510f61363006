//! Finds out whether a run can stop a pod and work on its claim. It changes nothing: all writes are
//! dry runs, which pass through RBAC and admission.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use http::Method;
use runbook_host::text::{escape, escape_line};
use runbook_model::host::MemberSpec;
use runbook_model::pod::{
    END_OWN_RECOVERY, KubectlFault, OWN_RECOVERY_TASK, PodFacts, PodObstacle, PodWork,
    RECOVERY_MARKER,
};
use runbook_model::shell::quote;
use runbook_model::version::Version;
use serde_json::{Value, json};

use super::container::{Container, mount_of};
use super::hold::{has_finalizer, hold_patch, is_deleted};
use super::kubectl::{Kind, KubectlError};
use super::maintenance_definition::Template;
use super::order::is_ready;
use super::{Pod, items, rollout, text};

/// The pods of one observation share their StatefulSet and their nodes.
const MAX_AGE: Duration = Duration::from_secs(2);
const ROLE_HELP: &str = "give this user the Role for restores in docs/guides/statefulsets.md";
const CLUSTER_STATE: &str = "ETCD_INITIAL_CLUSTER_STATE";
const OWN_RECOVERY: &str = "ETCD_DISASTER_RECOVERY";
const PEER_FILES: [&str; 6] = [
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
    "peer-crl-file",
    "peer-client-cert-file",
    "peer-client-key-file",
];

/// Each check stops at its first obstacle.
type Checked = Result<(), PodObstacle>;

fn unless(is_fine: bool, what: impl AsRef<str>, help: impl AsRef<str>) -> Checked {
    if is_fine {
        return Ok(());
    }
    Err(obstacle(what, help))
}

fn obstacle(what: impl AsRef<str>, help: impl AsRef<str>) -> PodObstacle {
    PodObstacle {
        prevents: PodWork::Any,
        what: escape_line(what.as_ref().as_bytes()),
        // It may end with a command, which must not be cut short.
        help: escape(help.as_ref().as_bytes()),
        is_about_node: false,
    }
}

impl From<KubectlError> for PodObstacle {
    fn from(error: KubectlError) -> Self {
        match error.fault {
            KubectlFault::Forbidden => obstacle(error.detail, ROLE_HELP),
            fault => obstacle(error.detail, fault.help()),
        }
    }
}

impl Pod {
    pub(super) async fn obstacles(
        &self,
        container: &Container<'_>,
        facts: &PodFacts,
        spec: &MemberSpec,
    ) -> Vec<PodObstacle> {
        let template = container.template();
        let any = async {
            if let Err(found) = check_pod(template, facts, spec) {
                // The pod of a dead node is deleted, and then stays in that state.
                let has_node = template.pod["spec"]["nodeName"].is_string();
                if has_node
                    && let Err(node) = self.check_node(template.pod).await
                    && node.is_about_node
                {
                    return Err(node);
                }
                return Err(found);
            }
            let (node, set, claims, rights) = tokio::join!(
                self.check_node(template.pod),
                self.check_stateful_set(template.pod, spec),
                self.check_claims(template, spec),
                self.check_rights(template, spec)
            );
            node.and(set).and(claims).and(rights)
        };
        if let Err(found) = any.await {
            return vec![found];
        }
        let (start, restore, join) = tokio::join!(
            self.check_start(template.pod),
            self.check_restore(template.pod),
            self.check_join(template, facts, spec)
        );
        let found = [(PodWork::Start, start), (PodWork::Restore, restore), (PodWork::Join, join)];
        let found = found
            .into_iter()
            .filter_map(|(prevents, checked)| Some(PodObstacle { prevents, ..checked.err()? }));
        found.collect()
    }

    pub(super) async fn get(&self, kind: Kind, name: &Value) -> Result<Arc<Value>, KubectlError> {
        Box::pin(self.kubectl.get(&self.host, kind, text(name), MAX_AGE)).await
    }

    async fn check_node(&self, pod: &Value) -> Checked {
        match self.get(Kind::Node, &pod["spec"]["nodeName"]).await {
            // The start of the maintenance pod will show whether the kubelet works.
            Err(error) if error.fault == KubectlFault::Forbidden => Ok(()),
            node => check_node(&*node?),
        }
    }

    pub(super) async fn stateful_set(&self, pod: &Value) -> Result<Arc<Value>, PodObstacle> {
        let mut owners = items(&pod["metadata"]["ownerReferences"]);
        let owner = owners.find(|owner| {
            owner["controller"] == true
                && owner["kind"] == "StatefulSet"
                && owner["apiVersion"] == "apps/v1"
        });
        // A StatefulSet that was created again doesn't adopt a held pod, but still replaces it.
        if pod["metadata"]["ownerReferences"].is_null() && has_finalizer(pod) {
            let name = text(&pod["metadata"]["generateName"]).trim_end_matches('-');
            return Ok(self.get(Kind::StatefulSet, &name.into()).await?);
        }
        let owner = owner.ok_or_else(|| {
            obstacle(
                "no StatefulSet would create its pod again",
                "use the tool that has created the pod",
            )
        })?;
        Ok(self.get(Kind::StatefulSet, &owner["name"]).await?)
    }

    async fn check_stateful_set(&self, pod: &Value, spec: &MemberSpec) -> Checked {
        let set = self.stateful_set(pod).await?;
        let names = super::stateful_set::pod_names(&set);
        let connections = self.kubectl.settings.connections.values();
        let known: Vec<_> = connections.map(|known| &known.address).collect();
        if let Some(name) = names.iter().find(|name| !known.contains(name)) {
            let what = format!("its StatefulSet has the pod {name}, which the inventory lacks");
            return Err(obstacle(what, "add that pod to the inventory"));
        }
        check_owner(&set)?;
        self.check_rollout(pod, &set, spec).await
    }

    /// The StatefulSet creates the next pod from its newest template, which has to find the same data.
    async fn check_rollout(&self, pod: &Value, set: &Value, spec: &MemberSpec) -> Checked {
        if has_finalizer(pod) {
            return Ok(());
        }
        let Some(next) = rollout::next_pod(pod, set) else {
            return Ok(());
        };
        let name = text(&set["metadata"]["name"]);
        unless(
            self.identity(pod, spec).await? == self.identity(&next, spec).await?,
            format!(
                "the StatefulSet {name} is in a rollout that changes the place of the data or the peer URL"
            ),
            format!(
                "finish it, or take it back with `kubectl rollout undo statefulset {name}`; a pod that keeps crashing only gets the new definition when you delete it"
            ),
        )
    }

    async fn identity(&self, pod: &Value, spec: &MemberSpec) -> Result<Value, KubectlError> {
        let container = Container::of(self, pod)?;
        let mut facts = PodFacts::default();
        container.read_settings(&mut facts).await;
        let settings = ["data-dir", "wal-dir", "initial-advertise-peer-urls"]
            .map(|flag| facts.etcd.settings.get(flag));
        let mounts: Vec<_> = spec
            .data_dirs()
            .iter()
            .map(|dir| mount_of(pod, container.template().container, dir))
            .collect();
        Ok(json!([settings, mounts]))
    }

    async fn check_claims(&self, template: Template<'_>, spec: &MemberSpec) -> Checked {
        // The plan decides what is possible without a PVC.
        if template.ephemeral_mount(&spec.data_dir).is_some() {
            return Ok(());
        }
        for dir in spec.data_dirs() {
            let (name, _) = template.claim(&dir).ok_or_else(|| {
                obstacle(
                    format!("{dir} isn't on a PersistentVolumeClaim, so it is lost with the pod"),
                    "turn on persistence in the chart; `restore-keys.etcdrb` brings keys back without it",
                )
            })?;
            check_claim(&*self.get(Kind::Claim, &json!(name)).await?)?;
        }
        Ok(())
    }

    async fn check_rights(&self, template: Template<'_>, spec: &MemberSpec) -> Checked {
        let other = self.maintenance_name();
        let rights = [
            ("create", "", ""),
            ("patch", "", &self.name),
            ("delete", "", &self.name),
            ("patch", "", &other),
            ("delete", "", &other),
            ("create", "exec", &other),
        ];
        let checks = rights.map(async |(verb, subresource, name)| {
            let resource = format!("pods/{subresource}");
            let what = format!("this user may not {verb} {}", resource.trim_end_matches('/'));
            let may = self.kubectl.may(&self.host, (verb, subresource), name).await?;
            unless(may, what, ROLE_HELP)
        });
        join_all(checks).await.into_iter().collect::<Checked>()?;
        // With a body, the server ignores the options in the URL.
        let hold = hold_patch(template.pod, "");
        let deletion = json!({"dryRun": ["All"]});
        let (created, held, deleted) = tokio::join!(
            self.admitted_definition(template, spec, None),
            self.dry_run(Method::PATCH, &self.name, &hold),
            self.dry_run(Method::DELETE, &self.name, &deletion)
        );
        created.map_err(|error| denial("a maintenance pod", &error))?;
        held.map_err(|error| denial("a finalizer on its pod", &error))?;
        deleted.map_err(|error| denial("the deletion of its pod", &error))
    }

    /// Only a maintenance pod can see the marker. A run checks again once it has started that pod.
    async fn check_start(&self, pod: &Value) -> Checked {
        let set = self.stateful_set(pod).await?;
        let is_on = self.end_own_recovery(pod, &set).await.is_some();
        if !is_on || self.find_shell(MAX_AGE).await.is_none() {
            return Ok(());
        }
        let script = r#"[ ! -e "$0" ] || echo found"#;
        let found = self.execute(&["/bin/sh", "-c", script, RECOVERY_MARKER]).await?;
        unless(
            found.is_empty(),
            format!(
                "with `{OWN_RECOVERY}`, its image would replace its data at each start, because {RECOVERY_MARKER} exists"
            ),
            END_OWN_RECOVERY,
        )
    }

    async fn check_restore(&self, pod: &Value) -> Checked {
        let set = self.stateful_set(pod).await?;
        match self.end_own_recovery(pod, &set).await {
            Some(command) => Err(obstacle(
                format!("with `{OWN_RECOVERY}`, its image would replace the restored data"),
                format!("{OWN_RECOVERY_TASK}: {command}"),
            )),
            None => Ok(()),
        }
    }

    /// The restored data meets the next pod, and a held pod keeps its old definition.
    pub(super) async fn end_own_recovery(&self, pod: &Value, set: &Value) -> Option<String> {
        let next = rollout::next_pod(pod, set).unwrap_or_else(|| pod.clone());
        let container = Container::of(self, &next).ok()?;
        let recovery = container.variable(OWN_RECOVERY).await?;
        ["yes", "true", "1"].contains(&recovery.as_str()).then(|| {
            let name = quote(text(&set["metadata"]["name"]));
            format!(
                "{} set env statefulset {name} -c {} {OWN_RECOVERY}=no",
                self.kubectl_command(),
                quote(container.name())
            )
        })
    }

    /// Without a PVC, the next pod has to join with its own settings.
    async fn check_join_in_own_pod(&self, pod: &Value, set: &Value) -> Checked {
        let next = rollout::next_pod(pod, set).unwrap_or_else(|| pod.clone());
        let container = Container::of(self, &next)?;
        let mut facts = PodFacts::default();
        container.read_settings(&mut facts).await;
        let state = facts.etcd.settings.get("initial-cluster-state");
        let may_join = state.map_or(facts.is_scripted, |state| state == "existing");
        // Without `OnDelete`, a rollout would delete the data of the other members.
        let help = if state.is_some() && container.variable(CLUSTER_STATE).await.is_none() {
            "set the StatefulSet's `updateStrategy` to `OnDelete`, and then `initial-cluster-state` to `existing`".to_owned()
        } else {
            let kubectl = self.kubectl_command();
            let set = format!("statefulset/{}", text(&set["metadata"]["name"]));
            let patch = r#"{"spec":{"updateStrategy":{"type":"OnDelete","rollingUpdate":null}}}"#;
            format!(
                "let new pods join, without restarting the others: {kubectl} patch {set} -p '{patch}' && {kubectl} set env {set} -c {} {CLUSTER_STATE}=existing",
                container.name()
            )
        };
        unless(may_join, "it has no PVC, and its next pod would try to create a new cluster", help)
    }

    async fn check_join(
        &self,
        template: Template<'_>,
        facts: &PodFacts,
        spec: &MemberSpec,
    ) -> Checked {
        let set = self.stateful_set(template.pod).await?;
        if facts.is_ephemeral {
            self.check_join_in_own_pod(template.pod, &set).await?;
        } else {
            check_peer_certificates(template, facts, spec)?;
        }
        let name = &set["spec"]["serviceName"];
        unless(
            self.get(Kind::Service, name).await?["spec"]["publishNotReadyAddresses"] == true,
            format!("the Service {} gives a pod no DNS name until it has joined", text(name)),
            "set `publishNotReadyAddresses: true` in that Service",
        )
    }
}

fn denial(what: &str, error: &KubectlError) -> PodObstacle {
    let or = if error.detail.contains("image") {
        ", or set `etcd_tools_image` to an image that it allows"
    } else {
        ""
    };
    obstacle(
        format!("{what} isn't admitted: {error}"),
        format!("ask for an exception to that policy{or}"),
    )
}

fn check_pod(template: Template<'_>, facts: &PodFacts, spec: &MemberSpec) -> Checked {
    let pod = template.pod;
    let settings = &facts.etcd.settings;
    unless(
        !is_deleted(pod) || has_finalizer(pod),
        "its pod is being deleted",
        "wait until the StatefulSet has created it again",
    )?;
    unless(
        pod["spec"]["nodeName"].is_string(),
        "its pod isn't on a node",
        format!("`kubectl describe pod {}` shows why", facts.name),
    )?;
    match settings.get("data-dir").filter(|dir| dir.starts_with('/')) {
        Some(dir) => unless(
            dir.trim_end_matches('/') == spec.data_dir
                || facts.etcd.has_hidden_settings
                || !spec.is_declared("etcd_data_dir"),
            format!("its data directory is {dir}, not {}", spec.data_dir),
            "remove `etcd_data_dir` from the inventory",
        ),
        None => unless(
            spec.is_declared("etcd_data_dir") || spec.has_maintenance_pod,
            "its pod doesn't show its data directory",
            "set `etcd_data_dir` to that path in the container",
        ),
    }?;
    let advertised = settings.get("initial-advertise-peer-urls");
    unless(
        advertised.is_some()
            || spec.peer_address() != spec.host.as_str()
            || spec.is_declared("etcd_peer_address"),
        "neither its pod nor the member list shows its peer URL",
        "set `etcd_peer_address`, `etcd_peer_port` and `etcd_peer_scheme`",
    )?;
    unless(
        pod["status"]["podIP"] != spec.peer_address() || pod["spec"]["hostNetwork"] == true,
        "its peer URL has the pod's IP address, which the next pod won't have",
        "use the pod's DNS name in the peer URL",
    )
}

/// Only a kubelet that works can prove that a pod has ended.
fn check_node(node: &Value) -> Checked {
    let name = text(&node["metadata"]["name"]);
    let status = &node["status"];
    unless(
        is_ready(node),
        format!("its node {name} isn't Ready, so nothing would prove that the member has stopped"),
        "bring the node back, or delete the Node once it is off for good",
    )
    .map_err(|found| PodObstacle { is_about_node: true, ..found })?;
    let kubelet = text(&status["nodeInfo"]["kubeletVersion"]);
    unless(
        Version::parse(kubelet).is_some_and(|version| version.series() >= (1, 27)),
        format!("the kubelet {kubelet} on {name} doesn't report when a deleted pod has ended"),
        "upgrade that node to Kubernetes 1.27 or later",
    )
}

fn check_owner(set: &Value) -> Checked {
    let name = text(&set["metadata"]["name"]);
    if let Some(owner) =
        items(&set["metadata"]["ownerReferences"]).find(|owner| owner["controller"] == true)
    {
        let kind = text(&owner["kind"]);
        let owner = text(&owner["name"]);
        let what = format!("the StatefulSet {name} belongs to the {kind} {owner}");
        return Err(obstacle(what, "use that object's operator, which could undo a run's work"));
    }
    Ok(())
}

fn check_claim(claim: &Value) -> Checked {
    let name = text(&claim["metadata"]["name"]);
    unless(
        claim["status"]["phase"] == "Bound" && !is_deleted(claim),
        format!("its PVC {name} isn't Bound, or is being deleted"),
        format!("`kubectl describe pvc {name}` shows why; a deleted PVC only goes with its pod"),
    )?;
    unless(
        items(&claim["spec"]["accessModes"]).all(|mode| mode != "ReadWriteOncePod"),
        format!("its PVC {name} is `ReadWriteOncePod`, so no maintenance pod can mount it"),
        "use `ReadWriteOnce` for the PVCs, or do as the chart describes",
    )
}

fn check_peer_certificates(template: Template<'_>, facts: &PodFacts, spec: &MemberSpec) -> Checked {
    let settings = &facts.etcd.settings;
    let help = "replace the member as its chart describes";
    unless(
        !spec.peer_url().starts_with("https")
            || settings.is_on("peer-cert-file")
            || settings.is_on("peer-auto-tls"),
        "its pod doesn't show its peer certificate",
        help,
    )?;
    let mut files = PEER_FILES.iter().filter_map(|flag| settings.get(flag));
    files.try_for_each(|path| {
        let what = format!("{path} only exists in its own pod, so no other pod can join for it");
        unless(template.shares(path), what, help)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn what(checked: Checked) -> String {
        checked.err().map(|found| found.what).unwrap_or_default()
    }

    #[test]
    fn a_node_has_to_be_ready_and_recent() {
        let node = |ready, version| {
            let conditions = json!([{"type": "Ready", "status": ready}]);
            what(check_node(
                &json!({"status": {"conditions": conditions, "nodeInfo": {"kubeletVersion": version}}}),
            ))
        };
        assert_eq!(node("True", "v1.27.0"), "");
        assert_eq!(node("True", "v1.30.4-eks-a737599"), "");
        assert_eq!(node("True", "v1.31.2+k3s1"), "");
        assert!(node("True", "v1.26.15").contains("v1.26.15"));
        assert!(node("Unknown", "v1.34.0").contains("isn't Ready"));
    }

    #[test]
    fn an_operator_is_in_the_way() {
        let mut set = json!({"metadata": {}});
        assert_eq!(what(check_owner(&set)), "");
        set["metadata"]["ownerReferences"] = json!([{"kind": "Etcd", "name": "main"}]);
        assert_eq!(what(check_owner(&set)), "");
        set["metadata"]["ownerReferences"][0]["controller"] = true.into();
        assert!(what(check_owner(&set)).contains("the Etcd main"));
    }

    #[test]
    fn a_claim_has_to_be_bound_and_shareable() {
        let claim = |phase, mode| {
            what(check_claim(&json!({"spec": {"accessModes": [mode]}, "status": {"phase": phase}})))
        };
        assert_eq!(claim("Bound", "ReadWriteOnce"), "");
        assert!(claim("Lost", "ReadWriteOnce").contains("isn't Bound"));
        assert!(claim("Bound", "ReadWriteOncePod").contains("no maintenance pod"));
    }
}
