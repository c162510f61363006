//! Writes planned keys to a running cluster, or takes them back.
//!
//! Both work the same way, a batch at a time: read the keys, decide for each one, and write in a
//! transaction that fails if any of them has changed since the read. Nothing is remembered between
//! attempts, so a lost answer, a killed process and a resume are all the same case.

use std::future::Future;
use std::time::Duration;

use runbook_model::action::Outcome;
use runbook_model::host::HostName;
use runbook_model::key_restore::{KeyRestore, KeyWrite, PlannedKey, StoredKey};
use runbook_model::keys::KeyName;
use tokio::time::{Instant, sleep};

use crate::cluster_change::FailedCall;

/// etcd's default for `max-txn-ops`.
const MAX_OPERATIONS: usize = 128;
/// Bytes of one transaction, with a margin to etcd's default limit of 1.5 MiB.
const MAX_BYTES: usize = 1 << 20;
/// How long members may fail without any progress. An election takes a few seconds.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);
/// Keys that a warning names.
const MAX_NAMED: usize = 20;

/// etcd's API for keys. Members are named by their hosts.
pub trait KeyApi: Sync {
    /// The cluster's id, and the keys in their order. Both are read at once, with quorum.
    fn read(
        &self,
        host: &HostName,
        keys: &[&KeyName],
    ) -> impl Future<Output = Result<(u64, Vec<Option<StoredKey>>), FailedCall>> + Send;

    /// Makes all writes, or none and returns false if any key isn't as expected.
    fn write(
        &self,
        host: &HostName,
        writes: &[GuardedWrite<'_>],
    ) -> impl Future<Output = Result<bool, FailedCall>> + Send;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GuardedWrite<'a> {
    pub key: &'a KeyName,
    /// The `mod_revision` that the key must have; 0 if it must be absent.
    pub expected: i64,
    /// None deletes the key.
    pub value: Option<Vec<u8>>,
}

/// The live keys of a snapshot at one revision.
pub trait SavedKeys: Sync {
    /// # Errors
    /// If the file can't be read.
    fn get(&self, key: &KeyName) -> Result<Option<StoredKey>, String>;
}

pub struct KeyJob<'a> {
    pub restore: &'a KeyRestore,
    pub undo: bool,
    pub source: &'a dyn SavedKeys,
    /// Only read if [`KeyRestore::needs_backup`].
    pub backup: &'a dyn SavedKeys,
    pub deadline: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyReport {
    pub outcome: Outcome,
    /// Names the keys that were left alone because clients changed them.
    pub warning: Option<String>,
}

enum Decision {
    /// None deletes the key.
    Write(Option<Vec<u8>>),
    /// It already is as it should be.
    Nothing,
    /// A client has changed it.
    LeaveAlone,
}

enum Problem {
    Call(FailedCall),
    /// Another attempt wouldn't help.
    Final(String),
}

impl From<String> for Problem {
    fn from(reason: String) -> Self {
        Self::Final(reason)
    }
}

pub async fn restore_keys(api: &impl KeyApi, job: &KeyJob<'_>) -> KeyReport {
    let mut writer = KeyWriter {
        api,
        job,
        batch_size: MAX_OPERATIONS,
        done: 0,
        may_have_written: false,
        left_alone: Vec::new(),
    };
    let outcome = match writer.run().await {
        Ok(()) => Outcome::Done {
            changed: writer.may_have_written,
        },
        Err(why) => Outcome::Failed {
            status: None,
            reason: format!(
                "after {} of {} keys: {why}",
                writer.done,
                job.restore.keys.len()
            ),
            output: String::new(),
        },
    };
    let warning = warning(&writer.left_alone, job.undo);
    KeyReport { outcome, warning }
}

fn warning(keys: &[&KeyName], undo: bool) -> Option<String> {
    let names: Vec<_> = keys
        .iter()
        .take(MAX_NAMED)
        .map(|key| format!("`{key}`"))
        .collect();
    let more = match keys.len() - names.len() {
        0 => String::new(),
        more => format!(", and {more} more"),
    };
    let by = if undo { "the undo" } else { "the run" };
    (!keys.is_empty()).then(|| {
        format!(
            "clients have changed {} of the keys since the plan, so {by} left them alone: {}{more}",
            keys.len(),
            names.join(", ")
        )
    })
}

struct KeyWriter<'a, A> {
    api: &'a A,
    job: &'a KeyJob<'a>,
    batch_size: usize,
    /// How many of the planned keys are dealt with.
    done: usize,
    may_have_written: bool,
    left_alone: Vec<&'a KeyName>,
}

impl<A: KeyApi> KeyWriter<'_, A> {
    async fn run(&mut self) -> Result<(), String> {
        let restore = self.job.restore;
        let mut hosts = restore.through.iter().cycle().peekable();
        let mut answered_at = Instant::now();
        while self.done < restore.keys.len() {
            if Instant::now() >= self.job.deadline {
                return Err("it exceeded its time limit".to_owned());
            }
            let host = *hosts.peek().ok_or("there is no member to write through")?;
            let error = match self.write_batch(host).await {
                Ok(()) => {
                    answered_at = Instant::now();
                    continue;
                }
                Err(Problem::Final(why)) => return Err(why),
                Err(Problem::Call(error)) => error.to_string(),
            };
            let says = |texts: &[&str]| texts.iter().any(|text| error.contains(text));
            let is_too_large = says(&["too many operations", "too large", "larger than max"]);
            if is_too_large && self.batch_size > 1 {
                self.batch_size /= 2;
            } else if is_too_large
                || says(&["space exceeded", "permission denied"])
                || answered_at.elapsed() >= PATIENCE
            {
                return Err(format!("`{host}`: {error}"));
            } else {
                hosts.next();
                sleep(PAUSE).await;
            }
        }
        Ok(())
    }

    /// Makes no progress if a client was faster. The next read then shows its write.
    async fn write_batch(&mut self, host: &HostName) -> Result<(), Problem> {
        let restore = self.job.restore;
        let batch = restore.keys[self.done..].iter().take(self.batch_size);
        let names: Vec<_> = batch.clone().map(|planned| &planned.key).collect();
        let (cluster, found) = self.api.read(host, &names).await.map_err(Problem::Call)?;
        if let Some(planned) = restore
            .cluster_id
            .as_ref()
            .filter(|id| **id != format!("{cluster:x}"))
        {
            return Err(format!(
                "`{host}` belongs to cluster {cluster:x}, but the plan was made for {planned}"
            )
            .into());
        }
        let (mut writes, mut left_alone, mut count, mut bytes) = (Vec::new(), Vec::new(), 0, 0);
        for (planned, now) in batch.zip(&found) {
            match self.job.decide(planned, now.as_ref())? {
                Decision::Write(value) => {
                    // The key is in the comparison, too.
                    bytes += 2 * planned.key.0.len() + value.as_ref().map_or(0, Vec::len);
                    if bytes > MAX_BYTES && !writes.is_empty() {
                        break;
                    }
                    let (key, expected) = (&planned.key, mod_revision(now.as_ref()));
                    writes.push(GuardedWrite {
                        key,
                        expected,
                        value,
                    });
                }
                Decision::Nothing => {}
                Decision::LeaveAlone => left_alone.push(&planned.key),
            }
            count += 1;
        }
        if !writes.is_empty() {
            let answer = self.api.write(host, &writes).await;
            self.may_have_written |= answer != Ok(false);
            if !answer.map_err(Problem::Call)? {
                return Ok(());
            }
        }
        self.done += count;
        self.left_alone.extend(left_alone);
        Ok(())
    }
}

fn mod_revision(key: Option<&StoredKey>) -> i64 {
    key.map_or(0, |key| key.mod_revision)
}

impl KeyJob<'_> {
    fn decide(&self, planned: &PlannedKey, now: Option<&StoredKey>) -> Result<Decision, String> {
        let key = &planned.key;
        let wanted = match planned.write {
            KeyWrite::Delete => None,
            KeyWrite::Create | KeyWrite::Overwrite => {
                let missing = || format!("the snapshot doesn't have `{key}`");
                Some(self.source.get(key)?.ok_or_else(missing)?.value)
            }
        };
        let before = match planned.write {
            KeyWrite::Create => None,
            KeyWrite::Overwrite | KeyWrite::Delete => self.backup.get(key)?,
        };
        let is_saved = mod_revision(before.as_ref()) == planned.found;
        let is_untouched = mod_revision(now) == planned.found;
        let value = now.map(|now| &now.value);
        if !self.undo {
            return match (is_untouched, is_saved) {
                (true, true) => Ok(Decision::Write(wanted)),
                (true, false) => Err(format!(
                    "the backup doesn't have `{key}` as it is, so nothing could undo its change"
                )),
                _ if value == wanted.as_ref() => Ok(Decision::Nothing),
                _ => Ok(Decision::LeaveAlone),
            };
        }
        // A key that changed before the backup was never written.
        if !is_saved || value == before.as_ref().map(|before| &before.value) {
            return Ok(Decision::Nothing);
        }
        // A killed run can't have recorded the revision that it wrote. But its write is the only
        // one since the plan, and has the planned value.
        let is_only_write = match (now, &before) {
            (Some(now), Some(before)) => {
                now.create_revision == before.create_revision && now.version == before.version + 1
            }
            (Some(now), None) => now.version == 1,
            (None, _) => true,
        };
        let is_ours =
            is_only_write && value == wanted.as_ref() && !now.is_some_and(|now| now.has_lease);
        Ok(match is_ours {
            true => Decision::Write(before.map(|before| before.value)),
            false => Decision::LeaveAlone,
        })
    }
}
