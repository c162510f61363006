//! Ctrl-C and SIGTERM.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::signal::unix::{SignalKind, signal};

use super::{Context, Failure, exit};

#[derive(Default)]
struct Interrupted(AtomicBool);

impl Context {
    /// From now on, these signals don't end the process. Each run stops by itself, and a fleet asks
    /// [`Context::is_interrupted`] before it starts another cluster.
    pub(crate) fn watch_interrupt(&self) -> Result<(), Failure> {
        let interrupted = self.shared::<Interrupted>();
        let note = move || interrupted.0.store(true, Ordering::Relaxed);
        self.block_on(async { Self::on_interrupt(note).map(drop) })
    }

    /// Calls `act` for each signal, until the task is aborted. Needs a running runtime.
    pub(crate) fn on_interrupt(
        act: impl Fn() + Send + 'static,
    ) -> Result<tokio::task::AbortHandle, Failure> {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let task = tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = interrupt.recv() => act(),
                    _ = terminate.recv() => act(),
                }
            }
        });
        Ok(task.abort_handle())
    }

    pub(crate) fn is_interrupted(&self) -> bool {
        self.shared::<Interrupted>().0.load(Ordering::Relaxed)
    }

    /// Asks a question between two runs, when Ctrl-C no longer ends the process by itself.
    pub fn ask_until_interrupted<T: Send + 'static>(
        &self,
        ask: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Failure> {
        let asking = std::thread::Builder::new().spawn(ask)?;
        while !asking.is_finished() {
            self.check_not_interrupted()?;
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(asking.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
    }

    /// Fails if nothing new may start.
    pub(crate) fn check_not_interrupted(&self) -> Result<(), Failure> {
        let message = "interrupted before it started";
        match self.is_interrupted() {
            true => Err(Failure::with_message(exit::INTERRUPTED, message, None)),
            false => Ok(()),
        }
    }
}
