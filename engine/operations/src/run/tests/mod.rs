//! The law of stopped runs: however a run stops, following the screen ends it. It is then done, rolled
//! back or given up, and holds no lock. No command is recommended twice without progress in between.
//!
//! The commands are the real operations, with real inventories and journals, on simulated hosts.
//! `DRAWS=5000` draws that many, and `DRAW=N` only that one. `STORIES=FILE` keeps all their stories.

mod draw;
mod operator;
mod site;
mod terminal;

use std::collections::BTreeMap;

use self::draw::{Draw, Work};
use self::operator::{Ending, Operator, Story};
use crate::context::threads;

fn tell(seed: u64, story: &Story) -> String {
    let Draw { work, stops, changes, opening } = Draw::from_seed(seed);
    let work = match work {
        Work::Own(text) => text,
        Work::Shipped(name, values) => format!("{name} {values:?}\n"),
    };
    let lines = story.lines.join("\n  ");
    format!(
        "DRAW={seed}\n{work}{stops:?} {changes:?} {opening:?}\n  {lines}\n{:?}\n\n",
        story.ending
    )
}

/// Returns how often each ending was reached.
fn check(seeds: impl IntoIterator<Item = u64>) -> BTreeMap<Ending, usize> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let seeds: Vec<u64> = match (number("DRAW"), number("DRAWS")) {
        (Some(one), _) => vec![one],
        (None, Some(count)) => (0..count).collect(),
        (None, None) => seeds.into_iter().collect(),
    };
    let cores = std::thread::available_parallelism().unwrap().get();
    let play = |seed: &u64| Operator::play(&Draw::from_seed(*seed));
    let mut stories = Vec::new();
    // A test's own thread has too small a stack.
    std::thread::scope(|scope| {
        threads::spawn(scope, || stories = threads::map(cores, &seeds, play)).unwrap();
    });

    let mut endings = BTreeMap::new();
    let mut violations = BTreeMap::new();
    for (seed, story) in seeds.iter().zip(&stories) {
        match &story.ending {
            Ok(ending) => *endings.entry(*ending).or_default() += 1,
            Err(kind) => violations.entry(kind).or_insert((0, tell(*seed, story))).0 += 1,
        }
    }
    if let Some(file) = std::env::var_os("STORIES") {
        let all: String = seeds.iter().zip(&stories).map(|(seed, one)| tell(*seed, one)).collect();
        std::fs::write(file, format!("{all}{endings:?}\n")).unwrap();
    }
    let kinds = violations
        .iter()
        .map(|(kind, (count, story))| format!("VIOLATED {count} times: {kind:?}\n{story}"));
    assert!(violations.is_empty(), "{}", kinds.collect::<String>());
    endings
}

#[runbook_test::needs(time)]
#[test]
fn following_the_screen_ends_a_stopped_run() {
    // These draws have failed before.
    let endings = check((0..150).chain([1077, 1468, 2152, 3637, 4856]));

    // A law that no draw reaches would hold, too.
    for ending in [Ending::Done, Ending::RolledBack, Ending::Unlocked] {
        assert!(endings.contains_key(&ending), "{endings:?}");
    }
}

#[runbook_test::needs(full_run(same_rule_as = "following_the_screen_ends_a_stopped_run"))]
#[test]
fn following_the_screen_ends_thousands_of_stopped_runs() {
    check(0..5_000);
}
