//! Sequences of operations that operators use, and some that they shouldn't.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use runbook_model::change::ClusterChange;
use runbook_model::host::HostName;

use super::cluster_pair::ClusterPair;
use super::operations::Operation::{self, *};
use super::operations::{existing, new};
use crate::etcd::versions;

type Sequence = (&'static str, usize, Vec<Operation>);

fn put(through: usize, key: &str) -> Operation {
    Put(through, key.to_owned())
}

fn delete(through: usize, key: &str) -> Operation {
    Delete(through, key.to_owned())
}

fn host(i: usize) -> HostName {
    HostName::new(format!("e{}", i + 1))
}

fn sequences() -> Vec<Sequence> {
    vec![
        ("grow by a learner", 3, grow()),
        ("grow one by one", 1, from_one()),
        ("two voters in a row", 1, two_in_a_row()),
        ("two voters in a row on three", 3, two_on_three()),
        ("shrink", 3, shrink()),
        ("restarts after the voters change", 1, restarts()),
        ("the leader goes", 3, leader_goes()),
        ("quorum lost and regained", 3, lost_and_regained()),
        ("history", 3, history()),
        ("a full store", 1, full()),
        ("wrong beginnings", 3, wrong_beginnings()),
        ("learners", 1, learners()),
        ("a snapshot restored", 1, restored()),
        ("a learner renamed", 1, renamed()),
    ]
}

fn grow() -> Vec<Operation> {
    vec![
        put(0, "a"),
        Add(0, 3, true),
        Settle,
        Add(0, 3, true),
        Add(1, 3, true),
        put(1, "b"),
        Promote(0, 3),
        Start(3, existing(&[0, 1, 2, 3])),
        put(3, "refused"),
        MoveLeader(None, 3),
        Promote(1, 3),
        put(3, "c"),
        Add(0, 2, false),
        MoveLeader(None, 3),
        delete(0, "a"),
        HashAt(0),
    ]
}

fn from_one() -> Vec<Operation> {
    vec![
        put(0, "a"),
        Add(0, 1, false),
        put(0, "unanswered"),
        Add(0, 2, false),
        Start(1, existing(&[0, 1])),
        put(1, "b"),
        Add(0, 2, false),
        Settle,
        Add(0, 2, false),
        put(0, "c"),
        Add(0, 3, false),
        Start(2, existing(&[0, 1, 2])),
        Stop(1),
        put(2, "d"),
        Remove(0, 1),
        put(0, "e"),
    ]
}

fn two_in_a_row() -> Vec<Operation> {
    vec![
        Add(0, 1, false),
        Add(0, 2, false),
        Remove(0, 1),
        Promote(0, 1),
        put(0, "unanswered"),
        Compact(0, 0),
        Stop(0),
        Start(0, existing(&[0])),
        Start(1, existing(&[0, 1])),
        put(0, "a"),
    ]
}

fn two_on_three() -> Vec<Operation> {
    vec![
        Settle,
        Add(0, 3, false),
        put(0, "a"),
        Add(0, 3, false),
        Stop(2),
        put(0, "unanswered"),
        Start(2, existing(&[0, 1, 2])),
        put(0, "b"),
        Remove(0, 3),
        Settle,
        Remove(0, 3),
        Add(0, 3, true),
        Remove(0, 3),
        Add(0, 3, true),
        Start(3, existing(&[0, 1, 2, 3])),
        Promote(2, 3),
    ]
}

fn shrink() -> Vec<Operation> {
    vec![
        put(0, "a"),
        Remove(0, 2),
        Settle,
        Remove(0, 3),
        Remove(0, 2),
        Start(2, existing(&[0, 1, 2])),
        put(0, "b"),
        Stop(1),
        put(0, "unanswered"),
        Remove(0, 1),
        Start(1, existing(&[0, 1])),
        Settle,
        Remove(0, 1),
        put(0, "c"),
        Remove(0, 0),
        Update(0, 0, 1),
        put(0, "d"),
    ]
}

fn restarts() -> Vec<Operation> {
    vec![
        Add(0, 1, true),
        Start(1, existing(&[0, 1])),
        Promote(0, 1),
        Stop(1),
        Stop(0),
        Start(0, existing(&[0])),
        Start(1, existing(&[0, 1])),
        Settle,
        MoveLeader(None, 0),
        Remove(0, 1),
        Stop(0),
        Start(0, existing(&[0])),
        put(0, "a"),
        Stop(0),
        Start(0, existing(&[0])),
        put(0, "b"),
    ]
}

fn leader_goes() -> Vec<Operation> {
    vec![
        MoveLeader(None, 0),
        put(0, "a"),
        MoveLeader(Some(1), 2),
        MoveLeader(Some(0), 0),
        MoveLeader(Some(0), 3),
        MoveLeader(Some(0), 2),
        MoveLeader(None, 0),
        Settle,
        Remove(0, 0),
        put(1, "b"),
        Start(0, existing(&[0, 1, 2])),
        Forget(0),
        Add(1, 0, true),
        Start(0, existing(&[0, 1, 2])),
        Promote(1, 0),
        put(0, "c"),
    ]
}

fn lost_and_regained() -> Vec<Operation> {
    vec![
        put(0, "a"),
        Stop(2),
        put(0, "b"),
        Stop(1),
        put(0, "unanswered"),
        Add(0, 3, true),
        Defragment(0),
        HashAt(2),
        Stop(0),
        Start(0, existing(&[0, 1, 2])),
        Start(1, existing(&[0, 1, 2])),
        put(1, "c"),
        Start(2, existing(&[0, 1, 2])),
        put(2, "d"),
    ]
}

fn history() -> Vec<Operation> {
    vec![
        put(0, "a"),
        put(1, "a"),
        put(2, "b"),
        delete(0, "b"),
        delete(0, "never there"),
        put(0, "c"),
        HashAt(4),
        HashAt(0),
        Compact(0, -1),
        Compact(0, 2),
        HashAt(3),
        HashAt(4),
        HashAt(5),
        HashAt(6),
        HashAt(7),
        Compact(0, 2),
        Compact(1, 3),
        HashAt(5),
        put(0, "a"),
        Compact(1, 0),
        Compact(2, 0),
        HashAt(0),
        Stop(1),
        put(0, "d"),
        Start(1, existing(&[0, 1, 2])),
        HashAt(0),
        HashAt(8),
        Compact(0, 0),
        HashAt(8),
        Stop(2),
        Start(2, existing(&[0, 1, 2])),
        HashAt(8),
        Defragment(2),
    ]
}

fn full() -> Vec<Operation> {
    vec![
        put(0, "a"),
        Fill(0),
        put(0, "refused"),
        Fill(0),
        Disarm(0, 0),
        put(0, "refused"),
        delete(0, "a"),
        Compact(0, 0),
        put(0, "refused"),
        Defragment(0),
        put(0, "refused"),
        Stop(0),
        Start(0, existing(&[0])),
        put(0, "refused"),
        Disarm(0, 0),
        put(0, "b"),
        Disarm(0, 0),
    ]
}

fn wrong_beginnings() -> Vec<Operation> {
    vec![
        put(0, "a"),
        Settle,
        Start(3, existing(&[0, 1, 2, 3])),
        Forget(3),
        Add(0, 3, true),
        Start(3, existing(&[0, 1, 3])),
        Forget(3),
        Start(3, existing(&[3])),
        Forget(3),
        Stop(2),
        Forget(2),
        Start(2, new(&[0, 1, 2])),
        Forget(2),
        Start(3, existing(&[0, 1, 2, 3])),
        put(0, "b"),
    ]
}

fn learners() -> Vec<Operation> {
    vec![
        put(0, "a"),
        Add(0, 1, true),
        Add(0, 2, true),
        Add(0, 2, false),
        Promote(0, 0),
        Promote(0, 3),
        put(0, "b"),
        Start(1, existing(&[0, 1, 2])),
        put(0, "c"),
        Stop(1),
        put(0, "d"),
        Promote(0, 1),
    ]
}

fn restored() -> Vec<Operation> {
    vec![
        put(0, "a"),
        put(0, "b"),
        delete(0, "a"),
        Save(0),
        put(0, "c"),
        HashAt(4),
        Stop(0),
        Forget(0),
        Restore(0, "another"),
        Start(0, new(&[0])),
        HashAt(4),
        put(0, "d"),
        Add(0, 1, true),
        Stop(0),
        Forget(0),
        Restore(0, "test"),
        Start(0, new(&[0])),
        HashAt(4),
        Save(0),
    ]
}

fn renamed() -> Vec<Operation> {
    vec![
        put(0, "a"),
        Add(0, 1, true),
        Update(0, 1, 1),
        put(0, "b"),
        Promote(0, 1),
        Add(0, 2, true),
        Add(0, 2, false),
        Stop(0),
        Start(0, existing(&[0])),
        put(0, "c"),
        Remove(0, 1),
        put(0, "d"),
        Add(0, 1, true),
    ]
}

/// Planned changes, which do nothing if the cluster is already in that state.
fn planned(pair: &ClusterPair) -> Vec<Operation> {
    let peer_urls = vec![pair.peer_url(3)];
    let name = "e4".to_owned();
    let add = ClusterChange::AddMember {
        name: name.clone(),
        peer_urls: peer_urls.clone(),
        learner: true,
    };
    let promote =
        ClusterChange::PromoteMember { member: host(3), peer_urls: peer_urls.clone(), lag: 1_000 };
    let remove = ClusterChange::RemoveMember { name, id: None, peer_urls };
    let leader = ClusterChange::MoveLeader { from: host(0) };
    let compact = |keep| ClusterChange::Compact { keep, all_above: None };
    let disarm = ClusterChange::DisarmNospace { member: host(0) };
    let defragment = |n, above| ClusterChange::Defragment { member: host(n), above };
    let changes = [leader.clone(), leader, promote.clone(), remove.clone(), add.clone(), add];
    // A small database may have no free page at all, which leaves nothing to defragment.
    let mut all = vec![PutLarge(0, "a".to_owned()), put(0, "a"), Compact(0, 0)];
    all.extend(changes.into_iter().map(|c| Change(0, c)));
    all.push(Start(3, existing(&[0, 1, 2, 3])));
    all.push(Change(1, promote.clone()));
    all.push(Change(0, promote));
    all.push(put(3, "a"));
    all.push(put(0, "a"));
    for keep in [1, 1, 100] {
        all.push(Change(3, compact(keep)));
    }
    all.push(Change(1, defragment(1, 1 << 30)));
    // The leader refuses: it would have to hand over first, and no other member is asked.
    all.extend((0..3).map(|n| Change(n, defragment(n, 0))));
    all.push(Change(0, disarm));
    all.push(Change(0, remove.clone()));
    all.push(Change(2, remove.clone()));
    all.extend([Stop(1), Stop(2)]);
    all.push(Change(0, remove));
    all.push(Change(0, compact(0)));
    all
}

fn run_planned(version: &str) -> Result<ClusterPair, String> {
    let mut pair = ClusterPair::start_cluster(version, 3)?;
    for operation in planned(&pair) {
        pair.run(&operation)?;
    }
    Ok(pair)
}

/// A sequence of operations.
pub struct NamedRun<'a> {
    pub name: String,
    /// Returns the clusters, or where they differ.
    pub run: Box<dyn Fn() -> Result<ClusterPair, String> + Send + Sync + 'a>,
}

/// Sequences mostly wait. But with many more at once, members miss their heartbeats on two cores.
const AT_ONCE: usize = 6;

/// What a sequence has compared. Its members have been stopped.
struct Compared {
    agreed: usize,
    counts: [usize; 3],
}

fn run_all(runs: &[NamedRun<'_>]) -> Vec<(String, Result<Compared, String>)> {
    let next = AtomicUsize::new(0);
    let work = || {
        let mut ends = Vec::new();
        while let Some(named) = runs.get(next.fetch_add(1, Ordering::Relaxed)) {
            let end = catch_unwind(AssertUnwindSafe(&named.run));
            let end = end.unwrap_or_else(|_| Err("it panicked".to_owned()));
            let end = end.map(|pair| Compared { agreed: pair.agreed, counts: pair.counts });
            ends.push((named.name.clone(), end));
        }
        ends
    };
    thread::scope(|scope| {
        let workers: Vec<_> = (0..AT_ONCE).map(|_| scope.spawn(work)).collect();
        let ends = workers.into_iter().flat_map(|w| w.join().unwrap());
        ends.collect()
    })
}

/// Fails if any sequence shows a difference.
pub fn check_all(runs: &[NamedRun<'_>]) {
    let ends = run_all(runs);
    let mut agreed = 0;
    let mut counts = [0; 3];
    let mut differences = Vec::new();
    for (name, end) in &ends {
        match end {
            Ok(pair) => {
                agreed += pair.agreed;
                (0..3).for_each(|i| counts[i] += pair.counts[i]);
            }
            Err(difference) => differences.push(format!("{name}: {difference}")),
        }
    }
    let [done, refused, unanswered] = counts;
    println!(
        "{} operations ended alike ({done} done, {refused} refused, {unanswered} unanswered) and {} views agreed, in {} runs",
        counts.iter().sum::<usize>(),
        agreed - counts.iter().sum::<usize>(),
        ends.len()
    );
    assert!(differences.is_empty(), "{} differ\n{}", differences.len(), differences.join("\n"));
}

fn run(version: &str, first: usize, operations: &[Operation]) -> Result<ClusterPair, String> {
    let mut pair = ClusterPair::start_cluster(version, first)?;
    for operation in operations {
        pair.run(operation)?;
    }
    Ok(pair)
}

/// `RUNBOOK_TEST_SEQUENCE=learner` runs only the sequences whose names contain that.
#[runbook_test::needs(server, all_cores, full_run(same_rule_as = "random_sequences"))]
#[test]
fn known_sequences() {
    let only = std::env::var("RUNBOOK_TEST_SEQUENCE").unwrap_or_default();
    let mut runs: Vec<NamedRun<'_>> = Vec::new();
    for version in versions() {
        for (name, first, operations) in sequences() {
            if name.contains(&only) {
                let version = version.clone();
                runs.push(NamedRun {
                    name: format!("{name}, {version}"),
                    run: Box::new(move || run(&version, first, &operations)),
                });
            }
        }
        if "planned changes".contains(&only) {
            runs.push(NamedRun {
                name: format!("planned changes, {version}"),
                run: Box::new(move || run_planned(&version)),
            });
        }
    }
    check_all(&runs);
}
