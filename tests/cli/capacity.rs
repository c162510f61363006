//! `runbook capacity`.

use serde_json::Value;

use crate::support::Sandbox;

#[test]
fn estimates_a_quota_from_counts() {
    let sandbox = Sandbox::new();
    let output =
        sandbox.runbook(&["capacity", "--pods", "10000", "--writes", "pods=20", "--nodes", "300"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    for words in
        ["pods", "12000", "etcd_quota_bytes=2147483648", "medium (below 500 nodes): 4 cores, 16 GB"]
    {
        assert!(output.stdout.contains(words), "`{words}`: {}", output.stdout);
    }
    // The printed line can be pasted into an inventory.
    let line = output.stdout.lines().find(|l| l.starts_with("etcd_quota_bytes")).unwrap();
    let line = line.split_whitespace().next().unwrap();
    sandbox.write("q.inv", format!("[etcd]\nh1\n[etcd:vars]\n{line}\n").as_bytes());
    assert_eq!(sandbox.runbook(&["vars", "h1", "-i", "q.inv"]).code, 0);
}

#[test]
fn refuses_more_data_than_any_quota_allows() {
    let sandbox = Sandbox::new();
    let output =
        sandbox.runbook(&["capacity", "--objects", "crds=9000000:1000", "--format", "json"]);
    assert_eq!(output.code, 3, "{}", output.stderr);
    let json: Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(json["estimate"]["quota"]["fits"], false);
    assert_eq!(json["estimate"]["quota"]["bytes"], 8_589_934_592_u64);
    assert!(json["estimate"]["database"]["high"].as_u64().unwrap() > 9_000_000_000);
}

#[test]
fn estimates_from_a_snapshot() {
    let sandbox = Sandbox::new();
    sandbox.write_snapshot("a.db");
    let before = sandbox.tree();
    let output = sandbox.runbook(&["capacity", "--snapshot", "a.db", "--format", "json"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    let json: Value = serde_json::from_str(&output.stdout).unwrap();
    let inspected = sandbox.runbook(&["snapshot", "inspect", "a.db", "--format", "json"]);
    let inspected: Value = serde_json::from_str(&inspected.stdout).unwrap();
    assert_eq!(json["estimate"]["now"], inspected["totalSize"]);
    let alive: u64 = json["estimate"]["rows"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row["objects"].as_u64().unwrap())
        .sum();
    assert_eq!(alive, inspected["totalKey36"].as_u64().unwrap());
    assert_eq!(sandbox.tree(), before);
}

#[test]
fn refuses_bad_numbers() {
    let sandbox = Sandbox::new();
    sandbox.write("no.db", b"this is no snapshot");
    for (words, code, message) in [
        (vec![], 10, "no objects were given"),
        (vec!["--pods", "0"], 10, "no objects were given"),
        (vec!["--pods", "many"], 64, "many"),
        (vec!["--pods", "-1"], 64, "-1"),
        (vec!["--pods", "18446744073709551615"], 10, "more than etcd can store"),
        (vec!["--pods", "1", "--writes", "nodes=1"], 10, "`--writes` names `nodes`"),
        (vec!["--pods", "1", "--writes", "pods=NaN"], 10, "not a valid number of changes"),
        (vec!["--pods", "1", "--writes", "pods"], 64, "--writes pods=20"),
        (vec!["--pods", "1", "--retention", "never"], 64, "--retention never"),
        (vec!["--objects", "a=1"], 64, "--objects a=1"),
        (vec!["--objects", "a=1:99999999"], 10, "accept values of 99999999 bytes"),
        (vec!["--objects", "pods=1:1", "--pods", "1"], 10, "given twice"),
        (vec!["--snapshot", "absent.db"], 10, "absent.db"),
        (vec!["--snapshot", "no.db"], 10, "it is text"),
        (vec!["--snapshot", "no.db", "--pods", "1"], 64, "--pods"),
    ] {
        sandbox.runbook(&[&["capacity"], &words[..]].concat()).assert_stderr(code, &[message]);
    }
}

#[test]
fn example_in_the_guide_is_up_to_date() {
    let guide = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/guides/maintain.md");
    let guide = std::fs::read_to_string(guide).unwrap();
    let line =
        guide.lines().map(str::trim).find(|l| l.starts_with("runbook capacity --pods")).unwrap();
    let words: Vec<&str> = line.split_whitespace().skip(1).collect();
    let output = Sandbox::new().runbook(&words);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(guide.contains(&output.stdout), "{}", output.stdout);
}
