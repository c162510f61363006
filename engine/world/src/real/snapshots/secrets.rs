//! Collects a cluster's secrets for its backup, and brings them back.

use std::collections::BTreeMap;
use std::path::Path;

use runbook_backups::{BackupKeys, Manifest, SecretFiles};
use runbook_model::facts::{FileQuery, ProbeRequest, sha256};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::key_coverage::{Omission, PlannedKeys, SecretsKey, UnreadFile};
use runbook_model::kubernetes_keys::{KEY_FILE_LIMIT, KEYS_DIR, path_on_host};
use runbook_model::snapshot::key_digests;
use runbook_model::snapshot::{
    ENCRYPTION_FILE, SavedSecrets, SecretKinds, SecretSources, TOKEN_FILE,
};
use runbook_model::snapshot_name::SnapshotName;
use runbook_pki::store::transfer::{read_all, write_all};
use runbook_pki::{PkiError, hide_from_git, inspect};
use runbook_run::world::Observe as _;
use runbook_text::file::{add_to_gitignore, ignore_in_git};
use secrecy::{ExposeSecret as _, SecretString};

use crate::etcd::CollectedKeys;
use crate::real::world::RealWorld;

impl RealWorld {
    /// A backup without some secret is better than no backup, so what can't be read is only recorded.
    pub(crate) async fn collect_secrets(
        &self,
        spec: &MemberSpec,
        sources: Option<&SecretSources>,
        planned: &PlannedKeys,
        faults: &mut Vec<String>,
    ) -> (SecretFiles, CollectedKeys) {
        let mut coverage = planned.coverage.clone();
        if let Some(Ok(text)) = self.read_first(&planned.unsaved_configs).await {
            coverage.add_config(text.expose_secret());
        }
        let mut found = CollectedKeys { coverage, ..CollectedKeys::default() };
        let Some(sources) = sources else {
            return (SecretFiles::new(), found);
        };

        let unread = &mut found.coverage.unread;
        let mut files = self.read_cluster_secrets(spec, sources, unread).await;
        let has_cluster_secrets = !files.is_empty();
        let keys = self.read_kubernetes_keys(sources, &files, unread).await;
        let has_kubernetes_keys = !keys.is_empty();
        files.extend(keys);

        match self.read_first(&sources.encryption_configs).await {
            Some(Ok(text)) => {
                found.coverage.secrets_key = SecretsKey::Saved;
                found.coverage.add_config(text.expose_secret());
                files.insert(ENCRYPTION_FILE.to_owned(), text);
            }
            Some(Err(why)) => {
                found.coverage.secrets_key = SecretsKey::Missing(Omission::Unreadable(why));
            }
            None => {}
        }

        let is_required = !sources.without_pki_dir && !sources.optional.cluster;
        let has_config = !sources.encryption_configs.is_empty();
        if is_required && files.is_empty() && !has_config {
            faults.push(format!(
                "`backup_secrets` found nothing to save: {} has no certificates, and no encryption configuration or token was read from a host",
                spec.control_pki_dir
            ));
        }
        found.kinds = SecretKinds {
            cluster: has_cluster_secrets || (is_required && !files.is_empty()),
            kubernetes_keys: has_kubernetes_keys,
        };
        found.has_external_etcd = sources.has_external_etcd;
        (files, found)
    }

    /// `pki_dir`, and the token of k3s or RKE2.
    async fn read_cluster_secrets(
        &self,
        spec: &MemberSpec,
        sources: &SecretSources,
        unread: &mut Vec<UnreadFile>,
    ) -> SecretFiles {
        let mut lacks = |what: &str, why| {
            unread.push(UnreadFile {
                what: what.to_owned(),
                why,
                is_required: !sources.optional.cluster,
            });
        };
        let mut files = SecretFiles::new();
        if !sources.without_pki_dir {
            match read_all(Path::new(&spec.control_pki_dir)) {
                Ok(found) => files = found,
                Err(error) => lacks("`pki_dir`", error.to_string()),
            }
        }
        match self.read_first(&sources.tokens).await {
            Some(Ok(text)) => drop(files.insert(TOKEN_FILE.to_owned(), text)),
            Some(Err(why)) => lacks("the server's token", why),
            None => {}
        }
        files
    }

    /// `own` are the files of `pki_dir`.
    async fn read_kubernetes_keys(
        &self,
        sources: &SecretSources,
        own: &SecretFiles,
        unread: &mut Vec<UnreadFile>,
    ) -> SecretFiles {
        let has_own_ca = own.contains_key("ca.key");
        let mut files = SecretFiles::new();
        let mut failures = BTreeMap::new();
        for (host, paths) in sources.kubernetes_keys.iter().flatten() {
            for (name, path) in paths {
                if files.contains_key(name) {
                    continue;
                }
                // The key of Secrets has its own message, and the hosts needn't have a CA's key
                // that the control node has.
                let is_covered = sources.encryption_configs.get(host) == Some(path)
                    || (has_own_ca && paths.get("ca.key") == Some(path));
                match self.read_secret(host, path).await {
                    Ok(text) => {
                        failures.remove(path);
                        files.insert(name.clone(), text);
                    }
                    Err(_) if is_covered => {}
                    Err(why) => {
                        failures.insert(path, why);
                    }
                }
            }
        }
        unread.extend(failures.into_iter().map(|(path, why)| UnreadFile {
            what: path.clone(),
            why,
            is_required: !sources.optional.kubernetes_keys,
        }));

        // A CA in `pki_dir` has issued the certificates beside it, so the hosts' CA can't replace it.
        if has_own_ca || !files.contains_key("ca.key") {
            files.retain(|name, _| path_on_host(name).is_some());
        }
        files
    }

    /// The file of the first host that has it, or why the last one hasn't. None without hosts.
    async fn read_first(
        &self,
        places: &BTreeMap<HostName, String>,
    ) -> Option<Result<SecretString, String>> {
        let mut failure = None;
        for (host, path) in places {
            match self.read_secret(host, path).await {
                Ok(text) => return Some(Ok(text)),
                Err(why) => failure = Some(Err(why)),
            }
        }
        failure
    }

    async fn read_secret(&self, host: &HostName, path: &str) -> Result<SecretString, String> {
        let request = ProbeRequest {
            files: vec![FileQuery { path: path.to_owned(), content_limit: KEY_FILE_LIMIT }],
            ..ProbeRequest::default()
        };
        let mut facts = self.probe(host, &request).await.map_err(|error| error.to_string())?;
        let file = facts.files.remove(path).unwrap_or_default();
        file.content.map(Into::into).ok_or_else(|| match file.secret {
            true => {
                format!("a run wrote {path} on `{host}` from secrets, so it isn't read back")
            }
            false => format!("`{host}` has no readable file {path}"),
        })
    }
}

/// None if the backup has no secrets.
fn open(manifest: &Manifest, keys: &BackupKeys) -> Option<Result<SecretFiles, String>> {
    let opened = manifest.secrets.as_ref()?.open(manifest.id().as_ref(), keys);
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
            encryption_keys: (files.get(ENCRYPTION_FILE))
                .and_then(|text| key_digests(text.expose_secret()))
                .unwrap_or_default(),
            files: files.iter().map(|(name, text)| (name.clone(), digest(text))).collect(),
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
    // A backup's secrets may have any names, so those without a usual ending are listed.
    let is_covered = |name: &&str| [".key", ".crt", ".csr"].iter().any(|end| name.ends_with(end));
    let others = names.iter().map(String::as_str).filter(|name| path_on_host(name).is_none());
    let others: Vec<_> = others.filter(|name| !is_covered(name)).collect();
    for dir in [dir, aside] {
        ignore_in_git(&dir.join(KEYS_DIR), &["*"])
            .and_then(|()| add_to_gitignore(dir, &others))
            .map_err(|error| format!("cannot write to `{}`: {error}", dir.display()))?;
    }
    written
        .and_then(|changed| hidden.map(|()| changed))
        .map_err(|error: PkiError| format!("{error}: {}", error.help()))
}
