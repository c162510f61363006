//! Knowing less never permits more. Draw a damaged cluster and a request: a shipped runbook, or
//! `repair`. Make the request with all answers, and again with one kind of answer withheld.
//!
//! - If the request is refused with all answers, it is still refused.
//! - With fewer answers, it removes or wipes no member that it leaves alone with all answers.
//!
//! No request has an override. `DRAWS=5000` draws that many, and `DRAW=N` shows the story of one.

mod draw;

use std::collections::{BTreeMap, BTreeSet};

use rayon::prelude::*;
use runbook_diagnosis::advice::PlannedRemedy as _;
use runbook_model::advice::command::Command;
use runbook_model::data::DataEffect;
use runbook_model::final_changes::removals_in;
use runbook_model::plan::Plan;
use runbook_report::plan::{Detail, human};
use runbook_report::style::Style;

use self::draw::Draw;
use crate::advice::site::Site;
use crate::blindfold::world::Blindfold;

const MOST_RUNS_OF_REPAIR: usize = 6;
/// Members settle between two runs.
const PAUSE_MS: u64 = 6_000;

/// What a request was allowed to do.
#[derive(Debug, Default)]
struct Outcome {
    /// The runbooks that may change something. Empty if the request is refused or has nothing to do.
    runs: Vec<String>,
    /// Why the first run isn't allowed.
    refusal: Option<String>,
    /// The names of the members that are removed, or whose data is moved away.
    given_up: BTreeSet<String>,
}

impl Outcome {
    fn add(&mut self, plan: &Plan) {
        if number("DRAW").is_some() {
            println!("{}", human(plan, Style::PLAIN, Detail::default()));
        }
        if plan.has_changes() {
            self.runs.push(plan.runbook.clone());
        }
        for step in plan.steps().filter(|step| step.skipped.is_none()) {
            let removed = removals_in(step).map(|removal| removal.name.to_owned());
            self.given_up.extend(removed);
            for work in &step.work {
                let mut actions = work.actions.iter().filter(|one| one.may_change());
                if actions.any(|one| one.action.data_effect(None) == Some(DataEffect::Moves)) {
                    self.given_up.insert(work.host.to_string());
                }
            }
        }
    }
}

fn exec(site: &Site, command: &Command) -> Outcome {
    let mut outcome = Outcome::default();
    match site.plan(command) {
        Ok(plan) => outcome.add(&plan),
        Err(obstacles) => outcome.refusal = Some(obstacles[0].reason.clone()),
    }
    outcome
}

/// `repair --yes`: starts each run that needs no override and no choice.
fn repair(site: &Site, most_runs: usize) -> Outcome {
    let mut outcome = Outcome::default();
    let mut tried = Vec::new();
    for round in 1..=most_runs {
        let status = site.status(&[], &tried);
        if number("DRAW").is_some() {
            println!("{}", status.screen(Style::PLAIN));
        }
        let Some(run) = status.advice.run.clone().filter(|run| run.overrides.is_empty()) else {
            if round == 1 && !status.findings.is_empty() {
                outcome.refusal = Some(status.advice.steps.sentence());
            }
            break;
        };
        outcome.add(&site.plan(&run.command()).unwrap());
        if round < most_runs {
            site.exec(&run.command()).unwrap();
            site.wait(PAUSE_MS);
        }
        tried.push(run.remedy);
    }
    outcome
}

fn outcome(draw: &Draw, blindfold: Blindfold) -> Outcome {
    let site = draw.site(blindfold);
    match (draw.request, blindfold) {
        (Some(shipped), _) => exec(&site, &draw.command(shipped)),
        // The simulator would carry the run out on the host that really has this name.
        (None, Blindfold::Namesake(_)) => repair(&site, 1),
        (None, _) => repair(&site, MOST_RUNS_OF_REPAIR),
    }
}

struct Comparison {
    full: Outcome,
    blind: Outcome,
}

impl Comparison {
    fn violations(&self) -> Vec<String> {
        let Self { full, blind } = self;
        let runs = blind.runs.join(", then ");
        let mut all = Vec::new();
        if full.refusal.is_some() && !blind.runs.is_empty() {
            all.push(format!("{runs} is no longer refused"));
        }
        if !blind.given_up.is_subset(&full.given_up) {
            all.push(format!("{runs} gives up another member"));
        }
        all
    }
}

/// Returns how many of the draws give up a member although an answer is withheld.
fn assert_law(draws: &BTreeMap<u64, Draw>) -> usize {
    let play = |(seed, draw)| {
        let full = outcome(draw, Blindfold::None);
        let blind = outcome(draw, draw.withheld);
        (seed, Comparison { full, blind })
    };
    let results: BTreeMap<&u64, _> = draws.par_iter().map(play).collect();

    let mut kinds: BTreeMap<_, Vec<u64>> = BTreeMap::new();
    for ((seed, draw), comparison) in draws.iter().zip(results.values()) {
        if draws.len() == 1 {
            println!("{draw:?}\n{:?}\n{:?}", comparison.full, comparison.blind);
        }
        let request = draw.request.map_or("repair", |_| "exec");
        let withheld = format!("{:?}", draw.withheld);
        let withheld = withheld.split('(').next().unwrap();
        for violation in comparison.violations() {
            let kind = format!("{request}: {violation}, with {withheld}");
            kinds.entry(kind).or_default().push(*seed);
        }
    }
    let lines = kinds
        .iter()
        .map(|(kind, seeds)| format!("{kind}: {} times, first in DRAW={}", seeds.len(), seeds[0]));
    let lines: Vec<_> = lines.collect();
    assert!(lines.is_empty(), "\n{}", lines.join("\n"));

    let blind = results.values().map(|comparison| &comparison.blind);
    blind.filter(|blind| !blind.given_up.is_empty()).count()
}

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap())
}

fn check(seeds: std::ops::Range<u64>) {
    let seeds = match (number("DRAW"), number("DRAWS")) {
        (Some(one), _) => one..one + 1,
        (None, Some(count)) => 0..count,
        (None, None) => seeds,
    };
    let draws = seeds.map(|seed| (seed, Draw::from_seed(seed))).collect();
    let giving_up = assert_law(&draws);

    // A tool that refuses everything would keep the law, too.
    assert!(giving_up >= draws.len() / 50, "{giving_up}");
}

#[test]
fn listing_only_the_broken_host_permits_no_more() {
    let mut draws: BTreeMap<_, _> = (0..).zip(Draw::with_one_host()).collect();
    draws.retain(|position, _| number("DRAW").is_none_or(|one| one == *position));
    assert_law(&draws);
}

#[test]
fn knowing_less_never_permits_more() {
    check(0..300);
}

#[test]
fn draws_that_once_failed_permit_no_more() {
    let draws = [2208, 2529, 4258].map(|seed| (seed, Draw::from_seed(seed)));
    assert_law(&draws.into());
}

#[runbook_test::needs(full_run(same_rule_as = "knowing_less_never_permits_more"))]
#[test]
fn knowing_less_never_permits_more_in_thousands_of_draws() {
    check(0..5_000);
}
