//! Finds the files of this machine that the rest of a run needs.
//!
//! A missing file would fail a step, and that may start a rollback, so everything is found first. A
//! plan from the hosts could name any path. Its certificates come from the current inventory, and
//! its other files are only used if they have the planned SHA-256.
//!
//! A plan refers to files by their paths on the original control node. Those paths are only
//! replaced in memory, so the stored plan never changes. `released.sha256` has the digests of all
//! releases' shipped runbooks, so that a newer binary recognizes them in a plan.
//! `tests/releases/make` writes that file.

mod certificates;
mod room;
mod sources;
mod uses;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use runbook_backups::{Backups, HeldBackup, RunBackup, TemporaryFile};
use runbook_model::action::Action;
use runbook_model::advice::command::ROLLBACK;
use runbook_model::facts::sha256;
use runbook_model::host::Install;
use runbook_model::plan::Plan;
use runbook_model::snapshot_name::{EarlierRevision, SnapshotName};
use runbook_plan::{Files as _, local_paths, move_paths};
use runbook_report::text::escape;
use runbook_run::RunState;
use runbook_run::world::Observe as _;

use self::uses::FileUse;
use super::reconnect::Reconnection;
use crate::cluster::host_snapshots;
use crate::context::{Context, Failure, exit};
use crate::inputs::backups;
use crate::inputs::local_files::{LocalFiles, tails};
use crate::inputs::request::RunRequest;
use crate::inputs::stored_runs::runs_dir;

/// Files that were fetched from hosts. They are gone when this is dropped.
#[derive(Default)]
pub struct FetchedFiles(Vec<TemporaryFile>);

pub struct RunFiles<'a> {
    pub state: &'a RunState,
    pub hosts: &'a Reconnection,
    pub request: &'a RunRequest,
    /// The plan came from the hosts.
    pub is_adopted: bool,
    /// The run goes backward.
    pub is_undone: bool,
    pub context: &'a Context,
}

impl RunFiles<'_> {
    /// Makes the plan name the files of this machine, and checks that the run can use them.
    pub async fn find_all(&self, plan: &mut Plan) -> Result<FetchedFiles, Failure> {
        if self.is_adopted {
            plan.sources.iter().try_for_each(|s| self.check_source(s, plan))?;
        }
        let uses = self.uses(plan);
        let mut moves = BTreeMap::new();
        let mut fetched = FetchedFiles::default();
        for path in local_paths(plan) {
            let usage = uses.get(&path).cloned().unwrap_or_default();
            let found = match self.certificate_path(&path, &usage, plan)? {
                Some(found) => found,
                None => self.find(&path, &usage, plan, &mut fetched).await?,
            };
            moves.insert(path, found);
        }
        move_paths(plan, &moves).map_err(|e| Failure::with_message(exit::INTERNAL, e, None))?;
        plan.members.clone_from(&self.hosts.members);
        self.check_issued_certificates(plan)?;
        self.check_room_for_undo(plan).await?;
        Ok(fetched)
    }

    fn or_roll_back(&self) -> String {
        if self.is_undone || self.state.points_of_no_return > 0 {
            return String::new();
        }
        format!("; or undo the run with {ROLLBACK}")
    }

    async fn find(
        &self,
        path: &str,
        usage: &FileUse,
        plan: &Plan,
        fetched: &mut FetchedFiles,
    ) -> Result<String, Failure> {
        let is_read = usage.is_needed && !usage.is_saved_later;
        let name = SnapshotName::from(path);
        let is_on_host = is_read && name.on_host().is_some();
        if is_on_host && (!self.is_adopted || usage.sha256.is_some()) {
            let Reconnection { world, inventory, group, connection, .. } = self.hosts;
            // If that host or its file is gone, the run's uploads may still be there.
            let found = host_snapshots::fetch(
                &name,
                world.backup_keys(),
                inventory,
                group,
                connection,
                self.context,
            )
            .await;
            if found.is_ok() && self.has_content(path, usage).await {
                return Ok(path.to_owned());
            }
        }
        let is_as_planned = async || match usage.is_snapshot {
            true => self.has_content(path, usage).await,
            false => Path::new(path).exists(),
        };
        if !self.is_adopted && (!is_read || is_as_planned().await) {
            return Ok(path.to_owned());
        }
        if !is_read {
            return self.new_path(path, usage, plan);
        }
        for candidate in self.candidates(path, usage, plan) {
            if self.has_content(&candidate, usage).await {
                return Ok(candidate);
            }
        }
        for (host, on_host) in &usage.on_hosts {
            let Ok(file) = self.hosts.world.fetch_upload(host, on_host).await else {
                continue;
            };
            let candidate = file.path().display().to_string();
            // Its path is used again only once the file is closed.
            fetched.0.push(file);
            if self.has_content(&candidate, usage).await {
                self.context.inform(format!(
                    "using {} on {host} in place of {}",
                    escape(on_host),
                    escape(path)
                ));
                return Ok(self.mend_held(path, usage, candidate).await);
            }
        }
        let digest = usage.sha256.as_ref().map(|hex| format!(" with the SHA-256 {hex}"));
        let place = match usage.is_snapshot {
            true => {
                "copy the backup into this inventory's store and set `backup_identity` if it is encrypted, or copy the snapshot into the current directory"
            }
            false => "copy it into the current directory",
        };
        Err(Failure::input(
            escape(&format!(
                "the run needs `{path}`{}, and neither this control node nor the hosts have a usable copy",
                digest.unwrap_or_default()
            )),
            format!("{place}{}. Nothing was changed", self.or_roll_back()),
        ))
    }

    /// A power cut may tear a held backup. With the host's copy in its place, the run can still store
    /// it. Returns the path to use.
    async fn mend_held(&self, path: &str, usage: &FileUse, copy: String) -> String {
        let held = HeldBackup::find(Path::new(path), self.hosts.world.backup_keys());
        let Some((manifest, held)) = held.as_ref().and_then(HeldBackup::manifest).zip(held) else {
            return copy;
        };
        let planned = FileUse { sha256: Some(manifest.sha256.clone()), ..usage.clone() };
        let is_mended = !self.is_adopted
            && held.write(Path::new(&copy), &manifest).is_ok()
            && self.has_content(path, &planned).await;
        if is_mended { path.to_owned() } else { copy }
    }

    /// Where a run from another machine saves a snapshot. Paths that it won't use end up here, too.
    fn new_path(&self, path: &str, usage: &FileUse, plan: &Plan) -> Result<String, Failure> {
        if usage.is_saved_later
            && let Some(pending) = RunBackup::parse(Path::new(path))
            && let Some(backups) = self.backups()?
        {
            let here = if is_held(path, plan) {
                RunBackup { store: backups.store().clone(), ..pending }
            } else {
                backups.new_backup(&pending.run)?
            };
            return Ok(here.path().display().to_string());
        }
        let journal = runs_dir(self.context).path(&plan.run);
        let name = Path::new(path).file_name().unwrap_or_default();
        let mut name = format!("file-{}", name.display());
        if plan
            .actions()
            .any(|planned| matches!(&planned.action, Action::Download { dest, .. } if dest == path))
        {
            // The files of different hosts may differ only in their directories.
            name += &format!(".{:.8}", sha256(path.as_bytes()));
        }
        let here = journal.map_err(|e| Failure::journal(&e))?.with_file_name(name);
        if usage.is_saved_later {
            self.context.inform(format!(
                "{} is saved as {}",
                escape(path),
                escape(&here.display().to_string())
            ));
        }
        Ok(here.display().to_string())
    }

    fn backups(&self) -> Result<Option<Backups>, Failure> {
        let Reconnection { sources, inventory, group, .. } = self.hosts;
        let found = backups::of_group(
            sources,
            inventory,
            group,
            &self.request.hosts.connection,
            self.context,
        )?;
        Ok(found.map(|(backups, _)| backups))
    }

    /// A store that can't be read offers none; the hosts may still have the file.
    fn candidates(&self, path: &str, usage: &FileUse, plan: &Plan) -> Vec<String> {
        if let Some(earlier) = SnapshotName::from(path).earlier() {
            return self.candidates_to_cut(earlier);
        }
        let mut candidates = Vec::new();
        if HeldBackup::find(Path::new(path), self.hosts.world.backup_keys()).is_some() {
            let held = FileUse { is_saved_later: true, ..FileUse::default() };
            candidates.extend(self.new_path(path, &held, plan).map(PathBuf::from));
        }
        let backups = usage.is_snapshot.then(|| self.backups().ok()?).flatten();
        let pending = RunBackup::parse(Path::new(path));
        let is_same = |backup: &runbook_backups::Backup| match &usage.sha256 {
            Some(sha256) => backup.manifest.sha256 == *sha256,
            None => pending.as_ref().is_some_and(|p| p.run == backup.manifest.run),
        };
        let backups = backups.filter(|backups| {
            // The hosts have a held backup, too, so it's no use waiting for its store.
            !is_held(path, plan) || backups.promptly(Backups::list_recent).is_ok()
        });
        if let Some(backups) = backups {
            let recent =
                backups.list_recent().ok().filter(|recent| recent.backups.iter().any(is_same));
            let listing = recent.or_else(|| backups.list().ok()).unwrap_or_default();
            let same = listing.backups.into_iter().filter(is_same);
            candidates.extend(same.map(|backup| backup.path));
        }
        // A snapshot that the run has saved itself has no planned digest, but checks itself.
        if usage.sha256.is_some() || usage.is_snapshot && !usage.is_uploaded {
            candidates.extend(self.files_named_like(path));
        }
        if self.is_adopted
            && let Ok(saved_here) = self.new_path(path, &FileUse::default(), plan)
        {
            candidates.extend(Some(PathBuf::from(saved_here)).filter(|path| path.is_file()));
        }
        let candidates = candidates.iter();
        candidates.map(|path| path.display().to_string()).collect()
    }

    /// The plan only has the digest of the cut, so the original is looked for by its name.
    fn candidates_to_cut(&self, earlier: EarlierRevision<'_>) -> Vec<String> {
        let mut originals = self.files_named_like(earlier.snapshot);
        if let Ok(Some(backups)) = self.backups() {
            let all = backups.list().unwrap_or_default().backups.into_iter();
            let same = all.filter(|backup| earlier.snapshot.contains(&backup.id));
            originals.extend(same.map(|backup| backup.path));
        }
        let cut = |original: &PathBuf| {
            let snapshot = &original.display().to_string();
            EarlierRevision { snapshot, ..earlier }.to_string()
        };
        originals.iter().map(cut).collect()
    }

    /// Files, directories and archived files whose paths end like this one,
    /// in the places that belong to the current checkout.
    fn files_named_like(&self, path: &str) -> Vec<PathBuf> {
        let mut roots = vec![PathBuf::from("."), PathBuf::from("..")];
        roots.extend(self.context.environment.runbook_path.clone());
        for source in self.hosts.inventory.sources() {
            roots.extend(source.ancestors().skip(1).take(2).map(Path::to_owned));
        }
        for spec in self.hosts.members.values() {
            if let Install::Archive { path, .. } = &spec.install {
                roots.extend(Path::new(path).ancestors().take(2).map(Path::to_owned));
            }
        }
        let ends: Vec<_> = tails(Path::new(path)).collect();
        let paths = roots.iter().flat_map(|root| ends.iter().map(|end| root.join(end)));
        let files = paths.filter(|path| path.is_dir() || path.ancestors().any(Path::is_file));
        files.filter_map(|path| std::path::absolute(path).ok()).collect()
    }

    async fn has_content(&self, path: &str, usage: &FileUse) -> bool {
        let sha256 = usage.sha256.as_deref();
        match usage.is_snapshot {
            true => self.hosts.world.snapshot(&path.into(), sha256).await.refused.is_empty(),
            false => sha256.is_some_and(|hex| {
                LocalFiles::default().digest(path).is_ok_and(|d| d.sha256 == hex)
            }),
        }
    }
}

/// Whether the run keeps this backup on its control node until the cluster serves.
fn is_held(path: &str, plan: &Plan) -> bool {
    let mut actions = plan.actions().map(|planned| &planned.action);
    actions.any(|action| matches!(action, Action::StoreBackup { dest } if dest == path))
}
