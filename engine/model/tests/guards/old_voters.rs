//! Which voters a new cluster on etcd1 may leave behind.

use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::Connect;
use runbook_model::final_changes::objection_to_new_cluster;
use runbook_model::guard::Guard;
use runbook_model::view::View;

use crate::support::*;

fn guard() -> Guard {
    Guard::OldVotersStopped { members: all(1) }
}

/// etcd1 is stopped, and the inventory lacks the two other members on its disk.
fn short_inventory() -> View {
    after(1, |view| stop_with(view, 1, &[1, 2, 3], "ab"))
}

fn tried(view: &mut View, numbers: &[usize], result: &Connect) {
    for n in numbers {
        let endpoint = spec(*n).peer_endpoint().to_string();
        facts(view, 1).endpoints.insert(endpoint, result.clone());
    }
}

fn answered(view: &mut View, probe: &MemberProbe) {
    let voters = listed_members(&[2, 3]).into_iter();
    view.further_answers.outsiders = voters.map(|voter| (voter, probe.clone())).collect();
}

fn has_other_address(view: &mut View) {
    let moved = view.specs.get_mut(&host(1)).unwrap();
    moved.former_addresses = vec![moved.address.parse().unwrap()];
    "10.0.0.1".clone_into(&mut moved.address);
}

fn restores(view: &mut View) {
    view.snapshots.get_mut("s.db").unwrap().members = listed_members(&[1, 2, 3]);
}

#[test]
fn a_voter_that_the_inventory_lacks_is_not_gone() {
    let mut view = short_inventory();
    let text = "`etcd3` (https://198.18.0.13:2380), which the inventory lacks";
    expect(&guard(), &view, "unknown", text);
    tried(&mut view, &[2, 3], &Connect::Refused);
    expect(&guard(), &view, "unknown", text);
    tried(&mut view, &[2, 3], &Connect::Accepted);
    expect(&guard(), &view, "violated", "`etcd3` (https://198.18.0.13:2380) still listen");
}

#[test]
fn only_its_host_shows_that_a_listed_voter_is_down() {
    let mut view = three(|view| (1..=3).for_each(|n| stop_with(view, n, &[1, 2, 3], "ab")));
    expect(&guard(), &view, "holds", "");
    cut_off(&mut view, 3);
    expect(&guard(), &view, "unknown", "can't stop etcd on `etcd3`");
}

#[test]
fn a_quorum_that_asks_for_a_password_has_answered() {
    let mut view = short_inventory();
    let objects = |view: &View| objection_to_new_cluster(&all(1), view, &view.further_answers);
    for (cause, is_answer) in [(SilentCause::Denied, true), (SilentCause::NoLeader, false)] {
        let detail = String::new();
        answered(&mut view, &MemberProbe::Silent { cause, detail });
        assert_eq!(objects(&view).is_some(), is_answer, "{cause:?}");
    }
}

#[test]
fn a_cluster_that_has_removed_the_member_is_only_a_neighbor() {
    let mut others = status(&mut healthy_cluster(3), 2).clone();
    others.members = Some(listed_members(&[2, 3]));
    let mut view = short_inventory();
    tried(&mut view, &[2, 3], &Connect::Accepted);
    answered(&mut view, &MemberProbe::Serving(Box::new(others)));
    expect(&guard(), &view, "holds", "");
}

#[test]
fn a_host_at_another_address_is_a_clone_if_the_original_answers() {
    let mut view = short_inventory();
    has_other_address(&mut view);
    tried(&mut view, &[2, 3], &Connect::Accepted);
    expect(&guard(), &view, "violated", "still listen");
    // A proxy would accept the connection, too.
    tried(&mut view, &[1], &Connect::Accepted);
    expect(&guard(), &view, "violated", "still listen");

    for (answering, verdict) in [(2, "violated"), (1, "holds")] {
        let answer = MemberProbe::Serving(status(&mut three(|_| {}), answering).clone().into());
        view.further_answers.originals = vec![(listed_members(&[1]).remove(0), answer)];
        expect(&guard(), &view, verdict, "");
    }
}

#[test]
fn a_drill_in_a_network_of_its_own_hears_nothing() {
    let mut view = short_inventory();
    has_other_address(&mut view);
    expect(&guard(), &view, "unknown", "");
    restores(&mut view);
    expect(&guard(), &view, "holds", "");
    tried(&mut view, &[2], &Connect::Refused);
    expect(&guard(), &view, "unknown", "");
}

#[test]
fn a_blank_host_only_yields_to_a_quorum_that_listens() {
    let mut view = after(1, |view| wipe(view, 1));
    restores(&mut view);
    tried(&mut view, &[2], &Connect::Accepted);
    expect(&guard(), &view, "holds", "");
    tried(&mut view, &[3], &Connect::Accepted);
    expect(&guard(), &view, "violated", "by the snapshot");
}

#[test]
fn silence_does_not_show_that_quorum_is_lost() {
    let lost = |ignores_unlisted| Guard::QuorumLost { members: all(1), ignores_unlisted };
    expect(&lost(false), &short_inventory(), "unknown", "`etcd2` is on none");
    expect(&lost(true), &short_inventory(), "holds", "0 of 3");
}
