//! Rollouts with faults. The decisions are those of real processes; clusters and time are simulated.
//!
//! Up to three operators run the same plan at once. Their processes die at any moment, and start
//! again without any memory. Answers arrive late, networks drop out, runs fail, members restart.
//! `SEED=NUMBER` repeats one rollout.

use std::collections::BTreeSet;
use std::ops::Range;

use runbook_fleet::{
    End, Failure, FleetPlan, Part, Report, Restart, Rollout, RolloutOptions, Standing, Task,
    TaskKind, Waves,
};

use crate::cluster;
use crate::random::Random;

/// As on real hosts.
const SILENCE_S: u64 = 30;
/// No fault begins after this time, so every rollout of a good version can finish.
const CALM_S: u64 = 400;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Good,
    DoesNotStart,
    /// These show within the time to bake.
    RaisesAlarm,
    KeepsCrashing,
    FailsTheCheck,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Run {
    NotStarted,
    /// By the process with this number.
    Running(u64),
    DiedAt(u64),
    Failed,
    DoneAt(u64),
}

struct Cluster {
    run: Run,
    starts: u32,
    restarted_s: u64,
    offline_until_s: u64,
}

enum Pending {
    /// The task reaches the hosts.
    Arrives,
    RunEnds,
    Answer(Report),
}

struct Process {
    number: u64,
    started_s: u64,
    rollout: Rollout,
    pending: Vec<(u64, Task, Pending)>,
}

struct World {
    seed: u64,
    random: Random,
    plan: FleetPlan,
    version: Version,
    skipped: BTreeSet<usize>,
    clusters: Vec<Cluster>,
    now_s: u64,
    takeovers: u32,
    races: u32,
}

fn random_plan(random: &mut Random) -> FleetPlan {
    let stages = random.below(3);
    let domains = 1 + random.below(6);
    let mut clusters = Vec::new();
    for number in 0..=random.count(9) {
        let stage = (stages > 0).then(|| random.below(stages).try_into().unwrap());
        let mut entry = cluster(&format!("c{number}"), stage);
        for _ in 0..random.below(3) {
            entry.failure_domains.insert(random.below(domains).to_string());
        }
        entry.occupies.insert(random.below(20).to_string());
        clusters.push(entry);
    }
    let waves = ["1,rest", "1,10%,rest", "1,3", "2,50%,rest"][random.count(4) - 1];
    waves.parse::<Waves>().unwrap().assign(&mut clusters);
    FleetPlan {
        clusters,
        bake_s: [0, 20, 60][random.count(3) - 1],
        check: random.one_in(2).then(String::new),
        parallel: random.count(5),
        ..FleetPlan::default()
    }
}

fn failure(why: &str) -> Failure {
    let why = why.to_owned();
    Failure { exit_code: 2, why }
}

impl World {
    fn new(seed: u64) -> Self {
        let mut random = Random(seed);
        let plan = random_plan(&mut random);
        let version = match random.below(8) {
            0 => Version::DoesNotStart,
            1 if plan.bake_s > 0 => Version::RaisesAlarm,
            2 if plan.bake_s > 0 => Version::KeepsCrashing,
            3 if plan.check.is_some() => Version::FailsTheCheck,
            _ => Version::Good,
        };
        let cluster =
            |_| Cluster { run: Run::NotStarted, starts: 0, restarted_s: 0, offline_until_s: 0 };
        Self {
            skipped: (0..plan.clusters.len()).filter(|_| random.one_in(8)).collect(),
            clusters: plan.clusters.iter().map(cluster).collect(),
            seed,
            random,
            plan,
            version,
            now_s: 0,
            takeovers: 0,
            races: 0,
        }
    }

    fn has_fault(&mut self, chances: u64) -> bool {
        self.now_s < CALM_S && self.random.one_in(chances)
    }

    fn standing(&self, at: usize) -> Standing {
        let cluster = &self.clusters[at];
        let now_s = self.now_s;
        match cluster.run {
            _ if now_s < cluster.offline_until_s => Standing::Unknown(String::new()),
            Run::NotStarted => Standing::NotStarted,
            Run::DiedAt(at_s) if now_s - at_s >= SILENCE_S => Standing::Stalled(String::new()),
            Run::Running(_) | Run::DiedAt(_) => Standing::Running(String::new()),
            Run::Failed => Standing::Failed { why: String::new(), can_resume: true },
            Run::DoneAt(at_s) => {
                let age_s = now_s - at_s;
                let shows_after_s = self.plan.bake_s - self.plan.bake_s / 10;
                let shows = |version| self.version == version && age_s >= shows_after_s;
                let restart_age_s = match shows(Version::KeepsCrashing) {
                    true => Some(age_s % shows_after_s),
                    false => (cluster.restarted_s > at_s).then(|| now_s - cluster.restarted_s),
                };
                let host = String::new();
                Standing::Done {
                    age_s,
                    restart: restart_age_s.map(|age_s| Restart { host, age_s }),
                    problem: shows(Version::RaisesAlarm).then(String::new),
                }
            }
        }
    }

    /// The rules, judged from what is really so when a cluster begins to change.
    fn check_change(&self, at: usize) {
        let seed = self.seed;
        let entry = &self.plan.clusters[at];
        assert!(!self.skipped.contains(&at), "{seed}: a skipped cluster runs");
        for (other_at, other) in self.plan.clusters.iter().enumerate() {
            let run = self.clusters[other_at].run;
            let is_near = !other.failure_domains.is_disjoint(&entry.failure_domains)
                || !other.occupies.is_disjoint(&entry.occupies);
            let is_settled = matches!(run, Run::NotStarted | Run::DoneAt(_));
            assert!(other_at == at || !is_near || is_settled, "{seed}: two in one domain");
            let is_baked = matches!(run, Run::DoneAt(s) if s + self.plan.bake_s <= self.now_s);
            let is_before = other.wave < entry.wave && !self.skipped.contains(&other_at);
            assert!(!is_before || is_baked, "{seed}: a wave was skipped");
        }
        let left = || (0..self.clusters.len()).filter(|at| !self.skipped.contains(at));
        let first = left().next().unwrap();
        let first_entry = &self.plan.clusters[first];
        let stage = self.plan.clusters.iter().find(|c| c.stage == first_entry.stage);
        let is_canary = at == first || entry.wave == stage.unwrap().wave;
        assert!(self.version == Version::Good || is_canary, "{seed}: past the canary");
    }

    fn arrive(&mut self, task: Task, process: u64) -> Pending {
        let at = task.cluster;
        let standing = self.standing(task.cluster);
        let report = match (task.kind, &standing) {
            (TaskKind::Look, _) => Report::Seen(standing),
            (TaskKind::Check, _) if self.version == Version::FailsTheCheck => {
                Report::Failed(failure("check"))
            }
            (TaskKind::Check, _) => Report::Succeeded,
            (TaskKind::Start, Standing::NotStarted)
            | (TaskKind::Resume, Standing::Stalled(_) | Standing::Failed { .. }) => {
                self.check_change(at);
                self.takeovers += u32::from(matches!(standing, Standing::Stalled(_)));
                self.clusters[at].starts += u32::from(task.kind == TaskKind::Start);
                self.clusters[at].run = Run::Running(process);
                return Pending::RunEnds;
            }
            _ => {
                self.races += 1;
                Report::Lost(failure("lost"))
            }
        };
        Pending::Answer(report)
    }

    fn finish_run(&mut self, at: usize) -> Pending {
        let has_failed = self.version == Version::DoesNotStart || self.has_fault(12);
        let (run, report) = match has_failed {
            true => (Run::Failed, Report::Failed(failure("run"))),
            false => (Run::DoneAt(self.now_s), Report::Succeeded),
        };
        self.clusters[at].run = run;
        Pending::Answer(report)
    }

    fn start_process(&mut self) -> Process {
        let options = RolloutOptions {
            parallel: self.plan.parallel,
            max_tasks: self.random.count(8),
            waits: !self.has_fault(3),
        };
        // As in CI, where each job runs one wave.
        let wave = self.has_fault(4).then(|| self.random.count(3));
        let part = Part { skipped: self.skipped.clone(), wave, clusters: None };
        Process {
            number: self.random.below(u64::MAX),
            started_s: self.now_s,
            rollout: Rollout::new(&self.plan, &part, options),
            pending: Vec::new(),
        }
    }

    /// Lets a process do what is due.
    fn step(&mut self, process: &mut Process) -> Option<End> {
        let elapsed_s = self.now_s - process.started_s;
        for (due_s, task, pending) in std::mem::take(&mut process.pending) {
            let next = match pending {
                pending if due_s > self.now_s => {
                    process.pending.push((due_s, task, pending));
                    continue;
                }
                Pending::Arrives => self.arrive(task, process.number),
                Pending::RunEnds => self.finish_run(task.cluster),
                Pending::Answer(report) => {
                    process.rollout.report(task.cluster, report, elapsed_s);
                    continue;
                }
            };
            let most_s = if matches!(next, Pending::RunEnds) { 20 } else { 3 };
            let due_s = self.now_s + self.random.below(most_s);
            process.pending.push((due_s, task, next));
        }
        let has_failed = process.rollout.failures().next().is_some();
        for task in process.rollout.next(elapsed_s) {
            let is_look = task.kind == TaskKind::Look;
            assert!(!has_failed || is_look, "{}: a start after a failure", self.seed);
            let due_s = self.now_s + self.random.below(3);
            process.pending.push((due_s, task, Pending::Arrives));
        }
        let runs = process.pending.iter();
        let runs =
            runs.filter(|(_, task, _)| matches!(task.kind, TaskKind::Start | TaskKind::Resume));
        assert!(runs.count() <= self.plan.parallel, "{}: too many at once", self.seed);
        process.rollout.end()
    }

    fn inject_faults(&mut self, processes: &mut [Option<Process>]) {
        let at = self.random.count(self.clusters.len() as u64) - 1;
        if self.has_fault(40) {
            self.clusters[at].offline_until_s = self.now_s + self.random.below(20);
        }
        if self.has_fault(60) {
            self.clusters[at].restarted_s = self.now_s;
        }
        for slot in processes {
            let Some(dead) = slot.take_if(|_| self.has_fault(30)) else {
                continue;
            };
            for cluster in &mut self.clusters {
                if cluster.run == Run::Running(dead.number) {
                    cluster.run = Run::DiedAt(self.now_s);
                }
            }
        }
    }

    /// Until a process that began after the last fault, and so runs the whole plan, has a result
    /// that no further attempt would change.
    fn play(&mut self) -> End {
        let mut processes = Vec::from_iter((0..self.random.count(3)).map(|_| None));
        self.now_s = CALM_S - self.random.below(CALM_S);
        while self.now_s < 10_000 {
            self.now_s += 1 + self.random.below(3);
            self.inject_faults(&mut processes);
            for slot in &mut processes {
                if slot.is_none() && self.random.one_in(5) {
                    *slot = Some(self.start_process());
                }
                let Some(process) = slot else { continue };
                let Some(end) = self.step(process) else {
                    continue;
                };
                if process.started_s > CALM_S + SILENCE_S {
                    return end;
                }
                *slot = None;
            }
        }
        panic!("{}: the rollout never ends", self.seed)
    }
}

fn simulate(seeds: Range<u64>) {
    let chosen = std::env::var("SEED").ok().map(|seed| seed.parse::<u64>().unwrap());
    let mut bad = 0;
    let mut takeovers = 0;
    let mut races = 0;
    for seed in chosen.map_or(seeds.clone(), |seed| seed..seed + 1) {
        let mut world = World::new(seed);
        let end = world.play();
        let left = world.clusters.iter().enumerate();
        let left: Vec<_> = left.filter(|(at, _)| !world.skipped.contains(at)).collect();
        assert!(left.iter().all(|(_, c)| c.starts <= 1), "{seed}: started twice");
        let is_done = left.iter().all(|(_, c)| matches!(c.run, Run::DoneAt(_)));
        match world.version == Version::Good || left.is_empty() {
            true => assert!(end == End::Done && is_done, "{seed}: {end:?}"),
            false => assert_eq!(end, End::Failed, "{seed}"),
        }
        bad += u64::from(world.version != Version::Good);
        (takeovers, races) = (takeovers + world.takeovers, races + world.races);
    }
    println!("{seeds:?}: {bad} bad versions, {takeovers} takeovers, {races} lost races");
    let often = (seeds.end - seeds.start) / 10;
    assert!(chosen.is_some() || [bad, takeovers.into(), races.into()].iter().all(|n| *n > often));
}

#[test]
fn a_few_hundred_rollouts_keep_the_rules() {
    simulate(0..300);
    // A process that only waits for others must end, even if its looks never leave it idle.
    assert_eq!(World::new(6588).play(), End::Done);
}

#[runbook_test::needs(full_run(same_rule_as = "a_few_hundred_rollouts_keep_the_rules"))]
#[test]
fn ten_thousand_rollouts_keep_the_rules() {
    simulate(300..10_300);
}
