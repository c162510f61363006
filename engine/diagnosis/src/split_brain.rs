//! Members of another cluster that keep calling a member which serves.
//!
//! They still count its host as one of theirs. That happens when kubeadm's first node starts without
//! its data, and when hosts return after the cluster was rebuilt without them.
//!
//! The signs are in etcd's log, and reading it costs a round trip. So on a healthy cluster,
//! `status` may skip it, except with `--deep`, with fewer than three voters, or within 30 days of a
//! rebuild. If the log can't be read, or `log-level` hides warnings, a split brain isn't ruled out,
//! and `status` says `not checked`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use runbook_model::etcd_log::{hides_warnings, json, log_output};
use runbook_model::facts::{LogLine, Speaker};
use runbook_model::host::HostName;
use runbook_model::view::View;

use crate::peers::REPEATED_S;
use crate::{Cause, Finding};

/// What etcd logs when it turns a peer away, and the field with that peer's member ID.
const REJECTIONS: [(&str, &str); 2] = [
    ("request cluster ID mismatch", "remote-peer-server-name"),
    // A cluster that is founded twice with the same configuration gets the same cluster ID.
    ("failed to find remote peer in cluster", "remote-peer-id-from"),
];
/// For so long after a rebuild, a quick `status` also looks for hosts that have returned.
const WATCHED_S: i64 = 30 * 24 * 3600;

pub struct SplitBrain {
    pub finding: Finding,
    /// False for one stray peer beside a larger cluster. That is only worth a warning.
    pub is_serious: bool,
    /// The unknown hosts that are connected to the peer ports of the members that they call. Often
    /// only the other cluster's leader keeps a connection open.
    pub addresses: Vec<String>,
}

pub fn split_brain(view: &View) -> Option<SplitBrain> {
    let mut last_rejections: BTreeMap<RejectedPeer, &LogLine> = BTreeMap::new();
    let mut addresses = BTreeSet::new();
    for host in view.specs.keys().filter(|host| view.is_led(host)) {
        let Some(facts) = view.facts(host) else {
            continue;
        };
        for line in &facts.log.lines {
            if let Some(peer) = RejectedPeer::from_line(line)
                && !peer.is_known(view)
            {
                let last = last_rejections.entry(peer).or_insert(line);
                if line.age_s < last.age_s {
                    *last = line;
                }
                addresses.extend(&facts.log.peer_callers);
            }
        }
    }
    // The number of callers is only right if even the least recent one still calls.
    let least_recent = last_rejections.values().max_by_key(|line| line.age_s)?;
    addresses.retain(|address| is_unknown(*address, view));
    let addresses: Vec<_> = addresses.iter().map(IpAddr::to_string).collect();
    let count = last_rejections.len().max(addresses.len());
    let who = if count == 1 { "a member".to_owned() } else { format!("{count} members") };
    let place = if addresses.is_empty() {
        "etcd doesn't log the callers' addresses".to_owned()
    } else {
        format!("the hosts that connect to the peer port include {}", addresses.join(", "))
    };
    let summary = format!("possible split brain: etcd keeps rejecting {who} of another cluster");
    let task = "add the other cluster's hosts to `-i` or to the inventory, to compare both clusters' data; if you are sure that their data is obsolete, stop etcd on those hosts";
    Some(SplitBrain {
        finding: Finding::new(Cause::SplitBrain, summary)
            .shown_by([place])
            .shown_by_repeated(least_recent)
            .with_task(task),
        is_serious: count > 1 || view.quorum().voters == 1,
        addresses,
    })
}

/// Whether the member's log is worth a round trip even if its cluster works.
pub(crate) fn is_at_risk(host: &HostName, view: &View) -> bool {
    let restored_s = view.data_dir(host).and_then(|dir| dir.restored_s);
    let was_rebuilt = restored_s.is_some_and(|at_s| view.now - at_s < WATCHED_S);
    was_rebuilt || view.quorum().voters < 3
}

/// Why a member that serves may reject peers unnoticed.
pub(crate) fn why_log_is_unread<'a>(host: &HostName, view: &'a View) -> Option<&'a str> {
    if !view.is_led(host) {
        return None;
    }
    let log = &view.facts(host)?.log;
    if log.unread.is_some() || !is_at_risk(host, view) {
        return log.unread.as_deref();
    }
    let settings = &view.member_process(host)?.settings;
    if hides_warnings(settings) {
        Some("its `log-level` hides warnings")
    } else if view.lacks_own_host(host) && !matches!(log_output(settings), "stderr" | "stdout") {
        Some("it goes to a file in the pod")
    } else {
        None
    }
}

fn is_unknown(address: IpAddr, view: &View) -> bool {
    let mut hosts = view.hosts.values().flatten();
    !address.is_loopback()
        && !hosts.any(|facts| facts.addresses.contains(&address))
        && view.specs.values().all(|spec| spec.peer_address() != address.to_string())
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum RejectedPeer {
    WithMemberId(u64),
    /// etcd 3.4 only logs `request cluster ID mismatch (got THEIRS want OURS)`.
    WithClusterId(u64),
}

impl RejectedPeer {
    fn from_line(line: &LogLine) -> Option<Self> {
        if line.speaker != Speaker::Etcd || line.age_s > REPEATED_S {
            return None;
        }
        let id = |text| u64::from_str_radix(text, 16).ok();
        let Some(entry) = json(&line.text) else {
            let id_after = |words| id(line.text.split_once(words)?.1.split(' ').next()?);
            let cluster = id_after("request cluster ID mismatch (got ").map(Self::WithClusterId);
            return cluster.or_else(|| id_after("failed to find member ").map(Self::WithMemberId));
        };
        let (_, field) = REJECTIONS.iter().find(|(message, _)| entry["msg"] == *message)?;
        Some(Self::WithMemberId(id(entry[field].as_str()?)?))
    }

    /// A peer on a known host has a finding of its own, or is just joining.
    fn is_known(self, view: &View) -> bool {
        let mut copies = view.held_copies();
        match self {
            Self::WithClusterId(id) => copies.any(|copy| copy.cluster_id == id),
            Self::WithMemberId(id) => {
                let mut listed = view.member_list().into_iter().flatten();
                listed.any(|member| member.id == id)
                    || copies.any(|copy| copy.member_id == Some(id))
            }
        }
    }
}
