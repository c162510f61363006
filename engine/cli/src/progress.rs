//! Shows a run in progress, in the chosen format.

use std::sync::{Arc, Mutex};

use runbook_model::event::{Event, Record, StepEnd};
use runbook_model::plan::PlanItem;
use runbook_report::run::{
    Details, LiveView, Tracker, Verbosity, finished_step, json_line, plain_line, summary,
    waiting_lines,
};
use runbook_report::style::Style;

use crate::args::ProgressFormat;
use crate::environment::Environment;
use crate::terminal::NoEcho;
use crate::ticker::LINE_EVERY;

/// Maximum number of checks, 5 ms apart, that all steps before a question are shown.
const MAX_POLLS: usize = 100;

enum Renderer {
    Live(LiveView),
    /// One line per event.
    Plain,
    /// One line per finished step.
    Steps,
    Jsonl,
}

struct ViewState {
    tracker: Tracker,
    details: Details,
    renderer: Renderer,
    connection_flags: String,
    /// A question is on the terminal.
    asking: bool,
    /// When the last line was printed, in milliseconds since the epoch.
    printed_ms: i64,
    /// Held while the live view is drawn.
    echo: Option<NoEcho>,
}

#[derive(Clone, Debug)]
pub struct ProgressOptions {
    pub format: ProgressFormat,
    pub verbosity: Verbosity,
    /// Flags to append to the commands suggested at the end.
    pub connection_flags: String,
}

/// The view of a run, shared between the event reader and the code that asks the operator.
#[derive(Clone)]
pub struct ProgressView(Arc<Mutex<ViewState>>);

impl ProgressView {
    /// The live view needs a terminal and normal verbosity.
    pub fn new(options: ProgressOptions, environment: &Environment) -> Self {
        let ProgressOptions {
            format,
            verbosity,
            connection_flags,
        } = options;
        let live = environment.stderr_is_terminal && verbosity == Verbosity::Normal;
        let renderer = match format {
            ProgressFormat::Quiet => Renderer::Steps,
            ProgressFormat::Human if live => Renderer::Live(LiveView::new(environment.stderr)),
            ProgressFormat::Human | ProgressFormat::Plain => Renderer::Plain,
            ProgressFormat::Jsonl => Renderer::Jsonl,
        };
        let echo = matches!(renderer, Renderer::Live(_))
            .then(NoEcho::begin)
            .flatten();
        Self(Arc::new(Mutex::new(ViewState {
            echo,
            tracker: Tracker::default(),
            details: Details::new(verbosity),
            renderer,
            connection_flags,
            asking: false,
            printed_ms: jiff::Timestamp::now().as_millisecond(),
        })))
    }

    /// Applies the earlier events of a resumed run without showing them.
    pub fn catch_up(&self, before: &[Record]) {
        self.with(|state| {
            for record in before {
                state.tracker.apply(record.at_ms, &record.event);
            }
            state.tracker.prepare_for_resume();
        });
    }

    pub fn show(&self, at_ms: i64, event: &Event) {
        self.with(|state| {
            state.tracker.apply(at_ms, event);
            state.end_question_line();
            state.render(at_ms, event);
            for line in state.details.lines(at_ms, event, &state.tracker) {
                eprintln!("{line}");
            }
        });
    }

    /// Shows that the run goes on. `activity` is the long work of this machine, if there is any.
    pub fn tick(&self, activity: Option<String>) {
        let now_ms = jiff::Timestamp::now().as_millisecond();
        self.with(|state| match &mut state.renderer {
            _ if state.asking => {}
            Renderer::Live(live) => live.show_activity(activity),
            Renderer::Plain if now_ms.abs_diff(state.printed_ms) >= LINE_EVERY.as_secs() * 1000 => {
                state.printed_ms = now_ms;
                for line in waiting_lines(now_ms, activity, &state.tracker) {
                    eprintln!("{line}");
                }
            }
            _ => {}
        });
    }

    /// Asks for confirmation while nothing is drawn. Events arrive on another thread, so this waits
    /// until all earlier steps are shown.
    pub fn confirm<T>(&self, prompt: &str, question: impl FnOnce() -> T) -> T {
        let here = |item: &PlanItem| matches!(item, PlanItem::Confirm { prompt: p } if p == prompt);
        self.ask_at(here, |_| question())
    }

    /// Asks about a step in the same way.
    pub fn before_step<T>(&self, number: usize, question: impl FnOnce(&Tracker) -> T) -> T {
        let here = |item: &PlanItem| matches!(item, PlanItem::Step(s) if s.number == number);
        self.ask_at(here, question)
    }

    fn ask_at<T>(
        &self,
        here: impl Fn(&PlanItem) -> bool,
        question: impl FnOnce(&Tracker) -> T,
    ) -> T {
        for _ in 0..MAX_POLLS {
            if self.with(|state| state.tracker.has_reached(&here)) {
                break;
            }
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
        // No lock is held while waiting for the answer: Ctrl-C must work.
        let tracker = self.with(|state| {
            state.asking = true;
            if let Renderer::Live(live) = &state.renderer {
                live.hide();
            }
            state.tracker.clone()
        });
        let answer = question(&tracker);
        self.with(|state| {
            state.asking = false;
            if let Renderer::Live(live) = &state.renderer {
                live.unhide();
            }
        });
        answer
    }

    /// Removes the view and shows the summary.
    pub fn finish(&self, now_ms: i64, style: Style) {
        self.with(|state| {
            if let Renderer::Live(live) = &mut state.renderer {
                live.finish();
            }
            state.echo = None;
            state.end_question_line();
            eprint!(
                "{}",
                summary(&state.tracker, now_ms, style, &state.connection_flags)
            );
        });
    }

    fn with<T>(&self, act: impl FnOnce(&mut ViewState) -> T) -> T {
        // A panic elsewhere must not break the operator's view.
        let mut state = self
            .0
            .lock()
            .unwrap_or_else(std::sync::PoisonError::into_inner);
        act(&mut state)
    }
}

impl ViewState {
    /// Starts a new line if a question was left unanswered.
    fn end_question_line(&mut self) {
        if std::mem::take(&mut self.asking) {
            eprintln!();
        }
    }

    fn render(&mut self, at_ms: i64, event: &Event) {
        match &mut self.renderer {
            Renderer::Live(live) => live.show(event, &self.tracker),
            Renderer::Plain => {
                if let Some(line) = plain_line(at_ms, event, &self.tracker) {
                    self.printed_ms = at_ms;
                    eprintln!("{line}");
                }
            }
            Renderer::Steps => {
                if let Event::StepEnded { step, end } = event
                    && *end != StepEnd::Skipped
                {
                    eprintln!("{}", finished_step(*step, *end, &self.tracker));
                }
            }
            Renderer::Jsonl => {
                if let Ok(line) = json_line(at_ms, event) {
                    // The run goes on even if no one reads its events.
                    let _ = crate::output::print(&format!("{line}\n"));
                }
            }
        }
    }
}
