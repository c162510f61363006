//! The two ways to reach a host. Whatever works on both is decided here.

#![deny(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;
use std::time::Duration;

use runbook_host::LockCommand;
use runbook_model::cluster::{MemberProbe, MemberQuery};
use runbook_model::facts::{HostError, HostFacts, LockFacts, ProbeRequest};
use runbook_model::history::RunSummary;
use runbook_model::host::MemberSpec;
use runbook_run::world::{JournalUpdate, KeptHistory, KeptRun, SetAside};
use runbook_snapshot::RaftConfig;

use super::apply::lock::{BrokenLock, LockTarget};
use super::observe::client_certificate::ClientCertificateError;
use super::world::RealWorld;
use crate::etcd::{Credentials, PodConnection, Sharing};
use crate::pod::Pod;
use crate::transport::Link;

pub(super) enum HostAccess {
    /// Programs run over SSH, or on this machine.
    Shell(Arc<Link>),
    /// Only kubectl reaches it.
    Pod(Pod),
}

impl HostAccess {
    /// None if no program can run on the host.
    pub fn link(&self) -> Option<&Arc<Link>> {
        match self {
            Self::Shell(link) => Some(link),
            Self::Pod(pod) => pod.link(),
        }
    }

    /// Fails if no program can run on the host.
    pub fn required_link(&self) -> Result<&Arc<Link>, HostError> {
        match self {
            Self::Shell(link) => Ok(link),
            Self::Pod(pod) => pod.link().ok_or_else(|| pod.lacks_shell()),
        }
    }

    /// Looks for a shell that another process has started: a held pod has a maintenance pod.
    pub async fn find_shell(&self) {
        match self {
            Self::Shell(_) => {}
            Self::Pod(pod) => {
                pod.find_shell(Duration::ZERO).await;
            }
        }
    }

    /// Where scripts keep their state, if the settings don't decide that.
    pub const fn fixed_state_root(&self) -> Option<&'static str> {
        match self {
            Self::Shell(_) => None,
            Self::Pod(_) => Some(crate::pod::STATE_ROOT),
        }
    }

    /// Whether scripts run apart from etcd, so that only a stop or a start affects its connections.
    pub const fn runs_scripts_apart(&self) -> bool {
        match self {
            Self::Shell(_) => false,
            Self::Pod(_) => true,
        }
    }

    /// Raft's configuration from the log that the runtime keeps. Empty if there is no such log.
    pub async fn logged_raft_config(&self, member_id: u64) -> Result<RaftConfig, HostError> {
        match self {
            Self::Shell(_) => Ok(RaftConfig::default()),
            Self::Pod(pod) => pod.logged_raft_config(member_id).await,
        }
    }

    /// None if the host's own routes lead to the port.
    pub async fn forward(&self, port: u16, sharing: Sharing) -> Option<PodConnection> {
        match self {
            Self::Shell(_) => None,
            Self::Pod(pod) => Some(pod.forward(port, sharing).await),
        }
    }

    pub async fn probe(
        &self,
        world: &RealWorld,
        request: &ProbeRequest,
    ) -> Result<HostFacts, HostError> {
        match self {
            Self::Shell(link) => Box::pin(world.probe_by_shell(link, request)).await,
            Self::Pod(pod) if request.programs.is_empty() => {
                Box::pin(world.probe_pod(pod, request)).await
            }
            Self::Pod(pod) => Err(pod.lacks_shell()),
        }
    }

    pub async fn member(
        &self,
        world: &RealWorld,
        spec: &MemberSpec,
        query: MemberQuery,
    ) -> MemberProbe {
        match self {
            Self::Shell(_) => Box::pin(world.member_on_host(spec, query)).await,
            Self::Pod(pod) => Box::pin(world.member_in_pod(pod, spec, query)).await,
        }
    }

    /// Reads the client certificate that the inventory names for the member.
    pub async fn credentials(
        &self,
        world: &RealWorld,
        spec: &MemberSpec,
    ) -> Result<Credentials, ClientCertificateError> {
        let cert = spec.client_cert.as_deref().unwrap_or_default();
        let key = spec.client_key.as_deref().unwrap_or_default();
        match self {
            Self::Shell(_) => Box::pin(world.credentials_on_host(spec, cert, key)).await,
            Self::Pod(pod) => {
                Box::pin(super::pods::pod_member::credentials(pod, spec, cert, key)).await
            }
        }
    }

    pub async fn take_lock(
        &self,
        world: &RealWorld,
        cluster: &str,
        lock: &LockFacts,
        journal: &JournalUpdate,
    ) -> Result<Result<(), LockFacts>, HostError> {
        match self {
            Self::Shell(link) => world.take_lock(link.host(), cluster, lock, journal).await,
            Self::Pod(pod) => Box::pin(world.lock_pod(pod, cluster, lock, journal)).await,
        }
    }

    pub async fn touch_lock(
        &self,
        world: &RealWorld,
        target: LockTarget<'_>,
        journal: &JournalUpdate,
    ) -> Result<(), HostError> {
        match self {
            Self::Shell(_) => world.change_lock(target, LockCommand::Touch, journal).await,
            Self::Pod(pod) => Box::pin(world.touch_pod(pod, target, journal)).await,
        }
    }

    pub async fn release_lock(
        &self,
        world: &RealWorld,
        target: LockTarget<'_>,
        turn: u32,
    ) -> Result<(), HostError> {
        let journal = JournalUpdate { turn, ..JournalUpdate::default() };
        match self {
            Self::Shell(_) => world.change_lock(target, LockCommand::Release, &journal).await,
            Self::Pod(pod) => Box::pin(world.unlock_pod(pod, target, &journal)).await,
        }
    }

    pub async fn set_aside_files(
        &self,
        world: &RealWorld,
        target: LockTarget<'_>,
        request: SetAside,
    ) -> Result<Vec<String>, HostError> {
        let command = match request {
            SetAside::List => LockCommand::ShowSetAside,
            SetAside::Delete => LockCommand::DeleteSetAside,
        };
        match self {
            Self::Shell(_) => world.files_left(target, command).await,
            // No verb replaces or removes a pod's files.
            Self::Pod(_) => Ok(Vec::new()),
        }
    }

    pub async fn break_lock(
        &self,
        world: &RealWorld,
        target: LockTarget<'_>,
        summary: &RunSummary,
        paths: &[String],
    ) -> Result<BrokenLock, HostError> {
        match self {
            Self::Shell(_) => world.break_lock_by_shell(target, summary, paths).await,
            Self::Pod(pod) => Box::pin(world.break_pod_lock(pod, target, summary, paths)).await,
        }
    }

    pub async fn kept_run(
        &self,
        world: &RealWorld,
        cluster: &str,
        run: &str,
    ) -> Result<KeptRun, HostError> {
        match self {
            Self::Shell(link) => world.read_run(link.host(), cluster, run).await,
            Self::Pod(pod) => Box::pin(world.kept_run_of_pod(pod, cluster, run)).await,
        }
    }

    pub async fn kept_history(
        &self,
        world: &RealWorld,
        cluster: &str,
    ) -> Result<KeptHistory, HostError> {
        match self {
            Self::Shell(link) => world.read_history(link.host(), cluster).await,
            Self::Pod(pod) => Box::pin(pod.kept_history()).await,
        }
    }
}
