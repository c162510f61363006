//! Diffs that only `--diff` shows. They contain text from uploaded files or from hosts, in which
//! nobody has declared the secrets, so they are never saved with their plan.
//!
//! Even `--diff` masks files that set environment variables, and omits uploaded private keys. It
//! shows a file that isn't world-readable only if a `template` replaces one that runbook wrote.

use std::collections::BTreeMap;

use crate::host::HostName;
use crate::plan::{Change, Plan, PlanItem};
use crate::secret::SecretText;

/// A step's number, a host, and the index among that host's actions.
type ActionPosition = (usize, HostName, usize);

/// Carries the diffs from a plan to its saved form, which has lost them.
#[derive(Clone, Debug, Default)]
pub struct UnstoredDiffs(BTreeMap<ActionPosition, SecretText>);

impl UnstoredDiffs {
    pub fn take_from(plan: &mut Plan) -> Self {
        let mut diffs = BTreeMap::new();
        for_each_change(plan, |position, change| {
            if let Change::Changes { unstored_diff, .. } = change
                && let Some(diff) = unstored_diff.take()
            {
                diffs.insert(position, diff);
            }
        });
        Self(diffs)
    }

    pub fn add_to(&self, plan: &mut Plan) {
        for_each_change(plan, |position, change| {
            if let Change::Changes { unstored_diff, .. } = change {
                *unstored_diff = self.0.get(&position).cloned();
            }
        });
    }
}

/// The plan as `--diff` shows it. The result must be neither run nor saved.
pub fn reveal(plan: &Plan) -> Plan {
    let mut shown = plan.clone();
    for_each_change(&mut shown, |_, change| {
        if let Change::Changes { diff, unstored_diff: Some(unstored), .. } = change {
            *diff = Some(unstored.expose().to_owned());
        }
    });
    shown
}

fn for_each_change(plan: &mut Plan, mut visit: impl FnMut(ActionPosition, &mut Change)) {
    let steps = plan.items.iter_mut().filter_map(|item| match item {
        PlanItem::Step(step) => Some(step.as_mut()),
        _ => None,
    });
    for step in steps.chain(&mut plan.failure_steps) {
        for work in &mut step.work {
            for (index, planned) in work.actions.iter_mut().enumerate() {
                visit((step.number, work.host.clone(), index), &mut planned.change);
            }
        }
    }
}
