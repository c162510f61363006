//! Decides what `put-key` and its undo write. Unlike a restore, a put that a client got ahead of
//! fails: later steps rely on the value.

use runbook_model::host::HostName;
use runbook_model::key_restore::{KeyPut, KeyWrite, PlannedKey, StoredKey};

use super::{Decision, KeyApi, KeyWriter, Problem, mod_revision};

/// The key's value before the run's write.
#[derive(PartialEq, Eq)]
enum OldValue {
    /// None if the key was absent.
    Known(Option<Vec<u8>>),
    Compacted,
}

impl<A: KeyApi> KeyWriter<'_, A> {
    pub(super) async fn decide_put(
        &mut self,
        host: &HostName,
        put: &KeyPut,
        planned: &PlannedKey,
        now: Option<&StoredKey>,
    ) -> Result<Decision, Problem> {
        if self.job.undo {
            return self.decide_undo(host, put, planned, now).await;
        }
        let key = &planned.key;
        let wanted = put.text().ok_or_else(|| format!("the secret value of `{key}` is missing"))?;
        let written = self.written.get(0);
        if has_value(now, wanted) {
            // An answer was lost.
            self.written.set(0, written.or(Some(mod_revision(now))));
            return Ok(Decision::Nothing);
        }
        if written.is_some_and(|revision| revision > 0) {
            return Ok(Decision::LeaveAlone);
        }
        let value = OldValue::Known(now.map(|now| now.value.clone()));
        let is_untouched = mod_revision(now) == planned.found;
        if is_untouched && self.job.restore.backup.is_empty() {
            return Ok(Decision::Write(Some(wanted.into())));
        }
        // An undo leaves the old value at a new revision.
        let has_lease = now.is_some_and(|now| now.has_lease);
        if !has_lease && self.old_value(host, planned, planned.found).await? == value {
            return Ok(Decision::Write(Some(wanted.into())));
        }
        // After a lost answer, a client may have replaced the run's value. It stays either way.
        self.written.set(0, Some(0));
        if is_untouched {
            Err(format!(
                "the backup doesn't have `{key}` as it is, so nothing could undo its change"
            )
            .into())
        } else if put.if_absent {
            Ok(Decision::LeaveAlone)
        } else {
            Err(format!("`{key}` has changed since the plan, and was left alone; roll this run back, and start a new one").into())
        }
    }

    async fn decide_undo(
        &self,
        host: &HostName,
        put: &KeyPut,
        planned: &PlannedKey,
        now: Option<&StoredKey>,
    ) -> Result<Decision, Problem> {
        let key = &planned.key;
        let revision = mod_revision(now);
        let written = self.written.get(0);
        let is_ours = match (written, put.text()) {
            _ if written == Some(0) || revision == planned.found => return Ok(Decision::Nothing),
            (Some(written), _) => written == revision,
            (None, Some(wanted)) => has_value(now, wanted),
            (None, None) => {
                return Err(format!(
                    "only the secret value shows whether the run has put `{key}`; resume the run, with the secret"
                )
                .into());
            }
        };
        let written = written.or(is_ours.then_some(revision));
        let before = written.map_or(planned.found, |written| written - 1);
        match self.old_value(host, planned, before).await? {
            OldValue::Known(old) if old.as_ref() == now.map(|now| &now.value) => Ok(Decision::Nothing),
            OldValue::Known(old) if is_ours => Ok(Decision::Write(old)),
            OldValue::Compacted if is_ours => Err(format!(
                "the old value of `{key}` is gone, because the history was compacted; `restore-keys.etcdrb` takes it from a backup"
            )
            .into()),
            OldValue::Known(_) | OldValue::Compacted => Ok(Decision::LeaveAlone),
        }
    }

    /// From the backup, or else from the history at this revision.
    async fn old_value(
        &self,
        host: &HostName,
        planned: &PlannedKey,
        revision: i64,
    ) -> Result<OldValue, Problem> {
        let old = if planned.write == KeyWrite::Create || self.job.restore.needs_backup() {
            self.job.before(planned)?
        } else {
            match self.api.read_at(host, &planned.key, revision).await {
                Err(error) if error.to_string().contains("has been compacted") => {
                    return Ok(OldValue::Compacted);
                }
                answer => answer.map_err(Problem::Call)?,
            }
        };
        Ok(OldValue::Known(old.map(|old| old.value)))
    }
}

fn has_value(key: Option<&StoredKey>, wanted: &str) -> bool {
    key.is_some_and(|key| key.value == wanted.as_bytes() && !key.has_lease)
}
