//! The API servers that would reach no member after a run.
//!
//! A removal, a move to another address or port, and a switch to TLS all cut a client off in the same
//! way: no member listens at any of its endpoints. So this compares the endpoints with where the
//! members listen afterwards, whichever verbs have led there.

use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::Settings;

use super::etcd_servers::{Voter, is_foreign, reaches, voter};
use crate::endpoint_url::EndpointUrl;
use crate::host::{HostName, MemberSpec};
use crate::installation::api_server_link;
use crate::installation::differences::client_urls;
use crate::view::View;

/// How a member serves clients after a run. One that has left has no listeners.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct ClientAccess {
    listeners: Vec<EndpointUrl>,
    /// Clients have needed no certificate before, and then do.
    pub adds_certificates: bool,
}

impl ClientAccess {
    pub fn from_settings(settings: &Settings) -> Self {
        Self { listeners: client_urls(settings), adds_certificates: false }
    }

    /// None if the settings are the same to clients, or if one side is unknown.
    pub fn from_change(before: &Settings, after: &Settings) -> Option<Self> {
        let needs_certificate = |settings: &Settings| {
            client_urls(settings).iter().all(|url| url.scheme.as_deref() == Some("https"))
                && (settings.is_on("client-cert-auth") || settings.is_on("trusted-ca-file"))
        };
        let access = Self {
            adds_certificates: needs_certificate(after)
                && !needs_certificate(before)
                && before.get("listen-client-urls").is_some(),
            ..Self::from_settings(after)
        };
        let is_known = !before.is_empty() && !after.is_empty();
        (is_known && access != Self::from_settings(before)).then_some(access)
    }

    /// `is_own` says whether the endpoint's host leads to the member's host.
    fn accepts(&self, endpoint: &EndpointUrl, spec: &MemberSpec, is_own: bool) -> bool {
        self.listeners.iter().any(|listener| {
            let is_translated = spec.listen_address.is_some() && endpoint.host == spec.address;
            let arrives = if endpoint.is_loopback() {
                listener.is_loopback()
            } else {
                let is_indirect = endpoint.ip().is_none() || is_translated;
                listener.host == endpoint.host || (is_indirect && !listener.is_loopback())
            };
            is_own
                && (arrives || listener.is_wildcard())
                && listener.port == endpoint.port
                && (endpoint.scheme.is_none() || endpoint.scheme == listener.scheme)
        })
    }
}

/// The hosts whose API server uses one of the `changed` members now, and afterwards has no endpoint
/// that may lead to a member. `changed` also has the members that join.
pub fn cut_off_api_servers(
    changed: &BTreeMap<&HostName, ClientAccess>,
    view: &View,
) -> BTreeSet<HostName> {
    let listed = view.cluster.membership().unwrap_or_default().iter();
    let (changing, staying): (Vec<_>, Vec<_>) = listed
        .map(|member| voter(member, view))
        .partition(|voter| voter.host.is_some_and(|host| changed.contains_key(host)));
    let is_cut_off = |api: &&HostName| {
        let Some(endpoints) = api_server_link(api, view).map(|link| link.endpoints()) else {
            return false;
        };
        let is_among = |endpoint: &str, voters: &[Voter<'_>]| {
            voters.iter().any(|voter| reaches(endpoint, voter, api, view))
        };
        let may_work = |endpoint: &String| {
            let is_unclear =
                !is_among(endpoint, &changing) && !is_foreign(endpoint, true, api, view);
            is_unclear
                || is_among(endpoint, &staying)
                || changed.iter().any(|(host, access)| serves(host, access, endpoint, api, view))
        };
        endpoints.iter().any(|endpoint| is_among(endpoint, &changing))
            && !endpoints.iter().any(may_work)
    };
    view.hosts.keys().filter(is_cut_off).cloned().collect()
}

fn serves(
    host: &HostName,
    access: &ClientAccess,
    endpoint: &str,
    api: &HostName,
    view: &View,
) -> bool {
    let (Some(url), Some(spec)) = (EndpointUrl::parse(endpoint), view.specs.get(host)) else {
        return false;
    };
    let is_own = if url.is_loopback() {
        host == api
    } else {
        let own = view.facts(host).map_or(&[][..], |facts| &facts.addresses);
        let mut names = spec.runs_at.iter().map(|old| &old.address).chain([&spec.address]);
        names.any(|name| name.eq_ignore_ascii_case(&url.host))
            || url.ip().is_some_and(|ip| own.contains(&ip))
    };
    let server = view.facts(api).and_then(|facts| facts.api_server.as_ref());
    let has_certificate = server.is_some_and(|server| server.tls_files()[1].is_some());
    access.accepts(&url, spec, is_own) && (has_certificate || !access.adds_certificates)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_endpoint_needs_a_listener_with_its_scheme_address_and_port() {
        for (listeners, endpoint, is_accepted) in [
            ("http://10.0.0.1:2379", "http://10.0.0.1:2379", true),
            ("http://10.0.0.1:2379", "10.0.0.1:2379", true),
            ("http://0.0.0.0:2379", "http://127.0.0.1:2379", true),
            ("http://10.0.0.1:2379", "http://etcd1:2379", true),
            ("https://10.0.0.1:2379", "http://10.0.0.1:2379", false),
            ("http://10.0.0.1:2479", "http://10.0.0.1:2379", false),
            ("http://10.0.0.2:2379", "http://10.0.0.1:2379", false),
            ("http://10.0.0.1:2379", "http://127.0.0.1:2379", false),
            ("http://127.0.0.1:2379", "http://etcd1:2379", false),
        ] {
            let settings = Settings::from_variables([("ETCD_LISTEN_CLIENT_URLS", listeners)], "");
            let access = ClientAccess::from_settings(&settings);
            let url = EndpointUrl::parse(endpoint).unwrap();
            let spec = MemberSpec::default();
            assert_eq!(access.accepts(&url, &spec, true), is_accepted, "{listeners} {endpoint}");
        }
    }
}
