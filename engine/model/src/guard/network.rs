//! Guards about the network between members' hosts.
//!
//! The peer ports have to be checked before etcd listens on them, so "connection refused" counts as
//! reachable. The price is that a firewall which rejects with a TCP reset passes, too. A running
//! member may log each attempt as `rejected connection`.

use std::collections::BTreeMap;

use runbook_etcd::variable_of;

use super::Verdict;
use super::check::{CheckResult, combine, holds, unknown, violated_help, why_unknown};
use super::needs::peers;
use crate::client_path::{ClosedPort, closed_client_ports};
use crate::facts::{Connect, Endpoint};
use crate::host::{HostName, MemberSpec};
use crate::view::View;

/// Checks every host against every other host's peer port. A refused connection proves the path as
/// well as an accepted one.
pub(super) fn peers_reachable(members: &[HostName], view: &View) -> Verdict {
    let mut results = Vec::new();
    let mut refused = 0;
    // The hosts that can't connect to each endpoint, for the help text.
    let mut blocked: BTreeMap<(String, &HostName), Vec<String>> = BTreeMap::new();
    let mut unresolved = Vec::new();
    for from in members {
        let (Some(spec), Some(facts)) = (view.specs.get(from), view.facts(from)) else {
            results.push(CheckResult::unknown(why_unknown(from, view)));
            continue;
        };
        for (to, endpoint) in peers(spec, members, &view.specs) {
            let connect = facts.endpoints.get(&endpoint.to_string());
            refused += usize::from(connect == Some(&Connect::Refused));
            let result = check_path(from, to, &endpoint, connect);
            if connect == Some(&Connect::Unresolved) {
                unresolved.push(format!("{} on `{from}`", endpoint.address));
            } else if matches!(result, CheckResult::Failed(_)) {
                let hosts = blocked.entry((endpoint.to_string(), to)).or_default();
                hosts.push(format!("`{from}`"));
            }
            results.push(result);
        }
    }
    if results.is_empty() && members.len() > 1 {
        return holds("not tried: the members' containers have networks of their own");
    }
    if results.is_empty() {
        return holds("there is no other host to reach");
    }
    match combine(results, "paths between the hosts are open") {
        Verdict::Holds { observed } if refused > 0 => {
            holds(format!("{observed}, {refused} to ports that nothing listens on"))
        }
        Verdict::Violated { observed, .. } if !unresolved.is_empty() => violated_help(
            observed,
            format!("make these names resolve, in DNS or in /etc/hosts: {}", unresolved.join(", ")),
        ),
        Verdict::Violated { observed, .. } => {
            let mut traffic: Vec<_> = blocked
                .iter()
                .map(|((endpoint, to), from)| {
                    format!("TCP to {endpoint} on `{to}` from {}", from.join(", "))
                })
                .collect();
            for ClosedPort { host, endpoint, .. } in closed_client_ports(view) {
                traffic.push(format!("TCP to {endpoint} on `{host}` from your clients"));
            }
            violated_help(
                observed,
                format!("allow this traffic in firewalls and routes: {}", traffic.join("; ")),
            )
        }
        other => other,
    }
}

/// etcd's tuning guide asks for a heartbeat of about one round trip, and an election timeout of at
/// least ten.
pub(super) fn latency_fits(members: &[HostName], view: &View) -> Verdict {
    let specs = || members.iter().filter_map(|host| view.specs.get(host));
    let mut trips = Vec::new();
    for spec in specs() {
        for (to, endpoint) in peers(spec, members, &view.specs) {
            let route =
                view.facts(&spec.host).and_then(|facts| facts.routes.get(&endpoint.to_string()));
            trips.push((route.and_then(|route| route.round_trip_ms), &spec.host, to));
        }
    }
    let shortest = |flag, default| {
        specs().map(|spec| timing(spec, flag, view).unwrap_or(default)).min().unwrap_or(default)
    };
    let heartbeat = shortest("heartbeat-interval", 100);
    let election = shortest("election-timeout", 1000);
    let limit = heartbeat.min(election / 10);
    match (trips.iter().min(), trips.iter().max()) {
        (_, Some((Some(ms), from, to))) if *ms > limit => {
            let advised = (ms + ms / 10).next_multiple_of(50);
            violated_help(
                format!(
                    "a round trip from `{from}` to `{to}` takes {ms} ms, with `heartbeat-interval={heartbeat}` and `election-timeout={election}`"
                ),
                format!(
                    "set ETCD_HEARTBEAT_INTERVAL={advised} and ETCD_ELECTION_TIMEOUT={} in `etcd_extra`; `configure.etcdrb` applies them to a running cluster",
                    advised * 10
                ),
            )
        }
        (Some((None, from, to)), _) => {
            unknown(format!("the round trip from `{from}` to `{to}` couldn't be measured"))
        }
        (Some(_), _) => holds(format!("no round trip takes more than {limit} ms")),
        (None, _) => holds("there is no other host to measure"),
    }
}

/// A setting in milliseconds: as the member runs with it, or else as the inventory has it.
fn timing(spec: &MemberSpec, flag: &str, view: &View) -> Option<u64> {
    let text = match view.member_process(&spec.host) {
        Some(process) => process.settings.get(flag)?,
        None => &spec.extra.iter().rfind(|(name, _)| *name == variable_of(flag))?.1,
    };
    text.parse().ok()
}

/// Why a host can't connect to a member's peer port, if that was tried and is so.
pub fn blocked_path(
    from: &HostName,
    to: &HostName,
    endpoint: &Endpoint,
    view: &View,
) -> Option<String> {
    let connect = view.facts(from)?.endpoints.get(&endpoint.to_string());
    match check_path(from, to, endpoint, connect) {
        CheckResult::Failed(why) => Some(why),
        CheckResult::Passed | CheckResult::Unknown { .. } => None,
    }
}

fn check_path(
    from: &HostName,
    to: &HostName,
    endpoint: &Endpoint,
    connect: Option<&Connect>,
) -> CheckResult {
    let path = format!("from `{from}` to `{to}` at {endpoint}");
    match connect {
        Some(Connect::Accepted | Connect::Refused) => CheckResult::Passed,
        Some(Connect::Rejected) => CheckResult::Failed(format!(
            "{path}: a firewall rejects the connection (ICMP port unreachable, which a closed port doesn't send)"
        )),
        Some(Connect::Silent { limit_s }) => {
            CheckResult::Failed(format!("{path}: no response within {limit_s} s"))
        }
        Some(Connect::Unresolved) => {
            CheckResult::Failed(format!("{path}: the name doesn't resolve"))
        }
        Some(Connect::Failed { why }) => CheckResult::Failed(format!("{path}: {why}")),
        Some(Connect::NotTried { why }) => CheckResult::unknown(format!("{path}: {why}")),
        None => CheckResult::unknown(format!("{path}: not tried")),
    }
}
