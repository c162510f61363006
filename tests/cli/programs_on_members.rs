//! A runbook's own programs keep quorum, and do what they declare.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::local_cluster::LocalCluster;
use crate::support::{Fixture, Sandbox};

fn write(cluster: &LocalCluster, step: &str) {
    let head =
        "about \"A test.\"\nedition 1\nparam dir: path = \".\"\ntarget members = group(etcd)";
    let text = format!("runbook own {{\n{head}\n{step}\n}}\n");
    cluster.sandbox.write("own.etcdrb", text.as_bytes());
}

fn plan(cluster: &LocalCluster, options: &str, program: &str) -> (i32, String) {
    write(
        cluster,
        &format!(
            "step \"Work\" on members {options} {{\nshell {program} creates \"{{dir}}/x\"\n}}"
        ),
    );
    let output =
        cluster.sandbox.runbook(&["plan", "own.etcdrb", "-i", "3.inv", "--format", "json"]);
    (output.code, output.stdout + &output.stderr)
}

#[runbook_test::needs(server)]
#[test]
fn run_on_as_many_members_as_quorum_can_spare() {
    let cluster = LocalCluster::new(3, 3);
    for (options, program, is_paced, warning) in [
        ("", r#""apply""#, true, "its shell command may stop them"),
        ("rolling 2", r#""apply""#, true, "in turn"),
        ("", r#""apply" leaves etcd"#, false, ""),
        ("parallel", r#""apply""#, false, "can't know whether the cluster stays up"),
        ("parallel", r#""/sbin/reboot""#, true, "it names `/sbin/reboot`"),
        ("parallel", r#""apply {member.unit}""#, true, "it names"),
        ("parallel", r#""apply {member.config}""#, true, "it names"),
    ] {
        let (code, text) = plan(&cluster, options, program);
        assert_eq!((code, text.contains("rolling-quorum-safe")), (0, is_paced), "{text}");
        assert!(text.contains(warning), "{text}");
    }

    // `mkdir` fails if the part that an earlier host left in the background hasn't ended.
    write(
        &cluster,
        r#"step "Work" on members {
        shell "mkdir {dir}/busy || exit; (sleep 1; rmdir {dir}/busy; : etcd) >/dev/null 2>&1 &"
    }"#,
    );
    cluster.succeeds(&["exec", "own.etcdrb", "-i", "3.inv", "--yes"]);
    assert!(!cluster.sandbox.path().join("busy").exists());

    write(&cluster, r#"step "Note" on first(members) { line "{member.name}" in "{dir}/note" }"#);
    cluster.succeeds(&["exec", "own.etcdrb", "-i", "3.inv"]).assert_stderr(0, &["3/3 healthy"]);

    write(&cluster, r#"step "Note" on first(members) { line "x" in "{dir}/note" }"#);
    cluster.succeeds(&["plan", "own.etcdrb", "-i", "3.inv", "-o", "saved.plan"]);
    cluster.succeeds(&["exec", "saved.plan"]);
}

/// Runs the tests of a runbook with these lines in the simulator.
fn simulate(lines: &str, test: &str) {
    let text = format!(
        "runbook NAME {{\nabout \"A test.\"\nedition 1\ntarget members = group(etcd)\n{lines}\n}}\ntest \"it\" {{\ngiven cluster of 3\n{test}\n}}\n"
    );
    let fixture = Fixture::new("paced", &text, "");
    fixture.sandbox.runbook(&["test", "own.etcdrb"]).assert_stderr(0, &[]);
}

#[test]
fn stop_when_a_member_is_down() {
    let step =
        |program| format!("step \"Work\" on members {{ shell \"{program}\" creates \"/x\" }}");
    simulate(&step("reboot"), "given etcd3 is down\nexpect refused\nexpect nothing changed");
    simulate(&step("apply"), "given etcd3 is down\nexpect done");
    simulate(
        &step("apply"),
        "when etcd1 is down in \"Work\"\nexpect failed\nexpect program \"apply\" never ran on etcd2",
    );
}

#[test]
fn are_only_refused_if_they_plainly_stop_a_member() {
    let step =
        |program| format!("step \"Work\" on members {{ shell \"{program}\" creates \"/x\" }}");
    for program in [
        "journalctl -u etcd >/x",
        "echo please run service etcd restart",
        "du -s {member.data_dir}; cp {member.config} /x",
        "last reboot; shutdown -c; command -v reboot",
        "systemctl restart agent && systemctl status etcd",
        "ssh other reboot; pkill -0 etcd",
    ] {
        simulate(&step(program), "given etcd3 is down\nexpect done");
    }
    for program in [
        "sudo systemctl --no-block restart agent {member.unit}.service",
        "sh -c 'sleep 5; /sbin/reboot' &",
        "service etcd stop",
        "kill -9 $(pidof etcd)",
        "docker container restart etcd",
    ] {
        simulate(&step(program), "given etcd3 is down\nexpect refused by quorum-safe");
    }
    simulate(&step("reboot"), "given etcd3 is down\ngiven override lose-quorum\nexpect done");
}

#[test]
fn page_and_undo_after_a_member_has_failed() {
    simulate(
        r#"step "Note" on members { shell "note etcd" creates "/x" undo { shell "forget etcd" } }
        step "Late" on first(members) { shell "late" changes nothing }
        on failure {
          rollback
          step "Page" on members { shell "page etcd" creates "/paged" }
        }"#,
        "given program \"late\" fails\nwhen etcd3 is down before \"Late\"\nexpect rolled back\nexpect program \"page\" ran on etcd2",
    );
}

#[test]
fn do_not_wait_for_a_member_that_they_have_stopped() {
    simulate(
        r#"step "Stop" on first(members) { shell "systemctl stop {member.unit}" }
        step "Copy" on members { shell "tar -cf /x {member.data_dir}" creates "/x" }"#,
        "when etcd1 is down after \"Stop\"\nexpect done",
    );
}

#[test]
fn are_undone_in_turn() {
    simulate(
        r#"step "Work" on members { shell "apply" creates "/x" undo { shell "revert" } }
        step "Late" on first(members) { shell "late" changes nothing }
        on failure { rollback }"#,
        "given program \"late\" fails\nexpect rolled back\nexpect nothing changed",
    );
}

#[test]
fn fail_if_they_do_not_create_their_file() {
    for hosts in ["web", "here"] {
        let lines = format!(
            r#"require reachable(web)
            step "Copy" on {hosts} {{ shell "cp {{dir}}/typo {{dir}}/copy; true" creates "{{dir}}/copy" }}"#
        );
        Fixture::with_lines("creates", &lines)
            .own("exec", &[])
            .assert_stderr(2, &["didn't create"]);
    }
}

#[test]
fn an_upgrade_after_a_refresh_is_undone() {
    simulate(
        r#"step "Patch" on first(members) {
          shell "apt-get update" leaves etcd
          package "*" latest
          shell "verify" changes nothing
        }
        on failure { rollback }"#,
        "given program \"verify\" fails\nexpect rolled back\nexpect nothing changed",
    );
}

#[test]
fn fail_if_their_check_still_fails() {
    for hosts in ["web", "here"] {
        let lines = format!(
            r#"require reachable(web)
            step "Set" on {hosts} {{
              shell "touch {{dir}}/tried" check "test -e {{dir}}/x" undo {{ shell "rm -f {{dir}}/tried" }}
            }}
            step "Next" on {hosts} {{ shell "touch {{dir}}/next" leaves etcd }}
            on failure {{ rollback }}"#
        );
        let fixture = Fixture::with_lines("unmet", &lines);

        let run = fixture.own("exec", &["--yes"]);

        run.assert_stderr(5, &["its `check` still fails"]);
        assert!(!fixture.has_file("next") && !fixture.has_file("tried"));
    }
}

#[test]
fn a_command_that_cannot_run_answers_no_question() {
    for (command, code) in
        [("no-such-command", 3), ("{dir}/web.inv", 3), ("command -v no-such-command || exit 1", 0)]
    {
        let lines = format!(
            r#"require not succeeds(first(web), "{command}")
            step "Work" on first(web) {{ shell "touch {{dir}}/done" leaves etcd }}"#
        );
        let fixture = Fixture::with_lines("missing", &lines);

        fixture.own("exec", &["--yes"]).assert_stderr(code, &[]);

        assert_eq!(fixture.has_file("done"), code == 0, "{command}");
    }
}

#[test]
fn a_loop_fails_if_its_member_does_not_return() {
    let lines = r#"for m in members {
          step "Cloud" on here { shell "cloud {m.name}" undo { shell "revert" } }
        }
        step "After" on here { shell "after" leaves etcd }"#;
    for member in ["etcd1", "etcd3"] {
        let event = format!("when {member} is down after \"Cloud\"");
        // A rollback could stop further members.
        simulate(
            &format!("{lines}\non failure {{ rollback }}"),
            &format!("{event}\nexpect failed\nexpect program \"after\" never ran"),
        );
        simulate(
            &format!("outage \"the night\" {{\n{lines}\n}}"),
            &format!("{event}\nexpect done"),
        );
    }
}

#[runbook_test::needs(server)]
#[test]
fn a_run_that_costs_quorum_fails() {
    let cluster = LocalCluster::new(3, 3);
    let pids = [2, 3].map(|n| cluster.pid(n).unwrap()).join(" ");
    cluster.sandbox.write("resize", format!("kill -KILL {pids}").as_bytes());
    write(
        &cluster,
        r#"require reachable(members)
        step "Resize" on here { shell "sh {dir}/resize" }"#,
    );

    let run = cluster.sandbox.runbook(&["exec", "own.etcdrb", "-i", "3.inv", "--yes"]);

    run.assert_stderr(2, &["0 of 3 members"]);
    cluster.succeeds(&["repair", "-i", "3.inv", "--yes"]);
    cluster.etcdctl(&["put", "probe", "x"]);
}

#[runbook_test::needs(server)]
#[test]
fn a_runbook_without_targets_that_costs_quorum_fails() {
    let cluster = LocalCluster::new(3, 3);
    let pids = [2, 3].map(|n| cluster.pid(n).unwrap()).join(" ");
    let sandbox = &cluster.sandbox;
    sandbox.write("resize", format!("kill -KILL {pids}").as_bytes());
    let text = r#"runbook own {
      about "A test."
      edition 1
      param dir: path = "."
      step "Resize" on here { shell "sh {dir}/resize" }
    }"#;
    sandbox.write("own.etcdrb", text.as_bytes());

    let run = sandbox.runbook(&["exec", "own.etcdrb", "-i", "3.inv", "--yes"]);

    run.assert_stderr(2, &["0 of 3 members"]);
}

#[runbook_test::needs(server)]
#[test]
fn the_override_lets_a_cluster_without_a_spare_member_end_without_quorum() {
    for size in [1, 2] {
        let cluster = LocalCluster::new(size, size);
        let pid = cluster.pid(1).unwrap();
        let script = format!("#!/bin/sh\nkill -KILL {pid}\n");
        cluster.sandbox.write("init.d/etcd", script.as_bytes());
        let path = cluster.sandbox.path().join("init.d/etcd");
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
        write(&cluster, r#"step "Off" on first(members) { shell "{dir}/init.d/etcd stop" }"#);

        let words =
            format!("exec own.etcdrb -i {size}.inv --yes --override lose-quorum --reason test");
        cluster.succeeds(&words.split(' ').collect::<Vec<_>>());
    }
}

#[test]
fn only_work_that_may_stop_a_member_needs_a_spare_one() {
    let sandbox = Sandbox::new();
    let text = r#"runbook own {
      about "A test."
      edition 1
      param restart: bool = false
      target members = group(etcd)
      step "Agent" on members when not chosen(restart) {
        line "a=1" in "/etc/agent.conf"
        service agent restarted
        shell "agentctl warm" creates "/run/warm"
      }
      step "Restart" on members rolling 1 when chosen(restart) { shell "systemctl restart {member.unit}" }
      step "Last" on first(members) { directory "/srv/last" }
    }
    test "the agent's restart is undone on a degraded cluster" {
      given cluster of 3
      when etcd3 is down before "Last"
      when runbook is killed after "Last"
      when operator rolls back
      expect rolled back
    }
    test "the planner's guard refuses" {
      given cluster of 3
      given etcd3 is down
      given param restart = true
      expect refused by quorum-safe
    }"#;
    sandbox.write("own.etcdrb", text.as_bytes());
    let output = sandbox.runbook(&["test", "own.etcdrb"]);
    assert_eq!(output.code, 0, "{}{}", output.stdout, output.stderr);
}
