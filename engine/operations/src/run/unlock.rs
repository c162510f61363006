//! Gives up a run whose process has died.

use std::collections::BTreeMap;

use runbook_model::action::{Resource, aside_within};
use runbook_model::advice::command::{RUNS, STATUS};
use runbook_model::facts::HostError;
use runbook_model::history::RunSummary;
use runbook_model::host::HostName;
use runbook_model::plan::Plan;
use runbook_report::text::escape;
use runbook_run::{JournalCopy, Survey, await_silence, describe_holder, lock_hosts, summarize};
use runbook_world::{BrokenLock, LockTarget};
use tokio::task::JoinSet;

use super::host_runs::InventoryHosts;
use super::reconnect::reconnect;
use super::takeover::{StoredRun, announce_wait, takeover_failure};
use crate::context::{Context, Failure, Notice, exit};
use crate::inputs::request::RunRequest;
use crate::inputs::stored_runs::plan_of;

type Answers = BTreeMap<HostName, Result<BrokenLock, HostError>>;

/// Releases the lock of a run on its hosts, and names what the run has left there.
pub fn unlock(request: &RunRequest, context: &Context) -> Result<(), Failure> {
    context.block_on(async {
        let stored = StoredRun::open(request, context).await?;
        let hosts = hosts_of(&stored, request, context).await?;
        let survey = hosts.survey(&stored.id).await;
        let takeover = stored.takeover(request);
        let journal = survey.newest_sound(takeover.local);
        if takeover.is_foreign(&survey) && !takeover.skips_waiting {
            await_silence(&hosts.world, &survey, journal.as_ref(), |lock, seconds| {
                announce_wait(lock, seconds, context)
            })
            .await
            .map_err(|error| takeover_failure(&error, &stored.id, request))?;
        }
        let mut summary = summary_of(&survey, journal.as_ref());
        summary.unlocked_by = Some(context.environment.operator.clone());
        summary.overrides.extend(request.overrides.clone());
        let plan = journal.as_ref().and_then(|j| j.state.plan.as_deref());
        let answers = break_locks(&hosts, &summary, plan).await;
        report(&answers, &summary, request, context);
        result(&answers, &stored.id, journal.is_some(), request)
    })
}

/// The hosts that the run locks; without a journal, those of the inventory.
async fn hosts_of(
    stored: &StoredRun,
    request: &RunRequest,
    context: &Context,
) -> Result<InventoryHosts, Failure> {
    let of_journal = |copy: &JournalCopy| {
        let plan = plan_of(&copy.records)?;
        let is_adopted = stored.is_adopted;
        Ok(InventoryHosts {
            world: reconnect(&plan, &copy.state, &request.hosts, is_adopted, context)?.world,
            hosts: lock_hosts(&plan).into_iter().collect(),
            cluster: plan.cluster,
        })
    };
    if let Some(copy) = &stored.copy {
        return of_journal(copy);
    }
    let (hosts, survey) = InventoryHosts::of_run(&stored.id, &request.hosts, context).await?;
    let copy = survey.newest_sound(None);
    // This inventory may have other names for the run's hosts.
    let found: Option<Result<_, Failure>> = copy.as_ref().map(of_journal);
    let found = found.and_then(Result::ok);
    let has_more = |found: &InventoryHosts| hosts.hosts.iter().all(|h| found.hosts.contains(h));
    Ok(found.filter(has_more).unwrap_or(hosts))
}

fn summary_of(survey: &Survey, journal: Option<&JournalCopy>) -> RunSummary {
    let of_journal = journal.and_then(|journal| summarize(&journal.records));
    of_journal.unwrap_or_else(|| {
        let lock = survey.answers().find_map(|(_, kept)| kept.lock.as_ref());
        let since = lock.and_then(|lock| lock.since.parse::<jiff::Timestamp>().ok());
        RunSummary {
            run: survey.run.clone(),
            cluster: survey.cluster.clone(),
            operator: lock.map(|lock| lock.holder.clone()).unwrap_or_default(),
            started_ms: since.unwrap_or_default().as_millisecond(),
            ..RunSummary::default()
        }
    })
}

async fn break_locks(hosts: &InventoryHosts, summary: &RunSummary, plan: Option<&Plan>) -> Answers {
    let mut tasks = JoinSet::new();
    for host in hosts.hosts.clone() {
        let world = hosts.world.clone();
        let cluster = hosts.cluster.clone();
        let paths = plan.map(|plan| temporary_paths(plan, &host));
        let summary = summary.clone();
        tasks.spawn(async move {
            let target = LockTarget { host: &host, cluster: &cluster, run: &summary.run };
            let paths = paths.unwrap_or_default();
            let answer = world.break_lock(target, &summary, &paths).await;
            (host, answer)
        });
    }
    tasks.join_all().await.into_iter().collect()
}

/// What the run would have removed from a host, or moved back.
#[deny(clippy::wildcard_enum_match_arm)]
fn temporary_paths(plan: &Plan, host: &HostName) -> Vec<String> {
    let work = plan.steps().flat_map(|step| &step.work);
    let actions = work.filter(|w| w.host == *host).flat_map(|w| &w.actions);
    let resources = actions.flat_map(|planned| planned.action.resources());
    let paths = resources.flat_map(|resource| match resource {
        Resource::Scratch { path, .. } => vec![path.to_owned()],
        Resource::DataDir { path, kept_as, .. } => kept_as
            .map(|aside| vec![aside.to_owned(), aside_within(path, aside)])
            .unwrap_or_default(),
        // These are meant to stay, or aren't files on the host.
        Resource::File { .. }
        | Resource::LocalFile { .. }
        | Resource::Service { .. }
        | Resource::System(_)
        | Resource::Cluster(_)
        | Resource::Auth(_)
        | Resource::Keys { .. }
        | Resource::Unknown => Vec::new(),
    });
    paths.collect()
}

fn report(answers: &Answers, summary: &RunSummary, request: &RunRequest, context: &Context) {
    let run = &summary.run;
    let mut has_left_files = false;
    for (host, answer) in answers {
        let Ok(found) = answer else { continue };
        match found.was_held {
            true => context.inform(format!("{host}: no longer locked by {run}")),
            false => context.inform(format!("{host}: wasn't locked by {run}")),
        }
        for path in &found.left {
            context.inform(format!("{host}: the run has left {path}"));
            has_left_files = true;
        }
        if let Some(command) = &found.release_command {
            context.inform(format!(
                "{host}: a finalizer still holds its pod, which blocks drains. {STATUS} shows the run that releases it; without runbook: {command}"));
        }
    }
    if has_left_files {
        context.ui.notify(Notice::Remark("These files may contain the cluster's data, unencrypted. Delete them once the cluster is healthy and has all of its data."));
    }
    if summary.is_half_done {
        context.ui.notify(Notice::Remark(&format!(
            "The run stopped {}, and its changes stay. `{}` shows what is wrong now.",
            escape(&summary.position),
            STATUS.on(request.hosts.flags())
        )));
    }
}

fn result(
    answers: &Answers,
    run: &str,
    has_journal: bool,
    request: &RunRequest,
) -> Result<(), Failure> {
    let flags = request.hosts.flags();
    let errors = answers.values().filter_map(|answer| answer.as_ref().err());
    let errors: Vec<_> = errors.map(ToString::to_string).collect();
    if !errors.is_empty() {
        let help = if errors.len() < answers.len() {
            "the other hosts are unlocked. Run the same command again once these are reachable, unless they are gone for good"
        } else {
            "run the same command again once they are reachable"
        };
        return Err(Failure::with_message(
            exit::UNREACHABLE,
            format!("maybe still locked: {}", errors.join("; ")),
            help.to_owned(),
        ));
    }
    let found = || answers.iter().filter_map(|(h, a)| Some((h, a.as_ref().ok()?)));
    if let Some((host, other)) = found().find_map(|(host, f)| Some((host, f.other.as_ref()?))) {
        return Err(Failure::with_message(
            exit::LOCKED,
            escape(&format!("`{host}` is still locked by {}", describe_holder(other))),
            format!(
                "`{status}` shows how far that run is, and what to do if it has died",
                status = STATUS.on(&flags)
            ),
        ));
    }
    if has_journal || found().any(|(_, found)| found.was_held) {
        return Ok(());
    }
    Err(Failure::input(
        format!("neither this control node nor the hosts know of a run `{run}`; nothing is locked"),
        format!("`{runs}` lists the hosts' runs", runs = RUNS.on(&flags)),
    ))
}
