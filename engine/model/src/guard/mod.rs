//! Guards: conditions on a cluster that hold, are violated or are unknown.
//!
//! [`needs()`] returns what has to be observed for a [`Guard`], and [`evaluate()`] its [`Verdict`].
//! Both are pure functions. [`Guard::rules`] has what else differs from guard to guard.

mod access;
mod certificates;
mod check;
mod cut_off;
mod data;
mod disk;
mod etcd_servers;
mod evaluate;
mod harm;
pub mod hints;
mod image_tools;
mod installation;
mod members;
mod membership;
mod needs;
mod network;
mod old_voters;
mod prediction;
mod programs;
mod restored;
mod rules;
mod sizing;
mod snapshot_content;
mod snapshot_owner;
mod version_change;
mod versions;
mod voters;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use certificates::{Certificate, certificates, expiry};
pub(crate) use check::{list, why_unknown};
pub use data::verdict_on_gaps;
pub use evaluate::evaluate;
pub use harm::{BRIEF_OUTAGE, Harm, WITHOUT_BUMP};
pub use membership::{SETTLED_LAG, all_queried};
pub use needs::{API_SERVER, MEMBER_TIMEOUT_MS, installation_probe, member_probe, needs};
pub use prediction::{CHECKED_LATER, PlannedVerdict};
pub use rules::{Decided, GuardRules, Health, InRehearsal, ShowsFailure};
pub use snapshot_owner::{SnapshotOwner, snapshot_owner};

pub use cut_off::{ClientAccess, cut_off_api_servers};
pub use data::{full_size, quota_use};
pub use evaluate::CLOCK_LIMIT_MS;
pub use members::alarm_text;
pub use membership::member_text;
pub use needs::{peers, running_probe, service};
pub use network::blocked_path;
pub use version_change::upgrade_obstacles;
pub(crate) use versions::converts_data;

use crate::condition::Term;
use crate::data::Stake;
use crate::host::HostName;
pub use crate::identity::{host_of, listed_member};
use crate::program::Program;
use crate::sizing::SizeClass;
use crate::snapshot::RestoredSnapshot;

/// A guard with its arguments resolved. Names and documentation are in the language's catalogue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "guard", rename_all = "kebab-case")]
pub enum Guard {
    /// Every host answers, and runbook has the rights it needs there.
    Reachable { hosts: Vec<HostName> },
    /// Stopping any one of `stopping` (all at once, if several) leaves quorum among `members`.
    QuorumSafe {
        /// All members.
        members: Vec<HostName>,
        /// The ones about to stop.
        stopping: Vec<HostName>,
    },
    /// The members can't commit: too few of them answer and have a leader.
    QuorumLost {
        /// All members.
        members: Vec<HostName>,
        /// Whether to ignore the voters that the inventory lacks and that don't respond. A runbook
        /// that restores leaves them to `old-voters-stopped`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        ignores_unlisted: bool,
    },
    /// The old cluster has no voter that may run or have newer data, apart from these members.
    OldVotersStopped {
        /// The ones that make way for the new cluster.
        members: Vec<HostName>,
    },
    /// The file passes every check of the snapshot reader, and has this SHA-256 if one is given.
    SnapshotVerified {
        /// Path on the control host.
        path: String,
        /// Expected SHA-256 of the whole file, lower-case hex.
        sha256: Option<String>,
    },
    /// Every member's etcd can read the snapshot and has a tool that can restore it.
    SnapshotFits {
        members: Vec<HostName>,
        /// Path on the control host.
        path: String,
    },
    /// The snapshot has its trailing hash: it isn't a copied `member/snap/db`.
    SnapshotHashed {
        /// Path on the control host.
        path: String,
    },
    /// Nothing shows that the snapshot is of another cluster than that of these members.
    SnapshotOwned {
        members: Vec<HostName>,
        /// Path on the control host.
        path: String,
    },
    /// The snapshot has no CORRUPT alarm.
    SnapshotUncorrupted { snapshot: RestoredSnapshot },
    /// A database of the snapshot's size has room to grow on every member.
    SnapshotWithinQuota {
        snapshot: RestoredSnapshot,
        /// The quota that each member will start with, in bytes.
        quotas: BTreeMap<HostName, u64>,
    },
    /// The snapshot has authentication off, or this machine can log in as one of its users with the
    /// role `root`.
    SnapshotGrantsAccess {
        members: Vec<HostName>,
        /// Path on the control host.
        path: String,
        /// Whether the members will take the name in a client certificate for a user.
        accepts_certificates: bool,
    },
    /// All members that answer have the same cluster id.
    OneCluster { members: Vec<HostName> },
    /// Every member has free space for a second database file.
    RoomToDefragment { members: Vec<HostName> },
    /// Every host has this much free space at the path (by default, its member's data directory).
    DiskFree {
        hosts: Vec<HostName>,
        bytes: u64,
        /// Absolute path on the hosts.
        path: Option<String>,
    },
    /// Every member answers, has the inventory's name and no alarm, and agrees on cluster id,
    /// member list and leader.
    ClusterHealthy { members: Vec<HostName> },
    /// All members give the same HashKV at one revision.
    SameHash { members: Vec<HostName> },
    /// On every host there is no etcd process, no listener on its ports and no active unit.
    AllStopped { members: Vec<HostName> },
    /// Every member's data directory is absent or empty.
    DataDirEmpty { members: Vec<HostName> },
    /// Client and peer ports are free on every host, or used by the member itself.
    PortsFree { members: Vec<HostName> },
    /// The hosts' clocks are within a second of each other and of the control host.
    ClocksAgree { hosts: Vec<HostName> },
    /// No alarm is active.
    NoAlarm { members: Vec<HostName> },
    /// The members form a cluster that matches the inventory.
    ClusterFormed { members: Vec<HostName> },
    /// None of these hosts has a running member or data of one.
    ClusterAbsent { members: Vec<HostName> },
    /// etcd on every host is installed as the inventory describes it: name, addresses, directories,
    /// user, unit, environment file.
    InstallationMatches {
        members: Vec<HostName>,
        /// The ones where the run writes the unit: an existing unit that isn't running is replaced.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        installs: Vec<HostName>,
    },
    /// Nothing on these hosts would do harm when a member stops or starts, or keep it from starting.
    SafeToRestart { members: Vec<HostName> },
    /// None of these pods has a `preStop` hook.
    NoStopHook { members: Vec<HostName> },
    /// The member isn't in a container, whose definition the run would have to change.
    DefinitionKept {
        host: HostName,
        /// As in `its image`.
        change: String,
    },
    /// Never holds: the plan only has it if a step takes a path away from these members.
    FilesUsable {
        members: Vec<HostName>,
        /// What happens to the first of them.
        problem: String,
    },
    /// Never holds: the plan only has it if the run does this harm.
    Harmless { harm: Harm },
    /// This machine may make every call: authentication is off, or it is logged in as a user with
    /// the role `root`.
    AccessGranted { members: Vec<HostName> },
    /// runbook works as root on these hosts. The plan only has it if the run would fail otherwise.
    RunsAsRoot {
        hosts: Vec<HostName>,
        /// What the user can't do on the first of them, as in "create the user etcd".
        problem: String,
    },
    /// The run replaces no file that runbook didn't write.
    ForeignFilesKept {
        /// The files that the run replaces.
        files: Vec<ReplacedFile>,
    },
    /// Every data directory was restored from this snapshot (according to its receipt), or its
    /// member joined later, and the cluster has the predicted id.
    RestoredFrom {
        members: Vec<HostName>,
        /// Path on the control host.
        path: String,
    },
    /// etcd and the named tools are on every host.
    ToolsPresent {
        members: Vec<HostName>,
        /// Tool names.
        tools: Vec<String>,
    },
    /// At least one of the members answers.
    AnyServing { members: Vec<HostName> },
    /// Every member that answers is at least at this revision.
    RevisionAtLeast { members: Vec<HostName>, revision: i64 },
    /// The certificates of the members and of this machine stay valid for this long.
    CertsValid { members: Vec<HostName>, within_s: u64 },
    /// The cluster is healthy, or known to be unhealthy only because certificates expired.
    CertsRenewable { members: Vec<HostName> },
    /// No certificate has expired, and this machine has the ones that the members will ask for.
    CertificatesUsable { members: Vec<HostName> },
    /// Every member serves its certificate from the control host.
    CertificatesServed { members: Vec<HostName> },
    /// No test shows that a running member would fail at its next start.
    Restartable { members: Vec<HostName> },
    /// Every listed member is a healthy voter that is up to date; no alarm, no leftover learner.
    MembershipSettled {
        /// All members in the inventory.
        members: Vec<HostName>,
        /// The ones that are just being added, promoted or removed: they aren't checked.
        joining: Vec<HostName>,
    },
    /// Quorum survives removing these members one after the other.
    RemovalSafe {
        /// All members.
        members: Vec<HostName>,
        /// The ones about to be removed.
        leaving: Vec<HostName>,
    },
    /// None of these hosts has a member in the cluster.
    AllUnlisted {
        /// The ones about to be added.
        joining: Vec<HostName>,
    },
    /// Every member's data directory holds a member.
    DataPresent { members: Vec<HostName> },
    /// Every member answers, or has a sound database on its disk.
    DataReadable { members: Vec<HostName> },
    /// The data that stays has every write of the data that the run gives up.
    DataKept { stake: Stake },
    /// Every member's database leaves a tenth of its quota free.
    BelowQuota { members: Vec<HostName> },
    /// No member has newer data than the chosen one, in its answer or on its disk.
    FurthestAhead {
        /// All members.
        members: Vec<HostName>,
        /// The one whose data is kept.
        chosen: Vec<HostName>,
    },
    /// The cluster lists exactly these members.
    InventoryMatches { members: Vec<HostName> },
    /// A value that the author or operator chose before the run.
    Chosen {
        /// As given.
        value: bool,
    },
    /// Every member answers and has a leader, whatever alarms are active.
    AllServing { members: Vec<HostName> },
    /// No CORRUPT alarm is active.
    NoCorruption { members: Vec<HostName> },
    /// Every member runs this version.
    VersionRuns {
        members: Vec<HostName>,
        /// Such as `3.5.16`.
        version: String,
    },
    /// Every member runs the same minor version: no upgrade is unfinished.
    SameVersion { members: Vec<HostName> },
    /// The version that `install etcd` puts on these hosts isn't known to damage data.
    NoKnownFaults { members: Vec<HostName> },
    /// The members can be upgraded through these versions, one after the other: etcd supports each
    /// step, and isn't known to damage data.
    Upgradable {
        members: Vec<HostName>,
        #[serde(flatten)]
        path: UpgradePath,
    },
    /// The same, down.
    Downgradable { members: Vec<HostName>, versions: Vec<String> },
    /// No member in the snapshot is also recorded as removed, or these versions don't mind.
    MembersStartable {
        /// On the control host.
        path: String,
        versions: Vec<String>,
    },
    /// This version can read the data of every member.
    DataFits {
        members: Vec<HostName>,
        /// Such as `3.5.16`.
        version: String,
    },
    /// A key written through any member can be read through every other.
    Writable { members: Vec<HostName> },
    /// Every host has what a cluster of this size needs.
    FitsSize { members: Vec<HostName>, size: SizeClass },
    /// Of the disk writes that the run timed, 99% took at most this long.
    FsyncWithin {
        members: Vec<HostName>,
        limit_ms: u64,
        /// The run that measures.
        run: String,
    },
    /// A restore skips revisions, or there are no API servers.
    RevisionBumps {
        members: Vec<HostName>,
        /// Hosts whose API servers watch etcd.
        watchers: Vec<HostName>,
        /// Number of revisions.
        bump: i64,
    },
    /// Each host's program exits with status 0.
    Succeeds { programs: BTreeMap<HostName, Program> },
    /// Every host can reach every other host's peer port over TCP.
    PeersReachable { members: Vec<HostName> },
    /// The round trips between the hosts are short enough for the members' timing.
    LatencyFits { members: Vec<HostName> },
    /// Each API server's `--etcd-servers` has exactly the voters' client URLs, or only that of the
    /// member on its own host.
    EtcdServersMatch {
        /// Hosts of the API servers.
        apis: Vec<HostName>,
        members: Vec<HostName>,
    },
    /// Any condition that is more than one of the other guards.
    Condition { condition: Term },
}

/// The versions of an upgrade.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(from = "StoredUpgradePath")]
#[cfg_attr(test, schemars(!from))]
pub struct UpgradePath {
    /// In order, such as `3.5.16`.
    pub versions: Vec<String>,
    /// The last one.
    version: String,
}

impl From<Vec<String>> for UpgradePath {
    fn from(versions: Vec<String>) -> Self {
        let version = versions.last().cloned().unwrap_or_default();
        Self { versions, version }
    }
}

/// Each of the first two releases wrote only one of the fields.
#[derive(Deserialize)]
struct StoredUpgradePath {
    versions: Option<Vec<String>>,
    version: Option<String>,
}

impl From<StoredUpgradePath> for UpgradePath {
    fn from(stored: StoredUpgradePath) -> Self {
        let only = || Vec::from_iter(stored.version);
        stored.versions.unwrap_or_else(only).into()
    }
}

/// A file that a run replaces.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct ReplacedFile {
    /// Where it is.
    pub host: HostName,
    /// Absolute path.
    pub path: String,
    /// Lines that the new text doesn't have.
    pub lost: Vec<String>,
}

impl Guard {
    /// Leaves out the hosts that a step hasn't worked on: its programs don't run there, and a condition
    /// without `on` isn't about them.
    pub fn skip_programs_on(&mut self, hosts: &[HostName]) {
        self.remove_next_hosts(hosts);
        self.edit_built_ins(|guard, _| {
            if let Guard::Succeeds { programs } = guard {
                programs.retain(|host, _| !hosts.contains(host));
            }
        });
    }

    /// The guard for the hosts that come next: `quorum-safe` checks exactly these. If none of them is a
    /// member, it checks the planned ones, such as the member of a loop's round.
    pub fn for_batch(&self, batch: &[HostName]) -> Guard {
        let mut guard = self.clone();
        guard.edit_next_hosts(|next, _| *next = batch.to_vec());
        guard.edit_built_ins(|guard, _| {
            if let Guard::QuorumSafe { members, stopping } = guard
                && batch.iter().any(|host| members.contains(host))
            {
                *stopping = batch.to_vec();
            }
        });
        guard
    }
}

/// The result of a guard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "verdict", rename_all = "lowercase")]
pub enum Verdict {
    /// It holds; `observed` has the values.
    Holds {
        /// Such as `3 of 3 members healthy, 1 may stop`.
        observed: String,
    },
    /// It doesn't.
    Violated {
        /// What was found instead.
        observed: String,
        /// What to do about it, if there is one clear fix.
        help: Option<String>,
    },
    /// Unknown. Never counts as holds.
    Unknown {
        why: String,
        /// How to find out, if there is one clear fix.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        help: Option<String>,
    },
}

impl Verdict {
    /// Unknown, without a clear fix.
    pub fn unknown(why: impl Into<String>) -> Self {
        Verdict::Unknown { why: why.into(), help: None }
    }

    /// Whether it holds.
    pub const fn holds(&self) -> bool {
        matches!(self, Verdict::Holds { .. })
    }

    /// The verdict of `not GUARD`: unknown stays unknown.
    pub fn negate(self) -> Self {
        match self {
            Verdict::Holds { observed } => Verdict::Violated { observed, help: None },
            Verdict::Violated { observed, .. } => Verdict::Holds { observed },
            unknown @ Verdict::Unknown { .. } => unknown,
        }
    }

    /// The first line of the text; a table may follow.
    pub fn headline(&self) -> &str {
        self.text().lines().next().unwrap_or_default()
    }

    /// The table after the first line, if any.
    pub fn table(&self) -> Option<&str> {
        self.text().split_once('\n').map(|(_, table)| table)
    }

    /// The observed values or the reason.
    pub fn text(&self) -> &str {
        match self {
            Verdict::Holds { observed } | Verdict::Violated { observed, .. } => observed,
            Verdict::Unknown { why, .. } => why,
        }
    }

    /// What to do about a verdict that stops a run, if there is one clear fix.
    pub fn help(&self) -> Option<&str> {
        match self {
            Verdict::Holds { .. } => None,
            Verdict::Violated { help, .. } | Verdict::Unknown { help, .. } => help.as_deref(),
        }
    }
}
