//! The backups of one cluster.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Seek as _, Write};

use jiff::Timestamp;
use runbook_text::activity::Activity;
use serde::Serialize;
use ssh_key::PrivateKey;

use crate::backup::{Backup, CLAIM, MANIFEST, SIGNATURE, name_of};
use crate::chain::{Chain, ManifestLink};
use crate::cluster::Cluster;
use crate::encryption::{Recipients, encrypt, recipients};
use crate::error::BackupError;
use crate::hashing_writer::HashingWriter;
use crate::history::record::{self, Predecessor};
use crate::keys::BackupKeys;
use crate::listing::Purpose;
use crate::manifest::{Manifest, StoredFile};
use crate::names::Names;
use crate::packing::pack;
use crate::prune::Pruned;
use crate::revisions::RevisionRecord;
use crate::run_backup::RunBackup;
use crate::signature::{sign, signing_key};
use crate::store::Store;

/// Seconds after a backup's own, if others already have its name.
const NAMES_TO_TRY: u32 = 60;

/// The backups of one cluster, in a store that no other cluster uses.
#[derive(Clone, Debug)]
pub struct Backups {
    store: Store,
    cluster: Cluster,
    keys: BackupKeys,
}

impl Backups {
    pub const fn new(store: Store, cluster: Cluster, keys: BackupKeys) -> Self {
        Self { store, cluster, keys }
    }

    pub const fn keys(&self) -> &BackupKeys {
        &self.keys
    }

    pub const fn keys_mut(&mut self) -> &mut BackupKeys {
        &mut self.keys
    }

    pub const fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub const fn store(&self) -> &Store {
        &self.store
    }

    /// Creates the store's directory if it may be missing, and tries whether a bucket keeps backups
    /// from being overwritten.
    ///
    /// # Errors
    /// If the store can't be used.
    pub fn prepare(&self) -> Result<(), BackupError> {
        self.check_can_add()?;
        match &self.store {
            Store::Directory(directory) => directory.create_dir(),
            Store::Bucket(_) => self.store.try_bucket(&self.keys),
        }
    }

    fn check_can_add(&self) -> Result<(), BackupError> {
        self.keys.check_recipients()?;
        signing_key(&self.keys, Timestamp::now())?;
        self.check_protection(&self.recent(&self.names()?, Purpose::Adding)?)
    }

    /// The backup that a run will save.
    ///
    /// # Errors
    /// If the store can't be used.
    pub fn new_backup(&self, run: &str) -> Result<RunBackup, BackupError> {
        self.check_can_add()?;
        Ok(RunBackup { store: self.store.clone(), run: run.to_owned() })
    }

    /// Stores a verified snapshot. The manifest's `stored`, `sorts_at`, `previous`, `timeline`,
    /// `notes`, `content` and `revisions` are filled in.
    ///
    /// # Errors
    /// If it can't be written. Then nothing is listed.
    pub fn add(&self, snapshot: &mut File, manifest: Manifest) -> Result<Backup, BackupError> {
        self.add_before(snapshot, manifest, |_| false)
    }

    /// Like [`Self::add`], for the snapshot that a cluster was rebuilt from. The new cluster may have
    /// backups by now, and they have to remain the latest.
    pub(crate) fn add_late(
        &self,
        snapshot: &mut File,
        manifest: Manifest,
    ) -> Result<Backup, BackupError> {
        let is_later = taken_since(&manifest);
        self.add_before(snapshot, manifest, is_later)
    }

    /// Like [`Self::add_late`], for a file that is already compressed and encrypted. It can't be read
    /// without a private key, so its manifest already has all that comes from the snapshot.
    pub(crate) fn add_sealed(
        &self,
        sealed: &mut File,
        mut manifest: Manifest,
        expected: &StoredFile,
    ) -> Result<Backup, BackupError> {
        let signing_key = self.signing_key_for(&manifest)?;
        let names = self.names()?;
        let is_later = taken_since(&manifest);
        self.follow(&names, &mut manifest, is_later)?;
        self.create_snapshot(&names, &mut manifest, expected.name(), |file| {
            sealed.rewind()?;
            let mut file = HashingWriter::new(file);
            io::copy(sealed, &mut file)?;
            if file.finish().sha256 != expected.sha256 {
                return Err(io::Error::other("the encrypted file is corrupt"));
            }
            Ok(())
        })?;
        self.complete(&names, manifest, expected.clone(), signing_key.as_ref())
    }

    /// The new backup follows all others, except those that are `is_later`.
    fn add_before(
        &self,
        snapshot: &mut File,
        mut manifest: Manifest,
        is_later: impl Fn(&Manifest) -> bool,
    ) -> Result<Backup, BackupError> {
        let recipients = recipients(&self.keys)?;
        let signing_key = self.signing_key_for(&manifest)?;
        let names = self.names()?;
        let before = self.follow(&names, &mut manifest, is_later)?;
        manifest.revisions = RevisionRecord::read(snapshot);
        let copy = snapshot
            .try_clone()
            .map_err(|error| BackupError::file("write", self.store.place(), error))?;
        let new = manifest.clone();
        let is_encrypted = !recipients.is_empty();
        let deciding = std::thread::spawn(move || record::decide(copy, &new, before, is_encrypted));

        let size = manifest.size;
        let mut stored =
            self.create_snapshot(&names, &mut manifest, name_of(is_encrypted), |file| {
                let activity = Activity::start("storing the backup", size);
                snapshot.rewind()?;
                pack_and_encrypt(&mut activity.watch(&mut *snapshot), &recipients, file)
            })?;
        let decided = deciding.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        manifest.set_history(decided);
        stored.recipients.clone_from(&self.keys.recipients);
        self.complete(&names, manifest, stored, signing_key.as_ref())
    }

    fn signing_key_for(&self, manifest: &Manifest) -> Result<Option<PrivateKey>, BackupError> {
        let taken_at = manifest.taken_at().unwrap_or_else(Timestamp::now);
        signing_key(&self.keys, taken_at)
    }

    /// Gives a new manifest its place after the others, and returns the backup that it follows.
    fn follow(
        &self,
        names: &Names,
        manifest: &mut Manifest,
        is_later: impl Fn(&Manifest) -> bool,
    ) -> Result<Option<Predecessor>, BackupError> {
        let mut listing = self.recent(names, Purpose::Adding)?;
        self.check_protection(&listing)?;
        manifest.previous = listing.chain.ends();
        for backups in [&mut listing.backups, &mut listing.others] {
            backups.retain(|other| !is_later(&other.manifest));
        }
        let newest = listing.backups.first().map(|b| b.manifest.position());
        let mut before = listing.predecessor(manifest);
        before.iter_mut().for_each(|before| before.lost.retain(|id| names.all().contains(id)));
        let newest = newest.max(before.as_ref().map(|before| before.manifest.position()));
        let ahead = newest.filter(|newest| *newest >= manifest.position());
        manifest.sorts_at = ahead.map(|newest| newest.saturating_add(1));
        Ok(before)
    }

    /// Writes a backup's snapshot. If its name is taken, the manifest gets a later time.
    fn create_snapshot<T>(
        &self,
        names: &Names,
        manifest: &mut Manifest,
        file: &str,
        mut write: impl FnMut(&mut dyn Write) -> io::Result<T>,
    ) -> Result<T, BackupError> {
        // An earlier backup with this name may have another file, if only one of them is encrypted.
        while names.all().contains(&manifest.id()) && manifest.taken_at().is_some() {
            manifest.take_next_second();
        }
        // Another machine may save one of the same revision in the same second.
        let mut names_taken = 0;
        loop {
            let name = format!("{}/{file}", manifest.id());
            match self.store.create(&name, &self.keys, &mut write) {
                Err(error) if error.is_taken() && names_taken < NAMES_TO_TRY => {
                    names_taken += 1;
                    manifest.take_next_second();
                }
                result => return result,
            }
        }
    }

    /// Writes the manifest of a snapshot that was just stored.
    fn complete(
        &self,
        names: &Names,
        mut manifest: Manifest,
        stored: StoredFile,
        signing_key: Option<&PrivateKey>,
    ) -> Result<Backup, BackupError> {
        let id = manifest.id();
        let name = format!("{id}/{}", stored.name());
        manifest.stored = Some(stored.clone());
        if let Some(marker) = names.new_marker(&manifest) {
            self.add_marker(&marker)?;
        }
        let link = self.add_manifest(&id, &manifest, signing_key, Some(&name))?;
        self.keys.memory.add_prefix(&self.store, &id);
        Ok(Backup { path: self.store.path(&name), id, manifest, stored, signer: None, link })
    }

    fn add_marker(&self, marker: &str) -> Result<(), BackupError> {
        self.store.create(marker, &self.keys, |file| file.write_all(b"\n"))?;
        let prefix = marker.split('/').next().unwrap_or_default();
        self.keys.memory.add_prefix(&self.store, prefix);
        Ok(())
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
        let name = format!("{id}/{MANIFEST}");
        let signature_name = format!("{id}/{SIGNATURE}");
        let create = |name: &str, text: &[u8]| {
            self.store.create(name, &self.keys, |file| file.write_all(text))
        };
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

    pub(crate) fn remove(&self, pruned: &Pruned, chain: &Chain) -> Result<(), BackupError> {
        for file in &pruned.leftovers {
            self.store.remove_path(file)?;
        }
        let going = pruned.removed.iter().map(|backup| backup.link.clone());
        self.record_removal(chain, &going.collect())?;
        let names = self.names()?;
        for backup in &pruned.removed {
            // Without its manifest, it doesn't exist.
            self.remove_manifest(&backup.id)?;
            self.store.remove_path(&backup.path)?;
            self.remove_if_present(&format!("{}/{CLAIM}", backup.id))?;
            if let Some(marker) = names.marker(&backup.manifest) {
                self.store.remove(&marker)?;
            }
        }
        Ok(())
    }

    /// Records that a missing backup is gone for good, so that it's no longer reported.
    ///
    /// # Errors
    /// If it isn't missing, or the record can't be signed or written.
    pub fn forget(&self, id: &str) -> Result<(), BackupError> {
        let chain = self.list()?.chain;
        let gone: BTreeSet<_> = chain.missing().filter(|link| link.id == id).cloned().collect();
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
            && let Some(key) = signing_key(&self.keys, Timestamp::now())?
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
        self.remove_if_present(&format!("{id}/{SIGNATURE}"))
    }

    /// A bucket with versions would store a marker for an object that never existed.
    fn remove_if_present(&self, name: &str) -> Result<(), BackupError> {
        match self.store.size(name)? {
            Some(_) => self.store.remove(name),
            None => Ok(()),
        }
    }
}

/// Says whether another backup was taken between this one and now.
fn taken_since(manifest: &Manifest) -> impl Fn(&Manifest) -> bool + use<> {
    let since = manifest.position() + 1..=Timestamp::now().as_second();
    move |other| {
        let taken_s = other.taken_at().map(Timestamp::as_second);
        taken_s.is_some_and(|taken_s| since.contains(&taken_s))
    }
}

/// Writes a snapshot as a store keeps it. Without recipients, it's only compressed.
pub(crate) fn pack_and_encrypt(
    snapshot: &mut impl Read,
    recipients: &Recipients,
    file: &mut dyn Write,
) -> io::Result<StoredFile> {
    let mut file = HashingWriter::new(file);
    if recipients.is_empty() {
        pack(snapshot, &mut file)?;
    } else {
        let mut encrypted = encrypt(recipients, &mut file)?;
        pack(snapshot, &mut encrypted)?;
        encrypted.finish()?;
    }
    Ok(file.finish())
}
