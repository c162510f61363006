//! What the topics share while they read the frames of one probe.

use std::collections::{BTreeMap, BTreeSet};

use runbook_etcd::redaction::LogFilter;
use runbook_model::facts::{HostFacts, ProbeRequest, ServiceFacts};
use runbook_model::host::{MemberSpec, ServiceManager};

use super::containers::{ContainerFrames, ContainerQuery};
use super::files::Stat;
use super::processes::EtcdFrames;
use super::services::UnitFrames;
use super::static_pods::FoundManifest;
use super::tools::KnownTools;

/// The host's member, in a probe that has to find out whether it is in a container.
#[derive(Clone, Copy, Debug)]
pub struct ProbedMember<'a> {
    pub spec: &'a MemberSpec,
    /// Whether the inventory has no other member.
    pub is_alone: bool,
    /// None until a probe has shown that it may be in one.
    pub containers: Option<&'a ContainerQuery>,
}

impl ProbedMember<'_> {
    /// Whether the answer to this request is another one for a member in a container.
    pub fn matters_for(&self, request: &ProbeRequest) -> bool {
        let is_about_member = request.tools
            || request.evidence.is_some()
            || !request.ports.is_empty()
            || !request.data_dirs.is_empty();
        self.spec.manager == ServiceManager::Systemd
            && (request.services.iter().any(|service| service.unit == self.spec.unit)
                || self.spec.container.is_some() && is_about_member)
    }
}

/// Collects the frames of one probe.
pub struct ProbeAnswers<'a> {
    pub(super) member: Option<ProbedMember<'a>>,
    pub(super) containers: ContainerFrames,
    pub(super) request: &'a ProbeRequest,
    pub(super) facts: HostFacts,
    pub(super) stats: BTreeMap<String, Stat>,
    pub(super) hashes: BTreeMap<String, String>,
    /// Targets of symbolic links, by path.
    pub(super) targets: BTreeMap<String, String>,
    /// Path and SHA-256 of the files that runbook wrote.
    pub(super) written: BTreeSet<(String, String)>,
    /// Paths of the files that the first release wrote.
    pub(super) unlisted: BTreeSet<String>,
    pub(super) contents: BTreeMap<usize, Vec<u8>>,
    /// Paths to which runbook has written secrets.
    pub(super) secret_files: Vec<String>,
    /// Of the program whose end comes next.
    pub(super) program_output: Vec<u8>,
    /// The tools found by this probe.
    pub(super) tools: KnownTools,
    /// By the path of each script among them: the program that it calls, if that is known.
    pub(super) wrappers: BTreeMap<String, Option<String>>,
    pub(super) units: UnitFrames,
    pub(super) etcd: EtcdFrames,
    /// The manifests of static pods, in the order in which they arrived.
    pub(super) manifests: Vec<FoundManifest>,
    /// The host's clock when it answered, in milliseconds since the epoch.
    pub(super) host_ms: Option<i64>,
    pub(super) is_complete: bool,
    pub(super) log_filter: LogFilter,
}

impl<'a> ProbeAnswers<'a> {
    pub fn new(request: &'a ProbeRequest, member: Option<ProbedMember<'a>>) -> Self {
        Self {
            member,
            containers: ContainerFrames::default(),
            request,
            facts: HostFacts::default(),
            stats: BTreeMap::new(),
            hashes: BTreeMap::new(),
            targets: BTreeMap::new(),
            written: BTreeSet::new(),
            unlisted: BTreeSet::new(),
            contents: BTreeMap::new(),
            secret_files: Vec::new(),
            program_output: Vec::new(),
            tools: KnownTools::new(),
            wrappers: BTreeMap::new(),
            units: UnitFrames::default(),
            etcd: EtcdFrames::default(),
            manifests: Vec::new(),
            host_ms: None,
            is_complete: false,
            log_filter: LogFilter::default(),
        }
    }

    /// Whether the last frame has arrived.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// Adds everything that was requested but not found.
    pub(super) fn add_missing(&mut self) {
        self.add_untried_endpoints("it wasn't tried");
        for port in &self.request.ports {
            self.facts.ports.entry(*port).or_insert(None);
        }
        for user in &self.request.users {
            self.facts.users.entry(user.clone()).or_insert(false);
        }
        for package in &self.request.packages {
            self.facts.packages.entry(package.clone()).or_insert(None);
        }
        for query in &self.request.services {
            self.facts.services.entry(query.unit.clone()).or_insert_with(|| ServiceFacts {
                active: "inactive".to_owned(),
                ..ServiceFacts::default()
            });
        }
    }
}
