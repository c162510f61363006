//! The operations that run on both clusters, and their results.

use std::time::Duration;

use runbook_model::change::ClusterChange;
use runbook_model::host::MemberSpec;

/// Members are indexes into the list of specs. "Through" is the member that is asked.
#[derive(Clone, Debug)]
pub enum Operation {
    Start(usize, StartOptions),
    /// Kills a member. Right after a change of the voters, shuts it down cleanly instead.
    Stop(usize),
    /// Deletes the data directory of a stopped member.
    Forget(usize),
    Put(usize, String),
    /// Writes a value that takes many pages of the database.
    PutLarge(usize, String),
    Delete(usize, String),
    /// Through, member, as a learner.
    Add(usize, usize, bool),
    Promote(usize, usize),
    Remove(usize, usize),
    /// Through, member, new peer port.
    Update(usize, usize, u16),
    /// Through (none: the leader), new leader.
    MoveLeader(Option<usize>, usize),
    /// Through, how many revisions before the newest (negative: after it).
    Compact(usize, i64),
    Defragment(usize),
    /// Writes values, large ones first, until not even the smallest fits.
    Fill(usize),
    /// Through, member with the alarm.
    Disarm(usize, usize),
    /// Compares HashKV of all members at a revision.
    HashAt(i64),
    /// Saves a member's snapshot, and compares its hash with the member's.
    Save(usize),
    /// Restores the snapshot as a single member, with this cluster token.
    Restore(usize, &'static str),
    /// Waits until etcd accepts membership changes.
    Settle,
    /// Through, a planned change as runs make it.
    Change(usize, ClusterChange),
}

impl Operation {
    pub fn may_change_voters(&self) -> bool {
        use ClusterChange::{AddMember, PromoteMember, RemoveMember};
        matches!(
            self,
            Self::Add(_, _, false)
                | Self::Promote(..)
                | Self::Remove(..)
                | Self::Change(
                    _,
                    AddMember { learner: false, .. } | PromoteMember { .. } | RemoveMember { .. }
                )
        )
    }
}

/// How a member is started.
#[derive(Clone, Debug)]
pub struct StartOptions {
    pub state: &'static str,
    /// The members in `--initial-cluster`.
    pub with: Vec<usize>,
    pub token: &'static str,
}

pub fn existing(with: &[usize]) -> StartOptions {
    StartOptions { state: "existing", with: with.to_vec(), token: "test" }
}

pub fn new(with: &[usize]) -> StartOptions {
    StartOptions { state: "new", ..existing(with) }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OperationResult {
    Done,
    /// A planned change; whether anything was changed.
    Changed(bool),
    /// etcd's error message.
    Refused(String),
    TimedOut,
    /// The member doesn't run.
    NotRunning,
    /// The process exited with this error.
    Exited(String),
    /// Revision of the snapshot, and whether its hash matches the member's.
    Saved(i64, bool),
    /// One per member.
    Hashes(Vec<Option<u32>>),
}

/// Time after which etcd accepts membership changes: five seconds from the last connection between
/// its members, and a margin.
pub const SETTLE_TIME: Duration = Duration::from_millis(6_200);
/// Time for which it certainly refuses them.
pub const UNSETTLED_TIME: Duration = Duration::from_millis(3_500);
/// Sizes of the values that fill a database. After the last, no page is free.
pub const VALUE_SIZES: [usize; 3] = [1_000_000, 20_000, 1_000];
/// Size of the value of [`Operation::PutLarge`].
pub const LARGE_VALUE: usize = 400_000;
/// From this size on, a database counts as large.
pub const LARGE: i64 = 8 << 20;
/// Quota of all members.
pub const QUOTA: u64 = 16 << 20;

/// The member's peer URL with another port.
pub fn at_port(spec: &MemberSpec, peer_port: u16) -> String {
    let spec = MemberSpec { peer_port, ..spec.clone() };
    spec.peer_url()
}
