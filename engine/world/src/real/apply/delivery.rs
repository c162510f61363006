//! Sends a program to its host and collects the receipt, reconnecting as often as needed.

use std::ops::Range;
use std::time::Duration;

use runbook_model::action::Outcome;
use runbook_model::facts::HostError;
use tokio::time::{Instant, timeout_at};

use super::orders::OrderExecutor;
use super::receipt::connection_error;
use super::receipt_collector::ReceiptCollector;
use crate::frame::{FramePiece, FramePieces};
use crate::real::transfer::upload::UploadSource;
use crate::transport::{Channel, Link, LinkError};

/// Time after the deadline for ending a program and reading its receipt.
const GRACE: Duration = Duration::from_secs(15);
/// Pause between attempts to reconnect.
const PAUSE: Duration = Duration::from_millis(300);

#[derive(Clone, Copy)]
pub(crate) enum ProgramKind<'a> {
    /// Runs detached from the connection.
    Detached,
    /// Reads these files from the connection.
    Upload(&'a [UploadSource]),
}

/// How a connection to a program ended.
pub(crate) enum DeliveryResult {
    /// The receipt is complete.
    Complete,
    /// The shell exited before our program printed anything.
    NotStarted(HostError),
    Lost(String),
}

impl OrderExecutor<'_> {
    /// Sends a program until its receipt is complete. After a lost connection the same program is
    /// sent again: it finds what it has already done.
    pub(crate) async fn deliver(
        &self,
        range: Range<usize>,
        program: &str,
        kind: ProgramKind<'_>,
        nonce: &str,
    ) -> Result<Vec<Outcome>, HostError> {
        let link = self.world.state.link(self.host)?;
        let mut collector = self.collector().await;
        let mut reconnect = Reconnect::new(self);
        loop {
            let started = match kind {
                ProgramKind::Detached => link.run(program).await,
                ProgramKind::Upload(..) => link.run_with_input(program).await,
            };
            match started {
                Ok(channel) => {
                    reconnect.may_have_started = true;
                    // The host ends a detached program at its deadline and reports that. An upload
                    // ends with its sender.
                    let finished = match kind {
                        ProgramKind::Detached => {
                            let following = self.follow(&link, channel, nonce, &mut collector);
                            let ended = timeout_at(self.deadline.at() + GRACE, following).await;
                            ended.map_err(|_| "the host didn't respond before the time limit")
                        }
                        ProgramKind::Upload(sources) => {
                            let sending = self.send_files(channel, nonce, sources, &mut collector);
                            let ended = self.deadline.within(sending).await;
                            ended.ok_or("the time limit passed while it was being sent")
                        }
                    };
                    match finished {
                        Ok(DeliveryResult::Complete) => {
                            return self.outcomes_from(&collector.receipt, range);
                        }
                        Ok(DeliveryResult::NotStarted(error)) => return Err(error),
                        Ok(DeliveryResult::Lost(reason)) => {
                            reconnect.connection_lost(reason, collector.has_answered);
                        }
                        Err(why) => return Ok(collector.receipt.outcomes(range, why)),
                    }
                }
                Err(LinkError::NotSent(error)) if !reconnect.may_have_started => return Err(error),
                Err(error) => {
                    reconnect.may_have_started |= matches!(error, LinkError::Lost(_));
                    reconnect.connection_lost(error.to_string(), false);
                }
            }
            if reconnect.is_over(self.deadline.at() + GRACE) {
                let why = format!(
                    "the connection was lost and couldn't be restored: {}",
                    reconnect.reason
                );
                return Ok(collector.receipt.outcomes(range, &why));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    /// Reads frames until the last one, or until the stream ends.
    pub(crate) async fn follow(
        &self,
        link: &Link,
        mut channel: Channel,
        nonce: &str,
        collector: &mut ReceiptCollector<'_>,
    ) -> DeliveryResult {
        let mut pieces = FramePieces::new(&mut channel.output, nonce);
        collector.has_answered = false;
        let mut noise = runbook_host::text::HeadTail::new(512);
        while let Ok(Some(piece)) = pieces.next().await {
            match piece {
                FramePiece::Head(head) => {
                    collector.has_answered = true;
                    if let ["nonce", other] =
                        head.iter().map(String::as_str).collect::<Vec<_>>()[..]
                    {
                        pieces.accept(other);
                    } else {
                        collector.head(&head);
                    }
                    if collector.receipt.complete {
                        drop(pieces);
                        link.release(channel);
                        return DeliveryResult::Complete;
                    }
                }
                FramePiece::Data(data) if collector.has_answered => collector.data(&data),
                FramePiece::Data(data) => noise.push(&data),
            }
        }
        drop(pieces);
        let error = connection_error(link, &mut channel, &noise.escaped()).await;
        let refused = matches!(error, HostError::SudoPassword { .. } | HostError::Sudo { .. });
        if !collector.has_answered && (refused || channel.never_started().await) {
            return DeliveryResult::NotStarted(error);
        }
        DeliveryResult::Lost(error.to_string())
    }
}

/// Decides how long to try to restore a lost connection.
struct Reconnect {
    /// The program may have reached the host.
    may_have_started: bool,
    /// Why the connection was lost.
    reason: String,
    lost_since: Option<Instant>,
    limit: Duration,
}

impl Reconnect {
    fn new(executor: &OrderExecutor<'_>) -> Self {
        Self {
            may_have_started: false,
            reason: String::new(),
            lost_since: None,
            limit: Duration::from_secs(executor.world.state.settings.reconnect_s),
        }
    }

    /// `has_answered`: the host answered before this loss, so the time limit starts again.
    fn connection_lost(&mut self, reason: String, has_answered: bool) {
        self.reason = reason;
        let now = Instant::now();
        self.lost_since = if has_answered { Some(now) } else { self.lost_since.or(Some(now)) };
    }

    /// Whether to stop trying.
    fn is_over(&self, deadline: Instant) -> bool {
        let now = Instant::now();
        now > deadline
            || self.lost_since.is_some_and(|since| now.duration_since(since) > self.limit)
    }
}
