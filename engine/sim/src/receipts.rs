//! Receipts on a host: they keep the outcome of an order, even if the connection was lost.

use runbook_model::action::Outcome;
use runbook_run::world::{Order, Receipt};

use crate::model::SimHost;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReceiptKey {
    run: String,
    step: usize,
    attempt: u32,
    undo: bool,
}

/// An order that reached the host.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredReceipt {
    /// The host's boot number when the order started.
    pub boot: u32,
    pub outcomes: Vec<Outcome>,
    pub ended: bool,
}

impl From<&Order> for ReceiptKey {
    fn from(order: &Order) -> Self {
        Self { run: order.run.clone(), step: order.step, attempt: order.attempt, undo: order.undo }
    }
}

impl SimHost {
    pub(crate) fn receipt(&self, order: &Order) -> Receipt {
        let Some(receipt) = self.receipts.get(&ReceiptKey::from(order)) else {
            return Receipt::Never;
        };
        if receipt.ended {
            return Receipt::Ended(receipt.outcomes.clone());
        }
        if receipt.boot == self.boot {
            return Receipt::Running;
        }
        let mut outcomes = receipt.outcomes.clone();
        if outcomes.len() < order.actions.len() {
            outcomes
                .push(Outcome::Unknown { reason: "the host restarted while it ran".to_owned() });
        }
        outcomes.resize(order.actions.len(), Outcome::NotStarted);
        Receipt::Ended(outcomes)
    }

    /// Whether an order of this run for this step is still running here.
    pub(crate) fn is_busy(&self, run: &str, step: usize) -> bool {
        self.receipts.iter().any(|(key, receipt)| {
            key.run == run && key.step == step && !receipt.ended && receipt.boot == self.boot
        })
    }
}
