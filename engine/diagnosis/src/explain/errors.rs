//! Common error messages that the diagnosis doesn't need, but that people search for.

#[derive(Debug, PartialEq, Eq)]
pub struct KnownError {
    /// The parts of the messages that are the same in every cluster.
    pub messages: &'static [&'static str],
    pub meaning: &'static str,
    pub advice: &'static str,
}

/// With their headings in the manual.
pub const ERRORS: [(&str, &[KnownError]); 5] = [
    ("Other messages in etcd's log", MEMBERS),
    ("Clients and etcdctl", CLIENTS),
    ("Snapshots and etcdutl", SNAPSHOTS),
    ("TLS", TLS),
    ("k3s and RKE2", DISTRIBUTIONS),
];

/// These accompany many other errors, so they only explain a line that has nothing more specific.
pub const VAGUE_ERRORS: &[KnownError] = &[
    KnownError {
        messages: &["context deadline exceeded", "i/o timeout"],
        meaning: "The client got no response in time. etcdctl also prints this for a wrong endpoint or certificate.",
        advice: "`runbook status` tells these causes apart.",
    },
    KnownError {
        messages: &["connection refused", "no route to host"],
        meaning: "Nothing listens at that address, or the host can't be reached.",
        advice: "`runbook status` shows why the member is down.",
    },
    KnownError {
        messages: &["rejected connection", "transport is closing", "error reading server preface"],
        meaning: "The connection ended before the first request. Usually TLS has failed, or a TCP health check has probed the port.",
        advice: "`runbook status` checks the certificates.",
    },
];

const MEMBERS: &[KnownError] = &[
    KnownError {
        messages: &[
            "member count is unequal",
            "error validating peerURLs",
            "no match found for existing member",
        ],
        meaning: "A joining member's `initial-cluster` differs from the cluster's member list. Usually it wasn't added first, or an old member is still listed.",
        advice: "`runbook repair` removes an unfinished join. `runbook exec scale-up.etcdrb` adds the member with the right settings.",
    },
    KnownError {
        messages: &[
            "cannot fetch cluster info from peer urls",
            "could not retrieve cluster information from the given",
        ],
        meaning: "A joining member can't reach any existing member on its peer port.",
        advice: "`runbook status` shows whether the cluster is down, or the network or a certificate is at fault.",
    },
    KnownError {
        messages: &[
            "couldn't find local name",
            "but missing from --initial-advertise-peer-urls",
            "--initial-cluster has",
        ],
        meaning: "The member's name or peer URL doesn't match its entry in `initial-cluster`.",
        advice: "Make the three settings agree, then run `runbook repair`.",
    },
    KnownError {
        messages: &["conflicting environment variable"],
        meaning: "A setting is given both as a flag and as an environment variable.",
        advice: "`runbook status` shows where. Remove one of the two.",
    },
    KnownError {
        messages: &["failed to publish local member to cluster through raft", "publish error"],
        meaning: "The member has started, but the cluster has no quorum.",
        advice: "`runbook repair` starts the other members, or rebuilds the cluster.",
    },
    KnownError {
        messages: &[
            "prober detected unhealthy status",
            "health check for peer",
            "failed to reach the peer URL",
            "lost TCP streaming connection",
            "peer became inactive",
        ],
        meaning: "The member can't reach one of its peers. The fault is usually on that peer, or in the network.",
        advice: "`runbook status` shows which member is down, and why.",
    },
    KnownError {
        messages: &["is starting a new election", "lost leader"],
        meaning: "The member hasn't heard from a leader. If this repeats, quorum is lost, or the disk or network is too slow.",
        advice: "`runbook status --deep` tests the connections, and searches the logs for slow disks.",
    },
    KnownError {
        messages: &[
            "waiting for ReadIndex response took too long",
            "timed out waiting for read index response",
        ],
        meaning: "No leader has confirmed a read in time. Either quorum is lost, or the leader or the network is slow.",
        advice: "`runbook status` shows whether there is a leader, and `--deep` looks for slow disks.",
    },
    KnownError {
        messages: &[
            "took too long",
            "slow fdatasync",
            "failed to send out heartbeat on time",
            "server is likely overloaded",
            "sending buffer is full",
        ],
        meaning: "The member is slow. The usual causes are a slow or busy disk, too little CPU, and very large requests.",
        advice: "`runbook status --deep` looks for the cause. `runbook exec preflight.etcdrb` measures the disks and the network.",
    },
    KnownError {
        messages: &["prober found high clock drift", "the clock difference against peer"],
        meaning: "The members' clocks differ by more than a second.",
        advice: "`runbook status` shows which clock is wrong. Enable NTP there.",
    },
    KnownError {
        messages: &[
            "snap: snapshot file doesn't exist",
            "wal: snapshot not found",
            "is out of range [lastIndex",
            "invalid database",
            "checksum error",
            "already freed",
        ],
        meaning: "The member's database, Raft snapshot and WAL are corrupt, or don't fit together. This is common after a power failure.",
        advice: "`runbook repair` replaces the member. Without quorum, it recovers the newest data that is left.",
    },
    KnownError {
        messages: &["too many open files"],
        meaning: "etcd has run out of file descriptors.",
        advice: "Raise `LimitNOFILE` in its unit, then run `runbook exec rolling-restart.etcdrb`.",
    },
    KnownError {
        messages: &["CrashLoopBackOff"],
        meaning: "Kubernetes keeps restarting a container that exits. The message doesn't say why.",
        advice: "`runbook status` reads etcd's log and data. For a Helm chart, add `--statefulset NAME`.",
    },
];

const CLIENTS: &[KnownError] = &[
    KnownError {
        messages: &["database space exceeded", "NOSPACE", "etcdserver: no space"],
        meaning: "The database has reached its quota, so etcd rejects writes.",
        advice: "`runbook exec recover-nospace.etcdrb` compacts, defragments and clears the alarm.",
    },
    KnownError {
        messages: &["etcdserver: corrupt cluster", "alarm:CORRUPT"],
        meaning: "etcd has found that the members' data differs, and rejects requests.",
        advice: "`runbook repair` replaces the member that differs from the majority, and clears the alarm.",
    },
    KnownError {
        messages: &["etcdserver: no leader"],
        meaning: "The member has no leader: quorum is lost, or the member is cut off from the others.",
        advice: "`runbook repair` finds the cause, and restores quorum.",
    },
    KnownError {
        messages: &["etcdserver: leader changed"],
        meaning: "An election interrupted the request. One such error is harmless if the client retries.",
        advice: "If it repeats, run `runbook status --deep`.",
    },
    KnownError {
        messages: &["etcdserver: request timed out"],
        meaning: "The cluster didn't commit the request in time, because it has lost quorum or is slow. The request may still take effect.",
        advice: "`runbook status` shows which of the two it is.",
    },
    KnownError {
        messages: &["required revision has been compacted"],
        meaning: "The client asked for history that a compaction has removed. This is expected after a restore.",
        advice: "Let the client list its keys again. `runbook keys` reads old revisions from backups.",
    },
    KnownError {
        messages: &["required revision is a future revision", "Too large resource version"],
        meaning: "The client has seen a later revision than the member has, as after a restore without a revision bump.",
        advice: "Restart the client. If nobody has restored the cluster, run `runbook status`.",
    },
    KnownError {
        messages: &["etcdserver: request is too large"],
        meaning: "The request exceeds `max-request-bytes`, which is 1.5 MiB by default.",
        advice: "Store smaller values, or raise the limit with `runbook exec configure.etcdrb`.",
    },
    KnownError {
        messages: &["etcdserver: too many requests"],
        meaning: "The member receives writes faster than it can apply them.",
        advice: "`runbook status --deep` looks for a slow disk. `runbook keys top` shows the largest prefixes.",
    },
    KnownError {
        messages: &["requested lease not found"],
        meaning: "The lease has expired, was revoked, or was granted after the backup that was restored.",
        advice: "Let the client request a new lease.",
    },
    KnownError {
        messages: &[
            "etcdserver: unhealthy cluster",
            "re-configuration failed due to not enough started members",
        ],
        meaning: "etcd refuses to add or remove a member, because that could cost quorum.",
        advice: "`runbook exec replace.etcdrb` removes the failed member before it adds the new one.",
    },
    KnownError {
        messages: &[
            "Peer URLs already exists",
            "member ID already exist",
            "too many learner members",
        ],
        meaning: "The member list still has an old member at that address, or a learner that was never promoted.",
        advice: "`runbook repair` replaces the old member, or removes the unfinished join.",
    },
    KnownError {
        messages: &[
            "can only promote a learner member which is in sync with leader",
            "rpc not supported for learner",
        ],
        meaning: "The member is still a learner. It serves no writes, and can only be promoted once it has caught up.",
        advice: "`runbook status` shows whether it runs and has caught up.",
    },
    KnownError {
        messages: &["etcdserver: member not found"],
        meaning: "The cluster has no member with this ID. It may have been removed already.",
        advice: "`runbook status` lists the members.",
    },
    KnownError {
        messages: &[
            "user name is empty",
            "authentication failed, invalid user ID or password",
            "invalid auth token",
            "etcdserver: permission denied",
            "auth: permission denied",
        ],
        meaning: "Authentication is enabled, and the client's credentials are missing, wrong or expired, or its user lacks a role.",
        advice: "For runbook, set `etcd_username` to a user with the role `root`.",
    },
];

const SNAPSHOTS: &[KnownError] = &[
    KnownError {
        messages: &["snapshot missing hash but --skip-hash-check=false"],
        meaning: "The file has no checksum. It is a copy of `member/snap/db`, or a truncated snapshot.",
        advice: "`runbook snapshot verify FILE` shows which. `runbook snapshot salvage` makes a snapshot from a data directory, including its WAL.",
    },
    KnownError {
        messages: &[
            "expected sha256",
            "sha256 checksum not found",
            "snapshot file integrity check failed",
        ],
        meaning: "The snapshot is corrupt or incomplete.",
        advice: "Use another backup, or recover its readable keys with `runbook snapshot salvage`.",
    },
    KnownError {
        messages: &["not empty or could not be read"],
        meaning: "The restore's data directory already exists.",
        advice: "`runbook restore` moves the old data away on every member, and keeps it.",
    },
    KnownError {
        messages: &["snapshot must be requested to one selected node"],
        meaning: "`etcdctl snapshot save` takes only one endpoint.",
        advice: "`runbook backup` chooses a member, and verifies the snapshot.",
    },
];

const TLS: &[KnownError] = &[
    KnownError {
        messages: &["certificate has expired or is not yet valid", "expired certificate"],
        meaning: "A certificate has expired, or a clock is wrong.",
        advice: "`runbook status` shows which. `runbook exec rotate-certs.etcdrb` renews the members' certificates.",
    },
    KnownError {
        messages: &["certificate signed by unknown authority", "unknown certificate authority"],
        meaning: "One side doesn't trust the CA that signed the other side's certificate.",
        advice: "Give the client etcd's CA, which differs from Kubernetes' own. `runbook status` compares the members' CAs.",
    },
    KnownError {
        messages: &[
            "bad certificate",
            "certificate required",
            "client didn't provide a certificate",
        ],
        meaning: "One side has rejected the other's certificate, or the client has sent none. The log of the rejecting side has the reason.",
        advice: "`runbook status` checks the members' certificates. Give etcdctl `--cacert`, `--cert` and `--key`.",
    },
    KnownError {
        messages: &[
            "certificate is valid for",
            "doesn't contain any IP SANs",
            "does not match any of DNSNames",
            "certificate relies on legacy Common Name field",
        ],
        meaning: "The certificate doesn't list the name or address that is used.",
        advice: "Add a client-facing name to `etcd_cert_names`, and run `runbook exec rotate-certs.etcdrb -e force=true`.",
    },
    KnownError {
        messages: &["certificate specifies an incompatible key usage"],
        meaning: "The certificate lacks `clientAuth` or `serverAuth`. A peer certificate needs both.",
        advice: "`runbook exec rotate-certs.etcdrb -e force=true` issues new certificates.",
    },
    KnownError {
        messages: &[
            "first record does not look like a TLS handshake",
            "server gave HTTP response to HTTPS client",
        ],
        meaning: "One side uses `http`, and the other `https`.",
        advice: "Correct the scheme in the client's URL. `runbook status` finds members that disagree.",
    },
];

const DISTRIBUTIONS: &[KnownError] = &[
    KnownError {
        messages: &["stalled at RaftAppliedIndex"],
        meaning: "A joining server gets no data from the leader. Often its peer port can't be reached.",
        advice: "`runbook status --deep` tests the connections between the members.",
    },
    KnownError {
        messages: &["bootstrap data already found and encrypted with different token"],
        meaning: "The server's token isn't the one that the data was written with.",
        advice: "Configure the old `server/token`. `runbook repair` compares the token before it advises a restore.",
    },
    KnownError {
        messages: &["cannot perform cluster-reset while server URL is set"],
        meaning: "A reset is refused while the option `server` is configured.",
        advice: "`runbook repair` prints the reset command for this host.",
    },
    KnownError {
        messages: &["duplicate node name found", "not a member of the etcd cluster"],
        meaning: "The member list has this server's old member, or another address for it.",
        advice: "`runbook status` compares the member list with the servers.",
    },
];
