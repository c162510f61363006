//! Changes of the cluster itself through etcd's own API. Data only; the world carries them out and
//! checks the result.

use serde::{Deserialize, Serialize};

use crate::auth::AuthChange;
use crate::host::HostName;

/// One change of the cluster. Idempotent: if it was already made, nothing changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(tag = "change", rename_all = "kebab-case")]
pub enum ClusterChange {
    /// Adds a member with these peer URLs; this doesn't start its process.
    AddMember {
        /// Its name in the inventory: etcd learns it only when the member starts.
        name: String,
        /// How the other members will reach it.
        peer_urls: Vec<String>,
        /// No vote until it is promoted; a voter counts toward quorum right away.
        learner: bool,
    },
    /// Gives a learner a vote, once it is at most `lag` entries behind the leader.
    PromoteMember {
        /// The learner's host: the learner itself is asked for its progress.
        member: HostName,
        /// As the members list it.
        peer_urls: Vec<String>,
        /// Raft entries that it may be behind.
        lag: u64,
    },
    /// Removes a member.
    RemoveMember {
        /// Its name in the inventory.
        name: String,
        /// Hexadecimal; none: unknown at plan time, so the member is found by its peer URLs.
        id: Option<String>,
        /// As the members list it.
        peer_urls: Vec<String>,
    },
    /// Changes the peer URLs of a voter.
    UpdateMember {
        /// Its name in the inventory.
        name: String,
        /// Hexadecimal.
        id: String,
        /// How the other members will reach it.
        peer_urls: Vec<String>,
    },
    /// Moves leadership to another voter, if this member is the leader.
    MoveLeader {
        /// The member that must not be the leader.
        from: HostName,
    },
    /// Moves leadership to one of these members, unless one of them is the leader.
    MoveLeaderTo { members: Vec<HostName> },
    /// Drops the history except for the newest revisions.
    Compact {
        /// Revisions to keep.
        keep: u64,
        /// Bytes. If the database then still uses more, the rest of the history is dropped, too.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        all_above: Option<u64>,
    },
    /// Defragments a member's database file; it doesn't answer meanwhile.
    Defragment {
        member: HostName,
        /// Bytes; skipped if less would be freed.
        above: u64,
    },
    /// Clears the NOSPACE alarms of all members, through this one; never CORRUPT.
    DisarmNospace { member: HostName },
    /// Clears all CORRUPT alarms, if the members that answer have the same hash and are a quorum.
    DisarmCorrupt,
    /// Clears the alarms that a restored cluster got from its snapshot, as soon as it has a leader.
    DisarmRestored {
        /// The member to ask.
        member: HostName,
        /// The members of the old cluster that raised them, hexadecimal.
        ids: Vec<String>,
    },
    /// Lets the cluster convert its data for the minor version before its own.
    EnableDowngrade {
        /// Such as `3.5.16`.
        version: String,
    },
    /// Ends a downgrade that is enabled.
    CancelDowngrade,
    /// Changes users, roles or authentication.
    Auth { auth: AuthChange },
}
