//! Draws stores with forks, drills and losses, and checks the rules of `prune`. The test knows which
//! history each backup is of; the store only gets databases and manifests.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;

use jiff::Timestamp;
use proptest::prelude::*;
use runbook_backups::{
    BackupError, BackupKeys, BackupNotes, Backups, Cluster, Manifest, Store, TimelineRecord, Wanted,
};
use runbook_model::facts::sha256;

use crate::writer::{Writer, etcd, record, revision};

#[derive(Clone, Debug, Default)]
struct Data {
    /// By revision: key, creation, version and value. A deletion has version zero.
    records: BTreeMap<i64, (u8, i64, i64, i64)>,
    revision: i64,
    compacted: i64,
    index: u64,
}

impl Data {
    fn write(&mut self, key: u8, value: Option<i64>) {
        let last = self.records.values().rfind(|record| record.0 == key);
        let (at, live) = (self.revision.max(1) + 1, last.filter(|record| record.2 > 0));
        let new = match (live, value) {
            (None, None) => return,
            (Some(_), None) => (key, 0, 0, 0),
            (None, Some(value)) => (key, at, 1, value),
            (Some(old), Some(value)) => (key, old.1, old.2 + 1, value),
        };
        self.records.insert(at, new);
        (self.revision, self.index) = (at, self.index + 1);
    }

    fn compact(&mut self) {
        let last: BTreeMap<_, _> = self
            .records
            .iter()
            .map(|(at, record)| (record.0, *at))
            .collect();
        self.records
            .retain(|at, record| last[&record.0] == *at && record.2 > 0);
        self.compacted = self.revision;
    }

    fn snapshot(&self) -> Vec<u8> {
        let entries =
            self.records
                .iter()
                .map(|(&at, &(key, created, version, value))| match version {
                    0 => (
                        [revision(at, 0), b"t".to_vec()].concat(),
                        record(&[key], 0, 0, 0, b""),
                    ),
                    _ => (
                        revision(at, 0),
                        record(&[key], created, at, version, &value.to_be_bytes()),
                    ),
                });
        let mut buckets = etcd(entries.collect());
        for (name, value) in buckets.get_mut(&b"meta"[..]).unwrap() {
            if name == b"consistent_index" {
                *value = self.index.to_be_bytes().to_vec();
            } else if name.ends_with(b"CompactRev") {
                *value = revision(self.compacted.max(1), 0);
            }
        }
        Writer::new(buckets).build().snapshot()
    }
}

#[derive(Clone, Debug, Default)]
struct Site {
    machines: Vec<String>,
    /// How often all hosts were installed again.
    installs: u32,
    /// The hours at which all members restarted.
    restarts: Vec<i64>,
    data: Data,
    /// Changes with every loss and restore.
    history: i64,
    cluster_id: i64,
    restored_from: Option<String>,
}

#[derive(Debug)]
struct Saved {
    id: String,
    file: PathBuf,
    owner: usize,
    hour: i64,
    site: Site,
    is_damaged: bool,
}

#[derive(Clone, Copy, Debug)]
enum Event {
    Put(u8),
    Delete(u8),
    Compact,
    /// After this many hours.
    Backup(i64),
    StartEmpty,
    /// Of any backup in the store, so it may be a drill.
    Restore(usize),
    /// Keeps the cluster id.
    RestoreByHand(usize),
    ReplaceMember,
    RestartAll,
    /// The newest keys are deleted, and others take their place.
    WorkQueue,
    /// To the state of the backup before the last one. The Raft log goes on.
    ResetToImage,
    /// At the same addresses, and restored from the last backup.
    Reinstall,
    DamageLastBackup,
    Prune,
}

/// Two clusters with the same name and inventory path that share a store.
struct Stores {
    dir: tempfile::TempDir,
    sites: [Site; 2],
    saved: Vec<Saved>,
    hour: i64,
    serial: i64,
    /// Backups get no timeline, as in earlier releases.
    is_earlier_release: bool,
    /// Backups get no notes, as in 0.3.
    lacks_notes: bool,
    rules: (&'static str, i64),
}

const RULES: &str = "all 2h, daily 2d";
const LONGEST_HOURS: i64 = 48;

impl Stores {
    fn new() -> Self {
        let site = |name| {
            let mut site = Site {
                machines: (1..=3).map(|n| format!("{name}{n}")).collect(),
                ..Site::default()
            };
            site.data.write(b'z', Some(0));
            site
        };
        Self {
            dir: tempfile::tempdir().unwrap(),
            sites: ["a", "b"].map(site),
            saved: Vec::new(),
            hour: 0,
            serial: 0,
            is_earlier_release: false,
            lacks_notes: false,
            rules: (RULES, LONGEST_HOURS),
        }
    }

    fn open_at(&self, hosts: &[String]) -> Backups {
        let cluster = Cluster {
            name: "prod".into(),
            hosts: hosts.to_vec(),
            inventory: Some("/ops/prod.inv".into()),
        };
        Backups::new(Store::new(self.dir.path()), cluster, BackupKeys::default())
    }

    fn open(&self, owner: usize) -> Backups {
        self.open_at(&self.sites[owner].machines)
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_second((20_000 * 24 + self.hour) * 3_600).unwrap()
    }

    fn run(&mut self, owner: usize, events: &[Event]) {
        events.iter().for_each(|event| self.apply(owner, *event));
    }

    fn apply(&mut self, owner: usize, event: Event) {
        self.serial += 1;
        let (site, serial) = (&mut self.sites[owner], self.serial);
        if matches!(
            event,
            StartEmpty
                | Restore(_)
                | Event::RestoreByHand(_)
                | Event::RestartAll
                | Event::ResetToImage
        ) {
            site.restarts.push(self.hour);
        }
        let mut own = self
            .saved
            .iter()
            .enumerate()
            .filter(|(_, saved)| saved.owner == owner);
        match event {
            Event::RestartAll => {}
            Event::WorkQueue => {
                let jobs = [None, Some(serial)]
                    .into_iter()
                    .flat_map(|value| (100..110).map(move |job| (job, value)));
                jobs.for_each(|(job, value)| site.data.write(job, value));
            }
            Event::ResetToImage => {
                (site.data, site.history) = (own.nth_back(1).unwrap().1.site.data.clone(), serial);
                (0..50).for_each(|_| site.data.write(b'z', Some(serial)));
            }
            Event::Reinstall => {
                site.installs += 1;
                let last = own.next_back().unwrap().0;
                self.apply(owner, Restore(last));
            }
            Event::Put(key) => site.data.write(key, Some(serial)),
            Event::Delete(key) => site.data.write(key, None),
            Event::Compact => site.data.compact(),
            Event::Backup(hours) => self.back_up(owner, hours),
            Event::StartEmpty => {
                (site.data, site.history, site.restored_from) = (Data::default(), serial, None);
                site.data.write(b'z', Some(serial));
            }
            Event::Restore(_) | Event::RestoreByHand(_) if self.saved.is_empty() => {}
            Event::Restore(at) | Event::RestoreByHand(at) => {
                let source = &self.saved[at % self.saved.len()].site.data;
                (site.data, site.history, site.restored_from) = (source.clone(), serial, None);
                site.data.index = 0;
                // Histories that differ in no key that is left can't be told apart.
                site.data.write(b'z', Some(serial));
                if matches!(event, Event::Restore(_)) {
                    (site.cluster_id, site.restored_from) =
                        (serial, Some(sha256(&source.snapshot())));
                }
            }
            Event::ReplaceMember => {
                site.machines.remove(0);
                site.machines.push(format!("new{serial}"));
                self.back_up(owner, 1);
            }
            Event::DamageLastBackup => {
                if let Some(last) = self.saved.last_mut() {
                    fs::write(&last.file, vec![0; fs::read(&last.file).unwrap().len()]).unwrap();
                    last.is_damaged = true;
                }
            }
            Event::Prune => self.prune(owner),
        }
    }

    fn back_up(&mut self, owner: usize, hours: i64) {
        self.hour += hours;
        let site = self.sites[owner].clone();
        let (mut file, snapshot) = (tempfile::tempfile().unwrap(), site.data.snapshot());
        file.write_all(&snapshot).unwrap();
        let manifest = Manifest {
            cluster: "prod".into(),
            cluster_id: site.cluster_id.to_string(),
            hosts: site.machines.clone(),
            machines: site
                .machines
                .iter()
                .map(|name| name.clone() + &"'".repeat(site.installs as usize))
                .collect(),
            notes: (!self.lacks_notes).then(|| BackupNotes {
                keep: Some(self.rules.0.to_owned()),
                unbroken_since: Some(
                    self.now().as_second()
                        - (self.hour - site.restarts.last().unwrap_or(&0)) * 3_600
                        + 1,
                ),
                ..BackupNotes::default()
            }),
            inventory: Some("/ops/prod.inv".into()),
            taken_at: self.now().to_string(),
            revision: site.data.revision,
            sha256: sha256(&snapshot),
            was_restored: site.restored_from.is_some(),
            timeline: Some(TimelineRecord {
                restored_from: site.restored_from.clone(),
                ..TimelineRecord::default()
            }),
            ..Manifest::default()
        };
        let mut added = self.open(owner).add(&mut file, manifest).unwrap();
        if self.is_earlier_release || self.lacks_notes {
            added.manifest.timeline.take_if(|_| self.is_earlier_release);
            added.manifest.notes = None;
            fs::write(
                added.path.with_file_name("manifest.json"),
                serde_json::to_vec(&added.manifest).unwrap(),
            )
            .unwrap();
        }
        self.saved.push(Saved {
            id: added.id,
            file: added.path,
            owner,
            hour: self.hour,
            site,
            is_damaged: false,
        });
    }

    /// The numbers of the backups that are still there.
    fn left(&self) -> Vec<usize> {
        (0..self.saved.len())
            .filter(|at| self.saved[*at].file.exists())
            .collect()
    }

    fn prune(&self, owner: usize) {
        let prune =
            || match self
                .open(owner)
                .prune(&self.rules.0.parse().unwrap(), self.now(), false)
            {
                Ok(_)
                | Err(BackupError::AllUnusable { .. } | BackupError::SeveralClusters { .. }) => {
                    self.left()
                }
                Err(error) => panic!("{error}"),
            };
        let (before, after) = (self.left(), prune());
        let own = || {
            after
                .iter()
                .map(|at| &self.saved[*at])
                .filter(|saved| saved.owner == owner)
        };
        for gone in before
            .iter()
            .filter(|at| !after.contains(at))
            .map(|at| &self.saved[*at])
        {
            assert_eq!(gone.owner, owner, "{} is of other machines", gone.id);
            let is_continued = own().any(|later| {
                later.hour > gone.hour
                    && later.site.history == gone.site.history
                    && !later.is_damaged
            });
            let has_expired = own().any(|later| later.hour > gone.hour + self.rules.1);
            assert!(
                gone.is_damaged || is_continued || has_expired,
                "{} was the last of its history",
                gone.id
            );
        }
        assert_eq!(prune(), after, "a second prune removed more");
    }

    fn latest(&self, backups: &Backups) -> Result<usize, BackupError> {
        let id = backups.choose(&Wanted::Latest, self.now())?.backup.id;
        Ok(self.saved.iter().position(|saved| saved.id == id).unwrap())
    }
}

use Event::{Backup, Compact, Delete, Prune, Put, ReplaceMember, Restore, StartEmpty};

fn event() -> impl Strategy<Value = Event> {
    prop_oneof![
        12 => (b'a'..b'n').prop_map(Put),
        3 => (b'a'..b'n').prop_map(Delete),
        3 => Just(Compact),
        8 => prop::sample::select(&[1, 1, 3, 3, 20][..]).prop_map(Backup),
        1 => Just(StartEmpty),
        1 => (0..50_usize).prop_map(Restore),
        1 => (0..50_usize).prop_map(Event::RestoreByHand),
        1 => Just(ReplaceMember),
        1 => Just(Event::DamageLastBackup),
        2 => Just(Prune),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[runbook_test::needs(time)]
    #[test]
    fn prune_keeps_its_three_rules(events in prop::collection::vec((prop::bool::weighted(0.25), event()), 1..100)) {
        let mut stores = Stores::new();
        for (is_second, event) in events.into_iter().chain([(true, Prune), (false, Prune)]) {
            stores.apply(is_second.into(), event);
        }
    }
}

#[test]
fn one_history_is_thinned_through_compactions_and_new_members() {
    let mut stores = Stores::new();
    for key in b'a'..b'f' {
        stores.run(
            0,
            &[
                Put(key),
                Put(b'z'),
                Backup(3),
                Delete(key),
                Put(b'z'),
                Compact,
                ReplaceMember,
                Prune,
            ],
        );
    }
    assert_eq!(stores.left(), [8, 9]);
}

#[test]
fn the_last_backup_before_a_loss_stays_for_the_longest_period() {
    for (is_earlier_release, left) in [(false, &[1, 4][..]), (true, &[1, 2, 4])] {
        let mut stores = Stores {
            is_earlier_release,
            ..Stores::new()
        };
        stores.run(0, &[Backup(1), Put(1), Backup(1), StartEmpty, Backup(1)]);
        stores.run(0, &[Put(2), Put(2), Compact, Backup(1), Backup(3), Prune]);
        assert_eq!(stores.left(), left);
        stores.run(0, &[Backup(24), Backup(24), Prune]);
        assert_eq!(stores.left(), [5, 6]);
    }
}

#[test]
fn new_machines_take_the_only_line_and_a_person_chooses_between_two() {
    let mut stores = Stores::new();
    let new = stores.open_at(&["elsewhere".to_owned()]);
    stores.run(0, &[Backup(1), Backup(3)]);
    stores.run(1, &[Restore(1), Backup(3), Prune]);
    assert_eq!(stores.latest(&new).unwrap(), 2);
    assert_eq!(stores.latest(&stores.open(0)).unwrap(), 1);
    // The first cluster goes on, so the restore was a drill.
    stores.run(0, &[Backup(1)]);
    assert!(matches!(
        stores.latest(&new),
        Err(BackupError::SeveralClusters { .. })
    ));
    new.choose(&Wanted::Id(stores.saved[3].id.clone()), stores.now())
        .unwrap();
    // The hosts outrank any address.
    let moved = stores.open(1);
    moved.keys().memory.set_machines(vec!["a2".to_owned()]);
    assert_eq!(stores.latest(&moved).unwrap(), 3);
}

#[test]
fn another_timeline_goes_only_by_its_name() {
    let mut stores = Stores::new();
    stores.run(1, &[Backup(1), Backup(3)]);
    stores.run(0, &[Backup(100), Prune]);
    let backups = stores.open(0);
    let ids: Vec<_> = backups
        .list()
        .unwrap()
        .timelines()
        .iter()
        .map(|timeline| timeline.id())
        .collect();
    assert_eq!(BTreeSet::from_iter(&ids).len(), 2);
    assert!(matches!(
        backups.remove_timelines(&ids, false),
        Err(BackupError::CurrentTimeline(_))
    ));
    assert!(matches!(
        backups.remove_timelines(&["typo".into()], false),
        Err(BackupError::NoTimeline(_))
    ));
    backups.remove_timelines(&ids[1..], true).unwrap();
    assert_eq!(stores.left(), [0, 1, 2]);
    backups.remove_timelines(&ids[1..], false).unwrap();
    assert_eq!(stores.left(), [2]);
}

#[test]
fn latest_is_suspect_after_an_empty_deploy_on_other_machines() {
    let mut stores = Stores::new();
    stores.run(0, &[Put(1), Backup(1)]);
    stores.sites[1].cluster_id = 7;
    stores.run(1, &[Backup(1)]);
    let chosen = stores
        .open(1)
        .choose(&Wanted::Latest, stores.now())
        .unwrap();
    assert_eq!(chosen.fell_from.unwrap().id(), stores.saved[0].id);
}

/// [`Stores::prune`] checks that the last backup before a loss stays. Each day's number chooses an event.
fn hourly_backups_stay_bounded(days: &[usize]) {
    use Event::{Reinstall, ResetToImage, RestartAll, WorkQueue};
    let mut stores = Stores {
        rules: ("all 1h, daily 2d, monthly 2m", 60 * 24),
        ..Stores::new()
    };
    let mut reinstalled = None;
    for &draw in days {
        for hour in 0..24 {
            (stores.lacks_notes, stores.is_earlier_release) =
                (draw == 0 && hour < 5, draw == 1 && hour < 5);
            stores.run(0, &[Put(b'z'), WorkQueue, Compact, Backup(1)]);
            if hour % 6 == 5 {
                stores.prune(0);
                stores.saved.retain(|saved| saved.file.exists());
            }
        }
        let left = stores.saved.iter().filter(|saved| saved.owner == 0);
        let left: Vec<_> = left.map(|saved| saved.hour).collect();
        let restarts = stores.sites[0]
            .restarts
            .iter()
            .filter(|hour| **hour > stores.hour - 62 * 24);
        let restarts: Vec<_> = restarts.collect();
        // The last backup before a loss doesn't expire while its revision is the highest.
        let is_overdue = |saved: &Saved| {
            saved.hour <= stores.hour - 62 * 24
                && saved.site.data.revision > stores.sites[0].data.revision
        };
        let highest = usize::from(
            stores
                .saved
                .iter()
                .any(|saved| saved.owner == 0 && is_overdue(saved)),
        );
        let may_be_drill = reinstalled.is_some_and(|hour| stores.hour - hour < 9 * 24);
        assert!(
            may_be_drill || left.len() <= 4 + restarts.len() + highest,
            "backups of the hours {left:?}, after restarts at {restarts:?}"
        );
        match draw {
            2..=5 => stores.apply(
                0,
                [RestartAll, StartEmpty, ResetToImage, ReplaceMember][draw - 2],
            ),
            6 => stores.run(1, &[Restore(stores.saved.len() - 1), Backup(1), Prune]),
            7 => {
                stores.apply(0, Reinstall);
                reinstalled = Some(stores.hour);
            }
            _ => {}
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1, max_shrink_iters: 0, failure_persistence: None, ..ProptestConfig::default() })]

    #[runbook_test::needs(full_run)]
    #[test]
    fn a_year_of_hourly_backups_stays_bounded(days in prop::collection::vec(0..60_usize, 365)) {
        hourly_backups_stay_bounded(&days);
    }
}

/// An earlier release takes backups after a loss, and while reinstalled hosts may still be a drill.
#[runbook_test::needs(time)]
#[test]
fn a_month_with_every_event_stays_bounded() {
    let events = [9, 4, 0, 2, 6, 3, 9, 1, 7, 5, 9, 9, 9, 9, 1];
    hourly_backups_stay_bounded(&[&events[..], &[9; 16]].concat());
}

#[test]
fn a_queue_is_thinned_while_a_member_keeps_running() {
    for (lacks_notes, last, left) in [
        (false, Compact, &[3][..]),
        (true, Compact, &[3]),
        (false, Event::RestartAll, &[2, 3]),
    ] {
        let mut stores = Stores {
            lacks_notes,
            ..Stores::new()
        };
        stores.run(0, &[Event::WorkQueue, Compact, Backup(1)].repeat(3));
        stores.lacks_notes = false;
        stores.run(0, &[last, Event::WorkQueue, Compact, Backup(3), Prune]);
        assert_eq!(stores.left(), left);
    }
}

#[test]
fn evidence_of_a_loss_makes_latest_ask_until_a_restore_but_doubt_only_keeps_a_backup() {
    let suspect = |stores: &Stores| {
        stores
            .open(0)
            .choose(&Wanted::Latest, stores.now())
            .unwrap()
            .fell_from
            .map(|m| m.id())
    };
    for (lacks_notes, after, is_shown) in [
        (false, Put(b'z'), true),
        (true, Put(b'z'), true),
        (false, Compact, false),
    ] {
        let mut stores = Stores {
            lacks_notes,
            ..Stores::new()
        };
        stores.run(
            0,
            &[
                Backup(1),
                Put(1),
                Put(b'z'),
                Backup(1),
                Event::ResetToImage,
                after,
                Backup(1),
            ],
        );
        stores.lacks_notes = false;
        stores.run(0, &[Compact, Backup(3), Prune]);
        assert_eq!(stores.left(), [1, 3]);
        assert_eq!(
            suspect(&stores),
            is_shown.then(|| stores.saved[1].id.clone())
        );
        stores.run(0, &[Restore(3), Backup(1)]);
        assert_eq!(suspect(&stores), None);
    }
}

#[test]
fn a_drill_keeps_all_backups_of_a_production_without_rules() {
    let mut stores = Stores {
        rules: ("", 1),
        ..Stores::new()
    };
    stores.run(0, &[Backup(1), Backup(3), Backup(3), Event::Reinstall]);
    stores.rules = ("all 1h", 1);
    stores.run(0, &[Backup(24), Backup(24), Prune]);
    assert_eq!(stores.left(), [0, 1, 2, 4]);
}

/// Names are compared by 32 bits of their hashes, so an old key may pass for one that was deleted.
#[test]
fn one_key_that_may_be_another_is_only_evidence_after_a_restart() {
    for (event, is_suspect) in [(Compact, false), (Event::RestartAll, true)] {
        let mut stores = Stores::new();
        stores.run(0, &[Put(1), Put(2)]);
        let old_key = stores.sites[0].data.records[&3];
        stores.run(0, &[Event::WorkQueue, Put(b'z'), Delete(1), Backup(1)]);
        stores.run(0, &[Put(b'z'), Compact, event]);
        stores.sites[0].data.records.insert(3, old_key);
        stores.run(0, &[Backup(1)]);
        let chosen = stores.open(0).choose(&Wanted::Latest, stores.now());
        assert_eq!(chosen.unwrap().fell_from.is_some(), is_suspect);
    }
}

#[test]
fn a_drill_at_the_same_addresses_keeps_what_production_would() {
    let mut stores = Stores::new();
    stores.run(0, &[Backup(1), Backup(1), Backup(24), Event::Reinstall]);
    stores.rules = ("all 1h", 1);
    stores.run(0, &[Backup(24), Backup(24), Prune]);
    assert_eq!(stores.left(), [1, 2, 4]);
    stores.run(0, &[Backup(24), Prune].repeat(7));
    assert_eq!(stores.left(), [11]);
}
