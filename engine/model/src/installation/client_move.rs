//! A member that serves its clients at another address or port than the inventory says.

use std::net::IpAddr;

use runbook_etcd::Settings;

use super::SettingsOwner;
use super::differences::address_difference;
use super::discovery::use_variables;
use crate::cluster::{MemberProbe, SilentCause};
use crate::endpoint_url::EndpointUrl;
use crate::facts::Endpoint;
use crate::host::MemberSpec;
use crate::view::View;

const ADVERTISED: &str = "advertise-client-urls";
const LISTEN: &str = "listen-client-urls";
const PLACE: [&str; 2] = ["etcd_address", "etcd_client_port"];

impl MemberSpec {
    pub fn client_endpoint(&self) -> Endpoint {
        Endpoint { address: self.address.clone(), port: self.client_port }
    }

    pub fn peer_endpoint(&self) -> Endpoint {
        Endpoint { address: self.peer_address().to_owned(), port: self.peer_port }
    }
}

impl View {
    /// The member with [`MemberSpec::runs_at`], if it needs that. `may_move` says whether the run
    /// moves members. Other commands don't try another port, where another cluster may run.
    pub fn locate(&self, member: &MemberSpec, may_move: bool) -> Option<MemberSpec> {
        let installation = self.installation_on_host(&member.host)?;
        let settings = installation.running_settings()?;
        let is_declared = PLACE.iter().any(|variable| member.is_declared(variable));
        if !is_declared
            || member.runs_at.is_some()
            || member.is_pod
            || member.container.is_some()
            || !member.former_addresses.is_empty()
        {
            return None;
        }
        let mut found = member.clone();
        PLACE.iter().for_each(|variable| found.origins.remove(variable));
        use_variables(&mut found, &installation);
        let is_unnamed = matches!(
            self.cluster.members.get(&member.host),
            Some(MemberProbe::Silent { cause: SilentCause::CertificateUntrusted, .. })
        );
        let is_reached = !is_unnamed && found.client_url() == member.client_url();
        // There, `etcd_address` may only say how to reach the member.
        let keeps_name = !SettingsOwner::of(member).is_ours()
            && member.is_declared("etcd_peer_address")
            && member.address.parse::<IpAddr>().is_ok();
        if is_reached && (!may_move || keeps_name)
            || !may_move && found.client_port != member.client_port
        {
            return None;
        }
        if member.is_declared("etcd_address") {
            found.address = advertised_address(&found, settings).unwrap_or(found.address);
        }
        let runs_at = found.client_endpoint();
        for variable in PLACE.into_iter().filter(|variable| member.is_declared(variable)) {
            found.set_found(variable, member.found_value(variable));
            found.found.remove(variable);
        }
        for variable in PLACE {
            if let Some(place) = member.origins.get(variable) {
                found.origins.insert(variable, place.to_owned());
            }
        }
        (runs_at != found.client_endpoint()).then_some(MemberSpec {
            runs_at: Some(runs_at),
            may_move,
            ..found
        })
    }
}

/// The address that clients use, and that the member's certificate is for.
fn advertised_address(spec: &MemberSpec, settings: &Settings) -> Option<String> {
    let urls = settings.list(ADVERTISED).filter_map(EndpointUrl::parse);
    let served = urls.filter(|url| {
        let there = MemberSpec { address: url.host.clone(), ..spec.clone() };
        url.port == spec.client_port
            && !url.is_wildcard()
            && address_difference(&there, settings).is_none()
    });
    Some(served.min_by_key(|url| (url.host != spec.address, url.is_loopback()))?.host)
}

/// How the client URLs in another tool's settings change.
pub struct ClientMove {
    pub from: Endpoint,
    pub to: Endpoint,
    /// The host's address behind `to`, since etcd can't listen on a name.
    pub listen_address: IpAddr,
    /// Whether a program on the host, such as an API server, needs the loopback URL to stay.
    pub keeps_loopback: bool,
}

impl ClientMove {
    /// Flags with their new values.
    pub fn settings(&self, old: &Settings) -> Vec<(String, String)> {
        let flags = [ADVERTISED, LISTEN, "listen-client-http-urls", "listen-metrics-urls"];
        // etcd only advertises its default URL as long as no listener is set, and doesn't start otherwise.
        let before = |flag| match old.value(flag) {
            "" if flag == ADVERTISED => old.value(LISTEN),
            value => value,
        };
        let values = flags.map(|flag| (flag.to_owned(), self.moved(flag, before(flag))));
        values.into_iter().filter(|(flag, value)| value != old.value(flag)).collect()
    }

    fn moved(&self, flag: &str, value: &str) -> String {
        let target = if flag == ADVERTISED {
            self.to.address.clone()
        } else {
            self.listen_address.to_string()
        };
        let is_new_address = self.from.address != self.to.address;
        let is_local = value.split(',').filter_map(EndpointUrl::parse).all(|url| url.is_loopback());
        let is_old = |url: &EndpointUrl| {
            let is_behind_name = flag != ADVERTISED && self.from.address.parse::<IpAddr>().is_err();
            url.host == self.from.address || is_behind_name
        };
        let mut urls = Vec::new();
        for written in value.split(',') {
            let Some((url, (scheme, _))) =
                EndpointUrl::parse(written).zip(written.split_once("://"))
            else {
                urls.push(written.to_owned());
                continue;
            };
            let port = if url.port == self.from.port { self.to.port } else { url.port };
            let at = |address: &str, port| {
                format!("{scheme}://{}", Endpoint { address: address.to_owned(), port })
            };
            let is_specific = !url.is_loopback() && !url.is_wildcard();
            let moves =
                is_new_address && (is_specific && is_old(&url) || is_local && flag == ADVERTISED);
            let mut new = vec![at(if moves { &target } else { &url.host }, port)];
            if flag == LISTEN && is_local && is_new_address {
                new.push(at(&target, port));
            }
            if flag == LISTEN && !is_specific && self.keeps_loopback && port != url.port {
                new.push(at("127.0.0.1", url.port));
            }
            for url in new {
                if !urls.contains(&url) {
                    urls.push(url);
                }
            }
        }
        urls.join(",")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_old_address_and_port_change() {
        let endpoint =
            |text: &str| (&EndpointUrl::parse(&format!("http://{text}")).unwrap()).into();
        let urls = |list: &str| format!("http://{}", list.replace(' ', ",http://"));
        #[rustfmt::skip]
        let cases = [
            (LISTEN, "10.0.0.1:1", "b:1", false, "10.0.0.1:1 10.9.0.1:1 127.0.0.1:1", "10.0.0.2:1 10.9.0.1:1 127.0.0.1:1"),
            (LISTEN, "a:1", "b:1", false, "10.0.0.1:1", "10.0.0.2:1"),
            (LISTEN, "a:1", "a:2", false, "10.0.0.1:1 127.0.0.1:1", "10.0.0.1:2 127.0.0.1:2"),
            (LISTEN, "a:1", "b:2", true, "0.0.0.0:1", "0.0.0.0:2 127.0.0.1:1"),
            (LISTEN, "localhost:1", "b:1", false, "localhost:1", "localhost:1 10.0.0.2:1"),
            (ADVERTISED, "localhost:1", "b:1", false, "localhost:1", "b:1"),
            (ADVERTISED, "a:1", "b:2", false, "a:1 balancer:9", "b:2 balancer:9"),
            ("listen-metrics-urls", "a:1", "b:2", true, "127.0.0.1:9", "127.0.0.1:9"),
        ];
        for (flag, from, to, keeps_loopback, old, new) in cases {
            let listen_address = "10.0.0.2".parse().unwrap();
            let change = ClientMove {
                from: endpoint(from),
                to: endpoint(to),
                listen_address,
                keeps_loopback,
            };
            assert_eq!(change.moved(flag, &urls(old)), urls(new));
        }
    }
}
