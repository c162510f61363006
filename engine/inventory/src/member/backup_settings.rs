//! Where a cluster's backups are kept, and for how long.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use runbook_model::host::HostName;
use runbook_model::key_coverage::{Inclusion, SecretSettings};
use runbook_model::secret::MASK;

use crate::inventory::Inventory;
use crate::problem::{Errors, Problem};
use crate::problem_kind::ProblemKind;
use crate::text::printable;
use crate::value::Layer;
use crate::var_reader::VarReader;

/// The `backup_*` variables of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupSettings {
    /// A directory on the control host or the URL of a bucket, if it is set.
    pub store: Option<PathBuf>,
    /// As written.
    pub keep: Option<String>,
    /// Public keys, as written.
    pub recipients: Vec<String>,
    /// The file with a private key that decrypts backups.
    pub identity: Option<PathBuf>,
    /// The file with the private key that signs backups.
    pub signing_key: Option<PathBuf>,
    /// The file with the keys that may sign them.
    pub signers: Option<PathBuf>,
    /// The file with the passphrase of a private key.
    pub passphrase_file: Option<PathBuf>,
    /// `backup_conditional_writes` is false.
    pub without_conditions: bool,
    pub secrets: SecretSettings,
    pub unknown: UnknownSettings,
    /// `-e` sets `backup_recipients`, without a template. Only that shows that an empty value is
    /// meant: a file that overrides the inventory's value may not have been read.
    pub has_typed_recipients: bool,
    /// The same for `backup_signing_key`.
    pub has_typed_signing_key: bool,
    /// For each setting of new backups that isn't set: a variable whose name is one typo away from it.
    pub misspelled: BTreeMap<&'static str, String>,
    /// The same for `backup_signers`.
    pub misspelled_signers: Option<String>,
}

/// Without one of these, a backup goes to another place, or lacks something that was asked for.
const SETTINGS_OF_NEW_BACKUPS: [&str; 5] = [
    "backup_store",
    "backup_recipients",
    "backup_signing_key",
    "backup_secrets",
    "backup_kubernetes_keys",
];

/// For each setting that may have another value than it seems to have: the vault that could set it,
/// and why that is closed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnknownSettings {
    pub store: Option<String>,
    pub keep: Option<String>,
    pub recipients: Option<String>,
    pub signing_key: Option<String>,
    pub secrets: Option<String>,
    pub kubernetes_keys: Option<String>,
}

impl Inventory {
    /// The settings are the cluster's, so they must be the same for all its hosts.
    pub fn backup_settings(&self, hosts: &[HostName]) -> Result<BackupSettings, Errors> {
        self.check_files(hosts)?;
        let mut problems = Vec::new();
        let mut common = |name| self.common_text(hosts, name, &mut problems);
        let store = common("backup_store");
        let keep = common("backup_keep");
        let recipients = common("backup_recipients").unwrap_or_default();
        let recipients = recipients.split(',').map(str::trim);
        let identity = common("backup_identity");
        let signing_key = common("backup_signing_key");
        let signers = common("backup_signers");
        let passphrase_file = common("backup_passphrase_file");
        let is_off = |host: &HostName| {
            let mut vars = VarReader::new(self, host);
            let is_on = vars.boolean(&["backup_conditional_writes"]);
            problems.append(&mut vars.problems);
            is_on == Some(false)
        };
        let without_conditions = hosts.iter().any(is_off);
        let dir = hosts.first().and_then(|host| self.dir_of(host));
        let dir = dir.unwrap_or(Path::new("/"));
        let store = store.as_deref().and_then(store_path);
        let local = |path: &str| dir.join(self.context.process.expand_home(path));
        let hidden = |name| {
            hosts
                .iter()
                .find_map(|host| self.hidden_by(host, name))
                .map(|problem| problem.to_string())
        };
        let is_typed = |name| {
            let mut vars = hosts.iter().filter_map(|host| self.var(host, name));
            vars.any(|var| var.origin.layer == Layer::Extra && var.unevaluated.is_none())
        };
        let settings = BackupSettings {
            has_typed_recipients: is_typed("backup_recipients"),
            has_typed_signing_key: is_typed("backup_signing_key"),
            misspelled_signers: self.misspelling_of("backup_signers", hosts),
            misspelled: SETTINGS_OF_NEW_BACKUPS
                .into_iter()
                .filter_map(|name| Some((name, self.misspelling_of(name, hosts)?)))
                .collect(),
            unknown: UnknownSettings {
                store: hidden("backup_store"),
                keep: hidden("backup_keep"),
                recipients: hidden("backup_recipients"),
                signing_key: hidden("backup_signing_key"),
                secrets: hidden("backup_secrets"),
                kubernetes_keys: hidden("backup_kubernetes_keys"),
            },
            store: store.map(|path| match path.contains("://") {
                true => path.into(),
                false => local(path),
            }),
            keep,
            without_conditions,
            secrets: self.secret_settings(
                hosts,
                recipients.clone().any(|key| !key.is_empty()),
                &mut problems,
            ),
            recipients: recipients.filter(|key| !key.is_empty()).map(str::to_owned).collect(),
            identity: identity.as_deref().map(local),
            signing_key: signing_key.as_deref().filter(|path| !path.is_empty()).map(local),
            signers: signers.as_deref().map(local),
            passphrase_file: passphrase_file.as_deref().map(local),
        };
        Errors::unless_empty(problems, settings)
    }

    fn misspelling_of(&self, wanted: &str, hosts: &[HostName]) -> Option<String> {
        if hosts.iter().any(|host| self.var(host, wanted).is_some()) {
            return None;
        }
        let mut all = hosts.iter().flat_map(|host| self.misspellings(host));
        Some(all.find(|found| found.meant == wanted)?.name)
    }

    fn secret_settings(
        &self,
        hosts: &[HostName],
        is_encrypted: bool,
        problems: &mut Vec<Problem>,
    ) -> SecretSettings {
        let mut inclusion = |name: &'static str, reason: &'static str| {
            let mut values = Vec::new();
            for host in hosts {
                let mut vars = VarReader::new(self, host);
                let value = vars.boolean(&[name]);
                problems.append(&mut vars.problems);
                values.extend(value);
                if value == Some(true) {
                    if !is_encrypted && let Some(var) = self.var(host, name) {
                        let kind = ProblemKind::Missing { name: "backup_recipients", reason };
                        problems.push(Problem::new(kind, var.origin.location.clone()));
                    }
                    return Inclusion::Required;
                }
            }

            if !values.is_empty() {
                Inclusion::Declined
            } else if !is_encrypted {
                Inclusion::Unencrypted
            } else if hosts.iter().any(|host| self.hidden_by(host, name).is_some()) {
                // The vault may say that the recipients must not get the CAs.
                Inclusion::Hidden
            } else {
                Inclusion::IfPresent
            }
        };
        SecretSettings {
            cluster: inclusion(
                "backup_secrets",
                "`backup_secrets` is on, and private keys are only stored encrypted",
            ),
            kubernetes_keys: inclusion(
                "backup_kubernetes_keys",
                "`backup_kubernetes_keys` is on, and private keys are only stored encrypted",
            ),
        }
    }

    fn common_text(
        &self,
        hosts: &[HostName],
        name: &'static str,
        problems: &mut Vec<Problem>,
    ) -> Option<String> {
        let mut first: Option<String> = None;
        for host in hosts {
            let mut vars = VarReader::new(self, host);
            let found = vars.text(&[name]);
            problems.append(&mut vars.problems);
            let (text, location) = match found {
                Some(found) => (without_credentials(found.text), found.var.origin.location.clone()),
                None => continue,
            };
            // Neither shown nor used.
            if ["SECRET-KEY", "PRIVATE KEY"].iter().any(|key| text.contains(key)) {
                let kind = ProblemKind::Value {
                    name: name.to_owned(),
                    expected: "no private key: keep it in a file of its own".to_owned(),
                    found: None,
                };
                problems.push(Problem::new(kind, location));
                return None;
            }
            match &first {
                Some(first) if *first != text => {
                    let kind = ProblemKind::Differs {
                        name,
                        first: printable(first),
                        second: printable(&text),
                    };
                    problems.push(Problem::new(kind, location));
                    return None;
                }
                _ if name == "backup_store" && store_path(&text).is_none() => {
                    let kind = ProblemKind::Value {
                            name: name.to_owned(),
                            expected: "a directory on the control node, or a bucket such as `s3://bucket/path`, `gs://bucket/path` or `az://container/path`"
                                .to_owned(),
                            found: Some(printable(&text)),
                        };
                    problems.push(Problem::new(kind, location));
                    return None;
                }
                _ => first = Some(text),
            }
        }
        first
    }
}

/// Masks `USER:PASSWORD@` in a URL. No store accepts credentials there, but messages quote the URL.
fn without_credentials(text: String) -> String {
    let Some((scheme, rest)) = text.split_once("://") else {
        return text;
    };
    let Some((credentials, place)) = rest.rsplit_once('@') else {
        return text;
    };
    // A secret key may have slashes. Ceph's `tenant:bucket/a@b` looks the same, but for its length.
    let is_key_pair = credentials
        .split_once(':')
        .is_some_and(|(id, key)| !id.contains('/') && id.len() >= 16 && key.len() >= 32);
    if is_key_pair || !credentials.contains('/') {
        format!("{scheme}://{MASK}@{place}")
    } else {
        text
    }
}

/// A path, or the URL of a bucket. None for other URLs.
fn store_path(text: &str) -> Option<&str> {
    match text.split_once("://") {
        // `s3:bucket` is rclone's spelling, and wouldn't be meant as a directory.
        None if matches!(text.split_once(':'), Some(("s3" | "gs" | "az", _))) => None,
        None => Some(text),
        Some(("s3" | "gs" | "az", rest)) => (!rest.is_empty()).then_some(text),
        Some(("file", path)) => path.starts_with('/').then_some(path),
        Some(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn masks_credentials_in_a_url() {
        let key_pair = format!("{}:{}", "A".repeat(20), "key/".repeat(10));
        for credentials in ["ops:hunter2", "token", &key_pair] {
            let url = format!("s3://{credentials}@bucket/etcd");
            assert_eq!(without_credentials(url), format!("s3://{MASK}@bucket/etcd"));
        }
        for url in ["s3://tenant:bucket/a@b", "file:///srv/a@b", "a@b"] {
            assert_eq!(without_credentials(url.to_owned()), url);
        }
    }

    #[test]
    fn stores_are_paths_or_urls() {
        let cases = [
            ("backups/prod", Some("backups/prod")),
            ("file:///srv/backups", Some("/srv/backups")),
            ("s3://bucket/etcd", Some("s3://bucket/etcd")),
            ("file://host/backups", None),
            ("s3://", None),
            ("s3:bucket/etcd", None),
            ("gs:/bucket", None),
            ("gs://bucket", Some("gs://bucket")),
            ("az://container/etcd", Some("az://container/etcd")),
            ("https://bucket.example.com", None),
        ];
        for (text, path) in cases {
            assert_eq!(store_path(text), path, "{text}");
        }
    }
}
