//! A job that runs on any node of a busy cluster, beside clones that run the same job.

use std::collections::BTreeSet;
use std::io::Write as _;

use jiff::Timestamp;
use runbook_backups::{
    BackupError, BackupKeys, BackupNotes, Backups, Chosen, Cluster, FoundMembers, JobFile,
    Manifest, MemberMachine, NodeJob, Roster, Store, TimelineRecord, Wanted,
};
use runbook_model::facts::sha256;
use runbook_snapshot::StoredMember;

use crate::writer::{Writer, etcd, record, revision};

#[derive(Clone)]
struct Node {
    id: u64,
    machine: String,
    address: String,
}

impl Node {
    fn new(id: u64) -> Self {
        Self { id, machine: format!("m{id}"), address: format!("10.0.0.{id}") }
    }

    fn known(&self) -> MemberMachine {
        MemberMachine {
            id: self.id.to_string(),
            peer_urls: self.listed().peer_urls,
            client_urls: self.listed().client_urls,
            machine: self.machine.clone(),
            hosts: vec![format!("{}.example.com", self.machine)],
        }
    }

    fn listed(&self) -> StoredMember {
        StoredMember {
            id: self.id,
            name: self.machine.clone(),
            peer_urls: vec![format!("https://{}:2380", self.address)],
            client_urls: vec![format!("https://{}:2379", self.address)],
            is_learner: false,
        }
    }
}

#[derive(Clone)]
struct Site {
    cluster_id: &'static str,
    nodes: Vec<Node>,
    /// The Jobs that Kubernetes keeps, each with its revision.
    jobs: Vec<(String, i64)>,
    revision: i64,
    was_restored: bool,
    /// The node whose member is saved, if it isn't the job's own.
    serving: Option<usize>,
    /// Some versions of etcd 3.5 leave them out of snapshots.
    stores_client_urls: bool,
    file: JobFile,
}

impl Site {
    fn new() -> Self {
        let nodes: Vec<_> = (1..=3).map(Node::new).collect();
        let members = nodes.iter().map(Node::known);
        let roster = Roster { cluster_id: "c1".to_owned(), members: members.collect() };
        Self {
            cluster_id: "c1",
            nodes,
            jobs: Vec::new(),
            revision: 100,
            was_restored: false,
            serving: None,
            stores_client_urls: true,
            file: JobFile { roster, ..JobFile::default() },
        }
    }

    fn cloned(&self, change: fn(&mut Node)) -> Self {
        let mut clone = self.clone();
        clone.nodes.iter_mut().for_each(change);
        clone
    }

    /// The keys after the last Job are gone by the next snapshot, and all history is compacted.
    fn snapshot(&self, job: &str) -> Vec<u8> {
        let jobs = self.jobs.iter();
        let jobs = jobs.map(|(name, at)| (format!("/registry/jobs/{name}"), *at));
        let pods = (self.revision - 9..=self.revision).map(|at| (format!("/{job}/{at}"), at));
        let entries = jobs
            .chain(pods)
            .map(|(key, at)| (revision(at, 0), record(key.as_bytes(), at, at, 1, b"x")));
        let mut buckets = etcd(entries.collect());
        for (name, value) in buckets.get_mut(&b"meta"[..]).unwrap() {
            if name == b"consistent_index" {
                *value = self.revision.to_be_bytes().to_vec();
            } else if name.ends_with(b"CompactRev") {
                *value = revision(self.revision, 0);
            }
        }
        Writer::new(buckets).build().snapshot()
    }
}

struct SharedStore {
    dir: tempfile::TempDir,
    hour: i64,
}

impl SharedStore {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self { dir, hour: 0 }
    }

    fn now(&self) -> Timestamp {
        Timestamp::from_second((20_000 * 24 + self.hour) * 3_600).unwrap()
    }

    /// A job knows one node, and a control node knows all.
    fn open(&self, nodes: &[Node]) -> Backups {
        let cluster = Cluster {
            name: "prod".to_owned(),
            hosts: nodes.iter().map(|node| node.address.clone()).collect(),
            inventory: Some("/checkout/prod.inv".to_owned()),
        };
        let keys = BackupKeys::default();
        let machines = nodes.iter().map(|node| node.machine.clone());
        keys.memory.set_machines(machines.collect());
        Backups::new(Store::new(self.dir.path()), cluster, keys)
    }

    fn back_up(&mut self, site: &mut Site, at: usize) -> String {
        self.hour += 1;
        let name = format!("kube-system/backup-{}", self.hour);
        site.revision += 100;
        site.jobs.push((name.clone(), site.revision - 20));
        site.jobs.drain(..site.jobs.len().saturating_sub(4));
        self.save(site, at, name).unwrap()
    }

    fn save(&self, site: &Site, at: usize, name: String) -> Result<String, BackupError> {
        let snapshot = site.snapshot(&name);
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(&snapshot).unwrap();

        let backups = self.open(&site.nodes[at..=at]);
        let manifest = Manifest {
            cluster: "prod".to_owned(),
            cluster_id: site.cluster_id.to_owned(),
            member_id: site.nodes[site.serving.unwrap_or(at)].id.to_string(),
            hosts: backups.cluster().hosts.clone(),
            inventory: backups.cluster().inventory.clone(),
            taken_at: self.now().to_string(),
            sha256: sha256(&snapshot),
            size: snapshot.len() as u64,
            revision: site.revision,
            was_restored: site.was_restored,
            timeline: Some(TimelineRecord::default()),
            notes: Some(BackupNotes::default()),
            ..Manifest::default()
        };
        let job = NodeJob {
            file: site.file.clone(),
            object: Some(name),
            machine: site.nodes[at].machine.clone(),
            found: FoundMembers {
                bypassed: site.serving.map(|_| site.nodes[at].known()),
                client_urls: site.nodes.iter().flat_map(|node| node.known().client_urls).collect(),
            },
        };
        let mut listed: Vec<_> = site.nodes.iter().map(Node::listed).collect();
        for member in listed.iter_mut().filter(|_| !site.stores_client_urls) {
            member.client_urls.clear();
        }
        Ok(job.add(&backups, &mut file, manifest, &listed)?.id)
    }

    /// What a policy would remove that only keeps the newest backup.
    fn pruned(&self, nodes: &[Node]) -> BTreeSet<String> {
        let rules = "daily 1d".parse().unwrap();
        let pruned = self.open(nodes).prune(&rules, self.now(), true).unwrap();
        pruned.removed.into_iter().map(|backup| backup.id).collect()
    }

    fn latest(&self, site: &Site) -> Chosen {
        let backups = self.open(&site.nodes);
        backups.choose(&Wanted::Latest, self.now()).unwrap()
    }

    #[track_caller]
    fn assert_history(&self, site: &Site, saved: &[String]) {
        let (newest, older) = saved.split_last().unwrap();
        assert_eq!(self.latest(site).backup.id, *newest);
        let older: BTreeSet<_> = older.iter().cloned().collect();
        for nodes in site.nodes.chunks(1).chain([&site.nodes[..]]) {
            assert_eq!(self.pruned(nodes), older);
        }
    }
}

#[test]
fn all_nodes_write_one_history_even_if_all_are_replaced_at_once() {
    let mut store = SharedStore::new();
    let mut site = Site::new();
    let mut saved = Vec::from([0, 1, 2].map(|at| store.back_up(&mut site, at)));
    site.nodes[2] = Node::new(4);
    saved.push(store.back_up(&mut site, 2));
    store.assert_history(&site, &saved);
    let manifest = store.latest(&site).backup.manifest;
    assert_eq!(manifest.machines, ["m4", "m2", "m1"]);
    assert!(manifest.hosts.contains(&"m1.example.com".to_owned()));

    site.nodes = (5..=7).map(Node::new).collect();
    saved.extend([0, 1, 2].map(|at| store.back_up(&mut site, at)));
    store.assert_history(&site, &saved);
}

#[test]
fn a_backup_of_another_member_continues_the_history() {
    for stores_client_urls in [true, false] {
        let mut store = SharedStore::new();
        let mut site = Site::new();
        site.stores_client_urls = stores_client_urls;
        let mut saved = Vec::from([0, 1, 2].map(|at| store.back_up(&mut site, at)));
        site.serving = Some(1);
        saved.push(store.back_up(&mut site, 2));
        let manifest = store.latest(&site).backup.manifest;
        assert_eq!(manifest.member, "m2");
        assert_eq!(manifest.machines.len(), 3);

        site.serving = None;
        saved.extend([1, 2].map(|at| store.back_up(&mut site, at)));
        store.assert_history(&site, &saved);
    }
}

#[test]
fn a_job_knows_members_on_whose_nodes_no_job_has_run() {
    let mut store = SharedStore::new();
    let mut site = Site::new();
    site.nodes[1] = Node::new(4);
    store.back_up(&mut site, 0);

    let job = NodeJob {
        file: JobFile { inventory: Some("/checkout/prod.inv".to_owned()), ..site.file.clone() },
        object: None,
        machine: "m1".to_owned(),
        found: FoundMembers::default(),
    };
    let known = job.recorded_members(&store.open(&site.nodes[..1])).unwrap();
    let url = "https://10.0.0.4:2379".to_owned();
    assert!(known[0].client_urls.contains(&url));
}

#[test]
fn a_clone_has_its_own_history() {
    let changes: [fn(&mut Node); 3] = [
        |node| node.machine += "-clone",
        |node| node.address += "0",
        |node| {
            node.machine += "-clone";
            node.address += "0";
        },
    ];
    for change in changes {
        let mut store = SharedStore::new();
        let mut site = Site::new();
        let mut saved = Vec::from([0, 0].map(|at| store.back_up(&mut site, at)));
        let mut clone = site.cloned(change);
        assert_eq!(store.pruned(&clone.nodes[..1]), BTreeSet::new());

        let mut of_clone = Vec::new();
        for at in [1, 2, 0] {
            of_clone.push(store.back_up(&mut clone, at));
            store.assert_history(&site, &saved);
            let pruned = store.pruned(&clone.nodes[at..=at]);
            assert!(saved.iter().all(|id| !pruned.contains(id)));
            saved.push(store.back_up(&mut site, 2 - at));
        }
        store.assert_history(&site, &saved);
        store.assert_history(&clone, &of_clone);
        assert_eq!(store.latest(&site).suspicion(), None);
    }
}

#[test]
fn pruning_does_not_turn_a_stopped_clone_into_a_predecessor() {
    let changes: [fn(&mut Node); 2] = [|node| node.machine += "-clone", |node| node.address += "0"];
    for change in changes {
        for was_restored in [false, true] {
            let mut store = SharedStore::new();
            let mut site = Site::new();
            site.was_restored = was_restored;
            store.back_up(&mut site, 0);
            let mut clone = site.cloned(change);
            for at in [0, 0, 0] {
                store.back_up(&mut clone, at);
            }
            store.hour += 30 * 24;
            let newest = store.back_up(&mut site, 0);

            let rules = "daily 1d".parse().unwrap();
            let pruned = store.open(&site.nodes).prune(&rules, store.now(), false);
            assert_eq!(pruned.unwrap().removed.len(), 1);
            store.assert_history(&site, &[newest]);
            assert_eq!(store.latest(&site).suspicion(), None);
        }
    }
}

#[test]
fn nothing_is_pruned_beside_a_clone_that_differs_only_in_its_data() {
    let mut store = SharedStore::new();
    let mut site = Site::new();
    store.back_up(&mut site, 0);
    let mut clone = site.clone();
    for at in [1, 2] {
        store.back_up(&mut clone, at);
        store.back_up(&mut site, 0);
    }
    assert_eq!(store.pruned(&site.nodes), BTreeSet::new());

    let [after_the_clone, _] = [0, 1].map(|at| store.back_up(&mut site, at));
    assert_eq!(store.pruned(&site.nodes), [after_the_clone].into());
}

#[test]
fn a_loss_is_noticed_on_any_node_and_a_restore_ends_it() {
    let mut store = SharedStore::new();
    let mut site = Site::new();
    let [_, last] = [0, 0].map(|at| store.back_up(&mut site, at));
    let mut emptied = Site::new();
    for at in [1, 2, 1] {
        store.back_up(&mut emptied, at);
        assert!(store.latest(&site).suspicion().is_some());
    }

    site.cluster_id = "c2";
    site.was_restored = true;
    site.revision += 1_000;
    site.nodes.iter_mut().for_each(|node| node.id += 3);
    store.back_up(&mut site, 2);
    assert_eq!(store.latest(&site).suspicion(), None);
    assert_eq!(store.latest(&site).backup.manifest.machines.len(), 3);
    assert!(!store.pruned(&site.nodes).contains(&last));
}

#[test]
fn a_member_that_has_not_seen_the_job_gives_no_backup() {
    let mut store = SharedStore::new();
    let mut site = Site::new();
    store.back_up(&mut site, 0);
    let cut_off = site.clone();
    let last = store.back_up(&mut site, 0);

    let saved = store.save(&cut_off, 1, "kube-system/later".to_owned());
    assert!(matches!(saved, Err(BackupError::LaggingMember { .. })));
    assert_eq!(store.latest(&site).backup.id, last);
}
