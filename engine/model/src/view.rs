//! Everything observed at about the same time. Guards are evaluated on it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::auth::{AuthFacts, Logins};
use crate::cluster::{ClusterView, MemberQuery};
use crate::confirmation::OtherCluster;
use crate::data::moments::LaterReading;
use crate::data::{ComparedCopies, CopySearch, FileContent, PathOnHost};
use crate::facts::{HostError, HostFacts, ProbeRequest};
use crate::history::UnfinishedRun;
use crate::host::{HostName, MemberSpec};
use crate::inspection::Inspection;
use crate::key_restore::{ComparedKeys, KeyQuery, KeyRestore, KeysProblem};
use crate::leases::{LeaseEvidence, LeaseRemoval, Leases};
use crate::peer_tls::RefusedCertificate;
use crate::program::Program;
use crate::secret::KnownSecrets;
use crate::skipped_writes::Indexes;
use crate::snapshot::KnownBackup;
pub use crate::snapshot::SnapshotFacts;
use crate::snapshot_name::SnapshotName;
use crate::stored::{DiskReading, Found, StoredData, StoredDatabase};
use crate::vitals::Vitals;
use crate::votes::{VoteReading, Votes};
use crate::witnesses::FurtherAnswers;

/// What must be observed to build a [`View`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Needs {
    /// The members to take a first sample of, if they know a leader. Guards never ask for this.
    #[serde(skip)]
    pub vitals: BTreeSet<HostName>,
    /// The members to fill [`View::inspection`] for.
    #[serde(skip)]
    pub inspected: BTreeSet<HostName>,
    /// Whether the inspection repeats tests that have passed with the same inputs.
    #[serde(skip)]
    pub ignores_test_cache: bool,
    /// Hosts to probe, each with what to ask.
    pub hosts: BTreeMap<HostName, ProbeRequest>,
    /// Members to query, by host.
    pub members: BTreeMap<HostName, MemberSpec>,
    /// How to query the members.
    pub query: MemberQuery,
    #[serde(skip)]
    pub votes: VoteReading,
    /// Whether to fill [`View::peer_reports`].
    #[serde(skip)]
    pub peer_reports: bool,
    /// Whether to fill [`View::further_answers`].
    #[serde(skip)]
    pub further_answers: bool,
    /// Snapshot files on the control host, with the SHA-256 expected of each, if any.
    pub snapshots: BTreeMap<SnapshotName, Option<String>>,
    /// See [`crate::data::reading::disks_to_read`].
    #[serde(skip)]
    pub disks: DiskReading,
    #[serde(skip)]
    pub copies: CopySearch,
    /// Also read the disks of members that work as part of the cluster.
    #[serde(skip)]
    pub disks_of_replicas: bool,
    /// Databases up to this size are compared key by key, if nothing cheaper decides.
    #[serde(skip)]
    pub compared_bytes: u64,
    /// Also read the users of a cluster that works.
    #[serde(skip)]
    pub users: bool,
    /// Also read the leases in the snapshots.
    #[serde(skip)]
    pub leases: bool,
    /// Backups to compare with the members' data.
    #[serde(skip)]
    pub backups: Vec<KnownBackup>,
    /// The one of the `backups` that [`crate::data::salvage::WAL_BASE`] names. It may be on a host.
    #[serde(skip)]
    pub wal_base: Option<SnapshotName>,
    /// Keys to compare.
    #[serde(skip)]
    pub keys: BTreeSet<KeyQuery>,
    /// Read the users and roles, and try these passwords.
    #[serde(skip)]
    pub auth: Option<Logins>,
}

impl Needs {
    /// The runbook's own programs that will run, and where.
    pub fn programs(&self) -> BTreeMap<&Program, Vec<&HostName>> {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for (host, request) in &self.hosts {
            for program in &request.programs {
                all.entry(program).or_default().push(host);
            }
        }
        all
    }

    /// Whether a view that was observed for these needs also shows what `other` needs.
    pub fn covers(&self, other: Needs) -> bool {
        let mut both = self.clone();
        both.merge(other);
        both == *self
    }

    /// Adds what `other` needs.
    pub fn merge(&mut self, other: Needs) {
        // No `..`: a new field must be merged, or `covers` would ignore it.
        let Needs {
            vitals,
            inspected,
            ignores_test_cache,
            hosts,
            members,
            query: MemberQuery { hash_at, hash_up_to, timeout_ms },
            votes,
            peer_reports,
            further_answers,
            snapshots,
            disks,
            copies,
            disks_of_replicas,
            compared_bytes,
            users,
            leases,
            backups,
            wal_base,
            keys,
            auth,
        } = other;

        for (host, request) in hosts {
            self.hosts.entry(host).or_default().merge(&request);
        }
        self.members.extend(members);
        self.vitals.extend(vitals);
        self.inspected.extend(inspected);
        if self.query.hash_at.is_none() && hash_at.is_some() {
            // The limit on the size belongs to the request for a hash.
            self.query.hash_at = hash_at;
            self.query.hash_up_to = self.query.hash_up_to.or(hash_up_to);
        }
        self.query.timeout_ms = self.query.timeout_ms.max(timeout_ms);
        self.votes = self.votes.max(votes);
        self.keys.extend(keys);
        self.auth = self.auth.take().or(auth);
        self.disks = self.disks.max(disks);
        self.copies = self.copies.max(copies);
        self.ignores_test_cache |= ignores_test_cache;
        self.leases |= leases;
        self.peer_reports |= peer_reports;
        self.further_answers |= further_answers;
        self.compared_bytes = self.compared_bytes.max(compared_bytes);
        self.users |= users;
        self.disks_of_replicas |= disks_of_replicas;
        if self.backups.is_empty() {
            (self.backups, self.wal_base) = (backups, wal_base);
        }
        for (path, sha256) in snapshots {
            let known = self.snapshots.entry(path).or_default();
            *known = known.take().or(sha256);
        }
    }

    /// Like [`Self::merge`] for each of them, but goes through each host's request only once.
    pub fn merge_all(&mut self, others: impl IntoIterator<Item = Needs>) {
        let mut by_host: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for mut other in others {
            for (host, request) in std::mem::take(&mut other.hosts) {
                by_host.entry(host).or_default().push(request);
            }
            self.merge(other);
        }
        for (host, requests) in by_host {
            self.hosts.entry(host).or_default().merge_all(&requests);
        }
    }
}

/// Needs that depend on earlier answers. The diagnosis passes them to the observer, so that the
/// observer doesn't depend on the diagnosis.
#[derive(Clone, Copy)]
pub struct EvidenceQuestions {
    /// Also gets whether the examination is deep.
    pub for_hosts: fn(&View, bool) -> BTreeMap<HostName, ProbeRequest>,
    /// The members whose start is worth testing, once their hosts have answered.
    pub failed_members: fn(&View) -> Vec<HostName>,
    /// The age of the oldest log line from which the diagnosis concludes that a serving member has
    /// trouble with a peer right now.
    pub complaint_age_s: fn(&View) -> Option<i64>,
}

/// How much of a cluster was queried.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Coverage {
    /// Every member that the inventory or a member's configuration lists.
    #[default]
    AllMembers,
    /// Some of the inventory's members were not queried.
    SomeMembers,
    /// Only addresses were given, and no configuration shows whether there are more members.
    Unknown,
}

/// Hosts, members and snapshots as just observed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct View {
    /// What each host reported, or why it didn't.
    pub hosts: BTreeMap<HostName, Result<HostFacts, HostError>>,
    /// The members that the inventory declares, by host.
    pub specs: BTreeMap<HostName, MemberSpec>,
    /// Whether those are all of the cluster's members.
    #[serde(skip)]
    pub coverage: Coverage,
    /// Whether the other hosts that member lists name were asked, and turned out not to belong.
    #[serde(skip)]
    pub has_final_hosts: bool,
    /// Set if the only host would contact a cluster that it isn't a member of.
    #[serde(skip)]
    pub other_cluster: Option<OtherCluster>,
    /// What each member reports.
    pub cluster: ClusterView,
    /// Which of the listed voters lack a vote.
    #[serde(skip)]
    pub votes: Votes,
    #[serde(skip)]
    pub further_answers: FurtherAnswers,
    /// Only filled if a member is on none of the hosts.
    #[serde(skip)]
    pub peer_reports: crate::hostless::PeerReports,
    /// How well the members work, if that was asked.
    #[serde(skip)]
    pub vitals: BTreeMap<HostName, Vitals>,
    /// For members that may skip writes: how far their databases are, or why that is unknown.
    #[serde(skip)]
    pub indexes: BTreeMap<HostName, Result<Indexes, String>>,
    /// Whether the members can start again, if that was asked.
    #[serde(skip)]
    pub inspection: Option<Inspection>,
    /// The certificates of members that other members don't accept.
    #[serde(skip)]
    pub refused_certificates: Vec<RefusedCertificate>,
    /// The prefixes that take the most bytes, if they were wanted; or why they weren't read.
    #[serde(skip)]
    pub largest_prefixes: Option<Result<Vec<(String, u64)>, String>>,
    /// The old revisions in the database. They are counted together with the prefixes.
    #[serde(skip)]
    pub history: Option<History>,
    /// What members have on their disks, or why that couldn't be read.
    #[serde(skip)]
    pub stored: BTreeMap<HostName, Result<StoredData, String>>,
    /// The same for the copies of data directories that were read.
    #[serde(skip)]
    pub directories: BTreeMap<PathOnHost, Result<StoredData, String>>,
    /// How far the hosts were searched for copies.
    #[serde(skip)]
    pub copy_search: CopySearch,
    /// The found files that were read.
    #[serde(skip)]
    pub found_files: BTreeMap<PathOnHost, FileContent>,
    /// Which writes of other copies each member has, as its API answers.
    #[serde(skip)]
    pub served: BTreeMap<HostName, Found>,
    /// Where the members with a leader were after the other copies had been read. Empty if no copy
    /// needed that.
    #[serde(skip)]
    pub later: BTreeMap<HostName, LaterReading>,
    /// The copies that were compared key by key.
    #[serde(skip)]
    pub compared: ComparedCopies,
    /// The end of one replica's database, if the cluster's users were needed.
    #[serde(skip)]
    pub replica_database: Option<StoredDatabase>,
    /// The databases in [`View::snapshots`], if they were compared with the members' data.
    #[serde(skip)]
    pub snapshot_data: BTreeMap<String, StoredDatabase>,
    /// The leases of those of the [`View::snapshots`] that have any, if they were read.
    #[serde(skip)]
    pub leases: BTreeMap<String, Leases>,
    /// By snapshot, if the cluster's last leases are known.
    #[serde(skip)]
    pub lease_evidence: BTreeMap<String, LeaseEvidence>,
    /// By snapshot: what its upload has left out. Only in predictions.
    #[serde(skip)]
    pub removed_leases: BTreeMap<String, LeaseRemoval>,
    /// Keys in snapshots and in the cluster, or why they couldn't be read.
    #[serde(skip)]
    pub keys: BTreeMap<KeyQuery, Result<Arc<ComparedKeys>, KeysProblem>>,
    /// The keys that earlier steps write, which [`View::keys`] doesn't show. Only in predictions.
    #[serde(skip)]
    pub key_writes: Vec<Arc<KeyRestore>>,
    /// The users and roles if they were needed, or why they couldn't be read.
    #[serde(skip)]
    pub auth: Option<Result<AuthFacts, String>>,
    /// A run that holds the lock or has stopped halfway, if that was looked into.
    #[serde(skip)]
    pub unfinished: Option<UnfinishedRun>,
    /// The serving members that a stopped run has left disabled, each with the ID of that run.
    #[serde(skip)]
    pub left_disabled: BTreeMap<HostName, String>,
    /// If a saved plan is made again: the member that it takes its snapshot from.
    #[serde(skip)]
    pub earlier_source: Option<HostName>,
    /// If the store was read: the latest backup, and then an earlier one that has more.
    #[serde(skip)]
    pub backups: Vec<KnownBackup>,
    /// Snapshot files on the control host, by path as in the runbook.
    pub snapshots: BTreeMap<String, SnapshotFacts>,
    /// Seconds since the epoch on the control host.
    pub now: i64,
    /// When the client certificate of this machine expires, seconds since the epoch; none over http
    /// or without one.
    #[serde(default)]
    pub client_not_after: Option<i64>,
    /// The common name of that certificate: etcd takes it for the name of a user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_name: Option<String>,
    /// Why this machine has no usable certificates for a member that is down anyway.
    #[serde(skip)]
    pub unusable_certificates: Option<String>,
    /// Files on the control host that the run will have created by then; only in predictions.
    #[serde(skip)]
    pub created_files: BTreeSet<String>,
    /// Whether some of those files are certificates from a backup.
    #[serde(skip)]
    pub has_restored_certificates: bool,
    /// In a prediction: the directory of the CA that `rotate-ca add from` has added.
    #[serde(skip)]
    pub given_ca: Option<String>,
    /// The last backup before the restored timeline, if nothing shows that its keys were deleted on
    /// purpose. It stops no run.
    #[serde(skip)]
    pub backup_in_doubt: Option<KnownBackup>,
    /// Keys and outputs may contain these. Only filled in if any were read.
    #[serde(skip)]
    pub secrets: KnownSecrets,
    /// The results of the run's write tests, by the members that their guards name.
    #[serde(skip)]
    pub written: BTreeMap<Vec<HostName>, Result<String, String>>,
}

/// How a database's records are divided between its keys and their old revisions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct History {
    pub bytes: u64,
    pub bytes_of_keys: u64,
    /// How many revisions a compaction could drop.
    pub revisions: u64,
}

impl History {
    /// Whether a compaction would make a real difference.
    pub const fn is_large(&self) -> bool {
        self.bytes > self.bytes_of_keys / 3
    }
}

impl View {
    /// A snapshot as the hosts get it without some of its leases. Their keys are
    /// deleted in one more revision. The SHA-256 stays the original's, which identifies the restore.
    pub fn uploaded_snapshot(
        &self,
        path: &str,
        removal: Option<&LeaseRemoval>,
    ) -> Option<SnapshotFacts> {
        let mut facts = self.snapshots.get(path)?.clone();
        let removed = self.leases.get(path).zip(removal);
        let keys = removed.map_or(0, |(all, removal)| removal.count(all)[0].key_count());
        if keys > 0 {
            facts.revision = facts.current_revision() + 1;
            facts.compacted_end = None;
            facts.live_keys = facts.live_keys.saturating_sub(keys);
        }
        Some(facts)
    }

    /// Whether a host or its member was reached.
    pub fn answers(&self, host: &HostName) -> bool {
        self.facts(host).is_some() || self.cluster.status(host).is_some()
    }

    /// Facts of a host, if it was reached.
    pub fn facts(&self, host: &HostName) -> Option<&HostFacts> {
        self.hosts.get(host).and_then(|r| r.as_ref().ok())
    }
}
