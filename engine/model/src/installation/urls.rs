//! A member's peer URLs as its host has them, and addresses that the host has lost.

use std::net::IpAddr;

use runbook_etcd::Settings;

use super::SettingsOwner;
use crate::cluster::Member;
use crate::endpoint_url::EndpointUrl;
use crate::facts::HostFacts;
use crate::host::MemberSpec;
use crate::shell::quote;

const ADVERTISED: &str = "initial-advertise-peer-urls";
const LISTEN_PEERS: &str = "listen-peer-urls";

/// etcd exits if it can't listen on one of these URLs.
pub(super) const LISTEN_FLAGS: [&str; 4] =
    ["listen-client-urls", LISTEN_PEERS, "listen-client-http-urls", "listen-metrics-urls"];

fn urls_in(settings: &Settings, flag: &str) -> impl Iterator<Item = EndpointUrl> {
    settings.list(flag).filter_map(EndpointUrl::parse)
}

/// The IP addresses in a flag's URLs that not every host has.
pub(super) fn addresses_in(settings: &Settings, flag: &str) -> impl Iterator<Item = IpAddr> {
    let urls = urls_in(settings, flag).filter(|url| !url.is_loopback() && !url.is_wildcard());
    urls.filter_map(|url| url.ip())
}

/// Whether a member with these settings surely answers peers that connect to this URL.
pub fn listens_at(settings: &Settings, url: &str) -> bool {
    EndpointUrl::parse(url).is_some_and(|url| {
        listeners(settings, &url).any(|listen| listen.is_wildcard() || listen.host == url.host)
    })
}

/// The member's listeners for peers that have a URL's scheme and port.
fn listeners(settings: &Settings, url: &EndpointUrl) -> impl Iterator<Item = EndpointUrl> {
    urls_in(settings, LISTEN_PEERS).filter(|l| (&l.scheme, l.port) == (&url.scheme, url.port))
}

/// The member's peer URLs, and where they were found. etcd reads some of these settings only on its
/// first start, so they may be outdated: a URL on which the member listens wins.
fn peer_urls(settings: &Settings, listed: Option<&Member>) -> Option<(Vec<String>, String)> {
    let of_flag = |flag: &str, urls: Vec<&str>| {
        let urls = urls.into_iter().map(str::to_owned).collect();
        Some((urls, settings.source(flag)?.to_owned()))
    };
    let own = format!("{}=", settings.value("name"));
    let entries = settings.list("initial-cluster");
    let entries = entries.filter_map(|entry| entry.strip_prefix(&own));
    let is_single = |url: &&str| EndpointUrl::parse(url).is_some_and(|url| !url.is_wildcard());
    let default = vec![settings.value(ADVERTISED).to_owned()];
    let sources = [
        listed.map(|member| (member.peer_urls.clone(), "the member list".to_owned())),
        of_flag(ADVERTISED, settings.list(ADVERTISED).collect()),
        of_flag("initial-cluster", entries.collect()),
        of_flag(LISTEN_PEERS, settings.list(LISTEN_PEERS).filter(is_single).collect()),
    ];
    let mut sources: Vec<(Vec<String>, String)> = sources.into_iter().flatten().collect();
    sources.retain(|(urls, _)| !urls.is_empty());
    if sources.is_empty() {
        sources.push((default, "etcd's default".to_owned()));
    }
    let is_served = |url: &String| {
        EndpointUrl::parse(url).is_some_and(|url| listeners(settings, &url).next().is_some())
    };
    let served = sources.iter().position(|(urls, _)| urls.iter().any(is_served));
    sources.into_iter().nth(served.unwrap_or(0))
}

/// Whether a URL from a host can be written to files and command lines as it is.
fn is_plain(url: &str) -> bool {
    (url.starts_with("http://") || url.starts_with("https://"))
        && url.chars().all(|c| c.is_ascii_alphanumeric() || "-._:/[]".contains(c))
}

/// Gives the variables for peers that the inventory doesn't set the host's values.
pub(super) fn use_peer_urls(member: &mut MemberSpec, settings: &Settings, listed: Option<&Member>) {
    let Some((mut urls, source)) = peer_urls(settings, listed) else {
        return;
    };
    urls.retain(|url| is_plain(url));
    // Peers on other hosts can't use a loopback address.
    urls.sort_by_key(|url| {
        let is_loopback = EndpointUrl::parse(url).is_none_or(|url| url.is_loopback());
        (*url != member.peer_url(), is_loopback)
    });
    let Some(url) = urls.first().and_then(|url| EndpointUrl::parse(url)) else {
        return;
    };
    let is_ours = SettingsOwner::of(member).is_ours();
    // runbook's own file is written from `etcd_address`.
    let follows_inventory = is_ours && member.is_declared("etcd_address");
    let is_former = url.ip().is_some_and(|ip| member.former_addresses.contains(&ip));
    let found = [
        ("etcd_peer_scheme", url.scheme.clone()),
        ("etcd_peer_port", Some(url.port.to_string())),
        ("etcd_peer_address", (!follows_inventory && !is_former).then_some(url.host)),
    ];
    for (variable, value) in found {
        let differs = |value: &String| !value.eq_ignore_ascii_case(&member.found_value(variable));
        if let Some(value) = value.filter(differs)
            && member.origins.get(variable).is_none()
        {
            member.set_found(variable, value);
            member.origins.insert(variable, source.clone());
        }
    }
    if !is_ours && urls.first() == Some(&member.peer_url()) {
        member.more_peer_urls = urls.split_off(1);
    }
}

/// The addresses in the settings of a member without a leader that its host has lost, if the
/// inventory has another one for it.
pub(super) fn former_addresses(
    spec: &MemberSpec,
    facts: &HostFacts,
    settings: &Settings,
) -> Vec<IpAddr> {
    let has = |address: &IpAddr| facts.addresses.contains(address);
    let declared = spec.address.parse::<IpAddr>().ok();
    if facts.addresses.is_empty() || declared.is_some_and(|address| !has(&address)) {
        return Vec::new();
    }
    // A member that listens on all addresses shows its move only in what it advertises. That could
    // also be a translated address, so the inventory has to name one that the host surely has.
    let advertised = declared.map(|_| ADVERTISED);
    let mut former = Vec::new();
    for flag in LISTEN_FLAGS.into_iter().chain(advertised) {
        // If it still has one of several, the others are missing rather than replaced.
        if !addresses_in(settings, flag).any(|address| has(&address)) {
            former.extend(addresses_in(settings, flag));
        }
    }
    former.retain(|address| spec.peer_address.as_ref() != Some(&address.to_string()));
    former.sort();
    former.dedup();
    former
}

/// The settings with a former address of the member, each with its value for the new address.
pub fn moved_urls(spec: &MemberSpec, settings: &Settings) -> Vec<(String, String)> {
    let flags = settings.iter().filter(|(flag, _)| flag.ends_with("-urls"));
    let moved = flags.filter_map(|(flag, setting)| {
        let address = match flag.contains("peer") {
            true => spec.peer_address(),
            false => &spec.address,
        };
        let address = match spec.listen_address {
            Some(listener) if flag.starts_with("listen-") => &listener.to_string(),
            _ => address,
        };
        let address = match address.parse() {
            Ok(IpAddr::V6(_)) => format!("[{address}]"),
            // etcd can't listen on a name.
            Err(_) if flag.starts_with("listen-") => "0.0.0.0".to_owned(),
            _ => address.to_owned(),
        };
        let mut urls: Vec<String> = Vec::new();
        for written in setting.value.split(',') {
            let url = EndpointUrl::parse(written)
                .filter(|url| url.ip().is_some_and(|ip| spec.former_addresses.contains(&ip)));
            let url = url.and_then(|url| Some(format!("{}://{address}:{}", url.scheme?, url.port)));
            urls.push(url.unwrap_or_else(|| written.to_owned()));
        }
        urls.dedup();
        // A listener on all addresses already has the loopback address.
        if let Some(port) = urls
            .iter()
            .find_map(|url| url.split_once("//0.0.0.0:"))
            .map(|(_, port)| format!(":{port}"))
        {
            urls.retain(|url| url.contains("//0.0.0.0:") || !url.ends_with(&port));
        }
        let is_moved = addresses_in(settings, flag).any(|ip| spec.former_addresses.contains(&ip));
        is_moved.then(|| (flag.to_owned(), urls.join(",")))
    });
    moved.collect()
}

impl MemberSpec {
    /// How to make a host ready to join whose package has started an etcd on `localhost`.
    pub fn default_instance_help(&self) -> String {
        format!(
            "if that is only the default instance of etcd's package, run this as root on {}: `systemctl disable --now {} && mv {} $(mktemp -d)`",
            self.host,
            self.unit,
            quote(&self.data_dir)
        )
    }

    /// Whether the inventory sets a variable.
    pub fn is_declared(&self, variable: &str) -> bool {
        self.origins.get(variable).is_some() && !self.found.contains(variable)
    }

    /// For a run that moves members to the inventory's peer URLs. runbook's own members get all of the
    /// URL from the inventory, with its defaults. Another tool's members keep what it doesn't set.
    pub fn use_declared_peer_url(&mut self, declared: &Self) {
        let found_address = self.peer_address.clone();
        let variables: &[_] = match SettingsOwner::of(self) {
            SettingsOwner::Ours => {
                (self.peer_scheme, self.peer_port) = (declared.peer_scheme, declared.peer_port);
                &["etcd_peer_address", "etcd_peer_port", "etcd_peer_scheme"]
            }
            SettingsOwner::Theirs(_) if self.is_declared("etcd_address") => &["etcd_peer_address"],
            SettingsOwner::Theirs(_) | SettingsOwner::Fixed => return,
        };
        self.peer_address.clone_from(&declared.peer_address);
        for variable in variables {
            if self.found.remove(*variable) {
                self.origins.remove(variable);
            }
        }
        // Peers don't move to an address that the inventory doesn't name, such as the clients' loopback.
        if self.peer_address.is_none()
            && self.found.contains("etcd_address")
            && let Some(address) = found_address
        {
            self.set_found("etcd_peer_address", address);
        }
    }
}
