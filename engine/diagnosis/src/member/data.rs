//! What a member's data directory shows.

use runbook_model::sight::{Sight, has_data};
use runbook_model::skipped_writes::{Indexes, skipped_writes};
use runbook_model::stored::{StoredDatabase, StoredLog};

use super::Member;
use super::down::cannot_start;
use crate::{Cause, Finding};

impl Member<'_> {
    pub(super) fn has_data(&self) -> Sight<'_> {
        has_data(self.view, &self.spec.host)
    }

    /// What its disk shows.
    pub(super) fn damage(&self) -> Option<Finding> {
        let stored = self.view.stored_data(&self.spec.host)?;
        let Some(log) = &stored.log else {
            // A start without data leaves an empty database behind.
            let has_keys = matches!(&stored.database, Some(Ok(database)) if database.revision > 1);
            let cause = if has_keys { Cause::DamagedLog } else { Cause::NoData };
            return Some(cannot_start(cause).shown_by(["it has no WAL".to_owned()]));
        };
        let (cause, evidence) = match (&stored.database, &log.damage) {
            (Some(Err(damage)), _) => (Cause::DamagedDatabase, damage.clone()),
            (_, Some(damage)) => (Cause::DamagedLog, damage.clone()),
            (None, None) => (Cause::DamagedDatabase, "the file is missing".to_owned()),
            (Some(Ok(database)), None) => mismatch(database, log)?,
        };
        Some(cannot_start(cause).shown_by([evidence]))
    }

    /// The same fault as a [`mismatch`], in a member that has a leader.
    pub(super) fn skips_writes(&self) -> Option<Finding> {
        let Indexes { database, committed } = skipped_writes(self.view, &self.spec.host)?;
        let summary = "it serves reads, but writes time out: its WAL has lost its end";
        let evidence = format!(
            "its database is at entry {database}, but Raft is only at entry {committed}; etcd skips every write in between"
        );
        Some(Finding::new(Cause::DamagedLog, summary).shown_by([evidence]))
    }

    /// What can be read of the data of a member that is down for this `cause`.
    pub(super) fn data_left(&self, cause: Cause) -> Option<String> {
        let host = &self.spec.host;
        let stored = self.view.stored_data(host)?;
        let Some(data) = self.view.usable_data(host) else {
            let why = stored.salvaged.as_ref()?.as_ref().err()?;
            return Some(format!("it can't be salvaged: {why}"));
        };
        Some(match &data.base {
            Some(_) if data.is_salvaged() => {
                format!("salvage saves {}", self.view.salvaged(host)?.saved)
            }
            Some(base) => format!("its WAL can be applied to {base}"),
            None if data.is_blank() => "its database has no keys".to_owned(),
            // A database whose pages are intact is still useless if it doesn't match the WAL.
            None if stored.is_partial || cause == Cause::DamagedDatabase => {
                format!("its database is at {}", data.position())
            }
            None => format!("its database is intact, at {}", data.position()),
        })
    }
}

/// How a sound database and a sound log show that they don't belong together. etcd would exit, or
/// skip writes.
pub(super) fn mismatch(database: &StoredDatabase, log: &StoredLog) -> Option<(Cause, String)> {
    let applied = database.applied_index;
    let last = log.last_index;
    let needed = log.snapshot_index;
    if applied > last {
        let text = format!("its WAL ends at entry {last}, but its database is at entry {applied}");
        Some((Cause::DamagedLog, text))
    } else if applied < needed {
        let text = format!("its database is at entry {applied}, but etcd needs entry {needed}");
        Some((Cause::DamagedDatabase, text))
    } else {
        let text = "its database and its WAL are of different histories".to_owned();
        (applied >= log.base_index && !log.continues(database))
            .then_some((Cause::DamagedDatabase, text))
    }
}
