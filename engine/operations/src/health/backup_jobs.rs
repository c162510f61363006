//! The CronJobs that back up a StatefulSet.

use std::time::Duration;

use runbook_backups::is_url;
pub use runbook_world::BackupJobStatus;

use super::examination::Examination;
use crate::context::{Context, Failure};
use crate::inputs::backups::of_cluster;

/// `status` doesn't wait longer for the API server.
const LIMIT: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub struct BackupJobs {
    /// Those whose backups the control node sees in its store.
    pub in_store: Vec<BackupJobStatus>,
    /// Those of which it only knows what Kubernetes records.
    pub elsewhere: Vec<BackupJobStatus>,
}

impl BackupJobs {
    /// The time of the latest backup that the store doesn't show.
    pub fn newest_elsewhere(&self) -> Option<i64> {
        self.elsewhere.iter().filter_map(|job| job.succeeded_at).max()
    }
}

pub fn find(examination: &Examination, context: &Context) -> Result<BackupJobs, Failure> {
    let Examination { view, world, .. } = examination;
    let Some(host) = view.specs.keys().find(|host| view.pod(host).is_some()) else {
        return Ok(BackupJobs::default());
    };
    let jobs = context.block_on(async {
        let found = tokio::time::timeout(LIMIT, world.backup_jobs(host)).await;
        Ok(found.unwrap_or_default())
    })?;

    // A Job's success doesn't show that its backup still exists, so a bucket that was read decides.
    let was_read = (examination.backups.as_ref()).is_some_and(|status| status.newest_at.is_some());
    let is_bucket = || {
        of_cluster(&examination.cluster, context)
            .is_ok_and(|(backups, _)| is_url(backups.store().place()))
    };
    let sees_bucket = was_read && is_bucket();
    let (in_store, elsewhere) = jobs.into_iter().partition(|job| sees_bucket && !job.has_claim);
    Ok(BackupJobs { in_store, elsewhere })
}
