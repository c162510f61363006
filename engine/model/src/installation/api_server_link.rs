//! Whether a host's API server uses this cluster, and through which flag.
//!
//! Kubernetes can keep some resources, usually events, in a second etcd cluster on the same hosts.

use super::differences::client_urls;
use crate::endpoint_url::{EndpointUrl, is_same};
use crate::facts::EtcdServers;
use crate::host::HostName;
use crate::view::View;

/// The endpoints with which an API server reaches this cluster.
pub struct ApiServerLink<'a> {
    pub server: &'a EtcdServers,
    /// The resource that `--etcd-servers-overrides` sends here. None for `--etcd-servers`.
    resource: Option<&'a str>,
    /// It also uses another cluster, with the same CA file and certificate.
    pub is_shared: bool,
}

impl<'a> ApiServerLink<'a> {
    /// Empty if they are unknown.
    pub fn endpoints(&self) -> &'a [String] {
        match self.resource {
            Some(resource) => &self.server.overrides[resource],
            None => self.server.endpoints.as_deref().unwrap_or_default(),
        }
    }

    /// The whole flag, with these endpoints instead.
    pub fn flag_with(&self, endpoints: &[String]) -> String {
        if self.resource.is_none() {
            return format!("--etcd-servers={}", endpoints.join(","));
        }
        let overrides = self.server.overrides.iter().map(|(resource, old)| {
            let new = if old == self.endpoints() { endpoints } else { old };
            format!("{resource}#{}", new.join(";"))
        });
        format!("--etcd-servers-overrides={}", overrides.collect::<Vec<_>>().join(","))
    }
}

/// None if the host has no API server, or one that only uses another etcd. An unknown endpoint
/// may be a proxy for this cluster, so it takes a running etcd to rule that out.
pub fn api_server_link<'a>(host: &HostName, view: &'a View) -> Option<ApiServerLink<'a>> {
    let server = view.facts(host)?.installed_api_server()?;
    let main = server.endpoints.as_deref().unwrap_or_default();
    let leads_here = |all: &[String]| all.iter().any(|endpoint| may_lead_to_member(endpoint, view));
    if !main.is_empty() && !leads_here(main) {
        if let Some((resource, _)) = server.overrides.iter().find(|(_, all)| leads_here(all)) {
            return Some(ApiServerLink { server, resource: Some(resource), is_shared: true });
        }
        let mut all = server.overrides.values().map(Vec::as_slice).chain([main]);
        if all.all(|all| all.iter().any(|endpoint| is_other_etcd(endpoint, host, view))) {
            return None;
        }
    }
    let is_shared = server.overrides.values().any(|all| all != main && !leads_here(all));
    Some(ApiServerLink { server, resource: None, is_shared })
}

/// False only if the endpoint has another address or port than the members, now and after a move.
pub fn may_lead_to_member(endpoint: &str, view: &View) -> bool {
    let Some(url) = EndpointUrl::parse(endpoint) else {
        return true;
    };
    let listed = view.cluster.membership().unwrap_or_default().iter();
    let mut listed = listed.flat_map(|member| &member.client_urls);
    let mut places = view.specs.values().flat_map(|spec| {
        let old = spec.runs_at.iter().map(|old| (&old.address, old.port));
        old.chain([(&spec.address, spec.client_port)])
    });
    listed.any(|listed| is_same(listed, endpoint))
        || places.any(|(address, port)| {
            port == url.port && (url.ip().is_none() || url.is_loopback() || url.host == *address)
        })
}

/// Whether an etcd that isn't its host's member listens there.
fn is_other_etcd(endpoint: &str, api: &HostName, view: &View) -> bool {
    let Some(url) = EndpointUrl::parse(endpoint) else {
        return false;
    };
    view.specs.keys().filter_map(|host| Some((host, view.facts(host)?))).any(|(host, facts)| {
        let is_on_host = if url.is_loopback() {
            host == api
        } else {
            url.ip().is_some_and(|ip| facts.addresses.contains(&ip))
        };
        let member = view.member_process(host);
        let others = facts.etcd_processes.iter().filter(|process| Some(*process) != member);
        let mut listeners = others.flat_map(|process| client_urls(&process.settings));
        is_on_host && listeners.any(|listener| listener.port == url.port)
    })
}
