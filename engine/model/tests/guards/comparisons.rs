//! Compares each of many copies with each other one.

use std::fmt::Write as _;

use runbook_model::data::{
    ComparedCopies, Comparison, CopyId, DataCopy, KeyEvidence, Source, StoredUsers, compare,
};
use runbook_model::keys::KeyName;
use runbook_model::snapshot::KnownBackup;
use runbook_model::stored::{Presence, StoredDatabase, StoredLog, Write};

use crate::support::*;

/// A database's keys, a log's keys after a slash, and then what else is special about the copy.
const COPIES: [&str; 30] = [
    "",
    "/ab",
    "/xy",
    "ab",
    "abc",
    "axy",
    "abc working",
    "aBc working",
    "ABc working",
    "abc other-cluster",
    "abcd compacted",
    "wxyz compacted",
    "abcd compacted bumped",
    "abcd compacted hashed",
    "ab hashed",
    "ab damaged",
    "ab unread",
    "abcd unread",
    "ab other-cluster unread",
    "a/abc",
    "a/abc unconfirmed",
    "a/axy",
    "a/ax later-term",
    "ab/ab",
    "abcd/abcd compacted",
    "wxyz/wxyz compacted",
    "a/abc other-cluster",
    " user",
    "ab user",
    "ab deleted-user",
];

struct Described {
    text: &'static str,
    /// All keys that were ever put, even if they are compacted.
    history: StoredDatabase,
    database: StoredDatabase,
    log: Option<StoredLog>,
}

impl Described {
    fn new(text: &'static str) -> Self {
        let keys = text.split(' ').next().unwrap();
        let (applied, logged) = keys.split_once('/').map_or((keys, None), |(a, l)| (a, Some(l)));
        let mut history = database(applied);
        // A capital letter is another value of the same key.
        for write in history.last_writes.iter_mut().flatten() {
            write.key.0.make_ascii_lowercase();
        }
        (history.member_ids, history.users) = (vec![1, 2, 3], StoredDatabase::blank().users);
        let mut own = Self {
            text,
            database: history.clone(),
            history,
            log: logged.map(|keys| log(keys, 2, keys.len() as u64)),
        };
        text.split(' ').skip(1).for_each(|word| own.apply(word));
        own
    }

    fn apply(&mut self, word: &str) {
        let database = &mut self.database;
        let log = self.log.as_mut();
        let users = database.users.as_mut().unwrap();
        match word {
            "compacted" => drop(database.last_writes.as_mut().unwrap().drain(..3)),
            "bumped" => database.revision += 1000,
            "hashed" => database.found.hashes = [(3, 7)].into(),
            "damaged" => database.found.hashes = [(3, 8)].into(),
            "unread" => (database.last_writes, database.users) = (None, None),
            "unconfirmed" => log.unwrap().commit_index = 1,
            "later-term" => log.unwrap().last_term = 3,
            "user" => {
                (users.revision, users.users) = (Some(1), [(KeyName(vec![b'u']), None)].into())
            }
            "deleted-user" => users.revision = Some(2),
            "working" | "other-cluster" => {}
            other => panic!("no trait `{other}`"),
        }
    }

    /// What a search of this copy says about another one's write.
    fn presence(&self, write: &Write) -> Option<Presence> {
        let mut puts = self.history.writes().iter();
        let own = puts.find(|own| own.revision == write.revision && own.key == write.key);
        Some(match own {
            _ if self.text.contains("unread") => return None,
            _ if self.text.contains("compacted") => Presence::Possible,
            Some(own) if own == write => Presence::Present,
            Some(_) => Presence::OtherValue,
            None => Presence::Missing,
        })
    }

    fn copy<'a>(&'a self, other: &Self, compared: &'a ComparedCopies) -> DataCopy<'a> {
        let mut database = self.database.clone();
        let wanted = database.search_for(other.database.writes()).writes;
        let found = wanted.into_iter().filter_map(|w| Some((w.clone(), self.presence(&w)?)));
        database.found.writes = found.collect();
        let log = self.log.as_ref();
        let applied = database.applied_index;
        DataCopy {
            source: Source::Snapshot,
            id: (!self.text.contains("unread")).then(|| CopyId::File(self.text.into())),
            compared: Some(compared),
            cluster_id: CLUSTER + u64::from(self.text.contains("other-cluster")),
            is_working: self.text.contains("working"),
            pending: log.map_or(0, |log| log.last_index - applied),
            pending_writes: log.map_or(&[], |log| log.writes_after(applied)),
            database,
            log,
            ..DataCopy::default()
        }
    }
}

fn compare_described(kept: &Described, other: &Described, keys: Option<KeyEvidence>) -> Comparison {
    let ids = (CopyId::File(kept.text.into()), CopyId::File(other.text.into()));
    let compared = keys.map(|keys| (ids, Ok(keys))).into_iter().collect();
    compare(&kept.copy(other, &compared), &other.copy(kept, &compared))
}

#[test]
fn all_pairs() {
    let copies = COPIES.map(Described::new);
    let mut text = String::new();
    for kept in &copies {
        let mut results = std::collections::BTreeMap::<_, Vec<_>>::new();
        for other in copies.iter().filter(|other| other.text != kept.text) {
            let result = format!("{:?}", compare_described(kept, other, None));
            results.entry(result).or_default().push(other.text);
        }
        writeln!(text, "== {:?} stays", kept.text).unwrap();
        for (result, others) in results {
            writeln!(text, "{result}: {others:?}").unwrap();
        }
    }
    insta::assert_snapshot!(text);
}

#[test]
fn a_wrong_value_counts_whichever_copy_has_shown_it() {
    let [wrong, sound] = ["aBc", "abc"].map(Described::new);
    let compared = ComparedCopies::new();
    let (mut wrong, sound) = (wrong.copy(&sound, &compared), sound.copy(&wrong, &compared));
    wrong.database.found.writes.clear();
    let fork = Comparison::OtherHistory("they differ at revision 3".to_owned());
    assert_eq!(compare(&sound, &wrong), fork);
    assert_eq!(compare(&wrong, &sound), fork);
}

#[test]
fn all_keys_decide_what_the_last_writes_leave_open() {
    let [contains, unproven] = ["Contains", "Unproven(\"they have no unchanged key in common\")"];
    let [one, three] =
        ["1 key", "3 keys"].map(|keys| format!("OtherHistory(\"{keys} differed at revision 3\")"));
    for (kept, counts, expected) in [
        ("abcd compacted", [3, 0, 0, 0], unproven),
        ("abcd/abcd compacted", [3, 0, 0, 0], contains),
        ("abcd compacted", [3, 2, 1, 0], &one),
        ("abcd compacted working", [3, 2, 1, 0], contains),
        ("abcd compacted working", [3, 0, 1, 0], &one),
        ("abcd compacted working", [4, 1, 2, 1], &three),
    ] {
        let mut keys = KeyEvidence::default();
        [keys.keys, keys.shared, keys.other_values, keys.contradictions] = counts;
        let found = compare_described(&Described::new(kept), &Described::new("ab"), Some(keys));
        assert_eq!(format!("{found:?}"), expected, "{kept} {counts:?}");
    }
}

#[test]
fn ids_only_show_that_copies_are_unrelated() {
    let hosts = all(2);
    let copy = |at: usize, cluster_id, ids: &[u64]| DataCopy {
        source: Source::Member(&hosts[at]),
        cluster_id,
        member_id: ids.first().copied(),
        database: StoredDatabase { member_ids: ids.to_vec(), ..StoredDatabase::default() },
        ..DataCopy::default()
    };
    for (own, other, is_related) in [
        (copy(0, 1, &[1, 2]), copy(1, 1, &[3, 4]), true),
        (copy(0, 1, &[1, 2]), copy(1, 2, &[1, 2]), false),
        (copy(0, 0, &[1, 2]), copy(1, 2, &[2, 3]), true),
        (copy(0, 1, &[1, 2]), copy(1, 0, &[3, 4]), false),
        (copy(0, 0, &[]), copy(1, 0, &[3, 4]), true),
        (copy(0, 1, &[1]), copy(0, 1, &[1]), true),
        (copy(0, 1, &[1]), copy(1, 1, &[2]), true),
        (copy(0, 1, &[1]), copy(1, 1, &[1, 2]), true),
        // Two hosts were restored from one snapshot, each alone.
        (copy(0, 1, &[1]), copy(1, 1, &[1]), false),
    ] {
        let found = [own.is_related(&other), other.is_related(&own)];
        assert_eq!(found, [is_related; 2], "{own:?} {other:?}");
    }
}

#[test]
fn a_backup_supersedes_those_before_its_restore() {
    let backup = |cluster_id, position, was_restored| KnownBackup {
        cluster_id,
        position,
        was_restored,
        revision: 9 - position,
        ..KnownBackup::default()
    };
    let earlier = backup(1, 1, false);
    for (later, supersedes) in [
        (backup(2, 2, true), true),
        (backup(2, 2, false), false),
        (backup(2, 1, true), false),
        (backup(1, 2, true), false),
    ] {
        let [own, other] = [&later, &earlier].map(DataCopy::of_backup);
        assert_eq!([own.supersedes(&other), own.replaces(&other)], [supersedes; 2]);
    }
}

#[test]
fn a_copy_with_only_users_has_data() {
    let mut copy = DataCopy::default();
    assert!(copy.is_blank());
    let roles = [(KeyName(vec![b'r']), None)].into();
    copy.database.users = Some(StoredUsers { roles, ..StoredUsers::default() });
    assert!(!copy.is_blank());
}
