//! Tests the members that a run starts for the first time, while it can still be rolled back.

use runbook_model::action::Action;
use runbook_model::guard::member_probe;
use runbook_model::host::HostName;
use runbook_model::inspection::Answer;
use runbook_model::inspection::host_tests::first_start_request;
use runbook_model::plan::Plan;
use runbook_model::view::Needs;
use tokio::task::JoinSet;

use super::{Executor, RunError};
use crate::failure::RunFailure;
use crate::preconditions::{NewData, new_data};

impl Executor {
    pub(super) async fn test_first_starts(&mut self) -> Result<Option<RunFailure>, RunError> {
        let plan = self.plan.clone();
        let mut needs = Needs::default();
        for (host, spec) in &plan.members {
            if spec.platform().has_own_host() && is_first_start(&plan, host) {
                needs.hosts.insert(host.clone(), member_probe(spec));
            }
        }
        if needs.hosts.is_empty() || !self.world.can_test_members() {
            return Ok(None);
        }
        let Some(view) = self.current_view(needs.clone()).await? else {
            return Ok(Some(RunFailure::Interrupted));
        };
        let mut tests = JoinSet::new();
        for host in needs.hosts.into_keys() {
            let is_configured = !self.has_work_left(&host, |action| {
                matches!(action, Action::WriteFile { .. } | Action::Upload { .. })
            });
            let may_be_mended = self.has_work_left(&host, |action| {
                matches!(action, Action::Shell { .. } | Action::User { .. })
            });
            if !may_be_mended
                && let Some(request) = first_start_request(&view, &host, is_configured)
            {
                let world = self.world.clone();
                tests.spawn(async move { (world.test_member(&host, &request).await, host) });
            }
        }
        for (answers, host) in tests.join_all().await {
            for answer in answers.unwrap_or_default().tests.into_values() {
                if let Answer::Bad(why) = answer {
                    let why = format!(
                        "etcd wouldn't start on `{host}`: {why}; correct that, and run it again"
                    );
                    return Ok(Some(RunFailure::NotEnsured(why)));
                }
            }
        }
        Ok(None)
    }

    fn has_work_left(&self, host: &HostName, is_wanted: impl Fn(&Action) -> bool) -> bool {
        let steps = self.plan.steps().filter(|step| !self.state.steps.contains_key(&step.number));
        let work = steps.flat_map(|step| &step.work).filter(|work| work.host == *host);
        work.flat_map(|work| &work.actions)
            .any(|planned| planned.may_change() && is_wanted(&planned.action))
    }
}

/// Whether the member gets new data. In a restore, only hosts without old data are tested, because each
/// test prolongs the outage.
fn is_first_start(plan: &Plan, host: &HostName) -> bool {
    let work = plan.steps().flat_map(|step| &step.work);
    let mut actions = work.filter(|work| work.host == *host).flat_map(|work| &work.actions);
    let had_data = actions.any(|planned| {
        planned.may_change() && matches!(planned.action, Action::ArchiveDataDir { .. })
    });
    let is_restore =
        (plan.members.keys()).any(|host| new_data(plan, host) == Some(NewData::Restored));
    new_data(plan, host).is_some() && !(had_data && is_restore)
}
