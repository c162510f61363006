//! A second operator continues a run from the hosts' copies of its journal.

mod hooks;
mod laptop;
mod upgrade;

use std::sync::Arc;
use std::time::Duration;

use runbook_model::event::RunEnd;
use runbook_model::history::SILENCE_LIMIT_S;
use runbook_model::plan::Plan;
use runbook_run::{
    CopyError, FinishedRun, RunError, RunsDir, Takeover, TakeoverError, execute, resume, rollback,
};
use runbook_sim::{Model, SimWorld};
use tokio::task::{JoinHandle, LocalSet, spawn_local};

use self::laptop::Laptop;
use super::crash::run_without_crash;
use super::plans::*;
use super::restore::restore_plan;

type Run = JoinHandle<Result<FinishedRun, RunError>>;

fn run<F: Future>(test: F) -> F::Output {
    runbook_sim::run(async { LocalSet::new().run_until(test).await })
}

/// Starts a run on Ann's laptop, and returns once that has fallen asleep or the run has ended.
async fn start(world: &SimWorld, plan: &Plan, sleep_at: usize) -> (Arc<Laptop>, Run) {
    let laptop = Laptop::new(world, sleep_at);
    let journal = laptop.journal(&plan.run);
    let options = run_setup().options;
    let run = spawn_local(execute(laptop.clone(), journal, plan.clone(), options));
    while !laptop.is_asleep() && !run.is_finished() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    (laptop, run)
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Way {
    Forward,
    Back,
}

/// Bob has nothing but the hosts. He goes forward if it's too late to go back.
async fn take_over(
    world: &SimWorld,
    plan: &Plan,
    takeover: Takeover<'_>,
    way: Way,
) -> Result<RunEnd, TakeoverError> {
    let world = Arc::new(world.clone());
    let newest = takeover.newest_journal(&world, plan, |_, _| {}).await?;
    let dir = tempfile::tempdir().unwrap();
    let runs = RunsDir::new(dir.path());
    let journal = runs.adopt(&plan.run, &newest.text, newest.state.turn);
    let journal = Box::new(journal.unwrap());
    let mut options = run_setup().options;
    options.operator = "bob@ops2".to_owned();
    let finished = match way == Way::Back && newest.state.points_of_no_return == 0 {
        true => rollback(world, journal, &newest.records, options).await,
        false => resume(world, journal, &newest.records, options).await,
    };
    Ok(match finished {
        Err(RunError::AlreadyEnded { end, .. }) => end,
        finished => finished.unwrap().end,
    })
}

/// Ann's laptop stops at every `stride`th record. It never wakes up, or it does while Bob is at work.
fn can_be_taken_over(before: &Model, plan: &Plan, stride: usize) {
    let (expected, records) = run_without_crash(before, plan);
    let ways = [(Way::Forward, false), (Way::Forward, true), (Way::Back, true)];
    // With the first record, she hasn't reached any host yet.
    for (at, (way, wakes_up)) in
        (1..records).step_by(stride).flat_map(|at| ways.map(|way| (at, way)))
    {
        run(async {
            let case = format!("at {at}, {way:?}, wakes up: {wakes_up}");
            let world = SimWorld::new(before.clone());
            let (laptop, ann) = start(&world, plan, at).await;
            tokio::time::sleep(Duration::from_secs(SILENCE_LIMIT_S + 1)).await;
            let waking = async {
                while wakes_up && !is_taken_over(&world, plan) {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
                laptop.set_asleep(!wakes_up);
                std::future::pending().await
            };
            let end = tokio::select! {
                end = take_over(&world, plan, Takeover::default(), way) => end.unwrap_or_else(|e| panic!("{case}: {e}")),
                end = waking => end,
            };
            if wakes_up {
                laptop.set_asleep(false);
                let code = ann.await.unwrap().unwrap().end.exit_code();
                // In her last two records, she has already given the locks back.
                assert!(code == 7 || at + 2 >= records, "{case}: {code}");
            }
            let after = world.model();
            assert_nothing_twice(&after);
            assert_no_locks(&after);
            match end {
                RunEnd::Done { .. } => assert_same(&after, &expected, &case),
                RunEnd::RolledBack { .. } if way == Way::Back => assert_same(&after, before, &case),
                end => panic!("{case}: {end:?}"),
            }
        });
    }
}

fn is_taken_over(world: &SimWorld, plan: &Plan) -> bool {
    let is_bobs = |model: &mut Model| {
        let mut runs = model.hosts.values().map(|host| &host.runs[&plan.run]);
        runs.all(|stored| stored.turns.contains_key(&1))
    };
    world.edit(is_bobs)
}

/// Revisions may differ, because a write test may be repeated.
fn assert_same(after: &Model, expected: &Model, case: &str) {
    for name in expected.hosts.keys() {
        let state = |model: &Model| {
            let member = model.running_member(name).unwrap();
            let keys = member.store.keys.clone();
            let mut tools = model.hosts[name].tools.clone();
            tools.sort_by(|a, b| a.path.cmp(&b.path));
            (member.cluster_id, keys, tools)
        };
        assert_eq!(state(after), state(expected), "{case}: `{name}`");
    }
    assert_eq!(after.second_clusters, Vec::<String>::new());
}

#[runbook_test::needs(time)]
#[test]
fn a_restore_can_be_taken_over() {
    let before = cluster(3);
    can_be_taken_over(&before, &restore_plan(&specs(3), &before), 11);
}

#[runbook_test::needs(full_run(same_rule_as = "a_restore_can_be_taken_over"))]
#[test]
fn a_restore_can_be_taken_over_at_every_record() {
    let before = cluster(3);
    can_be_taken_over(&before, &restore_plan(&specs(3), &before), 1);
}

#[runbook_test::needs(full_run(same_rule_as = "a_restore_can_be_taken_over"))]
#[test]
fn an_upgrade_can_be_taken_over_at_every_record() {
    let (before, plan) = upgrade::planned();
    can_be_taken_over(&before, &plan, 1);
}

/// A restore whose machine is gone, and what Bob's attempt gives after this damage.
fn after_damage(
    takeover: Takeover<'_>,
    damage: impl FnOnce(&mut Model),
) -> Result<RunEnd, TakeoverError> {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before);
        let _ann = start(&world, &plan, 30).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        world.edit(damage);
        let untouched = world.model().image();
        let end = take_over(&world, &plan, takeover, Way::Forward).await;
        assert!(end.is_ok() || world.model().image() == untouched);
        end
    })
}

fn journal_on(model: &mut Model, number: usize) -> &mut Vec<u8> {
    let runs = &mut model.hosts.get_mut(&host(number)).unwrap().runs;
    runs.get_mut(RUN).unwrap().journals.get_mut(&0).unwrap()
}

#[test]
fn a_damaged_or_truncated_journal_is_named() {
    let edit: fn(&mut Vec<u8>) = |text| text[200] ^= 1;
    let cut: fn(&mut Vec<u8>) = |text| text.truncate(text.len() - 10);
    for (damage, said) in [(edit, "checksum"), (cut, "cut off"), (Vec::clear, "cut off")] {
        let refused = after_damage(Takeover::default(), |model| damage(journal_on(model, 2)));
        let message = refused.unwrap_err().to_string();
        assert!(message.contains("`etcd2`") && message.contains(said), "{message}");
    }
}

#[test]
fn a_host_cannot_forge_the_plan() {
    let mut forged = restore_plan(&specs(3), &cluster(3));
    forged.about = "forged".to_owned();
    let forged = run(async {
        let world = SimWorld::new(cluster(3));
        let _ann = start(&world, &forged, 40).await;
        world.edit(|model| journal_on(model, 2).clone())
    });
    let refused = after_damage(Takeover::default(), |model| *journal_on(model, 2) = forged);
    let is_named = matches!(refused, Err(TakeoverError::Copy(CopyError::Contradiction(..))));
    assert!(is_named, "{refused:?}");

    let refused = after_damage(Takeover::default(), |model| {
        for number in [1, 3] {
            model.hosts.get_mut(&host(number)).unwrap().runs.clear();
        }
    });
    assert!(
        matches!(refused, Err(TakeoverError::Unconfirmed(hosts)) if hosts == [host(1), host(3)])
    );
}

#[test]
fn a_host_that_does_not_answer_must_be_attested_dead() {
    let power_off = |model: &mut Model| model.power_off(&host(3));
    let refused = after_damage(Takeover::default(), power_off);
    assert!(matches!(refused, Err(TakeoverError::Unanswered(_))), "{refused:?}");
    let attested = Takeover { skips_dead_hosts: true, ..Takeover::default() };
    // The restore needs that host, but the run is Bob's now.
    assert_ne!(after_damage(attested, power_off).unwrap().exit_code(), 7);
}

#[test]
fn a_run_that_is_at_work_is_only_taken_by_force() {
    run(async {
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before);
        let slow = runbook_sim::OrderRef { host: host(2), step: 2, undo: false };
        world.inject(slow, runbook_sim::Fault::Slow { ms: 25_000 });
        let laptop = Laptop::new(&world, usize::MAX);
        let journal = laptop.journal(RUN);
        let options = run_setup().options;
        let ann = spawn_local(execute(laptop.clone(), journal, plan.clone(), options));
        tokio::time::sleep(Duration::from_secs(5)).await;
        let refused = take_over(&world, &plan, Takeover::default(), Way::Forward).await;
        assert!(matches!(refused, Err(TakeoverError::AtWork(_))), "{refused:?}");
        let by_force = Takeover { skips_waiting: true, ..Takeover::default() };
        let end = take_over(&world, &plan, by_force, Way::Forward).await;
        assert_eq!(end.unwrap(), RunEnd::Done { changed: true });
        let end = ann.await.unwrap().unwrap().end;
        assert!(
            matches!(&end, RunEnd::LockLost { reason } if reason.contains("bob@ops2")),
            "{end:?}"
        );
        assert_nothing_twice(&world.model());
    });
}

#[test]
fn a_host_of_another_cluster_keeps_no_journal() {
    run(async {
        let mut before = cluster(3);
        let mut plan = restore_plan(&specs(3), &before);
        before.hosts.entry(host(4)).or_default();
        plan.locks = [(host(4), ["events".to_owned()].into())].into();
        let world = SimWorld::new(before);
        let (_, ann) = start(&world, &plan, usize::MAX).await;
        assert_eq!(ann.await.unwrap().unwrap().end.exit_code(), 0);
        assert!(world.model().hosts[&host(4)].runs[RUN].journals.is_empty());
    });
}

#[test]
fn slow_locks_overlap_and_one_of_two_runs_still_wins() {
    run(async {
        const LOCK: Duration = Duration::from_secs(600);
        let before = cluster(3);
        let plan = restore_plan(&specs(3), &before);
        let world = SimWorld::new(before);
        let began = tokio::time::Instant::now();
        let runs = ["one", "two"].map(|name| {
            let laptop = Laptop::new(&world, usize::MAX);
            laptop.slow_lock_ms.set(LOCK.as_secs() * 1000).unwrap();
            let mut plan = plan.clone();
            plan.run = name.to_owned();
            let journal = laptop.journal(name);
            spawn_local(execute(laptop, journal, plan, run_setup().options))
        });
        let mut codes = Vec::new();
        for run in runs {
            codes.push(run.await.unwrap().unwrap().end.exit_code());
        }
        codes.sort_unstable();
        assert_eq!(codes, [0, 7]);
        // The clock is simulated.
        assert!(began.elapsed() < 2 * LOCK, "{:?}", began.elapsed());
    });
}
