//! Shows a run in progress, in the chosen format.

use std::sync::Mutex;

use runbook_diagnosis::Finding;
use runbook_model::event::Event;
use runbook_model::plan::PlanStep;
use runbook_operations::context::{RunStart, RunUi};
use runbook_report::impact::Impact;
use runbook_report::run::{
    Details, LiveView, Tracker, Verbosity, finished_step, folded_steps, json_line, plain_line,
    step_question, still_waiting, summary, waiting_lines,
};
use runbook_report::text::{escape, wrap};

use super::input::{NoEcho, read_answer, read_yes};
use super::output::{Sink, stderr_style};
use super::ticker::LINE_EVERY;
use super::{ProgressFormat, ViewOptions, exit_line};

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
    sink: Sink,
    /// Such as `step 2/5 Install etcd`.
    position: Option<String>,
    /// The operator has told `--step` to stop asking.
    allows_all_steps: bool,
    connection_flags: String,
    /// The plan was printed right before the run, and ended with its four lines.
    follows_plan: bool,
    /// A question is on the terminal.
    asking: bool,
    /// When the last line was printed, in milliseconds since the epoch.
    printed_ms: i64,
    /// Held while the live view is drawn.
    echo: Option<NoEcho>,
}

/// The view of a run, shared between the event reader and the code that asks the operator.
pub struct ProgressView(Mutex<ViewState>);

impl ProgressView {
    /// The live view needs a terminal and normal verbosity.
    pub fn new(start: RunStart<'_>, view: ViewOptions, sink: Sink) -> Self {
        let format = match view.format {
            ProgressFormat::Human if start.is_cleanup => ProgressFormat::Quiet,
            format => format,
        };
        let verbosity = Verbosity::of(view.verbose);
        let live = sink.is_watched() && verbosity == Verbosity::Normal;
        let renderer = match format {
            ProgressFormat::Human | ProgressFormat::Brief { is_live: true } if live => {
                Renderer::Live(LiveView::new(stderr_style()))
            }
            ProgressFormat::Quiet | ProgressFormat::Brief { .. } => Renderer::Steps,
            ProgressFormat::Human | ProgressFormat::Plain => Renderer::Plain,
            ProgressFormat::Jsonl => Renderer::Jsonl,
        };
        let echo = matches!(renderer, Renderer::Live(_)).then(NoEcho::begin).flatten();
        let mut state = ViewState {
            sink,
            position: None,
            allows_all_steps: false,
            echo,
            tracker: Tracker::default(),
            details: Details::new(verbosity),
            renderer,
            connection_flags: start.flags,
            follows_plan: format == ProgressFormat::Human && start.earlier.is_empty(),
            asking: false,
            printed_ms: jiff::Timestamp::now().as_millisecond(),
        };
        state.tracker.is_brief = matches!(format, ProgressFormat::Brief { .. });
        state.tracker.cluster_flags = Some(start.cluster_flags);
        state.tracker.is_verbose = verbosity != Verbosity::Normal;
        // The earlier events of a resumed run aren't shown.
        for record in start.earlier {
            state.apply(record.at_ms, &record.event);
        }
        state.position = None;
        state.tracker.prepare_for_resume();
        Self(Mutex::new(state))
    }

    pub fn position(&self) -> Option<String> {
        self.with(|state| state.position.clone())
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
                    state.sink.line(&line);
                }
            }
            _ => {}
        });
    }

    pub fn print_above(&self, text: &str) {
        self.with(|state| match &state.renderer {
            Renderer::Live(live) if !state.asking => live.print_above(text),
            _ => state.sink.write(text),
        });
    }

    /// Asks while nothing is drawn.
    fn prompt<T>(&self, question: impl FnOnce(&Tracker) -> T) -> T {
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

    fn with<T>(&self, act: impl FnOnce(&mut ViewState) -> T) -> T {
        // A panic elsewhere must not break the operator's view.
        let mut state = self.0.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
        act(&mut state)
    }
}

impl RunUi for ProgressView {
    fn event(&self, at_ms: i64, event: &Event) {
        self.with(|state| {
            state.apply(at_ms, event);
            let was_asking = state.asking;
            state.end_question_line();
            // After Ctrl-C, the prompt never returns to show the view again.
            if let (Event::RollbackStarted { .. }, Renderer::Live(live)) = (event, &state.renderer)
                && was_asking
            {
                live.unhide();
            }
            state.render(at_ms, event);
            for line in state.details.lines(at_ms, event, &state.tracker) {
                state.sink.line(&line);
            }
        });
    }

    fn still_waiting(&self, findings: &[Finding]) {
        if !self.with(|state| state.asking) {
            self.print_above(&still_waiting(findings, stderr_style()));
        }
    }

    fn advise_against_resume(&self, why: String) {
        self.with(|state| state.tracker.why_not_resume = Some(why));
    }

    fn confirm(&self, prompt: &str, cluster: &str) -> bool {
        let question = format!(
            "\n{}\nType {cluster} to continue, anything else to stop: ",
            wrap(&escape(prompt), 80, "")
        );
        let follows_plan = self.with(|state| state.follows_plan);
        let ask = |tracker: &Tracker| {
            // The plan has ended with the four lines.
            if follows_plan {
                return read_answer(&question);
            }
            let lines = tracker.plan.iter().map(|plan| Impact::of_plan(plan).text(stderr_style()));
            read_answer(&format!("\n{}{question}", String::from_iter(lines)))
        };
        self.prompt(ask).is_some_and(|answer| answer == cluster)
    }

    fn ask(&self, question: &str) -> bool {
        let question = format!("\n{}", escape(question));
        self.prompt(|_| read_yes(&question))
    }

    fn allow_step(&self, step: &PlanStep) -> bool {
        if self.with(|state| state.allows_all_steps) {
            return true;
        }
        let choices = "(N)o, stop here (`resume` continues); (y)es; (c)ontinue without asking";
        let answer = self.prompt(|tracker| {
            read_answer(&format!("\n{}\n{choices}: ", step_question(tracker, step.number)))
        });
        match answer.unwrap_or_default().to_lowercase().as_str() {
            "y" | "yes" => true,
            "c" | "continue" => {
                self.with(|state| state.allows_all_steps = true);
                true
            }
            _ => false,
        }
    }

    /// Removes the view and shows the summary.
    fn finish(&self) {
        let now_ms = jiff::Timestamp::now().as_millisecond();
        self.with(|state| {
            exit_line::note_outcome(&state.tracker);
            if matches!(state.renderer, Renderer::Jsonl) {
                exit_line::note_run(&state.tracker, &state.connection_flags);
            }

            // A tick may still arrive, and must not draw anything.
            if let Renderer::Live(mut live) =
                std::mem::replace(&mut state.renderer, Renderer::Steps)
            {
                live.finish();
            }
            state.echo = None;
            state.end_question_line();
            state.sink.write(&summary(
                &state.tracker,
                now_ms,
                stderr_style(),
                &state.connection_flags,
            ));
        });
    }
}

impl ViewState {
    fn apply(&mut self, at_ms: i64, event: &Event) {
        self.tracker.apply(at_ms, event);
        match event {
            Event::StepStarted { step } if !self.tracker.is_skipped(*step) => {
                let number = self.tracker.shown_number(*step);
                let count = self.tracker.step_count(*step);
                self.position =
                    Some(format!("step {number}/{count} {}", self.tracker.step_title(*step)));
            }
            Event::RollbackStarted { .. } => self.position = Some("rolling back".to_owned()),
            _ => {}
        }
    }

    /// Starts a new line if a question was left unanswered.
    fn end_question_line(&mut self) {
        if std::mem::take(&mut self.asking) {
            self.sink.line("");
        }
    }

    fn render(&mut self, at_ms: i64, event: &Event) {
        match &mut self.renderer {
            Renderer::Live(live) => live.show(event, &self.tracker),
            Renderer::Plain => {
                if let Some(line) = plain_line(at_ms, event, &self.tracker) {
                    self.printed_ms = at_ms;
                    self.sink.line(&line);
                }
            }
            Renderer::Steps => {
                let Event::StepEnded { step, end } = event else {
                    return;
                };
                if let Some(line) = folded_steps(*step, &self.tracker) {
                    self.sink.line(&line);
                }
                if self.tracker.shows_end(*step, *end) {
                    self.sink.line(&finished_step(*step, *end, &self.tracker));
                }
            }
            Renderer::Jsonl => {
                let is_end = matches!(event, Event::RunEnded { .. });
                exit_line::print_event(json_line(at_ms, event), is_end);
            }
        }
    }
}
