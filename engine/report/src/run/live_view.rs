//! The live view on a terminal: finished steps, a lane per host of the current step, and the
//! quorum.

use std::collections::BTreeMap;
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use runbook_model::event::{Event, StepEnd};
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;
use runbook_model::reasons::StopReason;
use runbook_model::units::{bytes, duration};

use super::event_lines::{finished_step, folded_steps};
use super::tracker::{HostView, Tracker};
use crate::style::Style;
use crate::text::{escape, one_line, pad, wrap};

pub struct LiveView {
    bars: MultiProgress,
    /// The current step.
    current: ProgressBar,
    lanes: BTreeMap<HostName, ProgressBar>,
    /// The long work of this machine.
    activity: Option<ProgressBar>,
    /// The cluster's health and the run's progress.
    footer: ProgressBar,
    style: Style,
}

impl LiveView {
    pub fn new(style: Style) -> Self {
        Self::with_bars(MultiProgress::new(), style)
    }

    /// Draws on the target of `bars`.
    pub fn with_bars(bars: MultiProgress, style: Style) -> Self {
        let current = bars.add(ProgressBar::new_spinner());
        current.set_style(line_style("{wide_msg}"));
        let footer = bars.add(ProgressBar::new_spinner());
        footer.set_style(line_style("{spinner} {wide_msg}"));
        footer.enable_steady_tick(TICK);
        Self { bars, current, lanes: BTreeMap::new(), activity: None, footer, style }
    }

    /// Shows an event. `tracker` has already processed it.
    pub fn show(&mut self, event: &Event, tracker: &Tracker) {
        match event {
            Event::StepStarted { step } | Event::StepEnded { step, .. }
                if tracker.is_skipped(*step) => {}
            Event::StepStarted { step } => self.start_step(*step, tracker),
            Event::WorkIntended { step, host, .. }
            | Event::ActionStarted { step, host, .. }
            | Event::Output { step, host, .. } => {
                self.update_lane(*step, host, tracker);
            }
            Event::WorkEnded { step, host, .. } | Event::HostSkipped { step, host, .. } => {
                self.update_lane(*step, host, tracker);
                if let Some(bar) = self.lanes.get(host) {
                    bar.disable_steady_tick();
                }
            }
            Event::StepEnded { step, end } => self.end_step(*step, *end, tracker),
            Event::GuardChecked { step, text, verdict, overridden, .. } if !verdict.holds() => {
                let planned = tracker.planned_guard(*step, text);
                let has_time_limit = planned.is_some_and(|g| g.within_ms.is_some());
                let text = format!("{}: {}", escape(text), one_line(verdict.text(), 200));
                if has_time_limit {
                    // It may still hold in time, so don't print it yet.
                    self.current.set_message(format!("     waiting for {text}"));
                } else if overridden.is_some() {
                    // In a repair, the operator has just read and accepted this.
                    if !tracker.is_brief {
                        let accepted = one_line(verdict.text(), 200);
                        self.print(
                            &self.style.warn(format!("     accepted with an override: {accepted}")),
                        );
                    }
                } else {
                    let problem = match verdict {
                        Verdict::Unknown { .. } => "couldn't be checked",
                        Verdict::Violated { .. } | Verdict::Holds { .. } => "does not hold",
                    };
                    self.print(&self.style.bad(format!("     {problem}: {text}")));
                }
            }
            // The operator has just read the prompt, which is all that this reason has.
            Event::RollbackStarted { reason: StopReason::Declined { .. } } => {
                self.print(&self.style.warn("rolling back"))
            }
            Event::RollbackStarted { reason } => {
                self.print(
                    &self.style.bad(format!("rolling back: {}", escape(&reason.to_string()))),
                );
            }
            Event::StopRequested => self
                .print(&self.style.warn("stopping: finishing running work, starting nothing new")),
            _ => {}
        }
        self.footer.set_message(footer(tracker, self.style));
    }

    pub fn show_activity(&mut self, text: Option<String>) {
        let Some(text) = text else {
            return self.activity.take().iter().for_each(ProgressBar::finish_and_clear);
        };
        let bar = self.activity.get_or_insert_with(|| {
            let bar = ProgressBar::new_spinner().with_style(line_style("     {wide_msg}"));
            self.bars.insert_before(&self.footer, bar)
        });
        bar.set_message(text);
    }

    /// Removes the view.
    pub fn finish(&mut self) {
        self.show_activity(None);
        self.footer.finish_and_clear();
        self.current.finish_and_clear();
        for bar in self.lanes.values() {
            bar.finish_and_clear();
        }
        let _ = self.bars.clear();
    }

    /// Hides the view while a question is on the terminal, until [`Self::unhide`].
    pub fn hide(&self) {
        let _ = self.bars.clear();
        self.bars.set_draw_target(ProgressDrawTarget::hidden());
    }

    pub fn unhide(&self) {
        self.bars.set_draw_target(ProgressDrawTarget::stderr());
    }

    /// Prints lines that are already wrapped.
    pub fn print_above(&self, text: &str) {
        let _ = self.bars.println(text.trim_end());
    }

    fn print(&self, line: &str) {
        let _ = self.bars.println(wrap(line, self.style.width, "     "));
    }

    fn start_step(&mut self, step: usize, tracker: &Tracker) {
        for (_, bar) in std::mem::take(&mut self.lanes) {
            bar.finish_and_clear();
        }
        let limit = tracker.planned_step(step).map(|s| duration(s.timeout_ms));
        let title = self.style.bold(one_line(&tracker.step_title(step), 44));
        let limit = self.style.dim(format!("timeout {}", limit.unwrap_or_default()));
        self.current.set_message(format!("{:>3}. {title}  {limit}", tracker.shown_number(step)));
    }

    fn update_lane(&mut self, step: usize, host: &HostName, tracker: &Tracker) {
        let Some(view) = tracker.steps.get(&step).and_then(|s| s.hosts.get(host)) else {
            return;
        };
        let bar = self.lanes.entry(host.clone()).or_insert_with(|| {
            let bar = self.bars.insert_before(&self.footer, ProgressBar::new_spinner());
            bar.set_style(line_style("    {spinner} {elapsed:>4} {wide_msg}"));
            bar.enable_steady_tick(TICK);
            bar
        });
        bar.set_message(format!(
            "{}  {}",
            pad(&one_line(host.as_str(), MAX_NAME_WIDTH), name_width(step, tracker)),
            lane_text(step, host, view, tracker)
        ));
    }

    fn end_step(&mut self, step: usize, end: StepEnd, tracker: &Tracker) {
        for (_, bar) in std::mem::take(&mut self.lanes) {
            bar.finish_and_clear();
        }
        self.current.set_message(String::new());
        if let Some(text) = folded_steps(step, tracker) {
            self.print(&self.style.dim(text));
        }
        if !tracker.shows_end(step, end) {
            return;
        }
        let text = finished_step(step, end, tracker);
        self.print(&match end {
            StepEnd::Unchanged | StepEnd::Changed => text,
            StepEnd::Interrupted => self.style.warn(text),
            _ => self.style.bad(text),
        });
    }
}

const TICK: Duration = Duration::from_millis(200);
/// Maximum width of a host's name.
const MAX_NAME_WIDTH: usize = 24;

/// `demo  3/3 healthy, can lose 1  step 4 of 9`.
fn footer(tracker: &Tracker, style: Style) -> String {
    let cluster = tracker.plan.as_ref().map(|p| escape(&p.cluster)).unwrap_or_default();
    let mut text = style.bold(cluster);
    if let Some(health) = tracker.styled_health(style) {
        text += &format!("  {health}");
    }
    if let Some(step) = tracker.steps.keys().rfind(|step| !tracker.is_skipped(**step)) {
        text += &style.dim(format!(
            "  step {} of {}",
            tracker.shown_number(*step),
            tracker.step_count(*step)
        ));
    }
    if tracker.rolling_back {
        text += &style.warn("  rolling back");
    }
    text
}

fn name_width(step: usize, tracker: &Tracker) -> usize {
    let work = tracker.planned_step(step).into_iter().flat_map(|s| &s.work);
    let widths = work.map(|w| console::measure_text_width(w.host.as_str()));
    widths.max().unwrap_or(0).min(MAX_NAME_WIDTH)
}

pub(super) fn lane_text(
    step: usize,
    host: &HostName,
    view: &HostView,
    tracker: &Tracker,
) -> String {
    if let Some(reason) = &view.skipped {
        return format!("skipped: {}", escape(reason));
    }
    if let Some((done, total)) = view.transfer {
        return describe_transfer(done, total, view.output_ms - view.transfer_since_ms);
    }
    let summary = tracker
        .planned_step(step)
        .and_then(|s| s.work.iter().find(|w| &w.host == host))
        .and_then(|w| w.actions.get(view.action))
        .map(|a| escape(&a.summary))
        .unwrap_or_default();
    match &view.outcomes {
        Some(_) if view.failure().is_some() => "FAILED".to_owned(),
        Some(_) => format!("done in {}", duration(view.took_ms)),
        None if view.output.is_empty() => summary,
        None => format!("{summary}  {}", one_line(&view.output, 60)),
    }
}

/// `12.0 MiB of 80.0 MiB, 40.0 MiB/s, 1.7 s left`. If the total is unknown (0), only the time so far.
pub fn describe_transfer(done: u64, total: u64, took_ms: i64) -> String {
    let took = u64::try_from(took_ms).unwrap_or(0);
    if total == 0 {
        return format!("{} so far", duration(took));
    }
    let mut text = format!("{} of {}", bytes(done), bytes(total));
    if took > 0 && done > 0 {
        let rate = done.saturating_mul(1000) / took;
        let left = total.saturating_sub(done).saturating_mul(1000) / rate.max(1);
        text += &format!(", {}/s, {} left", bytes(rate), duration(left));
    }
    text
}

/// INVARIANT: all templates are constants in this file, and valid.
fn line_style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner())
}

#[cfg(test)]
mod tests {
    use super::describe_transfer;

    #[test]
    fn describes_rate_and_time_left() {
        assert_eq!(describe_transfer(0, 1 << 20, 0), "0 B of 1.0 MiB");
        assert_eq!(describe_transfer(0, 0, 2500), "2.5 s so far");
        assert_eq!(
            describe_transfer(12 << 20, 80 << 20, 300),
            "12.0 MiB of 80.0 MiB, 40.0 MiB/s, 1.7 s left"
        );
    }
}
