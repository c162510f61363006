//! Member URLs, parsed so that they can be compared.

use std::net::IpAddr;

/// The parts of an endpoint; the scheme is optional.
#[derive(Debug, PartialEq, Eq)]
pub struct EndpointUrl {
    pub scheme: Option<String>,
    pub host: String,
    pub port: u16,
}

impl EndpointUrl {
    pub fn parse(url: &str) -> Option<Self> {
        let (scheme, rest) = match url.split_once("://") {
            Some((scheme, rest)) => (Some(scheme.to_ascii_lowercase()), rest),
            None => (None, url),
        };
        let (host, port) = rest.trim_end_matches('/').rsplit_once(':')?;
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let host = match host.parse::<IpAddr>() {
            Ok(ip) => ip.to_string(),
            Err(_) => host.to_ascii_lowercase(),
        };
        Some(Self { scheme, host, port: port.parse().ok()? })
    }

    pub fn ip(&self) -> Option<IpAddr> {
        self.host.parse().ok()
    }

    /// Whether a server with this URL listens on all addresses.
    pub fn is_wildcard(&self) -> bool {
        self.host.is_empty() || self.ip().is_some_and(|ip| ip.is_unspecified())
    }

    pub fn is_loopback(&self) -> bool {
        self.host == "localhost" || self.ip().is_some_and(|ip| ip.is_loopback())
    }
}

/// Whether an endpoint, which may leave out its scheme, is the same as a URL.
pub fn is_same(url: &str, endpoint: &str) -> bool {
    match (EndpointUrl::parse(url), EndpointUrl::parse(endpoint)) {
        (Some(url), Some(endpoint)) => {
            (&url.host, url.port) == (&endpoint.host, endpoint.port)
                && (endpoint.scheme.is_none() || url.scheme == endpoint.scheme)
        }
        _ => false,
    }
}

/// Whether only its own host can use this URL.
pub fn is_loopback(url: &str) -> bool {
    EndpointUrl::parse(url).is_some_and(|url| url.is_loopback())
}
