//! Guards about certificates: when they expire, and whether members serve the ones issued for them.

use std::collections::{BTreeMap, BTreeSet};

use super::Verdict;
use super::check::{CheckResult, combine, holds, list, violated_help, why_unknown};
use super::members::{healthy, serving, silent};
use super::membership;
use crate::cluster::MemberStatus;
use crate::facts::FileKind;
use crate::host::{HostName, Scheme};
use crate::kubernetes_keys::how_to_put_keys_back;
use crate::silence::lacks_certificates;
use crate::snapshot::SnapshotFacts;
use crate::units::day;
use crate::view::View;

/// A certificate of the cluster, and when it expires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Certificate<'a> {
    /// The member's host; none: the client certificate of this machine.
    pub host: Option<&'a HostName>,
    /// `server`, `peer`, `client` or `CA`.
    pub kind: &'static str,
    /// Seconds since the epoch.
    pub not_after: i64,
}

/// All known certificates: served by members, in files on the hosts, and this machine's own.
pub fn certificates<'a>(
    hosts: impl IntoIterator<Item = &'a HostName>,
    view: &View,
) -> Vec<Certificate<'a>> {
    let mut found = Vec::new();
    for host in hosts {
        let served = serving(host, view).and_then(|s| s.certificate_not_after);
        let files = view.specs.get(host).map(|spec| spec.certificate_files());
        let ends = view.facts(host).map(|facts| &facts.certificate_ends);
        for (kind, path) in files.unwrap_or_default() {
            let in_file = ends.and_then(|ends| ends.get(&path).copied());
            let end = if kind == "server" { served.or(in_file) } else { in_file };
            found.extend(end.map(|not_after| Certificate { host: Some(host), kind, not_after }));
        }
    }
    found.extend(view.client_not_after.map(|not_after| Certificate {
        host: None,
        kind: "client",
        not_after,
    }));
    found
}

/// Members that are down show neither of these problems until they have started.
pub(super) fn usable(members: &[HostName], view: &View) -> Verdict {
    if let Some(why) = members.iter().find_map(|host| lacks_certificates(view, host)) {
        let observed = format!("the members couldn't be checked after their start: {why}");
        let is_lost = |path: &str| {
            let mut files = members.iter().filter_map(|host| view.facts(host)?.files.get(path));
            files.any(|file| file.kind == FileKind::Absent)
        };
        let mut saved = view.snapshots.values().flat_map(SnapshotFacts::kubernetes_keys);
        if saved.any(|(path, _)| is_lost(path)) {
            return violated_help(observed, how_to_put_keys_back());
        }
        return violated_help(
            observed,
            "set `pki_dir` to the directory with ca.crt, client.crt and client.key, or `etcd_client_cert` and `etcd_client_key` to files on the hosts; \
             on a terminal, runbook offers the files that it finds there",
        );
    }
    let mut expired = certificates(members, view);
    expired.retain(|certificate| certificate.not_after <= view.now);
    match expired.is_empty() {
        true => holds("no certificate has expired"),
        false => violated_help(
            list(&expiry(&expired, view.now)),
            "renew the certificates first: with the tool that issued them, or with `rotate-certs.etcdrb`",
        ),
    }
}

/// Which certificates have expired or will, and when: grouped by day, the earliest first.
pub fn expiry(certificates: &[Certificate<'_>], now: i64) -> Vec<String> {
    // First group by day and host, then by day and kinds.
    let mut by_host: BTreeMap<(String, bool, Option<&HostName>), BTreeSet<&str>> = BTreeMap::new();
    for c in certificates {
        let key = (day(c.not_after), c.not_after <= now, c.host);
        by_host.entry(key).or_default().insert(c.kind);
    }
    let mut groups: BTreeMap<ExpiryGroup<'_>, Vec<String>> = BTreeMap::new();
    for ((day, is_expired, host), kinds) in by_host {
        let group = ExpiryGroup { day, is_expired, kinds };
        let hosts = groups.entry(group).or_default();
        hosts.extend(host.map(|host| format!("`{host}`")));
    }
    let groups = groups.into_iter();
    groups.map(|(group, hosts)| group.text(&hosts)).collect()
}

/// Certificates of the same kinds that expire on the same day.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct ExpiryGroup<'a> {
    day: String,
    is_expired: bool,
    kinds: BTreeSet<&'a str>,
}

impl ExpiryGroup<'_> {
    /// `hosts`: empty for this machine.
    fn text(&self, hosts: &[String]) -> String {
        let owner = match hosts {
            [] => "the control node".to_owned(),
            hosts => hosts.join(", "),
        };
        let is_plural = self.kinds.len() > 1 || hosts.len() > 1;
        let kinds: Vec<_> = self.kinds.iter().copied().rev().collect();
        let kinds = match kinds.as_slice() {
            [others @ .., last] if !others.is_empty() => {
                format!("{} and {last}", others.join(", "))
            }
            kinds => kinds.concat(),
        };
        let (certificates, expire) = match (is_plural, self.is_expired) {
            (true, true) => ("certificates", "expired"),
            (true, false) => ("certificates", "expire"),
            (false, true) => ("certificate", "expired"),
            (false, false) => ("certificate", "expires"),
        };
        format!("{kinds} {certificates} of {owner} {expire} on {}", self.day)
    }
}

/// Certificates that expire within some seconds. CAs are left out: another runbook rotates them.
fn expiring<'a>(members: &'a [HostName], within_s: u64, view: &View) -> Vec<Certificate<'a>> {
    let limit = view.now.saturating_add_unsigned(within_s);
    let mut found = certificates(members, view);
    found.retain(|c| c.kind != "CA" && c.not_after <= limit);
    found
}

/// Certificates that other members don't accept are as useless as expired ones.
fn refused(members: &[HostName], view: &View) -> Vec<String> {
    let all = view.refused_certificates.iter().filter(|refused| members.contains(&refused.owner));
    let texts =
        all.map(|refused| format!("{} of `{}` {}", refused.file, refused.owner, refused.why));
    BTreeSet::from_iter(texts).into_iter().collect()
}

pub(super) fn valid(members: &[HostName], within_s: u64, view: &View) -> Verdict {
    let mut results: Vec<_> = expiry(&expiring(members, within_s, view), view.now)
        .into_iter()
        .map(CheckResult::Failed)
        .collect();
    results.extend(refused(members, view).into_iter().map(CheckResult::Failed));
    let known = certificates(members, view);
    let unknown = members.iter().filter(|host| {
        let uses_tls =
            view.specs.get(host).is_some_and(|spec| !spec.certificate_files().is_empty());
        uses_tls && serving(host, view).is_none() && !known.iter().any(|c| c.host == Some(host))
    });
    results.extend(unknown.map(|host| match view.facts(host) {
        None => CheckResult::unknown(why_unknown(host, view)),
        Some(_) => silent(host, view),
    }));
    let unreadable = members
        .iter()
        .filter_map(|host| view.installation_on_host(host)?.unreadable_certificates());
    results.extend(unreadable.map(CheckResult::unknown));
    match combine(results, "") {
        Verdict::Holds { .. } => holds(match known.iter().map(|c| c.not_after).min() {
            Some(first) => format!("the first certificate expires on {}", day(first)),
            None => "there are no certificates".to_owned(),
        }),
        other => other,
    }
}

/// The cluster is healthy, or known to be unhealthy only because certificates expired. Then members
/// refuse each other and this machine, so their health is unknown until they have new ones.
pub(super) fn renewable(members: &[HostName], view: &View) -> Verdict {
    let matches = membership::inventory_matches(members, view);
    let expired = expiring(members, 0, view);
    match matches {
        Verdict::Violated { .. } => matches,
        _ if !expired.is_empty() => holds(list(&expiry(&expired, view.now))),
        _ if !refused(members, view).is_empty() => holds(list(&refused(members, view))),
        Verdict::Unknown { .. } => matches,
        Verdict::Holds { .. } => healthy(members, view),
    }
}

/// Compares serial numbers: etcd reloads its certificate files for every connection.
pub(super) fn served(members: &[HostName], view: &View) -> Verdict {
    let results = members
        .iter()
        .map(|host| match serving(host, view) {
            None => silent(host, view),
            Some(status) => check_served(host, status, view),
        })
        .collect();
    let mut statuses = members.iter().filter_map(|host| serving(host, view));
    let all = if statuses.any(is_left_to_other_tool) {
        "members serve another tool's certificates, or those stored on this control node"
    } else {
        "members serve the certificates stored on the control node"
    };
    combine(results, all)
}

/// Whether runbook has never had a certificate for the member.
fn is_left_to_other_tool(status: &MemberStatus) -> bool {
    status.has_other_ca && status.certificate_issued.is_none()
}

fn check_served(host: &HostName, status: &MemberStatus, view: &View) -> CheckResult {
    let is_plain = view.specs.get(host).is_some_and(|s| s.scheme == Scheme::Http);
    match (&status.certificate_serial, &status.certificate_issued) {
        _ if !status.missing_names.is_empty() => CheckResult::Failed(format!(
            "the certificate of `{host}` lacks {}, from `etcd_cert_names`",
            list(&status.missing_names)
        )),
        _ if is_plain || is_left_to_other_tool(status) => CheckResult::Passed,
        (Some(served), Some(issued)) if served == issued => CheckResult::Passed,
        (Some(served), Some(issued)) => CheckResult::Failed(format!(
            "`{host}` serves the certificate {served}, not {issued}, the one stored on the control node"
        )),
        (None, _) => {
            CheckResult::unknown(format!("the certificate that `{host}` serves is unknown"))
        }
        (_, None) => CheckResult::unknown(format!(
            "the control node has no certificate of `{host}` to compare with"
        )),
    }
}
