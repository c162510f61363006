//! Guards about the member list.

#![allow(clippy::unwrap_used, reason = "a test that can't build its case fails")]

use proptest::prelude::*;
use runbook_model::cluster::{Alarm, Member, MemberProbe, MemberStatus, SilentCause};
use runbook_model::guard::{Guard, Verdict, all_queried, evaluate, listed_member};
use runbook_model::host::{HostName, MemberSpec, Scheme};
use runbook_model::view::View;

const CLUSTER: u64 = 0xc1;
const FOREIGN: &str = "if it runs on one of these hosts, set `etcd_name` there to its name; \
                       otherwise add its host to those of `-i`";
const REPAIR: &str = "repair the cluster first";

fn host(n: usize) -> HostName {
    HostName::new(format!("etcd{n}"))
}

fn hosts(numbers: impl IntoIterator<Item = usize>) -> Vec<HostName> {
    numbers.into_iter().map(host).collect()
}

fn url(n: usize) -> String {
    format!("https://198.18.0.1{n}:2380")
}

fn spec(n: usize) -> MemberSpec {
    serde_json::from_value(serde_json::json!({
        "host": host(n), "name": format!("etcd{n}"), "cluster": "etcd", "address": format!("198.18.0.1{n}"),
        "scheme": "https", "client_port": 2379, "peer_port": 2380, "data_dir": "/d", "pki_dir": "/etc/etcd/pki",
        "config": "/etc/etcd/etcd.conf", "unit": "etcd", "manager": "systemd", "bin_dir": null, "user": "etcd",
        "install": { "from": "present" }, "quota_bytes": null, "extra": [], "control_pki_dir": "pki"
    }))
    .unwrap()
}

fn member(n: usize) -> Member {
    Member {
        id: n as u64,
        name: format!("etcd{n}"),
        peer_urls: vec![url(n)],
        client_urls: vec![],
        is_learner: false,
    }
}

/// A healthy cluster of `n` members that are in the inventory; member 1 leads.
fn healthy_cluster(n: usize) -> View {
    let mut view = View::default();
    let all: Vec<_> = (1..=n).map(member).collect();
    for i in 1..=n {
        let status = MemberStatus {
            cluster_id: CLUSTER,
            member_id: i as u64,
            leader: 1,
            raft_term: 2,
            raft_index: 9_000,
            raft_applied_index: 9_000,
            members: Some(all.clone()),
            ..MemberStatus::default()
        };
        let serving = MemberProbe::Serving(Box::new(status));
        view.cluster.members.insert(host(i), serving);
        view.specs.insert(host(i), spec(i));
    }
    view
}

fn status(view: &mut View, n: usize) -> &mut MemberStatus {
    match view.cluster.members.get_mut(&host(n)) {
        Some(MemberProbe::Serving(status)) => status,
        other => panic!("{other:?}"),
    }
}

fn change_member_lists(view: &mut View, change: impl Fn(&mut Vec<Member>)) {
    for probe in view.cluster.members.values_mut() {
        if let MemberProbe::Serving(status) = probe {
            change(status.members.as_mut().unwrap());
        }
    }
}

fn silence(view: &mut View, n: usize, cause: SilentCause) {
    let detail = "no answer".to_owned();
    let silent = MemberProbe::Silent { cause, detail };
    view.cluster.members.insert(host(n), silent);
}

fn settled(view: &View, joining: &[usize]) -> Verdict {
    let members = view.specs.keys().cloned().collect();
    let joining = hosts(joining.iter().copied());
    evaluate(&Guard::MembershipSettled { members, joining }, view)
}

fn removal(view: &View, leaving: &[usize]) -> Verdict {
    let members = view.specs.keys().cloned().collect();
    let leaving = hosts(leaving.iter().copied());
    evaluate(&Guard::RemovalSafe { members, leaving }, view)
}

fn unlisted(view: &View, joining: &[usize]) -> Verdict {
    let joining = hosts(joining.iter().copied());
    evaluate(&Guard::AllUnlisted { joining }, view)
}

fn matches(view: &View) -> Verdict {
    let members = view.specs.keys().cloned().collect();
    evaluate(&Guard::InventoryMatches { members }, view)
}

#[track_caller]
fn violated(verdict: Verdict, text: &str, help: &str) {
    let expected = Verdict::Violated { observed: text.to_owned(), help: Some(help.to_owned()) };
    assert_eq!(verdict, expected);
}

#[track_caller]
fn holds(verdict: Verdict, text: &str) {
    let observed = text.to_owned();
    assert_eq!(verdict, Verdict::Holds { observed });
}

#[track_caller]
fn unknown(verdict: Verdict, text: &str) {
    let Verdict::Unknown { why, .. } = verdict else {
        panic!("{verdict:?}");
    };
    assert_eq!(why, text);
}

#[test]
fn without_a_member_list_verdicts_are_unknown() {
    let mut view = healthy_cluster(3);
    for n in 1..=3 {
        status(&mut view, n).members = None;
    }
    let no_list = "no member reports the member list";
    unknown(settled(&view, &[]), no_list);
    unknown(removal(&view, &[3]), no_list);
    unknown(matches(&view), no_list);
}

#[test]
fn membership_settled() {
    holds(settled(&healthy_cluster(3), &[]), "3 of 3 listed members settled");

    let mut view = healthy_cluster(3);
    change_member_lists(&mut view, |l| l[2].is_learner = true);
    let learner = "`etcd3` is a learner that was never promoted";
    violated(settled(&view, &[]), learner, REPAIR);
    holds(settled(&view, &[3]), "2 of 2 listed members settled");

    change_member_lists(&mut view, |l| l[2].name.clear());
    let unnamed = "`etcd3` (https://198.18.0.13:2380) is a learner that was never promoted";
    violated(settled(&view, &[]), unnamed, REPAIR);
    holds(settled(&view, &[3]), "2 of 2 listed members settled");

    change_member_lists(&mut view, |l| l[2].is_learner = false);
    let unstarted = "member `etcd3` (https://198.18.0.13:2380) never started";
    violated(settled(&view, &[]), unstarted, REPAIR);
}

#[test]
fn reports_members_that_are_not_in_the_inventory() {
    let mut view = healthy_cluster(3);
    view.specs.remove(&host(3));
    let foreign = "the cluster has a member `etcd3` that is on none of the given hosts";
    violated(settled(&view, &[]), foreign, FOREIGN);
    violated(settled(&view, &[3]), foreign, FOREIGN);
    violated(matches(&view), foreign, FOREIGN);
    // One that never started has no name.
    change_member_lists(&mut view, |l| l[2].name.clear());
    let unnamed =
        "the cluster has a member 3 (https://198.18.0.13:2380) that is on none of the given hosts";
    let help =
        "if its peer URL is right, add its host to those of `-i`; otherwise remove the member";
    violated(settled(&view, &[]), unnamed, help);
}

#[test]
fn unhealthy_members_are_not_settled() {
    let mut view = healthy_cluster(3);
    silence(&mut view, 3, SilentCause::Down);
    violated(settled(&view, &[]), "`etcd3` is down: no answer", REPAIR);
    silence(&mut view, 3, SilentCause::Timeout);
    unknown(settled(&view, &[]), "`etcd3` couldn't be queried: no answer");

    let mut view = healthy_cluster(3);
    for n in 1..=3 {
        status(&mut view, n).alarms.push(Alarm { member_id: 2, kind: "NOSPACE".to_owned() });
    }
    violated(
        settled(&view, &[]),
        "alarm NOSPACE is active on `etcd2`",
        "free space first; if you only clear the alarm, the next write raises it again",
    );

    // If the member that raised it doesn't answer, its name is in the member list. Once it has been
    // removed there, only its id is known.
    silence(&mut view, 2, SilentCause::Timeout);
    let text = |view: &View| settled(view, &[]).text().to_owned();
    assert_eq!(text(&view), "alarm NOSPACE is active on `etcd2`");
    change_member_lists(&mut view, |l| drop(l.remove(1)));
    assert_eq!(text(&view), "alarm NOSPACE is active on member 2");
}

/// Except for NOSPACE: the other members have as little space.
#[test]
fn ignores_alarms_of_leaving_members() {
    let mut view = healthy_cluster(3);
    let raise = |view: &mut View, kind: &str| {
        for n in [1, 2, 3] {
            status(view, n).alarms = vec![Alarm { member_id: 2, kind: kind.to_owned() }];
        }
    };
    raise(&mut view, "CORRUPT");
    assert!(!settled(&view, &[3]).holds());
    assert!(settled(&view, &[2]).holds());
    raise(&mut view, "NOSPACE");
    assert!(!settled(&view, &[2]).holds());
    silence(&mut view, 2, SilentCause::Down);
    assert!(settled(&view, &[2]).holds());

    status(&mut view, 3).quota = Some(10 << 20);
    status(&mut view, 3).db_size = 10 << 20;
    assert_eq!(settled(&view, &[2]).text(), "alarm NOSPACE is active on `etcd2`");
}

#[test]
fn members_that_lag_or_have_no_leader_are_not_settled() {
    let lagging = "wait until it has caught up";
    let mut view = healthy_cluster(3);
    status(&mut view, 2).raft_applied_index = 4_000;
    holds(settled(&view, &[]), "3 of 3 listed members settled");
    status(&mut view, 2).raft_applied_index = 3_999;
    violated(settled(&view, &[]), "`etcd2` is 5001 entries behind", lagging);

    let mut view = healthy_cluster(3);
    status(&mut view, 3).leader = 0;
    violated(settled(&view, &[]), "`etcd3` has no leader", REPAIR);
    status(&mut view, 3).leader = 2;
    unknown(settled(&view, &[]), "the members don't agree on a leader yet");
    status(&mut view, 3).cluster_id = 0xc2;
    let verdict = settled(&view, &[]);
    let several = "the members belong to different clusters: `etcd1`, `etcd2` to c1; `etcd3` to c2";
    assert_eq!(verdict.text(), several);
    assert!(matches!(verdict, Verdict::Violated { .. }));
    // The old cluster's list may have the same names, which proves nothing.
    assert_eq!(matches(&view), verdict);
}

#[test]
fn removal_safe() {
    let after =
        |h, v, q| format!("afterwards {h} of {v} voters are healthy, {q} needed for quorum");
    let view = healthy_cluster(5);
    holds(removal(&view, &[4, 5]), &after(3, 3, 2));
    // Duplicates count once, and hosts without a member don't count.
    holds(removal(&view, &[5, 9, 5]), &after(4, 4, 3));
    violated(
        removal(&healthy_cluster(3), &[1, 2, 3]),
        "`etcd3` is the last member",
        "at least one member must stay: to shut the cluster down, stop its members instead",
    );

    // Unhealthy members are removed first, in whatever order they are given.
    let mut view = healthy_cluster(5);
    silence(&mut view, 4, SilentCause::Down);
    silence(&mut view, 5, SilentCause::Down);
    holds(removal(&view, &[1, 4, 5]), &after(2, 2, 2));
    holds(removal(&view, &[4, 5]), &after(3, 3, 2));
    violated(
        removal(&view, &[1]),
        "without `etcd1`, 2 of 4 voters are healthy, 3 needed for quorum",
        "remove fewer healthy members, or bring the others back first",
    );
    silence(&mut view, 3, SilentCause::Down);
    violated(
        removal(&view, &[5]),
        "quorum is already lost: 2 of 5 voters are healthy, 3 needed for quorum",
        REPAIR,
    );
}

#[test]
fn removing_a_learner_costs_no_vote() {
    let mut view = healthy_cluster(3);
    change_member_lists(&mut view, |l| l[2].is_learner = true);
    status(&mut view, 3).is_learner = true;
    holds(removal(&view, &[3]), "afterwards 2 of 2 voters are healthy, 2 needed for quorum");
}

#[test]
fn inventory_matches() {
    holds(matches(&healthy_cluster(3)), "3 members, as in the inventory");

    let mut view = healthy_cluster(3);
    view.specs.insert(host(4), spec(4));
    view.specs.insert(host(5), spec(5));
    violated(
        matches(&view),
        "not in the cluster: `etcd4`, `etcd5`",
        "add them to the cluster first, or remove them from the inventory group",
    );

    // A member that was added but never promoted isn't there yet.
    let mut view = healthy_cluster(3);
    change_member_lists(&mut view, |l| l[2].is_learner = true);
    let learner = "`etcd3` is a learner that was never promoted";
    violated(matches(&view), learner, REPAIR);
}

#[test]
fn finds_moved_members_by_name() {
    let mut view = healthy_cluster(3);
    change_member_lists(&mut view, |l| l[2].peer_urls = vec![url(9)]);
    assert_eq!(listed_member(&host(3), &view).unwrap().id, 3);
    // A member with the right URL comes first, unless the host responds as the other one.
    let mut new = member(7);
    new.peer_urls = vec![url(3)];
    change_member_lists(&mut view, |l| l.push(new.clone()));
    assert_eq!(listed_member(&host(3), &view).unwrap().id, 3);
    view.cluster.members.remove(&host(3));
    assert_eq!(listed_member(&host(3), &view).unwrap().id, 7);
    assert_eq!(listed_member(&host(8), &view), None);
}

/// For example, halfway from http to https.
#[test]
fn accepts_members_with_other_peer_urls() {
    let mut view = healthy_cluster(3);
    change_member_lists(&mut view, |l| {
        for member in l.iter_mut().skip(1) {
            member.peer_urls = vec![member.peer_urls[0].replace("https:", "http:")];
        }
    });
    holds(
        matches(&view),
        "3 members, as in the inventory; `etcd2`, `etcd3` with different peer URLs, which `member-update.etcdrb` fixes",
    );
    holds(settled(&view, &[]), "3 of 3 listed members settled");
    assert!(all_queried(&view));
    // The inventory can set http for peers only.
    for spec in view.specs.values_mut() {
        spec.peer_scheme = Some(Scheme::Http);
    }
    holds(
        matches(&view),
        "3 members, as in the inventory; `etcd1` with different peer URLs, which `member-update.etcdrb` fixes",
    );
    assert_eq!(view.specs[&host(1)].client_url(), "https://198.18.0.11:2379");
    assert_eq!(view.specs[&host(1)].peer_url(), "http://198.18.0.11:2380");
}

#[test]
fn all_queried_needs_every_member() {
    let mut view = healthy_cluster(3);
    silence(&mut view, 3, SilentCause::Timeout);
    assert!(all_queried(&view), "queried, but silent");
    view.cluster.members.remove(&host(3));
    assert!(!all_queried(&view));
    view.specs.remove(&host(3));
    assert!(!all_queried(&view), "listed, but on an unknown host");
    let mut view = healthy_cluster(3);
    for n in 1..=3 {
        status(&mut view, n).members = None;
    }
    assert!(all_queried(&view), "no member list: those in the inventory count");
    view.specs.insert(host(4), spec(4));
    assert!(!all_queried(&view));
    assert!(!all_queried(&View::default()));
}

/// Whether these members can be removed one by one in some order without ever losing quorum.
fn has_safe_order(
    voters: usize,
    healthy: usize,
    leaving_unhealthy: usize,
    leaving_healthy: usize,
) -> bool {
    if voters == 0 || healthy * 2 <= voters {
        return false;
    }
    (leaving_unhealthy == 0 && leaving_healthy == 0)
        || (leaving_unhealthy > 0
            && has_safe_order(voters - 1, healthy, leaving_unhealthy - 1, leaving_healthy))
        || (leaving_healthy > 0
            && has_safe_order(voters - 1, healthy - 1, leaving_unhealthy, leaving_healthy - 1))
}

proptest! {
    #[test]
    fn removal_is_safe_if_some_order_keeps_quorum(
        health in prop::collection::vec(any::<bool>(), 1..=7),
        leaves in prop::collection::vec(any::<bool>(), 7),
        rotation in 0_usize..7,
    ) {
        let mut view = healthy_cluster(health.len());
        for (n, _) in health.iter().enumerate().filter(|(_, up)| !**up) {
            silence(&mut view, n + 1, SilentCause::Down);
        }
        // Otherwise there is no member list.
        prop_assume!(health.contains(&true));
        let mut leaving: Vec<_> = (0..health.len()).filter(|n| leaves[*n]).collect();
        if !leaving.is_empty() {
            let shift = rotation % leaving.len();
            leaving.rotate_left(shift);
        }
        let healthy = health.iter().filter(|h| **h).count();
        let leaving_healthy = leaving.iter().filter(|n| health[**n]).count();
        let leaving_unhealthy = leaving.len() - leaving_healthy;
        let expected = has_safe_order(health.len(), healthy, leaving_unhealthy, leaving_healthy);
        let leaving: Vec<_> = leaving.iter().map(|n| n + 1).collect();
        let verdict = removal(&view, &leaving);
        prop_assert_eq!(verdict.holds(), expected, "{:?}", verdict);
    }
}

#[test]
fn all_unlisted() {
    let mut view = healthy_cluster(3);
    view.specs.insert(host(4), spec(4));
    holds(unlisted(&view, &[4]), "none of them is a member yet");
    holds(unlisted(&view, &[]), "none of them is a member yet");
    violated(
        unlisted(&view, &[1, 4, 2]),
        "`etcd1`, `etcd2` are already members of the cluster",
        "choose a host that isn't a member yet",
    );
    let mut half = healthy_cluster(3);
    change_member_lists(&mut half, |list| list[2].is_learner = true);
    violated(unlisted(&half, &[3]), "`etcd3` is already a member of the cluster", REPAIR);
    let mut silent = healthy_cluster(3);
    (1..=3).for_each(|n| silence(&mut silent, n, SilentCause::Timeout));
    unknown(unlisted(&silent, &[3]), "no member reports the member list");
}

#[test]
fn a_loopback_url_makes_no_other_host_a_member() {
    let mut view = healthy_cluster(1);
    view.specs.insert(host(2), spec(2));
    for spec in view.specs.values_mut() {
        "localhost".clone_into(&mut spec.address);
    }
    let listed = Member { peer_urls: vec!["https://localhost:2380".to_owned()], ..member(2) };
    status(&mut view, 1).members = Some(vec![listed.clone()]);

    assert_eq!(listed_member(&host(2), &view), Some(&listed));
    assert_eq!(listed_member(&host(1), &view), None);
}
