//! Describes a cluster for the manifest of its backup.
//!
//! The description comes from the probes that were made for the plan. So a backup takes no further
//! round trip, and doesn't wait again for hosts that are down.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use runbook_etcd::Settings;
use runbook_model::cluster::DEFAULT_QUOTA;
use runbook_model::facts::{DataDirOrigin, HostFacts};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::Installation;
use runbook_model::snapshot::{COMPACTION_FLAGS, machine_fingerprint};
use runbook_model::view::View;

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
    /// Those of its process, if it runs and they can be read.
    settings: Option<Settings>,
    /// No etcd runs on its host.
    is_idle: bool,
}

impl SeenMembers {
    pub(crate) fn contains(&self, host: &HostName) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.contains_key(host)
    }

    /// The quota that a running member was started with.
    pub(crate) fn quota(&self, host: &HostName) -> Option<u64> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let set = all.get(host)?.settings.as_ref()?.get("quota-backend-bytes");
        match set.map_or(Ok(0), str::parse) {
            Ok(0) => Some(DEFAULT_QUOTA),
            // A negative quota turns the limit off.
            other => other.ok(),
        }
    }

    /// Whether a host is known to run no etcd.
    pub(crate) fn is_idle(&self, host: &HostName) -> bool {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.get(host).is_some_and(|seen| seen.is_idle)
    }

    pub(crate) fn record(&self, spec: &MemberSpec, facts: &HostFacts) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let seen = all.entry(spec.host.clone()).or_default();
        seen.machine = machine_fingerprint(facts, spec);
        seen.has_v2_keys = facts.has_v2_keys.unwrap_or(seen.has_v2_keys);
        if facts.services.contains_key(&spec.unit) {
            seen.running_since = running_since(spec, facts);
            seen.is_idle = facts.etcd_processes.is_empty();
            let installation = Installation::new(spec, facts, &View::default());
            seen.settings = installation.running_settings().cloned();
        }
        if let Some(pod) = &facts.pod {
            seen.settings = Some(pod.etcd.settings.clone());
        }
        if let Some(dir) = facts.data_dirs.get(&spec.data_dir) {
            seen.receipt.clone_from(&dir.origin);
        }
    }
}

fn compaction(settings: &Settings) -> BTreeMap<String, String> {
    let set = |flag: &str| Some((flag.to_owned(), settings.get(flag)?.to_owned()));
    COMPACTION_FLAGS.into_iter().filter_map(set).collect()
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
            compaction: seen
                .get(&spec.host)
                .and_then(|seen| seen.settings.as_ref())
                .map(compaction),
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
