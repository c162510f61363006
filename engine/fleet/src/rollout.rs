//! Decides what one process does next.
//!
//! Several processes may run the same plan without knowing of each other. That is safe because a
//! cluster only starts on facts that can't become false again: the clusters before it are done. The
//! hosts let only one process have a cluster's run.

use std::collections::BTreeSet;

use crate::plan::FleetPlan;
use crate::scope::{Part, Place, Scope, places};
use crate::standing::Standing;

/// Seconds between two looks at a cluster that another process works on, or that didn't answer.
const POLL_S: u64 = 3;
/// The same for a cluster that is done, unless there are so many that two looks per second aren't
/// enough.
const WATCH_S: u64 = 30;
/// A moment without a connection shouldn't end hours of baking.
const MAX_UNANSWERED: u32 = 3;
/// How often a process tries to get a run that others also want.
const MAX_ATTEMPTS: u32 = 4;

#[derive(Clone, Copy, Debug)]
pub struct RolloutOptions {
    /// How many clusters may change at once, including those of other processes.
    pub parallel: usize,
    /// How many tasks of any kind may be under way.
    pub max_tasks: usize,
    /// Whether to wait for time to pass, and for other processes.
    pub waits: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Task {
    /// Its position in the plan.
    pub cluster: usize,
    pub kind: TaskKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskKind {
    /// Ask the hosts for the cluster's standing.
    Look,
    Start,
    Resume,
    /// Run the plan's own check.
    Check,
}

/// How a task has ended.
#[derive(Clone, Debug)]
pub enum Report {
    Seen(Standing),
    Succeeded,
    /// The run was refused before this process had it, or was taken away. That is no failure if
    /// another process is at work there.
    Lost(Failure),
    Failed(Failure),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub exit_code: u8,
    pub why: String,
}

impl Failure {
    /// The exit codes of a failed run, and of an unreachable host.
    const FAILED: u8 = 2;
    const UNREACHABLE: u8 = 4;

    fn new(exit_code: u8, why: impl Into<String>) -> Self {
        let why = why.into();
        Self { exit_code, why }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// All of this process's clusters are done and baked.
    Done,
    Failed,
    /// Time has to pass, or another process has to act.
    Waiting,
    Interrupted,
}

/// What this process knows about a cluster.
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    pub place: Place,
    pub standing: Option<Standing>,
    /// When the last look ended.
    pub seen_s: u64,
    pub task: Option<TaskKind>,
    pub failure: Option<Failure>,
    pub is_checked: bool,
    /// Something has happened since the last look began.
    needs_look: bool,
    /// It had failed before this process began, so the operator wants it tried again.
    may_retry: bool,
    /// Why this process didn't get the run, until a look shows whether another has it.
    lost: Option<Failure>,
    attempts: u32,
    unanswered: u32,
    has_baked: bool,
}

impl Slot {
    fn is_done(&self) -> bool {
        self.standing.as_ref().is_some_and(Standing::is_done)
    }

    fn is_changing(&self) -> bool {
        matches!(self.task, Some(TaskKind::Start | TaskKind::Resume))
            || matches!(self.standing, Some(Standing::Running(_)))
    }

    /// Whether it may have failed.
    fn is_in_doubt(&self) -> bool {
        let is_sound = match &self.standing {
            None | Some(Standing::Unknown(_) | Standing::Failed { .. }) => false,
            Some(_) => true,
        };
        !is_sound || self.lost.is_some()
    }
}

pub struct Rollout {
    pub(crate) slots: Vec<Slot>,
    pub(crate) bake_s: u64,
    pub(crate) has_check: bool,
    options: RolloutOptions,
    /// The clusters that finish together, in order. Usually each group is a wave.
    pub(crate) groups: Vec<Vec<usize>>,
    /// The group whose turn it is. All before it were done, baked and healthy when that began.
    pub(crate) current: usize,
    /// The current group seems ready, and all clusters are looked at once more.
    is_confirming: bool,
    /// For each skipped cluster, those that must not change while it does.
    neighbors: Vec<(usize, BTreeSet<usize>)>,
    is_interrupted: bool,
}

impl Rollout {
    pub fn new(plan: &FleetPlan, part: &Part, options: RolloutOptions) -> Self {
        let slot = |place: Place| Slot {
            needs_look: place.scope != Scope::Unchecked,
            place,
            standing: None,
            seen_s: 0,
            task: None,
            failure: None,
            is_checked: false,
            may_retry: false,
            lost: None,
            attempts: 0,
            unanswered: 0,
            has_baked: false,
        };
        let slots: Vec<Slot> = places(plan, part).into_iter().map(slot).collect();
        let is_awaited = |at: &usize| matches!(slots[*at].place.scope, Scope::Own | Scope::Watched);
        let mut order: Vec<usize> = (0..slots.len()).filter(is_awaited).collect();
        order.sort_by_key(|at| slots[*at].place.rank);
        let groups = order.chunk_by(|a, b| slots[*a].place.rank == slots[*b].place.rank);
        let neighbors = part.skipped.iter().map(|skipped| {
            let own: BTreeSet<_> = plan.clusters[*skipped].exclusions().collect();
            let shares = |at: &usize| plan.clusters[*at].exclusions().any(|key| own.contains(&key));
            (*skipped, order.iter().copied().filter(shares).collect())
        });
        Self {
            groups: groups.map(<[usize]>::to_vec).collect(),
            neighbors: neighbors.collect(),
            slots,
            bake_s: plan.bake_s,
            has_check: plan.check.is_some(),
            options,
            current: 0,
            is_confirming: false,
            is_interrupted: false,
        }
    }

    /// Nothing new starts from now on.
    pub const fn interrupt(&mut self) {
        self.is_interrupted = true;
    }

    pub fn failures(&self) -> impl Iterator<Item = (usize, &Failure)> {
        let slots = self.slots.iter().enumerate();
        slots.filter_map(|(at, slot)| Some((at, slot.failure.as_ref()?)))
    }

    pub fn scope(&self, cluster: usize) -> Scope {
        self.slots[cluster].place.scope
    }

    /// The tasks to begin now. `now_s` counts from the start of this process.
    pub fn next(&mut self, now_s: u64) -> Vec<Task> {
        if !self.is_halted() && self.has_seen_all() {
            self.advance();
            self.judge();
        }
        let mut tasks = Vec::new();
        if !self.is_halted() && self.has_seen_all() {
            self.begin_runs(&mut tasks);
            self.begin_checks(&mut tasks);
        }
        self.begin_looks(now_s, &mut tasks);
        tasks
    }

    /// Only looks at each cluster once, to show where the rollout stands.
    pub fn next_looks(&mut self) -> Vec<Task> {
        let mut tasks = Vec::new();
        for at in 0..self.slots.len() {
            if self.slots[at].needs_look {
                self.begin(at, TaskKind::Look, &mut tasks);
            }
        }
        tasks
    }

    /// None while there is something to do or to wait for. Call it after [`Self::next`].
    pub fn end(&self) -> Option<End> {
        if self.is_busy() {
            return None;
        }
        if self.failures().next().is_some() {
            return Some(End::Failed);
        }
        if self.current == self.groups.len() {
            return Some(End::Done);
        }
        if self.is_interrupted {
            return Some(End::Interrupted);
        }
        let asks_again = self.so_far().any(|at| self.slots[at].unanswered > 0);
        (!asks_again && !self.keeps_waiting()).then_some(End::Waiting)
    }

    /// It only waits for baking, and for runs that are under way. A cluster of another process may
    /// never be started.
    fn keeps_waiting(&self) -> bool {
        let mut group = self.groups.get(self.current).into_iter().flatten();
        let is_baking = group.all(|at| self.slots[*at].is_done());
        self.options.waits && (is_baking || self.slots.iter().any(Slot::is_changing))
    }

    pub fn is_busy(&self) -> bool {
        self.slots.iter().any(|slot| slot.task.is_some())
    }

    pub fn report(&mut self, cluster: usize, report: Report, now_s: u64) {
        let slot = &mut self.slots[cluster];
        let task = slot.task.take();
        match report {
            Report::Seen(standing) => self.note(cluster, standing, now_s),
            Report::Succeeded if task == Some(TaskKind::Check) => slot.is_checked = true,
            Report::Succeeded => {
                slot.standing = Some(Standing::Running("finishing".to_owned()));
                slot.needs_look = true;
            }
            Report::Lost(failure) => (slot.lost, slot.needs_look) = (Some(failure), true),
            Report::Failed(failure) => slot.failure = Some(failure),
        }
    }

    fn note(&mut self, cluster: usize, standing: Standing, now_s: u64) {
        let slot = &mut self.slots[cluster];
        let is_first = matches!(slot.standing, None | Some(Standing::Unknown(_)));
        slot.may_retry |= is_first
            && slot.attempts == 0
            && matches!(standing, Standing::Failed { can_resume: true, .. });
        slot.unanswered = match standing {
            Standing::Unknown(_) => slot.unanswered + 1,
            _ => 0,
        };
        let is_of_another =
            matches!(standing, Standing::Running(_) | Standing::Stalled(_) | Standing::Done { .. });
        if let Some(lost) = slot.lost.take()
            && !(is_of_another && slot.attempts < MAX_ATTEMPTS)
            && !standing.is_done()
        {
            slot.failure = Some(lost);
        }
        // An earlier restart only makes the baking start over: the operator has had a look since.
        if let Standing::Done { restart: Some(restart), .. } = &standing
            && restart.age_s < now_s.min(self.bake_s)
            && !slot.has_baked
            && !is_first
            && slot.place.scope != Scope::Skipped
        {
            let why = format!("the member on {} restarted while baking", restart.host);
            slot.failure = Some(Failure::new(Failure::FAILED, why));
        }
        slot.has_baked |= standing.steady_s() >= Some(self.bake_s);
        (slot.standing, slot.seen_s) = (Some(standing), now_s);
    }

    fn is_halted(&self) -> bool {
        self.is_interrupted || self.failures().next().is_some()
    }

    fn has_seen_all(&self) -> bool {
        let is_seen = |slot: &Slot| slot.standing.is_some() || slot.place.scope == Scope::Unchecked;
        self.slots.iter().all(is_seen)
    }

    /// The clusters of the current group, and of all before it.
    fn so_far(&self) -> impl Iterator<Item = usize> {
        self.groups.iter().take(self.current + 1).flatten().copied()
    }

    /// Whether a group needs no more baking: the whole next one is done, and bakes in its place.
    /// Otherwise any reboot in any earlier wave would hold up the rollout.
    pub(crate) fn is_overtaken(&self, group: usize) -> bool {
        let is_done = |group: &Vec<usize>| group.iter().all(|at| self.slots[*at].is_done());
        self.groups.get(group + 1).is_some_and(is_done)
    }

    fn is_baked(&self, cluster: usize) -> bool {
        let standing = self.slots[cluster].standing.as_ref();
        standing.and_then(Standing::steady_s) >= Some(self.bake_s)
    }

    /// Goes on to the next group if the current one is ready, judging by fresh looks.
    fn advance(&mut self) {
        while let Some(group) = self.groups.get(self.current) {
            let is_done = group.iter().all(|at| self.slots[*at].is_done());
            if is_done && self.is_overtaken(self.current) {
                self.current += 1;
                self.is_confirming = false;
                continue;
            }
            let is_ready =
                |at: &usize| self.is_baked(*at) && (self.slots[*at].is_checked || !self.has_check);
            if !group.iter().all(is_ready) {
                self.is_confirming = false;
                return;
            }
            let involved: Vec<usize> =
                self.groups.iter().take(self.current + 2).flatten().copied().collect();
            if !std::mem::replace(&mut self.is_confirming, true) {
                involved.iter().for_each(|at| self.slots[*at].needs_look = true);
            }
            let is_fresh =
                |at: &usize| !self.slots[*at].needs_look && self.slots[*at].task.is_none();
            let is_healthy = |at: usize| {
                let standing = self.slots[at].standing.as_ref();
                standing.and_then(Standing::steady_s).is_some()
            };
            if !involved.iter().all(is_fresh) || !self.so_far().all(is_healthy) {
                return;
            }
            self.current += 1;
            self.is_confirming = false;
        }
    }

    /// Finds failures that others have had, and clusters that have become unhealthy.
    fn judge(&mut self) {
        let past: usize = self.groups.iter().take(self.current).map(Vec::len).sum();
        for (position, at) in Vec::from_iter(self.so_far()).into_iter().enumerate() {
            let slot = &mut self.slots[at];
            let will_retry = slot.may_retry && slot.place.scope == Scope::Own;
            let failure = match &slot.standing {
                _ if slot.needs_look || slot.task.is_some() => continue,
                Some(Standing::Unknown(why)) if slot.unanswered >= MAX_UNANSWERED => {
                    Failure::new(Failure::UNREACHABLE, why)
                }
                Some(Standing::Failed { why, .. }) if !will_retry => {
                    Failure::new(Failure::FAILED, why)
                }
                Some(Standing::Done { problem: Some(problem), .. }) => {
                    Failure::new(Failure::FAILED, format!("unhealthy after its run: {problem}"))
                }
                Some(Standing::Unknown(_) | Standing::Done { .. }) => continue,
                _ if position < past => {
                    Failure::new(Failure::FAILED, "its run was done, but no longer is")
                }
                _ => continue,
            };
            slot.failure = Some(failure);
        }
    }

    fn begin_runs(&mut self, tasks: &mut Vec<Task>) {
        let group = self.groups.get(self.current).cloned().unwrap_or_default();
        let has_doubts = self.so_far().any(|at| self.slots[at].is_in_doubt());
        let mut changing = self.slots.iter().filter(|slot| slot.is_changing()).count();
        // What is half done comes first.
        for wanted in [TaskKind::Resume, TaskKind::Start] {
            for at in group.iter().copied() {
                let slot = &self.slots[at];
                let kind = match slot.standing {
                    Some(Standing::NotStarted) if !has_doubts => TaskKind::Start,
                    Some(Standing::Stalled(_)) => TaskKind::Resume,
                    Some(Standing::Failed { .. }) if slot.may_retry => TaskKind::Resume,
                    _ => continue,
                };
                let may_begin = kind == wanted
                    && changing < self.options.parallel
                    && slot.place.scope == Scope::Own
                    && !slot.needs_look
                    && self.is_free(at);
                if may_begin && self.begin(at, kind, tasks) {
                    changing += 1;
                }
            }
        }
    }

    /// Whether no other cluster has this one's failure domains and machines.
    pub(crate) fn is_free(&self, cluster: usize) -> bool {
        let mut earlier = self.slots[cluster].place.after.iter();
        let mut skipped = self.neighbors.iter().filter(|(_, all)| all.contains(&cluster));
        earlier.all(|at| self.slots[*at].is_done())
            && !skipped.any(|(at, _)| self.slots[*at].is_changing())
    }

    fn begin_checks(&mut self, tasks: &mut Vec<Task>) {
        let group = self.groups.get(self.current).cloned().unwrap_or_default();
        if self.has_check && group.iter().all(|at| self.is_baked(*at)) {
            for at in group {
                if !self.slots[at].is_checked {
                    self.begin(at, TaskKind::Check, tasks);
                }
            }
        }
    }

    fn begin_looks(&mut self, now_s: u64, tasks: &mut Vec<Task>) {
        let recent = self.groups.iter().take(self.current + 1).rev().take(2);
        let recent: BTreeSet<usize> = recent.flatten().copied().collect();
        let so_far: BTreeSet<usize> = self.so_far().collect();
        let watch_s = WATCH_S.max(recent.len() as u64 / 2);
        let is_halted = self.is_halted();
        let is_over = self.current == self.groups.len();
        // Looks that take long must not keep a process from ever ending.
        let stays_anyway = self.keeps_waiting() || self.has_own_runs();
        // If there isn't room for all looks, none may be put off forever.
        let mut oldest_first = Vec::from_iter(0..self.slots.len());
        oldest_first.sort_by_key(|at| (!self.slots[*at].needs_look, self.slots[*at].seen_s));
        for at in oldest_first {
            let slot = &self.slots[at];
            let pause_s = match &slot.standing {
                _ if is_halted || is_over => None,
                Some(Standing::Unknown(_)) => so_far.contains(&at).then_some(POLL_S),
                _ if self.is_confirming => None,
                Some(Standing::Running(_)) => Some(POLL_S),
                _ if !recent.contains(&at) => None,
                Some(done @ Standing::Done { .. }) => {
                    let left_s = self.bake_s.saturating_sub(done.steady_s().unwrap_or(0));
                    Some(if left_s > 0 { left_s.min(watch_s) } else { watch_s })
                }
                _ => (slot.place.scope == Scope::Watched).then_some(POLL_S),
            };
            let may_poll = stays_anyway || slot.unanswered > 0;
            let is_due = may_poll && pause_s.is_some_and(|pause_s| now_s >= slot.seen_s + pause_s);
            // After a failure, only the results of this process's own runs still matter.
            if is_due || slot.needs_look && (!is_halted || slot.attempts > 0 && !slot.is_done()) {
                self.begin(at, TaskKind::Look, tasks);
            }
        }
    }

    fn has_own_runs(&self) -> bool {
        let is_run = |slot: &Slot| matches!(slot.task, Some(TaskKind::Start | TaskKind::Resume));
        self.slots.iter().any(is_run)
    }

    /// False if the cluster or this process is too busy.
    fn begin(&mut self, cluster: usize, kind: TaskKind, tasks: &mut Vec<Task>) -> bool {
        let under_way = self.slots.iter().filter(|slot| slot.task.is_some()).count();
        let slot = &mut self.slots[cluster];
        if slot.task.is_some() || under_way >= self.options.max_tasks {
            return false;
        }
        slot.task = Some(kind);
        match kind {
            TaskKind::Look => slot.needs_look = false,
            TaskKind::Start | TaskKind::Resume => {
                slot.attempts += 1;
                slot.may_retry = false;
            }
            TaskKind::Check => {}
        }
        tasks.push(Task { cluster, kind });
        true
    }
}
