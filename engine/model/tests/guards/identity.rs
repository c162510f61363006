//! Which host has which member.

use runbook_model::cluster::Member;
use runbook_model::host::HostName;
use runbook_model::hostless::{PeerReport, lost_members};
use runbook_model::identity::{Tie, home_of, listed_member};
use runbook_model::view::View;

use crate::support::*;

fn home(view: &View, id: u64) -> Option<(HostName, Tie)> {
    let (spec, tie) = home_of(&listed_members(&[id])[0], view)?;
    Some((spec.host.clone(), tie))
}

fn connects_leader_to(view: &mut View, ids: &[u64]) {
    let report =
        PeerReport::Read { connected: ids.iter().copied().collect(), disconnected: [9].into() };
    view.peer_reports.insert(host(1), report);
}

fn has_other_address(view: &mut View, n: usize) {
    "10.0.0.9".clone_into(&mut view.specs.get_mut(&host(n)).unwrap().address);
}

#[test]
fn a_member_is_where_it_answers() {
    let mut view = three(|view| has_other_address(view, 2));
    view.specs.insert(host(4), spec(2));
    view.specs.get_mut(&host(4)).unwrap().host = host(4);
    assert_eq!(home(&view, 2), Some((host(2), Tie::Answer)));
    assert_eq!(listed_member(&host(4), &view), None);
}

#[test]
fn a_name_only_counts_until_the_member_shows_up_elsewhere() {
    let mut view = three(|view| wipe(view, 3));
    assert_eq!(home(&view, 3), Some((host(3), Tie::Address)));
    has_other_address(&mut view, 3);
    assert_eq!(home(&view, 3), Some((host(3), Tie::Name)));
    connects_leader_to(&mut view, &[2, 3]);
    assert_eq!(home(&view, 3), None);
}

#[test]
fn a_host_that_has_lost_the_members_address_has_more_than_its_name() {
    let mut view = three(|view| wipe(view, 3));
    let former = view.specs[&host(3)].address.parse().unwrap();
    has_other_address(&mut view, 3);
    view.specs.get_mut(&host(3)).unwrap().former_addresses = vec![former];
    assert_eq!(home(&view, 3), Some((host(3), Tie::FormerAddress)));
    connects_leader_to(&mut view, &[2, 3]);
    assert_eq!(home(&view, 3), None);
}

#[test]
fn the_default_id_means_the_member_that_has_the_data() {
    let mut view = healthy_cluster(2);
    for (n, revision) in [(1, 10), (2, 1)] {
        let own = status(&mut view, n);
        (own.member_id, own.revision) = (1, revision);
        own.members = Some(vec![Member {
            id: 1,
            name: "default".to_owned(),
            peer_urls: vec!["http://localhost:2380".to_owned()],
            ..Member::default()
        }]);
    }
    assert!(listed_member(&host(1), &view).is_some());
    assert_eq!(listed_member(&host(2), &view), None);
}

#[test]
fn a_package_s_empty_etcd_is_not_the_leader_that_has_its_id() {
    let mut view = healthy_cluster(4);
    for n in 1..=3 {
        status(&mut view, n).members = Some(listed_members(&[1, 2, 3]));
    }
    let empty = status(&mut view, 4);
    (empty.member_id, empty.leader) = (1, 1);
    empty.members = Some(vec![Member {
        id: 1,
        name: "default".to_owned(),
        peer_urls: vec!["http://localhost:2380".to_owned()],
        ..Member::default()
    }]);

    assert_eq!(home(&view, 1), Some((host(1), Tie::Answer)));
    let installed = view.installed_members(&view.specs);
    assert_ne!(installed[&host(4)].name, installed[&host(1)].name);
}

#[test]
fn no_member_is_lost_while_a_host_without_one_is_off() {
    let mut view = three(|view| wipe(view, 3));
    has_other_address(&mut view, 3);
    "new".clone_into(&mut view.specs.get_mut(&host(3)).unwrap().name);
    connects_leader_to(&mut view, &[2]);
    let lost = vec![HostName::for_member("etcd3", 3)];
    assert_eq!(lost_members(&view), Ok(lost));

    cut_off(&mut view, 3);
    assert_eq!(*lost_members(&view).unwrap_err().host, host(3));
}
