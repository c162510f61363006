//! Hosts that let a connection time out. A command looks at a cluster several times, and would wait
//! for such a host each time.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use tokio::time::Instant;

/// How long a timeout stands while a command only looks.
const WHILE_LOOKING: Duration = Duration::from_secs(60);
/// The same during a run, which may be waiting for the host: enough for one look.
const WHILE_RUNNING: Duration = Duration::from_secs(1);

/// Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct SilentHosts(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    is_running: bool,
    hosts: BTreeMap<HostName, Silence>,
}

#[derive(Clone, Debug)]
struct Silence {
    since: Instant,
    error: HostError,
    /// Why its member didn't answer directly, either.
    of_member: Option<String>,
}

impl SilentHosts {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current(&self, host: &HostName) -> Option<Silence> {
        let state = self.state();
        let stands = match state.is_running {
            true => WHILE_RUNNING,
            false => WHILE_LOOKING,
        };
        let silence = state.hosts.get(host);
        silence.filter(|s| s.since.elapsed() < stands).cloned()
    }

    pub(crate) fn error(&self, host: &HostName) -> Option<HostError> {
        self.current(host).map(|silence| silence.error)
    }

    pub(crate) fn member_error(&self, host: &HostName) -> Option<String> {
        self.current(host)?.of_member
    }

    pub(crate) fn add(&self, host: &HostName, error: HostError) {
        let silence = Silence { since: Instant::now(), error, of_member: None };
        self.state().hosts.insert(host.clone(), silence);
    }

    pub(crate) fn add_member(&self, host: &HostName, detail: &str) {
        if let Some(silence) = self.state().hosts.get_mut(host) {
            silence.of_member = Some(detail.to_owned());
        }
    }

    pub(crate) fn forget(&self, host: &HostName) {
        self.state().hosts.remove(host);
    }

    /// From now on, hosts are tried again at once.
    pub fn begin_run(&self) {
        self.state().is_running = true;
    }

    pub(crate) fn is_running(&self) -> bool {
        self.state().is_running
    }
}
