//! Runs many schedules in parallel and summarizes the results.

use std::collections::BTreeMap;

use rayon::prelude::*;
use runbook_model::event::RunEnd;

use super::Start;
use super::judge::{Breach, SafetyRule, judge};
use super::operator::{ScheduleEnd, ScheduleRun, run_schedule};
use super::random::{Rng, schedule_id};
use super::schedule::{FaultTargets, Schedule};
use super::shrink::shrink;

/// The starting states of a campaign, and where faults can happen from each of them.
#[derive(Debug)]
pub struct Campaign {
    starts: Vec<(Start, FaultTargets)>,
    /// How the run ends from each start without faults.
    without_faults: Vec<&'static str>,
    excluded: Vec<ExcludedStart>,
}

/// A start that was excluded because its run ends before it changes anything.
#[derive(Clone, Debug)]
pub struct ExcludedStart {
    pub name: String,
    /// Why the run ends.
    pub reason: String,
}

/// The result of a campaign.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    pub schedules: usize,
    /// By starting state.
    pub starts: Vec<StartTally>,
    /// By kind of fault.
    pub faults: BTreeMap<&'static str, FaultTally>,
    /// How often runs were resumed.
    pub resumes: usize,
    /// Number of writes that were acknowledged to simulated clients.
    pub writes: usize,
    /// Number of schedules that broke a rule.
    pub failed: usize,
    /// The first schedule that broke each rule, shrunk.
    pub counterexamples: Vec<Counterexample>,
}

/// How runs from one starting state ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartTally {
    pub name: String,
    /// How the run ends without faults.
    pub without_faults: &'static str,
    pub schedules: usize,
    /// By how the run ended.
    pub ends: BTreeMap<&'static str, usize>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultTally {
    pub drawn: usize,
    /// How many of them took effect before the run was over.
    pub happened: usize,
}

/// A schedule that breaks a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Counterexample {
    /// The schedule's id, from which it can be generated again.
    pub id: u64,
    /// Number of faults before shrinking.
    pub drawn: usize,
    /// Name of the starting state.
    pub start: String,
    /// The shortest schedule that breaks the same rule.
    pub shrunk: Schedule,
    /// Descriptions of its faults.
    pub faults: Vec<String>,
    /// What happened, line by line.
    pub transcript: Vec<String>,
    /// The rule, and what was observed.
    pub breach: Breach,
}

/// The part of a result that the report needs.
struct ScheduleOutcome {
    schedule: Schedule,
    end: &'static str,
    happened: Vec<bool>,
    resumes: usize,
    writes: usize,
    breaches: Vec<Breach>,
}

impl Campaign {
    /// Runs each start once without faults, to learn where faults can happen. A start whose run
    /// ends before it changes anything is excluded.
    pub fn new(starts: Vec<Start>) -> Self {
        let mut campaign =
            Self { starts: Vec::new(), without_faults: Vec::new(), excluded: Vec::new() };
        for start in starts {
            let schedule = no_faults(campaign.starts.len());
            let result = run_schedule(&start, &schedule);
            if let Some(reason) = end_without_changes(&result)
                && judge(&start, &schedule, &result).is_empty()
            {
                let name = start.name;
                campaign.excluded.push(ExcludedStart { name, reason });
                continue;
            }
            let hosts = start.model.hosts.keys().cloned().collect();
            let mut targets = FaultTargets::new(&start.plan, hosts);
            targets.records = result.records;
            targets.member_queries = result.member_queries;
            campaign.without_faults.push(end_name(&result.end));
            campaign.starts.push((start, targets));
        }
        campaign
    }

    pub fn excluded(&self) -> &[ExcludedStart] {
        &self.excluded
    }

    /// Whether no start is left.
    pub const fn is_empty(&self) -> bool {
        self.starts.is_empty()
    }

    /// The schedule with this id. The lowest ids are schedules without faults, one for each start.
    pub fn schedule(&self, id: u64) -> Schedule {
        let count = self.starts.len();
        if let Ok(index) = usize::try_from(id)
            && index < count
        {
            return no_faults(index);
        }
        let mut rng = Rng::new(id);
        let start = rng.below(count);
        let faults = match self.starts.get(start) {
            Some((_, targets)) => targets.draw_faults(&mut rng),
            None => Vec::new(),
        };
        Schedule { id, start, faults, rolls_back: rng.chance(30), gives_up: rng.chance(50) }
    }

    /// Ids of `count` schedules: first those without faults, then those of the seed.
    pub fn ids(&self, seed: u64, count: usize) -> Vec<u64> {
        let without_faults = self.starts.len().min(count) as u64;
        let drawn = count as u64 - without_faults;
        (0..without_faults).chain((0..drawn).map(|index| schedule_id(seed, index))).collect()
    }

    /// Runs schedules in parallel.
    pub fn run(&self, ids: &[u64]) -> Report {
        let outcomes: Vec<ScheduleOutcome> =
            ids.par_iter().map(|id| self.outcome(self.schedule(*id))).collect();
        let mut report = self.tally(&outcomes);
        let mut first: BTreeMap<SafetyRule, &ScheduleOutcome> = BTreeMap::new();
        for outcome in &outcomes {
            // Only the first broken rule counts.
            if let Some(breach) = outcome.breaches.first() {
                first.entry(breach.rule).or_insert(outcome);
            }
        }
        let found: Vec<_> = first.into_iter().collect();
        report.counterexamples = found
            .par_iter()
            .filter_map(|(rule, outcome)| self.counterexample(*rule, &outcome.schedule))
            .collect();
        report
    }

    /// The rules that a schedule breaks.
    pub fn breaches(&self, schedule: &Schedule) -> Vec<Breach> {
        match self.starts.get(schedule.start) {
            Some((start, _)) => judge(start, schedule, &run_schedule(start, schedule)),
            None => Vec::new(),
        }
    }

    /// Shrinks a schedule that breaks a rule, as long as it still does.
    pub fn counterexample(&self, rule: SafetyRule, schedule: &Schedule) -> Option<Counterexample> {
        let breaks_rule = |s: &Schedule| self.breaches(s).iter().any(|b| b.rule == rule);
        let shrunk = shrink(schedule, breaks_rule);
        let (start, _) = self.starts.get(shrunk.start)?;
        let result = run_schedule(start, &shrunk);
        let breaches = judge(start, &shrunk, &result);
        Some(Counterexample {
            id: schedule.id,
            drawn: schedule.faults.len(),
            start: start.name.clone(),
            faults: shrunk.faults.iter().map(|f| f.describe(&start.plan)).collect(),
            transcript: result.transcript,
            breach: breaches.into_iter().find(|b| b.rule == rule)?,
            shrunk,
        })
    }

    fn outcome(&self, schedule: Schedule) -> ScheduleOutcome {
        let Some((start, _)) = self.starts.get(schedule.start) else {
            return ScheduleOutcome {
                schedule,
                end: "none",
                happened: Vec::new(),
                resumes: 0,
                writes: 0,
                breaches: Vec::new(),
            };
        };
        let result = run_schedule(start, &schedule);
        let breaches = judge(start, &schedule, &result);
        ScheduleOutcome {
            schedule,
            end: end_name(&result.end),
            happened: result.happened,
            resumes: result.resumes,
            writes: result.client_writes.count,
            breaches,
        }
    }

    fn tally(&self, outcomes: &[ScheduleOutcome]) -> Report {
        let mut report = Report {
            schedules: outcomes.len(),
            starts: self
                .starts
                .iter()
                .zip(&self.without_faults)
                .map(|((start, _), without_faults)| StartTally {
                    name: start.name.clone(),
                    without_faults,
                    ..StartTally::default()
                })
                .collect(),
            faults: BTreeMap::new(),
            resumes: 0,
            writes: 0,
            failed: 0,
            counterexamples: Vec::new(),
        };
        for outcome in outcomes {
            report.resumes += outcome.resumes;
            report.writes += outcome.writes;
            report.failed += usize::from(!outcome.breaches.is_empty());
            if let Some(start) = report.starts.get_mut(outcome.schedule.start) {
                start.schedules += 1;
                *start.ends.entry(outcome.end).or_default() += 1;
            }
            for (fault, happened) in outcome.schedule.faults.iter().zip(&outcome.happened) {
                let tally = report.faults.entry(fault.kind()).or_default();
                tally.drawn += 1;
                tally.happened += usize::from(*happened);
            }
        }
        report
    }
}

/// Why a run ended before it changed anything.
fn end_without_changes(result: &ScheduleRun) -> Option<String> {
    if result.state.touched_anything() {
        return None;
    }
    match &result.end {
        ScheduleEnd::Run(RunEnd::Refused { reason } | RunEnd::Failed { reason }) => {
            Some(reason.to_string())
        }
        ScheduleEnd::Run(RunEnd::Unreachable { reason }) => Some(reason.clone()),
        _ => None,
    }
}

/// A schedule without faults.
fn no_faults(start: usize) -> Schedule {
    Schedule { id: start as u64, start, faults: Vec::new(), rolls_back: false, gives_up: true }
}

/// How a run ended, in a few words.
const fn end_name(end: &ScheduleEnd) -> &'static str {
    match end {
        ScheduleEnd::Run(RunEnd::Done { .. }) => "done",
        ScheduleEnd::Run(RunEnd::RolledBack { .. }) => "rolled back",
        ScheduleEnd::Run(RunEnd::Refused { .. }) => "refused",
        ScheduleEnd::Run(RunEnd::Failed { .. }) => "failed before any change",
        ScheduleEnd::Run(RunEnd::Unreachable { .. }) => "unreachable before any change",
        ScheduleEnd::Run(_) | ScheduleEnd::NeverFinished(_) | ScheduleEnd::Error(_) => "no end",
    }
}
