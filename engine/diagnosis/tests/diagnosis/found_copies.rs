//! The copies that a search finds on the hosts.

use runbook_diagnosis::{Rival, diagnose, not_checked, remedies, warnings};
use runbook_model::cluster::Member;
use runbook_model::data::copies::newest_to_recover;
use runbook_model::data::copy_list::copy_list;
use runbook_model::data::search::{
    directories_to_read, directories_to_verify, files_to_read, sort_found,
};
use runbook_model::data::{CopySearch, CopyState, DataCopy, Source, found};
use runbook_model::data::{FileContent, FoundKind, FoundPath, Kept, Stake};
use runbook_model::guard::Guard;
use runbook_model::pod::PodFacts;
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::{DiskQuery, DiskReading, StoredData, StoredDatabase, StoredLog};
use runbook_model::view::{Needs, View};

use crate::support::*;

const DAY_S: i64 = 86_400;
const RENAMED: &str = "/var/lib/etcd.bak";

fn all_wiped() -> View {
    three(|view| (1..=3).for_each(|n| wipe(view, n)))
}

/// On the first host.
fn add_found(view: &mut View, path: &str, kind: FoundKind, owner: &str, age_s: i64) {
    let found = FoundPath {
        path: path.to_owned(),
        kind,
        size: 1,
        modified_s: view.now - age_s,
        writers: [owner.to_owned()].into(),
    };
    facts(view, 1).copies.found.push(found);
    view.copy_search = CopySearch::Complete;
}

fn own_database(keys: &str) -> StoredDatabase {
    let member = Member { peer_urls: vec![spec(1).peer_url()], ..Member::default() };
    StoredDatabase { members: vec![member], ..database(keys) }
}

fn add_snapshot(view: &mut View, path: &str, owner: &str, age_s: i64, keys: &str) {
    add_found(view, path, FoundKind::Database, owner, age_s);
    let content = FileContent::Snapshot {
        path: path.to_owned(),
        database: Box::new(own_database(keys)),
        is_whole: true,
    };
    view.found_files.insert((host(1), path.to_owned()), content);
}

/// Whether `repair` starts a run by itself, and what it says otherwise.
fn decision(view: &View) -> (bool, Option<Rival>) {
    let found = remedies(view, &diagnose(view), &[]);
    (!found.candidates.is_empty(), found.rival)
}

fn add_read(view: &mut View, path: &str, age_s: i64, mut stored: StoredData) {
    add_found(view, path, FoundKind::Directory, "etcd", age_s);
    stored.changed_s = Some(view.now - age_s);
    let key = (host(1), path.to_owned());
    view.directories.insert(key, Ok(stored));
}

fn name_copy(view: &mut View, path: &str) {
    view.specs.get_mut(&host(1)).unwrap().data_copy = Some(path.to_owned());
}

fn unused(view: &View) -> Vec<String> {
    let all = found::in_state(view, CopyState::is_recoverable);
    all.iter().map(|c| c.directory().unwrap().1).collect()
}

#[test]
fn a_healthy_status_reads_old_directories_without_their_logs() {
    for (mut view, of_old) in
        [(three(|_| {}), DiskQuery::DatabaseHeader), (three(all_down), DiskQuery::Header)]
    {
        add_found(&mut view, "/old", FoundKind::Directory, "root", DAY_S + 1);
        add_found(&mut view, "/new", FoundKind::Directory, "root", DAY_S);
        view.copy_search = CopySearch::Quick;
        sort_found(&mut view);
        let queries: Vec<_> =
            directories_to_read(&view).into_iter().map(|(_, query)| query).collect();
        assert_eq!(queries, [DiskQuery::Header, of_old]);
    }
}

#[test]
fn what_a_user_could_have_planted_needs_a_person() {
    for (path, owner, is_taken) in [
        ("/tmp/copy", "root", true),
        ("/tmp/copy", "guest", false),
        ("/tmp/copy", "1001", false),
        ("/var/lib/copy", "1001", true),
        ("/var/lib/postgresql/copy", "postgres", false),
        (RENAMED, "guest", true),
    ] {
        let mut view = all_wiped();
        add_read(&mut view, path, 1, disk(own_database("ab"), None));
        facts(&mut view, 1).copies.found[0].writers.insert(owner.to_owned());
        assert_eq!(
            decision(&view),
            (is_taken, (!is_taken).then_some(Rival::Undecided)),
            "{path} {owner}"
        );
        name_copy(&mut view, path);
        assert_eq!(decision(&view), (true, None));
    }
}

/// Makes the first host a held pod that runs as the user 1001, with a PVC and a `hostPath` in it.
fn make_pod(view: &mut View) {
    view.specs.get_mut(&host(1)).unwrap().is_pod = true;
    let claims = [("/pvc", Some("snapshots".to_owned())), ("/pvc/node", None)];
    facts(view, 1).user = "1001".to_owned();
    facts(view, 1).pod = Some(
        PodFacts {
            has_shell: true,
            held_by: Some("a run".to_owned()),
            phase: "Failed".to_owned(),
            claims: claims.map(|(mount, name)| (mount.to_owned(), name)).into(),
            ..PodFacts::default()
        }
        .into(),
    );
}

#[test]
fn in_a_pod_only_the_files_on_a_pvc_are_trusted_whoever_owns_them() {
    for (path, owner, is_trusted) in [
        ("/pvc/x", "1002", true),
        ("/pvc/node/x", "1002", false),
        ("/nfs/x", "anyone", false),
        ("/nfs/x", "1001", true),
        ("/nfs/x", "root", true),
    ] {
        let mut view = all_wiped();
        make_pod(&mut view);
        add_snapshot(&mut view, path, owner, 1, "ab");
        let doubt = (!is_trusted).then(|| format!("{owner} could have written it"));
        assert_eq!(copy_list(&view)[0].caveat, doubt, "{path} {owner}");
    }
}

#[test]
fn a_snapshot_with_writes_that_the_backup_lacks_needs_a_person_in_a_pod_as_on_a_host() {
    for is_pod in [false, true] {
        let mut view = all_wiped();
        if is_pod {
            make_pod(&mut view);
        }
        view.backups.push(KnownBackup {
            revision: 2,
            taken_s: Some(view.now - 9),
            ..KnownBackup::default()
        });
        assert_eq!(decision(&view), (true, None), "{:?}", diagnose(&view));
        add_snapshot(&mut view, "/pvc/x", "root", 1, "abc");
        let (is_taken, rival) = decision(&view);
        assert!(!is_taken && rival.is_some(), "{is_pod}");
    }
}

#[test]
fn corrupt_files_are_not_listed_alone_once_a_snapshot_is_named() {
    let mut view = all_wiped();
    let contents = [
        ("/b/cut.db", FileContent::Damaged("it is cut".to_owned())),
        ("/b/etcd.gpg", FileContent::Unreadable("gpg".to_owned())),
    ];
    for (path, content) in contents {
        add_found(&mut view, path, FoundKind::Database, "root", 1);
        view.found_files.insert((host(1), path.to_owned()), content);
    }
    assert_eq!(copy_list(&view).len(), 2);
    view.backups.push(KnownBackup {
        is_named: true,
        revision: 2,
        taken_s: Some(view.now - 9),
        ..KnownBackup::default()
    });
    let listed: Vec<_> = copy_list(&view).into_iter().map(|row| row.path).collect();
    assert_eq!(listed, ["etcd1:/b/etcd.gpg"]);
}

#[test]
fn a_directory_is_only_taken_if_it_contains_every_snapshot() {
    let best = Some(Rival::Best("snapshot=etcd1:/x".to_owned()));
    for (keys, owner, expected) in [
        ("a", "root", (true, None)),
        ("ab", "root", (true, None)),
        ("abc", "root", (false, best)),
        ("abc", "guest", (false, Some(Rival::Undecided))),
    ] {
        // Their times don't matter: `cp` changes them.
        for age_s in [0, 9 * DAY_S] {
            let mut view = all_wiped();
            add_read(&mut view, RENAMED, 2 * DAY_S, disk(database("ab"), None));
            add_snapshot(&mut view, "/x", owner, age_s, keys);
            assert_eq!(decision(&view), expected, "{keys} {owner}");
        }
    }
}

#[test]
fn a_newer_unreadable_file_is_listed_and_stops_a_recovery_if_it_may_be_a_backup() {
    for (path, age_s, rows, is_taken) in
        [("/b/etcd.gpg", 1, 2, false), ("/b/mail.gpg", 1, 2, true), ("/b/etcd.gpg", 9, 1, true)]
    {
        let mut view = all_wiped();
        add_read(&mut view, RENAMED, 5, disk(database("ab"), None));
        add_found(&mut view, path, FoundKind::Sealed, "root", age_s);
        view.found_files
            .insert((host(1), path.to_owned()), FileContent::Unreadable("gpg".to_owned()));
        assert_eq!((copy_list(&view).len(), decision(&view).0), (rows, is_taken), "{path} {age_s}");
    }
}

#[test]
fn a_large_archive_is_only_fetched_if_it_may_be_the_newest_copy() {
    for (kind, age_s, expected) in [
        (FoundKind::PackedDatabase, 1, Some(true)),
        (FoundKind::PackedDatabase, 9, None),
        (FoundKind::Archive, 1, None),
        (FoundKind::Database, 9, Some(false)),
    ] {
        let mut view = all_wiped();
        add_read(&mut view, RENAMED, 5, disk(database("ab"), None));
        view.snapshots.clear();
        add_found(&mut view, "/b/x", kind, "root", age_s);
        facts(&mut view, 1).copies.found[1].size = 1 << 30;
        assert_eq!(files_to_read(&view).pop().map(|(.., is_whole)| is_whole), expected);
    }
}

#[test]
fn a_survivor_needs_consent_if_a_copy_is_further() {
    let mut view = three(all_down);
    view.stored.insert(host(1), Ok(disk(database("ab"), None)));
    let kept = Kept::Survivor { host: host(1), path: "new.db".to_owned() };
    let stake = Stake { hosts: all(3), kept };
    assert!(stake.gaps(&view).is_empty());
    add_read(&mut view, RENAMED, 5, disk(database("abc"), None));
    assert!(stake.gaps(&view)[0].needs_consent);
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
        let found = StoredDatabase { size, ..database("abcdefghijkl") };
        add_read(&mut view, RENAMED, 1, disk(found, None));
        let needs = Needs { disks, ..Needs::default() };
        let expected = is_verified.then(|| ((host(1), RENAMED.to_owned()), DiskQuery::Whole));
        assert_eq!(directories_to_verify(&view, &needs), expected.as_slice());
    }
}

#[test]
fn a_directory_has_its_own_database_with_its_log() {
    let mut view = all_wiped();
    let first = host(1);
    let whole = StoredLog { cluster_id: CLUSTER, member_id: 1, ..log("abc", 2, 3) };
    add_read(&mut view, RENAMED, 5, disk(database("ab"), Some(whole)));
    let copy = view.directory_copy(&first, RENAMED).unwrap();
    assert_eq!(copy.source, Source::Directory(&first, RENAMED));
    assert_eq!((copy.cluster_id, copy.member_id), (CLUSTER, Some(1)));
    assert_eq!((copy.host(), copy.disk_host()), (None, Some(&first)));
    assert!(copy.id.is_some() && !copy.is_serving && !copy.is_working);
    assert_eq!(
        copy.dated_position(),
        "revision 3, with 1 more write in its WAL (as of 1970-01-12 13:46:35 UTC)"
    );
}

#[test]
fn a_directory_elsewhere_needs_the_members_url() {
    let peer = spec(1).peer_url();
    let client = spec(1).client_url();
    let other = "https://other:2380";
    for (path, peer, client, name, is_own) in [
        (RENAMED, other, other, "etcd1", true),
        (RENAMED, other, other, "events", false),
        ("/var/lib/etcd2", other, other, "etcd1", false),
        ("/copy", &peer, other, "", true),
        ("/copy", other, &client, "", true),
        ("/copy", "http://localhost:2380", "http://localhost:2379", "default", false),
        ("/var/lib/etcd-ci", "http://localhost:2380", "http://localhost:2379", "default", false),
        ("/copy", "http://localhost:2380", "http://localhost:2379", "etcd1", true),
    ] {
        let own_log = StoredLog { member_id: 1, ..log("ab", 2, 2) };
        let mut view = all_wiped();
        let mut stored = disk(database("ab"), Some(own_log));
        stored.members.push(Member {
            id: 1,
            name: name.to_owned(),
            peer_urls: vec![peer.to_owned()],
            client_urls: vec![client.to_owned()],
            ..Member::default()
        });
        add_read(&mut view, path, 1, stored);
        assert_eq!(unused(&view).len(), usize::from(is_own), "{path} {peer}");
        assert_eq!(copy_list(&view)[0].caveat.is_none(), is_own);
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
    assert_eq!(copy_list(&view)[0].contains, [1]);
}

#[test]
fn a_cluster_that_has_passed_a_copy_still_names_it() {
    // Nothing shows the history of a copy with the cluster's own id.
    for (cluster_id, is_known) in [(0xc2, true), (CLUSTER, false)] {
        let mut view = three(|_| {});
        let own_log = StoredLog { cluster_id, ..log("abc", 2, 3) };
        add_read(&mut view, RENAMED, 9 * DAY_S, disk(database("abc"), Some(own_log)));
        assert!(diagnose(&view).is_empty());
        assert_eq!(
            warnings(&view, &[]).iter().any(|found| found.summary.contains(RENAMED)),
            is_known
        );
        assert_eq!(not_checked(&view).concat().contains(RENAMED), !is_known);
    }
}

#[test]
fn a_later_backup_of_another_history_only_wins_if_a_person_chose_that_history() {
    for was_restored in [false, true] {
        let own_log = StoredLog { cluster_id: CLUSTER, ..log("abc", 2, 3) };
        let mut view = all_wiped();
        add_read(&mut view, RENAMED, 9, disk(database("abc"), Some(own_log)));
        view.backups.push(KnownBackup {
            cluster_id: 0xc2,
            revision: 9,
            taken_s: Some(view.now),
            was_restored,
            ..KnownBackup::default()
        });
        assert_eq!(decision(&view).0, was_restored);
        assert_eq!(copy_list(&view).len(), 1);
    }
}

#[test]
fn an_outage_names_the_directories_that_are_useless() {
    let damaged =
        StoredData { database: Some(Err("page 3 is cut".to_owned())), ..StoredData::default() };
    for (mut view, expected) in [(three(|_| {}), ""), (all_wiped(), "it is corrupt: page 3 is cut")]
    {
        add_read(&mut view, "/copy", 1, damaged.clone());
        add_read(&mut view, DATA, 1, damaged.clone());
        sort_found(&mut view);
        let caveats: String = copy_list(&view).into_iter().filter_map(|row| row.caveat).collect();
        assert_eq!(caveats, expected);
    }
}

#[test]
fn a_named_directory_replaces_the_members_data() {
    let mut view = three(all_down);
    let hosts = all(1);
    view.stored.insert(host(1), Ok(disk(database("a"), None)));
    add_read(&mut view, RENAMED, 1, disk(database("abc"), None));
    let position = |view: &View| DataCopy::position(&newest_to_recover(view, &hosts)[0]);
    assert_eq!(position(&view), "revision 2");
    name_copy(&mut view, RENAMED);
    assert_eq!(position(&view), "revision 4");
    let guard = Guard::DataReadable { members: all(1) };
    expect(&guard, &view, "holds", "1 of 1");
    name_copy(&mut view, "/absent");
    expect(&guard, &view, "violated", "names /absent");
}
