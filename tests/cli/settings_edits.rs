//! A team's step changes a member's settings, and a shipped runbook then writes that file again.

use crate::local_cluster::LocalCluster;
use crate::support::CommandOutput;

const RETENTION: &str = "ETCD_AUTO_COMPACTION_RETENTION=1h";

fn cluster() -> LocalCluster {
    let cluster = LocalCluster::new(1, 1);
    let set = "set=auto-compaction-retention=1h";
    cluster.succeeds(&["exec", "configure", "-i", "1.inv", "-e", set, "--yes"]);
    cluster.succeeds(&["exec", "backup", "-i", "1.inv"]);
    cluster
}

fn settings(cluster: &LocalCluster) -> String {
    std::fs::read_to_string(cluster.sandbox.path().join("e1/etcd.conf")).unwrap()
}

/// Runs a step with this line, and then a restore.
fn restore_after(cluster: &LocalCluster, line: &str, more: &[&str]) -> CommandOutput {
    let text = format!(
        "runbook own {{\nabout \"A test.\"\nedition 1\nstep \"Edit\" on group(etcd) {{ {line} }}\n\
         run \"restore.etcdrb\" with again = true\n}}\n"
    );
    cluster.sandbox.write("own.etcdrb", text.as_bytes());
    let words = [
        "exec",
        "own.etcdrb",
        "-i",
        "1.inv",
        "--yes",
        "--override",
        "restore-over-live",
        "--reason",
        "test",
    ];
    cluster.sandbox.runbook(&[&words, more].concat())
}

#[runbook_test::needs(server)]
#[test]
fn settings_from_any_file_verb_survive_a_restore() {
    let cluster = cluster();
    let copy = format!("copy \"{}/new.env\" to member.config", cluster.sandbox.path().display());
    for (line, added) in [
        ("upload \"new.env\" to member.config", "ETCD_SNAPSHOT_COUNT=5000"),
        ("line \"ETCD_MAX_WALS=7\" in member.config", "ETCD_MAX_WALS=7"),
        (&copy, "ETCD_MAX_SNAPSHOTS=8"),
        ("upload \"new.env\" to member.config", "OTHER=tiger4711"),
    ] {
        // Without its first line, nothing shows that the file came from runbook.
        let old = settings(&cluster);
        let new = format!("{}{added}\n", old.split_once('\n').unwrap().1);
        cluster.sandbox.write("new.env", new.as_bytes());
        restore_after(&cluster, line, &[]).assert_stderr(0, &[]);

        let pid = cluster.pid(1).unwrap();
        let running = std::fs::read_to_string(format!("/proc/{pid}/environ")).unwrap();
        for setting in [RETENTION, added] {
            assert!(running.split('\0').any(|found| found == setting), "{line}: {setting}");
        }
    }
    for (path, bytes) in cluster.sandbox.tree_where(|path| path.starts_with("state/")) {
        assert!(!String::from_utf8_lossy(&bytes).contains("tiger4711"), "{path}");
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_run_that_would_lose_settings_stops_or_says_so() {
    let cluster = cluster();
    let upload = "upload \"new.env\" to member.config";
    let before = settings(&cluster);

    cluster.sandbox.write("new.env", &[before.as_bytes(), b"# caf\xe9\n"].concat());
    restore_after(&cluster, upload, &[]).assert_stderr(10, &["the plan can't read them"]);
    let replaced = ["--dry-run", "--override", "replace-files"];
    let plan = restore_after(&cluster, upload, &replaced);
    assert!(plan.stdout.contains("keep a copy of"), "{}{}", plan.stdout, plan.stderr);

    let line = "line \"ETCD_MAX_WALS=7\" in member.config";
    let extra = format!("etcd_extra={RETENTION}");
    restore_after(&cluster, line, &["-e", &extra]).assert_stderr(10, &["without ETCD_MAX_WALS"]);
    assert_eq!(settings(&cluster), before);

    let line = "line \"ETCD_CLIENT_CERT_AUTH=false\" in member.config";
    let plan = restore_after(&cluster, line, &["--dry-run"]);
    assert!(plan.stdout.contains("sets ETCD_CLIENT_CERT_AUTH"), "{}{}", plan.stdout, plan.stderr);

    let shell = |command: &str| format!("shell \"{command} {{member.config}}\" leaves etcd");
    restore_after(&cluster, &shell("wc -l"), &[]).assert_stderr(0, &[]);
    let edited = restore_after(&cluster, &shell("echo ETCD_MAX_WALS=7 >>"), &[]);
    assert_ne!(edited.code, 0);
    assert!(settings(&cluster).ends_with("ETCD_MAX_WALS=7\n"));
}
