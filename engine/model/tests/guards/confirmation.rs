//! Whether the hosts that were found from one address are that host's cluster.

use runbook_model::confirmation::{Denial, confirm};
use runbook_model::host::HostName;
use runbook_model::view::View;

use crate::support::*;

/// The first host was given.
fn confirmed(view: &View) -> Result<Vec<HostName>, Denial> {
    let result = confirm(view, &spec(1), &[host(2), host(3)]);
    result.map(|found| found.hosts).map_err(|other| other.denial)
}

#[test]
fn a_running_majority_outranks_every_disk() {
    let mut view = healthy_cluster(3);
    stop_with(&mut view, 1, &[1, 2, 3], "abcdef");
    assert_eq!(confirmed(&view), Ok(vec![host(2), host(3)]));
    stop_with(&mut view, 3, &[1, 2, 3], "abcdef");
    status(&mut view, 2).members = Some(listed_members(&[2, 4, 5]));
    assert_eq!(confirmed(&view), Err(Denial::NotListedBy(host(2))));
    status(&mut view, 2).members = Some(listed_members(&[1, 2, 4]));
    assert_eq!(confirmed(&view), Ok(vec![host(2)]));
}

#[test]
fn among_disks_the_latest_decides() {
    for (keys, is_member) in [("a", true), ("abc", false)] {
        let mut view = healthy_cluster(3);
        stop_with(&mut view, 1, &[1, 2, 3], "ab");
        stop_with(&mut view, 2, &[2, 3], keys);
        wipe(&mut view, 3);
        assert_eq!(confirmed(&view).is_ok(), is_member, "{keys}");
    }
}

#[test]
fn hosts_without_data_have_no_say() {
    let mut view = healthy_cluster(3);
    stop_with(&mut view, 1, &[1, 2, 3], "ab");
    wipe(&mut view, 2);
    cut_off(&mut view, 3);
    assert_eq!(confirmed(&view), Ok(vec![host(2), host(3)]));
}

#[test]
fn a_listed_host_that_works_in_another_cluster_is_left_out() {
    let mut view = healthy_cluster(3);
    facts(&mut view, 1).addresses = vec![spec(1).address.parse().unwrap()];
    let mut others = listed_members(&[2, 4, 5]);
    others[1].name = spec(1).name;
    status(&mut view, 2).members = Some(others);
    assert_eq!(confirmed(&view), Ok(vec![host(3)]));
}

#[test]
fn a_running_member_that_shows_no_list_confirms_nothing() {
    let mut view = healthy_cluster(3);
    stop_with(&mut view, 1, &[1, 2, 3], "ab");
    (2..=3).for_each(|n| status(&mut view, n).members = None);
    assert_eq!(confirmed(&view), Err(Denial::UnreadOn(host(2))));
}
