//! What a plan and a run's report tell a reviewer.

use serde_json::Value;

use crate::local_cluster::LocalCluster;
use crate::support::Fixture;

const RESTORE: &str = "restore -i 3.inv --override restore-over-live --reason test";

fn run(cluster: &LocalCluster, line: &str) -> String {
    cluster.succeeds(&Vec::from_iter(line.split(' '))).stdout
}

/// The four lines of a plan, or of a run.
fn impact(cluster: &LocalCluster, line: &str) -> Value {
    let json: Value =
        serde_json::from_str(&run(cluster, &format!("{line} --format json"))).unwrap();
    json.as_array().and_then(|records| records.last()).unwrap_or(&json)["impact"].clone()
}

#[track_caller]
fn assert_says(line: &Value, words: &str) {
    assert!(line["text"].as_str().unwrap().contains(words), "{line}");
}

fn write_runbook(cluster: &LocalCluster, body: &str) {
    let text = format!(
        "runbook own {{\nabout \"A test.\"\nedition 1\ntarget members = group(etcd)\n{body}\n}}\n"
    );
    cluster.sandbox.write("own.etcdrb", text.as_bytes());
}

#[runbook_test::needs(server)]
#[test]
fn counts_what_a_restore_loses_and_reports_its_outage() {
    let cluster = LocalCluster::new(3, 3);
    let put =
        |keys: &str| keys.split(' ').for_each(|key| drop(cluster.etcdctl(&["put", key, "v"])));
    put("/app/a /app/a /app/b /app/c");
    let lease = cluster.etcdctl(&["lease", "grant", "500"]);
    cluster.etcdctl(&["put", "/lock", "v", "--lease", lease.split(' ').nth(1).unwrap()]);
    cluster.etcdctl(&["endpoint", "health", "--cluster"]);
    run(&cluster, "exec backup -i 3.inv");
    // `/lock` leaves its lease, so the restore removes it.
    put("/orders/1 /orders/2 /users/1 /app/a /lock");
    cluster.etcdctl(&["del", "/app/b"]);

    let planned = impact(&cluster, &format!("plan {RESTORE}"));
    assert_says(&planned["does"], "old, with 3 keys");
    assert_says(
        &planned["down"],
        "from step 3 until step 6 (`runbook rehearse restore.etcdrb -i INV` estimates how long)",
    );
    assert_eq!(
        planned["loses"]["text"],
        "3 new keys (/orders/ 2, /users/ 1), 1 change, 1 leased key and any write after this plan; 1 deleted key comes back"
    );
    assert_says(&planned["undo"], "until step 6 starts; the old data is kept");

    run(&cluster, "rehearse restore -i 3.inv");
    let saved = impact(&cluster, &format!("plan {RESTORE} -o a.plan"));
    assert_says(&saved["down"], "by the rehearsal of 20");
    assert_says(&saved["down"], "about 7 s if clients are watching");
    let page = run(&cluster, "show a.plan --format markdown");
    assert!(page.contains("snapshot-verified") && page.contains(" --yes\n"), "{page}");
    put("/users/2");
    let mut terminal = cluster.sandbox.on_terminal(&[], &["exec", "a.plan"]);
    let screen = terminal.wait_for("to continue, anything else");
    assert_eq!(screen.matches("4 new keys").count(), 1, "{screen}");
    terminal.type_line(&cluster.name());
    let (code, screen) = terminal.wait();
    assert_eq!(code, 0, "{screen}");

    let report = impact(&cluster, "show last");
    assert_eq!(report["lost_keys"], 6);
    assert_says(&report["down"], "completely: without quorum for ");
    assert_says(&report["undo"], "only by another restore");

    put("/late/1");
    // This writes the key to the databases, where it is counted.
    cluster.etcdctl(&["defrag", "--cluster"]);
    (1..=3).for_each(|n| cluster.kill(n));
    let emergency = impact(&cluster, "plan restore -i 3.inv -e again=true");
    assert_says(&emergency["down"], "now; back after step 6");
    assert_says(&emergency["loses"], "1 new key (/late/ 1)");
    assert_eq!(emergency["lost_keys"], 1);

    // The inventory lacks two voters.
    cluster.write_inventory("one.inv", &[1], "");
    let words = "plan restore -i one.inv -e again=true --override attested-dead --reason test";
    assert_says(
        &impact(&cluster, words)["loses"],
        "any writes that are only on 2 members that this run leaves out",
    );
}

#[runbook_test::needs(server)]
#[test]
fn a_plan_and_its_run_agree_about_quorum() {
    let cluster = LocalCluster::new(3, 3);
    for order in ["1", "quorum-safe"] {
        write_runbook(
            &cluster,
            &format!(
                "step \"Stop\" on members rolling {order} {{\nrequire quorum-safe(members)\nservice etcd stopped\n}}\nstep \"Start\" on members {{ service etcd running }}"
            ),
        );
        cluster.assert_refuses(
            3,
            &["plan", "own.etcdrb", "-i", "3.inv"],
            &["step 1 `Stop` would leave fewer than 2 of 3"],
        );
    }
    write_runbook(
        &cluster,
        "param one: host(etcd) = \"etcd3\"\nstep \"Restart\" on one rolling 1 {\nrequire quorum-safe(one)\nservice etcd restarted\nensure cluster-healthy(members) within 1m\n}",
    );
    run(&cluster, "exec own.etcdrb -i 3.inv");
    assert_says(&impact(&cluster, "show last")["down"], "not at all; at least 2 of 3");

    // It has just been restarted, so it isn't the leader.
    cluster.kill(3);
    let of_dead_member = impact(&cluster, "plan own.etcdrb -i 3.inv");
    assert_says(&of_dead_member["down"], "not at all; at least 2 of 3");
}

#[test]
fn every_format_shows_programs_and_their_undo_and_hides_skipped_steps() {
    let fixture = Fixture::with_lines(
        "review",
        r#"step "Never" on web when chosen(false) { directory "{dir}/never" }
        step "Mark" on web {
          shell "touch {dir}/mark" creates "{dir}/mark" undo {
            shell "rm -rf {dir}/archives" check "test ! -e {dir}/archives"
          }
        }"#,
    );
    for format in ["human", "markdown", "html"] {
        let plan = fixture.own("plan", &["--format", format]);
        let title = if format == "html" {
            "runs &quot;Mark&quot; on h1, h2"
        } else {
            "runs \"Mark\" on h1, h2"
        };
        for words in ["rm -rf", "archives", title, "own shell command in step 1"] {
            assert!(plan.stdout.contains(words), "{words}: {}{}", plan.stdout, plan.stderr);
        }
        assert!(!plan.stdout.contains("Never"), "{}", plan.stdout);
        assert!(fixture.own("plan", &["--format", format, "-v"]).stdout.contains("Never"));
    }
    fixture.own("exec", &["-q", "--yes"]).assert_stderr(0, &["1. Mark"]);
    fixture
        .own("exec", &["-C", "--start-at-step", "2"])
        .assert_stderr(0, &["counts skipped steps", "`Mark`"]);
}
