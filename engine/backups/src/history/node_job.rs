//! Backups by a CronJob that runs on any of a cluster's control plane nodes.
//!
//! The job completes its manifest to what a control node would have written, so the usual rules decide
//! whose backup it is. `roster.rs` says which machines it may list.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;

use runbook_model::format::Format;
use runbook_model::snapshot::HostSecrets;
use runbook_snapshot::{KeyHistory, StoredMember};
use serde::{Deserialize, Serialize};

use super::lines::Line;
use super::roster::{Kinship, MemberMachine, Roster};
use super::witnesses::{Continuity, Witnesses};
use crate::backup::Backup;
use crate::backups::Backups;
use crate::cluster::Cluster;
use crate::error::BackupError;
use crate::listing::Purpose;
use crate::manifest::Manifest;

const JOBS_PREFIX: &[u8] = b"/registry/jobs/";

/// What `schedule` knew about the cluster. It is a file in the job's ConfigMap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct JobFile {
    pub format: u32,
    /// The cluster's name, even if its inventory doesn't set one.
    pub name: String,
    /// The control node's inventory, which the backups record instead of the job's own.
    pub inventory: Option<String>,
    pub roster: Roster,
    /// The files that the pod mounts from its node. It can't see the API server that names them.
    pub secrets: HostSecrets,
}

/// The job that this process is.
#[derive(Clone, Debug)]
pub struct NodeJob {
    pub file: JobFile,
    /// Its Job in Kubernetes, as `NAMESPACE/NAME`.
    pub object: Option<String>,
    /// The digest of its node.
    pub machine: String,
    pub found: FoundMembers,
}

/// What the job has learned from the running members.
#[derive(Clone, Debug, Default)]
pub struct FoundMembers {
    /// The member on its node, if it saves another one.
    pub bypassed: Option<MemberMachine>,
    /// Of all members. The member list in a snapshot of etcd 3.5 may lack them.
    pub client_urls: Vec<String>,
}

/// What `schedule` or an earlier job knew about the members.
#[derive(Clone, Debug)]
pub struct KnownMembers {
    pub roster: Roster,
    /// Also of members whose machines are unknown.
    pub client_urls: Vec<String>,
}

impl KnownMembers {
    fn new(roster: &Roster, more_urls: &[String]) -> Self {
        let urls = roster.members.iter().flat_map(|member| &member.client_urls);
        Self { roster: roster.clone(), client_urls: urls.chain(more_urls).cloned().collect() }
    }
}

/// What such a job adds to a manifest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRecord {
    format: u32,
    roster: Roster,
    /// Of all members. The roster lacks a member that has joined until a job has run on its node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    client_urls: Vec<String>,
    job: Option<JobMark>,
    /// The newest backup whose Job is in this snapshot.
    has_job_of: Option<String>,
    /// Two clusters with the same machines have been taking turns in the store.
    pub(crate) has_twin: bool,
}

impl Manifest {
    /// Whether `earlier` is the newest backup whose Job is in this backup's snapshot.
    pub(super) fn has_job_of(&self, earlier: &Self) -> bool {
        let id = self.node.as_ref().and_then(|node| node.has_job_of.as_ref());
        id.is_some_and(|id| *id == earlier.id())
    }
}

/// Kubernetes stores a Job in the etcd that the Job then backs up, and keeps it until later Jobs have
/// run. So the next snapshot has it, however busy the cluster is, and a clone's snapshot doesn't.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct JobMark {
    name: String,
    created: i64,
}

/// The revision at which each Job in a snapshot was created.
struct StoredJobs(BTreeMap<String, i64>);

impl StoredJobs {
    fn read(history: &KeyHistory) -> io::Result<Self> {
        let mut jobs = BTreeMap::new();
        let read = history.for_each(history.revision(), |event| {
            if let Some(name) = event.key.strip_prefix(JOBS_PREFIX)
                && let Some(put) = event.put
            {
                let name = String::from_utf8_lossy(name).into_owned();
                jobs.insert(name, put.create_revision);
            }
        });
        read.map_err(io::Error::other)?;
        Ok(Self(jobs))
    }

    /// Without any Job, the API server may keep them under another prefix.
    fn lacks(&self, name: &str) -> bool {
        !self.0.is_empty() && !self.0.contains_key(name)
    }

    fn mark(&self, name: &str) -> Option<JobMark> {
        Some(JobMark { name: name.to_owned(), created: *self.0.get(name)? })
    }

    fn has_job_of(&self, earlier: &Manifest) -> bool {
        let mark = earlier.node.as_ref().and_then(|node| node.job.as_ref());
        mark.is_some_and(|mark| self.0.get(&mark.name) == Some(&mark.created))
    }
}

impl NodeJob {
    /// What `schedule` knew. It may be older than every member.
    pub fn scheduled_members(&self) -> KnownMembers {
        KnownMembers::new(&self.file.roster, &[])
    }

    /// What the last jobs with this inventory knew. Some of them may have run in a clone.
    ///
    /// # Errors
    /// If the store can't be read.
    pub fn recorded_members(&self, backups: &Backups) -> Result<Vec<KnownMembers>, BackupError> {
        let listing = backups.recent(&backups.names()?, Purpose::Adding)?;
        let lines = Line::all(listing.backups.iter().chain(&listing.others));
        let records = lines.iter().filter_map(Line::last_of_node_job);
        Ok(records
            .filter(|(last, _)| last.inventory == self.file.inventory)
            .map(|(_, record)| KnownMembers::new(&record.roster, &record.client_urls))
            .collect())
    }

    /// Like [`Backups::add`]. `listed` are the members in the snapshot.
    ///
    /// # Errors
    /// If the snapshot can't be read or is stale, or the store can't be used.
    pub fn add(
        &self,
        backups: &Backups,
        snapshot: &mut File,
        mut manifest: Manifest,
        listed: &[StoredMember],
    ) -> Result<Backup, BackupError> {
        let listing = backups.recent(&backups.names()?, Purpose::Adding)?;
        let lines = Line::all(listing.backups.iter().chain(&listing.others));
        let read = || {
            let history = KeyHistory::of_source(snapshot.try_clone()?).map_err(io::Error::other)?;
            Ok((StoredJobs::read(&history)?, history))
        };
        let (jobs, history) = read().map_err(|error| {
            BackupError::file("read the snapshot for", backups.store().place(), error)
        })?;
        self.complete(&mut manifest, &history, &jobs, listed, &lines);
        // Stale data would become `latest`, or look like a loss.
        if self.object.as_ref().is_some_and(|own| jobs.lacks(own)) {
            let member = manifest.member;
            return Err(BackupError::LaggingMember { member });
        }

        // On a new node, only the other members' machines show which backups are the cluster's.
        let keys = backups.keys().clone();
        keys.memory.set_machines(manifest.machines.clone());
        let cluster = Cluster { hosts: manifest.hosts.clone(), ..backups.cluster().clone() };
        Backups::new(backups.store().clone(), cluster, keys).add(snapshot, manifest)
    }

    /// `lines` start with the newest.
    fn complete(
        &self,
        new: &mut Manifest,
        history: &KeyHistory,
        jobs: &StoredJobs,
        listed: &[StoredMember],
        lines: &[Line<'_>],
    ) {
        let own = self.own_member(new, listed);
        let mut roster = Roster { cluster_id: new.cluster_id.clone(), members: vec![own.clone()] };

        let mut earlier = Vec::new();
        for line in lines {
            let Some((last, record)) = line.last_of_node_job() else {
                continue;
            };
            let is_own = match record.roster.kinship(&own, &new.cluster_id) {
                Kinship::Listed => true,
                Kinship::Unlisted => jobs.has_job_of(last) || has_keys_of(history, last),
                Kinship::Clone | Kinship::OtherCluster => false,
            };
            if is_own {
                roster.inherit(&record.roster, listed);
                earlier.extend(line.backups.iter().map(|backup| &backup.manifest));
            }
        }
        if self.file.roster.kinship(&own, &new.cluster_id) == Kinship::Listed {
            roster.inherit(&self.file.roster, listed);
        }
        earlier.retain(|old| old.cluster_id == new.cluster_id && old.node.is_some());
        earlier.sort_by_key(|old| Reverse(old.position()));

        let continued = earlier.iter().find(|old| jobs.has_job_of(old));
        // A node that has joined after a restore has no receipt of it.
        new.was_restored |= continued.is_some_and(|old| old.was_restored);
        // The last backup began a timeline for lack of that Job. Only a second cluster can still have it.
        let has_twin = continued.zip(earlier.first()).is_some_and(|(old, last)| {
            old.timeline_id() != last.timeline_id() && !last.has_job_of(old)
        });

        let hosts = roster.members.iter().flat_map(MemberMachine::addresses);
        new.hosts = hosts.collect::<BTreeSet<_>>().into_iter().collect();
        new.machines = roster.members.iter().map(|m| m.machine.clone()).collect();
        if let Some(notes) = &mut new.notes {
            notes.name.clone_from(&self.file.name);
        }
        new.node = Some(NodeRecord {
            format: Format::NODE_JOB.newest,
            roster,
            client_urls: self.found.client_urls.clone(),
            job: self.object.as_deref().and_then(|name| jobs.mark(name)),
            has_job_of: continued.map(|old| old.id()),
            has_twin,
        });
    }

    /// The member on this node. Also gives the manifest the name of the member that was saved, which the
    /// job's inventory can't know.
    fn own_member(&self, new: &mut Manifest, listed: &[StoredMember]) -> MemberMachine {
        let find = |id: &str| listed.iter().find(|m| format!("{:x}", m.id) == id);
        if let Some(saved) = find(&new.member_id) {
            new.member.clone_from(&saved.name);
        }

        let mut own = self.found.bypassed.clone().unwrap_or(MemberMachine {
            id: new.member_id.clone(),
            peer_urls: Vec::new(),
            client_urls: Vec::new(),
            machine: self.machine.clone(),
            hosts: Vec::new(),
        });
        own.hosts.clone_from(&new.hosts);
        // Earlier jobs took the URLs from their snapshots too, and any difference would mean a clone.
        if let Some(member) = find(&own.id) {
            own.peer_urls.clone_from(&member.peer_urls);
            own.client_urls.clone_from(&member.client_urls);
        }
        own
    }
}

fn has_keys_of(history: &KeyHistory, earlier: &Manifest) -> bool {
    let Some(record) = &earlier.timeline else {
        return false;
    };
    let compared = Witnesses::read(history, Some(&record.witnesses), true);
    record.witnesses.has_keys() && compared.is_ok_and(|(_, found)| found == Continuity::Shown)
}
