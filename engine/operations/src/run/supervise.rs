//! Connects the executor to the operator: events, questions and Ctrl-C.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use runbook_model::advice::command::RESUME;
use runbook_model::event::{Event, Record, RunEnd};
use runbook_model::last_check::Initiator;
use runbook_model::plan::Plan;
use runbook_model::reasons::StopReason;
use runbook_model::saved_plan::RunConnections;
use runbook_run::world::Observe as _;
use runbook_run::{AskStep, Confirm, Journal, RunError, RunOptions, RunState, stop_channel};
use tokio::sync::mpsc::unbounded_channel;

use super::default_timeouts::steps_with_default_timeout;
use super::event_queue::{Backlog, EventQueue};
use super::waiting::WaitWatch;
use crate::cluster::RealWorld;
use crate::context::{Context, Failure, RunStart, RunUi, exit};
use crate::inputs::stored_runs::runs_dir;

/// What the executor is to do.
pub(super) enum Work<'a> {
    Start {
        plan: Box<Plan>,
        digest: Option<String>,
        connections: Box<RunConnections>,
        initiator: Initiator,
    },
    Resume {
        records: &'a [Record],
        repeat_unknown: bool,
    },
    Rollback(&'a [Record]),
}

impl Work<'_> {
    fn default_timeouts(&self) -> BTreeSet<usize> {
        match self {
            Self::Start { plan, .. } => steps_with_default_timeout(plan),
            Self::Resume { records, .. } | Self::Rollback(records) => {
                let plan = RunState::fold(*records).plan;
                plan.map_or_else(BTreeSet::new, |plan| steps_with_default_timeout(&plan))
            }
        }
    }

    /// The next question that `--yes` doesn't answer. A run that has stopped at one continues past it.
    fn question_for_later(&self, asks_person: bool) -> Option<usize> {
        if asks_person {
            return None;
        }
        match self {
            Self::Start { plan, .. } => plan.questions_about_ca().map(|(at, _)| at).next(),
            Self::Resume { records, .. } => {
                let state = RunState::fold(*records);
                let mut questions = state.plan.as_ref()?.questions_about_ca().map(|(at, _)| at);
                questions.find(|question| state.cursor < *question)
            }
            Self::Rollback(_) => None,
        }
    }
}

pub(super) struct Supervision<'a> {
    pub world: Arc<RealWorld>,
    pub journal: Journal,
    pub start: RunStart<'a>,
    pub cluster: String,
    pub forks: usize,
    pub questions: Questions,
    /// Reasons by the name of the override.
    pub overrides: BTreeMap<String, String>,
}

/// What the operator is asked during a run.
#[derive(Clone, Copy, Debug)]
pub struct Questions {
    /// False with `--yes`.
    pub before_changes: bool,
    pub before_each_step: bool,
}

impl Questions {
    pub const NONE: Self = Self { before_changes: false, before_each_step: false };
}

impl Supervision<'_> {
    pub fn run(self, work: Work<'_>, context: &Context) -> Result<RunEnd, Failure> {
        context.block_on(self.supervise(work, context))
    }

    async fn supervise(self, work: Work<'_>, context: &Context) -> Result<RunEnd, Failure> {
        let (stop, signal) = stop_channel();
        if context.is_interrupted() {
            stop.request();
        }
        let signals = Context::on_interrupt(move || _ = stop.request())?;
        context.cluster.silent_hosts.begin_run();
        let watch = WaitWatch::new(Arc::clone(&self.world), self.forks, self.start.earlier);
        let ui = context.ui.follow_run(self.start);
        let (events, received) = unbounded_channel();
        let (queue, backlog) = EventQueue::new(received);
        let reader = tokio::spawn(pass_on(
            queue,
            watch,
            Arc::clone(&ui),
            Arc::clone(&context.cluster.has_locked),
        ));

        let prompter = Prompter { ui: Arc::clone(&ui), backlog };
        let may_ask = self.questions.before_changes && context.ui.can_confirm();
        let mut options = RunOptions {
            operator: context.environment.operator.clone(),
            initiator: Initiator::Operator,
            forks: self.forks,
            confirm: if self.questions.before_changes {
                prompter.clone().confirm(self.cluster)
            } else {
                Arc::new(|_| true)
            },
            ask_to_continue: may_ask.then(|| prompter.clone().ask_to_continue()),
            events,
            stop: signal,
            local_lock: Some(runs_dir(context)),
            repeat_unknown: false,
            plan_digest: None,
            connections: None,
            ask_step: self.questions.before_each_step.then(|| prompter.ask_step()),
            pause_at: work.question_for_later(self.questions.before_changes),
            overrides: self.overrides,
        };
        let world = Arc::new(self.world.with_default_timeouts(work.default_timeouts()));
        let journal = self.journal;
        #[cfg(test)]
        let journal = crate::cluster::tests::process::JournalOnDisk::new(journal, context);
        let journal = Box::new(journal);
        let is_new = matches!(work, Work::Start { .. });
        let finished = match work {
            Work::Start { plan, digest, connections, initiator } => {
                options.initiator = initiator;
                (options.plan_digest, options.connections) = (digest, Some(connections));
                let world = Arc::new(world.with_maintenance_pods(&plan));
                runbook_run::execute(world, journal, *plan, options).await
            }
            Work::Resume { records, repeat_unknown } => {
                options.repeat_unknown = repeat_unknown;
                runbook_run::resume(world, journal, records, options).await
            }
            Work::Rollback(records) => {
                runbook_run::rollback(world, journal, records, options).await
            }
        };
        let (watch, has_begun) = reader.await.ok().unzip();
        if let (Ok(finished), Some(watch)) = (&finished, watch)
            && matches!(finished.end, RunEnd::Failed { .. })
            && !finished.end.is_declined()
            && let Some(why) = watch.why_resume_is_futile().await
        {
            ui.advise_against_resume(why);
        }
        let end = match finished {
            // No host keeps this run's journal, so the executor can't even record its end.
            Err(RunError::Journal(error)) if !is_new || has_begun == Some(true) => {
                let end = RunEnd::Failed { reason: StopReason::Failure(error.with_cure()) };
                ui.event(self.world.now_ms(), &Event::RunEnded { end: end.clone() });
                Ok(end)
            }
            finished => finished.map(|finished| finished.end).map_err(failure),
        };
        signals.abort();
        ui.finish();
        end
    }
}

#[derive(Clone)]
struct Prompter {
    ui: Arc<dyn RunUi>,
    backlog: Backlog,
}

impl Prompter {
    fn confirm(self, cluster: String) -> Confirm {
        Arc::new(move |prompt| self.after_events().confirm(prompt, &cluster))
    }

    fn ask_to_continue(self) -> Confirm {
        Arc::new(move |question| self.after_events().ask(question))
    }

    fn ask_step(self) -> AskStep {
        Arc::new(move |step| self.after_events().allow_step(step))
    }

    fn after_events(&self) -> &dyn RunUi {
        self.backlog.wait_until_shown();
        self.ui.as_ref()
    }
}

/// Also returns whether there was any event.
async fn pass_on(
    mut events: EventQueue,
    mut watch: WaitWatch,
    ui: Arc<dyn RunUi>,
    has_locked: Arc<AtomicBool>,
) -> (WaitWatch, bool) {
    let mut has_begun = false;
    loop {
        tokio::select! {
            // An event may show that the findings are out of date.
            biased;
            received = events.next() => {
                let Some((at_ms, event)) = received else { return (watch, has_begun) };
                has_begun = true;
                has_locked.fetch_or(matches!(event, Event::Locked { .. }), Ordering::Relaxed);
                watch.apply(&event);
                ui.event(at_ms, &event);
            }
            findings = watch.new_findings() => ui.still_waiting(&findings),
        }
    }
}

pub(super) fn failure(error: RunError) -> Failure {
    match error {
        RunError::AlreadyEnded { .. } | RunError::Unchanged { .. } | RunError::Empty => {
            Failure::with_message(exit::REFUSED, error, None)
        }
        RunError::Irreversible { has_succeeded, .. } => {
            let help = (!has_succeeded).then(|| format!("{RESUME} continues the run"));
            Failure::with_message(exit::REFUSED, error, help)
        }
        RunError::Journal(error) => Failure::journal(&error),
        RunError::LocalLock(error) => Failure::unwritable_state(error),
    }
}
