//! Who refuses whose connections, and why.

use std::collections::BTreeMap;

use runbook_model::client_path::{closed_client_ports, task_to_open};
use runbook_model::endpoint_url::EndpointUrl;
use runbook_model::etcd_log::json;
use runbook_model::facts::{Connect, LogLine, Speaker};
use runbook_model::guard::{blocked_path, listed_member, peers};
use runbook_model::host::MemberSpec;
use runbook_model::member_list::outdated_peer_url;
use runbook_model::view::View;

use crate::{Cause, Finding};

/// A member logs a broken path at least every five seconds.
pub(crate) const REPEATED_S: i64 = 6;
const SAME_URL: &str = "set `listen-peer-urls` and `initial-advertise-peer-urls` back, and restart it; with quorum, `member-update.etcdrb` changes a peer URL";

pub(crate) fn refusal(spec: &MemberSpec, view: &View) -> Option<Finding> {
    certificate(spec, view)
        .or_else(|| listener(spec, view))
        .or_else(|| logged(spec, view))
        .or_else(|| failed_dials(spec, view))
}

/// The peer ports that the member's host has tried in vain.
pub(crate) fn cut_off(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let hosts: Vec<_> = view.specs.keys().cloned().collect();
    let attempts = &view.facts(&spec.host)?.endpoints;
    let mut evidence = Vec::new();
    let mut unresolved = Vec::new();
    let mut blocked = Vec::new();
    for (to, endpoint) in peers(spec, &hosts, &view.specs) {
        let Some(why) = blocked_path(&spec.host, to, &endpoint, view) else {
            continue;
        };
        evidence.push(why);
        if attempts.get(&endpoint.to_string()) == Some(&Connect::Unresolved) {
            unresolved.push(endpoint.address);
        } else {
            blocked.push(endpoint.to_string());
        }
    }
    let host = &spec.host;
    let task = if !unresolved.is_empty() {
        format!("make {} resolve on {host}, in DNS or in /etc/hosts", unresolved.join(" and "))
    } else if !blocked.is_empty() {
        format!("allow TCP from {host} to {} in firewalls and routes", blocked.join(" and "))
    } else {
        return None;
    };
    Some(
        Finding::new(Cause::CutOff, "it can't reach all other members")
            .shown_by(evidence)
            .with_task(task),
    )
}

/// One warning for all members, because one firewall rule usually blocks them all.
pub(crate) fn closed_to_clients(view: &View) -> Option<Finding> {
    let closed = closed_client_ports(view);
    if closed.is_empty() {
        return None;
    }
    let hosts: Vec<_> = closed.iter().map(|port| port.host).collect();
    let summary = format!(
        "clients may be blocked: the client port of {} can only be reached through SSH",
        crate::remedy::names(&hosts)
    );
    let evidence = closed.iter().filter_map(|port| port.attempts.first());
    let finding = Finding::new(Cause::ClientPortClosed, summary).shown_by(evidence.cloned());
    Some(finding.with_task(task_to_open(&closed)))
}

/// A refusal is a finding of the side that has no leader; if neither has one, of the certificate's owner.
fn certificate(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let mut verifiers: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for refused in &view.refused_certificates {
        let subject = if view.is_led(&refused.owner)
            && !view.is_led(&refused.verifier)
            && !refused.is_unfit
        {
            &refused.verifier
        } else {
            &refused.owner
        };
        if *subject == spec.host {
            verifiers
                .entry((&refused.owner, &refused.file, &refused.why))
                .or_default()
                .push(refused.verifier.as_str());
        }
    }
    let summary = match verifiers.keys().map(|(owner, ..)| **owner == spec.host).max()? {
        true => "other members refuse its certificate",
        false => "it refuses the other members' certificates",
    };
    let lines = verifiers.iter().map(|((owner, file, why), hosts)| {
        format!("for {}, {file} of {owner} {why}", hosts.join(" and "))
    });
    Some(Finding::new(Cause::PeerRefused, summary).shown_by(lines).with_task("give each member a certificate for its own address, from a CA that all trust; etcd reads its CA file only at its start"))
}

/// Compares where the others dial with where the member listens.
fn listener(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let settings = view
        .installation_on_host(&spec.host)
        .filter(|_| view.quorum().voters > 1)?
        .running_settings()?;
    let listed = listed_member(&spec.host, view).and_then(|member| member.peer_urls.first());
    let dialed =
        listed.map(String::as_str).or(settings.list("initial-advertise-peer-urls").next())?;
    let wanted = EndpointUrl::parse(dialed)?;
    let urls = settings.get("listen-peer-urls")?;
    let own: Vec<_> = urls.split(',').map(EndpointUrl::parse).collect::<Option<_>>()?;
    // Any other address may be translated on the way.
    let (what, task) = if own.iter().all(EndpointUrl::is_loopback)
        && wanted.ip().is_some_and(|ip| !ip.is_loopback())
    {
        ("no member can dial it", "add that address to `listen-peer-urls`, and restart it")
    } else if own.iter().all(|url| url.scheme != wanted.scheme) {
        ("only one side uses TLS", SAME_URL)
    } else {
        return None;
    };
    Some(
        Finding::new(
            Cause::PeerRefused,
            format!("{what}: its peer URL is {dialed}, but it listens on {urls}"),
        )
        .with_task(task),
    )
}

/// Only a connection from another member counts: anyone can knock.
fn logged(spec: &MemberSpec, view: &View) -> Option<Finding> {
    if !view.refused_certificates.is_empty() {
        return None;
    }
    let dialer = |line: &LogLine| {
        let entry = json(&line.text)?;
        let is_about_peer = ["rejected connection", "rejected connection on peer endpoint"]
            .contains(&entry["msg"].as_str()?);
        // A remote error is the other side's refusal, and an expiry has a finding of its own.
        let error = entry["error"].as_str()?;
        let is_own = (error.starts_with("tls: ") || error.starts_with("x509: "))
            && !error.contains("expired");
        let from = EndpointUrl::parse(entry["remote-addr"].as_str()?)
            .filter(|from| is_about_peer && is_own && !from.is_loopback())?;
        let has_address = |other: &MemberSpec| {
            other.peer_address() == from.host
                || view
                    .facts(&other.host)
                    .zip(from.ip())
                    .is_some_and(|(facts, ip)| facts.addresses.contains(&ip))
        };
        view.specs.values().find(|other| other.host != spec.host && has_address(other))
    };
    let mut lines = view
        .facts(&spec.host)?
        .log
        .lines
        .iter()
        .rev()
        .filter(|line| line.speaker == Speaker::Etcd && line.age_s <= REPEATED_S);
    let (line, other) = lines.find_map(|line| Some((line, &dialer(line)?.host)))?;
    let (summary, task) = match line.text.contains("does not look like a TLS handshake") {
        true => (
            format!("only one side uses TLS: it listens on https://, but {other} dials http://"),
            SAME_URL,
        ),
        false => (
            format!("it refuses connections from {other}"),
            "correct the certificate or the setting that etcd names",
        ),
    };
    Some(Finding::new(Cause::PeerRefused, summary).shown_by_repeated(line).with_task(task))
}

/// What etcd itself meets when it dials a running peer: a proxy, a name that doesn't resolve, a wrong URL.
fn failed_dials(spec: &MemberSpec, view: &View) -> Option<Finding> {
    let facts = view.facts(&spec.host)?;
    let peer_of = |line: &LogLine| {
        let entry =
            json(&line.text).filter(|entry| entry["msg"] == "prober detected unhealthy status")?;
        let error = entry["error"].as_str()?;
        let id = u64::from_str_radix(entry["remote-peer-id"].as_str()?, 16).ok()?;
        let has_id = |other: &&MemberSpec| {
            listed_member(&other.host, view)
                .map(|member| member.id)
                .or_else(|| Some(view.stored_data(&other.host)?.log.as_ref()?.member_id))
                == Some(id)
        };
        let other = view
            .specs
            .values()
            .find(has_id)
            .filter(|other| view.member_process(&other.host).is_some())
            // That peer's own finding names its old URL.
            .filter(|other| outdated_peer_url(view, &other.host).is_none())?;
        // If it got to the peer's own address, other findings say more, or the peer was restarting.
        let is_misled = error.contains("proxy")
            || error.contains("lookup")
            || error.contains("dial tcp")
                && !view
                    .facts(&other.host)?
                    .addresses
                    .iter()
                    .any(|ip| error.contains(&ip.to_string()));
        is_misled.then_some(&other.host)
    };
    let mut lines = facts
        .log
        .lines
        .iter()
        .rev()
        .filter(|line| line.speaker == Speaker::Etcd && line.age_s <= REPEATED_S);
    let (line, other) = lines.find_map(|line| Some((line, peer_of(line)?)))?;
    Some(Finding::new(Cause::PeerRefused, format!("it can't dial {other}, which is running")).shown_by_repeated(line).with_task("check the peer URLs in `etcdctl member list`, that their names resolve on this host, and `NO_PROXY`"))
}
