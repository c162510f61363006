//! Finds an `ensure` that waits for a member which doesn't serve, and which no step starts.

use runbook_model::guard::{PlannedVerdict, Verdict};
use runbook_model::host::HostName;
use runbook_model::plan::PlannedGuard;

use super::PlanBuilder;
use crate::targets::join_names;

impl PlanBuilder<'_> {
    /// Someone else may start a member while the run waits, so the plan only warns. But a host that
    /// `--limit` has kept from joining won't become a member by itself.
    pub(super) fn foresee_closing_guard(&mut self, planned: &PlannedGuard) {
        let changed = &self.tally.changed_hosts;
        let view = &self.prediction.view;
        if !planned.is_binding()
            || self.has_own_program
            || changed.iter().any(|host| host.is_here())
            || view.cluster.membership().is_none()
            || planned.evaluate(view).holds()
        {
            return;
        }

        let awaited = planned.demanded().flat_map(|guard| guard.rules().awaits);
        let mut missing: Vec<_> = awaited.cloned().collect();
        missing.retain(|host| view.cluster.status(host).is_none() && !changed.contains(host));
        missing.dedup();
        let mut left_out = missing.clone();
        left_out.retain(|host| self.kept_from_joining.contains(host));

        if !left_out.is_empty() {
            self.refuse_for_limit(planned, &left_out);
        } else if !missing.is_empty() && !changed.is_empty() {
            self.warn_about_missing(planned, &missing);
        }
    }

    fn warn_about_missing(&mut self, planned: &PlannedGuard, missing: &[HostName]) {
        let why = format!("no step starts a member on {}", join_names(missing));
        // The first guard explains the later ones.
        if !self.warnings.iter().any(|known| known.ends_with(&why)) {
            let guard = &planned.text;
            self.warn(format!("`{guard}` is expected to fail after the run's changes: {why}"));
        }
    }

    fn refuse_for_limit(&mut self, planned: &PlannedGuard, left_out: &[HostName]) {
        let observed = format!(
            "the run would wait in vain for {}, which `--limit` keeps from joining",
            join_names(left_out)
        );
        if (self.certain_refusals.iter()).any(|known| known.verdict.headline() == observed) {
            return;
        }
        let help = "omit `--limit`; to add only some hosts, name them in the runbook's own parameter, such as `-e new=HOST` for `scale-up`";
        self.certain_refusals.push(PlannedGuard {
            verdict: PlannedVerdict::observed(Verdict::Violated {
                observed,
                help: Some(help.to_owned()),
            }),
            otherwise: None,
            within_ms: None,
            ..planned.clone()
        });
    }
}
