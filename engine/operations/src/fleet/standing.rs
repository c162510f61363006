//! Asks a cluster's hosts how far its run is, and whether its change is still in effect. This is all
//! that a rollout ever knows.

use std::sync::Arc;
use std::time::Duration;

use runbook_fleet::{Effects, Restart, Standing};
use runbook_model::cluster::MemberProbe;
use runbook_model::event::RunEnd;
use runbook_model::facts::ProbeRequest;
use runbook_model::history::{Overtaken, RunSummary, SILENCE_LIMIT_S};
use runbook_model::host::HostName;
use runbook_model::installation::Runtime;
use runbook_model::program::{Program, ProgramEnd};
use runbook_model::view::View;
use runbook_run::world::Observe as _;
use runbook_run::{History, Survey, summarize};
use tokio::task::JoinSet;

use crate::cluster::RealWorld;
use crate::cluster::observe::{Inquiry, Observed, observe_all};
use crate::context::{Context, Failure};
use crate::inputs::request::ClusterRequest;
use crate::run::host_runs::{copy_failure, host_failure};

const AGES: &str = include_str!("ages.sh");
/// Both ages are rounded to seconds.
const ROUNDING_S: u64 = 2;
/// An election doesn't make a cluster unhealthy, and takes less than this.
const SECOND_LOOK_AFTER: Duration = Duration::from_secs(4);

/// The run of one cluster in a fleet's plan.
#[derive(Clone, Debug)]
pub struct ClusterRun {
    pub cluster: ClusterRequest,
    pub run: String,
    /// The name that its records have on the hosts.
    pub lock_name: String,
    /// The hosts that keep its journal.
    pub keepers: Vec<HostName>,
    pub effects: Effects,
}

impl ClusterRun {
    /// The error says why that is unknown.
    pub async fn standing(&self, context: &Context) -> Result<Standing, Failure> {
        match self.look(context).await? {
            // A run that is just ending has given back its locks, but not yet recorded its end.
            Standing::Done { problem: Some(_), .. } | Standing::Stalled(_) => {
                tokio::time::sleep(SECOND_LOOK_AFTER).await;
                self.look(context).await
            }
            standing => Ok(standing),
        }
    }

    async fn look(&self, context: &Context) -> Result<Standing, Failure> {
        let observe = || observe_all(&self.cluster, Inquiry::default(), None, context);
        let Observed { view, world, .. } = observe().await?;
        let hosts = self.keepers.iter().filter(|host| view.specs.contains_key(*host));
        let survey = Survey::take(&world, hosts.cloned(), &self.lock_name, &self.run).await;
        // Any host may have the only record of a start, or of a failure.
        if let Some(error) = survey.errors().next() {
            return Err(host_failure(error));
        }
        if survey.hosts.is_empty() {
            return Err(Failure::input("the inventory no longer has the plan's hosts", None));
        }
        let journal = survey.newest(None).map_err(|error| copy_failure(&error))?;
        let is_latest = journal.as_ref().is_none_or(|j| Some(j.state.turn) >= survey.turn());
        let of_journal = journal.and_then(|journal| summarize(&journal.records));
        let history = self.history(&world, &survey).await?;
        let own_lines = history.lines().filter(|line| line.run == self.run);
        let own_line = own_lines.max_by_key(|line| line.rank());
        let Some(summary) = of_journal.or_else(|| own_line.cloned()) else {
            return Ok(match survey.silence() {
                Some((lock, ..SILENCE_LIMIT_S)) => Standing::Running(format!("by {}", lock.holder)),
                Some((lock, _)) => Standing::Stalled(format!("{} has locked it", lock.holder)),
                None => Standing::NotStarted,
            });
        };
        let end = summary.end.clone().filter(|_| is_latest);
        if matches!(end, Some(RunEnd::Done { .. })) {
            // The first view may be from before the run's end.
            let is_outdated = view
                .hosts
                .values()
                .flatten()
                .any(|f| f.lock.as_ref().is_some_and(|l| l.run == self.run));
            let view = if is_outdated { observe().await?.view } else { view };
            if let Some(what) = self.missing_effect(&world, &view).await? {
                return Ok(failed_for_good(format!("its change is no longer in effect: {what}")));
            }
            let later = history.lines().map(|line| line.started_ms / 1000);
            let next_run_s = later.filter(|at_s| *at_s > summary.started_ms / 1000).min();
            return done(&world, &view, &survey, next_run_s).await;
        }
        let silent_s = survey.silence().map(|(_, silent_s)| silent_s);
        let standing = unfinished(&summary, end, silent_s);
        Ok(unless_overtaken(standing, &summary, &history, &world).await)
    }

    /// What the run has changed, but the cluster no longer has.
    async fn missing_effect(
        &self,
        world: &Arc<RealWorld>,
        view: &View,
    ) -> Result<Option<String>, Failure> {
        if let Some(what) = self.effects.other_version(view) {
            return Ok(Some(what));
        }
        if let Some(what) = self.missing_in_cluster(world, view).await? {
            return Ok(Some(what));
        }
        let mut tasks = JoinSet::new();
        for (host, effects) in self.effects.hosts.clone() {
            let world = world.clone();
            let request = effects.request();
            if view.specs.contains_key(&host) && request != ProbeRequest::default() {
                tasks.spawn(async move {
                    let missing = effects.missing(&world.probe(&host, &request).await?);
                    Ok(missing.map(|what| format!("on {host}, {what}")))
                });
            }
        }
        let answers: Result<Vec<_>, _> = tasks.join_all().await.into_iter().collect();
        let answers = answers.map_err(|error| host_failure(&error))?;
        Ok(answers.into_iter().flatten().min())
    }

    /// The same for members, users and roles. A cluster that doesn't answer counts as unhealthy anyway.
    async fn missing_in_cluster(
        &self,
        world: &Arc<RealWorld>,
        view: &View,
    ) -> Result<Option<String>, Failure> {
        let effects = &self.effects.cluster;
        let listed = view.cluster.membership();
        if let Some(what) = listed.and_then(|listed| effects.missing_member(listed)) {
            return Ok(Some(what));
        }
        let mut serving = view.cluster.serving();
        let voter = serving.find(|(_, status)| status.leader != 0 && !status.is_learner);
        let voter = voter.and_then(|(host, _)| view.specs.get(host));
        let Some(voter) = voter.filter(|_| effects.changes_users()) else {
            return Ok(None);
        };
        match Box::pin(world.auth(voter, &Vec::new())).await {
            Ok(found) => Ok(effects.missing_auth(&found.state)),
            Err(why) => Err(Failure::input(
                format!("its users can't be read: {why}"),
                "log in as an etcd user with the role `root`".to_owned(),
            )),
        }
    }

    /// Hosts keep a line about each run for good, but only the latest journals.
    async fn history(&self, world: &Arc<RealWorld>, survey: &Survey) -> Result<History, Failure> {
        let hosts: Vec<_> = survey.hosts.keys().cloned().collect();
        let history = History::of_cluster(world, &hosts, &self.lock_name).await;
        let failure = history.errors().next().map(host_failure);
        failure.map_or(Ok(history), Err)
    }
}

const fn failed_for_good(why: String) -> Standing {
    let can_resume = false;
    Standing::Failed { why, can_resume }
}

/// A rollout never continues a run that is overtaken.
async fn unless_overtaken(
    standing: Standing,
    summary: &RunSummary,
    history: &History,
    world: &Arc<RealWorld>,
) -> Standing {
    if !matches!(standing, Standing::Stalled(_) | Standing::Failed { can_resume: true, .. }) {
        return standing;
    }
    let position = &summary.position;
    match history.overtaken(world, &summary.run).await {
        None => standing,
        Some(Overtaken::Unlocked { operator }) => {
            failed_for_good(format!("{operator} gave its run up {position}"))
        }
        Some(why) => failed_for_good(format!("its run is overtaken {position}: {why}")),
    }
}

/// `silent_s` is the time since its lock was touched, if it holds one.
fn unfinished(summary: &RunSummary, end: Option<RunEnd>, silent_s: Option<u64>) -> Standing {
    let operator = summary.continued_by.last().unwrap_or(&summary.operator);
    let position = &summary.position;
    let failed = |why: String, can_resume| Standing::Failed { why, can_resume };
    match end {
        None if silent_s.is_some_and(|seconds| seconds < SILENCE_LIMIT_S) => {
            Standing::Running(format!("by {operator}, {position}"))
        }
        None => Standing::Stalled(format!("the run of {operator} fell silent {position}")),
        Some(RunEnd::Interrupted | RunEnd::LockLost { .. } | RunEnd::Done { .. }) => {
            Standing::Stalled(format!("the run of {operator} has stopped {position}"))
        }
        Some(RunEnd::Locked { holder }) => failed(format!("it was locked by {holder}"), false),
        Some(RunEnd::RolledBack { reason, .. }) => failed(format!("rolled back: {reason}"), false),
        Some(RunEnd::Failed { reason } | RunEnd::Refused { reason }) => {
            failed(reason.to_string(), true)
        }
        Some(
            RunEnd::Unreachable { reason } | RunEnd::Unknown { reason } | RunEnd::Stuck { reason },
        ) => failed(reason, true),
    }
}

/// `next_run_s` is when the first later run started. It only counts once the journal is gone.
async fn done(
    world: &Arc<RealWorld>,
    view: &View,
    survey: &Survey,
    next_run_s: Option<i64>,
) -> Result<Standing, Failure> {
    let mut tasks = JoinSet::new();
    for (host, spec) in &view.specs {
        let kept = survey.hosts.get(host).and_then(|kept| kept.as_ref().ok());
        if !spec.platform().has_own_host() {
            let age = |at_s: i64| view.now.saturating_sub(at_s).max(0).unsigned_abs();
            tasks.spawn(std::future::ready(Ok(Ages {
                host: host.clone(),
                journal_s: kept.filter(|kept| kept.turn.is_some()).map(|kept| age(kept.touched_s)),
                member_s: view.runtime(host).and_then(Runtime::reported_start_s).map(age),
            })));
            continue;
        }
        let turn = |path: &&String| path.rsplit('.').next().and_then(|n| n.parse::<u32>().ok());
        let journal = kept.and_then(|kept| kept.journals.iter().map(|j| &j.path).max_by_key(turn));
        let pid = view.facts(host).and_then(|facts| {
            let mut processes = facts.etcd_processes.iter();
            let own = processes.find(|p| p.data_dir.as_ref() == Some(&spec.data_dir));
            own.map(|process| process.pid).or(facts.services.get(&spec.unit).map(|s| s.pid))
        });
        let journal = journal.cloned().unwrap_or_default();
        tasks.spawn(ages(world.clone(), host.clone(), journal, pid.unwrap_or(0)));
    }
    let all = tasks.join_all().await.into_iter().collect::<Result<Vec<_>, _>>()?;
    let of_journals = all.iter().filter_map(|ages| ages.journal_s).min();
    let of_history = next_run_s.map(|at_s| view.now.saturating_sub(at_s).max(0).unsigned_abs());
    let Some(age_s) = of_journals.or(of_history) else {
        return Err(Failure::input("its hosts don't show when its run ended", None));
    };
    let starts = all
        .into_iter()
        .filter_map(|ages| Some(Restart { host: ages.host.to_string(), age_s: ages.member_s? }));
    let latest = starts.min_by_key(|start| start.age_s);
    Ok(Standing::Done {
        age_s,
        restart: latest.filter(|start| start.age_s + ROUNDING_S < age_s),
        problem: problem(view),
    })
}

struct Ages {
    host: HostName,
    journal_s: Option<u64>,
    member_s: Option<u64>,
}

async fn ages(
    world: Arc<RealWorld>,
    host: HostName,
    journal: String,
    pid: u32,
) -> Result<Ages, Failure> {
    let env = [("JOURNAL", journal), ("PID", pid.to_string())];
    let request = ProbeRequest {
        programs: vec![Program {
            script: AGES.to_owned(),
            env: env.map(|(name, value)| (name.to_owned(), value)).into(),
        }],
        ..ProbeRequest::default()
    };
    let facts = world.probe(&host, &request).await.map_err(|error| host_failure(&error))?;
    let Some((_, ProgramEnd::Succeeded { output })) = facts.programs.last() else {
        return Err(Failure::input(
            format!("`{host}` couldn't say how long its member has run"),
            None,
        ));
    };
    let output = String::from_utf8_lossy(output);
    // An age is negative after a clock was set back.
    let mut seconds = output.split_whitespace().map(|word| {
        let seconds = word.parse::<i64>().ok()?;
        Some(seconds.max(0).unsigned_abs())
    });
    Ok(Ages { host, journal_s: seconds.next().flatten(), member_s: seconds.next().flatten() })
}

/// None if all members are healthy, and there is no alarm.
fn problem(view: &View) -> Option<String> {
    let of_member = |(host, probe): (&HostName, &MemberProbe)| match probe {
        MemberProbe::Silent { detail, .. } => Some(format!("{host} doesn't respond: {detail}")),
        MemberProbe::Serving(status) if status.leader == 0 => Some(format!("{host} has no leader")),
        MemberProbe::Serving(status) => {
            let alarm = status.alarms.first()?;
            Some(format!("the alarm {} is active", alarm.kind))
        }
    };
    let quorum = view.quorum();
    let is_whole = quorum.healthy == quorum.voters && view.has_quorum() == Some(true);
    let count = || format!("{} of {} members are healthy", quorum.healthy, quorum.voters);
    let mut members = view.cluster.members.iter();
    members.find_map(of_member).or_else(|| (!is_whole).then(count))
}
