//! Settings, users, deleted keys, downloads and other clusters. `tests/lab/scenarios/tasks` has real hosts.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;

use crate::local_cluster::LocalCluster;
use crate::support::{CommandOutput, Fixture, Sandbox};

const FAIL: &str = "step \"Fail\" on here { shell \"test -e go\" changes nothing }";

/// The lines start at line 5.
fn write(sandbox: &Sandbox, lines: &str) {
    let text = format!(
        "runbook own {{\nabout \"A test.\"\nedition 1\ntarget members = group(etcd)\n{lines}\n}}\n"
    );
    sandbox.write("own.etcdrb", text.as_bytes());
}

fn exec(cluster: &LocalCluster, lines: &str, more: &[&str]) -> CommandOutput {
    write(&cluster.sandbox, lines);
    cluster.sandbox.runbook(&[&["exec", "own.etcdrb", "-i", "1.inv", "--yes"], more].concat())
}

#[track_caller]
fn assert_says(output: &CommandOutput, code: i32, text: &str) {
    let all = format!("{}{}", output.stdout, output.stderr);
    assert!(
        output.code == code && Vec::from_iter(all.split_whitespace()).join(" ").contains(text),
        "{all}"
    );
}

#[runbook_test::needs(server)]
#[test]
fn bad_input_names_its_line_and_its_fix() {
    let cluster = LocalCluster::prepare(1, "etcd_scheme=http\n");
    cluster.succeeds(&["exec", "deploy.etcdrb", "-i", "1.inv", "--yes"]);
    let sandbox = &cluster.sandbox;
    for (line, fix) in [
        ("setting \"hartbeat-interval\" to 150", "`heartbeat-interval`?"),
        ("setting \"snapshot-count\" to \"many\"", "a whole number"),
        ("setting \"data-dir\" to \"/srv/etcd\"", "move data-dir"),
        ("setting \"log-level\"", "NAME to VALUE"),
        ("setting \"quota-backend-bytes\" to 1KiB", "larger quota"),
        ("setting \"listen-client-urls\" to \"http://127.0.0.1:1\"", "keep that URL"),
        ("setting \"v\" to 2 of kube-apiserver", "api-servers(members)"),
        ("move data-dir to \"/srv/etcd\"", "quorum-safe"),
        ("etcd-user shop role shpo", "etcd-role \"shpo\""),
        ("etcd-user shop password \"plain\"", "expected secret"),
        ("etcd-role shop read \"/a\" write \"/a\"", "`readwrite`"),
        ("auth enabled", "etcd-user root"),
        ("auth enabled undo { auth disabled }", "remove it"),
        ("delete-keys \"/a\" backup \"b.db\"", "save-snapshot"),
        ("put-key \"/a\"", "needs one value"),
        ("put-key \"/a\" from \"none.json\"", "none.json"),
        ("put-key \"/registry/pods/a\" value 1", "kubectl apply"),
        ("for n in [1, 2] { put-key \"/a\" value n }", "only write a key once"),
        ("serve-tls", "install-certificates"),
        ("directory \"/srv/{number(host.name)}\"", "whole number"),
    ] {
        write(
            sandbox,
            &format!("step \"Try\" on first(members) {{ {line} }}\nensure all-serving(members)"),
        );
        sandbox
            .runbook(&["plan", "own.etcdrb", "-i", "1.inv"])
            .assert_stderr(10, &["own.etcdrb:5:", fix]);
    }
    for (lines, fix) in [
        ("run \"rolling-restart.etcdrb\" on prod", "may only be read"),
        ("run \"backup.etcdrb\" on members", "declare no target"),
        ("run \"backup.etcdrb\"\nrun \"backup.etcdrb\" on prod", "above the first step"),
    ] {
        write(sandbox, lines);
        sandbox.runbook(&["check", "own.etcdrb"]).assert_stderr(10, &[fix]);
    }
}

#[test]
fn every_new_word_is_still_a_name() {
    let words = "setting serve-tls move download delete-keys etcd-role etcd-user auth refresh without password role revoke read write readwrite unpatched client-urls number db_size";
    let each =
        |form: &str| String::from_iter(words.split(' ').map(|word| form.replace("WORD", word)));
    let lines = format!(
        "{}{}step \"Log\" on first(web) {{ shell \"echo{} > {{dir}}/log\" leaves etcd }}",
        each("let WORD = \"WORD\"\n"),
        each("WORD(web)\n"),
        each(" {WORD}")
    );
    let fixture = Fixture::with_lines("names", &lines);
    let text = fixture.text_of("own.etcdrb")
        + &each("procedure WORD(WORD: target) { ensure reachable(WORD) }\n");
    fixture.sandbox.write("own.etcdrb", text.as_bytes());
    fixture.sandbox.runbook(&["fmt", "own.etcdrb"]).assert_stderr(0, &[]);
    fixture.own("exec", &[]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log").trim(), words);
}

#[test]
fn a_download_is_exact_private_and_replaces_nothing() {
    let fixture = Fixture::with_lines(
        "download",
        r#"
        let size = number(output("wc -c < {dir}/source"))
        step "Fetch" on first(web) when chosen(size > 256) { download "{dir}/source" to "got/{size / 256}" }"#,
    );
    let bytes = Vec::from_iter(0..=255).repeat(2000);
    fixture.sandbox.write("source", &bytes);
    fixture.own("exec", &[]).assert_stderr(0, &[]);
    let copy = fixture.sandbox.path().join("got/2000");
    assert!(fs::read(&copy).unwrap() == bytes);
    assert_eq!(copy.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    fixture.own("exec", &[]).assert_stderr(10, &["move it away"]);
}

#[runbook_test::needs(server)]
#[test]
fn users_are_rolled_back_resumed_and_never_lock_runbook_out() {
    let cluster = LocalCluster::new(1, 1);
    let secrets = ["-e", "word=sesame root_password=sesame2"];
    let users = "param word: secret\nstep \"Shop\" on members {\netcd-role shop read \"/a/\" write \"\"\netcd-user shop password word role shop\n}\nrun \"enable-auth.etcdrb\"";
    exec(&cluster, &format!("{users}\n{FAIL}"), &secrets).assert_stderr(5, &[]);
    assert_eq!(cluster.etcdctl(&["user", "list"]) + &cluster.etcdctl(&["role", "list"]), "");

    exec(&cluster, &format!("{FAIL}\n{users}\non failure {{ pause }}"), &secrets)
        .assert_stderr(2, &[]);
    cluster.sandbox.write("go", b"");
    cluster.sandbox.runbook(&["resume", "last"]).assert_stderr(10, &["needs the secret"]);
    cluster.succeeds(&[&["resume", "last"][..], &secrets].concat());
    cluster.etcdctl(&["--user", "shop:sesame", "put", "/b", "1"]);
    assert_says(&exec(&cluster, users, &secrets), 0, "no changes were needed");

    fs::remove_file(cluster.sandbox.path().join("go")).unwrap();
    let shop =
        || cluster.etcdctl(&["role", "get", "shop"]) + &cluster.etcdctl(&["user", "get", "shop"]);
    let before = shop();
    let step = |lines| {
        format!("step \"Change\" on members {{\n{lines}\n}}\n{FAIL}\non failure {{ rollback }}")
    };
    exec(
        &cluster,
        &step("etcd-role shop revoke \"/a/\"\netcd-role shop absent\nauth disabled"),
        &[],
    )
    .assert_stderr(5, &[]);
    assert_eq!(shop(), before);
    exec(&cluster, &step("etcd-user root revoke root"), &[])
        .assert_stderr(10, &["own.etcdrb:6:", "needs the user `root`"]);
}

#[runbook_test::needs(server)]
#[test]
fn a_loop_that_runs_out_of_time_names_the_first_role_that_is_missing() {
    let cluster = LocalCluster::new(1, 1);
    let names: Vec<_> = (0..1000).map(|n| format!("r{n}")).collect();
    let names = format!("{{\"names\": {names:?}}}");
    cluster.sandbox.write("names.json", names.as_bytes());
    let lines = "param names: list(string) \"Roles.\"\nstep \"Roles\" on members timeout 1s {\nfor name in names { etcd-role \"{name}\" }\n}\non failure { pause }";

    let ended = exec(&cluster, lines, &["-e", "@names.json", "--quiet"]);
    let created = cluster.etcdctl(&["role", "list"]).lines().count();
    assert_says(&ended, 2, &format!("`create role r{created}` failed"));
    assert_says(&ended, 2, "give the step a longer `timeout`");
}

#[runbook_test::needs(server)]
#[test]
fn a_role_can_have_a_single_key() {
    let cluster = LocalCluster::new(1, 1);
    let step = |line| format!("step \"Role\" on members {{\n{line}\n}}");
    let shop = || cluster.etcdctl(&["role", "get", "shop"]);

    exec(&cluster, &step("etcd-role shop read \"foo\" exact"), &[]).assert_stderr(0, &[]);
    assert!(shop().contains("\tfoo\n"), "{}", shop());
    assert!(!shop().contains("prefix"), "{}", shop());

    exec(&cluster, &step("etcd-role shop revoke \"foo\" exact"), &[]).assert_stderr(0, &[]);
    assert!(!shop().contains("foo"), "{}", shop());
}

#[runbook_test::needs(server)]
#[test]
fn deleted_keys_are_counted_and_come_back_in_a_rollback() {
    let cluster = LocalCluster::new(1, 1);
    for key in ["/old/a", "/old/b", "/older"] {
        cluster.etcdctl(&["put", key, key]);
    }
    let keys = || cluster.etcdctl(&["get", "/", "--prefix"]);
    let before = keys();
    let lines = r#"param to: backup = new
        step "Save" on members { save-snapshot to to }
        ensure snapshot-verified(to)
        step "Delete" on members when chosen(member.db_size >= member.db_size_in_use) { delete-keys "/old/" backup to }
        step "Note" on here { shell "echo {client-urls(members)} > urls; false" leaves etcd }"#;
    assert_says(&exec(&cluster, lines, &[]), 2, "Loses 2 keys");
    assert_eq!(keys(), "/older\n/older\n");
    assert_eq!(
        fs::read_to_string(cluster.sandbox.path().join("urls")).unwrap(),
        format!("https://127.0.0.1:{}\n", cluster.ports[0].0)
    );
    cluster.sandbox.runbook(&["rollback", "last", "--yes"]).assert_stderr(5, &[]);
    assert_eq!(keys(), before);
}

#[runbook_test::needs(server)]
#[test]
fn a_key_is_put_once_resumed_and_rolled_back() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    cluster.etcdctl(&["put", "/old", "hush-0"]);
    cluster.etcdctl(&["put", "/older", "stays"]);
    sandbox.write("value.json", b"{\"a\": 1}");
    let keys = || cluster.etcdctl(&["get", "/", "--prefix"]).replace('\n', " ");
    let before = keys();
    let secrets = ["-e", r#"{"passwords": {"ann": "hush-1"}}"#];
    let lines = format!(
        r#"param passwords: map(secret)
        {FAIL}
        step "Put" on members {{
          put-key "/old" from "value.json"
          put-key "/older" value "never" if absent
          for user in passwords {{ put-key "/users/{{user}}" value lookup(passwords, user) }}
        }}
        step "Tell" on here when changed("Put") {{ shell "echo >> told" leaves etcd }}"#
    );
    let first = exec(&cluster, &lines, &secrets);
    assert_says(&first, 2, "absent -> secret value");
    assert_says(&first, 2, "Does puts 2 keys");
    assert_says(&first, 2, "shell command in step 3; the old value of 1 key");
    assert!(!first.stdout.contains("hush"));
    sandbox.write("go", b"");
    cluster.succeeds(&[&["resume", "last"][..], &secrets].concat());
    assert_eq!(keys(), r#"/old {"a": 1} /older stays /users/ann hush-1 "#);
    for (path, content) in sandbox.tree_where(|path| !path.contains("/e1/data/")) {
        assert!(!String::from_utf8_lossy(&content).contains("hush"), "{path}");
    }
    sandbox.runbook(&["rollback", "last", "--yes"]).assert_stderr(5, &[]);
    assert_eq!(keys(), before);

    exec(&cluster, &lines, &secrets).assert_stderr(0, &[]);
    assert_says(&exec(&cluster, &lines, &secrets), 0, "no changes were needed");
    assert_eq!(fs::read(sandbox.path().join("told")).unwrap(), b"\n\n");
}

#[runbook_test::needs(server)]
#[test]
fn a_saved_plan_that_only_writes_keys_runs_once_and_only_on_the_keys_that_it_saw() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    write(
        sandbox,
        r#"step "Put" on members { put-key "/nodes/{host.name}" value member.address }"#,
    );
    let save = || cluster.succeeds(&["plan", "own.etcdrb", "-i", "1.inv", "-o", "a.plan"]);
    let run = || sandbox.runbook(&["exec", "a.plan", "--yes"]);
    let stored = || cluster.etcdctl(&["get", "--print-value-only", "/nodes/etcd1"]);
    save();
    cluster.etcdctl(&["put", "/nodes/etcd1", "a client's"]);
    assert_says(&run(), 8, "the plan is stale");
    assert_eq!(stored(), "a client's\n");
    save();
    run().assert_stderr(0, &[]);
    assert_eq!(stored(), "127.0.0.1\n");
    assert_says(&run(), 8, "already used");
}

#[runbook_test::needs(server)]
#[test]
fn a_private_file_only_reaches_its_key() {
    let cluster = LocalCluster::new(1, 1);
    let sandbox = &cluster.sandbox;
    let write_private = |text: &[u8]| {
        sandbox.write("private", text);
        let mode = std::os::unix::fs::PermissionsExt::from_mode(0o600);
        fs::set_permissions(sandbox.path().join("private"), mode).unwrap();
    };
    write_private(b"hush-1");
    let lines = format!("{FAIL}\nstep \"Put\" on members {{ put-key \"/key\" from \"private\" }}");
    write(sandbox, &lines);
    let plan = ["plan", "own.etcdrb", "-i", "1.inv", "--format", "markdown", "-o", "a.plan"];
    assert!(!cluster.succeeds(&plan).stdout.contains("hush"));
    assert_says(&sandbox.runbook(&["exec", "a.plan", "--yes", "-v"]), 2, "absent -> secret value");

    sandbox.write("go", b"");
    write_private(b"hush-2");
    sandbox.runbook(&["resume", "last"]).assert_stderr(10, &["isn't the file"]);
    write_private(b"hush-1");
    cluster.succeeds(&["resume", "last"]);
    assert_eq!(cluster.etcdctl(&["get", "/key", "--print-value-only"]), "hush-1\n");
    let stored =
        sandbox.tree_where(|path| !path.contains("/e1/data/") && !path.ends_with("private"));
    for (path, content) in stored {
        assert!(!String::from_utf8_lossy(&content).contains("hush"), "{path}");
    }

    // A copy that leaves nothing out has every secret.
    let backup = ["exec", "backup", "-i", "1.inv", "-e", "to=copy.db", "-e", "without_prefix=key"];
    assert_says(&sandbox.runbook(&backup), 2, "no key starts with `key`");
    let twice = [&backup[..], &["-e", "without_prefix=/key"]].concat();
    assert_says(&sandbox.runbook(&twice), 10, "sets `without_prefix` twice");
    assert!(!sandbox.path().join("copy.db").exists());
}

#[runbook_test::needs(server)]
#[test]
fn only_a_backup_undoes_a_put_after_a_compaction() {
    let cluster = LocalCluster::new(1, 1);
    let roll_back_after_compaction = |lines: &str| {
        exec(&cluster, lines, &[]).assert_stderr(0, &[]);
        let put: serde_json::Value =
            serde_json::from_str(&cluster.etcdctl(&["put", "/other", "1", "-w", "json"])).unwrap();
        cluster.etcdctl(&["compact", &put["header"]["revision"].to_string()]);
        cluster.sandbox.runbook(&["rollback", "last", "--yes"])
    };
    cluster.etcdctl(&["put", "/a", "old"]);
    let with_backup = r#"param to: backup = new
        step "Save" on members { save-snapshot to to }
        ensure snapshot-verified(to)
        step "Put" on members { put-key "/a" value "new" backup to }"#;
    roll_back_after_compaction(with_backup).assert_stderr(5, &[]);
    assert_eq!(cluster.etcdctl(&["get", "/a"]), "/a\nold\n");
    let output =
        roll_back_after_compaction(r#"step "Put" on members { put-key "/a" value "new" }"#);
    assert_says(&output, 9, "the history was compacted");
    assert_eq!(cluster.etcdctl(&["get", "/a"]), "/a\nnew\n");
}

#[runbook_test::needs(server)]
#[test]
fn keys_with_a_lease_are_only_deleted_on_request_and_stay_deleted() {
    let cluster = LocalCluster::new(1, 1);
    let granted = cluster.etcdctl(&["lease", "grant", "3600"]);
    cluster.etcdctl(&["put", "/pg/leader", "a", "--lease", granted.split(' ').nth(1).unwrap()]);
    cluster.etcdctl(&["put", "/pg/config", "b"]);
    let keys = || cluster.etcdctl(&["get", "/", "--prefix"]);
    let delete = |leases: &str| {
        let lines = format!(
            r#"param to: backup = new
            step "Save" on members {{ save-snapshot to to }}
            ensure snapshot-verified(to)
            step "Delete" on members {{ delete-keys "/pg/" backup to {leases} }}"#
        );
        exec(&cluster, &lines, &[])
    };
    let roll_back =
        || cluster.sandbox.runbook(&["rollback", "last", "--yes"]).assert_stderr(5, &[]);
    assert_says(&delete(""), 0, "leases delete` also deletes");
    assert_eq!(keys(), "/pg/leader\na\n");
    roll_back();
    assert_says(
        &delete("leases delete"),
        0,
        "Loses 2 keys (1 with a lease, which no undo puts back)",
    );
    assert_eq!(keys(), "");
    roll_back();
    assert_eq!(keys(), "/pg/config\nb\n");
}

#[test]
fn a_program_with_if_changed_runs_once_after_a_change_even_if_that_was_in_another_attempt() {
    for hosts in ["first(web)", "here"] {
        let fixture = Fixture::with_lines(
            "if-changed",
            &format!(
                r#"step "Set up" on {hosts} {{
                  shell "touch {{dir}}/made" check "test -e {{dir}}/made" leaves etcd
                  shell "test -e {{dir}}/go" changes nothing
                  shell "echo >> {{dir}}/told" leaves etcd if changed
                }}
                ensure reachable(web)"#
            ),
        );
        fixture.own("exec", &[]).assert_stderr(2, &[]);
        assert!(fixture.has_file("made") && !fixture.has_file("told"));
        fixture.sandbox.write("go", b"");
        fixture.sandbox.runbook(&["resume", "last"]).assert_stderr(0, &[]);
        fixture.own("exec", &[]).assert_stderr(0, &[]);
        assert_eq!(fixture.text_of("told"), "\n");
        fs::remove_file(fixture.sandbox.path().join("made")).unwrap();
        fixture.own("exec", &[]).assert_stderr(0, &[]);
        assert_eq!(fixture.text_of("told"), "\n\n");
    }
}

#[test]
fn a_saved_plan_notices_a_changed_script() {
    let fixture = Fixture::with_lines(
        "script",
        r#"step "Drain" on here { shell "sh drain >> {dir}/log" leaves etcd }
        ensure reachable(web)"#,
    );
    let sandbox = &fixture.sandbox;
    sandbox.write("drain", b"echo reviewed");
    sandbox.write("log", b"");
    fixture.own("plan", &["-o", "a.plan"]).assert_stderr(0, &[]);
    sandbox.write("drain", b"echo other");
    sandbox.runbook(&["exec", "a.plan", "--yes"]).assert_stderr(8, &["script drain"]);
    sandbox.write("drain", b"echo reviewed");
    sandbox.write("log", b"earlier\n");
    sandbox.runbook(&["exec", "a.plan", "--yes"]).assert_stderr(0, &[]);
    assert_eq!(fixture.text_of("log"), "earlier\nreviewed\n");
}

#[test]
fn file_changes_only_the_mode_and_a_rollback_brings_it_back() {
    let fixture = Fixture::with_lines(
        "access",
        r#"step "Close" on first(web) {
          file "{dir}/key" mode 0000
          file "{dir}/templates" mode 0700
        }"#,
    );
    fixture.sandbox.write("key", b"text");
    let paths = ["key", "templates"].map(|name| fixture.sandbox.path().join(name));
    for (path, mode) in paths.iter().zip([0o664, 0o2755]) {
        fs::set_permissions(path, fs::Permissions::from_mode(mode)).unwrap();
    }
    let modes =
        || paths.each_ref().map(|path| path.metadata().unwrap().permissions().mode() & 0o7777);
    assert_says(&fixture.own("exec", &[]), 0, "mode 0664 -> 0000");
    assert_eq!(modes(), [0, 0o700]);
    fixture.sandbox.runbook(&["rollback", "last", "--yes"]).assert_stderr(5, &[]);
    assert_eq!((modes(), fixture.text_of("key")), ([0o664, 0o2755], "text".to_owned()));
}

#[runbook_test::needs(server)]
#[test]
fn a_saved_plan_restores_the_copy_of_another_cluster_that_it_was_made_with() {
    let production = LocalCluster::new(1, 1);
    let staging = LocalCluster::new(1, 1);
    for (key, value) in [("/secrets/a", "hush"), ("/app", "1"), ("/secrets/a", "hush")] {
        production.etcdctl(&["put", key, value]);
    }
    let lines = format!(
        "param copy: path = \"copy.db\"\nrun \"backup.etcdrb\" on \"{}/1.inv\" with to = copy, without_prefix = \"/secrets/\"\nrun \"restore.etcdrb\" with snapshot = copy\nensure all-serving(members)",
        production.sandbox.path().display()
    );
    let copy = staging.sandbox.path().join("copy.db");
    assert_says(&exec(&staging, &lines, &[]), 3, "restore-over-live");
    assert!(!copy.exists());
    let plan = "plan own.etcdrb -i 1.inv -o p.plan --override restore-over-live --override other-cluster --reason test";
    staging.succeeds(&plan.split(' ').collect::<Vec<_>>());
    production.etcdctl(&["put", "/app", "2"]);
    staging.succeeds(&["exec", "p.plan", "--yes"]);
    assert_eq!(staging.etcdctl(&["get", "/", "--prefix"]), "/app\n1\n");
    assert!(!fs::read(copy).unwrap().windows(4).any(|bytes| bytes == b"hush"));
}

#[runbook_test::needs(server)]
#[test]
fn keep_spares_every_key_that_its_map_names() {
    let cluster = LocalCluster::new(1, 1);
    for name in ["007", "1.10", "7", "on", "orders", "stale"] {
        cluster.etcdctl(&["put", &format!("/app/{name}"), "x"]);
    }
    let wanted = b"wanted: {orders: a, 1.10: b, 007: c, on: d}";
    cluster.sandbox.write("vars.yml", wanted);
    let lines = r#"param to: backup = new
        param wanted: map(string)
        step "Save" on members { save-snapshot to to }
        ensure snapshot-verified(to)
        step "Prune" on members { delete-keys "/app" keep wanted backup to }"#;
    exec(&cluster, lines, &["-e", "@vars.yml"]).assert_stderr(0, &[]);
    let left = cluster.etcdctl(&["get", "/app", "--prefix", "--keys-only"]);
    let left: Vec<_> = left.split_whitespace().collect();
    assert_eq!(left, ["/app/007", "/app/1.10", "/app/on", "/app/orders"]);
}
