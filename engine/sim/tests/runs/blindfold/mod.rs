//! With less knowledge, a diagnosis says less. Draw a state, and diagnose it with full sight. Then take
//! something away, and diagnose it again. The blind diagnosis may state nothing that the full one
//! contradicts, and its `next:` may not give up more.
//!
//! `DRAWS=5000` draws that many, and `DRAW=N` shows both screens of one.

mod judge;
mod proxy;
pub mod world;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use rayon::prelude::*;

use self::judge::{Comparison, screen};
use self::world::Blindfold;
use crate::advice::site::Site;
use crate::composition::Start;
use crate::incidents::{DAMAGES, Damage};
use crate::refusals::cluster_states::host;

const MEMBERS: usize = 3;
const KINDS_OF_BLINDFOLD: u64 = 17;
const DAY_S: i64 = 86_400;
/// Members notice that they have no leader within this time.
const SETTLE_MS: u64 = 6_000;

/// The host can show that these are gone, however recent the line is.
const REFUTABLE_FAULTS: [&str; 4] = [
    "walpb: crc mismatch",
    "failed to open database",
    "listen tcp 127.0.0.1:2380: bind: address already in use",
    "no space left on device",
];
/// Only a start can show that.
const OTHER_FAULTS: [&str; 6] = [
    "failed to open WAL: structure needs cleaning",
    "tocommit(9) is out of range. Was the raft log corrupted, truncated, or lost?",
    "listen tcp 10.0.0.9:2380: bind: cannot assign requested address",
    "flag provided but not defined: -nme",
    "read-only file system",
    "the moon is full",
];

#[derive(Debug)]
struct Draw {
    damages: Vec<(Damage, usize)>,
    blindfold: Blindfold,
}

impl Draw {
    fn from_seed(seed: u64) -> Self {
        let mut dice = DefaultHasher::new();
        let mut below = |n: usize| {
            seed.hash(&mut dice);
            usize::try_from(dice.finish() % n as u64).unwrap()
        };

        let mut hosts: Vec<_> = (1..=MEMBERS).collect();
        let mut damages = Vec::new();
        for _ in 0..below(MEMBERS + 1) {
            let (damage, _) = DAMAGES[below(DAMAGES.len())];
            damages.push((damage, hosts.remove(below(hosts.len()))));
        }
        damages.sort();
        // etcd only changes its members while all of them work.
        let mut may_change = true;
        damages.retain(|(damage, _)| {
            !matches!(damage, Damage::Learner | Damage::Removed) || std::mem::take(&mut may_change)
        });

        let n = 1 + below(MEMBERS);
        let blindfold = match seed % KINDS_OF_BLINDFOLD {
            0 => Blindfold::OnlyHost(n),
            1 => Blindfold::WithoutHost(n),
            2 => Blindfold::HostTwice(n),
            3 => Blindfold::WithOutsider,
            4 => Blindfold::OnlyOutsider,
            5 => Blindfold::NoSudo,
            6 => Blindfold::LoginRefused(n),
            7 => Blindfold::SshPortClosed(n),
            8 => Blindfold::NoClientCertificate,
            9 => Blindfold::MissingTools,
            10 => Blindfold::NoSystemd,
            11 => Blindfold::UnreadableData(n),
            12 => Blindfold::ProbeTimesOut(n),
            13 => Blindfold::EvidenceTimesOut(n),
            14 => Blindfold::EmptyLog,
            15 => Blindfold::CuredFault(REFUTABLE_FAULTS[below(REFUTABLE_FAULTS.len())], 5),
            _ => Blindfold::CuredFault(OTHER_FAULTS[below(OTHER_FAULTS.len())], DAY_S),
        };
        Self { damages, blindfold }
    }

    /// The violations, and both screens.
    fn play(&self) -> (Vec<String>, String) {
        let mut site = Site::new(Start::SpareHosts);
        site.wear(Blindfold::None, MEMBERS);
        for (damage, n) in &self.damages {
            let other = host(if *n == 1 { 2 } else { 1 });
            let _clock = site.runtime.enter();
            site.world.edit(|model| damage.happen(model, &host(*n), &other));
        }
        site.wait(SETTLE_MS);

        let full = site.status(&[], &[]);
        site.wear(self.blindfold, MEMBERS);
        let blind = site.status(&[], &[]);
        let removed = self.damages.iter().filter(|(one, _)| *one == Damage::Removed);
        let comparison = Comparison {
            full: &full,
            blind: &blind,
            blindfold: self.blindfold,
            was_removed: removed.map(|(_, n)| host(*n)).collect(),
        };
        let screens = format!("{self:?}\n{}\nblind:\n{}", screen(&full), screen(&blind));
        (comparison.violations(), screens)
    }

    fn kind_of_blindfold(&self) -> String {
        let name = format!("{:?}", self.blindfold);
        name.split('(').next().unwrap().to_owned()
    }
}

fn check(seeds: std::ops::Range<u64>) {
    let number = |name| std::env::var(name).ok().map(|text| text.parse().unwrap());
    let seeds = match (number("DRAW"), number("DRAWS")) {
        (Some(one), _) => one..one + 1,
        (None, Some(count)) => 0..count,
        (None, None) => seeds,
    };

    // The simulator is deterministic, so equal draws have equal results.
    let draws = seeds.rev().map(|seed| (format!("{:?}", Draw::from_seed(seed)), seed));
    let seeds: BTreeSet<_> = draws.collect::<BTreeMap<_, _>>().into_values().collect();
    let play = |seed| (seed, Draw::from_seed(seed).play());
    let results: BTreeMap<_, _> = seeds.into_par_iter().map(play).collect();
    println!("{} different draws", results.len());

    let mut kinds: BTreeMap<_, Vec<u64>> = BTreeMap::new();
    for (seed, (violations, screens)) in &results {
        if results.len() == 1 {
            println!("{screens}");
        }
        for violation in violations {
            let blindfold = Draw::from_seed(*seed).kind_of_blindfold();
            kinds.entry((violation, blindfold)).or_default().push(*seed);
        }
    }
    let lines = kinds.iter().map(|((violation, blindfold), seeds)| {
        let count = seeds.len();
        let first = seeds[0];
        format!("{violation}, with {blindfold}: {count} times, first in DRAW={first}")
    });
    let lines: Vec<_> = lines.collect();
    assert!(lines.is_empty(), "\n{}", lines.join("\n"));
}

#[test]
fn a_blind_diagnosis_says_nothing_false() {
    check(0..340);
}

#[runbook_test::needs(full_run(same_rule_as = "a_blind_diagnosis_says_nothing_false"))]
#[test]
fn a_blind_diagnosis_says_nothing_false_in_thousands_of_draws() {
    check(0..5_000);
}
