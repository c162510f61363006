//! Objects that were deleted before their namespace, as by a tool that uninstalls an application.
//!
//! etcd stores no times. So the teardown of a namespace is every deletion since someone last created
//! an object in it. What controllers and an uninstaller's hooks create doesn't count.

use std::collections::{BTreeMap, BTreeSet};

use runbook_kubernetes::{DecodeError, Neighbors, Object};
use runbook_snapshot::{KeyVersion, ReadError};

use crate::keyspace::{Keyspace, Selection};
use crate::namespace::FoundNamespace;

/// An object that was deleted while its namespace still existed.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeletedObject {
    /// The last revision before its deletion began.
    pub revision: i64,
    /// Such as `Deployment/web`, or its key if it can't be decoded.
    pub title: String,
}

/// The last version of an object before any deletion began.
pub(crate) struct LastVersion {
    key: Box<[u8]>,
    object: Result<Object, DecodeError>,
    created_at: i64,
    removed_at: Option<i64>,
}

/// A revision, and what it put; `None` for a deletion.
type Event = (i64, Option<KeyVersion>);

impl Keyspace<'_> {
    pub(crate) fn last_versions(
        self,
        selection: &Selection,
    ) -> Result<Vec<LastVersion>, ReadError> {
        let mut events: BTreeMap<_, Vec<Event>> = BTreeMap::new();
        for summary in self.keys(selection) {
            events.insert(summary?.key, Vec::new());
        }
        self.history.for_each(self.revision, |event| {
            if let Some(events) = events.get_mut(event.key) {
                events.push((event.revision, event.put));
            }
        })?;
        let found = events.into_iter();
        found.filter_map(|(key, events)| self.last_version(key, &events).transpose()).collect()
    }

    fn last_version(
        self,
        key: Box<[u8]>,
        events: &[Event],
    ) -> Result<Option<LastVersion>, ReadError> {
        let mut removed_at = None;
        for (revision, put) in events.iter().rev() {
            if let Some(put) = put {
                let object = self.object(&key, put)?;
                if !object.as_ref().is_ok_and(Object::is_being_removed) {
                    let created_at = put.create_revision;
                    return Ok(Some(LastVersion { key, object, created_at, removed_at }));
                }
            }
            removed_at = Some(*revision);
        }
        Ok(None)
    }
}

/// The revision that last created an object of this sort.
fn last_creation(versions: &[LastVersion], counts: impl Fn(&Object) -> bool) -> i64 {
    let found = versions.iter().filter(|v| v.object.as_ref().is_ok_and(&counts));
    found.map(|version| version.created_at).max().unwrap_or(0)
}

impl FoundNamespace {
    /// Lists the deleted objects. With `undoes_teardown`, those of the teardown join the content.
    /// Returns the revision after which deletions belong to the teardown.
    pub(crate) fn add_deleted(
        &mut self,
        mut versions: Vec<LastVersion>,
        undoes_teardown: bool,
    ) -> i64 {
        // An earlier namespace may have had the same name.
        let born = last_creation(&versions, Object::is_namespace);
        versions.retain(|version| version.removed_at.is_none_or(|at| at > born));
        let all: Neighbors = versions.iter().flat_map(|v| &v.object).collect();
        let start = last_creation(&versions, |o| !o.has_owner() && o.gets_manifest(&all));
        let alive = self.content.objects.iter().filter(|o| !o.is_being_deleted());
        let alive: BTreeSet<_> = alive.map(|object| object.uid().to_owned()).collect();
        let mut restored = Vec::new();
        for LastVersion { key, object, removed_at, .. } in versions {
            let Some(at) = removed_at else { continue };
            let deleted = |title| DeletedObject { revision: at - 1, title };
            let is_wanted = undoes_teardown && at > start;
            match object {
                Err(error) if is_wanted => self.unreadable.push((key, error)),
                Err(_) => {
                    self.deleted_earlier.push(deleted(String::from_utf8_lossy(&key).into_owned()))
                }
                Ok(object) if !object.gets_manifest(&all) => {}
                // A controller that still exists decides for itself which objects it needs.
                Ok(object) if is_wanted && !object.controllers().any(|uid| alive.contains(uid)) => {
                    self.deleted_first.push(deleted(object.title()));
                    restored.push(object);
                }
                Ok(object) => self.deleted_earlier.push(deleted(object.title())),
            }
        }
        let uids: BTreeSet<_> = restored.iter().map(Object::uid).collect();
        self.content.objects.retain(|o| !uids.contains(o.uid()));
        self.content.objects.append(&mut restored);
        self.deleted_first.sort();
        self.deleted_earlier.sort();
        start
    }
}
