//! Reads keys from snapshots and members for `restore-keys`, and carries it out.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use futures_util::future::join_all;
use runbook_backups::PlainSnapshot;
use runbook_kubernetes::is_object;
use runbook_model::action::Outcome;
use runbook_model::cluster::MemberProbe;
use runbook_model::guard::{Guard, needs};
use runbook_model::host::MemberSpec;
use runbook_model::key_restore::{
    ComparedKeys, KeyFacts, KeyQuery, KeyRestore, KeysProblem, MAX_KEYS, NoRoom, StoredKey,
    WrittenKeys,
};
use runbook_model::keys::KeyName;
use runbook_model::view::View;
use runbook_run::world::Observe as _;
use runbook_run::{KeyJob, KeyReport, SavedKeys, check_room_for_keys, restore_keys};
use runbook_snapshot::{HistoryError, KeyHistory, KeyVersion};
use tokio::time::Instant;

use crate::etcd::{MemberKeys, RangeError};
use crate::real::apply::control_host::failed;
use crate::real::world::RealWorld;

type KeyList = BTreeMap<KeyName, KeyFacts>;

/// Some of the live keys of a snapshot, at one revision. Their values stay in the file.
struct SnapshotKeys {
    history: KeyHistory,
    revision: i64,
    versions: BTreeMap<KeyName, KeyVersion>,
    /// Keeps an unpacked copy.
    _file: Arc<PlainSnapshot>,
}

impl SavedKeys for SnapshotKeys {
    fn get(&self, key: &KeyName) -> Result<Option<StoredKey>, String> {
        let Some(version) = self.versions.get(key) else {
            return Ok(None);
        };
        Ok(Some(StoredKey {
            value: self.history.value(version).map_err(|error| error.to_string())?,
            create_revision: version.create_revision,
            mod_revision: version.mod_revision,
            version: version.version,
            has_lease: version.lease != 0,
        }))
    }
}

/// What a [`KeyJob`] borrows.
struct JobInput {
    source: Option<SnapshotKeys>,
    backup: Option<SnapshotKeys>,
    view: View,
}

impl JobInput {
    fn job<'a>(&'a self, restore: &'a KeyRestore, undo: bool, deadline: Instant) -> KeyJob<'a> {
        KeyJob {
            restore,
            undo,
            source: self.source.as_ref().map(|keys| keys as &dyn SavedKeys),
            backup: self.backup.as_ref().map(|keys| keys as &dyn SavedKeys),
            view: &self.view,
            deadline,
        }
    }
}

fn source_problem(why: String, help: &str) -> KeysProblem {
    let help = help.to_owned();
    KeysProblem::Source { why, help }
}

fn add(list: &mut KeyList, key: KeyName, found: &StoredKey) -> Result<(), KeysProblem> {
    if is_object(&key.0, &found.value) {
        return Err(KeysProblem::Kubernetes(key));
    }
    list.insert(key, found.into());
    match list.len() > MAX_KEYS {
        true => Err(KeysProblem::TooMany),
        false => Ok(()),
    }
}

impl RealWorld {
    pub(crate) async fn compare_keys(
        &self,
        query: &KeyQuery,
        members: &[MemberSpec],
    ) -> Result<ComparedKeys, KeysProblem> {
        let (revision, saved) = match &query.snapshot {
            Some(path) => {
                let prefix = query.prefix.0.clone();
                let is_wanted = move |key: &[u8]| key.starts_with(&prefix);
                let keys = self.snapshot_keys(path, query.revision, is_wanted).await?;
                let mut saved = KeyList::new();
                for key in keys.versions.keys() {
                    let found =
                        keys.get(key).map_err(|why| source_problem(why, "use another snapshot"))?;
                    add(&mut saved, key.clone(), &found.unwrap_or_default())?;
                }
                (keys.revision, saved)
            }
            None if query.is_listing() => (0, KeyList::new()),
            None => {
                let saved = self.cluster_keys(query, query.revision, members).await?;
                (query.revision.unwrap_or_default(), saved.live)
            }
        };
        let live = self.cluster_keys(query, None, members).await?;
        Ok(ComparedKeys { revision, saved, ..live })
    }

    async fn cluster_keys(
        &self,
        query: &KeyQuery,
        revision: Option<i64>,
        members: &[MemberSpec],
    ) -> Result<ComparedKeys, KeysProblem> {
        let specs = members.iter().map(|spec| (spec.host.clone(), spec.clone())).collect();
        let api = MemberKeys::new(&self.members, &specs);
        let mut why = "no voter responds".to_owned();
        for spec in members {
            let mut list = ComparedKeys::default();
            match api
                .range(&spec.host, query, revision, |key, found| {
                    if query.is_exact {
                        list.value = Some(found.value.clone());
                    }
                    add(&mut list.live, key, found)
                })
                .await
            {
                Ok(()) => return Ok(list),
                Err(RangeError::Call(error)) => why = format!("`{}`: {error}", spec.name),
                Err(RangeError::Visitor(problem)) => return Err(problem),
                Err(RangeError::Revision { oldest, last }) => {
                    let revision = revision.unwrap_or_default();
                    return Err(source_problem(
                        format!(
                            "the cluster doesn't have revision {revision}: its oldest one is {oldest}, and its last one {last}"
                        ),
                        "choose one of these revisions, or use a backup: `-e snapshot=latest`",
                    ));
                }
            }
        }
        Err(KeysProblem::NoAnswer(why))
    }

    /// The rest of the names of a snapshot's keys under a prefix. None if it can't be read.
    pub async fn snapshot_key_names(
        &self,
        path: &str,
        prefix: &'static str,
    ) -> Option<Vec<String>> {
        let keys =
            self.snapshot_keys(path, None, |key| key.starts_with(prefix.as_bytes())).await.ok()?;
        let names = keys
            .versions
            .keys()
            .map(|key| String::from_utf8_lossy(&key.0[prefix.len()..]).into_owned());
        Some(names.collect())
    }

    /// Reads one key more than [`MAX_KEYS`] at most.
    async fn snapshot_keys(
        &self,
        path: &str,
        revision: Option<i64>,
        is_wanted: impl Fn(&[u8]) -> bool + Send + 'static,
    ) -> Result<SnapshotKeys, KeysProblem> {
        let state = Arc::clone(&self.state);
        let path = path.to_owned();
        let read = move || {
            let file = state.snapshots.open(Path::new(&path), &state.settings.backup_keys);
            let file = file.map_err(|error| source_problem(error.to_string(), &error.help()))?;
            let read = || -> Result<_, HistoryError> {
                let history = KeyHistory::open(file.path())?;
                let revision = history.find_revision(revision)?;
                let mut versions = BTreeMap::new();
                for summary in history.keys(revision, is_wanted) {
                    let summary = summary?;
                    versions
                        .extend(summary.live().map(|put| (KeyName(summary.key.to_vec()), *put)));
                    if versions.len() > MAX_KEYS {
                        break;
                    }
                }
                match history.damage() {
                    Some(damage) => Err(HistoryError::Unreadable(damage.clone())),
                    None => {
                        Ok(SnapshotKeys { history, revision, versions, _file: Arc::clone(&file) })
                    }
                }
            };
            read().map_err(|error| source_problem(format!("`{path}`: {error}"), error.help()))
        };
        let read = tokio::task::spawn_blocking(read).await;
        read.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    }

    pub(crate) async fn restore_keys(
        &self,
        restore: &KeyRestore,
        undo: bool,
        deadline: Instant,
    ) -> KeyReport {
        let outcome = match self.job_input(restore, undo).await {
            Ok(Some(input)) => {
                let api = MemberKeys::new(&self.members, &self.specs);
                return restore_keys(&api, &input.job(restore, undo, deadline)).await;
            }
            Ok(None) => Outcome::Done { changed: false },
            Err(reason) => failed(reason),
        };
        KeyReport { outcome, warning: None, written: restore.written.clone() }
    }

    /// Changes nothing. Files that can't be read are left to the undo itself, which reports them.
    ///
    /// # Errors
    /// If the values that the undo puts back may not fit into the quota.
    pub async fn check_room_for_undo(
        &self,
        restore: &KeyRestore,
        deadline: Instant,
    ) -> Result<(), NoRoom> {
        let Ok(Some(input)) = self.job_input(restore, true).await else {
            return Ok(());
        };
        let api = MemberKeys::new(&self.members, &self.specs);
        check_room_for_keys(&api, &input.job(restore, true, deadline)).await
    }

    /// None if there is nothing to do.
    async fn job_input(
        &self,
        restore: &KeyRestore,
        undo: bool,
    ) -> Result<Option<JobInput>, String> {
        let count = restore.keys.len();
        let is_unwritten = restore.written == WrittenKeys::none_of(count);
        if count == 0 || undo && (is_unwritten || self.was_compacted(restore).await) {
            return Ok(None);
        }
        let sha256 = restore.sha256.as_deref();
        let revision = Some(restore.revision);
        let source = if !restore.has_source() {
            None
        } else {
            match self.planned_keys(restore, &restore.source, sha256, revision).await {
                Err(_) if undo && restore.written.knows_all(count) => None,
                source => Some(source?),
            }
        };
        let backup = match restore.needs_backup() {
            true => Some(self.planned_keys(restore, &restore.backup, None, None).await?),
            false => None,
        };
        let view = Box::pin(self.observe_quotas()).await;
        Ok(Some(JobInput { source, backup, view }))
    }

    /// Before etcd 3.6, only a member's host knows its quota. The hosts of silent members aren't
    /// asked: they may be down.
    async fn observe_quotas(&self) -> View {
        let members = self.specs.keys().cloned().collect();
        let needs = &needs(&Guard::BelowQuota { members }, &self.specs);
        let answers = join_all(self.specs.values().map(|spec| async move {
            let member = self.members.probe_among(&self.specs, spec, needs.query).await;
            let facts = match (&member, needs.hosts.get(&spec.host)) {
                (MemberProbe::Serving(status), Some(request)) if status.quota.is_none() => {
                    Some((spec.host.clone(), self.probe(&spec.host, request).await))
                }
                _ => None,
            };
            (spec.host.clone(), member, facts)
        }));
        let mut view = View { specs: self.specs.as_ref().clone(), ..View::default() };
        for (host, member, facts) in answers.await {
            view.cluster.members.insert(host, member);
            view.hosts.extend(facts);
        }
        view
    }

    /// Whether the cluster was compacted between the plan and the backup that has the values. Then
    /// no key was written.
    async fn was_compacted(&self, restore: &KeyRestore) -> bool {
        if restore.source != restore.backup || !restore.has_source() {
            return false;
        }
        let keys = self.snapshot_keys(&restore.source, None, |_| false).await;
        keys.is_ok_and(|keys| keys.history.oldest_revision() > restore.revision)
    }

    /// Verifies a snapshot, and finds the planned keys in it.
    async fn planned_keys(
        &self,
        restore: &KeyRestore,
        path: &str,
        sha256: Option<&str>,
        revision: Option<i64>,
    ) -> Result<SnapshotKeys, String> {
        let refused = self.snapshot(&path.into(), sha256).await.refused;
        if !refused.is_empty() {
            return Err(format!("`{path}` can't be used: {}", refused.join("; ")));
        }
        let names: BTreeSet<_> = restore.keys.iter().map(|planned| planned.key.0.clone()).collect();
        let keys = self.snapshot_keys(path, revision, move |key| names.contains(key)).await;
        keys.map_err(|problem| match problem {
            KeysProblem::Source { why, help } => format!("{why}; {help}"),
            _ => format!("`{path}` can't be read"),
        })
    }
}
