//! Which voters are healthy. For those that can't be queried, that may be unknown.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::{host_of, member_text};
use crate::cluster::{Member, MemberProbe, SilentCause};
use crate::host::HostName;
use crate::quorum::{Quorum, quorum};
use crate::view::{Coverage, View};

impl View {
    /// The cluster's voters, or the inventory's members if there is no member list.
    pub fn quorum(&self) -> Quorum {
        let voters = self.member_list().map_or(self.specs.len(), |listed| {
            listed.iter().filter(|m| self.votes.is_voter(m)).count()
        });
        let healthy = self.cluster.serving();
        let healthy = healthy.filter(|(_, s)| self.votes.is_healthy_voter(s));
        // Members of different clusters don't add up, and two names may lead to the same member.
        let members: BTreeSet<_> = healthy.map(|(_, s)| (s.cluster_id, s.member_id)).collect();
        let ids: Vec<_> = members.iter().map(|(cluster_id, _)| *cluster_id).collect();
        let sizes = ids.iter().map(|id| ids.iter().filter(|other| *other == id).count());
        let healthy = sizes.max().unwrap_or(0).min(voters);
        Quorum { voters, healthy, unknown: unknown(self).len().min(voters - healthy) }
    }

    /// Counts the members as down that run another cluster than a majority with quorum, if one of
    /// them is `leaving`. The cluster already does without them.
    pub(super) fn without_strays(&self, leaving: &[HostName]) -> Cow<'_, Self> {
        let mut view = Cow::Borrowed(self);
        let main = self.cluster.main_cluster_id();
        let is_stray = |host: &&HostName| {
            let status = self.cluster.status(host);
            status.is_some_and(|status| {
                Some(status.cluster_id) != main || self.cluster.has_twin(status)
            }) && self.quorum().holds()
        };
        let is_repair = leaving.iter().any(|host| is_stray(&host));
        for host in self.specs.keys().filter(|host| is_repair && is_stray(host)) {
            let cause = SilentCause::Down;
            let detail = "it runs another cluster".to_owned();
            let members = &mut view.to_mut().cluster.members;
            members.insert(host.clone(), MemberProbe::Silent { cause, detail });
        }
        view
    }

    /// Whether no inventory, member or disk says how many voters there are.
    pub fn lacks_voters(&self) -> bool {
        self.coverage != Coverage::AllMembers && self.member_list().is_none()
    }

    /// Whether a member reports a leader although too few voters are left. Either the member is
    /// about to notice, or the count is wrong.
    pub fn has_stale_leader(&self) -> bool {
        self.quorum().is_lost() && self.cluster.led_member().is_some() && !self.cluster.is_split()
    }

    /// The members that report a leader, if quorum depends on members that didn't answer.
    pub fn unconfirmed_led_members(&self) -> Vec<HostName> {
        let seen = self.quorum();
        let mut probes = self.cluster.members.values();
        let is_any_silent = probes.any(|probe| matches!(probe, MemberProbe::Silent { .. }));
        if seen.holds() || seen.is_lost() || !is_any_silent {
            return Vec::new();
        }
        let led = self.cluster.serving().filter(|(_, s)| s.leader != 0);
        led.map(|(host, _)| host.clone()).collect()
    }

    /// None if too few members could be checked.
    pub fn has_quorum(&self) -> Option<bool> {
        let current = self.quorum();
        let is_lost = (current.is_lost() && !self.has_stale_leader()) || self.cluster.is_split();
        (!self.lacks_voters() && (is_lost || current.holds())).then_some(!is_lost)
    }
}

/// The state of a host's member, the healthiest last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MemberHealth {
    /// It is down, or has no leader.
    Unhealthy,
    /// It couldn't be queried, and isn't known to be down.
    Unknown,
    /// It answers and has a leader.
    Healthy,
}

pub(super) fn health(host: &HostName, view: &View) -> MemberHealth {
    match view.cluster.members.get(host) {
        Some(MemberProbe::Serving(s)) if view.votes.is_healthy_voter(s) => MemberHealth::Healthy,
        Some(MemberProbe::Serving(_)) => MemberHealth::Unhealthy,
        Some(probe) if probe.is_down() || probe.has_no_leader() => MemberHealth::Unhealthy,
        _ => MemberHealth::Unknown,
    }
}

/// Voters whose health is unknown.
pub(super) fn unknown(view: &View) -> Vec<String> {
    let is_unknown = |host: &HostName| health(host, view) == MemberHealth::Unknown;
    let name = |host: &HostName| format!("`{host}`");
    let Some(listed) = view.member_list() else {
        let hosts = view.specs.keys().filter(|host| is_unknown(host));
        return hosts.map(name).collect();
    };
    let answered: BTreeSet<u64> = view.cluster.serving().map(|(_, s)| s.member_id).collect();
    let silent = listed.iter().filter(|m| view.votes.is_voter(m) && !answered.contains(&m.id));
    silent
        .filter_map(|member| match host_of(member, view) {
            Some(spec) => is_unknown(&spec.host).then(|| name(&spec.host)),
            None => Some(member_text(member, None)),
        })
        .collect()
}

/// Voters that aren't in the inventory, and so weren't queried.
pub(super) fn strangers(view: &View) -> Vec<&Member> {
    let answered: BTreeSet<u64> = view.cluster.serving().map(|(_, s)| s.member_id).collect();
    let listed = view.member_list().unwrap_or_default().iter();
    listed
        .filter(|m| {
            view.votes.is_voter(m) && !answered.contains(&m.id) && host_of(m, view).is_none()
        })
        .collect()
}

/// How to get an answer from the members that can't be queried, if there is one clear fix.
pub(super) fn query_help(view: &View) -> Option<&'static str> {
    let probes = view.cluster.members.values();
    let mut causes = probes.filter_map(|probe| match probe {
        MemberProbe::Silent { cause, .. } => Some(*cause),
        MemberProbe::Serving(status) => status.denied.as_ref().map(|_| SilentCause::Denied),
    });
    causes.find_map(SilentCause::help)
}

/// A quorum as text; `are_healthy`: `members healthy`.
pub(super) fn count(observed: Quorum, are_healthy: &str) -> String {
    let unknown = match observed.unknown {
        0 => String::new(),
        n => format!(", {n} unknown"),
    };
    format!(
        "{} of {} {are_healthy}{unknown}, {} needed for quorum",
        observed.healthy,
        observed.voters,
        quorum(observed.voters)
    )
}
