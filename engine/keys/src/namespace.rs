//! Collects what a namespace of Kubernetes held, also if it was deleted since.

use runbook_kubernetes::{DecodeError, NamespaceContent, Object, is_object};
use runbook_snapshot::{KeyVersion, ReadError};

use crate::keyspace::{Keyspace, Selection};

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

impl Keyspace<'_> {
    /// The last revision before the most recent deletion of a namespace began. Kubernetes first gives
    /// it a `deletionTimestamp`, and then deletes its objects one by one.
    ///
    /// # Errors
    /// If the snapshot doesn't have that revision.
    pub fn before_deletion(self, namespace: &str) -> Result<i64, NamespaceError> {
        let (oldest, last) = (self.history.oldest_revision(), self.revision);
        let end = key_end(namespace);
        let mut events = Vec::new();
        self.history.for_each(last, |event| {
            if event.key.ends_with(&end)
                && (event.put.is_none() || is_object(event.key, event.value))
            {
                let object = event
                    .put
                    .map(|_| self.decoder.decode(event.key, event.value));
                events.push((event.revision, object));
            }
        })?;
        let (mut began, mut was_deleted) = (None, false);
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

    /// The namespace at this revision, and the keys in it that can't be read.
    ///
    /// # Errors
    /// If it doesn't exist then, or is being deleted.
    pub fn namespace_content(
        self,
        namespace: &str,
    ) -> Result<(NamespaceContent, Vec<Unreadable>), NamespaceError> {
        self.check_alive(namespace)?;
        let selection = Selection {
            namespace: Some(namespace.to_owned()),
            ..Selection::default()
        };
        let (mut content, mut unreadable) = (NamespaceContent::default(), Vec::new());
        for found in self.live_keys(&selection) {
            let (key, version) = found?;
            match self.object(&key, &version)? {
                Ok(object) => content.objects.push(object),
                Err(error) => unreadable.push((key, error)),
            }
        }
        for found in self.history.keys(self.revision, is_shared) {
            let summary = found?;
            if let Some(version) = summary.live() {
                content
                    .shared
                    .extend(self.object(&summary.key, version)?.ok());
            }
        }
        for found in self.history.keys(self.history.revision(), is_shared) {
            let summary = found?;
            if let (Some(_), Some(version)) = (summary.deleted_at, &summary.last_put) {
                content
                    .deleted_since
                    .extend(self.object(&summary.key, version)?.ok());
            }
        }
        Ok((content, unreadable))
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

    fn object(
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
    matches!(
        resource,
        Some(b"persistentvolumes" | b"customresourcedefinitions")
    )
}
