//! Whether etcd on a host is the member that the inventory describes.

use runbook_etcd::{NextStart, Settings};
use runbook_model::cluster::{MemberProbe, SilentCause};
use runbook_model::facts::{DataDirFacts, EtcdProcess, Launcher};
use runbook_model::guard::Guard;
use runbook_model::host::Origins;
use runbook_model::view::View;

use super::support::{DATA, all, expect, facts, healthy_cluster, host, silence};

/// The settings of member 2, with some changed.
fn settings(changed: &[(&str, &str)]) -> Settings {
    let mut settings = Settings::default();
    let urls = "https://198.18.0.12:2379,https://127.0.0.1:2379";
    let own = [("name", "etcd2"), ("data-dir", DATA), ("listen-client-urls", urls)];
    for (flag, value) in own.iter().chain(changed) {
        settings.set(flag, value, "/etc/etcd.env:7");
    }
    settings
}

fn running(changed: &[(&str, &str)], launcher: Launcher) -> View {
    let mut view = healthy_cluster(3);
    let settings = settings(changed);
    facts(&mut view, 2).etcd_processes = vec![EtcdProcess {
        pid: 100,
        data_dir: Some(settings.data_dir("/")),
        settings,
        launcher,
        has_hidden_settings: false,
    }];
    view
}

fn stopped(next: NextStart) -> View {
    let mut view = healthy_cluster(3);
    let found = facts(&mut view, 2);
    found.etcd_processes.clear();
    let service = found.services.get_mut("etcd").unwrap();
    service.active = "inactive".into();
    service.pid = 0;
    service.next_start = Some(next);
    view
}

fn own_next_start() -> NextStart {
    NextStart {
        user: "etcd".into(),
        settings: settings(&[]),
        files: vec!["/etc/etcd/etcd.conf".into()],
        ..NextStart::default()
    }
}

fn guard() -> Guard {
    Guard::InstallationMatches { members: all(3), installs: Vec::new() }
}

#[test]
fn compares_the_running_member() {
    let unit = || Launcher::Unit("etcd".into());
    expect(&guard(), &healthy_cluster(3), "holds", "3 of 3 hosts");
    expect(&guard(), &running(&[], unit()), "holds", "3 of 3 hosts");
    for (flag, value, found) in [
        ("name", "node2", "`etcd_name`"),
        ("data-dir", "/var/lib/etcd/default", "`etcd_data_dir`"),
        ("listen-client-urls", "https://198.18.0.12:4001", "`etcd_client_port`"),
        ("listen-client-urls", "http://0.0.0.0:2379", "`etcd_scheme`"),
        ("listen-client-urls", "https://10.3.0.2:2379", "`etcd_address`"),
        ("wal-dir", "/srv/wal", "`etcd_wal_dir`"),
    ] {
        expect(&guard(), &running(&[(flag, value)], unit()), "violated", found);
    }
    let elsewhere = running(&[], Launcher::Unit("etcd3".into()));
    expect(&guard(), &elsewhere, "violated", "`etcd_unit`");
    let pod = running(&[], Launcher::Pod);
    expect(&guard(), &pod, "violated", "etcd on `etcd2` runs in a static pod");
}

#[test]
fn compares_the_next_start() {
    expect(&guard(), &stopped(own_next_start()), "holds", "3 of 3 hosts");
    let mut next = own_next_start();
    next.files = vec!["/etc/default/etcd".into()];
    next.user = "root".into();
    next.settings.set("data-dir", "/var/lib/etcd/default", "etcd.service");
    let what = "`etcd_config`, `etcd_user`, `etcd_data_dir`";
    expect(&guard(), &stopped(next.clone()), "violated", what);
    // The run writes the unit, and no process uses the old one.
    let installs = Guard::InstallationMatches { members: all(3), installs: vec![host(2)] };
    expect(&installs, &stopped(next), "holds", "3 of 3 hosts");
}

#[test]
fn a_member_that_listens_elsewhere_is_not_down() {
    let lost = Guard::QuorumLost { members: all(3), ignores_unlisted: false };
    let healthy = Guard::ClusterHealthy { members: all(3) };
    let refused = |mut view: View| {
        for n in 1..=3 {
            silence(&mut view, n, SilentCause::Refused);
            view.explain_silence(&host(n), None);
        }
        view
    };
    let mut moved = healthy_cluster(3);
    for n in 1..=3 {
        let mut settings = settings(&[("name", "any")]);
        settings.set("listen-client-urls", "https://0.0.0.0:4001", "");
        facts(&mut moved, n).etcd_processes[0].settings = settings;
    }
    let moved = refused(moved);
    let MemberProbe::Silent { cause, detail } = &moved.cluster.members[&host(1)] else {
        panic!("it answers");
    };
    assert_eq!(*cause, SilentCause::Elsewhere);
    assert_eq!(
        detail,
        "etcd is running, but not on https://198.18.0.11:2379: it listens on https://0.0.0.0:4001; check `etcd_client_port`"
    );
    expect(&lost, &moved, "unknown", "it listens on");
    expect(&healthy, &moved, "unknown", "check `etcd_client_port`");
}

/// etcd reports it only since 3.6.
#[test]
fn quotas_are_those_that_members_were_started_with() {
    let unit = || Launcher::Unit("etcd".into());
    let mut view = running(&[("quota-backend-bytes", "8589934592")], unit());
    view.specs.get_mut(&host(2)).unwrap().quota_bytes = Some(1 << 30);
    assert_eq!(view.quota(&host(2)), Some(8 << 30));
    let mut view = running(&[("quota-backend-bytes", "0")], unit());
    assert_eq!(view.quota(&host(2)), None);
    view.specs.get_mut(&host(2)).unwrap().quota_bytes = Some(1 << 30);
    assert_eq!(view.quota(&host(2)), Some(1 << 30));
}

#[test]
fn units_that_would_not_start_etcd_are_refused() {
    let mut view = healthy_cluster(3);
    let service = facts(&mut view, 2).services.get_mut("etcd").unwrap();
    service.problem = Some("/etc/etcd.env: there is none".into());
    let why = "`etcd2`: /etc/etcd.env: there is none";
    expect(&guard(), &view, "violated", why);
}

/// The settings of another user's process are hidden.
#[test]
fn names_are_in_the_member_list() {
    let mut view = healthy_cluster(3);
    facts(&mut view, 2).etcd_processes.clear();
    for probe in view.cluster.members.values_mut() {
        if let MemberProbe::Serving(status) = probe {
            status.members.as_mut().unwrap()[1].name = "node2".into();
        }
    }
    assert_eq!(view.installed_members(&view.specs)[&host(2)].name, "node2");
}

/// What the inventory doesn't set is as found on the host.
#[test]
fn members_are_as_installed_on_their_hosts() {
    let unit = || Launcher::Unit("etcd".into());
    let found = |view: &View| {
        let declared = view.specs.clone();
        view.installed_members(&declared)[&host(2)].clone()
    };
    assert_eq!(found(&healthy_cluster(3)), healthy_cluster(3).specs[&host(2)]);

    let changed = [
        ("name", "node2"),
        ("data-dir", "/srv/etcd"),
        ("listen-client-urls", "http://127.0.0.1:2381,http://10.3.0.2:4001"),
        ("cert-file", "/etc/ssl/etcd/member-node2.pem"),
    ];
    let view = running(&changed, unit());
    let member = found(&view);
    assert_eq!((member.name.as_str(), member.data_dir.as_str()), ("node2", "/srv/etcd"));
    assert_eq!(member.client_url(), "http://10.3.0.2:4001");
    assert_eq!(member.pki_file("server.crt"), "/etc/ssl/etcd/member-node2.pem");
    assert_eq!(member.pki_file("server.key"), "/etc/ssl/etcd/server.key");

    // A variable that the inventory sets stays, even if the host disagrees.
    let mut view = running(&changed, unit());
    let spec = view.specs.get_mut(&host(2)).unwrap();
    spec.origins = Origins::new([("etcd_name".to_owned(), "prod.inv:3".to_owned())]);
    assert_eq!(
        (found(&view).name.as_str(), found(&view).data_dir.as_str()),
        ("etcd2", "/srv/etcd")
    );
}

#[test]
fn units_next_to_a_static_pod_are_unused() {
    let mut view = running(&[], Launcher::Pod);
    let unused = NextStart { settings: Settings::default(), ..own_next_start() };
    let service = facts(&mut view, 2).services.get_mut("etcd").unwrap();
    service.next_start = Some(unused);
    assert_eq!(view.installed_members(&view.specs)[&host(2)].name, "etcd2");
}

#[test]
fn names_with_paths_are_refused() {
    for name in ["../../other/etcd1", "..", "/etc"] {
        let view = running(&[("name", name)], Launcher::Unit("etcd".into()));
        assert_eq!(view.installed_members(&view.specs)[&host(2)].name, "etcd2");
        expect(&guard(), &view, "violated", "`etcd_name`");
    }
}

/// A run was killed after it wrote the unit, and before it wrote the settings.
#[test]
fn unfinished_units_say_nothing() {
    let next = NextStart { settings: Settings::default(), ..own_next_start() };
    let view = stopped(next);
    assert_eq!(view.installed_members(&view.specs), view.specs);
}

#[test]
fn a_unit_without_data_is_an_installation_if_it_has_a_members_settings() {
    let found = |settings: &Settings, has_list: bool| {
        let mut view = stopped(NextStart { settings: settings.clone(), ..own_next_start() });
        // It isn't known yet whether there is data.
        assert_eq!(view.installed_members(&view.specs)[&host(2)].data_dir, "/srv/etcd");
        let dirs = &mut facts(&mut view, 2).data_dirs;
        dirs.insert("/srv/etcd".into(), DataDirFacts::default());
        silence(&mut view, 2, SilentCause::Refused);
        if !has_list {
            silence(&mut view, 1, SilentCause::Refused);
            silence(&mut view, 3, SilentCause::Refused);
        }
        view.installed_members(&view.specs)[&host(2)].data_dir.clone()
    };
    let member = settings(&[("name", "other"), ("data-dir", "/srv/etcd")]);
    assert_eq!(found(&member, false), "/srv/etcd");
    // The cluster doesn't list this name, so it is a leftover.
    assert_eq!(found(&member, true), DATA);
    let mut package = member;
    package.set("listen-client-urls", "http://localhost:2379", "");
    assert_eq!(found(&package, false), DATA);
}

#[test]
fn does_not_guess_between_two_etcds() {
    let urls = ("listen-client-urls", "https://198.18.0.12:4001");
    let mut view = running(&[("data-dir", "/srv/a"), urls], Launcher::Unit("a".into()));
    let mut other = running(&[("data-dir", "/srv/b"), urls], Launcher::Unit("b".into()));
    let found = facts(&mut view, 2);
    found.services.clear();
    found.machine_id = "its own".into();
    found.etcd_processes.append(&mut facts(&mut other, 2).etcd_processes);
    expect(&guard(), &view, "violated", "data in /srv/a and /srv/b");
    assert_eq!(view.installed_members(&view.specs)[&host(2)].unit, "etcd");
    view.specs.get_mut(&host(2)).unwrap().data_dir = "/srv/b".into();
    assert_eq!(view.installed_members(&view.specs)[&host(2)].unit, "b");
}
