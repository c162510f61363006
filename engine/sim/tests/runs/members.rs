//! Adding and removing members.

use runbook_model::action::{Action, ServiceState};
use runbook_model::change::ClusterChange;
use runbook_model::cluster::Member;
use runbook_model::event::RunEnd;
use runbook_model::host::{HostName, Scheme};
use runbook_model::plan::{HostWork, OnFailure, Plan, PlanItem, PlannedAction, Strategy};
use runbook_model::reasons::StopReason;
use runbook_run::{RunState, is_transient};
use runbook_sim::{
    EtcdError, Fault, MemoryJournal, Model, OrderRef, SimWorld, config_text, member_spec, run,
    unit_text,
};

use super::crash::{kill_and_resume, run_without_crash};
use super::plans::*;

/// A cluster of `n` members, and one more host without a member.
fn with_spare_host(n: usize) -> Model {
    let mut model = cluster(n);
    let spec = member_spec(n + 1);
    let bare = Model::bare(&[(spec.host.clone(), spec)].into());
    model.hosts.extend(bare.hosts);
    model
}

fn change_action(change: ClusterChange, through: &[HostName]) -> Action {
    Action::ChangeCluster { change, cluster_id: None, through: through.to_vec() }
}

fn add_member(number: usize, learner: bool, through: &[HostName]) -> PlannedAction {
    let spec = member_spec(number);
    let peer_urls = vec![spec.peer_url()];
    let undo = change_action(
        ClusterChange::RemoveMember {
            name: spec.name.clone(),
            id: None,
            peer_urls: peer_urls.clone(),
        },
        through,
    );
    let add = ClusterChange::AddMember { name: spec.name, peer_urls, learner };
    action(change_action(add, through), vec![undo])
}

fn work_on(host: HostName, actions: Vec<PlannedAction>) -> Vec<HostWork> {
    vec![HostWork { host, actions }]
}

fn step_item(number: usize, title: &str, work: Vec<HostWork>) -> PlanItem {
    PlanItem::Step(Box::new(step(number, title, Strategy::Parallel, work)))
}

/// Adds a member to a cluster of `n`: as a learner, which is then started and promoted.
fn scale_up(n: usize) -> Plan {
    let all = specs(n + 1);
    let new = member_spec(n + 1);
    let through = members(&specs(n));
    let write = |path: &str, content: String| {
        let write_file = Action::WriteFile {
            path: path.to_owned(),
            content: content.into(),
            access: access(0o644),
        };
        let undo = Action::PutBack { path: path.to_owned() };
        action(write_file, vec![undo])
    };
    let config = config_text(&new, &initial_cluster(&all), "first", "existing");
    let configure = vec![
        write("/etc/systemd/system/etcd.service", unit_text(&new)),
        write(&new.config, config),
    ];
    let start = action(service(ServiceState::Running), vec![service(ServiceState::Stopped)]);
    let promote = ClusterChange::PromoteMember {
        member: new.host.clone(),
        peer_urls: vec![new.peer_url()],
        lag: 10,
    };
    let mut promoted = step(
        4,
        "Promote",
        Strategy::Parallel,
        work_on(new.host.clone(), vec![action(change_action(promote, &through), vec![])]),
    );
    promoted.ensures.push(healthy(&all, 60));
    let host = || new.host.clone();
    plan(
        &all,
        vec![
            step_item(1, "Add", work_on(host(), vec![add_member(n + 1, true, &through)])),
            step_item(2, "Configure", work_on(host(), configure)),
            step_item(3, "Start", work_on(host(), vec![start])),
            PlanItem::Step(Box::new(promoted)),
        ],
    )
}

fn member_list(model: &Model, host: &HostName) -> Vec<(String, bool)> {
    let members = model.running_member(host).map(|m| m.members.clone());
    let shown = |m: Member| (m.name, m.is_learner);
    let mut list: Vec<_> = members.unwrap_or_default().into_iter().map(shown).collect();
    list.sort();
    list
}

fn voters(n: usize) -> Vec<(String, bool)> {
    (1..=n).map(|i| (format!("etcd{i}"), false)).collect()
}

#[test]
fn adds_starts_and_promotes_a_learner() {
    run(async {
        let world = SimWorld::new(with_spare_host(3));
        let done = run_plan(&world, &MemoryJournal::new(), &scale_up(3)).await;
        assert_eq!(done.unwrap().end, RunEnd::Done { changed: true });
        let after = world.model();
        for number in 1..=4 {
            assert_eq!(member_list(&after, &host(number)), voters(4));
            let member = after.running_member(&host(number)).unwrap();
            assert_eq!(member.store.keys["colour"], "red");
        }
        assert_eq!(after.quorum_losses, []);
        assert_eq!(after.second_clusters, Vec::<String>::new());
        assert_no_locks(&after);
    });
}

/// A learner has no data at first, and isn't promoted until it has the same data as the others.
#[test]
fn promotes_a_learner_only_after_it_caught_up() {
    run(async {
        let mut before = with_spare_host(3);
        for key in 0..40 {
            assert!(before.put(&host(1), &format!("large/{key}"), &"7".repeat(100_000)));
        }
        let world = SimWorld::new(before);
        let plan = scale_up(3);
        let started = tokio::time::Instant::now();
        world.on(
            runbook_sim::Trigger::OrderEnds(OrderRef { host: host(4), step: 3, undo: false }),
            |model| {
                let id = model.running_member(&host(4)).unwrap().member_id;
                assert!(model.running_member(&host(4)).unwrap().store.keys.is_empty());
                assert_eq!(
                    model.member_promote(&host(1), id).unwrap_err().to_string(),
                    "etcdserver: can only promote a learner member which is in sync with leader"
                );
            },
        );
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        assert_eq!(member_list(&world.model(), &host(1)), voters(4));
        assert!(started.elapsed().as_millis() > 500, "{:?}", started.elapsed());
    });
}

/// What an operator must not do: the first addition costs quorum, the second is refused.
#[test]
fn adding_two_voters_costs_a_single_member_its_quorum() {
    run(async {
        let mut before = with_spare_host(1);
        let third = member_spec(3);
        let bare = Model::bare(&[(third.host.clone(), third)].into());
        before.hosts.extend(bare.hosts);
        let world = SimWorld::new(before);
        let through = [host(1)];
        let mut plan = plan(
            &specs(3),
            vec![
                step_item(1, "Add", work_on(host(2), vec![add_member(2, false, &through)])),
                step_item(2, "Add", work_on(host(3), vec![add_member(3, false, &through)])),
            ],
        );
        plan.on_failure = OnFailure::Pause;
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        let RunEnd::Failed { reason: StopReason::Failure(reason) } = done.end else {
            panic!("{:?}", done.end)
        };
        assert!(reason.contains("`etcd1` has no leader"), "{reason}");
        let mut after = world.model();
        let by: Vec<_> = after.quorum_losses.iter().map(|l| l.by.clone()).collect();
        assert_eq!(by.len(), 1);
        assert_eq!(by[0].as_ref().map(|d| d.step), Some(1), "the first addition costs quorum");
        assert!(!after.put(&host(1), "colour", "blue"));
        let again = after.member_add(&host(1), &["http://198.18.0.9:2380".to_owned()], false);
        assert_eq!(
            again.unwrap_err().to_string(),
            "etcdserver: re-configuration failed due to not enough started members"
        );
    });
}

/// Adding learners doesn't cost quorum, and the second one is refused.
#[test]
fn a_cluster_can_have_one_learner_without_a_vote() {
    run(async {
        let world = SimWorld::new(cluster(1));
        world.edit(|model| {
            let add_learner =
                |model: &mut Model, url: &str| model.member_add(&host(1), &[url.to_owned()], true);
            add_learner(model, "http://198.18.0.8:2380").unwrap();
            assert_eq!(
                add_learner(model, "http://198.18.0.9:2380").unwrap_err().to_string(),
                "etcdserver: too many learner members in cluster"
            );
            assert!(model.put(&host(1), "colour", "blue"));
            assert_eq!(model.quorum_losses, []);
        });
    });
}

fn remove_plan(number: usize, through: &[HostName]) -> Plan {
    let spec = member_spec(number);
    let remove = ClusterChange::RemoveMember {
        name: spec.name.clone(),
        id: None,
        peer_urls: vec![spec.peer_url()],
    };
    let work = work_on(spec.host, vec![action(change_action(remove, through), vec![])]);
    let mut plan = plan(&specs(3), vec![step_item(1, "Remove", work)]);
    plan.on_failure = OnFailure::Pause;
    plan
}

#[test]
fn another_member_leads_after_the_leader_is_removed() {
    run(async {
        let before = cluster(3);
        let leader = before.leaders.values().next().unwrap().clone();
        assert_eq!(leader, host(1));
        let world = SimWorld::new(before);
        let mut plan = remove_plan(1, &[host(2), host(3)]);
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: true });
        let mut after = world.model();
        assert!(after.running_member(&host(1)).is_none());
        assert_ne!(after.leaders.values().next(), Some(&leader));
        assert_eq!(member_list(&after, &host(2)), voters(3)[1..]);
        assert_eq!(after.quorum_losses, []);
        assert!(after.put(&host(2), "colour", "blue"));
        assert_eq!(
            after.start(&host(1), "etcd").unwrap_err(),
            "the member has been permanently removed from the cluster"
        );
        // The same again changes nothing.
        plan.run = "r2".to_owned();
        let world = SimWorld::new(after);
        let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
        assert_eq!(done.end, RunEnd::Done { changed: false });
    });
}

/// The remaining members wouldn't have quorum.
#[test]
fn etcd_refuses_a_removal_that_would_cost_quorum() {
    run(async {
        let mut before = cluster(3);
        before.power_off(&host(3));
        let world = SimWorld::new(before);
        let done = run_plan(&world, &MemoryJournal::new(), &{
            let mut plan = remove_plan(2, &[host(1)]);
            if let PlanItem::Step(step) = &mut plan.items[0] {
                step.timeout_ms = 5_000;
                step.work[0].host = host(1);
            }
            plan.members.remove(&host(3));
            plan
        })
        .await
        .unwrap();
        let RunEnd::Failed { reason: StopReason::Failure(reason) } = done.end else {
            panic!("{:?}", done.end)
        };
        assert!(reason.contains("etcdserver: unhealthy cluster"), "{reason}");
        assert_eq!(member_list(&world.model(), &host(1)), voters(3));
    });
}

/// A member that has just started doesn't count yet.
#[test]
fn etcd_refuses_changes_until_members_are_connected_for_five_seconds() {
    run(async {
        let world = SimWorld::new(cluster(3));
        world.edit(|model| {
            model.stop(&host(3), "etcd");
            model.start(&host(3), "etcd").unwrap();
        });
        let url = ["http://198.18.0.9:2380".to_owned()];
        let add_call = |m: &mut Model| m.member_add(&host(1), &url, true);
        let refused = world.edit(add_call).unwrap_err();
        assert_eq!(refused.to_string(), "etcdserver: unhealthy cluster");
        assert!(is_transient(&refused.to_string()));
        tokio::time::sleep(std::time::Duration::from_millis(4_900)).await;
        assert_eq!(world.edit(add_call), Err(refused));
        tokio::time::sleep(std::time::Duration::from_millis(200)).await;
        let id = world.edit(add_call).unwrap();
        // The id depends on the current second, so it is the same again.
        let again = world.edit(add_call).unwrap_err();
        assert_eq!(again.to_string(), "etcdserver: member ID already exist");
        assert_eq!(world.edit(|m| m.member_remove(&host(1), id)), Ok(()));
        let gone = EtcdError::Rejected("etcdserver: member not found");
        assert_eq!(world.edit(add_call), Err(gone));
    });
}

/// The state of the hosts without member ids, which depend on the time.
fn comparable_state(model: &Model) -> Vec<impl PartialEq + std::fmt::Debug + use<>> {
    let of = |(name, host): (&HostName, &runbook_sim::SimHost)| {
        let member = model.running_member(name);
        let member = member.map(|m| (m.cluster_id, m.store.clone(), m.db_size));
        (name.clone(), host.files.clone(), member, member_list(model, name))
    };
    model.hosts.iter().map(of).collect()
}

#[test]
fn a_scale_up_can_be_resumed_after_a_kill_at_any_record() {
    let before = with_spare_host(3);
    let plan = scale_up(3);
    let (expected, records) = run_without_crash(&before, &plan);
    for kill_at in 0..records {
        for written in [false, true] {
            run(async {
                let world = SimWorld::new(before.clone());
                let journal = kill_and_resume(&world, &plan, kill_at, written).await;
                let after = world.model();
                assert_nothing_twice(&after);
                assert_eq!(
                    comparable_state(&after),
                    comparable_state(&expected),
                    "killed at {kill_at}, {written}"
                );
                assert_eq!(after.quorum_losses, []);
                let state = RunState::fold(&journal.records());
                assert_eq!(state.ended, Some(RunEnd::Done { changed: true }));
            });
        }
    }
}

/// If a later step fails, the member list is as before.
#[test]
fn removes_a_new_member_if_it_fails_to_start() {
    for failing in 2..=4 {
        run(async {
            let before = with_spare_host(3);
            let world = SimWorld::new(before.clone());
            let order = OrderRef { host: host(4), step: failing, undo: false };
            world.inject(order, Fault::Fails { action: 0 });
            let plan = scale_up(3);
            let done = run_plan(&world, &MemoryJournal::new(), &plan).await.unwrap();
            assert_eq!(done.end.exit_code(), 5, "{:?}", done.end);
            let after = world.model();
            assert_eq!(member_list(&after, &host(1)), voters(3));
            assert!(after.running_member(&host(4)).is_none());
            assert_eq!(after.quorum_losses, []);
            assert_unchanged(&after, &before);
            assert_no_locks(&after);
        });
    }
}

/// Whenever the connection breaks, there is only one new member.
#[test]
fn adds_a_member_only_once_if_the_answer_is_lost() {
    for fault in [Fault::LostBefore, Fault::LostDuring, Fault::LostAfter] {
        run(async {
            let world = SimWorld::new(with_spare_host(3));
            for step in [1, 4] {
                let order = OrderRef { host: host(4), step, undo: false };
                world.inject(order, fault.clone());
            }
            let journal = MemoryJournal::new();
            let mut done = run_plan(&world, &journal, &scale_up(3)).await.unwrap();
            let mut resumes = 0;
            while done.end != (RunEnd::Done { changed: true }) && resumes < 4 {
                done = resume_run(&world, &journal).await.unwrap();
                resumes += 1;
            }
            assert_eq!(done.end, RunEnd::Done { changed: true }, "{fault:?}");
            let after = world.model();
            assert_nothing_twice(&after);
            assert_eq!(member_list(&after, &host(1)), voters(4));
            assert_eq!(after.quorum_losses, []);
        });
    }
}

/// A member without peer certificates can't connect to a peer URL with https. With certificates, it
/// can connect to any.
#[test]
fn records_members_that_others_cannot_reach() {
    let unreachable_after_move = |model: &mut Model, url: String| {
        let id = model.running_member(&host(2)).unwrap().member_id;
        model.member_update(&host(1), id, &[url]).unwrap();
        model.unreachable_peers.clone()
    };
    let plain = member_spec(2).peer_url();
    let over_https = plain.replace("http:", "https:");
    let unreachable = unreachable_after_move(&mut cluster(3), over_https.clone());
    let message = |n: usize| {
        format!("`etcd{n}` runs without peer certificates, and `etcd2` is listed at {over_https}")
    };
    assert_eq!(unreachable, [message(1), message(3)]);

    let mut secure = specs(3);
    for spec in secure.values_mut() {
        spec.peer_scheme = Some(Scheme::Https);
    }
    let mut model = Model::formed(&secure, &store());
    assert_eq!(unreachable_after_move(&mut model, plain), Vec::<String>::new());
}
