//! What the members' own answers forbid, and what they must still allow.

use runbook_model::cluster::HashKv;
use runbook_model::last_check::{FinalChange, Initiator, Objection, objection};
use runbook_model::view::View;
use runbook_model::witnesses::witnesses;

use crate::support::*;

fn ask(change: &FinalChange, initiator: Initiator, view: &View) -> Option<Objection> {
    objection(change, initiator, &witnesses(view, &view.further_answers))
}

fn splits(view: &View, stopped: &[usize]) -> bool {
    let stopped = stopped.iter().map(|n| spec(*n).peer_url()).collect();
    ask(&FinalChange::NewCluster { stopped }, Initiator::Operator, view).is_some()
}

/// A removal that is based on the list of etcd1.
fn removal(view: &View, leaving: &[u64], initiator: Initiator) -> Option<Objection> {
    let source = view.cluster.status(&host(1)).unwrap();
    let change = FinalChange::Removal {
        cluster_id: source.cluster_id,
        list: source.members.clone().unwrap(),
        leaving: leaving.to_vec(),
    };
    ask(&change, initiator, view)
}

fn takes_others_for_learners(view: &mut View) {
    let wrong = status(view, 1);
    wrong.raft_index += 1;
    wrong.raft_applied_index += 1;
    for member in &mut wrong.members.as_mut().unwrap()[1..] {
        member.is_learner = true;
    }
}

#[test]
fn a_new_cluster_has_to_stop_a_quorum_of_a_working_one() {
    let five = healthy_cluster(5);
    assert!(splits(&five, &[1]) && splits(&five, &[1, 2]));
    assert!(!splits(&five, &[1, 2, 3]));
    assert!(!splits(&five, &[6]), "a drill on another host");
}

#[test]
fn a_read_proves_quorum_and_one_reported_leader_does_not() {
    let mut view = three(|view| (2..=3).for_each(|n| cut_off(view, n)));
    assert!(!splits(&view, &[1]));
    view.further_answers.reads.insert(host(1));
    assert!(splits(&view, &[1]));
}

#[test]
fn a_split_brain_can_be_resolved_on_all_of_its_hosts() {
    let view = three(|view| {
        let alone = status(view, 3);
        alone.cluster_id += 1;
        alone.leader = alone.member_id;
        alone.members = Some(listed_members(&[3]));
    });
    assert!(!splits(&view, &[1, 2, 3]));
    assert!(splits(&view, &[3]));
    assert_eq!(removal(&view, &[3], Initiator::Repair), None);
}

#[test]
fn one_wrong_list_removes_nobody() {
    let view = three(takes_others_for_learners);
    let refusal = Objection::UnconfirmedList { agreeing: 1, voters: 3 };
    assert_eq!(removal(&view, &[2, 3], Initiator::Operator), Some(refusal));
}

#[test]
fn the_member_list_is_one_that_the_others_do_not_contradict() {
    let right = listed_members(&[1, 2, 3]);
    assert_eq!(three(takes_others_for_learners).cluster.membership().unwrap(), right);

    for wrong in [&[1, 3][..], &[1, 2, 3, 4]] {
        let mut view = three(|view| status(view, 3).members = Some(listed_members(wrong)));
        assert_eq!(view.cluster.membership().unwrap(), right);

        // Now it may be the first to have applied a change.
        status(&mut view, 3).raft_index += 1;
        status(&mut view, 3).raft_applied_index += 1;
        assert_eq!(view.cluster.membership().unwrap(), listed_members(wrong));
    }
}

#[test]
fn a_repair_removes_two_dead_members_of_five() {
    let view = after(5, |view| (4..=5).for_each(|n| stop(view, n)));
    assert_eq!(removal(&view, &[4, 5], Initiator::Repair), None);
}

#[test]
fn only_an_operator_removes_a_follower_that_serves() {
    let view = healthy_cluster(5);
    let found = removal(&view, &[2], Initiator::Repair);
    assert!(matches!(found, Some(Objection::Serves { .. })), "{found:?}");
    assert_eq!(removal(&view, &[1, 2], Initiator::Operator), None);
}

#[test]
fn a_repair_removes_a_member_that_serves_without_a_vote() {
    let mut view = healthy_cluster(3);
    view.votes.voteless.insert(3);
    assert_eq!(removal(&view, &[3], Initiator::Repair), None);
}

#[test]
fn a_repair_only_removes_a_leader_with_the_wrong_data() {
    let mut view = healthy_cluster(3);
    assert!(matches!(removal(&view, &[1], Initiator::Repair), Some(Objection::Serves { .. })));

    for (n, hash) in [(1, 7), (2, 8), (3, 8)] {
        status(&mut view, n).hash = Some(HashKv { hash, revision: 5, compact_revision: -1 });
    }
    assert_eq!(removal(&view, &[1], Initiator::Repair), None);
}
