//! Shows how far long work is: in one line on a terminal, and in a line now and then without one.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use runbook_report::run::describe_transfer;
use runbook_text::activity;

const TICK: Duration = Duration::from_millis(250);
/// Shorter work would only flicker on a terminal.
const SHOWN_AFTER: Duration = Duration::from_secs(1);
/// Time between lines without a terminal.
pub const LINE_EVERY: Duration = Duration::from_secs(10);

struct Screen {
    /// The cursor is after a line that has to be erased.
    has_line: bool,
    is_stopped: bool,
}

static SCREEN: Mutex<Screen> = Mutex::new(Screen { has_line: false, is_stopped: false });

fn screen() -> MutexGuard<'static, Screen> {
    SCREEN.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Ticks until the process ends. `show_in_run` returns whether a run has the terminal, and so has
/// shown the work itself.
pub fn start(is_terminal: bool, show_in_run: impl Fn(Option<String>) -> bool + Send + 'static) {
    let mut last_line = Instant::now();
    let tick = move || {
        loop {
            std::thread::sleep(TICK);
            let current = activity::current().filter(|work| work.elapsed >= SHOWN_AFTER);
            let text = current.map(|work| {
                let took_ms = i64::try_from(work.elapsed.as_millis()).unwrap_or(i64::MAX);
                format!("{}: {}", work.what, describe_transfer(work.done, work.total, took_ms))
            });
            if show_in_run(text.clone()) {
                continue;
            }
            let mut screen = screen();
            match text {
                _ if screen.is_stopped => return,

                Some(text) if is_terminal => {
                    screen.has_line = true;
                    write(&format!("\r\x1b[K{text}"));
                }
                Some(text) if last_line.elapsed() >= LINE_EVERY => {
                    last_line = Instant::now();
                    write(&format!("{text}\n"));
                }
                Some(_) => {}
                None => screen.erase(),
            }
        }
    };
    // Without the thread, there is only no progress.
    let _ = std::thread::Builder::new().spawn(tick);
}

/// Leaves the terminal to the view of a fleet's waves.
pub fn stop() {
    let mut screen = screen();
    screen.erase();
    screen.is_stopped = true;
}

/// Makes room for other output.
pub fn erase_line() {
    screen().erase();
}

impl Screen {
    fn erase(&mut self) {
        if std::mem::take(&mut self.has_line) {
            write("\r\x1b[K");
        }
    }
}

fn write(text: &str) {
    let _ = std::io::Write::write_all(&mut std::io::stderr(), text.as_bytes());
}
