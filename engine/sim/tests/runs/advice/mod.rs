//! The law of advice. Draw a cluster, a state and a request. If the request is refused, follow the
//! advice, and repeat. Within four steps, the job is done, or the advice is a task that this test can't
//! do, or runbook has said that there is no way. The same advice never returns in the same state, and
//! no advised command is refused.
//!
//! `DRAWS=5000` draws that many, and `DRAW=N` shows the story of one.

mod draw;
mod operator;
mod site;

use std::collections::BTreeMap;

use rayon::prelude::*;

use self::draw::Draw;
use self::operator::Operator;

fn check(seeds: std::ops::Range<u64>) -> BTreeMap<String, usize> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let seeds = match (number("DRAW"), number("DRAWS")) {
        (Some(one), _) => one..one + 1,
        (None, Some(count)) => 0..count,
        (None, None) => seeds,
    };

    // The simulator is deterministic, so equal draws share one story.
    let draws = seeds
        .rev()
        .map(|seed| (format!("{:?}", Draw::from_seed(seed)), seed));
    let draws: BTreeMap<_, _> = draws.collect();
    let play = |(draw, seed)| (seed, (draw, Operator::play(&Draw::from_seed(seed))));
    let stories: BTreeMap<_, _> = draws.into_par_iter().map(play).collect();
    println!("{} different draws", stories.len());

    let mut followed = BTreeMap::new();
    let mut endings = BTreeMap::new();
    let mut violations = Vec::new();
    for (seed, (draw, story)) in &stories {
        let text = format!("DRAW={seed}: {draw}\n  {}", story.lines.join("\n  "));
        match &story.ending {
            Ok(ending) => endings.entry(ending).or_insert((0, seed)).0 += 1,
            Err(why) => violations.push(format!("{text}\n  VIOLATED: {why}")),
        }
        if stories.len() == 1 {
            println!("{text}");
        }
        for kind in &story.followed {
            *followed.entry(kind.clone()).or_default() += 1;
        }
    }
    for (ending, (count, seed)) in endings {
        println!("ended {count:>5} times, first in {seed:>4}: {ending:?}");
    }
    for (kind, count) in &followed {
        println!("followed {count:>5} times: {kind}");
    }
    let shown = violations[..violations.len().min(12)].join("\n\n");
    assert!(
        violations.is_empty(),
        "{} failed\n{shown}",
        violations.len()
    );
    followed
}

#[test]
fn advice_leads_somewhere() {
    let followed = check(0..208);
    // A law that no draw reaches would hold, too.
    for kind in ["repair", "resume", "override", "task"] {
        assert!(followed.keys().any(|own| own.starts_with(kind)), "{kind}");
    }
}

#[runbook_test::needs(full_run)]
#[test]
fn advice_leads_somewhere_in_thousands_of_draws() {
    check(0..5_000);
}
