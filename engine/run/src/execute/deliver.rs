//! Delivers one order and follows it until its outcome is known or can't be: sends it, asks about
//! it, and sends it again only if the host never got it.

use std::sync::Arc;

use runbook_model::action::{Action, Outcome};
use runbook_model::event::Event;
use runbook_model::facts::HostError;
use runbook_model::host::HostName;
use runbook_model::program_values::ProgramReport;
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::Instant;

use super::messages::Messages;
use crate::world::{Order, Progress, Receipt, World};

/// Extra milliseconds after a host's own deadline before the order counts as unknown.
const GRACE_MS: u64 = 30_000;
/// Milliseconds between checks of an order that is still running after its connection was lost.
const POLL_MS: u64 = 500;
/// Milliseconds before each attempt to ask a host about an order.
const RETRY_DELAYS_MS: [u64; 4] = [0, 1_000, 3_000, 10_000];
/// How often an order that never reached its host is sent again.
const RESENDS: u32 = 2;

/// How an order ended.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum OrderEnd {
    /// The host reported the outcomes, or that it doesn't know them.
    Reported(Vec<Outcome>),
    /// It was sent, or may have been, but the host never started it.
    NeverStarted,
    /// The host couldn't be reached; nothing was started.
    Unreachable(HostError),
    /// It may have been started, and the host can't be asked.
    Unanswered(HostError),
}

/// What to do with an order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mode {
    Send,
    /// It may already have been sent: ask about it, never send it.
    Follow,
}

/// How an order ended, and how long it took.
pub(super) struct OrderResult {
    pub(super) host: HostName,
    pub(super) end: OrderEnd,
    pub(super) took_ms: u64,
    /// What it reported for the journal, besides its outcomes.
    pub(super) records: Vec<Event>,
    /// What its `print` lines have read.
    pub(super) messages: Vec<ProgramReport>,
}

pub(super) async fn deliver(
    world: Arc<dyn World>,
    host: HostName,
    order: Order,
    mode: Mode,
    mut messages: Messages,
    events: UnboundedSender<(i64, Event)>,
) -> OrderResult {
    let started = Instant::now();
    let mut records = Vec::new();
    let end = match mode {
        Mode::Follow => follow(&*world, &host, &order).await,
        Mode::Send => {
            messages.read_before_work(&world).await;
            send(&world, &host, &order, &events, &mut records).await
        }
    };

    let messages = match &end {
        OrderEnd::Reported(outcomes) => messages.finish(&world, outcomes).await,
        OrderEnd::NeverStarted | OrderEnd::Unreachable(_) | OrderEnd::Unanswered(_) => Vec::new(),
    };
    for line in messages.iter().flat_map(|report| report.output.lines()) {
        let event = Event::Output {
            step: order.step,
            host: host.clone(),
            line: line.to_owned(),
            transfer: None,
        };
        let _ = events.send((world.now_ms(), event));
    }
    OrderResult {
        host,
        end,
        records,
        messages,
        took_ms: u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX),
    }
}

async fn send(
    world: &Arc<dyn World>,
    host: &HostName,
    order: &Order,
    events: &UnboundedSender<(i64, Event)>,
    records: &mut Vec<Event>,
) -> OrderEnd {
    for _ in 0..=RESENDS {
        let end = match apply(world, host, order, events, records).await {
            Err(error) => return OrderEnd::Unreachable(error),
            Ok(outcomes) if is_unknown(&outcomes) => {
                let mut end = follow(&**world, host, order).await;
                if let OrderEnd::Reported(of_host) = &mut end {
                    keep_known_changes(&order.actions, &outcomes, of_host);
                }
                end
            }
            Ok(outcomes) => return OrderEnd::Reported(fill_outcomes(order, outcomes)),
        };
        if end != OrderEnd::NeverStarted {
            return end;
        }
    }
    OrderEnd::NeverStarted
}

async fn apply(
    world: &Arc<dyn World>,
    host: &HostName,
    order: &Order,
    events: &UnboundedSender<(i64, Event)>,
    records: &mut Vec<Event>,
) -> Result<Vec<Outcome>, HostError> {
    let (sender, receiver) = unbounded_channel();
    let transferred = Arc::new(Notify::new());
    let forwarding = tokio::spawn(forward_progress(
        world.clone(),
        host.clone(),
        order.step,
        receiver,
        events.clone(),
        Arc::clone(&transferred),
    ));
    // The world decides how long a transfer may take, and it can't hang while one makes progress.
    let hangs = async {
        loop {
            tokio::select! {
                biased;
                () = transferred.notified() => {}
                () = world.sleep(order.timeout_ms.saturating_add(GRACE_MS)) => break,
            }
        }
    };
    let end = tokio::select! {
        end = world.apply(host, order.clone(), sender) => end,
        () = hangs => Ok(unknown_outcomes(order, "no response within its time limit")),
    };
    // Report all output before the end.
    records.extend(forwarding.await.unwrap_or_default());
    end
}

/// Asks about an order until it ends, at most for its own time limit; a host that doesn't answer is
/// asked a few times, unless it may be rebooting.
async fn follow(world: &dyn World, host: &HostName, order: &Order) -> OrderEnd {
    let limit = u128::from(order.timeout_ms);
    let started = Instant::now();
    let mut pauses = RETRY_DELAYS_MS.into_iter();
    let reboots = order.actions.iter().any(Action::is_reboot);
    let mut last = None;
    loop {
        match world.receipt(host, order).await {
            Ok(Receipt::Never) => return OrderEnd::NeverStarted,
            Ok(Receipt::Ended(outcomes)) => {
                return OrderEnd::Reported(fill_outcomes(order, outcomes));
            }
            Ok(Receipt::Running) if started.elapsed().as_millis() >= limit => {
                return OrderEnd::Reported(unknown_outcomes(
                    order,
                    "it is still running after its time limit",
                ));
            }
            Ok(Receipt::Running) => world.sleep(POLL_MS).await,
            Err(_) if reboots && started.elapsed().as_millis() < limit => {
                world.sleep(POLL_MS).await
            }
            Err(error) => {
                let Some(pause) = pauses.next() else {
                    return OrderEnd::Unanswered(last.unwrap_or(error));
                };
                last = Some(error);
                world.sleep(pause).await;
            }
        }
    }
}

/// Returns the events that go into the journal.
async fn forward_progress(
    world: Arc<dyn World>,
    host: HostName,
    step: usize,
    mut receiver: UnboundedReceiver<Progress>,
    events: UnboundedSender<(i64, Event)>,
    transferred: Arc<Notify>,
) -> Vec<Event> {
    let mut records = Vec::new();
    while let Some(progress) = receiver.recv().await {
        let host = host.clone();
        let output = |line, transfer| Event::Output { step, host: host.clone(), line, transfer };
        let event = match progress {
            Progress::Started(action) => Event::ActionStarted { step, host, action },
            Progress::Line(line) => output(line.chars().take(200).collect(), None),
            Progress::Transfer(done, all) => {
                transferred.notify_one();
                output(String::new(), Some((done, all)))
            }
            Progress::Warning(text) => {
                records.push(Event::Warning { step, host, text });
                continue;
            }
            Progress::KeysWritten(action, revisions) => {
                records.push(Event::KeysWritten { step, host, action, revisions });
                continue;
            }
        };
        let _ = events.send((world.now_ms(), event));
    }
    records
}

/// A change of the cluster leaves no receipt, so the host takes all of an order's changes for
/// interrupted. Those that etcd has confirmed aren't, and mustn't be blamed for a later one's failure.
fn keep_known_changes(actions: &[Action], seen: &[Outcome], of_host: &mut [Outcome]) {
    for ((action, seen), of_host) in actions.iter().zip(seen).zip(of_host) {
        if matches!(action, Action::ChangeCluster { .. } | Action::RestoreKeys { .. })
            && matches!((seen, &*of_host), (Outcome::Done { .. }, Outcome::Failed { .. }))
        {
            of_host.clone_from(seen);
        }
    }
}

fn is_unknown(outcomes: &[Outcome]) -> bool {
    outcomes.iter().any(|o| matches!(o, Outcome::Unknown { .. }))
}

/// The outcomes of an order about which nothing is known.
pub(super) fn unknown_outcomes(order: &Order, reason: &str) -> Vec<Outcome> {
    let reason = reason.to_owned();
    vec![Outcome::Unknown { reason }; order.actions.len().max(1)]
}

/// One outcome per action: missing ones weren't started if there was a failure before, and are
/// unknown otherwise.
pub(super) fn fill_outcomes(order: &Order, mut outcomes: Vec<Outcome>) -> Vec<Outcome> {
    let stopped = outcomes.iter().any(|o| !matches!(o, Outcome::Done { .. }));
    let rest = if stopped {
        Outcome::NotStarted
    } else {
        Outcome::Unknown { reason: "no outcome was reported".to_owned() }
    };
    if outcomes.len() < order.actions.len() {
        outcomes.resize(order.actions.len(), rest);
    }
    outcomes
}

#[cfg(test)]
mod tests {
    use runbook_model::auth::AuthChange;
    use runbook_model::change::ClusterChange;

    use super::*;

    #[test]
    fn a_lost_answer_is_not_blamed_on_the_changes_before_it() {
        let change = Action::ChangeCluster {
            change: ClusterChange::Auth { auth: AuthChange::Enable },
            cluster_id: None,
            through: Vec::new(),
        };
        let actions = [change.clone(), Action::DaemonReload, change];
        let done = Outcome::Done { changed: false };
        let lost = Outcome::Unknown { reason: String::new() };
        let interrupted =
            Outcome::Failed { status: None, reason: String::new(), output: String::new() };

        let mut of_host = vec![interrupted.clone(); 3];
        keep_known_changes(&actions, &[done.clone(), done.clone(), lost], &mut of_host);
        assert_eq!(of_host, [done, interrupted.clone(), interrupted]);
    }
}
