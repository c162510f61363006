//! Where each member's metrics are scraped: its client URL, or what `ETCD_LISTEN_METRICS_URLS`
//! says.

use std::collections::HashSet;
use std::net::IpAddr;

use runbook_model::host::{HostName, MemberSpec, Scheme};

use crate::files::{MonitorError, Note};

/// TLS files on the Prometheus host, for members' client ports. They aren't read here.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsFiles {
    /// The CA that issued the members' certificates.
    pub ca: Option<String>,
    pub cert: Option<String>,
    pub key: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ScrapeTarget {
    /// `address:port`, an IPv6 address in brackets.
    pub(crate) address: String,
    pub(crate) scheme: Scheme,
    pub(crate) member: String,
    /// Its host in the inventory; `etcd_name` may give the member another name.
    pub(crate) host: HostName,
    /// `etcd_learner`.
    pub(crate) is_learner: bool,
}

/// A monitored cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cluster {
    /// `etcd_cluster`.
    pub(crate) name: String,
    /// The inventory group that it was read from.
    pub(crate) group: String,
    /// ` -i prod.inv`, quoted for a shell.
    pub(crate) inventory_flags: String,
    /// Whether the group also has members of other clusters.
    pub(crate) shares_group: bool,
    /// In inventory order.
    pub(crate) targets: Vec<ScrapeTarget>,
}

impl Cluster {
    /// `etcd`, or `etcd-NAME`: unique, and matched by the usual selector `job=~".*etcd.*"`.
    pub(crate) fn job(&self) -> String {
        if self.name == "etcd" { self.name.clone() } else { format!("etcd-{}", self.name) }
    }
}

/// The clusters of the members in some groups, in order of first appearance. A member in several
/// groups is listed once.
pub(crate) fn clusters(
    groups: &[(String, Vec<MemberSpec>)],
    inventory_flags: &str,
    notes: &mut Vec<Note>,
) -> Result<Vec<Cluster>, MonitorError> {
    let mut clusters: Vec<Cluster> = Vec::new();
    let mut hosts = HashSet::new();
    for (group, specs) in groups {
        for spec in specs.iter().filter(|s| hosts.insert(s.host.clone())) {
            let target = scrape_target(spec, notes)?;
            match clusters.iter_mut().find(|c| c.name == spec.cluster) {
                Some(cluster) => cluster.targets.push(target),
                None => clusters.push(Cluster {
                    name: spec.cluster.clone(),
                    group: group.clone(),
                    inventory_flags: inventory_flags.to_owned(),
                    shares_group: specs.iter().any(|other| other.cluster != spec.cluster),
                    targets: vec![target],
                }),
            }
        }
    }
    Ok(clusters)
}

fn scrape_target(spec: &MemberSpec, notes: &mut Vec<Note>) -> Result<ScrapeTarget, MonitorError> {
    let target = |scheme, address: String| ScrapeTarget {
        address,
        scheme,
        member: spec.name.clone(),
        host: spec.host.clone(),
        is_learner: spec.is_learner,
    };
    let client_url = spec.client_url();
    let client_address = client_url.split_once("://").map_or("", |(_, address)| address);
    let metrics_urls = spec.extra.iter().rfind(|(name, _)| name == "ETCD_LISTEN_METRICS_URLS");
    let Some((_, urls)) = metrics_urls else {
        return Ok(target(spec.scheme, client_address.to_owned()));
    };
    for url in urls.split(',').map(str::trim) {
        let (scheme, host, port) = parse_url(url).ok_or_else(|| MonitorError::MetricsUrl {
            host: spec.host.clone(),
            url: url.to_owned(),
        })?;
        match listening_on(host, &spec.address) {
            Listening::AllAddresses => return Ok(target(scheme, host_port(&spec.address, port))),
            Listening::OneAddress => return Ok(target(scheme, host_port(host, port))),
            Listening::Loopback => {}
        }
    }
    notes.push(Note::MetricsOnLoopback { host: spec.host.clone(), url: client_url.clone() });
    Ok(target(spec.scheme, client_address.to_owned()))
}

enum Listening {
    AllAddresses,
    OneAddress,
    /// Other hosts can't reach it.
    Loopback,
}

/// Which addresses a listener on `host` covers, for a member at `address`.
fn listening_on(host: &str, address: &str) -> Listening {
    let ip = |text: &str| text.parse::<IpAddr>().ok();
    let is_loopback =
        |text: &str| text == "localhost" || ip(text).is_some_and(|ip| ip.is_loopback());
    if ip(host).is_some_and(|ip| ip.is_unspecified()) {
        Listening::AllAddresses
    } else if is_loopback(host) && !is_loopback(address) {
        Listening::Loopback
    } else {
        Listening::OneAddress
    }
}

/// Scheme, host without brackets, and port of `http://0.0.0.0:2381`.
fn parse_url(url: &str) -> Option<(Scheme, &str, u16)> {
    let (scheme, rest) = match url.split_once("://")? {
        ("http", rest) => (Scheme::Http, rest),
        ("https", rest) => (Scheme::Https, rest),
        _ => return None,
    };
    let (host, port) = rest.strip_suffix('/').unwrap_or(rest).rsplit_once(':')?;
    let host = match host.strip_prefix('[') {
        Some(inner) => inner.strip_suffix(']')?,
        None => host,
    };
    let is_valid = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_' | ':');
    (!host.is_empty() && host.chars().all(is_valid)).then_some((scheme, host, port.parse().ok()?))
}

fn host_port(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
