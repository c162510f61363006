//! Makes a planned change of the cluster with the code of real runs, on simulated members.

use std::time::Duration;

use runbook_model::action::Outcome;
use runbook_model::auth::{AuthChange, AuthState};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::host::HostName;
use runbook_run::{ApiCall, ChangeTarget, ClusterApi, FailedCall, change_cluster};
use tokio::time::{Instant, sleep, timeout};

use crate::keys::failed_call;
use crate::membership::EtcdError;
use crate::model::{Model, OrderContext};
use crate::world::SimWorld;

/// Where and on whose behalf a change is made.
pub(crate) struct ChangeContext<'a> {
    pub world: &'a SimWorld,
    pub order_context: &'a OrderContext,
    pub cluster_id: Option<&'a str>,
    pub through: &'a [HostName],
    pub deadline: Instant,
}

pub(crate) async fn carry_out(context: &ChangeContext<'_>, change: &ClusterChange) -> Outcome {
    let target = ChangeTarget {
        id: context.cluster_id,
        through: context.through,
        deadline: context.deadline,
    };
    let changed = change_cluster(context, target, change).await;
    changed.map_or_else(Outcome::from, |changed| Outcome::Done { changed })
}

impl ClusterApi for ChangeContext<'_> {
    async fn status(&self, host: &HostName, query: MemberQuery) -> MemberProbe {
        let probe = self.world.with(|m| m.probe_host(host, None, query));
        let wait_ms = match &probe {
            MemberProbe::Serving(_) => 1,
            MemberProbe::Silent { .. } => query.timeout_ms,
        };
        sleep(Duration::from_millis(wait_ms)).await;
        probe
    }

    async fn auth_state(
        &self,
        host: &HostName,
        change: &AuthChange,
    ) -> Result<AuthState, FailedCall> {
        self.world.with(|model| model.auth_subject(host, change)).map_err(failed_call)
    }

    async fn call(
        &self,
        host: &HostName,
        call: ApiCall<'_>,
        limit: Duration,
    ) -> Result<(), FailedCall> {
        let answer = async {
            let send = |model: &mut Model| send(model, host, call);
            match self.world.edit_for(self.order_context, send) {
                Ok(duration_ms) => {
                    sleep(Duration::from_millis(duration_ms)).await;
                    Ok(())
                }
                Err(EtcdError::NoAnswer) => std::future::pending().await,
                Err(error) => Err(FailedCall::Refused(error.to_string())),
            }
        };
        let no_answer = || FailedCall::NoAnswer(EtcdError::NoAnswer.to_string());
        let answer = timeout(limit, answer).await;
        answer.unwrap_or_else(|_| Err(no_answer()))
    }
}

/// Returns how long the call takes, in milliseconds.
fn send(model: &mut Model, host: &HostName, call: ApiCall<'_>) -> Result<u64, EtcdError> {
    match call {
        ApiCall::AddMember { peer_urls, learner } => {
            model.member_add(host, peer_urls, learner).map(drop)
        }
        ApiCall::PromoteMember { id } => model.member_promote(host, id),
        ApiCall::RemoveMember { id } => model.member_remove(host, id),
        ApiCall::UpdateMember { id, peer_urls } => model.member_update(host, id, peer_urls),
        ApiCall::MoveLeader { to } => model.transfer_leader(host, to),
        ApiCall::Compact { revision } => model.compact(host, revision),
        ApiCall::Defragment => return model.defragment(host),
        ApiCall::EnableDowngrade { version } => model.enable_downgrade(host, version),
        ApiCall::Auth(change) => model.change_auth(host, change),
        ApiCall::CancelDowngrade => model.cancel_downgrade(host),
        // Simulated members store each change at once.
        ApiCall::EmptyWrite => Ok(()),
        ApiCall::DisarmAlarm(alarm) => model.disarm(host, alarm),
    }?;
    Ok(0)
}
