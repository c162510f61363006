//! Where a new member listens, so that it is no more exposed than the others.
//!
//! By default, a member listens at its host's SSH address. That would open a cluster that only serves
//! on loopback or on a private network, and without TLS or logins, every key could be read there. So
//! a new member gets its host's address in the network where the others listen, and is refused if
//! there is none. An address that the inventory names is the operator's choice, unless the others
//! only serve on loopback, and ask for no certificate.
//!
//! Hosts report no netmasks, and one private network may have a subnet in each zone. So an address is
//! in the others' network if it shares more leading bits with one of their listeners than with their
//! other addresses.

use std::net::{IpAddr, Ipv4Addr};

use super::Installation;
use crate::endpoint_url::EndpointUrl;
use crate::host::{MemberSpec, Scheme};
use crate::view::View;

/// Addresses that share fewer leading bits are in different networks.
const NETWORK_BITS_V4: u32 = 16;
const NETWORK_BITS_V6: u32 = 48;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Clients,
    Peers,
}

impl Side {
    const fn flag(self) -> &'static str {
        match self {
            Self::Clients => "listen-client-urls",
            Self::Peers => "listen-peer-urls",
        }
    }

    pub const fn variable(self) -> &'static str {
        match self {
            Self::Clients => "etcd_address",
            Self::Peers => "etcd_peer_address",
        }
    }

    pub fn address(self, member: &MemberSpec) -> &str {
        match self {
            Self::Clients => &member.address,
            Self::Peers => member.peer_address(),
        }
    }

    /// Whether the inventory names the address on this side.
    fn is_chosen(self, member: &MemberSpec) -> bool {
        member.is_declared("etcd_address") || member.is_declared(self.variable())
    }
}

/// Where the installed members listen on one side.
#[derive(Debug, Default)]
pub struct Listeners {
    /// Without loopback addresses.
    pub addresses: Vec<IpAddr>,
    /// The other addresses of their hosts.
    unused: Vec<IpAddr>,
    /// One of them listens on all addresses, or on a name.
    is_open: bool,
    /// One of them listens at the address that the inventory gives it by default.
    has_default: bool,
    /// One of them advertises a name.
    has_name: bool,
    /// All of them ask clients for a certificate.
    needs_certificate: bool,
}

/// Where a new member has to listen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    AsDescribed,
    Loopback,
    Address(IpAddr),
    Nowhere,
}

impl Listeners {
    /// None if no other member's settings can be read.
    fn from_other_members(side: Side, new: &MemberSpec, view: &View) -> Option<Self> {
        let others = view.specs.values().filter(|spec| spec.host != new.host);
        let others = others.filter_map(|spec| view.installation_on_host(&spec.host));
        let mut all = Self { needs_certificate: true, ..Self::default() };
        let mut is_known = false;
        // The leftovers on a host that is about to join show nothing about the cluster.
        for other in others.filter(|other| other.process.is_some() || has_data(other)) {
            is_known |= all.add(side, &other).is_some();
        }
        is_known.then_some(all)
    }

    fn add(&mut self, side: Side, other: &Installation<'_>) -> Option<()> {
        let spec = other.spec;
        let settings = other.current_settings()?;
        let advertised = side.address(spec);
        let urls: Vec<_> = if spec.container_port.is_some() {
            // The engine decides which of the host's addresses lead into the container.
            vec![EndpointUrl { scheme: None, host: advertised.to_owned(), port: 0 }]
        } else {
            settings.value(side.flag()).split(',').filter_map(EndpointUrl::parse).collect()
        };

        let public = urls.iter().filter(|url| !url.is_loopback());
        self.is_open |= public.clone().any(|url| url.is_wildcard() || url.ip().is_none());
        let addresses: Vec<_> = public.filter_map(EndpointUrl::ip).collect();
        let is_default = ["etcd_address", side.variable()].map(|name| spec.origins.get(name));
        self.has_default |= is_default == [None, None]
            && advertised.parse().is_ok_and(|address| addresses.contains(&address));
        self.has_name |= advertised.parse::<IpAddr>().is_err();
        self.needs_certificate &= spec.scheme == Scheme::Https
            && (settings.is_on("client-cert-auth") || settings.is_on("trusted-ca-file"));
        self.unused.extend(other.facts.addresses.iter().filter(|own| !addresses.contains(own)));
        self.addresses.extend(addresses);
        Some(())
    }

    /// `own` are the addresses of the new member's host.
    fn place(&self, side: Side, new: &MemberSpec, own: &[IpAddr]) -> Place {
        let described = side.address(new).parse::<IpAddr>().ok();
        // Another check refuses an address that the host lacks, because etcd couldn't listen there.
        let stays = described.is_some_and(|ip| ip.is_loopback() || !own.contains(&ip));
        if self.is_open || own.is_empty() || (stays && new.listen_address.is_none()) {
            return Place::AsDescribed;
        }

        let is_chosen = side.is_chosen(new) || new.listen_address.is_some();
        if self.addresses.is_empty() {
            return match side {
                // Peers on loopback have tunnels, or `loopback.rs` in the planner refuses them.
                Side::Peers => Place::AsDescribed,
                Side::Clients if !is_chosen => Place::Loopback,
                Side::Clients if self.needs_certificate => Place::AsDescribed,
                Side::Clients => Place::Nowhere,
            };
        }

        let fits = |ip: IpAddr| {
            let is_as_private = is_private(ip) || !self.addresses.iter().copied().all(is_private);
            (self.has_default && is_as_private) || self.closeness(ip).is_some()
        };
        if is_chosen || described.is_some_and(fits) {
            return Place::AsDescribed;
        }
        let candidates = own.iter().filter_map(|ip| Some((self.closeness(*ip)?, *ip)));
        candidates.max().map_or(Place::Nowhere, |(_, ip)| Place::Address(ip))
    }

    /// The leading bits that an address shares with a listener, if it is in their network.
    fn closeness(&self, address: IpAddr) -> Option<u32> {
        let closest = |all: &[IpAddr]| all.iter().map(|other| shared_bits(address, *other)).max();
        let bits = closest(&self.addresses)?;
        let least = if address.is_ipv4() { NETWORK_BITS_V4 } else { NETWORK_BITS_V6 };
        // A virtual address beside a listener doesn't make their subnet another network.
        let is_neighbor = bits >= least + 8;
        (is_neighbor || (bits >= least && Some(bits) > closest(&self.unused))).then_some(bits)
    }
}

fn has_data(member: &Installation<'_>) -> bool {
    member.facts.data_dirs.get(&member.spec.data_dir).is_some_and(|dir| dir.has_member)
}

fn shared_bits(one: IpAddr, other: IpAddr) -> u32 {
    match (one, other) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits()).leading_zeros(),
        (IpAddr::V4(_), IpAddr::V6(_)) | (IpAddr::V6(_), IpAddr::V4(_)) => 0,
    }
}

fn is_private(address: IpAddr) -> bool {
    match address {
        // The second range is that of carrier-grade NAT, which VPNs such as Tailscale use.
        IpAddr::V4(v4) => {
            v4.is_private() || shared_bits(address, Ipv4Addr::new(100, 64, 0, 0).into()) >= 10
        }
        IpAddr::V6(v6) => v6.is_unique_local(),
    }
}

/// Gives a member that isn't installed yet its host's addresses where the others listen.
pub(super) fn listen_like_others(member: &mut MemberSpec, view: &View) {
    let Some(facts) = view.facts(&member.host) else {
        return;
    };
    let described = member.clone();
    for side in [Side::Clients, Side::Peers] {
        let Some(others) = Listeners::from_other_members(side, &described, view) else {
            continue;
        };
        let is_name = side.address(&described).parse::<IpAddr>().is_err();
        let (variable, address) = match others.place(side, &described, &facts.addresses) {
            Place::Loopback => (side.variable(), Ipv4Addr::LOCALHOST.into()),
            Place::Address(ip) if is_name && others.has_name => ("etcd_nat_listen_address", ip),
            Place::Address(ip) => (side.variable(), ip),
            // The peers don't follow the clients to another address.
            Place::AsDescribed if side == Side::Peers && member.address != described.address => {
                inherit(member, side.variable(), described.peer_address().to_owned());
                continue;
            }
            Place::AsDescribed | Place::Nowhere => continue,
        };
        inherit(member, variable, address.to_string());
    }
}

/// Gives a new member a value that the other members have shown.
pub(super) fn inherit(member: &mut MemberSpec, variable: &str, value: String) {
    if value != member.found_value(variable) {
        member.set_found(variable, value);
        member.origins.insert(variable, "the other members".to_owned());
    }
}

/// The side on which a new member would be more exposed than the others, and where those listen.
pub fn wider_listener(new: &MemberSpec, view: &View) -> Option<(Side, Listeners)> {
    let own = &view.facts(&new.host)?.addresses;
    [Side::Clients, Side::Peers].into_iter().find_map(|side| {
        let others = Listeners::from_other_members(side, new, view)?;
        (others.place(side, new, own) != Place::AsDescribed).then_some((side, others))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(text: &str) -> Vec<IpAddr> {
        text.split_whitespace().map(|ip| ip.parse().unwrap()).collect()
    }

    fn member(address: &str) -> MemberSpec {
        MemberSpec { address: address.to_owned(), ..MemberSpec::default() }
    }

    #[test]
    fn a_new_member_listens_in_the_network_of_the_others() {
        let at = |ip: &str| Place::Address(ip.parse().unwrap());
        // The others' listeners and other addresses, and whether they listen at their SSH addresses.
        // Then the new host's SSH address, and all of its addresses.
        #[rustfmt::skip]
        let cases = [
            ("", "5.0.0.1", false, "5.0.0.2", "5.0.0.2", Place::Loopback),
            ("10.9.0.1", "5.0.0.1", false, "5.0.0.2", "5.0.0.2 10.9.0.2", at("10.9.0.2")),
            ("10.9.0.1", "5.0.0.1", false, "5.0.0.2", "5.0.0.2 10.9.3.2", at("10.9.3.2")),
            ("10.9.0.1", "5.0.0.1", false, "5.0.0.2", "5.0.0.2 172.17.0.1", Place::Nowhere),
            ("10.9.0.1", "10.9.8.1", false, "10.9.8.2", "10.9.8.2", Place::Nowhere),
            ("10.9.0.1", "10.9.0.3", false, "10.9.0.2", "10.9.0.2", Place::AsDescribed),
            ("10.9.0.1", "", false, "name", "5.0.0.2 10.9.0.2", at("10.9.0.2")),
            ("65.0.0.1", "172.17.0.1", true, "135.0.0.2", "135.0.0.2", Place::AsDescribed),
            ("10.1.0.1", "", true, "10.2.0.1", "10.2.0.1", Place::AsDescribed),
            ("10.1.0.1", "", true, "5.0.0.2", "5.0.0.2", Place::Nowhere),
            ("fd00::1", "", false, "5.0.0.2", "5.0.0.2 fd00::2", at("fd00::2")),
        ];
        for (listeners, unused, has_default, ssh, own, expected) in cases {
            let others = Listeners {
                addresses: addresses(listeners),
                unused: addresses(unused),
                has_default,
                ..Listeners::default()
            };
            let place = others.place(Side::Clients, &member(ssh), &addresses(own));
            assert_eq!(place, expected, "{listeners}, {own}");
        }
    }

    #[test]
    fn a_named_address_only_opens_a_cluster_on_loopback_if_clients_need_certificates() {
        let mut new = member("5.0.0.2");
        new.origins.insert("etcd_address", "prod.inv:2".to_owned());
        let place = |listeners, needs_certificate| {
            let addresses = self::addresses(listeners);
            let others = Listeners { addresses, needs_certificate, ..Listeners::default() };
            others.place(Side::Clients, &new, &self::addresses("5.0.0.2"))
        };
        assert_eq!(place("", false), Place::Nowhere);
        assert_eq!(place("", true), Place::AsDescribed);
        assert_eq!(place("10.9.0.1", false), Place::AsDescribed);
    }
}
