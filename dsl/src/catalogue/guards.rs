//! The guards of the language.

use super::arguments::{
    BOOL, BYTES, DURATION, INT, PATH, PROGRAM, SHA256, TEXT, VERSION, VERSIONS, optional,
    positional,
};
use super::{Argument, ArgumentType};

/// A guard of the language. Each corresponds to one `runbook_model::guard::Guard`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum GuardName {
    /// `reachable(hosts)`
    Reachable,
    /// `quorum-safe(members)`
    QuorumSafe,
    /// `quorum-lost(members)`
    QuorumLost,
    /// `snapshot-verified(path, sha256?)`
    SnapshotVerified,
    /// `snapshot-fits(members, path)`
    SnapshotFits,
    /// `disk-free(hosts, bytes, path?)`
    DiskFree,
    /// `cluster-healthy(members)`
    ClusterHealthy,
    /// `same-hash(members)`
    SameHash,
    /// `all-stopped(members)`
    AllStopped,
    /// `data-dir-empty(members)`
    DataDirEmpty,
    /// `ports-free(members)`
    PortsFree,
    /// `clocks-agree(hosts)`
    ClocksAgree,
    /// `no-alarm(members)`
    NoAlarm,
    /// `cluster-formed(members)`
    ClusterFormed,
    /// `cluster-absent(members)`
    ClusterAbsent,
    /// `installation-matches(members)`
    InstallationMatches,
    /// `restored-from(members, path)`
    RestoredFrom,
    /// `tools-present(members, etcdctl ...)`
    ToolsPresent,
    /// `any-serving(members)`
    AnyServing,
    /// `revision-at-least(members, int)`
    RevisionAtLeast,
    /// `certs-valid(members, duration)`
    CertsValid,
    /// `certs-renewable(members)`
    CertsRenewable,
    /// `certificates-served(members)`
    CertificatesServed,
    /// `restartable(members)`
    Restartable,
    /// `membership-settled(members, leaving?)`
    MembershipSettled,
    /// `removal-safe(members, leaving)`
    RemovalSafe,
    /// `all-unlisted(joining)`
    AllUnlisted,
    /// `data-present(members)`
    DataPresent,
    /// `data-readable(members)`
    DataReadable,
    /// `below-quota(members)`
    BelowQuota,
    /// `furthest-ahead(members, chosen)`
    FurthestAhead,
    /// `inventory-matches(members)`
    InventoryMatches,
    /// `chosen(bool)`
    Chosen,
    /// `changed(title)`
    Changed,
    /// `all-serving(members)`
    AllServing,
    /// `no-corruption(members)`
    NoCorruption,
    /// `version-runs(members, version)`
    VersionRuns,
    /// `same-version(members)`
    SameVersion,
    /// `no-known-faults(members)`
    NoKnownFaults,
    /// `upgradable(members, versions)`
    Upgradable,
    /// `downgradable(members, versions)`
    Downgradable,
    /// `data-fits(members, version)`
    DataFits,
    /// `members-startable(path, versions)`
    MembersStartable,
    /// `writable(members)`
    Writable,
    /// `fits-size(members, size)`
    FitsSize,
    /// `fsync-within(members, duration)`
    FsyncWithin,
    /// `revision-bumps(members, watchers, bump)`
    RevisionBumps,
    /// `peers-reachable(members)`
    PeersReachable,
    /// `latency-fits(members)`
    LatencyFits,
    /// `etcd-servers-match(apis, members)`
    EtcdServersMatch,
    /// `succeeds(hosts, program)`
    Succeeds,
}

/// Where a guard gets its answer, which decides whether it works on pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Asks {
    /// The API of etcd or of Kubernetes is enough.
    Api,
    /// It may need more, which a pod only offers in a run that holds it.
    Host,
}

#[derive(Clone, Copy, Debug)]
pub struct GuardEntry {
    pub guard: GuardName,
    pub name: &'static str,
    pub asks: Asks,
    pub arguments: &'static [Argument],
    /// Completes the sentence "Holds when ...".
    pub doc: &'static str,
    pub example: &'static str,
}

const MEMBERS_ARG: Argument = positional("members", ArgumentType::Target, "the cluster's members");
const HOSTS_ARG: Argument = positional("hosts", ArgumentType::Target, "the hosts");
const PATH_ARG: Argument = positional("path", PATH, "snapshot file on the control node");

const MEMBERS: &[Argument] = &[MEMBERS_ARG];
const HOSTS: &[Argument] = &[HOSTS_ARG];
const SNAPSHOT: &[Argument] =
    &[PATH_ARG, optional(positional("sha256", SHA256, "expected SHA-256 of the whole file"))];
const MEMBERS_SNAPSHOT: &[Argument] = &[MEMBERS_ARG, PATH_ARG];
const DISK: &[Argument] = &[
    HOSTS_ARG,
    positional("bytes", BYTES, "free space required"),
    optional(positional("path", PATH, "absolute path on the hosts")),
];
const QUORUM_SAFE: &[Argument] = &[
    MEMBERS_ARG,
    optional(positional(
        crate::checked::UNLESS_SINGLE,
        ArgumentType::Word(&["unless-single"]),
        "lets the only member of a cluster restart, in an outage",
    )),
];
const TOOLS: &[Argument] = &[
    MEMBERS_ARG,
    positional(
        "tools",
        ArgumentType::Words(&["etcd", "etcdctl", "etcdutl"]),
        "one tool, or a list of tools in brackets",
    ),
];
const REVISION: &[Argument] = &[MEMBERS_ARG, positional("revision", INT, "lowest revision")];
const CERTIFICATES: &[Argument] =
    &[MEMBERS_ARG, positional("within", DURATION, "how long from now")];

const SETTLED: &[Argument] = &[
    MEMBERS_ARG,
    optional(positional(
        "leaving",
        ArgumentType::Target,
        "members about to be removed; they aren't checked",
    )),
];
const REMOVAL: &[Argument] =
    &[MEMBERS_ARG, positional("leaving", ArgumentType::Target, "members to be removed")];

const JOINING: &[Argument] = &[positional("joining", ArgumentType::Target, "members to be added")];
const AHEAD: &[Argument] =
    &[MEMBERS_ARG, positional("chosen", ArgumentType::Target, "the member whose data is kept")];

const TO_VERSION: &[Argument] =
    &[MEMBERS_ARG, positional("version", VERSION, "a version, such as 3.5.16")];
const THROUGH_VERSIONS: &[Argument] = &[
    MEMBERS_ARG,
    positional(
        "versions",
        VERSIONS,
        "a version, or several to install one after the other, as `version-path` lists them",
    ),
];
const STARTABLE: &[Argument] = &[
    positional("path", PATH, "snapshot file on the control node"),
    positional("versions", VERSIONS, "a version, or several"),
];
const SIZE: &[Argument] =
    &[MEMBERS_ARG, positional("size", TEXT, "`small`, `medium`, `large` or `xlarge`")];
const FSYNC: &[Argument] =
    &[MEMBERS_ARG, positional("within", DURATION, "upper limit for the 99th percentile")];
const BUMPS: &[Argument] = &[
    MEMBERS_ARG,
    positional(
        "watchers",
        ArgumentType::Target,
        "hosts whose API servers watch the cluster; can be empty",
    ),
    positional("bump", INT, "number of revisions to skip"),
];
const ETCD_SERVERS: &[Argument] = &[
    positional("apis", ArgumentType::Target, "hosts of the API servers; can be empty"),
    MEMBERS_ARG,
];
const CHOICE: &[Argument] = &[positional("value", BOOL, "an expression without guards")];

const fn entry(
    guard: GuardName,
    name: &'static str,
    asks: Asks,
    arguments: &'static [Argument],
    doc: &'static str,
    example: &'static str,
) -> GuardEntry {
    GuardEntry { guard, name, asks, arguments, doc, example }
}

/// All guards, in the order of docs/reference/catalogue.md.
pub static GUARDS: &[GuardEntry] = &[
    entry(
        GuardName::Reachable,
        "reachable",
        Asks::Api,
        HOSTS,
        "runbook can log in to every host and query it. Whether it has the privileges that the run needs is checked by `runs-as-root`",
        "require reachable(members)",
    ),
    entry(
        GuardName::QuorumSafe,
        "quorum-safe",
        Asks::Api,
        QUORUM_SAFE,
        "the cluster keeps quorum while the hosts that the step works on at the same time are stopped. With `unless-single` in a step's `require`, a cluster of one member gets an outage instead, which the run asks for",
        "require quorum-safe(members)",
    ),
    entry(
        GuardName::QuorumLost,
        "quorum-lost",
        Asks::Host,
        MEMBERS,
        "so many members have provably failed that the rest can't form a quorum. A member that doesn't respond, or that runs without a leader, doesn't count as failed",
        "require quorum-lost(members)",
    ),
    entry(
        GuardName::SnapshotVerified,
        "snapshot-verified",
        Asks::Host,
        SNAPSHOT,
        "the snapshot file is intact (size, trailing hash, b-tree) and matches the expected SHA-256, if given",
        "require snapshot-verified(snapshot, sha256)",
    ),
    entry(
        GuardName::SnapshotFits,
        "snapshot-fits",
        Asks::Host,
        MEMBERS_SNAPSHOT,
        "every member's etcd version can read the snapshot, and its host has a tool to restore it",
        "require snapshot-fits(members, snapshot)",
    ),
    entry(
        GuardName::DiskFree,
        "disk-free",
        Asks::Host,
        DISK,
        "every host has this much free space at the path (default: the member's data directory)",
        "require disk-free(members, 3 * snap.size)",
    ),
    entry(
        GuardName::ClusterHealthy,
        "cluster-healthy",
        Asks::Api,
        MEMBERS,
        "every member is serving, all agree on cluster ID, membership and leader, and no alarm is active",
        "ensure cluster-healthy(members) within 1m",
    ),
    entry(
        GuardName::SameHash,
        "same-hash",
        Asks::Api,
        MEMBERS,
        "all members report the same hash of their keys at the same revision",
        "ensure same-hash(members) within 1m",
    ),
    entry(
        GuardName::AllStopped,
        "all-stopped",
        Asks::Host,
        MEMBERS,
        "on every host, no etcd process is running, nothing listens on its ports, and its unit is inactive. A host that can't be checked doesn't count as stopped",
        "require all-stopped(members)",
    ),
    entry(
        GuardName::DataDirEmpty,
        "data-dir-empty",
        Asks::Host,
        MEMBERS,
        "every member's data directory is missing or empty",
        "require data-dir-empty(members)",
    ),
    entry(
        GuardName::PortsFree,
        "ports-free",
        Asks::Host,
        MEMBERS,
        "the client and peer ports on every host are free, or used by the member itself",
        "require ports-free(members)",
    ),
    entry(
        GuardName::ClocksAgree,
        "clocks-agree",
        Asks::Host,
        HOSTS,
        "the clocks of the hosts and of the control node are within one second of each other",
        "require clocks-agree(members)",
    ),
    entry(
        GuardName::NoAlarm,
        "no-alarm",
        Asks::Api,
        MEMBERS,
        "no member has an alarm",
        "require no-alarm(members)",
    ),
    entry(
        GuardName::ClusterFormed,
        "cluster-formed",
        Asks::Host,
        MEMBERS,
        "the members run as one formed cluster that matches the inventory",
        "step \"Bootstrap\" on members when not cluster-formed(members) { ... }",
    ),
    entry(
        GuardName::ClusterAbsent,
        "cluster-absent",
        Asks::Host,
        MEMBERS,
        "none of the hosts runs a member, has etcd data, or belongs to a working cluster",
        "require cluster-absent(members)",
    ),
    entry(
        GuardName::InstallationMatches,
        "installation-matches",
        Asks::Host,
        MEMBERS,
        "etcd on every host is set up as the inventory describes: name, client address, directories, user, unit, environment file. Every run that changes a member's host checks this first",
        "require installation-matches(members)",
    ),
    entry(
        GuardName::RestoredFrom,
        "restored-from",
        Asks::Host,
        MEMBERS_SNAPSHOT,
        "the cluster runs with the ID that was computed for this restore, and every member was either restored from this snapshot or joined later",
        "done when restored-from(members, snapshot)",
    ),
    entry(
        GuardName::ToolsPresent,
        "tools-present",
        Asks::Host,
        TOOLS,
        "etcd and the given tools are installed on every host",
        "require tools-present(members, [etcdctl, etcdutl])",
    ),
    entry(
        GuardName::AnyServing,
        "any-serving",
        Asks::Api,
        MEMBERS,
        "at least one member is serving",
        "require any-serving(members)",
    ),
    entry(
        GuardName::RevisionAtLeast,
        "revision-at-least",
        Asks::Api,
        REVISION,
        "every serving member has reached this revision",
        "ensure revision-at-least(members, snap.revision)",
    ),
    entry(
        GuardName::CertsValid,
        "certs-valid",
        Asks::Api,
        CERTIFICATES,
        "the certificates of the members and of the control node stay valid for at least this long, and keep no member from a leader",
        "require certs-valid(members, 720h)",
    ),
    entry(
        GuardName::CertsRenewable,
        "certs-renewable",
        Asks::Host,
        MEMBERS,
        "the cluster is healthy and matches the inventory, or expired or refused certificates are the only known reason why not",
        "require certs-renewable(members)",
    ),
    entry(
        GuardName::CertificatesServed,
        "certificates-served",
        Asks::Host,
        MEMBERS,
        "every member serves the certificate that the control node has for it (compared by serial number)",
        "ensure certificates-served(members) within 1m",
    ),
    entry(
        GuardName::Restartable,
        "restartable",
        Asks::Api,
        MEMBERS,
        "no test shows that a running member would fail at its next start; after `ensure`, defects from before the run don't count",
        "ensure restartable(members) within 10s",
    ),
    entry(
        GuardName::MembershipSettled,
        "membership-settled",
        Asks::Api,
        SETTLED,
        "every member of the cluster is in the inventory, is a started voter or a declared learner, is serving, and has caught up; there are no alarms",
        "require membership-settled(members)",
    ),
    entry(
        GuardName::RemovalSafe,
        "removal-safe",
        Asks::Host,
        REMOVAL,
        "the cluster keeps quorum throughout while the leaving members are removed one at a time",
        "require removal-safe(members, leaving)",
    ),
    entry(
        GuardName::AllUnlisted,
        "all-unlisted",
        Asks::Api,
        JOINING,
        "none of these hosts is a member of the cluster yet",
        "require all-unlisted(joining)",
    ),
    entry(
        GuardName::DataPresent,
        "data-present",
        Asks::Host,
        MEMBERS,
        "every member's data directory holds a member",
        "require data-present(members)",
    ),
    entry(
        GuardName::DataReadable,
        "data-readable",
        Asks::Host,
        MEMBERS,
        "every member responds, or the cluster has no quorum and the member has an intact database on its disk. The database is copied to the control node to check that",
        "require data-readable(members)",
    ),
    entry(
        GuardName::BelowQuota,
        "below-quota",
        Asks::Api,
        MEMBERS,
        "every member's database leaves a tenth of its quota free",
        "ensure below-quota(members)",
    ),
    entry(
        GuardName::FurthestAhead,
        "furthest-ahead",
        Asks::Host,
        AHEAD,
        "no member has newer data than the chosen one: without quorum, their disks are read, too. Writes that only an unreachable member has are still lost",
        "require furthest-ahead(members, chosen)",
    ),
    entry(
        GuardName::InventoryMatches,
        "inventory-matches",
        Asks::Api,
        MEMBERS,
        "the cluster has exactly the members that are in the inventory",
        "require inventory-matches(members)",
    ),
    entry(
        GuardName::Chosen,
        "chosen",
        Asks::Host,
        CHOICE,
        "the value is true when the plan is made. Without `chosen`, a condition reads its values again at each check",
        "warn chosen(bump > 0)",
    ),
    entry(
        GuardName::Changed,
        "changed",
        Asks::Api,
        &[positional("step", TEXT, "the title of an earlier step")],
        "the plan shows a change, or a possible one, for that step on any host. Only for a step's `when`. Within one step, write `if changed` after `service`, `shell` or `reboot`",
        "step \"Restart the readers\" on members when changed(\"Seed the key\") { ... }",
    ),
    entry(
        GuardName::AllServing,
        "all-serving",
        Asks::Api,
        MEMBERS,
        "every member is serving and has a leader; alarms are ignored",
        "ensure all-serving(members) within 1m",
    ),
    entry(
        GuardName::NoCorruption,
        "no-corruption",
        Asks::Api,
        MEMBERS,
        "no member has a CORRUPT alarm",
        "require no-corruption(members)",
    ),
    entry(
        GuardName::VersionRuns,
        "version-runs",
        Asks::Api,
        TO_VERSION,
        "every member runs this version of etcd",
        "ensure version-runs(members, version) within 1m",
    ),
    entry(
        GuardName::SameVersion,
        "same-version",
        Asks::Api,
        MEMBERS,
        "all serving members run the same minor version of etcd, their data is of that version, and no downgrade is enabled: no change of versions is half finished",
        "require same-version(members)",
    ),
    entry(
        GuardName::NoKnownFaults,
        "no-known-faults",
        Asks::Host,
        MEMBERS,
        "the version of etcd that `install etcd` puts on these hosts isn't known to damage data",
        "require no-known-faults(members)",
    ),
    entry(
        GuardName::Upgradable,
        "upgradable",
        Asks::Host,
        THROUGH_VERSIONS,
        "the members can be upgraded through these versions: etcd supports each step, knows the members' settings, and isn't known to damage data, and no other change of versions is unfinished",
        "require upgradable(members, version)",
    ),
    entry(
        GuardName::Downgradable,
        "downgradable",
        Asks::Host,
        THROUGH_VERSIONS,
        "the members can be downgraded through these versions: etcd supports each step, knows the members' settings, and isn't known to damage data",
        "require downgradable(members, version)",
    ),
    entry(
        GuardName::DataFits,
        "data-fits",
        Asks::Host,
        TO_VERSION,
        "this version of etcd can read the data of every member; for an older minor version, `enable-downgrade` converts it",
        "ensure data-fits(members, version) within 1m",
    ),
    entry(
        GuardName::MembersStartable,
        "members-startable",
        Asks::Host,
        STARTABLE,
        "these versions of etcd can start every member in the snapshot. From 3.6 on, etcd doesn't start members that are also recorded as removed, which 3.5 sometimes does by mistake",
        "ensure members-startable(to, version)",
    ),
    entry(
        GuardName::Writable,
        "writable",
        Asks::Api,
        MEMBERS,
        "a test key written through one member can be read through every other member; the key is deleted afterwards",
        "ensure writable(members) within 30s",
    ),
    entry(
        GuardName::FitsSize,
        "fits-size",
        Asks::Host,
        SIZE,
        "every host has enough cores, memory, disk and network for a cluster of this size. If something can't be determined, the guard fails",
        "require fits-size(members, \"small\")",
    ),
    entry(
        GuardName::FsyncWithin,
        "fsync-within",
        Asks::Host,
        FSYNC,
        "on every host, the 99th percentile of the fsync times that `measure-disk` measured in this run is within this limit",
        "require fsync-within(members, 10ms)",
    ),
    entry(
        GuardName::RevisionBumps,
        "revision-bumps",
        Asks::Host,
        BUMPS,
        "`bump` is positive, so that watchers notice the restore, or there are no watchers",
        "require revision-bumps(members, members, bump)",
    ),
    entry(
        GuardName::PeersReachable,
        "peers-reachable",
        Asks::Host,
        MEMBERS,
        "every host can reach the peer port of every other host over TCP, even if etcd isn't listening yet. A firewall that sends resets looks like a closed port, and passes",
        "require peers-reachable(members)",
    ),
    entry(
        GuardName::LatencyFits,
        "latency-fits",
        Asks::Host,
        MEMBERS,
        "a round trip between any two hosts takes at most one `heartbeat-interval`, and a tenth of `election-timeout`",
        "warn latency-fits(members)",
    ),
    entry(
        GuardName::EtcdServersMatch,
        "etcd-servers-match",
        Asks::Host,
        ETCD_SERVERS,
        "each API server's `--etcd-servers` lists exactly the client URLs of the cluster's voters, or only that of the member on its own host",
        "warn etcd-servers-match(members, members)",
    ),
    entry(
        GuardName::Succeeds,
        "succeeds",
        Asks::Host,
        &[HOSTS_ARG, PROGRAM],
        "the program exits with status 0 on every host, within 10 seconds. It must not change anything. With status 126 or 127, the result is unknown. In a step's `ensure`, hosts whose turn hasn't come are left out",
        "ensure succeeds(members, \"curl -fs localhost:8080/healthz\") within 30s",
    ),
];

impl GuardName {
    pub fn entry(self) -> &'static GuardEntry {
        // INVARIANT: a test checks that every guard has an entry.
        GUARDS.iter().find(|e| e.guard == self).unwrap_or(&GUARDS[0])
    }

    /// Whether its first argument can be omitted. With a second set of hosts that it needs, a reader
    /// couldn't tell which one is missing.
    pub fn may_omit_hosts(self) -> bool {
        let is_hosts =
            |argument: &&Argument| argument.ty == ArgumentType::Target && !argument.optional;
        let arguments = self.entry().arguments;
        matches!(arguments[0].name, "members" | "hosts")
            && arguments.iter().filter(is_hosts).count() == 1
    }

    /// As written in a runbook.
    pub fn as_str(self) -> &'static str {
        self.entry().name
    }

    /// The guard of this name.
    pub fn parse(name: &str) -> Option<Self> {
        GUARDS.iter().find(|e| e.name == name).map(|e| e.guard)
    }
}
