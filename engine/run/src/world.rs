//! What a run needs from the outside. `engine/world` is the real implementation; a simulator is
//! another.
//!
//! Reading and writing are separate traits: `check`, `plan`, `--dry-run` and `status` get an
//! [`Observe`], so they can't change anything.
//!
//! Their futures are boxed, so that the executor takes a `dyn World` and is compiled only once.

pub use async_trait::async_trait;
use runbook_model::action::{Action, Outcome};
use runbook_model::auth::{AuthFacts, Logins};
use runbook_model::cluster::{ClusterView, MemberProbe, MemberQuery};
use runbook_model::data::{
    CopyQuery, Donors, FileContent, FoundPath, KeyEvidence, Salvaged, SearchResult,
};
use runbook_model::facts::{HostError, HostFacts, LockFacts, ProbeRequest};
use runbook_model::history::RunSummary;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::hostless::PeerReport;
use runbook_model::inspection::{Answer, TestAnswers, TestRequest};
use runbook_model::key_restore::{ComparedKeys, KeyQuery, KeysProblem, WrittenKeys};
use runbook_model::leases::Leases;
use runbook_model::peer_tls::{PeerCheck, RefusedCertificate};
use runbook_model::precondition::Precondition;
use runbook_model::program_values::ProgramReport;
use runbook_model::secret::KnownSecrets;
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::stored::{DiskQuery, Found, Search, StoredData, StoredDatabase};
use runbook_model::view::SnapshotFacts;
use runbook_model::vitals::Sample;
use runbook_model::votes::{VoteReading, Votes};
use tokio::sync::mpsc::UnboundedSender;

/// Reads hosts, members and the clock.
#[async_trait]
pub trait Observe: Send + Sync + 'static {
    /// Everything that is asked about one host, in one round trip.
    async fn probe(&self, host: &HostName, request: &ProbeRequest) -> Result<HostFacts, HostError>;

    /// Status, member list, alarms (and HashKV if requested) of one member, from that member alone.
    /// Only hashing takes longer than the query's timeout.
    async fn member(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe;

    /// Like [`Self::member`], for a member that the inventory lacks: `spec` has its address, and a
    /// host from which to reach it. None if this world can't ask.
    async fn outsider(&self, _spec: &MemberSpec, _: MemberQuery) -> Option<MemberProbe> {
        None
    }

    /// Whether etcd itself answers at a peer URL, which `spec` has as its client URL.
    async fn answers_peers(&self, _spec: &MemberSpec) -> bool {
        false
    }

    /// Compares the member list with Raft's configuration. Simulated members have the votes that
    /// their list shows.
    async fn votes(&self, _: &ClusterView, _: VoteReading) -> Votes {
        Votes::default()
    }

    /// Simulated and recorded hosts have no processes and files to try things on.
    fn can_test_members(&self) -> bool {
        false
    }

    /// Tries on a host what its running member needs, in one round trip.
    async fn test_member(&self, _: &HostName, _: &TestRequest) -> Result<TestAnswers, HostError> {
        Ok(TestAnswers::default())
    }

    /// Which peers a member is connected to.
    async fn peer_report(&self, _: &MemberSpec) -> PeerReport {
        let why = "they aren't available".to_owned();
        PeerReport::Unreadable { why }
    }

    /// Times a read through Raft, for at most `limit_ms`, and reads the metrics. None if this world
    /// measures nothing.
    async fn sample(&self, _: &MemberSpec, _limit_ms: u64) -> Option<Sample> {
        None
    }

    /// None if the certificate is accepted, or has only expired.
    fn refusal(&self, _: &PeerCheck<'_>) -> Option<RefusedCertificate> {
        None
    }

    /// When this machine's client certificate for the member expires, seconds since the epoch, if
    /// there is one.
    fn client_not_after(&self, _: &MemberSpec) -> Option<i64> {
        None
    }

    /// The common name of that certificate, if there is one.
    fn client_name(&self, _: &MemberSpec) -> Option<String> {
        None
    }

    /// What verdicts must not show of the keys and outputs that they read.
    fn known_secrets(&self) -> KnownSecrets {
        KnownSecrets::default()
    }

    /// Reads a member's database and log from its disk.
    async fn stored_data(&self, spec: &MemberSpec, query: DiskQuery) -> Result<StoredData, String>;

    /// Searches a host for copies of etcd's data. Simulated hosts have none.
    async fn search_copies(&self, _: &HostName, _: &CopyQuery) -> SearchResult {
        SearchResult::default()
    }

    /// Reads a few blocks of a file that the search has found, or all of it.
    async fn found_file(&self, _: &HostName, _: &FoundPath, _is_whole: bool) -> FileContent {
        FileContent::Unreadable("files can't be read here".to_owned())
    }

    /// Where the database in a snapshot or backup ends. None if it can't be read.
    async fn snapshot_data(&self, path: &str) -> Option<StoredDatabase>;

    /// What can be saved of a member's damaged database. Afterwards, the result stands for the member's
    /// disk in searches and comparisons. None in a world whose databases have no pages.
    async fn salvage(
        &self,
        _spec: &MemberSpec,
        _donors: &Donors,
    ) -> Option<Result<Salvaged, String>> {
        None
    }

    /// The leases in a copy of the data. None if they can't be read. Only a world whose snapshots
    /// have leases is asked.
    async fn leases(&self, _place: &SearchPlace) -> Option<Leases> {
        None
    }

    /// None if the copy can't be read.
    async fn search(&self, place: &SearchPlace, search: Search) -> Option<Found>;

    /// Compares all live keys of each pair, or says why it can't. Then it lets go of the databases
    /// that [`Observe::stored_data`] has fetched.
    async fn compare_databases(&self, pairs: &[DatabasePair]) -> Vec<Result<KeyEvidence, String>> {
        vec![Err("keys can't be read here".to_owned()); pairs.len()]
    }

    /// Verifies a snapshot file on the control host.
    async fn snapshot(&self, path: &SnapshotName, sha256: Option<&str>) -> SnapshotFacts;

    /// Reads the keys under a prefix, in a snapshot and through the first of these members that
    /// answers.
    async fn keys(
        &self,
        _query: &KeyQuery,
        _members: &[MemberSpec],
    ) -> Result<ComparedKeys, KeysProblem> {
        Err(KeysProblem::NoAnswer("keys can't be read here".to_owned()))
    }

    /// Reads the users and roles through a member, and tries the passwords of `logins`.
    async fn auth(&self, _member: &MemberSpec, _logins: &Logins) -> Result<AuthFacts, String> {
        Err("users can't be read here".to_owned())
    }

    /// What a host keeps of a run, under whatever names the run knew the cluster and the host.
    async fn kept_run(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
    ) -> Result<KeptRun, HostError>;

    /// What a host remembers of all runs on the cluster's member there.
    async fn kept_history(
        &self,
        _host: &HostName,
        _cluster: &str,
    ) -> Result<KeptHistory, HostError> {
        Ok(KeptHistory::default())
    }

    /// Milliseconds since the epoch: for records and certificates.
    fn now_ms(&self) -> i64;

    /// Milliseconds between the queries that time the end of an outage. None if its length is of no
    /// interest, as in a simulation.
    fn quorum_poll_ms(&self) -> Option<u64> {
        None
    }

    /// Waits on the monotonic clock.
    async fn sleep(&self, ms: u64) -> ();
}

/// A copy of the data in which writes can be looked up.
#[derive(Clone, Debug, PartialEq)]
pub enum SearchPlace {
    /// Through the member's API.
    Member(MemberSpec),
    /// The whole database that [`Observe::stored_data`] has just fetched.
    Disk(MemberSpec),
    /// A snapshot or a backup.
    File(String),
}

/// Two copies whose keys are compared.
#[derive(Clone, Debug)]
pub struct DatabasePair {
    pub later: SearchPlace,
    pub earlier: SearchPlace,
    /// The earlier copy's last write.
    pub revision: i64,
}

/// What a host keeps of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptRun {
    /// Its lock, if it holds one there.
    pub lock: Option<LockFacts>,
    /// When that lock was last touched: seconds since the epoch, by the host's clock.
    pub touched_s: i64,
    /// The host's clock.
    pub now_s: i64,
    /// The highest turn that a process has claimed. None: the run never locked this host, or an
    /// earlier release did.
    pub turn: Option<u32>,
    /// One for each turn.
    pub journals: Vec<KeptJournal>,
    /// The [`journal_id`] that a pod's Lease has. It vouches for a journal that another pod keeps.
    pub journal_id: Option<String>,
}

/// A member's history on its host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptHistory {
    /// One for each name that inventories have given the member. Lines are in the order of writing.
    pub files: Vec<Vec<RunSummary>>,
    /// How many lines can't be read.
    pub unreadable: usize,
}

/// A host's copy of a journal. Nothing in it was checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeptJournal {
    /// On the host, escaped.
    pub path: String,
    pub text: Vec<u8>,
}

/// Which process of a run is speaking, and what the host's copy of its journal may still lack.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JournalUpdate {
    /// The host refuses everything that comes with a lower turn than the highest one it knows.
    pub turn: u32,
    /// Where `text` belongs in this turn's copy, in bytes. Sending it twice does no harm.
    pub offset: usize,
    pub text: String,
    /// A line for the host's history; empty for none.
    pub summary: String,
}

/// A host's part of a step.
#[derive(Clone, Debug, PartialEq)]
pub struct Order {
    pub run: String,
    /// The cluster whose lock this run must hold on the host; otherwise the host refuses the order
    /// (fencing).
    pub cluster: String,
    pub step: usize,
    /// From 1.
    pub attempt: u32,
    /// These are undo actions.
    pub undo: bool,
    /// In order; the first failure ends the order, the rest are `NotStarted`.
    pub actions: Vec<Action>,
    /// Time limit for the whole order, in milliseconds.
    pub timeout_ms: u64,
    /// The path of an uploaded snapshot that a trial verifies next, so the host needn't hash it.
    pub verified_next: Option<String>,
    /// It moves a member's data away while the cluster still lists that member.
    pub empties_listed_member: bool,
    /// The host stores it before it starts the order.
    pub journal: JournalUpdate,
}

/// Progress while an order runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// An action started (index into the order's actions).
    Started(usize),
    /// A line of output, already escaped.
    Line(String),
    /// Bytes done, and total bytes or 0 if that is unknown. The transfer has got further than before.
    Transfer(u64, u64),
    /// For the journal and the run's summary.
    Warning(String),
    /// For the journal: what the `restore-keys` with this index has written.
    KeysWritten(usize, WrittenKeys),
}

/// What a host knows about an order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Receipt {
    /// It was never started here.
    Never,
    /// It is still running.
    Running,
    /// It has ended. [`Outcome::Unknown`]: it was started, but the host doesn't know how it ended
    /// (as after a power cut).
    Ended(Vec<Outcome>),
}

impl Receipt {
    /// The receipt of any order on the control machine, which keeps none.
    pub fn of_here(order: &Order) -> Self {
        let reason = "the process that started this program didn't see it end".to_owned();
        Self::Ended(vec![Outcome::Unknown { reason }; order.actions.len()])
    }
}

/// Why a member didn't commit a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WriteError {
    /// It answered with an error that waiting won't end.
    Refused(String),
    Unanswered(String),
}

/// What to do with the files that a host has renamed because their undo copies didn't fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetAside {
    List,
    Delete,
}

/// Changes hosts.
#[async_trait]
pub trait World: Observe {
    /// Carries out an order on a host, with one outcome per action. The same (run, step, attempt,
    /// undo) is never carried out twice on a host: if there is a receipt, its recorded outcomes are
    /// returned. `Err` means that nothing was started.
    ///
    /// An undo order first waits for this run's forward order of the same step, if that is still
    /// running on the host.
    async fn apply(
        &self,
        host: &HostName,
        order: Order,
        progress: UnboundedSender<Progress>,
    ) -> Result<Vec<Outcome>, HostError>;

    /// Looks up an order with an unknown outcome by its receipt on the host; returns at once and
    /// changes nothing.
    ///
    /// The default is for worlds that can't look this up: they apply the order again, which is safe
    /// because actions are idempotent.
    async fn receipt(&self, host: &HostName, order: &Order) -> Result<Receipt, HostError> {
        let (progress, _) = tokio::sync::mpsc::unbounded_channel();
        let outcomes = self.apply(host, order.clone(), progress).await?;
        Ok(Receipt::Ended(outcomes))
    }

    /// What the programs of an order have printed, once [`World::apply`] or [`World::receipt`] has
    /// returned their outcomes.
    fn take_reports(&self, _host: &HostName, _order: &Order) -> Vec<ProgramReport> {
        Vec::new()
    }

    /// Returns the escaped paths of the files that exist afterward. The default is for worlds that
    /// always have room for an undo copy.
    async fn set_aside_files(
        &self,
        _host: &HostName,
        _cluster: &str,
        _run: &str,
        _request: SetAside,
    ) -> Result<Vec<String>, HostError> {
        Ok(Vec::new())
    }

    /// Takes the cluster's lock on a host and claims the turn, or returns who has either. The same
    /// process may take it again, and so may one of the same run with a later turn.
    async fn lock(
        &self,
        host: &HostName,
        cluster: &str,
        lock: &LockFacts,
        journal: &JournalUpdate,
    ) -> Result<Result<(), LockFacts>, HostError>;

    /// Where [`Self::lock`] is slow, takes only the part that decides between two runs. Returns
    /// whether it did. `lock` has to follow, and reports any obstacle.
    async fn reserve_lock(
        &self,
        _host: &HostName,
        _lock: &LockFacts,
        _journal: &JournalUpdate,
    ) -> bool {
        false
    }

    /// Updates the host's copy of the journal, and touches the lock. Fails with
    /// [`HostError::Fenced`] if the run has no lock there, but only a later turn prevents the update.
    async fn keep_journal(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        journal: &JournalUpdate,
    ) -> Result<(), HostError>;

    /// Releases the lock if this run holds it. Fails with [`HostError::Fenced`] if a later turn has
    /// begun.
    async fn unlock(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        turn: u32,
    ) -> Result<(), HostError>;

    /// Recorded hosts, and most simulated ones, have no files to try things on.
    fn can_check_preconditions(&self) -> bool {
        false
    }

    /// Tries what later actions need on a host that this run has locked, in one round trip. Returns one
    /// answer for each precondition. Whatever it creates there, it removes again.
    async fn check_preconditions(
        &self,
        _host: &HostName,
        _cluster: &str,
        _run: &str,
        _: &[Precondition],
    ) -> Result<Vec<Answer>, HostError> {
        Ok(Vec::new())
    }

    /// Sends a member a write that changes no key, and waits until the cluster has committed it.
    /// After an order, that takes a new connection.
    async fn empty_write(&self, member: &MemberSpec) -> Result<(), WriteError>;

    /// Writes a key through one member, reads it through every other, then deletes it. Returns what
    /// was seen, or why it failed.
    async fn write_probe(&self, members: &[MemberSpec]) -> Result<String, String>;
}

/// The digest of a journal's first line, which has the plan. It also tells the journals of two machines
/// apart that have started the same saved plan.
pub fn journal_id(text: &str) -> Option<String> {
    Some(runbook_model::facts::sha256(text.lines().next()?.as_bytes()))
}
