//! Whether two inventories lead to the same cluster.
//!
//! etcd computes its IDs from the peer URLs and the token. Sites that are built alike, in networks of
//! their own, have the same IDs. So the hosts decide.

use std::collections::BTreeMap;

use runbook_model::view::View;
use runbook_report::text::escape;

use crate::context::Failure;

/// Where a member runs.
#[derive(Clone, Debug)]
struct Place {
    /// Machines from one image may share the machine ID, and containers share the boot ID.
    machine: [String; 3],
    pid: Option<u32>,
}

impl Place {
    fn differs(&self, other: &Self) -> bool {
        self.machine != other.machine || self.pid.zip(other.pid).is_some_and(|(a, b)| a != b)
    }
}

#[derive(Clone, Debug)]
pub struct ClusterIdentity {
    id: u64,
    /// By member ID.
    places: BTreeMap<u64, Place>,
}

impl ClusterIdentity {
    pub fn of(view: &View) -> Option<Self> {
        let places = view.cluster.serving().filter_map(|(host, status)| {
            let facts = view.facts(host)?;
            let place = Place {
                machine: [&facts.machine_id, &facts.boot_id, &facts.hostname].map(String::clone),
                pid: view.member_process(host).map(|process| process.pid),
            };
            Some((status.member_id, place))
        });
        Some(Self { id: view.cluster.main_cluster_id()?, places: places.collect() })
    }

    /// Two inventories may list different members of one cluster, so different hosts prove nothing.
    /// The same member in two places does.
    fn may_be(&self, other: &Self) -> bool {
        let places = self.places.iter();
        let mut common =
            places.filter_map(|(id, place)| Some((place, other.places.get(id)?))).peekable();
        self.id == other.id && (common.peek().is_none() || common.any(|(a, b)| !a.differs(b)))
    }
}

/// The clusters that a command has seen so far, with their names.
#[derive(Default)]
pub struct DistinctClusters(Vec<(ClusterIdentity, String)>);

impl DistinctClusters {
    /// Refuses a cluster that was already added under another name.
    pub fn add(&mut self, name: &str, identity: Option<ClusterIdentity>) -> Result<(), Failure> {
        let Some(identity) = identity else {
            return Ok(());
        };
        if let Some((_, other)) = self.0.iter().find(|(known, _)| known.may_be(&identity)) {
            return Err(Failure::input(
                escape(&format!("`{other}` and `{name}` have the same cluster ID, {:x}, and their hosts don't show that they are two clusters", identity.id)),
                "their inventories probably lead to the same members: correct one of them, or leave it out of the fleet".to_owned(),
            ));
        }
        self.0.push((identity, name.to_owned()));
        Ok(())
    }
}
