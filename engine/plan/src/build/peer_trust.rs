//! Members that would stop accepting each other. Open connections hide that until one of them
//! restarts, so between two steps it is no fault yet.

use runbook_dsl::catalogue::GuardName;
use runbook_model::installation::Hazard;

use super::PlanBuilder;
use crate::predict::trust::{Distrust, PredictedTrust};
use crate::walk;

impl PlanBuilder<'_> {
    /// Refuses a run in which a member that has just started couldn't rejoin.
    pub(super) fn check_started_members(&mut self) {
        let started = std::mem::take(&mut self.prediction.started);
        if !started.is_empty() && !self.in_outage && !self.is_beside_work {
            let mut found = self.new_refusals().into_iter();
            let first =
                found.find(|one| started.contains(&one.owner) || started.contains(&one.verifier));
            let when = format!("in step {}", self.step_count);
            self.hazards.extend(first.map(|one| hazard(&one, &when)));
        }
    }

    /// A warning, unless the runbook demands that its members can restart.
    pub(super) fn check_final_trust(&mut self) {
        let Some(first) = self.new_refusals().into_iter().next() else {
            return;
        };
        let found = hazard(&first, "after this run");
        let mut guards = walk::guards(self.prepared.request.checked).into_iter();
        if guards.any(|guard| guard.name == GuardName::Restartable && !guard.warn_only) {
            self.hazards.push(found);
        } else {
            self.warn(format!("`{}`: {}; {}", found.host, found.what, found.help));
        }
    }

    /// Only a cluster that works can be harmed. After the first hazard, the others follow from it.
    fn new_refusals(&self) -> Vec<Distrust> {
        if self.has_own_program || !self.hazards.is_empty() || !self.observed.quorum().holds() {
            return Vec::new();
        }
        let mut found = self.prediction.trust.refusals(&self.prediction.view);
        if !found.is_empty() {
            let before = PredictedTrust::new(self.observed).refusals(self.observed);
            found.retain(|new| {
                before
                    .iter()
                    .all(|old| (&old.verifier, &old.owner) != (&new.verifier, &new.owner))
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
        what: format!(
            "{when}, `{}` would refuse it: {}",
            found.verifier, found.why
        ),
        help: help.to_owned(),
        command: None,
    }
}
