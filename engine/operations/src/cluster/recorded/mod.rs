//! Records what real hosts and members answer, and gives the same answers later without them.

mod answers;
mod probes;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock};

use runbook_etcd::CertificateFiles;
use runbook_model::action::Outcome;
use runbook_model::auth::{AuthFacts, AuthState, Logins};
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::data::KeyEvidence;
use runbook_model::facts::{HostError, HostFacts, LockFacts, ProbeRequest, sha256};
use runbook_model::host::{Connection, HostName, MemberSpec};
use runbook_model::key_restore::{ComparedKeys, KeyQuery, KeysProblem};
use runbook_model::leases::Leases;
use runbook_model::peer_tls::{PeerCheck, RefusedCertificate};
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::stored::{DiskQuery, Found, Search, StoredData, StoredDatabase};
use runbook_model::view::SnapshotFacts;
use runbook_model::vitals::Sample;
use runbook_run::world::{
    DatabasePair, JournalUpdate, KeptHistory, KeptRun, Observe, Order, Progress, SearchPlace,
    World, WriteError, async_trait,
};
use runbook_world::RealWorld;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc::UnboundedSender;

pub use self::answers::Answers;
use crate::context::Context;
use crate::context::threads::lock;

/// One cluster in one state.
pub struct Recording {
    /// The argument of `tests/lab/record`.
    pub layout: &'static str,
    /// Whether the real hosts are asked, and their answers are added.
    pub is_live: bool,
    pub answers: Mutex<Answers>,
}

impl Recording {
    /// Makes all operations with this context use the recording.
    pub fn attach(self: &Arc<Self>, context: &Context) {
        context.shared::<Attached>().get_or_init(|| self.clone());
    }

    fn from_context(context: &Context) -> Arc<Self> {
        let attached = context.shared::<Attached>().get().cloned();
        attached.expect("a test of this crate needs a recording to reach hosts")
    }

    fn lacks(&self, question: &str) -> ! {
        panic!(
            "the recording has no answer to `{question}`; if that question is meant to be new, run `tests/lab/record {}`",
            self.layout
        )
    }

    fn keep<T: Serialize + DeserializeOwned>(&self, question: String, answer: T) -> T {
        let json = serde_json::to_value(&answer).unwrap();
        lock(&self.answers).calls.insert(question, json);
        answer
    }

    fn recall<T: DeserializeOwned>(&self, question: &str) -> T {
        let json = lock(&self.answers).calls.get(question).cloned();
        let answer = json.and_then(|json| serde_json::from_value(json).ok());
        answer.unwrap_or_else(|| self.lacks(question))
    }
}

type Attached = OnceLock<Arc<Recording>>;

/// A replay has no connections, so it can't reach a host by mistake, and needs no ssh or kubectl.
pub fn unless_replayed(
    mut connections: BTreeMap<HostName, Connection>,
    context: &Context,
) -> BTreeMap<HostName, Connection> {
    if context.shared::<Attached>().get().is_some_and(|recording| !recording.is_live) {
        connections.clear();
    }
    connections
}

/// Even in a replay, the real world reads this machine's files.
pub struct RecordedWorld {
    real: RealWorld,
    members: BTreeMap<HostName, MemberSpec>,
    recording: Arc<Recording>,
}

impl RecordedWorld {
    pub fn new(real: RealWorld, context: &Context) -> Self {
        let recording = Recording::from_context(context);
        let members = real.settings().members.clone();
        Self { real, members, recording }
    }

    pub fn with_members(&self, members: BTreeMap<HostName, MemberSpec>) -> Self {
        Self {
            real: self.real.with_members(members.clone()),
            members,
            recording: self.recording.clone(),
        }
    }

    pub async fn find_client_certificate(
        &self,
        spec: &MemberSpec,
        candidates: Vec<CertificateFiles>,
    ) -> Result<Option<CertificateFiles>, HostError> {
        let paths: Vec<_> = candidates.iter().map(|files| &*files.cert).collect();
        let question = format!("{}: client certificate among {paths:?}", spec.host);
        let ask = self.real.find_client_certificate(spec, candidates);
        self.answer(question, ask).await
    }

    fn answer<T: Serialize + DeserializeOwned>(
        &self,
        question: String,
        ask: impl Future<Output = T>,
    ) -> impl Future<Output = T> {
        // The real futures are too large for a test's stack.
        let ask = Box::pin(ask);
        async move {
            if self.recording.is_live {
                self.recording.keep(question, ask.await)
            } else {
                self.recording.recall(&question)
            }
        }
    }

    fn answer_now<T: Serialize + DeserializeOwned>(
        &self,
        question: String,
        ask: impl FnOnce() -> T,
    ) -> T {
        if self.recording.is_live {
            self.recording.keep(question, ask())
        } else {
            self.recording.recall(&question)
        }
    }
}

/// Discovery tries other URLs and certificates, and gets other answers with them.
fn member_name(spec: &MemberSpec) -> String {
    let certificate = spec.client_cert.as_ref();
    let with = certificate.map_or_else(String::new, |path| format!(" with {path}"));
    let or_plain = if spec.switches_to_tls { " or http" } else { "" };
    format!("{} at {}{or_plain}{with}", spec.host, spec.client_url())
}

fn place_name(place: &SearchPlace) -> String {
    match place {
        SearchPlace::Member(spec) => member_name(spec),
        SearchPlace::Disk(spec) => format!("{}:{}", spec.host, spec.data_dir),
        SearchPlace::File(path) => path.clone(),
    }
}

#[async_trait]
impl Observe for RecordedWorld {
    async fn probe(&self, host: &HostName, request: &ProbeRequest) -> Result<HostFacts, HostError> {
        let data_dir = self.members.get(host).map_or("", |spec| &spec.data_dir);
        if self.recording.is_live {
            let answer = Box::pin(self.real.probe(host, request)).await;
            let hosts = &mut lock(&self.recording.answers).hosts;
            let probes = hosts.entry(host.clone()).or_default();
            probes.add(request, data_dir, &answer);
            return answer;
        }
        let hosts = &mut lock(&self.recording.answers).hosts;
        let probes = hosts.entry(host.clone()).or_default();
        if let Some(question) = probes.unanswered(request) {
            self.recording.lacks(&format!("{host}: {question}"));
        }
        probes.answer(request, data_dir)
    }

    async fn member(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        let hash = query.hash_at.map(|revision| format!(", hash at {revision}"));
        let question = format!("{}: status{}", member_name(spec), hash.unwrap_or_default());
        self.answer(question, self.real.member(spec, query)).await
    }

    async fn sample(&self, spec: &MemberSpec, limit_ms: u64) -> Option<Sample> {
        let question = format!("{}: sample within {limit_ms} ms", member_name(spec));
        let ask = self.real.sample(spec, limit_ms);
        self.answer(question, ask).await
    }

    fn refusal(&self, check: &PeerCheck<'_>) -> Option<RefusedCertificate> {
        runbook_pki::peer_refusal(check, self.now_ms() / 1000)
    }

    fn client_not_after(&self, spec: &MemberSpec) -> Option<i64> {
        let question = format!("{}: client's expiry", member_name(spec));
        self.answer_now(question, || self.real.client_not_after(spec))
    }

    fn client_name(&self, spec: &MemberSpec) -> Option<String> {
        let question = format!("{}: client's name", member_name(spec));
        self.answer_now(question, || self.real.client_name(spec))
    }

    async fn stored_data(&self, spec: &MemberSpec, query: DiskQuery) -> Result<StoredData, String> {
        let question = format!("{}:{}: {query:?}", spec.host, spec.data_dir);
        let ask = self.real.stored_data(spec, query);
        self.answer(question, ask).await
    }

    async fn snapshot_data(&self, path: &str) -> Option<StoredDatabase> {
        self.real.snapshot_data(path).await
    }

    async fn leases(&self, place: &SearchPlace) -> Option<Leases> {
        unimplemented!("recording the leases of {}", place_name(place))
    }

    async fn search(&self, place: &SearchPlace, search: Search) -> Option<Found> {
        if matches!(place, SearchPlace::File(_)) {
            return Box::pin(self.real.search(place, search)).await;
        }
        let digest = sha256(format!("{search:?}").as_bytes());
        let question = format!("{}: search {digest:.8}", place_name(place));
        self.answer(question, self.real.search(place, search)).await
    }

    async fn compare_databases(&self, pairs: &[DatabasePair]) -> Vec<Result<KeyEvidence, String>> {
        let name = |pair: &DatabasePair| (place_name(&pair.later), place_name(&pair.earlier));
        let question = format!("compare {:?}", pairs.iter().map(name).collect::<Vec<_>>());
        let ask = self.real.compare_databases(pairs);
        self.answer(question, ask).await
    }

    async fn snapshot(&self, path: &SnapshotName, sha256: Option<&str>) -> SnapshotFacts {
        self.real.snapshot(path, sha256).await
    }

    async fn keys(
        &self,
        query: &KeyQuery,
        members: &[MemberSpec],
    ) -> Result<ComparedKeys, KeysProblem> {
        let KeyQuery { prefix, is_exact, snapshot, revision } = query;
        let more = if *is_exact { "" } else { "*" };
        let question = format!("keys {prefix}{more} in {snapshot:?} at {revision:?}");
        self.answer(question, self.real.keys(query, members)).await
    }

    async fn auth(&self, member: &MemberSpec, logins: &Logins) -> Result<AuthFacts, String> {
        let without_users = || AuthFacts { state: AuthState::default(), login: None };
        let ask = async {
            let facts = self.real.auth(member, logins).await?;
            assert_eq!(facts, without_users(), "passwords can't be recorded");
            Ok(())
        };
        let question = format!("{}: has no users", member_name(member));
        self.answer(question, ask).await.map(|()| without_users())
    }

    async fn kept_run(&self, host: &HostName, _: &str, run: &str) -> Result<KeptRun, HostError> {
        unimplemented!("recording the journal of {run} on {host}")
    }

    async fn kept_history(&self, host: &HostName, cluster: &str) -> Result<KeptHistory, HostError> {
        let ask = async {
            let history = self.real.kept_history(host, cluster).await?;
            Ok::<_, HostError>((history.files, history.unreadable))
        };
        let question = format!("{host}: history of {cluster}");
        let (files, unreadable) = self.answer(question, ask).await?;
        Ok(KeptHistory { files, unreadable })
    }

    fn now_ms(&self) -> i64 {
        lock(&self.recording.answers).time_s * 1000
    }

    async fn sleep(&self, ms: u64) {
        if self.recording.is_live {
            self.real.sleep(ms).await;
        }
    }
}

fn never_called() -> ! {
    panic!("diagnosing and planning must change nothing")
}

#[async_trait]
impl World for RecordedWorld {
    async fn apply(
        &self,
        _: &HostName,
        _: Order,
        _: UnboundedSender<Progress>,
    ) -> Result<Vec<Outcome>, HostError> {
        never_called()
    }

    async fn lock(
        &self,
        _: &HostName,
        _: &str,
        _: &LockFacts,
        _: &JournalUpdate,
    ) -> Result<Result<(), LockFacts>, HostError> {
        never_called()
    }

    async fn keep_journal(
        &self,
        _: &HostName,
        _: &str,
        _: &str,
        _: &JournalUpdate,
    ) -> Result<(), HostError> {
        never_called()
    }

    async fn unlock(&self, _: &HostName, _: &str, _: &str, _: u32) -> Result<(), HostError> {
        never_called()
    }

    async fn empty_write(&self, _: &MemberSpec) -> Result<(), WriteError> {
        never_called()
    }

    async fn write_probe(&self, _: &[MemberSpec]) -> Result<String, String> {
        never_called()
    }
}
