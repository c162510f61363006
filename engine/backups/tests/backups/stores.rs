//! Two clusters with forks, drills and losses. The test knows which history each backup is of; the store
//! only gets databases and manifests.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::PathBuf;

use jiff::Timestamp;
use runbook_backups::{
    BackupError, BackupKeys, BackupNotes, Backups, Cluster, Manifest, Store, TimelineRecord, Wanted,
};
use runbook_model::action::BackupPurpose;
use runbook_model::facts::sha256;

use self::Event::{Restore, StartEmpty};
use crate::writer::{Writer, etcd, record, revision};

#[derive(Clone, Debug, Default)]
pub struct Data {
    /// By revision: key, creation, version and value. A deletion has version zero.
    pub records: BTreeMap<i64, (u8, i64, i64, i64)>,
    pub revision: i64,
    compacted: i64,
    index: u64,
}

impl Data {
    fn write(&mut self, key: u8, value: Option<i64>) {
        let last = self.records.values().rfind(|record| record.0 == key);
        let at = self.revision.max(1) + 1;
        let live = last.filter(|record| record.2 > 0);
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
        let last: BTreeMap<_, _> =
            self.records.iter().map(|(at, record)| (record.0, *at)).collect();
        self.records.retain(|at, record| last[&record.0] == *at && record.2 > 0);
        self.compacted = self.revision;
    }

    pub fn snapshot(&self) -> Vec<u8> {
        let entries =
            self.records.iter().map(|(&at, &(key, created, version, value))| match version {
                0 => ([revision(at, 0), b"t".to_vec()].concat(), record(&[key], 0, 0, 0, b"")),
                _ => (revision(at, 0), record(&[key], created, at, version, &value.to_be_bytes())),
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
pub struct Site {
    machines: Vec<String>,
    /// How often all hosts were installed again.
    installs: u32,
    /// The hours at which all members restarted.
    pub restarts: Vec<i64>,
    pub data: Data,
    /// Changes with every loss and restore.
    history: i64,
    pub cluster_id: i64,
    restored_from: Option<String>,
}

impl Site {
    /// Whether two backups alone show that they are of one cluster: they share a machine, or the hosts
    /// were reinstalled and restored.
    pub fn is_successor_of(&self, earlier: &Self) -> bool {
        let mut hosts = self.machines.iter();
        hosts.any(|name| earlier.machines.contains(name))
            && (self.installs == earlier.installs || self.restored_from.is_some())
    }
}

#[derive(Debug)]
pub struct Saved {
    pub id: String,
    pub file: PathBuf,
    pub owner: usize,
    pub hour: i64,
    pub site: Site,
    is_damaged: bool,
}

#[derive(Clone, Copy, Debug)]
pub enum Event {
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
pub struct Stores {
    pub dir: tempfile::TempDir,
    pub sites: [Site; 2],
    pub saved: Vec<Saved>,
    pub hour: i64,
    pub serial: i64,
    /// Backups get no timeline, as in earlier releases.
    pub is_earlier_release: bool,
    /// Backups get no notes, as in 0.3.
    pub lacks_notes: bool,
    pub rules: (&'static str, i64),
    pub purpose: BackupPurpose,
}

const RULES: &str = "all 2h, daily 2d";
const LONGEST_HOURS: i64 = 48;

impl Stores {
    pub fn new() -> Self {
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
            purpose: BackupPurpose::Routine,
        }
    }

    pub fn open_at(&self, hosts: &[String]) -> Backups {
        let cluster = Cluster {
            name: "prod".into(),
            hosts: hosts.to_vec(),
            inventory: Some("/ops/prod.inv".into()),
        };
        Backups::new(Store::new(self.dir.path()), cluster, BackupKeys::default())
    }

    pub fn open(&self, owner: usize) -> Backups {
        self.open_at(&self.sites[owner].machines)
    }

    pub fn now(&self) -> Timestamp {
        Timestamp::from_second((20_000 * 24 + self.hour) * 3_600).unwrap()
    }

    pub fn run(&mut self, owner: usize, events: &[Event]) {
        events.iter().for_each(|event| self.apply(owner, *event));
    }

    pub fn apply(&mut self, owner: usize, event: Event) {
        self.serial += 1;
        let site = &mut self.sites[owner];
        let serial = self.serial;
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
        let mut own = self.saved.iter().enumerate().filter(|(_, saved)| saved.owner == owner);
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
        let mut file = tempfile::tempfile().unwrap();
        let snapshot = site.data.snapshot();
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
                purpose: self.purpose,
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
    pub fn left(&self) -> Vec<usize> {
        (0..self.saved.len()).filter(|at| self.saved[*at].file.exists()).collect()
    }

    pub fn prune(&self, owner: usize) {
        let prune =
            || match self.open(owner).prune(&self.rules.0.parse().unwrap(), self.now(), false) {
                Ok(_)
                | Err(BackupError::AllUnusable { .. } | BackupError::SeveralClusters { .. }) => {
                    self.left()
                }
                Err(error) => panic!("{error}"),
            };
        let before = self.left();
        let after = prune();
        let own = || after.iter().map(|at| &self.saved[*at]).filter(|saved| saved.owner == owner);
        for gone in before.iter().filter(|at| !after.contains(at)).map(|at| &self.saved[*at]) {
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

    pub fn latest(&self, backups: &Backups) -> Result<usize, BackupError> {
        let id = backups.choose(&Wanted::Latest, self.now())?.backup.id;
        Ok(self.saved.iter().position(|saved| saved.id == id).unwrap())
    }
}
