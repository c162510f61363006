//! Reads hosts, members, snapshot files and the clock.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use runbook_backups::{describe_file, leases_in_file, search_file};
use runbook_host::{
    ContainerQuery, KnownTools, NamedFiles, PassedTests, ProbeAnswers, ProbedMember, ProgramContext,
};
use runbook_model::auth::{AuthFacts, Logins};
use runbook_model::cluster::{ClusterView, MemberProbe, MemberQuery, SilentCause};
use runbook_model::data::{
    CopyQuery, Donors, FileContent, FoundPath, KeyEvidence, Salvaged, SearchResult,
};
use runbook_model::facts::{HostError, HostFacts, ProbeRequest};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::hostless::PeerReport;
use runbook_model::inspection::{TestAnswers, TestRequest};
use runbook_model::key_restore::{ComparedKeys, KeyQuery, KeysProblem};
use runbook_model::leases::Leases;
use runbook_model::peer_tls::{PeerCheck, RefusedCertificate};
use runbook_model::program::TIME_LIMIT_S;
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::stored::{DiskQuery, Found, Search, StoredData, StoredDatabase};
use runbook_model::view::SnapshotFacts;
use runbook_model::vitals::{ClientTrial, Sample};
use runbook_model::votes::{VoteReading, Votes};
use runbook_run::world::{DatabasePair, KeptHistory, KeptRun, Observe, SearchPlace, async_trait};

use super::exchange::garbled;
use crate::debug_log;
use crate::etcd::member_probe;
use crate::frame::{self, FrameReader};
use crate::real::apply::receipt::connection_error;
use crate::real::etcdctl::finish_programs;
use crate::real::snapshots::snapshot::snapshot_facts;
use crate::real::world::RealWorld;
use crate::transport::{Link, LinkError};

/// Seconds that a host gets to download its package lists.
const PACKAGE_LISTS_S: u64 = 300;

/// From the engines to a unit, its script, its image and volumes, a configuration file, and the tools.
const MOST_PROBES: usize = 8;

#[async_trait]
impl Observe for RealWorld {
    async fn probe(&self, host: &HostName, request: &ProbeRequest) -> Result<HostFacts, HostError> {
        if host.is_here() {
            return Box::pin(crate::real::local_shell::probe(&request.programs)).await;
        }
        let began = Instant::now();
        let answer = self.state.access(host)?.probe(self, request).await;
        self.log("probe", began, || debug_log::host_facts(host, &answer));

        let mut facts = answer?;
        finish_programs(&mut facts, self.login_for(host, request).as_ref());
        if let Some(spec) = self.specs.get(host) {
            facts.ignore_other_files_in_data_dir(spec);
            self.state.seen_members.record(spec, &facts);
        }
        Ok(facts)
    }

    async fn member(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        let began = Instant::now();
        let probe = match self.state.access(&spec.host) {
            Ok(access) => access.member(self, spec, query).await,
            // Its port may be reachable although the run has no connection to its host.
            Err(_) => Box::pin(self.member_on_host(spec, query)).await,
        };
        self.log("member", began, || debug_log::member(&spec.host, &probe));
        probe
    }

    async fn outsider(&self, spec: &MemberSpec, query: MemberQuery) -> Option<MemberProbe> {
        // A route that fails for this member says nothing about the route to the host's own member.
        let routes = self.members.routes().without_experience();
        let credentials = self.members.credentials_for_outsider(spec).ok()?;
        Some(Box::pin(member_probe(&routes, spec, &credentials, query)).await)
    }

    async fn answers_peers(&self, spec: &MemberSpec) -> bool {
        self.members.answers_peers(spec).await
    }

    async fn votes(&self, cluster: &ClusterView, reading: VoteReading) -> Votes {
        self.read_votes(cluster, reading).await
    }

    fn can_test_members(&self) -> bool {
        true
    }

    async fn test_member(
        &self,
        host: &HostName,
        request: &TestRequest,
    ) -> Result<TestAnswers, HostError> {
        let passed = self.state.passed_tests.get(host);
        let compile = |nonce: &str, passed: Option<&PassedTests>| {
            runbook_host::member_tests(&self.context(nonce, host, "", ""), request, passed)
                .map_err(|error| garbled(host, error))
        };
        let without_passed = |nonce: &str| compile(nonce, passed.as_ref());
        let mut frames = self.exchange(host, &without_passed).await?;
        if runbook_host::are_passed_tests_outdated(&frames) {
            frames = self.exchange(host, &|nonce| compile(nonce, None)).await?;
        }
        let answers = runbook_host::test_answers(request, &frames);
        let passed = PassedTests::from_answers(request, &answers, &frames);
        self.state.passed_tests.set(host, passed);
        Ok(answers)
    }

    async fn peer_report(&self, spec: &MemberSpec) -> PeerReport {
        // A sample also has a read, whose time doesn't matter here.
        let sample = Box::pin(self.members.sample(spec, 1_000)).await;
        match sample.metrics {
            Ok(metrics) => PeerReport::Read {
                connected: metrics.connected_peers,
                disconnected: metrics.lost_peers,
            },
            Err(why) => PeerReport::Unreadable { why },
        }
    }

    async fn sample(&self, spec: &MemberSpec, limit_ms: u64) -> Option<Sample> {
        Some(self.members.sample(spec, limit_ms).await)
    }

    fn refusal(&self, check: &PeerCheck<'_>) -> Option<RefusedCertificate> {
        runbook_pki::peer_refusal(check, now_ms() / 1000)
    }

    async fn stored_data(&self, spec: &MemberSpec, query: DiskQuery) -> Result<StoredData, String> {
        Box::pin(self.read_disk(spec, query)).await.map_err(|error| error.to_string())
    }

    async fn search_copies(&self, host: &HostName, query: &CopyQuery) -> SearchResult {
        Box::pin(self.search_host(host, query)).await
    }

    async fn found_file(&self, host: &HostName, found: &FoundPath, is_whole: bool) -> FileContent {
        self.read_host_file(host, found, is_whole).await
    }

    async fn snapshot_data(&self, path: &str) -> Option<StoredDatabase> {
        self.with_snapshot(path, describe_file).await
    }

    async fn salvage(
        &self,
        spec: &MemberSpec,
        donors: &Donors,
    ) -> Option<Result<Salvaged, String>> {
        let found = Box::pin(self.salvage_member(spec, donors)).await;
        Some(found.map(Salvaged::from).map_err(|error| error.to_string()))
    }

    async fn leases(&self, place: &SearchPlace) -> Option<Leases> {
        let file = Box::pin(self.fetch_database(place)).await.ok()?;
        tokio::task::spawn_blocking(|| leases_in_file(file)).await.ok()?
    }

    async fn search(&self, place: &SearchPlace, search: Search) -> Option<Found> {
        match place {
            SearchPlace::Member(spec) => Box::pin(self.members.search(spec, &search.writes)).await,
            SearchPlace::Disk(spec) => {
                let fetched = self.state.settings.fetched_databases.last(spec).await?;
                let file = fetched.readable().await;
                let found = tokio::task::spawn_blocking(move || search_file(&file.path(), &search));
                found.await.ok()?
            }
            SearchPlace::File(path) => {
                self.with_snapshot(path, move |file| search_file(file, &search)).await
            }
        }
    }

    async fn compare_databases(&self, pairs: &[DatabasePair]) -> Vec<Result<KeyEvidence, String>> {
        Box::pin(self.compare_pairs(pairs)).await
    }

    fn client_not_after(&self, spec: &MemberSpec) -> Option<i64> {
        self.members.credentials(spec).ok()?.client_not_after()
    }

    fn client_name(&self, spec: &MemberSpec) -> Option<String> {
        self.members.credentials(spec).ok()?.client_name()
    }

    fn known_secrets(&self) -> runbook_model::secret::KnownSecrets {
        self.mask().0
    }

    async fn snapshot(&self, path: &SnapshotName, sha256: Option<&str>) -> SnapshotFacts {
        let file = path.clone();
        let expected = sha256.map(str::to_owned);
        // Hashing a large file would block the async threads.
        let state = Arc::clone(&self.state);
        // The members' probes report a password file that can't be read.
        let user = self.specs.values().find_map(|spec| self.members.user(spec).ok()?);
        let read = move || {
            let unpacked = &state.snapshots;
            let settings = &state.settings;
            snapshot_facts(&file, expected.as_deref(), unpacked, settings, user.as_ref())
        };
        tokio::task::spawn_blocking(read).await.unwrap_or_else(|error| SnapshotFacts {
            refused: vec![format!("reading it failed: {error}")],
            ..SnapshotFacts::default()
        })
    }

    async fn keys(
        &self,
        query: &KeyQuery,
        members: &[MemberSpec],
    ) -> Result<ComparedKeys, KeysProblem> {
        self.compare_keys(query, members).await
    }

    async fn auth(&self, member: &MemberSpec, logins: &Logins) -> Result<AuthFacts, String> {
        self.members.auth(member, logins).await
    }

    async fn kept_run(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
    ) -> Result<KeptRun, HostError> {
        self.state.access(host)?.kept_run(self, cluster, run).await
    }

    async fn kept_history(&self, host: &HostName, cluster: &str) -> Result<KeptHistory, HostError> {
        self.state.access(host)?.kept_history(self, cluster).await
    }

    fn quorum_poll_ms(&self) -> Option<u64> {
        Some(150)
    }

    fn now_ms(&self) -> i64 {
        now_ms()
    }

    async fn sleep(&self, ms: u64) {
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }
}

impl RealWorld {
    pub async fn try_as_client(&self, spec: &MemberSpec, may_write: bool) -> ClientTrial {
        self.members.try_as_client(spec, may_write).await
    }

    pub(crate) async fn probe_by_shell(
        &self,
        link: &Link,
        request: &ProbeRequest,
    ) -> Result<HostFacts, HostError> {
        let programs_s = TIME_LIMIT_S * request.programs.len() as u64;
        let limit_s = self.state.settings.probe_timeout_s
            + programs_s
            + u64::from(request.fresh_packages) * PACKAGE_LISTS_S;
        // Probing twice does no harm, so it's retried after a lost connection.
        let with_retry = async {
            let facts = link.with_retry(|| self.probe_fully(link, request)).await?;
            match request.with_api_server_files(&facts) {
                Some(request) => self.probe_fully(link, &request).await,
                None => Ok(facts),
            }
        };
        link.within(limit_s, Box::pin(with_retry)).await
    }

    pub(crate) async fn member_on_host(
        &self,
        spec: &MemberSpec,
        query: MemberQuery,
    ) -> MemberProbe {
        // Every command observes the members before it does anything else with them.
        match self.get_credentials(spec).await {
            Ok(()) => tokio::select! {
                probe = self.members.probe_among(&self.specs, spec, query) => {
                    self.state.leaderless.lock().await.remove(&spec.host);
                    probe
                }
                Some(probe) = Box::pin(self.await_leaderless(spec)) => probe,
            },
            Err(error) => {
                MemberProbe::Silent { cause: SilentCause::NoCertificate, detail: error.to_string() }
            }
        }
    }

    /// Asks the host of a slow member whether it waits for a leader. Otherwise each look at a cluster
    /// after a power cut would take the whole timeout.
    async fn await_leaderless(&self, spec: &MemberSpec) -> Option<MemberProbe> {
        let was_leaderless = self.state.leaderless.lock().await.contains(&spec.host);
        let first_ms = if was_leaderless { 200 } else { 1_000 };
        for pause_ms in [first_ms, 1_000, 1_000] {
            self.sleep(pause_ms).await;
            // A task goes on if the member answers first. A cancelled probe would lose its shell.
            let world = self.clone();
            let host = spec.host.clone();
            let request = spec.leaderless_probe();
            let probe = tokio::spawn(async move { world.probe(&host, &request).await });
            let facts = match probe.await {
                Ok(facts) => facts.ok()?,
                // A panic in a probe is a bug in runbook: don't hide it.
                Err(error) => std::panic::resume_unwind(error.try_into_panic().ok()?),
            };
            if let Some(probe) = spec.if_leaderless(&facts) {
                self.state.leaderless.lock().await.insert(spec.host.clone());
                return Some(probe);
            }
        }
        None
    }

    /// Repeats the probe until it has read all that the member's container, units and scripts refer to.
    async fn probe_fully(
        &self,
        link: &Link,
        request: &ProbeRequest,
    ) -> Result<HostFacts, HostError> {
        let host = link.host();
        let mut asked = self.state.containers.lock().await.get(host).cloned().flatten();
        let known = self.state.named_files.lock().await.get(host).cloned();
        let mut named = known.unwrap_or_default();
        for _ in 0..MOST_PROBES {
            let member = self.specs.get(host).map(|spec| ProbedMember {
                spec,
                is_alone: self.specs.len() == 1,
                containers: asked.as_ref(),
            });
            let member = member.filter(|member| member.matters_for(request));
            let (now_named, (facts, tools, needed)) =
                self.probe_once(link, request, member, &named).await?;
            let has_unread_files = now_named != named;
            if has_unread_files {
                named = now_named;
                self.state.named_files.lock().await.insert(host.clone(), named.clone());
            }
            if member.is_some() && needed != asked {
                self.state.containers.lock().await.insert(host.clone(), needed.clone());
                asked = needed;
                continue;
            }
            if has_unread_files {
                continue;
            }
            let mut systems = self.state.systems.lock().await;
            systems.entry(host.clone()).or_default().learn(&facts);
            if request.tools {
                self.state.tools.set(host, tools);
            }
            return Ok(facts);
        }
        Err(HostError::Garbled {
            host: host.clone(),
            detail: "its containers, units or scripts keep changing".to_owned(),
        })
    }

    async fn probe_once(
        &self,
        link: &Link,
        request: &ProbeRequest,
        member: Option<ProbedMember<'_>>,
        named: &NamedFiles,
    ) -> Result<(NamedFiles, (HostFacts, KnownTools, Option<ContainerQuery>)), HostError> {
        let host = link.host();
        let garbled = |detail: String| HostError::Garbled { host: host.clone(), detail };
        let known_tools = self.state.tools.get(host).unwrap_or_default();
        let nonce = frame::nonce().map_err(|e| garbled(e.to_string()))?;
        let cluster = request.cluster.as_deref().unwrap_or("");
        let login = self.login_for(host, request);
        let context = ProgramContext {
            etcd_login: login.as_ref(),
            ..self.context(&nonce, host, cluster, "")
        };
        let system = self.state.systems.lock().await.get(host).cloned().unwrap_or_default();
        let program = runbook_host::probe(&context, request, member, &known_tools, &system, named)
            .map_err(|e| garbled(e.to_string()))?;
        // Connect first, so that connecting doesn't count as a clock difference.
        link.connect().await?;
        let began_ms = now_ms();
        let mut channel = match link.run(&program).await {
            Ok(channel) => channel,
            Err(LinkError::NotSent(error)) => return Err(error),
            Err(LinkError::Lost(detail)) => return Err(garbled(detail)),
        };
        let mut answers = ProbeAnswers::new(request, member);
        let mut clock_ms = began_ms;
        let mut frames = FrameReader::new(&mut channel.output, &nonce);
        while let Some(frame) = frames.next().await {
            if frame.tag() == "clock" {
                clock_ms = now_ms();
            }
            answers.read(&frame, &known_tools);
            if answers.is_complete() {
                drop(frames);
                link.release(channel);
                let mut filters = self.state.log_filters.lock().await;
                answers.redact_logs(filters.entry(host.clone()).or_default());
                return Ok((answers.named_files(named), answers.finish(began_ms, clock_ms)));
            }
        }
        let noise = frames.noise();
        drop(frames);
        Err(connection_error(link, &mut channel, &noise).await)
    }
}

/// Milliseconds since the epoch.
pub(crate) fn now_ms() -> i64 {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(since_epoch.as_millis()).unwrap_or(i64::MAX)
}
