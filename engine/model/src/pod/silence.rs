//! What a pod shows about a member that doesn't answer. Only [`crate::silence`] asks this.

use super::PodFacts;
use crate::cluster::SilentCause;
use crate::host::MemberSpec;
use crate::installation::differences::client_urls;

impl PodFacts {
    /// The state of a container is only its node's last report, and the kubelet keeps starting it.
    /// So the member of a running pod is only down if the node has also just refused a connection.
    pub(crate) fn is_down(&self, cause: SilentCause) -> bool {
        let is_outside_lifetime = matches!(self.phase.as_str(), "Pending" | "Succeeded" | "Failed");
        // In a crash loop, the report is outdated for a moment after each start.
        let keeps_crashing = self.restarts > 1
            && !self.is_ready
            && self.last_exit.as_ref().is_some_and(|exit| exit.code != 0);
        match cause {
            SilentCause::Refused => self.started_s.is_none() || keeps_crashing,
            _ => self.started_s.is_none() && is_outside_lifetime,
        }
    }

    /// Why no forward can reach a member that runs.
    pub(crate) fn listens_elsewhere(&self, spec: &MemberSpec) -> Option<String> {
        let written = self.etcd.settings.get("listen-client-urls")?;
        let mut urls = client_urls(&self.etcd.settings);
        urls.retain(|url| url.port == spec.client_port);
        if urls.is_empty() {
            return Some(format!(
                "etcd listens on {written}, not on port {}; check `etcd_client_port`",
                spec.client_port
            ));
        }
        urls.iter().all(|url| !url.is_wildcard() && !url.is_loopback()).then(|| {
            format!("etcd listens only on {written}, but `kubectl port-forward` connects to 127.0.0.1 in the pod; add that address to `listen-client-urls`")
        })
    }
}
