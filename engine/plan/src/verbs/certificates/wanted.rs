//! What each member needs of its certificates, whoever issued them, and whether they fall short.

use std::net::IpAddr;
use std::path::Path;

use runbook_model::action::{CertificateNames, CertificateRequest};
use runbook_model::facts::FileKind;
use runbook_model::guard::{certificates, listed_member};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::{SettingsOwner, next_settings};
use runbook_model::peer_tls::peer_checks;
use runbook_model::view::Needs;
use runbook_model::view::View;
use runbook_pki::layout::Layout;
use runbook_pki::{inspect, missing_names};

use super::{CertificateUses, is_created, on_hosts};
use crate::verbs::VerbContext;
use crate::verbs::member::{constraints, moves};
use crate::{member, walk};

/// One request for each member that needs certificates.
pub fn certificate_requests(members: &[MemberSpec], view: &View) -> Vec<CertificateRequest> {
    let requests = members.iter().map(|spec| request(spec, members, view));
    requests.filter(|request| request.server || request.peer).collect()
}

/// Whether the member's host has certificates that another tool issued.
pub fn has_other_certificates(spec: &MemberSpec, view: &View) -> bool {
    on_hosts::are_installed(view, spec)
}

fn request(spec: &MemberSpec, members: &[MemberSpec], view: &View) -> CertificateRequest {
    let uses = CertificateUses::of(spec, members);
    let addresses = addresses(view, spec);
    let mut for_clients = spec.cert_names.clone();
    for_clients.extend(spec.runs_at.iter().map(|old| old.address.clone()));
    let mut for_peers = source_addresses(view, spec);
    for_peers.extend(missing_names(&for_peers, &kept_addresses(view, spec)));
    // A single member has no route to a peer yet, but may dial from this address later.
    let private = spec.private_address().map(|address| address.to_string());
    for_peers.extend(missing_names(&for_peers, private.as_slice()));
    if !uses.peer {
        for_clients.extend(missing_names(&for_clients, &std::mem::take(&mut for_peers)));
    }
    let (ips, dns) = addresses.iter().cloned().partition(|name| name.parse::<IpAddr>().is_ok());
    let shared = |file| {
        shared_names(view, members, file).filter(|_| installed_names(view, spec, file).is_none())
    };
    CertificateRequest {
        name: spec.name.clone(),
        more_server_names: missing_names(&addresses, &for_clients),
        more_peer_names: missing_names(&addresses, &for_peers),
        dns,
        ips,
        server: uses.server,
        peer: uses.peer,
        server_names: on_hosts::names(view, spec, "server.crt").or_else(|| shared("server.crt")),
        peer_names: on_hosts::names(view, spec, "peer.crt")
            .or_else(|| constraints::required_peer_names(view, members, spec))
            .or_else(|| shared("peer.crt")),
        client_names: None,
    }
}

/// The member's address, and those at which its peers still reach it. Certificates that are
/// installed before a member moves must be valid for all of them.
fn addresses(view: &View, spec: &MemberSpec) -> Vec<String> {
    let member = listed_member(&spec.host, view);
    let urls = member.iter().flat_map(|m| &m.peer_urls);
    let own = spec.peer_urls();
    let mut all = vec![spec.address.clone()];
    for address in own.iter().chain(urls).filter_map(|url| member::url_address(url)) {
        if !all.contains(&address) {
            all.push(address);
        }
    }
    all
}

/// The addresses from which the member will dial its peers, where that is new. etcd refuses a peer
/// whose certificate lacks the address that it connects from.
fn source_addresses(view: &View, spec: &MemberSpec) -> Vec<String> {
    let peers = view.specs.values().filter(|other| {
        other.host != spec.host
            && (may_dial_from_elsewhere(view, spec)
                || moves::old_peer_endpoint(other, view)
                    .is_some_and(|old| old.address != other.peer_address()))
    });
    let sources = peers.filter_map(|other| {
        view.facts(&spec.host)?.routes.get(&other.peer_endpoint().to_string())?.source
    });
    let mut all: Vec<_> =
        sources.filter(|source| !source.is_loopback()).map(|source| source.to_string()).collect();
    all.sort();
    all.dedup();
    all
}

/// Whether a member gets its first certificate for peers, on a host with several addresses or behind
/// NAT. A gateway may leave the source address of a connection as it is.
fn may_dial_from_elsewhere(view: &View, spec: &MemberSpec) -> bool {
    let (Ok(own), Some(facts)) = (spec.peer_address().parse::<IpAddr>(), view.facts(&spec.host))
    else {
        return false;
    };
    let is_other = |address: &IpAddr| {
        *address != own && !address.is_loopback() && address.is_ipv4() == own.is_ipv4()
    };
    !own.is_loopback()
        && (facts.addresses.contains(&own) || spec.listen_address.is_some())
        && facts.addresses.iter().any(is_other)
        && installed_names(view, spec, "peer.crt").is_none()
}

/// What [`source_addresses`] has to know for first certificates.
pub(crate) fn source_needs(view: &View) -> Needs {
    let mut needs = Needs::default();
    for spec in view.specs.values().filter(|spec| may_dial_from_elsewhere(view, spec)) {
        let peers = view.specs.values().filter(|other| other.host != spec.host);
        needs.hosts.entry(spec.host.clone()).or_default().routes =
            peers.map(MemberSpec::peer_endpoint).collect();
    }
    needs
}

/// A member that has moved may still connect from its old address, as long as its host has that.
/// Another tool's certificates pass on all of their names anyway.
fn kept_addresses(view: &View, spec: &MemberSpec) -> Vec<String> {
    let has = |address: IpAddr| {
        !address.is_loopback()
            && view.facts(&spec.host).is_some_and(|facts| facts.addresses.contains(&address))
    };
    let names = installed_names(view, spec, "peer.crt")
        .filter(|_| on_hosts::names(view, spec, "peer.crt").is_none());
    names.into_iter().flatten().filter(|name| name.parse().is_ok_and(has)).collect()
}

fn installed_names(view: &View, spec: &MemberSpec, file: &str) -> Option<Vec<String>> {
    Some(inspect(on_hosts::installed(view, spec, file)?).ok()?.sans)
}

/// The names that all members have in this file, such as a load balancer's, except their own.
fn shared_names(view: &View, members: &[MemberSpec], file: &str) -> Option<CertificateNames> {
    let all: Vec<_> = members
        .iter()
        .filter_map(|spec| Some((spec, on_hosts::names(view, spec, file)?)))
        .collect();
    let is_own = |spec: &MemberSpec, name: &String| {
        let label = |name: &str| name.split('.').next().unwrap_or(name).to_owned();
        let facts = view.facts(&spec.host);
        addresses(view, spec).contains(name)
            || match name.parse::<IpAddr>() {
                // With several members, an address in all certificates may be one that moves between them.
                Ok(address) => {
                    address.is_loopback()
                        || all.len() == 1
                            && facts.is_some_and(|facts| facts.addresses.contains(&address))
                }
                Err(_) => [
                    "localhost",
                    &spec.name,
                    spec.host.as_str(),
                    facts.map_or("", |facts| &facts.hostname),
                ]
                .map(label)
                .contains(&label(name)),
            }
    };
    let mut sans = all.first()?.1.sans.clone();
    sans.retain(|name| {
        all.iter().all(|(spec, names)| names.sans.contains(name) && !is_own(spec, name))
    });
    (!sans.is_empty()).then_some(CertificateNames { common_name: None, sans })
}

/// The names that this run puts into use or that peers miss, and that the certificates on the member's
/// host lack.
pub(super) fn lacking_names(context: &VerbContext<'_>, spec: &MemberSpec) -> Vec<String> {
    let view = context.observed;
    let mut for_clients = spec.cert_names.clone();
    let mut for_peers = Vec::new();
    let has_moved = !spec.former_addresses.is_empty();
    for_clients.extend((has_moved || spec.may_move).then(|| spec.address.clone()));
    if has_moved || walk::moves_peers(context.call.run.checked) {
        for_peers = source_addresses(view, spec);
        if has_moved || moves::old_peer_endpoint(spec, view).is_some() {
            for_peers.push(spec.peer_address().to_owned());
        }
    }
    // As after someone has copied one member's certificates to the others.
    let mut refused = view.refused_certificates.iter();
    if refused.any(|one| one.owner == spec.host && one.is_unfit) {
        for_clients.push(spec.address.clone());
        for_peers.push(spec.peer_address().to_owned());
    }
    let lacks = |(file, wanted): (_, Vec<_>)| {
        Some(missing_names(&installed_names(view, spec, file)?, &wanted))
    };
    let mut all: Vec<_> = [("server.crt", for_clients), ("peer.crt", for_peers)]
        .into_iter()
        .filter_map(lacks)
        .flatten()
        .collect();
    all.dedup();
    all
}

/// Whether a certificate on the member's host lacks a name, or expires within `renew_s` seconds. A
/// renewal also replaces one that all peers refuse, such as one from another CA.
pub(super) fn fall_short(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    renew_s: Option<u64>,
) -> bool {
    let limit = renew_s.map(|s| context.call.run.now.saturating_add_unsigned(s));
    let mut found = certificates([&spec.host], context.observed).into_iter();
    found.any(|c| c.host.is_some() && c.kind != "CA" && Some(c.not_after) <= limit)
        || !lacking_names(context, spec).is_empty()
        || (renew_s.is_some() && is_refused_by_all(context.observed, &spec.host))
}

/// If only some peers refuse it, their own CA files are at fault.
fn is_refused_by_all(view: &View, owner: &HostName) -> bool {
    let checks = peer_checks(view, true);
    let verifiers = checks.iter().filter(|check| check.owner == owner).count();
    let refusals = view.refused_certificates.iter();
    verifiers > 0 && refusals.filter(|one| one.owner == *owner).count() >= verifiers
}

/// Whether the member has certificates of which this machine has no copy, and gets none by default.
/// They stay unless they [`fall_short`].
pub(super) fn are_only_on_host(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    let layout = Layout::new(&spec.control_pki_dir);
    let exists = |path: &Path| context.call.run.files.exists(&path.display().to_string());
    let is_there = |path: &Path| exists(path) || is_created(context, path);
    if is_there(&layout.server(&spec.name).cert) || is_there(&layout.peer(&spec.name).cert) {
        return false;
    }
    let replaces_lost_ca = !exists(&layout.ca().key) && is_there(&layout.next_key());
    replaces_lost_ca
        || on_hosts::are_installed(context.observed, spec)
        || context.observed.cluster.status(&spec.host).is_some_and(|status| status.has_other_ca)
        || !SettingsOwner::of(spec).is_ours() && !is_missing(context, spec)
}

/// Whether the member's settings name a certificate that its host didn't have before the run, or
/// name none although the run switches it to TLS.
fn is_missing(context: &VerbContext<'_>, spec: &MemberSpec) -> bool {
    let found = || {
        let settings = next_settings(context.view.facts(&spec.host)?, spec);
        let files = &context.observed.facts(&spec.host)?.files;
        Some(match settings.get("cert-file") {
            Some(path) => files.get(path)?.kind == FileKind::Absent,
            None => spec.switches_to_tls,
        })
    };
    found() == Some(true)
}
