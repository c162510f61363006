//! What every operation is given: the environment, the operator, and what the command has learned.

mod environment;
pub mod exit;
mod failure;
mod interrupt;
mod questions;
pub mod this_machine;
pub mod threads;
mod ui;

use std::any::{Any, TypeId};
use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, OnceLock};

use miette::Diagnostic;
use runbook_backups::Memory;
use runbook_report::diagnostic::render;
use runbook_report::style::Style;
use runbook_world::etcd::KnownRoutes;
use runbook_world::{
    FetchedDatabases, FoundCopies, KnownLogins, KnownVotes, KubectlSessions, LongTransfers,
    SilentHosts,
};

use self::threads::{LazyRuntime, Work, lock};

pub use environment::Environment;
pub use failure::{Failure, summary_of};
pub use ui::{ClusterUi, Notice, Outcome, RolloutUi, RunStart, RunUi, Ui};

/// Clones work on the same cluster. Each cluster of a fleet gets a context of its own.
#[derive(Clone)]
pub struct Context {
    pub environment: Arc<Environment>,
    pub(crate) ui: Arc<dyn Ui>,
    pub(crate) cluster: Arc<ClusterState>,
    shared: Arc<Mutex<BTreeMap<TypeId, Arc<dyn Any + Send + Sync>>>>,
}

/// What must never pass from one cluster to another: inventories may use the same names for
/// different hosts.
pub(crate) struct ClusterState {
    /// None unless the command works on a fleet.
    pub name_in_fleet: Option<String>,
    pub silent_hosts: SilentHosts,
    pub long_transfers: LongTransfers,
    pub known_logins: KnownLogins,
    pub kubectl_sessions: KubectlSessions,
    pub fetched_databases: FetchedDatabases,
    pub known_votes: KnownVotes,
    pub known_routes: KnownRoutes,
    pub found_copies: FoundCopies,
    pub backups: Memory,
    /// The CA's key, once it was read from a host.
    pub ca_key: Arc<OnceLock<runbook_pki::BorrowedKey>>,
    /// The operator's answer, once a client certificate on a host was offered.
    pub may_use_host_certificate: OnceLock<bool>,
    /// Whether a run has taken its locks, so that no other process has that run.
    pub has_locked: Arc<AtomicBool>,
    runtime: LazyRuntime,
}

impl ClusterState {
    fn new(name_in_fleet: Option<String>, may_use_host_certificate: OnceLock<bool>) -> Arc<Self> {
        Arc::new(Self {
            runtime: LazyRuntime::new(name_in_fleet.is_some()),
            name_in_fleet,
            silent_hosts: SilentHosts::default(),
            long_transfers: LongTransfers::default(),
            known_logins: KnownLogins::default(),
            kubectl_sessions: KubectlSessions::default(),
            fetched_databases: FetchedDatabases::default(),
            known_votes: KnownVotes::default(),
            known_routes: KnownRoutes::default(),
            found_copies: FoundCopies::default(),
            backups: Memory::for_one_command(),
            ca_key: Arc::default(),
            may_use_host_certificate,
            has_locked: Arc::default(),
        })
    }
}

/// Simulated hosts outlive a command, so a test brings the runtime that they work on.
#[cfg(test)]
pub(crate) type SharedRuntime = OnceLock<Box<dyn Fn(Work<'_>) + Send + Sync>>;

#[derive(Default)]
struct GivenWarnings(Mutex<BTreeSet<String>>);

impl Context {
    pub fn new(environment: Environment, ui: Arc<dyn Ui>) -> Self {
        Self {
            environment: Arc::new(environment),
            ui,
            cluster: ClusterState::new(None, OnceLock::new()),
            shared: Arc::default(),
        }
    }

    pub(crate) fn for_cluster(&self, name: &str, ui: Arc<dyn Ui>) -> Self {
        let is_allowed = self.cluster.may_use_host_certificate.clone();
        Self { ui, cluster: ClusterState::new(Some(name.to_owned()), is_allowed), ..self.clone() }
    }

    /// For a run that follows another one on the same cluster: what was known about its hosts and
    /// backups is out of date.
    pub(crate) fn for_later_run(&self) -> Self {
        let is_allowed = self.cluster.may_use_host_certificate.clone();
        Self { cluster: ClusterState::new(None, is_allowed), ..self.clone() }
    }

    /// For plans that are only tried: they ask nothing, and what they report is dropped.
    pub(crate) fn without_output(&self) -> Self {
        Self { ui: self.ui.for_cluster(), ..self.clone() }
    }

    pub(crate) fn is_in_fleet(&self) -> bool {
        self.cluster.name_in_fleet.is_some()
    }

    /// Lets operations use a client certificate from a member's host without asking.
    pub fn allow_host_certificate(&self) {
        let _ = self.cluster.may_use_host_certificate.set(true);
    }

    /// Whether a member has a client certificate that the operator hasn't allowed this command to use.
    pub fn lacks_host_certificate(&self) -> bool {
        self.cluster.may_use_host_certificate.get() == Some(&false)
    }

    /// The command's only value of this type. All clusters of a fleet see it, so a cache in it
    /// needs keys that tell clusters apart.
    pub(crate) fn shared<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut all = lock(&self.shared);
        let value = all.entry(TypeId::of::<T>()).or_insert_with(|| Arc::<T>::default());
        Arc::clone(value).downcast().unwrap_or_default()
    }

    /// Runs async work to its end. Calls can't be nested, so async functions never make one.
    pub(crate) fn block_on<T>(
        &self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let work = Box::pin(work);
        let mut result = None;
        self.drive(Box::pin(async { result = Some(work.await) }))?;
        result.unwrap_or_else(|| {
            Err(Failure::with_message(exit::INTERNAL, "the work didn't finish", None))
        })
    }

    fn drive(&self, work: Work<'_>) -> std::io::Result<()> {
        #[cfg(test)]
        if let Some(block_on) = self.shared::<SharedRuntime>().get() {
            block_on(work);
            return Ok(());
        }
        self.cluster.runtime.block_on(work)
    }

    pub fn is_verbose(&self) -> bool {
        self.ui.is_verbose()
    }

    pub(crate) fn inform(&self, text: impl AsRef<str>) {
        self.ui.notify(Notice::Info(text.as_ref()));
    }

    pub(crate) fn warn(&self, text: impl AsRef<str>) {
        self.ui.notify(Notice::Warning(text.as_ref()));
    }

    /// For warnings about inputs, which a command may read many times.
    pub(crate) fn warn_once(&self, text: &str) {
        if self.is_new_warning(text.to_owned()) {
            self.warn(text);
        }
    }

    /// Keeps [`Self::warn_once`] from repeating what the command says in another way.
    pub(crate) fn skip_warning(&self, text: String) {
        self.is_new_warning(text);
    }

    /// Shows each of these warnings, unless the command has shown it before.
    pub fn warn_about<'a>(&self, warnings: impl IntoIterator<Item = &'a (dyn Diagnostic + 'a)>) {
        let style = Style { color: false, width: 100 };
        for warning in warnings {
            if self.is_new_warning(render(warning, style)) {
                self.ui.notify(Notice::Diagnostic(warning));
            }
        }
    }

    fn is_new_warning(&self, text: String) -> bool {
        lock(&self.shared::<GivenWarnings>().0).insert(text)
    }
}
