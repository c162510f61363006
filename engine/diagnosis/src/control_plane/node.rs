//! What a control plane node has reported about its pods and its kubeconfigs.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ApiServer {
    Ready,
    Unready,
    /// It refuses anonymous requests, as it also does for a moment while it starts.
    Forbidden,
    #[default]
    Absent,
    Unknown(String),
}

/// Why a request with the credentials of `admin.conf` has failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    Unreachable,
    Certificate,
    Unauthorized,
    Forbidden,
    /// The server has accepted the connection, but hasn't answered.
    Slow,
    Error,
}

#[derive(Clone, Debug, Default)]
pub struct Node {
    pub(super) api_server: ApiServer,
    /// The checks of `/readyz` that fail.
    pub(super) failed_checks: Vec<String>,
    /// The pods that have a manifest, but no process.
    pub(super) idle_pods: BTreeSet<String>,
    /// Each file in /etc/kubernetes, with the `HOST:PORT` of its server.
    kubeconfigs: Vec<(String, String)>,
    refusals: BTreeMap<String, Refusal>,
    /// The names and addresses in the API server's certificate.
    pub(super) names: Vec<String>,
    pub(super) advertised: Option<IpAddr>,
    pub(super) has_ca_key: bool,
}

/// A kubeconfig with which its user can't work.
pub(super) struct BrokenKubeconfig<'a> {
    pub file: &'a str,
    pub endpoint: &'a str,
    pub refusal: Refusal,
}

pub(super) const ADMIN_CONF: &str = "admin.conf";

impl Node {
    pub fn unknown(why: String) -> Self {
        Self { api_server: ApiServer::Unknown(why), ..Self::default() }
    }

    /// Reads the output of `control_plane.sh` in `engine/operations`. Its words become parts of
    /// commands, so a line with any other characters than those of a host name is dropped.
    pub fn parse(output: &str) -> Self {
        let mut lines = output.lines();
        let api_server = match lines.next().unwrap_or_default() {
            "ready" => ApiServer::Ready,
            "unready" => ApiServer::Unready,
            "forbidden" => ApiServer::Forbidden,
            "absent" => ApiServer::Absent,
            why => ApiServer::Unknown(why.to_owned()),
        };
        let mut node = Self { api_server, ..Self::default() };

        let is_plain = |c: char| c.is_ascii_alphanumeric() || " .:-_/[]*".contains(c);
        for line in lines.filter(|line| line.chars().all(is_plain)) {
            match line.split(' ').collect::<Vec<_>>()[..] {
                ["failed-check", name] => node.failed_checks.push(name.to_owned()),
                ["idle", pod] => node.idle_pods.extend([pod.to_owned()]),
                ["kubeconfig", file, endpoint] => {
                    node.kubeconfigs.push((file.to_owned(), endpoint.to_owned()));
                }
                ["refusal", endpoint, word] => {
                    node.refusals.insert(endpoint.to_owned(), Refusal::parse(word));
                }
                ["name", name] => node.names.push(name.to_owned()),
                ["advertised", address] => node.advertised = address.parse().ok(),
                ["ca-key"] => node.has_ca_key = true,
                _ => {}
            }
        }
        node
    }

    pub(super) fn has_tried_admin_conf(&self) -> bool {
        self.kubeconfigs.iter().any(|(file, _)| file == ADMIN_CONF)
    }

    /// `admin.conf` is the first. The other files have credentials of their own, which weren't tried.
    pub(super) fn broken_kubeconfigs(&self) -> Vec<BrokenKubeconfig<'_>> {
        let broken = self.kubeconfigs.iter().filter_map(|(file, endpoint)| {
            let refusal = *self.refusals.get(endpoint)?;
            let is_for_all = matches!(refusal, Refusal::Unreachable | Refusal::Certificate);
            (is_for_all || file == ADMIN_CONF).then_some(BrokenKubeconfig {
                file,
                endpoint,
                refusal,
            })
        });
        broken.collect()
    }
}

impl BrokenKubeconfig<'_> {
    /// The address of its server, unless that is a name.
    pub(super) fn address(&self) -> Option<IpAddr> {
        self.endpoint.rsplit_once(':')?.0.trim_matches(['[', ']']).parse().ok()
    }
}

impl Refusal {
    fn parse(word: &str) -> Self {
        match word {
            "unreachable" => Self::Unreachable,
            "certificate" => Self::Certificate,
            "unauthorized" => Self::Unauthorized,
            "forbidden" => Self::Forbidden,
            "slow" => Self::Slow,
            _ => Self::Error,
        }
    }

    /// Follows the server's address.
    pub(super) const fn text(self) -> &'static str {
        match self {
            Self::Unreachable => "doesn't respond",
            Self::Certificate => "has no valid certificate for that address",
            Self::Unauthorized => "rejects the client certificate",
            Self::Forbidden => "denies access",
            Self::Slow => "doesn't answer a request for a Secret within 4 s",
            Self::Error => "returns an error",
        }
    }
}
