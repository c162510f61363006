//! The comparison of two copies.
//!
//! Cluster ids, revisions, terms and indexes all repeat after a restore or a loss of data. So the
//! last writes of one copy are looked up in the other, and the numbers decide only what that leaves
//! open.

use super::DataCopy;
use crate::stored::{LoggedWrite, Presence, Write};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    Contains,
    /// The kept copy is an earlier state of the other one. The text names what it lacks.
    Lacks(String),
    /// The copies have parted ways. The text says how that shows.
    OtherHistory(String),
    Unknown(String),
}

/// What is lost if `given_up` goes and `kept` stays.
pub fn compare(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    match compare_databases(kept, given_up) {
        Comparison::Contains => compare_logs(kept, given_up),
        other => other,
    }
}

fn compare_databases(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    let (own, theirs) = (&kept.database, &given_up.database);
    if theirs.is_blank() {
        return Comparison::Contains;
    }
    if let Some(how) = hash_difference(kept, given_up).or_else(|| fork(kept, given_up)) {
        return Comparison::OtherHistory(how);
    }
    let last = theirs.writes().last();
    let revision = last.and_then(|w| w.revision).unwrap_or(theirs.revision);
    // A member that works may have got there since it reported its revision.
    let has_reached = revision <= own.revision
        || last.is_some_and(|w| presence(kept, w).is_some_and(|found| found != Presence::Missing));
    if !has_reached {
        return compare_with_later(kept, given_up, revision);
    }
    let has_last_put = last_live_put(theirs.writes()).and_then(|put| presence(kept, put));
    if has_last_put == Some(Presence::Present) {
        return Comparison::Contains;
    }
    match (kept.is_related(given_up), &theirs.last_writes) {
        (true, _) => Comparison::Contains,
        (false, Some(_)) => other_cluster(given_up),
        (false, None) => Comparison::Unknown(
            "they are of different clusters, and their keys weren't compared".to_owned(),
        ),
    }
}

/// The database of `given_up` has a write at `revision`, which the kept database hasn't reached.
fn compare_with_later(kept: &DataCopy<'_>, given_up: &DataCopy<'_>, revision: i64) -> Comparison {
    let (own, theirs) = (&kept.database, &given_up.database);
    let receipt = given_up.restored.map(|(receipt, _)| receipt);
    // The revisions that a restore has skipped were never written, so they can't be counted.
    if !kept.is_related(given_up) || receipt.is_some_and(|r| r.revision > own.revision) {
        return match kept.is_blank() {
            true => Comparison::Lacks("all keys".to_owned()),
            false => other_cluster(given_up),
        };
    }
    if let Some(how) = fork(given_up, kept) {
        return Comparison::OtherHistory(how);
    }
    // Each entry adds at most one revision.
    let may_reach = revision <= own.revision.saturating_add_unsigned(kept.pending);
    if let Some(log) = kept.log.filter(|_| may_reach) {
        let Some(last) = theirs.writes().last() else {
            return Comparison::Unknown("a log can't be compared with a revision".to_owned());
        };
        let is_last_put = log
            .puts
            .last()
            .is_some_and(|put| Some(put.1) == last.digest);
        if is_last_put || log.continues(theirs) {
            return Comparison::Contains;
        }
    }
    let has_logged_writes = !(kept.pending_writes.is_empty() && given_up.pending_writes.is_empty());
    Comparison::Lacks(match theirs.revision - own.revision {
        _ if has_logged_writes => "the later writes".to_owned(),
        1 => "1 revision".to_owned(),
        count => format!("{count} revisions"),
    })
}

fn other_cluster(given_up: &DataCopy<'_>) -> Comparison {
    Comparison::OtherHistory(match given_up.restored {
        Some((receipt, _)) => format!(
            "run {} restored {} at revision {}",
            receipt.run, given_up.source, receipt.revision
        ),
        None => "they are of different clusters".to_owned(),
    })
}

/// None if the write wasn't looked for.
fn presence(copy: &DataCopy<'_>, write: &Write) -> Option<Presence> {
    let database = &copy.database;
    match database.writes().contains(write) {
        true => Some(Presence::Present),
        false => database.found.writes.get(write).copied(),
    }
}

/// The last put that no later write has replaced. A compaction keeps it.
fn last_live_put(writes: &[Write]) -> Option<&Write> {
    let is_replaced = |w: &Write| {
        writes
            .iter()
            .any(|l| l.key == w.key && l.revision > w.revision)
    };
    writes
        .iter()
        .rfind(|w| w.digest.is_some() && !is_replaced(w))
}

/// Whether `copy` has neither the last put of `other`, nor a later value of that key.
pub(super) fn lacks_last_key(copy: &DataCopy<'_>, other: &DataCopy<'_>) -> bool {
    let logged = other
        .pending_writes
        .last()
        .and_then(|last| other.log?.last_puts.get(&last.index));
    let last = logged.or_else(|| last_live_put(other.database.writes()));
    last.is_some_and(|put| {
        !matches!(
            presence(copy, put),
            Some(Presence::Present | Presence::Overwritten)
        )
    })
}

/// How it shows that `copy` has passed a write of `other` without having it.
fn fork(copy: &DataCopy<'_>, other: &DataCopy<'_>) -> Option<String> {
    let writes = other.database.writes().iter();
    let passed = writes.filter(|write| write.revision <= Some(copy.database.revision));
    let with = |wanted| {
        passed
            .clone()
            .filter(move |w| presence(copy, w) == Some(wanted))
    };
    // In a cluster that works, a single wrong value is damage to one member's disk.
    let tolerated = usize::from(copy.is_working && copy.is_related(other));
    let missing = with(Presence::Missing).next();
    let write = missing.or_else(|| with(Presence::OtherValue).nth(tolerated))?;
    Some(format!("they differ at revision {}", write.revision?))
}

/// Without quorum, etcd itself doesn't notice that databases differ.
fn hash_difference(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Option<String> {
    let revision = hash_revision(kept, given_up)?;
    let hash = |copy: &DataCopy<'_>| copy.database.found.hashes.get(&revision).copied();
    let (own, theirs) = (hash(kept)?, hash(given_up)?);
    (own != theirs).then(|| {
        format!("at revision {revision}, their keys have the hashes {theirs:08x} and {own:08x}")
    })
}

/// The last revision that both have, if their hashes can be compared at all.
pub(super) fn hash_revision(a: &DataCopy<'_>, b: &DataCopy<'_>) -> Option<i64> {
    (a.is_related(b) && a.database.compact_revision == b.database.compact_revision)
        .then(|| a.database.revision.min(b.database.revision))
}

fn compare_logs(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    let has = |write: &LoggedWrite| has_entry(kept, given_up, *write);
    let Some(last) = given_up.pending_writes.last().filter(|last| !has(last)) else {
        return Comparison::Contains;
    };
    let confirmed = given_up.clone().confirmed().pending_writes.last();
    let is_related = kept.is_related(given_up);
    // A leader that was cut off has entries that no client was told of. A later leader drops them.
    let has_later_leader = kept.is_working || kept.term() > Some(last.term);
    if is_related && has_later_leader && confirmed.is_none_or(has) {
        return Comparison::Contains;
    }
    if kept.is_blank() || is_related && kept.index() < last.index {
        return Comparison::Lacks("the last writes in that log".to_owned());
    }
    match is_related {
        true => Comparison::OtherHistory(format!("they differ at log entry {}", last.index)),
        false => other_cluster(given_up),
    }
}

fn has_entry(kept: &DataCopy<'_>, given_up: &DataCopy<'_>, write: LoggedWrite) -> bool {
    let is_related = kept.is_related(given_up);
    if let Some(has) = kept
        .log
        .filter(|_| is_related)
        .and_then(|log| log.has(write))
    {
        return has;
    }
    let put = given_up.log.and_then(|log| log.last_puts.get(&write.index));
    match put.and_then(|put| presence(kept, put)) {
        Some(Presence::Present) => true,
        Some(Presence::Missing) => false,
        _ => {
            let has_term = kept.term().is_none_or(|term| term >= write.term);
            is_related && has_term && kept.index() >= write.index
        }
    }
}
