//! The simulated world: the model, behind connections that take time and fail.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use runbook_model::action::{Action, Outcome};
use runbook_model::auth::{AuthFacts, Logins, ROOT};
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::data::KeyEvidence;
use runbook_model::facts::{HostError, HostFacts, LockFacts, ProbeRequest};
use runbook_model::history::RunSummary;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::hostless::PeerReport;
use runbook_model::inspection::Answer;
use runbook_model::key_restore::{ComparedKeys, KeyQuery, KeysProblem};
use runbook_model::precondition::Precondition;
use runbook_model::program_values::ProgramReport;
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::stored::{DiskQuery, Found, Search, StoredData, StoredDatabase};
use runbook_model::view::SnapshotFacts;
use runbook_run::world::{
    DatabasePair, JournalUpdate, KeptHistory, KeptRun, Observe, Order, Progress, Receipt,
    SearchPlace, World, WriteError, async_trait,
};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep};

use crate::actions::carry_out;
use crate::faults::{Callback, Fault, OrderRef, Trigger};
use crate::last_probe::LastProbe;
use crate::model::{Model, OrderContext, SimHost};
use crate::receipts::{ReceiptKey, StoredReceipt};

/// Milliseconds since the epoch at which simulated time begins: 2026-01-01.
const EPOCH_MS: i64 = 1_767_225_600_000;
/// Milliseconds between checks of something that is waited for.
const POLL_MS: u64 = 50;
/// Milliseconds until a failed host counts as unreachable.
const CONNECT_TIMEOUT_MS: u64 = 3_000;

/// Runs a future in simulated time: when all tasks are waiting, the clock jumps to the next timer.
///
/// # Panics
/// The runtime can't be created.
pub fn run<F: Future>(future: F) -> F::Output {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    match runtime {
        Ok(runtime) => runtime.block_on(future),
        // INVARIANT: a runtime without I/O needs nothing from the system that could fail.
        Err(error) => panic!("no runtime: {error}"),
    }
}

/// A simulated world. Clones share their state.
#[derive(Clone)]
pub struct SimWorld {
    shared: Arc<Inner>,
}

struct Inner {
    state: Mutex<WorldState>,
    started: Instant,
    /// The model's time at that instant.
    start_ms: i64,
}

struct WorldState {
    model: Model,
    faults: BTreeMap<OrderRef, Vec<Fault>>,
    callbacks: Vec<(Trigger, Callback)>,
    member_queries: u64,
    repeated_callback: Option<RepeatedCallback>,
    triggered_faults: Vec<(OrderRef, Fault)>,
    last_probe: LastProbe,
    /// Hosts that deny every precondition of a later action.
    obstructed: BTreeSet<HostName>,
}

/// Called at every trigger; may change the model.
type RepeatedCallback = Box<dyn FnMut(&Trigger, &mut Model) + Send>;

impl WorldState {
    fn start_query(&mut self) {
        self.last_probe.start_query(self.model.now_ms);
    }

    fn end_query(&mut self) {
        self.last_probe.end_query(self.model.now_ms);
    }
}

impl SimWorld {
    /// Must be called in [`run`], whose clock the world shares.
    pub fn new(model: Model) -> Self {
        Self::starting_at(0, model)
    }

    /// The world that a run has left, for the run after it. `setup` is the model in which that next
    /// run would start on its own: it has the files and units that only the next run names.
    pub fn after(mut earlier: Model, setup: Model) -> Self {
        for (path, file) in setup.control {
            earlier.control.entry(path).or_insert(file);
        }
        for (name, host) in setup.hosts {
            let known = earlier.hosts.entry(name).or_insert_with(|| host.clone());
            let others = host.services.into_iter().filter(|(_, unit)| unit.etcd.is_none());
            for (name, unit) in others {
                known.services.entry(name).or_insert(unit);
            }
        }
        Self::starting_at(earlier.now_ms, earlier)
    }

    fn starting_at(start_ms: i64, mut model: Model) -> Self {
        model.converge();
        model.mark_connections_stable();
        model.quorum_losses.clear();
        Self {
            shared: Arc::new(Inner {
                state: Mutex::new(WorldState {
                    model,
                    faults: BTreeMap::new(),
                    callbacks: Vec::new(),
                    member_queries: 0,
                    repeated_callback: None,
                    triggered_faults: Vec::new(),
                    last_probe: LastProbe::default(),
                    obstructed: BTreeSet::new(),
                }),
                started: Instant::now(),
                start_ms,
            }),
        }
    }

    /// A copy of the current state.
    pub fn model(&self) -> Model {
        self.lock().model.clone()
    }

    /// Changes the model.
    pub fn edit<T>(&self, change: impl FnOnce(&mut Model) -> T) -> T {
        let mut state = self.lock();
        let changed = change(&mut state.model);
        state.model.converge();
        changed
    }

    /// Injects a fault into the next such order. Several faults for the same order are queued.
    pub fn inject(&self, order: OrderRef, fault: Fault) {
        let mut state = self.lock();
        state.faults.entry(order).or_default().push(fault);
    }

    /// Lets the host deny every precondition that a run asks for.
    pub fn obstruct(&self, host: &HostName) {
        self.lock().obstructed.insert(host.clone());
    }

    /// Calls a function once, when the trigger fires. It may change the model.
    pub fn on(&self, trigger: Trigger, callback: impl FnOnce(&mut Model) + Send + 'static) {
        self.lock().callbacks.push((trigger, Box::new(callback)));
    }

    /// Sets the callback for every trigger. It may change the model.
    pub fn on_every_trigger(&self, callback: impl FnMut(&Trigger, &mut Model) + Send + 'static) {
        self.lock().repeated_callback = Some(Box::new(callback));
    }

    /// Disables all further faults and callbacks.
    pub fn clear_faults(&self) {
        let mut state = self.lock();
        state.faults.clear();
        state.obstructed.clear();
        state.repeated_callback = None;
        let callbacks = std::mem::take(&mut state.callbacks);
        // A callback may own this world.
        drop(state);
        drop(callbacks);
    }

    /// Injected faults that have taken effect so far.
    pub fn triggered_faults(&self) -> Vec<(OrderRef, Fault)> {
        self.lock().triggered_faults.clone()
    }

    /// Number of queries that members have answered so far.
    pub fn member_queries(&self) -> u64 {
        self.lock().member_queries
    }

    /// What `runbook unlock` does on a host. Returns whether the run held a lock there, and the lock of
    /// another run.
    ///
    /// # Errors
    /// The host is unreachable.
    pub async fn break_lock(
        &self,
        host: &HostName,
        summary: &RunSummary,
    ) -> Result<(bool, Option<LockFacts>), HostError> {
        self.on_host(host, |found, _| found.break_lock(summary)).await
    }

    fn elapsed_ms(&self) -> i64 {
        let elapsed = i64::try_from(self.shared.started.elapsed().as_millis()).unwrap_or(i64::MAX);
        self.shared.start_ms.saturating_add(elapsed)
    }

    fn lock(&self) -> MutexGuard<'_, WorldState> {
        let state = self.shared.state.lock();
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        state.model.now_ms = self.elapsed_ms();
        if state.model.has_finished_sync() {
            state.model.converge();
        }
        state
    }

    /// Changes the model on behalf of an order.
    pub(crate) fn edit_for<T>(
        &self,
        context: &OrderContext,
        change: impl FnOnce(&mut Model) -> T,
    ) -> T {
        let mut state = self.lock();
        state.model.current_order = Some(context.clone());
        let changed = change(&mut state.model);
        state.model.converge();
        state.model.current_order = None;
        changed
    }

    pub(crate) fn with<T>(&self, read: impl FnOnce(&mut Model) -> T) -> T {
        read(&mut self.lock().model)
    }

    fn fire(&self, trigger: &Trigger) {
        let mut state = self.lock();
        while let Some(index) = state.callbacks.iter().position(|(t, _)| t == trigger) {
            let (_, callback) = state.callbacks.remove(index);
            callback(&mut state.model);
            state.model.converge();
        }
        if let Some(mut callback) = state.repeated_callback.take() {
            callback(trigger, &mut state.model);
            state.repeated_callback = Some(callback);
        }
    }

    fn take_fault(&self, order: &OrderRef) -> Option<Fault> {
        let mut state = self.lock();
        let queue = state.faults.get_mut(order)?;
        if queue.is_empty() {
            return None;
        }
        let fault = queue.remove(0);
        state.triggered_faults.push((order.clone(), fault.clone()));
        Some(fault)
    }

    async fn query_host(
        &self,
        host: &HostName,
        request: &ProbeRequest,
    ) -> Result<HostFacts, HostError> {
        if host.is_here() {
            return Ok(self.with(|model| model.control_node_facts(&request.programs)));
        }
        self.cross_network(host).await?;
        let facts = self.with(|model| model.facts(host, request));
        self.cross_network(host).await?;
        facts.ok_or_else(|| unreachable(host))
    }

    /// Crosses the network, and calls a function with the host and the time.
    async fn on_host<T>(
        &self,
        host: &HostName,
        call: impl FnOnce(&mut SimHost, i64) -> T,
    ) -> Result<T, HostError> {
        self.cross_network(host).await?;
        let answer = self.with(|model| Some(call(model.hosts.get_mut(host)?, model.now_ms)));
        answer.ok_or_else(|| unreachable(host))
    }

    /// Lets the time of one way to a host pass, and returns it. Clients keep writing meanwhile.
    async fn await_latency(&self, host: &HostName) -> u64 {
        let ms = self.with(|model| model.hosts.get(host).map_or(0, |host| host.latency_ms));
        sleep(Duration::from_millis(ms)).await;
        ms
    }

    /// One way over the network to a host. Fails if the host is unreachable.
    async fn cross_network(&self, host: &HostName) -> Result<(), HostError> {
        let (reachable, ms) = self.with(|model| match model.hosts.get(host) {
            Some(SimHost { reachable: true, latency_ms, .. }) => (true, *latency_ms),
            _ => (false, CONNECT_TIMEOUT_MS),
        });
        sleep(Duration::from_millis(ms)).await;
        if reachable {
            return Ok(());
        }
        Err(unreachable(host))
    }

    /// The host's side of an order. It continues even if the connection is lost.
    async fn run_order(
        self,
        context: OrderContext,
        order: Order,
        fault: Option<Fault>,
        mut boot: u32,
    ) {
        let host = context.host.clone();
        let id = order_ref(&host, &order);
        self.fire(&Trigger::OrderStarts(id.clone()));
        if let Some(Fault::Slow { ms }) = fault {
            sleep(Duration::from_millis(ms)).await;
        }
        let mut earlier = Vec::new();
        for index in 0..order.actions.len() {
            if fault == Some(Fault::PowerOff { action: index }) {
                self.edit(|model| model.power_off(&host));
            }
            if self.boot(&host) != boot {
                return;
            }
            let outcome = if fault == Some(Fault::Fails { action: index }) {
                failed("failure injected by the simulation")
            } else {
                carry_out(&self, &context, &order, &earlier).await
            };
            earlier.push(outcome.clone());
            if order.actions[index].is_reboot() && outcome == (Outcome::Done { changed: true }) {
                boot += 1;
            }
            let stop = !matches!(outcome, Outcome::Done { .. });
            let alive = self.record_outcome(&host, &order, outcome, boot);
            if stop || !alive {
                break;
            }
        }
        self.finish_order(&host, &order, boot);
        self.fire(&Trigger::OrderEnds(id));
    }

    pub(crate) fn boot(&self, host: &HostName) -> u32 {
        self.with(|model| model.hosts.get(host).map_or(0, |h| h.boot))
    }

    fn record_outcome(&self, host: &HostName, order: &Order, outcome: Outcome, boot: u32) -> bool {
        self.with(|model| {
            let Some(host) = model.hosts.get_mut(host).filter(|h| h.boot == boot) else {
                return false;
            };
            if let Some(receipt) = host.receipts.get_mut(&ReceiptKey::from(order)) {
                receipt.outcomes.push(outcome);
            }
            true
        })
    }

    fn finish_order(&self, host: &HostName, order: &Order, boot: u32) {
        self.with(|model| {
            if let Some(host) = model.hosts.get_mut(host).filter(|h| h.boot == boot)
                && let Some(receipt) = host.receipts.get_mut(&ReceiptKey::from(order))
            {
                receipt.ended = true;
                receipt.outcomes.resize(order.actions.len(), Outcome::NotStarted);
            }
        });
    }

    /// Waits until an order ends; none: it never reached the host.
    async fn wait_for_order(&self, host: &HostName, order: &Order) -> Option<Vec<Outcome>> {
        let limit = Instant::now() + Duration::from_millis(order.timeout_ms);
        loop {
            let receipt = self.with(|model| {
                let host = model.hosts.get(host);
                host.map_or(Receipt::Never, |h| h.receipt(order))
            });
            match receipt {
                Receipt::Never => return None,
                Receipt::Ended(outcomes) => return Some(outcomes),
                Receipt::Running if Instant::now() >= limit => {
                    return Some(unknown(order, "its time limit passed"));
                }
                Receipt::Running => sleep(Duration::from_millis(POLL_MS)).await,
            }
        }
    }

    /// An order that is sent now, and when its run last checked the members.
    fn context_of(&self, host: &HostName, order: &Order) -> OrderContext {
        let now_ms = self.elapsed_ms();
        let last_probe = self.lock().last_probe;
        OrderContext {
            host: host.clone(),
            step: order.step,
            undo: order.undo,
            since_ms: last_probe.since_ms(now_ms),
        }
    }

    /// Starts an order on its host, unless it already has a receipt there.
    async fn start_order(
        &self,
        context: OrderContext,
        order: &Order,
        fault: Option<Fault>,
    ) -> Result<(), HostError> {
        let host = &context.host.clone();
        while order.undo
            && self.with(|m| m.hosts.get(host).is_some_and(|h| h.is_busy(&order.run, order.step)))
        {
            sleep(Duration::from_millis(POLL_MS)).await;
        }
        let boot = self.with(|model| {
            let Some(sim_host) = model.hosts.get_mut(host) else {
                return Err(unreachable(host));
            };
            let is_backup = !order.actions.is_empty()
                && order.actions.iter().all(|a| matches!(a, Action::SaveSnapshot { .. }));
            if !is_backup && !host.is_here() {
                let fenced = sim_host.fence(&order.cluster, &order.run, &order.journal);
                fenced.map_err(|lock| fenced_by(host, lock))?;
            }
            if sim_host.receipts.contains_key(&ReceiptKey::from(order)) {
                return Ok(None);
            }
            let receipt = StoredReceipt { boot: sim_host.boot, outcomes: Vec::new(), ended: false };
            sim_host.receipts.insert(ReceiptKey::from(order), receipt);
            Ok(Some(sim_host.boot))
        })?;
        if let Some(boot) = boot {
            tokio::spawn(self.clone().run_order(context, order.clone(), fault, boot));
        }
        Ok(())
    }
}

#[async_trait]
impl Observe for SimWorld {
    async fn probe(&self, host: &HostName, request: &ProbeRequest) -> Result<HostFacts, HostError> {
        self.lock().start_query();
        let facts = self.query_host(host, request).await;
        self.lock().end_query();
        facts
    }

    async fn member(&self, spec: &MemberSpec, query: MemberQuery) -> MemberProbe {
        self.lock().start_query();
        let latency_ms = self.await_latency(&spec.host).await;
        let probe = self.with(|model| model.probe_member(spec, query));
        let wait = match &probe {
            MemberProbe::Serving(_) => latency_ms,
            MemberProbe::Silent { .. } => query.timeout_ms,
        };
        sleep(Duration::from_millis(wait)).await;
        let count = {
            let mut state = self.lock();
            state.member_queries += 1;
            state.end_query();
            state.member_queries
        };
        self.fire(&Trigger::MembersQueried(count));
        probe
    }

    async fn peer_report(&self, spec: &MemberSpec) -> PeerReport {
        self.with(|model| {
            let in_contact = |host: &HostName| {
                if model.hosts.get(host)?.isolated { None } else { model.running_member(host) }
            };
            let Some(own) = model.running_member(&spec.host) else {
                let why = "it doesn't run".to_owned();
                return PeerReport::Unreadable { why };
            };

            let is_connected = |id: &u64| {
                let mut peers = model.hosts.keys().filter_map(in_contact);
                in_contact(&spec.host).is_some()
                    && peers.any(|peer| peer.key() == (own.cluster_id, *id))
            };
            let listed = own.members.iter().map(|member| member.id);
            let (connected, disconnected) =
                listed.filter(|id| *id != own.member_id).partition(is_connected);
            PeerReport::Read { connected, disconnected }
        })
    }

    async fn outsider(&self, spec: &MemberSpec, query: MemberQuery) -> Option<MemberProbe> {
        self.with(|model| {
            let listens = |host: &&HostName| {
                model.running_etcd(host).is_some_and(|etcd| etcd.client_url == spec.client_url())
            };
            let host = model.hosts.keys().find(listens)?;
            Some(model.probe_host(host, None, query))
        })
    }

    async fn stored_data(&self, spec: &MemberSpec, query: DiskQuery) -> Result<StoredData, String> {
        let arrived = self.cross_network(&spec.host).await;
        arrived.map_err(|error| error.to_string())?;
        let stored = self.with(|model| model.stored_data(spec, query));
        self.await_latency(&spec.host).await;
        Ok(stored)
    }

    async fn snapshot_data(&self, path: &str) -> Option<StoredDatabase> {
        self.with(|model| Some(model.control.get(path)?.snapshot.as_ref()?.describe()))
    }

    async fn search(&self, place: &SearchPlace, search: Search) -> Option<Found> {
        if let SearchPlace::Member(spec) = place {
            self.await_latency(&spec.host).await;
        }
        self.with(|model| model.search(place, &search))
    }

    async fn compare_databases(&self, pairs: &[DatabasePair]) -> Vec<Result<KeyEvidence, String>> {
        let compare =
            |pair| self.with(|model| model.compare(pair).ok_or("a copy is gone".to_owned()));
        pairs.iter().map(compare).collect()
    }

    async fn snapshot(&self, path: &SnapshotName, _sha256: Option<&str>) -> SnapshotFacts {
        let file = self.with(|model| model.control.get(path.as_str()).cloned());
        match file {
            Some(file) => file.facts(),
            None => SnapshotFacts {
                refused: vec!["no such file".to_owned()],
                ..SnapshotFacts::default()
            },
        }
    }

    async fn keys(
        &self,
        query: &KeyQuery,
        members: &[MemberSpec],
    ) -> Result<ComparedKeys, KeysProblem> {
        self.with(|model| model.compare_keys(query, members))
    }

    async fn auth(&self, member: &MemberSpec, _: &Logins) -> Result<AuthFacts, String> {
        let state = self.with(|model| model.auth_state(&member.host));
        Ok(AuthFacts {
            state: state.map_err(|error| error.to_string())?,
            login: Some((ROOT.to_owned(), None)),
        })
    }

    async fn kept_run(&self, host: &HostName, _: &str, run: &str) -> Result<KeptRun, HostError> {
        self.on_host(host, |found, now_ms| found.kept_run(run, now_ms)).await
    }

    async fn kept_history(&self, host: &HostName, _: &str) -> Result<KeptHistory, HostError> {
        let files = self.on_host(host, |found, _| vec![found.history.clone()]).await?;
        Ok(KeptHistory { files, unreadable: 0 })
    }

    fn now_ms(&self) -> i64 {
        EPOCH_MS.saturating_add(self.elapsed_ms())
    }

    async fn sleep(&self, ms: u64) {
        sleep(Duration::from_millis(ms)).await;
    }
}

#[async_trait]
impl World for SimWorld {
    async fn apply(
        &self,
        host: &HostName,
        order: Order,
        progress: UnboundedSender<Progress>,
    ) -> Result<Vec<Outcome>, HostError> {
        let context = self.context_of(host, &order);
        let fault = self.take_fault(&order_ref(host, &order));
        match fault {
            Some(Fault::NotReached) => {
                sleep(Duration::from_millis(CONNECT_TIMEOUT_MS)).await;
                return Err(unreachable(host));
            }
            Some(Fault::LostBefore) => return Ok(unknown(&order, "the connection was lost")),
            _ => {}
        }
        self.cross_network(host).await?;
        let lost_after = fault == Some(Fault::LostAfter);
        let lost_during = fault == Some(Fault::LostDuring);
        self.start_order(context, &order, fault).await?;
        if lost_during {
            return Ok(unknown(&order, "the connection was lost"));
        }
        for index in 0..order.actions.len() {
            let _ = progress.send(Progress::Started(index));
        }
        let outcomes = self.wait_for_order(host, &order).await;
        let lost_answer = lost_after || self.cross_network(host).await.is_err();
        match outcomes {
            Some(outcomes) if !lost_answer => Ok(outcomes),
            _ => Ok(unknown(&order, "the connection was lost")),
        }
    }

    fn take_reports(&self, host: &HostName, order: &Order) -> Vec<ProgramReport> {
        let reports =
            |model: &mut Model| Some(crate::programs::reports(model.hosts.get(host)?, order));
        self.with(reports).unwrap_or_default()
    }

    async fn receipt(&self, host: &HostName, order: &Order) -> Result<Receipt, HostError> {
        if host.is_here() {
            return Ok(Receipt::of_here(order));
        }
        self.cross_network(host).await?;
        let receipt = self.with(|model| model.hosts.get(host).map(|h| h.receipt(order)));
        Ok(receipt.unwrap_or(Receipt::Never))
    }

    async fn lock(
        &self,
        host: &HostName,
        cluster: &str,
        lock: &LockFacts,
        journal: &JournalUpdate,
    ) -> Result<Result<(), LockFacts>, HostError> {
        let take = |found: &mut SimHost, now_ms| {
            found.take_lock(cluster, lock, journal)?;
            found.touch_lock(&lock.run, now_ms);
            Ok(())
        };
        self.on_host(host, take).await
    }

    async fn keep_journal(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        journal: &JournalUpdate,
    ) -> Result<(), HostError> {
        let keep = |found: &mut SimHost, now_ms| {
            found.fence(cluster, run, journal)?;
            found.touch_lock(run, now_ms);
            Ok(())
        };
        let kept = self.on_host(host, keep).await?;
        kept.map_err(|lock| fenced_by(host, lock))
    }

    async fn unlock(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        turn: u32,
    ) -> Result<(), HostError> {
        let release = |found: &mut SimHost, _| found.release_lock(cluster, run, turn);
        let released = self.on_host(host, release).await?;
        released.map_err(|lock| fenced_by(host, lock))
    }

    fn can_check_preconditions(&self) -> bool {
        !self.lock().obstructed.is_empty()
    }

    async fn check_preconditions(
        &self,
        host: &HostName,
        _: &str,
        _: &str,
        preconditions: &[Precondition],
    ) -> Result<Vec<Answer>, HostError> {
        self.cross_network(host).await?;
        let answer = if self.lock().obstructed.contains(host) {
            Answer::Bad("obstacle injected by the simulation".to_owned())
        } else {
            Answer::Good
        };
        Ok(vec![answer; preconditions.len()])
    }

    async fn empty_write(&self, member: &MemberSpec) -> Result<(), WriteError> {
        self.with(|model| {
            let voter = model.responding_voter(&member.host).map(drop);
            let committed = voter.and_then(|()| model.commit(&member.host, |_| ()));
            committed.map_err(|error| WriteError::Unanswered(error.to_string()))
        })
    }

    async fn write_probe(&self, members: &[MemberSpec]) -> Result<String, String> {
        const KEY: &str = "runbook/probe";
        sleep(Duration::from_millis(2)).await;
        self.with(|model| {
            let first = members.first().ok_or("there are no members")?;
            let written = model.put(&first.host, KEY, "written");
            let silent: Vec<_> = members
                .iter()
                .filter(|m| {
                    let seen = model.running_member(&m.host);
                    seen.is_none_or(|d| !d.store.keys.contains_key(KEY))
                })
                .map(|m| m.name.as_str())
                .collect();
            let result = if written && silent.is_empty() {
                Ok(format!("wrote through `{}`, read back from all members", first.name))
            } else if written {
                Err(format!("couldn't read it back from {}", silent.join(", ")))
            } else {
                Err(format!("`{}` accepts no writes", first.name))
            };
            model.delete(&first.host, KEY);
            result
        })
    }
}

fn order_ref(host: &HostName, order: &Order) -> OrderRef {
    OrderRef { host: host.clone(), step: order.step, undo: order.undo }
}

fn fenced_by(host: &HostName, lock: Option<LockFacts>) -> HostError {
    let host = host.clone();
    HostError::Fenced { host, lock }
}

fn unreachable(host: &HostName) -> HostError {
    HostError::Unreachable { host: host.clone(), detail: "connection timed out".to_owned() }
}

fn unknown(order: &Order, reason: &str) -> Vec<Outcome> {
    let reason = reason.to_owned();
    vec![Outcome::Unknown { reason }; order.actions.len()]
}

pub(crate) fn failed(reason: impl Into<String>) -> Outcome {
    Outcome::Failed { status: Some(1), reason: reason.into(), output: String::new() }
}
