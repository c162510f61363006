//! Computes the ids that etcd assigns to a cluster and its members on bootstrap and restore.
//!
//! Source: `computeMemberID` and `genID` in etcd's `server/etcdserver/api/membership`, and
//! `NewURLs` in `client/pkg/types`.

use std::collections::{BTreeMap, BTreeSet};

use sha1::{Digest, Sha1};

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum IdError {
    /// No member, or a member without a URL.
    #[error("the initial cluster contains no peer URL")]
    NoUrl,
    #[error("`{url}` is not a peer URL of the form `https://host:port`")]
    Url { url: String },
    /// Their ids would be the same, too.
    #[error("two members have the same peer URLs `{urls}`")]
    DuplicateUrls { urls: String },
}

/// Id of a member, if its cluster is bootstrapped or restored with this token.
///
/// # Errors
/// If etcd would refuse the URLs.
pub fn member_id<S: AsRef<str>>(peer_urls: &[S], token: &str) -> Result<u64, IdError> {
    let mut urls = Vec::new();
    for url in peer_urls {
        let url = url.as_ref().trim();
        check_peer_url(url)?;
        urls.push(url);
    }
    if urls.is_empty() {
        return Err(IdError::NoUrl);
    }
    urls.sort_unstable();
    let mut hasher = Sha1::new();
    for url in urls {
        hasher.update(url);
    }
    hasher.update(token);
    Ok(first_eight_bytes(hasher))
}

/// Id of a cluster with these values of `--initial-cluster-token` and `--initial-cluster`
/// (`name=url,name=url`).
///
/// # Errors
/// If etcd would refuse the initial cluster.
pub fn cluster_id(token: &str, initial_cluster: &str) -> Result<u64, IdError> {
    let mut members: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for pair in initial_cluster.split(',').filter(|pair| !pair.is_empty()) {
        let (name, url) = pair.split_once('=').unwrap_or((pair, ""));
        members.entry(name).or_default().push(url);
    }
    let mut ids = BTreeSet::new();
    for urls in members.values() {
        if !ids.insert(member_id(urls, token)?) {
            let urls = urls.join(",");
            return Err(IdError::DuplicateUrls { urls });
        }
    }
    if ids.is_empty() {
        return Err(IdError::NoUrl);
    }
    Ok(id_of_founders(&ids))
}

/// The ID of a cluster that was created with these member IDs.
pub fn id_of_founders(ids: &BTreeSet<u64>) -> u64 {
    let mut hasher = Sha1::new();
    for id in ids {
        hasher.update(id.to_be_bytes());
    }
    first_eight_bytes(hasher)
}

fn first_eight_bytes(hasher: Sha1) -> u64 {
    let sum: [u8; 20] = hasher.finalize().into();
    sum.first_chunk().map_or(0, |head| u64::from_be_bytes(*head))
}

/// Checks scheme, port and path as strictly as etcd.
fn check_peer_url(url: &str) -> Result<(), IdError> {
    let url_error = || IdError::Url { url: url.to_owned() };
    let (scheme, rest) = url.split_once("://").ok_or_else(url_error)?;
    match scheme {
        "unix" | "unixs" => Ok(()),
        "http" | "https" => {
            let (host, port) = rest.rsplit_once(':').ok_or_else(url_error)?;
            let is_bracketed = host.starts_with('[') && host.ends_with(']');
            let is_plain = !host.contains([':', '[', ']', '/', '?', '#', ' ']);
            let is_numeric = port.bytes().all(|byte| byte.is_ascii_digit());
            ((is_bracketed || is_plain) && is_numeric).then_some(()).ok_or_else(url_error)
        }
        _ => Err(url_error()),
    }
}
