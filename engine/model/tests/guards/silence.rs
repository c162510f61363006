//! Only a member's host can show that it is down.

use runbook_model::cluster::{Member, MemberProbe, SilentCause};
use runbook_model::container::ContainerObstacle;
use runbook_model::facts::{Listener, StartEnd, StaticPodFacts, UnitStart};
use runbook_model::guard::Guard;
use runbook_model::host::ServiceManager;
use runbook_model::sight::{Blindness, has_data};
use runbook_model::silence::{may_crash_soon, question_for_host};
use runbook_model::view::View;

use crate::support::*;

/// Every way in which a connection can fail without reaching a member.
const FAILURES: [SilentCause; 7] = [
    SilentCause::Refused,
    SilentCause::NoRoute,
    SilentCause::HostUnreachable,
    SilentCause::Timeout,
    SilentCause::Scheme,
    SilentCause::Tls,
    SilentCause::Error,
];

fn lost() -> Guard {
    Guard::QuorumLost { members: all(3), ignores_unlisted: false }
}

/// No member answers, and every host is changed like this.
fn silent(cause: SilentCause, change: impl Fn(&mut View, usize)) -> View {
    three(|view| {
        for n in 1..=3 {
            change(view, n);
            silence(view, n, cause);
            view.explain_silence(&host(n), None);
        }
    })
}

fn explained(view: &View) -> (SilentCause, &str) {
    match &view.cluster.members[&host(1)] {
        MemberProbe::Silent { cause, detail } => (*cause, detail),
        MemberProbe::Serving(_) => panic!("it answers"),
    }
}

fn listener(command: &str) -> Option<Listener> {
    let command = command.to_owned();
    Some(Listener { command, pid: 7 })
}

fn crash_twice(view: &mut View, n: usize) {
    let start = |lasted_ms, end| UnitStart { lasted_ms, end };
    let failed = || start(200, StartEnd::Failed("status=2".into()));
    facts(view, n).log.starts = vec![failed(), failed(), start(100, StartEnd::Running)];
}

#[test]
fn no_failed_connection_shows_that_a_member_is_down() {
    for cause in FAILURES {
        let running = silent(cause, |_, _| {});
        let unseen = silent(cause, cut_off);
        let unasked = silent(cause, |view, _| view.hosts.clear());
        for view in [running, unseen, unasked] {
            assert_eq!(view.has_quorum(), None, "{cause:?}");
            expect(&lost(), &view, "unknown", "3 unknown");
        }
    }
    let rejected = silent(SilentCause::Refused, |_, _| {});
    let why = "etcd (process 100) listens on port 2379";
    expect(&lost(), &rejected, "unknown", why);
}

#[test]
fn a_host_without_process_and_listener_shows_it() {
    for cause in FAILURES {
        let view = silent(cause, stop);
        let why = "nothing is listening on `198.18.0.11:2379`";
        assert_eq!(explained(&view), (SilentCause::Down, why));
        assert_eq!(view.has_quorum(), Some(false));
        expect(&lost(), &view, "holds", "0 of 3");
    }
}

#[test]
fn an_etcd_may_run_where_its_process_is_not_seen() {
    let changes: [fn(&mut View, usize); 3] = [
        // In a container with a network of its own.
        |view, n| {
            let ports = facts(view, n).ports.values_mut();
            ports.for_each(|port| *port = listener("docker-proxy"));
        },
        // As another user.
        |view, n| *facts(view, n).ports.get_mut(&2380).unwrap() = listener(""),
        // Under another name.
        |view, n| facts(view, n).services.get_mut("etcd").unwrap().active = "active".into(),
    ];
    for change in changes {
        let view = silent(SilentCause::Refused, |view, n| {
            stop(view, n);
            change(view, n);
        });
        assert_eq!(view.has_quorum(), None);
    }
}

#[test]
fn the_etcd_of_another_user_is_not_our_own_plain_process() {
    for (manager, user, on_port, quorum) in [
        (ServiceManager::Process, "", None, Some(false)),
        (ServiceManager::Process, "", listener(""), None),
        (ServiceManager::Process, "other", None, None),
        (ServiceManager::Systemd, "", None, None),
    ] {
        let view = silent(SilentCause::Refused, |view, n| {
            let mut hidden = facts(view, n).etcd_processes[0].clone();
            (hidden.data_dir, hidden.settings, hidden.launcher) = Default::default();
            stop(view, n);
            facts(view, n).etcd_processes = vec![hidden];
            facts(view, n).ports.insert(2380, on_port.clone());
            let spec = view.specs.get_mut(&host(n)).unwrap();
            (spec.manager, spec.user) = (manager, user.to_owned());
        });
        assert_eq!(view.has_quorum(), quorum, "{manager:?} {user}");
    }
}

#[test]
fn another_program_on_the_port_is_named() {
    let view = silent(SilentCause::Tls, |view, n| {
        stop(view, n);
        facts(view, n).ports.insert(2379, listener("nginx"));
    });
    let why = "`nginx` (process 7) listens on port 2379 instead of etcd";
    assert_eq!(explained(&view), (SilentCause::Down, why));
}

#[test]
fn a_crash_loop_is_down_while_a_process_exists() {
    let view = silent(SilentCause::Timeout, crash_twice);
    let why = "etcd exits each time it starts (status=2)";
    assert_eq!(explained(&view), (SilentCause::Down, why));
    expect(&lost(), &view, "holds", "0 of 3");
    // This start may have succeeded: it listens, and couldn't be asked.
    assert_eq!(silent(SilentCause::NoRoute, crash_twice).has_quorum(), None);
}

#[test]
fn a_lock_only_counts_until_the_host_shows_that_it_is_gone() {
    for (is_still_locked, cause) in [(true, SilentCause::Error), (false, SilentCause::Down)] {
        let mut view = three(|view| {
            stop(view, 1);
            silence(view, 1, SilentCause::Error);
            facts(view, 1).data_dirs.get_mut(DATA).unwrap().is_locked = true;
        });
        let question = question_for_host(&view, &host(1)).unwrap();
        assert_eq!(question.data_dirs, [DATA]);

        let mut answer = facts(&mut view, 1).clone();
        answer.data_dirs.get_mut(DATA).unwrap().is_locked = is_still_locked;
        view.explain_silence(&host(1), Some(&answer));
        assert_eq!(explained(&view).0, cause);
    }
}

#[test]
fn only_a_static_pod_that_has_just_started_is_waited_for() {
    for (is_pod, age_ms, waits) in [(true, 300, true), (true, 9_000, false), (false, 300, false)] {
        let mut view = silent(SilentCause::Error, |_, _| {});
        let mut answer = facts(&mut view, 1).clone();
        answer.services.get_mut("etcd").unwrap().static_pod = is_pod.then(StaticPodFacts::default);
        answer.process_ages_ms.insert(100, age_ms);
        assert_eq!(may_crash_soon(&view, &host(1), &answer), waits, "{is_pod} {age_ms}");
    }
}

#[test]
fn a_unit_that_fails_next_to_the_member_says_nothing_about_it() {
    let view = silent(SilentCause::Refused, |view, n| {
        crash_twice(view, n);
        facts(view, n).services.get_mut("etcd").unwrap().pid = 0;
    });
    assert_eq!(view.has_quorum(), None);
}

#[test]
fn a_member_that_waits_for_a_leader_runs_without_quorum() {
    let view = silent(SilentCause::Timeout, |view, n| {
        facts(view, n).log.leaderless = vec![100];
    });
    assert_eq!(explained(&view).0, SilentCause::NoLeader);
    assert_eq!(view.has_quorum(), Some(false));
    expect(&lost(), &view, "unknown", "may elect a leader");
}

#[test]
fn a_member_with_a_leader_disproves_the_loss_of_quorum() {
    let view = three(|view| (1..=2).for_each(|n| stop(view, n)));
    assert_eq!(view.has_quorum(), None);
    expect(&lost(), &view, "violated", "`etcd3` reports a leader");
}

#[test]
fn voters_outside_the_inventory_may_be_running() {
    let view = three(|view| {
        (1..=2).for_each(|n| stop(view, n));
        status(view, 3).leader = 0;
        let listed = status(view, 3).members.as_mut().unwrap();
        listed.extend((4..=5).map(|id| Member {
            id,
            name: format!("other{id}"),
            peer_urls: vec![format!("https://198.18.0.1{id}:2380")],
            client_urls: vec![],
            is_learner: false,
        }));
    });
    expect(&lost(), &view, "unknown", "is on none of the given hosts");
}

#[test]
fn hosts_are_asked_only_if_they_can_add_something() {
    let is_asked = |cause, change: fn(&mut View, usize)| {
        let mut view = three(|view| change(view, 1));
        silence(&mut view, 1, cause);
        question_for_host(&view, &host(1)).is_some()
    };
    assert!(is_asked(SilentCause::Timeout, |_, _| {}));
    assert!(is_asked(SilentCause::Refused, |view, _| view.hosts.clear()));
    assert!(!is_asked(SilentCause::Timeout, |view, _| view.hosts.clear()));
    assert!(!is_asked(SilentCause::Refused, stop));
    assert!(!is_asked(SilentCause::Refused, cut_off));
    assert_eq!(question_for_host(&healthy_cluster(3), &host(1)), None);
}

#[test]
fn the_data_of_an_unknown_container_is_not_called_unreadable() {
    let mut view = three(|view| stop(view, 1));
    for dir in facts(&mut view, 1).data_dirs.values_mut() {
        dir.is_unreadable = true;
    }
    let why = has_data(&view, &host(1)).blindness();
    assert!(matches!(why, Some(Blindness::NotPermitted(_))), "{why:?}");

    facts(&mut view, 1).container_obstacle = Some(ContainerObstacle {
        what: "several containers run etcd".to_owned(),
        help: String::new(),
        explains_silence: true,
    });
    let why = has_data(&view, &host(1)).blindness();
    assert_eq!(why, Some(Blindness::NotRead));
}
