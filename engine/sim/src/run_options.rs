//! Options for simulated runs: the operator confirms everything.

use std::collections::BTreeMap;
use std::sync::Arc;

use runbook_model::last_check::Initiator;
use runbook_run::{RunOptions, stop_channel};
use tokio::sync::mpsc::unbounded_channel;

/// `repeat_unknown`: repeat work whose outcome no host knows.
pub(crate) fn run_options(repeat_unknown: bool) -> RunOptions {
    let (_, stop) = stop_channel();
    let (events, _) = unbounded_channel();
    RunOptions {
        operator: "operator@simulated".to_owned(),
        initiator: Initiator::Operator,
        forks: 50,
        confirm: Arc::new(|_| true),
        events,
        stop,
        local_lock: None,
        repeat_unknown,
        plan_digest: None,
        connections: None,
        ask_step: None,
        pause_at: None,
        ask_to_continue: None,
        overrides: BTreeMap::new(),
    }
}
