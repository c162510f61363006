//! Whether an API server can decrypt the Secrets in a snapshot.
//!
//! Each encrypted value names its key, so the snapshot shows which keys are needed, even without a
//! manifest. A key that was generated again may have its old name. Only a backup that includes the
//! encryption configuration shows that.

use std::collections::BTreeSet;

use runbook_model::facts::{EtcdServers, HostFacts};
use runbook_model::snapshot::{SavedSecrets, key_digests};
use runbook_snapshot::key_id;

/// Whether the host's API server is known to lack one of the `needed` keys. `saved` are the backup's
/// secrets, if they include the encryption configuration.
pub(crate) fn lacks_key(
    facts: &HostFacts,
    needed: &BTreeSet<u32>,
    saved: Option<&SavedSecrets>,
) -> bool {
    let is_readable = |server: &&EtcdServers| server.endpoints.is_ok();
    if needed.is_empty() || facts.installed_api_server().filter(is_readable).is_none() {
        return false;
    }
    let Some(path) = facts.encryption_config() else {
        return true;
    };
    let text = facts.files.get(path).and_then(|file| file.content.as_deref());
    // A file that can't be read only counts if the backup shows that it has changed.
    let Some(installed) = text.and_then(key_digests) else {
        return saved.is_some() && facts.files.contains_key(path);
    };
    let has = |id: &u32| {
        installed.iter().any(|(key @ (provider, name), digest)| {
            let original = saved.and_then(|saved| saved.encryption_keys.get(key));
            key_id(provider.as_bytes(), name.as_bytes()) == *id
                && original.is_none_or(|original| original == digest)
        })
    };
    !needed.iter().all(has)
}

#[cfg(test)]
mod tests {
    use runbook_model::facts::FileFacts;
    use runbook_model::snapshot::ENCRYPTION_FLAG;

    use super::*;

    fn config(keys: &str) -> String {
        format!(
            "resources: [{{resources: [secrets], providers: [{{aescbc: {{keys: [{keys}]}}}}]}}]"
        )
    }

    #[test]
    fn the_old_key_has_to_be_among_the_installed_ones() {
        let old = "{name: first, secret: b2xk}";
        let saved = SavedSecrets {
            encryption_keys: key_digests(&config(old)).unwrap(),
            ..SavedSecrets::default()
        };
        let lacks = |keys: &str, saved| {
            let file = FileFacts { content: Some(config(keys)), ..FileFacts::default() };
            let facts = HostFacts {
                api_server: Some(EtcdServers {
                    source: String::new(),
                    endpoints: Ok(Vec::new()),
                    files: [(ENCRYPTION_FLAG.to_owned(), "/keys".to_owned())].into(),
                    overrides: Default::default(),
                    earlier_files: Vec::new(),
                }),
                files: [("/keys".to_owned(), file)].into(),
                ..HostFacts::default()
            };
            lacks_key(&facts, &[key_id(b"aescbc", b"first")].into(), saved)
        };
        assert!(!lacks(&format!("{{name: second, secret: bmV3}}, {old}"), Some(&saved)));
        assert!(lacks("{name: second, secret: bmV3}", None));
        assert!(lacks("{name: first, secret: bmV3}", Some(&saved)));
    }
}
