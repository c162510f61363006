//! Patterns, inventories and options. No member runs.

use std::fs;

use super::{FLEET, LocalFleet, row};
use crate::environment::isolated;
use crate::support::PATH;

#[test]
fn refuses_options_that_select_nothing_or_contradict_each_other() {
    let fleet = LocalFleet::without_etcd(&["eu", "us"], "");
    let first = fleet.inventory(0);
    let second = fleet.inventory(1);
    for (line, code, message) in [
        ("status --fleet inventroy/*", 10, "matches no inventory"),
        ("status --fleet inventory/* --cluster eu-*,ap-*", 10, "`--cluster ap-*` matches no"),
        ("status -i FIRST --fleet-groups db_*", 10, "groups are etcd"),
        ("status --fleet FIRST SECOND", 64, "put the pattern in quotes"),
        ("status -i FIRST --fleet inventory/*", 64, "`-i` can't be used"),
        ("status --fleet inventory/* -l etcd1", 64, "--cluster PATTERN"),
        ("status --fleet inventory/", 64, "use `--fleet 'inventory/*'`"),
        ("exec p.plan --bake 2h", 64, "part of a fleet's plan"),
        ("status -i FIRST --cluster us-*", 64, "names no fleet"),
        ("exec backup -i FIRST --spread 5m", 64, "names no fleet"),
        ("exec backup --fleet inventory/* --spread soon", 64, "such as `90s`"),
        ("exec backup --fleet inventory/* --override x --reason y", 64, "for one cluster"),
        ("rehearse backup --fleet inventory/*", 10, "nothing to rehearse"),
    ] {
        let line = line.replace("FIRST", &first).replace("SECOND", &second);
        let words: Vec<_> = line.split(' ').collect();
        fleet.sandbox().runbook(&words).assert_stderr(code, &[message]);
    }
}

#[test]
fn refuses_two_clusters_with_one_name_or_store() {
    for (line, message) in [
        ("etcd_cluster=prod\n", "two clusters are called `prod`"),
        ("backup_store=store\n", "two clusters keep their backups in"),
    ] {
        let fleet = LocalFleet::without_etcd(&["eu", "us"], line);
        let texts = [message, &fleet.inventory(0), &fleet.inventory(1)];
        fleet.all(&["status"]).assert_stderr(10, &texts);
        fleet.all(&["exec", "backup"]).assert_stderr(10, &texts);
    }
}

#[test]
fn a_broken_inventory_is_a_row_and_other_files_are_passed_over() {
    let fleet = LocalFleet::without_etcd(&["eu", "us", "ap"], "");
    let sandbox = fleet.sandbox();
    fleet.append(1, "[etcd\n");
    fs::create_dir(sandbox.path().join("inventory/group_vars")).unwrap();
    sandbox.write("inventory/README.md", b"# Our clusters\n");
    let variable = [("RUNBOOK_INVENTORY", "other.inv")];
    let output = sandbox.runbook_with(&variable, &[&["status"][..], &FLEET].concat());
    let place = format!("UNKNOWN; {}:8: ", fleet.inventory(1));
    assert!(row(&output, &fleet.names[1]).contains(&place), "{}", output.stdout);
    assert!(row(&output, &fleet.names[0]).contains(" 0/1 "), "{}", output.stdout);
    assert!(output.stdout.contains("3 clusters: 1 unknown, 2 have no quorum"));
    assert_eq!(output.code, 3);
    assert_eq!(fleet.all(&["status", "--cluster", "us-*"]).code, 4);

    let output = fleet.all(&["monitor", "-o", "out"]);
    output.assert_stderr(10, &[&format!("NOT MONITORED: {}", fleet.names[1])]);
    let targets = fs::read_to_string(sandbox.path().join("out/prometheus.yml")).unwrap();
    assert!(targets.contains(&fleet.names[0]), "{targets}");
}

#[test]
fn each_group_can_be_a_cluster() {
    let fleet = LocalFleet::without_etcd(&["eu", "us"], "");
    let text = |at, group| {
        let text = fs::read_to_string(fleet.sandbox().path().join(fleet.inventory(at))).unwrap();
        text.replace("[etcd", &format!("[{group}")).replace("etcd1", &format!("{group}1"))
    };
    let all = text(0, "etcd_a") + &text(1, "etcd_b") + "[web]\nweb1\n";
    fleet.sandbox().write("hosts.ini", all.as_bytes());
    let words = ["status", "-i", "hosts.ini", "--fleet-groups", "etcd_*"];
    let output = fleet.sandbox().runbook(&words);
    assert!(output.stdout.contains("2 clusters: 2 have no quorum"), "{}", output.stdout);
    assert!(output.stdout.contains("`runbook status -i hosts.ini --group etcd_a`"));
}

#[runbook_test::needs(tools)]
#[test]
fn alerts_name_the_inventory_of_their_cluster() {
    let fleet = LocalFleet::without_etcd(&["eu", "us"], "");
    assert_eq!(fleet.all(&["monitor", "-o", "out"]).code, 0);
    let rules = fleet.sandbox().path().join("out/etcd.rules.yml");
    let text = fs::read_to_string(&rules).unwrap();
    let (eu, us) = text.split_once(&format!("name: etcd-{}", fleet.names[1])).unwrap();
    for (part, own, other) in [(eu, 0, 1), (us, 1, 0)] {
        assert!(part.contains(&fleet.inventory(own)) && !part.contains(&fleet.inventory(other)));
    }
    let checked =
        isolated("promtool").env("PATH", PATH).args(["check", "rules"]).arg(rules).output();
    assert!(checked.unwrap().status.success());
}

#[runbook_test::needs(tools)]
#[test]
fn scheduled_backups_are_spread_over_half_of_the_interval() {
    let fleet = LocalFleet::without_etcd(&["eu"], "");
    for (time, command, end) in [
        ("*:0/10", &["exec", "backup"][..], "\"inventory/*\" --spread=300s\n"),
        ("daily", &["exec", "backup"], "--spread=1800s\n"),
        ("daily", &["exec", "backup", "--spread", "4h"], "\"inventory/*\"\n"),
        ("daily", &["status"], "\"inventory/*\"\n"),
    ] {
        let output = fleet.all(&[&["schedule", "-C", "--on-calendar", time], command].concat());
        assert!(output.stdout.contains(end), "{}{}", output.stdout, output.stderr);
    }
}

#[test]
fn works_within_the_limit_on_open_files() {
    let fleet = LocalFleet::without_etcd(&["a", "b", "c", "d", "e", "f"], "");
    let status = |limit: &str| {
        let script = format!("ulimit {limit} && exec \"$0\" status --fleet 'inventory/*'");
        let output = isolated("sh")
            .args(["-c", &script, env!("CARGO_BIN_EXE_runbook")])
            .current_dir(fleet.sandbox().path())
            .env("PATH", PATH)
            .env("RUNBOOK_STATE_DIR", fleet.sandbox().path().join("state"))
            .output()
            .unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    // The first limit can be raised, and the second leaves room for one cluster at a time.
    for limit in ["-S -n 20", "-n 64"] {
        let text = status(limit);
        assert!(text.contains("6 clusters: 6 have no quorum"), "{limit}: {text}");
    }
    assert!(status("-n 40").contains("may only open 40 files"));
}
