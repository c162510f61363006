//! Guards on fresh views: checked once before a change, or repeatedly until they hold.

use runbook_model::event::Event;
use runbook_model::guard::{Guard, Verdict};
use runbook_model::host::HostName;
use runbook_model::plan::PlannedGuard;
use runbook_model::view::{Needs, View};
use tokio::time::Instant;

use super::{Executor, RunError};
use crate::failure::RunFailure;

/// Milliseconds between the first two checks; each pause is 50% longer, up to [`LONGEST_PAUSE_MS`].
const FIRST_PAUSE_MS: u64 = 200;
const LONGEST_PAUSE_MS: u64 = 2_000;

/// The verdict of a planned guard on a view, for the next hosts.
pub(crate) fn evaluate_planned(guard: &PlannedGuard, batch: &[HostName], view: &View) -> Verdict {
    if batch.is_empty() {
        return guard.evaluate(view);
    }
    let for_batch = PlannedGuard { guard: guard.guard.for_batch(batch), ..guard.clone() };
    for_batch.evaluate(view)
}

/// Removes the hosts from a guard where this step has already made its changes. `unfinished`: hosts
/// where the step isn't finished.
pub(super) fn exclude_own_changes(
    mut guard: PlannedGuard,
    started: &[HostName],
    unfinished: &[HostName],
) -> PlannedGuard {
    guard.guard.exclude_own_changes(guard.negated, started, unfinished);
    guard
}

/// Why a guard stopped the run.
pub(super) fn refusal_reason(guard: &PlannedGuard, verdict: &Verdict) -> String {
    let not = if guard.negated { "not " } else { "" };
    let text = guard.text.strip_prefix(not).unwrap_or(&guard.text);
    let mut reason = format!("`{not}{text}`: {}", verdict.headline());
    // The `else` of a guard that the runbook defines is the help of its verdict.
    let is_own = matches!(guard.guard, Guard::Condition { .. });
    let default = if is_own { verdict.help() } else { None };
    if let Some(otherwise) = guard.otherwise_for(verdict).or(default) {
        reason.push_str(". ");
        reason.push_str(otherwise);
    }
    reason
}

impl Executor {
    /// Checks all guards and records each verdict; the first one that doesn't hold is the failure.
    pub(super) fn check_guards(
        &mut self,
        step: Option<usize>,
        guards: &[&PlannedGuard],
        batch: &[HostName],
        view: &View,
    ) -> Result<Option<RunFailure>, RunError> {
        let mut failure = None;
        let mut events = Vec::new();
        for guard in guards {
            let verdict = evaluate_planned(guard, batch, view);
            let passes = guard.passes(&verdict);
            if !passes && failure.is_none() {
                failure = Some(RunFailure::Refused(refusal_reason(guard, &verdict)));
            }
            events.push(guard_event(step, guard, batch, verdict));
        }
        self.record(events)?;
        Ok(failure)
    }

    /// Checks a condition until it holds, within the plan's time limit. See
    /// [`Self::needs_ahead`] for `ahead`.
    pub(super) async fn wait_for_guard(
        &mut self,
        step: Option<usize>,
        guard: &PlannedGuard,
        ahead: &Needs,
    ) -> Result<Option<RunFailure>, RunError> {
        let guard = &self.for_living_hosts(guard);
        let Some(verdict) = self.poll_guard(step, guard, ahead).await? else {
            return Ok(Some(RunFailure::Interrupted));
        };
        let passes = guard.passes(&verdict);
        let reason = with_time_limit(refusal_reason(guard, &verdict), self.time_limit_ms(guard));
        self.record(vec![guard_event(step, guard, &[], verdict)])?;
        Ok((!passes).then_some(RunFailure::NotEnsured(reason)))
    }

    fn time_limit_ms(&self, guard: &PlannedGuard) -> u128 {
        guard.within_ms.map_or(0, |ms| ms.saturating_add(self.plan.load_ms).into())
    }

    /// Returns the last verdict without recording it, or None if the operator wants to stop.
    pub(super) async fn poll_guard(
        &mut self,
        step: Option<usize>,
        guard: &PlannedGuard,
        ahead: &Needs,
    ) -> Result<Option<Verdict>, RunError> {
        let needs = self.passive_needs(guard);
        let last = needs.as_ref().and_then(|needs| self.last_view(needs));
        let verdict = last.map(|view| self.evaluate_outcome(guard, &view));
        if let Some(verdict) = verdict.filter(Verdict::holds) {
            return Ok(Some(verdict));
        }
        // Only the first look is for later checks, too: it would be repeated for nothing.
        let mut more = needs.map(|_| ahead.clone());
        let started = Instant::now();
        let limit = self.time_limit_ms(guard);
        let mut pause = FIRST_PAUSE_MS;
        let mut shown = None;
        loop {
            let more = more.take().unwrap_or_default();
            let Some(view) = self.fresh_view(&[guard], more).await? else {
                return Ok(None);
            };
            let verdict = self.evaluate_outcome(guard, &view);
            let elapsed = started.elapsed().as_millis();
            if verdict.holds() || elapsed >= limit {
                return Ok(Some(verdict));
            }
            // Shown while waiting, but only recorded once it is decided.
            if shown.as_ref() != Some(&verdict) {
                let event = guard_event(step, guard, &[], verdict.clone());
                let _ = self.options.events.send((self.world.now_ms(), event));
                shown = Some(verdict);
            }
            let remaining = u64::try_from(limit - elapsed).unwrap_or(u64::MAX);
            if !self.pause(pause.min(remaining)).await? {
                return Ok(None);
            }
            pause = (pause + pause / 2).min(LONGEST_PAUSE_MS);
            // The end of an outage is reported, and clients such as API servers are started after it.
            if self.quorum.is_some_and(|quorum| !quorum.holds()) {
                let waited = u64::try_from(elapsed).unwrap_or(u64::MAX);
                pause = pause.min(FIRST_PAUSE_MS.max(waited / 8));
            }
        }
    }
}

fn with_time_limit(reason: String, limit: u128) -> String {
    if limit == 0 {
        return reason;
    }
    format!("{reason}, still after {} s", limit / 1000)
}

pub(super) fn guard_event(
    step: Option<usize>,
    guard: &PlannedGuard,
    batch: &[HostName],
    verdict: Verdict,
) -> Event {
    let overridden = guard.overridden.clone().filter(|_| !verdict.holds());
    Event::GuardChecked {
        step,
        host: match batch {
            [host] => Some(host.clone()),
            _ => None,
        },
        text: guard.text.clone(),
        verdict,
        overridden,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use runbook_model::guard::PlannedVerdict;
    use runbook_model::plan::Place;

    fn host(name: &str) -> HostName {
        HostName::new(name)
    }

    fn planned(guard: Guard, negated: bool) -> PlannedGuard {
        let verdict = PlannedVerdict::left_to_run();
        PlannedGuard {
            guard,
            negated,
            text: "the guard".to_owned(),
            verdict,
            otherwise: None,
            override_name: None,
            overridden: None,
            warn_only: false,
            within_ms: None,
            place: Place::default(),
        }
    }

    #[test]
    fn changes_of_the_step_itself_are_no_reason_to_refuse() {
        let done = host("etcd4");
        let unfinished = host("etcd5");
        let fresh = host("etcd6");
        let all = vec![done.clone(), unfinished.clone(), fresh.clone()];
        let started = [done.clone(), unfinished.clone()];
        let remaining = |guard, negated| {
            exclude_own_changes(
                planned(guard, negated),
                &started,
                std::slice::from_ref(&unfinished),
            )
            .guard
        };

        let members = all.clone();
        let empty = Guard::DataDirEmpty { members };
        let members = vec![fresh];
        assert_eq!(remaining(empty.clone(), false), Guard::DataDirEmpty { members });
        assert_eq!(remaining(empty.clone(), true), empty);

        // The step's own new member may still be a learner; where the step is done, it must be a
        // voter by now.
        let settled = |joining| Guard::MembershipSettled { members: all.clone(), joining };
        assert_eq!(remaining(settled(vec![]), false), settled(vec![unfinished.clone()]));

        let leaving = Guard::RemovalSafe { members: all.clone(), leaving: started.to_vec() };
        assert_eq!(remaining(leaving.clone(), false), leaving);
    }
}
