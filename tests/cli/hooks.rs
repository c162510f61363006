//! The hooks that an inventory names.

use std::fs;

use crate::composition::logs;
use crate::fleet::LocalFleet;
use crate::local_cluster::LocalCluster;

#[runbook_test::needs(server)]
#[test]
fn surround_what_repair_does_and_cannot_keep_a_cluster_down() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    cluster.write_inventory("1.inv", &[1], "etcd_hooks=site.etcdrb\ndir=.\n");
    let run = |words: &[&str]| sandbox.runbook(&[words, &["-i", "1.inv", "--yes"]].concat());
    let log = || fs::read_to_string(sandbox.path().join("log")).unwrap_or_default();
    run(&["exec", "backup"])
        .assert_stderr(10, &["no file `site.etcdrb`", "1.inv:", "without-hooks"]);

    let hooks = format!(
        "edition 1\nprocedure tell(dir: path) around run {{\n{}finally {{ {} }}\n}}
        procedure quiet(etcd: target, dir: path) around outage {{
        step \"Pause\" on etcd on failure warn {{ shell \"exit 1\" leaves etcd }}
        finally {{ {} }}\n}}\n",
        logs("begin", "here"),
        logs("end", "here"),
        logs("resume", "etcd")
    );
    sandbox.write("site.etcdrb", hooks.as_bytes());
    cluster.etcdctl(&["put", "key", "kept"]);
    for unchanging in ["backup", "deploy"] {
        run(&["exec", unchanging]).assert_stderr(0, &[]);
    }
    assert_eq!(log(), "");

    cluster.kill(1);
    fs::remove_dir_all(sandbox.path().join("e1/data/member")).unwrap();
    sandbox.write("restore.etcdrb", b"");
    run(&["repair"])
        .assert_stderr(0, &["failed, and the run went on", "uses the shipped restore.etcdrb"]);
    assert_eq!(log(), "begin\nresume\nend\n");

    cluster.kill(1);
    sandbox.write("site.etcdrb", b"procedure");
    let output = run(&["repair"]);
    output.assert_stderr(3, &["needs an override"]);
    let screen = output.stdout;
    assert!(screen.contains("--override without-hooks"), "{screen}");
    sandbox.write("site.etcdrb", hooks.replace("echo begin", "false").as_bytes());
    run(&["exec", "start"]).assert_stderr(2, &["belongs to the hook `tell`"]);
    run(&["resume", "last", "--override", "without-hooks", "--reason", "test"])
        .assert_stderr(0, &[]);
    assert!(cluster.etcdctl(&["get", "key"]).contains("kept"));
}

#[runbook_test::needs(server)]
#[test]
fn surround_the_run_on_each_cluster_of_a_fleet() {
    let fleet = LocalFleet::prepare(&["a", "b"], "etcd_hooks=../site.etcdrb\n");
    let hook = r#"edition 1
        procedure tell() around run {
          step "Begin" on here { shell "echo begin >> {cluster}.log" leaves etcd }
          finally { step "End" on here { shell "echo end >> {cluster}.log" leaves etcd } }
        }"#;
    fleet.sandbox().write("site.etcdrb", hook.as_bytes());
    fleet.all(&["exec", "deploy", "--yes"]).assert_stderr(0, &[]);
    for name in &fleet.names {
        let log = fleet.sandbox().path().join(format!("{name}.log"));
        assert_eq!(fs::read_to_string(log).unwrap(), "begin\nend\n");
    }
}
