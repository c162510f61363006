//! Finds out the outcome of an order from its receipts on the host.

use std::ops::Range;
use std::time::Duration;

use runbook_host::quote::NulByte;
use runbook_host::{OrderPart, ProgramContext, RebootMode};
use runbook_model::action::{Action, Outcome};
use runbook_model::facts::HostError;
use runbook_run::world::Receipt;
use tokio::time::timeout;

use super::delivery::DeliveryResult;
use super::orders::OrderExecutor;
use super::receipt::{HostReceipt, ReceiptStatus};
use crate::transport::LinkError;

impl OrderExecutor<'_> {
    /// Reads the receipt of each part, up to the first that didn't end. Actions on the control host
    /// leave no receipt. They count as done if a later part was started, otherwise as not started:
    /// they are idempotent, so they can be repeated. A change of the cluster, however, then counts
    /// as failed, so that its undo isn't skipped.
    pub(crate) async fn look_up_receipt(&self) -> Result<Receipt, HostError> {
        let mut outcomes: Vec<Outcome> = Vec::new();
        let mut started = false;
        // Actions on the control host since the last receipt.
        let mut pending = Vec::new();
        for (number, part) in runbook_host::parts(&self.order.actions).into_iter().enumerate() {
            let (range, is_upload) = match part.clone() {
                OrderPart::Control(at) | OrderPart::Pod(at) => {
                    pending.push(at);
                    continue;
                }
                OrderPart::Detached(range) => (range, false),
                OrderPart::Reboot(at, _) => (at..at + 1, false),
                OrderPart::Uploads(range) => (range, true),
            };
            let key = self.part_key(number);
            let receipt = self
                .read_receipt(|context| match part {
                    OrderPart::Reboot(at, _) => {
                        runbook_host::reboot(context, &key, at, RebootMode::Look)
                    }
                    _ => runbook_host::receipt(context, &key),
                })
                .await?;
            match receipt.receipt_status {
                ReceiptStatus::Running => return Ok(Receipt::Running),
                ReceiptStatus::NotStarted => break,
                ReceiptStatus::Available => {}
            }
            started = true;
            outcomes.extend(pending.drain(..).map(|_| Outcome::Done { changed: true }));
            outcomes.extend(self.part_outcomes(&receipt, range, is_upload)?);
            if outcomes.iter().any(|o| !matches!(o, Outcome::Done { .. })) {
                break;
            }
        }
        let all_done = outcomes.iter().all(|o| matches!(o, Outcome::Done { .. }));
        if all_done && pending.iter().any(|at| self.changes_cluster(*at)) {
            started = true;
            outcomes.extend(pending.iter().map(|at| self.interrupted(*at)));
        }
        if !started {
            return Ok(Receipt::Never);
        }
        outcomes.resize(self.order.actions.len(), Outcome::NotStarted);
        Ok(Receipt::Ended(self.world.mask().outcomes(outcomes)))
    }

    fn changes_cluster(&self, at: usize) -> bool {
        matches!(
            self.order.actions[at],
            Action::ChangeCluster { .. } | Action::RestoreKeys { .. } | Action::Pod { .. }
        )
    }

    /// The outcome of an action on the control host after which nothing was started.
    fn interrupted(&self, at: usize) -> Outcome {
        if !self.changes_cluster(at) {
            return Outcome::NotStarted;
        }
        Outcome::Failed {
            status: None,
            reason: "it was interrupted: the cluster may have been changed".to_owned(),
            output: String::new(),
        }
    }

    fn part_outcomes(
        &self,
        receipt: &HostReceipt,
        range: Range<usize>,
        is_upload: bool,
    ) -> Result<Vec<Outcome>, HostError> {
        let mut outcomes = self.outcomes_from(receipt, range)?;
        if is_upload {
            // Sending a file again is always safe, so nobody has to decide that. A file that may
            // have been replaced counts as failed, so that its undo isn't skipped.
            let unrecorded = if receipt.status.as_deref() == Some("broken") {
                Outcome::NotStarted
            } else {
                Outcome::Failed {
                    status: None,
                    reason: "it was interrupted: the file may have been replaced".to_owned(),
                    output: String::new(),
                }
            };
            for outcome in &mut outcomes {
                if matches!(outcome, Outcome::Unknown { .. }) {
                    outcome.clone_from(&unrecorded);
                }
            }
        }
        Ok(outcomes)
    }

    /// Runs a program that answers with a receipt at once.
    pub(crate) async fn read_receipt(
        &self,
        compile: impl FnOnce(&ProgramContext<'_>) -> Result<String, NulByte>,
    ) -> Result<HostReceipt, HostError> {
        let link = self.world.state.link(self.host)?;
        let garbled = |detail: String| HostError::Garbled { host: self.host.clone(), detail };
        let nonce = self.nonce()?;
        let program = compile(&self.context(&nonce)).map_err(|error| garbled(error.to_string()))?;
        let limit_s = self.world.state.settings.probe_timeout_s;
        let reading = async {
            let channel = match link.run(&program).await {
                Ok(channel) => channel,
                Err(LinkError::NotSent(error)) => return Err(error),
                Err(LinkError::Lost(detail)) => return Err(garbled(detail)),
            };
            let mut collector = self.collector().await;
            match self.follow(&link, channel, &nonce, &mut collector).await {
                DeliveryResult::Complete => Ok(collector.receipt),
                DeliveryResult::NotStarted(error) => Err(error),
                DeliveryResult::Lost(detail) => Err(garbled(detail)),
            }
        };
        match timeout(Duration::from_secs(limit_s), reading).await {
            Ok(answer) => answer,
            Err(_) => Err(HostError::Timeout { host: self.host.clone(), limit_s }),
        }
    }
}
