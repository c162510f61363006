//! Predicts the state of hosts and cluster after each action, so that later steps are planned on
//! what they will find.

mod certificates;
mod cluster_change;
mod settings_edits;
pub(crate) mod trust;

use std::collections::BTreeMap;

use runbook_model::action::{Action, ServiceState};
use runbook_model::cluster::{Member, MemberProbe, MemberStatus, SilentCause};
use runbook_model::effects;
use runbook_model::facts::{DataDirOrigin, EtcdProcess, HostFacts, Listener, Tool};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::installation::next_settings;
use runbook_model::quorum::quorum;
use runbook_model::version::Version;
use runbook_model::view::View;
use runbook_snapshot::ids;

use crate::etcd_packages;
use crate::{member, paths, select};

pub(crate) use cluster_change::known_id;
pub(crate) use settings_edits::{CommandEdit, SettingsEdits};

/// Stands for the process id of something that isn't started yet.
const UNKNOWN_PID: u32 = 0;

#[derive(Clone, Debug)]
pub(crate) struct Prediction {
    pub(crate) view: View,
    pub(crate) trust: trust::PredictedTrust,
    /// The members that have started since the planner last emptied this list.
    pub(crate) started: Vec<HostName>,
    /// The last status of each member, from before it was stopped.
    last_status: BTreeMap<HostName, MemberStatus>,
    /// Whether a member was started, stopped, added or removed since the last
    /// [`Prediction::elect_leaders`].
    members_changed: bool,
    /// Members that were restarted, in order.
    restarted: Vec<HostName>,
    /// The hosts whose data this plan restores, each with its `--initial-cluster`.
    restored: BTreeMap<HostName, String>,
    /// The hosts whose data this plan moves to another directory.
    moved: Vec<HostName>,
    settings_edits: BTreeMap<HostName, SettingsEdits>,
}

impl Prediction {
    /// Starts from the observed state.
    pub(crate) fn new(view: &View) -> Self {
        let last_status =
            view.cluster.serving().map(|(host, status)| (host.clone(), status.clone())).collect();
        let mut view = view.clone();
        crate::pods::add_programs(&mut view);
        Self {
            trust: trust::PredictedTrust::new(&view),
            started: Vec::new(),
            view,
            last_status,
            members_changed: false,
            restarted: Vec::new(),
            restored: BTreeMap::new(),
            moved: Vec::new(),
            settings_edits: BTreeMap::new(),
        }
    }

    /// Applies an action on a host.
    #[expect(clippy::too_many_lines, reason = "one arm for each action")]
    pub(crate) fn apply(&mut self, host: &HostName, action: &Action) {
        match action {
            Action::SaveSnapshot { dest, .. } | Action::Download { dest, .. } => {
                // The run reads the new file.
                self.view.snapshots.remove(dest);
                self.view.created_files.insert(dest.clone());
            }
            // Plans give the backup the same name before and after.
            Action::StoreBackup { .. } => {}
            Action::IssueCertificates { dir, makes, .. } => self.issue_certificates(dir, makes),
            Action::RestoreSecrets { source, dir, files, .. } => {
                self.restore_secrets(source, dir, files)
            }
            Action::RotateCa { .. } => self.rotate_ca(action),
            Action::ChangeCluster { change, .. } => self.change_cluster(change),
            Action::Service { .. }
            | Action::StaticPod { .. }
            | Action::Container { .. }
            | Action::Pod { .. } => {
                if let Some((unit, state)) = action.service_state() {
                    self.change_service(host, action, unit, state);
                }
            }
            Action::RestoreKeys { restore, .. } => {
                self.view.key_writes.push(restore.clone().into())
            }
            Action::MoveDataDir { to, .. } => self.move_data(host, action, to),
            Action::Reboot { .. } => self.reboot(host, action),
            Action::Upload { dest, sha256, .. } => {
                self.view.removed_leases.extend(
                    action
                        .lease_removal()
                        .filter(|(_, removal)| !removal.is_empty())
                        .map(|(source, removal)| (source.to_owned(), removal)),
                );
                self.serve_certificate(host, dest, sha256.is_some());
                self.apply_to_host(host, action);
            }
            Action::InstallPackages { packages } => {
                self.apply_to_host(host, action);
                let mut versions = packages.iter().filter_map(|(_, version)| version.as_ref());
                let version = versions.find_map(|version| Version::parse(version));
                self.add_packaged_tools(host, version);
            }
            Action::InstallArchive { bin_dir, version, .. } => {
                self.add_tools(host, bin_dir, bin_dir, version.as_deref())
            }
            Action::CopyBinary { name, from, dest, .. } => {
                self.apply_to_host(host, action);
                self.copy_tool(host, name, from, dest);
            }
            Action::RestoreDataDir { initial_cluster, .. } => {
                self.restored.insert(host.clone(), initial_cluster.clone());
                self.apply_to_host(host, action);
            }
            Action::User { .. }
            | Action::Directory { .. }
            | Action::WriteFile { .. }
            | Action::Line { .. }
            | Action::RemoveFile { .. }
            | Action::SetAccess { .. }
            | Action::Tree { .. }
            | Action::CopyOver { .. }
            | Action::Sysctl { .. }
            | Action::Package { .. }
            | Action::CopyFile { .. }
            | Action::RemoveUpload { .. }
            | Action::RemoveCreated { .. }
            | Action::PutBack { .. }
            | Action::DaemonReload
            | Action::MeasureDisk { .. }
            | Action::TrialRestore { .. }
            | Action::RemoveTrial { .. }
            | Action::ArchiveDataDir { .. }
            | Action::ReinstateDataDir { .. }
            | Action::RehearseMember { .. }
            | Action::ReinstateCertificates { .. }
            | Action::Shell { .. } => self.apply_to_host(host, action),
        }
    }

    fn move_data(&mut self, host: &HostName, action: &Action, to: &str) {
        self.apply_to_host(host, action);
        self.moved.push(host.clone());
        if let Some(spec) = self.view.specs.get_mut(host) {
            let log = spec
                .wal_dir
                .as_ref()
                .and_then(|dir| dir.strip_prefix(&format!("{}/", spec.data_dir)));
            if let Some(rest) = log {
                spec.wal_dir = Some(format!("{to}/{rest}"));
            }
            to.clone_into(&mut spec.data_dir);
        }
    }

    /// The host's member, if its data is no longer where it was found.
    pub(crate) fn moved_member(&self, host: &HostName) -> Option<&MemberSpec> {
        self.view.specs.get(host).filter(|_| self.moved.contains(host))
    }

    /// A member that starts at boot is restarted.
    fn reboot(&mut self, host: &HostName, action: &Action) {
        let unit = self.view.specs.get(host).map(|spec| spec.unit.clone());
        let is_enabled = |unit: &String| {
            let service = self.view.facts(host).and_then(|f| f.services.get(unit));
            service.is_some_and(|service| service.enabled)
        };
        match unit.filter(is_enabled) {
            Some(unit) => self.change_service(host, action, &unit, ServiceState::Restarted),
            None => self.apply_to_host(host, action),
        }
    }

    fn apply_to_host(&mut self, host: &HostName, action: &Action) {
        if let Some(Ok(facts)) = self.view.hosts.get_mut(host) {
            effects::apply(facts, action);
        }
    }

    /// Without a version, a package leaves an installed etcd as it is.
    fn add_packaged_tools(&mut self, host: &HostName, version: Option<Version>) {
        let has_etcd = |f: &HostFacts| f.tools.iter().any(|t| t.name == "etcd");
        if version.is_some() || !self.view.facts(host).is_some_and(has_etcd) {
            let version = version.map(|version| version.to_string());
            let found = self.view.specs.get(host).zip(self.view.facts(host));
            let dir = etcd_packages::BIN_DIR;
            let server_dir =
                found.map_or(dir, |(spec, facts)| etcd_packages::server_dir(spec, facts));
            self.add_tools(host, server_dir, dir, version.as_deref());
        }
    }

    /// A copy can do what its original can.
    fn copy_tool(&mut self, host: &HostName, name: &str, from: &[HostName], dest: &str) {
        let original = from.iter().find_map(|from| self.view.facts(from)?.tool(name));
        if let Some(original) = original.cloned()
            && let Some(Ok(facts)) = self.view.hosts.get_mut(host)
        {
            let path = dest.to_owned();
            facts.tools.insert(0, Tool { path, ..original });
        }
    }

    /// Adds etcd's binaries in a directory. They come in the order in which a probe finds them.
    fn add_tools(
        &mut self,
        host: &HostName,
        server_dir: &str,
        tools_dir: &str,
        version: Option<&str>,
    ) {
        let spec = self.view.specs.get(host);
        let Some(Ok(facts)) = self.view.hosts.get_mut(host) else {
            return;
        };
        let restorer = version.and_then(Version::parse).map(restore_tool);
        for name in ["etcd", "etcdctl"].into_iter().chain(restorer.map(|(name, _)| name)) {
            let dir = if name == "etcd" { server_dir } else { tools_dir };
            let path = format!("{dir}/{name}");
            // A binary replaces the script.
            if facts.binaries.wrappers.remove(&path).is_some() {
                facts.tools.retain(|tool| tool.path != path);
            }
            if let Some(known) = facts.tools.iter_mut().find(|t| t.path == path) {
                if let Some(version) = version {
                    version.clone_into(&mut known.version);
                }
                continue;
            }
            let tool = Tool {
                name: name.to_owned(),
                path,
                version: version.unwrap_or_default().to_owned(),
                restore_bump: restorer == Some((name, true)),
                can_restore: restorer.is_some_and(|(tool, _)| tool == name),
            };
            let rank = |dir: &str| spec.map(|spec| member::search_rank(spec, dir));
            let is_later = |other: &Tool| rank(paths::parent(&other.path)) > rank(dir);
            let position = facts.tools.iter().position(is_later);
            facts.tools.insert(position.unwrap_or(facts.tools.len()), tool);
        }
    }

    fn change_service(
        &mut self,
        host: &HostName,
        action: &Action,
        unit: &str,
        state: ServiceState,
    ) {
        let spec = self.view.specs.get(host).filter(|s| s.unit == unit);
        let spec = spec.cloned();
        let Some(Ok(facts)) = self.view.hosts.get_mut(host) else {
            return;
        };
        let was_running = facts.services.get(unit).is_some_and(|s| s.is_running());
        effects::apply(facts, action);
        let Some(spec) = spec else { return };
        if state == ServiceState::Restarted {
            let settings = next_settings(facts, &spec);
            let own = |p: &&mut EtcdProcess| p.data_dir.as_ref() == Some(&spec.data_dir);
            for process in facts.etcd_processes.iter_mut().filter(own) {
                process.settings.clone_from(&settings);
            }
        }
        let is_running = state != ServiceState::Stopped;
        if is_running != was_running {
            self.members_changed = true;
            if is_running {
                self.start_member(host, &spec);
            } else {
                self.stop_member(host, &spec);
            }
        } else if state == ServiceState::Restarted {
            let version = member::installed_version(&spec, facts);
            self.change_version(host, version);
            self.hand_over(host);
            // A restarted member publishes the client URL that its file has by then.
            self.publish_name(&spec);
        }
        if is_running && !was_running || state == ServiceState::Restarted {
            self.trust.load(host, &self.view);
            self.started.push(host.clone());
        }
    }

    /// A restarted member runs the version that is installed by then.
    fn change_version(&mut self, host: &HostName, version: Option<String>) {
        let series = |version: &str| Version::parse(version).map(Version::series);
        if let Some(MemberProbe::Serving(status)) = self.view.cluster.members.get_mut(host)
            && let Some(version) = version
        {
            if series(&status.version) < series(&version) {
                // It is converted once all members run the new version.
                status.storage_version = None;
            }
            status.version = version;
        }
    }

    /// A leader hands over before it stops: to the member that it is connected with for longest.
    fn hand_over(&mut self, host: &HostName) {
        self.restarted.retain(|known| known != host);
        self.restarted.push(host.clone());
        let Some(own) = self.status(host).map(|s| s.member_id) else {
            return;
        };
        let followers = self.view.cluster.serving();
        let next = followers
            .filter(|(_, s)| s.leader == own && s.member_id != own && self.view.votes.has_vote(s))
            .min_by_key(|(host, _)| self.restarted.iter().position(|known| known == *host))
            .map(|(_, s)| s.member_id);
        if let Some(next) = next {
            for probe in self.view.cluster.members.values_mut() {
                match probe {
                    MemberProbe::Serving(s) if s.leader == own => s.leader = next,
                    _ => {}
                }
            }
        }
    }

    fn stop_member(&mut self, host: &HostName, spec: &MemberSpec) {
        if let Some(MemberProbe::Serving(status)) = self.view.cluster.members.get(host) {
            self.last_status.insert(host.clone(), status.as_ref().clone());
        }
        self.view.cluster.members.insert(
            host.clone(),
            MemberProbe::Silent {
                cause: SilentCause::Down,
                detail: "stopped by this run".to_owned(),
            },
        );
        if let Some(Ok(facts)) = self.view.hosts.get_mut(host) {
            facts
                .etcd_processes
                .retain(|p| p.data_dir.as_deref().is_some_and(|d| d != spec.data_dir));
            for port in [spec.client_port, spec.peer_port] {
                facts.ports.insert(port, None);
            }
        }
    }

    fn start_member(&mut self, host: &HostName, spec: &MemberSpec) {
        let status = self.status_after_start(host, spec);
        let Some(Ok(facts)) = self.view.hosts.get_mut(host) else {
            return;
        };
        for port in [spec.client_port, spec.peer_port] {
            let listener = Listener { command: "etcd".to_owned(), pid: UNKNOWN_PID };
            facts.ports.insert(port, Some(listener));
        }
        let settings = next_settings(facts, spec);
        facts.etcd_processes.push(EtcdProcess {
            pid: UNKNOWN_PID,
            data_dir: Some(spec.data_dir.clone()),
            settings,
            ..EtcdProcess::default()
        });
        for dir in spec.data_dirs() {
            let data = facts.data_dirs.entry(dir).or_default();
            data.exists = true;
            data.empty = false;
        }
        let data = facts.data_dirs.entry(spec.data_dir.clone()).or_default();
        data.has_member = true;
        if status.is_some() {
            self.publish_name(spec);
        }
        let probe = match status {
            Some(status) => MemberProbe::Serving(Box::new(status)),
            None => MemberProbe::Silent {
                cause: SilentCause::NotAsked,
                detail: "its answer after the start is known only during the run".to_owned(),
            },
        };
        self.view.cluster.members.insert(host.clone(), probe);
    }

    /// The status that a member will report after its start, if its data and configuration
    /// determine it.
    fn status_after_start(&self, host: &HostName, spec: &MemberSpec) -> Option<MemberStatus> {
        let facts = self.view.facts(host)?;
        let tool = || facts.tools.iter().find(|tool| tool.name == "etcd");
        let version = member::installed_version(spec, facts);
        let version = version.or_else(|| tool().map(|tool| tool.version.clone()));
        let version = version.unwrap_or_default();
        let data = facts.data_dirs.get(&spec.data_dir);
        if let Some(origin) = self.origin(host) {
            return Some(MemberStatus {
                cluster_id: u64::from_str_radix(&origin.cluster_id, 16).ok()?,
                member_id: ids::member_id(&spec.peer_urls(), &origin.token).ok()?,
                version,
                revision: origin.revision,
                ..MemberStatus::default()
            });
        }
        if data.is_some_and(|d| d.has_member) {
            // It continues with its data.
            let last_status = self
                .last_status
                .get(host)
                .map(|status| MemberStatus { leader: 0, ..status.clone() });
            return last_status.or_else(|| self.status_after_rejoin(spec, version));
        }
        let settings = next_settings(facts, spec);
        if settings.is_empty() && !spec.platform().is_orchestrated() {
            return None;
        }
        let always_joins = spec.defining_container().is_some();
        if always_joins || settings.get("initial-cluster-state") != Some("new") {
            return self.status_after_join(spec, version);
        }
        let token = settings.get("initial-cluster-token")?;
        let initial = settings.get("initial-cluster")?;
        Some(MemberStatus {
            cluster_id: ids::cluster_id(token, initial).ok()?,
            member_id: ids::member_id(&spec.peer_urls(), token).ok()?,
            version,
            revision: 1,
            ..MemberStatus::default()
        })
    }

    /// The status of a member that was down when it was observed, according to the others' member
    /// list.
    fn status_after_rejoin(&self, spec: &MemberSpec, version: String) -> Option<MemberStatus> {
        let url = spec.peer_url();
        let (others, listed) = self.view.cluster.serving().find_map(|(_, status)| {
            let mut members = status.members.iter().flatten();
            Some((status, members.find(|m| m.peer_urls.contains(&url))?))
        })?;
        Some(MemberStatus {
            cluster_id: others.cluster_id,
            member_id: listed.id,
            version,
            is_learner: listed.is_learner,
            revision: others.revision,
            ..MemberStatus::default()
        })
    }

    /// Updates leaders and member lists after a step. Running members with quorum have a leader and
    /// report the member list, others don't.
    pub(crate) fn elect_leaders(&mut self) {
        if !std::mem::take(&mut self.members_changed) {
            return;
        }
        let mut clusters: BTreeMap<u64, Vec<HostName>> = BTreeMap::new();
        for (host, status) in self.view.cluster.serving() {
            clusters.entry(status.cluster_id).or_default().push(host.clone());
        }
        for hosts in clusters.into_values() {
            let listed = self.member_list(&hosts);
            let voters: Vec<u64> =
                listed.iter().filter(|m| self.view.votes.is_voter(m)).map(|m| m.id).collect();
            let up: Vec<u64> = hosts
                .iter()
                .filter_map(|h| self.status(h))
                .map(|s| s.member_id)
                .filter(|id| voters.contains(id))
                .collect();
            let leader = self.choose_leader(&hosts, &up, up.len() >= quorum(voters.len()));
            for host in &hosts {
                if let Some(MemberProbe::Serving(status)) = self.view.cluster.members.get_mut(host)
                {
                    status.leader = leader;
                    // A learner doesn't report it.
                    if leader != 0 && !status.is_learner {
                        status.members = Some(listed.clone());
                    }
                }
            }
        }
    }

    fn status(&self, host: &HostName) -> Option<&MemberStatus> {
        match self.view.cluster.members.get(host) {
            Some(MemberProbe::Serving(status)) => Some(status),
            _ => None,
        }
    }

    /// The current leader if it is still up, otherwise any running voter. 0 without quorum.
    fn choose_leader(&self, hosts: &[HostName], up: &[u64], quorum_holds: bool) -> u64 {
        if !quorum_holds {
            return 0;
        }
        select::leader(hosts, &self.view)
            .and_then(|host| self.status(&host))
            .map(|s| s.member_id)
            .filter(|id| up.contains(id))
            .or_else(|| up.first().copied())
            .unwrap_or(0)
    }

    /// The member list that the members report. For a new cluster, the inventory's members, with
    /// the ids that they will get.
    fn member_list(&self, hosts: &[HostName]) -> Vec<Member> {
        let reported = hosts.iter().filter_map(|h| self.status(h)).find_map(|s| s.members.clone());
        if let Some(members) = reported {
            return members;
        }
        let token = hosts.iter().find_map(|host| self.cluster_token(host));
        let restored = hosts.iter().find_map(|host| self.restored.get(host));
        let is_among = |spec: &MemberSpec, all: &String| {
            all.split(',').any(|entry| entry == format!("{}={}", spec.name, spec.peer_url()))
        };
        self.view
            .specs
            .values()
            .filter(|spec| restored.is_none_or(|all| is_among(spec, all)))
            .map(|spec| {
                let known = self.status(&spec.host).map(|s| s.member_id);
                let created =
                    token.as_deref().and_then(|t| ids::member_id(&spec.peer_urls(), t).ok());
                Member {
                    id: known.or(created).unwrap_or(0),
                    name: spec.name.clone(),
                    peer_urls: spec.peer_urls(),
                    client_urls: vec![spec.client_url()],
                    is_learner: false,
                }
            })
            .collect()
    }

    /// Where a member's data comes from, if this plan restores it. The receipt of an earlier restore
    /// predicts nothing: it stays when the data is lost, and when the member joins another cluster.
    fn origin(&self, host: &HostName) -> Option<&DataDirOrigin> {
        let spec = self.view.specs.get(self.restored.get_key_value(host)?.0)?;
        let data = self.view.facts(host)?.data_dirs.get(&spec.data_dir)?;
        data.origin.as_ref()
    }

    fn cluster_token(&self, host: &HostName) -> Option<String> {
        let spec = self.view.specs.get(host)?;
        let facts = self.view.facts(host)?;
        if let Some(origin) = self.origin(host) {
            return Some(origin.token.clone());
        }
        let settings = next_settings(facts, spec);
        Some(settings.get("initial-cluster-token")?.to_owned())
    }
}

/// The program of a release that restores snapshots, and whether it can bump revisions.
fn restore_tool(version: Version) -> (&'static str, bool) {
    match version.series() {
        (3, ..=4) => ("etcdctl", version >= Version::new(3, 4, 27)),
        _ => ("etcdutl", version >= Version::new(3, 5, 10)),
    }
}
