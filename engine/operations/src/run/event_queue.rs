//! Keeps a run's prompts behind its events.
//!
//! The two reach the `Ui` on different threads. An event that arrived after its prompt would be
//! printed over it.

use runbook_model::event::Event;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;

/// The reading end of a run's events, each with its time.
pub(super) struct EventQueue {
    events: UnboundedReceiver<(i64, Event)>,
    waiters: UnboundedReceiver<oneshot::Sender<()>>,
}

/// Lets another thread wait for the reader of an [`EventQueue`].
#[derive(Clone)]
pub(super) struct Backlog(UnboundedSender<oneshot::Sender<()>>);

impl EventQueue {
    pub fn new(events: UnboundedReceiver<(i64, Event)>) -> (Self, Backlog) {
        let (backlog, waiters) = unbounded_channel();
        (Self { events, waiters }, Backlog(backlog))
    }

    /// A call means that the reader has shown all earlier events. No event is lost if the future is
    /// dropped.
    pub async fn next(&mut self) -> Option<(i64, Event)> {
        loop {
            tokio::select! {
                biased;
                event = self.events.recv() => return event,
                Some(waiter) = self.waiters.recv() => {
                    let _ = waiter.send(());
                }
            }
        }
    }
}

impl Backlog {
    /// Blocks until all events so far have been shown.
    pub fn wait_until_shown(&self) {
        let (waiter, shown) = oneshot::channel();
        // Both only fail once the reader is gone, when there is nothing left to wait for.
        let _ = self.0.send(waiter);
        let _ = shown.blocking_recv();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[tokio::test]
    async fn a_prompt_waits_until_the_earlier_events_are_shown() {
        let (events, received) = unbounded_channel();
        let (mut queue, backlog) = EventQueue::new(received);
        let shown = Arc::new(AtomicUsize::new(0));
        let seen = Arc::clone(&shown);
        let prompt = tokio::task::spawn_blocking(move || {
            for step in 0..1000 {
                events.send((0, Event::StepStarted { step })).unwrap();
            }
            backlog.wait_until_shown();
            seen.load(Ordering::SeqCst)
        });

        while queue.next().await.is_some() {
            tokio::task::yield_now().await;
            shown.fetch_add(1, Ordering::SeqCst);
        }
        assert_eq!(prompt.await.unwrap(), 1000);
    }
}
