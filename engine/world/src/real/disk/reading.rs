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
use super::disk_files::{Sent, text};
use super::fetched_databases::FetchedDatabase;
use super::fetched_logs::LAST_ENTRY;
use super::log_receiver::LogOptions;
use crate::etcd::DiskSnapshot;
use crate::real::snapshots::snapshot::alarms;
use crate::real::snapshots::verified_files::ALLOW;
use crate::real::world::RealWorld;

const FIRST_BLOCK: DatabasePart = DatabasePart::Block(BLOCK_BYTES, 0);

impl RealWorld {
    pub(crate) async fn read_disk(
        &self,
        spec: &MemberSpec,
        query: DiskQuery,
    ) -> Result<StoredData, DiskError> {
        let (mut stored, sent) = match query {
            DiskQuery::Whole => Box::pin(self.read_whole(spec)).await?,
            DiskQuery::Header => Box::pin(self.read_ends(spec)).await?,
            DiskQuery::DatabaseHeader => {
                let mut sent = self.fetch_part(spec, FIRST_BLOCK).await?;
                (self.read_header(spec, &mut sent).await?, sent)
            }
            DiskQuery::Log => (StoredData::default(), self.fetch_log(spec, 0).await?),
            DiskQuery::Entries(first, last) => {
                let options = LogOptions { last_entry: Some(last), ..LogOptions::default() };
                let sent = self.fetch_with_log(spec, DatabasePart::None, first, options);
                (StoredData::default(), sent.await?)
            }
        };
        stored.is_partial = query != DiskQuery::Whole;
        stored.log = if stored.is_partial {
            sent.wal.as_deref().map(describe_log)
        } else {
            sent.short_log()
        };
        if let Some(wal) = &sent.wal {
            stored.members = members_on_disk(stored.sound_database(), wal);
            if stored.members.is_empty() {
                let listed = Box::pin(self.members_by_raft(spec, &stored, wal)).await;
                stored.members = listed.unwrap_or_default();
            }
        }
        Ok(stored)
    }

    async fn read_whole(&self, spec: &MemberSpec) -> Result<(StoredData, Sent), DiskError> {
        let (fetched, end) = match self.unchanged_with_log(spec).await? {
            Some(known) => known,
            None => {
                let Some(fetched) = self.fetch_whole(spec).await? else {
                    return Ok((StoredData::default(), self.fetch_log(spec, 0).await?));
                };
                // The database is verified while the WAL travels, and remembers the result.
                let (_, end) = tokio::join!(fetched.examined(), self.fetch_log(spec, LAST_ENTRY));
                (fetched, end?)
            }
        };
        let stored = StoredData { changed_s: fetched.changed_s, ..fetched.examined().await?.0 };
        let sent = self.extend_log(spec, end, stored.sound_database(), LogOptions::default());
        let sent = sent.await?;
        Ok((stored, sent))
    }

    /// The database that this command has fetched, if it is unchanged, and the WAL's last file. Both
    /// take one round trip together.
    async fn unchanged_with_log(
        &self,
        spec: &MemberSpec,
    ) -> Result<Option<(Arc<FetchedDatabase>, Sent)>, DiskError> {
        let Some(known) = self.state.settings.fetched_databases.last(spec).await else {
            return Ok(None);
        };
        let options = LogOptions::default();
        let sent = self.fetch_with_log(spec, DatabasePart::Stamp, LAST_ENTRY, options);
        let sent = sent.await?;
        Ok(known.is_unchanged(&sent).then_some((known, sent)))
    }

    /// The database's header, and the WAL from the database's last entry on.
    async fn read_ends(&self, spec: &MemberSpec) -> Result<(StoredData, Sent), DiskError> {
        let sent = self.fetch_with_log(spec, FIRST_BLOCK, LAST_ENTRY, LogOptions::default());
        let mut sent = sent.await?;
        let stored = self.read_header(spec, &mut sent).await?;
        if let Some((database, wal)) = stored.sound_database().zip(sent.wal.as_ref())
            && database.applied_index < wal.base_index
        {
            sent = self.fetch_log(spec, database.applied_index).await?;
        }
        Ok((stored, sent))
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

    /// A large database takes several more blocks than the first, one after another, unless this command
    /// has read it before. `sent` answers a request for the first block.
    async fn read_header(
        &self,
        spec: &MemberSpec,
        sent: &mut Sent,
    ) -> Result<StoredData, DiskError> {
        let Some(stamp) = sent.stamp.take().map(|stamp| stamp.digest) else {
            return Ok(StoredData::default());
        };
        let fetched = &self.state.settings.fetched_databases;
        let size = sent.size;
        if let Some(known) = fetched.header(spec, &stamp).await {
            return Ok(known);
        }
        let whole = fetched.last(spec).await;
        let whole = whole.filter(|whole| size > BLOCK_BYTES && whole.stamp == stamp);
        let intact = match whole {
            Some(whole) => whole.examined().await?.1,
            None => None,
        };
        let mut header = match (intact, sent.block.take()) {
            (Some(whole), _) => describe(KeyHistory::open(whole.plain.path()).map_err(text), size),
            (None, first) => {
                let read = self.read_in_blocks(spec, size, first, |found| describe(found, size));
                read.await?
            }
        };
        header.changed_s = sent.changed_s;
        fetched.keep_header(spec, stamp, header.clone()).await;
        Ok(header)
    }

    /// Fetches blocks of the database until `read` has all that it needs.
    pub(crate) async fn read_in_blocks<T>(
        &self,
        spec: &MemberSpec,
        size: u64,
        first: Option<Vec<u8>>,
        read: impl Fn(Result<KeyHistory, String>) -> T,
    ) -> Result<T, DiskError> {
        let blocks = Blocks::new(size);
        if let Some(first) = first {
            blocks.add(0, first);
        }
        loop {
            let stored = read(KeyHistory::of_source(blocks.clone()).map_err(text));
            let Some(number) = blocks.take_missing() else {
                return Ok(stored);
            };
            let part = DatabasePart::Block(BLOCK_BYTES, number);
            let sent = self.receive_briefly(&spec.host, |context| {
                runbook_host::send_data(context, spec, part, None, &[])
            });
            let sent = Box::pin(sent).await?;
            blocks.add(number, sent.block.ok_or(DiskError::Removed)?);
        }
    }

    /// Fetches a part of the database, without the WAL. A first block that was read before isn't sent.
    pub(crate) async fn fetch_part(
        &self,
        spec: &MemberSpec,
        part: DatabasePart,
    ) -> Result<Sent, DiskError> {
        let fetched = &self.state.settings.fetched_databases;
        let known = fetched.known_header(spec).await;
        let sent = self.receive_briefly(&spec.host, |context| {
            runbook_host::send_data(context, spec, part, None, known.as_slice())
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
        let file = self.fetch_file(host, path).await?;
        self.state.snapshots.note_fetched(&file.path());
        Ok(file)
    }
}

fn describe(history: Result<KeyHistory, String>, size: u64) -> StoredData {
    let read = history.and_then(|history| {
        let database = describe_database(&history).map_err(text)?;
        Ok((StoredDatabase { size, ..database }, history.damage().map(text)))
    });
    let (database, remains) = match read {
        Ok((database, None)) => (Ok(database), None),
        Ok((database, Some(damage))) => (Err(damage), Some(database)),
        Err(damage) => (Err(damage), None),
    };
    StoredData { database: Some(database), remains, ..StoredData::default() }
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
    examine(describe(KeyHistory::open(plain.path()).map_err(text), 0), plain)
}

fn examine(stored: StoredData, plain: PlainSnapshot) -> Examined {
    let verified = plain.verify(None, ALLOW);
    let stored = with_verdict(stored, verified.as_ref());
    (stored, verified.ok().map(|verified| DiskSnapshot { plain, verified }))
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
    let write = |&(index, term, request): &_| LoggedWrite { index, term, request };
    let last_put = |until: u64| {
        let (index, ..) = *entries.writes.iter().rfind(|(index, ..)| *index <= until)?;
        let (_, key) = entries.recent_keys.iter().rfind(|(own, _)| *own == index)?;
        let (_, digest) = *entries.puts.iter().rfind(|(own, _)| *own == index)?;
        let is_unique = entries.puts.iter().filter(|(_, own)| *own == digest).count() == 1;
        let revision = None;
        let key = KeyName(key.clone());
        let digest = Some(digest);
        is_unique.then_some((index, Write { revision, key, digest }))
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
        last_puts: [wal.commit_index, wal.last_index].into_iter().filter_map(last_put).collect(),
        has_unclean_end: wal.has_unclean_end,
        damage: wal.damage.as_ref().map(|text| escape_line(text.as_bytes())),
        unread_from: None,
    }
}
