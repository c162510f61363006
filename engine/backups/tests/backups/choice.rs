//! Which backups are a cluster's own, and which one is restored, in many stores.

use std::fmt::Write as _;
use std::fs;
use std::io::Write as _;
use std::path::Path;

use jiff::Timestamp;
use runbook_backups::{
    Backup, BackupError, BackupKeys, Backups, Cluster, Listing, Manifest, Store, TimelineRecord,
    Wanted,
};
use runbook_model::facts::sha256;
use runbook_model::snapshot::KnownBackup;
use tempfile::TempDir;

use crate::{CONTENT, now};

/// The value of a word such as `at=AB`.
fn value<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut words = text.split(' ').filter_map(|word| word.split_once('='));
    words.find_map(|(own, value)| (own == name).then_some(value))
}

/// Each letter is an address or a machine.
fn letters(text: &str, name: &str) -> Vec<String> {
    let all = value(text, name).unwrap_or_default().chars();
    all.map(String::from).collect()
}

fn minute(number: usize) -> Timestamp {
    Timestamp::from_second(now().as_second() - 86_400 + 60 * number as i64).unwrap()
}

/// `at` are addresses, `on` machines, and `inv` is the inventory.
fn open(dir: &Path, text: &str) -> Backups {
    let cluster = Cluster {
        name: "etcd".to_owned(),
        hosts: letters(text, "at"),
        inventory: value(text, "inv").map(str::to_owned),
    };
    let backups = Backups::new(Store::new(dir), cluster, BackupKeys::default());
    if value(text, "on").is_some() {
        backups.keys().memory.set_machines(letters(text, "on"));
    }
    backups
}

/// Like [`open`], with a cluster `id`, a revision `rev`, a timeline `line`, and the number of the
/// backup that the cluster was restored `from`. Backups are numbered from 1, a minute apart.
fn store<'a>(described: impl IntoIterator<Item = &'a str>) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    let scratch = tempfile::tempdir().unwrap();
    let mut file = tempfile::tempfile().unwrap();
    file.write_all(CONTENT).unwrap();
    let blank = Manifest {
        cluster: "etcd".to_owned(),
        taken_at: minute(0).to_string(),
        ..Manifest::default()
    };
    let model = open(scratch.path(), "").add(&mut file, blank).unwrap();
    for (number, text) in (1..).zip(described) {
        let timeline = |id: &str| TimelineRecord {
            format: 1,
            id: id.to_owned(),
            started: minute(number).as_second(),
            restored_from: value(text, "from").map(|from| sha256(from.as_bytes())),
            ..TimelineRecord::default()
        };
        let manifest = Manifest {
            run: number.to_string(),
            taken_at: minute(number).to_string(),
            sha256: sha256(number.to_string().as_bytes()),
            cluster_id: value(text, "id").unwrap_or("c1").to_owned(),
            revision: value(text, "rev").map_or(number as i64 + 10, |n| n.parse().unwrap()),
            hosts: letters(text, "at"),
            machines: letters(text, "on"),
            inventory: value(text, "inv").map(str::to_owned),
            was_restored: value(text, "from").is_some(),
            timeline: value(text, "line").map(timeline),
            size: 7,
            cas: vec!["ca".to_owned()],
            ..model.manifest.clone()
        };
        let own = dir.path().join(manifest.id());
        fs::create_dir(&own).unwrap();
        let json = serde_json::to_vec(&manifest).unwrap();
        fs::write(own.join("manifest.json"), json).unwrap();
        let mut content = fs::read(&model.path).unwrap();
        content[0] ^= u8::from(text.contains("damaged"));
        fs::write(own.join(model.path.file_name().unwrap()), content).unwrap();
    }
    dir
}

fn numbers<'a>(backups: impl IntoIterator<Item = &'a Backup>) -> String {
    let all: Vec<_> = backups.into_iter().map(|b| &*b.manifest.run).collect();
    all.join(",")
}

fn choice(backups: &Backups, wanted: &Wanted) -> String {
    let chosen = match backups.choose(wanted, now()) {
        Ok(chosen) => chosen,
        Err(BackupError::SeveralClusters { choices, .. }) => {
            return format!("one of {} clusters", choices.len());
        }
        Err(BackupError::OtherCluster { other, .. }) => return format!("store of {other}"),
        Err(other) => panic!("{other}"),
    };
    let mut text = chosen.backup.manifest.run.clone();
    if let Some(other) = &chosen.newer_of_other {
        write!(text, ", not {}", other.run).unwrap();
    }
    if let Some(earlier) = &chosen.fell_from {
        assert!(chosen.suspicion().unwrap().contains(&earlier.id()));
        write!(text, ", fell from {}", earlier.run).unwrap();
    }
    text
}

#[rustfmt::skip]
const STORES: [(&str, &str); 24] = [
    ("one cluster", "at=A on=m inv=prod; at=A on=m inv=prod"),
    ("from another inventory", "at=A on=m inv=laptop"),
    ("from a list of hosts", "at=A on=m"),
    ("of the first release", "at=A; at=A"),
    ("without addresses", "id=c1; id=c2"),
    ("the first release, then a later one", "at=B id=c1; at=A id=c2; at=C id=c3; at=A on=m inv=prod id=c1"),
    ("two clusters", "at=A on=m inv=prod; at=B on=n inv=test id=c2"),
    ("two clusters at one address", "at=A on=m inv=prod; at=A on=n inv=test id=c2"),
    ("members are replaced one by one", "at=CD on=op inv=prod; at=BC on=no inv=prod; at=AB on=mn inv=prod"),
    ("a former member serves another cluster", "at=AB on=mn inv=test; at=BC on=no inv=test; at=A on=m inv=prod id=c2"),
    ("a host didn't respond", "at=AB on=mn inv=prod; at=AB on=n inv=prod; at=AB on=m inv=laptop"),
    ("a clone has the same machine", "at=A on=m inv=prod line=a; at=B on=m inv=test line=b"),
    ("all addresses have changed", "at=B on=m inv=prod line=a; at=A on=m inv=prod line=a"),
    ("all machines were renamed", "at=B on=n inv=test line=a; at=A on=m inv=prod line=a"),
    ("reinstalled", "at=A on=n inv=prod; at=A on=m inv=prod id=c2"),
    ("restored elsewhere", "at=B on=n inv=test line=a; at=A on=m inv=prod line=b from=1 id=c2"),
    ("restored from an unknown backup", "at=B on=n inv=prod line=a; at=A on=m inv=prod line=b from=9 id=c2"),
    ("restored by an earlier release", "at=B on=n inv=prod; at=A on=m inv=prod from=1 id=c2"),
    ("that, with another inventory", "at=B on=n inv=test; at=A on=m inv=prod from=1 id=c2"),
    ("a drill", "at=A on=m inv=prod line=a; at=B on=n inv=prod line=b from=1 id=c2; at=A on=m inv=prod line=a"),
    ("deployed again, empty", "at=B on=n inv=prod rev=90; at=A on=m inv=prod rev=2 id=c2"),
    ("another cluster is further", "at=B on=n inv=test rev=90; at=A on=m inv=prod rev=2 id=c2"),
    ("the revision has fallen", "at=A on=m inv=prod rev=90; at=A on=m inv=prod rev=50; at=A on=m inv=prod rev=2"),
    ("another checkout has a cluster at this address", "at=A on=m inv=prod; at=A on=n inv=/gone/prod id=c2; at=A on=m inv=prod"),
];

const OPERATORS: [&str; 8] = [
    "at=A inv=prod",
    "at=A inv=prod on=m",
    "at=A inv=prod on=z",
    "at=A",
    "at=B inv=test",
    "at=B on=n",
    "at=Z inv=prod",
    "at=Z inv=other",
];

#[test]
fn each_operator_in_each_store() {
    let mut text = String::new();
    for (name, described) in STORES {
        let dir = store(described.split("; "));
        writeln!(text, "== {name}: {described}").unwrap();
        for operator in OPERATORS {
            let backups = open(dir.path(), operator);
            let latest = choice(&backups, &Wanted::Latest);
            write!(text, "{operator:18}  latest: {latest}").unwrap();
            if let Ok(listing) = backups.list() {
                let own = &listing.backups;
                let thinned = own.iter().filter(|b| listing.is_of_these_machines(b));
                write!(text, "; own [{}], prunes [{}]", numbers(own), numbers(thinned)).unwrap();
            }
            let asks = backups.needs_machines().then_some("; asks the hosts");
            writeln!(text, "{}", asks.unwrap_or_default()).unwrap();
        }
    }
    insta::assert_snapshot!(text);
}

const OWN: &str = "at=A on=m inv=prod";

/// More backups than are read at first.
fn large_store(first: &[&'static str], rest: &'static str) -> TempDir {
    store(first.iter().copied().chain([rest; 210]))
}

#[test]
fn a_large_store_is_only_read_as_far_as_needed() {
    let dir = large_store(&["at=A on=m inv=prod rev=900"], OWN);
    let backups = open(dir.path(), OWN);
    assert_eq!(backups.list().unwrap().backups.len(), 211);
    assert_eq!(backups.list_recent().unwrap().backups.len(), 201);
    assert_eq!(choice(&backups, &Wanted::Latest), "211, fell from 1");
    assert_eq!(choice(&backups, &Wanted::Until(minute(1))), "1");
}

#[test]
fn an_old_backup_is_found_behind_damaged_ones() {
    let dir = large_store(&[OWN], "at=A on=m inv=prod damaged");
    let chosen = open(dir.path(), OWN).choose(&Wanted::Latest, now());
    assert_eq!(chosen.unwrap().skipped.len(), 210);
}

#[test]
fn an_old_backup_is_found_behind_those_of_another_cluster() {
    for other in ["at=B on=n inv=test", "at=A on=n inv=test", "at=B on=n"] {
        let dir = large_store(&[OWN], other);
        let backups = open(dir.path(), OWN);
        assert_eq!(choice(&backups, &Wanted::Latest), "1, not 211", "{other}");
        assert_eq!(numbers(&backups.list_recent().unwrap().backups), "1");
    }
}

#[test]
fn a_backup_of_this_very_second_is_not_from_the_future() {
    let dir = store([OWN, OWN]);
    let at = |number| open(dir.path(), OWN).choose(&Wanted::Latest, minute(number));
    assert_eq!([1, 2].map(|n| at(n).unwrap().backup.manifest.run), ["1", "2"]);
}

fn listing(revisions: &str) -> (TempDir, Listing) {
    let described: Vec<_> = revisions.split("; ").map(|own| format!("{OWN} {own}")).collect();
    let dir = store(described.iter().map(String::as_str));
    let listing = open(dir.path(), OWN).list().unwrap();
    (dir, listing)
}

/// Revisions, with `*` if it can be restored as the latest, and `.` if it only ends a timeline.
fn revisions(known: &[KnownBackup]) -> String {
    let text = |b: &KnownBackup| {
        let latest = "*".repeat(b.is_latest.into());
        let end = ".".repeat(b.ends_timeline.into());
        format!("{}{latest}{end}", b.revision)
    };
    known.iter().map(text).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_recovery_considers_the_latest_backup_and_the_one_it_fell_from() {
    for (described, compared, named) in [
        ("rev=5; rev=9", "9*", "9*"),
        ("rev=5; rev=9 damaged", "5*", "9*"),
        ("rev=7; rev=9; rev=5", "5 9", "5 9"),
        ("rev=9 damaged; rev=5", "5", "5 9"),
        ("rev=9; rev=5 id=c2 from=1", "5*", "5* 9."),
        ("rev=3 line=a; rev=4 line=a; rev=5 line=b; rev=6 line=c", "6*", "6* 5. 4."),
    ] {
        let (_dir, listing) = listing(described);
        let keys = BackupKeys::default();
        let found = listing.clone().into_compared(&keys, |_| true);
        assert_eq!(revisions(&found), compared, "{described}");
        assert_eq!(revisions(&listing.into_named(&keys)), named, "{described}");
    }
}

#[test]
fn a_backup_is_not_the_latest_if_a_later_one_was_left_out() {
    let (_dir, listing) = listing("rev=5; rev=9");
    let keys = BackupKeys::default();
    for (before, compared) in [(1, ""), (2, "5"), (3, "9*")] {
        let found = listing.clone().into_compared_before(minute(before), &keys, |_| true);
        assert_eq!(revisions(&found), compared, "before minute {before}");
    }
}

#[test]
fn a_plan_knows_a_backup_by_its_manifest() {
    let (_dir, listing) = listing("rev=5 from=1");
    let backup = &listing.backups[0];
    let taken_s = minute(1).as_second();
    let expected = KnownBackup {
        id: backup.id.clone(),
        path: backup.path.display().to_string(),
        revision: 5,
        cluster_id: 0xc1,
        size: 7,
        taken_s: Some(taken_s),
        position: taken_s,
        was_restored: true,
        cas: vec!["ca".to_owned()],
        ..KnownBackup::default()
    };
    assert_eq!(backup.known(), expected);
    assert_eq!(backup.manifest.known().id, backup.id);
}

#[test]
fn timelines_of_earlier_releases_end_where_the_manifests_show_a_break() {
    let (_dir, listing) = listing("rev=5; rev=5; rev=4; rev=6 id=c2; rev=7 line=a; rev=3 line=a");
    let timelines = listing.timelines();
    let all: Vec<_> = timelines.iter().map(|own| numbers(own.backups.clone())).collect();
    assert_eq!(all, ["6,5", "4", "3", "2,1"]);
    assert_eq!(numbers([timelines[0].first(), timelines[0].last()]), "5,6");
    assert_eq!(timelines[0].id(), "a");
    assert_ne!(timelines[1].id(), timelines[2].id());
}
