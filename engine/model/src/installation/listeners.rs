//! Where a member listens. Behind NAT, that isn't the address that it advertises.

use std::net::{IpAddr, Ipv4Addr};

use runbook_etcd::Settings;

use crate::endpoint_url::EndpointUrl;
use crate::host::MemberSpec;

const VARIABLE: &str = "etcd_nat_listen_address";
const LOOPBACK: IpAddr = IpAddr::V4(Ipv4Addr::LOCALHOST);

/// etcd can't listen on a name, so it listens on all addresses instead.
fn bindable(address: &str) -> IpAddr {
    address.parse().unwrap_or(Ipv4Addr::UNSPECIFIED.into())
}

impl MemberSpec {
    /// Where the member listens for peers that dial `advertised`. `own` are its host's addresses.
    pub fn peer_listener(&self, advertised: &str, own: &[IpAddr]) -> IpAddr {
        let direct = bindable(advertised);
        match self.listen_address {
            Some(address) if !own.contains(&direct) => address,
            _ => direct,
        }
    }

    /// Where the member listens for clients, and for tools on its host, whose addresses are `own`.
    pub fn client_listeners(&self, own: &[IpAddr]) -> Vec<IpAddr> {
        let direct = bindable(&self.address);
        let first = self.listen_address.unwrap_or(direct);
        let mut all = vec![first];
        if first.is_unspecified() {
            return all;
        }
        if first != direct && own.contains(&direct) {
            all.push(direct);
        }
        if !all.iter().any(IpAddr::is_loopback) {
            all.push(LOOPBACK);
        }
        all
    }

    /// `etcd_nat_listen_address`, unless it means all addresses.
    pub fn private_address(&self) -> Option<IpAddr> {
        self.listen_address.filter(|ip| !ip.is_unspecified())
    }

    /// The member's address on its host's network card, as far as the inventory says.
    pub fn interface_address(&self) -> String {
        let private = self.private_address();
        private.map_or_else(|| self.address.clone(), |ip| ip.to_string())
    }

    /// Where its own host reaches the member. Many gateways don't translate a host's connections to
    /// its own public address.
    pub fn address_from_host(&self) -> String {
        match self.listen_address {
            Some(address) if address.is_unspecified() => LOOPBACK.to_string(),
            _ => self.interface_address(),
        }
    }
}

/// Reads `etcd_nat_listen_address` from runbook's own file, so that an inventory without the variable
/// doesn't move the member. `own` are the host's addresses.
pub(super) fn use_listen_address(
    member: &mut MemberSpec,
    settings: &Settings,
    own: &[IpAddr],
    has_leader: bool,
) {
    let first = |flag| settings.list(flag).find_map(EndpointUrl::parse);
    let sides = [
        ("advertise-client-urls", "listen-client-urls"),
        ("initial-advertise-peer-urls", "listen-peer-urls"),
    ];
    let translated = sides.into_iter().find_map(|(advertise, listen)| {
        let listener = first(listen)?.ip()?;
        let is_elsewhere = match first(advertise)?.ip() {
            Some(public) => !own.contains(&public) && !public.is_loopback() && public != listener,
            // With a name alone, the member would listen on all addresses.
            None => !listener.is_unspecified() && !listener.is_loopback(),
        };
        let is_usable = listener.is_unspecified() || own.contains(&listener);
        (is_elsewhere && is_usable).then_some((listener, settings.source(listen)?))
    });
    let Some(((listener, source), advertised)) = translated.zip(first(sides[0].0)) else {
        return;
    };
    if own.is_empty() || member.origins.get(VARIABLE).is_some() {
        return;
    }

    if advertised.host != member.address && member.origins.get("etcd_address").is_none() {
        // A host that has moved also advertises an address that it doesn't have.
        if !has_leader && listener.to_string() != member.address {
            return;
        }
        member.set_found("etcd_address", advertised.host);
        member.origins.insert("etcd_address", source.to_owned());
    }
    member.set_found(VARIABLE, listener.to_string());
    member.origins.insert(VARIABLE, source.to_owned());
}

#[cfg(test)]
mod tests {
    use super::super::differences::address_difference;
    use super::*;

    const PUBLIC: &str = "203.0.113.1";

    fn addresses(text: &str) -> Vec<IpAddr> {
        text.split(' ').map(|ip| ip.parse().unwrap()).collect()
    }

    fn member(address: &str, listen: &str) -> MemberSpec {
        MemberSpec {
            address: address.to_owned(),
            listen_address: listen.parse().ok(),
            client_port: 2379,
            ..MemberSpec::default()
        }
    }

    fn settings(advertised: &str, listen: &str) -> Settings {
        let text = format!(
            "ETCD_ADVERTISE_CLIENT_URLS=https://{advertised}:2379\nETCD_LISTEN_CLIENT_URLS=https://{listen}:2379\n"
        );
        Settings::from_environment_file(&text, "etcd.conf")
    }

    #[test]
    fn listens_wherever_connections_arrive() {
        let own = addresses("10.0.0.1 10.1.0.1");
        for (address, listen, clients, peers) in [
            ("10.0.0.1", "", "10.0.0.1 127.0.0.1", "10.0.0.1"),
            ("127.0.0.2", "", "127.0.0.2", "127.0.0.2"),
            ("name", "", "0.0.0.0", "0.0.0.0"),
            ("name", "10.0.0.1", "10.0.0.1 127.0.0.1", "10.0.0.1"),
            (PUBLIC, "10.0.0.1", "10.0.0.1 127.0.0.1", "10.0.0.1"),
            (PUBLIC, "::", "::", "::"),
            ("10.1.0.1", "0.0.0.0", "0.0.0.0", "10.1.0.1"),
            ("10.1.0.1", "10.0.0.1", "10.0.0.1 10.1.0.1 127.0.0.1", "10.1.0.1"),
        ] {
            let member = member(address, listen);
            assert_eq!(member.client_listeners(&own), addresses(clients));
            assert_eq!(member.peer_listener(address, &own).to_string(), peers);
        }
    }

    #[test]
    fn its_own_host_avoids_the_gateway() {
        for (listen, dialed) in [("", PUBLIC), ("::", "127.0.0.1"), ("10.0.0.1", "10.0.0.1")] {
            assert_eq!(member(PUBLIC, listen).address_from_host(), dialed);
        }
    }

    #[test]
    fn a_translated_member_matches_by_either_address() {
        let found = settings(PUBLIC, "10.0.0.1");
        let matches =
            |address, listen| address_difference(&member(address, listen), &found).is_none();
        assert!(matches(PUBLIC, "10.0.0.2"));
        assert!(matches("203.0.113.2", "10.0.0.1"));
        assert!(!matches("203.0.113.2", "10.0.0.2"));
        assert!(!matches(PUBLIC, ""));
    }

    #[test]
    fn tells_nat_from_a_host_that_has_moved() {
        let private = "10.0.0.1";
        for (given, listen, has_leader, is_nat) in [
            (PUBLIC, private, false, true),
            (PUBLIC, "0.0.0.0", false, true),
            (private, private, false, true),
            (private, "0.0.0.0", true, true),
            (private, "0.0.0.0", false, false),
            (private, PUBLIC, true, false),
        ] {
            let mut found = member(given, "");
            let settings = settings(PUBLIC, listen);
            use_listen_address(&mut found, &settings, &addresses(private), has_leader);
            let expected = if is_nat { (PUBLIC, listen) } else { (given, "") };
            assert_eq!((&*found.address, &*found.found_value(VARIABLE)), expected);
        }
    }
}
