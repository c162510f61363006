//! What a diagnosis wanted to read, but couldn't.

use std::collections::BTreeMap;

use runbook_model::data::copy_list::unchecked_copies;
use runbook_model::host::HostName;
use runbook_model::inspection::Inspection;
use runbook_model::sight::{
    Blindness, Sight, has_data, has_intact_database, why_cluster_is_unseen,
};
use runbook_model::view::View;
use runbook_model::vitals::RaftRead;

use crate::{pod, split_brain};

/// Each line has what wasn't checked, its hosts, and the reason.
pub fn not_checked(view: &View) -> Vec<String> {
    let mut lines =
        by_host(view, |host| [gaps_in_health(host, view), gaps_in_data(host, view)].concat());
    lines.extend(view.inspection.iter().flat_map(Inspection::unchecked));
    lines.extend(gaps_in_cluster(view));
    if let Some(Err(why)) = &view.largest_prefixes {
        lines.push(format!("the largest prefixes: {why}"));
    }
    lines
}

/// The lines of [`not_checked`] that may hide newer data, other members, or the cause of a fault.
pub fn unchecked_data(view: &View) -> Vec<String> {
    let mut lines = by_host(view, |host| gaps_in_data(host, view));
    lines.extend(gaps_in_cluster(view));
    lines
}

/// What wasn't checked, and why.
type Gap<'a> = (&'a str, String);

fn by_host<'a>(view: &View, gaps_on: impl Fn(&HostName) -> Vec<Gap<'a>>) -> Vec<String> {
    let mut hosts: BTreeMap<Gap<'a>, Vec<&str>> = BTreeMap::new();
    for host in view.specs.keys() {
        for gap in gaps_on(host) {
            hosts.entry(gap).or_default().push(host.as_str());
        }
    }
    hosts
        .iter()
        .map(|((what, why), hosts)| format!("{what} on {}: {why}", hosts.join(", ")))
        .collect()
}

fn gaps_in_cluster(view: &View) -> Vec<String> {
    let mut lines: Vec<_> = unchecked_copies(view).into_iter().collect();
    lines.extend(unseen_members(view));
    if let Some(why) = &view.votes.unchecked {
        lines.push(format!("whether each listed voter has a vote: {why}"));
    }
    lines
}

/// A cluster's first member has settings that name no other, so only its data lists those that joined.
fn unseen_members(view: &View) -> Option<String> {
    let host = view.specs.keys().next()?;
    let is_unlisted = view.specs.len() == 1
        && view.member_list().is_none()
        && has_data(view, host) == Sight::No
        && why_cluster_is_unseen(view).is_none();
    is_unlisted.then(|| {
        format!("whether the cluster has other members: nothing that was read on {host} lists them")
    })
}

fn gaps_in_health<'a>(host: &HostName, view: &'a View) -> Vec<Gap<'a>> {
    let mut gaps = Vec::new();
    let mut add = |what, why: &str| gaps.push((what, why.to_owned()));
    for (what, why) in pod::not_checked(host, view) {
        add(what, why);
    }

    if let Some(sample) = view.vitals.get(host).map(|vitals| vitals.latest()) {
        if let RaftRead::NotChecked { why } = &sample.read {
            add("reads through Raft", why);
        }
        if let Err(why) = &sample.metrics {
            add("metrics", why);
        }
    }
    if view.facts(host).is_some_and(|facts| facts.log.lacks_journal) {
        add("the journal", "there is none, or it needs `--become`");
    }
    gaps
}

fn gaps_in_data(host: &HostName, view: &View) -> Vec<Gap<'static>> {
    let mut gaps = Vec::new();
    let mut add = |what, why: &str| gaps.push((what, why.to_owned()));
    if let Some(Err(why)) = view.indexes.get(host) {
        add("whether the WAL has lost its end", why);
    }

    if let Some(facts) = view.facts(host) {
        if let Some(why) = split_brain::why_log_is_unread(host, view) {
            add("signs of a split brain in etcd's log", why);
        } else if let Some(why) = &facts.log.unread
            && !view.is_led(host)
        {
            add("etcd's log", why);
        }
    }

    if let Some((what, why)) = unseen_host(host, view) {
        add(what, &why.to_string());
    }
    gaps
}

/// The data of a member that serves is of no interest. One that doesn't has a finding about its host.
fn unseen_host<'a>(host: &HostName, view: &'a View) -> Option<(&'static str, Blindness<'a>)> {
    let why = (has_data(view, host).blindness())
        .or_else(|| has_intact_database(view, host).blindness())?;
    match why {
        Blindness::NoLogin(_) => {
            let responds = view.cluster.status(host).is_some();
            responds.then_some(("disks, clock and logs", why))
        }
        Blindness::NotPermitted(_)
        | Blindness::NoSystemd
        | Blindness::OtherUnit(_)
        | Blindness::UnitOfPeers(_)
        | Blindness::UnknownSettings(_)
        | Blindness::Failed(_) => (!view.is_led(host)).then_some(("the member's data", why)),
        // A repair reads these if it needs them.
        Blindness::PodDisk | Blindness::NotRead => None,
        // Its data was read, and the finding says the rest.
        Blindness::UnknownStarter => None,
    }
}
