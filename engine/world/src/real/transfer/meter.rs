//! Follows a large transfer: shows its progress, and says so if it will take long.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use runbook_model::host::HostName;
use runbook_run::world::Progress;
use runbook_text::activity::Activity;
use tokio::sync::mpsc::UnboundedSender;

use crate::real::world::RealWorld;
use crate::settings::WorldSettings;
use crate::transport::ConnectionEvent;

/// Bytes between two progress reports.
const REPORT_BYTES: u64 = 1 << 20;
const LONG: Duration = Duration::from_secs(60);
/// Before this, buffers and TCP's slow start would decide the estimate.
const MEASURED_FOR: Duration = Duration::from_secs(5);

tokio::task_local! {
    /// Plans and orders share the code that fetches files, so it finds its order here.
    static ORDER: UnboundedSender<Progress>;
}

/// The transfers of `work` report to `progress`.
pub(crate) fn as_order<F: Future>(
    progress: UnboundedSender<Progress>,
    work: F,
) -> impl Future<Output = F::Output> {
    ORDER.scope(progress, work)
}

/// Does nothing outside of an order.
pub(crate) fn tell_order(progress: Progress) {
    let _ = ORDER.try_with(|order| order.send(progress));
}

/// Whether a command has announced a long transfer. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct LongTransfers(Arc<AtomicBool>);

/// Clones count together.
#[derive(Clone, Debug)]
pub(crate) struct Meter(Arc<State>);

#[derive(Debug)]
struct State {
    host: HostName,
    what: &'static str,
    /// Zero if it is unknown.
    total: u64,
    /// None if no link is involved, so that there is no way around it.
    settings: Option<Arc<WorldSettings>>,
    display: Display,
    count: Mutex<Option<Count>>,
}

#[derive(Debug)]
enum Display {
    Order(UnboundedSender<Progress>),
    Command(Activity),
}

#[derive(Clone, Copy, Debug)]
struct Count {
    /// The time and the position of the first report. An upload may continue an earlier one.
    first: (Instant, u64),
    done: u64,
    next_report: u64,
}

impl Count {
    /// The whole time of the transfer at its speed so far, if that is long.
    fn long_estimate(&self, total: u64, now: Instant) -> Option<Duration> {
        let (began, start) = self.first;
        let elapsed = now.duration_since(began);
        if elapsed < MEASURED_FOR || self.done <= start || self.done >= total {
            return None;
        }
        let factor = (total - start) as f64 / (self.done - start) as f64;
        let estimate = Duration::try_from_secs_f64(elapsed.as_secs_f64() * factor).ok()?;
        (estimate > LONG).then_some(estimate)
    }
}

impl RealWorld {
    /// `what` is as in "fetching the database". `total` is in bytes, or 0 if it is unknown.
    pub(crate) fn meter(&self, host: &HostName, what: &'static str, total: u64) -> Meter {
        let is_local = self.state.link(host).is_ok_and(|link| link.is_local());
        let display = match ORDER.try_with(Clone::clone) {
            Ok(order) => Display::Order(order),
            Err(_) => Display::Command(Activity::start(what, total)),
        };
        Meter(Arc::new(State {
            host: host.clone(),
            what,
            total,
            settings: (!is_local).then(|| Arc::clone(&self.state.settings)),
            display,
            count: Mutex::default(),
        }))
    }

    /// For a snapshot's stream, which only announces its size once it is open.
    pub(crate) fn stream_meter(&self, host: &HostName) -> impl FnMut(u64, u64) + Send {
        let mut meter = None;
        move |done, total| {
            let start = || self.meter(host, "taking a snapshot", total);
            meter.get_or_insert_with(start).reach(done);
        }
    }
}

impl Meter {
    /// Bytes that are sent again aren't progress. Otherwise, a connection that always breaks at the
    /// same byte would keep its step from timing out.
    pub fn reach(&self, position: u64) {
        self.update(|_| position);
    }

    /// Counts the writes to a part of a file that begins at `start`, and passes their ends on. The
    /// sender `next` lasts until the last write is counted.
    pub fn count_writes(&self, start: u64, next: Option<Sender<u64>>) -> Sender<u64> {
        let (written, ends) = channel();
        let meter = self.clone();
        tokio::task::spawn_blocking(move || {
            let mut last = start;
            for end in ends {
                meter.update(|done| done + (end - last));
                last = end;
                if let Some(next) = &next {
                    // A receiver that has stopped reports its own error.
                    let _ = next.send(end);
                }
            }
        });
        written
    }

    fn update(&self, position_after: impl FnOnce(u64) -> u64) {
        let state = &*self.0;
        let mut slot = state.count.lock().unwrap_or_else(PoisonError::into_inner);
        let before = slot.map(|count| count.done);
        let mut done = position_after(before.unwrap_or(0));
        if state.total > 0 {
            done = done.min(state.total);
        }
        if before.is_some_and(|before| done <= before) {
            return;
        }

        let now = Instant::now();
        let count = slot.get_or_insert(Count { first: (now, done), done, next_report: 0 });
        count.done = done;
        match &state.display {
            Display::Order(order) if done >= count.next_report || done == state.total => {
                count.next_report = done + REPORT_BYTES;
                let _ = order.send(Progress::Transfer(done, state.total));
            }
            Display::Order(_) => {}
            Display::Command(activity) => activity.advance(done - before.unwrap_or(0)),
        }

        if let Some(settings) = &state.settings
            && let Some(estimate) = count.long_estimate(state.total, now)
            && !settings.long_transfers.0.swap(true, Ordering::Relaxed)
        {
            settings.log_connection(&state.host, || ConnectionEvent::LongTransfer {
                what: state.what,
                size: state.total,
                estimate,
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tokio::sync::mpsc::unbounded_channel;

    use super::*;
    use crate::ConnectionLogger;

    const MIB: u64 = 1 << 20;

    #[test]
    fn only_a_measured_time_of_over_a_minute_is_long() {
        let began = Instant::now();
        for (start, done, seconds, expected) in [
            (0, 1, 4, None),
            (0, 50, 5, Some(100)),
            (0, 100, 5, None),
            (0, 0, 30, None),
            (0, 1000, 90, None),
            // Only the bytes of this attempt say how fast the link is.
            (800, 810, 5, Some(100)),
            (800, 850, 5, None),
        ] {
            let count = Count { first: (began, start), done, next_report: 0 };
            let estimate = count.long_estimate(1000, began + Duration::from_secs(seconds));
            assert_eq!(estimate.map(|time| time.as_secs()), expected, "{done}");
        }
    }

    fn settings() -> WorldSettings {
        WorldSettings::new(BTreeMap::new(), "/nonexistent".into())
    }

    #[tokio::test]
    async fn bytes_that_are_sent_again_are_no_progress() {
        let world = RealWorld::new(settings());
        let (progress, mut received) = unbounded_channel();
        as_order(progress, async {
            let meter = world.meter(&HostName::new("h1"), "sending the file", 9 * MIB);
            for position in [0, 3, 0, 3, 1, 4, 9, 9] {
                meter.reach(position * MIB);
            }
        })
        .await;
        let reports: Vec<_> = std::iter::from_fn(|| received.try_recv().ok()).collect();
        let expected = [0, 3, 4, 9].map(|done| Progress::Transfer(done * MIB, 9 * MIB));
        assert_eq!(reports, expected);
    }

    #[test]
    fn a_command_announces_one_long_transfer() {
        let (said, heard) = channel();
        let mut settings = settings();
        settings.connection_logger = Some(ConnectionLogger::new(move |host, event| {
            said.send(format!("{host}: {event}")).unwrap();
        }));
        for host in ["h1", "h2"] {
            let world = RealWorld::new(settings.clone());
            let meter = world.meter(&HostName::new(host), "sending the file", 500 * MIB);
            meter.reach(0);
            meter.0.count.lock().unwrap().as_mut().unwrap().first.0 -= Duration::from_secs(10);
            meter.reach(10 * MIB);
            meter.reach(11 * MIB);
        }
        assert_eq!(
            heard.try_iter().collect::<Vec<_>>(),
            [
                "h1: sending the file (500.0 MiB) will take about 8 minutes. To avoid a slow link, run the command on a machine near the cluster, such as its bastion."
            ]
        );
    }
}
