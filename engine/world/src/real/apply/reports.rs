//! Keeps what programs have printed, and where old data is, until the executor has recorded it.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use runbook_model::action::Action;
use runbook_model::host::HostName;
use runbook_model::program_values::ProgramReport;
use runbook_run::world::Order;

/// Host, run, step, attempt, and whether it is an undo.
type OrderKey = (HostName, String, usize, u32, bool);

#[derive(Default)]
pub(crate) struct Reports(Mutex<BTreeMap<OrderKey, BTreeMap<usize, ProgramReport>>>);

impl Reports {
    /// A receipt that is read again replaces its earlier reports, but has no secret values.
    pub(crate) fn keep(&self, host: &HostName, order: &Order, mut report: ProgramReport) {
        let is_program = matches!(order.actions.get(report.action), Some(Action::Shell { .. }));
        if is_program || report.kept.is_some() {
            let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
            let reports = all.entry(key(host, order)).or_default();
            report.value = report.value.or_else(|| reports.remove(&report.action)?.value);
            reports.insert(report.action, report);
        }
    }

    pub(crate) fn take(&self, host: &HostName, order: &Order) -> Vec<ProgramReport> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(&key(host, order)).unwrap_or_default().into_values().collect()
    }
}

fn key(host: &HostName, order: &Order) -> OrderKey {
    (host.clone(), order.run.clone(), order.step, order.attempt, order.undo)
}
