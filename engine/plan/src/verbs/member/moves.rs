//! The part of `update-member` that concerns hosts: whether a member can be reached at its new URLs,
//! and which settings follow.

use std::net::{IpAddr, Ipv4Addr};

use runbook_model::endpoint_url::EndpointUrl;
use runbook_model::facts::{Connect, Endpoint, EtcdProcess, Listener, ProbeRequest};
use runbook_model::guard::listed_member;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::ClientMove;
use runbook_model::view::{Needs, View};

use crate::error::PlanResult;
use crate::select::may_have_api_server;
use crate::verbs::{VerbContext, refuse};

/// Where peers reach a member, if the inventory wants it elsewhere.
pub(in crate::verbs) fn old_peer_endpoint(spec: &MemberSpec, view: &View) -> Option<Endpoint> {
    let listed = listed_member(&spec.host, view)
        .filter(|listed| !listed.peer_urls.contains(&spec.peer_url()))?;
    listed.peer_endpoint().filter(|old| *old != spec.peer_endpoint())
}

/// All members' hosts try the new endpoints, also those whose members stay.
pub(crate) fn needs_after(view: &View) -> Needs {
    let moving = view.specs.values().filter(|spec| old_peer_endpoint(spec, view).is_some());
    let of_peers: Vec<_> = moving.map(MemberSpec::peer_endpoint).collect();
    let mut needs = Needs::default();
    for host in view.specs.keys() {
        let mut endpoints = of_peers.clone();
        let tried =
            (view.specs.values()).filter(|spec| spec.may_move && tries_client_port(host, spec));
        endpoints.extend(tried.map(MemberSpec::client_endpoint));
        let request =
            ProbeRequest { routes: endpoints.clone(), endpoints, ..ProbeRequest::default() };
        needs.hosts.insert(host.clone(), request);
    }
    needs
}

/// A host behind NAT may not reach its own public address, so the other hosts try it instead.
fn tries_client_port(host: &HostName, spec: &MemberSpec) -> bool {
    (*host == spec.host) == spec.listen_address.is_none()
}

/// Refuses URLs that wouldn't lead to the member. Returns notes for the reviewer.
pub(in crate::verbs) fn check(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
) -> PlanResult<Vec<String>> {
    let mut notes = Vec::new();
    match check_endpoints(context, spec) {
        Err(error) if context.follows_program || context.facts.files.contains_key("/etc/hosts") => {
            notes.push(format!(
                "{}; the move fails unless an earlier step changes that",
                error.kind
            ));
        }
        checked => checked?,
    }
    notes.extend(spec.before_move().filter(|_| spec.may_move).map(|old| {
        format!(
            "clients of `{}`, such as Prometheus, have to change from {} to {}",
            spec.host,
            old.client_url(),
            spec.client_url()
        )
    }));
    Ok(notes)
}

fn check_endpoints(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    if let Some(old) = spec.before_move().filter(|_| spec.may_move) {
        let callers = context.member_hosts().into_iter();
        let callers: Vec<_> = callers.filter(|host| tries_client_port(host, spec)).collect();
        check_endpoint(context, &old.client_endpoint(), &spec.client_endpoint(), &callers)?;
    }
    if let Some(old) = old_peer_endpoint(spec, context.view) {
        let mut callers = context.member_hosts();
        callers.retain(|host| *host != spec.host || context.call.run.members.len() == 1);
        check_endpoint(context, &old, &spec.peer_endpoint(), &callers)?;
    }
    Ok(())
}

fn check_endpoint(
    context: &VerbContext<'_>,
    old: &Endpoint,
    new: &Endpoint,
    callers: &[HostName],
) -> PlanResult<()> {
    let host = context.call.host;
    let view = context.observed;
    let name = &new.address;
    if let Some(Some(listener)) =
        context.facts.ports.get(&new.port).filter(|_| old.port != new.port)
        && let Some(user) = other_use(context, listener, new)
    {
        return refuse(
            format!("port {} on `{host}` is in use by {user}", new.port),
            "choose another port, or free this one",
        );
    }
    for (caller, facts) in callers.iter().filter_map(|caller| Some((caller, view.facts(caller)?))) {
        let connect = facts.endpoints.get(&new.to_string());
        let address = name.parse().ok().or_else(|| facts.routes.get(&new.to_string())?.address);
        let own = &context.facts.addresses;
        let is_foreign = |address: &IpAddr| {
            let is_of_other =
                view.hosts.values().flatten().any(|other| other.addresses.contains(address));
            // A translated address leads to the host, although the host doesn't have it.
            let may_be_translated = connect == Some(&Connect::Accepted) && !is_of_other;
            old.address != *name
                && !own.is_empty()
                && !own.contains(address)
                && !address.is_loopback()
                && !may_be_translated
        };
        match (address, connect) {
            (Some(address), _) if is_foreign(&address) => {
                let behind = if address.to_string() == *name {
                    String::new()
                } else {
                    format!(", which {name} resolves to on `{caller}`")
                };
                return refuse(
                    format!("`{host}` doesn't have the address {address}{behind}"),
                    "add that address to the host first, or correct `etcd_address` or `etcd_peer_address`",
                );
            }
            (_, Some(Connect::Unresolved)) => {
                return refuse(
                    format!("{name} doesn't resolve on `{caller}`"),
                    "add the name to DNS, or to /etc/hosts on all members' hosts; or correct `etcd_address` or `etcd_peer_address`",
                );
            }
            (_, Some(Connect::Failed { .. } | Connect::Rejected | Connect::Silent { .. })) => {
                return refuse(
                    format!("`{caller}` can't reach `{host}` at {new}"),
                    "allow that TCP traffic in firewalls and routes first",
                );
            }
            (_, None | Some(Connect::Accepted | Connect::Refused | Connect::NotTried { .. })) => {}
        }
    }
    Ok(())
}

/// What would keep the member from listening there after its restart.
fn other_use(context: &VerbContext<'_>, listener: &Listener, new: &Endpoint) -> Option<String> {
    let urls_on_port = |process: &EtcdProcess, flags: &[&str]| -> Vec<EndpointUrl> {
        let urls = flags.iter().flat_map(|flag| process.settings.value(flag).split(','));
        urls.filter_map(EndpointUrl::parse).filter(|url| url.port == new.port).collect()
    };
    let moved = ["listen-client-urls", "listen-peer-urls"];
    let kept = ["listen-metrics-urls", "listen-client-http-urls"];
    let own = context.observed.member_process(context.call.host);
    if own.is_some_and(|own| !urls_on_port(own, &kept).is_empty()) {
        return Some("the member's own metrics or HTTP listener".to_owned());
    }
    if own.is_some_and(|own| !urls_on_port(own, &moved).is_empty()) {
        return None;
    }
    // Another etcd may have the same port on another address. A member also listens on 127.0.0.1.
    let is_elsewhere = |url: &EndpointUrl| {
        let addresses = url.ip().zip(new.address.parse::<IpAddr>().ok());
        addresses.is_some_and(|(theirs, wanted)| {
            theirs != wanted && theirs != Ipv4Addr::LOCALHOST && !theirs.is_unspecified()
        })
    };
    let others = context.facts.etcd_processes.iter();
    let urls: Vec<_> =
        others.flat_map(|other| urls_on_port(other, &[moved, kept].concat())).collect();
    if !urls.is_empty() && urls.iter().all(is_elsewhere) {
        return None;
    }
    Some(format!("`{}` (process {})", listener.command, listener.pid))
}

/// The member at its old client URL, unless an earlier `update-member` has moved it.
pub(super) fn unmoved(context: &VerbContext<'_>) -> Option<MemberSpec> {
    context.view.specs.get(context.call.host)?.before_move()
}

pub(super) fn client_move(context: &VerbContext<'_>, spec: &MemberSpec) -> Option<ClientMove> {
    let from = spec.runs_at.clone().filter(|_| unmoved(context).is_none())?;
    let to = spec.client_endpoint();
    Some(ClientMove {
        listen_address: spec
            .listen_address
            .or_else(|| own_address(context, &to.address))
            .or_else(|| own_address(context, &from.address))
            .unwrap_or(Ipv4Addr::UNSPECIFIED.into()),
        keeps_loopback: may_have_api_server(&spec.host, Some(context.observed)),
        from,
        to,
    })
}

/// The host's address behind a name. On the host itself, its name may resolve to a loopback address.
fn own_address(context: &VerbContext<'_>, name: &str) -> Option<IpAddr> {
    let routes = context.observed.hosts.values().flatten().flat_map(|facts| &facts.routes);
    let mut resolved = routes
        .filter(|(endpoint, _)| endpoint.starts_with(&format!("{name}:")))
        .filter_map(|(_, route)| route.address);
    name.parse().ok().or_else(|| {
        resolved.find(|address| context.facts.addresses.contains(address) && !address.is_loopback())
    })
}
