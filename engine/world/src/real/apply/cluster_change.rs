//! Changes a real cluster: through etcd's API, and with the votes that only hosts and pods can show.

use std::time::Duration;

use runbook_model::auth::{AuthChange, AuthState};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::{ClusterView, MemberProbe, MemberQuery};
use runbook_model::host::HostName;
use runbook_model::votes::{VoteReading, Votes};
use runbook_run::{ApiCall, ChangeError, ChangeTarget, ClusterApi, FailedCall};

use crate::real::world::RealWorld;

impl RealWorld {
    pub(crate) fn cluster_api(&self) -> impl ClusterApi {
        WithVotes { world: self, etcd: self.members.api(&self.specs) }
    }

    pub(crate) async fn change_cluster(
        &self,
        target: ChangeTarget<'_>,
        change: &ClusterChange,
    ) -> Result<bool, ChangeError> {
        self.members.change_through(&self.cluster_api(), target, change).await
    }
}

struct WithVotes<'a, A> {
    world: &'a RealWorld,
    etcd: A,
}

impl<A: ClusterApi> ClusterApi for WithVotes<'_, A> {
    fn name<'a>(&'a self, host: &'a HostName) -> &'a str {
        self.etcd.name(host)
    }

    async fn status(&self, host: &HostName, query: MemberQuery) -> MemberProbe {
        // A member with `auto-tls` that has just joined has only now made its certificate. If that can't
        // be read, the query reports it.
        if let Some(spec) = self.world.specs.get(host)
            && spec.self_signed("server.crt").is_some()
        {
            let _ = Box::pin(self.world.get_credentials(spec)).await;
        }
        self.etcd.status(host, query).await
    }

    async fn votes(&self, cluster: &ClusterView) -> Votes {
        self.world.read_votes(cluster, VoteReading::Complete).await
    }

    async fn auth_state(
        &self,
        host: &HostName,
        change: &AuthChange,
    ) -> Result<AuthState, FailedCall> {
        self.etcd.auth_state(host, change).await
    }

    async fn call(
        &self,
        host: &HostName,
        call: ApiCall<'_>,
        limit: Duration,
    ) -> Result<(), FailedCall> {
        self.etcd.call(host, call, limit).await?;
        if let ApiCall::PromoteMember { id } = call {
            self.world.state.votes.add_voters([id]);
        }
        Ok(())
    }
}
