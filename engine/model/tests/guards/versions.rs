//! Versions: known faults, and what an upgrade requires.

use runbook_etcd::{NextStart, Settings};
use runbook_model::cluster::{MemberProbe, MemberStatus};
use runbook_model::guard::{Guard, Verdict, evaluate};
use runbook_model::host::Install;
use runbook_model::view::View;

use crate::support::{healthy_cluster, host, snapshot};

fn statuses(view: &mut View) -> impl Iterator<Item = &mut MemberStatus> {
    let members = view.cluster.members.values_mut();
    members.filter_map(|probe| match probe {
        MemberProbe::Serving(status) => Some(status.as_mut()),
        MemberProbe::Silent { .. } => None,
    })
}

/// Three members that run this version, and that runbook may upgrade.
fn running(version: &str) -> View {
    let mut view = healthy_cluster(3);
    for status in statuses(&mut view) {
        version.clone_into(&mut status.version);
    }
    for spec in view.specs.values_mut() {
        spec.install = Install::Package { version: None };
    }
    view
}

fn upgrade(view: &View, version: &str) -> Verdict {
    let members = (1..=3).map(host).collect();
    let versions: Vec<_> = version.split_whitespace().map(str::to_owned).collect();
    let path = versions.into();
    evaluate(&Guard::Upgradable { members, path }, view)
}

/// The verdict's text and help, which must mention everything in `parts`.
fn assert_refused(verdict: &Verdict, parts: &[&str]) {
    assert!(matches!(verdict, Verdict::Violated { .. }), "{verdict:?}");
    let text = format!("{}; {}", verdict.text(), verdict.help().unwrap_or_default());
    for part in parts {
        assert!(text.contains(part), "{text:?} doesn't mention {part:?}");
    }
}

#[test]
fn minor_versions_that_are_not_known_are_refused() {
    for (from, to, named) in [
        ("3.7.5", "3.8.0", "3.8.0"),
        ("3.7.5", "3.9.1", "3.9.1"),
        ("3.6.18", "3.7.5 4.0.0", "4.0.0"),
    ] {
        let parts = [named, "newer than 3.7", "a release of runbook"];
        assert_refused(&upgrade(&running(from), to), &parts);
    }
    let down = Guard::Downgradable {
        members: (1..=3).map(host).collect(),
        versions: vec!["3.7.5".to_owned()],
    };
    assert_refused(&evaluate(&down, &running("3.8.0")), &["newer than 3.7"]);
    assert!(upgrade(&running("3.8.0"), "3.8.1").holds());
}

#[test]
fn upgrades_go_one_minor_version_at_a_time_from_a_recent_patch() {
    for (from, to) in
        [("3.4.23", "3.5.37"), ("3.5.16", "3.5.37"), ("3.5.32", "3.6.18"), ("3.6.11", "3.7.5")]
    {
        let verdict = upgrade(&running(from), to);
        assert_eq!(verdict.text(), format!("{from} -> {to}"));
        assert!(verdict.holds());
    }
    let refused = |from, to, parts: &[&str]| assert_refused(&upgrade(&running(from), to), parts);
    refused("3.5.31", "3.6.18", &["3.5.32", "upgrade to 3.5.37 first"]);
    refused("3.6.10", "3.7.5", &["3.6.11", "upgrade to 3.6.18 first"]);
    refused("3.4.23", "3.6.18", &["skips", "3.5.37 first"]);
    refused("3.6.18", "3.5.37", &["older", "use `downgrade.etcdrb`"]);
    refused("3.5.37", "3.4.23", &["can't read", "restore a backup"]);
}

#[test]
fn each_step_through_several_minor_versions_is_checked() {
    let verdict = upgrade(&running("3.4.23"), "3.5.37 3.6.18 3.7.5");
    let path = "3.4.23 -> 3.5.37 -> 3.6.18 -> 3.7.5";
    assert!(verdict.holds());
    assert_eq!(verdict.text(), path);
    let refused = |to, parts: &[&str]| assert_refused(&upgrade(&running("3.4.23"), to), parts);
    refused("3.5.37 3.7.5", &["after 3.5.37", "skips", "3.6.18 first"]);
    refused("3.5.31 3.6.18", &["after 3.5.31", "3.5.32"]);
    refused("3.5.37 3.6.4", &["3.6.4", "known fault"]);
}

#[test]
fn downgrades_go_down_one_minor_version_at_a_time() {
    let downgrade = |view: &View, to: &str| {
        let members = (1..=3).map(host).collect();
        let versions = to.split_whitespace().map(str::to_owned).collect();
        evaluate(&Guard::Downgradable { members, versions }, view)
    };
    let verdict = downgrade(&running("3.7.5"), "3.6.18 3.5.37");
    assert_eq!(verdict.text(), "3.7.5 -> 3.6.18 -> 3.5.37");
    assert!(verdict.holds());
    let refused = |from, to, parts: &[&str]| assert_refused(&downgrade(&running(from), to), parts);
    refused("3.7.5", "3.5.37", &["skips a minor version"]);
    refused("3.6.18", "3.7.5", &["newer", "use `upgrade.etcdrb`"]);
    refused("3.5.37", "3.4.23", &["can't read", "restore a backup"]);
    // An interrupted downgrade continues, another one must be canceled.
    let mut view = running("3.6.18");
    for status in statuses(&mut view) {
        status.storage_version = Some("3.5.0".to_owned());
        status.downgrade_to = Some("3.5.0".to_owned());
    }
    assert!(downgrade(&view, "3.5.37").holds());
    assert_refused(&upgrade(&view, "3.7.5"), &["downgrade to 3.5.0 is enabled"]);
}

#[test]
fn members_that_are_recorded_as_removed_cannot_start_from_3_6_on() {
    let check = |view: &View, version: &str| {
        let path = "a.db".to_owned();
        let versions = vec![version.to_owned()];
        evaluate(&Guard::MembersStartable { path, versions }, view)
    };
    let mut view = running("3.5.37");
    assert!(!check(&view, "3.6.18").holds());
    view.snapshots.insert("a.db".to_owned(), snapshot());
    assert!(check(&view, "3.6.18").holds());
    let found = view.snapshots.get_mut("a.db").unwrap();
    found.removed_members = vec!["etcd2".to_owned()];
    assert_refused(&check(&view, "3.6.18"), &["`etcd2` as removed", "replace"]);
    assert!(check(&view, "3.5.37").holds());
}

#[test]
fn older_versions_fit_once_the_data_is_converted() {
    let fits = |view: &View, version: &str| {
        let members = (1..=3).map(host).collect();
        let version = version.to_owned();
        evaluate(&Guard::DataFits { members, version }, view)
    };
    let mut view = running("3.6.18");
    assert!(fits(&view, "3.7.5").holds());
    assert!(!fits(&view, "3.5.37").holds());
    for status in statuses(&mut view) {
        status.storage_version = Some("3.5.0".to_owned());
    }
    assert!(fits(&view, "3.5.37").holds());
}

#[test]
fn versions_that_damage_data_are_refused_with_a_better_one() {
    for (from, to, better) in [
        ("3.4.23", "3.5.5", "use 3.5.37"),
        ("3.5.37", "3.6.4", "use 3.6.18"),
        ("3.6.18", "3.7.3", "use 3.7.5"),
    ] {
        assert_refused(&upgrade(&running(from), to), &["known fault", better]);
    }
}

#[test]
fn vulnerable_target_is_allowed_and_named() {
    let verdict = upgrade(&running("3.5.16"), "3.5.32");
    assert!(verdict.holds());
    assert!(verdict.text().contains("3.5.37 would also fix"));
    assert!(verdict.text().contains("CVE-2026-73500"));
}

#[test]
fn next_minor_version_waits_for_the_last_upgrade_or_downgrade() {
    let mut view = running("3.6.18");
    for status in statuses(&mut view) {
        status.storage_version = Some("3.5.0".to_owned());
    }
    assert_refused(&upgrade(&view, "3.7.5"), &["still converting data", "version 3.5.0"]);
    for status in statuses(&mut view) {
        status.storage_version = Some("3.6.0".to_owned());
    }
    assert!(upgrade(&view, "3.7.5").holds());
    for status in statuses(&mut view) {
        status.downgrade_to = Some("3.5.0".to_owned());
    }
    let parts = ["downgrade to 3.5.0", "etcdctl downgrade cancel"];
    assert_refused(&upgrade(&view, "3.7.5"), &parts);
}

#[test]
fn a_change_of_versions_ends_with_the_conversion_of_the_data() {
    let check = |view: &View| {
        let members = (1..=3).map(host).collect();
        evaluate(&Guard::SameVersion { members }, view)
    };
    let mut view = running("3.6.18");
    assert!(check(&view).holds());
    for status in statuses(&mut view) {
        status.storage_version = Some("3.5.0".to_owned());
    }
    assert_refused(&check(&view), &["still converting data", "version 3.5.0"]);
    for status in statuses(&mut view) {
        status.storage_version = Some("3.6.0".to_owned());
    }
    assert!(check(&view).holds());
    for status in statuses(&mut view) {
        status.downgrade_to = Some("3.5.0".to_owned());
    }
    assert_refused(&check(&view), &["downgrade to 3.5.0 is enabled"]);
}

#[test]
fn settings_that_no_name_can_keep_are_refused() {
    let upgrade_with = |name: &str, to| {
        let mut view = running("3.5.37");
        let spec = view.specs.get_mut(&host(2)).unwrap();
        spec.extra = vec![(name.to_owned(), "true".to_owned())];
        upgrade(&view, to)
    };
    // Members get the name that their version knows.
    let renamed = "ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK";
    assert!(upgrade_with(renamed, "3.6.18 3.7.5").holds());
    let parts = ["3.6.18", "`enable-v2` in etcd_extra of `etcd2`"];
    assert_refused(&upgrade_with("ETCD_ENABLE_V2", "3.6.18 3.7.5"), &parts);
    assert!(upgrade_with("ETCD_ENABLE_V2", "3.5.37").holds());
}

#[test]
fn only_settings_that_the_upgrade_keeps_count() {
    let upgrade_with = |source: &str, extra: &[(String, String)]| {
        let mut view = running("3.5.37");
        view.specs.get_mut(&host(1)).unwrap().extra = extra.to_vec();
        let variables =
            [("ETCD_ENABLE_V2", "true"), ("ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK", "true")];
        let settings = Settings::from_variables(variables, source);
        let facts = view.hosts.get_mut(&host(1)).unwrap().as_mut().unwrap();
        let service = facts.services.get_mut("etcd").unwrap();
        service.next_start = Some(NextStart { settings, ..NextStart::default() });
        upgrade(&view, "3.6.18")
    };
    let parts = ["`enable-v2` in /etc/default/etcd:3"];
    assert_refused(&upgrade_with("/etc/default/etcd:3", &[]), &parts);
    // runbook rewrites this file from `etcd_extra`. Without that, it keeps what the file has.
    let extra = [("ETCD_MAX_WALS".to_owned(), "9".to_owned())];
    assert!(upgrade_with("/etc/etcd/etcd.conf:3", &extra).holds());
    let parts = ["`enable-v2` in /etc/etcd/etcd.conf:3"];
    assert_refused(&upgrade_with("/etc/etcd/etcd.conf:3", &[]), &parts);
}

#[test]
fn installed_version_must_not_damage_data() {
    let check = |view: &View| {
        let members = vec![host(1)];
        evaluate(&Guard::NoKnownFaults { members }, view)
    };
    let mut view = healthy_cluster(1);
    view.specs.get_mut(&host(1)).unwrap().install = Install::Package { version: None };
    assert_eq!(check(&view).text(), "etcd 3.5.16");
    // A new member gets the cluster's version, a new cluster that of the inventory.
    for status in statuses(&mut view) {
        "3.5.4".clone_into(&mut status.version);
    }
    assert_refused(&check(&view), &["3.5.4", "use 3.5.37"]);
    view.cluster.members.clear();
    assert!(check(&view).holds());
    view.specs.get_mut(&host(1)).unwrap().install = Install::Archive {
        path: "/srv/etcd-v3.6.2-linux-amd64.tar.gz".to_owned(),
        sha256: None,
        version: None,
    };
    assert_refused(&check(&view), &["3.6.2", "use 3.6.18"]);
    view.specs.get_mut(&host(1)).unwrap().install = Install::Package { version: None };
    view.hosts.get_mut(&host(1)).unwrap().as_mut().unwrap().tools = Vec::new();
    assert!(matches!(check(&view), Verdict::Unknown { .. }));
}

#[test]
fn v2_keys_only_block_a_path_that_leaves_3_5() {
    let mut view = running("3.5.16");
    let facts = view.hosts.get_mut(&host(2)).unwrap().as_mut().unwrap();
    facts.has_v2_keys = Some(true);
    let parts = ["3.6.18", "v2 API", "`etcd2`", "delete the v2 data"];
    assert_refused(&upgrade(&view, "3.5.37 3.6.18 3.7.5"), &parts);
    assert!(upgrade(&view, "3.5.37").holds());
}
