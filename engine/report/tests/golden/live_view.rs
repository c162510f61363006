//! The live view, drawn on a terminal in memory.

use std::io;
use std::sync::{Arc, Mutex};

use indicatif::{InMemoryTerm, MultiProgress, ProgressDrawTarget, TermLike};
use insta::assert_snapshot;
use runbook_model::event::{Event, StepEnd};
use runbook_report::run::{LiveView, Tracker};
use runbook_report::style::Style;

use crate::support::{TimedEvent, host, is_start_of, recorded_events};

/// A terminal that only shows complete frames. Spinners erase and draw from threads of their own.
#[derive(Clone, Debug)]
struct FrameTerm {
    term: InMemoryTerm,
    frame: Arc<Mutex<String>>,
}

impl FrameTerm {
    fn new(height: u16, width: u16) -> Self {
        Self { term: InMemoryTerm::new(height, width), frame: Arc::default() }
    }

    fn contents(&self) -> String {
        self.frame.lock().unwrap().clone()
    }
}

impl TermLike for FrameTerm {
    fn width(&self) -> u16 {
        self.term.width()
    }

    fn height(&self) -> u16 {
        self.term.height()
    }

    fn move_cursor_up(&self, n: usize) -> io::Result<()> {
        self.term.move_cursor_up(n)
    }

    fn move_cursor_down(&self, n: usize) -> io::Result<()> {
        self.term.move_cursor_down(n)
    }

    fn move_cursor_right(&self, n: usize) -> io::Result<()> {
        self.term.move_cursor_right(n)
    }

    fn move_cursor_left(&self, n: usize) -> io::Result<()> {
        self.term.move_cursor_left(n)
    }

    fn write_line(&self, text: &str) -> io::Result<()> {
        self.term.write_line(text)
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        self.term.write_str(text)
    }

    fn clear_line(&self) -> io::Result<()> {
        self.term.clear_line()
    }

    fn flush(&self) -> io::Result<()> {
        *self.frame.lock().unwrap() = self.term.contents();
        Ok(())
    }
}

/// A terminal in memory, and the view that draws on it.
struct Window {
    term: FrameTerm,
    live: LiveView,
    tracker: Tracker,
    width: u16,
}

impl Window {
    fn new(width: u16) -> Self {
        let term = FrameTerm::new(40, width);
        let target = ProgressDrawTarget::term_like(Box::new(term.clone()));
        let style = Style { color: false, width: usize::from(width) };
        Self {
            live: LiveView::with_bars(MultiProgress::with_draw_target(target), style),
            tracker: Tracker::default(),
            term,
            width,
        }
    }

    fn show(&mut self, events: impl IntoIterator<Item = TimedEvent>) {
        for timed in events {
            self.tracker.apply(timed.at_ms, &timed.event);
            self.live.show(&timed.event, &self.tracker);
            for line in self.term.contents().lines() {
                let columns = console::measure_text_width(line);
                assert!(columns <= usize::from(self.width), "{columns}: {line}");
            }
        }
    }

    /// What is on the terminal. Spinners depend on the time, so they're replaced by `*`.
    fn contents(&self) -> String {
        let replace_spinner = |c: char| {
            if ('\u{2800}'..='\u{28ff}').contains(&c) { '*' } else { c }
        };
        self.term.contents().chars().map(replace_spinner).collect()
    }
}

/// The recorded restore up to the start of a step's work, followed by `more`.
fn events_until(step: usize, more: Vec<Event>) -> Vec<TimedEvent> {
    let recorded = recorded_events("restore");
    let start = recorded.iter().position(|timed| is_start_of(step)(&timed.event)).unwrap();
    let mut events: Vec<TimedEvent> = Vec::new();
    for (index, timed) in recorded.into_iter().enumerate() {
        let is_before_work = matches!(
            timed.event,
            Event::WorkIntended { .. } | Event::GuardChecked { .. } | Event::Output { .. }
        );
        if index > start && !is_before_work {
            break;
        }
        events.push(timed);
    }
    let at_ms = events.last().unwrap().at_ms;
    events.extend(more.into_iter().map(|event| TimedEvent { at_ms, event }));
    events
}

fn output(step: usize, name: &str, line: &str, transfer: Option<(u64, u64)>) -> Event {
    Event::Output { step, host: host(name), line: line.to_owned(), transfer }
}

#[test]
fn shows_a_lane_per_host() {
    for width in [80, 200] {
        let mut window = Window::new(width);
        window.show(events_until(
            6,
            vec![
                output(6, "etcd1", "restored snapshot", None),
                output(6, "etcd2", &"a line much longer than the window is wide ".repeat(9), None),
            ],
        ));
        assert_snapshot!(format!("lanes_{width}"), window.contents());
    }
}

#[test]
fn shows_upload_progress() {
    let mut window = Window::new(80);
    window.show(events_until(1, vec![output(1, "etcd1", "", Some((12 << 20, 80 << 20)))]));
    assert_snapshot!(window.contents());
}

#[test]
fn truncates_cjk_text() {
    let mut window = Window::new(80);
    let wide = "漢字の長い行が端末の幅を超えて続く".repeat(6);
    window.show(events_until(6, vec![output(6, "etcd1", &wide, None)]));
    assert!(window.contents().contains('漢'));
}

#[test]
fn shows_stop_request_and_clears_view() {
    let mut window = Window::new(80);
    window.show(events_until(6, vec![Event::StopRequested]));
    window.show([TimedEvent {
        at_ms: 0,
        event: Event::StepEnded { step: 6, end: StepEnd::Interrupted },
    }]);
    window.live.finish();
    assert_snapshot!(window.contents());
}
