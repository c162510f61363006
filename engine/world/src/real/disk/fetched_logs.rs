//! Fetches as much of a member's WAL as is needed, and each byte of it once.
//!
//! A member that has been in use keeps five files of 64 MB, but etcd only needs those from its last Raft
//! snapshot on. The older ones matter if the database is corrupt, or if nothing else shows that the two
//! belong together. [`runbook_model::data::reading::logs_to_complete`] asks for them to compare copies.

use runbook_host::{DatabasePart, KnownData};
use runbook_model::host::MemberSpec;
use runbook_model::stored::{StoredDatabase, StoredLog};

use super::disk_error::DiskError;
use super::disk_files::Sent;
use super::log_receiver::{LogOptions, LogReceiver};
use super::reading::describe_log;
use crate::real::world::RealWorld;

/// Asks for the last file.
pub(super) const LAST_ENTRY: u64 = i64::MAX.unsigned_abs();

impl Sent {
    pub(super) fn short_log(&self) -> Option<StoredLog> {
        Some(StoredLog {
            unread_from: self.skipped_entries.as_ref().map(|skipped| skipped.start),
            ..describe_log(self.wal.as_ref()?)
        })
    }
}

impl RealWorld {
    /// Fetches the WAL from the file with the entry `from` on.
    pub(crate) async fn fetch_log(&self, spec: &MemberSpec, from: u64) -> Result<Sent, DiskError> {
        self.fetch_with_log(spec, DatabasePart::None, from, LogOptions::default()).await
    }

    /// The same, after a part of the database.
    pub(super) async fn fetch_with_log(
        &self,
        spec: &MemberSpec,
        part: DatabasePart,
        from: u64,
        options: LogOptions,
    ) -> Result<Sent, DiskError> {
        let fetched = &self.state.settings.fetched_databases;
        let copy = if self.state.link(&spec.host)?.is_local() {
            None
        } else {
            Some(fetched.take_log(spec).await)
        };
        let mut known: Vec<KnownData> = copy.iter().flat_map(|copy| copy.known()).collect();
        known.extend(fetched.known_header(spec).await);

        let mut log = LogReceiver::new(options, copy);
        let sent = self.receive_with_log(&spec.host, &mut log, |context| {
            runbook_host::send_data(context, spec, part, Some(from), &known)
        });
        let sent = Box::pin(sent).await;
        if let Some(copy) = log.copy {
            fetched.keep_log(spec, copy).await;
        }
        sent
    }

    /// Goes back from what was `sent`, a file at a time, until the WAL suffices for the member's own
    /// database. Without an intact database, that takes all files.
    pub(super) async fn extend_log(
        &self,
        spec: &MemberSpec,
        mut sent: Sent,
        database: Option<&StoredDatabase>,
        options: LogOptions,
    ) -> Result<Sent, DiskError> {
        while let Some((skipped, log)) = sent.skipped_entries.clone().zip(sent.short_log()) {
            let from = match database {
                Some(database) if log.suffices_for(database) => break,
                Some(_) if log.damage.is_none() => skipped.end.saturating_sub(1),
                Some(_) | None => 0,
            };
            let older = self.fetch_with_log(spec, DatabasePart::None, from, options);
            sent = older.await?;
            if from == 0 {
                break;
            }
        }
        Ok(sent)
    }
}
