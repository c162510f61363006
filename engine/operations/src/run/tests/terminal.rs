//! The operator's terminal. It keeps a run's last lines, and lets faults happen during the run.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use runbook_diagnosis::Finding;
use runbook_model::advice::NextSteps;
use runbook_model::event::{Event, RunEnd};
use runbook_model::host::HostName;
use runbook_model::plan::PlanStep;
use runbook_model::secret::SecretText;
use runbook_report::run::{Tracker, next_commands};

use super::draw::Stop;
use crate::cluster::tests::process::Process;
use crate::context::{ClusterUi, Notice, RolloutUi, RunStart, RunUi, Ui};

#[derive(Clone)]
pub struct Terminal(Arc<Inner>);

struct Inner {
    process: Arc<Process>,
    stops: Vec<(usize, Stop)>,
    is_interrupted: AtomicBool,
    run: Mutex<Run>,
    about_other_run: Mutex<Option<NextSteps>>,
}

#[derive(Default)]
struct Run {
    tracker: Tracker,
    flags: String,
    events: usize,
    last_lines: Option<NextSteps>,
}

impl Terminal {
    pub fn new(process: Arc<Process>, stops: Vec<(usize, Stop)>) -> Self {
        Self(Arc::new(Inner {
            process,
            stops,
            is_interrupted: false.into(),
            run: Mutex::default(),
            about_other_run: Mutex::default(),
        }))
    }

    pub fn run_id(&self) -> Option<String> {
        self.0.run.lock().unwrap().tracker.plan.as_ref().map(|plan| plan.run.clone())
    }

    /// None unless a run has ended with a screen. If another run was in its way, the advice on that.
    pub fn last_lines(&self) -> Option<NextSteps> {
        let run = self.0.run.lock().unwrap();
        let is_locked = matches!(run.tracker.end, Some(RunEnd::Locked { .. }));
        let other = self.0.about_other_run.lock().unwrap().clone();
        other.filter(|_| is_locked).or(run.last_lines.clone())
    }

    fn let_happen(&self, stop: Stop) {
        let Inner { process, is_interrupted, .. } = &*self.0;
        match stop {
            Stop::Killed => process.kill(),
            Stop::Interrupted => is_interrupted.store(true, Ordering::Relaxed),
            Stop::DiskFills => process.is_disk_full.store(true, Ordering::Relaxed),
            Stop::CommandsFail { host, .. } => process.world.edit(|model| {
                let host = model.hosts.get_mut(&HostName::new(host)).unwrap();
                host.programs.given.push(("work".to_owned(), None));
            }),
            Stop::HostGoesOff { host, .. } => {
                process.world.edit(|model| model.power_off(&HostName::new(host)));
            }
        }
    }
}

impl Ui for Terminal {
    fn notify(&self, notice: Notice<'_>) {
        if let Notice::Starting { plan, .. } = notice {
            self.0.process.world.edit(|model| model.declare_undos(plan));
        } else if let Notice::Unfinished(run) = notice {
            *self.0.about_other_run.lock().unwrap() = Some(run.next_steps());
        }
    }

    fn can_confirm(&self) -> bool {
        false
    }

    fn confirm(&self, _: &str) -> bool {
        false
    }

    fn can_ask_secret(&self) -> bool {
        false
    }

    fn secret(&self, _: &str) -> Option<SecretText> {
        None
    }

    fn follow_run(&self, start: RunStart<'_>) -> Arc<dyn RunUi> {
        let mut tracker = Tracker::fold(start.earlier);
        tracker.cluster_flags = Some(start.cluster_flags);
        tracker.prepare_for_resume();
        *self.0.run.lock().unwrap() = Run { tracker, flags: start.flags, ..Run::default() };
        Arc::new(self.clone())
    }

    fn follow_rollout(&self) -> Box<dyn RolloutUi> {
        unreachable!("there is no fleet")
    }

    fn for_cluster(&self) -> Arc<dyn ClusterUi> {
        Arc::new(self.clone())
    }
}

impl ClusterUi for Terminal {
    fn take_transcript(&self) -> String {
        String::new()
    }

    fn position(&self) -> Option<String> {
        None
    }
}

impl RunUi for Terminal {
    fn event(&self, at_ms: i64, event: &Event) {
        let mut run = self.0.run.lock().unwrap();
        run.tracker.apply(at_ms, event);
        for (_, stop) in self.0.stops.iter().filter(|(at, _)| *at == run.events) {
            self.let_happen(*stop);
        }
        run.events += 1;
    }

    fn still_waiting(&self, _: &[Finding]) {}

    fn advise_against_resume(&self, why: String) {
        self.0.run.lock().unwrap().tracker.why_not_resume = Some(why);
    }

    fn confirm(&self, _: &str, _: &str) -> bool {
        true
    }

    fn ask(&self, _: &str) -> bool {
        false
    }

    fn allow_step(&self, _: &PlanStep) -> bool {
        !self.0.is_interrupted.load(Ordering::Relaxed)
    }

    fn finish(&self) {
        let run = &mut *self.0.run.lock().unwrap();
        if let (Some(plan), Some(end)) = (&run.tracker.plan, &run.tracker.end) {
            run.last_lines = Some(next_commands(end, &run.tracker, plan, &run.flags));
        }
    }
}
