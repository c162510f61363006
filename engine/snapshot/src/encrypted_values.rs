//! Notices values that Kubernetes' API server has encrypted, because a snapshot is useless without
//! their key.

use std::collections::{BTreeSet, HashMap};

use crate::fingerprint::{Fingerprint, IdentityHasher};
use crate::key_value::KeyValue;

/// What a record says about encryption at rest.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EncryptionMark {
    /// With its [`key_id`].
    FileKey(u32),
    KmsKey,
    /// k3s and RKE2 keep their encryption configuration in etcd, under the server's token.
    StoredConfiguration,
}

impl EncryptionMark {
    #[inline]
    pub(crate) fn from_record(record: &KeyValue<'_>) -> Option<Self> {
        match record.value.strip_prefix(b"k8s:enc:") {
            Some(rest) if rest.starts_with(b"kms:") => Some(Self::KmsKey),
            Some(rest) => {
                // PROVIDER:VERSION:NAME:
                let mut parts = rest.splitn(4, |byte| *byte == b':');
                let provider = parts.next().unwrap_or_default();
                Some(Self::FileKey(key_id(provider, parts.nth(1).unwrap_or_default())))
            }
            None if record.key.starts_with(b"/bootstrap/") => Some(Self::StoredConfiguration),
            None => None,
        }
    }
}

/// Stands for a key in an encryption configuration, so that a record needs no copy of its name.
pub fn key_id(provider: &[u8], name: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(provider), name)
}

/// Which keys the current values need, apart from the snapshot itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EncryptedValues {
    /// The [`key_id`] of those in the API server's encryption configuration.
    pub file_keys: BTreeSet<u32>,
    /// A key in a KMS.
    pub need_kms_key: bool,
}

/// The mark of each key's latest record. Old revisions don't count: their key may be retired.
#[derive(Default)]
pub(crate) struct EncryptionMarks(HashMap<Fingerprint, EncryptionMark, IdentityHasher>);

impl EncryptionMarks {
    #[inline]
    pub(crate) fn add(&mut self, key: Fingerprint, mark: Option<EncryptionMark>) {
        if let Some(mark) = mark {
            self.0.insert(key, mark);
        } else if !self.0.is_empty() {
            self.0.remove(&key);
        }
    }

    pub(crate) fn summary(&self) -> EncryptedValues {
        let has = |wanted| self.0.values().any(|mark| *mark == wanted);
        let mut found = EncryptedValues {
            file_keys: BTreeSet::new(),
            need_kms_key: has(EncryptionMark::KmsKey),
        };
        if !has(EncryptionMark::StoredConfiguration) {
            found.file_keys.extend(self.0.values().filter_map(|mark| match mark {
                EncryptionMark::FileKey(id) => Some(*id),
                EncryptionMark::KmsKey | EncryptionMark::StoredConfiguration => None,
            }));
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fingerprint::Seed;

    fn needs(records: &[(&str, &str)]) -> (bool, bool) {
        let seed = Seed::default();
        let mut marks = EncryptionMarks::default();
        for (key, value) in records {
            let field = |tag, text: &str| [&[tag, text.len() as u8], text.as_bytes()].concat();
            let bytes = [field(0x0a, key), field(0x2a, value)].concat();
            let record = KeyValue::read(&bytes).unwrap();
            let mark = EncryptionMark::from_record(&record);
            marks.add(seed.fingerprint(record.key), mark);
        }
        let found = marks.summary();
        (found.file_keys.contains(&key_id(b"aescbc", b"first")), found.need_kms_key)
    }

    #[test]
    fn only_current_values_need_a_key() {
        let in_file = ("/registry/secrets/a", "k8s:enc:aescbc:v1:first:x");
        let in_kms = ("/registry/secrets/a", "k8s:enc:kms:v2:vault:x");
        assert_eq!(needs(&[in_file, ("/other", "x")]), (true, false));
        assert_eq!(needs(&[in_file, in_kms]), (false, true));
        assert_eq!(needs(&[in_file, (in_file.0, "k8s")]), (false, false));
        assert_eq!(needs(&[in_file, ("/bootstrap/1", "x")]), (false, false));
    }
}
