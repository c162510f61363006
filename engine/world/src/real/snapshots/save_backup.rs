//! Saves a member's snapshot on the control host, and moves a held backup into its store.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use runbook_backups::{
    Backup, BackupError, BackupKeys, HeldBackup, Manifest, RunBackup, SealedSecrets,
};
use runbook_model::action::{Action, Outcome};
use runbook_model::host::MemberSpec;
use runbook_model::key_coverage::PlannedKeys;
use runbook_run::world::Progress;
use runbook_snapshot::{InvalidSha256, VerifyError, parse_sha256};
use tokio::task::spawn_blocking;
use tokio::time::timeout_at;

use super::snapshot::{UnpackedSnapshots, with_help};
use crate::etcd::{
    CollectedKeys, Destination, SaveError, SavedSnapshot, Shortcuts, save_from_disk,
};
use crate::real::apply::control_host::{SNAPSHOT_IDLE_LIMIT, failed};
use crate::real::apply::orders::OrderExecutor;
use crate::real::disk::replay::Recovery;
use crate::real::disk::replayer::Replayer;

const TAKE_ANOTHER: &str = "take a new backup with `backup.etcdrb`";

#[derive(Debug, thiserror::Error)]
enum StoreError {
    #[error("{}", with_help(.0))]
    Store(#[from] BackupError),
    #[error(transparent)]
    Corrupt(#[from] VerifyError),
    #[error(transparent)]
    Manifest(#[from] InvalidSha256),
}

impl OrderExecutor<'_> {
    /// A snapshot that this run has already saved is reused; an incomplete one is taken again.
    pub(crate) async fn save_snapshot(&self, action: &Action) -> Outcome {
        let Action::SaveSnapshot {
            member,
            dest,
            from_disk_with,
            onto,
            secrets,
            keys: planned,
            purpose,
            faults,
            is_held,
        } = action
        else {
            return failed("this action saves no snapshot".to_owned());
        };
        let world = self.world;
        let Some(spec) = world.specs.get(member) else {
            return failed(format!("`{member}` has no etcd member"));
        };
        let path = Path::new(dest);
        let keys = &world.state.settings.backup_keys;
        let held = is_held.then(|| HeldBackup::at(path, keys)).flatten();

        let mut source = world.source_cluster(spec);
        source.purpose = *purpose;
        let mut faults = with_ignored_settings(faults, path, keys);
        let collecting = world.collect_secrets(spec, secrets.as_ref(), planned, &mut faults);
        let (files, mut collected) = Box::pin(collecting).await;
        if !files.is_empty() {
            match SealedSecrets::seal(&files, path, keys) {
                Ok(sealed) => source.secrets = Some(sealed),
                Err(error) if *is_held => {
                    faults.push(format!("the backup lacks its secrets: {}", with_help(&error)));
                    collected = CollectedKeys::default();
                }
                Err(error) => return failed(with_help(&error)),
            }
        }
        source.keys = Some(collected);
        let destination = Destination {
            path,
            source: &source,
            run: &self.order.run,
            keys,
            replace: false,
            idle: SNAPSHOT_IDLE_LIMIT,
            held: held.as_ref(),
        };
        let saving = async {
            let Some(etcd) = from_disk_with else {
                return self.save_from_member(spec, destination).await;
            };
            let recovered = Box::pin(world.recover(Recovery {
                spec,
                etcd: Replayer::Member(etcd),
                onto: onto.as_ref(),
                run: &self.order.run,
                limit: Duration::from_millis(self.order.timeout_ms),
            }));
            let recovered = async { recovered.await.map_err(|error| error.to_string()) };
            save_from_disk(spec, destination, recovered).await
        };
        let saved = match self.deadline.within(saving).await {
            Some(Ok(saved)) => saved,
            Some(Err(error)) => return failed(format!("{error}: {}", error.help())),
            None => return failed(self.time_limit_text()),
        };

        let outcome = self.note_saved(destination, &saved);
        faults.extend(self.report_gaps(&saved.manifest, planned));
        if purpose.is_routine() {
            return Box::pin(report_faults(path, saved, faults)).await.map_or(outcome, failed);
        }
        // A safety backup must not stop its run, which may be the cure.
        faults.extend(saved.manifest.describe_losses(None));
        faults.into_iter().for_each(|fault| self.warn(fault));
        outcome
    }

    /// Warns about the missing keys that the plan couldn't know of, and returns the ones that are faults.
    fn report_gaps(&self, manifest: &Manifest, planned: &PlannedKeys) -> Vec<String> {
        let announced = planned.coverage.gaps();
        let mut faults = Vec::new();
        for gap in manifest.recorded_coverage().gaps() {
            if gap.is_fault {
                faults.push(gap.describe("the backup"));
            } else if !announced.contains(&gap) {
                self.warn(gap.describe("the backup"));
            }
        }
        faults
    }

    async fn save_from_member(
        &self,
        spec: &MemberSpec,
        destination: Destination<'_>,
    ) -> Result<SavedSnapshot, SaveError> {
        let shortcuts = Shortcuts {
            on_disk: Box::pin(self.world.known_database(spec)).await,
            file: self.world.member_file(spec),
            quota: self.world.state.seen_members.quota(&spec.host),
            ..Shortcuts::default()
        };
        let mut report = self.world.stream_meter(&spec.host);
        let members = &self.world.members;
        members.save_with(spec, destination, shortcuts, &mut report).await
    }

    fn note_saved(&self, destination: Destination<'_>, saved: &SavedSnapshot) -> Outcome {
        if let Some(why) = &saved.not_held {
            self.warn(format!("the backup went to its store at once: {why}"));
        }
        let snapshots = &self.world.state.snapshots;
        match destination.held {
            Some(_) => snapshots.note_copy(destination.path, saved),
            None => snapshots.note_saved(destination.path, saved),
        }
        // A held backup still has to be stored, also if the run is rolled back.
        Outcome::Done { changed: saved.changed || destination.held.is_some() }
    }

    /// Never fails: the cluster is more important than this backup.
    pub(crate) async fn store_backup(&self, dest: &str) -> Outcome {
        let state = Arc::clone(&self.world.state);
        let path = Path::new(dest).to_owned();
        let held = HeldBackup::at(&path, &state.settings.backup_keys);
        let Some((manifest, held)) = held.as_ref().and_then(HeldBackup::manifest).zip(held.clone())
        else {
            return self.without_held_file(dest, held.as_ref()).await;
        };
        let file = held.file().display().to_string();
        let own = held.clone();
        let storing = spawn_blocking(move || {
            let keys = state.settings.backup_keys.without_asking();
            store(&own, &path, manifest, &state.snapshots, &keys)
        });
        let why = match timeout_at(self.deadline.at(), storing).await {
            Ok(Ok(Ok(backup))) => {
                for loss in backup.manifest.describe_losses(None) {
                    self.warn(loss);
                }
                return Outcome::Done { changed: true };
            }
            Ok(Ok(Err(StoreError::Corrupt(error @ VerifyError::Rejected { .. })))) => {
                self.warn(format!(
                    "the backup wasn't stored, because {file} on the control node is corrupt: {error}; {TAKE_ANOTHER}, and then delete that file"
                ));
                return Outcome::Done { changed: false };
            }
            Ok(Ok(Err(error))) => error.to_string(),
            Ok(Err(error)) => error.to_string(),
            Err(_) => self.time_limit_text(),
        };
        self.warn(format!("the backup wasn't stored: {why}"));
        self.leave_for_next_backup(held).await;
        Outcome::Done { changed: false }
    }

    /// The run no longer reads the snapshot, so it needn't stay readable.
    async fn leave_for_next_backup(&self, held: HeldBackup) {
        let keys = self.world.state.settings.backup_keys.clone();
        let own = held.clone();
        if let Ok(Err(error)) = spawn_blocking(move || own.seal(&keys)).await {
            self.warn(format!("the snapshot stays unencrypted: {error}"));
        }
        self.warn(format!(
            "the snapshot is in {} on the control node; the next backup moves it into the store",
            held.file().display()
        ));
    }

    /// An earlier attempt may have stored the backup, or another control node may hold it. An undo
    /// also follows a save that never ended.
    async fn without_held_file(&self, dest: &str, held: Option<&HeldBackup>) -> Outcome {
        if let Some(Err(error)) = held.map(HeldBackup::remove) {
            self.warn(with_help(&error));
        }
        if self.order.undo {
            return Outcome::Done { changed: false };
        }
        let keys = self.world.state.settings.backup_keys.clone();
        let path = Path::new(dest).to_owned();
        let is_stored = spawn_blocking(move || match RunBackup::parse(&path) {
            Some(pending) => pending.find(&keys).is_ok(),
            None => Manifest::of(&path, &keys).is_some_and(|found| found.stored.is_some()),
        });
        if !matches!(timeout_at(self.deadline.at(), is_stored).await, Ok(Ok(true))) {
            self.warn(format!(
                "this control node doesn't have the run's snapshot, so it stores no backup: {TAKE_ANOTHER}. The control node that saved the snapshot may still have it in `held` in its state directory"
            ));
        }
        Outcome::Done { changed: false }
    }

    fn time_limit_text(&self) -> String {
        let seconds = self.order.timeout_ms.div_ceil(1000);
        format!("it exceeded its time limit of {seconds} s")
    }

    fn warn(&self, text: String) {
        drop(self.progress.send(Progress::Warning(text)));
    }
}

/// The plan's `faults`, and those of the store's settings. A file of its own doesn't use those.
fn with_ignored_settings(faults: &[String], path: &Path, keys: &BackupKeys) -> Vec<String> {
    let mut faults = faults.to_vec();
    if RunBackup::parse(path).is_some() {
        faults.extend(keys.ignored_settings());
    }
    faults
}

/// Why a routine backup fails although it was saved. A resumed run finds its backup in the store, so
/// it continues past a loss that it has already reported.
async fn report_faults(
    path: &Path,
    saved: SavedSnapshot,
    mut faults: Vec<String>,
) -> Option<String> {
    let name = match RunBackup::parse(path) {
        Some(_) => saved.manifest.id(),
        None => path.display().to_string(),
    };
    if let Some(backups) = saved.added_to {
        let known = faults.clone();
        let reading = spawn_blocking(move || {
            let losses = backups.new_losses(&saved.manifest);
            if !losses.is_empty() || !known.is_empty() {
                // The run's failure is the one to report.
                let _ = backups.note_bad_backup(&saved.manifest);
            }
            losses
        });
        let unknown = |_| vec!["it couldn't be compared with the earlier backups".to_owned()];
        faults.extend(reading.await.unwrap_or_else(unknown));
    }
    (!faults.is_empty())
        .then(|| format!("the backup {name} was saved, but {}", faults.join("; also, ")))
}

/// `path` is the backup's name in the plan. A process that has saved it needn't verify it again.
fn store(
    held: &HeldBackup,
    path: &Path,
    manifest: Manifest,
    snapshots: &UnpackedSnapshots,
    keys: &BackupKeys,
) -> Result<Backup, StoreError> {
    if held.is_sealed() {
        return Ok(held.store_later(manifest, keys)?);
    }
    let sha256 = parse_sha256(&manifest.sha256)?;
    let plain = snapshots.open(path, keys)?;
    let verified = snapshots.verified.verify(&plain, Some(&sha256))?;
    Ok(held.store(&verified, manifest, keys)?)
}
