//! Guards about hosts: what they have, and what they can reach.

use std::collections::BTreeMap;

use runbook_model::facts::{Connect, Listener};
use runbook_model::guard::{Guard, Verdict, evaluate, needs};
use runbook_model::view::View;

use crate::support::*;

#[test]
fn reachable() {
    let guard = Guard::Reachable { hosts: all(3) };
    expect(&guard, &healthy_cluster(3), "holds", "3 of 3");
    expect(
        &guard,
        &three(|v| cut_off(v, 2)),
        "violated",
        "`etcd2` is unreachable: no route to host",
    );
    expect(&guard, &three(|v| drop(v.hosts.remove(&host(3)))), "unknown", "`etcd3` wasn't queried");
}

#[test]
fn disk_free() {
    let guard = |bytes| Guard::DiskFree { hosts: all(3), bytes, path: None };
    expect(&guard(1 << 29), &healthy_cluster(3), "holds", "at least 1.0 GiB free");
    expect(&guard(1 << 31), &healthy_cluster(3), "violated", "2.0 GiB needed");
    expect(&guard(1), &three(|v| facts(v, 1).disks.clear()), "unknown", "etcd1");
}

#[test]
fn ports_free() {
    let guard = Guard::PortsFree { members: all(3) };
    expect(&guard, &three(all_down), "holds", "3 of 3");
    expect(&guard, &healthy_cluster(3), "holds", "3 of 3");
    let taken = three(|v| {
        drop(facts(v, 1).ports.insert(2379, Some(Listener { command: "nc".into(), pid: 5 })))
    });
    expect(&guard, &taken, "violated", "port 2379 of `etcd1` is taken by `nc` (pid 5)");
    expect(&guard, &three(|v| facts(v, 1).ports.clear()), "unknown", "wasn't checked");
}

#[test]
fn clocks_agree() {
    let guard = Guard::ClocksAgree { hosts: all(3) };
    expect(&guard, &healthy_cluster(3), "holds", "20 ms apart");
    expect(
        &guard,
        &three(|v| facts(v, 2).clock_offset_ms = -3_600_000),
        "violated",
        "-3600000 ms off",
    );
    let apart = three(|v| {
        facts(v, 1).clock_offset_ms = 800;
        facts(v, 2).clock_offset_ms = -800;
    });
    expect(&guard, &apart, "violated", "1600 ms apart");
    expect(&guard, &three(|v| cut_off(v, 2)), "unknown", "unreachable");
}

#[test]
fn tools_present() {
    let guard =
        Guard::ToolsPresent { members: all(3), tools: vec!["etcd".into(), "etcdctl".into()] };
    expect(&guard, &healthy_cluster(3), "holds", "3 of 3");
    expect(
        &guard,
        &three(|v| facts(v, 2).tools.clear()),
        "violated",
        "`etcd2` lacks `etcd`, `etcdctl`",
    );
    expect(&guard, &three(|v| cut_off(v, 2)), "unknown", "unreachable");
}

/// Sets the result of all connections between peers, and another one for that from host 1 to host
/// 3.
fn set_connections(view: &mut View, all: &Connect, from_1_to_3: Option<Connect>) {
    for from in 1..=3 {
        let peers = (1..=3).filter(|to| *to != from);
        let endpoints = peers.map(|to| (format!("198.18.0.1{to}:2380"), all.clone()));
        facts(view, from).endpoints = endpoints.collect();
    }
    let endpoint = "198.18.0.13:2380".to_owned();
    let endpoints = &mut facts(view, 1).endpoints;
    match from_1_to_3 {
        Some(connect) => endpoints.insert(endpoint, connect),
        None => endpoints.remove(&endpoint),
    };
}

#[test]
fn latency_fits() {
    for (ms, kind, text) in [
        (Some(100), "holds", "100 ms"),
        (Some(101), "violated", "takes 101 ms"),
        (None, "unknown", "couldn't be measured"),
    ] {
        let view = three(|view| {
            for (from, to) in (1..=3).flat_map(|from| (1..=3).map(move |to| (from, to))) {
                let route =
                    facts(view, from).routes.entry(format!("198.18.0.1{to}:2380")).or_default();
                route.round_trip_ms = if (from, to) == (1, 3) { ms } else { Some(1) };
            }
        });
        expect(&Guard::LatencyFits { members: all(3) }, &view, kind, text);
    }
}

#[test]
fn peers_reachable() {
    let guard = Guard::PeersReachable { members: all(3) };
    let with = |connect| three(|v| set_connections(v, &Connect::Refused, connect));
    expect(
        &guard,
        &with(Some(Connect::Accepted)),
        "holds",
        "6 of 6 paths between the hosts are open, 5 to ports that nothing listens on",
    );
    let accepted = three(|v| set_connections(v, &Connect::Accepted, Some(Connect::Accepted)));
    let text = "6 of 6 paths between the hosts are open".to_owned();
    assert_eq!(verdict(&guard, &accepted), ("holds", text));
    let silent = with(Some(Connect::Silent { limit_s: 2 }));
    expect(
        &guard,
        &silent,
        "violated",
        "from `etcd1` to `etcd3` at 198.18.0.13:2380: no response within 2 s",
    );
    let Verdict::Violated { help, observed } = evaluate(&guard, &silent) else {
        panic!("it isn't violated");
    };
    // Only that path is reported.
    assert_eq!(observed.matches("from ").count(), 1, "{observed}");
    assert_eq!(
        help.unwrap(),
        "allow this traffic in firewalls and routes: TCP to 198.18.0.13:2380 on `etcd3` from `etcd1`"
    );
    let why = "No route to host".to_owned();
    expect(&guard, &with(Some(Connect::Failed { why })), "violated", "13:2380: No route to host");
    expect(&guard, &with(Some(Connect::Rejected)), "violated", "a firewall rejects");
    let why = "it has no `bash`".to_owned();
    expect(&guard, &with(Some(Connect::NotTried { why })), "unknown", "it has no `bash`");
    expect(&guard, &with(None), "unknown", "not tried");
    let mut lost = accepted;
    cut_off(&mut lost, 2);
    expect(&guard, &lost, "unknown", "unreachable");
    let alone = Guard::PeersReachable { members: all(1) };
    expect(&alone, &healthy_cluster(1), "holds", "no other host");
}

#[test]
fn needs_one_connection_to_each_peer() {
    let guard = Guard::PeersReachable { members: all(3) };
    let needed = needs(&guard, &three(|_| ()).specs);
    let endpoints: Vec<_> =
        needed.hosts[&host(2)].endpoints.iter().map(ToString::to_string).collect();
    assert_eq!(endpoints, ["198.18.0.11:2380", "198.18.0.13:2380"]);
    assert!(needed.members.is_empty() && needed.snapshots.is_empty());
    let mut six = spec(1);
    six.address = "fd00::1".to_owned();
    let specs = BTreeMap::from([(host(1), six), (host(2), spec(2))]);
    let needed = needs(&Guard::PeersReachable { members: all(2) }, &specs);
    assert_eq!(needed.hosts[&host(2)].endpoints[0].to_string(), "[fd00::1]:2380");
}
