//! Whether clients can reach a member's client port.
//!
//! The control node falls back to SSH, so its own requests succeed behind a firewall that blocks every
//! client. The other members' hosts stand in for the clients. A firewall may admit only the real
//! clients, so a closed port is never more than a warning.
//!
//! Runs that check the peer ports also try the client ports, and `status` tries those of members
//! that it only reached through SSH. Nothing is tried in a cluster of one member, on a loopback
//! address, or from a host that lacks `bash` or `timeout`.

use std::collections::BTreeMap;

use crate::endpoint_url::is_loopback;
use crate::facts::{Connect, Endpoint};
use crate::guard::{blocked_path, peers};
use crate::host::{HostName, MemberSpec};
use crate::view::View;

/// The other members, each with the address that it advertises to clients on other hosts.
pub fn client_ports<'a>(
    spec: &'a MemberSpec,
    members: &'a [HostName],
    specs: &'a BTreeMap<HostName, MemberSpec>,
) -> impl Iterator<Item = (&'a HostName, Endpoint)> {
    let others = peers(spec, members, specs).map(|(host, _)| (host, &specs[host]));
    others
        .filter(|(_, other)| other.address != spec.address && !is_loopback(&other.client_url()))
        .map(|(host, other)| (host, other.client_endpoint()))
}

/// A client port to which every attempt has failed.
pub struct ClosedPort<'a> {
    pub host: &'a HostName,
    pub endpoint: Endpoint,
    /// One line for each host that has tried.
    pub attempts: Vec<String>,
}

pub fn closed_client_ports(view: &View) -> Vec<ClosedPort<'_>> {
    let specs = view.specs.values();
    specs.filter_map(|spec| closed_port(spec, view)).collect()
}

fn closed_port<'a>(spec: &'a MemberSpec, view: &View) -> Option<ClosedPort<'a>> {
    let status = view.cluster.status(&spec.host);
    if status.is_some_and(|status| !status.is_tunneled) || is_open(spec, view) {
        return None;
    }
    // A host that is down blocks every port.
    view.facts(&spec.host)?;

    let endpoint = spec.client_endpoint();
    let others = view.specs.keys().filter(|from| **from != spec.host);
    let attempts = others.filter_map(|from| blocked_path(from, &spec.host, &endpoint, view));
    let attempts: Vec<_> = attempts.collect();
    (!attempts.is_empty()).then_some(ClosedPort { host: &spec.host, endpoint, attempts })
}

/// A refused connection proves the path as well as an accepted one.
fn is_open(spec: &MemberSpec, view: &View) -> bool {
    let endpoint = spec.client_endpoint().to_string();
    let others = view.specs.keys().filter(|from| **from != spec.host);
    let mut attempts = others.filter_map(|from| view.facts(from)?.endpoints.get(&endpoint));
    attempts.any(|attempt| matches!(attempt, Connect::Accepted | Connect::Refused))
}

/// What lets clients reach the `closed` ports.
pub fn task_to_open(closed: &[ClosedPort<'_>]) -> String {
    let endpoints: Vec<_> = closed.iter().map(|one| one.endpoint.to_string()).collect();
    format!(
        "allow TCP from your clients to {} in firewalls and routes, unless they are admitted already",
        endpoints.join(", ")
    )
}

/// One sentence about all closed ports. It names the open ones, because a new member should match them.
pub fn client_port_warning(view: &View) -> Option<String> {
    let closed = closed_client_ports(view);
    if closed.is_empty() {
        return None;
    }
    let blocked: Vec<_> = closed.iter().map(|one| one.host.as_str()).collect();
    let open = view.specs.values().filter(|spec| is_open(spec, view));
    let open: Vec<_> = open.map(|spec| spec.host.as_str()).collect();
    let comparison = if open.is_empty() {
        String::new()
    } else {
        format!(", although they can reach that of {}", open.join(", "))
    };
    Some(format!(
        "the other members' hosts can't reach the client port of {}{comparison}: {}",
        blocked.join(", "),
        task_to_open(&closed)
    ))
}

/// Behind NAT, a member starts and looks healthy whatever address it advertises.
pub fn listener_warnings(view: &View) -> impl Iterator<Item = String> {
    view.specs.values().filter_map(|spec| {
        let listener = spec.listen_address?;
        let MemberSpec { host, address, .. } = spec;
        let status = view.cluster.status(host);
        if is_loopback(&spec.client_url()) {
            None
        } else if listener.is_loopback() {
            Some(format!(
                "`etcd_nat_listen_address` of {host} is {listener}, which other hosts can't reach: unless a proxy there forwards {address}, set it to the host's private address"
            ))
        } else if view.specs.len() == 1 && status.is_none_or(|status| status.is_tunneled) {
            Some(format!(
                "not checked: whether {address} leads to {host}, because no other member can try it; connect to it from a client"
            ))
        } else {
            None
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_behind_nat_is_not_taken_on_trust() {
        for (members, listener, expected) in [
            (1, "", None),
            (1, "0.0.0.0", Some("not checked")),
            (3, "0.0.0.0", None),
            (3, "127.0.0.1", Some("`etcd_nat_listen_address`")),
        ] {
            let mut view = View::default();
            for number in 1..=members {
                let spec = MemberSpec {
                    host: HostName::new(format!("etcd{number}")),
                    address: format!("203.0.113.{number}"),
                    listen_address: listener.parse().ok(),
                    ..MemberSpec::default()
                };
                view.specs.insert(spec.host.clone(), spec);
            }
            let warning = listener_warnings(&view).next();
            assert_eq!(warning.is_some(), expected.is_some(), "{warning:?}");
            assert!(warning.unwrap_or_default().starts_with(expected.unwrap_or_default()));
        }
    }
}
