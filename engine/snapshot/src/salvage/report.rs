//! What a salvage has saved, and what it can't vouch for.

use std::fmt;

use serde::Serialize;

/// Of the ranges and the prefixes in a text. The JSON has all.
const MOST_SHOWN: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct RevisionRange {
    pub first: i64,
    /// None if it is unknown where the database ended.
    pub last: Option<i64>,
}

impl fmt::Display for RevisionRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.last {
            None => write!(f, "{} and later", self.first),
            Some(last) if last == self.first => write!(f, "{last}"),
            Some(last) => write!(f, "{} to {last}", self.first),
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Salvage {
    pub revision: i64,
    /// The live keys.
    pub keys: u64,
    /// The same by prefix, the most first.
    pub prefixes: Vec<(String, u64)>,
    /// The revisions whose records may be missing, or may be back after a compaction.
    pub missing: Vec<RevisionRange>,
    /// The buckets of users, roles and leases that may lack entries, or have outdated ones.
    pub damaged_buckets: Vec<&'static str>,
    pub is_auth_enabled: bool,
    /// No page shows damage, but the file's trailing hash does.
    pub has_changed_bytes: bool,
    /// Writes that may only be in the write-ahead log, which isn't applied.
    pub unapplied_writes: usize,
    /// Records from pages that no sound tree leads to.
    pub from_free_pages: u64,
    pub from_other_copies: u64,
    /// From this revision on, nothing shows that the other copies have the same history.
    pub unconfirmed_from: Option<i64>,
    /// The data directory's write-ahead log is damaged or gone.
    pub has_lost_log: bool,
    /// The positions of the other copies that were needed, but have another history or nothing in common.
    #[serde(skip)]
    pub unrelated_copies: Vec<usize>,
    /// The Raft index after which the write-ahead log has to be applied, if it continues the result.
    #[serde(skip)]
    pub replay_after: Option<u64>,
}

impl Salvage {
    /// Whether it has every write, once the log is applied after [`Self::replay_after`].
    pub const fn is_complete(&self) -> bool {
        self.missing.is_empty()
            && self.damaged_buckets.is_empty()
            && !self.has_changed_bytes
            && self.unapplied_writes == 0
            && !self.has_lost_log
    }

    /// Such as `12 keys: /app/ 10, /jobs/ 2`.
    pub fn saved(&self) -> String {
        let each = self.prefixes.iter().map(|(prefix, count)| {
            format!(
                "{} {count}",
                if prefix.is_empty() {
                    "(no prefix)"
                } else {
                    prefix
                }
            )
        });
        match self.keys {
            0 => "no keys".to_owned(),
            1 => format!("1 key: {}", list(each)),
            count => format!("{count} keys: {}", list(each)),
        }
    }

    /// What the operator accepts with the result. Empty if it is complete.
    pub fn losses(&self) -> Vec<String> {
        let mut all = Vec::new();
        if !self.missing.is_empty() {
            let ranges = list(self.missing.iter().map(ToString::to_string));
            all.push(format!("writes may be missing at revision {ranges}: a key may be missing, have an older value, or be back after its deletion"));
            if self.from_free_pages > 0 {
                all.push(
                    "some records there are from free or unlinked pages, and may be stale"
                        .to_owned(),
                );
            }
        }
        if let Some(first) = self.unconfirmed_from.filter(|_| !self.missing.is_empty()) {
            all.push(format!("records from revision {first} on are from another copy; if the cluster was restored since that copy, they may be writes that the restore undid"));
        }
        if self.has_lost_log {
            all.push(
                "the write-ahead log is damaged or gone, so the last writes may be missing"
                    .to_owned(),
            );
        }
        if self.has_changed_bytes {
            all.push(
                "the file's hash shows a change that no page shows, so a value may be wrong"
                    .to_owned(),
            );
        }
        if self.unapplied_writes > 0 {
            all.push(format!(
                "writes in the write-ahead log that aren't applied: {}",
                self.unapplied_writes
            ));
        }
        if self
            .damaged_buckets
            .iter()
            .any(|name| name.starts_with("auth"))
        {
            let state = if self.is_auth_enabled {
                "authentication stays on"
            } else if self.damaged_buckets.contains(&"auth") {
                "AUTHENTICATION IS OFF, and it is unknown whether it was on"
            } else {
                "authentication was off, and stays off"
            };
            all.push(format!(
                "users and roles may be missing or outdated; {state}"
            ));
        }
        if self.damaged_buckets.contains(&"lease") {
            all.push("leases may be missing, so their keys may never expire".to_owned());
        }
        all
    }
}

fn list(items: impl ExactSizeIterator<Item = String>) -> String {
    let more = items.len().saturating_sub(MOST_SHOWN);
    let rest = (more > 0).then(|| format!("and {more} more"));
    items
        .take(MOST_SHOWN)
        .chain(rest)
        .collect::<Vec<_>>()
        .join(", ")
}
