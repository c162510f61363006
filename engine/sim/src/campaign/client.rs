//! A simulated client that keeps writing through any member that answers, and remembers which
//! writes were acknowledged.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use runbook_model::host::HostName;

use super::random::Rng;
use crate::faults::Trigger;
use crate::model::Model;
use crate::world::SimWorld;

/// Number of keys that the client overwrites again and again.
const KEYS: u64 = 8;
/// Probability of a write after each query to a member, in percent.
const WRITE_PERCENT: usize = 30;

/// The last acknowledged value, by cluster id and key.
pub(super) type AcknowledgedWrites = BTreeMap<(u64, String), String>;

#[derive(Clone, Debug, Default)]
pub(super) struct ClientWrites {
    pub(super) acknowledged: AcknowledgedWrites,
    pub(super) count: usize,
}

/// The data of all existing clusters: clients rely on it. If any cluster has quorum, those without
/// it don't count: they are leftover members of a former cluster.
pub(super) fn existing_data(model: &Model) -> AcknowledgedWrites {
    let dirs = model.hosts.values().flat_map(|h| h.data.values());
    let mut newest: BTreeMap<u64, &crate::cluster::Store> = BTreeMap::new();
    let with_quorum = &model.with_quorum;
    let has_clients = |id: &u64| with_quorum.is_empty() || with_quorum.contains(id);
    let members = dirs.filter_map(|d| d.member.as_ref());
    for member in members.filter(|m| has_clients(&m.cluster_id)) {
        let seen = newest.entry(member.cluster_id).or_insert(&member.store);
        if member.store.revision > seen.revision {
            *seen = &member.store;
        }
    }
    let keys = newest.into_iter().flat_map(|(cluster, store)| {
        let keys = store.keys.iter();
        keys.map(move |(key, value)| ((cluster, key.clone()), value.clone()))
    });
    keys.collect()
}

/// Starts a client. A cluster that the run itself bootstraps has no clients before the run is over,
/// since no one knows about it.
pub(super) fn start(world: &SimWorld, id: u64) -> Arc<Mutex<ClientWrites>> {
    let before = world.model();
    let writes =
        Arc::new(Mutex::new(ClientWrites { acknowledged: existing_data(&before), count: 0 }));
    let cluster_exists = !existing_data(&before).is_empty();
    let shared = writes.clone();
    let mut rng = Rng::new(!id);
    let mut number = 0;
    world.on_every_trigger(move |trigger, model| {
        if matches!(trigger, Trigger::MembersQueried(_)) && !rng.chance(WRITE_PERCENT) {
            return;
        }
        let members = serving_members(model, cluster_exists);
        let Some((host, cluster)) = rng.pick(&members).cloned() else {
            return;
        };
        number += 1;
        let key = format!("client/{}", number % KEYS);
        let value = number.to_string();
        if model.put(&host, &key, &value) {
            let mut shared = shared.lock().unwrap_or_else(PoisonError::into_inner);
            shared.acknowledged.insert((cluster, key), value);
            shared.count += 1;
        }
    });
    writes
}

fn serving_members(model: &Model, cluster_exists: bool) -> Vec<(HostName, u64)> {
    let members = model.hosts.keys().filter_map(|name| {
        let member = model.running_member(name)?;
        let has_leader = model.leader_of(name).is_some();
        let is_known = cluster_exists || model.is_restored(name);
        (has_leader && is_known).then(|| (name.clone(), member.cluster_id))
    });
    members.collect()
}
