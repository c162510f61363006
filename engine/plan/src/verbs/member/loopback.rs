//! etcd's default peer URL is on `localhost`, where no other host reaches the member.
//!
//! An existing member with such a URL has to move before others can join it. A new host with that
//! default and no data doesn't count as installed (`installation/discovery.rs` in `engine/model`),
//! so it gets its address from the inventory.

use runbook_model::endpoint_url::is_loopback;
use runbook_model::host::MemberSpec;
use runbook_model::view::View;

use crate::error::PlanResult;
use crate::verbs::{VerbContext, refuse};

/// Refuses to put members of different hosts into one cluster if one has a loopback peer URL.
pub(in crate::verbs) fn check(context: &VerbContext<'_>) -> PlanResult<()> {
    let view = context.view;
    let members = context.call.run.members;
    let networks: Vec<_> =
        members.iter().filter_map(|spec| Some(&view.facts(&spec.host)?.addresses)).collect();
    if networks.windows(2).all(|pair| pair[0] == pair[1]) {
        return Ok(());
    }
    let mut unusable: Vec<_> = members.iter().filter(|spec| is_unusable(spec, context)).collect();
    // While a second etcd runs, no runbook can change the real cluster.
    unusable.sort_by_key(|spec| is_member(spec, view));
    let Some(spec) = unusable.first() else {
        return Ok(());
    };
    let host = &spec.host;
    if !is_member(spec, view) {
        return refuse(
            format!(
                "`{host}` has an etcd of its own, whose peer URL {} no other host can reach",
                spec.peer_url()
            ),
            spec.default_instance_help(),
        );
    }
    let mut own = view.facts(host).into_iter().flat_map(|facts| &facts.addresses);
    let setting = if is_loopback(&spec.client_url()) {
        let address = own.find(|address| !address.is_loopback());
        format!("etcd_address={}", address.map_or("ADDRESS".to_owned(), ToString::to_string))
    } else {
        format!("etcd_peer_address={}", spec.address)
    };
    refuse(
        format!(
            "the peer URL of `{host}` is on its loopback address, which no other host can reach"
        ),
        format!(
            "set `{setting}` for {host} in the inventory, and run `member-update.etcdrb` first"
        ),
    )
}

fn is_unusable(spec: &MemberSpec, context: &VerbContext<'_>) -> bool {
    let status = context.view.cluster.status(&spec.host);
    if let Some([only]) = status.and_then(|status| status.members.as_deref())
        && only.has_default_peer_url()
    {
        return true;
    }
    // A loopback URL that the inventory sets, or that a cluster already works with, has a tunnel.
    let url = spec.peer_url();
    let was_found =
        ["etcd_address", "etcd_peer_address"].iter().any(|name| spec.found.contains(*name));
    let listed = context.observed.member_list().unwrap_or_default();
    let has_worked =
        listed.len() > 1 && listed.iter().any(|member| member.peer_urls.contains(&url));
    is_loopback(&url) && was_found && !has_worked
}

fn is_member(spec: &MemberSpec, view: &View) -> bool {
    view.cluster.status(&spec.host).is_some_and(|status| !view.cluster.is_default_instance(status))
}
