//! Inventories and files of variables that were written for another tool.

use std::fs;

use crate::local_cluster::LocalCluster;
use crate::support::Sandbox;

fn set_variables(sandbox: &Sandbox, text: &str) {
    fs::create_dir_all(sandbox.path().join("group_vars")).unwrap();
    sandbox.write("group_vars/etcd.yml", text.as_bytes());
}

fn plain_cluster() -> LocalCluster {
    let cluster = LocalCluster::prepare(1, "etcd_scheme=http\n");
    cluster.succeeds(&["exec", "deploy", "-i", "1.inv", "--yes"]);
    cluster
}

#[runbook_test::needs(server)]
#[test]
fn only_near_misses_get_a_warning_of_one_line() {
    let sandbox = Sandbox::new();
    sandbox.write("p.inv", b"[etcd]\na\n");
    let warnings = |names: &str| {
        set_variables(&sandbox, &(names.replace(' ', ": 1\n") + ": 1\n"));
        sandbox.runbook(&["vars", "a", "-i", "p.inv"]).stderr
    };
    let theirs =
        "etcd_seq etcd_init etcd_data etcd_port etcd_state etcd_conf etcd_peer_cert ETCD_DATA_DIR";
    assert_eq!(warnings(theirs), "");
    for (typo, meant) in [
        ("etcd_data_dri", "`etcd_data_dir`"),
        ("etcd_datadir", "`etcd_data_dir`"),
        ("etcd_schema", "`etcd_scheme`"),
        ("etdc_unit", "`etcd_unit`"),
        ("backup_recipient", "`backup_recipients`"),
    ] {
        let text = warnings(&format!("{theirs} {typo}"));
        assert!(text.lines().count() == 1 && text.contains(meant), "{text}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_file_of_variables_may_have_more_than_the_runbook_needs() {
    let cluster = plain_cluster();
    let with = |text: &str, words: &[&str]| {
        cluster.sandbox.write("c.yml", text.as_bytes());
        cluster.sandbox.runbook(&[words, &["-e", "@c.yml"]].concat())
    };
    let theirs = "MAX_PODS: 110\netcd_init: new\ntz: UTC\nIMAGE: '{{ of_a_role }}'\n";
    let output = with(&format!("{theirs}to: here.db"), &["exec", "backup", "-i", "1.inv"]);
    output.assert_stderr(0, &["and 1 more"]);
    assert_eq!(output.stderr.matches("nothing uses").count(), 1);
    assert!(cluster.sandbox.path().join("here.db").exists());
    with(theirs, &["plan", "backup", "-i", "1.inv", "-o", "b.plan"]).assert_stderr(0, &[]);
    with(theirs, &["exec", "b.plan", "--yes"]).assert_stderr(0, &[]);
    with("snapshto: here.db", &["plan", "restore", "-i", "1.inv"])
        .assert_stderr(10, &["`snapshot`"]);
}

#[runbook_test::needs(server)]
#[test]
fn the_hosts_answer_for_variables_with_another_meaning() {
    let cluster = plain_cluster();
    for text in [
        "etcd_scheme: 'http://'",
        "etcd_scheme: '{{ role_default }}://'",
        "etcd_scheme: plain\netcd_seq: 1",
        "etcd_name: '{{ role_default }}'\netcd_seq: 1",
        "etcd_cluster: 'a=http://a:2380,b=http://b:2380'",
        "etcd_cluster: [a, b]",
        "etcd_install: true",
    ] {
        set_variables(&cluster.sandbox, text);
        for words in [&["status"][..], &["plan", "backup"]] {
            let said = cluster.succeeds(&[words, &["-i", "1.inv"]].concat()).stderr;
            assert_eq!(said.matches("not used").count(), 1, "{text}: {said}");
        }
    }
    for (text, runbook) in [
        ("etcd_scheme: htps", "backup"),
        ("etcd_cluster: '{{ typo }}'\netcd_seq: 1", "backup"),
        ("etcd_cluster: my prod\netcd_seq: 1", "backup"),
        ("etcd_scheme: 'http://'", "member-update"),
    ] {
        set_variables(&cluster.sandbox, text);
        let output = cluster.sandbox.runbook(&["plan", runbook, "-i", "1.inv"]);
        output.assert_stderr(10, &[text.split(':').next().unwrap()]);
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_variable_with_another_meaning_never_becomes_a_default() {
    let cluster = LocalCluster::prepare(1, "");
    set_variables(&cluster.sandbox, "etcd_scheme: 'http://'");
    let deploy = ["plan", "deploy", "-i", "1.inv"];
    cluster.sandbox.runbook(&deploy).assert_stderr(10, &["`etcd_scheme`"]);
    cluster.succeeds(&[&deploy[..], &["-e", "etcd_scheme=http"]].concat());
}
