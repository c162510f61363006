//! The keys of a snapshot at one revision.

use runbook_kubernetes::Decoder;
use runbook_snapshot::{KeyHistory, KeySummary, KeyVersion, ReadError};

/// Which keys are meant. By default, all.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    pub prefix: Vec<u8>,
    /// Only this namespace of Kubernetes, and the objects in it.
    pub namespace: Option<String>,
}

impl Selection {
    /// The key of an object has its namespace as one of its parts. So most values needn't be read.
    fn may_contain(&self, key: &[u8]) -> bool {
        let is_part = |name: &String| key.split(|b| *b == b'/').any(|part| part == name.as_bytes());
        key.starts_with(&self.prefix) && self.namespace.as_ref().is_none_or(is_part)
    }
}

#[derive(Clone, Copy)]
pub struct Keyspace<'a> {
    pub history: &'a KeyHistory,
    pub revision: i64,
    pub decoder: &'a Decoder,
}

impl<'a> Keyspace<'a> {
    /// Live keys, and those that were deleted since the last compaction, in ascending order.
    pub fn keys(
        self,
        selection: &'a Selection,
    ) -> impl Iterator<Item = Result<KeySummary, ReadError>> + 'a {
        let keys = self.history.keys(self.revision, |key| selection.may_contain(key));
        let select = move |summary: Result<KeySummary, ReadError>| {
            let summary = summary?;
            let is_selected =
                selection.namespace.is_none() || self.namespace(&summary)? == selection.namespace;
            Ok(is_selected.then_some(summary))
        };
        keys.map(select).filter_map(Result::transpose)
    }

    /// Only the live keys.
    pub fn live_keys(
        self,
        selection: &'a Selection,
    ) -> impl Iterator<Item = Result<(Box<[u8]>, KeyVersion), ReadError>> + 'a {
        let live = |summary: KeySummary| summary.live().copied().map(|put| (summary.key, put));
        self.keys(selection).filter_map(move |summary| summary.map(live).transpose())
    }

    /// One key; none if the snapshot has no trace of it up to the revision.
    ///
    /// # Errors
    /// If the file can't be read.
    pub fn key(self, wanted: &[u8]) -> Result<Option<KeySummary>, ReadError> {
        self.history.keys(self.revision, |key| key == wanted).next().transpose()
    }

    pub(crate) fn namespace(self, summary: &KeySummary) -> Result<Option<String>, ReadError> {
        let value = summary.last_put.map(|put| self.history.value(&put)).transpose()?;
        Ok(value.and_then(|value| self.decoder.namespace(&summary.key, &value)))
    }
}
