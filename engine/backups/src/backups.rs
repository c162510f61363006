//! The backups of one cluster.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::Seek as _;
use std::panic::resume_unwind;
use std::path::PathBuf;

use jiff::Timestamp;
use runbook_model::backup_name::{Wanted, is_id};
use serde::Serialize;
use ssh_key::PrivateKey;

use crate::backup::{Backup, MANIFEST, SIGNATURE, Unusable, name_of};
use crate::chain::{Chain, ManifestLink};
use crate::encryption::{encrypt, recipients};
use crate::error::BackupError;
use crate::hashing_writer::HashingWriter;
use crate::keep_rules::KeepRules;
use crate::keys::BackupKeys;
use crate::manifest::Manifest;
use crate::owner::Cluster;
use crate::packing::pack;
use crate::run_backup::RunBackup;
use crate::signature::{Signers, sign, signing_key};
use crate::store::Store;

const REQUESTS_AT_ONCE: usize = 16;
/// Seconds after a backup's own, if others already have its name.
const NAMES_TO_TRY: u32 = 60;

/// The backups of one cluster, in a store that no other cluster uses.
#[derive(Clone, Debug)]
pub struct Backups {
    store: Store,
    cluster: Cluster,
    keys: BackupKeys,
}

/// All lists start with the newest.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub backups: Vec<Backup>,
    /// With signatures, also the backups that are missing.
    pub unusable: Vec<Unusable>,
    /// Backups of other clusters with the same name and addresses. They are never pruned, and only
    /// chosen by name.
    pub others: Vec<Backup>,
    chain: Chain,
}

impl Listing {
    /// The earlier backup with the highest revision, if this one's is lower. Revisions only fall if a
    /// cluster has lost its data, or was restored on purpose.
    pub fn fell_from(&self, manifest: &Manifest) -> Option<&Backup> {
        let earlier = self.backups.iter().rev().filter(|other| {
            let other = &other.manifest;
            other.position() < manifest.position()
                && other.revision > manifest.revision
                && (!manifest.was_restored || other.cluster_id == manifest.cluster_id)
        });
        earlier.max_by_key(|other| other.manifest.revision)
    }
}

/// The backup that a run restores.
#[derive(Clone, Debug)]
pub struct Chosen {
    pub backup: Backup,
    /// Newer ones that can't be used.
    pub skipped: Vec<Unusable>,
    /// The newest backup of another cluster, if it would have been chosen instead.
    pub newer_of_other: Option<Manifest>,
    /// See [`Listing::fell_from`].
    pub fell_from: Option<Manifest>,
}

impl Chosen {
    /// Why it shouldn't be restored unless the operator names it.
    pub fn suspicion(&self) -> Option<String> {
        let (earlier, own) = (self.fell_from.as_ref()?, &self.backup.manifest);
        Some(format!(
            "`{}` is at revision {}, but the earlier `{}` is at {}: the cluster may have lost its data in between",
            self.backup.id,
            own.revision,
            earlier.id(),
            earlier.revision
        ))
    }
}

/// What [`Backups::prune`] does.
#[derive(Clone, Debug, Default)]
pub struct Pruned {
    pub kept: Vec<Backup>,
    pub removed: Vec<Backup>,
    /// Files of runs that were killed while they saved a backup.
    pub leftovers: Vec<PathBuf>,
}

impl Backups {
    pub const fn new(store: Store, cluster: Cluster, keys: BackupKeys) -> Self {
        Self {
            store,
            cluster,
            keys,
        }
    }

    pub const fn keys(&self) -> &BackupKeys {
        &self.keys
    }

    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// Everything in the store that was written by `runbook`.
    ///
    /// # Errors
    /// If the store can't be read, or another cluster uses it.
    pub fn list(&self) -> Result<Listing, BackupError> {
        let mut ids = self.store.prefixes()?;
        ids.retain(|id| is_id(id));
        ids.sort_by(|a, b| b.cmp(a));
        let mut listing = Listing::default();
        let signers = Signers::load(&self.keys)?;
        for read in self.read(&ids, signers.as_ref()) {
            match read {
                Ok(Some(backup)) => listing.backups.push(backup),
                Ok(None) => {}
                Err(BackupError::Unusable(unusable)) => listing.unusable.push(unusable),
                Err(error) => return Err(error),
            }
        }
        listing
            .backups
            .sort_by_key(|b| Reverse(b.manifest.position()));
        listing.others = self.cluster.take_others(&mut listing.backups);
        self.cluster.check_store(&self.store, &listing.backups)?;
        if signers.is_some() {
            let planted = self.cluster.take_unrelated(&mut listing.backups);
            listing.unusable.extend(planted);
        }
        if signers.is_some() || self.keys.signing_key.is_some() {
            // A manifest names the one before it in the store, whichever cluster that is of.
            let all = [listing.backups.as_slice(), &listing.others].concat();
            listing.chain = Chain::read(&self.store, &all, signers.as_ref())?;
        }
        let why = "it's missing, and there is no signed record that it was pruned";
        let missing = listing.chain.missing();
        let missing = missing.map(|link| Unusable::new(&link.id, why.to_owned()));
        listing.unusable.extend(missing);
        listing.unusable.extend(listing.chain.newer.clone());
        listing.unusable.sort_by(|a, b| b.id.cmp(&a.id));
        // A damaged backup keeps its own reason.
        listing.unusable.dedup_by(|a, b| a.id == b.id);
        Ok(listing)
    }

    /// Servers take a while to answer, so they are asked several things at once.
    fn read(
        &self,
        ids: &[String],
        signers: Option<&Signers>,
    ) -> Vec<Result<Option<Backup>, BackupError>> {
        let at_once = match &self.store {
            Store::Directory(_) => 1,
            Store::Bucket(_) => REQUESTS_AT_ONCE,
        };
        let read = |ids: &[String]| -> Vec<_> {
            let read = ids.iter().map(|id| Backup::read(&self.store, id, signers));
            read.collect()
        };
        let share = ids.len().div_ceil(at_once).max(1);
        std::thread::scope(|scope| {
            let readers: Vec<_> = ids
                .chunks(share)
                .map(|ids| scope.spawn(move || read(ids)))
                .collect();
            let results = readers.into_iter().map(|reader| reader.join());
            results
                .flat_map(|found| found.unwrap_or_else(|panic| resume_unwind(panic)))
                .collect()
        })
    }

    /// Creates the store's directory if it may be missing.
    ///
    /// # Errors
    /// If the store can't be used.
    pub fn prepare(&self) -> Result<(), BackupError> {
        recipients(&self.keys)?;
        signing_key(&self.keys)?;
        self.list()?;
        match &self.store {
            Store::Directory(directory) => directory.create_dir(),
            Store::Bucket(_) => Ok(()),
        }
    }

    /// The backup that a run will save.
    ///
    /// # Errors
    /// If the store can't be used.
    pub fn new_backup(&self, run: &str) -> Result<RunBackup, BackupError> {
        recipients(&self.keys)?;
        signing_key(&self.keys)?;
        self.list()?;
        Ok(RunBackup {
            store: self.store.clone(),
            run: run.to_owned(),
        })
    }

    /// The newest undamaged backup that fits. One from the future is chosen only by name: it was
    /// saved while the clock was wrong, and may be older than the others.
    ///
    /// # Errors
    /// If there is none, or the store can't be used.
    pub fn choose(&self, wanted: &Wanted, now: Timestamp) -> Result<Chosen, BackupError> {
        let mut listing = self.list()?;
        if matches!(wanted, Wanted::Id(_)) {
            listing.backups.append(&mut listing.others);
        }
        if matches!(wanted, Wanted::Until(_)) {
            listing.backups.sort_by(|a, b| b.id.cmp(&a.id));
        }
        // Names sort like times.
        let fits = |id: &str| match wanted {
            Wanted::New | Wanted::Latest => true,
            Wanted::Until(time) => {
                let time = time.strftime("%Y-%m-%dT%H-%M-%SZ").to_string();
                id.get(..time.len())
                    .is_some_and(|taken| taken <= time.as_str())
            }
            Wanted::Id(wanted) => id == wanted,
        };
        let unusable = listing.unusable.iter().cloned();
        let unusable = unusable.filter(|backup| is_id(&backup.id) && fits(&backup.id));
        let mut skipped: Vec<Unusable> = unusable.collect();
        for backup in listing.backups.iter().filter(|b| fits(&b.id)) {
            let by_name = matches!(wanted, Wanted::Id(_));
            let is_from_future = backup.manifest.taken_at().is_none_or(|time| time > now);
            let usable = if is_from_future && !by_name {
                let why = format!("it is from the future; this machine's time is {now:.0}");
                Err(BackupError::unusable(&backup.id, why))
            } else {
                backup.verify()
            };
            match usable {
                Ok(()) => {
                    skipped.retain(|other| other.id > backup.id);
                    refuse_newer(&skipped).map_err(BackupError::Unusable)?;
                    let mut others = listing.others.iter();
                    let newer = others.find(|other| fits(&other.id) && other.id > backup.id);
                    let newer_of_other = newer.map(|other| other.manifest.clone());
                    let fell_from = listing.fell_from(&backup.manifest);
                    return Ok(Chosen {
                        fell_from: fell_from.map(|earlier| earlier.manifest.clone()),
                        backup: backup.clone(),
                        skipped,
                        newer_of_other,
                    });
                }
                Err(BackupError::Unusable(unusable)) => skipped.push(unusable),
                Err(error) => return Err(error),
            }
        }
        refuse_newer(&skipped).map_err(BackupError::Unusable)?;
        let (which, store) = (wanted.to_string(), self.store.place().to_owned());
        if skipped.is_empty() {
            return Err(BackupError::NotFound { which, store });
        }
        let reasons = skipped.iter().map(|b| format!("{}: {}", b.id, b.why));
        Err(BackupError::AllUnusable {
            which,
            store,
            reasons: reasons.collect(),
        })
    }

    /// Stores a verified snapshot. The manifest's `stored`, `sorts_at` and `previous` are filled in.
    ///
    /// # Errors
    /// If it can't be written. Then nothing is listed.
    pub fn add(&self, snapshot: &mut File, mut manifest: Manifest) -> Result<Backup, BackupError> {
        let recipients = recipients(&self.keys)?;
        let signing_key = signing_key(&self.keys)?;
        let listing = self.list()?;
        manifest.previous = listing.chain.ends();
        let newest = listing.backups.first().map(|b| b.manifest.position());
        let ahead = newest.filter(|newest| *newest >= manifest.position());
        manifest.sorts_at = ahead.map(|newest| newest.saturating_add(1));
        let file = name_of(!recipients.is_empty());
        // Another machine may save one of the same revision in the same second.
        let mut names_taken = 0;
        let (id, name, mut stored) = loop {
            let id = manifest.id();
            let name = format!("{id}/{file}");
            let stored = self.store.create(&name, |file| {
                snapshot.rewind()?;
                let mut file = HashingWriter::new(file);
                if recipients.is_empty() {
                    pack(snapshot, &mut file)?;
                } else {
                    let mut encrypted = encrypt(&recipients, &mut file)?;
                    pack(snapshot, &mut encrypted)?;
                    encrypted.finish()?;
                }
                Ok(file.finish())
            });
            match stored {
                Ok(stored) => break (id, name, stored),
                Err(error) if error.is_taken() && names_taken < NAMES_TO_TRY => {
                    names_taken += 1;
                    manifest.take_next_second();
                }
                Err(error) => return Err(error),
            }
        };
        stored.recipients.clone_from(&self.keys.recipients);
        manifest.stored = Some(stored.clone());
        let link = self.add_manifest(&id, &manifest, signing_key.as_ref(), Some(&name))?;
        Ok(Backup {
            path: self.store.path(&name),
            id,
            manifest,
            stored,
            signer: None,
            link,
        })
    }

    /// With its manifest, the backup exists.
    fn add_manifest(
        &self,
        id: &str,
        manifest: &impl Serialize,
        key: Option<&PrivateKey>,
        snapshot: Option<&str>,
    ) -> Result<ManifestLink, BackupError> {
        let dir = self.store.path(id);
        let mut text = serde_json::to_vec_pretty(manifest)
            .map_err(|error| BackupError::file("write", &dir, error.into()))?;
        text.push(b'\n');
        let text = text.as_slice();
        let signature = key.map(|key| sign(key, &dir, text)).transpose()?;
        let link = ManifestLink::new(id, text);
        let (name, signature_name) = (format!("{id}/{MANIFEST}"), format!("{id}/{SIGNATURE}"));
        let create = |name: &str, text: &[u8]| self.store.create(name, |file| file.write_all(text));
        let mut created = Vec::from_iter(snapshot);
        let written = match signature {
            Some(signature) => create(&signature_name, signature.as_bytes()).and_then(|()| {
                created.push(&signature_name);
                create(&name, text)
            }),
            None => create(&name, text),
        };
        let Err(error) = written else {
            return Ok(link);
        };
        match &self.store {
            Store::Directory(_) => {
                // The first error is the one to report.
                for file in created {
                    let _ = self.store.remove(file);
                }
            }
            // If the connection breaks, the server may have stored it. So the snapshot must stay.
            Store::Bucket(_) => {
                let found = self.store.read(&name);
                if found.is_ok_and(|found| found.as_deref() == Some(text)) {
                    return Ok(link);
                }
            }
        }
        Err(error)
    }

    /// Removes the backups that no rule keeps. The newest undamaged one always stays, and so does
    /// everything that isn't a complete backup. Changes nothing if `is_dry`.
    ///
    /// # Errors
    /// If the store can't be used, or the clock is wrong.
    pub fn prune(
        &self,
        rules: &KeepRules,
        now: Timestamp,
        is_dry: bool,
    ) -> Result<Pruned, BackupError> {
        let Listing {
            backups,
            unusable,
            chain,
            ..
        } = self.list()?;
        refuse_newer(&unusable).map_err(BackupError::NewerInStore)?;
        self.cluster.check_one_owner(&self.store, &backups)?;
        if backups.is_empty() {
            return Ok(Pruned::default());
        }
        let times = backups.iter().filter_map(|b| b.manifest.taken_at());
        let times: BTreeSet<Timestamp> = times.collect();
        if let Some(future) = backups.iter().find(|b| b.manifest.taken_at() > Some(now)) {
            return Err(BackupError::FromFuture {
                id: future.id.clone(),
            });
        }
        let by_rule = rules.select(&times);
        let is_kept = |backup: &Backup| {
            let time = backup.manifest.taken_at();
            time.is_none_or(|time| by_rule.contains(&time))
        };
        let (mut kept, mut removed): (Vec<_>, Vec<_>) = backups.into_iter().partition(is_kept);
        if !removed.is_empty() {
            let newest = self.choose(&Wanted::Latest, now)?.backup;
            kept.extend(removed.extract_if(.., |backup| backup.id == newest.id));
        }
        let pruned = Pruned {
            kept,
            removed,
            leftovers: self.store.leftovers()?,
        };
        if !is_dry {
            for file in &pruned.leftovers {
                self.store.remove_path(file)?;
            }
            let going = pruned.removed.iter().map(|backup| backup.link.clone());
            self.record_removal(&chain, &going.collect())?;
            for backup in &pruned.removed {
                // Without its manifest, it doesn't exist.
                self.remove_manifest(&backup.id)?;
                self.store.remove_path(&backup.path)?;
            }
        }
        Ok(pruned)
    }

    /// Records that a missing backup is gone for good, so that it's no longer reported.
    ///
    /// # Errors
    /// If it isn't missing, or the record can't be signed or written.
    pub fn forget(&self, id: &str) -> Result<(), BackupError> {
        let chain = self.list()?.chain;
        let gone: BTreeSet<_> = chain
            .missing()
            .filter(|link| link.id == id)
            .cloned()
            .collect();
        if gone.is_empty() || self.store.size(&format!("{id}/{MANIFEST}"))?.is_some() {
            return Err(BackupError::NotMissing { id: id.to_owned() });
        }
        self.record_removal(&chain, &gone)
    }

    /// Does nothing if backups aren't signed.
    fn record_removal(
        &self,
        chain: &Chain,
        going: &BTreeSet<ManifestLink>,
    ) -> Result<(), BackupError> {
        if !going.is_empty()
            && let Some(key) = signing_key(&self.keys)?
        {
            let record = chain.record_without(going);
            self.add_manifest(&record.id(), &record, Some(&key), None)?;
            for replaced in &chain.records {
                self.remove_manifest(replaced)?;
            }
        }
        Ok(())
    }

    fn remove_manifest(&self, id: &str) -> Result<(), BackupError> {
        self.store.remove(&format!("{id}/{MANIFEST}"))?;
        let signature = format!("{id}/{SIGNATURE}");
        // A bucket with versions would store a marker for an object that never existed.
        if self.store.size(&signature)?.is_some() {
            self.store.remove(&signature)?;
        }
        Ok(())
    }
}

/// A backup of a later release isn't passed over like a damaged one: restoring an older one instead
/// would lose data for no reason.
fn refuse_newer(unusable: &[Unusable]) -> Result<(), Unusable> {
    let newer = unusable.iter().find(|backup| backup.is_newer);
    newer.cloned().map_or(Ok(()), Err)
}
