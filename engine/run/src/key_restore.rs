//! Writes planned keys to a running cluster, or takes them back.
//!
//! Both work the same way, a batch at a time: read the keys, decide for each one, and write in a
//! transaction that fails if any of them has changed since the read. The undo knows the run's
//! writes by their revisions. After a lost answer or a kill, it knows them by value and version.
//!
//! The journal holds revisions but no values, so the undo reads the old values from the run's
//! safety backup. A run that was killed while writing has recorded no revisions. Its undo reverts
//! each key that has the planned value and was written only once, even if a client made that write.
//! Only that undo needs the snapshot that the keys came from.

mod put;

use std::future::Future;
use std::time::Duration;

use runbook_model::action::Outcome;
use runbook_model::host::HostName;
use runbook_model::key_restore::{
    KeyRestore, KeyWrite, NoRoom, PlannedKey, StoredKey, WrittenKeys, check_room, record_size,
};
use runbook_model::keys::KeyName;
use runbook_model::view::View;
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

    /// A key as it was at an earlier revision.
    fn read_at(
        &self,
        host: &HostName,
        key: &KeyName,
        revision: i64,
    ) -> impl Future<Output = Result<Option<StoredKey>, FailedCall>> + Send;

    /// Makes all writes, and returns the revision of each. Makes none if any key isn't as expected.
    fn write(
        &self,
        host: &HostName,
        writes: &[GuardedWrite<'_>],
    ) -> impl Future<Output = Result<Option<Vec<i64>>, FailedCall>> + Send;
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
    /// An undo can do without it if the revisions of all writes are known.
    pub source: Option<&'a dyn SavedKeys>,
    /// Only needed if [`KeyRestore::needs_backup`].
    pub backup: Option<&'a dyn SavedKeys>,
    /// The members' sizes and quotas.
    pub view: &'a View,
    pub deadline: Instant,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyReport {
    pub outcome: Outcome,
    /// Names the keys that were left alone because clients changed them.
    pub warning: Option<String>,
    /// What the run has written, in this attempt and earlier ones.
    pub written: WrittenKeys,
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
    let mut writer = KeyWriter::new(api, job);
    let result = match check_room_for_keys(api, job).await {
        Ok(()) => writer.run().await,
        Err(NoRoom { why, help }) => Err(format!("{why}; {help}")),
    };
    let outcome = match result {
        Ok(()) => Outcome::Done { changed: writer.may_have_written },
        Err(why) => Outcome::Failed {
            status: None,
            reason: match job.restore.put {
                Some(_) => why,
                None => format!("after {} of {} keys: {why}", writer.done, job.restore.keys.len()),
            },
            output: String::new(),
        },
    };
    let warning = warning(&writer.left_alone, job.undo);
    KeyReport { outcome, warning, written: writer.written }
}

/// Writes nothing.
///
/// # Errors
/// If what the job would write now may not fit into the quota.
pub async fn check_room_for_keys(api: &impl KeyApi, job: &KeyJob<'_>) -> Result<(), NoRoom> {
    let Err(no_room) = check_room(job.view, job.largest_size()) else {
        return Ok(());
    };
    // An earlier attempt may have written some of the keys, and clients others.
    let mut counter = KeyWriter { counted: Some(0), ..KeyWriter::new(api, job) };
    counter.run().await.map_err(|_| no_room)?;
    check_room(job.view, counter.counted.unwrap_or_default())
}

fn warning(keys: &[&KeyName], undo: bool) -> Option<String> {
    let names: Vec<_> = keys.iter().take(MAX_NAMED).map(|key| format!("`{key}`")).collect();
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
    written: WrittenKeys,
    /// Set if nothing is written: the bytes that would be.
    counted: Option<u64>,
}

impl<'a, A: KeyApi> KeyWriter<'a, A> {
    fn new(api: &'a A, job: &'a KeyJob<'a>) -> Self {
        Self {
            api,
            job,
            batch_size: MAX_OPERATIONS,
            done: 0,
            may_have_written: false,
            left_alone: Vec::new(),
            written: job.restore.written.clone(),
            counted: None,
        }
    }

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
        if let Some(planned) =
            restore.cluster_id.as_ref().filter(|id| **id != format!("{cluster:x}"))
        {
            return Err(format!(
                "`{host}` belongs to cluster {cluster:x}, but the plan was made for {planned}"
            )
            .into());
        }
        let mut writes = Vec::new();
        let mut left_alone = Vec::new();
        let mut count = 0;
        let mut bytes = 0;
        let mut indices = Vec::new();
        for (index, (planned, now)) in (self.done..).zip(batch.zip(&found)) {
            let decision = match &restore.put {
                Some(put) => self.decide_put(host, put, planned, now.as_ref()).await?,
                None => self.decide(index, now.as_ref())?,
            };
            match decision {
                Decision::Write(value) => {
                    // The key is in the comparison, too.
                    bytes += 2 * planned.key.0.len() + value.as_ref().map_or(0, Vec::len);
                    if bytes > MAX_BYTES && !writes.is_empty() {
                        break;
                    }
                    let key = &planned.key;
                    let expected = mod_revision(now.as_ref());
                    indices.push(index);
                    writes.push(GuardedWrite { key, expected, value });
                }
                Decision::Nothing => {}
                Decision::LeaveAlone => left_alone.push(&planned.key),
            }
            count += 1;
        }
        if writes.is_empty() || self.send(host, &writes, &indices).await? {
            self.done += count;
            self.left_alone.extend(left_alone);
        }
        Ok(())
    }

    /// Writes the planned keys with these indices. Returns false if a client was faster.
    async fn send(
        &mut self,
        host: &HostName,
        writes: &[GuardedWrite<'_>],
        indices: &[usize],
    ) -> Result<bool, Problem> {
        if let Some(counted) = &mut self.counted {
            let sizes = writes.iter().map(|w| quota_size(w.key, w.value.as_deref()));
            *counted += sizes.sum::<u64>();
            return Ok(true);
        }
        let Some(answer) = self.api.write(host, writes).await.transpose() else {
            return Ok(false);
        };
        self.may_have_written = true;
        if !self.job.undo {
            let mut revisions = answer.iter().flatten().copied();
            for index in indices {
                self.written.set(*index, revisions.next());
            }
        }
        answer.map(|_| true).map_err(Problem::Call)
    }

    fn decide(&mut self, index: usize, now: Option<&StoredKey>) -> Result<Decision, String> {
        let planned = &self.job.restore.keys[index];
        let key = KeyState {
            planned,
            now,
            before: self.job.before(planned)?,
            wanted: self.job.wanted(planned)?,
            written: self.written.get(index),
        };
        if self.job.undo {
            return Ok(key.undo());
        }
        let decision = key.restore()?;
        if key.written.is_none() && !matches!(decision, Decision::Write(_)) {
            // etcd doesn't say when a key was deleted, so this takes the earliest possible revision.
            let revision = now.map_or(planned.found + 1, |now| now.mod_revision);
            self.written.set(index, Some(if key.is_ours() { revision } else { 0 }));
        }
        Ok(decision)
    }
}

fn mod_revision(key: Option<&StoredKey>) -> i64 {
    key.map_or(0, |key| key.mod_revision)
}

/// etcd doesn't count deletions against the quota.
fn quota_size(key: &KeyName, value: Option<&[u8]>) -> u64 {
    value.map_or(0, |value| record_size(key, value.len() as u64))
}

impl KeyJob<'_> {
    /// The value that the run writes. None for a deletion, and in an undo without the source.
    fn wanted(&self, planned: &PlannedKey) -> Result<Option<Vec<u8>>, String> {
        let missing = || format!("the snapshot doesn't have `{}`", planned.key);
        if let Some(put) = &self.restore.put {
            return Ok(put.text().map(Vec::from));
        }
        match self.source {
            _ if planned.write.is_deletion() => Ok(None),
            Some(source) => Ok(Some(source.get(&planned.key)?.ok_or_else(missing)?.value)),
            None if self.undo => Ok(None),
            None => Err(missing()),
        }
    }

    /// The key as the safety backup has it.
    fn before(&self, planned: &PlannedKey) -> Result<Option<StoredKey>, String> {
        let backup = self.backup.filter(|_| planned.write != KeyWrite::Create);
        backup.map_or(Ok(None), |backup| backup.get(&planned.key))
    }

    /// Bytes that the job adds if it writes every key. A value that can't be read isn't written.
    fn largest_size(&self) -> u64 {
        let size = |planned: &PlannedKey| {
            let value = match self.undo {
                true => self.before(planned).ok()?.map(|before| before.value),
                false => self.wanted(planned).ok()?,
            };
            Some(quota_size(&planned.key, value.as_deref()))
        };
        self.restore.keys.iter().filter_map(size).sum()
    }
}

/// All that is known about one planned key.
struct KeyState<'a> {
    planned: &'a PlannedKey,
    now: Option<&'a StoredKey>,
    before: Option<StoredKey>,
    wanted: Option<Vec<u8>>,
    /// See [`WrittenKeys`].
    written: Option<i64>,
}

impl KeyState<'_> {
    fn value(&self) -> Option<&Vec<u8>> {
        self.now.map(|now| &now.value)
    }

    fn restore(&self) -> Result<Decision, String> {
        // A key that the run created and a client deleted is absent, as it was for the plan.
        let is_untouched =
            mod_revision(self.now) == self.planned.found && self.written.unwrap_or(0) == 0;
        // A cluster that has lost its data counts the same revisions again, so they aren't enough.
        match (is_untouched, self.now == self.before.as_ref()) {
            (true, true) => Ok(Decision::Write(self.wanted.clone())),
            (true, false) => Err(format!(
                "the backup doesn't have `{}` as it is, so nothing could undo its change",
                self.planned.key
            )),
            _ if self.value() == self.wanted.as_ref() => Ok(Decision::Nothing),
            _ => Ok(Decision::LeaveAlone),
        }
    }

    fn undo(&self) -> Decision {
        let old = self.before.as_ref().map(|before| &before.value);
        // A key that changed before the backup was never written.
        let is_saved = mod_revision(self.before.as_ref()) == self.planned.found;
        let had_lease = self.planned.write == KeyWrite::DeleteLeased;
        if had_lease || !is_saved || self.written == Some(0) || self.value() == old {
            return Decision::Nothing;
        }
        match self.is_ours() {
            true => Decision::Write(old.cloned()),
            false => Decision::LeaveAlone,
        }
    }

    /// Whether the key's last write is the run's: it's the only write since the plan, and has the
    /// planned value and the recorded revision, as far as these are known.
    fn is_ours(&self) -> bool {
        let is_deletion = self.planned.write.is_deletion();
        let Some(now) = self.now else {
            return is_deletion;
        };
        let is_only_write = self.before.as_ref().map_or(now.version == 1, |before| {
            now.create_revision == before.create_revision && now.version == before.version + 1
        });
        let is_planned_write = match (self.written, &self.wanted) {
            (Some(revision), _) if revision != now.mod_revision => false,
            (_, Some(wanted)) => *wanted == now.value,
            (written, None) => written.is_some() && !is_deletion,
        };
        is_only_write && is_planned_write && !now.has_lease
    }
}
