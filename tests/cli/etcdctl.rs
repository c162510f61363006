//! `member.etcdctl` in a runbook's own commands.

use crate::support::Sandbox;

fn write_runbook(sandbox: &Sandbox, lines: &str, tests: &str) {
    let runbook = format!(
        "runbook own {{\nabout \"A test.\"\nedition 1\ntarget members = group(etcd)\n{lines}\n}}\n{tests}"
    );
    sandbox.write("own.etcdrb", runbook.as_bytes());
}

#[test]
fn check_leads_to_the_fix() {
    let shell = |command| format!("step \"S\" on members {{ shell \"{command}\" leaves etcd }}");
    for (lines, says) in [
        (shell("{member.etcdctl} defrag"), "`defragment`"),
        (shell("{member.etcdctl} --endpoints=a get b"), "ETCDCTL_ENDPOINTS=VALUE"),
        (
            format!("let ctl = member.etcdctl\n{}", shell("{ctl} get b")),
            "only works directly in a shell command",
        ),
    ] {
        let sandbox = Sandbox::new();
        write_runbook(&sandbox, &lines, "");
        sandbox.runbook(&["check", "own.etcdrb"]).assert_stderr(10, &[says]);
    }
}

#[test]
fn the_plan_refuses_a_host_without_that_member() {
    for (lines, says) in [
        (
            r#"param other: host = "etcd2"
            step "S" on first(members) { shell "{other.etcdctl} get a" changes nothing }"#,
            "but the command runs on `etcd1`",
        ),
        (
            r#"step "S" on here { shell "{first(members).etcdctl} get a" changes nothing }"#,
            "runs on the control node",
        ),
        (
            r#"step "S" on members union group(web) { shell "{member.etcdctl} get a" changes nothing }"#,
            "`web1` has no member",
        ),
    ] {
        let sandbox = Sandbox::new();
        write_runbook(&sandbox, lines, "");
        sandbox.write("own.inv", b"[etcd]\netcd[1:3]\n[web]\nweb1\n");
        let output = sandbox.runbook(&["plan", "own.etcdrb", "-i", "own.inv", "--offline"]);
        output.assert_stderr(10, &[says]);
    }
}

#[test]
fn a_test_can_say_what_it_prints() {
    let sandbox = Sandbox::new();
    let lines = r#"require output("{member.etcdctl} lease list") == "none" on members
        for m in members {
          step "S" on m { shell "{m.etcdctl} put a b" leaves etcd }
        }"#;
    let test = r#"test "t" {
          given cluster of 3
          given program "etcdctl lease list" prints "none"
          expect done
          expect program "etcdctl put a" ran on etcd3
        }"#;
    write_runbook(&sandbox, lines, test);
    sandbox.runbook(&["test", "own.etcdrb"]).assert_stderr(0, &[]);
}

#[runbook_test::needs(server)]
#[test]
fn reaches_the_member_with_tls_and_a_password() {
    const PASSWORD: &str = "it's a $ecret 7319";
    let cluster = crate::local_cluster::LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    let lines = r#"let seen = output("{member.etcdctl} get /ready --print-value-only; printenv ETCDCTL_PASSWORD || true")
        require succeeds(members, "{member.etcdctl} member list")
        step "Write" on members {
          shell "echo /ready | xargs -I@ {member.etcdctl} put @ yes"
            check "{member.etcdctl} get /ready | grep -q yes"
          shell """
            printenv ETCDCTL_PASSWORD >&2
            "$ctl" get /ready --print-value-only
            """ changes nothing gives ready with ctl = member.etcdctl
          shell "test -z \"$ETCDCTL_ENDPOINTS$ETCDCTL_PASSWORD\"" changes nothing
          ensure output("{member.etcdctl} get /ready --print-value-only") == "yes" within 5s
        }
        step "Say" on members { print "ready is {ready}, was {seen}" }"#;
    write_runbook(sandbox, lines, "");
    let run = |inventory| sandbox.runbook(&["exec", "own.etcdrb", "-i", inventory, "--yes", "-v"]);
    let output = run("1.inv");
    let said = output.stdout + &output.stderr;
    assert!(output.code == 0 && said.contains("ready is yes"), "{said}");

    cluster.etcdctl(&["del", "/ready"]);
    cluster.etcdctl(&["user", "add", "root", "--new-user-password", PASSWORD]);
    cluster.etcdctl(&["user", "grant-role", "root", "root"]);
    cluster.etcdctl(&["auth", "enable"]);
    write_runbook(
        sandbox,
        r#"step "S" on members { shell "{member.etcdctl} get a" changes nothing }"#,
        "",
    );
    let output = run("1.inv");
    let said = output.stdout + &output.stderr;
    assert!(output.code == 2 && said.contains("`etcd_password_file`"), "{said}");

    write_runbook(sandbox, lines, "");
    sandbox.write("password", PASSWORD.as_bytes());
    cluster.write_inventory("login.inv", &[1], "etcd_username=root\netcd_password_file=password\n");
    // With a mask in it, the output would be another value.
    let refused = run("login.inv");
    refused.assert_stderr(10, &["printed the etcd user's password"]);
    write_runbook(sandbox, &lines.replace("; printenv ETCDCTL_PASSWORD || true", ""), "");
    let output = run("login.inv");
    let said = output.stdout + &output.stderr + &refused.stdout + &refused.stderr;
    assert!(output.code == 0 && said.contains("ready is yes"), "{said}");
    assert!(!said.contains("ecret 7319"), "{said}");
    let files =
        sandbox.tree_where(|path| !path.ends_with("/password") && !path.contains("/e1/data"));
    for (path, bytes) in files {
        assert!(!String::from_utf8_lossy(&bytes).contains("ecret 7319"), "{path}");
    }
}
