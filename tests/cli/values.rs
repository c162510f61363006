//! Values of several hosts, and conditions that would hold when they shouldn't.

use crate::support::{Fixture, Sandbox};

/// Whether the `test` of a runbook for three members passes.
fn assert_test(lines: &str, test: &str) {
    let sandbox = Sandbox::new();
    let runbook = format!(
        "runbook own {{\nabout \"A test.\"\nedition 1\ntarget members = group(etcd)\n{lines}\n\
         step \"Work\" on members on unreachable skip {{ shell \"work\" changes nothing }}\n}}\n\
         test \"t\" {{\ngiven cluster of 3\n{test}\n}}\n"
    );
    sandbox.write("own.etcdrb", runbook.as_bytes());
    let output = sandbox.runbook(&["test", "own.etcdrb"]);
    assert_eq!(output.code, 0, "{runbook}{}{}", output.stdout, output.stderr);
}

#[test]
fn conditions_hold_or_refuse() {
    const LARGE: &str = "given member.db_size = 1GiB on etcd2";
    const DOWN: &str = "given etcd3 is down";
    const STOPPED: &str = "given etcd1 and etcd2 are down";
    const LEADERLESS: &str = "given etcd1 is dead\ngiven etcd2 is down";
    const PROBE: &str = "given program \"busy\" fails";
    const UNSEEN: &str = "given program \"busy\" fails\ngiven etcd3 is unreachable";
    #[rustfmt::skip]
    let cases = [
        ("count(members) == 3 and count([1, 2]) == 2", "", true),
        ("count(members where member.role == \"follower\") == 2", "", true),
        ("count(members where member.role == \"follower\") == 2", DOWN, false),
        ("max(members, member.db_size) == 1GiB", LARGE, true),
        ("min(members, member.db_size) == 1GiB", LARGE, false),
        ("max(members, member.db_size) < 1TiB", DOWN, false),
        ("first(members where member.db_size == max(members, member.db_size)).name == \"etcd2\"", LARGE, true),
        ("member.version in [\"3.4.1\", \"3.5.9\"] on members", "given version \"3.5.9\"", true),
        ("member.version not in [\"3.4.1\", \"3.5.9\"] on members", "given version \"3.5.9\"", false),
        ("count(leader(members)) == 1", "", true),
        ("count(members where host not in gone(members)) == 2", "given etcd3 is dead", true),
        ("\"a\" in []", "", false),
        ("succeeds(here, \"ticket\")", "given program \"ticket\" fails on etcd1", true),
        ("succeeds(here, \"ticket\")", "given program \"ticket\" fails on here", false),
        ("output(\"calendar\") == \"open\" on here", "given program \"calendar\" prints \"open\"", true),
        ("not succeeds(members, \"busy\")", PROBE, true),
        ("not succeeds(members, \"busy\")", UNSEEN, false),
        ("count(members) == 3 and not succeeds(members, \"busy\")", UNSEEN, false),
        ("member.role != \"leader\" on first(members)", LEADERLESS, false),
        ("not (member.role == \"leader\") on first(members)", LEADERLESS, false),
        ("member.role not in [\"leader\"] on first(members)", LEADERLESS, false),
        ("chosen(first(members).role != \"leader\")", LEADERLESS, false),
        // Its host shows that no etcd runs.
        ("member.role != \"leader\" on first(members)", STOPPED, true),
        ("member.role != \"follower\" on first(members)", STOPPED, true),
        // Another member leads.
        ("member.role != \"leader\" on hosts(\"etcd3\")", DOWN, true),
        ("member.role == \"unreachable\" on first(members)", LEADERLESS, true),
    ];
    for (condition, given, holds) in cases {
        let end = match (holds, given) {
            (true, _) => "done",
            (false, UNSEEN | LEADERLESS) => "unreachable",
            (false, _) => "refused",
        };
        assert_test(&format!("require {condition}"), &format!("{given}\nexpect {end}"));
    }
}

#[test]
fn a_member_has_its_index_its_alarm_and_its_live_data() {
    assert_test(
        "require max(members, member.raft_index) - min(members, member.raft_index) < 100",
        "expect done\nexpect member.alarm == \"none\" on members",
    );
    assert_test("require member.raft_index > 0 on members", "given etcd2 is down\nexpect refused");
    assert_test(
        "require count(members where member.alarm == \"nospace\") > 0",
        "given alarm nospace\nexpect done",
    );
    assert_test(
        "let is_large = min(members, member.db_size_in_use) == 1GiB\nrequire is_large",
        "given member.db_size_in_use = 1GiB\nexpect done\nexpect is_large",
    );
}

#[test]
fn a_when_on_a_size_that_an_earlier_step_changes_is_refused() {
    let plan = |earlier: &str| {
        let sandbox = Sandbox::new();
        let runbook = format!(
            r#"runbook own {{
              about "A test."
              edition 1
              target members = group(etcd)
              run "backup.etcdrb"
              step "Earlier" on first(members) {{ {earlier} }}
              step "Later" on members when member.db_size_in_use < 1GiB {{ print "small" }}
            }}"#
        );
        sandbox.write("own.etcdrb", runbook.as_bytes());
        sandbox.write("three.inv", b"[etcd]\netcd[1:3]\n");
        sandbox.runbook(&["plan", "own.etcdrb", "-i", "three.inv", "--offline"])
    };

    let texts = ["`compact keep 0` at own.etcdrb:6", "`let`", "`gives`"];
    plan("compact keep 0").assert_stderr(10, &texts);
    plan("print \"nothing\"").assert_stderr(0, &[]);
}

/// Each level would multiply the work by three, if its value weren't kept.
#[test]
fn values_of_all_hosts_are_evaluated_once_however_they_nest() {
    let nested =
        |inner: &str| (0..12).fold(inner.to_owned(), |of, _| format!("max(members, {of})"));
    let lines = format!(
        "let size = {}\ntarget largest = members where member.db_size == {}\n\
         require size == 1GiB and count(largest) == 1",
        nested("member.db_size"),
        nested("member.db_size")
    );
    assert_test(&lines, "given member.db_size = 1GiB on etcd2\nexpect done");
}

#[test]
fn a_guard_of_ones_own_can_have_a_new_functions_name() {
    let sandbox = Sandbox::new();
    let runbook = r#"guard count(hosts: target) = cluster-healthy(hosts)
        runbook own {
          about "A test."
          edition 1
          param in: bool = false
          param max: bool = true
          target here = group(etcd)
          step "Work" on here when not count(here) and (in or max) { shell "work" changes nothing }
        }
        test "t" {
          given cluster of 3
          expect program "work" never ran
        }"#;
    sandbox.write("own.etcdrb", runbook.as_bytes());

    sandbox.runbook(&["test", "own.etcdrb"]).assert_stderr(0, &[]);
}

fn with_volumes(lines: &str, second_host: &str) -> Fixture {
    let fixture = Fixture::with_lines("values", &format!("param volume: string\n{lines}"));
    let hosts =
        format!("[web]\nh1 volume=vol-1\n{second_host}\n[web:vars]\nansible_connection=local\n");
    fixture.sandbox.write("web.inv", hosts.as_bytes());
    fixture
}

const ON_HERE: &str = r#"for h in web {
    step "Note {h.name}" on here { shell "echo {h.volume} >> {dir}/log" leaves etcd }
}"#;

#[test]
fn a_step_and_a_template_read_the_variables_of_other_hosts() {
    let template = r#"step "List" on first(web) { template "list.j2" to "{dir}/list" }"#;
    let fixture = with_volumes(&format!("{ON_HERE}\n{template}"), "h2 volume=vol-2");
    let text = b"{% for h in web %}{{ h.name }}={{ h.volume }} {% endfor %}";
    fixture.sandbox.write("templates/list.j2", text);

    fixture.own("exec", &["--yes"]).assert_stderr(0, &[]);

    assert_eq!(fixture.text_of("log"), "vol-1\nvol-2\n");
    assert_eq!(fixture.text_of("list"), "h1=vol-1 h2=vol-2 ");
}

#[test]
fn a_host_never_gets_the_variable_of_another() {
    let fixture = with_volumes(ON_HERE, "h2");

    fixture.own("exec", &["--yes"]).assert_stderr(10, &["`volume` isn't set for h2"]);

    assert!(!fixture.has_file("log"));
}

#[test]
fn a_condition_on_here_runs_in_the_working_directory_at_each_check() {
    let fixture = Fixture::with_lines(
        "values",
        r#"require succeeds(here, "test -e ticket")
           step "Close" on first(web) {
             shell "echo closed > {dir}/ticket" leaves etcd
             ensure output("cat ticket") == "closed" on here within 10s
           }"#,
    );
    fixture.own("exec", &["--yes"]).assert_stderr(3, &[]);
    fixture.sandbox.write("ticket", b"open");

    fixture.own("exec", &["--yes"]).assert_stderr(0, &[]);
}

#[test]
fn work_that_multiplies_is_refused_before_it_is_done() {
    let nested =
        (0..8).fold("host.cores > 0".to_owned(), |inner, _| format!("({inner} on members)"));
    let runs = "for n in rounds { run \"rolling-restart.etcdrb\" with patience = n * 1s }";
    let rounds: Vec<_> = (1..=1001).map(|n| n.to_string()).collect();
    let rounds = format!("param rounds: list(int) = [{}]", rounds.join(", "));
    for (lines, limit) in [
        (format!("require {nested}\nrun \"rolling-restart.etcdrb\""), "10000 times"),
        (format!("{rounds}\nrequire reachable(members)\n{runs}"), "1000 times"),
    ] {
        let sandbox = Sandbox::new();
        let head = "about \"A test.\"\nedition 1\ntarget members = group(etcd)";
        sandbox.write("own.etcdrb", format!("runbook own {{\n{head}\n{lines}\n}}\n").as_bytes());
        sandbox.write("nine.inv", b"[etcd]\netcd[1:9]\n");

        let output = sandbox.runbook(&["plan", "own.etcdrb", "-i", "nine.inv", "--offline"]);

        output.assert_stderr(10, &[limit]);
    }
}

#[test]
fn a_lost_member_has_its_name_and_reaches_a_later_run() {
    let sandbox = Sandbox::new();
    let runbook = r#"runbook own {
          about "A test."
          edition 1
          target members = group(etcd)
          target deleted = lost(members) expect any
          require first(deleted).name == "etcd3" and "etcd3" in deleted
          step "Create a machine" on here { shell "create" leaves etcd gives machine }
          then run "scale-down.etcdrb" with member = deleted
          then run "scale-up.etcdrb" with new = [machine]
          then run "note.etcdrb"
        }
        test "t" {
          given cluster of 3
          given 1 fresh host
          given etcd3 is dead
          given inventory without etcd3
          given program "create" prints "etcd4"
          expect done
          expect inventory-matches(members)
          expect program "write-note" ran on here
        }"#;
    sandbox.write("own.etcdrb", runbook.as_bytes());
    let note = "runbook note {\nabout \"A test.\"\nedition 1\nstep \"Note\" on here { shell \"write-note\" leaves etcd }\n}\n";
    sandbox.write("note.etcdrb", note.as_bytes());

    sandbox.runbook(&["test", "own.etcdrb"]).assert_stderr(0, &[]);
}

#[test]
fn a_lost_member_that_returns_is_kept_despite_an_override() {
    let sandbox = Sandbox::new();
    let runbook = r#"runbook own {
          about "A test."
          edition 1
          target members = group(etcd)
          target deleted = lost(members)
          irreversible confirm "Remove them?"
          step "Tell" on here { shell "tell" leaves etcd }
          step "Remove" on best(members) {
            require removal-safe(members, deleted) override in-a-hurry
            remove-member of deleted
          }
        }
        test "stays away" {
          given cluster of 5
          given etcd5 is dead
          given inventory without etcd5
          expect done
          expect inventory-matches(members)
        }
        test "may be on a listed host that is off" {
          given cluster of 3
          given 1 fresh host
          given etcd3 is dead
          given etcd4 is dead
          given inventory without etcd3
          expect refused
        }
        test "was only rebooting" {
          given cluster of 5
          given etcd5 is dead
          given inventory without etcd5
          given override in-a-hurry
          when etcd5 is back before "Tell"
          expect failed
          expect not inventory-matches(members)
        }"#;
    sandbox.write("own.etcdrb", runbook.as_bytes());

    sandbox.runbook(&["test", "own.etcdrb"]).assert_stderr(0, &[]);
}

#[test]
fn simulated_hosts_keep_a_members_data_as_real_ones_do() {
    for dir in ["", "/member", "/member/snap", "/member/wal"] {
        let sandbox = Sandbox::new();
        let runbook = format!(
            r#"runbook own {{
              about "A test."
              edition 1
              step "Remove" on group(etcd) {{ directory "{{member.data_dir}}{dir}" absent }}
            }}
            test "t" {{
              given cluster of 3
              expect bad input
            }}"#
        );
        sandbox.write("own.etcdrb", runbook.as_bytes());
        sandbox.write("three.inv", b"[etcd]\netcd[1:3]\n");

        sandbox.runbook(&["test", "own.etcdrb"]).assert_stderr(0, &[]);
        sandbox
            .runbook(&["plan", "own.etcdrb", "-i", "three.inv", "--offline"])
            .assert_stderr(10, &["has etcd's data"]);
    }
}

#[test]
fn offline_assumes_no_outage_if_a_given_size_is_reason_enough() {
    let sandbox = Sandbox::new();
    let runbook = "runbook own {\nabout \"A test.\"\nedition 1\n\
        done when max(group(etcd), member.db_size) < 1GiB\nrun \"maintain.etcdrb\"\n}\n";
    sandbox.write("own.etcdrb", runbook.as_bytes());
    sandbox.write("three.inv", b"[etcd]\netcd[1:3]\n");
    sandbox.write("many.inv", b"[etcd]\netcd[1:31]\n");
    let plan = |inventory| {
        let given = "member.db_size = 1500MiB";
        sandbox.runbook(&["plan", "own.etcdrb", "-i", inventory, "--offline", "--given", given])
    };

    let output = plan("three.inv");
    output.assert_stderr(0, &[]);
    assert!(output.stdout.contains("3/3 healthy"), "{}", output.stdout);
    plan("many.inv").assert_stderr(10, &["at most 30 members"]);
}

#[test]
fn a_loop_without_known_values_shows_no_internal_name() {
    let sandbox = Sandbox::new();
    let runbook = r#"runbook own {
          about "A test."
          edition 1
          let leading = first(leader(group(etcd))).name
          for m in hosts("{leading}") { run "maintain.etcdrb" with reclaim = m.quota }
        }
        test "t" {
          given cluster of 3
          expect done
        }"#;
    sandbox.write("own.etcdrb", runbook.as_bytes());

    let output = sandbox.runbook(&["test", "own.etcdrb"]);

    assert!(output.stderr.contains("`hosts` cannot take"), "{}", output.stderr);
    assert!(!output.stderr.contains("m#"), "{}", output.stderr);
}

#[test]
fn a_users_words_are_not_taken_for_ours() {
    let sandbox = Sandbox::new();
    let runbook = r#"guard nothing-pending-in-queue() = (key("/queue") or "empty") != "full"
        runbook own {
          about "A test."
          edition 1
          require nothing-pending-in-queue
          run "deploy.etcdrb"
        }"#;
    sandbox.write("three.inv", b"[etcd]\netcd[1:3]\n");
    let plan = |runbook: &str, given: &[&str]| {
        let words = ["plan", runbook, "-i", "three.inv", "--offline"];
        sandbox.runbook(&[&words[..], given].concat()).stdout
    };
    sandbox.write("own.etcdrb", runbook.as_bytes());

    let own = plan("own.etcdrb", &[]);
    assert!(own.contains("nothing-pending-in-queue"), "{own}");

    let given = ["--given", "file \"/etc/motd\" = \"a cluster of three\""];
    let deploy = plan("deploy.etcdrb", &given);
    assert!(deploy.contains("have no member yet"), "{deploy}");
}

#[test]
fn the_summary_of_an_offline_plan_names_its_assumption() {
    let sandbox = Sandbox::new();
    sandbox.write("three.inv", b"[etcd]\netcd[1:3]\n");
    let summary = |words: &[&str]| {
        let words = [&["plan"], words, &["-i", "three.inv", "--offline"]].concat();
        let plan = sandbox.runbook(&words).stdout;
        let (_, summary) = plan.split_once("\nDown ").unwrap();
        summary.split_whitespace().collect::<Vec<_>>().join(" ")
    };

    let moved = summary(&["member-update.etcdrb"]);
    assert!(moved.contains("only their peer port differs) Loses"), "{moved}");

    let replace = ["replace.etcdrb", "-e", "member=etcd2"];
    let healthy = summary(&replace);
    let note = "(assuming that all members are healthy)";
    assert_eq!(healthy.matches(note).count(), 2, "{healthy}");
    let given = summary(&[&replace[..], &["--given", "etcd2 is down"]].concat());
    assert!(!given.contains("assuming"), "{given}");
}
