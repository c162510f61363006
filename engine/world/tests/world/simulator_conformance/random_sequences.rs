//! Random sequences of operations.

use std::collections::BTreeSet;

use runbook_model::cluster::{MemberProbe, MemberStatus, SilentCause};

use super::cluster_pair::{ClusterPair, MAX_MEMBERS};
use super::observation::statuses;
use super::operations::Operation::{self, *};
use super::operations::existing;
use super::sequences::{NamedRun, check_all};
use crate::etcd::versions;

/// Operations per sequence.
const LENGTH: usize = 14;

/// `RUNBOOK_TEST_SEEDS="5 6 7"` runs other sequences.
fn seeds() -> Vec<u64> {
    let seeds = std::env::var("RUNBOOK_TEST_SEEDS").unwrap_or_else(|_| "1 2 3".to_owned());
    seeds.split_whitespace().map(|s| s.parse().unwrap()).collect()
}

/// A small random number generator of our own, so that a seed means the same with every version of
/// a crate.
struct Dice(u64);

impl Dice {
    fn below(&mut self, sides: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        usize::try_from(self.0 % sides as u64).unwrap()
    }

    fn pick<T: Copy>(&mut self, all: &[T]) -> Option<T> {
        (!all.is_empty()).then(|| all[self.below(all.len())])
    }
}

/// The state that decides which operations are possible.
struct Candidates {
    serving: Vec<usize>,
    running: Vec<usize>,
    stopped: Vec<usize>,
    /// Stopped learners. Whether they can be promoted depends on single log entries.
    halted: BTreeSet<usize>,
    revision: i64,
    /// Members of the cluster, as last reported.
    known: BTreeSet<usize>,
}

impl Candidates {
    fn of(pair: &mut ClusterPair, started: &BTreeSet<usize>, known: &mut BTreeSet<usize>) -> Self {
        let probes = pair.simulated_probes();
        let is_stopped = |p: &MemberProbe| matches!(p, MemberProbe::Silent { cause, .. } if *cause == SilentCause::Refused);
        let all = 0..probes.len();
        let (stopped, running): (Vec<_>, Vec<_>) = all.partition(|i| is_stopped(&probes[*i]));
        let age = |s: &&MemberStatus| (s.raft_term, s.raft_index);
        let with_list = statuses(&probes).map(|(_, s)| s).filter(|s| s.members.is_some());
        let list = with_list.max_by_key(age).and_then(|s| s.members.clone());
        let list = list.unwrap_or_default();
        let index_by_urls =
            |urls: &[String]| (0..MAX_MEMBERS).find(|i| urls.contains(&pair.peer_url(*i)));
        let index = |m: &runbook_model::cluster::Member| index_by_urls(&m.peer_urls);
        let listed: BTreeSet<usize> = list.iter().filter_map(index).collect();
        if !listed.is_empty() {
            known.clone_from(&listed);
        }
        let learners = list.iter().filter(|m| m.is_learner).filter_map(index);
        Self {
            serving: statuses(&probes).map(|(i, _)| i).collect(),
            halted: learners.filter(|i| started.contains(i) && stopped.contains(i)).collect(),
            revision: statuses(&probes).map(|(_, s)| s.revision).min().unwrap_or(0),
            running,
            stopped,
            known: known.clone(),
        }
    }
}

/// The next operation, or none if the random choice isn't possible.
fn next(dice: &mut Dice, candidates: &Candidates) -> Option<Operation> {
    let through = dice.pick(&candidates.serving);
    let member = dice.below(MAX_MEMBERS);
    let key = ["a", "b", "c"][dice.below(3)].to_owned();
    Some(match dice.below(16) {
        0 | 1 => Put(through?, key),
        2 => Delete(through?, key),
        3 | 4 => {
            let i = dice.pick(&candidates.stopped)?;
            // Whether a removed member finds its removal in its own log is random.
            if candidates.running.is_empty() && !candidates.known.contains(&i) {
                return None;
            }
            let mut with = candidates.known.clone();
            with.insert(i);
            Start(i, existing(&with.into_iter().collect::<Vec<_>>()))
        }
        5 | 6 => Stop(dice.pick(&candidates.running)?),
        7 | 8 => Add(through?, member, dice.below(3) > 0),
        9 | 10 if !candidates.halted.contains(&member) => Promote(through?, member),
        11 => Remove(through?, member),
        12 if candidates.running.contains(&member) => {
            MoveLeader(if dice.below(2) == 0 { None } else { through }, member)
        }
        13 => {
            // etcd accepts one compaction to revision 0, which does nothing.
            let before = i64::try_from(dice.below(4)).unwrap() - 1;
            Compact(through?, before.min(candidates.revision - 1))
        }
        14 => {
            let revision = i64::try_from(dice.below(6)).unwrap();
            HashAt(revision)
        }
        15 => match dice.pick(&candidates.stopped) {
            Some(i) if !candidates.known.contains(&i) => Forget(i),
            _ => Settle,
        },
        _ => return None,
    })
}

fn sequence(version: &str, seed: u64) -> Result<ClusterPair, String> {
    let mut dice = Dice(seed.wrapping_mul(0x9E37_79B9_7F4A_7C15) | 1);
    let first = [1, 3][dice.below(2)];
    let mut pair = ClusterPair::start_cluster(version, first)?;
    let mut started: BTreeSet<usize> = (0..first).collect();
    let mut known = started.clone();
    let mut done = 0;
    while done < LENGTH {
        let candidates = Candidates::of(&mut pair, &started, &mut known);
        let Some(operation) = next(&mut dice, &candidates) else {
            continue;
        };
        if let Start(i, _) = operation {
            started.insert(i);
        }
        pair.run(&operation)?;
        done += 1;
    }
    Ok(pair)
}

#[runbook_test::needs(server, all_cores)]
#[test]
fn random_sequences() {
    let mut runs: Vec<NamedRun<'_>> = Vec::new();
    for version in versions() {
        for seed in seeds() {
            let version = version.clone();
            runs.push(NamedRun {
                name: format!("seed {seed}, {version}"),
                run: Box::new(move || sequence(&version, seed)),
            });
        }
    }
    check_all(&runs);
}
