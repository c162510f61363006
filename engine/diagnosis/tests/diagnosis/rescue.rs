//! What the disks say when no member answers, and which copies of data directories count.

use runbook_diagnosis::Cause;
use runbook_model::cluster::Member;
use runbook_model::confirmation::{Denial, OtherCluster};
use runbook_model::data::{CopyState, found};
use runbook_model::member_list::other_members;
use runbook_model::stored::{StoredData, StoredLog};
use runbook_model::view::View;

use crate::findings::{candidates, causes};
use crate::support::*;

const COPY: &str = "/root/etcd-data";
const DAY_S: i64 = 86_400;

fn members(count: usize) -> Vec<Member> {
    healthy_cluster(count).cluster.membership().unwrap().to_vec()
}

fn disk(keys: &str, cluster_id: u64, day: i64) -> StoredData {
    StoredData {
        database: Some(Ok(database(keys))),
        log: Some(StoredLog { cluster_id, ..log(keys, 2, keys.len() as u64) }),
        members: members(1),
        changed_s: Some(day * DAY_S),
        ..StoredData::default()
    }
}

/// A cluster of one that is down.
fn with_disks(own: Option<StoredData>, copy: Option<StoredData>) -> View {
    let mut view = healthy_cluster(1);
    stop(&mut view, 1);
    if own.is_none() {
        wipe(&mut view, 1);
    }
    view.stored.extend(own.map(|own| (host(1), Ok(own))));
    view.directories.extend(copy.map(|copy| ((host(1), COPY.to_owned()), Ok(copy))));
    view
}

#[test]
fn the_disk_says_who_votes() {
    let view = with_disks(Some(StoredData { members: members(2), ..disk("ab", 1, 0) }), None);
    assert_eq!(view.quorum().voters, 2);
    assert_eq!(other_members(&view), [healthy_cluster(2).specs[&host(2)].address.clone()]);
    assert!(candidates(&view)[0].starts_with("recover-majority"));
}

#[test]
fn only_plain_addresses_of_the_members_own_cluster_are_used() {
    let at = |url: &str| Member { peer_urls: vec![url.to_owned()], ..Member::default() };
    let odd = ["http://-oProxyCommand:1", "http://a,b:1", "http://localhost:1"].map(at);
    for members in [[members(1), odd.to_vec()].concat(), vec![at("http://192.0.2.1:2380")]] {
        let view = with_disks(Some(StoredData { members, ..disk("ab", 1, 0) }), None);
        assert!(other_members(&view).is_empty());
    }
}

#[test]
fn a_copy_is_recovered_only_if_the_member_has_nothing_of_its_own() {
    let cases = [
        ("moved away", None, disk("abc", 1, 0), true),
        ("started empty", Some(disk("", 1, 9)), disk("abc", 1, 0), true),
        ("went back", Some(disk("ab", 1, 9)), disk("abc", 1, 0), true),
        ("went on", Some(disk("abcd", 1, 0)), disk("abc", 1, 0), false),
        ("another history", Some(disk("xy", 2, 0)), disk("abc", 1, 0), false),
        (
            "another member",
            None,
            StoredData { members: members(2).split_off(1), ..disk("abc", 1, 0) },
            false,
        ),
    ];
    for (name, own, copy, is_used) in cases {
        let view = with_disks(own, Some(copy));
        assert_eq!(causes(&view).contains(&Cause::UnusedCopy), is_used, "{name}");
        assert_eq!(candidates(&view).iter().any(|run| run.ends_with(COPY)), is_used, "{name}");
    }
}

#[test]
fn a_copy_that_the_cluster_has_left_behind_is_no_candidate() {
    for (keys, day, expected) in [("xy", 0, 1), ("xy", 2, 0), ("wxyz", 0, 0)] {
        let view = with_disks(Some(disk(keys, 2, day)), Some(disk("abc", 1, 0)));
        assert_eq!(
            found::in_state(&view, CopyState::is_recoverable).len(),
            expected,
            "{keys} on day {day}"
        );
    }
}

#[test]
fn a_log_is_replayed_although_the_damaged_database_had_applied_all_of_it() {
    let damaged = StoredData {
        database: Some(Err("a page is corrupt".to_owned())),
        remains: Some(database("abc")),
        ..disk("abc", 1, 0)
    };
    let view = with_disks(Some(damaged), None);
    assert_eq!(view.usable_data(&host(1)).unwrap().pending_writes.len(), 3);
}

#[test]
fn an_outsider_is_neither_started_nor_rebuilt_without_a_person() {
    let mut view = healthy_cluster(1);
    stop_with(&mut view, 1, &[1, 2, 3], "ab");
    assert!(!candidates(&view).is_empty());
    view.other_cluster = Some(OtherCluster {
        outsider: host(1),
        addresses: Vec::new(),
        denial: Denial::NotListedBy(host(2)),
    });
    assert!(candidates(&view).is_empty());
}
