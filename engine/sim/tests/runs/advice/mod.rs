//! The law of advice. Draw a cluster, a state and a request. If the request is refused, follow the
//! advice, and repeat. Within four steps, the job is done, or the advice is a task that this test can't
//! do, or runbook has said that there is no way. The same advice never returns in the same state, and
//! no advised command is refused or has nothing to run.
//!
//! `DRAWS=5000` draws that many, and `DRAW=N` shows the story of one.

mod draw;
pub mod operator;
pub mod site;

use std::collections::BTreeMap;

use rayon::prelude::*;

use self::draw::Draw;
use self::operator::Operator;
use crate::refusals::exec::root;

fn check(seeds: std::ops::Range<u64>) -> BTreeMap<String, usize> {
    let number = |name| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let seeds = match (number("DRAW"), number("DRAWS")) {
        (Some(one), _) => one..one + 1,
        (None, Some(count)) => 0..count,
        (None, None) => seeds,
    };

    // The simulator is deterministic, so equal draws share one story.
    let draws = seeds.rev().map(|seed| (format!("{:?}", Draw::from_seed(seed)), seed));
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
    assert!(violations.is_empty(), "{} failed\n{shown}", violations.len());
    followed
}

/// The runbooks that advice can name and no draw reaches, each with the lab's test that follows it.
const EXAMPLES: [(&str, &str); 13] = [
    ("convert", "advised-jobs"),
    ("enable-tls", "advised-jobs"),
    ("maintain", "advised-jobs"),
    ("member-update", "advised-jobs"),
    ("move-data", "advice"),
    ("pods/read-claims", "claims"),
    ("pods/read-failed", "claims"),
    ("recover-corrupt", "advised-jobs"),
    ("restore", "advised-jobs"),
    ("rotate-certs", "advised-jobs"),
    ("scale-down", "advised-jobs"),
    ("set-quota", "advised-jobs"),
    ("upgrade", "advised-jobs"),
];

fn has_example(runbook: &str) -> bool {
    let Some((_, test)) = EXAMPLES.iter().find(|(name, _)| *name == runbook) else {
        return false;
    };
    let text = std::fs::read_to_string(root().join("tests/lab/scenarios").join(test)).unwrap();
    text.contains(runbook.trim_start_matches("pods/"))
}

#[test]
fn advice_leads_somewhere() {
    let followed = check(0..208);
    if std::env::var_os("DRAW").is_some() {
        return;
    }

    // A law that no draw reaches would hold, too.
    for kind in ["resume", "override", "task"] {
        assert!(followed.keys().any(|own| own.starts_with(kind)), "{kind}");
    }
    let jobs = std::fs::read_to_string(root().join("engine/model/src/advice/job.rs")).unwrap();
    let runbooks = jobs.split('"').filter_map(|text| text.strip_suffix(".etcdrb"));
    for runbook in runbooks {
        let is_drawn = followed.contains_key(&format!("repair {runbook}.etcdrb"));
        assert!(is_drawn || has_example(runbook), "no test follows {runbook}");
    }
}

#[test]
fn draws_that_once_failed_lead_somewhere() {
    for seed in [292, 1020, 1157, 3757] {
        check(seed..seed + 1);
    }
}

#[runbook_test::needs(full_run(same_rule_as = "advice_leads_somewhere"))]
#[test]
fn advice_leads_somewhere_in_thousands_of_draws() {
    check(0..5_000);
}
