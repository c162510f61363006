//! Looking at running clusters, and backing them up.

use std::fs;

use serde_json::Value as Json;

use super::{LocalFleet, row};
use crate::environment::isolated;

#[runbook_test::needs(server)]
#[test]
fn looks_at_a_fleet_and_backs_it_up() {
    let fleet = LocalFleet::new(&["ap", "eu", "us"], "");
    let [ap, eu, us] = &fleet.names[..] else { panic!() };
    fleet.kill(2);

    let output = fleet.all(&["exec", "backup", "--spread", "1s"]);
    output.assert_stderr(3, &[&format!("{us}:"), "any-serving"]);
    assert!(output.stdout.lines().nth(1).unwrap().starts_with(us), "{}", output.stdout);
    assert!(row(&output, eu).contains(&format!("inventory/backups/{eu}")));
    assert!(output.stdout.ends_with("3 clusters: 2 ok, 1 failed\n"));
    let output = fleet.all(&["exec", "backup", "-e", "to=all.db", "--cluster", "ap*,eu*"]);
    output.assert_stderr(64, &["in one file"]);

    check_backups(&fleet);

    let output = fleet.all(&["status"]);
    assert_eq!(output.code, 3);
    assert!(output.stdout.lines().nth(1).unwrap().starts_with(us), "{}", output.stdout);
    assert!(row(&output, us).contains("NO QUORUM; etcd1: "), "{}", output.stdout);
    assert!(row(&output, ap).contains(" 1/1 3."), "{}", output.stdout);
    assert!(row(&output, ap).contains(" second"), "{}", output.stdout);

    let json: Json = serde_json::from_str(&fleet.all(&["status", "-w", "json"]).stdout).unwrap();
    let worst = &json["clusters"][0];
    assert_eq!([&worst["name"], &worst["state"]], [us, "no-quorum"]);
    let advice = worst["status"]["advice"]["run"]["exec_command"].as_str().unwrap();
    assert!(advice.contains(&fleet.inventory(2)), "{advice}");

    let metrics = fleet.all(&["status", "-w", "prometheus"]).stdout;
    for (name, value) in [(ap, 1), (eu, 1), (us, 0)] {
        assert!(metrics.contains(&format!("has_quorum{{cluster=\"{name}\"}} {value}")));
    }
    fleet.sandbox().write("metrics", metrics.as_bytes());
    let file = fs::File::open(fleet.sandbox().path().join("metrics")).unwrap();
    let checked = isolated("promtool")
        .env("PATH", crate::support::PATH)
        .args(["check", "metrics"])
        .stdin(file)
        .output()
        .unwrap();
    assert!(checked.status.success(), "{checked:?}");

    let text = fs::read_to_string(fleet.sandbox().path().join(fleet.inventory(0))).unwrap();
    let copy = format!("{text}etcd_cluster=copy\npki_dir=pki/{ap}\n");
    fleet.sandbox().write("inventory/copy.inv", copy.as_bytes());
    let output = fleet.all(&["status"]);
    output.assert_stderr(10, &[ap, "`copy`", "have the same cluster ID"]);
    assert!(output.stdout.contains("4 clusters"));
}

/// All clusters have a backup, except for the last.
fn check_backups(fleet: &LocalFleet) {
    let [ap, eu, us] = &fleet.names[..] else { panic!() };
    let output = fleet.all(&["backups"]);
    assert!(row(&output, ap).starts_with(&format!("{ap} ok 1 ")), "{}", output.stdout);
    assert!(row(&output, us).ends_with("there is no backup"), "{}", output.stdout);
    let output = fleet.all(&["backups", "verify"]);
    assert!(output.code == 10 && row(&output, eu).ends_with(": valid"), "{}", output.stdout);
    let output = fleet.all(&["rehearse", "restore", "--cluster", "eu-*"]);
    assert!(row(&output, eu).contains("ok the rehearsed steps"), "{}", output.stderr);
    let json: Json =
        serde_json::from_str(&fleet.all(&["backups", "--format", "json"]).stdout).unwrap();
    let proof = |at: usize| &json["clusters"][at]["listing"]["backups"][0]["proven_restore"];
    assert!(proof(0).is_null() && proof(1).is_object(), "{json}");
}
