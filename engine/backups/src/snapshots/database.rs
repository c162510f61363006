//! Reads from a database what is needed to compare it with other copies.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_model::cluster::Member;
use runbook_model::data::StoredUsers;
use runbook_model::keys::KeyName;
use runbook_model::leases::{Leases, StoredLease};
use runbook_model::stored::{Found, PROBE_PREFIX, Presence, Search, StoredDatabase, Write};
use runbook_snapshot::{KeyHistory, ReadError, StoredMember, TailWrite, Wal, hash_kv, put_digest};

/// Reads only a few pages. Size and alarms are left out.
///
/// # Errors
/// If the file can't be read.
pub fn describe_database(history: &KeyHistory) -> Result<StoredDatabase, ReadError> {
    let tail = history.tail(PROBE_PREFIX.as_bytes())?;
    let write = |found: TailWrite| Write {
        revision: Some(found.revision),
        key: KeyName(found.key),
        digest: found.digest,
    };
    let is_known = tail.is_complete || !tail.writes.is_empty();
    Ok(StoredDatabase {
        revision: history.revision(),
        applied_index: tail.consistent_index,
        term: tail.term,
        needs_version: tail.version.map(|version| version.to_string()),
        member_ids: tail.member_ids,
        stale_learners: tail.stale_learners,
        members: tail.members.into_iter().map(describe_member).collect(),
        users: read_users(history)?,
        compact_revision: compact_revision(history),
        is_compacting: history.is_compacting(),
        is_rewritten: history.is_rewritten()?,
        last_writes: is_known.then(|| tail.writes.into_iter().map(write).collect()),
        ..StoredDatabase::default()
    })
}

pub fn describe_member(stored: StoredMember) -> Member {
    let StoredMember { id, name, peer_urls, client_urls, is_learner } = stored;
    Member { id, name, peer_urls, client_urls, is_learner }
}

/// The member list that etcd would start with. Empty if it is unknown: etcd 3.4 doesn't keep the list
/// in its database up to date, and stores no term there.
pub fn members_on_disk(database: Option<&StoredDatabase>, wal: &Wal) -> Vec<Member> {
    let as_stored = |member: &Member| {
        let Member { id, name, peer_urls, client_urls, is_learner } = member.clone();
        StoredMember { id, name, peer_urls, client_urls, is_learner }
    };
    let members = match database
        .filter(|found| found.term.is_some() && found.member_ids.contains(&wal.member_id))
    {
        Some(found) => {
            wal.members_after(found.applied_index, found.members.iter().map(as_stored).collect())
        }
        None if wal.base_index == 0 && wal.damage.is_none() => wal.members_after(0, Vec::new()),
        None => Vec::new(),
    };
    members.into_iter().map(describe_member).collect()
}

/// None if damage may hide some of them.
fn read_users(history: &KeyHistory) -> Result<Option<StoredUsers>, ReadError> {
    let found = history.accounts()?;
    let named = |all: BTreeMap<_, _>| {
        all.into_iter().map(|(name, sum)| (KeyName(name), Some(sum))).collect()
    };
    Ok(history.damage().is_none().then(|| StoredUsers {
        is_enabled: found.is_enabled,
        revision: Some(found.revision),
        users: named(found.users),
        passwords: named(found.passwords),
        roles: named(found.roles),
    }))
}

/// None if the file can't be read, or is damaged.
pub fn describe_file(path: &Path) -> Option<StoredDatabase> {
    let history = KeyHistory::open(path).ok()?;
    describe_database(&history).ok().filter(|_| history.damage().is_none())
}

fn compact_revision(history: &KeyHistory) -> i64 {
    Some(history.oldest_revision()).filter(|oldest| *oldest > 1).unwrap_or(-1)
}

/// None if the file can't be read.
pub fn search_file(path: &Path, search: &Search) -> Option<Found> {
    let history = KeyHistory::open(path).ok()?;
    let compacted = compact_revision(&history);
    let hash = |revision: &i64| Some((*revision, hash_kv(path, *revision, compacted).ok()?));
    Some(Found {
        writes: find_writes(&history, &search.writes)?,
        hashes: search.hashes.iter().filter_map(hash).collect(),
    })
}

fn find_writes(history: &KeyHistory, writes: &[Write]) -> Option<BTreeMap<Write, Presence>> {
    let mut events: BTreeMap<&[u8], Vec<(i64, Option<u32>)>> =
        writes.iter().map(|write| (write.key.0.as_slice(), Vec::new())).collect();
    let until = writes.iter().map(|write| write.revision.unwrap_or(i64::MAX));
    let read = history.for_each(until.max().unwrap_or(0), |event| {
        if let Some(of_key) = events.get_mut(event.key) {
            of_key.push((event.revision, event.put.map(|_| put_digest(event.key, event.value))));
        }
    });
    read.ok().filter(|()| history.damage().is_none())?;
    let judge = |write: &Write| {
        let mut of_key = events[write.key.0.as_slice()].iter();
        let event = match write.revision {
            Some(wanted) => of_key.rfind(|(revision, _)| *revision <= wanted),
            None => of_key.find(|(_, digest)| *digest == write.digest),
        };
        let key = event.and_then(|(revision, digest)| Some((*revision, (*digest)?)));
        let is_exact = write.revision.unwrap_or(1) >= history.oldest_revision();
        (write.clone(), write.presence(key, is_exact))
    };
    Some(writes.iter().map(judge).collect())
}

/// None if the snapshot can't be read.
pub fn leases_in_file(file: std::fs::File) -> Option<Leases> {
    let history = KeyHistory::of_source(file).ok()?;
    let all = history.leases().ok()?.into_iter().map(|(id, lease)| {
        let seconds = lease.seconds;
        let keys = lease.keys.into_iter().collect();
        (id, StoredLease { seconds, keys })
    });
    history.damage().is_none().then(|| all.collect())
}
