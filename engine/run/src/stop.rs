//! The operator's request to stop.

use tokio::sync::watch;

/// How urgently the run should stop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stop {
    /// Continue.
    #[default]
    No,
    /// Let running work finish, start nothing new.
    Finish,
    /// Stop at once; the outcome of running work is then unknown.
    Now,
}

impl Stop {
    const fn from_requests(count: usize) -> Self {
        match count {
            0 => Self::No,
            1 => Self::Finish,
            _ => Self::Now,
        }
    }
}

/// Asks a run to stop: the first Ctrl-C, then the second.
#[derive(Clone, Debug)]
pub struct StopSender(watch::Sender<usize>);

/// The run's end of the stop signal.
#[derive(Clone, Debug)]
pub struct StopSignal {
    requests: watch::Receiver<usize>,
    /// How many of the requests no longer count.
    taken: usize,
}

pub fn stop_channel() -> (StopSender, StopSignal) {
    let (sender, requests) = watch::channel(0);
    (StopSender(sender), StopSignal { requests, taken: 0 })
}

impl StopSender {
    /// Escalates the request: first to finish, then to stop at once. Returns the current one.
    pub fn request(&self) -> Stop {
        self.0.send_modify(|count| *count += 1);
        Stop::from_requests(*self.0.borrow())
    }
}

impl StopSignal {
    /// The current request.
    pub fn current(&self) -> Stop {
        Stop::from_requests(*self.requests.borrow() - self.taken)
    }

    /// Returns whether there is a request. From now on, only new requests stop the run.
    pub(crate) fn take(&mut self) -> bool {
        let count = *self.requests.borrow();
        std::mem::replace(&mut self.taken, count) < count
    }

    /// Waits until the request is at least this urgent; forever, if the sender is gone.
    pub async fn at_least(&mut self, stop: Stop) {
        let taken = self.taken;
        let is_reached = |count: &usize| Stop::from_requests(count - taken) >= stop;
        if self.requests.wait_for(is_reached).await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}
