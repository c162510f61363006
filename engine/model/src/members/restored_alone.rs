//! Members that someone has restored by hand, as most tutorials show it: without member flags.
//!
//! Without `--name`, `--initial-cluster` and `--initial-advertise-peer-urls`, a restore turns each
//! host into a separate cluster. That is easy to miss, because all members look healthy and report
//! the same IDs. `repair` rebuilds a single cluster from the member that has the writes of all
//! others. If clients have written to several, the operator has to choose.

use crate::host::{HostName, MemberSpec};
use crate::view::View;

/// The id that follows from etcd's default token and peer URL.
const DEFAULT_MEMBER_ID: u64 = 0x8e9e_05c5_2164_694d;

/// What shows that a member is a cluster of its own.
pub enum RestoredAlone {
    DefaultMemberId,
    /// It wasn't restored, but first started without settings, as packages start it.
    BeganWithDefaults,
    /// The other members that have its member ID.
    SameMemberId(Vec<String>),
    SameClusterId,
}

pub fn restored_alone(spec: &MemberSpec, view: &View) -> Option<RestoredAlone> {
    let found = without_flags(spec, view).or_else(|| forced(spec, view))?;
    if !began_with_defaults(&spec.host, view) {
        return Some(found);
    }
    // A cluster that was set up this way is in order, until another host has a member, too.
    let mut others = view.held_copies();
    let has_rival = others.any(|copy| copy.host() != Some(&spec.host));
    has_rival.then_some(RestoredAlone::BeganWithDefaults)
}

/// Whether the host's member is a cluster of one with etcd's default ID, and nothing shows a restore.
/// A restore begins a new WAL, with a snapshot at entry 1, and with fewer entries than revisions.
fn began_with_defaults(host: &HostName, view: &View) -> bool {
    view.held_data(host).is_some_and(|copy| {
        let database = &copy.database;
        let was_restored = copy.log.is_some_and(|log| log.snapshot_index == 1)
            || database.revision.unsigned_abs() > database.applied_index;
        database.member_ids == [DEFAULT_MEMBER_ID] && !was_restored
    })
}

/// The hosts that each serve a cluster of their own because etcd was started there without settings.
/// Empty unless that explains all of the hosts' clusters but one. Nothing is broken then: the hosts
/// have never been one cluster, and all but one of them have to join as new members.
pub fn unjoined_hosts(view: &View) -> Vec<&HostName> {
    let hosts = view.specs.keys().filter(|host| view.held_data(host).is_some());
    let (unjoined, others): (Vec<_>, Vec<_>) =
        hosts.partition(|host| began_with_defaults(host, view) && view.is_led(host));
    if is_scattered(view) && others.len() <= 1 { unjoined } else { Vec::new() }
}

/// A cluster of one that has kept the id of a cluster which also lives on elsewhere.
fn forced(spec: &MemberSpec, view: &View) -> Option<RestoredAlone> {
    let alone_in = |host| {
        let stored = view.stored_data(host).filter(|stored| stored.members.len() == 1)?;
        stored
            .log
            .as_ref()
            .filter(|log| log.member_id == stored.members[0].id)
            .map(|log| log.cluster_id)
    };
    let mut others = view.specs.keys().filter(|host| **host != spec.host);
    let has_twin =
        view.cluster.status(&spec.host).is_some_and(|status| view.cluster.has_twin(status))
            || alone_in(&spec.host)
                .is_some_and(|id| others.any(|other| alone_in(other) == Some(id)));
    has_twin.then_some(RestoredAlone::SameClusterId)
}

fn without_flags(spec: &MemberSpec, view: &View) -> Option<RestoredAlone> {
    let own = view.held_data(&spec.host).filter(|own| own.database.member_ids.len() == 1)?;
    let twins = view.held_copies().filter(|other| own.is_twin_of(other));
    let twins: Vec<_> = twins.map(|twin| twin.source.to_string()).collect();
    let listed = view.cluster.status(&spec.host).and_then(|s| s.members.as_deref());
    let has_defaults = view.specs.len() > 1
        && own.database.member_ids == [DEFAULT_MEMBER_ID]
        && spec.peer_address() != "localhost"
        && listed.is_none_or(|all| all.iter().all(|member| member.has_default_peer_url()));
    if has_defaults {
        return Some(RestoredAlone::DefaultMemberId);
    }
    (!twins.is_empty()).then_some(RestoredAlone::SameMemberId(twins))
}

/// Whether there are such members, and no proper cluster that they could join. Then all hosts have to
/// become a new cluster, and comparing them with any member list means nothing.
pub fn is_scattered(view: &View) -> bool {
    let is_alone = |spec: &MemberSpec| restored_alone(spec, view).is_some();
    let mut working = view.specs.values().filter(|spec| view.is_in_step(&spec.host));
    working.all(is_alone) && view.specs.values().any(is_alone)
}
