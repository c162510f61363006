//! Backups go to the disk that was meant, and no cluster stops for a backup that can't be saved.

use std::process::Command;

use crate::local_cluster::LocalCluster;
use crate::support::{CommandOutput, Fixture};

/// Runs a command in a mount namespace of its own, after a shell script has prepared that.
fn after_mounts(cluster: &LocalCluster, script: &str, words: &[&str]) -> CommandOutput {
    let inner = cluster.sandbox.command("", &[], words);
    let variables = inner.get_envs().filter_map(|(name, value)| Some((name, value?)));
    let output = Command::new("unshare")
        .args(["--mount", "sh", "-ec", &format!("{script}; exec \"$@\""), "sh"])
        .arg(inner.get_program())
        .args(inner.get_args())
        .env_clear()
        .envs(variables)
        .current_dir(cluster.sandbox.path())
        .output()
        .unwrap();
    CommandOutput {
        code: output.status.code().unwrap(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Tries a store on the share, and these files.
fn check_share(files: &[&str]) {
    let cluster = LocalCluster::new(1, 1);
    let listed = "mkdir -p share; echo files:/export $PWD/share nfs nofail 0 0 >fstab; mount --bind fstab /etc/fstab";
    let full = format!("{listed}; mount -t tmpfs -o size=4k none share");
    let mounted = format!("{listed}; mount -t tmpfs none share");
    let store = format!("backup_store={}/share", cluster.sandbox.path().display());
    for place in [files, &[store.as_str()]].concat() {
        let run = |name, script| {
            after_mounts(&cluster, script, &["exec", name, "-i", "1.inv", "--yes", "-e", place])
        };
        run("backup", listed).assert_stderr(10, &["nothing is mounted there"]);
        run("retire", listed).assert_stderr(10, &["nothing is mounted there"]);
        run("retire", &full).assert_stderr(10, &["while the cluster is stopped"]);
        run("backup", &mounted).assert_stderr(0, &[]);
        let share = cluster.sandbox.path().join("share");
        assert_eq!(share.read_dir().unwrap().count(), 0, "{place}");
        cluster.etcdctl(&["put", "still", "serving"]);
    }

    // Cloud images list a scratch disk that many machines don't have.
    let below_absent_disk = format!("{listed}; mkdir share/deep; mount -t tmpfs none share/deep");
    let words = ["exec", "backup", "-i", "1.inv", "-e", "to=share/deep/a.db"];
    after_mounts(&cluster, &below_absent_disk, &words).assert_stderr(0, &[]);
    std::fs::remove_dir(cluster.sandbox.path().join("share/deep")).unwrap();

    // The command may mount the share, so only the run can tell.
    let own = r#"runbook own {
        about "A test."
        edition 1
        step "Mount" on here { shell "true share" leaves etcd }
        run "backup.etcdrb"
    }"#;
    cluster.sandbox.write("own.etcdrb", own.as_bytes());
    let words = ["exec", "own.etcdrb", "-i", "1.inv", "--yes", "-e", "to=share/new/a.db"];
    after_mounts(&cluster, listed, &words).assert_stderr(2, &["nothing is mounted there"]);
    assert!(!cluster.sandbox.path().join("share/new").exists());
}

#[runbook_test::needs(server, root)]
#[test]
fn a_store_needs_its_share_and_room() {
    check_share(&[]);
}

#[runbook_test::needs(server, root, full_run(same_rule_as = "a_store_needs_its_share_and_room"))]
#[test]
fn a_backup_needs_its_share_and_retire_needs_room() {
    check_share(&["to=share/new/a.db", "to=share/a.db"]);
}

#[test]
fn a_run_says_that_it_creates_a_directory() {
    let lines = r#"step "Fetch" on first(web) { download "{dir}/web.inv" to "new/dir/copy" }"#;
    let fixture = Fixture::with_lines("new-directory", lines);
    let output = fixture.own("exec", &["--format", "jsonl"]);
    let text = output.stdout + &output.stderr;
    assert!(text.contains("creates the directory") && text.contains("new/dir"), "{text}");
    assert!(fixture.has_file("new/dir/copy"));
}

#[test]
fn a_file_may_appear_while_the_run_waits() {
    let waits = [
        r#"ensure succeeds(web, "test -e {dir}/report") within 2m"#,
        r#"step "Wait" on web { ensure succeeds(web, "test -e {dir}/report") within 2m }"#,
        r#"step "Wait" on web retry 9 every 1s { shell "test -e {dir}/report" changes nothing }"#,
    ];
    let uses = [
        r#"download "{dir}/report" to "fetched""#,
        r#"copy "{dir}/report" to "{dir}/copy""#,
        r#"file "{dir}/report" mode 0600"#,
    ];
    for line in uses {
        let plan = |wait: &str| {
            let lines = format!("{wait}\nstep \"Use\" on first(web) {{ {line} }}");
            Fixture::with_lines("wait", &lines).own("plan", &[])
        };
        plan("").assert_stderr(10, &[]);
        for wait in waits {
            plan(wait).assert_stderr(0, &[]);
        }
    }
}

/// Nothing else would show that a share isn't mounted, unless fstab lists it.
#[runbook_test::needs(server)]
#[test]
fn a_quiet_backup_warns_of_a_new_directory_but_not_of_a_new_store() {
    let cluster = LocalCluster::new(1, 1);
    for (place, warns) in [("to=share/new/a.db", true), ("to=new", false)] {
        let words = ["exec", "backup", "-i", "1.inv", "--quiet", "-e", place];
        let output = cluster.sandbox.runbook(&words);
        output.assert_stderr(0, &[]);
        let text = output.stdout + &output.stderr;
        assert_eq!(text.contains("creates the directory"), warns, "{text}");
    }
}
