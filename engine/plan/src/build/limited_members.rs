//! `--limit` can keep a step from adding or removing a member. That must not leave half a replacement.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::Step;
use runbook_model::action::Action;
use runbook_model::guard::listed_member;
use runbook_model::host::HostName;

use super::PlanBuilder;
use crate::error::{PlanResult, refuse};
use crate::eval::eval_hosts;
use crate::targets::join_names;

impl PlanBuilder<'_> {
    /// `hosts` are all of the step's hosts, also those outside the limit.
    pub(super) fn check_limit_on_members(
        &mut self,
        step: &Step,
        hosts: &[HostName],
    ) -> PlanResult<()> {
        let mut excluded = hosts.to_vec();
        excluded.retain(|host| !self.prepared.is_allowed(host));
        if excluded.is_empty() || !step.when.is_empty() {
            return Ok(());
        }

        for call in &step.calls {
            let checked = match (call.verb, call.arguments.get("of")) {
                (Verb::AddMember, _) => self.keep_from_joining(excluded.clone()),
                (Verb::RemoveMember, None) => self.keep_from_leaving(excluded.clone(), &excluded),
                (Verb::RemoveMember, Some(leaving)) if excluded == hosts => {
                    let leaving = eval_hosts(&self.scope(&self.prediction.view), leaving)?;
                    self.keep_from_leaving(leaving, &excluded)
                }
                _ => Ok(()),
            };
            checked.map_err(|problem| problem.at(call.span))?;
        }
        Ok(())
    }

    fn keep_from_joining(&mut self, mut hosts: Vec<HostName>) -> PlanResult<()> {
        hosts.retain(|host| listed_member(host, &self.prediction.view).is_none());
        if hosts.is_empty() {
            return Ok(());
        }

        let names = join_names(&hosts);
        if self.has_changed(|_, action| action.removed_member().is_some()) {
            return refuse(
                format!("the run would remove a member, but `--limit` keeps {names} from joining"),
                format!("omit `--limit`, or add {names} to it"),
            );
        }
        self.warn(format!("`--limit` keeps {names} from joining"));
        self.kept_from_joining.extend(hosts);
        Ok(())
    }

    /// `excluded` are the hosts that would have done the removal.
    fn keep_from_leaving(
        &mut self,
        mut hosts: Vec<HostName>,
        excluded: &[HostName],
    ) -> PlanResult<()> {
        hosts.retain(|host| listed_member(host, &self.prediction.view).is_some());
        if hosts.is_empty() {
            return Ok(());
        }

        let names = join_names(&hosts);
        let excluded = join_names(excluded);
        let why = format!("`--limit` leaves out {excluded}, so the run doesn't remove {names}");
        if self.has_changed(|host, action| {
            hosts.contains(host) && matches!(action, Action::ArchiveDataDir { .. })
        }) {
            return refuse(
                format!("{why}, although it moves that member's data away"),
                "omit `--limit`, or add the members that stay to it",
            );
        }
        self.warn(why);
        Ok(())
    }

    /// Whether an earlier step makes such a change.
    fn has_changed(&self, is_wanted: impl Fn(&HostName, &Action) -> bool) -> bool {
        let mut work = self.earlier_steps().flat_map(|step| &step.work);
        work.any(|work| {
            let mut changes = work.actions.iter().filter(|planned| planned.may_change());
            changes.any(|planned| is_wanted(&work.host, &planned.action))
        })
    }
}
