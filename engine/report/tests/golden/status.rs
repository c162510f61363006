use std::collections::BTreeMap;

use insta::assert_snapshot;
use runbook_diagnosis::{Doubt, diagnose};
use runbook_model::advice::NextSteps;
use runbook_model::cluster::{Alarm, ClusterView, Member, MemberProbe, MemberStatus, SilentCause};
use runbook_model::data::ListedCopy;
use runbook_model::host::HostName;
use runbook_model::view::View;
use runbook_report::screen::{Diagnosed, Screen};
use runbook_report::status;
use runbook_report::style::Style;

use crate::support::{TERMINAL, host, plan};

const NOW: i64 = 1_795_415_962;
const IDS: [u64; 3] = [0xb2bb_abf8_1eef_614c, 0x18c7_27d4_c9f2_742b, 0x3538_15ad_a22f_1138];

fn table(view: &View, style: Style) -> String {
    status::table(view, style) + &screen(view, &status::Advice::default(), style)
}

fn screen(view: &View, advice: &status::Advice, style: Style) -> String {
    let findings = diagnose(view);
    let diagnosed = Diagnosed {
        view,
        findings: &findings,
        warnings: &runbook_diagnosis::warnings(view, &findings),
        advice,
    };
    let mut screen = Screen::for_cluster(diagnosed, style, false);
    screen.add_side_notes(view, &findings);
    screen.text()
}

fn to_json(view: &View) -> serde_json::Value {
    status::to_json(view, &diagnose(view))
}

fn serving(n: usize) -> MemberStatus {
    MemberStatus {
        cluster_id: 0x35d2_d217_2164_7083,
        member_id: IDS[n],
        version: "3.5.36".to_owned(),
        leader: IDS[2],
        raft_term: 4,
        raft_index: 120_034,
        raft_applied_index: 120_034,
        db_size: 1_288_490_188,
        db_size_in_use: 805_306_368,
        revision: 98_112,
        members: Some((0..3).map(|n| member(IDS[n], &format!("etcd{}", n + 1))).collect()),
        certificate_not_after: Some(NOW + 364 * 86_400 + 5),
        ..MemberStatus::default()
    }
}

/// The member's peer URL in the inventory.
fn inventory_url(name: &str) -> String {
    let members = plan("deploy").members;
    let spec = members.values().find(|s| s.name == name);
    spec.map_or_else(|| format!("https://{name}:2380"), |s| s.peer_url())
}

fn member(id: u64, name: &str) -> Member {
    Member {
        id,
        name: name.to_owned(),
        peer_urls: vec![inventory_url(name)],
        client_urls: vec![],
        is_learner: false,
    }
}

fn view(change: impl Fn(usize, &mut MemberStatus)) -> View {
    let members: BTreeMap<HostName, MemberProbe> = (0..3)
        .map(|n| {
            let mut status = serving(n);
            change(n, &mut status);
            (host(&format!("etcd{}", n + 1)), MemberProbe::Serving(Box::new(status)))
        })
        .collect();
    View {
        specs: plan("deploy").members,
        cluster: ClusterView { members },
        now: NOW,
        ..View::default()
    }
}

fn set_silent(view: &mut View, name: &str, cause: SilentCause, detail: &str) {
    let detail = detail.to_owned();
    view.cluster.members.insert(host(name), MemberProbe::Silent { cause, detail });
}

fn render(view: &View) -> String {
    table(view, TERMINAL)
}

#[test]
fn healthy() {
    let view = view(|_, _| {});
    assert_snapshot!(render(&view));
    assert_snapshot!("healthy_json", format!("{:#}", to_json(&view)));
}

#[test]
fn one_down() {
    let mut view = view(|_, _| {});
    set_silent(&mut view, "etcd1", SilentCause::Down, "connection refused");
    assert_snapshot!(render(&view));
    assert_snapshot!("one_down_json", format!("{:#}", to_json(&view)));
}

/// All members answer and have a leader, but they don't belong to the same cluster.
#[test]
fn split_cluster() {
    let view = view(|n, s| s.cluster_id = n as u64);
    assert!(
        (render(&view).replace("\n  ", " "))
            .contains("DIFFERENT clusters: `etcd1` to 0; `etcd2` to 1; `etcd3` to 2.")
    );
    assert_eq!(to_json(&view)["quorum"]["holds"], false);
}

#[test]
fn no_quorum() {
    let mut view = view(|_, s| {
        s.leader = 0;
        s.members = None;
    });
    set_silent(&mut view, "etcd1", SilentCause::Down, "connection refused");
    set_silent(
        &mut view,
        "etcd2",
        SilentCause::HostUnreachable,
        "no answer from 192.0.2.12 within 5 s",
    );
    assert_snapshot!(render(&view));
}

/// It's unknown whether they're down, so the status must not suggest to replace them.
#[test]
fn members_without_access() {
    let mut view = view(|_, _| {});
    let reason = "`198.18.0.11:2379` requires a client certificate, but none is configured";
    set_silent(&mut view, "etcd1", SilentCause::NoCertificate, reason);
    let reason = reason.replace(".11:", ".12:");
    set_silent(&mut view, "etcd2", SilentCause::NoCertificate, &reason);
    let scheme = "`198.18.0.13:2379` uses TLS, but the URL here says http";
    set_silent(&mut view, "etcd3", SilentCause::Scheme, scheme);
    assert_snapshot!(render(&view));
    assert_eq!(view.has_quorum(), None);
    assert_eq!(to_json(&view)["quorum"]["holds"], serde_json::Value::Null);
}

#[test]
fn all_members_down() {
    let mut view = view(|_, _| {});
    for name in ["etcd1", "etcd2", "etcd3"] {
        set_silent(&mut view, name, SilentCause::Down, "connection refused");
    }
    assert_snapshot!(render(&view));
}

#[test]
fn two_clusters() {
    assert_snapshot!(render(&view(|n, s| if n == 1 {
        s.cluster_id = 0x1111;
        s.leader = s.member_id;
        s.members = Some(vec![member(s.member_id, "etcd2")]);
        s.raft_term = 2;
    })));
}

#[test]
fn alarm_and_full_database() {
    assert_snapshot!(render(&view(|_, s| {
        s.db_size = 2_147_483_648;
        s.alarms = vec![Alarm { member_id: IDS[0], kind: "NOSPACE".to_owned() }];
        s.errors = vec!["NOSPACE".to_owned()];
    })));
}

#[test]
fn lagging_learner() {
    assert_snapshot!(render(&view(|n, s| {
        if n == 0 {
            s.is_learner = true;
            s.raft_applied_index = 100_000;
        }
        if let Some(all) = &mut s.members {
            all[0].is_learner = true;
        }
    })));
}

#[test]
fn expiring_certificates() {
    assert_snapshot!(render(&view(|n, s| {
        let days = [10, -2, 300][n];
        s.certificate_not_after = Some(NOW + days * 86_400);
    })));
}

#[test]
fn member_missing_from_inventory() {
    assert_snapshot!(render(&view(|_, s| {
        let mut all = s.members.take().unwrap_or_default();
        all.push(member(0xfeed, "etcd9"));
        all.push(member(0xbeef, ""));
        s.members = Some(all);
    })));
}

#[test]
fn host_without_member() {
    let mut view = view(|_, s| drop(s.members.as_mut().map(|m| m.remove(0))));
    let refused = "connection refused";
    set_silent(&mut view, "etcd1", SilentCause::Down, refused);
    assert_snapshot!(render(&view));
}

#[test]
fn more_than_seven_members() {
    let mut view = view(|_, _| {});
    let all: Vec<_> = (1..=8).map(|n| member(n, &format!("etcd{n}"))).collect();
    for n in 1..=8 {
        let status =
            MemberStatus { member_id: n, leader: 1, members: Some(all.clone()), ..serving(0) };
        let name = host(&format!("etcd{n}"));
        let probe = MemberProbe::Serving(Box::new(status));
        view.cluster.members.insert(name, probe);
    }
    let diagnosed =
        Diagnosed { view: &view, findings: &[], warnings: &[], advice: &status::Advice::default() };
    assert_eq!(
        Screen::for_cluster(diagnosed, TERMINAL, false).state(),
        "Writes work (8 of 8 members healthy, 3 may fail). More than seven members make\n  writes slower, but not safer.\n"
    );
}

#[test]
fn a_full_database_without_an_alarm() {
    let view = view(|_, status| {
        status.db_size = 9 << 20;
        status.quota = Some(8 << 20);
    });
    let diagnosed =
        Diagnosed { view: &view, findings: &[], warnings: &[], advice: &status::Advice::default() };
    assert_eq!(
        Screen::for_cluster(diagnosed, TERMINAL, false).state(),
        "The next write will fail: etcd1 has reached its quota (9.0 MiB of 8.0 MiB).\n"
    );
}

#[test]
fn members_with_old_addresses() {
    assert_snapshot!(render(&view(|_, s| {
        for member in s.members.iter_mut().flatten().skip(1) {
            member.peer_urls = vec![inventory_url(&member.name).replace("https:", "http:")];
        }
    })));
}

#[test]
fn known_faults_of_two_versions() {
    assert_snapshot!(render(&view(|n, s| {
        s.version = ["3.4.23", "3.5.4", "3.5.4"][n].to_owned();
    })));
}

#[test]
fn downgrade_in_progress_and_reported_quota() {
    let view = view(|n, s| {
        s.version = "3.7.4".to_owned();
        s.storage_version = Some(["3.6.0", "3.7.0", "3.6.0"][n].to_owned());
        s.downgrade_to = Some("3.6.0".to_owned());
        s.quota = Some(8 << 30);
    });
    assert_snapshot!(render(&view));
}

#[test]
fn a_task_is_printed_once() {
    let mut view = view(|_, _| {});
    set_silent(&mut view, "etcd2", SilentCause::HostUnreachable, "no route");
    let findings = diagnose(&view);
    let task = findings[0].task.clone().unwrap();
    let doubt = Doubt::MayComeBack("etcd2".to_owned());

    for (steps, doubt) in [
        (NextSteps::default(), None),
        (NextSteps::task(task), None),
        (NextSteps::task(doubt.task()), Some(doubt)),
    ] {
        let advice = status::Advice { steps, doubt, ..status::Advice::default() };
        let screen = screen(&view, &advice, TERMINAL);
        assert_eq!(screen.matches("to do:").count(), 1, "{screen}");
    }
}

#[test]
fn found_copies() {
    let copy = |path: &str, contains: Vec<usize>, caveat: Option<&str>| {
        let is_read = caveat.is_none();
        let listed = ListedCopy {
            path: path.to_owned(),
            written_s: Some(NOW - 3 * 3600),
            revision: is_read.then_some(98_112),
            keys: is_read.then_some(4_210),
            contains,
            caveat: caveat.map(str::to_owned),
            argument: None,
        };
        status::FoundCopy::new(
            listed,
            is_read.then(|| format!("runbook repair -e snapshot={path}")),
            NOW,
        )
    };
    let encrypted =
        "it is a PGP message, which runbook can't decrypt: decrypt it, and pass the result";
    let advice = status::Advice {
        found: vec![
            copy("etcd2:/backup/etcd.db.1227", vec![1], None),
            copy("etcd2:/var/lib/etcd.bak", Vec::new(), None),
            copy("etcd2:/backup/etcd.gpg", Vec::new(), Some(encrypted)),
        ],
        ..status::Advice::default()
    };
    assert_snapshot!(screen(&view(|_, _| {}), &advice, TERMINAL));
}

#[test]
fn only_members_without_a_quorum_are_left_behind() {
    let restore = plan("restore");
    let task_with = |hosts: &[&str]| {
        let mut view = view(|_, _| {});
        let is_listed = |name: &HostName| hosts.contains(&name.as_str());
        view.specs.retain(|name, _| is_listed(name));
        view.cluster.members.retain(|name, _| is_listed(name));
        runbook_report::run::members_left_behind(&restore, &view)
    };

    let task = task_with(&["etcd1", "etcd3"]).unwrap();
    assert!(task.starts_with("stop etcd on `etcd2`"), "{task}");
    // The other two may be a working cluster.
    assert_eq!(task_with(&["etcd1"]), None);
    assert_eq!(task_with(&["etcd1", "etcd2", "etcd3"]), None);
}
