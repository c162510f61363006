//! Collects what a namespace of Kubernetes held, also if it was deleted since.

use runbook_kubernetes::{DecodeError, NamespaceContent, Object, is_object};
use runbook_snapshot::{KeySummary, KeyVersion, ReadError};

use crate::keyspace::{Keyspace, Selection};
use crate::teardown::DeletedObject;

#[derive(Debug, thiserror::Error)]
pub enum NamespaceError {
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error("the snapshot has no trace of it, back to revision {oldest}")]
    Unknown { oldest: i64 },
    #[error("it wasn't deleted between the snapshot's revisions {oldest} and {last}")]
    NotDeleted { oldest: i64, last: i64 },
    #[error("its deletion began before revision {oldest}, the oldest one in the snapshot")]
    Compacted { oldest: i64 },
    #[error("it was deleted at revision {at}")]
    Deleted { at: i64 },
    #[error("it is being deleted at revision {at}, so objects may be missing")]
    Terminating { at: i64 },
    #[error(transparent)]
    Unreadable(#[from] DecodeError),
}

/// A key whose object can't be decoded, and why.
pub type Unreadable = (Box<[u8]>, DecodeError);

#[derive(Debug, Default)]
pub struct FoundNamespace {
    pub content: NamespaceContent,
    pub unreadable: Vec<Unreadable>,
    /// Deleted objects that are in the content, in the order of their deletion.
    pub deleted_first: Vec<DeletedObject>,
    /// Deleted objects that aren't in the content, in the same order.
    pub deleted_earlier: Vec<DeletedObject>,
    /// The snapshot's oldest revision, if the teardown may have begun before it.
    pub unknown_before: Option<i64>,
}

impl Keyspace<'_> {
    /// The last revision before the most recent deletion of a namespace began. Kubernetes first gives
    /// it a `deletionTimestamp`, and then deletes its objects one by one.
    ///
    /// # Errors
    /// If the snapshot doesn't have that revision.
    pub fn before_deletion(self, namespace: &str) -> Result<i64, NamespaceError> {
        let oldest = self.history.oldest_revision();
        let last = self.revision;
        let end = key_end(namespace);
        let mut events = Vec::new();
        self.history.for_each(last, |event| {
            if event.key.ends_with(&end)
                && (event.put.is_none() || is_object(event.key, event.value))
            {
                let object = event.put.map(|_| self.decoder.decode(event.key, event.value));
                events.push((event.revision, object));
            }
        })?;
        let mut began = None;
        let mut was_deleted = false;
        for (revision, object) in &events {
            let object = object.clone().transpose()?;
            let is_deleted = object.is_none_or(|object| object.is_being_deleted());
            if is_deleted && !was_deleted {
                began = Some(*revision);
            }
            was_deleted = is_deleted;
        }
        match began {
            Some(revision) if revision > oldest => Ok(revision - 1),
            Some(_) => Err(NamespaceError::Compacted { oldest }),
            None if events.is_empty() => Err(NamespaceError::Unknown { oldest }),
            None => Err(NamespaceError::NotDeleted { oldest, last }),
        }
    }

    /// The namespace at this revision. With `undoes_teardown`, it also has the objects that were
    /// deleted since someone last created one.
    ///
    /// # Errors
    /// If it doesn't exist then, or is being deleted.
    pub fn namespace_content(
        self,
        namespace: &str,
        undoes_teardown: bool,
    ) -> Result<FoundNamespace, NamespaceError> {
        self.check_alive(namespace)?;
        let selection = Selection { namespace: Some(namespace.to_owned()), ..Selection::default() };
        let mut found = FoundNamespace::default();
        for live in self.live_keys(&selection) {
            let (key, version) = live?;
            match self.object(&key, &version)? {
                Ok(object) => found.content.objects.push(object),
                Err(error) => found.unreadable.push((key, error)),
            }
        }
        let start = found.add_deleted(self.last_versions(&selection)?, undoes_teardown);
        let oldest = self.history.oldest_revision();
        found.unknown_before = (undoes_teardown && start < oldest).then_some(oldest);
        self.add_shared(&mut found)?;
        self.add_later_state(&mut found.content, start)?;
        Ok(found)
    }

    /// Includes deleted ones: a teardown may have removed them before the namespace.
    fn add_shared(self, found: &mut FoundNamespace) -> Result<(), ReadError> {
        let dependencies = found.content.dependencies();
        for summary in self.history.keys(self.revision, is_shared) {
            let KeySummary { key, last_put, .. } = summary?;
            let Some(version) = last_put else { continue };
            let name = key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            match self.object(&key, &version)? {
                Ok(object) => found.content.shared.push(object),
                Err(error) if dependencies.contains(&String::from_utf8_lossy(name)) => {
                    found.unreadable.push((key, error));
                }
                Err(_) => {}
            }
        }
        Ok(())
    }

    /// What has become of the objects outside of namespaces. If a later version can't be decoded,
    /// the export is like one from an earlier backup: its commands ask the cluster.
    fn add_later_state(self, content: &mut NamespaceContent, since: i64) -> Result<(), ReadError> {
        for summary in self.history.keys(self.history.revision(), |_| true) {
            let summary = summary?;
            let objects = match (is_shared(&summary.key), summary.deleted_at) {
                (true, None) => &mut content.remaining,
                (true, Some(_)) => &mut content.deleted_since,
                (false, Some(at)) if at > since && self.namespace(&summary)?.is_none() => {
                    &mut content.deleted_since
                }
                (false, _) => continue,
            };
            if let Some(version) = &summary.last_put {
                objects.extend(self.object(&summary.key, version)?.ok());
            }
        }
        Ok(())
    }

    fn check_alive(self, namespace: &str) -> Result<(), NamespaceError> {
        let end = key_end(namespace);
        let oldest = self.history.oldest_revision();
        let mut problem = NamespaceError::Unknown { oldest };
        for found in self.history.keys(self.revision, |key| key.ends_with(&end)) {
            let summary = found?;
            problem = match (summary.deleted_at, summary.last_put) {
                (Some(at), _) => NamespaceError::Deleted { at },
                (None, Some(put)) if is_object(&summary.key, &self.history.value(&put)?) => {
                    match self.object(&summary.key, &put)?? {
                        object if object.kind() != "Namespace" => problem,
                        object if !object.is_being_deleted() => return Ok(()),
                        _ => NamespaceError::Terminating { at: self.revision },
                    }
                }
                (None, _) => problem,
            };
        }
        Err(problem)
    }

    pub(crate) fn object(
        self,
        key: &[u8],
        version: &KeyVersion,
    ) -> Result<Result<Object, DecodeError>, ReadError> {
        let decoded = self.decoder.decode(key, &self.history.value(version)?);
        Ok(decoded.map(|object| object.served(version.mod_revision)))
    }
}

/// How the key of a namespace ends. Its start is a setting of the API server.
fn key_end(namespace: &str) -> Vec<u8> {
    format!("/namespaces/{namespace}").into_bytes()
}

/// Whether the key is of an object outside of namespaces that those inside depend on.
fn is_shared(key: &[u8]) -> bool {
    let resource = key.rsplit(|byte| *byte == b'/').nth(1);
    matches!(resource, Some(b"persistentvolumes" | b"customresourcedefinitions"))
}
