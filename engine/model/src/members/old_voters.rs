//! The voters of an old cluster that a new cluster would leave behind.
//!
//! A voter that a run doesn't stop may have newer data, and a quorum of such voters is a second
//! cluster. That is as true if the inventory lacks the voter, or if nobody can ask it. So every voter
//! of which a member list, a setting or a file tells has to be accounted for: the run stops it, its
//! host shows that it is down, or it works in a cluster that has none of the run's hosts. For any
//! other voter, the operator has to attest that it is dead.
//!
//! So a short inventory needs the same overrides as the complete one. A voter that the inventory
//! lacks is queried, and gets an etcd password only over TLS. Its peer port is also tried from the
//! inventory's hosts, because members that have quorum must keep those ports open. Pods and
//! containers are only queried if the inventory has them, or if they use their host's network.
//!
//! Silent voters need no override on blank hosts, or on a clone that restores a snapshot and
//! reaches none of their hosts: see [`Kinship`]. Neither does a voter that nothing mentions, as on
//! a first member that has lost its data. No check can notice that one.

use crate::cluster::{Member, MemberProbe, MemberStatus, SilentCause};
use crate::data::{CopyState, found};
use crate::endpoint_url::{EndpointUrl, is_loopback};
use crate::facts::Connect;
use crate::host::{HostName, MemberSpec};
use crate::identity::{Tie, host_of, tie};
use crate::installation::has_member_settings;
use crate::member_list::founders;
use crate::quorum::quorum;
use crate::view::View;
use crate::witnesses::FurtherAnswers;

/// The voters of one member list that nothing accounts for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeftBehind {
    pub voters: Vec<(Member, Sign)>,
    /// Where the list was read, as in `the configuration of etcd1`.
    pub source: String,
    /// The quorum of the whole list.
    pub quorum: usize,
    pub kinship: Kinship,
}

/// How sure it is that the run's hosts are members of a listed cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kinship {
    /// They look like a clone in a network of its own, or like the blank hosts of a disaster recovery.
    /// Silence is expected then, and only a quorum that listens is an obstacle.
    Possible,
    /// They have a member's files, but another address: they have moved, or are behind NAT.
    Probable,
    Certain,
}

/// What is known about a voter, the least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sign {
    Silent,
    Listens,
    /// It has reported a leader, or has asked for a password. etcd without a leader says so first.
    HasLeader,
}

impl LeftBehind {
    /// Whether a quorum of the list shows at least this sign.
    pub fn has_quorum_that(&self, sign: Sign) -> bool {
        self.showing(sign).count() >= self.quorum
    }

    pub fn showing(&self, sign: Sign) -> impl Iterator<Item = &Member> {
        let voters = self.voters.iter().filter(move |(_, own)| *own >= sign);
        voters.map(|(voter, _)| voter)
    }
}

/// What a new cluster leaves behind if it replaces the members on the `stopped` hosts.
pub fn left_behind(stopped: &[HostName], view: &View, further: &FurtherAnswers) -> Vec<LeftBehind> {
    let stopped: Vec<_> = stopped.iter().filter_map(|h| view.specs.get(h)).collect();
    let of_list = |list: OldList| {
        let own = list.voters.iter().flat_map(|voter| {
            let claims = stopped.iter().map(move |spec| (voter, *spec));
            claims.filter_map(|(voter, spec)| proven_claim(voter, spec, view, further))
        });
        let kinship = match own.max()? {
            _ if list.may_be_of_predecessor => Kinship::Possible,
            Claim::Former if is_drill(&list, view) => Kinship::Possible,
            Claim::Former => Kinship::Probable,
            Claim::Current => Kinship::Certain,
        };

        let is_stopped = |voter: &Member| stopped.iter().any(|s| claim(voter, s, view).is_some());
        let neighbors = neighbors(view, further, &is_stopped);
        let is_neighbor = |voter: &Member| {
            let mut urls = neighbors.iter().flat_map(|member| &member.peer_urls);
            urls.any(|url| voter.peer_urls.contains(url))
        };
        let others = list.voters.iter();
        let others = others.filter(|voter| !is_stopped(voter) && !is_neighbor(voter));
        let voters: Vec<_> =
            others.filter_map(|voter| Some((voter.clone(), sign(voter, view, further)?))).collect();
        (!voters.is_empty()).then(|| LeftBehind {
            voters,
            source: list.source,
            quorum: quorum(list.voters.len()),
            kinship,
        })
    };
    old_lists(view).into_iter().filter_map(of_list).collect()
}

/// The voters that the inventory lacks, if enough of them listen to be a quorum without its hosts.
pub fn listening_quorum(view: &View) -> Option<Vec<Member>> {
    let hosts: Vec<_> = view.specs.keys().cloned().collect();
    let lists = left_behind(&hosts, view, &view.further_answers);
    let list = lists.iter().find(|list| list.has_quorum_that(Sign::Listens))?;
    Some(list.showing(Sign::Listens).cloned().collect())
}

/// The voters of the hosts' old cluster that the inventory lacks.
pub fn outsiders(view: &View) -> Vec<Member> {
    let mut all = Vec::new();
    for list in old_lists(view) {
        let is_claimed = |voter: &Member| claimant(voter, view).is_some();
        let (own, others): (Vec<_>, Vec<_>) = list.voters.into_iter().partition(is_claimed);
        for voter in others.into_iter().filter(|_| !own.is_empty()) {
            if all.iter().all(|known: &Member| known.peer_urls != voter.peer_urls) {
                all.push(voter);
            }
        }
    }
    all
}

/// The members whose peer ports are worth trying from the hosts: the outsiders, and the members of
/// which a host may only be a clone.
pub fn members_to_try(view: &View) -> Vec<Member> {
    if view.has_quorum() == Some(true) || view.has_container_peers() {
        return Vec::new();
    }
    let mut all = outsiders(view);
    all.extend(possible_originals(view));
    all
}

/// The members of which a host has the files but not the address, while the inventory lacks others.
pub fn possible_originals(view: &View) -> Vec<Member> {
    if outsiders(view).is_empty() {
        return Vec::new();
    }
    let mut all: Vec<_> = old_lists(view).into_iter().flat_map(|list| list.voters).collect();
    all.retain(|voter| {
        claimant(voter, view).is_some_and(|spec| tie(voter, spec, view) < Some(Tie::Address))
    });
    all
}

struct OldList {
    voters: Vec<Member>,
    source: String,
    /// A blank host may have the address of a machine that is long gone, as in disaster recovery.
    may_be_of_predecessor: bool,
}

/// The newest member list. Without one, all other lists count, although they may be outdated.
fn old_lists(view: &View) -> Vec<OldList> {
    // A run compares the members in pods with their StatefulSet.
    if !view.platform().has_own_host() {
        return Vec::new();
    }
    // A member that has never started has no name, no data, and no quorum without the others.
    let list = |source: String, members: &[Member]| OldList {
        voters: (members.iter())
            .filter(|member| view.votes.is_voter(member) && !member.name.is_empty())
            .cloned()
            .collect(),
        source,
        may_be_of_predecessor: false,
    };
    let current = view.member_list();
    if let Some(members) = current.filter(|all| !all.iter().all(Member::has_default_peer_url)) {
        return vec![list("the member list".to_owned(), members)];
    }

    let mut lists = Vec::new();
    let mut is_configured = false;
    for host in view.specs.keys() {
        if let Some(stored) = view.stored_data(host) {
            lists.push(list(format!("the disk of {host}"), stored.named_members()));
        }
        if let Some(installation) = view.installation_on_host(host) {
            let settings = installation.start_settings();
            is_configured |= has_member_settings(&settings);
            let source = format!("the configuration of {host}");
            lists.push(list(source, &founders(&settings)));
        }
    }
    for copy in found::in_state(view, CopyState::is_recoverable) {
        lists.push(list(copy.source.to_string(), &copy.database.members));
    }
    lists.retain(|list| list.voters.len() > 1);

    // The configuration of a cluster's first member names no other, so only a backup tells of them.
    let is_only_list = is_configured && lists.is_empty();
    lists.extend(view.snapshots.values().map(|snapshot| OldList {
        may_be_of_predecessor: !is_only_list,
        ..list("the snapshot".to_owned(), &snapshot.members)
    }));
    lists
}

/// How a host is the one of a listed member. A name isn't enough.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    /// It has the member's files, but not its address: it has moved, is behind NAT or a proxy, or is a
    /// clone.
    Former,
    Current,
}

fn claimant<'a>(member: &Member, view: &'a View) -> Option<&'a MemberSpec> {
    let mut specs = view.specs.values();
    specs.find(|spec| claim(member, spec, view).is_some())
}

fn claim(member: &Member, spec: &MemberSpec, view: &View) -> Option<Claim> {
    // One host can have several members, on different ports.
    let urls = member.peer_urls.iter();
    let urls: Vec<_> = urls
        .filter_map(|url| EndpointUrl::parse(url))
        .filter(|url| url.port == spec.peer_port || member.name == spec.name)
        .collect();
    let addresses = || urls.iter().filter_map(EndpointUrl::ip);
    let own = view.facts(&spec.host).map(|facts| &facts.addresses);
    let has_address = urls.iter().any(|url| url.host == spec.peer_address())
        || addresses().any(|ip| !ip.is_loopback() && own.is_some_and(|own| own.contains(&ip)));
    if has_address || tie(member, spec, view) >= Some(Tie::Settings) {
        return Some(Claim::Current);
    }

    let wal = view.stored_data(&spec.host).and_then(|data| data.log.as_ref());
    let has_wal = wal.is_some_and(|wal| wal.member_id != 0 && wal.member_id == member.id);
    let had_address = addresses().any(|ip| spec.former_addresses.contains(&ip));
    // Behind a proxy, a member advertises a URL at which it doesn't listen.
    let settings = view.installation_on_host(&spec.host).and_then(|found| found.current_settings());
    let mut advertised =
        settings.into_iter().flat_map(|all| all.list("initial-advertise-peer-urls"));
    let advertises_it =
        advertised.any(|url| !is_loopback(url) && member.peer_urls.iter().any(|own| own == url));
    (has_wal || had_address || advertises_it).then_some(Claim::Former)
}

/// None if the original still runs elsewhere, so that the host is a clone. Only the original's own answer
/// shows that: an open port may be a proxy's, which accepts connections for a member that is down.
fn proven_claim(
    member: &Member,
    spec: &MemberSpec,
    view: &View,
    further: &FurtherAnswers,
) -> Option<Claim> {
    let claim = claim(member, spec, view)?;
    let own = view.cluster.members.get(&spec.host);
    let is_original = |status: &MemberStatus| {
        let mut listed = status.members.iter().flatten();
        let is_member = match member.id {
            // Settings have no IDs.
            0 => listed.any(|one| one.id == status.member_id && one.name == member.name),
            id => id == status.member_id,
        };
        // A proxy may also lead to the host itself.
        let is_other_process = own.is_some_and(|own| {
            own.is_down() || (status.leader != 0 && own.status().is_some_and(|own| own.leader == 0))
        });
        is_member && is_other_process
    };
    let is_heard = further.heard_as_peers.iter().any(|one| one.peer_urls == member.peer_urls);
    let is_clone = further.original_of(member).is_some_and(is_original)
        || (is_heard && own.is_some_and(MemberProbe::is_down));
    (!is_clone).then_some(claim)
}

/// Whether the run restores a snapshot in a network that has none of the listed hosts. Even a closed
/// port shows that a host is there.
fn is_drill(list: &OldList, view: &View) -> bool {
    let mut attempts = list.voters.iter().flat_map(|voter| view.peer_connections(voter));
    let mut snapshots = view.snapshots.values();
    snapshots.any(|snapshot| !snapshot.members.is_empty())
        && !attempts.any(|result| matches!(result, Connect::Accepted | Connect::Refused))
}

/// The members of the working clusters that have none of the run's members, as after a removal.
fn neighbors<'a>(
    view: &'a View,
    further: &'a FurtherAnswers,
    is_stopped: &dyn Fn(&Member) -> bool,
) -> Vec<&'a Member> {
    let on_hosts = view.cluster.serving().map(|(_, status)| status);
    let outsiders = further.outsiders.iter().filter_map(|(_, one)| one.status());
    let led = on_hosts.chain(outsiders).filter(|one| one.leader != 0);
    let lists = led.filter_map(|status| status.members.as_deref());
    let apart = lists.filter(|list| !list.iter().any(is_stopped));
    apart.flatten().collect()
}

/// None if the voter's host shows that it is down.
fn sign(voter: &Member, view: &View, further: &FurtherAnswers) -> Option<Sign> {
    let probe = match claimant(voter, view) {
        Some(spec) => view.cluster.members.get(&spec.host),
        None => further.answer_of(voter),
    };
    // Settings have no IDs.
    let is_voter = |status: &MemberStatus| [0, status.member_id].contains(&voter.id);
    Some(match probe {
        Some(probe) if probe.is_down() => return None,
        Some(MemberProbe::Serving(status)) if status.leader != 0 && is_voter(status) => {
            Sign::HasLeader
        }
        Some(MemberProbe::Silent { cause: SilentCause::Denied, .. }) => Sign::HasLeader,
        Some(MemberProbe::Serving(_)) => Sign::Listens,
        Some(probe) if probe.has_no_leader() => Sign::Listens,
        Some(MemberProbe::Silent { .. }) | None if view.accepts_peers(voter) => Sign::Listens,
        Some(MemberProbe::Silent { .. }) | None => Sign::Silent,
    })
}

/// The inventory's host of a voter, even if that host is unreachable.
pub fn host_in_inventory<'v>(voter: &Member, view: &'v View) -> Option<&'v HostName> {
    // Only its name can tie a host that is off to a member at another address.
    let by_name = || host_of(voter, view).filter(|spec| !view.answers(&spec.host));
    Some(&claimant(voter, view).or_else(by_name)?.host)
}

/// The inventory's other hosts on which a member may run. A list that was read may be too old to have it.
pub fn silent_hosts<'v>(stopped: &[HostName], view: &'v View) -> Vec<&'v HostName> {
    if !view.platform().has_own_host() {
        return Vec::new();
    }
    let probes = view.cluster.members.iter();
    probes
        .filter(|(host, probe)| {
            !stopped.contains(host) && probe.status().is_none() && !probe.is_down()
        })
        .map(|(host, _)| host)
        .collect()
}
