//! What operations know as their `Ui`.

use std::sync::{Arc, Mutex, Weak};

use runbook_model::secret::SecretText;
use runbook_operations::context::threads::lock;
use runbook_operations::context::{ClusterUi, Notice, RolloutUi, RunStart, RunUi, Ui};

use super::input::{can_ask, read_hidden, read_yes};
use super::output::{Sink, stderr_is_terminal, stderr_style};
use super::progress::ProgressView;
use super::rollout::RolloutView;
use super::{ProgressFormat, ViewOptions, exit_line, notices, ticker};

/// The terminal itself, or a buffer in front of it for one cluster of a fleet.
pub struct Terminal {
    view: ViewOptions,
    sink: Sink,
    /// The run that is being shown.
    run: Arc<Mutex<Weak<ProgressView>>>,
    /// The clusters of a fleet may ask at the same time.
    asking: Arc<Mutex<()>>,
}

impl Terminal {
    /// From now on, long work shows its progress.
    pub fn start(view: ViewOptions) -> Self {
        let terminal =
            Self { view, sink: Sink::Stderr, run: Arc::default(), asking: Arc::default() };
        let run = Arc::clone(&terminal.run);
        ticker::start(stderr_is_terminal(), move |work| {
            let run = lock(&run).upgrade();
            run.map(|run| run.tick(work)).is_some()
        });
        terminal
    }
}

impl Ui for Terminal {
    fn notify(&self, notice: Notice<'_>) {
        match notice {
            Notice::Refused(plan) | Notice::RefusedInFleet(plan) => {
                exit_line::note_refused_plan(plan)
            }
            Notice::Task(task) => exit_line::note_task(task),
            Notice::LaterRun => exit_line::begin_later_run(),
            _ => {}
        }

        // A run's live view would draw over the text.
        let run = lock(&self.run).upgrade();
        if let (Notice::Remark(_), Some(run)) = (&notice, run) {
            return run.print_above(&notices::describe(notice, self.view, stderr_style()));
        }

        let sink = match notice {
            Notice::Waiting(_) if !self.sink.is_watched() => return,
            Notice::Login(_) => &Sink::Stderr,
            _ => &self.sink,
        };
        sink.write(&notices::describe(notice, self.view, stderr_style()));
    }

    fn can_confirm(&self) -> bool {
        self.sink.is_watched() && can_ask()
    }

    fn is_verbose(&self) -> bool {
        self.view.verbose > 0
    }

    fn confirm(&self, question: &str) -> bool {
        read_yes(question)
    }

    fn can_ask_secret(&self) -> bool {
        can_ask()
    }

    fn secret(&self, prompt: &str) -> Option<SecretText> {
        let _one_at_a_time = lock(&self.asking);
        read_hidden(prompt).ok().map(SecretText::new)
    }

    fn follow_run(&self, start: RunStart<'_>) -> Arc<dyn RunUi> {
        let view = Arc::new(ProgressView::new(start, self.view, self.sink.clone()));
        *lock(&self.run) = Arc::downgrade(&view);
        ticker::erase_line();
        view
    }

    fn follow_rollout(&self) -> Box<dyn RolloutUi> {
        Box::new(RolloutView::new(self.view))
    }

    fn for_cluster(&self) -> Arc<dyn ClusterUi> {
        Arc::new(Self {
            view: ViewOptions { format: ProgressFormat::Quiet, ..self.view },
            sink: Sink::Buffer(Arc::default()),
            run: Arc::default(),
            asking: Arc::clone(&self.asking),
        })
    }
}

impl ClusterUi for Terminal {
    fn take_transcript(&self) -> String {
        match &self.sink {
            Sink::Buffer(buffer) => std::mem::take(&mut lock(buffer)),
            Sink::Stderr => String::new(),
        }
    }

    fn position(&self) -> Option<String> {
        lock(&self.run).upgrade()?.position()
    }
}
