//! When to use each override, and what it risks.

pub struct OverrideEntry {
    pub name: &'static str,
    /// The guards that the advice is about, if a user's runbook could give the name to another one.
    guards: &'static [&'static str],
    pub advice: &'static str,
}

impl OverrideEntry {
    pub fn named(name: &str) -> Option<&'static Self> {
        OVERRIDES.iter().find(|entry| entry.name == name)
    }

    pub fn is_about(&self, guard: &str) -> bool {
        self.guards.is_empty() || self.guards.contains(&guard)
    }
}

pub static OVERRIDES: &[OverrideEntry] = &[
    OverrideEntry {
        name: "attested-dead",
        guards: &["reachable", "quorum-lost", "old-voters-stopped"],
        advice: "Use it if you know that the hosts which are unreachable, or which the inventory \
                 lacks, are permanently off. Writes that only they have are lost. If they are \
                 still running, cut off from everything that the run can reach, you end up with \
                 two clusters. It also lets `recover-majority` stop and rebuild a cluster that is \
                 healthy. With `resume` and `rollback`, a run continues without its unreachable \
                 hosts that have no member.",
    },
    OverrideEntry {
        name: "behind-another",
        guards: &["furthest-ahead"],
        advice: "Use it if you don't trust the data of the member that is furthest ahead. Writes \
                 that your chosen survivor lacks are lost.",
    },
    OverrideEntry {
        name: "blocked-peers",
        guards: &["peers-reachable"],
        advice: "Use it if the peer ports will be open by the time etcd starts. If they stay \
                 blocked, the members can't reach each other, and the run fails.",
    },
    OverrideEntry {
        name: "brief-outage",
        guards: &["quorum-safe", "endpoints-kept"],
        advice: "Use it if the cluster can't spare a member, and a pause is acceptable. Reads and \
                 writes fail while each member is worked on. An API server that reaches no \
                 member afterward fails until you change its `--etcd-servers`.",
    },
    OverrideEntry {
        name: "clock-skew",
        guards: &["clocks-agree"],
        advice: "Use it if a clock is wrong and you can't set it now. A member may reject \
                 certificates as expired or not yet valid.",
    },
    OverrideEntry {
        name: "corrupt-snapshot",
        guards: &["snapshot-uncorrupted"],
        advice: "Use it if your only snapshot was taken during a CORRUPT alarm. If it came from \
                 the corrupt member, every member gets the wrong data.",
    },
    OverrideEntry {
        name: "discard-data",
        guards: &[
            "data-kept",
            "no-backups",
            "authentication-kept",
            "v2-keys-kept",
            "secrets-readable",
        ],
        advice: "Use it if you accept the loss that the refusal describes. The cluster may then \
                 lack writes that it had acknowledged to clients, or require no login.",
    },
    OverrideEntry {
        name: "known-faults",
        guards: &["no-known-faults"],
        advice: "Use it if you need exactly this version of etcd, for example in a test. Its \
                 known faults can corrupt data.",
    },
    OverrideEntry {
        name: "lose-quorum",
        guards: &[],
        advice: "Use it if a shell command or a change has to stop members that can't be spared. The \
                 cluster is down until they run again.",
    },
    OverrideEntry {
        name: "other-cluster",
        guards: &["snapshot-owned"],
        advice: "Use it to copy another cluster's data on purpose, such as production to staging. \
                 This cluster's clients then see that data, including its secrets.",
    },
    OverrideEntry {
        name: "overtaken",
        guards: &[],
        advice: "Use it to resume or undo a run although it was unlocked, or a later run has \
                 changed the cluster. Its plan may take that later work back.",
    },
    OverrideEntry {
        name: "replace-files",
        guards: &["foreign-files-kept", "secrets-readable"],
        advice: "Use it if runbook should take over the files that the refusal lists, which a \
                 person or another tool wrote. Their settings no longer apply, but a copy of \
                 each file is kept.",
    },
    OverrideEntry {
        name: "restart-sick",
        guards: &["cluster-healthy"],
        advice: "Use it if you need the restart while the cluster is unhealthy. Fewer members can \
                 be spared, so one more failure may cost quorum.",
    },
    OverrideEntry {
        name: "restore-over-live",
        guards: &["quorum-lost"],
        advice: "Use it to take a working cluster back to the snapshot. The cluster goes down for \
                 the restore, and loses every write made after the snapshot.",
    },
    OverrideEntry {
        name: "several-clusters",
        guards: &["one-cluster"],
        advice: "Use it if the members belong to different clusters, and a backup of one is \
                 enough. The other clusters' data isn't saved.",
    },
    OverrideEntry {
        name: "stop-hook",
        guards: &["no-stop-hook"],
        advice: "Use it once you have read the pods' `preStop` hook. Some hooks remove the member \
                 from its cluster, which a rollback can't undo.",
    },
    OverrideEntry {
        name: "take-over",
        guards: &[],
        advice: "Use it to continue a run without waiting until its process has been silent for \
                 30 seconds. A process that still works loses the run.",
    },
    OverrideEntry {
        name: "too-small",
        guards: &["disk-free", "fits-size", "fsync-within"],
        advice: "Use it for a test cluster, or if you have checked the hardware yourself. Under \
                 load, members may run out of space or memory, or keep losing their leader.",
    },
    OverrideEntry {
        name: "without-bump",
        guards: &["revision-bumps", "revision-raised"],
        advice: "Use it if the revision can't be bumped, or with `-e bump=0`. Watchers such as \
                 Kubernetes' controllers then use stale data until you restart them.",
    },
    OverrideEntry {
        name: "without-hash",
        guards: &["snapshot-hashed"],
        advice: "Use it if a copy of a member's database file is all that you have. The copy may \
                 be incomplete, or lack the last writes.",
    },
    OverrideEntry {
        name: "without-hooks",
        guards: &[],
        advice: "Use it if a hook can't run, as when its hosts are down. The steps of all hooks \
                 are left out, also those that protect clients.",
    },
    OverrideEntry {
        name: "without-login",
        guards: &["snapshot-grants-access"],
        advice: "Use it if you need the data, but can't log in as any of the snapshot's root \
                 users. The run restores the data, then fails its checks and starts no API \
                 server.",
    },
    OverrideEntry {
        name: "without-setup",
        guards: &[],
        advice: "Use it to roll back although a setup step fails, such as a drain. The work is \
                 undone without that preparation.",
    },
];
