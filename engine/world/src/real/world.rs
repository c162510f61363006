//! The connections of a [`RealWorld`], and what it remembers of hosts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_etcd::redaction::LogFilter;
use runbook_host::{
    ContainerQuery, JournalRecords, KnownSystem, KnownTools, NamedFiles, PassedTests,
    ProgramContext,
};
use runbook_model::facts::HostError;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::plan::Plan;
use runbook_model::secret::SecretText;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;

use super::host_access::HostAccess;
use super::observe::forward::SshForwarder;
use super::observe::host_cache::HostCache;
use super::observe::votes::{KnownConfig, KnownVotes};
use super::snapshots::snapshot::UnpackedSnapshots;
use super::snapshots::source_cluster::SeenMembers;
use crate::etcd::Members;
use crate::pod::Pod;
use crate::settings::WorldSettings;
use crate::transport::Link;

/// Reaches hosts over SSH or on this machine, and members over the network. Cheap to clone: all
/// clones share their connections.
#[derive(Clone)]
pub struct RealWorld {
    pub(super) state: Arc<RealWorldState>,
    pub(super) members: Arc<Members<SshForwarder>>,
    /// The member on each host, for actions that refer to a member by its host.
    pub(super) specs: Arc<BTreeMap<HostName, MemberSpec>>,
    /// See [`Self::with_default_timeouts`].
    pub(super) default_timeouts: Arc<BTreeSet<usize>>,
}

pub(super) struct RealWorldState {
    pub settings: Arc<WorldSettings>,
    hosts: BTreeMap<HostName, HostAccess>,
    /// etcd tools found by earlier probes, including those of earlier commands.
    pub tools: HostCache<KnownTools>,
    pub passed_tests: HostCache<PassedTests>,
    pub raft_configs: HostCache<KnownConfig>,
    pub systems: Mutex<BTreeMap<HostName, KnownSystem>>,
    /// What the last probe of each host had to read about containers.
    pub containers: Mutex<BTreeMap<HostName, Option<ContainerQuery>>>,
    /// The configuration files and binaries that each host's units and scripts name.
    pub named_files: Mutex<BTreeMap<HostName, NamedFiles>>,
    /// Held while a client certificate is read from a host.
    pub reading_certificate: Mutex<()>,
    pub snapshots: UnpackedSnapshots,
    pub packed_files: super::transfer::packed_blocks::PackedFiles,
    pub seen_members: SeenMembers,
    pub votes: KnownVotes,
    /// What probes have found in each host's environments.
    pub log_filters: Mutex<BTreeMap<HostName, LogFilter>>,
    pub reports: super::apply::reports::Reports,
    /// The values of the runbook's `secret` parameters.
    pub hidden: std::sync::Mutex<Vec<SecretText>>,
    /// The members that last answered nothing because they had no leader.
    pub leaderless: Mutex<BTreeSet<HostName>>,
}

impl RealWorldState {
    /// How a host is reached, if the inventory contains it.
    pub(super) fn access(&self, host: &HostName) -> Result<&HostAccess, HostError> {
        self.hosts.get(host).ok_or_else(|| HostError::not_in_inventory(host))
    }

    /// The connection to a host that can run programs.
    pub(crate) fn link(&self, host: &HostName) -> Result<Arc<Link>, HostError> {
        self.access(host)?.required_link().cloned()
    }
}

impl RealWorld {
    /// Opens no connection yet.
    pub fn new(settings: WorldSettings) -> Self {
        let settings = Arc::new(settings);
        let forks = Arc::new(Semaphore::new(settings.forks.max(1)));
        let link = |(host, connection): (&HostName, &_)| {
            let link = Link::new(
                host.clone(),
                Clone::clone(connection),
                Arc::clone(&settings),
                Arc::clone(&forks),
            );
            (host.clone(), HostAccess::Shell(Arc::new(link)))
        };
        let pods = Pod::all(&settings).into_iter();
        let hosts = settings
            .connections
            .iter()
            .filter(|(_, c)| c.kubectl.is_none())
            .map(link)
            .chain(pods.map(|(host, pod)| (host, HostAccess::Pod(pod))))
            .collect();
        let credentials = settings.credentials.clone();
        let user = settings.etcd_user.clone();
        let tools_file = settings.tools_file.clone();
        let beside_tools = |extension| Some(tools_file.as_ref()?.with_extension(extension));
        let known_routes = settings.known_routes.clone();
        let state = Arc::new(RealWorldState {
            votes: settings.known_votes.clone(),
            settings,
            hosts,
            passed_tests: HostCache::load(beside_tools("passed.json")),
            raft_configs: HostCache::load(beside_tools("votes.json")),
            tools: HostCache::load(tools_file),
            systems: Mutex::default(),
            named_files: Mutex::default(),
            containers: Mutex::default(),
            reading_certificate: Mutex::default(),
            snapshots: UnpackedSnapshots::default(),
            packed_files: Default::default(),
            log_filters: Mutex::default(),
            seen_members: SeenMembers::default(),
            reports: Default::default(),
            hidden: Default::default(),
            leaderless: Mutex::default(),
        });
        let forwarder = SshForwarder::new(Arc::clone(&state));
        let members = Members::new(forwarder, credentials).with_user(user);
        let members = Arc::new(members.with_known_routes(known_routes));
        let specs = Arc::new(state.settings.members.clone());
        Self { state, members, specs, default_timeouts: Arc::default() }
    }

    pub fn settings(&self) -> &WorldSettings {
        &self.state.settings
    }

    /// The context of a program on a host. `cluster` and `run` may be empty.
    pub(super) fn context<'a>(
        &'a self,
        nonce: &'a str,
        host: &'a HostName,
        cluster: &'a str,
        run: &'a str,
    ) -> ProgramContext<'a> {
        let member = self.specs.get(host).filter(|spec| spec.cluster == cluster);
        let access = self.state.access(host).ok();
        let fixed_root = access.and_then(HostAccess::fixed_state_root);
        ProgramContext {
            nonce,
            search_path: self.state.settings.search_path.as_deref(),
            state_root: fixed_root.or(self.state.settings.host_state_root.as_deref()),
            cluster,
            host: host.as_str(),
            run,
            data_dir: member.map_or("", |spec| &spec.data_dir),
            member: self.specs.get(host),
            etcd_login: None,
            container: member.and_then(|spec| spec.container.as_deref()).unwrap_or(""),
            empties_listed_member: false,
            is_local: self.state.link(host).is_ok_and(|link| link.is_local()),
            journal: JournalRecords::default(),
        }
    }

    /// The same connections, with other members: those that were found on the hosts.
    #[must_use]
    pub fn with_members(&self, members: BTreeMap<HostName, MemberSpec>) -> Self {
        let specs = Arc::new(members);
        Self { specs, ..self.clone() }
    }

    /// The same connections, for a run of a new plan: the plan decides which claims it works on.
    #[must_use]
    pub fn with_maintenance_pods(&self, plan: &Plan) -> Self {
        let mut members = BTreeMap::clone(&self.specs);
        let planned = plan.members.iter().filter(|(_, spec)| spec.has_maintenance_pod);
        members.extend(planned.map(|(host, spec)| (host.clone(), spec.clone())));
        self.with_members(members)
    }

    /// The same connections, for a run in which the user hasn't chosen the timeouts of these steps.
    /// No default fits every link, so their time starts again whenever a transfer makes progress.
    #[must_use]
    pub fn with_default_timeouts(&self, steps: BTreeSet<usize>) -> Self {
        Self { default_timeouts: Arc::new(steps), ..self.clone() }
    }

    /// Connects to all these hosts at the same time; hosts that are already connected cost nothing.
    /// Returns one result per host.
    pub async fn connect(&self, hosts: &[HostName]) -> BTreeMap<HostName, Result<(), HostError>> {
        let mut set = JoinSet::new();
        for host in hosts {
            let link = self.state.link(host);
            let host = host.clone();
            set.spawn(async move {
                let result = match link {
                    Ok(link) => link.connect().await,
                    Err(error) => Err(error),
                };
                (host, result)
            });
        }
        set.join_all().await.into_iter().collect()
    }

    /// Drops the connections. Their ssh masters stay for [`WorldSettings::keep_alive_s`], so that
    /// the next command can reuse them, and then exit on their own.
    pub fn close(self) {}

    /// Drops the connections and ends their ssh masters.
    pub async fn disconnect(&self) {
        let mut set = JoinSet::new();
        for link in self.state.hosts.values().filter_map(HostAccess::link) {
            let link = Arc::clone(link);
            set.spawn(async move { link.stop().await });
        }
        set.join_all().await;
    }
}
