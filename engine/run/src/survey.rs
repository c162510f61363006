//! What the hosts keep of a run, and which copy of its journal is the newest.
//!
//! Each process of a run has a turn, and within a turn the journal only grows. So the newest copy is
//! the longest one of the latest turn.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use runbook_model::event::Record;
use runbook_model::facts::{HostError, LockFacts};
use runbook_model::format::Newer;
use runbook_model::guard::Verdict;
use runbook_model::history::{Overtaken, RunSummary, UnfinishedRun};
use runbook_model::host::HostName;
use runbook_model::impasse::Impasse;
use runbook_model::plan::Plan;
use runbook_model::view::View;
use tokio::task::JoinSet;

use crate::execute::evaluate_planned;
use crate::history::History;
use crate::journal::{JournalError, parse_copy};
use crate::state::RunState;
use crate::summary::summarize;
use crate::world::{KeptJournal, KeptRun, Observe};

/// A journal grows with the number of hosts, so sending it to all of them would be quadratic.
const MAX_KEEPERS: usize = 9;

/// The hosts that keep a copy of the journal: those of the members first.
pub fn keepers(plan: &Plan) -> Vec<HostName> {
    // On some hosts, a run only holds the lock of another cluster.
    let locks = plan.locks_by_host().into_iter();
    let own = locks.filter(|(_, clusters)| clusters.contains(plan.cluster.as_str()));
    let mut hosts: Vec<_> = own.map(|(host, _)| host.clone()).collect();
    hosts.sort_by_key(|host| !plan.members.contains_key(host));
    hosts.truncate(MAX_KEEPERS);
    hosts
}

/// A journal whose checksums are valid.
#[derive(Clone, Debug, PartialEq)]
pub struct JournalCopy {
    pub text: String,
    pub records: Vec<Record>,
    pub state: RunState,
    /// The host that it was read from, and its path there; none: this machine.
    pub origin: Option<(HostName, String)>,
}

impl JournalCopy {
    /// The journal on this machine.
    pub fn local(text: &str, records: &[Record]) -> Self {
        Self {
            text: text.to_owned(),
            records: records.to_vec(),
            state: RunState::fold(records),
            origin: None,
        }
    }

    fn parse(run: &str, host: &HostName, kept: &KeptJournal) -> Result<Self, CopyError> {
        let damaged =
            |what: String| CopyError::Damaged { host: host.clone(), path: kept.path.clone(), what };
        let records = parse_copy(run, &kept.text).map_err(|error| match error {
            JournalError::Newer { newer, .. } => CopyError::Newer(host.clone(), newer),
            JournalError::Corrupt { line, what, .. } => damaged(format!("line {line} {what}")),
            _ => damaged("it belongs to another run".to_owned()),
        })?;
        let state = RunState::fold(&records);
        if !kept.text.ends_with(b"\n") || state.plan.is_none() {
            return Err(damaged("it is cut off".to_owned()));
        }
        Ok(Self {
            text: String::from_utf8_lossy(&kept.text).into_owned(),
            records,
            state,
            origin: Some((host.clone(), kept.path.clone())),
        })
    }

    /// A newer copy has a higher rank.
    pub fn rank(&self) -> (u32, usize) {
        (self.state.turn, self.text.len())
    }

    /// Whether both can be copies of one journal. A process that was taken over may have written
    /// records that the next one never saw, so copies of different turns only need the same plan.
    fn agrees_with(&self, other: &Self) -> bool {
        let mut pairs = self.text.lines().zip(other.text.lines());
        match self.state.turn == other.state.turn {
            true => pairs.all(|(a, b)| a == b),
            false => pairs.next().is_none_or(|(a, b)| a == b),
        }
    }

    fn place(&self) -> String {
        match &self.origin {
            Some((host, path)) => format!("{path} on `{host}`"),
            None => "the control node".to_owned(),
        }
    }
}

/// Why the hosts' copies of a journal can't be trusted.
#[derive(Debug, thiserror::Error)]
pub enum CopyError {
    #[error("the journal {path} on `{host}` was damaged or edited: {what}")]
    Damaged { host: HostName, path: String, what: String },
    #[error("the journal on `{0}` was {1}")]
    Newer(HostName, Newer),
    #[error("two copies of the run's journal contradict each other: {0}, and {1}")]
    Contradiction(String, String),
}

/// What hosts keep of one run.
#[derive(Clone, Debug)]
pub struct Survey {
    pub cluster: String,
    pub run: String,
    pub hosts: BTreeMap<HostName, Result<KeptRun, HostError>>,
}

impl Survey {
    /// Asks all hosts at once. Changes nothing.
    pub async fn take<W: Observe + ?Sized>(
        world: &Arc<W>,
        hosts: impl IntoIterator<Item = HostName>,
        cluster: &str,
        run: &str,
    ) -> Self {
        let cluster = cluster.to_owned();
        let run = run.to_owned();
        let mut tasks = JoinSet::new();
        for host in hosts {
            let world = world.clone();
            let cluster = cluster.clone();
            let run = run.clone();
            tasks.spawn(async move {
                let kept = world.kept_run(&host, &cluster, &run).await;
                (host, kept)
            });
        }
        let hosts = tasks.join_all().await.into_iter().collect();
        Self { cluster, run, hosts }
    }

    pub fn answers(&self) -> impl Iterator<Item = (&HostName, &KeptRun)> {
        let hosts = self.hosts.iter();
        hosts.filter_map(|(host, answer)| Some((host, answer.as_ref().ok()?)))
    }

    pub fn errors(&self) -> impl Iterator<Item = &HostError> {
        self.hosts.values().filter_map(|kept| kept.as_ref().err())
    }

    /// The hosts that have answered, and that the run has locked or would lock.
    pub fn involved(&self, plan: Option<&Plan>) -> Vec<HostName> {
        let planned = plan.map(keepers).unwrap_or_default();
        let involved = self.answers().filter(|(host, kept)| {
            kept.lock.is_some() || kept.turn.is_some() || planned.contains(host)
        });
        involved.map(|(host, _)| host.clone()).collect()
    }

    /// The highest turn that was claimed on any host.
    pub fn turn(&self) -> Option<u32> {
        self.answers().filter_map(|(_, kept)| kept.turn).max()
    }

    /// The lock that was touched last, and how many seconds ago. Locks of earlier releases don't
    /// count: they are never touched.
    pub fn silence(&self) -> Option<(&LockFacts, u64)> {
        let touched = self.answers().filter(|(_, kept)| kept.turn.is_some());
        let silences = touched.filter_map(|(_, kept)| {
            let silent_s = kept.now_s.saturating_sub(kept.touched_s).max(0);
            Some((kept.lock.as_ref()?, silent_s.unsigned_abs()))
        });
        silences.min_by_key(|(_, silent_s)| *silent_s)
    }

    fn copies(&self) -> impl Iterator<Item = Result<JournalCopy, CopyError>> {
        self.answers().flat_map(|(host, kept)| {
            let journals = kept.journals.iter();
            journals.map(|journal| JournalCopy::parse(&self.run, host, journal))
        })
    }

    /// The newest of the hosts' copies and `local`.
    ///
    /// # Errors
    /// If any copy is damaged, or two contradict each other.
    pub fn newest(&self, local: Option<&JournalCopy>) -> Result<Option<JournalCopy>, CopyError> {
        let mut copies: Vec<_> = self.copies().collect::<Result<_, _>>()?;
        copies.extend(local.cloned());
        for (at, copy) in copies.iter().enumerate() {
            if let Some(other) = copies[..at].iter().find(|other| !other.agrees_with(copy)) {
                return Err(CopyError::Contradiction(other.place(), copy.place()));
            }
        }
        Ok(copies.into_iter().max_by_key(JournalCopy::rank))
    }

    /// Like [`Self::newest`], but leaves out copies that are damaged or contradict `local`.
    pub fn newest_sound(&self, local: Option<&JournalCopy>) -> Option<JournalCopy> {
        let sound = self.copies().flatten();
        let sound = sound.filter(|copy| local.is_none_or(|local| local.agrees_with(copy)));
        sound.chain(local.cloned()).max_by_key(JournalCopy::rank)
    }
}

/// The run that holds a lock on one of the view's hosts, or else the last run if it has stopped
/// halfway and isn't overtaken. The hosts are only asked if the view shows such a run.
pub async fn unfinished_run<W: Observe + ?Sized>(
    world: &Arc<W>,
    view: &View,
) -> Option<UnfinishedRun> {
    let answers = view.hosts.keys();
    let answers = answers.filter_map(|host| Some((host.clone(), view.facts(host)?)));
    let (hosts, facts): (Vec<_>, Vec<_>) = answers.unzip();
    let cluster = view.specs.values().next().map(|spec| spec.cluster.as_str());
    let Some(lock) = facts.iter().find_map(|facts| facts.lock.as_ref()) else {
        let mut last = facts.iter().filter_map(|facts| facts.last_run.as_deref());
        let last = last.find(|last| has_stopped_halfway(last))?;
        return stopped_run(world, &hosts, cluster.unwrap_or(&last.cluster), view).await;
    };
    let cluster = cluster.unwrap_or_default();
    let run = &lock.run;
    let survey = Survey::take(world, hosts, cluster, run).await;
    let journal = survey.newest_sound(None);
    let hosts = survey.involved(journal.as_ref().and_then(|j| j.state.plan.as_deref()));
    let is_needless = is_needless(journal.as_ref(), view);
    let awaited = awaited_members(journal.as_ref());
    let impasse = impasse(journal.as_ref(), view);
    let mut summary = journal.and_then(|journal| summarize(&journal.records));
    let cluster = summary.as_ref().filter(|_| cluster.is_empty()).map_or(cluster, |s| &s.cluster);
    let history = History::of_cluster(world, &hosts, cluster).await;
    // A run that is just taking its locks may not have a line yet.
    let overtaken = history.overtaken(world, run).await;
    let overtaken = overtaken.filter(|why| !matches!(why, Overtaken::Unrecorded { .. }));
    if let Some(summary) = &mut summary {
        summary.can_roll_back &= overtaken.is_none();
    }
    Some(UnfinishedRun {
        run: run.clone(),
        lock: Some(lock.clone()),
        silent_s: survey.silence().map(|(_, silent_s)| silent_s),
        summary,
        overtaken,
        is_needless,
        awaited,
        impasse,
        ..UnfinishedRun::default()
    })
}

/// None once the hosts that the run was missing respond again.
fn impasse(journal: Option<&JournalCopy>, view: &View) -> Option<Impasse> {
    let state = &journal?.state;
    let (plan, end) = state.plan.as_deref().zip(state.ended.as_ref())?;
    match state.headway.impasse(plan, end)? {
        Impasse::Unreachable(mut hosts) => {
            hosts.retain(|host| view.facts(host).is_none());
            (!hosts.is_empty()).then_some(Impasse::Unreachable(hosts))
        }
        other => Some(other),
    }
}

/// A rollback waits for no guard.
fn awaited_members(journal: Option<&JournalCopy>) -> BTreeSet<HostName> {
    let state = journal.map(|journal| &journal.state);
    let plan = state.filter(|state| state.rollback.is_none()).and_then(|state| state.plan.as_ref());
    plan.map(|plan| plan.awaited_with_own_data()).unwrap_or_default()
}

/// Whether the gate would refuse to resume the run, because the cluster is no longer broken.
fn is_needless(journal: Option<&JournalCopy>, view: &View) -> bool {
    let state = journal.map(|journal| &journal.state);
    let state = state.filter(|state| state.points_of_no_return == 0 && state.rollback.is_none());
    let mut guards =
        state.into_iter().flat_map(|state| &state.plan).flat_map(|plan| &plan.requires);
    guards.any(|guard| {
        guard.is_reason_for_loss()
            && guard.is_binding()
            && matches!(evaluate_planned(guard, &[], view), Verdict::Violated { .. })
    })
}

const fn has_stopped_halfway(line: &RunSummary) -> bool {
    line.is_half_done && line.unlocked_by.is_none()
}

/// One host's last run may be outdated, because the host was down during later runs.
async fn stopped_run<W: Observe + ?Sized>(
    world: &Arc<W>,
    hosts: &[HostName],
    cluster: &str,
    view: &View,
) -> Option<UnfinishedRun> {
    let history = History::of_cluster(world, hosts, cluster).await;
    let last = history.last_open(world, has_stopped_halfway).await?;
    let survey = Survey::take(world, hosts.to_vec(), cluster, &last.run).await;
    let journal = survey.newest_sound(None);
    Some(UnfinishedRun {
        is_needless: is_needless(journal.as_ref(), view),
        awaited: awaited_members(journal.as_ref()),
        impasse: impasse(journal.as_ref(), view),
        is_elsewhere: journal.is_none() && view.platform().uses_kubernetes_api(),
        run: last.run.clone(),
        summary: Some(last),
        ..UnfinishedRun::default()
    })
}

impl History {
    /// The last run that has stopped halfway, or whose process has died, unless it is overtaken.
    pub async fn last_unfinished<W: Observe + ?Sized>(&self, world: &Arc<W>) -> Option<RunSummary> {
        let is_open = |line: &RunSummary| line.is_half_done || line.end.is_none();
        self.last_open(world, is_open).await
    }

    async fn last_open<W: Observe + ?Sized>(
        &self,
        world: &Arc<W>,
        is_open: fn(&RunSummary) -> bool,
    ) -> Option<RunSummary> {
        for run in self.runs().into_iter().filter(is_open).rev() {
            if self.overtaken(world, &run.run).await.is_none() {
                return Some(run);
            }
        }
        None
    }
}
