//! `runbook simulate`: shipped runbooks are safe under faults, unsafe ones are found, and nothing
//! real is touched.

use serde_json::Value;

use crate::support::{CommandOutput, Sandbox};

/// Three hosts with SSH and TLS. They don't exist.
const INVENTORY: &str = "\
[etcd]
etcd1
etcd2
etcd3

[etcd:vars]
etcd_cluster=prod

[apiserver]
master1
";

/// Arguments of shipped runbooks. Each is simulated once with each row, or once without arguments
/// if it isn't listed.
const ARGUMENTS: &[(&str, &[&[&str]])] = &[
    ("restore.etcdrb", &[&[], &["--override", "restore-over-live", "--reason", "a drill"]]),
    ("restore-keys.etcdrb", &[&["-e", "prefix=registry/ changed=overwrite extra=delete"]]),
    ("set-quota.etcdrb", &[&["-e", "etcd_quota_bytes=4GiB"]]),
    ("scale-down.etcdrb", &[&["-e", "member=etcd3"]]),
    ("replace.etcdrb", &[&["-e", "member=etcd3"]]),
    ("maintain.etcdrb", &[&["-e", "compact=true", "-e", "keep=1", "-e", "reclaim=1B"]]),
    ("recover-nospace.etcdrb", &[&["-e", "keep=1"]]),
    ("rotate-certs.etcdrb", &[&["-e", "force=true"]]),
    ("upgrade.etcdrb", &[&["-e", "version=3.5.16"]]),
    ("downgrade.etcdrb", &[&["-e", "version=3.6.17"]]),
    ("configure.etcdrb", &[&["-e", "set=snapshot-count=5000,log-level=warn"]]),
    ("enable-auth.etcdrb", &[&["-e", "root_password=sesame"]]),
    ("move-data.etcdrb", &[&["-e", "to=/mnt/ssd/etcd"]]),
    ("preflight.etcdrb", &[&["-e", "size=small"]]),
];

/// Libraries that shipped runbooks import.
const LIBRARY: &[&str] = &["lib/members.etcdrb", "lib/membership.etcdrb", "lib/versions.etcdrb"];

/// An edit that makes a shipped runbook unsafe, in its own text or in a library, and the error code
/// with which `check` refuses it. Unsafe runbooks that `check` accepts have their own tests.
const UNSAFE: &[(&str, (&str, &str), &str)] = &[
    (
        "deploy.etcdrb",
        ("configure member state existing", "configure member state new"),
        "new_state_formed",
    ),
    ("restore.etcdrb", ("      require all-stopped(members)\n", ""), "data_while_running"),
    ("restore-keys.etcdrb", ("  ensure snapshot-verified(to)\n", ""), "keys_unsaved"),
    ("scale-up.etcdrb", ("add-member as learner", "add-member as voter"), "voter_added"),
    ("scale-up.etcdrb", ("on newcomers rolling 1", "on newcomers parallel"), "second_add"),
    (
        "scale-down.etcdrb",
        ("    require removal-safe(members, alive)\n", ""),
        "membership_unguarded",
    ),
    (
        "scale-down.etcdrb",
        ("service etcd stopped disabled", "service etcd stopped"),
        "removed_left_running",
    ),
    (
        "replace.etcdrb",
        (
            "require membership-settled(members)\n    require data",
            "warn membership-settled(members)\n    require data",
        ),
        "membership_unguarded",
    ),
    (
        "member-update.etcdrb",
        ("chosen rolling 1 leader last", "chosen parallel"),
        "membership_at_once",
    ),
    ("maintain.etcdrb", ("    require quorum-safe(members, unless-single)\n", ""), "pauses_voters"),
    ("recover-nospace.etcdrb", ("    defragment\n", ""), "disarm_first"),
    ("configure.etcdrb", ("    require quorum-safe(unless-single)\n", ""), "stops_voters"),
    ("enable-tls.etcdrb", ("    require quorum-safe(unless-single)\n", ""), "stops_voters"),
    ("move-data.etcdrb", ("    require quorum-safe(unless-single)\n", ""), "stops_voters"),
    ("enable-auth.etcdrb", ("root_password: secret", "root_password: string"), "wrong_type"),
    ("set-quota.etcdrb", ("    require quorum-safe(unless-single)\n", ""), "stops_voters"),
    ("convert.etcdrb", ("    require quorum-safe(unless-single)\n", ""), "stops_voters"),
    ("upgrade.etcdrb", ("chosen rolling 1 leader last", "chosen parallel"), "stops_voters"),
    ("downgrade.etcdrb", ("chosen rolling 1 leader last", "chosen parallel"), "stops_voters"),
    ("recover-majority.etcdrb", ("on newcomers rolling 1", "on newcomers parallel"), "second_add"),
    (
        "preflight.etcdrb",
        (
            "    measure-disk\n",
            "    shell \"dd if=/dev/zero of=x; rm -rf {member.data_dir}\" changes nothing\n",
        ),
        "shell_bypasses",
    ),
    (
        "rotate-certs.etcdrb",
        (
            "rolling 1\n      leader last\n      timeout 5m\n      when certs-valid(members, 0s) {\n    require quorum-safe(unless-single)\n    install-certificates\n",
            "parallel\n      when certs-valid(members, 0s) {\n    install-certificates\n    service etcd restarted\n",
        ),
        "stops_voters",
    ),
    ("rotate-ca.etcdrb", ("  irreversible confirm \"Drop", "  confirm \"Drop"), "ca_reversible"),
    (
        "retire.etcdrb",
        ("on failure { pause }", "step \"Stop\" on members { service etcd stopped }"),
        "stops_voters",
    ),
    ("start.etcdrb", ("service etcd running", "service etcd restarted"), "stops_voters"),
    ("recover-corrupt.etcdrb", ("disarm corrupt", "service etcd restarted"), "stops_voters"),
    ("rolling-restart.etcdrb", ("rolling 1 leader last", "parallel"), "stops_voters"),
];

fn playbooks() -> std::path::PathBuf {
    std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../playbooks")
}

fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.write("three.inv", INVENTORY.as_bytes());
    sandbox
}

fn simulate(sandbox: &Sandbox, runbook: &str, more: &[&str]) -> CommandOutput {
    let words = ["simulate", runbook, "-i", "three.inv", "--format", "json"];
    sandbox.runbook(&[&words, more].concat())
}

#[track_caller]
fn report(output: &CommandOutput) -> Value {
    serde_json::from_str(&output.stdout)
        .unwrap_or_else(|e| panic!("{e}: {}{}", output.stdout, output.stderr))
}

/// A shipped runbook's text, edited; each edit must apply.
#[track_caller]
fn edited(runbook: &str, edits: &[(&str, &str)]) -> String {
    let mut text = std::fs::read_to_string(playbooks().join(runbook)).unwrap();
    for (from, to) in edits {
        assert!(text.contains(from), "`{from}` is not in {runbook}");
        text = text.replace(from, to);
    }
    text
}

/// Simulates an edited shipped runbook that `check` accepts, and returns the findings.
#[track_caller]
fn findings(runbook: &str, edits: &[(&str, &str)], faults: &str) -> Vec<Value> {
    let sandbox = sandbox();
    sandbox.write("own.etcdrb", edited(runbook, edits).as_bytes());
    assert_eq!(sandbox.runbook(&["check", "own.etcdrb"]).code, 0);
    let output = simulate(&sandbox, "own.etcdrb", &["--faults", faults]);
    let report = report(&output);
    assert_eq!(output.code, 10, "{report:#}");
    report["findings"].as_array().unwrap().clone()
}

#[track_caller]
fn assert_check_refuses(runbook: &str, edits: &[(&str, &str)], code: &str) {
    let sandbox = sandbox();
    sandbox.write("own.etcdrb", edited(runbook, edits).as_bytes());
    sandbox.runbook(&["check", "own.etcdrb"]).assert_stderr(10, &[code]);
    let output = simulate(&sandbox, "own.etcdrb", &[]);
    output.assert_stderr(10, &[code]);
}

fn shipped() -> Vec<String> {
    let mut names: Vec<String> = std::fs::read_dir(playbooks())
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .filter(|name| name.ends_with(".etcdrb"))
        .collect();
    names.sort();
    assert!(names.len() >= 13, "{names:?}");
    names
}

#[test]
fn check_refuses_unsafe_edits_of_shipped_runbooks() {
    for (name, edit, code) in UNSAFE {
        let sandbox = sandbox();
        std::fs::create_dir(sandbox.path().join("lib")).unwrap();
        let text_of = |name: &str| edited(name, &[]);
        sandbox.write("own.etcdrb", text_of(name).as_bytes());
        for file in LIBRARY {
            sandbox.write(file, text_of(file).as_bytes());
        }
        let own = text_of(name).contains(edit.0).then_some(*name);
        let holds = |file: &&&str| text_of(file).contains(edit.0);
        let file = own.or(LIBRARY.iter().find(holds).copied());
        let file = file.unwrap_or_else(|| panic!("`{}` is not in {name}", edit.0));
        let path = own.map_or(file, |_| "own.etcdrb");
        sandbox.write(path, edited(file, &[*edit]).as_bytes());
        sandbox.runbook(&["check", "own.etcdrb"]).assert_stderr(10, &[code]);
        simulate(&sandbox, "own.etcdrb", &[]).assert_stderr(10, &[code]);
    }
    // Backups have their own test, because their unsafe edit only shows under faults.
    for name in shipped().iter().filter(|n| *n != "backup.etcdrb") {
        assert!(UNSAFE.iter().any(|(edited, ..)| edited == name), "{name}");
    }
}

#[runbook_test::needs(time)]
#[test]
fn the_simulated_control_node_has_the_inventorys_archives() {
    for archive in ["/srv/etcd/etcd-v3.7.4-linux-amd64.tar.gz", "/srv/etcd"] {
        let sandbox = sandbox();
        let variables = format!("[etcd:vars]\netcd_install=archive\netcd_archive={archive}\n");
        let inventory = INVENTORY.replace("[etcd:vars]\n", &variables);
        sandbox.write("three.inv", inventory.as_bytes());

        for (runbook, value) in
            [("deploy.etcdrb", "cert_days=30"), ("replace.etcdrb", "member=etcd3")]
        {
            let output = simulate(&sandbox, runbook, &["--faults", "20", "-e", value]);
            assert_eq!(output.code, 0, "{archive}: {}{}", output.stdout, output.stderr);
        }
    }
}

/// One test per runbook, so that they run in parallel.
macro_rules! simulate_shipped {
    ($($test:ident: $name:literal $(needs $more:ident $reason:tt)?,)*) => {
        mod shipped_runbooks_break_no_rule {
            $(#[runbook_test::needs(time $(, $more $reason)?)]
            #[test]
            fn $test() {
                super::assert_breaks_no_rule($name, 200, &[]);
            })*
        }
        const SIMULATED: &[&str] = &[$($name),*];
    };
}

simulate_shipped! {
    backup: "backup.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    configure: "configure.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    convert: "convert.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    deploy: "deploy.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    downgrade: "downgrade.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    enable_auth: "enable-auth.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    enable_tls: "enable-tls.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    maintain: "maintain.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    member_update: "member-update.etcdrb"
        needs full_run(same_rule_as = "finds_peers_that_others_cannot_reach_yet"),
    move_data: "move-data.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    preflight: "preflight.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    recover_corrupt: "recover-corrupt.etcdrb"
        needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    recover_majority: "recover-majority.etcdrb"
        needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    recover_nospace: "recover-nospace.etcdrb"
        needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    replace: "replace.etcdrb",
    restore_keys: "restore-keys.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    restore: "restore.etcdrb",
    retire: "retire.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    rolling_restart: "rolling-restart.etcdrb"
        needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    rotate_ca: "rotate-ca.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    rotate_certs: "rotate-certs.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    scale_down: "scale-down.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    scale_up: "scale-up.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    set_quota: "set-quota.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    start: "start.etcdrb" needs full_run(same_rule_as = "a_few_faults_break_no_rule"),
    upgrade: "upgrade.etcdrb",
}

#[runbook_test::needs(time)]
#[test]
fn a_few_faults_break_no_rule() {
    // Other tests of the gate give these more faults.
    let elsewhere = ["member-update.etcdrb", "replace.etcdrb", "restore.etcdrb", "upgrade.etcdrb"];
    for &name in SIMULATED {
        if name == "downgrade.etcdrb" {
            // If the operator has already put the older binaries in place, a member that restarts
            // before its data is converted stays down. Here, the run installs them afterward.
            assert_breaks_no_rule(name, 12, &["-e", "etcd_install=package"]);
        } else if !elsewhere.contains(&name) {
            assert_breaks_no_rule(name, 12, &[]);
        }
    }
}

#[test]
fn simulates_every_shipped_runbook() {
    assert_eq!(shipped(), SIMULATED);
}

#[track_caller]
fn assert_breaks_no_rule(name: &str, schedules: u64, variables: &[&str]) {
    let faults = schedules.to_string();
    let row = ARGUMENTS.iter().find(|(runbook, _)| *runbook == name);
    for more in row.map_or(&[&[] as &[&str]] as &[_], |(_, rows)| rows) {
        let sandbox = sandbox();
        let output = simulate(
            &sandbox,
            name,
            &[&["--faults", faults.as_str(), "--seed", "20"], *more, variables].concat(),
        );
        let report = report(&output);
        assert_eq!(output.code, 0, "{report:#}");
        assert_eq!(report["broken"], 0);
        assert_eq!(report["schedules"], schedules);
        let starts = report["starts"].as_array().unwrap();
        assert!(!starts.is_empty());
        for start in starts {
            assert_eq!(start["undisturbed"], "done", "{start}");
        }
    }
}

#[runbook_test::needs(time)]
#[test]
fn real_certificates_break_no_rule() {
    let sandbox = sandbox();
    let issue = "runbook issue {\nabout \"A test.\"\nedition 1\nstep \"Issue\" on group(etcd) { issue-certificates }\n}\n";
    sandbox.write("issue.etcdrb", issue.as_bytes());
    let local = "ansible_connection=local etcd_service_manager=process";
    let hosts = (1..=3).map(|n| {
        format!("etcd{n} etcd_data_dir=d{n} etcd_config=c{n} etcd_pki_dir=p{n} {local}\n")
    });
    let name = sandbox.unique_name("real-ca");
    let hosts = format!(
        "[etcd]\n{}[etcd:vars]\netcd_cluster={name}\npki_dir=pki/prod\n",
        hosts.collect::<String>()
    );
    sandbox.write("local.inv", hosts.as_bytes());
    sandbox.runbook(&["exec", "issue.etcdrb", "-i", "local.inv"]).assert_stderr(0, &[]);
    crate::support::remove_receipts(&name);
    assert!(sandbox.path().join("pki/prod/etcd3/peer.crt").exists());

    let before = sandbox.tree();
    for (name, more) in [
        ("deploy.etcdrb", &[][..]),
        ("scale-up.etcdrb", &[]),
        ("replace.etcdrb", &["-e", "member=etcd2"]),
        ("rotate-ca.etcdrb", &[]),
        ("rotate-certs.etcdrb", &["-e", "force=true"]),
    ] {
        let output = simulate(&sandbox, name, &[&["--faults", "6"], more].concat());
        assert_eq!(output.code, 0, "{name}: {}{}", output.stdout, output.stderr);
    }
    assert_eq!(sandbox.tree(), before);
}

#[test]
fn refuses_a_restore_that_can_be_rolled_back_after_the_start() {
    // The operator can run `runbook rollback` however the run ended.
    assert_check_refuses(
        "restore.etcdrb",
        &[
            (
                "    irreversible \"{cluster} starts from the snapshot at revision {snap.revision}\"\n",
                "",
            ),
            ("rollback before irreversible, else pause", "pause"),
        ],
        "reversible_start",
    );
}

/// After the point of no return, not even `runbook rollback` undoes anything.
#[runbook_test::needs(full_run(same_rule_as = "undoes_nothing_after_an_irreversible_step"))]
#[test]
fn restore_that_only_pauses_breaks_no_rule() {
    let sandbox = sandbox();
    let text = edited("restore.etcdrb", &[("rollback before irreversible, else pause", "pause")]);
    sandbox.write("own.etcdrb", text.as_bytes());
    let output = simulate(&sandbox, "own.etcdrb", &["--faults", "300"]);
    let report = report(&output);
    assert_eq!(output.code, 0, "{report:#}");
}

#[runbook_test::needs(full_run(same_rule_as = "finds_runs_that_never_finish"))]
#[test]
fn finds_a_restore_that_never_ends() {
    let findings = findings(
        "restore.etcdrb",
        &[("step \"Start etcd\" on members parallel", "step \"Start etcd\" on members rolling 1")],
        "10",
    );
    assert_eq!(findings[0]["rule"], "end");
    // It even fails without faults.
    assert_eq!(findings[0]["faults"].as_array().unwrap().len(), 0);
}

#[test]
fn finds_an_unverified_backup() {
    let findings = findings("backup.etcdrb", &[("  ensure snapshot-verified\n", "")], "100");
    assert_eq!(findings[0]["rule"], "outcome");
    assert!(findings[0]["seen"].to_string().contains("isn't a valid snapshot"));
}

#[test]
fn refuses_a_deploy_that_restarts_all_members_at_once() {
    assert_check_refuses(
        "deploy.etcdrb",
        &[(
            "    service etcd running enabled\n  }\n  ensure",
            "    service etcd restarted enabled\n  }\n  ensure",
        )],
        "stops_voters",
    );
}

/// Restarts the members of the new cluster one by one, after a guard that can be overridden.
const RESTART: &[(&str, &str)] = &[
    (
        "  step \"Configure for restarts\" on members parallel {\n",
        "  step \"Configure for restarts\" on members rolling 1 {\n    require quorum-safe(members)\n      override sure\n",
    ),
    (
        "    service etcd running enabled\n  }\n  ensure",
        "    service etcd restarted enabled\n  }\n  ensure",
    ),
];

#[runbook_test::needs(full_run(
    same_rule_as = "a_run_is_responsible_for_faults_that_it_could_see"
))]
#[test]
fn finds_a_loss_of_quorum_when_the_guard_is_overridden() {
    let sandbox = sandbox();
    sandbox.write("own.etcdrb", edited("deploy.etcdrb", RESTART).as_bytes());
    let output = simulate(&sandbox, "own.etcdrb", &["--faults", "200"]);
    assert_eq!(output.code, 0, "with its guard: {}", output.stdout);
    let sure = ["--faults", "200", "--override", "sure", "--reason", "test"];
    let output = simulate(&sandbox, "own.etcdrb", &sure);
    let report = report(&output);
    assert_eq!(output.code, 10, "{report:#}");
    let findings = report["findings"].as_array().unwrap();
    let quorum = findings.iter().find(|f| f["rule"] == "quorum").unwrap();
    assert_eq!(quorum["start"], "one member down");
    assert!(quorum["seen"].to_string().contains("Configure for restarts"));
}

#[runbook_test::needs(time)]
#[test]
fn finds_peers_that_others_cannot_reach_yet() {
    let sandbox = sandbox();
    let output = simulate(&sandbox, "member-update.etcdrb", &["--faults", "50"]);
    let report = report(&output);
    assert_eq!(output.code, 0, "{report:#}");
    let starts = report["starts"].to_string();
    assert!(starts.contains("members that use http between peers"), "{starts}");

    let findings = findings("member-update.etcdrb", &[("    trust-peers\n", "")], "10");
    assert_eq!(findings[0]["rule"], "peers");
    assert_eq!(findings[0]["faults"].as_array().unwrap().len(), 0);
}

#[runbook_test::needs(time)]
#[test]
fn same_seed_gives_the_same_findings() {
    let sandbox = sandbox();
    let text = edited("backup.etcdrb", &[("  ensure snapshot-verified\n", "")]);
    sandbox.write("own.etcdrb", text.as_bytes());
    let first = simulate(&sandbox, "own.etcdrb", &["--faults", "150", "--seed", "3"]);
    for threads in ["1", "3"] {
        let words = ["simulate", "own.etcdrb", "-i", "three.inv", "--format", "json"];
        let words = [&words[..], &["--faults", "150", "--seed", "3"]].concat();
        let again = sandbox.runbook_with(&[("RAYON_NUM_THREADS", threads)], &words);
        assert_eq!(again.stdout, first.stdout, "{threads} threads");
    }
    let finding = report(&first)["findings"][0].clone();
    let words = finding["again"].as_str().unwrap().to_owned();
    let words: Vec<_> = words.split(' ').skip(1).collect();
    let again = sandbox.runbook(&[&words[..], &["--format", "json"]].concat());
    assert_eq!(again.code, 10, "{}{}", again.stdout, again.stderr);
    assert_eq!(report(&again)["findings"][0], finding);
    let replayed = sandbox.runbook(&words);
    assert_eq!(replayed.code, 10);
    assert!(replayed.stdout.contains("the reported outcome is wrong"));
}

#[test]
fn writes_nothing_and_asks_nothing() {
    let sandbox = sandbox();
    sandbox.write_snapshot("backup.db");
    let before = sandbox.tree();
    for (runbook, more) in [
        ("deploy.etcdrb", &[][..]),
        ("backup.etcdrb", &["-e", "to=saved.db"]),
        ("restore.etcdrb", &["-e", "snapshot=backup.db"]),
    ] {
        let output = simulate(&sandbox, runbook, &[&["--faults", "20"], more].concat());
        assert_eq!(output.code, 0, "{runbook}: {}{}", output.stdout, output.stderr);
        let report = report(&output);
        assert_eq!(report["stand_ins"], Value::Array(vec![]), "{runbook}");
    }
    assert_eq!(sandbox.tree(), before);
}

#[test]
fn simulates_missing_files_and_says_so() {
    let sandbox = sandbox();
    let output =
        sandbox.runbook(&["simulate", "restore.etcdrb", "-i", "three.inv", "--faults", "20"]);
    assert_eq!(output.code, 0, "{}", output.stderr);
    assert!(
        output.stdout.contains("`snapshot` isn't set: using a snapshot of the simulated cluster")
    );
    assert!(output.stdout.contains("a healthy cluster: refused by quorum-lost(members)"));
    assert!(output.stdout.contains("No schedule broke a rule."));
    let given = ["-e", "snapshot=none.db", "--faults", "20"];
    let output = simulate(&sandbox, "restore.etcdrb", &given);
    assert!(output.stdout.contains("none.db`: using a snapshot of the simulated cluster"));
    let output = simulate(&sandbox, "backup.etcdrb", &["--faults", "20"]);
    assert!(output.stdout.contains("without writing to it"), "{}", output.stdout);
}

#[test]
fn refuses_a_bad_snapshot() {
    let sandbox = sandbox();
    sandbox.write("bad.db", b"no snapshot");
    let output = simulate(&sandbox, "restore.etcdrb", &["-e", "snapshot=bad.db"]);
    output.assert_stderr(10, &["bad.db", "isn't a valid snapshot"]);
}

#[test]
fn explains_why_no_run_can_start() {
    let sandbox = sandbox();
    let text = edited(
        "backup.etcdrb",
        &[
            ("require any-serving", "require not reachable(members)"),
            ("by any-serving", "by reachable"),
        ],
    );
    sandbox.write("own.etcdrb", text.as_bytes());
    simulate(&sandbox, "own.etcdrb", &[]).assert_stderr(
        3,
        &[
            "can't start from any starting state",
            "fresh hosts: refused by",
            "every member down: refused by",
        ],
    );
}

#[test]
fn explains_a_bad_command_line() {
    let sandbox = sandbox();
    simulate(&sandbox, "deploy.etcdrb", &["--schedule", "xyz"]).assert_stderr(64, &["hexadecimal"]);
    simulate(&sandbox, "deploy.etcdrb", &["--faults", "0"]).assert_stderr(64, &["--faults"]);
    simulate(&sandbox, "nothing.etcdrb", &[]).assert_stderr(10, &["there is no runbook"]);
}
