//! Decides which machines a backup is of, if it is taken by a job that only sees its own.
//!
//! A control node records all of a cluster's machines in each manifest. A job on one member's node gets
//! the others from *rosters*: the lists of earlier jobs, and the list that `schedule` gave it. A clone
//! of the cluster's VMs runs the same job, with the same cluster ID and member IDs. If it took the
//! original's roster, it could prune the original's backups.

use runbook_model::endpoint_url::EndpointUrl;
use runbook_snapshot::StoredMember;
use serde::{Deserialize, Serialize};

use super::lines::shares;

/// A member whose machine is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberMachine {
    /// In hex without padding.
    pub id: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    /// The digest that manifests have in `machines`.
    pub machine: String,
    /// The addresses that inventories have for its host.
    pub hosts: Vec<String>,
}

impl MemberMachine {
    /// A member publishes its client URLs at each start, so they change with a clone's address.
    fn advertised_hosts(&self) -> Vec<String> {
        let urls = self.client_urls.iter();
        let urls = urls.filter_map(|url| EndpointUrl::parse(url));
        urls.filter(|url| !url.is_loopback()).map(|url| url.host).collect()
    }

    pub fn addresses(&self) -> Vec<String> {
        [self.hosts.clone(), self.advertised_hosts()].concat()
    }

    fn is_in_place_of(&self, other: &Self) -> bool {
        self.machine == other.machine && self.advertised_hosts() == other.advertised_hosts()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Roster {
    /// In hex without padding.
    pub cluster_id: String,
    pub members: Vec<MemberMachine>,
}

/// What a roster says about the machine that a job runs on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kinship {
    /// The roster has this machine, at this address.
    Listed,
    /// It has the same cluster ID, but doesn't know this member's machine. The data has to decide.
    Unlisted,
    /// It has this member on another machine, or at another address.
    Clone,
    OtherCluster,
}

impl Roster {
    pub(super) fn kinship(&self, own: &MemberMachine, cluster_id: &str) -> Kinship {
        if self.members.iter().any(|known| known.is_in_place_of(own)) {
            Kinship::Listed
        } else if self.cluster_id != cluster_id {
            Kinship::OtherCluster
        } else if self.members.iter().any(|known| known.id == own.id) {
            Kinship::Clone
        } else {
            Kinship::Unlisted
        }
    }

    /// Adds the machines of an earlier roster whose members are still in `listed`.
    pub(super) fn inherit(&mut self, earlier: &Self, listed: &[StoredMember]) {
        for known in &earlier.members {
            let is_same_member = |member: &&StoredMember| {
                if earlier.cluster_id == self.cluster_id {
                    format!("{:x}", member.id) == known.id
                } else {
                    // A restore gives every member a new ID.
                    shares(&member.peer_urls, &known.peer_urls)
                }
            };
            let Some(member) = listed.iter().find(is_same_member) else {
                continue;
            };

            let id = format!("{:x}", member.id);
            match self.members.iter_mut().find(|newer| newer.id == id) {
                None => self.members.push(MemberMachine { id, ..known.clone() }),
                Some(newer) if newer.is_in_place_of(known) => {
                    newer.hosts.extend(known.hosts.iter().cloned());
                    newer.hosts.sort();
                    newer.hosts.dedup();
                }
                Some(_) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, machine: &str, address: &str) -> MemberMachine {
        MemberMachine {
            id: id.to_owned(),
            peer_urls: Vec::new(),
            client_urls: vec![format!("https://{address}:2379")],
            machine: machine.to_owned(),
            hosts: Vec::new(),
        }
    }

    #[test]
    fn whose_roster_it_is() {
        let roster =
            Roster { cluster_id: "c1".to_owned(), members: vec![member("1", "m1", "here")] };
        #[rustfmt::skip]
        let cases = [
            ("the same node",                "c1", member("1", "m1", "here"),  Kinship::Listed),
            ("the same node, restored",      "c2", member("7", "m1", "here"),  Kinship::Listed),
            ("a node that has joined since", "c1", member("2", "m2", "here"),  Kinship::Unlisted),
            ("a clone with a new ID",        "c1", member("1", "m2", "here"),  Kinship::Clone),
            ("a clone at another address",   "c1", member("1", "m1", "there"), Kinship::Clone),
            ("a drill on other machines",    "c2", member("7", "m2", "here"),  Kinship::OtherCluster),
        ];
        for (situation, cluster_id, own, expected) in cases {
            assert_eq!(roster.kinship(&own, cluster_id), expected, "{situation}");
        }
    }
}
