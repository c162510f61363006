//! Restores keys with the code of real runs, on simulated members.
//!
//! Each write of a transaction gets a revision of its own here. Nothing can happen between them.
//! The revisions aren't journaled, so each undo works as it does after a kill.

use std::collections::BTreeMap;

use runbook_model::action::Outcome;
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::key_restore::{
    ComparedKeys, KeyFacts, KeyQuery, KeyRestore, KeysProblem, StoredKey,
};
use runbook_model::keys::KeyName;
use runbook_model::view::View;
use runbook_run::{FailedCall, GuardedWrite, KeyApi, KeyJob, SavedKeys, restore_keys};
use tokio::time::Instant;

use crate::cluster::{MemberData, Store};
use crate::membership::EtcdError;
use crate::model::{Model, OrderContext};
use crate::world::{SimWorld, failed};

/// Simulated keys and values are text.
fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

impl Model {
    /// The data that a read with quorum through this member sees.
    pub(crate) fn current_data(&self, through: &HostName) -> Result<&MemberData, EtcdError> {
        self.responding_voter(through)?;
        let leader = self.leader_of(through).and_then(|leader| self.running_member(leader));
        leader.ok_or(EtcdError::NoAnswer)
    }

    fn saved_store(&self, path: &str) -> Result<&Store, String> {
        let file = self.control.get(path).and_then(|file| file.snapshot.as_ref());
        file.ok_or_else(|| format!("`{path}` isn't a valid snapshot"))
    }

    pub(crate) fn compare_keys(
        &self,
        query: &KeyQuery,
        members: &[MemberSpec],
    ) -> Result<ComparedKeys, KeysProblem> {
        let unusable = |why| KeysProblem::Source { why, help: "use another snapshot".to_owned() };
        let saved = query
            .snapshot
            .as_ref()
            .map(|path| self.saved_store(path))
            .transpose()
            .map_err(unusable)?;
        let live = members.iter().find_map(|spec| self.current_data(&spec.host).ok());
        let live =
            &live.ok_or_else(|| KeysProblem::NoAnswer("no voter responds".to_owned()))?.store;
        let saved = saved.unwrap_or(live);
        let revision = query.revision.unwrap_or(saved.revision);
        if !(saved.compacted..=saved.revision).contains(&revision) {
            return Err(unusable(format!("there is no revision {revision}")));
        }
        let exact = if query.is_exact {
            live.stored_at(&text(&query.prefix.0), live.revision)
        } else {
            None
        };
        Ok(ComparedKeys {
            value: exact.map(|key| key.value),
            revision,
            saved: keys_of(saved, query, revision),
            live: keys_of(live, query, live.revision),
        })
    }
}

fn keys_of(store: &Store, query: &KeyQuery, revision: i64) -> BTreeMap<KeyName, KeyFacts> {
    let keys = store
        .known_keys_under(&query.prefix.0)
        .take_while(|key| !query.is_exact || key.len() == query.prefix.0.len());
    keys.filter_map(|key| Some((KeyName(key.into()), (&store.stored_at(key, revision)?).into())))
        .collect()
}

struct StoreAt(Store, i64);

impl SavedKeys for StoreAt {
    fn get(&self, key: &KeyName) -> Result<Option<StoredKey>, String> {
        Ok(self.0.stored_at(&text(&key.0), self.1))
    }
}

pub(crate) struct SimulatedKeys<'a> {
    pub world: &'a SimWorld,
    pub context: &'a OrderContext,
}

impl SimulatedKeys<'_> {
    pub(crate) async fn restore(
        &self,
        restore: &KeyRestore,
        undo: bool,
        deadline: Instant,
    ) -> Outcome {
        let read = |path: &str| self.world.with(|model| model.saved_store(path).cloned());
        let backup = match restore.needs_backup() {
            true => read(&restore.backup),
            false => Ok(Store::empty()),
        };
        let source = match restore.put {
            Some(_) => Ok(Store::empty()),
            None => read(&restore.source),
        };
        let (source, backup) = match (source, backup) {
            (Ok(source), Ok(backup)) => {
                (StoreAt(source, restore.revision), StoreAt(backup, i64::MAX))
            }
            (Err(why), _) | (_, Err(why)) => return failed(why),
        };
        let job = KeyJob {
            restore,
            undo,
            source: Some(&source),
            backup: Some(&backup),
            view: &View::default(),
            deadline,
        };
        restore_keys(self, &job).await.outcome
    }
}

pub(crate) fn failed_call(error: EtcdError) -> FailedCall {
    match error {
        EtcdError::NoAnswer => FailedCall::NoAnswer(error.to_string()),
        _ => FailedCall::Refused(error.to_string()),
    }
}

impl KeyApi for SimulatedKeys<'_> {
    async fn read(
        &self,
        host: &HostName,
        keys: &[&KeyName],
    ) -> Result<(u64, Vec<Option<StoredKey>>), FailedCall> {
        self.world.with(|model| {
            let data = model.current_data(host).map_err(failed_call)?;
            let found = keys.iter().map(|key| data.store.stored_at(&text(&key.0), i64::MAX));
            Ok((data.cluster_id, found.collect()))
        })
    }

    async fn read_at(
        &self,
        host: &HostName,
        key: &KeyName,
        revision: i64,
    ) -> Result<Option<StoredKey>, FailedCall> {
        self.world.with(|model| {
            let store = &model.current_data(host).map_err(failed_call)?.store;
            if revision < store.compacted {
                return Err(FailedCall::Refused(
                    "mvcc: required revision has been compacted".to_owned(),
                ));
            }
            Ok(store.stored_at(&text(&key.0), revision))
        })
    }

    async fn write(
        &self,
        host: &HostName,
        writes: &[GuardedWrite<'_>],
    ) -> Result<Option<Vec<i64>>, FailedCall> {
        let write = |model: &mut Model| {
            let store = &model.current_data(host)?.store;
            let is_expected = |write: &GuardedWrite<'_>| {
                let found = store.stored_at(&text(&write.key.0), i64::MAX);
                found.map_or(0, |found| found.mod_revision) == write.expected
            };
            if !writes.iter().all(is_expected) {
                return Ok(None);
            }
            let revisions = (store.revision + 1..).take(writes.len()).collect();
            let texts =
                writes.iter().map(|write| (text(&write.key.0), write.value.as_deref().map(text)));
            let texts: Vec<_> = texts.collect();
            let all: Vec<_> = texts.iter().map(|(key, value)| (&**key, value.as_deref())).collect();
            model.write_all(host, &all)?;
            Ok(Some(revisions))
        };
        self.world.edit_for(self.context, write).map_err(failed_call)
    }
}
