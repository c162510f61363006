//! When to use each override of the shipped runbooks, and what it risks.

/// The advice for an override of this guard. Users' runbooks may give the same name to another
/// guard, so the name alone isn't enough.
pub(super) fn advice(name: &str, guard: &str) -> Option<&'static str> {
    Some(match (name, guard) {
        ("attested-dead", "reachable" | "quorum-lost") => {
            "Use it if you know that the unreachable hosts are permanently off. Writes that only \
             they have are lost. If they are still running, you may end up with two clusters."
        }
        ("behind-another", "furthest-ahead") => {
            "Use it if you don't trust the data of the member that is furthest ahead. Writes that \
             your chosen survivor lacks are lost."
        }
        ("blocked-peers", "peers-reachable") => {
            "Use it if the peer ports will be open by the time etcd starts. If they stay blocked, \
             the members can't reach each other, and the run fails."
        }
        ("brief-outage", "quorum-safe") => {
            "Use it if the cluster can't spare a member, and a pause is acceptable. Reads and \
             writes fail while each member is worked on."
        }
        ("clock-skew", "clocks-agree") => {
            "Use it if a clock is wrong and you can't set it now. A member may reject \
             certificates as expired or not yet valid."
        }
        ("corrupt-snapshot", "snapshot-uncorrupted") => {
            "Use it if your only snapshot was taken during a CORRUPT alarm. If it came from the \
             damaged member, every member gets the wrong data."
        }
        ("discard-data", "data-kept") => {
            "Use it if you accept the loss that the refusal describes. The cluster may then lack \
             writes that it had confirmed to clients."
        }
        ("known-faults", "no-known-faults") => {
            "Use it if you need exactly this version of etcd, for example in a test. Its known \
             faults can damage data."
        }
        ("other-cluster", "snapshot-owned") => {
            "Use it to copy another cluster's data on purpose, such as production to staging. \
             This cluster's clients then see that data, including its secrets."
        }
        ("replace-files", "foreign-files-kept") => {
            "Use it if runbook should take over files that a person or another tool wrote. Their \
             settings no longer apply, but a copy of each file is kept."
        }
        ("restart-sick", "cluster-healthy") => {
            "Use it if you need the restart while the cluster is unhealthy. Fewer members can be \
             spared, so one more failure may cost quorum."
        }
        ("restore-over-live", "quorum-lost") => {
            "Use it to take a working cluster back to the snapshot. The cluster goes down for \
             the restore, and loses every write made after the snapshot."
        }
        ("several-clusters", "one-cluster") => {
            "Use it if the members belong to different clusters, and a backup of one is enough. \
             The other clusters' data isn't saved."
        }
        ("stop-hook", "no-stop-hook") => {
            "Use it once you have read the pods' `preStop` hook. Some hooks remove the member \
             from its cluster, which a rollback can't undo."
        }
        ("too-small", "disk-free" | "fits-size" | "fsync-within") => {
            "Use it for a test cluster, or if you have checked the hardware yourself. Under load, \
             members may run out of space or memory, or keep losing their leader."
        }
        ("without-bump", "revision-bumps") => {
            "Use it if the revision can't be bumped, as with an old etcd. Watchers such as \
             Kubernetes' controllers then use stale data until you restart them."
        }
        ("without-hash", "snapshot-hashed") => {
            "Use it if a copy of a member's database file is all that you have. The copy may be \
             incomplete, or lack the last writes."
        }
        ("without-login", "snapshot-grants-access") => {
            "Use it if you need the data, but can't log in as any of the snapshot's root users. \
             The run restores the data, then fails its checks and starts no API server."
        }
        _ => return None,
    })
}
