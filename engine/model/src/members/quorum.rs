//! Quorum arithmetic: how many voters can be lost.

use serde::{Deserialize, Serialize};

/// More voters than this make every write slower, and the cluster no safer.
pub const MAX_VOTERS: usize = 7;

/// Members needed to commit among `voters`: floor(n/2)+1.
pub const fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

/// Members that `voters` can lose and still commit: floor((n-1)/2).
pub const fn fault_tolerance(voters: usize) -> usize {
    voters.saturating_sub(1) / 2
}

/// Voters of a cluster, and how many of them are healthy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct Quorum {
    /// Voting members in the membership.
    pub voters: usize,
    /// Voters that answer and have a leader.
    pub healthy: usize,
    /// Voters that couldn't be queried and aren't known to be down.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub unknown: usize,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde calls it with a reference")]
fn is_zero(count: &usize) -> bool {
    *count == 0
}

impl Quorum {
    /// Whether the healthy voters can commit.
    pub const fn holds(self) -> bool {
        self.voters > 0 && self.healthy >= quorum(self.voters)
    }

    /// Whether too few voters are left to commit, even if every unknown one is healthy. If neither
    /// this nor [`Quorum::holds`] is true, quorum is unknown.
    pub const fn is_lost(self) -> bool {
        self.healthy + self.unknown < quorum(self.voters)
    }

    /// Healthy voters that may still stop without losing quorum; zero if quorum is lost or unknown.
    pub const fn can_lose(self) -> usize {
        self.healthy.saturating_sub(quorum(self.voters))
    }

    /// Whether `stopping` healthy voters may stop at once.
    pub const fn survives_stop(self, stopping: usize) -> bool {
        self.healthy >= quorum(self.voters) + stopping
    }
}
