//! Members that would stop accepting each other. Open connections hide that until one of them
//! restarts, so between two steps it is no fault yet.

use runbook_dsl::catalogue::GuardName;
use runbook_model::installation::Hazard;

use super::PlanBuilder;
use crate::predict::trust::{Distrust, PredictedTrust};
use crate::walk;

impl PlanBuilder<'_> {
    /// Checks that the members that have just started can rejoin.
    pub(super) fn check_started_members(&mut self) {
        let started = std::mem::take(&mut self.prediction.started);
        if !started.is_empty() && !self.in_outage && !self.is_beside_work {
            let mut found = self.new_refusals().into_iter();
            let first =
                found.find(|one| started.contains(&one.owner) || started.contains(&one.verifier));
            if let Some(first) = first {
                self.report_distrust(&first, &format!("in step {}", self.step_count));
            }
        }
    }

    pub(super) fn check_final_trust(&mut self) {
        if let Some(first) = self.new_refusals().first() {
            self.report_distrust(first, "after this run");
        }
    }

    /// A warning, unless the runbook demands that its members can restart, and all its effects are known.
    fn report_distrust(&mut self, distrust: &Distrust, when: &str) {
        let found = hazard(distrust, when);
        self.has_distrust = true;
        let mut guards = walk::guards(self.prepared.request.checked).into_iter();
        if self.has_own_program {
            self.warn(format!(
                "`{}`: {}, unless an earlier shell command changes that; {}",
                found.host, found.what, found.help
            ));
        } else if guards.any(|guard| guard.demands(GuardName::Restartable)) {
            self.hazards.push(found);
        } else {
            self.warn(format!("`{}`: {}; {}", found.host, found.what, found.help));
        }
    }

    /// Only a cluster that works can be harmed. After the first hazard, the others follow from it.
    fn new_refusals(&self) -> Vec<Distrust> {
        if self.has_distrust || !self.hazards.is_empty() || !self.observed.quorum().holds() {
            return Vec::new();
        }
        let mut found = self.prediction.trust.refusals(&self.prediction.view);
        if !found.is_empty() {
            let before = PredictedTrust::new(self.observed).refusals(self.observed);
            found.retain(|new| {
                before.iter().all(|old| (&old.verifier, &old.owner) != (&new.verifier, &new.owner))
            });
        }
        found
    }
}

fn hazard(found: &Distrust, when: &str) -> Hazard {
    let help = if found.ends_with_restart {
        "etcd reads its CA file only when it starts: restart all members with both CAs before any gets a certificate of the new one. `rotate-ca.etcdrb` does that, with `-e ca=DIR` for your own CA"
    } else {
        "`member-update.etcdrb` issues certificates for new addresses, and `rotate-ca.etcdrb` changes the CA, with `-e ca=DIR` for your own"
    };
    Hazard {
        host: found.owner.clone(),
        what: format!("{when}, `{}` would refuse it: {}", found.verifier, found.why),
        help: help.to_owned(),
        command: None,
    }
}
