//! Puts a verified snapshot into its file or its store, with its manifest.

use runbook_backups::{
    Backup, BackupError, BackupNotes, Backups, Cluster, Manifest, PlainSnapshot, RunBackup,
    TimelineRecord,
};
use runbook_model::facts::DataDirOrigin;
use runbook_model::host::MemberSpec;
use runbook_snapshot::{Allow, VerifiedSnapshot};

use super::part_file::PartFile;
use super::{Destination, SaveError, SavedSnapshot, run_blocking};

/// Gives a verified snapshot its place. `of_member` has the fields that only the member knows.
pub(super) async fn store(
    backups: Option<Backups>,
    part: PartFile,
    snapshot: VerifiedSnapshot,
    spec: &MemberSpec,
    destination: Destination<'_>,
    of_member: Manifest,
) -> Result<SavedSnapshot, SaveError> {
    let (database, source) = (snapshot.database(), destination.source);
    let cluster_id = u64::from_str_radix(&of_member.cluster_id, 16).unwrap_or(0);
    let is_own = |receipt: &DataDirOrigin| receipt.is_of(cluster_id, database.current_revision());
    // A member that was left out of a rebuild may still run, with the old history.
    let is_member = |name: &String| {
        *name == spec.name || database.members.iter().any(|member| member.name == *name)
    };
    let starts = source.starts.iter().filter(|(name, _)| is_member(name));
    let unbroken_since = starts.map(|(_, start)| *start).min();
    let manifest = Manifest {
        cas: source.cas.clone(),
        secrets: source.secrets.clone(),
        // A store finds each backup of a run by this name.
        run: RunBackup::parse(destination.path)
            .map_or_else(|| destination.run.to_owned(), |pending| pending.run),
        cluster: source.name_of(spec),
        hosts: source.hosts.clone(),
        inventory: source.inventory.clone(),
        machines: source.machines.clone(),
        had_v2_keys: source.has_v2_keys,
        timeline: backups.as_ref().map(|_| TimelineRecord {
            restored_from: source
                .receipts
                .iter()
                .find(|receipt| is_own(receipt))
                .map(|receipt| receipt.snapshot_sha256.clone()),
            ..TimelineRecord::default()
        }),
        notes: backups.as_ref().map(|_| BackupNotes {
            purpose: source.purpose,
            name: spec.cluster.clone(),
            keep: destination.keys.keep.clone(),
            unbroken_since,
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
    .with_format();
    let (manifest, copy) = match backups {
        Some(backups) => (
            add_to_store(backups, &part, manifest).await?,
            part.into_fetched(),
        ),
        None => {
            part.finish(destination.path, destination.replace, &manifest)?;
            (manifest, None)
        }
    };
    Ok(SavedSnapshot {
        manifest,
        snapshot,
        changed: true,
        copy,
    })
}

/// Refuses a store that another cluster uses before anything is written to it. None if the
/// destination is a file.
pub(super) async fn open_store(
    spec: &MemberSpec,
    destination: Destination<'_>,
) -> Result<Option<Backups>, SaveError> {
    let Some(of_run) = RunBackup::parse(destination.path) else {
        return Ok(None);
    };
    let cluster = Cluster {
        name: destination.source.name_of(spec),
        hosts: destination.source.hosts.clone(),
        inventory: destination.source.inventory.clone(),
    };
    let backups = Backups::new(of_run.store, cluster, destination.keys.clone());
    let open = move || {
        backups.prepare()?;
        Ok(Some(backups))
    };
    run_blocking(destination.path, open).await?
}

/// Compressing takes a while, so it's done outside the async threads.
async fn add_to_store(
    backups: Backups,
    part: &PartFile,
    manifest: Manifest,
) -> Result<Manifest, SaveError> {
    let mut file = part.file().map_err(|source| part.error("read", source))?;
    let path = part.path();
    let adding = run_blocking(&path, move || backups.add(&mut file, manifest));
    Ok(adding.await??.manifest)
}

/// Returns what this run has already saved, if it's still intact. Other files are kept.
pub(super) async fn reuse_existing(
    destination: Destination<'_>,
) -> Result<Option<SavedSnapshot>, SaveError> {
    let path = destination.path.to_owned();
    let exists = || SaveError::Exists {
        path: destination.path.to_owned(),
    };
    let manifest = match RunBackup::parse(&path) {
        Some(of_run) => match find(of_run, destination).await? {
            Ok(backup) => backup.manifest,
            Err(BackupError::NotFound { .. }) => return Ok(None),
            Err(error) => return Err(error.into()),
        },
        None if path.exists() && !destination.replace => Manifest::load(&path)
            .filter(|manifest| manifest.run == destination.run)
            .ok_or_else(exists)?,
        None => return Ok(None),
    };
    let sha256 = runbook_snapshot::parse_sha256(&manifest.sha256).map_err(|_| exists())?;
    let keys = destination.keys.clone();
    let verified = run_blocking(destination.path, move || {
        let plain = PlainSnapshot::open(&path, &keys)?;
        Ok(plain.verify(Some(&sha256), Allow::default()).ok())
    });
    let snapshot = match verified.await? {
        Ok(verified) => verified.ok_or_else(exists)?,
        // Without the private key, another one is saved.
        Err(BackupError::Encrypted(_)) => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok(Some(SavedSnapshot {
        manifest,
        snapshot,
        changed: false,
        copy: None,
    }))
}

async fn find(
    of_run: RunBackup,
    destination: Destination<'_>,
) -> Result<Result<Backup, BackupError>, SaveError> {
    let keys = destination.keys.clone();
    run_blocking(destination.path, move || of_run.find_recent(&keys)).await
}
