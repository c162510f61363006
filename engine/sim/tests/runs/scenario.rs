//! Scenarios: events happen exactly when they should.

use std::collections::BTreeSet;

use runbook_model::event::{Event, RunEnd};
use runbook_model::host::HostName;
use runbook_model::plan::{OnFailure, Plan, Strategy};
use runbook_sim::scenario::{
    HostEvent, InitialState, ScenarioEnd, ScenarioEvent, ScenarioResult, StepTrigger, Timing,
    differences, play,
};
use runbook_sim::{Fault, Model, SimWorld, run};

use crate::plans::{RUN, cluster, host, restart_plan, specs};

fn trigger(timing: Timing, step: usize) -> StepTrigger {
    StepTrigger { timing, step }
}

fn host_event(number: usize, event: HostEvent, at: Option<StepTrigger>) -> ScenarioEvent {
    ScenarioEvent::HostsChange { hosts: vec![host(number)], event, at }
}

fn rolling_restart() -> Plan {
    restart_plan(&specs(3), Strategy::Rolling { batch: 1 })
}

/// Plays events during a rolling restart of three members. Returns the result and the final state.
fn play_events(events: &[ScenarioEvent]) -> (ScenarioResult, Model) {
    run(async {
        let world = SimWorld::new(cluster(3));
        let result = play(&world, &rolling_restart(), events).await;
        (result, world.model())
    })
}

#[test]
fn runs_normally_without_events() {
    let (result, model) = play_events(&[]);
    assert_eq!(result.end, ScenarioEnd::Run(RunEnd::Done { changed: true }));
    assert!(model.hosts.values().all(|h| h.services["etcd"].starts == 2));
}

#[test]
fn kills_the_process_at_the_given_step() {
    for (timing, expected) in [(Timing::Before, 0), (Timing::During, 1), (Timing::After, 3)] {
        let (result, _) = play_events(&[ScenarioEvent::Kill(trigger(timing, 1))]);
        assert_eq!((result.end, &result.happened), (ScenarioEnd::Killed, &vec![true]));
        let intended = |event: &Event| matches!(event, Event::WorkIntended { .. });
        let started = result.records.iter().filter(|r| intended(&r.event)).count();
        assert_eq!(started, expected, "{timing:?}");
    }
}

#[test]
fn does_nothing_twice_after_a_resume() {
    let (result, model) =
        play_events(&[ScenarioEvent::Kill(trigger(Timing::During, 1)), ScenarioEvent::Resume]);
    assert_eq!(result.end, ScenarioEnd::Run(RunEnd::Done { changed: true }));
    assert!(model.hosts.values().all(|h| h.services["etcd"].starts == 2));
}

#[test]
fn reports_events_that_never_happen() {
    let never = ScenarioEvent::OrderFault { host: host(9), step: 1, fault: Fault::LostDuring };
    let events = [
        never,
        host_event(2, HostEvent::EtcdStops, Some(trigger(Timing::After, 7))),
        host_event(2, HostEvent::EtcdStops, Some(trigger(Timing::After, 1))),
    ];
    let (result, model) = play_events(&events);
    assert_eq!(result.happened, [false, false, true]);
    assert!(!model.hosts[&host(2)].services["etcd"].running);
}

#[test]
fn a_host_can_lose_power_during_a_step_and_recover() {
    let loses_power = host_event(2, HostEvent::PowerLoss, Some(trigger(Timing::During, 1)));
    let (first, _) = play_events(std::slice::from_ref(&loses_power));
    assert!(matches!(first.end, ScenarioEnd::Run(RunEnd::Unknown { .. })));
    let events = [
        loses_power,
        host_event(2, HostEvent::Recovery, None),
        ScenarioEvent::Resume,
        ScenarioEvent::Resume,
    ];
    let (second, _) = play_events(&events);
    assert_eq!(second.end, ScenarioEnd::Run(RunEnd::Done { changed: true }));
    assert_eq!(second.happened, [true; 4]);
}

#[test]
fn refuses_to_resume_a_finished_run() {
    let (result, _) = play_events(&[ScenarioEvent::RollBack, ScenarioEvent::Resume]);
    assert!(matches!(result.end, ScenarioEnd::Refused(_)), "{result:?}");
}

#[test]
fn reports_only_differences_that_the_run_made() {
    let before = cluster(3);
    let no_hosts = BTreeSet::new();
    assert_eq!(differences(&before, &before, &no_hosts), Vec::<String>::new());
    let mut after = before.clone();
    after.apply_event(&host(1), HostEvent::EtcdStops);
    after.hosts.get_mut(&host(2)).unwrap().files.clear();
    after.put(&host(2), "colour", "blue");
    let found = differences(&before, &after, &BTreeSet::from([host(1)]));
    let mentions = |words: &str| found.iter().any(|line| line.contains(words));
    assert!(mentions("etcd2: /etc/etcd/etcd.conf is gone"), "{found:?}");
    assert!(mentions("the data in /var/lib/etcd has changed"), "{found:?}");
    assert!(!mentions("etcd1: etcd is"), "{found:?}");
    let found = differences(&before, &after, &no_hosts);
    assert!(found.iter().any(|line| line.contains("etcd1: etcd is stopped")));
}

#[test]
fn creates_the_initial_state() {
    let mut initial = InitialState {
        members: specs(3),
        keys: Some(100),
        revision: Some(5_000),
        version: Some("3.4.23".to_owned()),
        learners: vec![host(3)],
        host_events: vec![(host(2), HostEvent::EtcdStops)],
        ..InitialState::default()
    };
    let model = initial.model();
    let data = model.running_member(&host(1)).unwrap();
    assert_eq!(data.store.revision, 5_000);
    assert_eq!(data.store.keys.len(), 100);
    assert_eq!(initial.snapshot_store().revision, 4_998);
    let learners: Vec<&str> =
        data.members.iter().filter(|m| m.is_learner).map(|m| m.name.as_str()).collect();
    assert_eq!(learners, ["etcd3"]);
    assert!(model.running_member(&host(2)).is_none());
    let etcd = model.hosts[&host(1)].services["etcd"].etcd.as_ref().unwrap();
    assert_eq!(etcd.version, "3.4.23");
    initial.full = true;
    initial.host_events.clear();
    let mut model = initial.model();
    assert!(!model.put(&HostName::new("etcd1"), "one", "more"));
}

#[test]
fn rolls_back_after_a_failure_if_the_plan_says_so() {
    let failure =
        ScenarioEvent::OrderFault { host: host(1), step: 1, fault: Fault::Fails { action: 0 } };
    run(async {
        let world = SimWorld::new(cluster(3));
        let plan = Plan { on_failure: OnFailure::Rollback, ..rolling_restart() };
        let result = play(&world, &plan, &[failure]).await;
        assert_eq!(result.happened, [true]);
        assert!(
            matches!(result.end, ScenarioEnd::Run(RunEnd::RolledBack { .. })),
            "{:?}",
            result.end
        );
        let locks = world.model().hosts.into_values().map(|h| h.locks);
        assert!(locks.flatten().all(|(_, lock)| lock.run != RUN));
    });
}
