//! The one path from a corrupt data directory to a snapshot, for `repair` and `snapshot salvage`.
//!
//! 1. Read the database's pages, and fill their gaps with pages of the sources.
//! 2. If gaps are left, look for a state from which the WAL leads to the end: the empty database, or an
//!    intact source.
//! 3. If the WAL breaks off too early for that, replay what it has, and use the result as a source.
//! 4. Replay the WAL onto the database that was chosen.
//! 5. If that was a source, check the result against the records that the corrupt database still has.
//!
//! Only etcd can replay a WAL, so a plan stops after step 2.
//!
//! In step 2, the empty database only works if the WAL goes back to the cluster's first write. In
//! step 5, the result must have every record that the corrupt database still shows, and reach its
//! revision. Otherwise, the source lacks writes: `snapshot salvage` starts again without it, and a
//! repair fails before it replaces any data.
//!
//! `salvage/` in `engine/snapshot` builds the database from the pages. There, `sources.rs` decides
//! which files may supply records, `replay_check.rs` is step 5, and `proofs.rs` gives the verdict.
//! `mark.rs` in that crate recognizes the files onto which no WAL may be replayed.
//!
//! A plan records what the salvage loses as text, and its run fails on a loss with any other text.
//! Rewording a message in `proofs.rs` therefore affects stored plans.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use runbook_backups::PlainSnapshot;
use runbook_model::data::{Donors, Salvaged};
use runbook_model::host::{HostName, MemberSpec};
use runbook_model::snapshot_name::SnapshotName;
use runbook_model::stored::StoredDatabase;
use runbook_snapshot::{Proof, RevisionRange, Salvage, SalvageError, Wal, WalFault};
use tokio::task::spawn_blocking;

use super::disk_error::DiskError;
use super::replay::{Base, Recovery};
use super::replayer::Replayer;
use super::salvage_steps::{SalvageInput, SalvagedDatabase, SourceFile};
use crate::etcd::DiskSnapshot;
use crate::real::world::RealWorld;

const REPLAY_LIMIT: Duration = Duration::from_secs(30 * 60);

/// A member's salvage, as far as a plan gets.
#[derive(Clone, Debug)]
pub(crate) struct MemberSalvage {
    pub base: SalvagedDatabase,
    offered: Donors,
    /// These alone give the same result.
    used: Donors,
    last_entry: Option<u64>,
}

impl MemberSalvage {
    /// What needs an override. No recovery from a disk promises the last writes: its plan says so.
    fn losses(&self) -> Vec<String> {
        let proofs = Proof::ALL.into_iter().filter(|proof| *proof != Proof::WalIntact);
        proofs.flat_map(|proof| self.base.report.lack_of(proof)).collect()
    }
}

impl From<MemberSalvage> for Salvaged {
    fn from(found: MemberSalvage) -> Self {
        let report = &found.base.report;
        Self {
            losses: found.losses(),
            saved: report.saved(),
            is_locked_out: report.is_auth_enabled && report.lacks_root,
            donors: found.used,
            database: found.base.database,
        }
    }
}

#[derive(Debug)]
pub struct SalvagedDirectory {
    pub snapshot: PlainSnapshot,
    pub report: Salvage,
    /// Why its WAL wasn't applied, or not to its end.
    pub log_problem: Option<String>,
}

struct Replayed {
    snapshot: DiskSnapshot,
    wal: Arc<Wal>,
    report: Salvage,
}

impl SalvageInput {
    async fn in_thread<T: Send + 'static>(
        &self,
        step: impl FnOnce(&Self) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, DiskError> {
        let input = self.clone();
        spawn_blocking(move || step(&input)).await?
    }
}

impl RealWorld {
    async fn fetch_input(&self, spec: &MemberSpec) -> Result<SalvageInput, DiskError> {
        Ok(SalvageInput {
            database: self.fetch_whole(spec).await?,
            wal: self.fetch_log(spec, 0).await?.wal,
            sources: Vec::new(),
            disables_auth: false,
        })
    }

    pub(crate) async fn salvage_member(
        &self,
        spec: &MemberSpec,
        offered: &Donors,
    ) -> Result<MemberSalvage, DiskError> {
        let mut input = self.fetch_input(spec).await?;
        let last_entry = input.wal.as_ref().map(|wal| wal.last_index);
        if let Some(fetched) = &input.database
            && let Some(known) = fetched.salvaged.lock().await.clone()
            && [&known.offered, &known.used].contains(&offered)
            && known.last_entry == last_entry
        {
            return Ok(known);
        }
        let mut used = self.add_donors(offered, &mut input).await;
        let base = input.in_thread(SalvageInput::best_base).await?.ok_or(SalvageError::Nothing)?;
        let mut is_used = (0..).map(|at| base.used.contains(&at));
        used.members.retain(|_| is_used.next() == Some(true));
        used.backups.retain(|_| is_used.next() == Some(true));
        let found = MemberSalvage { base, offered: offered.clone(), used, last_entry };
        if let Some(fetched) = &input.database {
            *fetched.salvaged.lock().await = Some(found.clone());
        }
        Ok(found)
    }

    /// Returns the donors that can be read. Without the others, the result only reports more losses.
    async fn add_donors(&self, offered: &Donors, input: &mut SalvageInput) -> Donors {
        let mut readable = Donors::default();
        for spec in offered.members.iter().filter_map(|host| self.specs.get(host)) {
            if let Ok(Some(fetched)) = self.fetch_whole(spec).await
                && let Ok(file) = fetched.file.reopen()
            {
                readable.members.push(spec.host.clone());
                input.sources.push(SourceFile::new(file, false));
            }
        }
        for path in &offered.backups {
            if let Some(source) = self.open_source(path).await {
                readable.backups.push(path.clone());
                input.sources.push(source);
            }
        }
        readable
    }

    /// A backup, or a file that the search has found on a host.
    async fn open_source(&self, path: &str) -> Option<SourceFile> {
        let name = SnapshotName::from(path);
        let open = || self.with_snapshot(path, |plain| File::open(plain).ok());
        let mut file = open().await;
        if let (None, Some(on_host)) = (&file, name.on_host()) {
            let keys = self.backup_keys().without_asking();
            let fetching =
                Arc::new(self.clone()).fetch_snapshot(HostName::new(&on_host.host), on_host, keys);
            file = File::open(fetching.await.ok()?.path()).ok();
        }
        Some(SourceFile::new(file?, name.on_host().is_none()))
    }

    /// Carries out a planned salvage. It may lose less than `accepted`, but nothing else.
    pub(crate) async fn recover_salvaged(
        &self,
        spec: &MemberSpec,
        donors: &Donors,
        accepted: &[String],
        job: Recovery<'_>,
    ) -> Result<(DiskSnapshot, Arc<Wal>), DiskError> {
        let found = self.salvage_member(spec, donors).await?;
        if let Some(other) = found.losses().into_iter().find(|loss| !accepted.contains(loss)) {
            return Err(DiskError::SalvageLosesMore(other));
        }
        let mut input = self.fetch_input(spec).await?;
        self.add_donors(&found.offered, &mut input).await;
        let used = found.used.members.iter().map(HostName::as_str);
        let used: Vec<_> = used.chain(found.used.backups.iter().map(String::as_str)).collect();
        let used = used.join(", ");
        let replayed = self.replay_salvage(spec, input, Some(found.base), &used, job);
        let replayed = Box::pin(replayed).await?;
        Ok((replayed.snapshot, replayed.wal))
    }

    /// Steps 3 to 5. `source_name` names `best` in an error, if that is a source.
    async fn replay_salvage(
        &self,
        spec: &MemberSpec,
        mut input: SalvageInput,
        mut best: Option<SalvagedDatabase>,
        source_name: &str,
        job: Recovery<'_>,
    ) -> Result<Replayed, DiskError> {
        let pages = best.as_ref().map(|found| found.report.clone());
        if pages.as_ref().is_none_or(Salvage::has_gaps) {
            if input.has_whole_history(pages.as_ref()) {
                let report = Salvage {
                    wal_fault: WalFault::find(input.wal.as_deref(), None),
                    unused_sources: pages.map(|pages| pages.unused_sources).unwrap_or_default(),
                    ..Salvage::default()
                };
                return self.replay_onto(spec, Base::empty(), report, job).await;
            }
            if let Some(source) = Box::pin(self.replay_as_source(spec, &input, pages, job)).await? {
                input.sources.push(source);
                best = input.in_thread(|input| input.salvage_pages(true)).await?;
            }
        }
        let mut best = best.ok_or(SalvageError::Nothing)?;
        if input.disables_auth
            && best.report.damaged_buckets.iter().any(|name| name.starts_with("auth"))
        {
            best = spawn_blocking(move || best.without_auth()).await??;
        }
        let base = (best.database, best.snapshot).into();
        let replayed = self.replay_onto(spec, base, best.report, job).await?;
        if best.is_source
            && let Some(corrupt) = &input.database
        {
            corrupt.check_replay(source_name.to_owned(), &replayed.snapshot, &replayed.wal).await?;
        }
        Ok(replayed)
    }

    /// The furthest state that the WAL's intact part leads to.
    async fn replay_as_source(
        &self,
        spec: &MemberSpec,
        input: &SalvageInput,
        pages: Option<Salvage>,
        job: Recovery<'_>,
    ) -> Result<Option<SourceFile>, DiskError> {
        let Some(log) = input.log().filter(|log| !log.writes.is_empty()) else {
            return Ok(None);
        };
        let base = if log.can_replay_onto(&StoredDatabase::blank()) {
            Base::empty()
        } else if let Some(older) =
            input.in_thread(move |input| input.older_source(pages.as_ref())).await?
        {
            (older.database, older.snapshot).into()
        } else {
            return Ok(None);
        };
        let (snapshot, _) = self.apply_log(spec, base, job).await?;
        Ok(Some(SourceFile::new(File::open(snapshot.plain.path())?, true)))
    }

    async fn replay_onto(
        &self,
        spec: &MemberSpec,
        base: Base,
        mut report: Salvage,
        job: Recovery<'_>,
    ) -> Result<Replayed, DiskError> {
        let is_from_nothing = base.is_empty();
        let (snapshot, wal) = Box::pin(self.apply_log(spec, base, job)).await?;
        report.has_unknown_version = is_from_nothing && wal.replay_version(None).is_none();
        report.is_auth_enabled = snapshot.verified.database().auth.enabled;
        Ok(Replayed { snapshot, wal, report })
    }

    /// Salvages a data directory of the control node, where an etcd from one of the `bin_dirs` replays the
    /// WAL in the directory `scratch`.
    ///
    /// # Errors
    /// If the database can't be read, or there is nothing to save.
    pub async fn salvage_directory(
        &self,
        spec: &MemberSpec,
        sources: Vec<SourceFile>,
        disables_auth: bool,
        bin_dirs: &[String],
        scratch: &Path,
    ) -> Result<SalvagedDirectory, DiskError> {
        let mut input = SalvageInput { sources, disables_auth, ..self.fetch_input(spec).await? };
        let job = Recovery {
            spec: &spec.in_directory(&scratch.to_string_lossy()),
            etcd: Replayer::Among(bin_dirs),
            onto: None,
            run: "salvage",
            limit: REPLAY_LIMIT,
        };
        let replayed = loop {
            let best = input.in_thread(SalvageInput::best_base).await?;
            let used = best.as_ref().and_then(|best| best.used.first().copied());
            let replayed = self.replay_salvage(spec, input.clone(), best, "a source", job);
            match (Box::pin(replayed).await, used) {
                (Err(DiskError::ReplayContradicted { .. }), Some(at)) => {
                    input.sources[at].lacks_writes = true
                }
                (replayed, _) => break replayed,
            }
        };
        let error = match replayed {
            Ok(Replayed { snapshot, mut report, .. }) => {
                report.count(&File::open(snapshot.plain.path())?)?;
                // No page shows how far the database had got.
                if report.wal_fault.is_some()
                    && report.last_index.is_none()
                    && report.missing.is_empty()
                {
                    report.missing.push(RevisionRange { first: report.revision + 1, last: None });
                }
                let log_problem = input.log().and_then(|log| log.damage);
                return Ok(SalvagedDirectory { snapshot: snapshot.plain, report, log_problem });
            }
            Err(error) => error,
        };
        let why = error.to_string();
        let mut pages = input.in_thread(|input| input.salvage_pages(false)).await?.ok_or(error)?;
        pages.report.has_failed_replay = true;
        Ok(SalvagedDirectory {
            snapshot: pages.snapshot.plain,
            report: pages.report,
            log_problem: Some(why),
        })
    }
}
