//! What one member demands of another's certificate. Checking it takes cryptography, so the world
//! does that.

use runbook_etcd::Settings;

use crate::host::{HostName, Scheme};
use crate::inspection::host_tests::dialed_url;
use crate::view::View;

/// The settings that name the certificates for connections between members.
pub const PEER_FILES: [&str; 2] = ["peer-cert-file", "peer-trusted-ca-file"];

/// Certificates are PEM texts.
pub struct PeerCheck<'a> {
    pub verifier: &'a HostName,
    pub trusted: &'a str,
    pub owner: &'a HostName,
    pub file: &'a str,
    pub certificate: &'a str,
    /// The address that the verifier dials.
    pub dialed: String,
    /// Whether the owner also presents it when it dials the verifier.
    pub is_for_dialing: bool,
    /// The common names that the verifier accepts; empty for any.
    pub allowed_names: Vec<&'a str>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedCertificate {
    pub verifier: HostName,
    pub owner: HostName,
    pub file: String,
    /// Follows the file's name, as in "is not valid for ...".
    pub why: String,
    /// Whether it names the wrong host or use. Otherwise the verifier's own settings may be wrong.
    pub is_unfit: bool,
}

/// Between running members. Unless `is_complete`, not between two that know a leader.
pub fn peer_checks(view: &View, is_complete: bool) -> Vec<PeerCheck<'_>> {
    let asked = || view.cluster.members.keys();
    let pairs = asked().flat_map(|a| asked().map(move |b| (a, b)));
    let running = |host| Some((host, view.installation_on_host(host)?.running_settings()?));
    pairs
        .filter(|(a, b)| a != b && (is_complete || !(view.is_led(a) && view.is_led(b))))
        .filter_map(|(verifier, owner)| peer_check(view, running(verifier)?, running(owner)?))
        .collect()
}

pub(crate) fn peer_check<'a>(
    view: &'a View,
    (verifier, demands): (&'a HostName, &'a Settings),
    (owner, own): (&'a HostName, &'a Settings),
) -> Option<PeerCheck<'a>> {
    let spec = view
        .specs
        .get(owner)
        .filter(|spec| spec.peer_scheme() == Scheme::Https && spec.former_addresses.is_empty())?;
    let file = own.get("peer-cert-file")?;
    Some(PeerCheck {
        verifier,
        trusted: view.facts(verifier)?.certificates.get(demands.get("peer-trusted-ca-file")?)?,
        owner,
        file,
        certificate: view.facts(owner)?.certificates.get(file)?,
        dialed: dialed_url(view, owner)
            .map_or_else(|| spec.peer_address().to_owned(), |url| url.host),
        is_for_dialing: own.get("peer-client-cert-file").is_none(),
        allowed_names: demands.list("peer-cert-allowed-cn").collect(),
    })
}
