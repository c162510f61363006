//! What the inventory and the member list say about a member that another tool installed. Its other
//! settings are that tool's.

use std::collections::BTreeSet;

use runbook_etcd::{BOOTSTRAP_FLAGS, Settings, flag_of, spelling};
use runbook_model::host::MemberSpec;
use runbook_model::installation::{listens_at, moved_urls, next_settings};

use super::configure::{QUOTA, has_no_data, member_version};
use super::{moves, peers};
use crate::error::PlanResult;
use crate::member;
use crate::verbs::{VerbContext, cluster};

const INITIAL_CLUSTER: &str = "initial-cluster";
const ADVERTISED: &str = "initial-advertise-peer-urls";

/// Flags with their values. If a flag is there twice, the last value counts.
pub(super) fn settings(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    state: &str,
) -> PlanResult<Vec<(String, String)>> {
    let mut next = next_settings(context.facts, spec);
    let mut wanted = moved_urls(spec, &next);
    wanted.extend(
        moves::client_move(context, spec).into_iter().flat_map(|change| change.settings(&next)),
    );
    for (flag, value) in &wanted {
        next.set(flag, value, "");
    }
    let mut set = |flag: &str, value: String| wanted.push((flag.to_owned(), value));
    if let Some(members) = initial_cluster(context, spec, &next) {
        set(INITIAL_CLUSTER, members);
    }
    if has_no_data(context, spec) {
        set("initial-cluster-state", state.to_owned());
        if next.value("name") != spec.name {
            set("name", spec.name.clone());
        }
    }
    if let Some(bytes) = spec.quota_bytes {
        set(QUOTA, bytes.to_string());
    }
    let extra = match member_version(context, spec) {
        Some(version) => spelling::variables(&spec.extra, version),
        None => spec.extra.clone(),
    };
    for (variable, value) in extra {
        set(&flag_of(&variable).unwrap_or_default(), value);
    }
    let peers = peers::settings(context, spec, state)?;
    if !next.list(ADVERTISED).any(|url| url.trim_end_matches('/').eq_ignore_ascii_case(&peers.url))
    {
        let urls = match peers.keeps_listed_url {
            true => peers.url.clone(),
            false => spec.peer_urls().join(","),
        };
        set(ADVERTISED, urls);
        if !listens_at(&next, &peers.url) {
            set("listen-peer-urls", peers.listen);
        }
        if peers.tls && !peers::has_peer_tls(&next) {
            let tls = peers::tls_settings(spec).into_iter();
            tls.for_each(|(flag, value)| set(flag, value));
        }
    }
    Ok(wanted)
}

/// The new value of `initial-cluster`, if it needs one. Members that find each other in another way
/// never get it: etcd wouldn't start with both.
fn initial_cluster(
    context: &VerbContext<'_>,
    spec: &MemberSpec,
    next: &Settings,
) -> Option<String> {
    if BOOTSTRAP_FLAGS.iter().any(|flag| *flag != INITIAL_CLUSTER && next.is_on(flag)) {
        return None;
    }
    let members = context.call.run.members;
    let has_moved = members.iter().any(|m| !m.former_addresses.is_empty());
    let of_inventory = || {
        (has_moved || has_no_data(context, spec)).then(|| member::initial_cluster(members.iter()))
    };
    let wanted = cluster::initial_cluster(context).or_else(of_inventory)?;
    let current: BTreeSet<_> = next.list(INITIAL_CLUSTER).collect();
    (current != wanted.split(',').collect()).then_some(wanted)
}
