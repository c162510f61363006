//! Decides whether a new backup continues the one before it. If it does, `prune` may thin the earlier
//! one out. If the cluster has lost keys in between, `latest` becomes suspect.
//!
//! A new backup stays in the previous one's timeline if no key contradicts it, if the revisions
//! that both contain are unchanged, and if there is evidence that the cluster kept its data. Any of
//! these is enough evidence:
//!
//! - A member has been running since before the previous backup.
//! - The new snapshot has the previous backup's last write, or its newest key.
//! - The new snapshot has the Job object with which a CronJob took the previous backup.
//!
//! The first kind of evidence compares a member's uptime with the time since the previous backup.
//! That is why all control nodes that take backups need synchronized clocks.
//!
//! The result is never printed. It sets the timeline in the new backup's manifest.

use super::witnesses::Continuity;

#[derive(Clone, Copy)]
pub(super) struct SuccessionFacts {
    /// What the new snapshot's keys show about the earlier backup.
    pub keys: Continuity,
    pub has_lower_revision: bool,
    /// Whether the revisions that both backups have are known to differ.
    pub has_changed_records: bool,
    /// Whether both are of the same cluster, and no unreadable backup lies between them.
    pub may_continue: bool,
    pub uptime: Uptime,
}

/// A cluster can't be emptied or restored without a restart of all its members.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Uptime {
    /// No host has shown it, or the clock has jumped back.
    Unknown,
    AllRestarted,
    /// A member has been running since this time, which is before the earlier backup.
    RunningSince(i64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Succession {
    Continues,
    /// Nothing shows a loss, but nothing rules one out.
    NewTimeline,
    LostKeys,
}

impl SuccessionFacts {
    pub const fn decide(self) -> Succession {
        let kept_running = matches!(self.uptime, Uptime::RunningSince(_));
        match self.keys {
            Continuity::Contradicted => Succession::LostKeys,
            // One key seems to contradict. Without a restart, two keys must have the same hash.
            Continuity::Suspect if !kept_running => Succession::LostKeys,
            _ if self.has_lower_revision && !kept_running => Succession::LostKeys,
            // The backup comes from a member that lags.
            _ if self.has_lower_revision => Succession::NewTimeline,
            _ if !self.may_continue => Succession::NewTimeline,
            // A value has changed on a disk, so the earlier backup may be the only intact one.
            _ if self.has_changed_records => Succession::NewTimeline,
            Continuity::Shown => Succession::Continues,
            // A busy cluster has overwritten and compacted all keys that could prove it.
            Continuity::Suspect | Continuity::Unproven if kept_running => Succession::Continues,
            Continuity::Suspect | Continuity::Unproven | Continuity::Broken => {
                Succession::NewTimeline
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Continuity::{Contradicted, Shown, Suspect, Unproven};
    use super::Succession::{Continues, LostKeys, NewTimeline};
    use super::Uptime::{AllRestarted, RunningSince, Unknown};
    use super::*;

    #[test]
    fn whether_a_backup_continues_the_one_before() {
        #[rustfmt::skip]
        let cases = [
            ("it has the earlier backup's last write",   Shown,        false, AllRestarted,    Continues),
            ("compacted, and a member kept running",     Unproven,     false, RunningSince(0), Continues),
            ("compacted, and the uptime is unknown",     Unproven,     false, Unknown,         NewTimeline),
            ("from a member that lags",                  Unproven,     true,  RunningSince(0), NewTimeline),
            ("the cluster has restarted empty",          Unproven,     true,  AllRestarted,    LostKeys),
            ("emptied, and past its old revision again", Contradicted, false, AllRestarted,    LostKeys),
            ("two keys have the same hash",              Suspect,      false, RunningSince(0), Continues),
        ];
        for (situation, keys, has_lower_revision, uptime, expected) in cases {
            let facts = SuccessionFacts {
                keys,
                has_lower_revision,
                has_changed_records: false,
                may_continue: true,
                uptime,
            };
            assert_eq!(facts.decide(), expected, "{situation}");
            let corrupt = SuccessionFacts { has_changed_records: true, ..facts };
            assert_ne!(corrupt.decide(), Continues, "{situation}, with a changed value");
        }
    }
}
