//! `a` is the given host, and `b` and `c` were found from it.

use super::decision::ListOrigin::{Defaults, EmptySingle, Forced};
use super::decision::ListReading::{Hidden, NotQueried, NothingFound, Read};
use super::decision::{
    ListOrigin, ListReading, MemberList, Membership, Testimony, Witness, Witnesses,
};
use crate::host::HostName;

fn hosts<T: FromIterator<HostName>>(names: &str) -> T {
    names.split(' ').map(HostName::new).collect()
}

fn list(names: &str) -> MemberList {
    MemberList {
        hosts: hosts(names),
        has_given_address: names.contains('a'),
        size: names.split(' ').count(),
        ..MemberList::default()
    }
}

fn on_disk(names: &str, last_entry: u64) -> ListReading {
    Read(MemberList { position: Some((1, last_entry)), ..list(names) })
}

fn running(names: &str) -> ListReading {
    Read(MemberList { has_leader: true, ..list(names) })
}

fn running_alone(name: &str, origin: ListOrigin) -> ListReading {
    Read(MemberList { has_leader: true, origin, ..list(name) })
}

fn witnesses([a, b, c]: [ListReading; 3]) -> Witnesses {
    let witness = |name, list| Witness { host: HostName::new(name), list };
    Witnesses { given: witness("a", a), found: vec![witness("b", b), witness("c", c)] }
}

#[test]
fn which_hosts_are_one_cluster() {
    let b = || HostName::new("b");
    let in_cluster_with =
        |names| Membership::ListedByRunningCluster { witness: b(), hosts: hosts(names) };
    let own = || on_disk("a b c", 5);
    #[rustfmt::skip]
    let cases = [
        ("a member is down, and the others serve",       [own(), running("a b c"), running("a b c")], in_cluster_with("b c")),
        ("a listed host now serves another cluster",     [own(), running("a b c"), running("c x y")], in_cluster_with("b")),
        ("a drill on a member that was removed",         [own(), running("b c x"), running("b c x")], Membership::NotListedBy(HostName::new("c"))),
        ("all are down, and a later disk lacks it",      [own(), on_disk("b c", 9), own()],           Membership::NotListedBy(b())),
        ("all are down, and an earlier disk lacks it",   [own(), own(), on_disk("b c", 2)],           Membership::ListedBy(b())),
        ("the others are wiped or off",                  [own(), NothingFound, NotQueried],           Membership::OnlyOwnList),
        ("all hosts are wiped",                          [NothingFound, NothingFound, NothingFound],  Membership::OnlyConfiguration),
        ("another etcd runs, and doesn't show its list", [own(), Hidden, NotQueried],                 Membership::ListHiddenOn(b())),
    ];
    for (situation, lists, expected) in cases {
        assert_eq!(witnesses(lists).decide(), expected, "{situation}");
    }
}

#[test]
fn which_lists_without_the_given_host_count_against_it() {
    let own = || on_disk("a b c", 5);
    let restored = |name| running_alone(name, Defaults { is_configured: true });
    let default_etcd = running_alone("b", Defaults { is_configured: false });
    let forced_and_down = Read(MemberList { origin: Forced, position: Some((2, 9)), ..list("b") });
    #[rustfmt::skip]
    let cases = [
        ("both were restored without flags",    restored("a"), restored("b"),                   Testimony::HalfRescued),
        ("an unrelated default etcd",           restored("a"), default_etcd,                    Testimony::Denies),
        ("`force-new-cluster` has worked",      own(),         running_alone("b", Forced),      Testimony::Denies),
        ("`force-new-cluster` hasn't worked",   own(),         forced_and_down,                 Testimony::HalfRescued),
        ("kubeadm's first node lost its data",  own(),         running_alone("b", EmptySingle), Testimony::StartedEmpty),
        ("it was down while the other joined",  own(),         on_disk("b c", 2),               Testimony::Outdated),
    ];
    for (situation, given, found, expected) in cases {
        let all = witnesses([given, found, NotQueried]);
        assert_eq!(all.testimony(&all.found[0]), expected, "{situation}");
    }
}
