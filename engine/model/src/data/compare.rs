//! The comparison of two copies.
//!
//! Cluster ids, revisions, terms and indexes all repeat after a restore or a loss of data, so they
//! can only show that copies differ. "Contains" needs evidence: the same hash, the same last put, the
//! same request in both logs, or else a comparison of all live keys.
//!
//! The keys are evidence even after a compaction, because each still records the revisions at which
//! it was created and last modified. Suppose that the older database ends at revision 100:
//!
//! | in the newer database | in the older database | result |
//! |---|---|---|
//! | `/a` was last modified at 90. | `/a` is missing or different. | The data has diverged. |
//! | `/b` was created at 50, and modified at 120. | `/b` is missing, or was created at 60. | The data has diverged. |
//! | `/c` was last modified at 70. | `/c` is identical. | The newer one contains the older one, unless another key disagrees. |
//! | Every key was modified after 100. | No key disagrees. | The keys prove nothing. |

use std::cmp::Ordering;

use super::{DataCopy, KeyEvidence, Source, UserLoss};
use crate::stored::{LoggedWrite, Presence, Write};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Comparison {
    Contains,
    /// The kept copy is an earlier state of the other one. The text names what it lacks.
    Lacks(String),
    /// The copies have parted ways. The text says how that shows.
    OtherHistory(String),
    /// The kept copy is far enough, but nothing shows that it has the same history. The text says why.
    Unproven(String),
    Unknown(String),
}

/// What is lost if `given_up` goes and `kept` stays.
pub fn compare(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    let may_have_moved_on = |copy: &DataCopy<'_>| {
        Comparison::Unknown(format!(
            "{} didn't report its current revision, so it may have newer writes",
            copy.source
        ))
    };
    match compare_as_read(kept, given_up) {
        Comparison::Lacks(_) if kept.is_outdated && kept.is_related(given_up) => {
            may_have_moved_on(kept)
        }
        Comparison::Contains if given_up.is_outdated && !kept.is_working => {
            may_have_moved_on(given_up)
        }
        comparison => comparison,
    }
}

fn compare_as_read(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    // Nothing gives more of a damaged member. `Gap::within` says what it has lost.
    if kept.is_salvaged() && kept.source == given_up.source {
        return Comparison::Contains;
    }
    let mut result = Comparison::Contains;
    for part in [compare_databases, compare_users, compare_logs] {
        match part(kept, given_up) {
            Comparison::Contains => {}
            // Another part may still show a loss.
            unproven @ Comparison::Unproven(_) => result = unproven,
            loss => return loss,
        }
    }
    if !kept.holes().is_empty() && !given_up.is_blank() {
        return Comparison::Lacks(format!("any writes on the damaged pages of {}", kept.source));
    }
    result
}

fn compare_databases(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    let own = &kept.database;
    let theirs = &given_up.database;
    if theirs.is_blank() {
        return Comparison::Contains;
    }
    if let Some(how) = hash_difference(kept, given_up).or_else(|| fork(kept, given_up)) {
        return Comparison::OtherHistory(how);
    }
    let last = theirs.writes().last();
    let revision = theirs.last_revision();
    // A member that works may have got there since it reported its revision.
    let has_reached = revision <= own.revision
        || last.is_some_and(|w| presence(kept, w).is_some_and(|found| found != Presence::Missing));
    if !has_reached {
        return compare_with_later(kept, given_up, revision);
    }
    // A compaction leaves no trace of the deletions after the last put.
    if theirs.compact_revision > own.revision && kept.is_related(given_up) && !kept.is_working {
        return compare_with_later(kept, given_up, theirs.compact_revision);
    }
    if has_cheap_proof(kept, given_up) {
        return Comparison::Contains;
    }
    match (kept.is_related(given_up), &theirs.last_writes) {
        (true, _) => compare_keys(kept, given_up),
        (false, Some(_)) => other_cluster(given_up),
        (false, None) => Comparison::Unknown("they belong to different clusters".to_owned()),
    }
}

/// Whether a few reads show that `kept` has passed through the database of `given_up`.
fn has_cheap_proof(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> bool {
    let has_last_put = |copy, of: &DataCopy<'_>| {
        let put = last_live_put(of.database.writes());
        put.and_then(|put| presence(copy, put)) == Some(Presence::Present)
    };
    // Raft vouches for the members that follow one leader, so they share an id.
    kept.id.is_some() && kept.id == given_up.id
        || hashes(kept, given_up).is_some_and(|(_, own, theirs)| own == theirs)
        || has_last_put(kept, given_up)
        || kept.database.revision == given_up.database.revision && has_last_put(given_up, kept)
        || has_last_request(kept, given_up) == Some(true)
}

/// How many keys of `given_up` are missing from a copy that only seems to contain it. Unchanged keys show
/// a common beginning. They don't show that `kept` ever had these keys, and that clients deleted them.
pub(super) fn unexplained_keys(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> u64 {
    let Some(Ok(keys)) = kept.evidence_of(given_up) else {
        return 0;
    };
    let is_in_log = kept.log.is_some_and(|log| log.leads_through(&given_up.database));
    let is_proven = is_in_log || has_cheap_proof(kept, given_up);
    if is_proven || compare(kept, given_up) != Comparison::Contains { 0 } else { keys.absent }
}

/// Whether the kept log has the last request that `given_up` has applied. None if the logs don't
/// show that.
fn has_last_request(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Option<bool> {
    let last = given_up.log?.last_applied(&given_up.database)?;
    let log = kept.log.filter(|log| kept.is_working || log.continues(&kept.database))?;
    log.has(last).filter(|_| kept.is_related(given_up))
}

/// `kept` has passed the revision of `given_up`, and has the same ids.
fn compare_keys(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    let evidence = kept.evidence_of(given_up);
    if let Some(Ok(keys)) = evidence {
        // A member that has only taken test writes.
        if keys.keys == 0 && given_up.database.last_writes.is_none() {
            return Comparison::Contains;
        }
        if let Some(how) = key_difference(keys, kept, given_up) {
            return Comparison::OtherHistory(how);
        }
        if keys.shared == keys.keys {
            return Comparison::Contains;
        }
    }
    if has_last_request(kept, given_up) == Some(false) {
        return Comparison::OtherHistory("their logs have different writes".to_owned());
    }
    // After such a restore, the keys that it lost look like keys that clients have deleted.
    if has_skipped_revisions(kept, given_up) && evidence.is_some_and(Result::is_ok) {
        return Comparison::OtherHistory(format!(
            "a restore has bumped the revision of {}",
            kept.source
        ));
    }
    let is_in_log = || kept.log.is_some_and(|log| log.leads_through(&given_up.database));
    let why = match evidence {
        Some(Ok(keys)) if keys.shared > 0 => return Comparison::Contains,
        Some(_) if is_in_log() => return Comparison::Contains,
        Some(Ok(_)) => "they have no unchanged key in common".to_owned(),
        Some(Err(why)) => format!("their keys couldn't be compared: {why}"),
        None => [given_up, kept]
            .into_iter()
            .find_map(why_unread)
            .unwrap_or("their keys weren't compared".to_owned()),
    };
    Comparison::Unproven(why)
}

fn why_unread(copy: &DataCopy<'_>) -> Option<String> {
    copy.id.is_none().then(|| match copy.source {
        Source::Backup(_) => {
            "only the backup's manifest was read; an encrypted backup needs `backup_identity`"
                .to_owned()
        }
        file @ Source::File(..) => format!("{file} is too large to be fetched for that"),
        other => format!("the database of {other} can't be read"),
    })
}

fn key_difference(
    keys: &KeyEvidence,
    kept: &DataCopy<'_>,
    given_up: &DataCopy<'_>,
) -> Option<String> {
    let is_damage = keys.shared > 0 && keys.other_values <= tolerated_values(kept, given_up) as u64;
    let count = keys.contradictions + if is_damage { 0 } else { keys.other_values };
    let revision = given_up.database.last_revision();
    match count {
        0 => None,
        1 => Some(format!("1 key differed at revision {revision}")),
        _ => Some(format!("{count} keys differed at revision {revision}")),
    }
}

/// In a cluster that works, a single wrong value is damage to one member's disk.
fn tolerated_values(copy: &DataCopy<'_>, other: &DataCopy<'_>) -> usize {
    usize::from(copy.is_working && copy.is_related(other))
}

/// Each entry of a log adds at most one revision.
fn has_skipped_revisions(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> bool {
    let own = &kept.database;
    let theirs = &given_up.database;
    // The index in a replayed database is that of another log, with another member.
    let is_own_index = own.member_ids.iter().any(|id| theirs.member_ids.contains(id));
    is_own_index && own.revision > theirs.revision.saturating_add_unsigned(own.applied_index)
}

fn compare_users(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    let (Some(own), Some(theirs)) = (&kept.database.users, &given_up.database.users) else {
        return Comparison::Contains;
    };
    let mut loss = UserLoss::default();
    loss.add(own, theirs);
    let is_in_log = || {
        let has_end = kept.log.is_some_and(|log| log.continues(&given_up.database));
        has_last_request(kept, given_up).unwrap_or(has_end && !kept.pending_writes.is_empty())
    };
    if loss.is_empty() && own.is_enabled == theirs.is_enabled || given_up.is_blank() || is_in_log()
    {
        return Comparison::Contains;
    }
    let has_all_names = loss.users.is_empty() && loss.roles.is_empty();
    match own.position().zip(theirs.position()).map(|(own, theirs)| own.cmp(&theirs)) {
        Some(Ordering::Less) => {
            Comparison::Lacks("the last changes to users and authentication".to_owned())
        }
        Some(Ordering::Equal) => {
            Comparison::OtherHistory("they have different users or roles".to_owned())
        }
        // The keys show that it is the same history.
        Some(Ordering::Greater) if !given_up.database.is_blank() => Comparison::Contains,
        _ if has_all_names => Comparison::Contains,
        _ => Comparison::Unproven("they have different users or roles".to_owned()),
    }
}

/// The database of `given_up` has a write at `revision`, which the kept database hasn't reached.
fn compare_with_later(kept: &DataCopy<'_>, given_up: &DataCopy<'_>, revision: i64) -> Comparison {
    let own = &kept.database;
    let theirs = &given_up.database;
    let receipt = given_up.receipt();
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
    let may_reach = revision <= kept.highest_revision();
    if let Some(log) = kept.log.filter(|_| may_reach) {
        let Some(last) = theirs.writes().last() else {
            return Comparison::Unknown("a log can't be compared with a revision".to_owned());
        };
        let is_last_put = log.puts.last().is_some_and(|put| Some(put.1) == last.digest);
        // A second restore of the same snapshot repeats the ids, terms and indexes of the first.
        let is_later_put = |w: &Write| w.digest.is_some() && w.revision > Some(own.revision);
        let mut pending = kept.pending_writes.iter();
        let can_get_there = !theirs.writes().iter().any(is_later_put)
            || pending.any(|write| write.index <= theirs.applied_index);
        if is_last_put || can_get_there && log.continues(theirs) {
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
    Comparison::OtherHistory(match given_up.receipt() {
        Some(receipt) => format!(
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
    let is_replaced = |w: &Write| writes.iter().any(|l| l.key == w.key && l.revision > w.revision);
    writes.iter().rfind(|w| w.digest.is_some() && !is_replaced(w))
}

/// The last writes of `other` up to the revision of `copy`, whose presence in `copy` is `wanted`.
fn passed_writes<'c>(
    copy: &'c DataCopy<'_>,
    other: &'c DataCopy<'_>,
    wanted: Presence,
) -> Vec<&'c Write> {
    let is_wanted = |write: &&Write| {
        write.revision <= Some(copy.database.revision) && presence(copy, write) == Some(wanted)
    };
    other.database.writes().iter().filter(is_wanted).collect()
}

/// How it shows that `copy` has passed a write of `other` without having it. Perhaps only one of
/// them was searched, so a different value counts in either.
fn fork(copy: &DataCopy<'_>, other: &DataCopy<'_>) -> Option<String> {
    let tolerated = tolerated_values(copy, other);
    let missing = passed_writes(copy, other, Presence::Missing);
    let theirs = passed_writes(copy, other, Presence::OtherValue);
    let own = passed_writes(other, copy, Presence::OtherValue);
    let write = missing.first().or(theirs.get(tolerated)).or(own.get(tolerated))?;
    Some(format!("they differ at revision {}", write.revision?))
}

/// Without quorum, etcd itself doesn't notice that databases differ.
fn hash_difference(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Option<String> {
    let (revision, own, theirs) = hashes(kept, given_up)?;
    (own != theirs).then(|| {
        format!("at revision {revision}, their keys have the hashes {theirs:08x} and {own:08x}")
    })
}

/// A revision, and the hash of each copy there.
fn hashes(a: &DataCopy<'_>, b: &DataCopy<'_>) -> Option<(i64, u32, u32)> {
    let revision = hash_revision(a, b)?;
    let hash = |copy: &DataCopy<'_>| copy.database.found.hashes.get(&revision).copied();
    Some((revision, hash(a)?, hash(b)?))
}

/// The last revision that both have, if their hashes can be compared at all.
pub(super) fn hash_revision(a: &DataCopy<'_>, b: &DataCopy<'_>) -> Option<i64> {
    (a.is_related(b) && a.database.compact_revision == b.database.compact_revision)
        .then(|| a.database.revision.min(b.database.revision))
}

fn compare_logs(kept: &DataCopy<'_>, given_up: &DataCopy<'_>) -> Comparison {
    let has = |write: &LoggedWrite| has_entry(kept, given_up, *write);
    let is_lost = |write: &&LoggedWrite| has(write) == Some(false);
    let kept_up_to = |write: Option<&LoggedWrite>| match write.map(has) {
        Some(None) => {
            Comparison::Unproven(format!("only the WAL of {} is left to compare", given_up.source))
        }
        Some(Some(_)) | None => Comparison::Contains,
    };
    let Some(last) = given_up.pending_writes.last().filter(is_lost) else {
        return kept_up_to(given_up.pending_writes.last());
    };
    let confirmed = given_up.clone().confirmed().pending_writes.last();
    let is_related = kept.is_related(given_up);
    // A leader that was cut off has entries that no client was told of. A later leader drops them.
    let has_later_leader = kept.is_working || kept.term() > Some(last.term);
    if is_related && has_later_leader && confirmed.filter(is_lost).is_none() {
        return kept_up_to(confirmed);
    }
    if kept.is_blank() || is_related && kept.index() < last.index {
        return Comparison::Lacks("the last writes in that log".to_owned());
    }
    match is_related {
        true => Comparison::OtherHistory(format!("they differ at log entry {}", last.index)),
        false => other_cluster(given_up),
    }
}

/// None if only the numbers say so.
fn has_entry(kept: &DataCopy<'_>, given_up: &DataCopy<'_>, write: LoggedWrite) -> Option<bool> {
    let is_related = kept.is_related(given_up);
    if let Some(has) = kept.log.filter(|_| is_related).and_then(|log| log.has(write)) {
        return Some(has);
    }
    let put = given_up.log.and_then(|log| log.last_puts.get(&write.index));
    // A put that repeats an earlier one is also in copies that end before it.
    let is_repeated = !given_up.is_serving
        && write.index > given_up.database.applied_index
        && put.and_then(|put| presence(given_up, put)) == Some(Presence::Present);
    match put.and_then(|put| presence(kept, put)) {
        Some(Presence::Present) if !is_repeated => Some(true),
        Some(Presence::Missing) => Some(false),
        _ => {
            let has_term = kept.term().is_none_or(|term| term >= write.term);
            let has_passed = is_related && has_term && kept.index() >= write.index;
            // Terms and indexes decide within one history. The databases show whether it is one.
            let is_compared = !given_up.database.is_blank()
                || given_up.log.is_some_and(|log| log.continues(&kept.database));
            (is_compared || !has_passed).then_some(has_passed)
        }
    }
}
