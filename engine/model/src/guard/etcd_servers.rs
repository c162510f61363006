//! Whether the API servers are configured with the cluster's members.

use super::Verdict;
use super::check::{CheckResult, combine, holds, table, unknown, violated, why_unknown};
use super::host_of;
use super::membership::{member_text, no_member_list, several_clusters};
use crate::cluster::Member;
use crate::endpoint_url::{EndpointUrl, is_same};
use crate::facts::EtcdServers;
use crate::host::{HostName, MemberSpec};
use crate::installation::{ApiServerLink, api_server_link};
use crate::view::View;

/// A voter, and where clients find it.
pub(super) struct Voter<'a> {
    member: &'a Member,
    pub host: Option<&'a HostName>,
    urls: Vec<String>,
}

/// An API server with other endpoints asks members that are gone, or loses etcd too early.
pub(super) fn matching(apis: &[HostName], view: &View) -> Verdict {
    if apis.is_empty() {
        return holds("there are no API servers");
    }
    let Some(members) = view.cluster.membership() else {
        return no_member_list(view);
    };
    if let Some(several) = several_clusters(view) {
        return several;
    }
    let mut voters: Vec<Voter<'_>> =
        members.iter().filter(|m| !m.is_learner).map(|m| voter(m, view)).collect();
    if let Some(voter) = voters.iter().find(|v| v.urls.is_empty()) {
        return unknown(format!("{} reports no client URL yet", member_text(voter.member, None)));
    }
    voters.sort_by(|a, b| a.member.name.cmp(&b.member.name));
    let mut results = Vec::new();
    let mut lines = Vec::new();
    let mut stacked = 0;
    for host in apis {
        let link = match readable_link(host, view) {
            Ok(Some(link)) => link,
            Ok(None) => continue,
            Err(why) => {
                results.push(CheckResult::unknown(why));
                continue;
            }
        };
        let matched = MatchedEndpoints::new(host, link.endpoints(), &voters, view);
        stacked += usize::from(matched.is_stacked(host, &voters));
        let result = matched.check(host, &voters, view);
        if matches!(result, CheckResult::Failed(_)) {
            let flag = link.flag_with(&matched.corrected(&voters));
            lines.push([host.to_string(), link.server.source.clone(), flag]);
        }
        results.push(result);
    }
    if results.is_empty() {
        return holds("no API server uses this cluster");
    }
    let all = format!("API servers name the {} voters", voters.len());
    match combine(results, &all) {
        Verdict::Holds { observed } if stacked > 0 => {
            holds(format!("{observed}, {stacked} of them only the voter on their own host"))
        }
        Verdict::Violated { observed, .. } => {
            let header = ["host", "in", "flag to set"];
            violated(format!("{observed}\n{}", table(header, &lines)))
        }
        other => other,
    }
}

pub(super) fn voter<'a>(member: &'a Member, view: &'a View) -> Voter<'a> {
    let spec = host_of(member, view);
    let mut urls = member.client_urls.clone();
    if urls.is_empty() {
        urls.extend(spec.map(MemberSpec::client_url));
    }
    Voter { member, host: spec.map(|s| &s.host), urls }
}

/// How an API server uses this cluster, if it does, or why that is unknown.
fn readable_link<'a>(host: &HostName, view: &'a View) -> Result<Option<ApiServerLink<'a>>, String> {
    let Some(facts) = view.facts(host) else {
        return Err(why_unknown(host, view));
    };
    match &facts.api_server {
        None => Err(format!("the API server of `{host}` wasn't checked")),
        Some(EtcdServers { source, endpoints, .. }) => match endpoints {
            Ok(_) => Ok(api_server_link(host, view)),
            Err(why) => Err(format!("{source} of `{host}`: {why}")),
        },
    }
}

/// The endpoints of an API server, matched with the voters.
#[derive(Default)]
struct MatchedEndpoints {
    /// Voters by index, each with the endpoint as written.
    correct: Vec<(usize, String)>,
    /// Endpoints that aren't voters.
    foreign: Vec<String>,
    /// Endpoints that may be voters: host names, for example, could be any member.
    unclear: Vec<String>,
}

impl MatchedEndpoints {
    fn new(api: &HostName, endpoints: &[String], voters: &[Voter<'_>], view: &View) -> Self {
        let mut matched = Self::default();
        let mut others = Vec::new();
        for endpoint in endpoints {
            match voters.iter().position(|v| reaches(endpoint, v, api, view)) {
                Some(index) => matched.correct.push((index, endpoint.clone())),
                None => others.push(endpoint.clone()),
            }
        }
        let has_named_voter = matched.missing(voters).any(|v| {
            let mut urls = v.urls.iter().filter_map(|url| EndpointUrl::parse(url));
            urls.any(|url| url.ip().is_none())
        });
        for endpoint in others {
            if is_foreign(&endpoint, has_named_voter, api, view) {
                matched.foreign.push(endpoint);
            } else {
                matched.unclear.push(endpoint);
            }
        }
        matched
    }

    /// The voters that no endpoint reaches.
    fn missing<'v>(&self, voters: &'v [Voter<'v>]) -> impl Iterator<Item = &'v Voter<'v>> {
        let matched: Vec<usize> = self.correct.iter().map(|(index, _)| *index).collect();
        let all = voters.iter().enumerate();
        all.filter(move |(index, _)| !matched.contains(index)).map(|(_, voter)| voter)
    }

    /// kubeadm's stacked topology: each API server uses only the member on its own host.
    fn is_stacked(&self, api: &HostName, voters: &[Voter<'_>]) -> bool {
        let is_local = |(index, _): &(usize, String)| voters[*index].host == Some(api);
        !self.correct.is_empty()
            && self.correct.iter().all(is_local)
            && self.foreign.is_empty()
            && self.unclear.is_empty()
    }

    fn check(&self, api: &HostName, voters: &[Voter<'_>], view: &View) -> CheckResult {
        if self.is_stacked(api, voters) {
            return CheckResult::Passed;
        }
        if self.foreign.is_empty() && !self.unclear.is_empty() {
            return CheckResult::unknown(format!(
                "`{api}` names {}: can't tell which members those are",
                self.unclear.join(", ")
            ));
        }
        let mut wrong = Vec::new();
        if self.unclear.is_empty() {
            let missing = self.missing(voters);
            let missing: Vec<_> = missing.map(|v| member_text(v.member, None)).collect();
            if !missing.is_empty() {
                wrong.push(format!("does not name {}", missing.join(", ")));
            }
        }
        if !self.foreign.is_empty() {
            let foreign: Vec<_> = self.foreign.iter().map(|e| with_member(e, view)).collect();
            wrong.push(format!("names {}, which no voter uses", foreign.join(", ")));
        }
        if wrong.is_empty() {
            return CheckResult::Passed;
        }
        CheckResult::Failed(format!("`{api}` {}", wrong.join(" and ")))
    }

    /// Correct endpoints stay in place; missing ones are appended.
    fn corrected(&self, voters: &[Voter<'_>]) -> Vec<String> {
        let present = self.correct.iter().map(|(index, endpoint)| {
            match EndpointUrl::parse(endpoint) {
                // kubeadm uses the local address for a single local member. In a list, each member
                // has its URL.
                Some(url) if url.is_loopback() => voters[*index].urls[0].clone(),
                _ => endpoint.clone(),
            }
        });
        present.chain(self.missing(voters).map(|v| v.urls[0].clone())).collect()
    }
}

/// Whether an endpoint is a voter's client URL, or reaches it on the API server's own host.
pub(super) fn reaches(endpoint: &str, voter: &Voter<'_>, api: &HostName, view: &View) -> bool {
    if voter.urls.iter().any(|url| is_same(url, endpoint)) {
        return true;
    }
    let local = view.specs.get(api).filter(|_| voter.host == Some(api));
    local.is_some_and(|spec| {
        EndpointUrl::parse(endpoint)
            .is_some_and(|url| url.is_loopback() && url.port == spec.client_port)
    })
}

/// Whether an endpoint that matches no voter can't be one. Host names can resolve to any address,
/// including those of voters that have a name in their URL.
pub(super) fn is_foreign(
    endpoint: &str,
    has_named_voter: bool,
    api: &HostName,
    view: &View,
) -> bool {
    if inventory_member(endpoint, view).is_some() {
        return true;
    }
    let Some(url) = EndpointUrl::parse(endpoint) else {
        return false;
    };
    if url.is_loopback() {
        // On a host without a member, a proxy may listen there.
        return view.specs.contains_key(api);
    }
    url.ip().is_some() && !has_named_voter
}

/// The inventory's member whose client URL this is.
fn inventory_member<'a>(endpoint: &str, view: &'a View) -> Option<&'a MemberSpec> {
    let mut specs = view.specs.values();
    specs.find(|spec| is_same(&spec.client_url(), endpoint))
}

/// An endpoint, and the name of its member in the inventory, if any.
fn with_member(endpoint: &str, view: &View) -> String {
    match inventory_member(endpoint, view) {
        Some(spec) => format!("{endpoint} (`{}`)", spec.name),
        None => endpoint.to_owned(),
    }
}
