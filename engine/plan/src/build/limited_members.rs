//! `--limit` chooses hosts. It must not drop work on the cluster as a whole, or leave half a replacement:
//! the run would succeed without having done what it was asked for.

use runbook_dsl::catalogue::Verb;
use runbook_dsl::checked::Step;
use runbook_model::action::Action;
use runbook_model::guard::listed_member;
use runbook_model::host::HostName;

use super::PlanBuilder;
use crate::error::{PlanResult, refuse};
use crate::eval::eval_hosts;
use crate::targets::join_names;

/// Whether one host does this work for the whole cluster, so that any host within the limit can.
pub(super) const fn is_for_cluster(verb: Verb) -> bool {
    matches!(
        verb,
        Verb::SaveSnapshot
            | Verb::RestoreKeys
            | Verb::DeleteKeys
            | Verb::PutKey
            | Verb::Compact
            | Verb::EtcdRole
            | Verb::EtcdUser
            | Verb::Auth
    )
}

/// For a step that would run, but whose `hosts` are all outside the limit.
pub(super) fn refuse_dropped_work(step: &Step, hosts: &[HostName]) -> PlanResult<()> {
    let Some(call) = step.calls.iter().find(|call| is_for_cluster(call.verb)) else {
        return Ok(());
    };
    let names = join_names(hosts);
    refuse(
        format!("`--limit` leaves out {names}, so the run would skip `{}`", call.verb.as_str()),
        format!("omit `--limit`, or add {names} to it"),
    )
    .map_err(|problem| problem.at(call.span))
}

fn refuse_half_replacement(successors: &[HostName]) -> PlanResult<()> {
    let names = join_names(successors);
    refuse(
        format!("the run would remove a member, but `--limit` keeps {names} from joining"),
        format!("omit `--limit`, or add {names} to it"),
    )
}

impl PlanBuilder<'_> {
    /// `hosts` are all of the step's hosts, also those outside the limit.
    pub(super) fn check_limit_on_members(
        &mut self,
        step: &Step,
        hosts: &[HostName],
    ) -> PlanResult<()> {
        self.check_removal_after_join(step, hosts)?;
        let mut excluded = hosts.to_vec();
        excluded.retain(|host| !self.prepared.is_allowed(host));
        if excluded.is_empty() || !step.when.is_empty() {
            return Ok(());
        }

        for call in &step.calls {
            let checked = match (call.verb, call.arguments.get("of")) {
                (Verb::AddMember, _) => self.keep_from_joining(excluded.clone()),
                (Verb::RemoveMember, None) => {
                    // Shipped runbooks only remove the members that the operator has named.
                    let is_wanted = excluded == hosts || self.is_shipped(call.span);
                    self.keep_from_leaving(excluded.clone(), &excluded, is_wanted)
                }
                (Verb::RemoveMember, Some(leaving)) if excluded == hosts => {
                    let leaving = eval_hosts(&self.scope(&self.prediction.view), leaving)?;
                    self.keep_from_leaving(leaving, &excluded, true)
                }
                _ => Ok(()),
            };
            checked.map_err(|problem| problem.at(call.span))?;
        }
        Ok(())
    }

    /// A successor may join before the old member leaves.
    fn check_removal_after_join(&self, step: &Step, hosts: &[HostName]) -> PlanResult<()> {
        if self.kept_from_joining.is_empty() || hosts.is_empty() || !step.when.is_empty() {
            return Ok(());
        }
        let Some(call) = step.calls.iter().find(|call| call.verb == Verb::RemoveMember) else {
            return Ok(());
        };
        if let Some(leaving) = call.arguments.get("of")
            && eval_hosts(&self.scope(&self.prediction.view), leaving)?.is_empty()
        {
            return Ok(());
        }
        refuse_half_replacement(&self.kept_from_joining).map_err(|problem| problem.at(call.span))
    }

    fn keep_from_joining(&mut self, mut hosts: Vec<HostName>) -> PlanResult<()> {
        hosts.retain(|host| listed_member(host, &self.prediction.view).is_none());
        if hosts.is_empty() {
            return Ok(());
        }

        let names = join_names(&hosts);
        if self.has_changed(|_, action| action.removed_member().is_some()) {
            return refuse_half_replacement(&hosts);
        }
        self.warn(format!("`--limit` keeps {names} from joining"));
        self.kept_from_joining.extend(hosts);
        Ok(())
    }

    /// `excluded` are the hosts that would have done the removal. Unless it `is_wanted`, the limit
    /// may be the operator's way to remove only some members.
    fn keep_from_leaving(
        &mut self,
        mut hosts: Vec<HostName>,
        excluded: &[HostName],
        is_wanted: bool,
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
        if is_wanted {
            return refuse(why, format!("omit `--limit`, or add {excluded} to it"));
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
