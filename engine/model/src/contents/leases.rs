//! The leases in a snapshot. A restored cluster gives each of them its full time again, so a lock
//! that was released long ago would have its old holder back.
//!
//! A backup's age doesn't show which leases have ended, because etcd doesn't store keep-alives. So
//! the plan reads the current leases from one member's database. That works if the cluster's data
//! hasn't diverged from the snapshot, and if the cluster has quorum or a majority of its disks is
//! readable. Otherwise, every short lease is deleted. The same happens if the newest disk has
//! writes that are only in its WAL, because any of them may have passed a lock on.
//!
//! A short lease that stays only keeps the keys that are still attached to it. Before a restore
//! stops a working cluster, it checks those keys again, and rolls back if a lock has a new holder.
//! It can't detect a change in the seconds after that check.
//!
//! A saved plan reads the leases again when it runs. If it deleted no leased key but now would, it
//! is stale, because the deletion changes the revision.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::action::Action;
use crate::data::reading::best_replica;
use crate::data::{Comparison, CopyId, DataCopy, compare};
use crate::host::HostName;
use crate::keys::KeyName;
use crate::view::View;

/// Leases of up to this many seconds are locks and heartbeats, whose holders may have changed.
pub const SHORT_S: u64 = 600;

/// By id.
pub type Leases = BTreeMap<i64, StoredLease>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredLease {
    /// How long it would last after a restore.
    pub seconds: u64,
    pub keys: BTreeSet<Vec<u8>>,
}

/// What the cluster's last state shows about the leases of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct LeaseEvidence {
    /// The member that was asked, if the cluster served. It is asked again before the first stop.
    pub serving: Option<HostName>,
    /// Short leases that still exist, and so stay.
    pub alive: BTreeSet<i64>,
    /// Long leases that no longer exist, and so go.
    pub ended: BTreeSet<i64>,
    /// Keys that a lease in `alive` no longer holds. They go, too.
    #[cfg_attr(test, schemars(with = "BTreeSet<String>"))]
    pub released: BTreeSet<KeyName>,
}

impl LeaseEvidence {
    /// `now` are the leases in the database of `holder`. None if it isn't of the snapshot's history.
    pub fn gather(
        snapshot: &DataCopy<'_>,
        saved: &Leases,
        holder: &DataCopy<'_>,
        now: &Leases,
    ) -> Option<Self> {
        let is_same_history = match compare(holder, snapshot) {
            Comparison::Contains => true,
            // etcd doesn't repeat the ids that it gives to leases.
            Comparison::Unproven(_) => saved.keys().any(|id| now.contains_key(id)),
            Comparison::Lacks(_) | Comparison::OtherHistory(_) | Comparison::Unknown(_) => false,
        };
        is_same_history.then(|| Self {
            serving: holder.host().filter(|_| holder.is_working).cloned(),
            ..Self::between(saved, now, holder.is_working || holder.pending_writes.is_empty())
        })
    }

    /// Unless `now` `is_complete`, a write that is only in a log may have passed any lock on.
    fn between(saved: &Leases, now: &Leases, is_complete: bool) -> Self {
        let mut evidence = Self::default();
        for (id, lease) in saved {
            match now.get(id) {
                None if lease.seconds > SHORT_S => drop(evidence.ended.insert(*id)),
                Some(held) if lease.seconds <= SHORT_S && is_complete => {
                    evidence.alive.insert(*id);
                    evidence
                        .released
                        .extend(lease.keys.difference(&held.keys).cloned().map(KeyName));
                }
                None | Some(_) => {}
            }
        }
        evidence
    }

    /// A key that the restore would give to a lease that has released it or lost it to another one
    /// since the plan. A key that has merely expired will expire again.
    pub fn outdated_key(&self, saved: &Leases, now: &Leases) -> Option<KeyName> {
        let holders =
            now.iter().flat_map(|(id, lease)| lease.keys.iter().map(move |key| (key, id)));
        let holders: BTreeMap<_, _> = holders.collect();
        let kept = saved.iter().filter(|(id, _)| self.alive.contains(id));
        let keys = kept.flat_map(|(id, lease)| lease.keys.iter().map(move |key| (key, id)));
        keys.filter(|(key, id)| {
            holders.get(key).map_or(now.contains_key(id), |holder| holder != id)
        })
        // An API server moves its address to a new lease every few seconds, and the run stops it.
        .filter(|(key, _)| !key.split(|byte| *byte == b'/').any(|part| part == b"masterleases"))
        .map(|(key, _)| KeyName(key.clone()))
        .find(|key| !self.released.contains(key))
    }
}

/// The leases and keys that an upload leaves out of a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LeaseRemoval {
    /// Leases of up to this many seconds go, unless the evidence keeps them.
    pub limit_s: Option<u64>,
    pub evidence: LeaseEvidence,
}

impl LeaseRemoval {
    pub fn is_empty(&self) -> bool {
        self.limit_s.is_none() && self.evidence.ended.is_empty()
    }

    pub fn ends(&self, id: i64, seconds: u64) -> bool {
        self.evidence.ended.contains(&id)
            || Some(seconds) <= self.limit_s && !self.evidence.alive.contains(&id)
    }

    /// Whether a key goes although its lease stays.
    pub fn releases(&self, key: &[u8]) -> bool {
        !self.evidence.released.is_empty()
            && self.evidence.released.contains(&KeyName(key.to_vec()))
    }

    /// What goes, and what stays.
    pub fn count(&self, leases: &Leases) -> [LeaseCount; 2] {
        let mut counts = [LeaseCount::default(), LeaseCount::default()];
        for (id, lease) in leases {
            let stays = !self.ends(*id, lease.seconds);
            counts[usize::from(stays)].leases += 1;
            for key in &lease.keys {
                counts[usize::from(stays && !self.releases(key))].add_key(key);
            }
        }
        counts
    }
}

impl Action {
    /// For an upload: its source, and what it leaves out.
    pub fn lease_removal(&self) -> Option<(&str, LeaseRemoval)> {
        let Self::Upload { source, without_leases_s, lease_evidence, .. } = self else {
            return None;
        };
        let evidence = lease_evidence.as_deref().cloned().unwrap_or_default();
        Some((source, LeaseRemoval { limit_s: *without_leases_s, evidence }))
    }
}

impl View {
    /// The copy with the cluster's last leases: a member with quorum, or else the one that has
    /// everything that a majority of the disks has.
    pub fn lease_holder(&self) -> Option<DataCopy<'_>> {
        let quorum = self.quorum();
        if quorum.holds() {
            return self.held_data(best_replica(self)?);
        }
        let is_sound = |copy: &DataCopy<'_>| {
            let has_log = copy.log.is_some()
                && copy.host().is_some_and(|host| self.log_damage(host).is_none());
            matches!(copy.id, Some(CopyId::Member(_) | CopyId::Disk(_)))
                && has_log
                && !copy.is_blank()
        };
        let sound: Vec<_> = self.held_copies().filter(is_sound).collect();
        let has_majority = |copy: &&DataCopy<'_>| {
            let is_covered = |other: &&DataCopy<'_>| {
                other.source == copy.source
                    || copy.is_related(other) && compare(copy, other) == Comparison::Contains
            };
            sound.iter().filter(is_covered).count() > quorum.voters / 2
        };
        sound.iter().filter(has_majority).max_by_key(|copy| copy.database.applied_index).cloned()
    }
}

/// Some leases, and the keys that end with them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseCount {
    pub leases: u64,
    /// By prefix.
    pub keys: BTreeMap<String, u64>,
}

impl LeaseCount {
    pub fn key_count(&self) -> u64 {
        self.keys.values().sum()
    }

    /// Counts a key under its first two directories, such as `/registry/events/`.
    pub fn add_key(&mut self, key: &[u8]) {
        let slashes = (1..key.len()).filter(|at| key[*at] == b'/');
        let end = slashes.take(2).last().map_or(0, |at| at + 1);
        *self.keys.entry(key[..end].escape_ascii().to_string()).or_default() += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leases(all: &[(i64, u64, &str)]) -> Leases {
        let lease = |&(id, seconds, keys): &(i64, u64, &str)| {
            (id, StoredLease { seconds, keys: keys.split_whitespace().map(Vec::from).collect() })
        };
        all.iter().map(lease).collect()
    }

    #[test]
    fn keeps_what_is_still_held() {
        let saved = leases(&[
            (1, 30, "a/ leader/"),
            (2, 30, "b/"),
            (3, 30, "gone/"),
            (4, 900, "old/"),
            (5, 900, "long/"),
        ]);
        let now = leases(&[(1, 30, "a/"), (2, 30, "b/ leader/"), (5, 900, "")]);
        let kept = |evidence| {
            let [_, kept] = LeaseRemoval { limit_s: Some(30), evidence }.count(&saved);
            kept.keys.into_keys().collect::<String>()
        };
        assert_eq!(kept(LeaseEvidence::between(&saved, &now, true)), "a/b/long/");
        assert_eq!(kept(LeaseEvidence::between(&saved, &now, false)), "long/");
        assert_eq!(kept(LeaseEvidence::default()), "long/old/");
    }

    #[test]
    fn notices_a_lock_that_has_moved_since_the_plan() {
        let saved = leases(&[(1, 30, "lock /registry/masterleases/a")]);
        let evidence = LeaseEvidence::between(&saved, &saved, true);
        for (now, is_outdated) in [
            ((1, 30, "lock"), false),
            ((2, 30, ""), false),
            ((1, 30, ""), true),
            ((2, 30, "lock"), true),
        ] {
            assert_eq!(
                evidence.outdated_key(&saved, &leases(&[now])).is_some(),
                is_outdated,
                "{now:?}"
            );
        }
    }
}
