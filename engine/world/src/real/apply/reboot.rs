//! Reboots a host, and waits until it is back.

use std::time::Duration;

use runbook_host::{PartKey, RebootMode};
use runbook_model::action::Outcome;
use runbook_model::facts::HostError;
use runbook_run::world::Progress;
use tokio::time::{Instant, sleep};

use super::orders::OrderExecutor;
use super::receipt::ReceiptStatus;

const POLL: Duration = Duration::from_millis(500);

impl OrderExecutor<'_> {
    /// Sends the same program until it reports the end: only the first to arrive reboots the host.
    pub(crate) async fn reboot(
        &self,
        key: &PartKey,
        at: usize,
        wait_s: u64,
    ) -> Result<Vec<Outcome>, HostError> {
        // The planner refuses this machine too, but a run may be resumed on another one.
        let own = std::fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
        let mode = RebootMode::Start { control_boot_id: own.trim() };
        self.world.state.link(self.host)?.connect().await?;
        let _ = self.progress.send(Progress::Started(at));
        let since = Instant::now();
        loop {
            let answer = self.read_receipt(|context| runbook_host::reboot(context, key, at, mode));
            let state = match answer.await {
                Ok(receipt) if receipt.receipt_status == ReceiptStatus::Available => {
                    return self.outcomes_from(&receipt, at..at + 1);
                }
                Ok(_) => {
                    "the host responds, and `systemctl list-jobs` there shows what it waits for"
                        .to_owned()
                }
                Err(error) => error.to_string(),
            };
            if since.elapsed().as_secs() >= wait_s {
                return Ok(vec![Outcome::Failed {
                    status: None,
                    reason: format!("the reboot didn't finish within {wait_s} s: {state}"),
                    output: String::new(),
                }]);
            }
            sleep(POLL).await;
        }
    }
}
