//! The verdict on a salvage. It is complete only if it has every proof.
//!
//! A plan stores these texts, and its run fails on a loss with any other text.

use super::Salvage;
use super::report::list;
use crate::wal::Wal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    /// An intact part of a B-tree, or the WAL, has supplied each revision.
    Revisions,
    /// Every record is from a source that is known to have the same history.
    Sources,
    /// The WAL reaches the end of the database, and ends cleanly.
    WalIntact,
    /// A snapshot's trailing hash is right.
    Hash,
    /// An etcd of the data's own version has applied all of the WAL.
    WalApplied,
    Users,
    Leases,
}

impl Proof {
    pub const ALL: [Self; 7] = [
        Self::Revisions,
        Self::Sources,
        Self::WalIntact,
        Self::Hash,
        Self::WalApplied,
        Self::Users,
        Self::Leases,
    ];
    /// The proofs that another source, or a replay of the WAL, can supply.
    const OF_DATABASE: [Self; 3] = [Self::Revisions, Self::Users, Self::Leases];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WalFault {
    Missing,
    EndsBeforeDatabase,
    Corrupt,
    UncleanEnd,
}

impl WalFault {
    /// `applied` is the last entry in the database.
    pub fn find(wal: Option<&Wal>, applied: Option<u64>) -> Option<Self> {
        let Some(wal) = wal.filter(|wal| wal.last_index > 0) else {
            return Some(Self::Missing);
        };
        if applied.is_some_and(|index| wal.last_index < index) {
            Some(Self::EndsBeforeDatabase)
        } else if wal.damage.is_some() {
            Some(Self::Corrupt)
        } else {
            wal.has_unclean_end.then_some(Self::UncleanEnd)
        }
    }

    fn loss(self) -> String {
        let what = match self {
            Self::Missing => "is missing, empty or unreadable",
            Self::EndsBeforeDatabase => "ends before the database does",
            Self::Corrupt => "is corrupt",
            Self::UncleanEnd => "ends in a zeroed block, which a power cut can also leave",
        };
        format!("the WAL {what}, so the last writes may be missing")
    }
}

impl Salvage {
    /// Whether it has every write, once the WAL is applied after [`Self::replay_after`].
    pub fn is_complete(&self) -> bool {
        self.losses().is_empty()
    }

    /// Whether something is missing that the database once had.
    pub fn has_gaps(&self) -> bool {
        Proof::OF_DATABASE.iter().any(|proof| !self.lack_of(*proof).is_empty())
    }

    /// What the operator accepts with the result.
    pub fn losses(&self) -> Vec<String> {
        Proof::ALL.iter().flat_map(|proof| self.lack_of(*proof)).collect()
    }

    /// What may be wrong because this proof is missing. Empty if the salvage has the proof.
    pub fn lack_of(&self, proof: Proof) -> Vec<String> {
        match proof {
            Proof::Revisions => self.missing_revisions(),
            Proof::Sources => self.doubtful_sources(),
            Proof::WalIntact => self.wal_fault.map(WalFault::loss).into_iter().collect(),
            Proof::Hash if self.has_changed_bytes => vec!["the file's hash is wrong, so a value may have changed even on a page that looks intact".to_owned()],
            Proof::WalApplied => self.unapplied_entries().into_iter().collect(),
            Proof::Users => self.missing_users(),
            Proof::Leases if self.damaged_buckets.contains(&"lease") => vec!["leases may be missing, so their keys may never expire".to_owned()],
            Proof::Hash | Proof::Leases => Vec::new(),
        }
    }

    fn unapplied_entries(&self) -> Option<String> {
        if self.unapplied_writes > 0 {
            Some(format!("writes in the WAL that aren't applied: {}", self.unapplied_writes))
        } else if self.has_failed_replay {
            Some(
                "the WAL wasn't replayed, so leases may be missing, or back after they ended"
                    .to_owned(),
            )
        } else if self.has_unknown_version {
            Some("nothing shows which version of etcd wrote the WAL, and another version may replay it wrongly".to_owned())
        } else {
            None
        }
    }

    fn missing_revisions(&self) -> Vec<String> {
        if self.missing.is_empty() {
            return Vec::new();
        }
        let ranges = list(self.missing.iter().map(ToString::to_string));
        let mut all = vec![format!(
            "writes may be missing at revision {ranges}: a key may be missing, have an older value, or be back after its deletion"
        )];
        if self.from_free_pages > 0 {
            all.push(
                "some records there are from free or unlinked pages, and may be stale".to_owned(),
            );
        }
        all
    }

    fn doubtful_sources(&self) -> Vec<String> {
        let Some(first) = self.unconfirmed_from else {
            return Vec::new();
        };
        if self.has_source_with_other_members {
            vec![format!(
                "records from revision {first} on are from a source with other member IDs; they are only right if this cluster was restored from that source's cluster"
            )]
        } else if self.missing.is_empty() {
            // The database's own pages have confirmed them.
            Vec::new()
        } else {
            vec![format!(
                "records from revision {first} on are from another copy; if the cluster was restored since that copy, they may be writes that the restore undid"
            )]
        }
    }

    fn missing_users(&self) -> Vec<String> {
        if !self.damaged_buckets.iter().any(|name| name.starts_with("auth")) {
            return Vec::new();
        }
        let state = if self.was_auth_disabled {
            "authentication is now off"
        } else if self.is_auth_enabled && self.lacks_root {
            "authentication stays on, but the user `root` is lost, so no administrator can log in: to get in, salvage again with `--disable-auth`"
        } else if self.is_auth_enabled {
            "authentication stays on"
        } else if self.damaged_buckets.contains(&"auth") {
            "AUTHENTICATION IS OFF, and it is unknown whether it was on"
        } else {
            "authentication was off, and stays off"
        };
        vec![format!("users and roles may be missing or outdated; {state}")]
    }
}
