//! What each finding means. The manual's tables are generated from these.

use crate::Cause;

/// A cause, its meaning, and its remedy while the cluster has quorum. A bare name is a runbook.
pub const FINDINGS: &[(Cause, &str, &str)] = &[
    (
        Cause::Stopped,
        "The member is down, and nothing suggests that it would fail to start.",
        "`start`",
    ),
    (
        Cause::WrongOwner,
        "The member's data isn't owned by etcd's user.",
        "`start` with `chown=true`",
    ),
    (
        Cause::DamagedLog,
        "The member's WAL is corrupt or missing, or doesn't belong to its database. If the WAL has lost its end, the member may serve reads while all writes time out.",
        "`replace`; `recover-majority` if the database has entries that no WAL has",
    ),
    (
        Cause::DamagedDatabase,
        "The member's database is corrupt or missing, or doesn't belong to its WAL.",
        "`replace`",
    ),
    (
        Cause::OutdatedData,
        "The member lacks writes that it had acknowledged. Its data was lost, or reverted to an old disk image.",
        "`replace`",
    ),
    (
        Cause::NoData,
        "The member has lost its data directory, but the cluster still lists it.",
        "`replace`",
    ),
    (
        Cause::Removed,
        "The member was removed from the cluster, but still has its old data directory.",
        "`replace`",
    ),
    (
        Cause::OtherCluster,
        "The member's data directory belongs to another cluster than its peers' data.",
        "`replace`",
    ),
    (Cause::RestoredAlone, "Someone restored the member as a separate cluster.", "`replace`"),
    (
        Cause::ManifestMoved,
        "The static pod manifest of an API server, controller manager or scheduler was moved away.",
        "`start`",
    ),
    (
        Cause::LeftDisabled,
        "The member is serving, but won't start at boot: a run has disabled it, and stopped halfway.",
        "`start`",
    ),
    (
        Cause::UnusedCopy,
        "Data found on a host, such as `/var/lib/etcd.bak`, has writes that the members lack. This is only a warning if the members have data of their own.",
        "`recover-majority`",
    ),
    (
        Cause::StartedByHand,
        "etcd is running, but wasn't started by its unit or static pod.",
        "end that process, then `start`",
    ),
    (Cause::NotSetUp, "The host has etcd data, but no unit or configuration.", "`replace`"),
    (
        Cause::UniqueData,
        "The member has writes that the working cluster lacks.",
        "you choose which data to keep",
    ),
    (
        Cause::NotMounted,
        "The member's data volume is defined in fstab or a mount unit, but isn't mounted. Or its pod or container doesn't mount the data where etcd looks for it, so etcd starts empty.",
        "mount the volume, then `start`",
    ),
    (
        Cause::DataDiffers,
        "The member's data is inconsistent with the other members.",
        "`replace`; if no majority agrees, you choose which data to keep",
    ),
    (
        Cause::AddressChanged,
        "The member's address has changed, on its host or in the member list.",
        "`replace` or `member-update`",
    ),
    (
        Cause::UnfinishedJoin,
        "The member was added but never started, or is still a learner although `etcd_learner` isn't set.",
        "`scale-down`; `replace` on pods",
    ),
    (Cause::NoVote, "The member is listed as a voter, but has no vote.", "`replace`"),
    (
        Cause::NotAMember,
        "The host is in the inventory, but not in the cluster. This includes a k3s server that uses SQLite.",
        "`scale-up`",
    ),
    (Cause::Corrupt, "The CORRUPT alarm is active.", "`recover-corrupt`, once all hashes agree"),
    (
        Cause::Nospace,
        "The NOSPACE alarm is active: the database has reached its quota, and etcd rejects writes.",
        "`recover-nospace`, or `set-quota`",
    ),
    (Cause::NearQuota, "The database is above 80% of its quota.", "`maintain`, or `set-quota`"),
    (Cause::CertificateExpired, "A member's certificate or the CA has expired.", "`rotate-certs`"),
    (
        Cause::BehindBackup,
        "A backup has data that the cluster has lost, or that has become corrupt.",
        "`restore`, with an override",
    ),
    (
        Cause::WaitsForQuorum,
        "The member is running, but too few other members are running.",
        "repair the other members",
    ),
    (
        Cause::NoLeader,
        "Enough members are running, but they can't elect a leader.",
        "fix the other findings",
    ),
    (
        Cause::CannotServe,
        "The member has a leader, but a linearizable read timed out twice.",
        "check the member's disk and network",
    ),
    (
        Cause::PeerRefused,
        "Peers reject a certificate, only one side uses TLS, or peers connect to a wrong address.",
        "`rotate-certs`; `replace` if the member trusts another CA; otherwise correct the peer URL or TLS settings",
    ),
    (
        Cause::Paused,
        "The etcd process is frozen by a signal or by its cgroup.",
        "continue or thaw the process",
    ),
    (
        Cause::FewFiles,
        "The member doesn't respond, and has run out of file descriptors.",
        "raise etcd's limit on open files",
    ),
    (
        Cause::Killed,
        "A signal or a liveness probe keeps killing etcd.",
        "remove what kills etcd, then `start`",
    ),
    (Cause::LowMemory, "The OOM killer keeps killing etcd.", "give etcd more memory, then `start`"),
    (Cause::UnitFails, "systemd fails before it can run etcd.", "correct the unit, then `start`"),
    (
        Cause::PodFails,
        "The kubelet fails before it can run etcd.",
        "correct the pod's manifest, image or volumes",
    ),
    (
        Cause::UnfinishedRollout,
        "Only pods with a StatefulSet's new template fail. As a warning: a rollout is about to restart pods.",
        "roll the StatefulSet back, and delete the failing pod",
    ),
    (
        Cause::DiskFull,
        "The member's disk has less than 128 MiB free, or no free inodes.",
        "free space, then `start`",
    ),
    (
        Cause::DiskFault,
        "The member's disk or file system is read-only or failing.",
        "repair or replace the disk",
    ),
    (
        Cause::SlowDisk,
        "Three fsyncs within 10 minutes took over a second each.",
        "reduce other load on the disk, or `move-data` to a faster one",
    ),
    (
        Cause::CutOff,
        "The member can't connect to a peer, as in a network partition.",
        "open the peer port between the members",
    ),
    (
        Cause::UnstableLeader,
        "There were six leader elections within 10 minutes.",
        "check the members' disks and network",
    ),
    (
        Cause::KubeletStopped,
        "The kubelet is stopped or keeps failing, or the kubelet or the container runtime is paused.",
        "start or repair the kubelet",
    ),
    (
        Cause::ClockSkew,
        "The host's clock is off by more than a second.",
        "set the clock, and enable NTP",
    ),
    (
        Cause::HostUnreachable,
        "The host is unreachable from the control node.",
        "bring the host back; `scale-down` if it is gone for good",
    ),
    (
        Cause::NoAnswer,
        "The member doesn't respond to the control node, and its host doesn't show why.",
        "check the member's address, the firewall and your client certificate",
    ),
    (
        Cause::PortTaken,
        "Another process listens on one of etcd's ports.",
        "stop the other process, then `start`",
    ),
    (
        Cause::DataLocked,
        "Another process, such as a second etcd, has locked the member's database or WAL. etcd also logs this if a database is slow to open.",
        "end the other process",
    ),
    (
        Cause::NoPermission,
        "etcd's user isn't allowed to open a file or directory that etcd needs.",
        "correct the owner or mode, then `start`",
    ),
    (
        Cause::BadSetting,
        "etcd exits at startup because a setting is unknown or invalid.",
        "correct the setting, then `start`",
    ),
    (
        Cause::OldBinary,
        "etcd exits at startup because a newer version has written its data.",
        "install the newer version again, then `start`; `downgrade` downgrades safely",
    ),
    (
        Cause::Crashes,
        "The member's last start failed, for a reason that `runbook` doesn't recognize, or that may be gone. The finding quotes etcd's log.",
        "`start`; `replace` if that fails on the member's data",
    ),
    (
        Cause::DangerousSetting,
        "A setting such as `force-new-cluster` would do harm at the member's next start.",
        "remove the setting",
    ),
    (
        Cause::NotInInventory,
        "A member matches no host in the inventory. This isn't reported with `--limit`.",
        "add the member's host to the inventory, or remove the member with `scale-down.etcdrb` if its machine is gone",
    ),
    (
        Cause::ListedTwice,
        "Two hosts of the inventory are the same machine, with the same data directory. No other finding is reported, because the member would count twice.",
        "remove one of the two from the inventory",
    ),
    (
        Cause::Locked,
        "A run holds the cluster's lock.",
        "wait, or use `runbook resume`, `rollback` or `unlock`",
    ),
    (
        Cause::SplitBrain,
        "The member serves, but members of another cluster keep calling it. Clients may be writing to both clusters.",
        "compare both sides with `runbook status`, and choose which data to keep",
    ),
];

/// What a cause means for a member that still serves.
pub const WARNINGS: &[(Cause, &str)] = &[
    (
        Cause::Slow,
        "Three reads in a row took over 150 ms, over 100 proposals are pending, or over 1,000 entries are waiting to be applied.",
    ),
    (
        Cause::SlowDisk,
        "While `status` was running, an fsync took over 0.5 s, or a commit took over 0.25 s.",
    ),
    (Cause::UnstableLeader, "The leader changed more than three times within 10 minutes."),
    (Cause::FewFiles, "etcd uses over 80% of its file descriptors."),
    (Cause::LowMemory, "etcd uses over 80% of its host's memory."),
    (Cause::ManyLeases, "The member has over 100,000 more leases than when it started."),
    (
        Cause::Restarted,
        "etcd failed within the last 10 minutes, and systemd or the kubelet restarted it. Or someone started a container that a run had stopped.",
    ),
    (
        Cause::ClientPortClosed,
        "Neither the control node nor the other members' hosts can connect to the member's client port. `runbook` reaches it through SSH, but your clients may be blocked.",
    ),
    (Cause::NotRestartable, "The member is serving, but may not survive a restart."),
    (
        Cause::WrongMemberList,
        "The member is serving, but the other members contradict its member list.",
    ),
    (Cause::DataNotPersistent, "The member's data would be lost with its container."),
    (Cause::PeerRefused, "A connection between two members is broken, but etcd works around it."),
    (
        Cause::SplitBrain,
        "A single peer of another cluster keeps calling a healthy cluster of three or more members.",
    ),
    (
        Cause::ApiServerCertificate,
        "The certificate with which Kubernetes' API server connects to etcd has expired. `repair` prints the command that renews it, or names the tool that does.",
    ),
];
