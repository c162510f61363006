//! Keeps a setting that wasn't read from weakening the backups. It may be in a closed vault, or in the
//! `group_vars` of another working directory.
//!
//! A plain backup is refused after an encrypted one, and an unsigned backup after a signed one. The
//! usual cause is a job that starts in another directory, where it doesn't read `group_vars`. Only
//! an empty value in `-e` shows that the setting was removed on purpose: an empty value in the
//! inventory may be overridden by the very file that wasn't read.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::backup::{SIGNATURE, name_of};
use crate::backups::Backups;
use crate::error::BackupError;
use crate::listing::Listing;

/// For each setting that a closed vault could change: which vault, and why it's closed.
#[derive(Clone, Debug, Default)]
pub struct Unread {
    pub recipients: Option<String>,
    pub signing_key: Option<String>,
    /// Only if it seems to be off.
    pub secrets: Option<String>,
    /// Only if it seems to be off.
    pub kubernetes_keys: Option<String>,
    /// Only if the last backup went to another store, which is the path.
    pub store: Option<(String, PathBuf)>,
}

impl Unread {
    pub(crate) const HELP: &str = "pass the vault's password with `--vault-password-file FILE` or -J, or the setting with `-e NAME=VALUE`";
}

fn refuse(setting: &'static str, vault: &str, risk: String) -> Result<(), BackupError> {
    Err(BackupError::UnreadSetting { setting, risk, vault: vault.to_owned() })
}

impl Backups {
    /// Fails if a new backup might be protected less than the last one.
    pub(crate) fn check_protection(&self, listing: &Listing) -> Result<(), BackupError> {
        let keys = self.keys();
        if let Some((vault, last)) = &keys.unread.store {
            let last = last.display();
            let next = self.store().place().display();
            return refuse(
                "backup_store",
                vault,
                format!("the last backup went to `{last}`, but this one would go to `{next}`"),
            );
        }
        if let Some(vault) = &keys.unread.recipients
            && let Some(risk) = encryption_risk(listing, &keys.recipients)
        {
            return refuse("backup_recipients", vault, risk.to_owned());
        }
        let last = listing.backups.first();
        let included = last.map(|last| last.manifest.included_secrets());
        let included = included.unwrap_or_default();
        if let Some(vault) = &keys.unread.kubernetes_keys
            && included.kubernetes_keys
        {
            let risk = "the last backup includes Kubernetes' keys, but this one wouldn't";
            return refuse("backup_kubernetes_keys", vault, risk.to_owned());
        }
        if let Some(vault) = &keys.unread.secrets
            && included.cluster
        {
            let risk = "the last backup includes the cluster's secrets, but this one wouldn't";
            return refuse("backup_secrets", vault, risk.to_owned());
        }
        self.check_signing(listing)?;

        if keys.recipients.is_empty() && !keys.may_drop_encryption && self.was_encrypted(listing) {
            return Err(BackupError::LessProtection {
                setting: "backup_recipients",
                protection: "encrypted",
            });
        }
        if keys.signing_key.is_none() && !keys.may_drop_signature && self.was_signed(listing)? {
            return Err(BackupError::LessProtection {
                setting: "backup_signing_key",
                protection: "signed",
            });
        }
        Ok(())
    }

    fn was_encrypted(&self, listing: &Listing) -> bool {
        // `backup_store` may be in the same file as the recipients.
        let elsewhere = self.keys().last_encrypted_store.as_deref();
        if elsewhere.is_some_and(|store| store != self.store().place()) {
            return true;
        }

        // If the last manifest can't be read, the name of the snapshot still shows it.
        let last = listing.backups.first().or(listing.others.first());
        if let Some(unusable) = listing.unusable.first()
            && last.is_none_or(|last| last.id < unusable.id)
        {
            let name = format!("{}/{}", unusable.id, name_of(true));
            if matches!(self.store().size(&name), Ok(Some(_))) {
                return true;
            }
        }
        last.is_some_and(|last| !last.stored.recipients.is_empty())
    }

    fn was_signed(&self, listing: &Listing) -> Result<bool, BackupError> {
        match &listing.backups[..] {
            [] => Ok(false),
            // Only signed manifests name their predecessors, which spares a bucket a request.
            [last, _, ..] => Ok(!last.manifest.previous.is_empty()),
            [only] => {
                let signature = self.store().size(&format!("{}/{SIGNATURE}", only.id))?;
                Ok(signature.is_some())
            }
        }
    }

    /// Fails if the last backup is signed, and the key may be in a closed vault.
    pub(crate) fn check_signing(&self, listing: &Listing) -> Result<(), BackupError> {
        match (&self.keys().unread.signing_key, &self.keys().signing_key, newest_id(listing)) {
            (Some(vault), None, Some(id))
                if self.store().size(&format!("{id}/{SIGNATURE}"))?.is_some() =>
            {
                refuse(
                    "backup_signing_key",
                    vault,
                    "the last backup is signed, but there is no key to sign with".to_owned(),
                )
            }
            _ => Ok(()),
        }
    }
}

fn newest_id(listing: &Listing) -> Option<&String> {
    let usable = listing.backups.first().map(|backup| &backup.id);
    usable.or(listing.unusable.first().map(|backup| &backup.id))
}

fn encryption_risk(listing: &Listing, recipients: &[String]) -> Option<&'static str> {
    let last = listing.backups.first().or(listing.others.first());
    let unusable = listing.unusable.first().map(|backup| &backup.id);
    if recipients.is_empty() && unusable > last.map(|backup| &backup.id) {
        return Some(
            "the last backup can't be read and may be encrypted, but this one wouldn't be",
        );
    }
    match &last?.stored.recipients[..] {
        [] => None,
        _ if recipients.is_empty() => {
            Some("the last backup is encrypted, but this one wouldn't be")
        }
        last => (BTreeSet::from_iter(last) != BTreeSet::from_iter(recipients))
            .then_some("this backup would be encrypted for other keys than the last one"),
    }
}
