//! What templates and expressions see of a member, and where its binaries and addresses are.

use std::net::{IpAddr, SocketAddr};

use runbook_etcd::image_version;
use runbook_model::facts::{HostFacts, PATH_DIRS, Tool};
use runbook_model::host::{Install, MemberSpec, Scheme};
use serde_json::{Map, Value as Json, json};

use crate::error::{PlanErrorKind, PlanResult};
use crate::etcd_packages;

/// Where release archives are unpacked if `etcd_bin_dir` isn't set.
const ARCHIVE_BIN_DIR: &str = "/usr/local/bin";

/// The field of a host with its member's name.
pub(crate) const MEMBER_NAME: &str = "member_name";

/// The fields of `member`.
pub(crate) fn fields(spec: &MemberSpec, facts: Option<&HostFacts>) -> Map<String, Json> {
    let own = facts.map_or(&[][..], |facts| &facts.addresses);
    let for_peers = spec.peer_listener(spec.peer_address(), own);
    let value = json!({
        "name": spec.name,
        "host": spec.host.as_str(),
        "cluster": spec.cluster,
        "address": spec.address,
        "scheme": spec.scheme.to_string(),
        "client_port": spec.client_port,
        "peer_port": spec.peer_port,
        "client_url": spec.client_url(),
        "peer_url": spec.peer_url(),
        "listen_client_urls": listen_client_urls(spec, own),
        "listen_peer_urls": listen_url(for_peers, spec.peer_scheme(), spec.peer_port),
        "peer_scheme": spec.peer_scheme().to_string(),
        "peer_tls": spec.peer_scheme() == Scheme::Https,
        "data_dir": spec.data_dir,
        "wal_dir": spec.wal_dir,
        "pki_dir": spec.pki_dir,
        "config": spec.config,
        "unit": spec.unit,
        "user": owner(spec, facts),
        "binary": binary(spec, facts, "etcd"),
        "quota_bytes": spec.quota_bytes,
        "extra": spec.extra,
    });
    match value {
        Json::Object(fields) => fields,
        _ => Map::new(),
    }
}

/// Refuses `member.config` where another tool keeps the settings elsewhere: an edit would do nothing.
pub(crate) fn check_config_is_read(spec: &MemberSpec, facts: &HostFacts) -> PlanResult<()> {
    if let Some(name) = spec.defining_container() {
        return Err(PlanErrorKind::Verb {
            why: format!(
                "etcd on `{}` doesn't read `member.config`: it runs in the container {name}",
                spec.host
            ),
            help: "change its settings where the container is defined".to_owned(),
        }
        .into());
    }
    let files = &spec.settings_files;
    let next_start = facts.services.get(&spec.unit).and_then(|s| s.next_start.as_ref());
    if files.is_empty()
        || files.contains(&spec.config)
        || next_start.is_some_and(|next| next.files.contains(&spec.config))
    {
        return Ok(());
    }
    Err(PlanErrorKind::Verb {
        why: format!(
            "etcd on `{}` doesn't read `member.config`, {}: its settings are in {}",
            spec.host,
            spec.config,
            files.join(", ")
        ),
        help: "write `setting NAME to VALUE`, which edits the right file".to_owned(),
    }
    .into())
}

fn listen_url(address: IpAddr, scheme: Scheme, port: u16) -> String {
    format!("{scheme}://{}", SocketAddr::new(address, port))
}

/// The URL on which a member must listen to be reached at `peer_url`; none if that is invalid.
pub(crate) fn listen_url_for(
    spec: &MemberSpec,
    facts: &HostFacts,
    peer_url: &str,
) -> Option<(String, Scheme)> {
    let (scheme, rest) = peer_url.split_once("://")?;
    let scheme = match scheme {
        "https" => Scheme::Https,
        "http" => Scheme::Http,
        _ => return None,
    };
    let port = rest.trim_end_matches('/').rsplit_once(':')?.1;
    let address = spec.peer_listener(&url_address(peer_url)?, &facts.addresses);
    Some((listen_url(address, scheme, port.parse().ok()?), scheme))
}

/// The address in a URL, without brackets.
pub(crate) fn url_address(url: &str) -> Option<String> {
    let (_, rest) = url.split_once("://")?;
    let (address, _) = rest.rsplit_once(':')?;
    let bare = address.trim_start_matches('[').trim_end_matches(']');
    (!bare.is_empty()).then(|| bare.to_owned())
}

fn listen_client_urls(spec: &MemberSpec, own: &[IpAddr]) -> String {
    let addresses = spec.client_listeners(own).into_iter();
    let urls = addresses.map(|address| listen_url(address, spec.scheme, spec.client_port));
    urls.collect::<Vec<_>>().join(",")
}

/// The owner of the member's data and keys: `etcd_user`, or the user that runbook logs in as.
pub(crate) fn owner<'a>(spec: &'a MemberSpec, facts: Option<&'a HostFacts>) -> &'a str {
    match facts {
        Some(facts) if spec.user.is_empty() => &facts.user,
        _ => &spec.user,
    }
}

/// The path of a binary: in `etcd_bin_dir`, otherwise as found on the host, otherwise where
/// packages install it. Only etcd itself has to be in `etcd_bin_dir`.
pub(crate) fn binary(spec: &MemberSpec, facts: Option<&HostFacts>, name: &str) -> String {
    let found = facts.and_then(|facts| facts.tool(name));
    match (&spec.bin_dir, found) {
        (Some(dir), _) if name == "etcd" && !spec.platform().is_isolated() => {
            format!("{dir}/{name}")
        }
        (_, Some(tool)) => tool.path.clone(),
        (dir, None) => format!("{}/{name}", dir.as_deref().unwrap_or(etcd_packages::BIN_DIR)),
    }
}

/// Where a directory comes in the search for a member's binaries.
pub(crate) fn search_rank(spec: &MemberSpec, dir: &str) -> usize {
    let mut dirs = spec.bin_dir.as_deref().into_iter().chain(PATH_DIRS);
    dirs.position(|searched| searched == dir).unwrap_or(usize::MAX)
}

/// Where `install etcd` puts the binaries of a release archive.
pub(crate) fn archive_bin_dir(spec: &MemberSpec) -> String {
    let dir = spec.bin_dir.clone();
    dir.unwrap_or_else(|| ARCHIVE_BIN_DIR.to_owned())
}

/// The version of the etcd that the member is started with. None if it is missing, or if an earlier
/// step installs it and its version isn't known yet.
pub(crate) fn installed_version(spec: &MemberSpec, facts: &HostFacts) -> Option<String> {
    if let Some(image) = facts.pod_image(&spec.unit) {
        return image_version(image).map(|version| version.to_string());
    }
    let tool = installed_etcd(spec, facts)?;
    (!tool.version.is_empty()).then(|| tool.version.clone())
}

/// Why there is no [`installed_version`], if that is because a script starts etcd.
pub(crate) fn why_version_is_unknown(spec: &MemberSpec, facts: &HostFacts) -> Option<String> {
    if facts.pod_image(&spec.unit).is_some() {
        return None;
    }
    facts.binaries.why_unknown(installed_etcd(spec, facts), &spec.host)
}

fn installed_etcd<'a>(spec: &MemberSpec, facts: &'a HostFacts) -> Option<&'a Tool> {
    let path = match &spec.install {
        Install::Archive { .. } if !spec.platform().is_isolated() => {
            format!("{}/etcd", archive_bin_dir(spec))
        }
        _ => binary(spec, Some(facts), "etcd"),
    };
    facts.tools.iter().find(|tool| tool.path == path)
}

/// The value for `--initial-cluster`: `name=url` of every member.
pub(crate) fn initial_cluster<'a>(members: impl Iterator<Item = &'a MemberSpec>) -> String {
    members
        .flat_map(|m| m.peer_urls().into_iter().map(|url| format!("{}={url}", m.name)))
        .collect::<Vec<_>>()
        .join(",")
}
