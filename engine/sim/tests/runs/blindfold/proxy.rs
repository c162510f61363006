//! Shows a cluster as if its peer URLs led through a TCP proxy, with a port for each member.

use runbook_model::cluster::{Member, MemberProbe};
use runbook_model::facts::{Connect, HostFacts};
use runbook_model::stored::StoredData;

const ADDRESS: &str = "10.0.0.200";

fn through_proxy(urls: &str) -> String {
    (1..=5).fold(urls.to_owned(), |urls, n| {
        urls.replace(&format!("//10.0.0.{n}:2380"), &format!("//{ADDRESS}:238{n}"))
    })
}

pub fn add_to_list(members: &mut [Member]) {
    for url in members.iter_mut().flat_map(|member| &mut member.peer_urls) {
        *url = through_proxy(url);
    }
}

pub fn add_to_host(facts: &mut HostFacts) {
    let units = facts.services.values_mut().filter_map(|unit| unit.next_start.as_mut());
    let running = facts.etcd_processes.iter_mut().map(|process| &mut process.settings);
    for settings in units.map(|next| &mut next.settings).chain(running) {
        for flag in ["initial-cluster", "initial-advertise-peer-urls"] {
            let urls = through_proxy(settings.value(flag));
            settings.set(flag, &urls, "etcd.conf");
        }
    }
    for (endpoint, result) in &mut facts.endpoints {
        if endpoint.starts_with(ADDRESS) {
            *result = Connect::Accepted;
        }
    }
}

pub fn in_answer(mut probe: MemberProbe) -> MemberProbe {
    if let MemberProbe::Serving(status) = &mut probe {
        add_to_list(status.members.as_deref_mut().unwrap_or_default());
    }
    probe
}

pub fn on_disk(mut data: StoredData) -> StoredData {
    add_to_list(&mut data.members);
    for database in data.database.iter_mut().flatten().chain(&mut data.remains) {
        add_to_list(&mut database.members);
    }
    data
}
