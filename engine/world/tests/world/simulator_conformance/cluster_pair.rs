//! A real cluster and a simulated one, on which the same operations are run.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{Duration, Instant};

use runbook_model::cluster::MemberProbe;
use runbook_model::host::Scheme;

use super::observation::{ClusterObservation, observe, statuses};
use super::operations::{
    Operation, OperationResult, QUOTA, SETTLE_TIME, StartOptions, UNSETTLED_TIME, new,
};
use super::real_cluster::RealCluster;
use super::simulated_cluster::SimulatedCluster;
use crate::etcd::{ClusterOptions, TestCluster};

/// Time for both clusters to reach the same state.
const AGREEMENT_LIMIT: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_millis(60);
/// etcd derives a new member's id from its URLs and the current second.
const ADD_INTERVAL: Duration = Duration::from_millis(1_050);
pub const MAX_MEMBERS: usize = 4;

/// The same thing of both clusters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Both<T> {
    simulated: T,
    real: T,
}

impl<T: Clone> Both<T> {
    fn same(value: T) -> Self {
        Self { simulated: value.clone(), real: value }
    }
}

/// When a member was started, and when it was ready.
struct MemberStart {
    started: Instant,
    ready: Instant,
}

pub struct ClusterPair {
    real: RealCluster,
    simulated: SimulatedCluster,
    /// When the simulated clock began.
    epoch: Instant,
    starts: Vec<MemberStart>,
    /// How often real members have connected to a peer, and when that count was seen to grow.
    connections: usize,
    connected: Instant,
    added: Instant,
    /// After a compaction, etcd reports the size in use only with the next write.
    in_use_is_current: bool,
    /// No write has succeeded since the voters changed. etcd only stores that an entry is committed
    /// with the next entry, or when it shuts down. A killed member would come back with the old
    /// voters, which the simulator doesn't model.
    kill_loses_voter_change: bool,
    /// Subtracted from revisions, because the number of large values that fit differs.
    base_revisions: Both<i64>,
    /// Hashes that members reported, by revision.
    hashes: BTreeMap<i64, Vec<Both<u32>>>,
    pub agreed: usize,
    /// Operations that succeeded, were refused, and timed out.
    pub counts: [usize; 3],
    log: Vec<String>,
}

/// A description of where the two clusters differ.
pub type Difference = String;

fn terms(probes: &[MemberProbe]) -> u64 {
    statuses(probes).map(|(_, s)| s.raft_term).max().unwrap_or(0)
}

fn indexes(probes: &[MemberProbe]) -> u64 {
    statuses(probes).map(|(_, s)| s.raft_index).max().unwrap_or(0)
}

/// A member that removes itself may stop before it has answered. Both results are fine.
fn normalize(operation: &Operation, real: OperationResult) -> OperationResult {
    let stopped = OperationResult::Refused("etcdserver: server stopped".to_owned());
    match operation {
        Operation::Remove(through, member) if through == member && real == stopped => {
            OperationResult::Done
        }
        _ => real,
    }
}

impl ClusterPair {
    /// Starts a cluster of the first `first` members.
    pub fn start_cluster(version: &str, first: usize) -> Result<Self, Difference> {
        let quota = QUOTA.to_string();
        let cluster = TestCluster::prepare(&ClusterOptions {
            version,
            members: MAX_MEMBERS,
            scheme: Scheme::Http,
            flags: &["--quota-backend-bytes", &quota, "--log-level", "info"],
        });
        let mut pair = Self {
            simulated: SimulatedCluster::new(cluster.specs(), version),
            real: RealCluster::new(cluster),
            epoch: Instant::now(),
            starts: Vec::new(),
            connections: 0,
            connected: Instant::now(),
            added: Instant::now(),
            in_use_is_current: true,
            kill_loses_voter_change: false,
            base_revisions: Both::default(),
            hashes: BTreeMap::new(),
            agreed: 0,
            counts: [0; 3],
            log: vec![format!("start {first} members on {version}")],
        };
        let started = Instant::now();
        let all: Vec<_> = (0..first).collect();
        for i in 0..first {
            pair.simulated.start(i, &new(&all))?;
            pair.real.start(i, &new(&all));
        }
        pair.wait_for_agreement()?;
        pair.starts.push(MemberStart { started, ready: Instant::now() });
        Ok(pair)
    }

    pub fn simulated_probes(&mut self) -> Vec<MemberProbe> {
        self.simulated.probes(None)
    }

    pub fn peer_url(&self, i: usize) -> String {
        self.real.cluster.members[i].spec.peer_url()
    }

    fn advance_clock(&mut self) {
        self.simulated.advance_to(self.epoch.elapsed());
    }

    fn count_connections(&mut self) {
        let logs = (0..MAX_MEMBERS).map(|i| self.real.output(i));
        let connections = logs.map(|log| log.matches("became active").count()).sum();
        if connections != self.connections {
            self.connections = connections;
            self.connected = Instant::now();
        }
    }

    fn difference(
        &self,
        what: &str,
        simulated: &dyn std::fmt::Debug,
        real: &dyn std::fmt::Debug,
    ) -> Difference {
        let mut text = format!("{what}\n  after {}\n", self.log.join("; "));
        let _ = writeln!(text, "  simulated: {simulated:?}\n  real:      {real:?}");
        text
    }

    /// Waits until both clusters look the same.
    fn wait_for_agreement(&mut self) -> Result<(), Difference> {
        let limit = Instant::now() + AGREEMENT_LIMIT;
        loop {
            let real = self.real.probes(Some(0));
            self.advance_clock();
            self.follow_leader(&real);
            let simulated = self.simulated.probes(Some(0));
            let mut real = observe(&self.real.names, &real, self.base_revisions.real);
            let mut simulated =
                observe(&self.simulated.names, &simulated, self.base_revisions.simulated);
            if !self.in_use_is_current {
                real.ignore_in_use();
                simulated.ignore_in_use();
            }
            if real == simulated {
                self.agreed += 1;
                self.count_connections();
                return Ok(());
            }
            if Instant::now() >= limit {
                return Err(self.first_difference(&simulated, &real));
            }
            std::thread::sleep(PAUSE);
        }
    }

    fn first_difference(
        &self,
        simulated: &ClusterObservation,
        real: &ClusterObservation,
    ) -> Difference {
        let both = simulated.0.iter().zip(&real.0).enumerate();
        let (i, (simulated, real)) = both.into_iter().find(|(_, (s, r))| s != r).unwrap();
        let text = self.difference(&format!("member {i} is seen"), simulated, real);
        format!("{text}{}", self.real.cluster.log(i))
    }

    /// Elections are random, so the simulator follows the real cluster.
    fn follow_leader(&mut self, real: &[MemberProbe]) {
        let leads = |(_, s): &(usize, &_)| {
            let s: &runbook_model::cluster::MemberStatus = s;
            s.leader == s.member_id
        };
        if let Some((i, _)) = statuses(real).find(leads) {
            self.simulated.set_leader(i);
        }
    }

    fn probes(&mut self) -> Both<Vec<MemberProbe>> {
        Both { real: self.real.probes(None), simulated: self.simulated.probes(None) }
    }

    fn leader(&mut self) -> usize {
        let probes = self.simulated.probes(None);
        statuses(&probes).find(|(_, s)| s.leader == s.member_id).map_or(0, |(i, _)| i)
    }

    /// Runs an operation on both clusters, and compares the results and the clusters.
    pub fn run(&mut self, operation: &Operation) -> Result<(), Difference> {
        self.log.push(format!("{operation:?}"));
        self.wait_for_certainty(operation);
        let started = Instant::now();
        let before = self.probes();
        let Both { simulated, real } = self.run_on_both(operation)?;
        if simulated != real {
            return Err(self.difference("it ended", &simulated, &real));
        }
        match operation {
            Operation::Fill(_) => self.rebase_revisions(),
            Operation::Add(..) => self.added = Instant::now(),
            Operation::Compact(..) => self.in_use_is_current = false,
            Operation::Put(..) | Operation::Defragment(_) if simulated == OperationResult::Done => {
                self.in_use_is_current = true;
            }
            _ => {}
        }
        if let OperationResult::Done | OperationResult::Changed(true) = simulated {
            self.kill_loses_voter_change |= operation.may_change_voters();
            self.kill_loses_voter_change &= !matches!(operation, Operation::Put(..));
        }
        self.agreed += 1;
        self.counts[match simulated {
            OperationResult::Refused(_) | OperationResult::Exited(_) => 1,
            OperationResult::TimedOut | OperationResult::NotRunning => 2,
            _ => 0,
        }] += 1;
        self.wait_for_agreement()?;
        if matches!(operation, Operation::Start(..)) && simulated == OperationResult::Done {
            self.starts.push(MemberStart { started, ready: Instant::now() });
        }
        self.wait_for_growth("term", terms, &before)?;
        self.wait_for_growth("index", indexes, &before)
    }

    /// Waits until a value that grew in the simulator has grown in the real cluster, too. A member
    /// names its new leader at once, but reports the term only after it has applied an entry.
    ///
    /// A real cluster may hold more elections, and append more entries, than necessary.
    fn wait_for_growth(
        &mut self,
        what: &str,
        value: fn(&[MemberProbe]) -> u64,
        before: &Both<Vec<MemberProbe>>,
    ) -> Result<(), Difference> {
        if value(&self.simulated.probes(None)) <= value(&before.simulated) {
            return Ok(());
        }
        let limit = Instant::now() + AGREEMENT_LIMIT;
        loop {
            let after = self.real.probes(None);
            if value(&after) > value(&before.real) || statuses(&after).all(|(_, s)| s.leader == 0) {
                return Ok(());
            }
            if Instant::now() >= limit {
                let text = self.difference(&format!("the {what} grew"), &true, &false);
                return Err(format!("{text}  before: {before:?}\n  after: {after:?}\n"));
            }
            std::thread::sleep(PAUSE);
        }
    }

    /// Waits until it's certain whether etcd accepts the operation, which may depend on how long
    /// its members have been running.
    fn wait_for_certainty(&mut self, operation: &Operation) {
        // This wait comes first, because the members age during it.
        if matches!(operation, Operation::Add(..)) {
            std::thread::sleep(ADD_INTERVAL.saturating_sub(self.added.elapsed()));
        }

        let depends =
            matches!(operation, Operation::Add(..) | Operation::Remove(..) | Operation::Change(..));
        self.starts.retain(|start| start.ready.elapsed() < SETTLE_TIME);
        let is_young = |start: &MemberStart| start.started.elapsed() <= UNSETTLED_TIME;
        let is_unsettled = !self.starts.is_empty() && self.starts.iter().all(is_young);
        if (depends && !is_unsettled) || matches!(operation, Operation::Settle) {
            self.settle();
        }
        self.advance_clock();
    }

    /// Waits until the youngest member and the youngest connection between members are old enough.
    fn settle(&mut self) {
        loop {
            self.count_connections();
            let ages = self.starts.iter().map(|start| start.ready.elapsed());
            let youngest = ages.fold(self.connected.elapsed(), Duration::min);
            if youngest >= SETTLE_TIME {
                return;
            }
            std::thread::sleep(SETTLE_TIME.saturating_sub(youngest));
        }
    }

    fn run_on_both(&mut self, operation: &Operation) -> Result<Both<OperationResult>, Difference> {
        Ok(match operation {
            Operation::Start(i, options) => self.start(*i, options),
            Operation::Stop(i) => {
                self.simulated.stop(*i);
                if self.kill_loses_voter_change {
                    self.real.cluster.shut_down(*i);
                } else {
                    self.real.cluster.kill(*i);
                }
                Both::same(OperationResult::Done)
            }
            Operation::Forget(i) => {
                self.simulated.forget(*i);
                let dir = &self.real.cluster.members[*i].spec.data_dir;
                // A member that never started has no data.
                let _ = std::fs::remove_dir_all(dir);
                Both::same(OperationResult::Done)
            }
            Operation::Settle => Both::same(OperationResult::Done),
            Operation::HashAt(revision) => self.hash_at(*revision)?,
            other => {
                let leader = self.leader();
                let simulated = self.simulated.run(other, leader);
                let is_answered = simulated != OperationResult::TimedOut;
                let real = self.real.run(other, leader, is_answered);
                Both { simulated, real: normalize(other, real) }
            }
        })
    }

    fn start(&mut self, i: usize, options: &StartOptions) -> Both<OperationResult> {
        // Reap a process that exited on its own.
        self.real.cluster.kill(i);
        let output_before = self.real.output(i).len();
        let simulated = self.simulated.start(i, options);
        self.real.start(i, options);
        let Err(error) = simulated else {
            return Both::same(OperationResult::Done);
        };
        let limit = Instant::now() + AGREEMENT_LIMIT;
        while !self.real.cluster.has_exited(i) && Instant::now() < limit {
            std::thread::sleep(PAUSE);
        }
        let log = self.real.output(i).split_off(output_before);
        let message = error.rsplit(": ").next().unwrap_or_default().to_owned();
        let real = if !self.real.cluster.has_exited(i) {
            OperationResult::Done
        } else if log.contains(&message) {
            OperationResult::Exited(error.clone())
        } else {
            OperationResult::Exited(self.real.cluster.log(i))
        };
        Both { simulated: OperationResult::Exited(error), real }
    }

    fn rebase_revisions(&mut self) {
        let newest = |probes: Vec<MemberProbe>| statuses(&probes).map(|(_, s)| s.revision).max();
        let real = newest(self.real.probes(None)).unwrap_or(0);
        let simulated = newest(self.simulated.probes(None)).unwrap_or(0);
        self.base_revisions = Both { simulated, real };
    }

    fn hash_at(&mut self, revision: i64) -> Result<Both<OperationResult>, Difference> {
        let hashes = |probes: &[MemberProbe]| -> Vec<Option<u32>> {
            let hash = |p: &MemberProbe| match p {
                MemberProbe::Serving(status) => status.hash.map(|h| h.hash),
                MemberProbe::Silent { .. } => None,
            };
            probes.iter().map(hash).collect()
        };
        let real = hashes(&self.real.probes(Some(revision + self.base_revisions.real)));
        let simulated =
            hashes(&self.simulated.probes(Some(revision + self.base_revisions.simulated)));
        let known = self.hashes.entry(revision).or_default();
        for (real, simulated) in real.iter().zip(&simulated) {
            if let (Some(real), Some(simulated)) = (*real, *simulated) {
                known.push(Both { simulated, real });
            }
        }
        // Two hashes are either equal in both clusters, or different in both.
        let alike =
            |a: &Both<u32>, b: &Both<u32>| (a.simulated == b.simulated) == (a.real == b.real);
        if !known.iter().all(|a| known.iter().all(|b| alike(a, b))) {
            let known = known.clone();
            return Err(self.difference("hashes at a revision agree", &simulated, &known));
        }
        let result = |hashes: &[Option<u32>]| {
            OperationResult::Hashes(hashes.iter().map(|h| h.map(|_| 1)).collect())
        };
        Ok(Both { simulated: result(&simulated), real: result(&real) })
    }
}
