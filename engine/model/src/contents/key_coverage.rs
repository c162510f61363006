//! Which of the cluster's keys a backup is known to lack.
//!
//! The API server's flags, its encryption configuration and the snapshot's values each show a part of
//! that. `backup`, `schedule`, `backups verify` and a restore's plan collect what they can see in a
//! [`KeyCoverage`], and all print its [`gaps`](KeyCoverage::gaps).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::host::HostName;
use crate::snapshot::SecretKinds;

/// What the inventory says about one kind of secrets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Inclusion {
    /// It isn't set, and backups aren't encrypted.
    #[default]
    Unencrypted,
    /// It isn't set, but a closed vault may turn it off.
    Hidden,
    /// It is `false`.
    Declined,
    /// It isn't set, so encrypted backups get what exists and can be read.
    IfPresent,
    /// It is `true`, so a backup without these secrets fails.
    Required,
}

impl Inclusion {
    pub const fn is_on(self) -> bool {
        matches!(self, Self::IfPresent | Self::Required)
    }

    /// Why a new backup lacks such a secret, if it does.
    pub const fn omission(self, maker: BackupMaker) -> Omission {
        match (self, maker) {
            (Self::Declined, _) => Omission::Declined,
            (_, BackupMaker::RunToFile) => Omission::OwnFile,
            (Self::Unencrypted, BackupMaker::NodeJob) => Omission::UnencryptedJob,
            (Self::Unencrypted, BackupMaker::Run) => Omission::Unencrypted,
            (Self::Hidden, _) => Omission::ClosedVault,
            (Self::IfPresent | Self::Required, BackupMaker::NodeJob) => Omission::NotMounted,
            (Self::IfPresent | Self::Required, BackupMaker::Run) => Omission::NotFound,
        }
    }
}

/// What takes a backup. That decides how it could get a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackupMaker {
    Run,
    RunToFile,
    NodeJob,
}

impl BackupMaker {
    pub const fn new(is_for_store: bool, is_node_job: bool) -> Self {
        match (is_for_store, is_node_job) {
            (false, _) => Self::RunToFile,
            (true, false) => Self::Run,
            (true, true) => Self::NodeJob,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SecretSettings {
    /// `backup_secrets`.
    pub cluster: Inclusion,
    /// `backup_kubernetes_keys`.
    pub kubernetes_keys: Inclusion,
}

impl SecretSettings {
    pub const fn included(self) -> SecretKinds {
        SecretKinds { cluster: self.cluster.is_on(), kubernetes_keys: self.kubernetes_keys.is_on() }
    }

    pub fn required(self) -> SecretKinds {
        SecretKinds {
            cluster: self.cluster == Inclusion::Required,
            kubernetes_keys: self.kubernetes_keys == Inclusion::Required,
        }
    }

    /// Either setting includes the key of Secrets, so only both together decline it.
    pub fn secrets_key(self) -> Inclusion {
        if self.included().any() {
            Inclusion::IfPresent
        } else if self.cluster == Inclusion::Declined {
            self.kubernetes_keys
        } else {
            self.cluster
        }
    }
}

/// Why a backup lacks a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Omission {
    /// Its manifest doesn't say.
    Unknown,
    Unencrypted,
    UnencryptedJob,
    ClosedVault,
    Declined,
    /// It is a file outside of the store.
    OwnFile,
    /// Its CronJob doesn't mount the key.
    NotMounted,
    /// No flags of an API server could be read.
    NotFound,
    Unreadable(String),
}

impl Omission {
    /// None if there is nothing to fix.
    fn fix(&self) -> Option<String> {
        let text = match self {
            Self::Unknown => "keep a copy elsewhere; new backups need `backup_recipients` for that",
            Self::Unencrypted => "set `backup_recipients`, because keys are only stored encrypted",
            Self::UnencryptedJob => {
                "set `backup_recipients`, because keys are only stored encrypted, and print the CronJob again"
            }
            Self::ClosedVault => {
                "pass the password of the inventory's vault, or set `backup_kubernetes_keys=true`"
            }
            Self::Declined => return None,
            Self::OwnFile => "save the backup in the store, with `backup_recipients`",
            Self::NotMounted => "print the CronJob again, correct what that warns of, and apply it",
            Self::NotFound => {
                "list the API servers' hosts in the group `apiserver`, and check that runbook can read their flags, which needs `ansible_become=true`"
            }
            Self::Unreadable(why) => return Some(format!("{why}; correct that")),
        };
        Some(text.to_owned())
    }
}

/// Whether a backup has the keys in the API server's encryption configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum SecretsKey {
    /// Nothing has shown that there is such a key.
    #[default]
    Unseen,
    Saved,
    Missing(Omission),
}

/// Another file that a backup was to include.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct UnreadFile {
    pub what: String,
    pub why: String,
    /// The inventory asks for it explicitly.
    pub is_required: bool,
}

/// Where the keys of encrypted Secrets are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyPlaces {
    pub in_file: bool,
    pub in_kms: bool,
}

impl KeyPlaces {
    /// A text that can't be understood may have a key.
    pub fn from_config(text: &str) -> Self {
        let Some(providers) = runbook_etcd::encryption_providers(text) else {
            return Self { in_file: true, in_kms: false };
        };
        Self {
            in_file: providers.iter().any(|name| name != "kms" && name != "identity"),
            in_kms: providers.iter().any(|name| name == "kms"),
        }
    }
}

/// What is known about the keys that a backup should have.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct KeyCoverage {
    pub secrets_key: SecretsKey,
    pub has_kms: bool,
    /// Set if an API server uses the cluster, and the backup lacks its CAs and its service account key.
    pub without_kubernetes_keys: Option<Omission>,
    pub unread: Vec<UnreadFile>,
}

impl KeyCoverage {
    /// Adds what a snapshot's values need. `omission` counts unless the key's fate is already known.
    pub fn add_needs(&mut self, places: KeyPlaces, omission: Omission) {
        self.has_kms |= places.in_kms;
        if places.in_file && self.secrets_key == SecretsKey::Unseen {
            self.secrets_key = SecretsKey::Missing(omission);
        }
    }

    /// Adds the text of the encryption configuration, which may turn out to have no key.
    pub fn add_config(&mut self, text: &str) {
        let places = KeyPlaces::from_config(text);
        self.has_kms |= places.in_kms;
        if !places.in_file && self.secrets_key != SecretsKey::Saved {
            self.secrets_key = SecretsKey::Unseen;
        }
    }

    /// Everything that the backup is known to lack, the worst first.
    pub fn gaps(&self) -> Vec<Gap> {
        let mut gaps = Vec::new();
        // Whoever has opted out keeps those keys elsewhere.
        if let SecretsKey::Missing(omission) = &self.secrets_key
            && let Some(fix) = omission.fix()
        {
            gaps.push(Gap {
                what: "the key that decrypts Kubernetes' Secrets, which is in the API server's encryption configuration".to_owned(),
                fix: format!("{fix}; if you keep that key elsewhere, set `backup_secrets=false` and `backup_kubernetes_keys=false`"),
                is_fault: true,
            });
        }
        if self.has_kms {
            gaps.push(Gap {
                what: "the KMS provider's key for Kubernetes' Secrets, which lives elsewhere"
                    .to_owned(),
                fix: "keep it in the KMS for as long as you keep the backup".to_owned(),
                is_fault: false,
            });
        }
        if let Some(fix) = self.without_kubernetes_keys.as_ref().and_then(Omission::fix) {
            gaps.push(Gap {
                what: "Kubernetes' CAs and service account key, which old kubelets and tokens depend on".to_owned(),
                fix,
                is_fault: false,
            });
        }
        gaps.extend(self.unread.iter().map(|file| Gap {
            what: file.what.clone(),
            fix: file.why.clone(),
            is_fault: file.is_required,
        }));
        gaps
    }
}

/// Something that a backup lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub what: String,
    /// How later backups get it, or why this one didn't.
    pub fix: String,
    /// A routine backup is saved, and then fails.
    pub is_fault: bool,
}

impl Gap {
    /// `backup` is the subject, such as "the backup".
    pub fn describe(&self, backup: &str) -> String {
        format!("{backup} lacks {}: {}", self.what, self.fix)
    }
}

/// What a plan knows about the keys of a backup that it saves.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PlannedKeys {
    pub coverage: KeyCoverage,
    /// Encryption configurations that the backup won't include. Only their text shows whether they
    /// have a key.
    pub unsaved_configs: BTreeMap<HostName, String>,
}

impl PlannedKeys {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn faults(coverage: &KeyCoverage) -> Vec<bool> {
        coverage.gaps().iter().map(|gap| gap.is_fault).collect()
    }

    #[test]
    fn only_both_settings_together_excuse_a_missing_key() {
        use Inclusion::{Declined, Hidden, IfPresent, Unencrypted};
        for (cluster, kubernetes_keys, is_fault) in [
            (Declined, Declined, false),
            (Declined, Unencrypted, true),
            (Unencrypted, Declined, true),
            (Declined, Hidden, true),
            (IfPresent, Declined, true),
        ] {
            let settings = SecretSettings { cluster, kubernetes_keys };
            let mut coverage = KeyCoverage::default();
            let omission = settings.secrets_key().omission(BackupMaker::Run);
            coverage.add_needs(KeyPlaces::from_config("["), omission);
            assert_eq!(faults(&coverage), vec![true; usize::from(is_fault)], "{settings:?}");
        }
    }

    #[test]
    fn a_configuration_without_a_key_is_no_fault() {
        for (providers, expected) in [
            ("{identity: {}}", &[][..]),
            ("{kms: {name: vault}}, {identity: {}}", &[false]),
            ("{kms: {name: vault}}, {aescbc: {keys: []}}", &[true, false]),
            ("{identity: {}}, {secretbox: {keys: []}}", &[true]),
        ] {
            let mut coverage = KeyCoverage {
                secrets_key: SecretsKey::Missing(Omission::Unencrypted),
                ..KeyCoverage::default()
            };
            coverage.add_config(&format!("resources: [{{providers: [{providers}]}}]"));
            assert_eq!(faults(&coverage), expected, "{providers}");
        }
    }
}
