//! The guards that the planner adds because of what a run does. Runbooks can't use them, but plans
//! and refusals name them.

#[derive(Clone, Copy, Debug)]
pub struct ImpliedGuardEntry {
    pub name: &'static str,
    /// Completes the sentence "Holds when ...".
    pub doc: &'static str,
    /// The name for `--override`, if the guard can be overridden.
    pub override_name: Option<&'static str>,
}

pub static IMPLIED_GUARDS: &[ImpliedGuardEntry] = &[
    ImpliedGuardEntry {
        name: "access-granted",
        doc: "authentication is off, or the control node is logged in as an etcd user with the role `root`",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "authentication-kept",
        doc: "a restore doesn't turn authentication off, or leave it off although the inventory logs in",
        override_name: Some("discard-data"),
    },
    ImpliedGuardEntry {
        name: "certificates-usable",
        doc: "no certificate of the members has expired, and the control node has a client certificate for them",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "data-kept",
        doc: "the data that stays has every write of the data that the run gives up",
        override_name: Some("discard-data"),
    },
    ImpliedGuardEntry {
        name: "definition-kept",
        doc: "the run changes no image, setting or certificate of a member in a container or a pod",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "endpoints-kept",
        doc: "every API server whose own host stays still reaches a member at its `--etcd-servers`",
        override_name: Some("brief-outage"),
    },
    ImpliedGuardEntry {
        name: "files-usable",
        doc: "the run neither removes a certificate or key of a running member, nor locks etcd's user out of a path that it needs",
        override_name: Some("lose-quorum"),
    },
    ImpliedGuardEntry {
        name: "foreign-files-kept",
        doc: "the run replaces no file that runbook didn't write",
        override_name: Some("replace-files"),
    },
    ImpliedGuardEntry {
        name: "last-check",
        doc: "the members themselves show that a new cluster won't split a working one, and a majority of the voters reports the member list on which a removal is based",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "no-backups",
        doc: "the backup store has no backup of a cluster that the run starts empty",
        override_name: Some("discard-data"),
    },
    ImpliedGuardEntry {
        name: "no-stop-hook",
        doc: "no pod that the run stops has an unknown `preStop` hook",
        override_name: Some("stop-hook"),
    },
    ImpliedGuardEntry {
        name: "nothing-pending",
        doc: "no reboot of the hosts and no restart of their members is scheduled or under way",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "old-voters-stopped",
        doc: "a run that starts a new cluster stops every voter of the old one that isn't known to be down, whether or not the inventory lists it",
        override_name: Some("attested-dead"),
    },
    ImpliedGuardEntry {
        name: "one-cluster",
        doc: "all members that respond have the same cluster ID",
        override_name: Some("several-clusters"),
    },
    ImpliedGuardEntry {
        name: "revision-raised",
        doc: "a restore can make its `bump`: the host's tool supports that, or the run uploads the snapshot",
        override_name: Some("without-bump"),
    },
    ImpliedGuardEntry {
        name: "room-to-defragment",
        doc: "every member has free space for a second database file",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "runs-as-root",
        doc: "the run works as root wherever the run needs that: to create a user, to change packages, to write where the login's user can't, or to change units on a host without polkit",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "safe-to-restart",
        doc: "nothing on the hosts would do harm when a member stops or starts, or keep it from starting",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "snapshot-grants-access",
        doc: "the snapshot has authentication off, or the control node can log in as one of its users with the role `root`",
        override_name: Some("without-login"),
    },
    ImpliedGuardEntry {
        name: "snapshot-hashed",
        doc: "the snapshot ends with its SHA-256, which a copied database file doesn't",
        override_name: Some("without-hash"),
    },
    ImpliedGuardEntry {
        name: "snapshot-owned",
        doc: "nothing shows that the backup is of another cluster",
        override_name: Some("other-cluster"),
    },
    ImpliedGuardEntry {
        name: "snapshot-uncorrupted",
        doc: "the snapshot has no CORRUPT alarm",
        override_name: Some("corrupt-snapshot"),
    },
    ImpliedGuardEntry {
        name: "secrets-readable",
        doc: "every API server has the keys that the restored Secrets are encrypted with; without the backup's encryption configuration, the override is `discard-data`",
        override_name: Some("replace-files"),
    },
    ImpliedGuardEntry {
        name: "snapshot-within-quota",
        doc: "a database of the snapshot's size has room to grow within every member's quota",
        override_name: None,
    },
    ImpliedGuardEntry {
        name: "v2-keys-kept",
        doc: "a run that gives up the data directories of all members finds no keys in their v2 store, which no snapshot holds",
        override_name: Some("discard-data"),
    },
];
