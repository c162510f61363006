//! `restore_keys` against a member that loses answers, while clients write between any two calls.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Mutex;
use std::time::Duration;

use proptest::prelude::*;
use runbook_model::action::Outcome;
use runbook_model::host::HostName;
use runbook_model::key_restore::{
    KeyPut, KeyRestore, KeyWrite, PlannedKey, StoredKey, WrittenKeys,
};
use runbook_model::keys::KeyName;
use runbook_model::view::View;
use runbook_run::{FailedCall, GuardedWrite, KeyApi, KeyJob, KeyReport, SavedKeys, restore_keys};
use runbook_sim::Store;

const KEYS: usize = 12;
const CLUSTER: u64 = 0xc1;

#[derive(Clone, Copy, Debug)]
enum Fault {
    None,
    RequestLost,
    AnswerLost,
    /// The write is made, and the run gets no further.
    Killed,
}

struct Member {
    store: Mutex<Store>,
    /// For each call: the key that a client writes right before it, and what happens to the call.
    script: Mutex<VecDeque<(Option<usize>, Fault)>>,
    written_by_clients: Mutex<BTreeMap<String, String>>,
}

struct Saved(Store);

impl SavedKeys for Saved {
    fn get(&self, key: &KeyName) -> Result<Option<StoredKey>, String> {
        Ok(self.0.stored_at(&key.to_string(), i64::MAX))
    }
}

fn name(number: usize) -> String {
    format!("key{number:02}")
}

impl Member {
    fn call<T>(&self, size: usize, call: impl FnOnce(&mut Store) -> T) -> Result<T, FailedCall> {
        let mut store = self.store.lock().unwrap();
        let next = self.script.lock().unwrap().pop_front();
        let (client, fault) = next.unwrap_or((None, Fault::None));
        if let Some(key) = client.map(name) {
            let value = format!("client {}", store.revision);
            store.put(&key, &value);
            self.written_by_clients.lock().unwrap().insert(key, value);
        }
        let lost = || FailedCall::NoAnswer("timeout".to_owned());
        match fault {
            _ if size > 4 => {
                Err(FailedCall::Refused("too many operations in txn request".to_owned()))
            }
            Fault::None => Ok(call(&mut store)),
            Fault::RequestLost => Err(lost()),
            Fault::AnswerLost => Err((call(&mut store), lost()).1),
            Fault::Killed => {
                Err((call(&mut store), FailedCall::Refused("permission denied".to_owned())).1)
            }
        }
    }
}

impl KeyApi for Member {
    async fn read(
        &self,
        _: &HostName,
        keys: &[&KeyName],
    ) -> Result<(u64, Vec<Option<StoredKey>>), FailedCall> {
        self.call(keys.len(), |store| {
            let found = keys.iter().map(|key| store.stored_at(&key.to_string(), i64::MAX));
            (CLUSTER, found.collect())
        })
    }

    async fn read_at(
        &self,
        _: &HostName,
        key: &KeyName,
        revision: i64,
    ) -> Result<Option<StoredKey>, FailedCall> {
        Ok(self.store.lock().unwrap().stored_at(&key.to_string(), revision))
    }

    async fn write(
        &self,
        _: &HostName,
        writes: &[GuardedWrite<'_>],
    ) -> Result<Option<Vec<i64>>, FailedCall> {
        self.call(writes.len(), |store| {
            let holds = writes
                .iter()
                .all(|write| revision(store, &write.key.to_string()) == write.expected);
            let revisions = (store.revision + 1..).take(writes.len()).collect();
            for write in writes.iter().filter(|_| holds) {
                match &write.value {
                    Some(value) => {
                        store.put(&write.key.to_string(), str::from_utf8(value).unwrap())
                    }
                    None => drop(store.delete(&write.key.to_string())),
                }
            }
            holds.then_some(revisions)
        })
    }
}

fn revision(store: &Store, key: &str) -> i64 {
    store.stored_at(key, i64::MAX).map_or(0, |found| found.mod_revision)
}

/// A third of the keys is created, a third overwritten, and a third deleted.
struct Case {
    restore: KeyRestore,
    source: Saved,
    backup: Saved,
    member: Member,
}

impl Case {
    fn new(script: Vec<(Option<usize>, Fault)>) -> Self {
        let mut source = Store::empty();
        let mut live = Store::empty();
        let mut keys = Vec::new();
        for (number, key) in (0..KEYS).map(name).enumerate() {
            let write = [KeyWrite::Create, KeyWrite::Overwrite, KeyWrite::Delete][number % 3];
            if write != KeyWrite::Delete {
                source.put(&key, "saved");
            }
            if write != KeyWrite::Create {
                live.put(&key, "live");
            }
            let found = revision(&live, &key);
            keys.push(PlannedKey { key: KeyName(key.into()), write, found });
        }
        Self {
            restore: KeyRestore {
                source: String::new(),
                sha256: None,
                revision: source.revision,
                backup: String::new(),
                cluster_id: Some(format!("{CLUSTER:x}")),
                through: vec![HostName::new("etcd1")],
                keys,
                put: None,
                written: WrittenKeys::default(),
            },
            source: Saved(source),
            backup: Saved(live.clone()),
            member: Member {
                store: Mutex::new(live),
                script: Mutex::new(script.into()),
                written_by_clients: Mutex::default(),
            },
        }
    }

    /// Only puts `key00`, which is new, or `key01`, which exists.
    fn of_put(script: Vec<(Option<usize>, Fault)>, number: usize, has_backup: bool) -> Self {
        let mut case = Self::new(script);
        case.restore.keys = vec![case.restore.keys.swap_remove(number)];
        case.restore.put = Some(KeyPut { value: "put".into(), if_absent: false });
        case.restore.backup = if has_backup { "backup.db" } else { "" }.to_owned();
        case.restore.written = WrittenKeys::none_of(1);
        case
    }

    fn run(&self, undo: bool) -> KeyReport {
        runbook_sim::run(async {
            let job = KeyJob {
                restore: &self.restore,
                undo,
                source: (!undo || !self.restore.written.knows_all(KEYS))
                    .then_some(&self.source as &dyn SavedKeys),
                backup: Some(&self.backup),
                view: &View::default(),
                deadline: tokio::time::Instant::now() + Duration::from_secs(600),
            };
            restore_keys(&self.member, &job).await
        })
    }

    fn keys(&self) -> BTreeMap<String, String> {
        self.member.store.lock().unwrap().keys.clone()
    }
}

fn script() -> impl Strategy<Value = Vec<(Option<usize>, Fault)>> {
    let fault = prop_oneof![
        10 => Just(Fault::None),
        1 => Just(Fault::RequestLost),
        2 => Just(Fault::AnswerLost),
        2 => Just(Fault::Killed),
    ];
    prop::collection::vec((prop::option::weighted(0.2, 0..KEYS), fault), 0..30)
}

proptest! {
    #[test]
    fn a_put_and_its_undo_keep_every_write_of_a_client(script in script(), number in 0..2_usize, has_backup: bool, is_recorded: bool) {
        let mut case = Case::of_put(script, number, has_backup);
        let with_clients = |case: &Case, mut keys: BTreeMap<String, String>| {
            keys.extend(case.member.written_by_clients.lock().unwrap().clone());
            keys
        };
        let is_done = |report: &KeyReport| matches!(report.outcome, Outcome::Done { .. });
        let report = case.run(false);
        if is_done(&report) {
            let mut expected = case.backup.0.keys.clone();
            expected.insert(name(number), "put".to_owned());
            prop_assert_eq!(case.keys(), with_clients(&case, expected));
        }
        case.restore.written = if is_recorded { report.written } else { WrittenKeys::default() };
        prop_assert!((0..=30).any(|_| is_done(&case.run(true))));
        prop_assert_eq!(case.keys(), with_clients(&case, case.backup.0.keys.clone()));
    }

    #[test]
    fn an_undo_takes_back_only_the_recorded_writes(script in script(), again in 0..KEYS) {
        let mut case = Case::new(script);
        case.restore.written = WrittenKeys::none_of(KEYS);
        for _ in 0..=30 {
            case.restore.written = case.run(false).written;
        }
        prop_assert!(case.restore.written.knows_all(KEYS));
        // Only its revision tells this key from one that the run has created.
        case.member.store.lock().unwrap().delete(&name(again));
        case.member.store.lock().unwrap().put(&name(again), "saved");
        case.run(true);
        let mut expected = case.backup.0.keys.clone();
        expected.extend(case.member.written_by_clients.lock().unwrap().clone());
        expected.insert(name(again), "saved".to_owned());
        prop_assert_eq!(case.keys(), expected);
    }

    #[test]
    fn ends_as_planned_or_as_before_and_keeps_every_write_of_a_client(script in script(), undo: bool) {
        let case = Case::new(script);
        case.run(false);
        let is_done = |report: &KeyReport| matches!(report.outcome, Outcome::Done { .. });
        prop_assert!((0..=30).any(|_| is_done(&case.run(undo))));
        let mut expected = if undo { &case.backup } else { &case.source }.0.keys.clone();
        expected.extend(case.member.written_by_clients.lock().unwrap().clone());
        prop_assert_eq!(case.keys(), expected);
    }
}

#[test]
fn a_put_fails_after_a_client_but_not_after_its_own_undo() {
    let late = Case::of_put(vec![(Some(1), Fault::None)], 1, false).run(false).outcome;
    assert!(
        matches!(&late, Outcome::Failed { reason, .. } if reason.contains("has changed since the plan")),
        "{late:?}"
    );
    let mut case = Case::of_put(Vec::new(), 1, false);
    case.restore.written = case.run(false).written;
    case.run(true);
    assert_eq!(case.keys()["key01"], "live");
    case.restore.written = WrittenKeys::none_of(1);
    assert_eq!(case.run(false).outcome, Outcome::Done { changed: true });
    assert_eq!(case.keys()["key01"], "put");
}

#[test]
fn names_the_keys_that_it_leaves_alone() {
    let warning = Case::new(vec![(Some(4), Fault::None)]).run(false).warning.unwrap();
    assert!(warning.ends_with("the run left them alone: `key04`"), "{warning}");
    assert_eq!(Case::new(Vec::new()).run(false).warning, None);
}

#[test]
fn writes_nothing_to_another_cluster_or_without_the_old_values() {
    let mut other = Case::new(Vec::new());
    let mut unsaved = Case::new(Vec::new());
    other.restore.cluster_id = Some("c2".to_owned());
    unsaved.backup = Saved(Store::empty());
    for (case, why) in [(other, "belongs to cluster c1"), (unsaved, "nothing could undo")] {
        let before = case.keys();
        let outcome = case.run(false).outcome;
        assert!(
            matches!(&outcome, Outcome::Failed { reason, .. } if reason.contains(why)),
            "{outcome:?}"
        );
        assert_eq!(case.keys(), before);
    }
}

#[test]
fn overwrites_nothing_in_another_history_with_the_same_revisions() {
    let case = Case::new(Vec::new());
    let mut other = Store::empty();
    other.put(&name(1), "never seen by the plan");
    assert_eq!(revision(&other, &name(1)), case.restore.keys[1].found);
    *case.member.store.lock().unwrap() = other.clone();
    assert!(matches!(case.run(false).outcome, Outcome::Failed { .. }));
    assert_eq!(case.keys(), other.keys);
}
