//! Faults of members that respond, and what a run that waits is told.

use std::collections::BTreeSet;

use runbook_diagnosis::{Cause, diagnose, obstacles, warnings};
use runbook_model::cluster::SilentCause;
use runbook_model::data::CopySearch;
use runbook_model::data::search::search_stops;
use runbook_model::facts::{
    ApiClient, DataOutsideVolumes, LogLine, ServiceFacts, Speaker, StaticPodFacts, Volume,
};
use runbook_model::installation::missing::setup_task;
use runbook_model::skipped_writes::{Indexes, members_in_doubt};
use runbook_model::view::{Coverage, View};
use runbook_model::vitals::{Metrics, RaftRead, Sample, Vitals};

use crate::findings::{candidates, causes};
use crate::support::*;

fn service(view: &mut View, n: usize) -> &mut ServiceFacts {
    facts(view, n).services.get_mut("etcd").unwrap()
}

fn make_static_pod(view: &mut View, n: usize) {
    service(view, n).static_pod = Some(StaticPodFacts {
        manifest: "/etc/kubernetes/manifests/etcd.yaml".to_owned(),
        ..StaticPodFacts::default()
    });
    let kubelet = ServiceFacts {
        exists: true,
        active: "active".to_owned(),
        pid: 7,
        ..ServiceFacts::default()
    };
    let services = &mut facts(view, n).services;
    services.insert("kubelet".to_owned(), kubelet);
}

#[test]
fn a_database_ahead_of_the_log_needs_a_rebuild() {
    let with = |committed| {
        after(1, |view| {
            let database = 40;
            let indexes = Indexes { database, committed };
            view.indexes.insert(host(1), Ok(indexes));
        })
    };
    assert_eq!(causes(&with(40)), []);
    let view = with(39);
    assert_eq!(causes(&view), [Cause::DamagedLog]);
    assert_eq!(view.has_working_quorum(), Some(false));
    assert_eq!(candidates(&view), ["recover-majority.etcdrb survivor=etcd1"]);
}

#[test]
fn only_a_member_without_a_put_since_its_start_has_its_database_read() {
    let view = three(|view| {
        for (n, puts) in [(1, 1.0), (2, 0.0)] {
            let first = Sample {
                read: RaftRead::Answered { ms: 1 },
                metrics: Ok(Metrics { puts: Some(puts), ..Metrics::default() }),
            };
            let second = None;
            let vitals = Vitals { first, first_at_ms: 0, second };
            view.vitals.insert(host(n), vitals);
        }
    });
    assert_eq!(members_in_doubt(&view), [&host(2)]);
}

#[test]
fn a_pod_that_serves_next_to_its_data_is_not_healthy() {
    let with = |revision, is_locked| {
        diagnose(&after(1, |view| {
            make_static_pod(view, 1);
            status(view, 1).revision = revision;
            let data_dir = spec(1).data_dir;
            let dirs = &mut facts(view, 1).data_dirs;
            dirs.get_mut(&data_dir).unwrap().is_locked = is_locked;
            let volumes =
                vec![Volume { on_host: data_dir.clone(), mounted_at: "/var/lib/etc".to_owned() }];
            service(view, 1).data_outside_volumes = Some(DataOutsideVolumes { data_dir, volumes });
        }))
    };
    let empty = &with(1, false)[0];
    assert!(empty.cause == Cause::NotMounted && empty.command.is_some());
    let written = &with(9, false)[0];
    assert_eq!(written.command, None, "the pod's keys would be lost");
    assert_eq!(with(9, true), [], "the old pod still uses the data");
}

#[test]
fn an_api_servers_expired_certificate_is_a_warning_whoever_issued_it() {
    let with = |seconds_left| {
        let view = after(1, |view| {
            let client = ApiClient {
                path: "/ssl/api.pem".to_owned(),
                not_after: view.now + seconds_left,
                is_used_here: true,
                has_ca_key: true,
            };
            facts(view, 1).api_clients.push(client);
        });
        warnings(&view, &[])
    };
    assert_eq!(with(1), []);
    let found = &with(-1)[0];
    assert_eq!(found.cause, Cause::ApiServerCertificate);
    assert!(found.task.is_some() && found.command.is_none());
}

fn obstacles_of_third(change: impl FnOnce(&mut View)) -> Vec<String> {
    let view = three(|view| {
        wipe(view, 3);
        make_static_pod(view, 3);
        change(view);
    });
    assert_eq!(obstacles(&view, &BTreeSet::from([host(1)])), []);
    let found = obstacles(&view, &BTreeSet::from([host(3)])).into_iter();
    found.map(|one| one.summary).collect()
}

#[test]
fn a_waiting_run_is_told_why_a_member_without_data_stays_down() {
    let lacks_image = obstacles_of_third(|view| {
        facts(view, 3).log.lines.push(LogLine {
            speaker: Speaker::Kubelet,
            age_s: 3,
            text: "Error syncing pod: ErrImagePull".to_owned(),
        });
    });
    assert_eq!(lacks_image, ["can't run: the kubelet lacks its image"]);
    let paused = obstacles_of_third(|view| {
        let log = &mut facts(view, 3).log;
        log.paused_supervisor = Some("containerd".to_owned());
        log.notable.push("panic: of an earlier start".to_owned());
    });
    assert!(matches!(&paused[..], [only] if only.contains("`containerd` is paused")));
    let silent = obstacles_of_third(|_| {});
    assert!(matches!(&silent[..], [only] if only.contains("reports no error")));
    let stopped_by_run = obstacles_of_third(|view| {
        let pod = service(view, 3).static_pod.as_mut().unwrap();
        pod.moved_to = Some("/etc/kubernetes/manifests.runbook-r1".to_owned());
    });
    assert!(stopped_by_run.is_empty(), "{stopped_by_run:?}");
}

fn reset_by_kubeadm(view: &mut View, n: usize) {
    wipe(view, n);
    service(view, n).exists = false;
    let trace = "/var/log/pods/kube-system_etcd-a_1";
    facts(view, n).installation_trace = Some(trace.to_owned());
}

#[test]
fn a_unit_that_lacks_a_file_is_not_gone() {
    let view = three(|view| {
        reset_by_kubeadm(view, 3);
        let unit = service(view, 3);
        unit.exists = true;
        unit.next_start = None;
        unit.problem =
            Some("/etc/etcd.yml: etcd.service reads this file, but there is none".into());
    });
    let installation = view.installation(&host(3)).unwrap();
    assert_eq!(installation.trace(), None);
    assert!(!installation.is_blank());
}

#[test]
fn a_reset_node_is_not_told_to_start_a_second_cluster() {
    let alone = after(1, |view| {
        reset_by_kubeadm(view, 1);
        view.coverage = Coverage::Unknown;
    });
    assert_eq!(diagnose(&alone)[0].task, None);
    let with_unreachable_peers = three(|view| {
        reset_by_kubeadm(view, 1);
        cut_off(view, 2);
        cut_off(view, 3);
    });
    let task = setup_task(&with_unreachable_peers, &host(1)).unwrap();
    assert!(task.contains("kubeadm join") && !task.contains("init"));
}

#[test]
fn incomplete_searches_are_one_sentence() {
    let view = three(|view| {
        view.copy_search = CopySearch::Complete;
        for n in 1..=3 {
            facts(view, n).copies.stops.push("it is full".to_owned());
        }
    });
    let said = search_stops(&view).unwrap();
    assert_eq!(said.matches("it is full").count(), 1);
    assert!(said.contains("on etcd1, etcd2, etcd3") && said.contains("-e snapshot="));
}

#[test]
fn a_member_with_an_empty_key_file_gets_a_task() {
    let view = after(1, |view| {
        silence(view, 1, SilentCause::Error);
        facts(view, 1).log.lines.push(LogLine {
            speaker: Speaker::Etcd,
            age_s: 1,
            text: "tls: failed to find any PEM data in key input".to_owned(),
        });
    });
    let task = diagnose(&view).remove(0).task.unwrap();
    assert!(task.contains(&spec(1).pki_file("server.key")), "{task}");
}

#[test]
fn a_kubelet_is_not_started_on_the_manifest_of_an_empty_cluster() {
    let advice = |wiped: &[usize]| {
        let view = three(|view| {
            for n in wiped {
                wipe(view, *n);
            }
            make_static_pod(view, 3);
            let kubelet = facts(view, 3).services.get_mut("kubelet").unwrap();
            "inactive".clone_into(&mut kubelet.active);
            kubelet.pid = 0;
            let mut backup = crate::findings::backup_at(9);
            backup.has_node_keys = true;
            view.backups.push(backup);
        });
        let mut findings = diagnose(&view).into_iter();
        let found = findings.find(|one| one.cause == Cause::KubeletStopped).unwrap();
        (found.command.unwrap(), found.task.unwrap())
    };
    assert_eq!(advice(&[3]).0, "systemctl start kubelet");

    let (command, task) = advice(&[1, 2, 3]);
    assert!(
        command.contains("mv /etc/kubernetes/manifests/etcd.yaml /etc/kubernetes && "),
        "{command}"
    );
    assert!(task.contains("docs/guides/new-nodes.md"), "{task}");
}
