//! Collects a cluster's secrets for its backup, and brings them back.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_backups::{BackupKeys, Manifest, SealedSecrets, SecretFiles};
use runbook_model::facts::{FileQuery, ProbeRequest, sha256};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::kubernetes_keys::{KEYS_DIR, KeyFiles, path_on_host};
use runbook_model::snapshot::{ENCRYPTION_FILE, SavedSecrets, SecretSources, TOKEN_FILE};
use runbook_model::snapshot_name::SnapshotName;
use runbook_pki::store::transfer::{read_all, write_all};
use runbook_pki::{PkiError, hide_from_git, inspect};
use runbook_run::world::Observe as _;
use secrecy::{ExposeSecret as _, SecretString};

use super::snapshot::with_help;
use crate::real::world::RealWorld;

/// Bytes that are read of an encryption configuration.
const CONFIG_LIMIT: u64 = 256 << 10;

impl RealWorld {
    /// A backup without some secret is better than no backup, so `missing` gets what can't be read.
    pub(crate) async fn seal_secrets(
        &self,
        spec: &MemberSpec,
        sources: &SecretSources,
        backup: &str,
        missing: &mut Vec<String>,
    ) -> Result<SealedSecrets, String> {
        let mut files = SecretFiles::new();
        if !sources.without_pki_dir {
            match read_all(Path::new(&spec.control_pki_dir)) {
                Ok(found) => files = found,
                Err(error) => missing.push(format!("the backup lacks `pki_dir`: {error}")),
            }
        }
        for (name, what, places) in [
            (
                ENCRYPTION_FILE,
                "the API server's encryption configuration",
                &sources.encryption_configs,
            ),
            (TOKEN_FILE, "the server's token", &sources.tokens),
        ] {
            let mut failure = None;
            for (host, path) in places {
                let read = self.read_secret(host, path).await;
                failure = read.map(|text| files.insert(name.to_owned(), text)).err();
                if failure.is_none() {
                    break;
                }
            }
            if let Some(why) = failure {
                missing.push(format!("the backup lacks {what}: {why}"));
            }
        }
        if let Some(places) = &sources.kubernetes_keys {
            let mut keys = self.read_kubernetes_keys(places, missing).await;
            // A CA in `pki_dir` has issued the certificates beside it, so the hosts' CA can't replace it.
            let has_own_ca = files.contains_key("ca.key");
            if has_own_ca || !keys.contains_key("ca.key") {
                keys.retain(|name, _| path_on_host(name).is_some());
            }
            files.append(&mut keys);
        } else if files.is_empty() {
            missing.push(format!(
                "`backup_secrets` found nothing to save: {} has no certificates, and no encryption configuration or token was read from a host",
                spec.control_pki_dir
            ));
        }
        SealedSecrets::seal(&files, backup.as_ref(), &self.state.settings.backup_keys)
            .map_err(|error| with_help(&error))
    }

    async fn read_kubernetes_keys(
        &self,
        places: &BTreeMap<HostName, KeyFiles>,
        missing: &mut Vec<String>,
    ) -> SecretFiles {
        let mut files = SecretFiles::new();
        let mut failures = BTreeMap::new();
        for (host, paths) in places {
            for (name, path) in paths {
                if files.contains_key(name) {
                    continue;
                }
                match self.read_secret(host, path).await {
                    Ok(text) => {
                        failures.remove(path);
                        files.insert(name.clone(), text);
                    }
                    Err(why) => {
                        failures.insert(path, why);
                    }
                }
            }
        }
        for (path, why) in failures {
            missing.push(format!("the backup lacks {path}: {why}"));
        }
        files
    }

    async fn read_secret(&self, host: &HostName, path: &str) -> Result<SecretString, String> {
        let request = ProbeRequest {
            files: vec![FileQuery {
                path: path.to_owned(),
                content_limit: CONFIG_LIMIT,
            }],
            ..ProbeRequest::default()
        };
        let mut facts = self
            .probe(host, &request)
            .await
            .map_err(|error| error.to_string())?;
        let file = facts.files.remove(path).unwrap_or_default();
        file.content
            .map(Into::into)
            .ok_or_else(|| match file.secret {
                true => {
                    format!("a run wrote {path} on `{host}` from secrets, so it isn't read back")
                }
                false => format!("`{host}` has no readable file {path}"),
            })
    }
}

/// None if the backup has no secrets.
fn open(manifest: &Manifest, keys: &BackupKeys) -> Option<Result<SecretFiles, String>> {
    let opened = manifest
        .secrets
        .as_ref()?
        .open(manifest.id().as_ref(), keys);
    Some(opened.map_err(|error| error.to_string()))
}

pub(crate) fn describe(
    manifest: &Manifest,
    keys: &BackupKeys,
) -> Option<Result<SavedSecrets, String>> {
    let digest = |text: &SecretString| sha256(text.expose_secret().as_bytes());
    let client = |files: &SecretFiles| inspect(files.get("client.crt")?.expose_secret()).ok();
    Some(open(manifest, keys)?.map(|files| {
        SavedSecrets {
            client_name: client(&files).and_then(|found| found.common_name),
            client_not_after: client(&files).map(|found| found.not_after),
            files: files
                .iter()
                .map(|(name, text)| (name.clone(), digest(text)))
                .collect(),
        }
    }))
}

/// The arguments are those of `Action::RestoreSecrets`. Returns whether any file changed.
pub(crate) fn restore(
    source: &SnapshotName,
    dir: &Path,
    aside: &Path,
    names: &[String],
    keys: &BackupKeys,
) -> Result<bool, String> {
    let manifest = Manifest::of(source.original().as_ref(), keys);
    let opened = manifest.and_then(|manifest| open(&manifest, keys));
    let mut files = opened.ok_or_else(|| format!("`{source}` has no manifest with secrets"))??;
    if let Some(name) = names.iter().find(|name| !files.contains_key(*name)) {
        return Err(format!("`{source}` doesn't include `{name}`"));
    }
    files.retain(|name, _| names.contains(name));
    let written = write_all(dir, aside, &files);
    // Even a write that fails may have written keys.
    let hidden = [dir, aside].into_iter().try_for_each(hide_from_git);
    if names.iter().any(|name| path_on_host(name).is_some()) {
        // Kubernetes' keys may have any names.
        for keys in [dir.join(KEYS_DIR), aside.join(KEYS_DIR)] {
            runbook_text::file::ignore_in_git(&keys, &["*"])
                .map_err(|error| format!("cannot write to `{}`: {error}", keys.display()))?;
        }
    }
    written
        .and_then(|changed| hidden.map(|()| changed))
        .map_err(|error: PkiError| format!("{error}: {}", error.help()))
}
