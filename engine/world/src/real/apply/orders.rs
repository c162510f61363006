//! Carries out an order on a host, part by part.

use std::ops::Range;
use std::time::Duration;

use futures_util::FutureExt as _;
use runbook_host::{ForwardOrder, LockCommand, OrderPart, PartKey, ProgramContext};
use runbook_model::action::{Action, Outcome};
use runbook_model::facts::{HostError, LockFacts};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::inspection::Answer;
use runbook_model::precondition::Precondition;
use runbook_model::program_values::{LateValues, ProgramReport};
use runbook_run::world::{
    JournalUpdate, Order, Progress, SetAside, World, WriteError, async_trait,
};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use super::deadline::Deadline;
use super::delivery::ProgramKind;
use super::lock::{LockTarget, journal_records};
use super::receipt::HostReceipt;
use crate::frame;
use crate::real::host_access::HostAccess;
use crate::real::observe::exchange::garbled;
use crate::real::transfer::meter::as_order;
use crate::real::world::RealWorld;

/// Time for a write to succeed and to be readable on every member.
const WRITE_LIMIT: Duration = Duration::from_secs(15);

#[async_trait]
impl World for RealWorld {
    async fn apply(
        &self,
        host: &HostName,
        mut order: Order,
        progress: UnboundedSender<Progress>,
    ) -> Result<Vec<Outcome>, HostError> {
        self.fill_in_copies(&mut order.actions).await;
        self.add_etcd_login(host, &mut order.actions);
        if !host.is_here()
            && let Err((at, error)) = runbook_host::check(&order.actions)
        {
            let mut outcomes = vec![Outcome::NotStarted; order.actions.len()];
            outcomes[at] =
                Outcome::Failed { status: None, reason: error.to_string(), output: String::new() };
            return Ok(outcomes);
        }
        // Only a new attempt shows that an order can't be delivered.
        self.state.settings.silent_hosts.forget(host);
        let mask = self.mask();
        let (sender, mut printed) = tokio::sync::mpsc::unbounded_channel();
        let executor = OrderExecutor {
            world: self,
            host,
            order: &order,
            progress: &sender,
            deadline: Deadline::after_ms(order.timeout_ms),
        };
        // Connections are closed before the order, because etcd waits for its clients when it stops.
        // They are closed again after it, because only a new connection shows the order's effect.
        let disconnect = || {
            let is_apart = self.state.access(host).is_ok_and(HostAccess::runs_scripts_apart);
            if (!is_apart || order.actions.iter().any(|a| a.service_state().is_some()))
                && !order.actions.iter().all(|a| spares_members(a, &order.run))
            {
                self.members.routes().close_kept();
            }
        };
        disconnect();
        let began = std::time::Instant::now();
        let mut running = Box::pin(as_order(sender.clone(), executor.run()));
        let pass_on = |one| {
            if matches!(one, Progress::Transfer(..)) && self.default_timeouts.contains(&order.step)
            {
                executor.deadline.restart();
            }
            drop(progress.send(mask.progress(one)));
        };
        let mut outcomes = loop {
            tokio::select! {
                outcomes = &mut running => break outcomes.map(|all| mask.outcomes(all)),
                Some(one) = printed.recv() => pass_on(one),
            }
        };
        std::iter::from_fn(|| printed.try_recv().ok()).for_each(pass_on);
        if let Ok(outcomes) = &mut outcomes {
            self.advise_on_etcdctl(host, &order.actions, outcomes);
        }
        self.log("order", began, || crate::debug_log::order(host, &order, &outcomes));
        disconnect();
        if order.actions.iter().any(replaces_data) {
            self.members.log_out();
            self.state.settings.fetched_databases.forget(host).await;
        }
        if order.actions.iter().any(saves_snapshot) {
            Box::pin(self.note_found_containers(&order)).await;
        }
        outcomes
    }

    fn take_reports(&self, host: &HostName, order: &Order) -> Vec<ProgramReport> {
        let reports = self.state.reports.take(host, order).into_iter();
        reports.map(|report| self.mask_report(report)).collect()
    }

    async fn receipt(
        &self,
        host: &HostName,
        order: &Order,
    ) -> Result<runbook_run::world::Receipt, HostError> {
        if host.is_here() {
            return Ok(runbook_run::world::Receipt::of_here(order));
        }
        let (progress, _) = tokio::sync::mpsc::unbounded_channel();
        let executor = OrderExecutor {
            world: self,
            host,
            order,
            progress: &progress,
            deadline: Deadline::after_ms(order.timeout_ms),
        };
        let receipt = executor.look_up_receipt().await;
        // The order may have ended only now.
        self.members.routes().close_kept();
        receipt
    }

    async fn set_aside_files(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        request: SetAside,
    ) -> Result<Vec<String>, HostError> {
        let target = LockTarget { host, cluster, run };
        let access = self.state.access(host)?;
        access.set_aside_files(self, target, request).await
    }

    async fn lock(
        &self,
        host: &HostName,
        cluster: &str,
        lock: &LockFacts,
        journal: &JournalUpdate,
    ) -> Result<Result<(), LockFacts>, HostError> {
        let access = self.state.access(host)?;
        access.take_lock(self, cluster, lock, journal).await
    }

    async fn reserve_lock(
        &self,
        host: &HostName,
        lock: &LockFacts,
        journal: &JournalUpdate,
    ) -> bool {
        match self.state.access(host) {
            // The maintenance pods can then start at the same time.
            Ok(HostAccess::Pod(pod)) if self.maintained(host).is_some() => {
                Box::pin(pod.reserve_lock(lock, journal)).await
            }
            Ok(HostAccess::Pod(_) | HostAccess::Shell(_)) | Err(_) => false,
        }
    }

    async fn keep_journal(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        journal: &JournalUpdate,
    ) -> Result<(), HostError> {
        let target = LockTarget { host, cluster, run };
        self.state.access(host)?.touch_lock(self, target, journal).await
    }

    async fn unlock(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        turn: u32,
    ) -> Result<(), HostError> {
        let target = LockTarget { host, cluster, run };
        self.state.access(host)?.release_lock(self, target, turn).await
    }

    fn can_check_preconditions(&self) -> bool {
        true
    }

    async fn check_preconditions(
        &self,
        host: &HostName,
        cluster: &str,
        run: &str,
        preconditions: &[Precondition],
    ) -> Result<Vec<Answer>, HostError> {
        let compile = |nonce: &str| {
            let context = self.context(nonce, host, cluster, run);
            runbook_host::check_preconditions(&context, preconditions)
                .map_err(|error| garbled(host, error))
        };
        let frames = self.exchange(host, &compile).await?;
        let count = preconditions.len();
        Ok(runbook_host::precondition_answers(count, &frames))
    }

    async fn empty_write(&self, member: &MemberSpec) -> Result<(), WriteError> {
        self.members.empty_write(member).await
    }

    async fn write_probe(&self, members: &[MemberSpec]) -> Result<String, String> {
        let result = self.members.write_probe(members, WRITE_LIMIT).await;
        result.map_err(|error| error.to_string())
    }
}

impl RealWorld {
    /// A backup takes no lock, which would note the members' containers on their hosts. The backup
    /// doesn't depend on the notes, so their errors are ignored.
    async fn note_found_containers(&self, order: &Order) {
        let journal = JournalUpdate::default();
        let specs = self.specs.values();
        let found = specs.filter(|spec| spec.found.contains("etcd_container"));
        let notes = found.map(|spec| {
            let target = LockTarget { host: &spec.host, cluster: &spec.cluster, run: &order.run };
            self.change_lock(target, LockCommand::NoteContainer, &journal)
        });
        futures_util::future::join_all(notes).await;
    }
}

const fn saves_snapshot(action: &Action) -> bool {
    matches!(action, Action::SaveSnapshot { .. })
}

/// Whether an action only reads, or only works with the run's own files.
fn spares_members(action: &Action, run: &str) -> bool {
    saves_snapshot(action)
        || matches!(action, Action::StoreBackup { .. })
        || action.is_scratch_work(run)
}

/// Whether the member may be in another cluster afterwards.
const fn replaces_data(action: &Action) -> bool {
    matches!(action, Action::RestoreDataDir { .. } | Action::ReinstateDataDir { .. })
}

/// An order for one host.
pub(crate) struct OrderExecutor<'a> {
    pub world: &'a RealWorld,
    pub host: &'a HostName,
    pub order: &'a Order,
    pub progress: &'a UnboundedSender<Progress>,
    pub deadline: Deadline,
}

impl OrderExecutor<'_> {
    async fn run(&self) -> Result<Vec<Outcome>, HostError> {
        if self.host.is_here() {
            return Ok(Box::pin(self.run_here()).await);
        }
        Box::pin(self.follow_pod()).await?;
        let actions = &self.order.actions;
        let mut outcomes: Vec<Outcome> = Vec::with_capacity(actions.len());
        for (number, part) in runbook_host::parts(actions).into_iter().enumerate() {
            let key = self.part_key(number);
            let part_outcomes = match part {
                OrderPart::Detached(range) => self.run_detached(&key, range, &outcomes).await,
                OrderPart::Uploads(range) => self.upload(&key, range).await,
                OrderPart::Reboot(at, wait_s) => self.reboot(&key, at, wait_s).await,
                // Without its type erased, this future is nested too deeply for the compiler.
                OrderPart::Pod(at) => {
                    self.change_pod(&key, at).boxed().await.map(|outcome| vec![outcome])
                }
                OrderPart::Control(at) => {
                    self.run_on_control_host(at).await.map(|outcome| vec![outcome])
                }
            };
            match part_outcomes {
                Ok(more) => outcomes.extend(more),
                Err(error) if outcomes.is_empty() => return Err(error),
                Err(error) => outcomes.push(Outcome::Failed {
                    status: None,
                    reason: error.to_string(),
                    output: String::new(),
                }),
            }
            if outcomes.iter().any(|o| !matches!(o, Outcome::Done { .. })) {
                break;
            }
        }
        outcomes.resize(actions.len(), Outcome::NotStarted);
        Ok(outcomes)
    }

    pub(crate) fn part_key(&self, part: usize) -> PartKey {
        let Order { step, attempt, undo, timeout_ms, .. } = self.order;
        let wait_for = undo.then_some(ForwardOrder { step: *step, timeout_ms: *timeout_ms });
        let undo = if *undo { "-undo" } else { "" };
        let part = if part == 0 { String::new() } else { format!(".{part}") };
        PartKey { name: format!("{step}-{attempt}{undo}{part}"), wait_for }
    }

    pub(crate) fn context<'a>(&'a self, nonce: &'a str) -> ProgramContext<'a> {
        let Order { cluster, run, .. } = self.order;
        ProgramContext {
            journal: journal_records(&self.order.journal),
            empties_listed_member: self.order.empties_listed_member,
            ..self.world.context(nonce, self.host, cluster, run)
        }
    }

    pub(crate) fn nonce(&self) -> Result<String, HostError> {
        frame::nonce()
            .map_err(|e| HostError::Garbled { host: self.host.clone(), detail: e.to_string() })
    }

    /// Runs actions in a program that continues when the connection is lost.
    pub(crate) async fn run_detached(
        &self,
        key: &PartKey,
        range: Range<usize>,
        earlier: &[Outcome],
    ) -> Result<Vec<Outcome>, HostError> {
        let nonce = self.nonce()?;
        // It stands in for a program that is left out, so that the receipt has an outcome for it.
        let nothing = Action::Shell {
            script: ":".to_owned(),
            env: Vec::new(),
            creates: None,
            check: None,
            read_only: true,
            late: LateValues::default(),
        };
        let numbered: Vec<(usize, &Action)> = range
            .clone()
            .map(|at| match &self.order.actions[at] {
                action if action.is_needless_after(earlier) => (at, &nothing),
                action => (at, action),
            })
            .collect();
        let limit_ms =
            self.deadline.at().saturating_duration_since(Instant::now()).as_millis().max(1);
        let compiled = runbook_host::detached(
            &self.context(&nonce),
            key,
            &numbered,
            u64::try_from(limit_ms).unwrap_or(u64::MAX),
        );
        // INVARIANT: `apply` checked every action.
        let program = compiled.map_err(|(_, e)| HostError::Garbled {
            host: self.host.clone(),
            detail: e.to_string(),
        })?;
        self.deliver(range, &program, ProgramKind::Detached, &nonce).await
    }

    /// The outcomes of a complete receipt.
    pub(crate) fn outcomes_from(
        &self,
        receipt: &HostReceipt,
        range: Range<usize>,
    ) -> Result<Vec<Outcome>, HostError> {
        if let Some(lock) = &receipt.fenced {
            return Err(HostError::Fenced {
                host: self.host.clone(),
                lock: runbook_host::parse_lock(lock),
            });
        }
        if let Some(error) = &receipt.error {
            let reason = runbook_host::text::escape_line(error.as_bytes());
            let mut outcomes = vec![Outcome::NotStarted; range.len()];
            outcomes[0] = Outcome::Failed { status: None, reason, output: String::new() };
            return Ok(outcomes);
        }
        for report in range.clone().filter_map(|at| receipt.report(at)) {
            self.world.state.reports.keep(self.host, self.order, report);
        }
        let why = if receipt.timed_out() {
            format!(
                "it was stopped after its time limit of {} s",
                self.order.timeout_ms.div_ceil(1000)
            )
        } else {
            "it was interrupted on the host (a power cut, or it was killed)".to_owned()
        };
        let mut outcomes = receipt.outcomes(range.clone(), &why);

        // A command that changes nothing has no effect to be unsure about.
        for (at, outcome) in range.zip(&mut outcomes) {
            if receipt.has_timed_out_in(at)
                && matches!(self.order.actions[at], Action::Shell { read_only: true, .. })
            {
                *outcome = receipt.failure(at, why.clone());
            }
        }
        Ok(outcomes)
    }
}
