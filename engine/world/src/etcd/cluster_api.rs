//! The calls that planned changes make, on real members.

use std::collections::BTreeMap;
use std::time::Duration;

use etcd_client::{
    AlarmAction, AlarmOptions, AlarmType, Client, CompactionOptions, DowngradeOptions,
    MemberAddOptions,
};
use runbook_model::auth::{AuthChange, AuthState};
use runbook_model::cluster::{MemberProbe, MemberQuery, SilentCause};
use runbook_model::host::{HostName, MemberSpec};
use runbook_run::{ApiCall, ClusterApi, FailedCall};

use super::auth;
use super::connection::MemberConnection;
use super::error::{CallError, ConnectError};
use super::members::Members;
use super::route::Forward;

/// Time to connect to a member.
const CONNECT_LIMIT: Duration = Duration::from_secs(3);
/// Among the keys of the write probe, which never has this name.
const ABSENT_KEY: &str = "runbook/probe/absent";

/// The members in the inventory.
pub(super) struct InventoryMembers<'a, F> {
    pub members: &'a Members<F>,
    pub specs: &'a BTreeMap<HostName, MemberSpec>,
}

impl<F: Forward> InventoryMembers<'_, F> {
    fn spec(&self, host: &HostName) -> Result<&MemberSpec, ConnectError> {
        let missing = || ConnectError::new(SilentCause::Error, "the inventory has no member there");
        self.specs.get(host).ok_or_else(missing)
    }

    pub(super) async fn connect(&self, host: &HostName) -> Result<MemberConnection, String> {
        let spec = self.spec(host).map_err(|e| e.to_string())?;
        let credentials = self.members.credentials(spec).map_err(|e| e.to_string())?;
        let routes = self.members.routes();
        let connected = routes.connect(spec, &credentials, CONNECT_LIMIT).await;
        connected.map_err(|e| e.to_string())
    }
}

impl<F: Forward> ClusterApi for InventoryMembers<'_, F> {
    fn name<'a>(&'a self, host: &'a HostName) -> &'a str {
        self.specs.get(host).map_or(host.as_str(), |s| &s.name)
    }

    async fn status(&self, host: &HostName, query: MemberQuery) -> MemberProbe {
        match self.spec(host) {
            Ok(spec) => self.members.probe_among(self.specs, spec, query).await,
            Err(missing) => missing.into(),
        }
    }

    async fn auth_state(
        &self,
        host: &HostName,
        change: &AuthChange,
    ) -> Result<AuthState, FailedCall> {
        let connection = self.connect(host).await.map_err(FailedCall::Refused)?;
        auth::read_subject(&connection, change).await.map_err(failed_call)
    }

    async fn call(
        &self,
        host: &HostName,
        call: ApiCall<'_>,
        limit: Duration,
    ) -> Result<(), FailedCall> {
        let connection = self.connect(host).await.map_err(FailedCall::Refused)?;
        let answer = connection.call(call.name(), limit, |client| send(client, call));
        answer.await.map_err(failed_call)
    }
}

pub(super) fn failed_call(error: CallError) -> FailedCall {
    match error {
        CallError::Refused { message, .. } => FailedCall::Refused(message),
        login @ CallError::Login { .. } => FailedCall::Refused(login.to_string()),
        lost => FailedCall::NoAnswer(lost.to_string()),
    }
}

async fn send(mut client: Client, call: ApiCall<'_>) -> Result<(), etcd_client::Error> {
    match call {
        ApiCall::AddMember { peer_urls, learner } => {
            let mut options = MemberAddOptions::new();
            if learner {
                options = options.with_is_learner();
            }
            client.member_add(peer_urls, Some(options)).await.map(drop)
        }
        ApiCall::PromoteMember { id } => client.member_promote(id).await.map(drop),
        ApiCall::RemoveMember { id } => client.member_remove(id).await.map(drop),
        ApiCall::UpdateMember { id, peer_urls } => {
            client.member_update(id, peer_urls).await.map(drop)
        }
        ApiCall::MoveLeader { to } => client.move_leader(to).await.map(drop),
        ApiCall::Compact { revision } => {
            let options = CompactionOptions::new().with_physical();
            client.compact(revision, Some(options)).await.map(drop)
        }
        ApiCall::Auth(change) => Box::pin(auth::send(client, change)).await,
        ApiCall::EmptyWrite => client.delete(ABSENT_KEY, None).await.map(drop),
        ApiCall::Defragment => client.defragment().await.map(drop),
        ApiCall::EnableDowngrade { version } => {
            let enable = DowngradeOptions::Enable(version.to_owned());
            client.maintenance_client().downgrade(enable).await.map(drop)
        }
        ApiCall::CancelDowngrade => {
            let cancel = DowngradeOptions::Cancel;
            client.maintenance_client().downgrade(cancel).await.map(drop)
        }
        ApiCall::DisarmAlarm(alarm) => {
            let kind = match alarm.kind.as_str() {
                "NOSPACE" => AlarmType::Nospace,
                "CORRUPT" => AlarmType::Corrupt,
                _ => return Ok(()),
            };
            let mut options = AlarmOptions::new();
            options.with_member(alarm.member_id);
            let disarm = client.alarm(AlarmAction::Deactivate, kind, Some(options));
            disarm.await.map(drop)
        }
    }
}
