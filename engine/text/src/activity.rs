//! Long work on bytes that this process is doing, so that a command can show its progress.

use std::io::{self, Read};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::{Duration, Instant};

static CURRENT: Mutex<Vec<Weak<State>>> = Mutex::new(Vec::new());

#[derive(Debug)]
struct State {
    what: &'static str,
    started: Instant,
    done: AtomicU64,
    total: u64,
}

/// It ends when its last clone is dropped.
#[derive(Clone, Debug)]
pub struct Activity(Arc<State>);

/// How far an [`Activity`] is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActivityProgress {
    pub what: &'static str,
    pub elapsed: Duration,
    pub done: u64,
    pub total: u64,
}

impl Activity {
    /// `what` is as in "verifying the snapshot"; `total` is in bytes, or 0 if it is unknown.
    pub fn start(what: &'static str, total: u64) -> Self {
        let state =
            Arc::new(State { what, started: Instant::now(), done: AtomicU64::new(0), total });
        let mut current = CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
        current.retain(|other| other.strong_count() > 0);
        current.push(Arc::downgrade(&state));
        Self(state)
    }

    pub fn advance(&self, bytes: u64) {
        self.0.done.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Counts what is read.
    pub fn watch<R: Read>(&self, reader: R) -> impl Read + use<R> {
        Watched(reader, self.clone())
    }
}

/// The oldest activity that hasn't ended.
pub fn current() -> Option<ActivityProgress> {
    let current = CURRENT.lock().unwrap_or_else(PoisonError::into_inner);
    let state = current.iter().find_map(Weak::upgrade)?;
    Some(ActivityProgress {
        what: state.what,
        elapsed: state.started.elapsed(),
        done: state.done.load(Ordering::Relaxed).min(state.total),
        total: state.total,
    })
}

struct Watched<R>(R, Activity);

impl<R: Read> Read for Watched<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.0.read(buffer)?;
        self.1.advance(count as u64);
        Ok(count)
    }
}
