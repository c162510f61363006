//! Notes what each line may change, so that no later line takes an [outdated](crate::outdated)
//! value for the current one.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::{Call, GuardUse};
use runbook_dsl::expr::Expr;
use runbook_dsl::span::{Node, Span};
use runbook_model::guard::Guard;
use runbook_model::host::HostName;
use runbook_model::plan::{PlannedAction, PlannedGuard};

use super::PlanBuilder;
use crate::error::{PlanErrorKind, PlanResult};
use crate::eval::eval;
use crate::freshness;
use crate::outdated::{Cause, CommandReach, PlannedChange, Subject};
use crate::value::Value;

impl PlanBuilder<'_> {
    /// Call this once the action is in the prediction. Returns what it may change.
    pub(super) fn note_change(
        &mut self,
        call: &Call,
        host: &HostName,
        planned: &PlannedAction,
    ) -> Vec<Subject> {
        if !planned.may_change() || planned.action.is_scratch_work(self.prepared.request.run) {
            return Vec::new();
        }
        let is_shipped = self.is_shipped(call.span);
        let reach = if call.verb != Verb::Shell || is_shipped {
            CommandReach::Host
        } else if call.arguments.contains_key("leaves") {
            CommandReach::LeavesEtcd
        } else {
            CommandReach::Anything
        };
        let is_file_verb = matches!(
            call.verb,
            Verb::Upload | Verb::Template | Verb::Copy | Verb::Link | Verb::Line | Verb::File
        );
        let change = PlannedChange {
            host,
            action: &planned.action,
            reach,
            edits_settings: !is_file_verb,
            cause: Cause::new(self.authors_line(call.span), self.step_count),
        };
        self.outdated.note(&change, self.observed, &self.prediction.view)
    }

    /// Someone else changes the values that an `ensure` waits for.
    pub(super) fn note_awaited_values(&mut self, used: &GuardUse, planned: &PlannedGuard) {
        if planned.within_ms.is_none() || planned.verdict_on(self.observed).holds() {
            return;
        }
        let mut subjects = Vec::new();
        for reading in planned.guard.readings() {
            subjects.extend(Subject::behind(reading).into_iter().take(1));
        }
        for guard in planned.guard.built_ins() {
            if let Guard::Succeeds { programs } = guard {
                let hosts = programs.keys().cloned();
                subjects.extend(hosts.map(|host| Subject::Commands(Some(host))));
            }
        }
        let cause = Cause::new(self.authors_line(used.span), 0);
        self.outdated.add(subjects, cause);
    }

    /// A line in shipped code counts as the line that has called it.
    fn authors_line(&self, line: Span) -> Span {
        let mut lines = std::iter::once(&line).chain(self.calling_lines.iter().rev());
        *lines.find(|line| !self.is_shipped(**line)).unwrap_or(&line)
    }

    /// The lets and targets with these names get their values here, unless they come below a step.
    pub(super) fn pass_declarations(&mut self, is_wanted: impl Fn(&str) -> bool) {
        let runbook = self.prepared.request.checked;
        let lets = runbook.lets().iter().map(|l| (&l.name, &l.value));
        let targets = runbook.targets().iter().map(|t| (&t.name, &t.hosts));
        for (_, value) in lets.chain(targets).filter(|(name, _)| is_wanted(&name.value)) {
            self.outdated.pass(value.span);
        }
    }

    /// For a let or a target below other lines. Values that differ from host to host are checked when
    /// they are used.
    pub(super) fn pass_declaration(&mut self, place: Span) -> PlanResult<()> {
        self.outdated.pass(place);
        if self.outdated.is_empty() {
            return Ok(());
        }
        let runbook = self.prepared.request.checked;
        let lets = runbook.lets().iter().filter(|binding| !binding.per_host);
        let targets = runbook.targets().iter().map(|target| &target.hosts);
        let mut values = lets.map(|binding| &binding.value).chain(targets);
        match values.find(|value| value.span == place) {
            Some(value) => self.check_early_value(value),
            None => Ok(()),
        }
    }

    /// For a value that was evaluated when its runbook began. Its other errors were reported then.
    pub(super) fn check_early_value(&self, value: &Node<Expr>) -> PlanResult<()> {
        if self.outdated.is_empty() || self.is_shipped(value.span) {
            return Ok(());
        }
        let early = match eval(&self.scope(self.start_view()), value) {
            Err(problem) if matches!(*problem.kind, PlanErrorKind::Outdated { .. }) => {
                return Err(problem);
            }
            Err(_) | Ok(Value::Unknown(_)) => return Ok(()),
            Ok(early) => early,
        };

        let scope = self.scope(&self.prediction.view);
        match (eval(&scope, value), self.outdated.first_cause()) {
            (Ok(now), Some(cause)) if now != early => {
                Err(freshness::other_hosts_error(&scope, value.span, cause))
            }
            _ => Ok(()),
        }
    }
}
