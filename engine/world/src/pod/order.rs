//! Whether a StatefulSet creates its pods in order, and what makes each of them ready.

use std::time::Duration;

use runbook_model::facts::HostError;
use runbook_model::pod::{OrderReason, OrderedSet, Readiness};
use runbook_model::shell::quote;
use runbook_model::version::Version;
use serde_json::Value;

use super::hold::is_deleted;
use super::kubectl::Kind;
use super::stateful_set::pod_names;
use super::{Pod, items, text};

/// Words in the commands of probes that read through Raft.
const HEALTH_COMMANDS: [&str; 4] = ["etcdctl", "health", "readyz", "probes.sh"];

impl Pod {
    pub(super) async fn ordered_set(&self, set: &Value) -> Option<OrderedSet> {
        let names = pod_names(set);
        if names.len() < 2 {
            return None;
        }
        let reason = if set["spec"]["podManagementPolicy"] == "OrderedReady" {
            let kubectl = self.kubectl_command();
            let name = text(&set["metadata"]["name"]);
            // The field is immutable. The new StatefulSet adopts the pods, and the PVCs stay.
            let switch_command = format!(
                "{kubectl} get statefulset {name} -o json | sed s/OrderedReady/Parallel/ | {kubectl} replace --force --cascade=orphan -f -"
            );
            OrderReason::OrderedReady { switch_command }
        } else if fails_on_held_pod(self.server_version().await?) {
            OrderReason::OldController
        } else {
            return None;
        };
        let host_of = |name: &String| {
            let mut known = self.kubectl.settings.connections.iter();
            Some(known.find(|(_, to)| to.address == *name)?.0.clone())
        };
        let hosts = names.iter().map(host_of).collect::<Option<_>>()?;
        Some(OrderedSet { hosts, reason })
    }

    async fn server_version(&self) -> Option<Version> {
        let answer = self.kubectl.get_path(&self.host, "/version".to_owned(), Duration::MAX);
        Version::parse(text(&answer.await.ok()?["gitVersion"]))
    }

    /// `kubectl` with the flags that choose the cluster and the namespace, for advice.
    pub(super) fn kubectl_command(&self) -> String {
        let session = &self.kubectl.session;
        let mut command = format!("kubectl -n {}", quote(session.namespace()));
        for flag in &session.options.flags {
            if flag.starts_with("--context=") || flag.starts_with("--kubeconfig=") {
                command = format!("{command} {}", quote(flag));
            }
        }
        command
    }

    /// Whether the StatefulSet wouldn't create this pod now, because of a pod before it.
    pub async fn waits_for_earlier_pod(&self) -> Result<bool, HostError> {
        let pod = self.read(Duration::ZERO).await.map_err(|error| self.error(error))?;
        let set = self.stateful_set(&pod).await.unwrap_or_default();
        if self.ordered_set(&set).await.is_none() {
            return Ok(false);
        }
        for name in pod_names(&set).iter().take_while(|name| **name != self.name) {
            let earlier = self.kubectl.get(&self.host, Kind::Pod, name, Duration::ZERO).await;
            if !earlier.is_ok_and(|pod| is_ready(&pod) && !is_deleted(&pod)) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// For a pod or a node.
pub(super) fn is_ready(object: &Value) -> bool {
    items(&object["status"]["conditions"]).any(|it| it["type"] == "Ready" && it["status"] == "True")
}

/// These controllers try to create a pod that has ended but still exists, and stop at the error.
fn fails_on_held_pod(version: Version) -> bool {
    let fixed = match version.series() {
        (1, 28) => Version::new(1, 28, 11),
        (1, 29) => Version::new(1, 29, 6),
        _ => Version::new(1, 30, 2),
    };
    version < fixed
}

/// The most demanding probe of the pod's containers. `metrics_urls` is etcd's `listen-metrics-urls`.
pub(super) fn readiness(pod: &Value, metrics_urls: &str) -> Readiness {
    let probes = items(&pod["spec"]["containers"]).flat_map(|container| {
        ["readinessProbe", "startupProbe"]
            .map(|kind| classify(&container[kind], container, metrics_urls))
    });
    probes.max().unwrap_or_default()
}

fn classify(probe: &Value, container: &Value, metrics_urls: &str) -> Readiness {
    if probe.is_null() {
        return Readiness::Unprobed;
    }
    if !probe["tcpSocket"].is_null() {
        return Readiness::Process;
    }
    let path = text(&probe["httpGet"]["path"]);
    let port = &probe["httpGet"]["port"];
    let named = items(&container["ports"]).find(|known| port.is_string() && known["name"] == *port);
    let port = named.map_or(port, |known| &known["containerPort"]);
    // The client port serves nothing until the member has had a leader.
    let is_metrics_port = metrics_urls.split(',').any(|url| url.ends_with(&format!(":{port}")));
    let is_local =
        ["/livez", "/metrics", "serializable=true"].iter().any(|part| path.contains(part));
    if is_local {
        return if is_metrics_port { Readiness::Process } else { Readiness::Unknown };
    }
    let command = probe["exec"]["command"].to_string();
    let asks_health = matches!(path.split('?').next(), Some("/health" | "/readyz"))
        || HEALTH_COMMANDS.iter().any(|word| command.contains(word));
    if asks_health { Readiness::Quorum } else { Readiness::Unknown }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn knows_which_probes_wait_for_quorum() {
        let http = |path, port| json!({"httpGet": {"path": path, "port": port}});
        let exec = |command| json!({"exec": {"command": [command]}});
        for (probe, expected) in [
            (Value::Null, Readiness::Unprobed),
            (json!({"tcpSocket": {"port": 2379}}), Readiness::Process),
            (http("/health?serializable=true", 2381), Readiness::Process),
            (http("/livez", 2379), Readiness::Unknown),
            (http("/readyz", 2381), Readiness::Quorum),
            (exec("/opt/bitnami/scripts/etcd/healthcheck.sh"), Readiness::Quorum),
            (exec("/ready"), Readiness::Unknown),
        ] {
            assert_eq!(classify(&probe, &Value::Null, "http://0.0.0.0:2381"), expected, "{probe}");
        }
    }

    #[test]
    fn knows_the_controllers_that_fail_on_a_held_pod() {
        let fails = |text| fails_on_held_pod(Version::parse(text).unwrap());
        assert_eq!(["v1.27.16", "v1.29.5", "v1.30.1"].map(fails), [true; 3]);
        assert_eq!(["v1.28.11", "v1.29.6", "v1.31.0"].map(fails), [false; 3]);
    }
}
