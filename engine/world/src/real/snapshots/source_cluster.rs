//! Describes a cluster for the manifest of its backup.
//!
//! The description comes from the probes that were made for the plan. So a backup takes no further
//! round trip, and doesn't wait again for hosts that are down.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use runbook_model::facts::{DataDirOrigin, HostFacts};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::snapshot::machine_fingerprint;

use crate::etcd::SourceCluster;
use crate::real::world::RealWorld;

/// What probes have shown of the members' hosts.
#[derive(Default)]
pub(crate) struct SeenMembers(Mutex<BTreeMap<HostName, SeenMember>>);

#[derive(Default)]
struct SeenMember {
    machine: String,
    has_v2_keys: bool,
    receipt: Option<DataDirOrigin>,
    running_since: Option<i64>,
}

impl SeenMembers {
    pub(crate) fn contains(&self, host: &HostName) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.contains_key(host)
    }

    pub(crate) fn record(&self, spec: &MemberSpec, facts: &HostFacts) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let seen = all.entry(spec.host.clone()).or_default();
        seen.machine = machine_fingerprint(facts, spec);
        seen.has_v2_keys = facts.has_v2_keys.unwrap_or(seen.has_v2_keys);
        if facts.services.contains_key(&spec.unit) {
            seen.running_since = running_since(spec, facts);
        }
        if let Some(dir) = facts.data_dirs.get(&spec.data_dir) {
            seen.receipt.clone_from(&dir.origin);
        }
    }
}

/// Rounds up. A host says how old the process is, so its clock doesn't matter. For a pod, there is
/// only the time by its node's clock, which may be a little behind.
fn running_since(spec: &MemberSpec, facts: &HostFacts) -> Option<i64> {
    if let Some(pod) = &facts.pod {
        return Some(pod.started_s? + 60);
    }
    let own =
        facts.etcd_processes.iter().find(|etcd| etcd.data_dir.as_ref() == Some(&spec.data_dir))?;
    Some(
        (jiff::Timestamp::now().as_millisecond() - facts.process_ages_ms.get(&own.pid)?) / 1000 + 1,
    )
}

impl RealWorld {
    /// The cluster that a member belongs to.
    pub(crate) fn source_cluster(&self, spec: &MemberSpec) -> SourceCluster {
        let settings = &self.state.settings;
        let seen = self.state.seen_members.0.lock();
        let seen = seen.unwrap_or_else(PoisonError::into_inner);
        let tls = self.members.credentials(spec).ok().and_then(|found| found.tls.clone());
        let cas = tls.iter().flat_map(|tls| tls.trust.ca_certificates());
        let mut source = SourceCluster {
            cas: cas.map(|ca| ca.fingerprint.clone()).collect(),
            name: settings.backup_names.get(&spec.cluster).cloned(),
            inventory: settings.inventory.clone(),
            ..SourceCluster::default()
        };
        for member in self.specs.values().filter(|m| m.cluster == spec.cluster) {
            let connection = settings.connections.get(&member.host);
            source.hosts.extend(connection.map(|c| c.address.clone()));
            if let Some(seen) = seen.get(&member.host) {
                source.machines.push(seen.machine.clone());
                source.has_v2_keys |= seen.has_v2_keys;
                source.starts.extend(seen.running_since.map(|start| (member.name.clone(), start)));
                source.receipts.extend(seen.receipt.clone());
            }
        }
        source
    }
}
