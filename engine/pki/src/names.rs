//! The names that a certificate is valid for, and those that a CA may issue. As in Go, only the
//! subject alternative names count, never the common name.

use std::mem::discriminant;
use std::net::IpAddr;

use x509_parser::prelude::{GeneralName, GeneralSubtree, NameConstraints, X509Certificate};

use crate::fault::CertificateFault;
use crate::inspect::{address, sans};

fn alternative_names<'a>(certificate: &'a X509Certificate<'a>) -> &'a [GeneralName<'a>] {
    let extension = certificate.subject_alternative_name().ok().flatten();
    extension.map_or(&[], |extension| &extension.value.general_names)
}

/// Checks that a certificate is valid for a host name or an address.
pub(crate) fn check_name(
    certificate: &X509Certificate<'_>,
    host: &str,
) -> Result<(), CertificateFault> {
    let ip = host.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    let matches = |name: &GeneralName<'_>| match (name, ip) {
        (GeneralName::IPAddress(bytes), Some(ip)) => {
            address(bytes).map(|a| a.to_canonical()) == Some(ip)
        }
        (GeneralName::DNSName(pattern), None) => matches_host(pattern, host),
        _ => false,
    };
    if alternative_names(certificate).iter().any(matches) {
        return Ok(());
    }
    Err(CertificateFault::WrongName { missing: vec![host.to_owned()], present: sans(certificate) })
}

/// A `*` stands for exactly one label, and only for the first.
pub(crate) fn matches_host(pattern: &str, host: &str) -> bool {
    let host = host.strip_suffix('.').unwrap_or(host);
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((label, rest))) => {
            !label.is_empty() && !rest.is_empty() && domain.eq_ignore_ascii_case(rest)
        }
        _ => !host.is_empty() && pattern.eq_ignore_ascii_case(host),
    }
}

/// Checks a certificate's names against the constraints of a CA above it. The fault is the CA's.
pub(crate) fn check_constraints(
    constraints: &NameConstraints<'_>,
    is_critical: bool,
    certificate: &X509Certificate<'_>,
) -> Result<(), CertificateFault> {
    let permitted = constraints.permitted_subtrees.as_deref().unwrap_or_default();
    let excluded = constraints.excluded_subtrees.as_deref().unwrap_or_default();
    let refused = |why: String| Err(CertificateFault::Refused(why));
    if is_critical && !permitted.iter().chain(excluded).all(|tree| is_known(&tree.base)) {
        return refused("it constrains a kind of name that etcd can't check".to_owned());
    }
    for name in alternative_names(certificate).iter().filter(|name| is_known(name)) {
        let is_same_kind =
            |tree: &&GeneralSubtree<'_>| discriminant(&tree.base) == discriminant(name);
        let mut permitted = permitted.iter().filter(is_same_kind).peekable();
        let is_permitted = permitted.peek().is_none()
            || permitted.any(|tree| is_within(name, &tree.base) == Some(true));
        let is_excluded = excluded
            .iter()
            .filter(is_same_kind)
            .any(|tree| is_within(name, &tree.base) != Some(false) || covers(name, &tree.base));
        if !is_permitted || is_excluded {
            let names = sans(certificate).join("`, `");
            return refused(format!("its name constraints don't allow all of `{names}`"));
        }
    }
    Ok(())
}

fn is_known(name: &GeneralName<'_>) -> bool {
    use GeneralName::{DNSName, IPAddress, RFC822Name, URI};
    matches!(name, DNSName(_) | IPAddress(_) | RFC822Name(_) | URI(_))
}

/// Whether a constraint includes a name of its kind. None for URIs and mail addresses, which aren't
/// compared.
fn is_within(name: &GeneralName<'_>, constraint: &GeneralName<'_>) -> Option<bool> {
    match (name, constraint) {
        (GeneralName::DNSName(name), GeneralName::DNSName(domain)) => {
            // A name with an empty label can't be compared.
            if name.split('.').any(str::is_empty) {
                return None;
            }
            let name = name.to_ascii_lowercase();
            let domain = domain.to_ascii_lowercase();
            let prefix = name.strip_suffix(&domain);
            let is_open = domain.is_empty() || domain.starts_with('.');
            Some(prefix.is_some_and(|rest| is_open || rest.is_empty() || rest.ends_with('.')))
        }
        (GeneralName::IPAddress(ip), GeneralName::IPAddress(range)) => {
            let (network, mask) = range.split_at(range.len() / 2);
            let mut bytes = ip.iter().zip(network).zip(mask);
            Some(ip.len() == network.len() && bytes.all(|((a, b), mask)| a & mask == b & mask))
        }
        _ => None,
    }
}

/// Whether a wildcard name is valid for the host that a constraint names.
fn covers(name: &GeneralName<'_>, constraint: &GeneralName<'_>) -> bool {
    matches!((name, constraint), (GeneralName::DNSName(pattern), GeneralName::DNSName(host)) if matches_host(pattern, host))
}
