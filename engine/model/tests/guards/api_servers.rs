//! Guards about the `--etcd-servers` of API servers.

use runbook_model::cluster::Member;
use runbook_model::facts::{EtcdServers, EtcdServersError, HostFacts};
use runbook_model::guard::{Guard, Verdict, evaluate, needs};
use runbook_model::host::HostName;
use runbook_model::view::View;

use crate::support::*;

const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";

fn url(n: usize) -> String {
    format!("https://198.18.0.1{n}:2379")
}

/// Three members with client URLs, and API servers: each a host with its endpoints.
fn api_servers(apis: &[(&str, &[&str])]) -> View {
    let mut view = three(|_| ());
    change_member_lists(&mut view, |list| {
        for member in list {
            member.client_urls = vec![url(usize::try_from(member.id).unwrap())];
        }
    });
    for (name, endpoints) in apis {
        let name = HostName::new(*name);
        let facts = view.hosts.entry(name).or_insert_with(|| Ok(HostFacts::default()));
        facts.as_mut().unwrap().api_server = Some(EtcdServers {
            overrides: Default::default(),
            earlier_files: Vec::new(),
            files: Default::default(),
            source: MANIFEST.to_owned(),
            endpoints: Ok(endpoints.iter().map(|e| (*e).to_owned()).collect()),
        });
    }
    view
}

fn change_member_lists(view: &mut View, change: impl Fn(&mut Vec<Member>)) {
    for n in 1..=3 {
        change(status(view, n).members.as_mut().unwrap());
    }
}

fn guard_for(names: &[&str]) -> Guard {
    Guard::EtcdServersMatch {
        apis: names.iter().map(|n| HostName::new(*n)).collect(),
        members: all(3),
    }
}

#[test]
fn etcd_servers_match() {
    let urls = [url(1), url(2), url(3)];
    let [one, two, three] = urls.each_ref().map(String::as_str);
    let guard = guard_for(&["master"]);
    let view_with = |endpoints: &[&str]| api_servers(&[("master", endpoints)]);
    expect(&guard, &view_with(&[three, one, two]), "holds", "1 of 1 API servers name the 3 voters");
    // The same endpoints, spelled differently.
    let respelled = ["HTTPS://198.18.0.11:2379/", "198.18.0.12:2379", three];
    expect(&guard, &view_with(&respelled), "holds", "1 of 1");
    expect(&guard, &view_with(&[one, two]), "violated", "`master` does not name `etcd3`");
    expect(
        &guard,
        &view_with(&[one, two, three, "https://198.18.0.14:2379"]),
        "violated",
        "`master` names https://198.18.0.14:2379, which no voter uses",
    );
    expect(
        &guard,
        &view_with(&["http://198.18.0.11:2379", two, three]),
        "violated",
        "does not name `etcd1`",
    );
    expect(&guard, &view_with(&[]), "violated", "does not name `etcd1`, `etcd2`, `etcd3`");
}

/// A host name could be any member. So could an address, if a member has a host name in its URL.
#[test]
fn unclear_endpoints_are_unknown() {
    let urls = [url(1), url(2), url(3)];
    let [one, two, three] = urls.each_ref().map(String::as_str);
    let guard = guard_for(&["master"]);
    let view_with = |endpoints: &[&str]| api_servers(&[("master", endpoints)]);
    expect(
        &guard,
        &view_with(&["https://etcd.example:2379"]),
        "unknown",
        "can't tell which members",
    );
    let mut by_name = view_with(&["https://10.0.0.3:2379", one, two]);
    change_member_lists(&mut by_name, |list| {
        list[2].client_urls = vec!["https://three.example:2379".into()]
    });
    expect(&guard, &by_name, "unknown", "https://10.0.0.3:2379: can't tell which members");
    // There may be a proxy.
    expect(&guard, &view_with(&["https://127.0.0.1:2379"]), "unknown", "can't tell which members");

    let mut unreadable = view_with(&[]);
    let master = unreadable.hosts.get_mut(&HostName::new("master")).unwrap().as_mut().unwrap();
    master.api_server = Some(EtcdServers {
        overrides: Default::default(),
        earlier_files: Vec::new(),
        files: Default::default(),
        source: "kube-apiserver.service".to_owned(),
        endpoints: Err(EtcdServersError::Variables),
    });
    expect(
        &guard,
        &unreadable,
        "unknown",
        "kube-apiserver.service of `master`: its flags come from variables",
    );
    expect(&guard, &api_servers(&[]), "unknown", "`master` wasn't queried");
    let mut down = view_with(&[one, two, three]);
    all_down(&mut down);
    expect(&guard, &down, "unknown", "no member reports the member list");
    // Without API servers, nothing is queried.
    expect(&guard_for(&[]), &down, "holds", "no API servers");
    assert_eq!(needs(&guard_for(&[]), &down.specs), Default::default());
    let needed = needs(&guard, &down.specs);
    assert_eq!(needed.hosts[&HostName::new("master")].api_server.as_deref(), Some(MANIFEST));
    assert_eq!((needed.hosts.len(), needed.members.len()), (1, 3));
}

#[test]
fn a_stacked_api_server_may_name_only_its_own_member() {
    let one = url(1);
    let two = url(2);
    let three = url(3);
    let guard = guard_for(&["etcd1", "etcd2"]);
    let stacked = [("etcd1", &["https://127.0.0.1:2379"][..]), ("etcd2", &[two.as_str()])];
    let view = api_servers(&stacked);
    expect(
        &guard,
        &view,
        "holds",
        "2 of 2 API servers name the 3 voters, 2 of them only the voter on their own host",
    );
    let ipv6 = [
        ("etcd1", &["https://[::1]:2379"][..]),
        ("etcd2", &["localhost:2379", one.as_str(), three.as_str()]),
    ];
    expect(&guard, &api_servers(&ipv6), "holds", "1 of them only the voter");

    // Its member has left the cluster.
    let mut left = view;
    change_member_lists(&mut left, |list| list.retain(|m| m.id != 1));
    expect(
        &guard,
        &left,
        "violated",
        "`etcd1` does not name `etcd2`, `etcd3` and names https://127.0.0.1:2379, which no voter uses",
    );
    expect(&guard_for(&["etcd2"]), &left, "holds", "1 of 1");
    // A learner isn't a voter.
    let mut learner = api_servers(&stacked);
    change_member_lists(&mut learner, |list| list[0].is_learner = true);
    expect(&guard, &learner, "violated", "names https://127.0.0.1:2379, which no voter uses");
    // Not its member's port.
    let other = [("etcd1", &["https://127.0.0.1:12379"][..])];
    expect(
        &guard_for(&["etcd1"]),
        &api_servers(&other),
        "violated",
        "names https://127.0.0.1:12379, which no voter uses",
    );
}

#[test]
fn shows_the_flag_to_set_on_each_host() {
    let one = url(1);
    let two = url(2);
    let three = url(3);
    let gone = url(9);
    let view = api_servers(&[
        ("etcd1", &["https://127.0.0.1:2379", &two]),
        ("master-a", &[&three, &gone, &one]),
        ("master-b", &[&one, &two, &three]),
    ]);
    let verdict = evaluate(&guard_for(&["etcd1", "master-a", "master-b"]), &view);
    assert!(matches!(verdict, Verdict::Violated { .. }), "{verdict:?}");
    assert_eq!(
        verdict.headline(),
        "`etcd1` does not name `etcd3`; `master-a` does not name `etcd2` and names https://198.18.0.19:2379, which no voter uses"
    );
    // Correct endpoints stay in place.
    let lines: Vec<_> = verdict.table().unwrap().lines().collect();
    assert_eq!(
        lines,
        [
            format!("host      in{}  flag to set", " ".repeat(MANIFEST.len() - 2)),
            format!("etcd1     {MANIFEST}  --etcd-servers={one},{two},{three}"),
            format!("master-a  {MANIFEST}  --etcd-servers={three},{one},{two}"),
        ]
    );
}

#[test]
fn the_flag_to_set_keeps_the_spelling_of_correct_endpoints() {
    let view = api_servers(&[("master", &["198.18.0.11:2379", &url(2)])]);
    let verdict = evaluate(&guard_for(&["master"]), &view);
    let flag = format!("--etcd-servers=198.18.0.11:2379,{},{}", url(2), url(3));
    assert!(format!("{verdict:?}").contains(&flag), "{verdict:?}");
}

#[test]
fn a_cluster_for_events_is_compared_with_the_overrides() {
    let mut view = api_servers(&[("master", &["https://198.18.0.11:2479"])]);
    let facts = view.hosts.get_mut(&HostName::new("master")).unwrap().as_mut().unwrap();
    let overrides = [("/events", url(1)), ("/pods", "https://198.18.0.11:2579".to_owned())];
    facts.api_server.as_mut().unwrap().overrides =
        overrides.map(|(resource, url)| (resource.to_owned(), vec![url])).into();

    let verdict = evaluate(&guard_for(&["master"]), &view);
    let events = [url(1), url(2), url(3)].join(";");
    let flag = format!("--etcd-servers-overrides=/events#{events},/pods#https://198.18.0.11:2579");
    assert!(verdict.table().unwrap().ends_with(&flag), "{verdict:?}");
}
