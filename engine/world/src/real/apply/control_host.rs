//! Actions that run on the control host: certificates, snapshots and changes of the cluster.

use std::path::Path;
use std::time::Duration;

use runbook_model::action::{Action, Outcome};
use runbook_model::facts::HostError;
use runbook_pki::{
    BorrowedKey, PkiError, PkiSpec, ensure, hide_from_git, import_ca, reinstate, rotate,
};
use runbook_run::ChangeTarget;
use runbook_run::world::{Order, Progress, World as _};

use super::orders::OrderExecutor;
use crate::real::observe::probes::now_ms;
use crate::real::snapshots::secrets;

/// How long a snapshot stream may stall.
pub(crate) const SNAPSHOT_IDLE_LIMIT: Duration = Duration::from_secs(30);

impl OrderExecutor<'_> {
    /// Runs an action on the control host. `Err` means that nothing was started.
    pub(crate) async fn run_on_control_host(&self, at: usize) -> Result<Outcome, HostError> {
        let _ = self.progress.send(Progress::Started(at));
        Ok(match &self.order.actions[at] {
            action @ (Action::IssueCertificates { .. }
            | Action::RotateCa { .. }
            | Action::ReinstateCertificates { .. }) => {
                let action = action.clone();
                let ca_key = self.world.state.settings.ca_key.clone();
                off_thread(move || {
                    update_and_hide(&action, ca_key.get())
                        .map_err(|error| format!("{error}: {}", error.help()))
                })
                .await
            }
            action @ Action::SaveSnapshot { .. } => Box::pin(self.save_snapshot(action)).await,
            Action::StoreBackup { dest } => Box::pin(self.store_backup(dest)).await,
            Action::RestoreSecrets { source, dir, aside, files } => {
                let source = source.clone();
                let dir = dir.clone();
                let aside = aside.clone();
                let files = files.clone();
                let keys = self.world.state.settings.backup_keys.clone();
                off_thread(move || {
                    secrets::restore(&source, dir.as_ref(), aside.as_ref(), &files, &keys)
                })
                .await
            }
            Action::ChangeCluster { change, cluster_id, through } => {
                self.check_lock().await?;
                let target = ChangeTarget {
                    id: cluster_id.as_deref(),
                    through,
                    deadline: self.deadline.at(),
                };
                let changed = self.world.change_cluster(target, change).await;
                changed.map_or_else(Outcome::from, |changed| Outcome::Done { changed })
            }
            Action::Download { source, dest } => Box::pin(self.download(source, dest)).await,
            Action::RestoreKeys { restore, undo } => {
                self.check_lock().await?;
                let report =
                    Box::pin(self.world.restore_keys(restore, *undo, self.deadline.at())).await;
                let written = (!undo).then_some(Progress::KeysWritten(at, report.written));
                for progress in written.into_iter().chain(report.warning.map(Progress::Warning)) {
                    let _ = self.progress.send(progress);
                }
                report.outcome
            }
            // INVARIANT: only these are work on the control host.
            _ => failed("this can't run on the control node".to_owned()),
        })
    }

    /// Checks that this process still holds the cluster's lock. Programs on hosts do this themselves.
    pub(crate) async fn check_lock(&self) -> Result<(), HostError> {
        let Order { cluster, run, journal, .. } = self.order;
        self.world.keep_journal(self.host, cluster, run, journal).await
    }
}

pub(crate) fn failed(reason: String) -> Outcome {
    Outcome::Failed { status: None, reason, output: String::new() }
}

/// For work that blocks, such as generating keys. It returns whether it has changed anything.
async fn off_thread(work: impl FnOnce() -> Result<bool, String> + Send + 'static) -> Outcome {
    match tokio::task::spawn_blocking(work).await {
        Ok(Ok(changed)) => Outcome::Done { changed },
        Ok(Err(why)) => failed(why),
        Err(error) => failed(error.to_string()),
    }
}

/// Even an update that fails may have written keys.
fn update_and_hide(action: &Action, borrowed_key: Option<&BorrowedKey>) -> Result<bool, PkiError> {
    let changed = update_pki(action, borrowed_key);
    if let Action::IssueCertificates { dir, aside, .. }
    | Action::RotateCa { dir, aside, .. }
    | Action::ReinstateCertificates { dir, aside, .. } = action
        && !matches!(changed, Ok(false))
    {
        let mut dirs = [Path::new(dir)].into_iter().chain(backup_dir(aside));
        let hidden = dirs.try_for_each(hide_from_git);
        return changed.and_then(|changed| hidden.map(|()| changed));
    }
    changed
}

/// Returns whether any file changed.
fn update_pki(action: &Action, borrowed_key: Option<&BorrowedKey>) -> Result<bool, PkiError> {
    let now = now_ms() / 1000;
    match action {
        Action::IssueCertificates { dir, cluster, members, days, renew_s, aside, .. } => {
            let wanted = PkiSpec {
                dir: Path::new(dir),
                cluster,
                members,
                days: *days,
                renew_s: *renew_s,
                backup_dir: backup_dir(aside),
                borrowed_key,
            };
            ensure(&wanted, now).map(|changes| !changes.is_empty())
        }
        Action::RotateCa { dir, cluster, members, to, from, installed, aside } => {
            let wanted = PkiSpec {
                dir: Path::new(dir),
                cluster,
                members,
                days: 0,
                renew_s: None,
                backup_dir: backup_dir(aside),
                borrowed_key,
            };
            if let Some(pem) = installed {
                import_ca(wanted.dir, pem)?;
            }
            match from {
                Some(dir) => runbook_pki::GivenCa::read(Path::new(dir), &wanted, now)?
                    .rotate(&wanted, *to, now),
                None => rotate(&wanted, *to, now),
            }
        }
        Action::ReinstateCertificates { dir, aside, files, existed } => {
            reinstate(Path::new(dir), Path::new(aside), files, existed)
        }
        _ => Ok(false),
    }
}

/// None for plans from before backup copies were introduced.
fn backup_dir(aside: &str) -> Option<&Path> {
    (!aside.is_empty()).then(|| Path::new(aside))
}
