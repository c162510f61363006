//! What `status` says about a cluster's backups.

use runbook_model::units::age;
use runbook_monitor::{BackupStatus, LastAttempt, backup_age_limit_s};
use runbook_operations::health::backup_jobs::{BackupJobStatus, BackupJobs};

use crate::command::schedule::cron_time::longest_pause_s;

/// The backups in the store and those of the CronJobs, taken together.
pub(super) fn with_jobs(store: &BackupStatus, jobs: &BackupJobs) -> BackupStatus {
    BackupStatus {
        newest_at: store.newest_at.max(jobs.newest_elsewhere()),
        interval_s: interval_s(store, jobs.in_store.iter().chain(&jobs.elsewhere)),
        ..store.clone()
    }
}

/// The most frequent schedule decides when the next backup is due.
fn interval_s<'a>(
    store: &BackupStatus,
    jobs: impl Iterator<Item = &'a BackupJobStatus>,
) -> Option<i64> {
    let active = jobs.filter(|job| !job.is_suspended);
    let pauses = active.filter_map(|job| longest_pause_s(&job.schedule));
    pauses.chain(store.interval_s).min()
}

#[derive(Debug, Default)]
pub(super) struct BackupLines {
    /// The ages of backups that are recent enough.
    pub ages: Vec<String>,
    /// Empty if the newest backup is complete and recent enough, and none has failed since.
    pub problems: Vec<String>,
}

impl BackupLines {
    pub fn new(store: Option<&BackupStatus>, jobs: &BackupJobs, now: i64) -> Self {
        let mut lines = Self::default();
        for job in &jobs.elsewhere {
            lines.add_job(job, now);
        }
        if let Some(store) = store {
            let store = BackupStatus {
                interval_s: interval_s(store, jobs.in_store.iter()),
                ..store.clone()
            };
            lines.add_store(&store, jobs.newest_elsewhere(), now);
        }
        lines
    }

    fn add_job(&mut self, job: &BackupJobStatus, now: i64) {
        let name = &job.name;
        let Some(at) = job.succeeded_at else {
            let problem = format!("the CronJob {name} hasn't taken a backup yet");
            return self.problems.push(problem);
        };
        let ago = age(now - at);
        if job.is_suspended {
            self.problems.push(format!(
                "the CronJob {name} is suspended, and its latest backup is {ago} old"
            ));
        } else if now - at > backup_age_limit_s(longest_pause_s(&job.schedule)) {
            self.problems.push(format!("the latest backup of the CronJob {name} is {ago} old"));
        } else {
            self.ages.push(format!("The latest backup of the CronJob {name} is {ago} old."));
        }
    }

    /// `by_job` is the time of the latest backup that a CronJob has saved elsewhere.
    fn add_store(&mut self, status: &BackupStatus, by_job: Option<i64>, now: i64) {
        let problems = &mut self.problems;
        if let Some((name, why)) = &status.unusable {
            problems.push(format!("the backup {name} can't be restored: {why}"));
        }
        match (&status.unreadable, status.newest_at) {
            (Some(why), _) => problems.push(format!("the backups can't be read: {why}")),
            (None, None) => {}
            (None, at) if by_job > at => {}
            (None, Some(0)) if status.unusable.is_some() => {
                problems.push("there is no other backup".to_owned());
            }
            (None, Some(0)) => problems.push("there is no backup".to_owned()),
            (None, Some(at)) if now - at > status.age_limit_s() => {
                problems.push(format!("the newest backup is {} old", age(now - at)));
            }
            (None, Some(at)) => {
                self.ages.push(format!("The latest backup is {} old.", age(now - at)));
            }
        }
        if let LastAttempt::FailedAt(at) = status.last_attempt {
            let ago = age(now - at);
            let why = status.error.as_ref().map(|why| format!(": {why}"));
            problems.push(format!(
                "the last attempt to take a backup failed {ago} ago{}",
                why.unwrap_or_default()
            ));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_000_000;

    fn text(stored_ago: Option<i64>, job: Option<Option<i64>>) -> String {
        let store =
            BackupStatus { newest_at: stored_ago.map(|ago| NOW - ago), ..BackupStatus::default() };
        let jobs = BackupJobs {
            elsewhere: job.into_iter().map(|ago| cron_job("@daily", ago)).collect(),
            ..BackupJobs::default()
        };
        let lines = BackupLines::new(Some(&store), &jobs, NOW);
        format!("{}|{}", lines.ages.join(" "), lines.problems.join(" "))
    }

    fn cron_job(schedule: &str, ago: Option<i64>) -> BackupJobStatus {
        BackupJobStatus {
            name: "j".to_owned(),
            succeeded_at: ago.map(|ago| NOW - ago),
            is_suspended: false,
            schedule: schedule.to_owned(),
            has_claim: true,
        }
    }

    #[test]
    fn the_limit_follows_the_schedule_of_a_cron_job() {
        for (schedule, age_h, limit_h) in [("@hourly", 3, 2), ("@weekly", 100, 170)] {
            for is_in_store in [true, false] {
                let ago = age_h * 3600;
                let mut store = BackupStatus::default();
                let mut jobs = BackupJobs::default();
                if is_in_store {
                    store.newest_at = Some(NOW - ago);
                    jobs.in_store.push(cron_job(schedule, Some(ago)));
                } else {
                    jobs.elsewhere.push(cron_job(schedule, Some(ago)));
                }
                let problems = BackupLines::new(Some(&store), &jobs, NOW).problems;
                assert_eq!(problems.is_empty(), age_h < limit_h, "{problems:?}");
                assert_eq!(with_jobs(&store, &jobs).age_limit_s(), limit_h * 3600);
            }
        }
    }

    #[test]
    fn the_latest_backup_has_an_age_wherever_it_is() {
        #[rustfmt::skip]
        let cases = [
            (None,          None,                "|"),
            (Some(600),     None,                "The latest backup is 10 minutes old.|"),
            (Some(300_000), None,                "|the newest backup is 3 days old"),
            (Some(300_000), Some(Some(600)),     "The latest backup of the CronJob j is 10 minutes old.|"),
            (None,          Some(Some(300_000)), "|the latest backup of the CronJob j is 3 days old"),
            (None,          Some(None),          "|the CronJob j hasn't taken a backup yet"),
        ];
        for (stored_ago, job, expected) in cases {
            assert_eq!(text(stored_ago, job), expected);
        }
    }
}
