//! Refuses a new member that would be more exposed than the others. `installation/new_listeners.rs`
//! in `engine/model` decides that.

use runbook_model::guard::listed_member;
use runbook_model::host::MemberSpec;
use runbook_model::installation::{Side, wider_listener};

use crate::error::PlanResult;
use crate::verbs::{VerbContext, refuse};

/// For a member without data.
pub(super) fn check(context: &VerbContext<'_>, spec: &MemberSpec) -> PlanResult<()> {
    let view = context.observed;
    let host = &spec.host;
    // A member that is rebuilt listens where it did, and another tool's settings aren't ours to judge.
    let is_known = view.cluster.membership().is_none() || listed_member(host, view).is_some();
    let keeps_listeners = view
        .installation_on_host(host)
        .is_some_and(|found| found.exists() && (is_known || !found.settings.is_ours()));
    if keeps_listeners {
        return Ok(());
    }
    let Some((side, others)) = wider_listener(spec, view) else {
        return Ok(());
    };

    let address = side.address(spec);
    let Some(example) = others.addresses.first() else {
        return refuse(
            format!(
                "the other members only serve clients on loopback, but `{host}` would serve every key at {address}"
            ),
            format!(
                "for {host}, set `etcd_peer_address={address}` instead of `etcd_address`. To serve clients on the network, set `etcd_address` for the other members, and run `member-update.etcdrb` first"
            ),
        );
    };
    let callers = match side {
        Side::Clients => "clients",
        Side::Peers => "peers",
    };
    refuse(
        format!(
            "the other members only listen for {callers} at addresses such as {example}, and `{host}` has no address in that network"
        ),
        format!(
            "give {host} such an address. If it may listen elsewhere, name that address for it, as in `{}={address}`",
            side.variable()
        ),
    )
}
