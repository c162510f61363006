//! Keeps the hosts' copies of the journal up to date, and shows them that the run is alive.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use runbook_model::facts::HostError;
use runbook_model::history::TOUCH_INTERVAL_S;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use tokio::task::JoinSet;

use crate::survey::keepers;
use crate::world::{JournalUpdate, World};

/// Everything that it does in the background ends when it's dropped.
pub(super) struct HostCopies {
    shared: Arc<Shared>,
    /// The hosts that get a copy once they are locked.
    keepers: Vec<HostName>,
    background: JoinSet<()>,
}

struct Shared {
    world: Arc<dyn World>,
    cluster: String,
    run: String,
    progress: Mutex<Progress>,
}

#[derive(Default)]
struct Progress {
    turn: u32,
    text: String,
    hosts: BTreeMap<HostName, HostCopy>,
}

#[derive(Clone, Copy, Default)]
struct HostCopy {
    /// Bytes that the host is known to have.
    length: usize,
    /// An update is on its way in the background.
    is_busy: bool,
    /// The last update got no answer. No one waits for the host until it answers again.
    is_silent: bool,
}

impl HostCopies {
    pub(super) fn new(world: Arc<dyn World>, plan: &Plan, text: &str) -> Self {
        let progress = Progress { text: text.to_owned(), ..Progress::default() };
        Self {
            shared: Arc::new(Shared {
                world,
                cluster: plan.cluster.clone(),
                run: plan.run.clone(),
                progress: Mutex::new(progress),
            }),
            keepers: keepers(plan),
            background: JoinSet::new(),
        }
    }

    pub(super) fn turn(&self) -> u32 {
        self.shared.progress().turn
    }

    pub(super) fn set_turn(&self, turn: u32) {
        self.shared.progress().turn = turn;
    }

    /// Takes over the new lines of the journal.
    pub(super) fn follow(&self, text: &str) {
        let known = &mut self.shared.progress().text;
        known.push_str(text.get(known.len()..).unwrap_or_default());
    }

    /// Whether a host keeps a copy, and responds.
    pub(super) fn has_any(&self) -> bool {
        !self.shared.answering_hosts().is_empty()
    }

    pub(super) fn is_keeper(&self, host: &HostName) -> bool {
        self.keepers.contains(host) && !self.shared.progress().text.is_empty()
    }

    /// What to send along with a lock or an order.
    pub(super) fn update_for(&self, host: &HostName) -> JournalUpdate {
        match self.is_keeper(host) {
            true => self.shared.update_for(host),
            false => JournalUpdate { turn: self.turn(), ..JournalUpdate::default() },
        }
    }

    /// Notes that a host has stored an update. From the first one on, its lock is touched regularly.
    pub(super) fn confirm(&mut self, host: &HostName, update: &JournalUpdate) {
        if !self.is_keeper(host) {
            return;
        }
        if !self.shared.progress().hosts.contains_key(host) {
            let shared = self.shared.clone();
            let host = host.clone();
            self.background.spawn(async move {
                loop {
                    shared.world.sleep(TOUCH_INTERVAL_S * 1_000).await;
                    shared.send_unless_busy(&host).await;
                }
            });
        }
        self.shared.confirm(host, update);
    }

    /// Sends the new records to all hosts except these, without waiting.
    pub(super) fn send_to_others(&mut self, except: &[&HostName]) {
        while self.background.try_join_next().is_some() {}
        let mut hosts = self.shared.answering_hosts();
        hosts.retain(|host| !except.contains(&host));
        for host in hosts {
            let shared = self.shared.clone();
            self.background.spawn(async move { shared.send_unless_busy(&host).await });
        }
    }

    /// Waits until the hosts have all records, and `summary` unless it's empty. Returns the refusal
    /// of a host where this process doesn't hold the lock.
    pub(super) async fn flush(&self, summary: &str) -> Option<HostError> {
        let mut tasks = JoinSet::new();
        for host in self.shared.answering_hosts() {
            let shared = self.shared.clone();
            let summary = summary.to_owned();
            tasks.spawn(async move { shared.send(&host, summary).await });
        }
        let mut errors = tasks.join_all().await.into_iter().filter_map(Result::err);
        errors.find(|error| matches!(error, HostError::Fenced { .. }))
    }

    /// The host has lost its copy, so the next update has the whole journal.
    pub(super) fn start_again(&self, host: &HostName) {
        self.shared.change(host, |copy| copy.length = 0);
    }

    /// No one waits for this host until it answers again.
    pub(super) fn note_silence(&self, host: &HostName) {
        self.shared.change(host, |copy| copy.is_silent = true);
    }
}

impl Shared {
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn change<T>(&self, host: &HostName, change: impl FnOnce(&mut HostCopy) -> T) -> Option<T> {
        self.progress().hosts.get_mut(host).map(change)
    }

    fn answering_hosts(&self) -> Vec<HostName> {
        let progress = self.progress();
        let answering = progress.hosts.iter().filter(|(_, copy)| !copy.is_silent);
        answering.map(|(host, _)| host.clone()).collect()
    }

    fn update_for(&self, host: &HostName) -> JournalUpdate {
        let progress = self.progress();
        let offset = progress.hosts.get(host).map_or(0, |copy| copy.length);
        JournalUpdate {
            turn: progress.turn,
            offset,
            text: progress.text[offset..].to_owned(),
            summary: String::new(),
        }
    }

    fn confirm(&self, host: &HostName, update: &JournalUpdate) {
        let mut progress = self.progress();
        let copy = progress.hosts.entry(host.clone()).or_default();
        copy.length = copy.length.max(update.offset + update.text.len());
        copy.is_silent = false;
    }

    async fn send(&self, host: &HostName, summary: String) -> Result<(), HostError> {
        let update = JournalUpdate { summary, ..self.update_for(host) };
        let cluster = &self.cluster;
        let run = &self.run;
        let answer = self.world.keep_journal(host, cluster, run, &update).await;
        match &answer {
            Ok(()) => self.confirm(host, &update),
            Err(error) => {
                self.change(host, |copy| copy.is_silent = error.is_unreachable());
            }
        }
        answer
    }

    /// A refusal needs no handling here: the next order is refused, too.
    async fn send_unless_busy(&self, host: &HostName) {
        if self.change(host, |copy| std::mem::replace(&mut copy.is_busy, true)) == Some(false) {
            let _ = self.send(host, String::new()).await;
            self.change(host, |copy| copy.is_busy = false);
        }
    }
}
