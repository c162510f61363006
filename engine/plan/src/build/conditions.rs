//! Chooses the hosts that a step works on, by its `when` and `on unreachable skip`.

use runbook_dsl::checked::{GuardUse, OnUnreachable, Step};
use runbook_dsl::expr::Expr;
use runbook_model::guard::Verdict;
use runbook_model::host::HostName;

use super::PlanBuilder;
use crate::budget::SharedValues;
use crate::conditions::{refuse_unset_variable, uses_host, verdict_on_host};
use crate::error::{PlanErrorKind, PlanResult, SpannedError};
use crate::eval::EvalScope;
use crate::guards::lone_built_in;
use crate::member_state::REPORTED;
use crate::targets::join_names;
use crate::{host_values, walk};

impl PlanBuilder<'_> {
    /// Removes the hosts where the step's `when` doesn't hold, and returns them with the reason.
    pub(super) fn leave_out_hosts(
        &mut self,
        step: &Step,
        hosts: &mut Vec<HostName>,
    ) -> PlanResult<(Vec<HostName>, String)> {
        let mut all: Vec<_> = hosts.extract_if(.., |host| self.skips_member(step, host)).collect();
        let mut reasons = Vec::new();
        if !all.is_empty() {
            reasons.push(format!("etcd doesn't respond on {}", join_names(&all)));
        }
        for guard in &step.when {
            if !self.chooses_hosts(guard) {
                continue;
            }
            refuse_unset_variable(&self.scope(self.observed), &guard.condition, hosts)?;
            let mut left_out = Vec::new();
            let shared = SharedValues::default();
            for host in &*hosts {
                if self.holds_on(step, guard, host, &shared)? == Some(false) {
                    left_out.push(host.clone());
                }
            }
            if !left_out.is_empty() {
                let text = self.scope(self.observed).source_text(guard.span);
                reasons.push(format!("`{text}` does not hold on {}", join_names(&left_out)));
            }
            hosts.retain(|host| !left_out.contains(host));
            all.append(&mut left_out);
        }
        Ok((all, reasons.join("; ")))
    }

    /// Whether a part of a `when` is decided for each host, and not for the whole step.
    pub(super) fn chooses_hosts(&self, guard: &GuardUse) -> bool {
        walk::is_comparison(guard)
            || (lone_built_in(guard).is_none()
                && uses_host(&self.scope(self.observed), &guard.condition))
    }

    /// `on unreachable skip` also skips a host that is up, if the step needs a response from its member.
    fn skips_member(&self, step: &Step, host: &HostName) -> bool {
        if step.on_unreachable != OnUnreachable::Skip
            || self.observed.facts(host).is_none()
            || self.observed.cluster.status(host).is_some()
            || self.prediction.view.cluster.status(host).is_some()
        {
            return false;
        }
        let arguments = step.calls.iter().flat_map(|call| call.arguments.values());
        let parts =
            crate::tree::parts_with_lets(self.prepared.request.checked.lets(), arguments.collect());
        let of_loop_host = parts.into_iter().filter_map(|part| match &part.value {
            Expr::Field(_, field) if self.observed.specs.contains_key(host) => {
                Some(field.value.as_str())
            }
            _ => None,
        });
        let of_member = step.host_values.iter().filter_map(|name| name.strip_prefix("member."));
        of_member.chain(of_loop_host).any(|field| REPORTED.contains(&field))
    }

    /// None if the value would have to be read from an unreachable host. That host stays in the step,
    /// whose `on unreachable` decides what happens.
    fn holds_on(
        &self,
        step: &Step,
        guard: &GuardUse,
        host: &HostName,
        shared: &SharedValues,
    ) -> PlanResult<Option<bool>> {
        let is_unread = self.observed.facts(host).is_none() && host_values::are_used_by(step);
        let changed_steps = self.decide_changed(step)?;
        let verdict = self.on_host(host, |scope| {
            let scope =
                EvalScope { changed_steps: Some(&changed_steps), shared: Some(shared), ..*scope };
            verdict_on_host(&scope, &guard.condition, &self.prediction.view)
        });
        let (why, help) = match verdict {
            Ok(Verdict::Holds { .. }) => return Ok(Some(true)),
            Ok(Verdict::Violated { .. }) => return Ok(Some(false)),
            _ if is_unread => return Ok(None),
            Ok(Verdict::Unknown { why, help }) => (why, help),
            Err(problem) => return Err(problem),
        };
        let why = format!("this has no value on `{host}` before the run: {why}");
        let is_down =
            self.observed.specs.contains_key(host) && self.observed.cluster.status(host).is_none();
        let skip = "a step with `on unreachable skip` leaves out a member that doesn't respond";
        let error = match help.or_else(|| is_down.then(|| skip.to_owned())) {
            Some(help) => PlanErrorKind::Fault { why, help },
            None => PlanErrorKind::Expression { why },
        };
        Err(SpannedError::from(error).at(guard.span))
    }
}
