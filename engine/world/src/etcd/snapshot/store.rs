//! Puts a verified snapshot into its file or its store, with its manifest.

use runbook_backups::{
    Backup, BackupError, BackupNotes, Backups, Cluster, HeldBackup, Manifest, PlainSnapshot,
    RunBackup, SecretKindsRecord, TimelineRecord, key_places,
};
use runbook_model::facts::DataDirOrigin;
use runbook_model::format::Format;
use runbook_model::host::MemberSpec;
use runbook_model::key_coverage::BackupMaker;
use runbook_snapshot::{Allow, VerifiedSnapshot};

use super::part_file::PartFile;
use super::{Destination, SaveError, SavedSnapshot, run_blocking};

/// Where a snapshot goes.
pub(super) enum Place<'a> {
    File,
    Store(Box<Backups>),
    Held(&'a HeldBackup),
}

impl<'a> Place<'a> {
    /// A backup that is held doesn't touch its store.
    pub(super) async fn open(
        spec: &MemberSpec,
        destination: Destination<'a>,
    ) -> Result<Self, SaveError> {
        match (destination.held, RunBackup::parse(destination.path)) {
            (Some(held), _) => Ok(Self::Held(held)),
            (None, Some(pending)) => {
                let backups = open_store(pending, spec, destination).await?;
                Ok(Self::Store(Box::new(backups)))
            }
            (None, None) => Ok(Self::File),
        }
    }
}

/// Gives a verified snapshot its place. `of_member` has the fields that only the member knows.
pub(super) async fn store(
    place: Place<'_>,
    part: PartFile,
    snapshot: VerifiedSnapshot,
    spec: &MemberSpec,
    destination: Destination<'_>,
    of_member: Manifest,
) -> Result<SavedSnapshot, SaveError> {
    let mut manifest = describe(&snapshot, spec, destination, of_member);
    let mut not_held = None;
    let backups = match place {
        Place::File => {
            part.finish(destination.path, destination.replace, &manifest)?;
            return Ok(SavedSnapshot {
                manifest,
                snapshot,
                changed: true,
                copy: None,
                not_held,
                added_to: None,
            });
        }
        Place::Store(backups) => Some(*backups),
        Place::Held(held) => match hold(held, &part, &manifest).await? {
            Ok(()) => None,
            // A full home directory must not end a recovery whose store works.
            Err(error) => {
                not_held = Some(error.to_string());
                let opened = open_store(held.pending().clone(), spec, destination).await;
                Some(opened.map_err(|_| error)?)
            }
        },
    };
    if let Some(backups) = &backups {
        manifest = add_to_store(backups.clone(), &part, &snapshot, manifest).await?;
    }
    Ok(SavedSnapshot {
        manifest,
        snapshot,
        changed: true,
        copy: part.into_fetched(),
        not_held,
        added_to: backups.map(Box::new),
    })
}

fn describe(
    snapshot: &VerifiedSnapshot,
    spec: &MemberSpec,
    destination: Destination<'_>,
    of_member: Manifest,
) -> Manifest {
    let database = snapshot.database();
    let source = destination.source;
    let cluster_id = u64::from_str_radix(&of_member.cluster_id, 16).unwrap_or(0);
    let is_own = |receipt: &DataDirOrigin| receipt.is_of(cluster_id, database.current_revision());
    // A member that was left out of a rebuild may still run, with the old history.
    let is_member = |name: &String| {
        *name == spec.name || database.members.iter().any(|member| member.name == *name)
    };
    let starts = source.starts.iter().filter(|(name, _)| is_member(name));
    let unbroken_since = starts.map(|(_, start)| *start).min();
    let pending = RunBackup::parse(destination.path);
    Manifest {
        format: Format::MANIFEST.newest,
        cas: source.cas.clone(),
        secrets: source.secrets.clone(),
        secret_kinds: describe_keys(snapshot, destination),
        // A store finds each backup of a run by this name.
        run: pending.as_ref().map_or(destination.run, |pending| &pending.run).to_owned(),
        cluster: source.name_of(spec),
        hosts: source.hosts.clone(),
        inventory: source.inventory.clone(),
        machines: source.machines.clone(),
        had_v2_keys: source.has_v2_keys,
        timeline: pending.as_ref().map(|_| TimelineRecord {
            restored_from: source
                .receipts
                .iter()
                .find(|receipt| is_own(receipt) && !receipt.snapshot_sha256.is_empty())
                .map(|receipt| receipt.snapshot_sha256.clone()),
            ..TimelineRecord::default()
        }),
        notes: pending.as_ref().map(|_| BackupNotes {
            purpose: source.purpose,
            name: spec.cluster.clone(),
            keep: destination.keys.keep.clone(),
            unbroken_since,
            compaction: source.compaction.clone(),
            ..BackupNotes::default()
        }),
        was_restored: source.receipts.iter().any(is_own),
        member: spec.name.clone(),
        sha256: snapshot.sha256().to_owned(),
        size: snapshot.report().size,
        revision: database.current_revision(),
        hash: format!("{:x}", database.hash),
        total_keys: database.total_key,
        auth_enabled: database.auth.enabled,
        ..of_member
    }
}

/// The values show encrypted Secrets even if no API server was found, or a CronJob predates them.
fn describe_keys(
    snapshot: &VerifiedSnapshot,
    destination: Destination<'_>,
) -> Option<SecretKindsRecord> {
    let mut found = destination.source.keys.clone().unwrap_or_default();
    let is_for_store = RunBackup::parse(destination.path).is_some();
    let maker = BackupMaker::new(is_for_store, destination.keys.node_job.is_some());
    let omission = destination.keys.secrets.secrets_key().omission(maker);
    found.coverage.add_needs(key_places(snapshot.database()), omission);
    SecretKindsRecord::new(found.kinds, found.coverage, found.has_external_etcd)
}

async fn hold(
    held: &HeldBackup,
    part: &PartFile,
    manifest: &Manifest,
) -> Result<Result<(), BackupError>, SaveError> {
    let held = held.clone();
    let manifest = manifest.clone();
    let path = part.path();
    run_blocking(&part.path(), move || held.write(&path, &manifest)).await
}

/// Refuses a store that another cluster uses before anything is written to it.
async fn open_store(
    of_run: RunBackup,
    spec: &MemberSpec,
    destination: Destination<'_>,
) -> Result<Backups, SaveError> {
    let cluster = Cluster {
        name: destination.source.name_of(spec),
        hosts: destination.source.hosts.clone(),
        inventory: destination.source.inventory.clone(),
    };
    let backups = Backups::new(of_run.store, cluster, destination.keys.clone());
    let open = move || {
        backups.prepare()?;
        Ok(backups)
    };
    run_blocking(destination.path, open).await?
}

/// Compressing takes a while, so it's done outside the async threads.
async fn add_to_store(
    backups: Backups,
    part: &PartFile,
    snapshot: &VerifiedSnapshot,
    manifest: Manifest,
) -> Result<Manifest, SaveError> {
    let mut file = part.file().map_err(|source| part.error("read", source))?;
    let path = part.path();
    let members = snapshot.database().members.clone();
    let adding = run_blocking(&path, move || match &backups.keys().node_job {
        Some(job) => job.add(&backups, &mut file, manifest, &members),
        None => backups.add(&mut file, manifest),
    });
    Ok(adding.await??.manifest)
}

/// Returns what this run has already saved, if it's still intact. Other files are kept.
pub(super) async fn reuse_existing(
    destination: Destination<'_>,
) -> Result<Option<SavedSnapshot>, SaveError> {
    let path = destination.path.to_owned();
    let exists = || SaveError::Exists { path: destination.path.to_owned() };
    let source = destination.source;
    let manifest = match (destination.held, RunBackup::parse(&path)) {
        (Some(held), _) => held.manifest(),
        // The earlier attempt may have failed for a secret that it lacked, and that can be read now.
        (None, Some(_)) if source.secrets.is_some() && source.purpose.is_routine() => None,
        (None, Some(of_run)) => match find(of_run, destination).await? {
            Ok(backup) => Some(backup.manifest),
            Err(BackupError::NotFound { .. }) => None,
            Err(error) => return Err(error.into()),
        },
        (None, None) if path.exists() && !destination.replace => {
            let own = Manifest::load(&path).filter(|manifest| manifest.run == destination.run);
            Some(own.ok_or_else(exists)?)
        }
        (None, None) => None,
    };
    let Some(manifest) = manifest else {
        return Ok(None);
    };
    let sha256 = runbook_snapshot::parse_sha256(&manifest.sha256).map_err(|_| exists())?;
    let keys = destination.keys.clone();
    let verified = run_blocking(destination.path, move || {
        let plain = PlainSnapshot::open(&path, &keys)?;
        Ok(plain.verify(Some(&sha256), Allow::default()).ok())
    });
    let snapshot = match verified.await? {
        Ok(Some(verified)) => verified,
        // The private file is this run's own, so it may be replaced.
        Ok(None) if destination.held.is_some() => return Ok(None),
        Ok(None) => return Err(exists()),
        // Without the private key, another one is saved.
        Err(BackupError::Encrypted(_)) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok(Some(SavedSnapshot {
        manifest,
        snapshot,
        changed: false,
        copy: None,
        not_held: None,
        added_to: None,
    }))
}

async fn find(
    of_run: RunBackup,
    destination: Destination<'_>,
) -> Result<Result<Backup, BackupError>, SaveError> {
    let keys = destination.keys.clone();
    run_blocking(destination.path, move || of_run.find_recent(&keys)).await
}
