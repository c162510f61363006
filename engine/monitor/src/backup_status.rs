//! What the control node knows about a cluster's backups and timers, and the metrics for it.

use std::collections::BTreeMap;

use crate::status_metrics::Metric;

/// For backups whose schedule isn't known: a daily one may be two hours late.
const BACKUP_AGE_LIMIT_S: i64 = 26 * 3600;

/// A backup is overdue once the next one is two hours late, or a whole interval if that is less.
pub fn backup_age_limit_s(interval_s: Option<i64>) -> i64 {
    let with_slack = |interval: i64| interval + interval.clamp(600, 2 * 3600);
    interval_s.map_or(BACKUP_AGE_LIMIT_S, with_slack)
}

/// Times are in seconds since the epoch.
#[derive(Clone, Debug, Default)]
pub struct BackupStatus {
    /// Why the store can't be read, and what to do.
    pub unreadable: Option<String>,
    /// The name of the newest backup and what is wrong with it, if it can't be restored.
    pub unusable: Option<(String, String)>,
    /// 0 if the store that the inventory names is empty. None if there may be backups elsewhere, or
    /// the store can't be read.
    pub newest_at: Option<i64>,
    /// Whether the store could be read, and has no backup.
    pub is_empty: bool,
    /// Bytes of the newest backup's snapshot.
    pub newest_size: Option<u64>,
    /// The longest time between two scheduled backups.
    pub interval_s: Option<i64>,
    pub last_attempt: LastAttempt,
    /// Why the last attempt failed.
    pub error: Option<String>,
    /// Whether the members' data differed at this user's last backup.
    pub data_differs: Option<bool>,
    /// The cluster's other timers by name, each with the reason if its last run failed.
    pub schedules: BTreeMap<String, Option<String>>,
    /// The last successful rehearsal.
    pub proven_at: Option<i64>,
    /// That rehearsal's estimate for a restore.
    pub restore_ms: Option<u64>,
}

/// How the last attempt to take a backup has ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LastAttempt {
    #[default]
    Unknown,
    Succeeded,
    FailedAt(i64),
}

impl BackupStatus {
    pub fn age_limit_s(&self) -> i64 {
        backup_age_limit_s(self.interval_s)
    }

    pub(crate) fn samples(&self) -> impl Iterator<Item = (Metric, i128)> + use<> {
        let failed = match self.last_attempt {
            _ if self.unusable.is_some() => Some(1),
            LastAttempt::Unknown => None,
            LastAttempt::Succeeded => Some(0),
            LastAttempt::FailedAt(_) => Some(1),
        };
        // Without a series, no alert could tell that backups were never set up.
        let newest_at = self.newest_at.or(self.is_empty.then_some(0));
        let is_known = newest_at.is_some() || failed.is_some();
        let never = (self.newest_at > Some(0)).then_some(0);
        let samples = [
            (
                Metric::BackupStoreReadable,
                (is_known || self.unreadable.is_some()).then(|| self.unreadable.is_none().into()),
            ),
            (Metric::BackupTimestamp, newest_at.map(i128::from)),
            (Metric::BackupAgeLimit, self.interval_s.map(|_| self.age_limit_s().into())),
            (Metric::BackupSize, self.newest_size.map(i128::from)),
            (Metric::BackupDataDiffers, self.data_differs.map(i128::from)),
            (Metric::BackupFailed, failed),
            (Metric::BackupProven, self.proven_at.or(never).map(i128::from)),
            (Metric::RestoreEstimate, self.restore_ms.map(|ms| ms.div_ceil(1000).into())),
        ];
        samples.into_iter().filter_map(|(metric, value)| Some((metric, value?)))
    }
}

#[cfg(test)]
mod tests {
    use super::BackupStatus;

    #[test]
    fn the_limit_follows_the_schedule() {
        for (interval_h, limit_h) in [(None, 26), (Some(1), 2), (Some(24), 26), (Some(168), 170)] {
            let status = BackupStatus {
                interval_s: interval_h.map(|hours| hours * 3600),
                ..BackupStatus::default()
            };
            assert_eq!(status.age_limit_s(), limit_h * 3600);
        }
    }
}
