//! The guard `old-voters-stopped`. [`crate::old_voters`] finds the voters that it is about.

use std::collections::BTreeSet;

use super::Verdict;
use super::check::{holds, unknown_help, violated_help};
use crate::cluster::Member;
use crate::host::HostName;
use crate::old_voters::{Kinship, Sign, host_in_inventory, left_behind, silent_hosts};
use crate::view::View;

const LIST_OR_STOP: &str = "add their hosts to the inventory; or stop etcd there for good, and confirm that with `--override attested-dead`";
const LIST_OR_ATTEST: &str = "add the hosts of all members to the inventory, and make them reachable; if they are off for good, confirm that with `--override attested-dead`";

pub(super) fn stopped(members: &[HostName], view: &View) -> Verdict {
    let lists = left_behind(members, view, &view.further_answers);
    if let Some(list) = lists.iter().find(|list| list.has_quorum_that(Sign::Listens)) {
        let observed = format!(
            "{} still listen on their peer ports, and are a quorum by {}; the run wouldn't stop them, so two clusters could take writes",
            names(list.showing(Sign::Listens)),
            list.source
        );
        return violated_help(observed, LIST_OR_STOP);
    }

    let mut hosts: BTreeSet<_> = silent_hosts(members, view).into_iter().collect();
    let mut parts = Vec::new();
    for list in lists.iter().filter(|list| list.kinship >= Kinship::Probable) {
        let voters = || list.showing(Sign::Silent);
        hosts.extend(voters().filter_map(|voter| host_in_inventory(voter, view)));
        let unlisted = names(voters().filter(|voter| host_in_inventory(voter, view).is_none()));
        // Several hosts usually have the same list.
        if !unlisted.is_empty() && parts.is_empty() {
            parts.push(format!("{} also has {unlisted}, which the inventory lacks", list.source));
        }
    }
    if !hosts.is_empty() {
        let hosts: Vec<_> = hosts.iter().map(|host| format!("`{host}`")).collect();
        parts.push(format!("the run can't stop etcd on {}", hosts.join(", ")));
    }

    if parts.is_empty() {
        return holds("no quorum of an old cluster listens on other hosts");
    }
    let why = format!(
        "{}; a voter that is left behind may have newer data, or still serve clients",
        parts.join(", and ")
    );
    unknown_help(why, Some(LIST_OR_ATTEST))
}

/// With their peer URLs, which the operator needs to find their hosts.
fn names<'a>(voters: impl Iterator<Item = &'a Member>) -> String {
    let name = |voter: &Member| format!("`{}` ({})", voter.name, voter.peer_urls.join(","));
    let names: Vec<_> = voters.map(name).collect();
    names.join(", ")
}
