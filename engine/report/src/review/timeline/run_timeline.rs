//! The timeline of a run, to scale. Pauses are cut out and marked.

use std::collections::BTreeMap;

use runbook_model::action::Outcome;
use runbook_model::event::{Event, Record};
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanItem};
use runbook_model::quorum::Quorum;
use runbook_model::units::duration;

use super::plan_timeline::{add_bar, lanes};
use super::{Bar, Column, FULL_WIDTH, Marker, Timeline, percent};
use crate::plan::{absence, starts_without_cluster};
use crate::review::Tone;
use crate::run::{Availability, Tracker};

/// Minimum length of a pause, in milliseconds.
const MIN_PAUSE_MS: i64 = 30_000;
/// Number of ticks on the axis, without the one at its start.
const TICKS: i64 = 4;
/// Minimum width of a bar, so that it's visible.
const MIN_BAR_WIDTH: i64 = 40;

/// `tracker` has processed all records.
pub(in crate::review) fn run_timeline(
    plan: &Plan,
    records: &[Record],
    tracker: &Tracker,
) -> Timeline {
    let scale = Scale::new(records);
    let timeline = Timeline {
        measured: true,
        lanes: lanes(plan),
        outages: outages(plan, records, &scale),
        rules: scale.pause_markers(),
        ticks: scale.ticks(),
        ..Timeline::default()
    };
    let mut builder = TimelineBuilder {
        scale: &scale,
        tracker,
        timeline,
        last_ms: 0,
        step: None,
        work: BTreeMap::new(),
        quorum: None,
        is_formed: !starts_without_cluster(plan),
        absence: absence(plan),
    };
    let mut availability = Availability::default();
    for record in records {
        builder.add(record);
        availability.apply(plan, record.at_ms, &record.event);
        builder.follow_quorum(record, availability.current());
    }
    builder.finish()
}

/// Declared outages, from the start of their first step to the end of their last.
fn outages(plan: &Plan, records: &[Record], scale: &Scale) -> Vec<Bar> {
    let mut out = Vec::new();
    let mut open: Option<(&str, Vec<usize>)> = None;
    // An outage without an end lasts until the end of the plan.
    for item in plan.items.iter().chain([&PlanItem::OutageEnds]) {
        match item {
            PlanItem::OutageBegins { reason } => open = Some((reason, Vec::new())),
            PlanItem::Step(step) if step.skipped.is_none() => {
                if let Some((_, steps)) = &mut open {
                    steps.push(step.number);
                }
            }
            PlanItem::OutageEnds => {
                if let Some((reason, steps)) = open.take()
                    && let Some(period) = period(records, &steps)
                {
                    let (from, to) = scale.positions(period);
                    let text = format!("outage: {reason}");
                    out.push(Bar::new(from, to, Tone::Bad, text));
                }
            }
            _ => {}
        }
    }
    out
}

/// A period, in milliseconds since the epoch.
#[derive(Clone, Copy)]
struct Period {
    start_ms: i64,
    end_ms: i64,
}

/// From the start of the first to the end of the last of these steps, or to the end of the journal.
fn period(records: &[Record], steps: &[usize]) -> Option<Period> {
    let is_start =
        |r: &&Record| matches!(&r.event, Event::StepStarted { step } if steps.contains(step));
    let is_end = |r: &&Record| matches!(&r.event, Event::StepEnded { step, .. } if steps.last() == Some(step));
    let start = records.iter().find(is_start)?;
    let end = records.iter().rfind(is_end).or(records.last())?;
    Some(Period { start_ms: start.at_ms, end_ms: end.at_ms })
}

/// Converts times to positions.
struct Scale {
    start_ms: i64,
    /// Total time without pauses, at least 1.
    total_ms: i64,
    pauses: Vec<Pause>,
}

struct Pause {
    start_ms: i64,
    length_ms: i64,
}

impl Scale {
    fn new(records: &[Record]) -> Self {
        let start_ms = records.first().map_or(0, |r| r.at_ms);
        let end_ms = records.last().map_or(start_ms, |r| r.at_ms);
        let mut pauses = Vec::new();
        let mut is_working = false;
        for pair in records.windows(2) {
            match &pair[0].event {
                Event::StepStarted { .. } | Event::RollbackStarted { .. } => is_working = true,
                Event::StepEnded { .. } | Event::RunEnded { .. } => is_working = false,
                _ => {}
            }
            let length_ms = pair[1].at_ms - pair[0].at_ms;
            // A resumed run starts by taking its locks.
            let is_resumed = matches!(pair[1].event, Event::Locked { .. });
            if length_ms >= MIN_PAUSE_MS && (is_resumed || !is_working) {
                pauses.push(Pause { start_ms: pair[0].at_ms, length_ms });
            }
        }
        let paused_ms: i64 = pauses.iter().map(|pause| pause.length_ms).sum();
        Self { start_ms, total_ms: (end_ms - start_ms - paused_ms).max(1), pauses }
    }

    fn position(&self, at_ms: i64) -> i64 {
        let paused_ms: i64 = self
            .pauses
            .iter()
            .map(|pause| (at_ms - pause.start_ms).clamp(0, pause.length_ms))
            .sum();
        let elapsed_ms = (at_ms - self.start_ms - paused_ms).max(0);
        (elapsed_ms * FULL_WIDTH / self.total_ms).min(FULL_WIDTH)
    }

    /// Start and end of a period.
    fn positions(&self, period: Period) -> (i64, i64) {
        (self.position(period.start_ms), self.position(period.end_ms))
    }

    fn pause_markers(&self) -> Vec<Marker> {
        let length = |pause: &Pause| duration(u64::try_from(pause.length_ms).unwrap_or(0));
        self.pauses
            .iter()
            .map(|pause| Marker {
                left: percent(self.position(pause.start_ms)),
                tone: Tone::Plain,
                text: format!("paused for {}", length(pause)),
            })
            .collect()
    }

    fn ticks(&self) -> Vec<Marker> {
        (0..=TICKS)
            .map(|tick| Marker {
                left: percent(FULL_WIDTH * tick / TICKS),
                tone: Tone::Plain,
                text: duration(u64::try_from(self.total_ms * tick / TICKS).unwrap_or(0)),
            })
            .collect()
    }
}

/// Adds the events of a run to its timeline. Remembers what is in progress.
struct TimelineBuilder<'a> {
    scale: &'a Scale,
    tracker: &'a Tracker,
    timeline: Timeline,
    /// When the last event happened.
    last_ms: i64,
    step: Option<StartedStep>,
    /// When each work started.
    work: BTreeMap<WorkKey, i64>,
    /// The quorum, and since when it has been so.
    quorum: Option<(Quorum, i64)>,
    /// The cluster exists: it did before the run, or has had quorum since.
    is_formed: bool,
    /// The text of the quorum's lane until then.
    absence: &'static str,
}

struct StartedStep {
    number: usize,
    start_ms: i64,
}

/// A host's work in a step.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct WorkKey {
    step: usize,
    host: HostName,
    undo: bool,
}

impl TimelineBuilder<'_> {
    fn add(&mut self, record: &Record) {
        let at_ms = record.at_ms;
        match &record.event {
            Event::StepStarted { step } if self.tracker.is_skipped(*step) => {}
            Event::StepStarted { step } => {
                self.end_step(self.last_ms);
                self.step = Some(StartedStep { number: *step, start_ms: at_ms });
            }
            Event::StepEnded { .. } => self.end_step(at_ms),
            Event::WorkIntended { step, host, undo, .. } => {
                let key = WorkKey { step: *step, host: host.clone(), undo: *undo };
                if let Some(start_ms) = self.work.insert(key.clone(), at_ms) {
                    let end_ms = self.last_ms;
                    self.add_unfinished_work(&key, Period { start_ms, end_ms });
                }
            }
            Event::WorkEnded { step, host, undo, outcomes, took_ms, .. } => {
                let key = WorkKey { step: *step, host: host.clone(), undo: *undo };
                let took = i64::try_from(*took_ms).unwrap_or(0);
                let period = Period {
                    start_ms: self.work.remove(&key).unwrap_or(at_ms - took),
                    end_ms: at_ms,
                };
                let (tone, result) = work_result(outcomes, *undo);
                let text = format!(
                    "{}. {}: {result} in {}",
                    self.tracker.shown_number(*step),
                    self.tracker.step_title(*step),
                    duration(*took_ms)
                );
                self.add_work(host, period, tone, text);
            }
            // Nothing is observed until the run is resumed.
            Event::RunEnded { .. } => self.end_quorum(at_ms),
            Event::Locked { .. } => self.end_quorum(self.last_ms),
            event => {
                let left = percent(self.scale.position(at_ms));
                let marker = event_marker(event).map(|(tone, text)| Marker { left, tone, text });
                self.timeline.rules.extend(marker);
            }
        }
        self.last_ms = at_ms;
    }

    /// A bar starts with an observation, and whenever the run stops or starts a member.
    fn follow_quorum(&mut self, record: &Record, now: Quorum) {
        let has_changed = self.quorum.is_some_and(|(shown, _)| shown != now);
        if has_changed || matches!(record.event, Event::QuorumSeen { .. }) {
            self.end_quorum(record.at_ms);
            self.quorum = Some((now, record.at_ms));
            self.is_formed |= now.holds();
        }
    }

    /// Whatever has no end in the journal ends with it.
    fn finish(mut self) -> Timeline {
        let end_ms = self.last_ms;
        self.end_step(end_ms);
        self.end_quorum(end_ms);
        for (key, start_ms) in std::mem::take(&mut self.work) {
            self.add_unfinished_work(&key, Period { start_ms, end_ms });
        }
        self.timeline
    }

    fn end_step(&mut self, end_ms: i64) {
        if let Some(StartedStep { number, start_ms }) = self.step.take() {
            let title = self.tracker.step_title(number);
            let (from, to) = self.scale.positions(Period { start_ms, end_ms });
            let column = Column::new(from, to, self.tracker.shown_number(number), &title);
            self.timeline.columns.push(column);
        }
    }

    fn end_quorum(&mut self, end_ms: i64) {
        if let Some((quorum, start_ms)) = self.quorum.take() {
            let (from, to) = self.scale.positions(Period { start_ms, end_ms });
            self.timeline.quorum.push(if self.is_formed {
                Bar::of_quorum(from, to, quorum)
            } else {
                Bar::new(from, to, Tone::Plain, self.absence.to_owned())
            });
        }
    }

    /// Adds work without an end in the journal.
    fn add_unfinished_work(&mut self, key: &WorkKey, period: Period) {
        let title = self.tracker.step_title(key.step);
        let text = format!("{}. {title}: outcome unknown", self.tracker.shown_number(key.step));
        self.add_work(&key.host, period, Tone::Bad, text);
    }

    fn add_work(&mut self, host: &HostName, period: Period, tone: Tone, text: String) {
        let (from, to) = self.scale.positions(period);
        let from = from.min(FULL_WIDTH - MIN_BAR_WIDTH);
        let bar = Bar::new(from, to.max(from + MIN_BAR_WIDTH), tone, text);
        add_bar(&mut self.timeline.lanes, host, bar);
    }
}

fn work_result(outcomes: &[Outcome], undo: bool) -> (Tone, &'static str) {
    let is_failure = |o: &Outcome| matches!(o, Outcome::Failed { .. } | Outcome::Unknown { .. });
    let is_change = |o: &Outcome| matches!(o, Outcome::Done { changed: true });
    match (outcomes.iter().any(is_failure), undo) {
        (true, true) => (Tone::Bad, "undo FAILED"),
        (true, false) => (Tone::Bad, "FAILED or unknown"),
        (false, true) => (Tone::Warn, "undone"),
        (false, false) if outcomes.iter().any(is_change) => (Tone::Good, "changed"),
        (false, false) => (Tone::Plain, "unchanged"),
    }
}

fn event_marker(event: &Event) -> Option<(Tone, String)> {
    Some(match event {
        Event::Confirmed { prompt } => (Tone::Warn, format!("confirmed: {prompt}")),
        Event::IrreversiblePassed => (Tone::Bad, "point of no return passed".to_owned()),
        Event::Continued { operator, .. } => (Tone::Warn, format!("continued by {operator}")),
        Event::Warning { text, .. } => (Tone::Warn, format!("warning: {text}")),
        Event::StopRequested => (Tone::Warn, "stop requested".to_owned()),
        Event::RollbackStarted { reason } => (Tone::Bad, format!("rollback: {reason}")),
        _ => return None,
    })
}
