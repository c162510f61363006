//! The copies of data directories that people make.

use runbook_model::cluster::Member;
use runbook_model::data::{DataCopy, DirectoryReading, Source};
use runbook_model::facts::NearbyDir;
use runbook_model::guard::Guard;
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::{DiskQuery, DiskReading, StoredData, StoredDatabase, StoredLog};
use runbook_model::view::{Needs, View};

use crate::copies::{database, disk, log};
use crate::support::*;

const DAY_S: i64 = 86_400;
const RENAMED: &str = "/var/lib/etcd.bak";

fn all_wiped() -> View {
    three(|view| (1..=3).for_each(|n| wipe(view, n)))
}

/// On the first host.
fn add_nearby(view: &mut View, path: &str, owner: &str, age_s: i64) {
    let dir = NearbyDir {
        path: path.to_owned(),
        owner: owner.to_owned(),
        size: 1,
        modified_s: view.now - age_s,
    };
    let own = facts(view, 1).data_dirs.get_mut(DATA).unwrap();
    own.nearby.push(dir);
}

fn add_read(view: &mut View, path: &str, age_s: i64, mut stored: StoredData) {
    add_nearby(view, path, "etcd", age_s);
    stored.changed_s = Some(view.now - age_s);
    let key = (host(1), path.to_owned());
    view.directories.insert(key, Ok(stored));
}

fn name_copy(view: &mut View, path: &str) {
    view.specs.get_mut(&host(1)).unwrap().data_copy = Some(path.to_owned());
}

fn to_read(view: &View, directories: DirectoryReading) -> Vec<String> {
    let needs = Needs {
        directories,
        ..Needs::default()
    };
    let all = view.directories_to_read(&needs).into_iter();
    all.map(|((_, path), _)| path).collect()
}

fn unused(view: &View) -> Vec<String> {
    let all = view.unused_directories();
    all.iter().map(|c| c.directory().unwrap().1).collect()
}

#[test]
fn old_directories_are_only_read_in_an_outage() {
    let empty = three(|view| (1..=3).for_each(|n| status(view, n).revision = 1));
    for (mut view, recent) in [(three(|_| {}), 1), (three(all_down), 2), (empty, 2)] {
        add_nearby(&mut view, "/old", "root", DAY_S);
        add_nearby(&mut view, "/new", "root", DAY_S - 1);
        let both = ["/new", "/old"];
        assert_eq!(to_read(&view, DirectoryReading::Recent), both[..recent]);
        assert_eq!(to_read(&view, DirectoryReading::All), both);
        assert!(to_read(&view, DirectoryReading::None).is_empty());
    }
}

#[test]
fn another_users_directory_is_only_read_next_to_the_data_or_by_name() {
    let mut view = all_wiped();
    add_nearby(&mut view, "/tmp/planted", "guest", 1);
    add_nearby(&mut view, "/var/lib/copy", "guest", 2);
    add_nearby(&mut view, "/tmp/own", "etcd", 3);
    let read = |view: &View| to_read(view, DirectoryReading::All);
    assert_eq!(read(&view), ["/var/lib/copy", "/tmp/own"]);
    assert_eq!(
        view.skipped_directories(),
        [
            "etcd1:/tmp/planted: it belongs to the user guest; `-e etcd_data_copy=/tmp/planted` includes it"
        ]
    );
    name_copy(&mut view, "/tmp/planted");
    assert_eq!(read(&view), ["/var/lib/copy", "/tmp/own", "/tmp/planted"]);
    name_copy(&mut view, "/var/lib/copy");
    assert_eq!(read(&view), ["/tmp/own", "/var/lib/copy"]);
}

#[test]
fn a_large_directory_is_only_verified_in_an_outage() {
    let limit = DiskReading::QUICK_BYTES;
    for (mut view, size, disks, is_verified) in [
        (all_wiped(), limit, DiskReading::Headers, false),
        (all_wiped(), limit, DiskReading::Quick, true),
        (all_wiped(), limit + 1, DiskReading::Quick, false),
        (all_wiped(), limit + 1, DiskReading::All, true),
        (three(|_| {}), limit + 1, DiskReading::All, false),
    ] {
        let found = StoredDatabase {
            size,
            ..database("abcdefghijkl")
        };
        add_read(&mut view, RENAMED, 1, disk(found, None));
        let needs = Needs {
            disks,
            ..Needs::default()
        };
        let expected = is_verified.then(|| ((host(1), RENAMED.to_owned()), DiskQuery::Whole));
        assert_eq!(view.directories_to_verify(&needs), expected.as_slice());
    }
}

#[test]
fn a_directory_has_its_own_database_with_its_log() {
    let (mut view, first) = (all_wiped(), host(1));
    let whole = StoredLog {
        cluster_id: CLUSTER,
        member_id: 1,
        ..log("abc", 2, 3)
    };
    add_read(&mut view, RENAMED, 5, disk(database("ab"), Some(whole)));
    let copy = view.directory_copy(&first, RENAMED).unwrap();
    assert_eq!(copy.source, Source::Directory(&first, RENAMED));
    assert_eq!((copy.cluster_id, copy.member_id), (CLUSTER, Some(1)));
    assert_eq!((copy.host(), copy.disk_host()), (None, Some(&first)));
    assert!(copy.id.is_some() && !copy.is_serving && !copy.is_working);
    assert_eq!(
        copy.dated_position(),
        "revision 3, with 1 more write in its log (as of 1970-01-12 13:46:35 UTC)"
    );
}

#[test]
fn a_directory_elsewhere_needs_the_members_url() {
    let (peer, client) = (spec(1).peer_url(), spec(1).client_url());
    let other = "https://other:2380";
    for (path, peer, client, id, is_own) in [
        (RENAMED, other, other, 1, true),
        ("/var/lib/etcd2", other, other, 1, false),
        ("/copy", &peer, other, 1, true),
        ("/copy", other, &client, 1, true),
        ("/copy", "http://localhost:2380", other, 1, true),
        ("/copy", &peer, other, 2, false),
    ] {
        let own_log = StoredLog {
            member_id: 1,
            ..log("ab", 2, 2)
        };
        let (mut view, mut stored) = (all_wiped(), disk(database("ab"), Some(own_log)));
        stored.members.push(Member {
            id,
            peer_urls: vec![peer.to_owned()],
            client_urls: vec![client.to_owned()],
            ..Member::default()
        });
        add_read(&mut view, path, 1, stored);
        assert_eq!(unused(&view).len(), usize::from(is_own), "{path} {peer}");
        let skipped = view.skipped_directories().concat();
        assert_eq!(skipped.contains("another peer URL"), !is_own, "{skipped}");
        name_copy(&mut view, path);
        assert_eq!(unused(&view), [path]);
    }
}

#[test]
fn only_directories_with_more_data_are_unused() {
    let mut view = all_wiped();
    view.stored.insert(host(2), Ok(disk(database("ab"), None)));
    for keys in ["", "ab", "abc", "abcd"] {
        let path = format!("{DATA}.{keys}");
        add_read(&mut view, &path, 1, disk(database(keys), None));
    }
    assert_eq!(unused(&view), ["/var/lib/etcd.abcd", "/var/lib/etcd.abc"]);
    assert!(view.skipped_directories().is_empty());
}

#[test]
fn a_directory_is_left_over_once_the_cluster_has_gone_on() {
    // The directory is at revision 4. The backup is of another cluster.
    for (later_s, revision, is_leftover) in [
        (0, 5, true),
        (-1, 5, false),
        (0, 4, false),
        (DAY_S, 2, false),
        (DAY_S + 1, 2, true),
        (DAY_S + 1, 1, false),
    ] {
        let own_log = StoredLog {
            cluster_id: CLUSTER,
            ..log("abc", 2, 3)
        };
        let mut view = all_wiped();
        add_read(&mut view, RENAMED, 0, disk(database("abc"), Some(own_log)));
        view.backups.push(KnownBackup {
            cluster_id: 0xc2,
            revision,
            taken_s: Some(view.now + later_s),
            ..KnownBackup::default()
        });
        assert_eq!(
            unused(&view).is_empty(),
            is_leftover,
            "{later_s} {revision}"
        );
        let skipped = view.skipped_directories().concat();
        assert_eq!(skipped.contains("newer data exists"), is_leftover);
        name_copy(&mut view, RENAMED);
        assert_eq!(unused(&view), [RENAMED]);
    }
}

#[test]
fn an_outage_names_the_directories_that_are_useless() {
    let damaged = StoredData {
        database: Some(Err("page 3 is cut".to_owned())),
        ..StoredData::default()
    };
    for (mut view, expected) in [
        (three(|_| {}), ""),
        (all_wiped(), "etcd1:/copy: it is damaged: page 3 is cut"),
    ] {
        add_read(&mut view, "/copy", 1, damaged.clone());
        add_read(&mut view, DATA, 1, damaged.clone());
        assert_eq!(view.skipped_directories().concat(), expected);
    }
}

#[test]
fn a_named_directory_replaces_the_members_data() {
    let (mut view, hosts) = (three(all_down), all(1));
    view.stored.insert(host(1), Ok(disk(database("a"), None)));
    add_read(&mut view, RENAMED, 1, disk(database("abc"), None));
    let position = |view: &View| DataCopy::position(&view.newest_to_recover(&hosts)[0]);
    assert_eq!(position(&view), "revision 2");
    name_copy(&mut view, RENAMED);
    assert_eq!(position(&view), "revision 4");
    let guard = Guard::DataReadable { members: all(1) };
    expect(&guard, &view, "holds", "1 of 1");
    name_copy(&mut view, "/absent");
    expect(&guard, &view, "violated", "names /absent");
}
