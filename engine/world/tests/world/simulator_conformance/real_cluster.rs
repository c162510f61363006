//! Runs operations on real members.

use std::future::Future;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use etcd_client::{
    AlarmAction, AlarmOptions, AlarmType, Client, CompactionOptions, Error, MemberAddOptions,
};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_run::{ChangeError, ChangeTarget};
use runbook_world::etcd::{CredentialFiles, Members, NoForward};

use super::observation::MemberNames;
use super::operations::{
    LARGE_VALUE, Operation, OperationResult, StartOptions, VALUE_SIZES, at_port,
};
use crate::etcd::TestCluster;

/// Timeout for calls that aren't answered, according to the simulator.
const UNANSWERED_LIMIT: Duration = Duration::from_millis(900);
/// Timeout for all other calls.
const CALL_LIMIT: Duration = Duration::from_secs(20);
/// Timeout for reading a member's state.
const PROBE_LIMIT_MS: u64 = 1_000;

pub struct RealCluster {
    pub cluster: TestCluster,
    pub names: MemberNames,
    members: Arc<Members<NoForward>>,
    runtime: tokio::runtime::Runtime,
}

async fn within<T>(
    limit: Duration,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<T, OperationResult> {
    match tokio::time::timeout(limit, call).await {
        Ok(Ok(answer)) => Ok(answer),
        Ok(Err(Error::GRpcStatus(status))) => {
            Err(OperationResult::Refused(status.message().to_owned()))
        }
        Ok(Err(other)) => panic!("{other}"),
        Err(_) => Err(OperationResult::TimedOut),
    }
}

impl RealCluster {
    pub fn new(cluster: TestCluster) -> Self {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        Self {
            cluster,
            names: MemberNames::default(),
            members: Arc::new(Members::new(NoForward, CredentialFiles::default())),
            runtime: runtime.unwrap(),
        }
    }

    /// Reads all members at the same time.
    pub fn probes(&mut self, hash_at: Option<i64>) -> Vec<MemberProbe> {
        let query = MemberQuery { hash_at, hash_up_to: None, timeout_ms: PROBE_LIMIT_MS };
        let specs = self.cluster.specs();
        let probes = self.runtime.block_on(async {
            let mut tasks = Vec::new();
            for spec in specs.clone() {
                let members = Arc::clone(&self.members);
                tasks.push(tokio::spawn(async move { members.probe(&spec, query).await }));
            }
            let mut probes = Vec::new();
            for task in tasks {
                probes.push(task.await.unwrap());
            }
            probes
        });
        self.names.learn(&specs, &probes);
        probes
    }

    /// Everything that a member has printed so far.
    pub fn output(&self, i: usize) -> String {
        let name = format!("{}.log", self.cluster.members[i].spec.name);
        let output = std::fs::read(self.cluster.dir.path().join(name));
        String::from_utf8_lossy(&output.unwrap_or_default()).into_owned()
    }

    fn id(&self, i: usize) -> u64 {
        self.names.id(&self.cluster.members[i].spec.name)
    }

    pub fn start(&mut self, i: usize, options: &StartOptions) {
        let specs = self.cluster.specs();
        let pair = |i: &usize| format!("{}={}", specs[*i].name, specs[*i].peer_url());
        let initial: Vec<_> = options.with.iter().map(pair).collect();
        self.cluster.start_member_with(i, options.state, &initial.join(","), options.token);
    }

    /// `is_answered`: whether the simulator says that there is an answer.
    pub fn run(
        &mut self,
        operation: &Operation,
        leader: usize,
        is_answered: bool,
    ) -> OperationResult {
        let limit = if is_answered { CALL_LIMIT } else { UNANSWERED_LIMIT };
        let through = match operation {
            Operation::Put(t, _)
            | Operation::PutLarge(t, _)
            | Operation::Delete(t, _)
            | Operation::Add(t, _, _)
            | Operation::Promote(t, _)
            | Operation::Remove(t, _)
            | Operation::Update(t, _, _)
            | Operation::Compact(t, _)
            | Operation::Defragment(t)
            | Operation::Fill(t)
            | Operation::Disarm(t, _) => *t,
            Operation::MoveLeader(t, _) => t.unwrap_or(leader),
            Operation::Change(t, change) => return self.change(*t, change),
            Operation::Start(..) | Operation::Stop(_) | Operation::Forget(_) => unreachable!(),
            Operation::HashAt(_) | Operation::Settle => unreachable!(),
            Operation::Save(i) => return self.save(*i),
            Operation::Restore(i, token) => return self.restore(*i, token),
        };
        let spec = self.cluster.members[through].spec.clone();
        let members = Arc::clone(&self.members);
        let call = async {
            let credentials = members.credentials(&spec).unwrap();
            let connecting = members.routes().connect(&spec, &credentials, CALL_LIMIT);
            let Ok(connection) = connecting.await else {
                return Err(OperationResult::NotRunning);
            };
            self.call(connection.client(), operation, limit).await
        };
        match self.runtime.block_on(call) {
            Ok(added) => {
                if let (Operation::Add(_, i, _), Some(id)) = (operation, added) {
                    let name = self.cluster.members[*i].spec.name.clone();
                    self.names.know(&name, id);
                }
                OperationResult::Done
            }
            Err(came) => came,
        }
    }

    async fn call(
        &self,
        mut client: Client,
        operation: &Operation,
        limit: Duration,
    ) -> Result<Option<u64>, OperationResult> {
        match operation {
            Operation::Put(_, key) => {
                let put = client.put(key.as_str(), "a value", None);
                within(limit, put).await?;
            }
            Operation::PutLarge(_, key) => {
                let put = client.put(key.as_str(), "7".repeat(LARGE_VALUE), None);
                within(limit, put).await?;
            }
            Operation::Delete(_, key) => {
                within(limit, client.delete(key.as_str(), None)).await?;
            }
            Operation::Add(_, i, learner) => {
                let options = MemberAddOptions::new();
                let options = if *learner { options.with_is_learner() } else { options };
                let urls = [self.cluster.members[*i].spec.peer_url()];
                let added = within(limit, client.member_add(urls, Some(options))).await?;
                return Ok(added.member().map(|m| m.id()));
            }
            Operation::Promote(_, i) => {
                within(limit, client.member_promote(self.id(*i))).await?;
            }
            Operation::Remove(_, i) => {
                within(limit, client.member_remove(self.id(*i))).await?;
            }
            Operation::Update(_, i, port) => {
                let urls = [at_port(&self.cluster.members[*i].spec, *port)];
                within(limit, client.member_update(self.id(*i), urls)).await?;
            }
            Operation::MoveLeader(_, to) => {
                within(limit, client.move_leader(self.id(*to))).await?;
            }
            Operation::Compact(_, before) => {
                let status = within(limit, client.status()).await?;
                let revision = status.header().map_or(0, |h| h.revision()) - before;
                let options = CompactionOptions::new().with_physical();
                within(limit, client.compact(revision, Some(options))).await?;
            }
            Operation::Defragment(_) => {
                within(limit, client.defragment()).await?;
            }
            Operation::Fill(t) => return self.fill(client, *t).await,
            Operation::Disarm(_, i) => {
                self.disarm(&mut client, *i, limit).await?;
            }
            _ => unreachable!(),
        }
        Ok(None)
    }

    async fn fill(
        &self,
        mut client: Client,
        through: usize,
    ) -> Result<Option<u64>, OperationResult> {
        let mut last = Ok(None);
        for size in VALUE_SIZES {
            self.disarm(&mut client, through, CALL_LIMIT).await?;
            last = Ok(None);
            while last.is_ok() {
                let value = "7".repeat(size);
                last = within(CALL_LIMIT, client.put("large", value, None)).await.map(|_| None);
            }
        }
        last
    }

    async fn disarm(
        &self,
        client: &mut Client,
        i: usize,
        limit: Duration,
    ) -> Result<(), OperationResult> {
        let mut options = AlarmOptions::new();
        options.with_member(self.id(i));
        let off = AlarmAction::Deactivate;
        let kind = AlarmType::Nospace;
        within(limit, client.alarm(off, kind, Some(options))).await?;
        Ok(())
    }

    fn snapshot(&self) -> std::path::PathBuf {
        self.cluster.dir.path().join("saved.db")
    }

    fn save(&mut self, i: usize) -> OperationResult {
        let _ = std::fs::remove_file(self.snapshot());
        let path = self.snapshot().display().to_string();
        self.cluster.etcdctl(i, &["snapshot", "save", &path]);
        let options = runbook_snapshot::InspectOptions {
            hash_kv: true,
            ..runbook_snapshot::InspectOptions::default()
        };
        let report = runbook_snapshot::inspect(&self.snapshot(), &options).unwrap();
        assert!(report.verdict.reasons().is_empty());
        let saved = report.database.unwrap();
        let MemberProbe::Serving(status) = self.probes(Some(saved.revision)).swap_remove(i) else {
            return OperationResult::NotRunning;
        };
        let matches =
            |h: runbook_model::cluster::HashKv| saved.hash_kv.is_some_and(|k| k.hash == h.hash);
        OperationResult::Saved(saved.revision, status.hash.is_some_and(matches))
    }

    fn restore(&mut self, i: usize, token: &str) -> OperationResult {
        let spec = self.cluster.members[i].spec.clone();
        let path = self.snapshot().display().to_string();
        let initial = format!("{}={}", spec.name, spec.peer_url());
        let dir = spec.data_dir.clone();
        let url = spec.peer_url();
        // 3.4 has no etcdutl, and since 3.6, etcdctl can't restore.
        let tools = ["etcdutl", "etcdctl"].map(|name| self.cluster.bin.join(name));
        let out = Command::new(tools.iter().find(|tool| tool.exists()).unwrap())
            .args(["snapshot", "restore", &path, "--name", &spec.name])
            .args(["--data-dir", &dir, "--initial-cluster", &initial])
            .args(["--initial-cluster-token", token])
            .args(["--initial-advertise-peer-urls", &url])
            .output()
            .unwrap();
        assert!(out.status.success(), "{out:?}");
        OperationResult::Done
    }

    /// Makes a planned change with the same code as a run.
    fn change(&mut self, through: usize, change: &ClusterChange) -> OperationResult {
        let specs = self.cluster.specs();
        let specs = specs.into_iter().map(|s| (s.host.clone(), s)).collect();
        let through = [self.cluster.members[through].spec.host.clone()];
        let changed = self.runtime.block_on(async {
            let target = ChangeTarget {
                id: None,
                through: &through,
                deadline: tokio::time::Instant::now() + CALL_LIMIT,
            };
            self.members.change(&specs, target, change).await
        });
        match changed {
            Ok(changed) => OperationResult::Changed(changed),
            Err(ChangeError::Unknown { .. }) => OperationResult::TimedOut,
            Err(error) => OperationResult::Refused(error.to_string()),
        }
    }
}
