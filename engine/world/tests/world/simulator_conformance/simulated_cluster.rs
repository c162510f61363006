//! Runs operations on simulated members.

use std::collections::BTreeMap;
use std::time::Duration;

use runbook_model::action::{Action, Outcome};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::facts::{DataDirOrigin, LockFacts};
use runbook_model::host::{HostName, MemberSpec};
use runbook_run::world::{Observe, Order, World};
use runbook_sim::{EtcdError, File, Model, SimWorld, config_text, unit_text};

use super::observation::{MemberNames, statuses};
use super::operations::{
    LARGE_VALUE, Operation, OperationResult, QUOTA, StartOptions, VALUE_SIZES, at_port,
};

const RUN: &str = "r1";
const SNAPSHOT: &str = "/var/tmp/saved.db";

pub struct SimulatedCluster {
    pub names: MemberNames,
    specs: Vec<MemberSpec>,
    world: SimWorld,
    orders: usize,
    epoch: tokio::time::Instant,
    runtime: tokio::runtime::Runtime,
}

fn result_of<T>(answer: Result<T, EtcdError>) -> OperationResult {
    match answer {
        Ok(_) => OperationResult::Done,
        Err(EtcdError::ConnectionRefused) => OperationResult::NotRunning,
        Err(EtcdError::NoAnswer) => OperationResult::TimedOut,
        Err(EtcdError::Rejected(message)) => OperationResult::Refused(message.to_owned()),
    }
}

impl SimulatedCluster {
    pub fn new(specs: Vec<MemberSpec>, version: &str) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .start_paused(true)
            .build()
            .unwrap();
        let by_host: BTreeMap<_, _> = specs.iter().map(|s| (s.host.clone(), s.clone())).collect();
        let mut model = Model::bare(&by_host);
        for host in model.hosts.values_mut() {
            for tool in &mut host.tools {
                version.clone_into(&mut tool.version);
            }
        }
        let world = runtime.block_on(async { SimWorld::new(model) });
        let epoch = runtime.block_on(async { tokio::time::Instant::now() });
        Self { names: MemberNames::default(), specs, world, orders: 0, epoch, runtime }
    }

    /// Advances the simulated clock to `elapsed` after its start. Simulated calls take time, too, so
    /// adding the real time between two calls would let the simulator run ahead.
    pub fn advance_to(&self, elapsed: Duration) {
        self.runtime.block_on(async { tokio::time::sleep_until(self.epoch + elapsed).await });
    }

    fn advance(&self, time: Duration) {
        self.runtime.block_on(async { tokio::time::sleep(time).await });
    }

    pub fn edit<T>(&self, change: impl FnOnce(&mut Model) -> T) -> T {
        self.runtime.block_on(async { self.world.edit(change) })
    }

    pub fn probes(&mut self, hash_at: Option<i64>) -> Vec<MemberProbe> {
        let query = MemberQuery { hash_at, hash_up_to: None, timeout_ms: 1 };
        let probes: Vec<_> = self.runtime.block_on(async {
            let mut probes = Vec::new();
            for spec in &self.specs {
                probes.push(self.world.member(spec, query).await);
            }
            probes
        });
        self.names.learn(&self.specs, &probes);
        probes
    }

    fn host(&self, i: usize) -> HostName {
        self.specs[i].host.clone()
    }

    fn id(&self, i: usize) -> u64 {
        self.names.id(&self.specs[i].name)
    }

    /// Returns the error with which the member exits.
    pub fn start(&mut self, i: usize, options: &StartOptions) -> Result<(), String> {
        let spec = &self.specs[i];
        let pair = |i: &usize| format!("{}={}", self.specs[*i].name, self.specs[*i].peer_url());
        let initial: Vec<_> = options.with.iter().map(pair).collect();
        let mut config = config_text(spec, &initial.join(","), options.token, options.state);
        config.push_str(&format!("ETCD_QUOTA_BACKEND_BYTES={QUOTA}\n"));
        let file = |content: String| File { content: Some(content), ..File::default() };
        let unit = format!("/etc/systemd/system/{}.service", spec.unit);
        self.edit(|model| {
            let host = model.hosts.get_mut(&spec.host).unwrap();
            host.files.insert(spec.config.clone(), file(config));
            host.files.insert(unit, file(unit_text(spec)));
            model.start(&spec.host, &spec.unit)
        })
    }

    pub fn stop(&mut self, i: usize) {
        let spec = &self.specs[i];
        self.edit(|model| model.stop(&spec.host, &spec.unit));
    }

    pub fn forget(&mut self, i: usize) {
        let spec = &self.specs[i];
        self.edit(|model| {
            let host = model.hosts.get_mut(&spec.host).unwrap();
            host.data.remove(&spec.data_dir);
        });
    }

    /// Makes a member the leader.
    pub fn set_leader(&mut self, i: usize) {
        let host = self.host(i);
        self.edit(|model| model.move_leader(&host));
    }

    fn revision(&mut self, i: usize) -> i64 {
        let probes = self.probes(None);
        let revision = statuses(&probes).find(|(at, _)| *at == i);
        revision.map_or(0, |(_, s)| s.revision)
    }

    pub fn run(&mut self, operation: &Operation, leader: usize) -> OperationResult {
        match operation {
            Operation::Put(t, key) => {
                let t = self.host(*t);
                result_of(self.edit(|m| m.write(&t, key, Some("a value"))))
            }
            Operation::PutLarge(t, key) => {
                let t = self.host(*t);
                let value = "7".repeat(LARGE_VALUE);
                result_of(self.edit(|m| m.write(&t, key, Some(&value))))
            }
            Operation::Delete(t, key) => {
                let t = self.host(*t);
                result_of(self.edit(|m| m.write(&t, key, None)))
            }
            Operation::Add(t, i, learner) => self.add(*t, *i, *learner),
            Operation::Promote(t, i) => {
                let t = self.host(*t);
                let id = self.id(*i);
                result_of(self.edit(|m| m.member_promote(&t, id)))
            }
            Operation::Remove(t, i) => {
                let t = self.host(*t);
                let id = self.id(*i);
                result_of(self.edit(|m| m.member_remove(&t, id)))
            }
            Operation::Update(t, i, port) => {
                let t = self.host(*t);
                let id = self.id(*i);
                let urls = [at_port(&self.specs[*i], *port)];
                result_of(self.edit(|m| m.member_update(&t, id, &urls)))
            }
            Operation::MoveLeader(t, to) => {
                let t = self.host(t.unwrap_or(leader));
                let id = self.id(*to);
                result_of(self.edit(|m| m.transfer_leader(&t, id)))
            }
            Operation::Compact(t, before) => {
                let revision = self.revision(*t) - before;
                let t = self.host(*t);
                result_of(self.edit(|m| m.compact(&t, revision)))
            }
            Operation::Defragment(i) => self.defragment(*i),
            Operation::Fill(t) => self.fill(*t),
            Operation::Disarm(t, i) => {
                let t = self.host(*t);
                let id = self.id(*i);
                result_of(self.edit(|m| m.disarm_nospace(&t, id)))
            }
            Operation::Change(t, change) => self.change(*t, change),
            Operation::Start(..) | Operation::Stop(_) | Operation::Forget(_) => unreachable!(),
            Operation::HashAt(_) | Operation::Settle => unreachable!(),
            Operation::Save(i) => self.save(*i),
            Operation::Restore(i, token) => self.restore(*i, token),
        }
    }

    fn add(&mut self, through: usize, i: usize, learner: bool) -> OperationResult {
        let host = self.host(through);
        let urls = [self.specs[i].peer_url()];
        let added = self.edit(|m| m.member_add(&host, &urls, learner));
        if let Ok(id) = added {
            let name = self.specs[i].name.clone();
            self.names.know(&name, id);
        }
        result_of(added)
    }

    fn defragment(&mut self, i: usize) -> OperationResult {
        let host = self.host(i);
        let takes = self.edit(|m| m.defragment(&host));
        self.advance(Duration::from_millis(takes.unwrap_or(0)));
        result_of(takes)
    }

    fn fill(&mut self, through: usize) -> OperationResult {
        let host = self.host(through);
        let id = self.id(through);
        let mut last = OperationResult::Done;
        for size in VALUE_SIZES {
            let value = "7".repeat(size);
            last = result_of(self.edit(|m| m.disarm_nospace(&host, id)));
            while last == OperationResult::Done {
                last = result_of(self.edit(|m| m.write(&host, "large", Some(&value))));
            }
        }
        last
    }

    fn save(&mut self, i: usize) -> OperationResult {
        let action = Action::SaveSnapshot {
            faults: Vec::new(),
            is_held: false,
            keys: Default::default(),
            purpose: Default::default(),
            from_disk_with: None,
            onto: None,
            secrets: None,
            member: self.host(i),
            dest: SNAPSHOT.to_owned(),
        };
        self.order(i, action);
        let saved = self.edit(|m| m.control[SNAPSHOT].clone());
        let facts = saved.facts();
        let MemberProbe::Serving(status) = self.probes(Some(facts.revision)).swap_remove(i) else {
            return OperationResult::NotRunning;
        };
        let same = status.hash.is_some_and(|h| h.hash == facts.hash);
        OperationResult::Saved(facts.revision, same)
    }

    fn restore(&mut self, i: usize, token: &str) -> OperationResult {
        let spec = self.specs[i].clone();
        let initial = format!("{}={}", spec.name, spec.peer_url());
        self.edit(|model| {
            let saved = model.control[SNAPSHOT].clone();
            let file = File { snapshot: saved.snapshot, ..File::default() };
            let host = model.hosts.get_mut(&spec.host).unwrap();
            host.files.insert(SNAPSHOT.to_owned(), file);
        });
        let restore = Action::RestoreDataDir {
            trial: None,
            is_bumped_by_upload: false,
            tool: "/usr/bin/etcdutl".to_owned(),
            snapshot: SNAPSHOT.to_owned(),
            data_dir: spec.data_dir.clone(),
            wal_dir: None,
            name: spec.name.clone(),
            initial_cluster: initial,
            token: token.to_owned(),
            peer_url: spec.peer_url(),
            bump: None,
            owner: spec.user.clone(),
            skip_hash_check: false,
            origin: DataDirOrigin {
                run: RUN.to_owned(),
                snapshot_sha256: String::new(),
                token: token.to_owned(),
                cluster_id: String::new(),
                revision: 0,
                given_up: None,
            },
        };
        match self.order(i, restore) {
            OperationResult::Changed(true) => OperationResult::Done,
            other => other,
        }
    }

    fn change(&mut self, through: usize, change: &ClusterChange) -> OperationResult {
        let change = Action::ChangeCluster {
            change: change.clone(),
            cluster_id: None,
            through: vec![self.host(through)],
        };
        self.order(through, change)
    }

    /// Runs an action on a member's host, as a run does.
    fn order(&mut self, i: usize, action: Action) -> OperationResult {
        self.orders += 1;
        let order = Order {
            run: RUN.to_owned(),
            cluster: "test".to_owned(),
            step: self.orders,
            attempt: 1,
            undo: false,
            actions: vec![action],
            timeout_ms: 20_000,
            verified_next: None,
            empties_listed_member: false,
            journal: Default::default(),
        };
        let host = self.host(i);
        let lock =
            LockFacts { run: RUN.to_owned(), holder: "root@ops1".to_owned(), since: String::new() };
        let outcomes = self.runtime.block_on(async {
            let (progress, _) = tokio::sync::mpsc::unbounded_channel();
            let locked = self.world.lock(&host, "test", &lock, &Default::default()).await;
            locked.unwrap().unwrap();
            self.world.apply(&host, order, progress).await.unwrap()
        });
        match &outcomes[0] {
            Outcome::Done { changed } => OperationResult::Changed(*changed),
            Outcome::Failed { reason, .. } => OperationResult::Refused(reason.clone()),
            _ => OperationResult::TimedOut,
        }
    }
}
