//! Reads a member's data from its disk, without asking the member.

use std::sync::Arc;

use runbook_backups::{PlainSnapshot, TemporaryFile, describe_database, members_on_disk};
use runbook_host::DatabasePart;
use runbook_host::text::escape_line;
use runbook_model::cluster::Member;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::keys::KeyName;
use runbook_model::stored::{DiskQuery, LoggedWrite, StoredData, StoredDatabase, StoredLog, Write};
use runbook_snapshot::{KeyHistory, StreamDigest, VerifiedSnapshot, VerifyError, Wal, verify};

use super::disk_blocks::{BLOCK_BYTES, Blocks};
use super::disk_error::DiskError;
use super::disk_files::{Sent, Transfer, text};
use crate::etcd::DiskSnapshot;
use crate::real::snapshots::snapshot::alarms;
use crate::real::snapshots::verified_files::ALLOW;
use crate::real::world::RealWorld;

/// Asks for the log's last file.
const LAST_ENTRY: u64 = i64::MAX.unsigned_abs();

impl RealWorld {
    pub(crate) async fn read_disk(
        &self,
        spec: &MemberSpec,
        query: DiskQuery,
    ) -> Result<StoredData, DiskError> {
        let (header, mut whole) = (DatabasePart::Block(BLOCK_BYTES, 0), None);
        let mut sent = match query {
            DiskQuery::Whole => {
                whole = self.fetch_whole(spec).await?;
                self.fetch_with_log(spec, DatabasePart::None, 0).await?
            }
            DiskQuery::Header => self.fetch_with_log(spec, header, LAST_ENTRY).await?,
            DiskQuery::DatabaseHeader => self.fetch_part(spec, header).await?,
            DiskQuery::Entries(first, last) => {
                let transfer = Transfer {
                    last_entry: Some(last),
                    ..self.transfer()
                };
                self.fetch(spec, DatabasePart::None, Some(first), transfer)
                    .await?
            }
        };
        let mut stored = match (&whole, sent.block) {
            (Some(fetched), _) => {
                sent.changed_s = fetched.changed_s;
                fetched.examined().await?.0
            }
            (None, Some(first)) => self.read_header(spec, sent.size, first).await?,
            (None, None) => StoredData::default(),
        };
        stored.is_partial = query != DiskQuery::Whole;
        let applied = stored.sound_database().map(|found| found.applied_index);
        if let (Some(applied), Some(wal)) = (applied, &sent.wal)
            && stored.is_partial
            && applied < wal.base_index
        {
            sent.wal = self
                .fetch_with_log(spec, DatabasePart::None, applied)
                .await?
                .wal;
        }
        if let Some(wal) = &sent.wal {
            stored.members = members_on_disk(stored.sound_database(), wal);
            if stored.members.is_empty() && !matches!(query, DiskQuery::Entries(..)) {
                let listed = Box::pin(self.members_by_raft(spec, &stored, wal)).await;
                stored.members = listed.unwrap_or_default();
            }
        }
        (stored.log, stored.changed_s) = (sent.wal.as_deref().map(describe_log), sent.changed_s);
        Ok(stored)
    }

    /// The database of etcd 3.4 keeps the members that a restore has dropped. Raft's snapshot and the
    /// WAL say which of them are left. None if these don't show the whole list.
    async fn members_by_raft(
        &self,
        spec: &MemberSpec,
        stored: &StoredData,
        wal: &Wal,
    ) -> Option<Vec<Member>> {
        let database = stored.sound_database()?;
        let (mut membership, index) = self.read_raft_snapshot(spec).await.ok()?;
        if wal.damage.is_some() || wal.base_index > index {
            return None;
        }
        membership.follow(wal, index, true);

        let ids = membership.ids();
        let named = database.members.iter().filter(|one| ids.contains(&one.id));
        let members: Vec<_> = named.cloned().collect();
        (members.len() == ids.len()).then_some(members)
    }

    /// A large database takes several more blocks than the `first`, one after another. A recovery
    /// has already fetched all of them.
    async fn read_header(
        &self,
        spec: &MemberSpec,
        size: u64,
        first: Vec<u8>,
    ) -> Result<StoredData, DiskError> {
        if size > BLOCK_BYTES
            && let Some(known) = Box::pin(self.known_database(spec)).await
        {
            let history = KeyHistory::open(known.plain.path());
            return Ok(describe(history.map_err(text), size));
        }
        self.read_in_blocks(spec, size, first, |history| describe(history, size))
            .await
    }

    /// Fetches blocks of the database until `read` has all that it needs.
    pub(crate) async fn read_in_blocks<T>(
        &self,
        spec: &MemberSpec,
        size: u64,
        first: Vec<u8>,
        read: impl Fn(Result<KeyHistory, String>) -> T,
    ) -> Result<T, DiskError> {
        let blocks = Blocks::new(size, first);
        loop {
            let stored = read(KeyHistory::of_source(blocks.clone()).map_err(text));
            let Some(number) = blocks.take_missing() else {
                return Ok(stored);
            };
            let part = DatabasePart::Block(BLOCK_BYTES, number);
            let sent = self.fetch_part(spec, part).await?;
            blocks.add(number, sent.block.ok_or(DiskError::Removed)?);
        }
    }

    /// Fetches a part of the database, without the log.
    pub(crate) async fn fetch_part(
        &self,
        spec: &MemberSpec,
        part: DatabasePart,
    ) -> Result<Sent, DiskError> {
        let sent = self.receive_briefly(&spec.host, |context| {
            runbook_host::send_data(context, spec, part, None, &[])
        });
        Box::pin(sent).await
    }

    /// Fetches a part of the database, and the log from the file with the entry `log_from` on.
    pub(crate) async fn fetch(
        &self,
        spec: &MemberSpec,
        part: DatabasePart,
        log_from: Option<u64>,
        transfer: Transfer<'_>,
    ) -> Result<Sent, DiskError> {
        let sent = self.receive(&spec.host, transfer, |context| {
            runbook_host::send_data(context, spec, part, log_from, &[])
        });
        Box::pin(sent).await
    }

    /// Fetches a file that a run has uploaded to a host.
    ///
    /// # Errors
    /// If it can't be read there, or stored here.
    pub async fn fetch_upload(
        &self,
        host: &HostName,
        path: &str,
    ) -> Result<TemporaryFile, DiskError> {
        let sent = self.receive(host, self.transfer(), |context| {
            runbook_host::send_upload(context, path)
        });
        sent.await?
            .database
            .inspect(|file| self.state.snapshots.note_fetched(&file.path()))
            .ok_or(DiskError::NotSent("file"))
    }
}

fn describe(history: Result<KeyHistory, String>, size: u64) -> StoredData {
    let read = history.and_then(|history| {
        let database = describe_database(&history).map_err(text)?;
        Ok((
            StoredDatabase { size, ..database },
            history.damage().map(text),
        ))
    });
    let (database, remains) = match read {
        Ok((database, None)) => (Ok(database), None),
        Ok((database, Some(damage))) => (Err(damage), Some(database)),
        Err(damage) => (Err(damage), None),
    };
    StoredData {
        database: Some(database),
        remains,
        ..StoredData::default()
    }
}

/// A whole database that was verified. The snapshot is there if it is sound.
pub(crate) type Examined = (StoredData, Option<DiskSnapshot>);

/// Verifies a database that was fetched. It gets its trailing hash first, so that saving it needs
/// neither a copy nor another pass. `hashed` has seen the part that was hashed as it arrived.
pub(crate) fn examine_fetched(
    file: &Arc<TemporaryFile>,
    hashed: StreamDigest,
) -> Result<Examined, DiskError> {
    let stored = describe(KeyHistory::open(&file.path()).map_err(text), 0);
    if stored.sound_database().is_none() {
        let verified = verify(&file.path(), None, ALLOW);
        return Ok((with_verdict(stored, verified.as_ref()), None));
    }
    let plain = PlainSnapshot::from_database(Arc::clone(file), hashed)?;
    Ok(examine(stored, plain))
}

/// Verifies a snapshot that isn't from a disk.
pub(crate) fn examine_plain(plain: PlainSnapshot) -> Examined {
    examine(
        describe(KeyHistory::open(plain.path()).map_err(text), 0),
        plain,
    )
}

fn examine(stored: StoredData, plain: PlainSnapshot) -> Examined {
    let verified = plain.verify(None, ALLOW);
    let stored = with_verdict(stored, verified.as_ref());
    (
        stored,
        verified
            .ok()
            .map(|verified| DiskSnapshot { plain, verified }),
    )
}

fn with_verdict(
    mut stored: StoredData,
    verified: Result<&VerifiedSnapshot, &VerifyError>,
) -> StoredData {
    match (verified, &mut stored.database) {
        (Ok(verified), Some(Ok(database))) => {
            database.size = verified.database().total_size;
            database.keys = Some(verified.database().readable_keys());
            database.alarms = alarms(verified.database());
        }
        (Ok(_), _) => {}
        (Err(error), database) => {
            let damage = error.reasons().first().map_or_else(|| text(error), text);
            let read = database.replace(Err(damage)).and_then(Result::ok);
            stored.remains = read.or(stored.remains);
        }
    }
    stored
}

pub(crate) fn describe_log(wal: &Wal) -> StoredLog {
    let entries = &wal.entries;
    let write = |&(index, term, request): &_| LoggedWrite {
        index,
        term,
        request,
    };
    let last_put = |until: u64| {
        let (index, ..) = *entries.writes.iter().rfind(|(index, ..)| *index <= until)?;
        let (_, key) = entries.recent_keys.iter().rfind(|(own, _)| *own == index)?;
        let (_, digest) = *entries.puts.iter().rfind(|(own, _)| *own == index)?;
        let is_unique = entries
            .puts
            .iter()
            .filter(|(_, own)| *own == digest)
            .count()
            == 1;
        let (revision, key, digest) = (None, KeyName(key.clone()), Some(digest));
        is_unique.then_some((
            index,
            Write {
                revision,
                key,
                digest,
            },
        ))
    };
    StoredLog {
        cluster_id: wal.cluster_id,
        member_id: wal.member_id,
        base_index: wal.base_index,
        last_index: wal.last_index,
        last_term: wal.last_term,
        commit_index: wal.commit_index,
        snapshot_index: wal.snapshot_index,
        terms: entries.terms.clone(),
        writes: entries.writes.iter().map(write).collect(),
        puts: entries.puts.as_slice().into(),
        last_puts: [wal.commit_index, wal.last_index]
            .into_iter()
            .filter_map(last_put)
            .collect(),
        has_unclean_end: wal.has_unclean_end,
        damage: wal.damage.as_ref().map(|text| escape_line(text.as_bytes())),
    }
}
