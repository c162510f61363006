//! What this user's timers add to the status of a cluster. A job that systemd kills can't note its own
//! failure, so systemd is asked.

use std::path::{Path, PathBuf};

use clap::CommandFactory as _;
use clap::parser::ValueSource;
use jiff::tz::TimeZone;
use runbook_monitor::{BackupStatus, LastAttempt};
use runbook_operations::context::Context;
use runbook_operations::inputs::request::ClusterRequest;
use runbook_operations::inputs::runbooks;

use super::unit_files::{self, Manager, ScheduledCommand};
use super::{calendar, run_tool, unit_name};
use crate::command::Cli;

/// A week of runs every five minutes, so that a pause over the weekend shows.
const RUNS_AHEAD: usize = 2100;

/// How a scheduled command relates to a cluster.
#[derive(Debug, PartialEq, Eq)]
struct Relation {
    /// The runbook that it runs.
    runbook: Option<String>,
    /// Whether it may work on other clusters, too. Its exit code then says nothing about this one.
    is_shared: bool,
}

struct FailedRun {
    at: i64,
    /// Whether the command itself has exited.
    has_exit_code: bool,
    why: String,
}

pub fn add_to(status: &mut BackupStatus, cluster: &ClusterRequest, context: &Context) {
    let manager = Manager::new(context);
    let sources = cluster.inventory.sources(context).into_iter();
    let sources: Vec<_> = sources.filter_map(|path| Path::new(&path).canonicalize().ok()).collect();
    for name in manager.schedules() {
        let Some(command) = unit_files::read_command(&manager.service(&name)) else {
            continue;
        };
        let Some(relation) = relation(&command, &sources, &cluster.group) else {
            continue;
        };
        let failure = last_failure(&manager, &name);
        let failure = failure.filter(|run| !(relation.is_shared && run.has_exit_code));
        if relation.runbook.is_some_and(|runbook| takes_backups(&runbook, &command.dir, context)) {
            let time = unit_files::read_calendar(&manager.timer(&name));
            let longest =
                time.and_then(|time| calendar::intervals_s(&time, RUNS_AHEAD).into_iter().max());
            status.interval_s = status.interval_s.into_iter().chain(longest).min();
            add_backup_failure(status, failure);
        } else {
            status.schedules.insert(name, failure.map(|run| run.why));
        }
    }
}

fn add_backup_failure(status: &mut BackupStatus, failure: Option<FailedRun>) {
    let Some(run) = failure.filter(|run| Some(run.at) >= status.newest_at) else {
        return;
    };
    // A run's own error says more than its exit code.
    if !(run.has_exit_code && status.error.is_some()) {
        status.last_attempt = LastAttempt::FailedAt(run.at);
        status.error = Some(run.why);
    }
}

/// None if it is about other clusters. `sources` are the cluster's inventories.
fn relation(command: &ScheduledCommand, sources: &[PathBuf], group: &str) -> Option<Relation> {
    let mut parser = Cli::command();
    let all = parser.try_get_matches_from_mut(&command.words).ok()?;
    let (verb, mut matches) = all.subcommand()?;
    let mut definition = parser.find_subcommand(verb)?;
    while let Some((name, inner)) = matches.subcommand() {
        matches = inner;
        definition = definition.find_subcommand(name)?;
    }
    let values = |name: &str| -> Vec<String> {
        let found = matches.try_get_many::<String>(name).ok().flatten();
        // This process's variables aren't the unit's.
        let found = found.filter(|_| matches.value_source(name) != Some(ValueSource::EnvVariable));
        found.into_iter().flatten().cloned().collect()
    };

    let mut inventories = values("inventory");
    if inventories.is_empty() {
        inventories.extend(command.inventory.clone());
    }
    let is_fleet = !(values("fleet").is_empty() && values("fleet_groups").is_empty());
    let is_about_it = if inventories.is_empty() {
        // The matches only know which arguments exist if clap is built with debug assertions.
        let has_inventory = definition.get_arguments().any(|option| option.get_id() == "inventory");
        has_inventory && sources.iter().any(|source| source.starts_with(&command.dir))
    } else {
        let mut paths =
            inventories.iter().filter_map(|path| command.dir.join(path).canonicalize().ok());
        paths.any(|path| sources.contains(&path))
    };
    let has_group = is_fleet || values("group").iter().all(|other| other == group);
    (is_about_it && has_group).then(|| Relation {
        runbook: values("runbook").pop().filter(|_| verb == "exec"),
        is_shared: is_fleet,
    })
}

fn takes_backups(runbook: &str, dir: &Path, context: &Context) -> bool {
    let own = dir.join(runbook);
    let name = own.to_str().filter(|_| own.is_file()).unwrap_or(runbook);
    runbooks::read(name, context).is_ok_and(|checked| runbook_plan::saves_routine_backup(&checked))
}

fn last_failure(manager: &Manager, name: &str) -> Option<FailedRun> {
    let unit = unit_name(&manager.service(name));
    let user = if manager.is_user { "--user" } else { "--system" };
    let properties = "--property=ActiveState,Result,StateChangeTimestamp";
    let text = run_tool("env", &["TZ=UTC", "systemctl", user, "show", properties, &unit]).ok()?;
    let value =
        |name: &str| text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='));
    if value("ActiveState")? != "failed" {
        return None;
    }

    let time = calendar::parse_time(value("StateChangeTimestamp")?)?;
    let result = value("Result")?;
    let option = if manager.is_user { "--user " } else { "" };
    Some(FailedRun {
        at: TimeZone::UTC.to_timestamp(time).ok()?.as_second(),
        has_exit_code: result == "exit-code",
        why: format!("systemd reports `{result}`; `journalctl {option}-u {unit}` shows more"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_schedule_belongs_to_the_clusters_of_its_inventory() {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        for name in ["prod.inv", "test.inv"] {
            std::fs::write(dir.join(name), "").unwrap();
        }
        for (line, expected) in [
            ("exec backup.etcdrb -i prod.inv", Some((true, false))),
            ("exec backup.etcdrb -i test.inv", None),
            ("exec backup.etcdrb -i prod.inv --group events", None),
            ("exec backup.etcdrb --fleet *.inv", Some((true, true))),
            ("backups prune -i ./prod.inv", Some((false, false))),
            ("backups prune", Some((false, false))),
            ("explain run", None),
        ] {
            let command = ScheduledCommand {
                words: format!("program {line}").split(' ').map(str::to_owned).collect(),
                dir: dir.clone(),
                inventory: None,
            };
            let found = relation(&command, &[dir.join("prod.inv")], "etcd");
            let found = found.map(|found| (found.runbook.is_some(), found.is_shared));
            assert_eq!(found, expected, "{line}");
        }
    }
}
