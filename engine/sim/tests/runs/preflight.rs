//! Preflight checks: disk speed, network paths, API servers. Also the moves of static pods.

use runbook_model::action::{Action, ServiceState};
use runbook_model::event::{Event, RunEnd};
use runbook_model::guard::Guard;
use runbook_model::host::HostName;
use runbook_model::plan::{Plan, PlanItem, Strategy};
use runbook_model::reasons::StopReason;
use runbook_sim::{MemoryJournal, Model, SimWorld, run};

use super::plans::*;

const MANIFEST: &str = "/etc/kubernetes/manifests/kube-apiserver.yaml";

/// Measures all disks, then checks them in a step without verbs. `overridden`: the operator's
/// reason to override that guard.
fn measure_plan(overridden: Option<&str>) -> Plan {
    let specs = specs(3);
    let work = on_each(&specs, |spec| {
        let data_dir = spec.data_dir.clone();
        vec![read_only(Action::MeasureDisk { data_dir })]
    });
    let time = step(1, "Measure", Strategy::Parallel, work);
    let mut check = step(2, "Check", Strategy::Parallel, vec![]);
    let mut fast = guard(
        "fsync-within(members, 10ms)",
        Guard::FsyncWithin { members: members(&specs), limit_ms: 10, run: RUN.to_owned() },
        None,
    );
    fast.overridden = overridden.map(str::to_owned);
    check.requires.push(fast);
    let items = [time, check].map(|step| PlanItem::Step(Box::new(step)));
    plan(&specs, items.into())
}

fn with_slow_disk(us: u64) -> Model {
    let mut model = cluster(3);
    model.hosts.get_mut(&host(2)).unwrap().fsync_us = us;
    model
}

async fn run_to_end(model: Model, plan: &Plan) -> RunEnd {
    let world = SimWorld::new(model.clone());
    let done = run_plan(&world, &MemoryJournal::new(), plan).await.unwrap();
    assert_unchanged(&world.model(), &model);
    assert_no_locks(&world.model());
    done.end
}

#[test]
fn a_step_without_verbs_checks_its_guards() {
    run(async {
        let done = RunEnd::Done { changed: false };
        assert_eq!(run_to_end(with_slow_disk(10_000), &measure_plan(None)).await, done);
        let RunEnd::Refused { reason: StopReason::Failure(reason) } =
            run_to_end(with_slow_disk(10_010), &measure_plan(None)).await
        else {
            panic!("a slow disk passes");
        };
        assert!(reason.contains("`etcd2`: fsync p99 10.01 ms"), "{reason}");
        assert!(!reason.contains('\n'), "{reason}");
        let overridden = measure_plan(Some("a test bed"));
        assert_eq!(run_to_end(with_slow_disk(10_010), &overridden).await, done);
    });
}

#[test]
fn an_unmeasured_disk_is_not_fast_enough() {
    run(async {
        let mut unmeasured = measure_plan(None);
        unmeasured.items.remove(0);
        let end = run_to_end(with_slow_disk(1), &unmeasured).await;
        assert!(matches!(end, RunEnd::Refused { .. }), "{end:?}");
    });
}

fn pod_action(state: ServiceState) -> Action {
    Action::StaticPod {
        name: "kube-apiserver".to_owned(),
        manifest: MANIFEST.to_owned(),
        aside: "/etc/kubernetes/manifests.runbook-r1".to_owned(),
        moved_by_hand: None,
        state,
        wait_s: 10,
    }
}

fn manifests(model: &Model, host: &HostName) -> Vec<String> {
    let files = model.hosts[host].files.keys();
    files.filter(|path| path.starts_with("/etc/kubernetes/")).cloned().collect()
}

fn with_manifests() -> Model {
    let mut model = cluster(3);
    let some_file = model.hosts[&host(1)].files.values().next().cloned();
    for host in model.hosts.values_mut() {
        host.files.insert(MANIFEST.to_owned(), some_file.clone().unwrap());
    }
    model
}

#[test]
fn members_in_static_pods_start_one_after_the_other() {
    run(async {
        let specs = specs(3);
        let work = on_each(&specs, |spec| {
            let mut start = pod_action(ServiceState::Running);
            if let Action::StaticPod { name, .. } = &mut start {
                name.clone_from(&spec.unit);
            }
            vec![action(start, vec![])]
        });
        let start = PlanItem::Step(Box::new(step(1, "Start", Strategy::Parallel, work)));
        let world = SimWorld::new(with_manifests());
        let journal = MemoryJournal::new();
        run_plan(&world, &journal, &plan(&specs, vec![start])).await.unwrap();
        let order = journal.records().into_iter().filter_map(|record| match record.event {
            Event::WorkIntended { .. } => Some('('),
            Event::WorkEnded { .. } => Some(')'),
            _ => None,
        });
        assert_eq!(order.collect::<String>(), "()()()");
    });
}

#[test]
fn an_undo_restarts_a_static_pod_after_its_files_are_back() {
    run(async {
        let specs = specs(3);
        let path = "/etc/kubernetes/pki/etcd/ca.crt".to_owned();
        let write =
            Action::WriteFile { path: path.clone(), content: "new".into(), access: access(0o644) };
        let undo = [Action::PutBack { path }, pod_action(ServiceState::Restarted)];
        let work = on_each(&specs, |_| {
            let [put_back, restart] = undo.clone();
            vec![action(write.clone(), vec![put_back]), action(restart.clone(), vec![restart])]
        });
        let change = step(1, "Change", Strategy::Parallel, work);
        let plan = plan(&specs, vec![PlanItem::Step(Box::new(change.clone()))]);
        let world = SimWorld::new(with_manifests());
        let journal = MemoryJournal::new();
        let done = run_plan(&world, &journal, &plan).await.unwrap();
        assert_eq!(runbook_run::undo_actions(&plan, &change, &host(1), &done.state), undo);
    });
}

#[test]
fn a_rollback_restores_all_static_pods() {
    run(async {
        let specs = specs(3);
        let model = with_manifests();
        let stop = on_each(&specs, |_| {
            vec![action(pod_action(ServiceState::Stopped), vec![pod_action(ServiceState::Running)])]
        });
        // Fails, because the archive was never uploaded.
        let fail = on_each(&specs, |_| {
            let archive = Action::InstallArchive {
                archive: "/none".to_owned(),
                sha256: "ab".to_owned(),
                bin_dir: "/usr/local/bin".to_owned(),
                version: None,
            };
            vec![action(archive, vec![])]
        });
        let stop = PlanItem::Step(Box::new(step(1, "Stop API servers", Strategy::Parallel, stop)));
        let stop_only = plan(&specs, vec![stop.clone()]);
        let world = SimWorld::new(model.clone());
        run_plan(&world, &MemoryJournal::new(), &stop_only).await.unwrap();
        let moved_manifest = "/etc/kubernetes/manifests.runbook-r1/kube-apiserver.yaml";
        assert_eq!(manifests(&world.model(), &host(2)), [moved_manifest]);

        let fail = PlanItem::Step(Box::new(step(2, "Fail", Strategy::Parallel, fail)));
        let world = SimWorld::new(model.clone());
        let stop_and_fail = plan(&specs, vec![stop, fail]);
        let done = run_plan(&world, &MemoryJournal::new(), &stop_and_fail).await.unwrap();
        assert!(matches!(done.end, RunEnd::RolledBack { .. }), "{:?}", done.end);
        assert_unchanged(&world.model(), &model);
        assert_nothing_twice(&world.model());
    });
}

#[test]
fn refuses_a_run_if_a_firewall_drops_packets_in_one_direction() {
    run(async {
        let specs = specs(3);
        let mut path_check = plan(&specs, vec![]);
        let members = members(&specs);
        let open = guard("peers-reachable(members)", Guard::PeersReachable { members }, None);
        path_check.requires.push(open);
        let done = RunEnd::Done { changed: false };
        assert_eq!(run_to_end(cluster(3), &path_check).await, done);
        // A refused connection has reached its host, too.
        let bare = Model::bare(&specs);
        assert_eq!(run_to_end(bare.clone(), &path_check).await, done);
        let mut with_firewall = bare;
        let own = with_firewall.hosts.get_mut(&host(1)).unwrap();
        own.dropped_by.insert(host(3));
        let RunEnd::Refused { reason: StopReason::Failure(reason) } =
            run_to_end(with_firewall, &path_check).await
        else {
            panic!("a dropped path passes");
        };
        assert!(
            reason.contains("from `etcd1` to `etcd3` at 198.18.0.3:2380: no response"),
            "{reason}"
        );
        assert_eq!(reason.matches("from `").count(), 1, "{reason}");
    });
}

#[test]
fn a_warning_does_not_stop_the_run() {
    run(async {
        let specs = specs(3);
        let mut compare = step(1, "Compare the API servers", Strategy::Parallel, vec![]);
        let mut same_endpoints = guard(
            "etcd-servers-match(apis, members)",
            Guard::EtcdServersMatch { apis: vec![host(1)], members: members(&specs) },
            None,
        );
        same_endpoints.warn_only = true;
        compare.requires.push(same_endpoints);
        let compare = plan(&specs, vec![PlanItem::Step(Box::new(compare))]);
        let url = |n: usize| format!("http://198.18.0.{n}:2379");
        for (etcd_servers, expected) in [
            (Some(vec![url(1), url(2), url(3)]), "holds"),
            (Some(vec![url(1), url(2)]), "violated"),
            (None, "unknown"),
        ] {
            let mut model = cluster(3);
            model.hosts.get_mut(&host(1)).unwrap().etcd_servers = etcd_servers;
            let world = SimWorld::new(model);
            let journal = MemoryJournal::new();
            let done = run_plan(&world, &journal, &compare).await.unwrap();
            assert_eq!(done.end, RunEnd::Done { changed: false });
            let verdicts: Vec<_> = journal
                .records()
                .into_iter()
                .filter_map(|r| match r.event {
                    Event::GuardChecked { step: Some(1), verdict, .. } => Some(verdict),
                    _ => None,
                })
                .collect();
            assert_eq!(verdicts.len(), 1, "{verdicts:?}");
            let verdict = serde_json::to_value(&verdicts[0]).unwrap()["verdict"].clone();
            assert_eq!(verdict, expected, "{verdicts:?}");
        }
    });
}
